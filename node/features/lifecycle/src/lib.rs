//! The end of content: retention, untagged images, delete holds and undelete, garbage collection, and the other
//! maintenance jobs of the store.
//!
//! Retention asks the gates and the placement what else keeps an image, so this crate lies above both.

mod audit_purge;
mod default_retention_kind;
mod delete_holds;
mod delete_untagged;
mod gc;
mod gc_view;
mod late_records;
mod metrics;
mod move_blobs;
mod restore;
mod restored_labels;
mod retention;
mod retention_rule_kind;
mod scrub;
mod snapshot;
mod undelete;
mod undelete_copy;
mod untagged;

use std::sync::Arc;

use artifacts::Artifacts;
use audit::AuditTrail;
use base::workers::TaskScope;
use content::Content;
use gates::Gates;
use jobs::Jobs;
use model::Model;
use placement::Placement;
use projects::Projects;
use protocol::io::Clock;
use registry::{Core, Registry};
use resources::Resources;
use site::Site;
use storage::Store;
use storage::disk_space::DiskSpace;
use storage::snapshots::Snapshots;
use tokio::sync::Semaphore;
use webhooks::Webhooks;
use wiring::{Handles, Registrations};

pub use audit_purge::{AuditPurgeJob, describe_report};
pub use default_retention_kind::DefaultRetentionKind;
pub use gc::GcJob;
pub use gc_view::GcOptions;
pub use restore::RestoreTarget;
pub use retention::defaults::DefaultRetention;
pub use retention::evaluation::PreviewQuery;
pub use retention::harbor_form::retention_templates;
pub use retention::{RetentionError, has_policy};
pub use retention_rule_kind::RetentionRuleKind;
pub use scrub::ScrubJob;
pub use untagged::UntaggedFilter;

/// Deletes and restores content, and maintains the store.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    store: Arc<Store>,
    disk: DiskSpace,
    model: Arc<Model>,
    site: Arc<Site>,
    audit: Arc<AuditTrail>,
    jobs: Arc<Jobs>,
    resources: Arc<Resources>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    gates: Arc<Gates>,
    registry: Arc<Registry>,
    artifacts: Arc<Artifacts>,
    placement: Arc<Placement>,
    webhooks: Arc<Webhooks>,
    metrics: Arc<metrics::LifecycleMetrics>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    snapshots: Snapshots,
    /// Most bytes a scrub reads in a second.
    scrub_rate: u64,
    /// The age at which overwritten and deleted versions are cut.
    history_window: std::time::Duration,
    /// Peers' queries about pulls are processed one at a time.
    pull_reports: Arc<Semaphore>,
}

impl Lifecycle {
    /// Creates the service.
    #[must_use]
    pub fn new(
        node: &Handles,
        core: &Core,
        artifacts: &Arc<Artifacts>,
        placement: &Arc<Placement>,
        webhooks: &Arc<Webhooks>,
        snapshots: Snapshots,
    ) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, disk, model, site, audit, jobs, resources, clock, scope },
            ..core { projects, content, gates, registry },
            artifacts: Arc::clone(artifacts),
            placement: Arc::clone(placement),
            webhooks: Arc::clone(webhooks),
            metrics: Arc::default(),
            snapshots,
            scrub_rate: node.config.scrub.rate.0,
            history_window: node.config.gc.history.0,
            pull_reports: Arc::new(Semaphore::new(1)),
        })
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.metrics(self);
        node.job::<retention::job::RetentionJob>(self);
        node.job::<delete_untagged::DeleteUntaggedJob>(self);
        node.job::<GcJob>(self);
        node.job::<ScrubJob>(self);
        node.job::<move_blobs::MoveToBucketJob>(self);
        node.job::<move_blobs::MoveToDiskJob>(self);
        node.job::<snapshot::SnapshotJob>(self);
        node.job::<AuditPurgeJob>(self);
        node.worker("history", self, async |this| this.site.end_history(this.history_window, &this.scope).await);
        node.worker("restored labels", self, async |this| this.follow_restores().await);
        self.register_pulls(&mut node.protocols);
    }
}
