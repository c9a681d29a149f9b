//! What a node had before it joined, brought into the mesh: projects, what is in them, who may do what.
//!
//! It happens while the node serves. Nothing begins before this site has heard all of its mesh: what is there already stays as it
//! is, and images of here come beside those of there, as pushes that did not know of each other. Where something can't be brought
//! without somebody's word, it waits and says for what; nothing of before is removed until all of it is here, or a person says
//! that the rest may go.
//!
//! State: how far it is stands in a setting, durably; what is shown is made anew with each turn.

mod content;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use ground::cost::Mutex;
use protocol::ProjectName;
use protocol::identity::NodeSecret;
use protocol::record::value::TagMode;
use protocol::record::{GrantAction, HybridTime, RecordId, ScopeId};
use protocol::seam::{Clock, Entropy};
use serde::{Deserialize, Serialize};
use wire::sites::{MigrationStatus, ProjectMigration};

use super::twins::{has_others, is_merged};
use super::{InternalFault, Registry};
use crate::directory::{Directory, DirectoryBeforeJoin, DirectoryError, ProjectEntry, TakeoverReport};
use crate::mesh::Site;
use crate::policy::AdminPermit;
use ground::workers::TaskScope;
use storage::Store;
use storage::audit::{AuditDraft, AuditEvent, AuditResource};
use storage::meta::{Act, ActorOrigin, MetaError, MetaStore, Operation};
use storage::store::{SparedBlobs, StoreError};

/// Where [`Progress`] is kept.
const PROGRESS: &str = "migration";

/// Between two looks at what waits.
const LOOK: Duration = Duration::from_secs(2);

/// What the migration needs.
pub struct OpenMigration {
    /// What this node knew before it joined, or why that can't be read.
    pub earlier: Result<Arc<dyn MetaStore>, String>,
    /// Removes that for good.
    pub forget: Box<dyn Fn() -> io::Result<()> + Send + Sync>,
    /// What it knows now, and the bytes.
    pub store: Arc<Store>,
    /// Who and what is governed.
    pub directory: Arc<Directory>,
    /// This site among others.
    pub site: Arc<Site>,
    /// What it signs with.
    pub secret: NodeSecret,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// Where its work runs.
    pub scope: TaskScope,
}

impl std::fmt::Debug for OpenMigration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenMigration").field("site", &self.site.name()).finish_non_exhaustive()
    }
}

/// How far it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    /// Projects that are here, with how many of their manifests came.
    done: BTreeMap<ProjectName, u64>,
    /// The project at hand: how many came, and the last record looked at.
    at: Option<(ProjectName, u64, HybridTime, RecordId)>,
}

/// See the module.
#[derive(Debug)]
pub struct Migration {
    parts: OpenMigration,
    /// What was in force, once it was read: it changes no more.
    before: tokio::sync::OnceCell<DirectoryBeforeJoin>,
    shown: Mutex<MigrationStatus>,
    /// One turn at a time, and the end of it between two.
    turn: tokio::sync::Mutex<()>,
}

/// Where the content of a project goes.
enum Way {
    /// Into this one.
    Into(Arc<ProjectEntry>),
    /// Nowhere yet.
    Waits(String),
}

impl Migration {
    /// A migration that has not begun, or goes on.
    #[must_use]
    pub fn new(parts: OpenMigration) -> Arc<Self> {
        if let Ok(earlier) = &parts.earlier {
            parts.store.spare(SparedBlobs::RowsOf(Arc::clone(earlier)));
        }
        let shown = MigrationStatus { pending: true, ..MigrationStatus::default() };
        let (before, turn) = (tokio::sync::OnceCell::new(), tokio::sync::Mutex::default());
        Arc::new(Self { parts, before, shown: Mutex::new(shown), turn })
    }

    /// Brings what can be brought, until all is here; as long as it is polled.
    pub async fn follow(self: Arc<Self>) {
        loop {
            match self.take_turn().await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%error, "the migration of this node's earlier data failed; retrying soon")
                }
            }
            self.parts.clock.sleep(LOOK).await;
        }
    }

    /// How far it is.
    pub fn now(&self) -> MigrationStatus {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn show(&self, change: impl FnOnce(&mut MigrationStatus)) {
        change(&mut self.shown.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// One look at everything that is not here yet; whether there is nothing more to do.
    async fn take_turn(self: &Arc<Self>) -> Result<bool, MigrationError> {
        let _turn = self.turn.lock().await;
        if !self.now().pending {
            return Ok(true);
        }
        let waits = match &self.parts.earlier {
            Ok(_) => self.is_early().await,
            Err(why) => Some(why.clone()),
        };
        let is_to_wait = waits.is_some();
        self.show(|shown| shown.waits = waits);
        let Some(earlier) = self.parts.earlier.as_ref().ok().filter(|_| !is_to_wait) else { return Ok(false) };
        let mut progress = self.progress().await?;
        let read = || Directory::before(&**earlier, &*self.parts.entropy);
        let before = self.before.get_or_try_init(read).await?;
        let TakeoverReport { left, made } = match self.parts.directory.taken_over().await? {
            Some(taken) => taken,
            None => match self.govern(before).await {
                Err(MigrationError::Directory(DirectoryError::NotHere)) => {
                    TakeoverReport { left: ungoverned(before), made: BTreeSet::new() }
                }
                outcome => outcome?,
            },
        };
        let mut waits = BTreeMap::new();
        for project in before.book.projects().filter(|project| project.proxied.is_none()) {
            if progress.done.contains_key(&project.name) {
                continue;
            }
            match self.way(project, &made) {
                Way::Into(to) => {
                    self.show(|shown| *shown = progress.shown(before, &waits, &left));
                    self.bring(&**earlier, project, &to, &mut progress).await?;
                }
                Way::Waits(why) => drop(waits.insert(project.name.clone(), why)),
            }
        }
        self.show(|shown| *shown = progress.shown(before, &waits, &left));
        if !waits.is_empty() {
            return Ok(false);
        }
        // What is left then is for people to read: none of it needs bytes.
        self.parts.store.spare(SparedBlobs::Nothing);
        if !left.is_empty() {
            return Ok(false);
        }
        self.end().await?;
        Ok(true)
    }

    /// Why nothing can be brought yet.
    async fn is_early(&self) -> Option<String> {
        let Some(member) = self.parts.site.member() else {
            return Some("this site is not connected to its mesh: set mesh.listen".into());
        };
        if self.parts.site.is_leaving() {
            return Some("this site is about to leave its mesh".into());
        }
        let has_heard = member.picture().await.is_some_and(|picture| picture.agreed.is_some());
        (!has_heard).then(|| "this site has not caught up with its mesh yet (`portolan mesh status`)".into())
    }

    async fn progress(&self) -> Result<Progress, MigrationError> {
        let kept = self.parts.store.meta().setting(PROGRESS).await?;
        let read = kept.map(|bytes| postcard::from_bytes(&bytes)).transpose();
        Ok(read.map_err(|_| MetaError::Damaged(format!("the setting {PROGRESS} can't be read")))?.unwrap_or_default())
    }

    async fn keep(&self, progress: &Progress) -> Result<(), MigrationError> {
        let bytes = postcard::to_stdvec(progress).map_err(|error| MetaError::Engine(error.to_string()))?;
        Ok(self.parts.store.meta().put_setting(PROGRESS, bytes).await?)
    }

    /// The node's store from before it joined, if that can be read.
    pub(super) fn earlier_store(&self) -> Option<&dyn MetaStore> {
        self.parts.earlier.as_deref().ok()
    }

    fn act(&self) -> Act {
        let at = self.parts.clock.now();
        Act { actor: "portolan".into(), at, request: "migration".into(), via: ActorOrigin::default() }
    }

    /// Takes over who may do what.
    async fn govern(&self, before: &DirectoryBeforeJoin) -> Result<TakeoverReport, MigrationError> {
        let left = self.parts.directory.change(&self.act(), |draft| draft.take_over(before)).await;
        left.map_err(MigrationError::Directory)
    }

    /// `made`: the projects that were made for what was before.
    fn way(&self, old: &ProjectEntry, made: &BTreeSet<ScopeId>) -> Way {
        let name = &old.name;
        let Some(new) = self.parts.directory.read(|book| book.project(name).cloned()) else {
            return Way::Waits(format!(
                "the mesh has no such project, and this site may not create projects: `portolan --user WHO project \
                 create {name}`"
            ));
        };
        if new.proxied.is_some() {
            return Way::Waits("in the mesh it is a cache of another registry, which accepts no pushes".into());
        }
        if !old.settings.public && !made.contains(&new.scope) && !is_merged(&new) {
            let is_seen = if new.settings.public {
                Some("is public in the mesh")
            } else {
                let has_others = self.parts.directory.read(|book| has_others(book, &new.scope, |_| false));
                has_others.then_some("has members or robots in the mesh")
            };
            if let Some(how) = is_seen {
                return Way::Waits(format!(
                    "it was private here and {how}. To share its images anyway: portolan project merge {name}"
                ));
            }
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

    /// Nothing of before is wanted any more. Its room on the disk is free when the node has ended, which has it open. The caller
    /// has the turn.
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
        before: &DirectoryBeforeJoin,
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
        let projects = before.book.projects().filter(|project| project.proxied.is_none()).map(project).collect();
        MigrationStatus { pending: true, waits: None, projects, left: left.to_vec() }
    }
}

/// What a site that may not administer can't bring.
fn ungoverned(before: &DirectoryBeforeJoin) -> Vec<String> {
    let book = &before.book;
    let people =
        book.users().filter(|user| user.is.id != crate::directory::USER_ADMIN).map(|user| user.name.to_string());
    let groups = book.groups().map(|group| group.name.to_string());
    let robots = book.robots().map(|robot| crate::auth::full_name(book, robot));
    let caches = book.projects().filter(|project| project.proxied.is_some()).map(|project| project.name.to_string());
    let kinds: [(&str, BTreeSet<String>); 4] = [
        ("users", people.collect()),
        ("groups", groups.collect()),
        ("robots", robots.collect()),
        ("caches", caches.collect()),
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

/// Why something could not be brought.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// The metadata, of before or of now.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// The store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Who and what is governed.
    #[error(transparent)]
    Directory(DirectoryError),
    /// A record can't be written.
    #[error("a record can't be rewritten: {0}")]
    Record(#[from] protocol::record::MalformedRecord),
    /// What was before can't be removed.
    #[error("the data from before the join can't be removed: {0}")]
    Disk(io::Error),
}

impl From<DirectoryError> for MigrationError {
    fn from(error: DirectoryError) -> Self {
        Self::Directory(error)
    }
}

impl Registry {
    /// What is left of before this node joined.
    #[must_use]
    pub fn migration(&self, _permit: &AdminPermit) -> MigrationStatus {
        self.migration.as_ref().map(|migration| migration.now()).unwrap_or_default()
    }

    /// Lets go of what is left of before this node joined.
    pub async fn end_migration(&self, permit: &AdminPermit, request: &Arc<str>) -> Result<(), InternalFault> {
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
        self.audit_sink().note(AuditDraft { act: self.act(permit.actor(), request), told });
        Ok(())
    }
}
