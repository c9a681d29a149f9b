//! Administration of a node and its mesh: status and overview, settings, sites, conflicts, the control of jobs, live
//! updates for the console, and the import of a node's data after it joined.
//!
//! It reports on the other features, so it lies above them.

mod audit_delivery;
mod audit_list;
mod backups;
mod configuration;
mod confirm_clock;
mod conflicts;
mod doctor;
mod duplicate_projects;
mod forwarded_changes;
mod import_job;
mod inherited_jobs;
mod job_control;
mod job_service;
mod live;
mod metrics;
mod migration;
mod overview;
mod project_details;
mod replay;
mod site_configuration;
mod site_names;
mod sites;
mod statistics;
mod status;
mod storage_status;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use accounts::Accounts;
use artifacts::Artifacts;
use audit::AuditTrail;
use base::telemetry::Metrics;
use base::workers::{Supervisor, TaskScope};
use cache::ProxyCache;
use content::Content;
use jobs::Jobs;
use lifecycle::Lifecycle;
use model::Model;
use placement::Placement;
use projects::Projects;
use protocol::Timestamp;
use protocol::identity::NodeSecret;
use protocol::io::Clock;
use registry::{Core, Registry};
use scanning::Scanning;
use site::Site;
use storage::snapshots::Snapshots;
use storage::{DiskSpace, Store};
use transfer::Transfers;
use webhooks::Webhooks;
use wiring::{Handles, Registrations};

use duplicate_projects::DuplicateProjects;

pub use audit_list::{AuditCursor, AuditReader, FleetAuditQuery, SiteEntry};
pub use configuration::{ConfigurationError, accepted_settings, configuration_items, setting_defaults};
pub use live::history::SeriesRange;
pub use migration::{Migration, OpenMigration};
pub use overview::AcknowledgeError;
pub use project_details::ProjectDetails;
pub use site_configuration::site_configuration_entries;
pub use storage_status::storage_faults;

/// The dependencies of [`Admin`] beside the core.
#[derive(Debug)]
pub struct AdminParts {
    /// The artifacts service.
    pub artifacts: Arc<Artifacts>,
    /// The accounts service.
    pub accounts: Arc<Accounts>,
    /// The scanning service.
    pub scanning: Arc<Scanning>,
    /// The placement service.
    pub placement: Arc<Placement>,
    /// The webhooks service.
    pub webhooks: Arc<Webhooks>,
    /// The lifecycle service.
    pub lifecycle: Arc<Lifecycle>,
    /// The metadata snapshots.
    pub snapshots: Snapshots,
    /// The migration of this node's pre-join data, while it is unfinished.
    pub migration: Option<Arc<Migration>>,
    /// The node's key.
    pub secret: NodeSecret,
}

/// Reports on the node and administers it.
#[derive(Clone, Debug)]
pub struct Admin {
    store: Arc<Store>,
    disk: DiskSpace,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    jobs: Arc<Jobs>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    registry: Arc<Registry>,
    artifacts: Arc<Artifacts>,
    accounts: Arc<Accounts>,
    scanning: Arc<Scanning>,
    placement: Arc<Placement>,
    lifecycle: Arc<Lifecycle>,
    webhooks: Arc<Webhooks>,
    metrics: Arc<Metrics>,
    supervisor: Supervisor,
    has_harbor_metrics: bool,
    cluster: Option<cluster::Cluster>,
    history_window: Duration,
    delete_hold: Duration,
    /// Hides the names in the IDs of problems.
    problem_salt: [u8; 32],
    problem_report: Arc<base::cost::Mutex<overview::report::ProblemReport>>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    snapshots: Snapshots,
    migration: Option<Arc<Migration>>,
    backups: Arc<backups::BackupParts>,
    duplicates: Arc<DuplicateProjects>,
    live: Arc<live::LiveState>,
    /// The wall-clock and the monotonic time of the start.
    started: (Timestamp, Duration),
    /// The listeners' addresses, and the URL for clients.
    listen: Arc<OnceLock<(Vec<String>, String)>>,
    /// See [`Admin::next_url`].
    next_url: Arc<OnceLock<String>>,
    config: Arc<site_configuration::RunningConfig>,
    doctor: Arc<doctor::Doctor>,
    /// The data directory, for display.
    data: String,
}

impl Admin {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, core: &Core, parts: AdminParts) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, disk, model, site, transfers, cache, audit, jobs, cluster, metrics, supervisor, clock, scope },
            ..core { projects, content, registry },
            artifacts: parts.artifacts,
            accounts: parts.accounts,
            scanning: parts.scanning,
            placement: parts.placement,
            lifecycle: parts.lifecycle,
            webhooks: parts.webhooks,
            has_harbor_metrics: node.config.http.harbor_metrics,
            history_window: node.config.gc.history.0,
            delete_hold: node.config.gc.delete_hold.0,
            problem_salt: blake3::derive_key("portolan problem ids 1", &parts.secret.seed()),
            problem_report: Arc::default(),
            snapshots: parts.snapshots,
            migration: parts.migration,
            backups: Arc::new(backups::BackupParts {
                config: Arc::clone(&node.config),
                entropy: Arc::clone(&node.entropy),
                secret: parts.secret.clone(),
            }),
            duplicates: DuplicateProjects::new(
                Arc::clone(&node.store),
                Arc::clone(&node.model),
                Arc::clone(&node.site),
                parts.secret,
                Arc::clone(&node.clock),
            ),
            live: Arc::default(),
            started: (node.clock.now(), node.clock.monotonic()),
            listen: Arc::default(),
            next_url: Arc::default(),
            config: site_configuration::RunningConfig::new(&node.config),
            doctor: Arc::default(),
            data: node.config.storage.data.display().to_string(),
        })
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.metrics(self);
        self.register_audit_delivery(node);
        node.job::<import_job::ImportJob>(self);
        node.job::<backups::BackupJob>(self);
        node.job::<confirm_clock::ConfirmClockJob>(self);
        if let Some(migration) = &self.migration {
            node.worker("what was before this node joined", migration, Migration::follow);
        }
        node.worker("projects that were made twice", &self.duplicates, DuplicateProjects::follow);
        node.worker("changes requested by stolen sites", self, async |this| this.follow_compromised_sites().await);
        node.worker("concurrent changes", &self.site, async |site| site.keep_merging().await);
        node.worker("problems", self, async |this| this.watch_problems().await);
        node.worker("history of problems", self, async |this| this.record_history().await);
        node.periodic("problem report", overview::report::PERIOD, self, async |this| {
            if this.site.member().is_some() {
                base::workers::report("this site's problems can't be read", this.sample_problems().await);
            }
        });
        node.worker("series", self, async |this| this.keep_series(&this.metrics).await);
    }
}
