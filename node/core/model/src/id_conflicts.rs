//! Resolution of id conflicts: each item gets an id of its own. Decision logic only.
//!
//! A site that allocates from its own block causes no conflict; one that was restored from an old copy or is
//! compromised may. Only the site that owns the id's block resolves it, so no two do at once. References by id alone
//! (memberships, group members, roles of members) are removed: they are ambiguous, and if one item kept the old id, a
//! site that has not received the resolution could still give it the other's rights.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::record::RecordKind;
use protocol::record::governed::{CustomRole, Entity, Group, Robot, User};
use protocol::record::value::{ProjectLife, ProjectSettings, ProjectValue, Value};
use protocol::view::Topic;
use storage::meta::GovernedKind;

use crate::draft::{IdOf, ModelTransaction, Told};
use crate::id_index::{IdIndex, Numbered};
use crate::snapshot::ModelSnapshot;
use crate::users::USER_ADMIN;
use crate::{Model, ModelError, TRIES, users};

/// The most ids resolved by one change.
const AT_ONCE: usize = 100;

/// The kinds whose conflicts are resolved.
const KINDS: [IdOf; 5] = [IdOf::Project, IdOf::User, IdOf::Group, IdOf::Robot, IdOf::Item(RecordKind::ROLE)];

/// Returns the conflicting ids in this site's block, each with its holders, earliest first.
fn ours<K: Ord + Clone, T: Numbered>(snapshot: &ModelSnapshot, register: &IdIndex<K, T>) -> Vec<(u32, Vec<Arc<T>>)> {
    let ours = register.contested().filter(|(id, _)| snapshot.block().contains(*id)).take(AT_ONCE);
    ours.map(|(id, things)| (id, things.into_iter().cloned().collect())).collect()
}

impl ModelTransaction<'_> {
    /// Resolves id conflicts in this site's block, and returns their number.
    pub(super) fn settle(&mut self, of: IdOf) -> Result<usize, ModelError> {
        match of {
            IdOf::Project => self.settle_projects(),
            IdOf::User => self.settle_users(),
            IdOf::Group => self.settle_groups(),
            IdOf::Robot => self.settle_robots(),
            IdOf::Item(RecordKind::ROLE) => self.settle_roles(),
            // A member id confers no rights, and the other items use their ids as keys.
            IdOf::Member | IdOf::Item(_) => Ok(0),
        }
    }

    fn settle_users(&mut self) -> Result<usize, ModelError> {
        let contested = ours(self.snapshot, &self.snapshot.users);
        let mut groups: BTreeMap<Arc<str>, (&Group, Group)> = BTreeMap::new();
        for (old, users) in &contested {
            // Every node knows its administrator by id, and memberships add nothing to an administrator's rights.
            for user in users.iter().skip(usize::from(*old == USER_ADMIN)) {
                let (id, generation) = (self.id(IdOf::User)?, user.is.generation + 1);
                let is = User { id, generation, updated: self.now, ..user.is.clone() };
                self.tell(&users::told(&user.name, Some(&user.is), Some(&is)));
                self.put(self.mesh_wide(RecordKind::USER, &user.name), &Value::User(is));
            }
            self.end_memberships(Entity::User(*old));
            for group in self.snapshot.groups_naming(*old) {
                let (_, is) = groups.entry(Arc::clone(&group.name)).or_insert_with(|| (&group.is, group.is.clone()));
                is.members.remove(old);
            }
        }
        for (name, (before, is)) in groups {
            self.put_group(&name, Some(before), Group { updated: self.now, ..is });
        }
        Ok(contested.len())
    }

    fn settle_groups(&mut self) -> Result<usize, ModelError> {
        let contested = ours(self.snapshot, &self.snapshot.groups);
        for (old, groups) in &contested {
            for group in groups {
                let id = self.id(IdOf::Group)?;
                self.put_group(&group.name, Some(&group.is), Group { id, updated: self.now, ..group.is.clone() });
            }
            self.end_memberships(Entity::Group(*old));
        }
        Ok(contested.len())
    }

    fn settle_roles(&mut self) -> Result<usize, ModelError> {
        let contested = ours(self.snapshot, &self.snapshot.roles);
        for role in contested.iter().flat_map(|(_, roles)| roles) {
            let is = CustomRole { id: self.id(IdOf::Item(RecordKind::ROLE))?, updated: self.now, ..role.is.clone() };
            let (name, before) = (&*role.name, Some(&role.is));
            self.tell(&Told { kind: GovernedKind::Role, name, project: None, before, after: Some(&is) });
            self.put(self.mesh_wide(RecordKind::ROLE, name), &Value::Role(is));
        }
        Ok(contested.len())
    }

    /// The earlier robot keeps its id, because a robot's rights are in its own record.
    fn settle_robots(&mut self) -> Result<usize, ModelError> {
        let contested = ours(self.snapshot, &self.snapshot.robots);
        for robot in contested.iter().flat_map(|(_, robots)| robots.iter().skip(1)) {
            let (id, generation) = (self.id(IdOf::Robot)?, robot.is.is.generation + 1);
            let is = Robot { id, generation, updated: self.now, ..robot.is.is.clone() };
            self.put_robot(robot.scope, &robot.is.name, Some(&robot.is.is), Some(is));
        }
        Ok(contested.len())
    }

    /// The earlier project keeps its id, because nothing refers to a project by id.
    fn settle_projects(&mut self) -> Result<usize, ModelError> {
        let contested = ours(self.snapshot, &self.snapshot.project_ids);
        for project in contested.iter().flat_map(|(_, projects)| projects.iter().skip(1)) {
            let is = ProjectSettings { id: self.id(IdOf::Project)?, updated: self.now, ..project.settings.clone() };
            let (name, before) = (project.name.as_str(), Some(&project.settings));
            let (kind, told) = (GovernedKind::Project, Some(&project.name));
            self.tell(&Told { kind, name, project: told, before, after: Some(&is) });
            let value = ProjectValue { name: project.name.clone(), nonce: project.nonce, life: ProjectLife::Open(is) };
            self.put(Topic::project(project.scope), &Value::Project(value));
        }
        Ok(contested.len())
    }
}

impl Model {
    /// Assigns new ids where two items share one from this site's block, and returns the number of such ids. Runs at
    /// start, and after records from other sites arrive.
    pub async fn settle_ids(self: &Arc<Self>) -> Result<usize, ModelError> {
        let mut settled = 0;
        let is_ours = |snapshot: &ModelSnapshot| {
            snapshot.contested().iter().any(|contested| snapshot.block().contains(contested.id))
        };
        if !self.read(is_ours) {
            return Ok(0);
        }
        for of in KINDS {
            // The writes of a site that may not administer have no effect, so the retries are bounded.
            for _ in 0..TRIES {
                let some = self.change(&self.own_context("settle-ids"), |draft| draft.settle(of)).await?;
                if some == 0 {
                    break;
                }
                settled += some;
            }
        }
        Ok(settled)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use protocol::Timestamp;
    use protocol::record::governed::MemberKey;
    use protocol::trust::IdBlock;

    use super::super::tests::{House, member};
    use super::super::{Profile, RobotChange};
    use super::*;

    fn of_block(n: u32) -> IdBlock {
        IdBlock { first: n * IdBlock::SIZE, count: IdBlock::SIZE }
    }

    fn user(id: u32, made: u64) -> Value {
        let created = Timestamp(made);
        Value::User(User { id, generation: 1, administrator: true, created, ..User::default() })
    }

    impl House {
        /// Applies a record as if from another site.
        fn hear(&self, kind: RecordKind, name: &str, value: Value) {
            let topic = self.model.read(|snapshot| ModelTransaction::new(snapshot, Timestamp(5)).mesh_wide(kind, name));
            self.model.hear(topic, value);
        }

        fn rights(&self, user: u32) -> Vec<MemberKey> {
            self.model.read(|snapshot| {
                let scope = snapshot.project(&"shop".parse().unwrap()).unwrap().scope;
                snapshot.memberships(&scope, user).map(|(key, _)| key.clone()).collect()
            })
        }

        fn id_of(&self, name: &str) -> Option<u32> {
            self.model.read(|snapshot| snapshot.user(name).map(|user| user.is.id))
        }
    }

    #[tokio::test]
    async fn two_sites_give_out_ids_of_their_own_blocks() {
        let (hamburg, oslo) = (House::new(), House::of_block(of_block(3)));
        hamburg.user("root").await.unwrap();
        let (ann, ben) = (hamburg.user("ann").await.unwrap(), oslo.user("ben").await.unwrap());
        assert_eq!((ann, ben), (2, 3 * IdBlock::SIZE));
        // Ids from the other site, or from a site that ignores its block, do not advance the local counter.
        for (name, id) in [("ben", ben), ("eve", u32::MAX)] {
            hamburg.hear(RecordKind::USER, name, user(id, 9));
        }
        oslo.hear(RecordKind::USER, "ann", user(ann, 9));
        assert_eq!(hamburg.user("cid").await.unwrap(), 3);
        assert_eq!(oslo.user("dan").await.unwrap(), ben + 1);
        let role = oslo.change(|draft| draft.put_role("looker", ["repository:pull".into()].into(), "")).await;
        assert_eq!(role.unwrap(), 3 * IdBlock::SIZE);
    }

    #[tokio::test]
    async fn of_two_people_with_one_id_nobody_has_the_rights_of_both() {
        let house = House::new();
        house.user("root").await.unwrap();
        let (ann, shop) = (house.user("ann").await.unwrap(), house.project("shop").await);
        let crew = house.change(|draft| draft.create_group("crew", 3, "")).await.unwrap();
        house.change(|draft| draft.set_group_members(crew, [ann].into())).await.unwrap();
        for entity in [Entity::User(ann), Entity::Group(crew)] {
            house.change(|draft| draft.add_member(&shop, &member(entity), 2)).await.unwrap();
        }
        assert_eq!(house.rights(ann).len(), 2);
        // A group with the same id makes the membership ambiguous, so it applies to nobody.
        let created = Timestamp(9);
        house.hear(RecordKind::GROUP, "gang", Value::Group(Group { id: crew, created, ..Group::default() }));
        assert_eq!(house.rights(ann), [member(Entity::User(ann))]);
        house.hear(RecordKind::USER, "eve", user(ann, 9));
        assert_eq!(house.rights(ann), []);
        let (there, eve) = (house.id_of("ann"), house.id_of("eve"));
        assert_eq!((there, eve), (Some(ann), None), "the later is nobody");
        let profile = Profile { email: "eve@example.org".into(), ..Profile::default() };
        let taken = house.change(|draft| draft.create_user("eve", &profile, false, vec![])).await;
        assert!(matches!(taken, Err(ModelError::Exists(_))), "and her name is not free");
        let shown: Vec<_> = house.model.read(ModelSnapshot::contested).iter().map(ToString::to_string).collect();
        assert_eq!(shown, [format!("user {ann}: ann, eve"), format!("group {crew}: crew, gang")]);
    }

    #[tokio::test]
    async fn the_site_of_the_block_gives_each_an_id_of_its_own() {
        let house = House::new();
        let root = house.user("root").await.unwrap();
        let (ann, shop) = (house.user("ann").await.unwrap(), house.project("shop").await);
        let crew = house.change(|draft| draft.create_group("crew", 3, "")).await.unwrap();
        house.change(|draft| draft.set_group_members(crew, [ann].into())).await.unwrap();
        house.change(|draft| draft.add_member(&shop, &member(Entity::User(ann)), 2)).await.unwrap();
        house.change(|draft| draft.add_member(&shop, &member(Entity::Group(crew)), 2)).await.unwrap();
        let looker =
            house.change(|draft| draft.put_role("looker", ["repository:pull".into()].into(), "")).await.unwrap();
        let robot = house.robot("ci").await;
        let secret = house.model.read(|snapshot| snapshot.robot_by_id(robot).unwrap().is.is.secret);
        for (name, id) in [("eve", ann), ("zed", root)] {
            house.hear(RecordKind::USER, name, user(id, 9));
        }
        let created = Timestamp(9);
        house.hear(RecordKind::GROUP, "gang", Value::Group(Group { id: crew, created, ..Group::default() }));
        house.hear(
            RecordKind::ROLE,
            "wrecker",
            Value::Role(CustomRole { id: looker, created, ..CustomRole::default() }),
        );
        house.hear(RecordKind::ROBOT, "spy", Value::Robot(Robot { id: robot, created, ..Robot::default() }));
        assert!(house.model.read(|snapshot| snapshot.role_by_id(looker).is_none()));
        assert_eq!(house.model.settle_ids().await.unwrap(), 5);
        assert_eq!(house.model.read(ModelSnapshot::contested), []);
        let ids: BTreeSet<_> = ["root", "ann", "eve", "zed"].map(|name| house.id_of(name).unwrap()).into();
        assert_eq!((ids.len(), ids.contains(&ann), house.id_of("root")), (4, false, Some(root)));
        assert_eq!(house.rights(house.id_of("ann").unwrap()), [], "what was the id's is nobody's");
        house.model.read(|snapshot| {
            assert!(snapshot.groups().all(|group| group.is.id != crew && group.is.members.is_empty()));
            assert!(snapshot.roles().all(|role| role.is.id != looker) && snapshot.roles().len() == 2);
            let ci = snapshot.robot_by_id(robot).unwrap();
            assert_eq!((&*ci.is.name, ci.is.is.secret), ("ci", secret));
            assert!(snapshot.robot(None, "spy").is_some());
        });
        let kept = house.model.read(|snapshot| snapshot.user("ann").cloned()).unwrap();
        assert!(house.model.verifier(&kept).unwrap().is_some(), "and a password is its person's still");
        assert_eq!(house.model.settle_ids().await.unwrap(), 0);
        let off = RobotChange { disabled: Some(true), ..RobotChange::default() };
        house.change(|draft| draft.change_robot(robot, &off)).await.unwrap();
    }

    #[tokio::test]
    async fn a_site_settles_no_id_of_another_block() {
        let house = House::of_block(of_block(1));
        for name in ["ann", "eve"] {
            house.hear(RecordKind::USER, name, user(7, 9));
        }
        assert_eq!(house.model.settle_ids().await.unwrap(), 0);
        assert_eq!(house.model.read(ModelSnapshot::contested).len(), 1);
    }
}
