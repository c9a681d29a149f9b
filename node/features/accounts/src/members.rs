//! Members of projects, and rights over some repositories of a project. Both are memberships, the second limited by a
//! pattern. A lookup of one kind never finds the other kind, nor a membership of another project (CVE-2022-31667 and
//! the like).

use std::sync::Arc;

use auth::policy::roles::{role_name, role_permissions, weakest};
use auth::policy::{AccessTarget, Permission, ProjectPermit, Resource, Verb, recheck_permit, rights};
use model::{GroupEntry, LDAP_GROUP, ModelError, ModelSnapshot, ModelTransaction, group_key};
use protocol::Timestamp;
use protocol::record::governed::{Entity, Member, MemberKey, SourceId};

use crate::Accounts;

/// A membership as the API shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProjectMembership {
    /// Its id.
    pub id: u32,
    /// The user or group.
    pub entity: Entity,
    /// Their name.
    pub name: Arc<str>,
    /// A pattern that limits it to some repositories; `None`: the whole project.
    pub repositories: Option<String>,
    /// The role. If conflicting versions left several, this is the weakest, which limits what the member may do.
    pub role: u32,
    /// The name of the role; empty when it was deleted.
    pub role_name: Arc<str>,
    /// The role's permissions.
    pub permissions: Vec<Permission>,
    /// The time it was created.
    pub created: Timestamp,
}

/// The user or group to add as a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberSelector {
    /// A user by id.
    User(u32),
    /// A user by name.
    UserNamed(String),
    /// A group by id.
    Group(u32),
    /// A group by name.
    GroupNamed(String),
    /// A group by its distinguished name in a directory.
    GroupOf(String),
}

impl MemberSelector {
    pub(super) fn find(&self, snapshot: &ModelSnapshot) -> Result<Entity, ModelError> {
        let absent = |what: &str, id: &u32| ModelError::Invalid(format!("there is no {what} {id}"));
        match self {
            Self::User(id) => snapshot.user_by_id(*id).map(|_| Entity::User(*id)).ok_or_else(|| absent("user", id)),
            Self::Group(id) => snapshot.group_by_id(*id).map(|_| Entity::Group(*id)).ok_or_else(|| absent("group", id)),
            Self::UserNamed(name) => snapshot.user_meant(name)?.map(Entity::User).ok_or(ModelError::Absent("user")),
            Self::GroupNamed(name) => {
                snapshot.group(name).map(|group| Entity::Group(group.is.id)).ok_or(ModelError::Absent("group"))
            }
            Self::GroupOf(dn) => {
                let source = snapshot.implied_source(LDAP_GROUP, dn).unwrap_or_default();
                let mapped = source.and_then(|source| snapshot.groups_mapped_to(group_key(source, dn)).next());
                // A provider's group may have a name that looks like a distinguished name.
                let is_named = |group: &&GroupEntry| {
                    group.is.dn.eq_ignore_ascii_case(dn)
                        && (group.is.outside.is_none() || group.is.origin == LDAP_GROUP)
                };
                let group = mapped.or_else(|| snapshot.groups().find(is_named));
                group.map(|group| Entity::Group(group.is.id)).ok_or(ModelError::Absent("group"))
            }
        }
    }
}

fn shown(snapshot: &ModelSnapshot, key: &MemberKey, member: &Member) -> Option<ProjectMembership> {
    let name = match key.entity {
        Entity::User(id) => snapshot.user_by_id(id).map(|user| &user.name),
        Entity::Group(id) => snapshot.group_by_id(id).map(|group| &group.name),
    };
    let role = weakest(member)?;
    let custom = snapshot.role_by_id(role);
    let role_name = role_name(role).map(Into::into).or_else(|| custom.map(|custom| Arc::clone(&custom.name)));
    let read = |text: &String| text.split_once(':').and_then(|(what, verb)| Permission::from_words(what, verb));
    let named = custom.into_iter().flat_map(|custom| &custom.is.permissions).filter_map(read);
    Some(ProjectMembership {
        id: member.id,
        entity: key.entity,
        // A deleted account leaves no membership, except briefly if another site deleted it.
        name: Arc::clone(name?),
        repositories: key.repositories.clone(),
        role,
        role_name: role_name.unwrap_or_default(),
        permissions: role_permissions(role).iter().copied().chain(named).collect(),
        created: member.created,
    })
}

/// Checks that a role exists and that the permit's holder may assign it.
pub(super) fn check_role(snapshot: &ModelSnapshot, permit: &ProjectPermit, role: u32) -> Result<(), ModelError> {
    if role_name(role).is_none() && snapshot.role_by_id(role).is_none() {
        return Err(ModelError::Invalid(format!("there is no role {role}")));
    }
    if !rights::may_appoint(snapshot, permit.holder(), role, permit.name()) {
        return Err(ModelError::Refused(
            "this role has permissions that the account lacks: ask a project administrator. A robot needs the role's \
             permissions too: `portolan robot edit` takes --permission ROLE,member:create"
                .into(),
        ));
    }
    Ok(())
}

/// The name for a source's group that a member request creates. Only callers who may create groups choose a bare name:
/// others could plant their own group under a name to which an administrator later gives roles.
pub(super) fn onboarded_group_name(
    snapshot: &ModelSnapshot,
    permit: &ProjectPermit,
    name: &str,
    source: SourceId,
) -> String {
    const CREATE: Permission = Permission::new(Resource::UserGroup, Verb::Create);
    if snapshot.group(name).is_none() && rights::allows(snapshot, permit.holder(), CREATE, AccessTarget::System) {
        return name.to_owned();
    }
    format!("{name}@{}", snapshot.source_state(source).unwrap_or_default().0)
}

/// Checks that the permit's holder may change or end a membership: callers can't revoke a role that they could not
/// assign.
fn check_held(draft: &ModelTransaction<'_>, permit: &ProjectPermit, id: u32) -> Result<(), ModelError> {
    let Some((_, member)) = draft.snapshot.member_by_id(&permit.project().scope, id) else { return Ok(()) };
    let may = |role: &u32| rights::may_unseat(draft.snapshot, permit.holder(), *role, permit.name());
    if member.roles.iter().all(may) {
        return Ok(());
    }
    Err(ModelError::Refused(
        "only a project administrator may change a member with more permissions than their own".into(),
    ))
}

/// Returns the membership `id` of a project if it is of the requested kind.
fn find(
    snapshot: &ModelSnapshot,
    permit: &ProjectPermit,
    id: u32,
    limited: bool,
) -> Result<ProjectMembership, ModelError> {
    let found = snapshot.member_by_id(&permit.project().scope, id);
    let found = found.filter(|(key, _)| key.repositories.is_some() == limited);
    found.and_then(|(key, member)| shown(snapshot, key, member)).ok_or(ModelError::Absent("member"))
}

impl Accounts {
    /// Lists a project's members, or with `limited` the holders of rights over some repositories, sorted by name.
    #[must_use]
    pub fn memberships(&self, permit: &ProjectPermit, limited: bool) -> Vec<ProjectMembership> {
        let mut all: Vec<_> = self.model.read(|snapshot| {
            let members = snapshot.members(&permit.project().scope);
            let members = members.filter(|(key, _)| key.repositories.is_some() == limited);
            members.filter_map(|(key, member)| shown(snapshot, key, member)).collect()
        });
        all.sort_by(|a, b| (&a.name, &a.repositories, a.id).cmp(&(&b.name, &b.repositories, b.id)));
        all
    }

    /// A member by id.
    ///
    /// # Errors
    /// `ModelError::Absent`.
    pub fn membership(&self, permit: &ProjectPermit, id: u32) -> Result<ProjectMembership, ModelError> {
        self.model.read(|snapshot| find(snapshot, permit, id, false))
    }

    /// Adds a member, or assigns a role in the repositories that match a pattern. Returns the id.
    ///
    /// # Errors
    /// [`ModelError`]; `ModelError::Refused` for a role that allows more than the caller may do, unless the
    /// caller administers the project.
    pub async fn add_member(
        &self,
        permit: &ProjectPermit,
        who: &MemberSelector,
        repositories: Option<String>,
        role: u32,
        request: &Arc<str>,
    ) -> Result<u32, ModelError> {
        let act = self.audit.act(permit.actor(), request);
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            let key = MemberKey { entity: who.find(draft.snapshot)?, repositories: repositories.clone() };
            let id = draft.add_member(permit.name(), &key, role)?;
            repositories.iter().try_for_each(|pattern| resources::check_can_match(Some(permit.name()), pattern))?;
            check_role(draft.snapshot, permit, role)?;
            Ok(id)
        };
        self.model.change(&act, decide).await
    }

    /// Changes a member's role.
    ///
    /// # Errors
    /// As [`Accounts::add_member`]; `ModelError::Refused` also for a member who may do more than the caller.
    pub async fn change_member(
        &self,
        permit: &ProjectPermit,
        id: u32,
        role: u32,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            find(draft.snapshot, permit, id, false)?;
            check_held(draft, permit, id)?;
            check_role(draft.snapshot, permit, role)?;
            draft.change_member(permit.name(), id, role)
        };
        self.model.change(&act, decide).await
    }

    /// Removes a membership, or with `limited` a right over some repositories.
    ///
    /// # Errors
    /// `ModelError::Absent`; `ModelError::Refused` for a member who may do more than the caller.
    pub async fn remove_member(
        &self,
        permit: &ProjectPermit,
        id: u32,
        limited: bool,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            find(draft.snapshot, permit, id, limited)?;
            check_held(draft, permit, id)?;
            draft.remove_member(permit.name(), id)
        };
        self.model.change(&act, decide).await
    }
}
