//! Replication rules: copying images to and from registries outside the mesh. The rule itself is a governed kind.
//!
//! One site runs a rule. `triggers` starts executions; an execution is a job (`job`), which `plan` splits into one task for
//! each repository. A task compares both sides and copies what differs (`transfer`), so it is safe to repeat. `ledger`
//! stores tasks and logs as local values named `outside.…`.

mod attachments;
mod blobs;
mod concurrency;
mod deletes;
mod destinations;
mod endpoints;
mod error;
mod events;
mod executions;
mod job;
mod ledger;
mod newest;
mod plan;
mod repair;
mod rule_kind;
mod rule_request;
mod run;
mod transfer;
mod triggers;

use std::sync::Arc;
use std::time::Duration;

use ::transfer::Transfers;
use audit::AuditTrail;
use base::workers::TaskScope;
use cache::ProxyCache;
use content::Content;
use jobs::Jobs;
use model::Model;
use placement::Placement;
use projects::Projects;
use protocol::io::Clock;
use registry::{Core, Registry};
use site::Site;
use storage::Store;
use wiring::{Handles, Registrations};

pub use executions::ExecutionError;
pub use rule_kind::ReplicationRuleKind;

/// The interval for starting the executions that schedules and pushes call for.
const TRIGGERS_PERIOD: Duration = Duration::from_secs(1);

/// Copies images to and from other registries.
#[derive(Clone, Debug)]
pub struct Replication {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    jobs: Arc<Jobs>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    registry: Arc<Registry>,
    placement: Arc<Placement>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    state: Arc<ReplicationState>,
}

impl Replication {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, core: &Core, placement: &Arc<Placement>) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, model, site, transfers, cache, audit, jobs, clock, scope },
            ..core { projects, content, registry },
            placement: Arc::clone(placement),
            state: Arc::default(),
        })
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.job::<job::ReplicationJob>(self);
        let parts = (Arc::clone(self), node.scope.clone());
        node.periodic("replication rules", TRIGGERS_PERIOD, &parts, async |(this, scope)| {
            let mut changes = this.model.changes();
            if !this.start_due_replication().await {
                scope.wait_for(changes.changed()).await;
            }
        });
    }
}

/// The state shared by a node's executions.
#[derive(Debug, Default)]
pub(crate) struct ReplicationState {
    /// Content that is being copied, so that no other task copies it too.
    busy: concurrency::Locks,
    /// The state of the triggers of each rule; `None` until it has been read from the store.
    triggers: tokio::sync::Mutex<Option<triggers::TriggerStates>>,
    /// Makes the check for a running execution and the start of the next one a single step.
    starting: tokio::sync::Mutex<()>,
}
