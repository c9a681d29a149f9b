//! Events out: webhooks, the stream of events, and the audit log by syslog. See `docs/reference/events.md`.
//!
//! Events have no store of their own. Pushes, deletes and verdicts are read from the records, so they reach every site that
//! holds the project (`from_records`). All others are entries of this site's audit log (`from_audit`). `reader` merges
//! both behind one cursor, and serves the API. One task (`collect`) copies events into a durable `queue` for each webhook,
//! and one task for each queue delivers them (`send`, `payload`). `deliveries` shows the queues.

mod author;
mod collect;
mod deliveries;
mod from_audit;
mod from_records;
mod left_behind;
mod metrics;
mod payload;
mod problems;
mod queue;
mod reader;
mod send;
mod syslog;
mod webhook_kind;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use audit::AuditTrail;
use base::cost::Mutex;
use base::egress::cidr::AddressBlock;
use base::workers::TaskScope;
use base::workers::slots::{WorkLimits, WorkSlots};
use cache::ProxyCache;
use model::Model;
use projects::Projects;
use protocol::io::{Clock, Entropy};
use protocol::record::ScopeId;
use registry::Core;
use resources::Resources;
use site::Site;
use storage::Store;
use storage::meta::MetaError;
use wiring::{Handles, Registrations};

pub use deliveries::{WebhookDelivery, WebhookTestError};
pub use left_behind::{EndedAccess, WebhooksAtRisk};
pub use metrics::WebhookBacklog;
pub use reader::EventQuery;
pub use syslog::SyslogEndpoint;
pub use webhook_kind::WebhookKind;

/// Delivers events to webhooks, streams and syslog.
#[derive(Clone, Debug)]
pub struct Webhooks {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    resources: Arc<Resources>,
    projects: Arc<Projects>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    scope: TaskScope,
    state: Arc<EventsState>,
}

impl Webhooks {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, core: &Core) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, model, site, cache, audit, resources, clock, entropy, scope },
            ..core { projects },
            state: Arc::default(),
        })
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.metrics(self);
        node.worker("webhooks", self, async |this| this.follow_webhooks().await);
        node.worker("audit by syslog", self, async |this| this.forward_audit().await);
    }
}

/// The setting with the private networks that webhooks may reach.
pub const ALLOWED_NETWORKS: &str = "webhook_allowed_networks";

/// The value of a webhook's `site` with which each site sends its own events.
pub(crate) const EACH_SITE: &str = "*";

/// Test deliveries that run at once.
const TESTS: WorkLimits = WorkLimits { slots: 8, slots_each: 2, waiting: 0, waiting_each: 0 };

/// The limits on concurrent deliveries. Each has a socket. One tenant has enough slots for all webhooks of a project.
const DELIVERIES: WorkLimits = WorkLimits { slots: 256, slots_each: 64, waiting: 1024, waiting_each: 256 };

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

#[derive(Debug)]
pub(crate) struct EventsState {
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

impl Webhooks {
    /// The position of the audit log up to which all durable readers have read; `None` if there is no reader.
    pub fn audit_read_up_to(&self) -> Result<Option<u64>, MetaError> {
        let collected = collect::CURSOR.get(self.store.meta(), "")?.map(|cursor| cursor.audit);
        Ok(collected.into_iter().chain(syslog::CURSOR.get(self.store.meta(), "")?).min())
    }
}

/// Parses comma-separated addresses and networks.
pub fn networks(text: &str) -> Option<Vec<AddressBlock>> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty()).map(|word| word.parse().ok()).collect()
}
