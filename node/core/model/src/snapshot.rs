//! The in-memory snapshot of all governance state in force, indexed by name and by id. It grows by a few hundred bytes
//! per project, user and membership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::record::governed::{
    AccountDetailsKey, CustomRole, Entity, Group, Label, LabelAssignmentKey, Member, MemberKey, Quota, Robot,
    SettingValue, User,
};
use protocol::record::value::{ProjectLife, ProjectValue, Value};
use protocol::record::{MeshId, RecordKind, ScopeId};
use protocol::trust::IdBlock;
use protocol::view::Topic;
use protocol::{Digest, ProjectName, RepositoryName};
use storage::meta::TopicEntry;

use crate::access_keys::AccessKeys;
use crate::account_details::DetailIndex;
use crate::draft::IdOf;
use crate::entry::{GroupEntry, NamedValue, ProjectEntry, RobotEntry, RoleEntry, ScopedValue, UserEntry};
use crate::external::ExternalIndex;
use crate::id_index::{IdIndex, Numbered};
use crate::labelled::Labelled;
use crate::login_at::Logins;
use crate::placement::PlacementRules;
use crate::proxied::ProxySettings;
use crate::security::SecurityEntries;
use crate::stored::ItemsById;
use crate::tag_overrides::TagOverrides;
use crate::upstreams::Upstreams;
use crate::users::USER_ADMIN;

/// The allowed clock skew between the sites that created an account and its project, in milliseconds.
const CLOCKS: u64 = 5 * 60 * 1000;

/// The key of a robot: its scope and its name.
pub(super) type RobotKey = (Option<ScopeId>, Arc<str>);

/// An id that several items share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contested {
    /// The kind of the items.
    pub of: IdOf,
    /// The id.
    pub id: u32,
    /// The names of the items, earliest first. The earliest keeps the id until the conflict is resolved.
    pub names: Vec<String>,
}

impl std::fmt::Display for Contested {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}: {}", self.of.kind(), self.id, self.names.join(", "))
    }
}

/// All governance state in force.
#[derive(Clone, Debug)]
pub struct ModelSnapshot {
    mesh: MeshId,
    /// The block from which this site allocates ids.
    block: IdBlock,
    last: u64,
    last_configured: u64,
    ids: BTreeMap<(IdOf, u32), u32>,
    projects: BTreeMap<Arc<str>, Arc<ProjectEntry>>,
    pub(super) project_ids: IdIndex<ScopeId, ProjectEntry>,
    scopes: BTreeMap<ScopeId, ProjectName>,
    /// The projects that were taken from this site, with their last values.
    pub(super) hidden: BTreeMap<ScopeId, Option<Value>>,
    pub(super) caught_up: Arc<crate::ProjectSet>,
    pub(super) accounts: DetailIndex,
    pub(super) users: IdIndex<Arc<str>, NamedValue<User>>,
    /// User names, indexed by their lower-case form.
    spellings: BTreeMap<String, BTreeSet<Arc<str>>>,
    pub(super) groups: IdIndex<Arc<str>, NamedValue<Group>>,
    /// The names of the groups that list each user.
    groups_of: BTreeMap<u32, BTreeSet<Arc<str>>>,
    pub(super) roles: IdIndex<Arc<str>, NamedValue<CustomRole>>,
    members: BTreeMap<ScopeId, Arc<BTreeMap<MemberKey, Arc<Member>>>>,
    pub(super) robots: IdIndex<RobotKey, ScopedValue<NamedValue<Robot>>>,
    items: ItemsById,
    pub(super) access_keys: AccessKeys,
    labelled: Labelled,
    quotas: BTreeMap<ScopeId, Quota>,
    configuration: BTreeMap<Arc<str>, SettingValue>,
    pub(super) logins: Logins,
    pub(super) outside: ExternalIndex,
    upstreams: Upstreams,
    /// The repositories of each proxy cache that are known to be public. The cache sets them; no record does.
    pub(super) public_paths: BTreeMap<ScopeId, crate::PublicPaths>,
    security: SecurityEntries,
    tag_overrides: TagOverrides,
    placement: PlacementRules,
    /// Counts the copies, which share their large collections. It is the last field, so it is dropped after them.
    pub(super) copies: Arc<()>,
}

/// The item with this name apart from letter case, unless there are several.
pub fn only_alike<'a, T>(name: &str, all: impl Iterator<Item = &'a T>, name_of: fn(&T) -> &str) -> Option<&'a T> {
    let mut alike = all.filter(|one| name_of(one).eq_ignore_ascii_case(name));
    alike.next().filter(|_| alike.next().is_none())
}

impl ModelSnapshot {
    /// Creates an empty snapshot for a standalone node's mesh.
    #[must_use]
    pub fn new(mesh: MeshId) -> Self {
        Self {
            mesh,
            block: IdBlock::LONE,
            last: 0,
            last_configured: 0,
            ids: BTreeMap::new(),
            projects: BTreeMap::new(),
            project_ids: IdIndex::default(),
            scopes: BTreeMap::new(),
            hidden: BTreeMap::new(),
            caught_up: Arc::new(crate::ProjectSet::all()),
            accounts: DetailIndex::default(),
            users: IdIndex::default(),
            spellings: BTreeMap::new(),
            groups: IdIndex::default(),
            groups_of: BTreeMap::new(),
            roles: IdIndex::default(),
            members: BTreeMap::new(),
            robots: IdIndex::default(),
            items: ItemsById::default(),
            access_keys: AccessKeys::default(),
            labelled: Labelled::default(),
            quotas: BTreeMap::new(),
            configuration: BTreeMap::new(),
            logins: Logins::default(),
            outside: ExternalIndex::default(),
            upstreams: Upstreams::default(),
            public_paths: BTreeMap::new(),
            security: SecurityEntries::default(),
            tag_overrides: TagOverrides::default(),
            placement: PlacementRules::default(),
            copies: Arc::new(()),
        }
    }

    /// Sets the block from which this site allocates ids.
    pub(super) const fn allocate_from(&mut self, block: IdBlock) {
        self.block = block;
    }

    /// Builds a snapshot from entries, without checking their authors or their consistency.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn of(mesh: MeshId, entries: impl IntoIterator<Item = (Topic, Value)>) -> Self {
        let mut snapshot = Self::new(mesh);
        let numbered = entries.into_iter().zip(1..);
        numbered.for_each(|((topic, value), at)| snapshot.take(TopicEntry { at, topic, value: Some(value) }));
        snapshot
    }

    /// The number of the last change included. It grows with every change, so data derived from the snapshot is valid
    /// while it stays the same.
    #[must_use]
    pub const fn last(&self) -> u64 {
        self.last
    }

    /// The same without the records of routine work, such as pushes and scans.
    #[must_use]
    pub const fn last_configured(&self) -> u64 {
        self.last_configured
    }

    /// The mesh.
    #[must_use]
    pub const fn mesh(&self) -> &MeshId {
        &self.mesh
    }

    /// The scope of records that belong to no project.
    #[must_use]
    pub fn mesh_wide(&self) -> ScopeId {
        ScopeId::mesh_wide(&self.mesh)
    }

    /// The scope of the user details that not every site receives.
    #[must_use]
    pub fn personal(&self) -> ScopeId {
        ScopeId::personal(&self.mesh)
    }

    /// The block from which this site allocates ids.
    pub(super) const fn block(&self) -> IdBlock {
        self.block
    }

    /// Records an allocated id. Ids from another site's block are ignored.
    pub(super) fn given_out(&mut self, of: IdOf, id: u32) {
        // Other blocks count too: a restored site learns of its present block after the items that it has made there.
        let first = if self.block.contains(id) { self.block.first } else { id - id % IdBlock::SIZE };
        let known = self.ids.entry((of, first)).or_default();
        *known = id.max(*known);
    }

    /// The last id allocated from this site's block; `None` if there is none.
    pub(super) fn last_id(&self, of: IdOf) -> Option<u32> {
        self.ids.get(&(of, self.block.first)).copied()
    }

    /// Applies an entry.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn take(&mut self, entry: TopicEntry) {
        self.take_all([entry]);
    }

    /// Whether there is any role, quota, setting or governed item, such as an upstream or a rule.
    #[must_use]
    pub fn has_settings(&self) -> bool {
        self.roles().len() + self.quotas.len() + self.configuration.len() > 0 || !self.items.is_empty()
    }

    /// Denied digests, held tags, and the sites that scan.
    #[must_use]
    pub const fn security(&self) -> &SecurityEntries {
        &self.security
    }

    /// The tags that differ by site.
    #[must_use]
    pub const fn tag_overrides(&self) -> &TagOverrides {
        &self.tag_overrides
    }

    /// The replication policies.
    #[must_use]
    pub const fn placement_rules(&self) -> &PlacementRules {
        &self.placement
    }

    /// Applies entries. Each account is reassembled once, however many entries affect it.
    pub(super) fn take_all(&mut self, entries: impl IntoIterator<Item = TopicEntry>) {
        entries.into_iter().for_each(|entry| self.take_one(entry));
        for (kind, name) in self.accounts.changed() {
            self.take_account(kind, &name);
        }
    }

    /// Applies an entry without reassembling accounts. Ignores an entry in a scope where its kind is not allowed: a
    /// project's administrator must not be able to create users or roles through it.
    fn take_one(&mut self, entry: TopicEntry) {
        self.last = self.last.max(entry.at);
        let Topic { scope, kind, key } = entry.topic;
        if ![RecordKind::HELD_TAG, RecordKind::LABELLED, RecordKind::SCAN_EPOCH, RecordKind::ISSUER_KEYS]
            .contains(&kind)
        {
            self.last_configured = self.last;
        }
        let is_mesh_wide = scope == self.mesh_wide();
        let name: Option<Arc<str>> = std::str::from_utf8(key.as_bytes()).ok().map(Into::into);
        let place = (!is_mesh_wide).then_some(scope);
        match (kind, name) {
            (RecordKind::PROJECT, _) if !is_mesh_wide => self.take_project(scope, entry.value),
            (RecordKind::USER | RecordKind::GROUP | RecordKind::ROLE | RecordKind::ROBOT, Some(name))
                if is_mesh_wide =>
            {
                self.accounts.take_own(kind, name, entry.value);
            }
            (RecordKind::PARTICULARS, _) if scope == self.personal() => {
                if let Some(AccountDetailsKey { of, name }) = AccountDetailsKey::read(&key) {
                    self.accounts.take_particulars(of, name.into(), entry.value);
                }
            }
            (RecordKind::ROBOT_RIGHTS, Some(name)) if !is_mesh_wide => {
                self.accounts.take_rights(scope, name, entry.value)
            }
            (RecordKind::CONFIGURATION, Some(name)) if is_mesh_wide => match (Logins::whose(&name), entry.value) {
                (Some(user), said) => self.logins.take(user, said),
                (None, Some(Value::Configured(is))) => drop(self.configuration.insert(name, is)),
                (None, _) => drop(self.configuration.remove(&name)),
            },
            (RecordKind::CONFIRMATION, Some(name)) if is_mesh_wide => self.outside.take_confirmation(name, entry.value),
            (RecordKind::UPSTREAM, Some(key)) if is_mesh_wide => {
                self.upstreams.take(&key, entry.value.clone());
                self.take_item(kind, None, &key, entry.value);
            }
            (RecordKind::ACCESS_KEY, _) if is_mesh_wide => self.take_access_key(&key, entry.value),
            (RecordKind::ROBOT, Some(name)) => self.take_robot(place, name, entry.value),
            (RecordKind::LABELLED, _) if !is_mesh_wide => {
                let is_on = matches!(entry.value, Some(Value::Labelled(_)));
                // A key refers only to repositories of the project whose scope it is in; it never matches another
                // project's.
                if let Some(key) = LabelAssignmentKey::read(&key) {
                    self.labelled.take(scope, key, is_on);
                }
            }
            (RecordKind::QUOTA, _) if !is_mesh_wide => match entry.value {
                Some(Value::Quota(is)) => drop(self.quotas.insert(scope, is)),
                _ => drop(self.quotas.remove(&scope)),
            },
            (RecordKind::MEMBER, _) if !is_mesh_wide => {
                let Some(key) = MemberKey::read(&key) else { return };
                match entry.value {
                    Some(Value::Member(is)) => {
                        self.given_out(IdOf::Member, is.id);
                        Arc::make_mut(self.members.entry(scope).or_default()).insert(key, Arc::new(is));
                    }
                    _ => {
                        if let Some(members) = self.members.get_mut(&scope) {
                            Arc::make_mut(members).remove(&key);
                            if members.is_empty() {
                                self.members.remove(&scope);
                            }
                        }
                    }
                }
            }
            (RecordKind::DENIAL | RecordKind::HELD_TAG | RecordKind::SCAN_EPOCH, _) => {
                self.security.take(kind, place, &key, entry.value);
            }
            (RecordKind::TAG_OVERRIDE, Some(key)) => {
                self.tag_overrides.take(scope, &key, entry.value.as_ref());
                self.take_item(kind, place, &key, entry.value);
            }
            (RecordKind::PLACEMENT, Some(key)) => {
                self.placement.take(place, &key, entry.value.as_ref());
                self.take_item(kind, place, &key, entry.value);
            }
            // Misplaced records of these kinds must not use up ids.
            (RecordKind::ROLE | RecordKind::UPSTREAM, _) | (_, None) => {}
            (_, Some(key)) => self.take_item(kind, place, &key, entry.value),
        }
    }

    /// Reassembles an account from its parts, and indexes it.
    fn take_account(&mut self, kind: RecordKind, name: &Arc<str>) {
        let value = self.account(kind, name);
        match kind {
            RecordKind::USER => self.take_user(name, value),
            RecordKind::GROUP => self.take_group(name, value),
            RecordKind::ROLE => self.take_role(name, value),
            RecordKind::ROBOT => self.take_robot(None, Arc::clone(name), value),
            _ => {}
        }
    }

    /// Whether this site has yet to catch up on a project.
    #[must_use]
    pub fn is_behind(&self, project: &ProjectEntry) -> bool {
        !self.caught_up.covers(&project.scope, &project.name)
    }

    /// See [`crate::Model::hide_projects`].
    pub(super) fn hide(&mut self, scopes: &BTreeSet<ScopeId>) {
        for (scope, value) in std::mem::take(&mut self.hidden) {
            self.take_project(scope, value);
        }
        for scope in scopes {
            let value = self.project_of(scope).filter(|it| it.scope == *scope).map(|it| {
                let life = ProjectLife::Open(it.settings.clone());
                Value::Project(ProjectValue { name: it.name.clone(), nonce: it.nonce, life })
            });
            self.take_project(*scope, None);
            self.hidden.insert(*scope, value);
        }
        self.take_all([]);
    }

    fn take_project(&mut self, scope: ScopeId, value: Option<Value>) {
        if let Some(hidden) = self.hidden.get_mut(&scope) {
            *hidden = value;
            return;
        }
        let before = self.set_project(scope, value);
        // System robots' rights in a project last only as long as the project.
        for scope in std::iter::once(scope).chain(before) {
            self.accounts.project_changed(scope);
        }
    }

    /// Sets the project of a scope, and returns the scope that its name referred to before.
    fn set_project(&mut self, scope: ScopeId, value: Option<Value>) -> Option<ScopeId> {
        if let Some(name) = self.scopes.remove(&scope)
            && self.projects.get(name.as_str()).is_some_and(|old| old.scope == scope)
        {
            self.projects.remove(name.as_str());
        }
        let Some(Value::Project(ProjectValue { name, nonce, life: ProjectLife::Open(settings) })) = value else {
            self.project_ids.take(&scope, None);
            return None;
        };
        self.given_out(IdOf::Project, settings.id);
        self.scopes.insert(scope, name.clone());
        let proxied = ProxySettings::of(&settings).map(Arc::new);
        let entry = Arc::new(ProjectEntry { name: name.clone(), scope, nonce, settings, proxied });
        self.project_ids.take(&scope, Some(Arc::clone(&entry)));
        self.projects.insert(name.as_str().into(), entry).map(|before| before.scope)
    }

    fn take_user(&mut self, name: &Arc<str>, value: Option<Value>) {
        let entry = if let Some(Value::User(is)) = value { Some(is) } else { None };
        let entry = entry.inspect(|is| self.given_out(IdOf::User, is.id));
        let spellings = self.spellings.entry(name.to_ascii_lowercase()).or_default();
        spellings.remove(name);
        spellings.extend(entry.is_some().then(|| Arc::clone(name)));
        if spellings.is_empty() {
            self.spellings.remove(&name.to_ascii_lowercase());
        }
        let entry = entry.map(|is| Arc::new(NamedValue { name: Arc::clone(name), is }));
        let old = self.users.take(name, entry.clone());
        self.outside.take_user(name, old.as_ref(), entry.as_ref());
    }

    fn take_group(&mut self, name: &Arc<str>, value: Option<Value>) {
        let entry = if let Some(Value::Group(is)) = value { Some(is) } else { None };
        let entry = entry.inspect(|is| self.given_out(IdOf::Group, is.id));
        let entry = entry.map(|is| Arc::new(NamedValue { name: Arc::clone(name), is }));
        let old = self.groups.take(name, entry.clone());
        self.outside.take_group(name, old.as_ref(), entry.as_ref());
        if let Some(old) = old {
            for user in &old.is.members {
                if let Some(groups) = self.groups_of.get_mut(user) {
                    groups.remove(name);
                    if groups.is_empty() {
                        self.groups_of.remove(user);
                    }
                }
            }
        }
        for user in entry.iter().flat_map(|group| &group.is.members) {
            self.groups_of.entry(*user).or_default().insert(Arc::clone(name));
        }
    }

    fn take_role(&mut self, name: &Arc<str>, value: Option<Value>) {
        let entry = if let Some(Value::Role(is)) = value { Some(is) } else { None };
        let entry = entry.inspect(|is| self.given_out(IdOf::Item(RecordKind::ROLE), is.id));
        self.roles.take(name, entry.map(|is| Arc::new(NamedValue { name: Arc::clone(name), is })));
    }

    fn take_robot(&mut self, scope: Option<ScopeId>, name: Arc<str>, value: Option<Value>) {
        let entry = if let Some(Value::Robot(is)) = value { Some(is) } else { None };
        let entry = entry.inspect(|is| self.given_out(IdOf::Robot, is.id));
        let entry = entry.map(|is| Arc::new(ScopedValue { scope, is: NamedValue { name: Arc::clone(&name), is } }));
        self.robots.take(&(scope, name), entry);
    }

    fn take_item(&mut self, kind: RecordKind, scope: Option<ScopeId>, key: &str, value: Option<Value>) {
        if let Some(id) = self.items.take(kind, scope, key, value) {
            self.given_out(IdOf::Item(kind), id);
        }
    }

    /// A project by name.
    #[must_use]
    pub fn project(&self, name: &ProjectName) -> Option<&Arc<ProjectEntry>> {
        self.projects.get(name.as_str())
    }

    /// The project that a repository's name begins with.
    #[must_use]
    pub fn project_of_repository(&self, repository: &RepositoryName) -> Option<&Arc<ProjectEntry>> {
        self.projects.get(repository.project_str())
    }

    /// Whether a project is a proxy for other registries, to which nobody can push.
    #[must_use]
    pub fn is_proxy_project(&self, project: &ProjectName) -> bool {
        self.project(project).is_some_and(|project| project.proxied.is_some())
    }

    /// A project by id.
    #[must_use]
    pub fn project_by_id(&self, id: u32) -> Option<&Arc<ProjectEntry>> {
        self.project_ids.by_id(id).filter(|found| self.project(&found.name).is_some_and(|is| is.scope == found.scope))
    }

    /// The open project of a scope.
    #[must_use]
    pub fn project_of(&self, scope: &ScopeId) -> Option<&Arc<ProjectEntry>> {
        self.project(self.scopes.get(scope)?)
    }

    /// All projects by name.
    pub fn projects(&self) -> impl DoubleEndedIterator<Item = &Arc<ProjectEntry>> + ExactSizeIterator {
        self.projects.values()
    }

    /// A user by name.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&UserEntry> {
        self.users.get(&name.into())
    }

    /// Looks up a user by a typed name: its exact spelling, or else as [`only_alike`] finds it.
    #[must_use]
    pub fn user_called(&self, name: &str) -> Option<&UserEntry> {
        let alike = self.spellings.get(&name.to_ascii_lowercase()).into_iter().flatten();
        self.user(name).or(only_alike(name, alike.filter_map(|name| self.user(name)), |user| &user.name))
    }

    /// Returns a project's owner. Its settings hold a name, which may since have passed to another user.
    #[must_use]
    pub fn owner_of(&self, project: &ProjectEntry) -> Option<&UserEntry> {
        let made = project.settings.created.0.saturating_add(CLOCKS);
        self.user(&project.settings.owner).filter(|owner| owner.is.id == USER_ADMIN || owner.is.created.0 <= made)
    }

    /// A user by id.
    #[must_use]
    pub fn user_by_id(&self, id: u32) -> Option<&UserEntry> {
        self.users.by_id(id)
    }

    /// All users by name.
    pub fn users(&self) -> impl DoubleEndedIterator<Item = &UserEntry> + ExactSizeIterator {
        self.users.all()
    }

    /// A group by name.
    #[must_use]
    pub fn group(&self, name: &str) -> Option<&GroupEntry> {
        self.groups.get(&name.into())
    }

    /// A group by id.
    #[must_use]
    pub fn group_by_id(&self, id: u32) -> Option<&GroupEntry> {
        self.groups.by_id(id)
    }

    /// All groups by name.
    pub fn groups(&self) -> impl DoubleEndedIterator<Item = &GroupEntry> + ExactSizeIterator {
        self.groups.all()
    }

    /// The groups that name this id among their members.
    pub(super) fn groups_naming(&self, user: u32) -> impl Iterator<Item = &GroupEntry> {
        self.groups_of.get(&user).into_iter().flatten().filter_map(|name| self.groups.get(name))
    }

    /// The ids of a user's groups. An id that two groups or users share is ambiguous, and yields none.
    pub fn groups_of(&self, user: u32) -> impl Iterator<Item = u32> {
        let external = self.user_by_id(user).into_iter().flat_map(|user| self.external_groups_of(&user.is));
        let external = external.filter(move |group| !group.is.members.contains(&user));
        let ids = self.groups_naming(user).chain(external).map(|group| group.is.id);
        ids.filter(move |id| !self.users.is_contested(user) && !self.groups.is_contested(*id))
    }

    /// A custom role by name.
    #[must_use]
    pub fn role(&self, name: &str) -> Option<&RoleEntry> {
        self.roles.get(&name.into())
    }

    /// A custom role by id. An id that two roles share matches neither, because its holders would get the other role's
    /// rights.
    #[must_use]
    pub fn role_by_id(&self, id: u32) -> Option<&RoleEntry> {
        self.roles.by_id(id).filter(|_| !self.roles.is_contested(id))
    }

    /// All custom roles.
    pub fn roles(&self) -> impl DoubleEndedIterator<Item = &RoleEntry> + ExactSizeIterator {
        self.roles.all()
    }

    /// The memberships of a project, for all of it or for parts.
    pub fn members(&self, scope: &ScopeId) -> impl DoubleEndedIterator<Item = (&MemberKey, &Arc<Member>)> {
        self.members.get(scope).into_iter().flat_map(|members| members.iter())
    }

    /// The memberships of a group, also in projects that are deleted or withheld and may come back.
    pub fn memberships_of_group(&self, group: u32) -> impl Iterator<Item = (&ScopeId, &Arc<Member>)> {
        let first = MemberKey { entity: Entity::Group(group), repositories: None };
        self.members.iter().flat_map(move |(scope, members)| {
            let own = members.range(first.clone()..).take_while(move |(key, _)| key.entity == Entity::Group(group));
            own.map(move |(_, member)| (scope, member))
        })
    }

    /// A membership.
    #[must_use]
    pub fn member(&self, scope: &ScopeId, key: &MemberKey) -> Option<&Arc<Member>> {
        self.members.get(scope)?.get(key)
    }

    /// A membership by id.
    #[must_use]
    pub fn member_by_id(&self, scope: &ScopeId, id: u32) -> Option<(&MemberKey, &Arc<Member>)> {
        self.members(scope).find(|(_, member)| member.id == id)
    }

    /// A user's memberships in a project: their own and those of their groups. None while two users share the id,
    /// because a membership does not say which is meant.
    pub fn memberships(&self, scope: &ScopeId, user: u32) -> impl Iterator<Item = (&MemberKey, &Arc<Member>)> {
        let entities = std::iter::once(Entity::User(user)).chain(self.groups_of(user).map(Entity::Group));
        let members = self.members.get(scope).filter(|_| !self.users.is_contested(user));
        entities.flat_map(move |entity| {
            let first = MemberKey { entity, repositories: None };
            let from = members.into_iter().flat_map(move |members| members.range(first.clone()..));
            from.take_while(move |(key, _)| key.entity == entity)
        })
    }

    /// Those of [`Self::memberships`] that cover the whole project. Reads none of the user's grants.
    pub fn whole_memberships(&self, scope: &ScopeId, user: u32) -> impl Iterator<Item = (&MemberKey, &Arc<Member>)> {
        let entities = std::iter::once(Entity::User(user)).chain(self.groups_of(user).map(Entity::Group));
        let members = self.members.get(scope).filter(|_| !self.users.is_contested(user));
        entities.filter_map(move |entity| {
            let whole = MemberKey { entity, repositories: None };
            members?.range(whole.clone()..).next().filter(|(key, _)| **key == whole)
        })
    }

    /// A robot of a project, or of the system, by the name it was given.
    #[must_use]
    pub fn robot(&self, scope: Option<ScopeId>, name: &str) -> Option<&RobotEntry> {
        self.robots.get(&(scope, Arc::from(name)))
    }

    /// A robot by what follows the prefix of its name: `name`, or `project+name`.
    #[must_use]
    pub fn robot_of(&self, name: &str) -> Option<&RobotEntry> {
        match name.split_once('+') {
            Some((project, name)) => {
                let project: ProjectName = project.parse().ok()?;
                self.robot(Some(self.project(&project)?.scope), name)
            }
            None => self.robot(None, name),
        }
    }

    /// A robot by id.
    #[must_use]
    pub fn robot_by_id(&self, id: u32) -> Option<&RobotEntry> {
        self.robots.by_id(id)
    }

    /// All robots of projects that are open, and of the system.
    pub fn robots(&self) -> impl DoubleEndedIterator<Item = &RobotEntry> {
        self.robots.all().filter(|robot| robot.scope.is_none_or(|scope| self.scopes.contains_key(&scope)))
    }

    /// Whether a user of this name exists, including one hidden by an id conflict.
    pub(super) fn is_user_said(&self, name: &str) -> bool {
        self.users.is_said(&name.into())
    }

    /// Whether a group of this name exists, including one hidden by an id conflict.
    pub(super) fn is_group_said(&self, name: &str) -> bool {
        self.groups.is_said(&name.into())
    }

    /// Whether a robot of this name exists, including one hidden by an id conflict.
    pub(super) fn is_robot_said(&self, scope: Option<ScopeId>, name: &str) -> bool {
        self.robots.is_said(&(scope, name.into()))
    }

    /// Returns the id conflicts. None arise while every site allocates from its own block.
    #[must_use]
    pub fn contested(&self) -> Vec<Contested> {
        fn each<K: Ord + Clone, T: Numbered>(
            of: IdOf,
            register: &IdIndex<K, T>,
            name: impl Fn(&T) -> String,
        ) -> impl Iterator<Item = Contested> {
            let whose = move |(id, things): (u32, Vec<&Arc<T>>)| Contested {
                of,
                id,
                names: things.into_iter().map(|thing| name(thing)).collect(),
            };
            register.contested().map(whose)
        }
        let place = |scope: &ScopeId| self.scopes.get(scope).map_or_else(|| "?".into(), ToString::to_string);
        let robot = |robot: &ScopedValue<NamedValue<Robot>>| match &robot.scope {
            Some(scope) => format!("{}+{}", place(scope), robot.is.name),
            None => robot.is.name.to_string(),
        };
        each(IdOf::Project, &self.project_ids, |project| project.name.to_string())
            .chain(each(IdOf::User, &self.users, |user| user.name.to_string()))
            .chain(each(IdOf::Group, &self.groups, |group| group.name.to_string()))
            .chain(each(IdOf::Robot, &self.robots, robot))
            .chain(each(IdOf::Item(RecordKind::ROLE), &self.roles, |role| role.name.to_string()))
            .collect()
    }

    /// The items of governed kinds whose record key is an id.
    #[must_use]
    pub const fn items(&self) -> &ItemsById {
        &self.items
    }

    /// A label that can be used in a project: one of the system, or its own.
    pub fn label(&self, project: ScopeId, id: u32) -> Option<ScopedValue<&Label>> {
        [None, Some(project)].into_iter().find_map(|scope| {
            let Value::Label(is) = self.items.get(RecordKind::LABEL, scope, id)? else { return None };
            (is.id == id).then_some(ScopedValue { scope, is })
        })
    }

    /// The labels assigned to manifests.
    #[must_use]
    pub const fn labelled(&self) -> &Labelled {
        &self.labelled
    }

    /// The existing labels on a manifest that are valid for it, by id: those of its project and of the whole mesh.
    pub fn labels_on(&self, repository: &RepositoryName, digest: &Digest) -> impl Iterator<Item = ScopedValue<&Label>> {
        let scope = self.project(&repository.project()).map(|project| project.scope);
        let ids = scope.into_iter().flat_map(move |scope| self.labelled.on(scope, repository, digest));
        ids.filter_map(move |id| self.label(scope?, id))
    }

    /// The upstream registries.
    #[must_use]
    pub const fn upstreams(&self) -> &Upstreams {
        &self.upstreams
    }

    /// The quota that was set for a project; `None`: none was.
    #[must_use]
    pub fn quota(&self, scope: &ScopeId) -> Option<Quota> {
        self.quotas.get(scope).copied()
    }

    /// A setting of the whole mesh, as JSON; `None`: it was never set.
    #[must_use]
    pub fn configured(&self, name: &str) -> Option<&str> {
        self.configuration.get(name).map(|configured| configured.value.as_str())
    }

    /// The settings whose names start with `prefix`, by the rest of their names.
    pub fn configured_below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.configuration.iter().filter_map(move |(name, set)| Some((name.strip_prefix(prefix)?, set.value.as_str())))
    }

    /// A setting that is text.
    #[must_use]
    pub fn configured_text(&self, name: &str) -> Option<String> {
        serde_json::from_str(self.configured(name)?).ok()
    }

    /// A boolean setting.
    #[must_use]
    pub fn configured_flag(&self, name: &str) -> Option<bool> {
        serde_json::from_str(self.configured(name)?).ok()
    }

    /// A setting that is a number.
    #[must_use]
    pub fn configured_number(&self, name: &str) -> Option<i64> {
        serde_json::from_str(self.configured(name)?).ok()
    }
}
