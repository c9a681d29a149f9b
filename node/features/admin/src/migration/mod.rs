//! Migrates a node's pre-join data into the mesh: projects, their content, and access rights.
//!
//! It runs while the node serves, and starts only once this site has received all records of its mesh. Existing mesh
//! data stays unchanged, and local images are added beside the mesh's as concurrent pushes. An item that needs a user's
//! decision waits, and reports the reason. No pre-join data is removed until all of it is migrated, or a user discards
//! the rest.
//!
//! State: the progress is stored durably in a setting; the status is rebuilt on each pass.

mod content;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_types::sites::{MigrationStatus, ProjectMigration};
use auth::policy::AdminPermit;
use base::cost::Mutex;
use base::workers;
use base::workers::TaskScope;
use model::publishing::{Arrival, Audience, WayIn};
use model::{Model, ModelBeforeJoin, ModelError, ProjectEntry, TakeoverReport};
use protocol::ProjectName;
use protocol::identity::NodeSecret;
use protocol::io::{Clock, Entropy};
use protocol::record::value::TagMode;
use protocol::record::{GrantAction, HybridTime, RecordId, ScopeId};
use serde::{Deserialize, Serialize};
use site::Site;
use storage::Store;
use storage::audit::{AuditDraft, AuditEvent, AuditResource};
use storage::error::InternalError;
use storage::meta::{ActorOrigin, AuditContext, MetaError, MetaStore, Operation};
use storage::store::{SparedBlobs, StoreError};

use crate::Admin;
use crate::duplicate_projects::{has_others, is_merged};

/// The setting that stores [`Progress`].
const PROGRESS: &str = "migration";

/// The interval between checks of waiting items.
const LOOK: Duration = Duration::from_secs(2);

/// The dependencies of a migration.
pub struct OpenMigration {
    /// The pre-join metadata, or the reason it can't be read.
    pub earlier: Result<Arc<MetaStore>, String>,
    /// Deletes the pre-join metadata permanently.
    pub forget: Box<dyn Fn() -> io::Result<()> + Send + Sync>,
    /// The current store, with the blobs.
    pub store: Arc<Store>,
    /// The model of accounts, projects and rules.
    pub model: Arc<Model>,
    /// This site's mesh handle.
    pub site: Arc<Site>,
    /// The node's signing key.
    pub secret: NodeSecret,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The task scope for its work.
    pub scope: TaskScope,
}

impl std::fmt::Debug for OpenMigration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenMigration").field("site", &self.site.name()).finish_non_exhaustive()
    }
}

/// The stored progress of the migration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    /// The finished projects, each with its number of migrated manifests.
    done: BTreeMap<ProjectName, u64>,
    /// The current project, its count so far, and the last record read.
    at: Option<(ProjectName, u64, HybridTime, RecordId)>,
}

/// The migration of a node's pre-join data into its mesh.
#[derive(Debug)]
pub struct Migration {
    parts: OpenMigration,
    /// Set once the objects of the earlier metadata have rows in the new one.
    inherited: tokio::sync::OnceCell<()>,
    /// The pre-join model, read once. It never changes.
    before: tokio::sync::OnceCell<ModelBeforeJoin>,
    shown: Mutex<MigrationStatus>,
    /// Serializes the passes. The migration can only end between two of them.
    turn: tokio::sync::Mutex<()>,
}

/// The destination of a project's content.
enum Way {
    /// This project.
    Into(Arc<ProjectEntry>),
    /// None yet, for this reason.
    Waits(String),
}

impl Migration {
    /// Creates a migration that starts or resumes.
    #[must_use]
    pub fn new(parts: OpenMigration) -> Arc<Self> {
        if let Ok(earlier) = &parts.earlier {
            parts.store.spare(SparedBlobs::RowsOf(Arc::clone(earlier)));
        }
        let shown = MigrationStatus { pending: true, ..MigrationStatus::default() };
        let (before, turn) = (tokio::sync::OnceCell::new(), tokio::sync::Mutex::default());
        Arc::new(Self { parts, before, inherited: tokio::sync::OnceCell::new(), shown: Mutex::new(shown), turn })
    }

    /// Migrates until everything is done, for as long as it is polled.
    pub async fn follow(self: Arc<Self>) {
        let failure = "the migration of this node's earlier data failed; retrying soon";
        while workers::report(failure, self.take_turn().await) != Some(true) {
            self.parts.clock.sleep(LOOK).await;
        }
    }

    /// Returns the current status.
    pub fn now(&self) -> MigrationStatus {
        self.shown.lock().clone()
    }

    fn show(&self, change: impl FnOnce(&mut MigrationStatus)) {
        change(&mut self.shown.lock());
    }

    /// Makes one pass over everything not yet migrated. Returns whether nothing is left to do.
    async fn take_turn(self: &Arc<Self>) -> Result<bool, MigrationError> {
        let _turn = self.turn.lock().await;
        if !self.now().pending {
            return Ok(true);
        }
        if let Ok(earlier) = &self.parts.earlier {
            self.inherited.get_or_try_init(|| self.parts.store.inherit_objects(earlier)).await?;
        }
        let waits = match &self.parts.earlier {
            Ok(_) => self.is_early().await,
            Err(why) => Some(why.clone()),
        };
        let is_to_wait = waits.is_some();
        self.show(|shown| shown.waits = waits);
        let Some(earlier) = self.parts.earlier.as_ref().ok().filter(|_| !is_to_wait) else { return Ok(false) };
        let mut progress = self.progress()?;
        let read = || Model::before(earlier, &*self.parts.entropy);
        let before = self.before.get_or_try_init(read).await?;
        let TakeoverReport { left, made } = match self.parts.model.taken_over()? {
            Some(taken) => taken,
            None => match self.govern(before).await {
                Err(MigrationError::Directory(ModelError::NotHere)) => {
                    TakeoverReport { left: ungoverned(before), made: BTreeSet::new() }
                }
                outcome => outcome?,
            },
        };
        let mut waits = BTreeMap::new();
        for project in before.snapshot.projects().filter(|project| project.proxied.is_none()) {
            if progress.done.contains_key(&project.name) {
                continue;
            }
            match self.way(project, &made) {
                Way::Into(to) => {
                    self.show(|shown| *shown = progress.shown(before, &waits, &left));
                    self.fetch(earlier, project, &to, &mut progress).await?;
                }
                Way::Waits(why) => drop(waits.insert(project.name.clone(), why)),
            }
        }
        self.show(|shown| *shown = progress.shown(before, &waits, &left));
        if !waits.is_empty() {
            return Ok(false);
        }
        // The remaining items are only reported to users, and need no blobs.
        self.parts.store.spare(SparedBlobs::Nothing);
        if !left.is_empty() {
            return Ok(false);
        }
        self.end().await?;
        Ok(true)
    }

    /// Returns the reason that the migration can't start yet.
    async fn is_early(&self) -> Option<String> {
        let Some(member) = self.parts.site.member() else {
            return Some("this site is not connected to its mesh yet (`portolan status`)".into());
        };
        if self.parts.site.is_leaving() {
            return Some("this site is about to leave its mesh".into());
        }
        let has_received = member.picture().await.is_some_and(|picture| picture.agreed.is_some());
        (!has_received).then(|| "this site has not caught up with its mesh yet (`portolan mesh status`)".into())
    }

    fn progress(&self) -> Result<Progress, MigrationError> {
        let kept = self.parts.store.meta().setting(PROGRESS)?;
        let read = kept.map(|bytes| postcard::from_bytes(&bytes)).transpose();
        Ok(read.map_err(|_| MetaError::Damaged(format!("the setting {PROGRESS} can't be read")))?.unwrap_or_default())
    }

    async fn keep(&self, progress: &Progress) -> Result<(), MigrationError> {
        let bytes = postcard::to_stdvec(progress).map_err(|error| MetaError::Engine(error.to_string()))?;
        Ok(self.parts.store.meta().put_setting(PROGRESS, bytes).await?)
    }

    /// The node's store from before it joined, if that can be read.
    pub(super) fn earlier_store(&self) -> Option<&MetaStore> {
        self.parts.earlier.as_deref().ok()
    }

    fn act(&self) -> AuditContext {
        let at = self.parts.clock.now();
        AuditContext { actor: "portolan".into(), at, request: "migration".into(), via: ActorOrigin::default() }
    }

    /// Imports the accounts and their rights.
    async fn govern(&self, before: &ModelBeforeJoin) -> Result<TakeoverReport, MigrationError> {
        let left = self.parts.model.change(&self.act(), |draft| draft.take_over(before)).await;
        left.map_err(MigrationError::Directory)
    }

    /// Returns the destination of a project. `made`: the projects that were created for pre-join data.
    fn way(&self, old: &ProjectEntry, made: &BTreeSet<ScopeId>) -> Way {
        let name = &old.name;
        let Some(new) = self.parts.model.read(|snapshot| snapshot.project(name).cloned()) else {
            return Way::Waits(format!(
                "the mesh has no such project, and this site may not create projects: `portolan --user WHO project \
                 create {name}`"
            ));
        };
        if new.proxied.is_some() {
            return Way::Waits("in the mesh it is a cache of another registry, which accepts no pushes".into());
        }
        let is_meant = made.contains(&new.scope) || is_merged(&new);
        let target = Audience::public_if(new.settings.public);
        let arrival = Arrival { way: WayIn::Join, project: name.clone(), target, is_named: is_meant };
        if let Err(refusal) = arrival.check(Audience::public_if(old.settings.public)) {
            return Way::Waits(refusal.to_string());
        }
        let has_others = || self.parts.model.read(|snapshot| has_others(snapshot, &new.scope, |_| false));
        if !old.settings.public && !is_meant && has_others() {
            return Way::Waits(format!(
                "it was private here and has members or robots in the mesh. To share its images anyway: portolan \
                 project merge {name}"
            ));
        }
        let meta = self.parts.store.meta();
        let (trust, grant) = (meta.trust(), meta.membership().grant);
        let may = |action| trust.allows(&grant, action, &new.scope, Some(name));
        if !may(GrantAction::Push) || !may(GrantAction::Tag) {
            return Way::Waits("this site was not invited for that project (`portolan mesh invite --project`)".into());
        }
        match &new.settings.mode {
            TagMode::Home(site) if *site != self.parts.site.name() => Way::Waits(format!(
                "its tags can only be written at {site}: unset tag_home until its images are migrated"
            )),
            TagMode::Home(_) | TagMode::Converge => Way::Into(new),
        }
    }

    /// Discards the pre-join data. The node has it open, so the disk space is freed when the node stops. The caller
    /// holds `turn`.
    async fn end(&self) -> Result<(), MigrationError> {
        (self.parts.forget)().map_err(MigrationError::Disk)?;
        self.parts.store.meta().put_setting(PROGRESS, Vec::new()).await?;
        self.parts.store.spare(SparedBlobs::Nothing);
        self.show(|shown| *shown = MigrationStatus::default());
        tracing::info!("this node's earlier data was migrated to the mesh");
        Ok(())
    }
}

impl Progress {
    fn shown(
        &self,
        before: &ModelBeforeJoin,
        waits: &BTreeMap<ProjectName, String>,
        left: &[String],
    ) -> MigrationStatus {
        let project = |project: &Arc<ProjectEntry>| {
            let done = self.done.get(&project.name);
            let at = self.at.as_ref().filter(|(name, ..)| *name == project.name).map(|(_, count, ..)| *count);
            ProjectMigration {
                name: project.name.to_string(),
                manifests: done.copied().or(at).unwrap_or_default(),
                done: done.is_some(),
                waits: waits.get(&project.name).cloned(),
            }
        };
        let projects = before.snapshot.projects().filter(|project| project.proxied.is_none()).map(project).collect();
        MigrationStatus { pending: true, waits: None, projects, left: left.to_vec() }
    }
}

/// Lists the items that a site without administration rights can't migrate.
fn ungoverned(before: &ModelBeforeJoin) -> Vec<String> {
    let snapshot = &before.snapshot;
    let users = snapshot.users().filter(|user| user.is.id != model::USER_ADMIN).map(|user| user.name.to_string());
    let groups = snapshot.groups().map(|group| group.name.to_string());
    let robots = snapshot.robots().map(|robot| auth::full_name(snapshot, robot));
    let caches =
        snapshot.projects().filter(|project| project.proxied.is_some()).map(|project| project.name.to_string());
    let kinds: [(&str, BTreeSet<String>); 5] = [
        ("users", users.collect()),
        ("groups", groups.collect()),
        ("robots", robots.collect()),
        ("caches", caches.collect()),
        ("upstreams", snapshot.upstreams().all().map(|upstream| upstream.name.to_string()).collect()),
    ];
    let line = |(kind, names): (&str, BTreeSet<String>)| {
        let shown: Vec<&str> = names.iter().take(20).map(String::as_str).collect();
        let more = if names.len() > shown.len() { " and more" } else { "" };
        format!(
            "{kind} {}{more}: this site may not administer the mesh: create them again at an authority if needed",
            shown.join(", ")
        )
    };
    kinds.into_iter().filter(|(_, names)| !names.is_empty()).map(line).collect()
}

/// A migration failure.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MigrationError {
    /// An error of the pre-join or the current metadata.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// The store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A model error.
    #[error(transparent)]
    Directory(ModelError),
    /// A record can't be written.
    #[error("a record can't be rewritten: {0}")]
    Record(#[from] protocol::record::MalformedRecord),
    /// The pre-join data can't be removed.
    #[error("the data from before the join can't be removed: {0}")]
    Disk(io::Error),
}

impl From<ModelError> for MigrationError {
    fn from(error: ModelError) -> Self {
        Self::Directory(error)
    }
}

impl Admin {
    /// Returns the status of the remaining pre-join data.
    #[must_use]
    pub fn migration(&self, _permit: &AdminPermit) -> MigrationStatus {
        self.migration.as_ref().map(|migration| migration.now()).unwrap_or_default()
    }

    /// Discards the remaining pre-join data.
    pub async fn end_migration(&self, permit: &AdminPermit, request: &Arc<str>) -> Result<(), InternalError> {
        let Some(migration) = &self.migration else { return Ok(()) };
        let _turn = migration.turn.lock().await;
        let left = self.migration(permit);
        if !left.pending {
            return Ok(());
        }
        let ended = migration.end().await;
        ended.map_err(|error| MetaError::Engine(error.to_string()))?;
        let told = AuditEvent {
            before: serde_json::to_value(&left).ok(),
            ..AuditEvent::done(Operation::Delete, AuditResource::Site, "what was before it joined")
        };
        self.audit.sink().record(AuditDraft { act: self.audit.act(permit.actor(), request), told });
        Ok(())
    }
}
