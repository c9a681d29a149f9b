//! The operations of the OCI distribution API, without HTTP: `pull`, `uploads`, `push`, `tags`, `referrers` and `delete`.
//!
//! Each takes a permit, which proves that the caller may do it, and returns no content that the gates refuse.
//! It returns a value or an error enum, which the HTTP server turns into a status code.
//!
//! A manifest has at most 4 MiB and 20,000 descriptors, and an index at most 1,024 children. None of these is configurable.

mod copies;
mod damage;
mod delete;
mod follower;
pub mod healing;
mod imported_tags;
mod metrics;
mod outage;
mod publishing;
mod pull;
mod pull_counts;
mod push;
mod push_check;
mod referrers;
mod rehearsal;
mod repeated_pulls;
pub mod replication_origin;
mod split_pushes;
mod tags;
pub mod undone_deletes;
mod uploads;

use std::sync::Arc;

use audit::AuditTrail;
use base::config::ProjectCreation;
use base::telemetry::Counter;
use base::workers::TaskScope;
use cache::ProxyCache;
use content::Content;
use gates::Gates;
use model::Model;
use projects::Projects;
use protocol::io::Clock;
use protocol::{Digest, RepositoryName};
use site::Site;
use storage::{DiskSpace, Store};
use tokio::sync::mpsc;
use transfer::Transfers;
use wiring::{Handles, Registrations};

pub use content::{ArtifactError, BlobError, CopyError, ManifestError, PullRefusal, ReadableBlob, TagError};
pub use copies::{CopiesError, PUSH_WAITS};
pub use follower::FollowerReport;
pub use imported_tags::as_import;
pub use outage::availability::{Availability, LocalVersion, PullObstacle};
pub use outage::needs::UnmetNeed;
pub use pull::{ProxyProject, WhyPull};
pub use push::{ManifestPush, PushedManifest};
pub use repeated_pulls::{PullDecision, PullGeneration};
pub use replication_origin::{ChangeCameBack, FIRST_HAND, marked, of_actor, of_upstream};
pub use uploads::{MountOutcome, ReceivedBlob, UploadError};

/// The scan requests that may wait for the scanning service.
const SCAN_REQUESTS: usize = 1024;

/// The services from which features pick those they use.
#[derive(Debug)]
pub struct Core {
    /// Projects and their rules.
    pub projects: Arc<Projects>,
    /// Content before any gate.
    pub content: Arc<Content>,
    /// The gates.
    pub gates: Arc<Gates>,
    /// The OCI operations.
    pub registry: Arc<Registry>,
}

impl Core {
    /// Creates and registers the services. Also returns the images whose pulls found no scan verdict.
    pub fn new(node: &Handles, registrations: &mut Registrations) -> (Self, mpsc::Receiver<(RepositoryName, Digest)>) {
        let (scan_requests, unscanned) = mpsc::channel(SCAN_REQUESTS);
        let projects = Projects::new(node);
        let content = Content::new(node, &projects);
        let gates = Gates::new(node, &projects, &content, scan_requests);
        let registry = Registry::new(node, &projects, &content, &gates);
        content.register(registrations);
        gates.register(registrations);
        registrations.metrics(&registry);
        registrations.worker("copies of pushes", &registry, async |registry| registry.follow_owed_copies().await);
        registrations.protocols.add(&split_pushes::PUSHED_PARTS, &registry, async |registry, peer, request| {
            registry.serve_pushed_parts(peer, request).await
        });
        (Self { projects, content, gates, registry }, unscanned)
    }
}

/// The OCI operations of one node.
#[derive(Clone, Debug)]
pub struct Registry {
    store: Arc<Store>,
    disk: DiskSpace,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    gates: Arc<Gates>,
    tag_fallbacks: Counter,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    project_creation: ProjectCreation,
    /// The most items on a page.
    max_page: usize,
    pulls: Arc<pull_counts::PullLog>,
    outage: Arc<outage::OutageState>,
    damage: Arc<damage::DamageState>,
    owed: Arc<copies::OwedCopies>,
    shared_name: Arc<split_pushes::SharedName>,
}

impl Registry {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, projects: &Arc<Projects>, content: &Arc<Content>, gates: &Arc<Gates>) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, disk, model, site, transfers, cache, audit, clock, scope },
            projects: Arc::clone(projects),
            content: Arc::clone(content),
            gates: Arc::clone(gates),
            tag_fallbacks: Counter::default(),
            project_creation: node.config.projects.create,
            max_page: node.config.limits.page as usize,
            pulls: Arc::default(),
            outage: Arc::new(outage::OutageState::new(&*node.entropy)),
            damage: Arc::new(damage::DamageState::new(node)),
            owed: Arc::default(),
            shared_name: Arc::default(),
        })
    }
}
