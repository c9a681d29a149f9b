//! Import into the mesh of a node's state from before it joined: users, groups, roles, and projects with their items.
//! Decision logic only.
//!
//! Existing items of the mesh are unchanged. Nobody gets the rights of another account with the same name, or rights
//! over more than was imported: the node's administrators do not become administrators of the mesh. Skipped items are
//! reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::ProjectName;
use protocol::record::governed::{
    CustomRole, Entity, Group, Label, LabelAssignment, LabelAssignmentKey, Member, MemberKey, Robot, SourceId, User,
};
use protocol::record::value::{ProjectLife, ProjectSettings, ProjectValue, Value};
use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::{GovernedKind, MetaError};

use crate::draft::{IdOf, ModelTransaction, Told};
use crate::entry::ProjectEntry;
use crate::projects::{MERGE, quota_topic};
use crate::snapshot::ModelSnapshot;
use crate::users::VERIFIERS;
use crate::users::{USER_ADMIN, verifier_name};
use crate::{Model, ModelError, users};

/// Roles up to this id are built in, and the same everywhere.
pub const BUILT_IN: u32 = 5;

// Written in the import's transaction, so it shows whether the import was done.
local_table!(TAKEN: TakeoverReport = "taken-over", POSTCARD, Fail);
/// The most lines of the report.
const MOST: usize = 1000;

/// This node's state before it joined.
#[derive(Debug)]
pub struct ModelBeforeJoin {
    /// The governance state.
    pub snapshot: ModelSnapshot,
    /// The password verifiers, by user name.
    pub verifiers: BTreeMap<Arc<str>, Vec<u8>>,
    /// The random nonces that open the binding of each project's new name.
    pub nonces: BTreeMap<ProjectName, [u8; 16]>,
}

/// The result of the import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeoverReport {
    /// The skipped items with their reasons, one per line.
    pub left: Vec<String>,
    /// The projects that the import created, with their earlier members and no others.
    pub made: BTreeSet<ScopeId>,
}

/// The mapping from old ids to new ones. Skipped items are absent.
#[derive(Debug, Default)]
struct Ids {
    users: BTreeMap<u32, u32>,
    groups: BTreeMap<u32, u32>,
    roles: BTreeMap<u32, u32>,
}

impl Ids {
    fn entity(&self, entity: Entity) -> Option<Entity> {
        match entity {
            Entity::User(id) => self.users.get(&id).copied().map(Entity::User),
            Entity::Group(id) => self.groups.get(&id).copied().map(Entity::Group),
        }
    }

    fn roles(&self, roles: &BTreeSet<u32>) -> Option<BTreeSet<u32>> {
        let role = |id: &u32| if *id <= BUILT_IN { Some(*id) } else { self.roles.get(id).copied() };
        roles.iter().map(role).collect()
    }
}

impl Model {
    /// Returns the result of [`ModelTransaction::take_over`]; `None` if it has not run.
    pub fn taken_over(&self) -> Result<Option<TakeoverReport>, MetaError> {
        TAKEN.get(self.store.meta(), "")
    }
}

impl ModelTransaction<'_> {
    /// Imports the earlier state, except items whose names the mesh already has. [`Model::taken_over`] returns the
    /// result afterwards.
    ///
    /// # Errors
    /// [`ModelError::Refused`] when this site has no ids left.
    pub fn take_over(&mut self, before: &ModelBeforeJoin) -> Result<TakeoverReport, ModelError> {
        let (mut ids, mut left, mut made) = (Ids::default(), Vec::new(), BTreeSet::new());
        self.take_over_users(before, &mut ids, &mut left)?;
        self.take_over_groups(&before.snapshot, &mut ids, &mut left)?;
        self.take_over_roles(&before.snapshot, &mut ids, &mut left)?;
        for project in before.snapshot.projects() {
            if self.snapshot.project(&project.name).is_some() {
                left.extend(strangers(&before.snapshot, project));
                left.extend(items_left(&before.snapshot, Some(project)));
                continue;
            }
            match before.nonces.get(&project.name) {
                Some(nonce) if project.proxied.is_none() => {
                    made.insert(self.take_over_project(&before.snapshot, project, *nonce, &ids, &mut left)?);
                }
                Some(_) | None => left.push(format!(
                    "project {}: it is a cache of another registry: create it again, and pulls will refill it",
                    project.name
                )),
            }
        }
        let system = before.snapshot.robots().filter(|robot| robot.scope.is_none());
        left.extend(system.map(|robot| {
            format!(
                "robot {}: it had rights over all projects of this node: create it again with the permissions it needs",
                robot.is.name
            )
        }));
        left.extend(items_left(&before.snapshot, None));
        left.truncate(MOST);
        let taken = TakeoverReport { left, made };
        self.keep(TAKEN.row("", &taken));
        Ok(taken)
    }

    fn take_over_users(
        &mut self,
        before: &ModelBeforeJoin,
        ids: &mut Ids,
        left: &mut Vec<String>,
    ) -> Result<(), ModelError> {
        let taken: BTreeSet<String> = self.snapshot.users().map(|user| user.name.to_lowercase()).collect();
        for user in before.snapshot.users().filter(|user| user.is.id != USER_ADMIN) {
            if self.snapshot.is_user_said(&user.name) || taken.contains(&user.name.to_lowercase()) {
                left.push(format!(
                    "user {}: the mesh already has a user of that name. If it is the same person, assign the \
                     previous roles again",
                    user.name
                ));
                continue;
            }
            let id = self.id(IdOf::User)?;
            let email = if self.snapshot.is_taken(&user.is.email, 0) { String::new() } else { user.is.email.clone() };
            let mut is = User { id, email, administrator: false, updated: self.now, ..user.is.clone() };
            if let Some(external) = &mut is.outside {
                left.push(format!(
                    "user {}: came from {}, and can log in again after `portolan identity link`",
                    user.name,
                    before.snapshot.source_label(external.source)
                ));
                // The old id may be that of another source in the mesh. No source has the id 0.
                (external.source, external.administrator, is.verifier) = (SourceId::Ldap(0), false, None);
                external.groups.clear();
            }
            if user.is.administrator {
                left.push(format!(
                    "user {}: was an administrator of this node, but is not an administrator of the mesh",
                    user.name
                ));
            }
            self.tell(&users::told(&user.name, None, Some(&is)));
            if let Some(verifier) = before.verifiers.get(&user.name).filter(|_| is.outside.is_none()) {
                self.keep(VERIFIERS.row(verifier_name(&user.name, &is), verifier));
            }
            self.put(self.mesh_wide(RecordKind::USER, &user.name), &Value::User(is));
            ids.users.insert(user.is.id, id);
        }
        Ok(())
    }

    fn take_over_groups(
        &mut self,
        before: &ModelSnapshot,
        ids: &mut Ids,
        left: &mut Vec<String>,
    ) -> Result<(), ModelError> {
        for group in before.groups() {
            if self.snapshot.is_group_said(&group.name) {
                left.push(format!(
                    "group {}: the mesh already has a group of that name: assign its previous roles again",
                    group.name
                ));
                continue;
            }
            let id = self.id(IdOf::Group)?;
            let members = group.is.members.iter().filter_map(|member| ids.users.get(member).copied()).collect();
            left.extend(group.is.outside.map(|_| {
                format!("group {}: is local until it is mapped again with `portolan identity link-group`", group.name)
            }));
            let is = Group { id, members, updated: self.now, outside: None, ..group.is.clone() };
            self.put_group(&group.name, None, is);
            ids.groups.insert(group.is.id, id);
        }
        Ok(())
    }

    fn take_over_roles(
        &mut self,
        before: &ModelSnapshot,
        ids: &mut Ids,
        left: &mut Vec<String>,
    ) -> Result<(), ModelError> {
        for role in before.roles() {
            let id = match self.snapshot.role(&role.name) {
                Some(known) if known.is.permissions == role.is.permissions => known.is.id,
                Some(_) => {
                    left.push(format!(
                        "role {}: the mesh already has a role of that name with different permissions",
                        role.name
                    ));
                    continue;
                }
                None => {
                    let id = self.id(IdOf::Item(RecordKind::ROLE))?;
                    let is = CustomRole { id, updated: self.now, ..role.is.clone() };
                    let (name, after) = (&*role.name, Some(&is));
                    self.tell(&Told { kind: GovernedKind::Role, name, project: None, before: None, after });
                    self.put(self.mesh_wide(RecordKind::ROLE, name), &Value::Role(is));
                    id
                }
            };
            ids.roles.insert(role.is.id, id);
        }
        Ok(())
    }

    fn take_over_project(
        &mut self,
        before: &ModelSnapshot,
        old: &ProjectEntry,
        nonce: [u8; 16],
        ids: &Ids,
        left: &mut Vec<String>,
    ) -> Result<ScopeId, ModelError> {
        let (name, now) = (&old.name, self.now);
        let owner = before.user(&old.settings.owner).filter(|owner| ids.users.contains_key(&owner.is.id));
        // The creation time is now: of two projects with one name the earlier wins, and a site that was offline may
        // know one.
        let mut metadata = old.settings.metadata.clone();
        metadata.remove(MERGE);
        // The rules that it would run are not imported.
        metadata.remove("retention_schedule");
        let settings = ProjectSettings {
            id: self.id(IdOf::Project)?,
            owner: owner.map_or("admin", |owner| &owner.name).to_owned(),
            metadata,
            ..ProjectSettings::new(now, old.settings.public, old.settings.sparse)
        };
        let scope = ScopeId::project(self.snapshot.mesh(), name, &nonce);
        let (project, after) = (Some(name), Some(&settings));
        self.tell(&Told { kind: GovernedKind::Project, name: name.as_str(), project, before: None, after });
        let value = ProjectValue { name: name.clone(), nonce, life: ProjectLife::Open(settings) };
        self.put(Topic::project(scope), &Value::Project(value));
        if let Some(quota) = before.quota(&old.scope) {
            self.put(quota_topic(scope), &Value::Quota(quota));
        }
        for (key, member) in before.members(&old.scope) {
            let (Some(entity), Some(roles)) = (ids.entity(key.entity), ids.roles(&member.roles)) else { continue };
            let key = MemberKey { entity, repositories: key.repositories.clone() };
            let is = Member { id: self.id(IdOf::Member)?, roles, created: member.created, updated: now };
            self.put(Topic { scope, kind: RecordKind::MEMBER, key: key.to_key() }, &Value::Member(is));
        }
        self.take_over_robots(before, old, scope, left)?;
        self.take_over_labels(before, old, scope)?;
        left.extend(items_left(before, Some(old)));
        Ok(scope)
    }

    /// Imports a project's robots with their secrets, but without their rights elsewhere.
    fn take_over_robots(
        &mut self,
        before: &ModelSnapshot,
        old: &ProjectEntry,
        scope: ScopeId,
        left: &mut Vec<String>,
    ) -> Result<(), ModelError> {
        let own = format!("{} ", old.name);
        for robot in before.robots().filter(|robot| robot.scope == Some(old.scope)) {
            let is = &robot.is.is;
            let permissions: Vec<String> = is.permissions.iter().filter(|one| one.starts_with(&own)).cloned().collect();
            if permissions.len() < is.permissions.len() {
                left.push(format!("robot {}+{}: its permissions in other projects", old.name, robot.is.name));
            }
            let is = Robot { id: self.id(IdOf::Robot)?, permissions, updated: self.now, ..is.clone() };
            self.put_robot(Some(scope), &robot.is.name, None, Some(is));
        }
        Ok(())
    }

    /// Imports a project's labels and their assignments.
    fn take_over_labels(
        &mut self,
        before: &ModelSnapshot,
        old: &ProjectEntry,
        scope: ScopeId,
    ) -> Result<(), ModelError> {
        let mut labels = BTreeMap::new();
        for label in before.items().ids(RecordKind::LABEL, Some(old.scope)).filter_map(|id| before.label(old.scope, id))
        {
            let is = Label { id: self.id(IdOf::Item(RecordKind::LABEL))?, updated: self.now, ..label.is.clone() };
            labels.insert(label.is.id, is.id);
            self.put(Self::topic(scope, RecordKind::LABEL, &is.id.to_string()), &Value::Label(is));
        }
        for (repository, digest, label) in before.labelled().all(&old.scope) {
            let Some(label) = labels.get(&label).copied() else { continue };
            let key = LabelAssignmentKey { repository: repository.clone(), digest: *digest, label };
            let topic = Topic { scope, kind: RecordKind::LABELLED, key: key.to_key() };
            self.put(topic, &Value::Labelled(LabelAssignment { at: self.now }));
        }
        Ok(())
    }
}

/// One line for each governed kind with items in a project, or in the system, that are not imported. Labels and
/// upstreams are not listed: a line keeps the migration open until an administrator ends it.
fn items_left(before: &ModelSnapshot, project: Option<&ProjectEntry>) -> Vec<String> {
    let place = project.map_or_else(|| "system".to_owned(), |project| format!("project {}", project.name));
    let line = |kind: &RecordKind| {
        let count = before.items().ids(*kind, project.map(|project| project.scope)).count();
        (count > 0).then(|| format!("{place}: {count} of kind {kind} not taken over: create them again if needed"))
    };
    RecordKind::ALL
        .iter()
        .filter(|kind| !matches!(**kind, RecordKind::LABEL | RecordKind::UPSTREAM | RecordKind::ISSUER_KEYS))
        .filter_map(line)
        .collect()
}

/// Describes the accounts that lose their rights in a project because the mesh already has it; `None` if there are
/// none.
fn strangers(before: &ModelSnapshot, old: &ProjectEntry) -> Option<String> {
    let members = before.members(&old.scope).filter(|(key, _)| key.entity != Entity::User(USER_ADMIN)).count();
    let robots = before.robots().filter(|robot| robot.scope == Some(old.scope)).map(|robot| &*robot.is.name);
    let robots = robots.collect::<Vec<_>>().join(", ");
    let who = match (members, robots.as_str()) {
        (0, "") => return None,
        (_, "") => format!("{members} members"),
        (0, _) => format!("robots {robots}"),
        (_, _) => format!("{members} members and robots {robots}"),
    };
    Some(format!(
        "project {}: the mesh already has a project of that name with its own members: the previous {who} have no \
         rights there",
        old.name
    ))
}

#[cfg(test)]
mod tests {

    use base::os::RealEntropy;
    use protocol::trust::IdBlock;

    use super::super::NewRobotEntry;
    use super::super::tests::{House, member};
    use super::*;

    /// A shop: ann works in the project `till`, ben administers it and the node, a robot pulls there and in another.
    async fn shop() -> ModelBeforeJoin {
        let shop = House::new();
        shop.user("root").await.unwrap();
        let (ann, ben) = (shop.user("ann").await.unwrap(), shop.user("ben").await.unwrap());
        shop.change(|draft| draft.set_administrator(ben, true)).await.unwrap();
        let till = shop.project("till").await;
        let looker =
            shop.change(|draft| draft.put_role("looker", ["repository:pull".into()].into(), "")).await.unwrap();
        for (who, role) in [(ann, looker), (ben, 1)] {
            shop.change(|draft| draft.add_member(&till, &member(Entity::User(who)), role)).await.unwrap();
        }
        let new = NewRobotEntry {
            name: "ci".into(),
            project: Some(till.clone()),
            permissions: vec!["till repository:pull".into(), "shop repository:pull".into()],
            days: None,
            description: String::new(),
            disabled: false,
            ignore_pulls: false,
            creator: "ben".into(),
            secret: [7; 32],
        };
        shop.change(|draft| draft.create_robot(&new)).await.unwrap();
        shop.robot("everywhere").await;
        Model::before(shop.store.meta(), &RealEntropy).await.unwrap()
    }

    #[tokio::test]
    async fn everybody_has_what_they_had_and_nobody_more() {
        let before = shop().await;
        let mesh = House::of_block(IdBlock { first: IdBlock::SIZE, count: IdBlock::SIZE });
        // Another ben, who has nothing to do with the till.
        mesh.user("ben").await.unwrap();
        let taken = mesh.change(|draft| draft.take_over(&before)).await.unwrap();
        assert_eq!(mesh.model.taken_over().unwrap().as_ref(), Some(&taken));
        let made = mesh.model.read(|snapshot| snapshot.project(&"till".parse().unwrap()).unwrap().scope);
        assert_eq!(taken.made, BTreeSet::from([made]));
        let told: Vec<&str> = taken.left.iter().map(|line| line.split(':').next().unwrap()).collect();
        assert_eq!(told, ["user ben", "robot till+ci", "robot everywhere"]);
        let ann = mesh.model.read(|snapshot| {
            let (till, ann) =
                (snapshot.project(&"till".parse().unwrap()).unwrap(), snapshot.user("ann").unwrap().clone());
            let members: Vec<_> = snapshot.members(&till.scope).collect();
            assert_eq!(members.len(), 1);
            assert_eq!(members[0].0.entity, Entity::User(ann.is.id));
            let role = snapshot.role_by_id(*members[0].1.roles.first().unwrap()).unwrap();
            assert_eq!((&*role.name, role.is.id >= IdBlock::SIZE, ann.is.id > IdBlock::SIZE), ("looker", true, true));
            let robot = snapshot.robot(Some(till.scope), "ci").unwrap();
            assert_eq!(
                (&robot.is.is.permissions[..], robot.is.is.secret),
                (&["till repository:pull".into()][..], [7; 32])
            );
            assert!(snapshot.robot(None, "everywhere").is_none() && !snapshot.user("ben").unwrap().is.administrator);
            ann
        });
        assert_eq!(mesh.model.verifier(&ann).unwrap(), Some(vec![1]), "and the password is the one it was");
        // The shop's administrator does not administer the mesh.
        let other = House::of_block(IdBlock { first: IdBlock::SIZE, count: IdBlock::SIZE });
        other.change(|draft| draft.take_over(&before)).await.unwrap();
        assert!(other.model.read(|snapshot| !snapshot.user("ben").unwrap().is.administrator));
        // If the mesh has such a project, the earlier members get no rights in it, and that is reported.
        let third = House::of_block(IdBlock { first: IdBlock::SIZE, count: IdBlock::SIZE });
        third.project("till").await;
        let taken = third.change(|draft| draft.take_over(&before)).await.unwrap();
        let told = taken.left.iter().find(|line| line.starts_with("project till")).unwrap();
        assert!(told.contains("2 members and robots ci") && taken.made.is_empty(), "{told}");
    }
}
