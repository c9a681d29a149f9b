//! The metrics of jobs.

use api_types::jobs::JobState;
use base::telemetry::{MetricSource, Scrape};

use crate::Jobs;

impl MetricSource for Jobs {
    async fn collect(&self, out: &mut Scrape) {
        if !out.is_for_operator() {
            return;
        }
        let (mut pending, mut failing) = (Vec::new(), Vec::new());
        for kind in self.kinds() {
            let jobs = self.list(Some(kind.name)).unwrap_or_default();
            pending.push(([kind.name], jobs.iter().filter(|job| !job.state.has_ended()).count() as u64));
            let ended = jobs.iter().filter(|job| job.state.has_ended());
            failing.push(([kind.name], ended.take_while(|job| job.state == JobState::Failed).count() as u64));
        }
        out.gauges("portolan_jobs_pending", "Jobs that wait or run", ["kind"], pending);
        out.gauges("portolan_jobs_failed", "Failed jobs in a row, counted back from the newest", ["kind"], failing);
    }
}
