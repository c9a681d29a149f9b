//! The durable queue of one webhook. State: its local values, and a copy of its counters.
//!
//! Deliveries are numbered from 1. The collector writes the head and new deliveries. The sender writes the count of finished
//! ones and their outcomes, and removes those that leave the log.

use std::sync::atomic::{AtomicU64, Ordering};

use api_types::webhooks::RegistryEvent;
use base::cost::Mutex;
use protocol::Timestamp;
use protocol::record::ScopeId;
use protocol::record::governed::Webhook;
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::MetaError;
use tokio::sync::{Notify, watch};

use crate::Webhooks;

/// Returns the most pending events for one webhook, given the number pending at the whole site.
pub(super) const fn max_pending(at_site: u64) -> u64 {
    // Working receivers keep their short queues, however much others have queued.
    if at_site < 1_000_000 { 100_000 } else { 1000 }
}

/// The finished deliveries that stay in the log.
pub(super) const LOG_LENGTH: u64 = 200;

// A webhook without a head gets a new queue. Without the number of finished events, the kept ones are sent again.
local_table!(pub(super) HEADS: QueueHead = "webhook-queue.", JSON, Discard);
local_table!(pub(super) FINISHED: u64 = "webhook-finished.", JSON, Assume(0));
local_table!(pub(super) DELIVERIES: QueuedEvent = "webhook-delivery.", JSON, Discard);

/// Deliveries that are removed in one transaction.
const ERASED_AT_ONCE: u64 = 2000;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct QueueHead {
    pub(super) scope: ScopeId,
    pub(super) id: u32,
    pub(super) created: Timestamp,
    /// Records up to this sequence number, and audit entries before this time, precede the webhook.
    pub(super) since: (u64, Timestamp),
    /// The number of the last delivery.
    pub(super) last: u64,
    /// The number of events dropped because the queue was full.
    pub(super) dropped: u64,
}

/// An event in a webhook's queue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct QueuedEvent {
    pub(super) event: RegistryEvent,
    pub(super) queued: Timestamp,
    pub(super) attempts: u32,
    /// Consecutive attempts in which the receiver rejected this particular body.
    pub(super) refusals: u32,
    /// The latest attempts, each with its outcome.
    pub(super) log: Vec<(Timestamp, String)>,
    pub(super) next_attempt: Option<Timestamp>,
    /// Whether it was delivered; `None` until it is delivered or abandoned.
    pub(super) delivered: Option<bool>,
}

#[derive(Debug)]
pub(super) struct WebhookQueue {
    pub(super) name: String,
    head: Mutex<QueueHead>,
    /// The number of the last finished delivery.
    pub(super) finished: AtomicU64,
    /// Signals a new event or a changed setting.
    pub(super) wake: Notify,
    /// Ends the pause after a failure.
    pub(super) retry: Notify,
    /// Set to stop the sender, which holds a receiver for as long as it runs.
    pub(super) ended: watch::Sender<bool>,
}

impl WebhookQueue {
    pub(super) fn new(head: QueueHead) -> Self {
        Self {
            name: format!("{}.{}.{}", head.scope, head.id, head.created.0),
            head: Mutex::new(head),
            finished: AtomicU64::new(0),
            wake: Notify::new(),
            retry: Notify::new(),
            ended: watch::Sender::new(false),
        }
    }

    pub(super) fn head(&self) -> QueueHead {
        *self.head.lock()
    }

    pub(super) fn set_head(&self, head: QueueHead) {
        *self.head.lock() = head;
        self.wake.notify_one();
    }

    pub(super) fn finished(&self) -> u64 {
        self.finished.load(Ordering::Acquire)
    }

    pub(super) fn pending(&self) -> u64 {
        self.head().last.saturating_sub(self.finished())
    }

    pub(super) fn is_of(&self, hook: &Webhook) -> bool {
        self.head().created == hook.created
    }

    pub(super) fn delivery_key(&self, number: u64) -> String {
        format!("{}.{number:012}", self.name)
    }
}

impl Webhooks {
    /// Stops the sender of a queue and removes its values. The head goes last, so a crash leaves nothing behind for good.
    pub(super) async fn erase_queue(&self, queue: &WebhookQueue) -> Result<(), MetaError> {
        queue.ended.send_replace(true);
        queue.ended.closed().await;
        let (meta, last) = (self.store.meta(), queue.head().last);
        let mut next = queue.finished().saturating_sub(LOG_LENGTH);
        while next <= last {
            let numbers = next..=last.min(next + ERASED_AT_ONCE - 1);
            meta.put_locals(numbers.map(|number| DELIVERIES.removal(queue.delivery_key(number))).collect()).await?;
            next += ERASED_AT_ONCE;
        }
        meta.put_locals(vec![FINISHED.removal(&queue.name), HEADS.removal(&queue.name)]).await
    }
}
