//! Access that one side ended stays ended, for every kind of record and in either order.

use std::collections::BTreeSet;

use protocol::identity::NodeKey;
use protocol::record::governed::*;
use protocol::record::value::{Denial, ProjectLife, ProjectSettings, ProjectValue, Value};
use protocol::record::{GrantAction, HybridTime, OfKind, RecordId, RecordKey, RecordKind, ScopeId};
use protocol::trust::{Grant, IdBlock, RightExtent};
use protocol::view::{Topic, effective};
use protocol::{ProjectName, Timestamp};

use super::grants::SiteTerms;
use super::history::{History, Origin, Version};
use super::{is_merged, values};

/// The versions of one topic. Each is later than those before it.
#[derive(Default)]
struct Versions(Vec<Version>);

impl Versions {
    fn add(&mut self, origin: Origin, prev: &[RecordId], value: Option<Value>) -> RecordId {
        let number = u8::try_from(self.0.len()).unwrap();
        let id = RecordId([number; 32]);
        self.0.push(Version { id, time: HybridTime(number.into()), prev: prev.to_vec(), origin, value });
        id
    }

    /// Adds changes that follow each other, and returns the last.
    fn chain(&mut self, from: RecordId, values: impl IntoIterator<Item = Option<Value>>) -> RecordId {
        values.into_iter().fold(from, |last, value| self.add(Origin::Change, &[last], value))
    }

    fn heads(&self) -> Vec<RecordId> {
        let followed = BTreeSet::from_iter(self.0.iter().flat_map(|it| &it.prev));
        self.0.iter().map(|it| it.id).filter(|id| !followed.contains(id)).collect()
    }

    fn history(&self) -> History {
        History::new(self.heads(), self.0.clone())
    }

    /// Merges as an authority does, and returns the value that the view of any version then computes.
    fn settled(&mut self, kind: RecordKind, key: &str) -> Option<Value> {
        let topic = Topic { scope: ScopeId([1; 32]), kind, key: RecordKey::named(key) };
        if let Some(value) = values::correction(&topic, &self.history()) {
            self.add(Origin::Merge, &self.heads(), value);
        }
        let history = self.history();
        assert_eq!(values::correction(&topic, &history), None, "a merge is final");
        let in_force = effective(kind, history.heads().into_iter().map(Version::said).collect());
        let listed = Vec::from_iter(history.heads().into_iter().filter_map(|head| head.value.as_ref()));
        if kind.can_conflict() && listed.len() > 1 {
            assert_eq!(
                listed.last().copied(),
                in_force.as_ref(),
                "the first version of a conflict is the one in force"
            );
        }
        in_force
    }
}

/// One way to end access.
struct Row {
    kind: RecordKind,
    key: &'static str,
    what: &'static str,
    /// A value that gives the access.
    open: Value,
    /// The versions by which one side ends it.
    ending: Vec<Option<Value>>,
    /// The other side's version, which still gives it.
    concurrent: Option<Value>,
}

impl Row {
    /// One side edits the value. The other writes it again as it was, as an edit of any other field does.
    fn edit<T: OfKind + Clone>(what: &'static str, open: &T, end: impl FnOnce(&mut T)) -> Self {
        let mut ended = open.clone();
        end(&mut ended);
        Self { ending: vec![Some(ended.into_value())], ..Self::delete(what, open) }
    }

    fn delete<T: OfKind + Clone>(what: &'static str, open: &T) -> Self {
        let open = open.clone().into_value();
        Self { kind: T::KIND, key: "", what, concurrent: Some(open.clone()), open, ending: vec![None] }
    }

    /// One side deletes an account, and creates another of its name.
    fn replace<T: OfKind + Clone>(what: &'static str, open: &T, renew: impl FnOnce(&mut T)) -> Self {
        let mut row = Self::edit(what, open, renew);
        row.ending.insert(0, None);
        row
    }

    fn setting(key: &'static str, open: &str, ended: &str) -> Self {
        Self { key, ..Self::edit(key, &SettingValue { value: open.into() }, |it| it.value = ended.into()) }
    }

    fn project(what: &'static str, open: &[(&str, &str)], ended: &[(&str, &str)]) -> Self {
        Self::edit(what, &project(false, open), |it| *it = project(false, ended))
    }

    fn against_delete(self) -> Self {
        Self { concurrent: None, ..self }
    }
}

fn set(words: &str) -> BTreeSet<String> {
    words.split_whitespace().map(str::to_owned).collect()
}

fn project(public: bool, metadata: &[(&str, &str)]) -> ProjectValue {
    let metadata = metadata.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let settings = ProjectSettings { metadata, ..ProjectSettings::new(Timestamp(1), public, false) };
    ProjectValue { name: "team".parse().unwrap(), nonce: [0; 16], life: ProjectLife::Open(settings) }
}

fn account_rows() -> Vec<Row> {
    let user = User { administrator: true, verifier: Some([1; 32]), ..User::default() };
    let external = ExternalAccount {
        source: SourceId::Ldap(1),
        subject: "id".into(),
        login: "ann".into(),
        groups: BTreeSet::new(),
        administrator: false,
        refused: None,
        password_mark: 0,
    };
    let outside = ExternalGroup { source: SourceId::Ldap(1), key: ExternalGroupKey([1; 16]) };
    let group = Group { members: [1, 2].into(), outside: Some(outside), ..Group::default() };
    let details = AccountDetails { texts: [("dn".into(), "cn=all".into())].into(), ..AccountDetails::default() };
    let robot = Robot { permissions: vec!["* repository:pull".into()], secret: [1; 32], ..Robot::default() };
    let rights = RobotRights { permissions: set("pull push"), ..RobotRights::default() };
    let role = CustomRole { permissions: set("pull push"), ..CustomRole::default() };
    vec![
        Row::delete("a user is deleted", &user),
        Row::edit("a user is disabled", &user, |it| it.disabled = true),
        Row::edit("an administrator is demoted", &user, |it| it.administrator = false),
        Row::edit("a password is changed", &user, |it| it.verifier = Some([2; 32])),
        Row::edit("a user is linked", &user, |it| (it.outside, it.verifier) = (Some(external), None)),
        Row::replace("a user is replaced", &user, |it| (it.id, it.created) = (2, Timestamp(2))),
        Row::delete("a group is deleted", &group),
        Row::edit("a user leaves a group", &group, |it| it.members = [1].into()),
        Row::edit("a group is unlinked", &group, |it| it.outside = None),
        Row::replace("a group is replaced", &group, |it| (it.id, it.created) = (2, Timestamp(2))),
        Row::edit("a group gets another source", &details, |it| it.texts = [("dn".into(), "cn=few".into())].into()),
        Row::delete("a robot is deleted", &robot),
        Row::edit("a robot loses a permission", &robot, |it| it.permissions.clear()),
        Row::edit("a robot's secret is replaced", &robot, |it| it.secret = [2; 32]),
        Row::replace("a robot is replaced", &robot, |it| (it.id, it.created) = (2, Timestamp(2))),
        Row::delete("a robot loses a project", &rights),
        Row::edit("a robot loses a right in a project", &rights, |it| it.permissions = set("pull")),
        Row::delete("a role is deleted", &role),
        Row::edit("a role loses a permission", &role, |it| it.permissions = set("pull")),
        Row::delete("a member is removed", &Member::default()),
        Row::delete("an access key is deleted", &AccessKey::default()),
    ]
}

fn source_rows() -> Vec<Row> {
    let directory = LdapDirectory { servers: set("a b"), insecure: true, ..LdapDirectory::default() };
    let provider = OidcProvider { admin_groups: set("ops"), ..OidcProvider::default() };
    let workload = WorkloadTrust::default();
    let upstream = Upstream { open: true, insecure: true, private: true, realms: set("a"), ..Upstream::default() };
    let publisher = Upstream { publishes_all: true, ..Upstream::default() };
    vec![
        Row::delete("a directory is deleted", &directory),
        Row::edit("a directory gets a filter", &directory, |it| it.filter = "(staff=yes)".into()),
        Row::edit("a directory loses a server", &directory, |it| it.servers = set("a")),
        Row::edit("a directory is verified", &directory, |it| it.insecure = false),
        Row::delete("a provider is deleted", &provider),
        Row::edit("a provider makes no administrators", &provider, |it| it.admin_groups.clear()),
        Row::edit("a provider gets a filter", &provider, |it| it.group_filter = "staff".into()),
        Row::delete("a workload trust is deleted", &workload),
        Row::edit("a workload needs a claim", &workload, |it| it.claims = set("ref=main")),
        Row::delete("an upstream is deleted", &upstream),
        Row::edit("an upstream is closed", &upstream, |it| it.open = false),
        Row::edit("an upstream keeps its login", &publisher, |it| it.publishes_all = false),
        Row::edit("an upstream is verified", &upstream, |it| (it.insecure, it.private) = (false, false)),
        Row::edit("an upstream loses a realm", &upstream, |it| it.realms.clear()),
        Row::edit("an upstream moves", &upstream, |it| it.url = "https://new.example".into()),
    ]
}

fn guard_rows() -> Vec<Row> {
    let gate = PullGate { signed: set("old"), ..PullGate::default() };
    let signer = TrustEntry { material: "old".into(), ..TrustEntry::default() };
    let exception = GateException { until: Timestamp(9), repository: "**".into(), ..GateException::default() };
    let block = Denial { denied: false, reason: String::new() };
    let webhook = Webhook { event_types: set("push pull"), ..Webhook::default() };
    let policy = PlacementPolicy { allowed_regions: set("us"), ..PlacementPolicy::default() };
    let immutable = ImmutableRule { disabled: true, ..ImmutableRule::default() };
    vec![
        Row::edit("a gate is enforced", &gate, |it| it.mode = GateMode::Enforce),
        Row::edit("a gate is enforced and deleted", &gate, |it| it.mode = GateMode::Enforce).against_delete(),
        Row::edit("a gate gets another signer", &gate, |it| it.signed = set("new")),
        Row::delete("a signer is deleted", &signer),
        Row::edit("a signer gets another key", &signer, |it| it.material = "new".into()),
        Row::delete("an exception is deleted", &exception),
        Row::edit("an exception is narrowed", &exception, |it| it.repository = "app".into()),
        Row::edit("an image is blocked", &block, |it| it.denied = true),
        Row::edit("an image is blocked and released", &block, |it| it.denied = true).against_delete(),
        Row::delete("a webhook is deleted", &webhook),
        Row::edit("a webhook moves", &webhook, |it| it.url = "https://new.example".into()),
        Row::edit("a webhook moves with its author", &webhook, |it| {
            it.url = "https://new.example".into();
            it.author = "u7".into();
        }),
        Row::edit("a webhook loses an event", &webhook, |it| it.event_types = set("push")),
        Row::edit("a scanner moves", &ScannerAdapter::default(), |it| it.url = "https://new.example".into()),
        Row::edit("images leave a region", &policy, |it| it.allowed_regions = set("eu")),
        Row::delete("a replication rule is deleted", &ReplicationRule::default()),
        Row::edit("a replication rule is disabled", &ReplicationRule::default(), |it| it.disabled = true),
        Row::edit("tags become immutable", &immutable, |it| it.disabled = false),
    ]
}

fn setting_rows() -> Vec<Row> {
    let (on, list) = (("prevent_vul", "true"), r#"{"expires_at":null,"items":["a","b"]}"#);
    let shorter = r#"{"expires_at":7,"items":["a"]}"#;
    let cache = ("proxy_upstreams", "1,2");
    vec![
        Row::edit("a project becomes private", &project(true, &[]), |it| *it = project(false, &[])),
        Row::project("a project needs signatures", &[], &[("enable_content_trust_cosign", "true")]),
        Row::project("a project refuses findings", &[], &[on, ("severity", "high")]),
        Row::project("a project refuses more", &[on, ("severity", "high")], &[on, ("severity", "low")]),
        Row::project("a project ignores less", &[("cve_allowlist", list)], &[("cve_allowlist", shorter)]),
        Row::project("a cache loses an upstream", &[cache], &[("proxy_upstreams", "2")]),
        Row::project("a cache gets another upstream", &[cache], &[("proxy_upstreams", "3")]),
        Row::project("a cache ends", &[cache], &[]),
        Row::project("a cache gets a filter", &[cache], &[cache, ("proxy_cache_deny_pattern", "secret/**")]),
        Row::setting("project_creation_restriction", r#""everyone""#, r#""adminonly""#),
        Row::setting("self_registration", "true", "false"),
        Row::setting("read_only", "false", "true"),
        Row::setting("session_timeout", "60", "10"),
        Row::setting("login_offline_seconds", "600", "60"),
        Row::setting("webhook_allowed_networks", r#""10.0.0.0/8,192.168.0.0/16""#, r#""10.0.0.0/8""#),
        Row::setting("project_defaults", r#""""#, r#""prevent_vul=true""#),
        Row::setting("system_cve_allowlist", list, shorter),
        Row::setting("login_at/ann", r#"{"created":1,"sites":["a","b"]}"#, r#"{"created":1,"sites":["a"]}"#),
        Row { key: "fleet_viewer/user/2", ..Row::delete("a fleet viewer", &SettingValue { value: "1".into() }) },
    ]
}

fn rows() -> Vec<Row> {
    [account_rows(), source_rows(), guard_rows(), setting_rows()].into_iter().flatten().collect()
}

#[test]
fn every_kind_that_administrators_change_has_a_row_or_a_reason() {
    let without_rows = [
        (RecordKind::GRANT, "it has tests of its own"),
        (RecordKind::SITE, "no version writes it"),
        (RecordKind::POLICY, "no version writes it"),
        (RecordKind::QUOTA, "it gives no access"),
        (RecordKind::LABEL, "it gives no access"),
        (RecordKind::TAG_OVERRIDE, "it gives no access"),
        (RecordKind::RETENTION_RULE, "it deletes nothing while its versions differ"),
    ];
    let covered = BTreeSet::from_iter(rows().iter().map(|row| row.kind).chain(without_rows.map(|(kind, _)| kind)));
    assert_eq!(covered, RecordKind::ALL.iter().copied().filter(|kind| is_merged(*kind)).collect());
}

#[test]
fn ended_access_stays_ended_whichever_side_is_later() {
    for row in rows() {
        for is_ending_later in [false, true] {
            let mut versions = Versions::default();
            let base = versions.add(Origin::Change, &[], Some(row.open.clone()));
            let mut sides = [row.ending.clone(), vec![row.concurrent.clone()]];
            sides.rotate_left(is_ending_later.into());
            for side in sides {
                versions.chain(base, side);
            }
            let ended = row.ending.last().unwrap();
            assert_ne!(ended.as_ref(), Some(&row.open), "{}", row.what);
            assert_eq!(versions.settled(row.kind, row.key), *ended, "{}, later: {is_ending_later}", row.what);
        }
    }
}

fn group(members: &[u32]) -> Option<Value> {
    Some(Value::Group(Group { members: members.iter().copied().collect(), ..Group::default() }))
}

#[test]
fn each_of_three_sides_keeps_its_removal_also_of_a_member_that_it_had_added() {
    let mut versions = Versions::default();
    let base = versions.add(Origin::Change, &[], group(&[1, 2, 3]));
    versions.chain(base, [group(&[2, 3])]);
    versions.chain(base, [group(&[1, 2, 3, 4]), group(&[1, 3])]);
    versions.chain(base, [group(&[1, 2, 3, 4, 5])]);
    assert_eq!(versions.settled(RecordKind::GROUP, ""), group(&[3, 5]));
}

#[test]
fn a_merge_gives_way_to_a_resolution_that_it_had_not_seen() {
    let mut versions = Versions::default();
    let base = versions.add(Origin::Change, &[], group(&[1, 2]));
    let sides = [group(&[1]), group(&[2])].map(|side| versions.chain(base, [side]));
    versions.add(Origin::Change, &sides, group(&[1, 2]));
    versions.add(Origin::Merge, &sides, group(&[]));
    assert_eq!(versions.settled(RecordKind::GROUP, ""), group(&[1, 2]));
}

#[test]
fn a_merge_keeps_nothing_of_a_version_that_is_voided_later() {
    let mut versions = Versions::default();
    let base = versions.add(Origin::Change, &[], group(&[1, 2]));
    versions.chain(base, [group(&[1])]);
    versions.chain(base, [group(&[2, 666])]);
    assert_eq!(versions.settled(RecordKind::GROUP, ""), group(&[666]));
    versions.0[2].origin = Origin::Void;
    assert_eq!(versions.settled(RecordKind::GROUP, ""), group(&[1]));
}

#[test]
fn guards_whose_sides_accept_nothing_in_common_accept_nothing() {
    fn settled<T: OfKind>(values: [T; 3]) -> T {
        let [base, one, other] = values.map(|value| Some(value.into_value()));
        let mut versions = Versions::default();
        let base = versions.add(Origin::Change, &[], base);
        versions.chain(base, [one]);
        versions.chain(base, [other]);
        T::from_value(versions.settled(T::KIND, "").unwrap()).unwrap()
    }
    let gate = settled(["a b", "a", "b"].map(|names| PullGate { signed: set(names), ..PullGate::default() }));
    assert!(!gate.signed.is_empty() && gate.signed.is_disjoint(&set("a b")), "{gate:?}");
    assert!(settled(["a b", "a", "b"].map(|keys| TrustEntry { material: keys.into(), ..Default::default() })).revoked);
    let exception = |path: &str| GateException { repository: path.into(), until: Timestamp(9), ..Default::default() };
    assert_eq!(settled(["**", "a", "b"].map(exception)).until, Timestamp(0));
}

/// The private projects. A grant has their scopes, and the names of all others.
const PRIVATE: [&str; 2] = ["payroll", "prices"];

fn name_of(scope: &ScopeId) -> Option<ProjectName> {
    PRIVATE.get(usize::from(scope.0[0]))?.parse().ok()
}

fn extents(projects: &str) -> BTreeSet<RightExtent> {
    let extent = |name: &str| match PRIVATE.iter().position(|private| *private == name) {
        Some(at) => RightExtent::Scope(ScopeId([u8::try_from(at).unwrap(); 32])),
        None if name == "*" => RightExtent::Everything,
        None => RightExtent::Projects(name.into()),
    };
    projects.split_whitespace().map(extent).collect()
}

fn shop(projects: &str) -> Grant {
    let over = Vec::from_iter(extents(projects));
    Grant::of_invited(NodeKey([1; 32]), "shop".into(), [].into(), &over, false, IdBlock::default(), Timestamp(1))
}

/// The grant that an authority issues after two concurrent ones. It must not depend on their order.
fn merged_grant(base: &Grant, sides: [Grant; 2]) -> Grant {
    let [one, other] = [[0, 1], [1, 0]].map(|order: [usize; 2]| {
        let mut versions = Versions::default();
        let base = versions.add(Origin::Routine, &[], Some(Value::Grant(base.clone())));
        for at in order {
            versions.chain(base, [Some(Value::Grant(sides[at].clone()))]);
        }
        let terms = SiteTerms::merged(&versions.history(), &name_of).unwrap();
        let merged = terms.applied_to(sides[order[1]].clone());
        assert!(terms.are_met_by(&merged));
        merged
    });
    assert_eq!(one, other);
    one
}

#[test]
fn a_site_carries_the_projects_that_no_side_has_taken() {
    for (base, one, other, carried) in [
        ("app payroll prices", "app prices", "app payroll", "app"),
        ("app payroll", "app", "app payroll prices", "app prices"),
        ("app", "app payroll", "app prices", "app payroll prices"),
        ("app payroll", "app", "app payroll *", "app"),
        ("app payroll", "app", "app payroll pay*", "app"),
        ("app payroll", "app", "app payroll shop*", "app shop*"),
        ("*", "app payroll", "app prices", "app"),
        ("*", "app p*", "app prices shop*", "app prices"),
        ("*", "app", "*", "app"),
    ] {
        let base = shop(base);
        let merged = merged_grant(&base, [one, other].map(|side| base.clone().carrying(&extents(side))));
        assert_eq!(merged.carried(), extents(carried), "{one} and {other}");
        // The site may have taken pushes under either grant, so it hands over all that it does not keep.
        let held = &(&base.carried() | &extents(one)) | &extents(other);
        assert_eq!(merged.leaving(), &held - &merged.carried(), "{one} and {other}");
    }
}

#[test]
fn a_removal_and_a_new_name_both_count_and_a_finished_hand_over_stays_finished() {
    let base = shop("app payroll");
    let renamed = Grant { site: "kiosk".into(), ..base.clone() };
    let merged = merged_grant(&base, [base.clone().carrying(&extents("app")).handed_over(), renamed]);
    assert_eq!((merged.site.as_str(), merged.carried(), merged.leaving()), ("kiosk", extents("app"), extents("")));
}

#[test]
fn a_site_that_loses_every_project_keeps_its_actions_and_gains_none() {
    let base = shop("payroll prices");
    let mut sides = PRIVATE.map(|project| base.clone().carrying(&extents(project)));
    sides[0].rights.retain(|right| right.action != GrantAction::Delete);
    let merged = merged_grant(&base, sides);
    assert!(merged.carried().is_disjoint(&base.carried()));
    let again = merged.handed_over().carrying(&extents("app"));
    assert_eq!(again.carried(), extents("app"));
    assert!(again.rights.iter().all(|right| right.action != GrantAction::Delete));
}

#[test]
fn a_hand_over_by_an_authority_that_does_not_merge_decides_no_conflict() {
    let base = shop("app payroll prices");
    let sides = ["app prices", "app payroll"].map(|side| base.clone().carrying(&extents(side)));
    let handed_over = sides[1].clone().handed_over();
    let mut versions = Versions::default();
    let base = versions.add(Origin::Routine, &[], Some(Value::Grant(base)));
    let heads = sides.map(|side| versions.chain(base, [Some(Value::Grant(side))]));
    versions.add(Origin::Routine, &heads, Some(Value::Grant(handed_over.clone())));
    let merged = SiteTerms::merged(&versions.history(), &name_of).unwrap().applied_to(handed_over);
    assert_eq!((merged.carried(), merged.leaving()), (extents("app"), extents("payroll")));
}
