//! The metrics of the node's tasks.

use base::telemetry::{MetricSource, Scrape};
use base::workers::TaskScope;

/// All scopes of a node.
pub(super) struct Tasks(pub(super) Vec<TaskScope>);

impl MetricSource for Tasks {
    async fn collect(&self, out: &mut Scrape) {
        let panics: u64 = self.0.iter().map(TaskScope::panics).sum();
        out.counter("portolan_task_panics", "Tasks that panicked; each is a bug", panics);
    }
}
