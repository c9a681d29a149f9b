//! The governed objects: projects, users, groups, robots, roles, members, labels, quotas and settings.
//!
//! Records are the source of truth, and the store keeps each object's current state as an entry. The [`Model`]
//! holds all entries in memory in one [`ModelSnapshot`], so a permission check reads no disk. A change is computed
//! from the snapshot ([`ModelTransaction`]), committed only if nothing changed meanwhile, and applied to the snapshot
//! before the caller gets the result: once disabling an account has succeeded, the account can't log in.

mod access_keys;
mod account_details;
mod admin_variable;
pub mod cache_policy;
mod confirmation;
mod current;
pub mod dn;
pub mod draft;
mod dry_run;
pub mod entry;
mod expression;
mod external;
mod fleet_viewers;
mod hub_names;
mod id_conflicts;
mod id_index;
mod id_shares;
mod image_name;
mod items;
mod join_import;
mod labelled;
mod linking;
mod login_at;
mod names;
pub mod permission;
mod placement;
mod presets;
mod project_set;
mod projects;
pub mod proxied;
mod public_repositories;
pub mod publishing;
pub mod replication_selection;
mod reserved;
mod robots;
pub mod roles;
mod security;
pub mod settings;
pub mod snapshot;
mod source_changes;
mod sources;
mod stored;
mod tag_overrides;
#[cfg(test)]
mod tests;
mod text_rules;
mod upstreams;
mod users;
mod verifiers;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::workers::TaskScope;
use protocol::ProjectName;
use protocol::io::Entropy;
use protocol::record::governed::Metadata;
use protocol::record::{GrantAction, MeshId, RecordId, ScopeId};
use protocol::trust::{IdBlock, RightExtent};
use storage::Store;
use storage::meta::{ActorOrigin, AmendOutcome, Amendment, AuditContext, MetaError, MetaStore};

use current::CurrentSnapshot;
use users::verifier_name;

pub use confirmation::ExternalUser;
pub use draft::{IdOf, ModelTransaction};
pub use dry_run::{DryRun, is_dry_run};
pub use entry::{GroupEntry, LabelEntry, NamedValue, ProjectEntry, RobotEntry, RoleEntry, UserEntry};
pub use expression::Expression;
pub use external::{DirectoryLogin, OFFLINE_SECONDS, OFFLINE_SETTING};
pub use hub_names::short_hub_path;
pub use id_shares::ROBOT_PREFIX;
pub use image_name::{ImageName, ShortDigest, TypedImage};
pub use items::{BUILT_IN_NAME, built_in_role, built_in_scanner};
pub use join_import::{BUILT_IN, ModelBeforeJoin, TakeoverReport};
pub use labelled::{Labelled, MAX_IN_PROJECT, MAX_ON_ONE};
pub use linking::AccountLink;
pub use login_at::SiteSelector;
pub use placement::PlacementRules;
pub use presets::{KINDS, PRESETS, PublicRegistry};
pub use project_set::ProjectSet;
pub use projects::{ACCEPTED, MADE_BY_ROBOT, MERGE, NewProjectEntry, ProjectChange, WAS_SPARSE};
pub use proxied::{Freshness, OF_PROXIES, ProxySettings, UPSTREAMS, kept_upstreams};
pub use public_repositories::PublicPaths;
pub use robots::{MAX_PERMISSIONS, NewRobotEntry, RobotChange};
pub use security::SecurityEntries;
pub use snapshot::{Contested, ModelSnapshot, only_alike};
pub use sources::{HARBOR_PROVIDER, LDAP_GROUP, LOCAL_SOURCE, OIDC_GROUP, group_key, source_kind};
pub use stored::{ItemsById, StoredItem};
pub use tag_overrides::TagOverrides;
pub use text_rules::{TextRules, is_hidden};
pub use upstreams::{UpstreamEntry, Upstreams, answers_at, completed_url, namespace_of, origin, registry_of};
pub use users::{Profile, USER_ADMIN, check_pattern, may_name_a_user};
pub use verifiers::{Account, VerifierHolder};

/// The id of the built-in scanner.
pub const BUILT_IN_SCANNER: u32 = 1;

/// Most entries read at once.
const PAGE: usize = 4096;

/// The most attempts of a change that conflicts with concurrent ones.
const TRIES: usize = 16;

/// The reason that a change to the model failed.
#[derive(Debug, thiserror::Error)]
pub enum ModelError {
    /// The item does not exist.
    #[error("there is no such {0}")]
    Absent(&'static str),
    /// The item exists already.
    #[error("{0} already exists")]
    Exists(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The change is not allowed for any caller.
    #[error("{0}")]
    Refused(String),
    /// This site's records of the change would not be accepted.
    #[error(
        "this site may not administer the mesh, so nothing was changed: make the change at an authority (`portolan \
         mesh sites` shows them)"
    )]
    NotHere,
    /// The project has repositories.
    #[error("the project still has repositories ({0}): delete them first")]
    Full(u64),
    /// Another item depends on it.
    #[error("{0}")]
    InUse(String),
    /// Concurrent changes won every attempt.
    #[error("another change was made at the same time: try again")]
    Contended,
    /// The caller has confirmed another outcome.
    #[error(transparent)]
    PreviewChanged(#[from] api_types::fingerprint::PreviewChanged),
    /// The caller has used up its quota of ids.
    #[error("you have created {} objects today: try again tomorrow, or ask an administrator", id_shares::IDS_A_DAY)]
    IdShareUsed,
    /// The store failed.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// The model of one node.
#[derive(Debug)]
pub struct Model {
    store: Arc<Store>,
    snapshot: CurrentSnapshot,
    may_be_behind: AtomicBool,
    /// Serializes changes, which would otherwise force each other to retry.
    turn: tokio::sync::Mutex<()>,
    id_shares: id_shares::IdShares,
    changes: tokio::sync::watch::Sender<()>,
    scope: TaskScope,
}

impl Model {
    /// Loads the current state. Changes run in `scope`, so that one reaches the snapshot even if its caller is dropped.
    pub fn open(store: Arc<Store>, scope: TaskScope) -> Result<Arc<Self>, MetaError> {
        let block = store.meta().membership().ids();
        Self::giving(block, store, scope)
    }

    /// The same for a site that allocates ids from this block.
    fn giving(block: IdBlock, store: Arc<Store>, scope: TaskScope) -> Result<Arc<Self>, MetaError> {
        let mesh = MeshId::of(&store.meta().membership().root);
        let mut snapshot = ModelSnapshot::new(mesh);
        snapshot.allocate_from(block);
        for of in IdOf::all() {
            if let Some(last) = draft::LAST_IDS.get(store.meta(), &of.local())? {
                snapshot.given_out(of, last);
            }
        }
        let (may_be_behind, turn, id_shares, changes) = Default::default();
        let snapshot = CurrentSnapshot::new(snapshot);
        let this = Arc::new(Self { store, snapshot, may_be_behind, turn, id_shares, changes, scope });
        this.refresh()?;
        Ok(this)
    }

    /// Reads the snapshot. `ask` must not block. The HTTP server reads through `policy::VisibleModel` instead.
    pub fn read<T>(&self, ask: impl FnOnce(&ModelSnapshot) -> T) -> T {
        ask(&self.current())
    }

    fn current(&self) -> Arc<ModelSnapshot> {
        dry_run::active().map_or_else(|| self.snapshot.get(), |copy| copy.snapshot.get())
    }

    /// Applies new entries, from this node's changes or from other sites' records.
    pub fn refresh(&self) -> Result<(), MetaError> {
        self.follow_grant();
        loop {
            let last = self.read(ModelSnapshot::last);
            let entries = self.store.meta().entries(last, PAGE)?;
            let more = entries.len() == PAGE;
            if !entries.is_empty() {
                self.ingest(entries);
            }
            if !more {
                return Ok(());
            }
        }
    }

    fn ingest(&self, entries: Vec<storage::meta::entry::TopicEntry>) {
        self.snapshot.update(|snapshot| {
            // A concurrent refresh may already have applied newer entries.
            let known = snapshot.last();
            snapshot.take_all(entries.into_iter().filter(|entry| entry.at > known));
        });
        self.changes.send_replace(());
    }

    /// Treats exactly these projects as absent. This site gets no more records of them, so their members and settings
    /// are out of date.
    pub fn hide_projects(&self, scopes: &BTreeSet<ScopeId>) {
        if self.snapshot.get().hidden.keys().ne(scopes) {
            self.snapshot.update(|snapshot| snapshot.hide(scopes));
            self.changes.send_replace(());
        }
    }

    /// Sets the projects on which this site has caught up. The members and settings of all others give no rights.
    pub fn set_caught_up(&self, projects: &ProjectSet) {
        if *self.snapshot.get().caught_up != *projects {
            self.snapshot.update(|snapshot| snapshot.caught_up = Arc::new(projects.clone()));
            self.may_be_behind.store(!projects.0.contains(&RightExtent::Everything), Ordering::Relaxed);
            self.changes.send_replace(());
        }
    }

    /// False if this site has caught up on all projects of the mesh. It takes no lock.
    pub fn may_be_behind(&self) -> bool {
        self.may_be_behind.load(Ordering::Relaxed)
    }

    /// Whether this site has yet to catch up on a repository's project.
    pub fn is_behind_on(&self, name: &protocol::RepositoryName) -> bool {
        self.read(|snapshot| snapshot.project_of_repository(name).is_some_and(|it| snapshot.is_behind(it)))
    }

    /// Subscribes to a signal for each applied change.
    pub fn changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Commits the change that `decide` drafts from the current snapshot. It is called again after a concurrent change.
    ///
    /// # Errors
    /// The error of `decide`, or [`ModelError`]; then nothing was changed.
    pub async fn change<T: Send, E: From<ModelError> + Send>(
        self: &Arc<Self>,
        act: &AuditContext,
        decide: impl Fn(&mut ModelTransaction<'_>) -> Result<T, E> + Send + Sync,
    ) -> Result<T, E> {
        if !self.may_govern() {
            return Err(ModelError::NotHere.into());
        }
        self.settle(act, decide).await
    }

    /// [`Model::change`], also at a site that is not an authority. There `decide` must write no record.
    pub async fn settle<T: Send, E: From<ModelError> + Send>(
        self: &Arc<Self>,
        act: &AuditContext,
        decide: impl Fn(&mut ModelTransaction<'_>) -> Result<T, E> + Send + Sync,
    ) -> Result<T, E> {
        let mut outcome = Err(ModelError::Contended.into());
        let mut decide = |draft: &mut ModelTransaction<'_>| {
            outcome = decide(draft);
            outcome.is_ok()
        };
        self.commit(act, &mut decide).await?;
        outcome
    }

    /// The part of [`Model::settle`] that all changes share. `decide` returns whether to commit.
    #[base::boxed]
    async fn commit(
        self: &Arc<Self>,
        act: &AuditContext,
        decide: &mut (dyn FnMut(&mut ModelTransaction<'_>) -> bool + Send),
    ) -> Result<(), ModelError> {
        let dry_run = dry_run::active();
        let _turn = dry_run.as_ref().map_or(&self.turn, |copy| &copy.turn).lock().await;
        let mut charged = 0;
        self.follow_grant();
        for _ in 0..TRIES {
            let amend = self.read(|snapshot| {
                let mut draft = ModelTransaction::new(snapshot, act.at);
                if !decide(&mut draft) {
                    return Ok(None);
                }
                if draft.ids_taken > charged
                    && dry_run.is_none()
                    && let Some(tenant) = snapshot.tenant_of_act(act)
                {
                    self.charge_ids(tenant, act.at, draft.ids_taken - charged)?;
                    charged = draft.ids_taken;
                }
                Ok::<_, ModelError>(draft.amend(self.store.due(), act.clone()))
            })?;
            let Some(amend) = amend else { return Ok(()) };
            if let Some(copy) = &dry_run {
                copy.commit(&self.store, amend.writes)?;
                return Ok(());
            }
            let this = Arc::clone(self);
            let amended = self.scope.run("change the directory", async move { this.amend(amend).await }).await;
            let amended = amended.unwrap_or_else(|lost| Err(MetaError::Engine(lost.to_string())));
            match amended? {
                AmendOutcome::Done => return Ok(()),
                AmendOutcome::Stale => {}
                AmendOutcome::Full(repositories) => return Err(ModelError::Full(repositories)),
                AmendOutcome::Unknown => return Err(ModelError::Absent("project")),
            }
        }
        Err(ModelError::Contended)
    }

    /// Takes the block of ids from this site's present grant.
    fn follow_grant(&self) {
        let (meta, own) = (self.store.meta(), self.store.meta().membership().grant);
        let block = meta.trust().ids(&own).own();
        if block.count > 0 && block != self.snapshot.get().block() {
            self.snapshot.update(|snapshot| snapshot.allocate_from(block));
        }
    }

    /// A number that grows with each change of projects, accounts, rights or rules.
    pub fn configuration_version(&self) -> u64 {
        self.read(ModelSnapshot::last_configured)
    }

    /// Whether this site's grant lets it administer the mesh.
    pub fn may_govern(&self) -> bool {
        let meta = self.store.meta();
        let (trust, own) = (meta.trust(), meta.membership().grant);
        own == RecordId::NONE || trust.allows(&own, GrantAction::Administer, &ScopeId::mesh_wide(trust.mesh()), None)
    }

    /// Whether the mesh has other sites, for which [`ModelTransaction::confirm_jointly`] saves records.
    pub fn confirms_jointly(&self) -> bool {
        let meta = self.store.meta();
        meta.trust().levels(meta.author()).has_others()
    }

    /// Runs `decide` as a dry run, to reject a request before it costs anything.
    ///
    /// # Errors
    /// The error of `decide`.
    pub fn consider<T, E: From<ModelError>>(
        &self,
        decide: impl FnOnce(&mut ModelTransaction<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        if !self.may_govern() {
            return Err(ModelError::NotHere.into());
        }
        self.follow_grant();
        self.read(|snapshot| decide(&mut ModelTransaction::new(snapshot, self.store.now())))
    }

    /// Ensures that the public project for names of one component exists.
    pub async fn make_library(self: &Arc<Self>, entropy: &dyn Entropy) -> Result<(), ModelError> {
        let name = ProjectName::library();
        if self.read(|snapshot| snapshot.project(&name).is_some()) {
            return Ok(());
        }
        let act = self.own_context("start");
        let mut nonce = [0; 16];
        entropy.fill(&mut nonce);
        let metadata = Metadata::new();
        let new = NewProjectEntry { name, public: true, sparse: false, metadata, owner: None, quota: None, nonce };
        match self.change(&act, |draft| draft.create_project(&new)).await {
            Ok(_) | Err(ModelError::Exists(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The audit context of the node's own actions.
    pub fn own_context(&self, request: &str) -> AuditContext {
        AuditContext {
            actor: "portolan".into(),
            at: self.store.now(),
            request: request.into(),
            via: ActorOrigin::default(),
        }
    }

    /// The audit context of an identity source's changes to accounts. It names the source as the actor; no account has
    /// a slash in its name.
    pub fn source_act(&self, source: protocol::record::governed::SourceId) -> AuditContext {
        AuditContext {
            actor: self.read(|snapshot| snapshot.source_label(source)).into(),
            ..self.own_context("identity")
        }
    }

    /// Loads a node's state before it joins with its data, and generates a nonce for recreating each of its projects.
    pub async fn before(meta: &MetaStore, entropy: &dyn Entropy) -> Result<ModelBeforeJoin, MetaError> {
        let mut snapshot = ModelSnapshot::new(MeshId::of(&meta.membership().root));
        let mut entries = meta.walk_entries();
        while let Some(page) = entries.next_page().await? {
            snapshot.take_all(page);
        }
        let mut verifiers = BTreeMap::new();
        for user in snapshot.users() {
            let kept = users::VERIFIERS.get(meta, &verifier_name(&user.name, &user.is))?;
            verifiers
                .extend(kept.filter(|kept| user.is.is_checked_by(kept)).map(|kept| (Arc::clone(&user.name), kept)));
        }
        let nonce = |project: &Arc<ProjectEntry>| {
            let mut nonce = [0; 16];
            entropy.fill(&mut nonce);
            (project.name.clone(), nonce)
        };
        let nonces = snapshot.projects().map(nonce).collect();
        Ok(ModelBeforeJoin { snapshot, verifiers, nonces })
    }

    /// The store that holds the records.
    #[cfg(any(test, feature = "testing"))]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Applies a value as if it came from another site.
    #[cfg(any(test, feature = "testing"))]
    pub fn hear(&self, topic: protocol::view::Topic, value: protocol::record::value::Value) {
        self.snapshot.update(|snapshot| {
            let at = snapshot.last();
            snapshot.take(storage::meta::TopicEntry { at, topic, value: Some(value) });
        });
    }

    async fn amend(&self, amend: Amendment) -> Result<AmendOutcome, MetaError> {
        let ids = amend.local.clone();
        let amended = self.store.meta().amend(amend).await?;
        if amended == AmendOutcome::Done {
            for of in IdOf::all() {
                let given = ids
                    .iter()
                    .find(|(name, _)| *name == draft::LAST_IDS.name(of.local()))
                    .and_then(|(_, value)| value.as_ref());
                if let Some(last) = given.and_then(|bytes| postcard::from_bytes(bytes).ok()) {
                    self.snapshot.update(|snapshot| snapshot.given_out(of, last));
                }
            }
        }
        self.refresh()?;
        Ok(amended)
    }

    /// Returns this node's verifier for a user's password. `None`: no password log-in is possible, because a new
    /// password was set elsewhere and its verifier is not here (yet).
    pub fn verifier(&self, user: &UserEntry) -> Result<Option<Vec<u8>>, MetaError> {
        let kept = users::VERIFIERS.get(self.store.meta(), &verifier_name(&user.name, &user.is))?;
        Ok(kept.filter(|kept| user.is.is_checked_by(kept)))
    }
}
