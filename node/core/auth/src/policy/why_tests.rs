//! Tests that explanations agree with decisions, over arbitrary snapshots, including ones that no node would write.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use protocol::RepositoryName;
use protocol::record::governed::{CustomRole, Group, MemberKey, Robot, User};
use protocol::record::value::{ProjectLife, ProjectSettings, ProjectValue, Value};
use protocol::record::{MeshId, RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use storage::meta::tests_author;

use super::super::rights::{EVERYWHERE, SYSTEM, robot_permission};
use super::*;

/// The possible projects. `ghost` is only ever referred to, and never exists.
const PROJECTS: [&str; 3] = ["shop", "bank", "open"];
const GHOST: &str = "ghost";
const PATTERNS: [Option<&str>; 4] = [None, Some("app"), Some("team/**"), Some("*")];
const NOW: Timestamp = Timestamp(1000);

/// The permissions checked in every snapshot, besides a random one.
const ASKED: [Permission; 10] = [
    Permission::new(Resource::Project, Verb::Read),
    Permission::new(Resource::Project, Verb::Create),
    Permission::new(Resource::Repository, Verb::Pull),
    Permission::new(Resource::Repository, Verb::Push),
    Permission::new(Resource::Artifact, Verb::Delete),
    Permission::new(Resource::Tag, Verb::List),
    Permission::new(Resource::Label, Verb::List),
    Permission::new(Resource::Member, Verb::Create),
    Permission::new(Resource::User, Verb::List),
    Permission::new(Resource::Scan, Verb::ScannerPull),
];

fn mesh() -> MeshId {
    MeshId::of(&tests_author().key())
}

fn name(project: &str) -> ProjectName {
    project.parse().unwrap()
}

fn scope(project: &str) -> ScopeId {
    ScopeId::project(&mesh(), &name(project), &[7; 16])
}

fn mesh_wide(kind: RecordKind, name: &str) -> Topic {
    Topic { scope: ScopeId::mesh_wide(&mesh()), kind, key: RecordKey::named(name) }
}

fn words(permissions: &[Permission]) -> BTreeSet<String> {
    permissions.iter().map(ToString::to_string).collect()
}

fn project() -> impl Strategy<Value = (Topic, Value)> {
    (select(&PROJECTS[..]), any::<bool>()).prop_map(|(project, public)| {
        let settings = ProjectSettings { id: 1 + project.len() as u32, ..ProjectSettings::new(NOW, public, false) };
        let value = ProjectValue { name: name(project), nonce: [7; 16], life: ProjectLife::Open(settings) };
        (Topic::project(scope(project)), Value::Project(value))
    })
}

fn user() -> impl Strategy<Value = (Topic, Value)> {
    (1..5_u32, prop::bool::weighted(0.15), prop::bool::weighted(0.2)).prop_map(|(id, administrator, disabled)| {
        let user = User { id, administrator, disabled, ..User::default() };
        (mesh_wide(RecordKind::USER, &format!("p{id}")), Value::User(user))
    })
}

fn group() -> impl Strategy<Value = (Topic, Value)> {
    (1..3_u32, prop::collection::btree_set(0..6_u32, 0..4)).prop_map(|(id, members)| {
        let group = Group { id, members, ..Group::default() };
        (mesh_wide(RecordKind::GROUP, &format!("g{id}")), Value::Group(group))
    })
}

fn role() -> impl Strategy<Value = (Topic, Value)> {
    (6..9_u32, subsequence(&ASKED[..], 0..=ASKED.len())).prop_map(|(id, held)| {
        let role = CustomRole { id, permissions: words(&held), ..CustomRole::default() };
        (mesh_wide(RecordKind::ROLE, &format!("role{id}")), Value::Role(role))
    })
}

/// Generates memberships, also of missing projects, and with missing, several or no roles.
fn member() -> impl Strategy<Value = (Topic, Value)> {
    let entity = prop_oneof![(0..6_u32).prop_map(Entity::User), (0..4_u32).prop_map(Entity::Group)];
    let place = (select(&PROJECTS[..]), select(&PATTERNS[..]));
    (place, entity, prop::collection::btree_set(1..10_u32, 0..3), 1..99_u32).prop_map(
        |((project, pattern), entity, roles, id)| {
            let key = MemberKey { entity, repositories: pattern.map(Into::into) };
            let topic = Topic { scope: scope(project), kind: RecordKind::MEMBER, key: key.to_key() };
            (topic, Value::Member(Member { id, roles, ..Member::default() }))
        },
    )
}

/// Generates robots, also with permissions outside their project.
fn robot() -> impl Strategy<Value = (Topic, Value)> {
    let held = (select(vec![SYSTEM, EVERYWHERE, "shop", "bank", "open", GHOST]), select(&ASKED[..]));
    let held = held.prop_map(|(namespace, permission)| robot_permission(namespace, permission));
    let place = prop::option::of(select(&PROJECTS[..]));
    let over = prop_oneof![Just(None), select(vec![Some(NOW), Some(Timestamp(NOW.0 + 1))])];
    (1..6_u32, place, prop::collection::btree_set(held, 0..12), prop::bool::weighted(0.2), over).prop_map(
        |(id, place, held, disabled, expires)| {
            let permissions = held.into_iter().collect();
            let robot = Robot { id, permissions, disabled, expires, ..Robot::default() };
            let key = RecordKey::named(&format!("r{id}"));
            let scope = place.map_or(ScopeId::mesh_wide(&mesh()), scope);
            (Topic { scope, kind: RecordKind::ROBOT, key }, Value::Robot(robot))
        },
    )
}

fn some<T: Strategy<Value = (Topic, Value)>>(of: T, most: usize) -> impl Strategy<Value = Vec<(Topic, Value)>> {
    prop::collection::vec(of, 0..most)
}

fn snapshot() -> impl Strategy<Value = ModelSnapshot> {
    (some(project(), 5), some(user(), 6), some(group(), 4), some(role(), 4), some(member(), 12), some(robot(), 6))
        .prop_map(|(a, b, c, d, e, f)| ModelSnapshot::of(mesh(), [a, b, c, d, e, f].concat()))
}

fn everyone() -> impl Iterator<Item = PrincipalKind> {
    let users = (0..6).map(PrincipalKind::User);
    [PrincipalKind::Anonymous, PrincipalKind::Operator].into_iter().chain(users).chain((0..7).map(PrincipalKind::Robot))
}

/// Whether the account can log in, as [`crate`] has it.
fn logs_in(snapshot: &ModelSnapshot, who: PrincipalKind) -> bool {
    match who {
        PrincipalKind::Anonymous | PrincipalKind::Operator => true,
        PrincipalKind::User(id) => snapshot.user_by_id(id).is_some_and(|user| !user.is.disabled),
        PrincipalKind::Robot(id) => snapshot
            .robot_by_id(id)
            .is_some_and(|robot| !robot.is.is.disabled && robot.is.is.expires.is_none_or(|until| until > NOW)),
    }
}

fn told(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    asked: (Permission, AccessTarget<'_>),
    sees_all: bool,
) -> Explanation {
    explain(
        snapshot,
        NOW,
        ("someone", Some(who)),
        asked,
        if sees_all { ExplanationAudience::OfSystem } else { ExplanationAudience::Oneself },
    )
}

fn facts<'e>(explanation: &'e Explanation, rule: &'e str) -> impl Iterator<Item = &'e str> {
    explanation.steps.iter().filter(move |step| step.rule == rule).map(|step| &*step.outcome)
}

/// Checks that an explanation matches the decision and is consistent.
fn agrees(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    permission: Permission,
    on: AccessTarget<'_>,
) -> Result<(), TestCaseError> {
    let (full, narrow) = (told(snapshot, who, (permission, on), true), told(snapshot, who, (permission, on), false));
    let is_in = logs_in(snapshot, who);
    let may = is_in && rights::allows(snapshot, who, permission, on);
    prop_assert_eq!((full.allowed, narrow.allowed), (may, may), "{:?} {} {:?}: {:?}", who, permission, on, full);
    let rules: Vec<_> = full.steps.iter().map(|step| step.rule).collect();
    let end: &[&str] = if may { &["allowed"] } else { &["denied", "advice"] };
    prop_assert!(rules.ends_with(end), "{:?}", full);
    // The facts support the decision: access is allowed exactly if one of them allows it.
    let because = if is_in { rights::because(snapshot, who, permission, on) } else { None };
    let by_membership = facts(&full, "membership").any(|fact| fact.ends_with(" allows it"));
    let by_robot = facts(&full, "robot").any(|fact| fact.ends_with(" here") && !fact.ends_with(", not here"));
    match because {
        Some(Because::Member(_)) => prop_assert!(by_membership, "{:?}", full),
        Some(Because::Robot(_)) => prop_assert!(by_robot, "{:?}", full),
        Some(Because::Public) => {
            prop_assert!(facts(&full, "project").any(|fact| fact.contains("is public")), "{:?}", full);
        }
        Some(Because::Operator | Because::Administrator) => {}
        None => prop_assert!(!(by_robot || is_in && by_membership), "{:?} {} {:?}: {:?}", who, permission, on, full),
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn what_is_told_is_what_is_decided(
        snapshot in snapshot(),
        resource in select(Resource::ALL),
        verb in select(Verb::ALL),
    ) {
        let projects: Vec<ProjectName> = PROJECTS.into_iter().chain([GHOST]).map(name).collect();
        let repositories: Vec<RepositoryName> = projects
            .iter()
            .flat_map(|project| ["app", "team/app"].map(|path| format!("{project}/{path}").parse().unwrap()))
            .collect();
        let on: Vec<AccessTarget<'_>> = std::iter::once(AccessTarget::System)
            .chain(projects.iter().map(AccessTarget::Project))
            .chain(repositories.iter().map(AccessTarget::Repository))
            .collect();
        for who in everyone() {
            for permission in ASKED.into_iter().chain([Permission::new(resource, verb)]) {
                for on in &on {
                    agrees(&snapshot, who, permission, *on)?;
                }
            }
        }
    }

    #[test]
    fn a_project_one_may_not_see_is_told_of_as_one_that_is_not_there(snapshot in snapshot(), permission in select(&ASKED[..])) {
        let see = Permission::new(Resource::Project, Verb::Read);
        let said = |explanation: Explanation, project: &str| {
            let steps = explanation.steps.into_iter();
            steps.map(|step| (step.rule, step.outcome.replace(project, "NAME"))).collect::<Vec<_>>()
        };
        for (who, project) in everyone().flat_map(|who| PROJECTS.map(|project| (who, project))) {
            let (there, gone) = (name(project), name(GHOST));
            let may = |permission| rights::allows(&snapshot, who, permission, AccessTarget::Project(&there));
            // A robot knows its own record anyway.
            if may(see) || may(permission) || matches!(who, PrincipalKind::Robot(_)) {
                continue;
            }
            let of = |name: &ProjectName| told(&snapshot, who, (permission, AccessTarget::Project(name)), false);
            prop_assert_eq!(said(of(&there), project), said(of(&gone), GHOST), "{:?} {}", who, project);
        }
    }

    #[test]
    fn names_lead_to_the_accounts_they_are_of(snapshot in snapshot()) {
        for user in snapshot.users() {
            prop_assert_eq!(account(&snapshot, &user.name), Some(PrincipalKind::User(user.is.id)));
        }
        for robot in snapshot.robots() {
            prop_assert_eq!(account(&snapshot, &full_name(&snapshot, robot)), Some(PrincipalKind::Robot(robot.is.is.id)));
        }
        for nobody in ["", "nobody", "robot$", "robot$nobody", "robot$shop+nobody", "robot$+", "p1 "] {
            prop_assert_eq!(account(&snapshot, nobody), None);
        }
        let nobody = explain(&snapshot, NOW, ("nobody", None), (ASKED[0], AccessTarget::System), ExplanationAudience::OfSystem);
        prop_assert!(!nobody.allowed && nobody.steps[0].outcome.contains("no account nobody"));
    }
}

#[test]
fn who_logs_in_elsewhere_is_told_where_that_is_changed() {
    let step = |rule, outcome: &str| Step { rule, outcome: outcome.into() };
    let steps =
        vec![step("account", "carl can log in"), step("project", "shop is private"), step("allowed", "by a role")];
    let told = Explanation { allowed: true, steps, account: None }.elsewhere("carl");
    let rules: Vec<&str> = told.steps.iter().map(|step| step.rule).collect();
    assert_eq!((told.allowed, rules), (false, vec!["account", "project", "denied", "advice"]));
    assert!(told.steps[0].outcome.contains("may not log in at this site"));
    assert!(told.steps[3].outcome.ends_with("portolan user login-at carl SITE"));
}
