//! Tests of the model over a real store.

use base::os::RealDisk;
use base::os::scratch::Scratch;
use base::workers::TaskScope;
use proptest::prelude::*;
use protocol::record::governed::{Entity, Label, MemberKey, Quota, Robot, User};
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{ProjectName, Timestamp};
use storage::Health;
use storage::blobs::memory::MemoryBlobs;
use storage::meta::redb::OpenMetaStore;
use storage::meta::{MetaStore, TopicEntry, Write, tests_author};
use storage::uploads::testing::TestDisk;

use crate::users::VERIFIERS;
use crate::*;

/// A model over an in-memory backend.
pub(super) struct House {
    pub(super) model: Arc<Model>,
    pub(super) store: Arc<Store>,
    _test_disk: TestDisk,
}

impl House {
    pub(super) fn new() -> Self {
        Self::over(Arc::new(MetaStore::in_memory()))
    }

    fn over(meta: Arc<MetaStore>) -> Self {
        let (store, test_disk) = Self::store(meta);
        Self { model: Model::open(Arc::clone(&store), TaskScope::new()).unwrap(), store, _test_disk: test_disk }
    }

    pub(super) fn of_block(block: IdBlock) -> Self {
        let (store, test_disk) = Self::store(Arc::new(MetaStore::in_memory()));
        let model = Model::giving(block, Arc::clone(&store), TaskScope::new()).unwrap();
        Self { model, store, _test_disk: test_disk }
    }

    fn store(meta: Arc<MetaStore>) -> (Arc<Store>, TestDisk) {
        let test_disk = TestDisk::new();
        let blobs = Arc::new(MemoryBlobs::new(Arc::new(test_disk.clock.clone())));
        (test_disk.store(meta, blobs), test_disk)
    }

    pub(super) async fn robot(&self, name: &str) -> u32 {
        let new = NewRobotEntry {
            name: name.into(),
            project: None,
            permissions: vec!["* repository:pull".into()],
            days: None,
            description: String::new(),
            disabled: false,
            ignore_pulls: false,
            creator: "u1".into(),
            secret: [1; 32],
        };
        self.change(|draft| draft.create_robot(&new)).await.unwrap()
    }

    fn again(&self) -> Arc<Model> {
        Model::open(Arc::clone(&self.store), TaskScope::new()).unwrap()
    }

    pub(super) async fn change<T: Send>(
        &self,
        decide: impl Fn(&mut ModelTransaction<'_>) -> Result<T, ModelError> + Send + Sync,
    ) -> Result<T, ModelError> {
        self.model.change(&act(), decide).await
    }

    pub(super) async fn user(&self, name: &str) -> Result<u32, ModelError> {
        let profile = Profile { email: format!("{name}@example.org"), ..Profile::default() };
        self.change(|draft| draft.create_user(name, &profile, false, vec![1])).await
    }

    pub(super) async fn project(&self, name: &str) -> ProjectName {
        let new = new_project(name, 7);
        self.change(|draft| draft.create_project(&new)).await.unwrap();
        new.name
    }
}

fn act() -> AuditContext {
    AuditContext { actor: "test".into(), at: Timestamp(5), request: "r".into(), via: ActorOrigin::default() }
}

fn new_project(name: &str, nonce: u8) -> NewProjectEntry {
    let (name, metadata, nonce) = (name.parse().unwrap(), Metadata::new(), [nonce; 16]);
    NewProjectEntry { name, public: false, sparse: false, metadata, owner: None, quota: None, nonce }
}

pub(super) fn member(entity: Entity) -> MemberKey {
    MemberKey { entity, repositories: None }
}

#[tokio::test]
async fn ids_are_never_given_out_again_also_after_a_restart() {
    let house = House::new();
    let first = house.user("ann").await.unwrap();
    house.change(|draft| draft.delete_user(first).or(Ok(()))).await.unwrap();
    let second = house.user("ben").await.unwrap();
    house.change(|draft| draft.delete_user(second)).await.unwrap();
    let profile = Profile { email: "c@example.org".into(), ..Profile::default() };
    let again = house.again();
    let third = again.change(&act(), |draft| draft.create_user("ann2", &profile, false, vec![])).await;
    assert_eq!(third.map_err(|error: ModelError| error.to_string()), Ok(second + 1));
}

#[tokio::test]
async fn names_and_addresses_are_one_persons() {
    let house = House::new();
    house.user("ann").await.unwrap();
    for taken in ["ann", "ANN"] {
        assert!(matches!(house.user(taken).await, Err(ModelError::Exists(_))), "{taken}");
    }
    let same = Profile { email: "Ann@Example.org".into(), ..Profile::default() };
    let other = house.change(|draft| draft.create_user("ben", &same, false, vec![])).await;
    assert!(matches!(other, Err(ModelError::Exists(_))));
    for bad in ["", "a b", "a:b", "a$b", "a+b", "a\0", "anonymous", "Operator", "Portolan"] {
        assert!(matches!(house.user(bad).await, Err(ModelError::Invalid(_))), "{bad:?}");
    }
}

#[tokio::test]
async fn the_built_in_administrator_stays() {
    let house = House::new();
    assert_eq!(house.user("root").await.unwrap(), USER_ADMIN);
    let refused = [
        house.change(|draft| draft.delete_user(USER_ADMIN)).await,
        house.change(|draft| draft.set_disabled(USER_ADMIN, true)).await,
        house.change(|draft| draft.set_administrator(USER_ADMIN, false)).await,
    ];
    assert!(refused.iter().all(|outcome| matches!(outcome, Err(ModelError::Refused(_)))), "{refused:?}");
}

#[tokio::test]
async fn memberships_die_with_whom_they_are_of() {
    let house = House::new();
    house.user("root").await.unwrap();
    let (ann, shop) = (house.user("ann").await.unwrap(), house.project("shop").await);
    let crew = house.change(|draft| draft.create_group("crew", 3, "")).await.unwrap();
    house.change(|draft| draft.set_group_members(crew, [ann].into())).await.unwrap();
    for entity in [Entity::User(ann), Entity::Group(crew)] {
        house.change(|draft| draft.add_member(&shop, &member(entity), 2)).await.unwrap();
    }
    let members = || house.model.read(|snapshot| snapshot.members(&snapshot.project(&shop).unwrap().scope).count());
    let mine =
        || house.model.read(|snapshot| snapshot.memberships(&snapshot.project(&shop).unwrap().scope, ann).count());
    assert_eq!((members(), mine()), (2, 2));
    house.change(|draft| draft.delete_group(crew)).await.unwrap();
    assert_eq!((members(), mine()), (1, 1));
    let entry = house.model.read(|snapshot| snapshot.user_by_id(ann).cloned()).unwrap();
    let verifier = house.model.verifier(&entry);
    house.change(|draft| draft.delete_user(ann)).await.unwrap();
    assert_eq!((members(), mine()), (0, 0));
    assert!(verifier.unwrap().is_some());
    assert_eq!(house.model.verifier(&entry).unwrap(), None, "nor is the password kept");
}

#[tokio::test]
async fn a_robot_of_the_system_may_nothing_in_a_later_project_of_that_name() {
    let house = House::new();
    let (shop, bank) = (house.project("shop").await, house.project("bank").await);
    let new = NewRobotEntry {
        name: "ci".into(),
        project: None,
        permissions: [&shop, &bank].map(|project| format!("{project} repository:pull")).into(),
        days: None,
        description: String::new(),
        disabled: false,
        ignore_pulls: false,
        creator: "u1".into(),
        secret: [1; 32],
    };
    let id = house.change(|draft| draft.create_robot(&new)).await.unwrap();
    let holds = || house.model.read(|snapshot| snapshot.robot_by_id(id).unwrap().is.is.permissions.clone());
    let generation = || house.model.read(|snapshot| snapshot.robot_by_id(id).unwrap().is.is.generation);
    let before = generation();
    house.change(|draft| draft.delete_project(&shop, true)).await.unwrap();
    let again = new_project("shop", 8);
    house.change(|draft| draft.create_project(&again)).await.unwrap();
    assert_eq!(holds(), ["bank repository:pull"]);
    assert!(generation() > before, "its tokens of before are over");
    house.change(|draft| draft.delete_project(&bank, true)).await.unwrap();
    let change = |change: RobotChange| house.change(move |draft| draft.change_robot(id, &change));
    change(RobotChange { disabled: Some(true), ..RobotChange::default() }).await.unwrap();
    let nothing = RobotChange { permissions: Some(vec![]), ..RobotChange::default() };
    assert!(matches!(change(nothing).await, Err(ModelError::Invalid(_))), "nobody takes everything by hand");
}

#[tokio::test]
async fn what_a_robot_may_in_a_deleted_project_comes_back_with_it_unless_it_was_given_something_else() {
    let house = House::new();
    let shop = house.project("shop").await;
    let id = house.robot("ferry").await;
    let give = |held: &[&str]| {
        let permissions = Some(held.iter().map(|&one| one.to_owned()).collect());
        let change = RobotChange { permissions, ..RobotChange::default() };
        let house = &house;
        async move { house.change(|draft| draft.change_robot(id, &change)).await.unwrap() }
    };
    let holds = || house.model.read(|snapshot| snapshot.robot(None, "ferry").unwrap().is.is.permissions.clone());
    let delete = || house.change(|draft| draft.delete_project(&shop, true));
    let undelete = || house.change(|draft| draft.undelete_project(&shop));
    give(&["* tag:list", "shop repository:pull"]).await;
    delete().await.unwrap();
    assert_eq!(holds(), ["* tag:list"]);
    let described = RobotChange { description: Some("carries images".into()), ..RobotChange::default() };
    house.change(|draft| draft.change_robot(id, &described)).await.unwrap();
    undelete().await.unwrap();
    assert_eq!(holds(), ["* tag:list", "shop repository:pull"]);
    delete().await.unwrap();
    give(&["* tag:delete"]).await;
    undelete().await.unwrap();
    assert_eq!(holds(), ["* tag:delete"], "who was told that this is all it may");
    // Nor does a later robot of that name inherit this one's rights, even if an earlier version wrote the delete.
    give(&["shop repository:pull"]).await;
    let later = Robot { id: 77, created: Timestamp(9), ..Robot::default() };
    let topic = house
        .model
        .read(|snapshot| ModelTransaction::new(snapshot, Timestamp(9)).mesh_wide(RecordKind::ROBOT, "ferry"));
    house.model.hear(topic, Value::Robot(later));
    assert_eq!(holds(), [""; 0]);
}

#[tokio::test]
async fn what_an_earlier_version_said_in_one_record_counts_until_it_is_changed_here() {
    let house = House::new();
    house.user("root").await.unwrap();
    let ann = house.user("ann").await.unwrap();
    house.project("shop").await;
    let email = || house.model.read(|snapshot| snapshot.user("ann").unwrap().is.email.clone());
    let own = || house.model.read(|snapshot| format!("{:?}", snapshot.accounts.own(RecordKind::USER, "ann")));
    assert!(email() == "ann@example.org" && !own().contains("ann@example.org"), "{}", own());
    let topic =
        |kind, name| house.model.read(|snapshot| ModelTransaction::new(snapshot, Timestamp(9)).mesh_wide(kind, name));
    let old = house.model.read(|snapshot| snapshot.user("ann").unwrap().is.clone());
    house.model.hear(topic(RecordKind::USER, "ann"), Value::User(User { email: "ann@old.example".into(), ..old }));
    assert_eq!(email(), "ann@old.example");
    house.change(|draft| draft.set_disabled(ann, true)).await.unwrap();
    assert!(email() == "ann@old.example" && !own().contains("old.example"), "{}", own());

    let permissions = vec!["/ user:list".into(), "shop tag:list".into()];
    let old = Robot { id: 9, permissions: permissions.clone(), ..Robot::default() };
    house.model.hear(topic(RecordKind::ROBOT, "ferry"), Value::Robot(old));
    let off = RobotChange { disabled: Some(true), ..RobotChange::default() };
    house.change(|draft| draft.change_robot(9, &off)).await.unwrap();
    house.model.read(|snapshot| {
        assert_eq!(snapshot.robot_by_id(9).unwrap().is.is.permissions, permissions);
        let own = format!("{:?}", snapshot.accounts.own(RecordKind::ROBOT, "ferry"));
        assert!(own.contains("user:list") && !own.contains("shop"), "{own}");
    });
}

#[tokio::test]
async fn what_must_end_log_ins_raises_the_generation() {
    let house = House::new();
    house.user("root").await.unwrap();
    let ann = house.user("ann").await.unwrap();
    let generation = || house.model.read(|snapshot| snapshot.user_by_id(ann).unwrap().is.generation);
    let mut seen = vec![generation()];
    house.change(|draft| draft.set_verifier(ann, vec![2])).await.unwrap();
    seen.push(generation());
    house.change(|draft| draft.set_disabled(ann, true)).await.unwrap();
    seen.push(generation());
    house.change(|draft| draft.set_disabled(ann, false)).await.unwrap();
    house.change(|draft| draft.set_administrator(ann, true)).await.unwrap();
    assert_eq!(generation(), seen[2], "what gives ends nothing");
    house.change(|draft| draft.set_administrator(ann, false)).await.unwrap();
    seen.push(generation());
    assert_eq!(seen, [1, 2, 3, 4]);
}

#[test]
fn a_person_said_in_a_projects_scope_is_nobody() {
    let mesh = MeshId::of(&tests_author().key());
    let mut snapshot = ModelSnapshot::new(mesh);
    let scope = ScopeId::project(&mesh, &"shop".parse().unwrap(), &[7; 16]);
    let value = Value::User(User { id: 9, administrator: true, ..User::default() });
    for (at, scope, there) in [(1, scope, false), (2, snapshot.mesh_wide(), true)] {
        let topic = Topic { scope, kind: RecordKind::USER, key: RecordKey::named("eve") };
        snapshot.take(TopicEntry { at, topic, value: Some(value.clone()) });
        assert_eq!((snapshot.user("eve").is_some(), snapshot.user_by_id(9).is_some()), (there, there));
    }
}

#[test]
fn of_two_accounts_with_one_id_the_end_of_one_leaves_the_other() {
    let mut snapshot = ModelSnapshot::new(MeshId::of(&tests_author().key()));
    let said = |at, name, value: Option<User>| {
        let scope = ScopeId::mesh_wide(&MeshId::of(&tests_author().key()));
        let topic = Topic { scope, kind: RecordKind::USER, key: RecordKey::named(name) };
        TopicEntry { at, topic, value: value.map(Value::User) }
    };
    let user = || Some(User { id: 9, ..User::default() });
    for entry in [said(1, "ann", user()), said(2, "ben", user()), said(3, "ann", None)] {
        snapshot.take(entry);
    }
    assert_eq!(snapshot.user_by_id(9).map(|user| &*user.name), Some("ben"));
}

#[test]
fn when_no_id_is_left_nothing_is_made() {
    let mut snapshot = ModelSnapshot::new(MeshId::of(&tests_author().key()));
    snapshot.given_out(IdOf::User, u32::MAX);
    snapshot.given_out(IdOf::User, IdBlock::SIZE - 1);
    let profile = Profile { email: "ann@example.org".into(), ..Profile::default() };
    let made = ModelTransaction::new(&snapshot, Timestamp(5)).create_user("ann", &profile, false, vec![]);
    assert!(matches!(made, Err(ModelError::Refused(_))), "{made:?}");
}

#[tokio::test]
async fn a_change_decided_on_an_old_book_is_decided_again() {
    let house = House::new();
    let other = house.again();
    house.user("ann").await.unwrap();
    // The other does not know ann yet: its first attempt is stale, its second sees her.
    let profile = Profile { email: "other@example.org".into(), ..Profile::default() };
    let tries = std::sync::atomic::AtomicUsize::new(0);
    let outcome: Result<u32, ModelError> = other
        .change(&act(), |draft| {
            tries.fetch_add(1, Ordering::SeqCst);
            draft.create_user("ann", &profile, false, vec![])
        })
        .await;
    assert!(matches!(outcome, Err(ModelError::Exists(_))), "{outcome:?}");
    assert_eq!(tries.into_inner(), 2);
    let considered: Result<u32, ModelError> = other.consider(|draft| draft.create_user("ben", &profile, false, vec![]));
    assert!(considered.is_ok() && other.read(|snapshot| snapshot.user("ben").is_none()), "asked, not done");
    // Nothing but a Write of the store changes it.
    let topic =
        Topic { scope: other.read(ModelSnapshot::mesh_wide), kind: RecordKind::USER, key: RecordKey::named("ann") };
    let amend = Amendment {
        at: 0,
        writes: vec![Write::Delete(topic)],
        local: vec![],
        emit: vec![],
        due: Timestamp(9),
        act: act(),
    };
    assert_eq!(MetaStore::amend(house.store.meta(), amend).await.unwrap(), AmendOutcome::Stale);
}

#[derive(Clone, Debug)]
enum Step {
    Person(u8),
    Leave(u8),
    Disable(u8, bool),
    Group(u8),
    Rename(u8, u8),
    Crew(u8, Vec<u8>),
    Disband(u8),
    Join(bool, u8, u8),
    Part(u8),
    Project(u8),
    Close(u8),
    Reopen(u8),
    Robot(u8, u8),
    Give(u8, u8),
    Scrap(u8),
}

fn step() -> impl Strategy<Value = Step> {
    let n = || 0..4_u8;
    prop_oneof![
        n().prop_map(Step::Person),
        n().prop_map(Step::Leave),
        (n(), any::<bool>()).prop_map(|(n, out)| Step::Disable(n, out)),
        n().prop_map(Step::Group),
        (n(), n()).prop_map(|(a, b)| Step::Rename(a, b)),
        (n(), prop::collection::vec(n(), 0..3)).prop_map(|(group, who)| Step::Crew(group, who)),
        n().prop_map(Step::Disband),
        (any::<bool>(), n(), n()).prop_map(|(user, who, role)| Step::Join(user, who, role)),
        n().prop_map(Step::Part),
        n().prop_map(Step::Project),
        n().prop_map(Step::Close),
        n().prop_map(Step::Reopen),
        (n(), n()).prop_map(|(robot, project)| Step::Robot(robot, project)),
        (n(), n()).prop_map(|(robot, project)| Step::Give(robot, project)),
        n().prop_map(Step::Scrap),
    ]
}

impl House {
    /// Applies a step, whether or not it is allowed. The result is in the snapshot.
    async fn take(&self, step: &Step, nonce: u8) {
        let project: ProjectName = "shop0".parse().unwrap();
        let done = match step {
            Step::Person(n) => self.user(&format!("p{n}")).await.map(drop),
            Step::Leave(n) => self.change(|draft| draft.delete_user(u32::from(*n))).await,
            Step::Disable(n, out) => self.change(|draft| draft.set_disabled(u32::from(*n), *out)).await,
            Step::Group(n) => self.change(|draft| draft.create_group(&format!("g{n}"), 3, "")).await.map(drop),
            Step::Rename(a, b) => self.change(|draft| draft.rename_group(u32::from(*a), &format!("g{b}"))).await,
            Step::Crew(group, who) => {
                let who: BTreeSet<_> = who.iter().map(|n| u32::from(*n)).collect();
                self.change(|draft| draft.set_group_members(u32::from(*group), who.clone())).await
            }
            Step::Disband(n) => self.change(|draft| draft.delete_group(u32::from(*n))).await,
            Step::Join(user, who, role) => {
                let who = u32::from(*who);
                let entity = if *user { Entity::User(who) } else { Entity::Group(who) };
                self.change(|draft| draft.add_member(&project, &member(entity), u32::from(*role))).await.map(drop)
            }
            Step::Part(n) => self.change(|draft| draft.remove_member(&project, u32::from(*n))).await,
            Step::Project(n) => {
                let new = new_project(&format!("shop{n}"), nonce);
                self.change(|draft| draft.create_project(&new)).await.map(drop)
            }
            Step::Close(n) => {
                let name = format!("shop{n}").parse().unwrap();
                self.change(|draft| draft.delete_project(&name, true)).await
            }
            Step::Reopen(n) => {
                let name = format!("shop{n}").parse().unwrap();
                self.change(|draft| draft.undelete_project(&name)).await
            }
            Step::Robot(n, project) => {
                let new = NewRobotEntry {
                    name: format!("r{n}"),
                    project: None,
                    permissions: vec!["* tag:list".into(), format!("shop{project} repository:pull")],
                    days: None,
                    description: format!("r{nonce}"),
                    disabled: false,
                    ignore_pulls: false,
                    creator: "u1".into(),
                    secret: [1; 32],
                };
                self.change(|draft| draft.create_robot(&new)).await.map(drop)
            }
            Step::Give(n, project) => {
                let permissions = Some(vec![format!("shop{project} repository:push"), "shop0 tag:list".into()]);
                let change = RobotChange { permissions, ..RobotChange::default() };
                self.change(|draft| draft.change_robot(u32::from(*n), &change)).await
            }
            Step::Scrap(n) => self.change(|draft| draft.delete_robot(u32::from(*n))).await,
        };
        assert!(!matches!(done, Err(ModelError::Meta(_) | ModelError::Contended)), "{step:?}: {done:?}");
    }
}

/// Opens the persistent backend on its own disk.
fn open_redb(dir: &Scratch, scope: &TaskScope) -> Arc<MetaStore> {
    let meta = MetaStore::open(OpenMetaStore {
        fs: Arc::new(RealDisk),
        path: dir.path("meta.redb"),
        cache: 1 << 20,
        sync: false,
        health: Health::new(),
        author: tests_author(),
        scope: scope.clone(),
    });
    Arc::new(meta.unwrap())
}

fn text(model: &Model) -> String {
    model.read(|snapshot| format!("{snapshot:#?}"))
}

#[tokio::test]
async fn a_node_that_starts_again_has_the_book_of_before() {
    let dir = Scratch::new();
    let mut before: Option<String> = None;
    for start in 0..3_u8 {
        let scope = TaskScope::new();
        let house = House::over(open_redb(&dir, &scope));
        if let Some(before) = &before {
            assert_eq!(text(&house.model), *before, "start {start}");
        }
        let admin = if start == 0 { house.user("root").await.unwrap() } else { USER_ADMIN };
        let (shop, bank) = (house.project(&format!("shop{start}")).await, house.project(&format!("bank{start}")).await);
        let user = house.user(&format!("ann{start}")).await.unwrap();
        let crew = house.change(|draft| draft.create_group(&format!("crew{start}"), 3, "")).await.unwrap();
        house.change(|draft| draft.set_group_members(crew, [user, admin].into())).await.unwrap();
        let id = house.change(|draft| draft.put_role("looker", [format!("tag:list{start}")].into(), "")).await.unwrap();
        for (entity, role) in [(Entity::User(user), 2), (Entity::Group(crew), id)] {
            house.change(|draft| draft.add_member(&shop, &member(entity), role)).await.unwrap();
        }
        let part = MemberKey { entity: Entity::User(user), repositories: Some("team/**".into()) };
        house.change(|draft| draft.add_member(&bank, &part, 3)).await.unwrap();
        let of_shop = house.model.read(|snapshot| snapshot.project(&shop).unwrap().scope);
        let quota = Value::Quota(Quota { bytes: Some(4096), updated: Timestamp(1) });
        let set = house.change(|draft| {
            draft.put(projects::quota_topic(of_shop), &quota);
            Ok(())
        });
        set.await.unwrap();
        let robot = |name: &str, project: Option<&ProjectName>| NewRobotEntry {
            name: format!("{name}{start}"),
            project: project.cloned(),
            permissions: vec![format!("{shop} repository:pull"), format!("{bank} repository:push")],
            days: Some(3),
            description: String::new(),
            disabled: false,
            ignore_pulls: false,
            creator: "u1".into(),
            secret: [start; 32],
        };
        for new in [robot("ci", Some(&shop)), robot("ferry", None), robot("gone", Some(&bank))] {
            house.change(|draft| draft.create_robot(&new)).await.unwrap();
        }
        let label = Label { name: format!("hot{start}"), ..Label::default() };
        house.change(|draft| draft.save_item(Some(of_shop), None, label.clone())).await.unwrap();
        // A deleted item does not come back, and its dependents go with it.
        house.change(|draft| draft.delete_project(&bank, true)).await.unwrap();
        house.change(|draft| draft.set_disabled(user, true)).await.unwrap();
        house.change(|draft| draft.set_verifier(user, vec![start])).await.unwrap();
        assert_eq!(text(&house.model), text(&house.again()));
        before = Some(text(&house.model));
        let entry = house.model.read(|snapshot| snapshot.user_by_id(user).cloned()).unwrap();
        assert_eq!(house.model.verifier(&entry).unwrap(), Some(vec![start]));
        drop(house);
        assert_eq!(scope.stop(std::time::Duration::from_secs(10)).await, 0, "the writer ended");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_that_change_at_once_each_is_done_whole_or_told_to_try_again() {
    let (dir, scope) = (Scratch::new(), TaskScope::new());
    let house = House::over(open_redb(&dir, &scope));
    let others = [house.again(), house.again()];
    let work = |side: usize| {
        let model = Arc::clone(&others[side]);
        scope.run("one side", async move {
            let mut made = Vec::new();
            for n in 0..40 {
                let name = format!("p{side}-{n}");
                let profile = Profile { email: format!("{name}@example.org"), ..Profile::default() };
                match model.change(&act(), |draft| draft.create_user(&name, &profile, false, vec![])).await {
                    Ok(id) => made.push((id, name)),
                    Err(error) => assert!(matches!(error, ModelError::Contended), "{error}"),
                }
            }
            made
        })
    };
    let (one, two) = tokio::join!(work(0), work(1));
    let mut made = [one.unwrap(), two.unwrap()].concat();
    made.sort_unstable();
    assert!(made.len() >= 40 && made.windows(2).all(|pair| pair[0].0 != pair[1].0), "{made:?}");
    for model in [house.again(), others[0].clone(), others[1].clone()] {
        model.refresh().unwrap();
        let mut known: Vec<_> =
            model.read(|snapshot| snapshot.users().map(|user| (user.is.id, user.name.to_string())).collect());
        known.sort_unstable();
        assert_eq!(known, made, "what was answered, and nothing else");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_others_are_always_faster_than_is_given_up() {
    let (dir, scope) = (Scratch::new(), TaskScope::new());
    let house = House::over(open_redb(&dir, &scope));
    let slow = house.again();
    let tries = std::sync::atomic::AtomicUsize::new(0);
    let profile = Profile { email: "late@example.org".into(), ..Profile::default() };
    let runtime = tokio::runtime::Handle::current();
    let outcome: Result<u32, ModelError> = slow
        .change(&act(), |draft| {
            let n = tries.fetch_add(1, Ordering::SeqCst);
            // Another change commits first, each time.
            tokio::task::block_in_place(|| runtime.block_on(house.user(&format!("quick{n}")))).unwrap();
            draft.create_user("late", &profile, false, vec![])
        })
        .await;
    assert!(matches!(outcome, Err(ModelError::Contended)), "{outcome:?}");
    assert_eq!(tries.into_inner(), TRIES, "not for ever");
    assert_eq!(slow.read(|snapshot| (snapshot.users().len(), snapshot.user("late").is_some())), (TRIES, false));
    let late = slow.change(&act(), |draft| draft.create_user("late", &profile, false, vec![])).await;
    assert!(late.is_ok_and(|id: u32| id as usize == TRIES + 1), "nothing of the tries was kept");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_book_is_what_one_opened_anew_would_be(steps in prop::collection::vec(step(), 1..40)) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        runtime.block_on(async {
            let house = House::new();
            for (n, step) in steps.iter().enumerate() {
                house.take(step, n as u8).await;
            }
            let again = house.again();
            assert_eq!(text(&house.model), text(&again));
        });
    }
}

#[tokio::test]
async fn the_end_of_an_account_tells_of_its_groups_and_long_lists_are_told_of_by_their_length() {
    let house = House::new();
    house.user("root").await.unwrap();
    let ann = house.user("ann").await.unwrap();
    let crew = house.change(|draft| draft.create_group("crew", 3, "")).await.unwrap();
    house.change(|draft| draft.set_group_members(crew, [ann].into())).await.unwrap();
    let told = async || {
        let told = house.store.meta().outbox(1000).unwrap().into_iter().filter_map(|event| {
            if let storage::meta::EventDetail::Governed(governed) = event.what { Some(*governed) } else { None }
        });
        told.collect::<Vec<_>>()
    };
    let before = told().await.len();
    house.change(|draft| draft.delete_user(ann)).await.unwrap();
    let after = told().await.split_off(before);
    let names: Vec<_> = after.iter().map(|one| (one.name.as_str(), one.after.is_some())).collect();
    assert_eq!(names, [("ann", false), ("crew", true)]);
    let members = |text: &Option<String>| {
        let value: serde_json::Value = serde_json::from_str(text.as_deref().unwrap()).unwrap();
        value["members"].clone()
    };
    assert_eq!(
        (members(&after[1].before), members(&after[1].after)),
        (serde_json::json!([ann]), serde_json::json!([]))
    );
    // Too large for an entry: the omitted part is marked, and the rest stays.
    let role =
        house.change(|draft| draft.put_role("wide", (0..400).map(|n| format!("repository:{n}")).collect(), "all"));
    role.await.unwrap();
    let wide = told().await.pop().unwrap();
    let wide: serde_json::Value = serde_json::from_str(&wide.after.unwrap()).unwrap();
    assert!(wide["permissions"]["left_out_bytes"].as_u64().unwrap() > 4096, "{wide}");
    assert_eq!(wide["description"], "all");
}

/// The site `shop` in `region=north`: it administers nothing and may hold the given scopes.
struct Shop(Vec<ScopeId>);

impl VerifierHolder for Shop {
    fn is_in(&self) -> bool {
        true
    }

    fn administers(&self) -> bool {
        false
    }

    fn holds(&self, scope: &ScopeId) -> bool {
        self.0.contains(scope)
    }

    fn is_one_of(&self, sites: &SiteSelector) -> bool {
        sites.contains("shop") || sites.contains("region=north")
    }
}

/// The same site outside any mesh: its grant lapsed, or it has left.
struct Alone;

impl VerifierHolder for Alone {
    fn is_in(&self) -> bool {
        false
    }

    fn administers(&self) -> bool {
        false
    }

    fn holds(&self, _: &ScopeId) -> bool {
        false
    }

    fn is_one_of(&self, _: &SiteSelector) -> bool {
        false
    }
}

fn sites(names: &[&str]) -> SiteSelector {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[tokio::test]
async fn a_password_is_known_where_its_person_belongs_and_none_can_be_planted() {
    let house = House::new();
    let model = &house.model;
    let act = act();
    for name in ["admin", "ann", "ben"] {
        let profile = Profile { email: format!("{name}@shop.example"), ..Profile::default() };
        let make = |draft: &mut ModelTransaction<'_>| draft.create_user(name, &profile, name == "admin", name.into());
        model.change(&act, make).await.unwrap();
    }
    let team = new_project("team", 1);
    model.change(&act, |draft| draft.create_project(&team)).await.unwrap();
    let id = |name: &str| model.read(|snapshot| snapshot.user(name).unwrap().is.id);
    for name in ["admin", "ann"] {
        let key = MemberKey { entity: Entity::User(id(name)), repositories: None };
        model.change(&act, |draft| draft.add_member(&team.name, &key, 2)).await.unwrap();
    }
    let scope = model.read(|snapshot| snapshot.project(&team.name).unwrap().scope);
    let account = |name: &str| {
        let user = model.read(|snapshot| snapshot.user(name).cloned()).unwrap();
        Account { name: name.into(), created: user.is.created, said: user.is.verifier.unwrap() }
    };
    let (admin, ann, ben) = (account("admin"), account("ann"), account("ben"));
    let asked = [admin.clone(), ann.clone(), ben.clone()];
    assert_eq!(model.known_at(&Shop(vec![scope]), &asked), [ann.clone()].into());
    assert!(model.known_at(&Shop(Vec::new()), &asked).is_empty());

    // As a shop: verifiers not meant for it are deleted, and missing ones are reported.
    let shop = Shop(vec![scope]);
    assert_eq!(model.lacking(&shop).await.unwrap(), []);
    assert_eq!(model.verifiers(&asked).unwrap(), [None, Some(b"ann".to_vec()), None]);
    model.change(&act, |draft| draft.set_verifier(id("ann"), b"new".to_vec())).await.unwrap();
    let is = account("ann");
    let forget = |draft: &mut ModelTransaction<'_>| {
        let user = draft.snapshot.user("ann").unwrap();
        draft.keep(VERIFIERS.removal(verifier_name("ann", &user.is)));
        Ok::<_, ModelError>(())
    };
    model.change(&act, forget).await.unwrap();
    assert_eq!(model.lacking(&shop).await.unwrap(), std::slice::from_ref(&is));

    // Neither another user's password nor an old one replaces the right one.
    let planted = Account { said: protocol::record::governed::commitment(b"planted"), ..is.clone() };
    let received = [(is.clone(), b"planted".to_vec()), (planted, b"planted".to_vec()), (ann, b"ann".to_vec())];
    assert_eq!(model.take_verifiers(&received).await.unwrap(), 0);
    assert_eq!(model.lacking(&shop).await.unwrap().len(), 1);
    assert_eq!(model.take_verifiers(&[(is, b"new".to_vec())]).await.unwrap(), 1);
    assert_eq!(model.lacking(&shop).await.unwrap(), []);
}

#[tokio::test]
async fn a_site_that_is_in_no_mesh_any_more_forgets_nobody() {
    let house = House::new();
    house.user("root").await.unwrap();
    let ann = house.user("ann").await.unwrap();
    assert_eq!(house.model.lacking(&Alone).await.unwrap(), []);
    let ann = house.model.read(|snapshot| snapshot.user_by_id(ann).cloned()).unwrap();
    assert!(house.model.verifier(&ann).unwrap().is_some(), "people log in there as before");
    assert_eq!(house.model.lacking(&Shop(Vec::new())).await.unwrap(), []);
    assert_eq!(house.model.verifier(&ann).unwrap(), None, "she has no role there");
}

#[tokio::test]
async fn where_a_person_logs_in_can_be_said_and_takes_the_place_of_their_roles() {
    let house = House::new();
    house.user("root").await.unwrap();
    let (ann, team) = (house.user("ann").await.unwrap(), house.project("team").await);
    house.change(|draft| draft.add_member(&team, &member(Entity::User(ann)), 2)).await.unwrap();
    let shop = Shop(vec![house.model.read(|snapshot| snapshot.project(&team).unwrap().scope)]);
    let user = |id| house.model.read(|snapshot| snapshot.user_by_id(id).cloned()).unwrap();
    let knows = async |site: &Shop, id: u32| {
        let user = user(id);
        let account =
            Account { name: user.name.to_string(), created: user.is.created, said: user.is.verifier.unwrap() };
        !house.model.known_at(site, &[account]).is_empty()
    };
    let write_record = async |id: u32, names: &[&str]| {
        let sites = sites(names);
        house.change(|draft| draft.set_login_at(id, &sites)).await
    };
    assert!(knows(&shop, ann).await && !knows(&Shop(Vec::new()), ann).await, "by her role");

    write_record(ann, &["plant"]).await.unwrap();
    assert!(!knows(&shop, ann).await, "though it holds her project");
    let held = house.model.verifier(&user(ann)).unwrap();
    assert!(held.is_some() && house.model.lacking(&shop).await.unwrap().is_empty());
    assert_eq!(house.model.verifier(&user(ann)).unwrap(), None, "the shop forgets her");
    for named in [&["plant", "shop"][..], &["region=north"]] {
        write_record(ann, named).await.unwrap();
        assert!(knows(&shop, ann).await && knows(&Shop(Vec::new()), ann).await, "{named:?}");
    }
    assert!(!knows(&shop, 1).await);
    write_record(1, &["shop"]).await.unwrap();
    house.change(|draft| draft.set_administrator(ann, true)).await.unwrap();
    assert!(knows(&shop, 1).await && knows(&shop, ann).await, "administrators too, where it is said");
    write_record(ann, &[]).await.unwrap();
    assert!(!knows(&shop, ann).await, "the default: she administers the system now");

    let again = house.again();
    assert_eq!(again.read(|snapshot| snapshot.login_at(&user(1)).cloned()), Some(sites(&["shop"])));
    let many: Vec<String> = (0..33).map(|n| format!("shop-{n}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    let long = "s".repeat(64);
    for bad in [&many[..], &[""], &["region="], &["=north"], &["a b"], &["a=b=c"], &[&long]] {
        assert!(matches!(write_record(ann, bad).await, Err(ModelError::Invalid(_))), "{bad:?}");
    }
    assert!(matches!(write_record(99, &["shop"]).await, Err(ModelError::Absent(_))));
}

#[tokio::test]
async fn fewer_sites_end_log_ins_and_more_do_not() {
    let house = House::new();
    let ann = house.user("ann").await.unwrap();
    let mut seen = Vec::new();
    for said in [&["shop"][..], &["shop"], &["shop", "plant"], &["plant"], &[], &[]] {
        house.change(|draft| draft.set_login_at(ann, &sites(said))).await.unwrap();
        seen.push(house.model.read(|snapshot| snapshot.user_by_id(ann).unwrap().is.generation));
    }
    assert_eq!(seen, [2, 2, 2, 3, 4, 4]);
}

#[tokio::test]
async fn what_was_said_of_one_account_is_not_said_of_the_next_of_that_name() {
    let house = House::new();
    house.user("root").await.unwrap();
    let ann = house.user("ann").await.unwrap();
    house.change(|draft| draft.set_login_at(ann, &sites(&["shop"]))).await.unwrap();
    let first = house.model.read(|snapshot| snapshot.user("ann").cloned()).unwrap();
    let topic = Topic {
        scope: house.model.read(ModelSnapshot::mesh_wide),
        kind: RecordKind::CONFIGURATION,
        key: RecordKey::named("login_at/ann"),
    };
    let said = house.model.store.meta().entries(0, 1000).unwrap();
    let said = said.into_iter().find(|entry| entry.topic == topic).unwrap().value.unwrap();
    house.change(|draft| draft.delete_user(ann)).await.unwrap();
    assert_eq!(house.model.read(|snapshot| snapshot.login_at(&first).cloned()), None);

    // A site of an earlier version deletes only the account, and a recreated account is a different one.
    house.model.hear(topic.clone(), said);
    let next = Arc::new(NamedValue { name: "ann".into(), is: User { created: Timestamp(6), ..first.is.clone() } });
    assert_eq!(house.model.read(|snapshot| snapshot.login_at(&first).cloned()), Some(sites(&["shop"])));
    assert_eq!(house.model.read(|snapshot| snapshot.login_at(&next).cloned()), None);

    // A setting that only a later version can parse keeps the password at the sites that hold everybody's.
    let later = protocol::record::governed::SettingValue { value: "{\"but\":\"not at sea\"}".into() };
    house.model.hear(topic, Value::Configured(later));
    assert_eq!(house.model.read(|snapshot| snapshot.login_at(&next).cloned()), Some(SiteSelector::new()));
}

#[tokio::test]
async fn a_long_read_does_not_delay_a_change() {
    let house = House::new();
    let (model, (end, ended)) = (Arc::clone(&house.model), std::sync::mpsc::channel());
    let (begin, begun) = tokio::sync::oneshot::channel();
    let scope = TaskScope::new();
    let reading = scope.run_blocking("read", move || {
        model.read(|snapshot| {
            begin.send(()).unwrap();
            ended.recv_timeout(std::time::Duration::from_secs(20)).map(|()| snapshot.user("ann").is_none())
        })
    });
    let changing = async {
        begun.await.unwrap();
        house.user("ann").await.unwrap();
        assert!(house.model.read(|snapshot| snapshot.user("ann").is_some()));
        end.send(()).unwrap();
    };
    assert_eq!(tokio::join!(reading, changing).0.unwrap(), Ok(true), "the reader keeps the state it began with");
}
