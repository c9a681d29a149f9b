//! Delivers the queue of one webhook, in order. State: one task for each queue, so a receiver that is
//! slow or dead delays nothing else. A connection stays open only while the next event can follow at once.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api_types::webhooks::RegistryEvent;
use base::backoff::Backoff;
use base::workers::slots::WorkSlot;
use client::{AddressBlock, ReceiverUrl, UpstreamError, UpstreamViolation, WebhookClient};
use http::StatusCode;
use model::StoredItem;
use protocol::Timestamp;
use protocol::io::Clock;
use protocol::record::ScopeId;
use protocol::record::governed::Webhook;
use storage::meta::MetaError;

use crate::collect::are_enabled;
use crate::queue::{DELIVERIES, FINISHED, LOG_LENGTH, QueuedEvent, WebhookQueue};
use crate::{ALLOWED_NETWORKS, Webhooks, author, networks, payload};

const BACKOFF: Backoff = Backoff::seconds(1, 300);

/// The longest pause that a receiver can ask for.
const LONGEST_ASKED: Duration = Duration::from_secs(3600);

/// An event that fails at this age is abandoned.
const MAX_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

/// An event is also abandoned after this many consecutive responses that reject its body.
const MAX_REFUSALS: u32 = 5;

/// The attempts of one delivery that its log keeps.
const LOGGED_ATTEMPTS: usize = 10;

/// The pause after the store failed.
const STORE_PAUSE: Duration = Duration::from_secs(5);

/// The pause of a webhook that found the wait queue for delivery slots full.
const CROWDED_PAUSE: Duration = Duration::from_secs(15);

/// The result of one attempt.
#[derive(Debug, Default)]
pub(super) struct DeliveryAttempt {
    pub(super) is_delivered: bool,
    /// A message for users. It includes only the status of the response.
    pub(super) message: String,
    refuses_body: bool,
    /// The receiver says that it is gone for good.
    is_gone: bool,
    asked_pause: Duration,
}

/// A client, with the URL, the certificate rule and the networks that it was opened for.
pub(super) type OpenClient = Option<((String, bool, Vec<AddressBlock>), WebhookClient)>;

impl DeliveryAttempt {
    fn failed(message: impl Into<String>) -> Self {
        Self { message: message.into(), ..Self::default() }
    }

    fn answered(status: StatusCode, pause: Option<Duration>) -> Self {
        let hint = if status.is_redirection() { ": redirects are not followed, so enter the final URL" } else { "" };
        Self {
            is_delivered: status.is_success(),
            message: format!("the receiver answered {}{hint}", status.as_u16()),
            refuses_body: matches!(status.as_u16(), 400 | 413 | 415 | 422),
            is_gone: status == StatusCode::GONE,
            asked_pause: pause.unwrap_or_default().min(LONGEST_ASKED),
        }
    }

    fn unanswered(error: &UpstreamError) -> Self {
        // The address is omitted: it would reveal the site's DNS results to a project's administrator.
        if let UpstreamError::Hostile { host, fault: UpstreamViolation::Address(_) } = error {
            return Self::failed(format!(
                "{host} has no public address: a system administrator can allow its network with \
                 `portolan settings set {ALLOWED_NETWORKS}=NETWORK`"
            ));
        }
        if let UpstreamError::Tls { host, .. } = error {
            return Self::failed(format!(
                "no verified TLS connection to {host}: its certificate must be for that name, from a CA that this site \
                 trusts, unless the webhook is insecure"
            ));
        }
        let said = error.to_string();
        let cause = std::error::Error::source(error).map(ToString::to_string).filter(|why| !said.ends_with(why));
        Self::failed(cause.map_or_else(|| said.clone(), |why| format!("{said}: {why}")))
    }
}

impl QueuedEvent {
    /// Records an attempt and decides the next step.
    fn record(&mut self, attempt: DeliveryAttempt, now: Timestamp) {
        self.attempts = self.attempts.saturating_add(1);
        self.refusals = if attempt.refuses_body { self.refusals + 1 } else { 0 };
        let mut message = attempt.message;
        self.next_attempt = None;
        if attempt.is_delivered {
            self.delivered = Some(true);
        } else if attempt.is_gone {
            message.push_str("; given up, because the receiver is gone");
            self.delivered = Some(false);
        } else if self.refusals >= MAX_REFUSALS {
            message.push_str(&format!("; given up after {MAX_REFUSALS} such answers"));
            self.delivered = Some(false);
        } else if now.since(self.queued) >= MAX_AGE {
            message.push_str("; given up after 7 days");
            self.delivered = Some(false);
        } else {
            let pause = BACKOFF.delay(self.attempts);
            self.next_attempt = Some(now.plus(pause.max(attempt.asked_pause)));
        }
        if self.log.len() >= LOGGED_ATTEMPTS {
            self.log.remove(0);
        }
        self.log.push((now, message));
    }
}

impl Webhooks {
    pub(super) fn start_sender(&self, queue: Arc<WebhookQueue>, clock: Arc<dyn Clock>) {
        let (webhooks, mut ended) = (self.clone(), queue.ended.subscribe());
        self.scope.spawn("webhook", async move {
            let mut client = None;
            let deliver = async {
                loop {
                    let next = Box::pin(webhooks.deliver_next(&queue, &*clock, &mut client));
                    let outcome = webhooks.scope.catch_panic("webhook", next).await;
                    if let Err(error) = outcome.and_then(|sent| sent.map_err(|error| error.to_string())) {
                        tracing::warn!(%error, "the queue of a webhook can't be read; this is tried again");
                        webhooks.clock.sleep(STORE_PAUSE).await;
                    }
                }
            };
            tokio::select! {
                _ = ended.changed() => {}
                () = webhooks.scope.stopping() => {}
                () = deliver => {}
            }
        });
    }

    /// The webhook of a queue, unless it is switched off.
    pub(super) fn active_webhook(&self, queue: &WebhookQueue) -> Option<Webhook> {
        let head = queue.head();
        let hook = self
            .model
            .read(|snapshot| Webhook::get(snapshot, Some(head.scope), head.id).filter(|_| are_enabled(snapshot)));
        hook.filter(|hook| !hook.disabled && queue.is_of(hook))
    }

    /// Whether a webhook's events must wait, because its author has lost the right to them.
    pub(super) fn is_stopped(&self, scope: ScopeId, hook: &Webhook) -> bool {
        self.model.read(|snapshot| author::is_stopped(snapshot, scope, hook))
    }

    /// The webhook of a queue, if it is to be sent now.
    fn webhook_to_send(&self, queue: &WebhookQueue) -> Option<Webhook> {
        self.active_webhook(queue).filter(|hook| !self.is_stopped(queue.head().scope, hook))
    }

    /// Makes one attempt, or waits until there may be something to do.
    async fn deliver_next(
        &self,
        queue: &WebhookQueue,
        clock: &dyn Clock,
        client: &mut OpenClient,
    ) -> Result<(), MetaError> {
        let mut changes = self.model.changes();
        if queue.pending() == 0 || self.webhook_to_send(queue).is_none() {
            *client = None;
            // Rights also return without a record, when the site has caught up on the project.
            tokio::select! {
                () = queue.wake.notified() => {}
                _ = changes.changed(), if queue.pending() > 0 => {}
            }
            return Ok(());
        }
        let number = queue.finished() + 1;
        let Some(mut delivery) = DELIVERIES.get(self.store.meta(), &queue.delivery_key(number))? else {
            tracing::error!(number, "a queued event of a webhook is missing and is skipped");
            queue.finished.store(number, Ordering::Release);
            return Ok(());
        };
        if let Some(due) = delivery.next_attempt {
            *client = None;
            clock.within(due.since(clock.now()).min(LONGEST_ASKED), queue.retry.notified()).await;
        }
        let Some(_slot) = self.place_of_delivery(queue, client).await else { return Ok(()) };
        let Some(hook) = self.webhook_to_send(queue) else { return Ok(()) };
        let attempt = self.send_event((queue.head().scope, &hook), &delivery.event, clock.now(), client).await;
        if !attempt.is_delivered && delivery.attempts == 0 {
            let (project, webhook, why) = (&delivery.event.project, &hook.name, &attempt.message);
            tracing::warn!(project, webhook, why, "a webhook's event was not delivered");
        }
        delivery.record(attempt, clock.now());
        let mut rows = vec![DELIVERIES.row(queue.delivery_key(number), &delivery)];
        if delivery.delivered.is_some() {
            rows.push(FINISHED.row(&queue.name, &number));
            rows.extend(number.checked_sub(LOG_LENGTH).map(|old| DELIVERIES.removal(queue.delivery_key(old))));
        }
        // With a full disk the receiver must not get the same event again and again.
        while let Err(error) = self.store.meta().put_locals(rows.clone()).await {
            tracing::warn!(%error, "the outcome of a delivery can't be stored; this is tried again");
            self.clock.sleep(STORE_PAUSE).await;
        }
        if delivery.delivered.is_some() {
            queue.finished.store(number, Ordering::Release);
        }
        Ok(())
    }

    /// Acquires a delivery slot. Returns `None` after a pause if too many are waiting.
    async fn place_of_delivery(&self, queue: &WebhookQueue, client: &mut OpenClient) -> Option<WorkSlot> {
        let places = &self.state.deliveries;
        if places.load().1 > 0 {
            *client = None;
        }
        let slot = places.take(self.projects.tenant_of_scope(queue.head().scope)).await.ok();
        if slot.is_none() {
            self.clock.sleep(CROWDED_PAUSE).await;
        }
        slot
    }

    /// Sends an event once.
    pub(super) async fn send_event(
        &self,
        (scope, hook): (ScopeId, &Webhook),
        event: &RegistryEvent,
        now: Timestamp,
        client: &mut OpenClient,
    ) -> DeliveryAttempt {
        // Without the subscription, the project's own administrators may have changed the URL.
        if event.kind.is_of_problem() && !crate::problems::is_subscribed(hook) {
            return DeliveryAttempt {
                refuses_body: true,
                ..DeliveryAttempt::failed("the webhook no longer gets problems")
            };
        }
        let Ok(secrets) = self.webhook_secrets(hook) else {
            return DeliveryAttempt::failed("the webhook's secrets can't be read at this site");
        };
        let body = self.payload_of((scope, hook), event);
        let Some((url, headers)) =
            ReceiverUrl::parse(&hook.url).zip(payload::headers(hook.format, &secrets, (&event.id, now), &body))
        else {
            return DeliveryAttempt::failed("the webhook's URL or secrets are invalid: enter them again");
        };
        let allowed = self.model.read(|snapshot| snapshot.configured_text(ALLOWED_NETWORKS)).unwrap_or_default();
        let terms = (hook.url.clone(), hook.insecure, networks(&allowed).unwrap_or_default());
        let open = match client.take().filter(|(known, _)| *known == terms) {
            Some((_, open)) => open,
            None => match self.cache.webhook_client(url, (terms.2.clone(), terms.1)).await {
                Ok(open) => open,
                Err(error) => return DeliveryAttempt::unanswered(&error),
            },
        };
        match open.post(headers, body.into()).await {
            Ok((status, pause)) => {
                *client = Some((terms, open));
                DeliveryAttempt::answered(status, pause)
            }
            Err(error) => DeliveryAttempt::unanswered(&error),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn after(answers: &[(u16, Option<u64>)], age: Duration) -> QueuedEvent {
        let event = payload::test_event("team", "ann", "", Timestamp(0), "1".into());
        let (attempts, refusals, log, next_attempt, delivered) = Default::default();
        let mut delivery =
            QueuedEvent { event, queued: Timestamp(0), attempts, refusals, log, next_attempt, delivered };
        for (status, pause) in answers {
            let attempt =
                DeliveryAttempt::answered(StatusCode::from_u16(*status).unwrap(), pause.map(Duration::from_secs));
            delivery.record(attempt, Timestamp(0).plus(age));
        }
        delivery
    }

    #[test]
    fn pauses_double_up_to_five_minutes_unless_the_receiver_asks_for_more() {
        let pause = |answers: &[_]| after(answers, Duration::ZERO).next_attempt.unwrap().as_secs();
        assert_eq!([1, 2, 5, 9, 10, 400].map(|times| pause(&vec![(503, None); times])), [1, 2, 16, 256, 300, 300]);
        assert_eq!([pause(&[(429, Some(30))]), pause(&[(429, Some(u64::MAX))])], [30, 3600]);
    }

    #[test]
    fn only_old_events_and_refused_bodies_are_given_up() {
        let end = |answers: &[_], age| after(answers, age).delivered;
        assert_eq!(end(&[(404, None); 50], MAX_AGE / 2), None);
        assert_eq!(end(&[(503, None)], MAX_AGE), Some(false));
        assert_eq!(end(&[(204, None)], MAX_AGE), Some(true));
        assert_eq!(end(&[(410, None)], Duration::ZERO), Some(false));
        assert_eq!(end(&[(400, None); 4], Duration::ZERO), None);
        assert_eq!(end(&[(400, None); 5], Duration::ZERO), Some(false));
    }
}
