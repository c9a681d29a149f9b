//! The registry's business logic, without HTTP.
//!
//! Every method takes a permit of [`crate::policy`] that proves the caller may perform that action. It returns a value
//! or an error enum defined in the same file; the HTTP server turns them into status codes.

mod access_keys;
mod artifact_changes;
mod artifacts;
mod attached;
mod audit;
mod blobs;
pub mod bringing;
pub mod bundle;
mod cached;
mod callers;
pub mod chart;
mod configuration;
mod conflict_words;
mod copies;
mod copy;
mod copy_plan;
mod damage;
mod deleted;
mod describe;
pub mod events;
mod files;
pub mod findings;
mod for_sites;
mod forwarded_changes;
pub mod governed;
mod holders;
mod home;
pub mod identity;
mod immutable;
pub mod inspect;
mod jobs;
mod labels;
mod late_records;
pub mod live;
pub mod maintenance;
mod manifests;
mod members;
mod mesh;
pub mod metadata;
pub mod migration;
pub mod mirror;
pub mod oidc;
mod on_hold;
mod outage;
pub mod outside;
pub mod overview;
mod people;
pub mod placement;
mod platforms;
mod projects;
mod proxied;
mod prune;
mod pulls;
mod rebuild;
mod records;
mod referrers;
mod remote;
mod repeated;
mod residency;
pub mod retention;
mod robots;
pub mod scanning;
pub mod search;
pub mod security;
mod shelf;
mod statistics;
mod summaries;
mod tags;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod twins;
mod undelete;
mod undelete_copy;
pub mod untagged;
mod uploads;
mod workloads;

use std::sync::Arc;

use protocol::ProjectName;
use protocol::seam::{Clock, Entropy};

use crate::auth::Actor;
use crate::directory::{Directory, DirectoryError};
use crate::fetch::Fetch;
use crate::mesh::Site;
use ground::config::ProjectCreation;
use ground::workers::{LostTask, TaskScope};
use storage::Store;
use storage::meta::{Act, MetaError, StoredProject};
use storage::store::StoreError;

use self::migration::Migration;
use self::mirror::Mirror;
use self::pulls::PullLog;
use self::twins::TwinProjects;

pub use artifacts::{Artifact, ArtifactExtras, Candidate, LIST_ARTIFACTS, MAX_LOOKED, READ_ARTIFACT, Survey};
pub use audit::{AuditQuery, RefusedRequest};
pub use blobs::{Blob, BlobError, ReadableBlob};
pub use chart::ChartPart;
pub use configuration::{ConfigurationError, Configured, configuration_items};
pub use copy::{CopySource, PULL};
pub use copy_plan::{CopiedParts, CopyError};
pub use describe::{Child, Described, Platform, accessory_kind};
pub use files::ArtifactText;
pub use jobs::GcOptions;
pub use maintenance::Upkeep;
pub use manifests::{ManifestError, ManifestPush, PushedManifest};
pub use members::{MemberSelector, ProjectMembership};
pub use outage::LocalImage;
pub use people::{NewPassword, NewPerson, PeopleError, RequestOrigin};
pub use projects::{NewProject, ProjectDetails};
pub use proxied::{MirrorProject, WhyPull};
pub use records::RecordsError;
pub use referrers::Referrers;
pub use robots::{NewRobot, RequestedPermission, RobotWish, creator, gifts_of};
pub use shelf::{LIST_REPOSITORIES, MAX_DESCRIPTION, RepositoryQuery, ShelfError};
pub use statistics::Statistics;
pub use tags::TagError;
pub use undelete::Undeleted;
pub use uploads::{MountOutcome, ReceivedBlob, UploadError};

pub use storage::blobs::OpenBlob;
pub use storage::meta::{Listing, Page, Referrer, StoredManifest};
pub use storage::uploads::{SessionInfo, UploadId, Writer};

/// An internal error: storage failed or a task was lost.
#[derive(Debug, thiserror::Error)]
pub enum InternalFault {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The task that ran the work was lost.
    #[error(transparent)]
    Lost(#[from] LostTask),
}

impl From<MetaError> for InternalFault {
    fn from(error: MetaError) -> Self {
        Self::Store(error.into())
    }
}

/// The configurable rules of a registry.
#[derive(Clone, Copy, Debug)]
pub struct RegistryRules {
    /// The rule for creating projects.
    pub create: ProjectCreation,
    /// The most items on a page.
    pub page: usize,
}

/// The dependencies of a registry.
#[derive(Clone, Debug)]
pub struct OpenRegistry {
    /// The local store.
    pub store: Arc<Store>,
    /// The directory of accounts, projects and rules.
    pub directory: Arc<Directory>,
    /// The task scope for its work.
    pub scope: TaskScope,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The configurable rules.
    pub rules: RegistryRules,
    /// The maintenance jobs.
    pub upkeep: Arc<Upkeep>,
    /// This site's mesh handle.
    pub mesh: Arc<Site>,
    /// The downloader for missing content.
    pub fetch: Fetch,
    /// The proxy cache.
    pub mirror: Mirror,
    /// The migration of this node's pre-join data, while it is unfinished.
    pub migration: Option<Arc<Migration>>,
    /// The handler of duplicate projects.
    pub twins: Arc<TwinProjects>,
}

/// The registry of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Registry {
    store: Arc<Store>,
    directory: Arc<Directory>,
    scope: TaskScope,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    rules: RegistryRules,
    upkeep: Arc<Upkeep>,
    mesh: Arc<Site>,
    fetch: Fetch,
    mirror: Mirror,
    migration: Option<Arc<Migration>>,
    twins: Arc<TwinProjects>,
    unseen_sites: Arc<placement::UnseenSites>,
    bundles: Arc<bundle::BundleState>,
    pulls: Arc<PullLog>,
    /// Peers' queries about pulls are processed one at a time.
    pull_reports: Arc<tokio::sync::Semaphore>,
    /// Held from counting a user's saved searches until the new one is stored.
    saving_search: Arc<tokio::sync::Mutex<()>>,
    outage: Arc<outage::OutageState>,
    copies: Arc<copies::CopiesState>,
    damage: Arc<damage::DamageState>,
    pruning: Arc<prune::PruneState>,
    bringing: Arc<bringing::BringingState>,
    adapters: Arc<scanning::adapter::AdapterState>,
    findings: Arc<findings::FindingsState>,
    live: Arc<live::LiveState>,
    outside: Arc<outside::OutsideState>,
    events: Arc<events::EventsState>,
    security: Arc<security::SecurityState>,
    scanning: Arc<scanning::ScanningState>,
    unpacking: Arc<tokio::sync::Semaphore>,
    key_fetches: Arc<workloads::KeyFetches>,
    oidc: Arc<oidc::OidcState>,
}

impl Registry {
    /// Creates a registry.
    #[must_use]
    pub fn new(parts: OpenRegistry) -> Self {
        let damage = Arc::new(damage::DamageState::new(&parts));
        let OpenRegistry {
            store,
            directory,
            scope,
            clock,
            entropy,
            rules,
            upkeep,
            mesh,
            fetch,
            mirror,
            migration,
            twins,
        } = parts;
        Self {
            live: Arc::new(live::LiveState::new(&*entropy)),
            outage: Arc::new(outage::OutageState::new(&*entropy)),
            store,
            directory,
            scope,
            clock,
            entropy,
            rules,
            upkeep,
            mesh,
            fetch,
            mirror,
            migration,
            twins,
            scanning: Arc::default(),
            events: Arc::default(),
            unseen_sites: Arc::default(),
            bundles: Arc::default(),
            pulls: Arc::default(),
            pull_reports: Arc::new(tokio::sync::Semaphore::new(1)),
            saving_search: Arc::default(),
            copies: Arc::default(),
            damage,
            pruning: Arc::default(),
            security: Arc::default(),
            outside: Arc::default(),
            bringing: Arc::default(),
            adapters: Arc::default(),
            key_fetches: Arc::default(),
            oidc: Arc::default(),
            findings: Arc::default(),
            unpacking: Arc::new(tokio::sync::Semaphore::new(chart::AT_ONCE)),
        }
    }

    /// The directory of accounts, projects and rules.
    #[must_use]
    pub const fn directory(&self) -> &Arc<Directory> {
        &self.directory
    }

    /// Stores the pulls counted since the last call. Call it periodically, and before the store closes.
    ///
    /// # Errors
    /// [`InternalFault`]; counts that were not stored are retried by the next call.
    pub async fn note_pulls(&self) -> Result<(), InternalFault> {
        self.notice_pulls(self.pulls.flush(self.store.meta()).await?);
        Ok(())
    }

    /// The current time.
    #[must_use]
    pub fn now(&self) -> protocol::Timestamp {
        self.clock.now()
    }

    /// The state of maintenance.
    #[cfg(any(test, feature = "testing"))]
    pub const fn upkeep_for_tests(&self) -> &Arc<Upkeep> {
        &self.upkeep
    }

    pub(crate) fn act(&self, actor: &Actor, request: &Arc<str>) -> Act {
        // No name may pass for the mark of a forwarded change.
        let (name, request) = (actor.name.replace(storage::meta::VIA_MARK, " via ").into(), Arc::clone(request));
        Act { actor: name, at: self.clock.now(), request, via: actor.via }
    }

    fn page(&self, after: Option<String>, limit: Option<usize>) -> Page {
        Page { after, limit: limit.unwrap_or(self.rules.page).clamp(1, self.rules.page) }
    }

    /// Returns a push's project. A missing one is created as private, if the rules allow that.
    async fn project_for_push(&self, name: &ProjectName, act: &Act) -> Result<Option<StoredProject>, InternalFault> {
        if let Some(project) = self.store.meta().project(name).await? {
            return Ok(Some(project));
        }
        if self.rules.create == ProjectCreation::Explicit {
            return Ok(None);
        }
        let made = self.make_project(act, NewProject::named(name.clone()), None).await;
        match made {
            // A concurrent push may have created it.
            Ok(_) | Err(DirectoryError::Exists(_)) => Ok(self.store.meta().project(name).await?),
            // It must be created at a site that may govern.
            Err(DirectoryError::NotHere) => Ok(None),
            Err(DirectoryError::Meta(error)) => Err(error.into()),
            Err(error) => Err(MetaError::Engine(error.to_string()).into()),
        }
    }
}
