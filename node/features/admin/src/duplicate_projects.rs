//! Merges duplicate projects: two of one name, created while sites were disconnected. The earlier wins the name, and
//! each site replays into it the records it wrote in the later, so that no acknowledged write disappears.
//!
//! A merge must not reveal content to users who could not see it. If it would, it waits for the approval of a system
//! administrator ([`Admin::merge_project`]). State: the duplicates that this site has finished, in a setting.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use auth::policy::{AdminPermit, recheck_admin_permit};
use base::cost::Mutex;
use base::workers::report;
use model::publishing::{Arrival, Audience, WayIn};
use model::{BUILT_IN, MERGE, Model, ModelError, ModelSnapshot, ProjectChange, ProjectEntry};
use protocol::identity::NodeSecret;
use protocol::io::Clock;
use protocol::record::governed::{Entity, Member};
use protocol::record::value::{ProjectLife, ProjectSettings, TagMode, Value};
use protocol::record::{GrantAction, RecordKind, ScopeId, StoredRecord};
use protocol::trust::MeshTrust;
use protocol::view::Topic;
use protocol::{Digest, ProjectName, RepositoryName};
use site::Site;
use storage::Store;
use storage::meta::local_table::Unreadable;
use storage::meta::{ActorOrigin, AdoptManifest, AuditContext, MetaError};

use crate::Admin;
use crate::replay::ReplaySource;

/// The setting that lists the finished duplicates.
const DONE: &str = "twins";

/// Most finished duplicates that are remembered; older ones are checked again, which changes nothing.
const MOST: usize = 10_000;

/// The interval between checks.
const LOOK: Duration = Duration::from_secs(5);

/// The permission to see a project's content.
const PULL: &str = "repository:pull";

/// A later project, and the one that won its name.
type Pair = (ScopeId, ScopeId);

/// The worker that merges duplicate projects.
#[derive(Debug)]
pub(crate) struct DuplicateProjects {
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    secret: NodeSecret,
    clock: Arc<dyn Clock>,
    /// For each blocked merge, the reason and the remedy.
    waits: Mutex<BTreeMap<ProjectName, String>>,
}

impl DuplicateProjects {
    /// Creates the worker. Nothing is checked yet.
    #[must_use]
    pub(crate) fn new(
        store: Arc<Store>,
        model: Arc<Model>,
        site: Arc<Site>,
        secret: NodeSecret,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        Arc::new(Self { store, model, site, secret, clock, waits: Mutex::default() })
    }

    /// Merges duplicates for as long as it is polled.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut seen: Option<(_, Arc<MeshTrust>)> = None;
        let mut updates = self.site.records().updates();
        loop {
            // Records about projects and their members change the model; this site's rights follow from trust.
            let (last, trust) = (self.model.read(ModelSnapshot::last), self.store.meta().trust());
            let is_same = seen.as_ref().is_some_and(|(seen, by)| *seen == last && Arc::ptr_eq(by, &trust));
            if !is_same && self.site.member().is_some() && !self.site.is_leaving() {
                let merged =
                    report("projects with the same name could not be merged; retrying soon", self.look().await);
                seen = merged.map(|()| (last, trust));
            }
            self.clock.sleep(LOOK).await;
            if is_same {
                let _ = updates.changed().await;
            }
        }
    }

    /// Returns a message for each blocked merge.
    #[must_use]
    pub(crate) fn waiting(&self) -> Vec<String> {
        let waits = self.waits.lock();
        waits.iter().map(|(name, why)| format!("project {name} was made twice: {why}")).collect()
    }

    async fn look(&self) -> Result<(), MetaError> {
        let meta = self.store.meta();
        let mut done = self.done()?;
        let mut waits = BTreeMap::new();
        for (name, scope) in meta.scopes()? {
            let meant =
                self.model.read(|snapshot| snapshot.project(&name).filter(|meant| meant.scope != scope).cloned());
            let Some(meant) = meant else { continue };
            if done.contains(&(scope, meant.scope)) {
                continue;
            }
            let Some(later) = self.open(&scope)? else { continue };
            let why = self.model.read(|snapshot| withheld(snapshot, &meant, &scope, &later));
            let why = why.map(|why| format!("{why}. To merge them: portolan project merge {name}"));
            if let Some(why) = why.or_else(|| self.shut(&meant)) {
                if self.has_said(&scope).await? {
                    waits.insert(name, why);
                }
                continue;
            }
            self.repeat(&scope, &meant).await?;
            done.insert((scope, meant.scope));
            self.keep(&done).await?;
        }
        *self.waits.lock() = waits;
        Ok(())
    }

    /// Returns the settings of a scope's project; `None` if no valid one was created, or it was deleted.
    fn open(&self, scope: &ScopeId) -> Result<Option<ProjectSettings>, MetaError> {
        let heads = self.store.meta().heads(&Topic::project(*scope))?;
        let read = |held: &StoredRecord| match Value::read(Topic::project(*scope).kind, held.value.as_deref()?) {
            Ok(Value::Project(project)) => Some(project.life),
            _ => None,
        };
        let lives: Vec<ProjectLife> = heads.iter().filter_map(read).collect();
        let mut open =
            lives.iter().map(|life| if let ProjectLife::Open(settings) = life { Some(settings) } else { None });
        let is_open = !lives.is_empty() && open.clone().all(|settings| settings.is_some());
        Ok(open.next().flatten().filter(|_| is_open).cloned())
    }

    /// Returns the reason why this site can't write to a project, if any.
    fn shut(&self, project: &ProjectEntry) -> Option<String> {
        let meta = self.store.meta();
        let (trust, grant) = (meta.trust(), meta.membership().grant);
        let may = |action| trust.allows(&grant, action, &project.scope, Some(&project.name));
        if !may(GrantAction::Push) || !may(GrantAction::Tag) {
            return Some(
                "this site's pushes to the later project stay hidden until the site may also write to the \
                 earlier project"
                    .into(),
            );
        }
        match &project.settings.mode {
            TagMode::Home(site) if *site != self.site.name() => Some(format!(
                "tags of the earlier project can only be written at {site}, so this site's pushes to the later \
                 project are hidden. Unset tag_home for a while, or push the images again"
            )),
            TagMode::Home(_) | TagMode::Converge => None,
        }
    }

    /// Whether this site wrote any record in a scope.
    async fn has_said(&self, scope: &ScopeId) -> Result<bool, MetaError> {
        let (meta, me) = (self.store.meta(), self.secret.key());
        let mut records = meta.walk_scope(*scope);
        while let Some(StoredRecord { record, .. }) = records.next().await? {
            if record.author() == me
                && matches!(record.body().map(|body| body.kind), Some(RecordKind::MANIFEST | RecordKind::TAG))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Replays this site's records; other sites replay their own.
    async fn repeat(&self, scope: &ScopeId, meant: &ProjectEntry) -> Result<(), MetaError> {
        let (meta, me) = (self.store.meta(), self.secret.key());
        let (mut records, mut count) = (meta.walk_scope(*scope), 0);
        while let Some(page) = records.next_page().await? {
            let own: Vec<&StoredRecord> = page.iter().filter(|held| held.record.author() == me).collect();
            let immutable = self.model.read(|snapshot| projects::immutable_in(snapshot, &meant.name));
            let source =
                ReplaySource { from: meta, into: meta, secret: &self.secret, now: self.clock.now(), immutable };
            let said = source.repeat(meant, &own, str::to_owned)?;
            count += said.len();
            if !said.is_empty() {
                meta.ingest(said, self.store.due()).await?;
            }
            // Including records that were replayed before a crash.
            for (repository, digest) in own.iter().filter_map(|held| manifest_of(held)) {
                let (from, due) = (*scope, self.store.due());
                let act = AuditContext {
                    actor: "portolan".into(),
                    at: self.clock.now(),
                    request: "project made twice".into(),
                    via: ActorOrigin::default(),
                };
                meta.adopt_manifest(AdoptManifest { repository, digest, from, due, act }).await?;
            }
        }
        tracing::info!(project = %meant.name, records = count, "two projects with the same name were merged");
        Ok(())
    }

    fn done(&self) -> Result<BTreeSet<Pair>, MetaError> {
        Ok(self.store.meta().setting_as(DONE, Unreadable::Fail)?.unwrap_or_default())
    }

    async fn keep(&self, done: &BTreeSet<Pair>) -> Result<(), MetaError> {
        let some: Vec<&Pair> = done.iter().take(MOST).collect();
        let bytes = postcard::to_stdvec(&some).map_err(|error| MetaError::Engine(error.to_string()))?;
        self.store.meta().put_setting(DONE, bytes).await
    }
}

/// The manifest that a record is about.
fn manifest_of(held: &StoredRecord) -> Option<(RepositoryName, Digest)> {
    let topic = Topic::of(&held.record).filter(|topic| topic.kind == RecordKind::MANIFEST)?;
    topic.key.as_manifest()
}

impl Admin {
    /// Approves merging all content of other projects of this name into the one that won it, whoever can see it then.
    /// With `merges` false, withdraws the approval for further content.
    pub async fn merge_project(
        &self,
        permit: &AdminPermit,
        name: &ProjectName,
        merges: bool,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let metadata = vec![(MERGE.to_owned(), merges.then(|| "true".to_owned()))];
        let change = ProjectChange { metadata, ..ProjectChange::default() };
        let act = self.audit.act(permit.actor(), request);
        let decide = |draft: &mut model::ModelTransaction<'_>| {
            recheck_admin_permit(draft.snapshot, permit)?;
            draft.change_project(name, &change)
        };
        self.model.change(&act, decide).await
    }
}

/// Whether an administrator approved merging all projects of its name.
pub(super) fn is_merged(project: &ProjectEntry) -> bool {
    project.settings.metadata.get(MERGE).is_some_and(|merge| merge == "true")
}

/// Returns the reason why the later project's images need approval to appear in the earlier; `None`: everybody who
/// would see them there could already see them.
fn withheld(
    snapshot: &ModelSnapshot,
    meant: &ProjectEntry,
    later: &ScopeId,
    settings: &ProjectSettings,
) -> Option<String> {
    let target = Audience::public_if(meant.settings.public);
    let arrival = Arrival { way: WayIn::Merge, project: meant.name.clone(), target, is_named: is_merged(meant) };
    if let Err(refusal) = arrival.check(Audience::public_if(settings.public)) {
        return Some(refusal.to_string());
    }
    if settings.public || is_merged(meant) {
        return None;
    }
    let pulls = |member: &Member| {
        let may = |role: &u32| {
            let custom = || snapshot.role_by_id(*role).is_some_and(|role| role.is.permissions.contains(PULL));
            *role <= BUILT_IN || custom()
        };
        member.roles.iter().all(may)
    };
    let could = |entity| {
        let mut members = snapshot.members(later);
        members.any(|(key, member)| key.entity == entity && key.repositories.is_none() && pulls(member))
    };
    has_others(snapshot, &meant.scope, could)
        .then(|| "the earlier project has members or robots that could not see the later one".to_owned())
}

/// Whether a project has robots of its own, or members other than the expected ones and system administrators.
pub(super) fn has_others(snapshot: &ModelSnapshot, scope: &ScopeId, expected: impl Fn(Entity) -> bool) -> bool {
    let administers = |entity| match entity {
        Entity::User(id) => snapshot.user_by_id(id).is_some_and(|user| user.is.administrator),
        Entity::Group(_) => false,
    };
    let is_other = |entity| !expected(entity) && !administers(entity);
    snapshot.members(scope).any(|(key, _)| is_other(key.entity))
        || snapshot.robots().any(|robot| robot.scope == Some(*scope))
}
