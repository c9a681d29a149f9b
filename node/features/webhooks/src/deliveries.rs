//! The user-facing view of a webhook's queue, and test deliveries.

use std::sync::Arc;
use std::time::Duration;

use api_types::webhooks::{RegistryEvent, WebhookDeliveryState, WebhookTestResult};
use auth::policy::ProjectPermit;
use client::ReceiverUrl;
use model::{ModelError, StoredItem};
use protocol::Timestamp;
use protocol::record::ScopeId;
use protocol::record::governed::Webhook;
use storage::meta::MetaError;

use crate::author::STOPPED;
use crate::collect::are_enabled;
use crate::queue::{DELIVERIES, LOG_LENGTH, QueuedEvent, WebhookQueue};
use crate::{ALLOWED_NETWORKS, Webhooks, networks, payload};

/// The time that the response to a webhook change waits for the receiver's address to resolve.
const LOOK_UP: Duration = Duration::from_secs(2);

const SWITCHED_OFF: &str = "the setting notification_enable is false";

/// One delivery in the log of a webhook.
#[derive(Clone, Debug)]
pub struct WebhookDelivery {
    /// Its number, which grows with each event of the webhook.
    pub number: u64,
    /// The delivered event.
    pub event: RegistryEvent,
    /// `Pending`, `Running`, `Success` or `Error`, as in Harbor.
    pub status: &'static str,
    /// The time it was queued.
    pub queued: Timestamp,
    /// The time it was delivered or abandoned.
    pub ended: Option<Timestamp>,
    /// The number of attempts.
    pub attempts: u32,
    /// The latest attempts, each with its outcome.
    pub log: Vec<(Timestamp, String)>,
    /// The time of the next attempt.
    pub next_attempt: Option<Timestamp>,
}

impl WebhookDelivery {
    fn of(number: u64, queued: QueuedEvent) -> Self {
        let QueuedEvent { event, queued, attempts, log, next_attempt, delivered, .. } = queued;
        let status = match delivered {
            Some(true) => "Success",
            Some(false) => "Error",
            None if attempts > 0 => "Running",
            None => "Pending",
        };
        let ended = delivered.and(log.last()).map(|(at, _)| *at);
        Self { number, event, status, queued, ended, attempts, log, next_attempt }
    }

    /// The outcome of the last attempt.
    #[must_use]
    pub fn message(&self) -> String {
        self.log.last().map(|(_, message)| message.clone()).unwrap_or_default()
    }
}

/// The reason that no test delivery was made.
#[derive(Debug, thiserror::Error)]
pub enum WebhookTestError {
    /// This webhook is disabled, or all are.
    #[error("the webhook is disabled, or the setting notification_enable is false")]
    Disabled,
    /// Its author has lost the right to it.
    #[error("{}", STOPPED)]
    Stopped,
    /// Another site sends this webhook, and the test needs that site's secrets and network.
    #[error("the site {0} sends this webhook: test it there, with --site {0}")]
    Elsewhere(String),
    /// Too many tests are running.
    #[error("too many test deliveries are running: try again in a moment")]
    Busy,
}

impl Webhooks {
    fn queue_of(&self, scope: ScopeId, hook: &Webhook) -> Option<Arc<WebhookQueue>> {
        self.state.queues.lock().get(&(scope, hook.id)).filter(|queue| queue.is_of(hook)).cloned()
    }

    /// Ends the pause of the webhooks with this id.
    pub(crate) fn retry_webhook(&self, id: u32) {
        let queues = self.state.queues.lock();
        queues
            .iter()
            .filter(|((_, of), queue)| *of == id && queue.pending() > 0)
            .for_each(|(_, it)| it.retry.notify_one());
    }

    /// The name of the site that sends a webhook.
    fn sender_of(&self, hook: &Webhook) -> String {
        let roster = self.site.records().present();
        let origin = roster.keys().iter().find(|node| node.to_string() == hook.origin);
        if hook.site.is_empty() {
            origin.map(|node| self.site.name_of(node)).unwrap_or_default()
        } else {
            hook.site.clone()
        }
    }

    /// Returns the state of a webhook's deliveries at this site.
    pub(crate) fn delivery_state(
        &self,
        scope: Option<ScopeId>,
        hook: &Webhook,
    ) -> Result<WebhookDeliveryState, MetaError> {
        let (queue, sent_by) = (scope.and_then(|scope| self.queue_of(scope, hook)), self.sender_of(hook));
        let (pending, dropped) = queue.as_ref().map_or((0, 0), |queue| (queue.pending(), queue.head().dropped));
        let mut failure = None;
        if let Some(queue) = &queue {
            // The delivery that is being tried, or else the last one.
            for number in [queue.finished() + 1, queue.finished()] {
                let delivery = DELIVERIES.get(self.store.meta(), &queue.delivery_key(number))?;
                if let Some(mut delivery) = delivery.filter(|delivery| delivery.attempts > 0) {
                    failure = delivery.log.pop().filter(|_| delivery.delivered != Some(true));
                    break;
                }
            }
        }
        let is_gone = self.site.node_let_in(&sent_by).is_none();
        let (state, mut message) = match failure {
            _ if !self.model.read(are_enabled) => ("off", SWITCHED_OFF.to_owned()),
            _ if hook.disabled => ("off", String::new()),
            _ if scope.is_some_and(|scope| self.is_stopped(scope, hook)) => ("failing", STOPPED.to_owned()),
            Some((_, why)) => ("failing", why),
            None if self.sends(hook) => ("ok", String::new()),
            None if is_gone => ("failing", "its sending site is not in the mesh: choose another with --sent-by".into()),
            None => ("elsewhere", format!("the site {sent_by} sends it, and has its log")),
        };
        if dropped > 0 {
            let front = if message.is_empty() { "" } else { "; " };
            message.push_str(&format!("{front}{dropped} events were dropped because the queue was full"));
        }
        Ok(WebhookDeliveryState { state: state.into(), sent_by, pending, dropped, message })
    }

    /// Returns the setting that blocks all of a webhook's events, as far as this site can tell without connecting to
    /// it.
    pub(crate) async fn delivery_obstacle(&self, hook: &Webhook) -> Option<String> {
        if !self.model.read(are_enabled) {
            return Some(SWITCHED_OFF.to_owned());
        }
        let allowed = self.model.read(|snapshot| snapshot.configured_text(ALLOWED_NETWORKS)).unwrap_or_default();
        let (url, allowed) = (ReceiverUrl::parse(&hook.url)?, networks(&allowed).unwrap_or_default());
        let is_closed =
            self.clock.within(LOOK_UP, self.cache.is_receiver_closed(&url, &allowed)).await.unwrap_or(false);
        is_closed.then(|| {
            format!(
                "the receiver has no public address; a system administrator can allow its network with `portolan \
                 settings set {ALLOWED_NETWORKS}=NETWORK`"
            )
        })
    }

    /// The webhooks of a project, or the one with this id.
    ///
    /// # Errors
    /// `ModelError::Absent`.
    pub fn webhooks(&self, permit: &ProjectPermit, id: Option<i64>) -> Result<Vec<Webhook>, ModelError> {
        let mut all = self.model.read(|snapshot| Webhook::all(snapshot, Some(permit.project().scope)));
        all.retain(|hook| id.is_none_or(|id| id == i64::from(hook.id)));
        if id.is_some() && all.is_empty() { Err(ModelError::Absent("webhook")) } else { Ok(all) }
    }

    /// The latest finished and the next pending deliveries of a webhook, the newest first; or only the one with this number.
    pub async fn webhook_deliveries(
        &self,
        permit: &ProjectPermit,
        hook: &Webhook,
        only: Option<u64>,
    ) -> Result<Vec<WebhookDelivery>, ModelError> {
        let Some(queue) = self.queue_of(permit.project().scope, hook) else { return Ok(Vec::new()) };
        let (finished, mut all) = (queue.finished(), Vec::new());
        let shown = finished.saturating_sub(LOG_LENGTH) + 1..=queue.head().last.min(finished + LOG_LENGTH);
        for number in only.map_or(shown, |number| number..=number).rev() {
            all.extend(
                DELIVERIES
                    .get(self.store.meta(), &queue.delivery_key(number))?
                    .map(|it| WebhookDelivery::of(number, it)),
            );
            base::workers::yield_now().await;
        }
        if !self.model.read(|snapshot| auth::policy::rights::is_administrator(snapshot, permit.holder())) {
            all.retain(|delivery| !delivery.event.kind.is_of_problem());
        }
        Ok(all)
    }

    /// The body of a delivery, in the webhook's present format.
    pub fn webhook_payload(&self, permit: &ProjectPermit, hook: &Webhook, event: &RegistryEvent) -> String {
        self.payload_of((permit.project().scope, hook), event)
    }

    /// Sends a synthetic event at once, bypassing the queue. If it is delivered, the queue is retried.
    pub async fn test_webhook(
        &self,
        permit: &ProjectPermit,
        hook: &Webhook,
    ) -> Result<WebhookTestResult, WebhookTestError> {
        if hook.disabled || !self.model.read(are_enabled) {
            return Err(WebhookTestError::Disabled);
        } else if self.is_stopped(permit.project().scope, hook) {
            return Err(WebhookTestError::Stopped);
        } else if !self.sends(hook) {
            return Err(WebhookTestError::Elsewhere(self.sender_of(hook)));
        }
        let _turn = self
            .state
            .tests
            .take(self.projects.tenant_of_scope(permit.project().scope))
            .await
            .map_err(|_| WebhookTestError::Busy)?;
        let (project, mut random) = (permit.project(), [0; 16]);
        self.entropy.fill(&mut random);
        let id = format!("{:032x}", u128::from_be_bytes(random));
        let event =
            payload::test_event(project.name.as_str(), &permit.actor().name, &self.site.name(), self.clock.now(), id);
        let attempt = self.send_event((project.scope, hook), &event, self.clock.now(), &mut None).await;
        if attempt.is_delivered {
            self.retry_webhook(hook.id);
        }
        Ok(WebhookTestResult { delivered: attempt.is_delivered, message: attempt.message })
    }
}
