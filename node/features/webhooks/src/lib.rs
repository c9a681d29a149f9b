//! Events out: webhooks, the stream of events, and the audit log by syslog. See `docs/reference/events.md`.
//!
//! Events have no store of their own. Pushes, deletes and verdicts are read from the records, so they reach every site that
//! holds the project (`from_records`). All others are entries of this site's audit log (`from_audit`). `reader` merges
//! both behind one cursor, and serves the API. One task (`collect`) copies events into a durable `queue` for each webhook,
//! and one task for each queue delivers them (`send`, `payload`). `deliveries` shows the queues.

use ground::egress::block::AddressBlock;
pub mod noted;
mod collect;
mod deliveries;
mod from_audit;
mod from_records;
mod payload;
mod queue;
mod reader;
mod send;
mod syslog;

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, OnceLock, PoisonError};

use ground::cost::Mutex;
use ground::workers::places::{WorkLimits, WorkSlots};
use protocol::record::ScopeId;
use storage::meta::MetaError;

pub use deliveries::{WebhookDelivery, WebhookTestError};
pub(super) use from_audit::NotedEvent;
pub(super) use payload::signing_key;
pub use reader::EventQuery;
pub(super) use syslog::SyslogEndpoint;

/// The setting with the private networks that webhooks may reach.
pub(super) const ALLOWED_NETWORKS: &str = "webhook_allowed_networks";

/// The value of a webhook's `site` with which each site sends its own events.
pub(super) const EACH_SITE: &str = "*";

/// Test deliveries that run at once.
const TESTS: WorkLimits = WorkLimits { places: 8, places_each: 2, waiting: 0, waiting_each: 0 };

/// The limits on concurrent deliveries. Each has a socket. One tenant has enough slots for all webhooks of a project.
const DELIVERIES: WorkLimits = WorkLimits { places: 256, places_each: 64, waiting: 1024, waiting_each: 256 };

/// A failure to read events.
#[derive(Debug, thiserror::Error)]
pub enum EventError {
    /// The caller's cursor is invalid.
    #[error("this is no cursor of this site: use the cursor of an event that it sent, start or now")]
    Cursor,
    /// A metadata store error.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// The state of this module in one registry.
#[derive(Debug)]
pub(super) struct EventsState {
    /// The queues at this site, by the project and id of their webhook.
    queues: Mutex<BTreeMap<(ScopeId, u32), Arc<queue::WebhookQueue>>>,
    tests: WorkSlots,
    deliveries: WorkSlots,
    /// The host in events, if the configuration names none.
    guessed_host: OnceLock<String>,
    /// The URL that clients use, once the node listens.
    url: tokio::sync::watch::Sender<Option<String>>,
}

impl Default for EventsState {
    fn default() -> Self {
        let (tests, deliveries) = (WorkSlots::new(TESTS), WorkSlots::new(DELIVERIES));
        Self { queues: Mutex::default(), tests, deliveries, guessed_host: OnceLock::new(), url: Default::default() }
    }
}

impl super::Registry {
    /// The position of the audit log up to which all durable readers have read; `None` if there is no reader.
    pub(super) async fn audit_read_up_to(&self) -> Result<Option<u64>, MetaError> {
        let collected = self.event_state::<reader::EventCursor>(collect::CURSOR).await?.map(|cursor| cursor.audit);
        Ok(collected.into_iter().chain(self.event_state::<u64>(syslog::CURSOR).await?).min())
    }

    /// Reads a local value stored as JSON.
    async fn event_state<T: serde::de::DeserializeOwned>(&self, name: &str) -> Result<Option<T>, MetaError> {
        Ok(self.store.meta().local(name.to_owned()).await?.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }
}

/// The name of a local value, and its new content.
type LocalRow = (String, Option<Vec<u8>>);

/// The write that stores a local value in JSON.
fn row(name: impl Into<String>, value: &impl serde::Serialize) -> LocalRow {
    (name.into(), serde_json::to_vec(value).ok())
}

/// Parses comma-separated addresses and networks.
pub(super) fn networks(text: &str) -> Option<Vec<AddressBlock>> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty()).map(|word| word.parse().ok()).collect()
}

