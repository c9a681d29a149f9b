//! The backlog of the webhooks that this site sends.

use base::telemetry::{MetricSource, Scrape};
use protocol::Timestamp;
use storage::meta::MetaError;

use crate::Webhooks;
use crate::author::STOPPED;
use crate::queue::DELIVERIES;

/// The undelivered events of an enabled webhook.
#[derive(Clone, Debug, Default)]
pub struct WebhookBacklog {
    /// Its id.
    pub id: u32,
    /// The name of its project.
    pub project: String,
    /// Its name.
    pub webhook: String,
    /// The number of events.
    pub pending: u64,
    /// The time when the oldest was queued.
    pub since: Timestamp,
    /// The outcome of the last attempt, or the reason that none is made.
    pub error: Option<String>,
}

impl Webhooks {
    /// The webhooks with undelivered events at this site.
    pub fn backlogs(&self) -> Result<Vec<WebhookBacklog>, MetaError> {
        let queues: Vec<_> = self.state.queues.lock().values().filter(|queue| queue.pending() > 0).cloned().collect();
        let mut backlogs = Vec::new();
        for queue in queues {
            let oldest = DELIVERIES.get(self.store.meta(), &queue.delivery_key(queue.finished() + 1))?;
            let project = self.model.read(|snapshot| Some(snapshot.project_of(&queue.head().scope)?.name.to_string()));
            if let (Some(hook), Some(project), Some(mut oldest)) = (self.active_webhook(&queue), project, oldest) {
                let since = oldest.queued;
                let stop = self.is_stopped(queue.head().scope, &hook).then(|| STOPPED.to_owned());
                let error = stop.or_else(|| oldest.log.pop().map(|(_, message)| message));
                let (id, webhook, pending) = (hook.id, hook.name, queue.pending());
                backlogs.push(WebhookBacklog { id, project, webhook, pending, since, error });
            }
        }
        Ok(backlogs)
    }
}

impl MetricSource for Webhooks {
    async fn collect(&self, out: &mut Scrape) {
        let (pending, dropped) = self
            .state
            .queues
            .lock()
            .values()
            .fold((0, 0), |sum, queue| (sum.0 + queue.pending(), sum.1 + queue.head().dropped));
        out.gauge("portolan_webhook_pending_events", "Events that wait for delivery", pending);
        out.gauge("portolan_webhook_dropped_events", "Events that the present webhooks lost to a full queue", dropped);
        if out.is_for_operator() {
            let (backlogs, now) = (self.backlogs().unwrap_or_default(), self.clock.now());
            let ages: Vec<_> = backlogs.iter().map(|it| (it.id.to_string(), now.since(it.since).as_secs())).collect();
            let rows = ages.iter().map(|(id, age)| ([id.as_str()], *age));
            let help = "Age of the oldest undelivered event; absent if there is none";
            out.gauges("portolan_webhook_backlog_seconds", help, ["webhook_id"], rows);
        }
    }
}
