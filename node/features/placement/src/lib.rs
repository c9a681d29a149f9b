//! Placement: which images belong at which site, and the work that makes it so.
//!
//! [`protocol::placement`] decides from the policies and the `inventory`; `plan`, `matrix` and `explain` show the result.
//! `sync` fetches what is missing, and `prune` drops what is unwanted. `copies` counts the sites that hold an image.
//! `local_state` gives this site's state to [`site_state`], from which `rollout` and `site_list` get that of the others.
//! `in_use` keeps the images that run at this site.
//!
//! A site marks blobs before it asks others to keep them, and promises none that it has marked. So two sites never both
//! prune the last copy.

mod copies;
mod explain;
mod fallbacks;
mod history;
mod holders;
mod in_use;
mod inventory;
mod ledger;
mod local_state;
mod matrix;
mod metrics;
mod plan;
mod policy_kind;
mod prefetch;
mod prune;
mod rebuild;
mod refusals;
mod release;
mod repair;
mod rollout;
mod shared_downloads;
mod site_list;
mod sync;
mod walk;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use api_types::replication_status::ReplicationTrouble;
use audit::AuditTrail;
use base::workers::TaskScope;
use base::workers::slots::WorkSlots;
use cache::ProxyCache;
use content::Content;
use gates::Gates;
use jobs::Jobs;
use model::Model;
use projects::Projects;
use protocol::io::Clock;
use registry::{Core, Registry};
use resources::Resources;
use site::{Site, hand_over, keep};
use site_state::{ReportStore, SiteStates};
use storage::{DiskSpace, Store};
use tokio::sync::watch;
use transfer::Transfers;
use wiring::{Handles, Registrations};

pub use content::Purpose;
pub use holders::{ImageAtSite, Lack, Parts};
pub use in_use::KeptVersion;
pub use matrix::MatrixQuery;
pub use policy_kind::checks::check_policy;
pub use policy_kind::{PolicyChange, PolicyKind};
pub use prune::confined::ConfinedBytes;
pub use release::faults::Unserved;
pub use release::{TagCommand, TagOverrideKind};
pub use rollout::{RolloutOptions, RolloutQuery, RolloutView, under_override};
pub use site_list::{SiteOrder, SiteQuery};
pub use site_state::Reach;
pub use sync::MANUAL;
pub use sync::cached::bare_image;
pub use sync::job::ReplicateJob;
pub use sync::sites::StatusQuery;

/// The interval for storing the pull counts from memory.
const PULLS_PERIOD: Duration = Duration::from_secs(5);

/// Replicates images between the sites of a mesh.
#[derive(Clone, Debug)]
pub struct Placement {
    store: Arc<Store>,
    disk: DiskSpace,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    jobs: Arc<Jobs>,
    resources: Arc<Resources>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    gates: Arc<Gates>,
    registry: Arc<Registry>,
    metrics: Arc<metrics::PlacementMetrics>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    sync: Arc<sync::SyncState>,
    /// The policies that fail or lag at this site.
    troubles: watch::Sender<Vec<ReplicationTrouble>>,
    /// Each tenant's slots for prefetch jobs.
    prefetches: WorkSlots,
    plans: Arc<plan::FinishedPlans>,
    paused_plans: Arc<plan::PausedPlans>,
    pruning: Arc<prune::PruneState>,
    copies: Arc<copies::CopiesState>,
    /// The last count of the bytes that this site stores outside their regions.
    confined: Arc<base::cost::Mutex<ConfinedBytes>>,
    in_use: Arc<in_use::InUse>,
    reports: Arc<ReportStore>,
    upgrade: Arc<base::cost::Mutex<Option<api_types::release::UpgradeStatus>>>,
}

impl Placement {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, core: &Core) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, disk, model, site, transfers, cache, audit, jobs, resources, clock, scope },
            ..core { projects, content, gates, registry },
            metrics: Arc::default(),
            sync: Arc::default(),
            troubles: watch::Sender::default(),
            prefetches: WorkSlots::new(prefetch::PREFETCH_LIMITS),
            plans: Arc::default(),
            paused_plans: Arc::default(),
            pruning: Arc::new(prune::PruneState::new(&node.config)),
            copies: Arc::new(copies::CopiesState::new(&node.config)),
            confined: Arc::default(),
            upgrade: Arc::default(),
            in_use: Arc::new(in_use::InUse::new(&node.config)),
            reports: ReportStore::new(node, &core.projects, &core.content),
        })
    }

    /// The state of all sites.
    #[must_use]
    pub fn states(&self) -> SiteStates {
        SiteStates::new(Arc::clone(&self.reports), Arc::new(self.clone()))
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        node.metrics(self);
        self.register_in_use(node);
        node.job::<ReplicateJob>(self);
        node.job::<prefetch::PrefetchJob>(self);
        node.job::<plan::PlanJob>(self);
        node.job::<prune::PruneJob>(self);
        node.job::<rebuild::RebuildJob>(self);
        node.job::<copies::hand_over::HandOverJob>(self);
        Arc::new(self.states()).register(node);
        node.protocols
            .add(&keep::KEEP, self, async |this, peer, request| keep::serve(&*this, &this.site, peer, request).await);
        node.protocols.add_streaming(&hand_over::HAND_OVER, self, async |this, peer, request, responder| {
            hand_over::serve(&*this, &this.site, peer, request, responder).await
        });
        self.transfers.register(&mut node.protocols);
        node.periodic("recipes", Duration::from_secs(60), &self.transfers, Transfers::expire_deltas);
        node.protocols.downloads = Some(Arc::<Self>::clone(self));
        node.worker("replication policies", self, async |this| {
            this.site.after_adoption(Box::pin(this.follow_placement())).await
        });
        node.worker("tags of proxy caches", self, async |this| this.follow_cached_tags().await);
        node.worker("overrides of changed sites", self, async |this| this.follow_site_changes().await);
        node.worker("repair of blobs", self, async |this| this.repair_blobs().await);
        node.worker("copies of images", self, async |this| this.follow_copies().await);
        node.worker("second copies", self, async |this| {
            this.site.after_adoption(Box::pin(this.follow_single_copies())).await
        });
        node.protocols.add(&copies::second_copies::SPARE_LINE, self, async |this, _, bytes| Ok(this.spare_line(bytes)));
        node.worker("bytes outside their regions", self, async |this| this.follow_confined_bytes().await);
        node.job::<prune::confined::RelocateJob>(self);
        node.worker("leaving projects", self, async |this| {
            this.site.after_adoption(Box::pin(this.follow_leaving_projects())).await
        });
        node.worker("pulled images", self, async |this| {
            this.site.after_adoption(Box::pin(Arc::clone(&this).complete_pulled_images())).await
        });
        node.periodic("room on the disk", prune::room::PERIOD, self, async |this| {
            base::workers::report("no room can be made on the disk", this.make_room().await);
        });
        node.periodic("pulls", PULLS_PERIOD, self, async |this| this.save_pull_counts().await);
    }
}

/// Most tags listed for an image in a response.
const SHOWN_TAGS: usize = 10;
