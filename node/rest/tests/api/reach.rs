//! The data that reaches a site with only some projects, listed in a table for each kind of record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::identity::NodeSecret;
use protocol::record::{Incarnation, RecordKind, StoredRecord};
use protocol::roster::Roster as _;
use protocol::trust::{Grant, IdBlock, MeshTrust, RightExtent};
use serde_json::{Value, json};
use site::roster::SiteRoster;

use super::Edge;
use super::requests::{PILOT, number};

/// The project that the site does not hold.
const SECRET: &str = "merger-with-acme";

/// All marker words that are written into records, besides [`SECRET`].
const WORDS: [&str; 25] = [
    "zz-key-name",
    "zz-workload-claim",
    "zz-user-name",
    "zz-user-email",
    "zz-user-realname",
    "zz-user-comment",
    "zz-user-site",
    "zz-group-name",
    "zz-group-dn",
    "zz-role-name",
    "zz-role-about",
    "zz-robot-name",
    "zz-robot-about",
    "zz-inner-robot",
    "zz-inner-about",
    "zz-label-name",
    "zz-label-about",
    "zz-inner-label",
    "zz-registry-name",
    "zz-registry-about",
    "zz-registry-host",
    "zz-repository",
    "zz-tag",
    "zz-setting",
    "zz-denial-reason",
];

/// The data of a kind that a site with only some projects may read.
enum Reach {
    /// These words, each with the reason.
    Words(&'static [(&'static str, &'static str)]),
    /// No record of the kind is written here, with the reason.
    Unsaid(&'static str),
}

/// Each kind has its row. A new kind is written in [`say_everything`], with its own marker words.
const TABLE: &[(RecordKind, Reach)] = &[
    (RecordKind::GRANT, Reach::Unsaid("names sites, and private projects by their scope: `mesh::site`")),
    (RecordKind::REVOCATION, Reach::Unsaid("has keys, places and scopes alone")),
    (RecordKind::ENDORSEMENT, Reach::Unsaid("stands in the scope it is about")),
    (RecordKind::SUSPENSION, Reach::Unsaid("has keys and places alone")),
    (RecordKind::FAREWELL, Reach::Unsaid("has places alone")),
    (RecordKind::CUT, Reach::Unsaid("has times and hashes alone, in the scope it is about")),
    (RecordKind::RECEIPT, Reach::Unsaid("has keys and places alone")),
    (RecordKind::LEVEL, Reach::Unsaid("has numbers alone")),
    (RecordKind::RENEWAL, Reach::Unsaid("has a term and the labels of a site")),
    (RecordKind::SEALED_CA, Reach::Unsaid("has dates, and a key that only its recipient can decrypt")),
    (RecordKind::SITE, Reach::Unsaid("no version writes it")),
    (RecordKind::USER, Reach::Words(&[("zz-user-name", "memberships and log-ins name people, also offline")])),
    (RecordKind::GROUP, Reach::Words(&[("zz-group-name", "memberships name groups")])),
    (RecordKind::RULES, Reach::Unsaid("is a number")),
    (
        RecordKind::CONFIGURATION,
        Reach::Words(&[
            ("zz-setting", "settings are those of all sites"),
            ("zz-user-name", "each site has to know whether a person logs in there"),
            ("zz-user-site", "each site has to know whether a person logs in there"),
        ]),
    ),
    (RecordKind::PROJECT, Reach::Words(&[])),
    (RecordKind::MEMBER, Reach::Words(&[])),
    (
        RecordKind::ROBOT,
        Reach::Words(&[("zz-robot-name", "it logs in at every site that holds a project it works in")]),
    ),
    (RecordKind::ROLE, Reach::Words(&[("zz-role-name", "a role is for every project")])),
    (RecordKind::MANIFEST, Reach::Words(&[])),
    (RecordKind::TAG, Reach::Words(&[])),
    (RecordKind::DENIAL, Reach::Words(&[("zz-denial-reason", "every site tells it to whom it refuses")])),
    (RecordKind::QUOTA, Reach::Words(&[])),
    (
        RecordKind::LABEL,
        Reach::Words(&[
            ("zz-label-name", "a label for every project is shown with the artifacts of each"),
            ("zz-label-about", "a label for every project is shown with the artifacts of each"),
        ]),
    ),
    (RecordKind::VERDICT, Reach::Unsaid("stands in the scope of its project, as manifests do")),
    (RecordKind::POLICY, Reach::Unsaid("no version writes it")),
    (
        RecordKind::UPSTREAM,
        Reach::Words(&[
            ("zz-registry-name", "whoever holds a project that stands for a registry asks there"),
            ("zz-registry-about", "whoever holds a project that stands for a registry asks there"),
            ("zz-registry-host", "whoever holds a project that stands for a registry asks there"),
        ]),
    ),
    (RecordKind::UPSTREAM_TAG, Reach::Unsaid("stands in the scope of its project, as tags do")),
    (RecordKind::TRUST_ENTRY, Reach::Words(&[])),
    (RecordKind::GATE, Reach::Words(&[])),
    (RecordKind::GATE_EXCEPTION, Reach::Words(&[])),
    (RecordKind::TAG_OVERRIDE, Reach::Words(&[])),
    (RecordKind::HELD_TAG, Reach::Unsaid("stands in the scope of its project, as tags do")),
    (RecordKind::SCAN_EPOCH, Reach::Unsaid("stands in the scope of its project")),
    (RecordKind::SCANNER, Reach::Words(&[])),
    (RecordKind::PLACEMENT, Reach::Words(&[])),
    (RecordKind::REPLICATION_RULE, Reach::Words(&[])),
    (RecordKind::WEBHOOK, Reach::Words(&[])),
    (RecordKind::RETENTION_RULE, Reach::Words(&[])),
    (RecordKind::IMMUTABLE_RULE, Reach::Words(&[])),
    (RecordKind::LDAP_DIRECTORY, Reach::Words(&[])),
    (RecordKind::CONFIRMATION, Reach::Unsaid("holds times under the name of an account, which every site knows")),
    (RecordKind::LABELLED, Reach::Words(&[])),
    (RecordKind::PARTICULARS, Reach::Words(&[])),
    (RecordKind::OIDC_PROVIDER, Reach::Words(&[])),
    (RecordKind::WORKLOAD_TRUST, Reach::Words(&[])),
    (RecordKind::ACCESS_KEY, Reach::Words(&[("zz-key-name", "a key works at every site; it names projects by scope")])),
    (RecordKind::ISSUER_KEYS, Reach::Unsaid("has public keys, in the scope of its workload trust")),
    (RecordKind::ROBOT_RIGHTS, Reach::Words(&[("zz-robot-name", "it works in a project that the site is for")])),
];

impl Edge {
    async fn say(&self, method: &str, target: &str, body: Value) {
        let answer = self.order(method, target, body).await;
        assert!((200..300).contains(&answer.status), "{method} {target}: {answer:?}");
    }
}

async fn say_everything(edge: &Edge) {
    for project in ["shop", SECRET] {
        edge.open_project(project).await;
    }
    edge.push_image(&format!("{SECRET}/zz-repository"), Some("zz-tag"), "x").await;
    let user = json!({
        "username": "zz-user-name", "email": "zz-user-email@example.org", "realname": "zz-user-realname",
        "comment": "zz-user-comment", "password": PILOT,
    });
    let id = number(&edge.order("POST", "/users", user).await);
    edge.say("PUT", &format!("/mesh/users/{id}/login_at"), json!({ "login_at": ["zz-user-site"] })).await;
    edge.appoint(SECRET, json!({ "username": "zz-user-name" }), 2).await;
    let group = json!({ "group_name": "zz-group-name", "group_type": 1, "ldap_group_dn": "cn=zz-group-dn" });
    edge.say("POST", "/usergroups", group).await;
    let pull = json!([{ "resource": "repository", "action": "pull" }]);
    edge.say(
        "POST",
        "/mesh/roles",
        json!({ "name": "zz-role-name", "description": "zz-role-about", "permissions": pull }),
    )
    .await;
    let within = |project: &str| json!({ "kind": "project", "namespace": project, "access": pull });
    for (level, name, about, projects) in [
        ("system", "zz-robot-name", "zz-robot-about", &["shop", SECRET][..]),
        ("project", "zz-inner-robot", "zz-inner-about", &[SECRET][..]),
    ] {
        let permissions: Vec<Value> = projects.iter().map(|project| within(project)).collect();
        let robot = json!({
            "name": name, "description": about, "level": level, "duration": -1, "permissions": permissions,
        });
        edge.say("POST", "/robots", robot).await;
    }
    edge.say("POST", "/mesh/users/1/keys", json!({ "name": "zz-key-name", "projects": [SECRET] })).await;
    let trust = json!({
        "name": "inner", "issuer": "https://ci.example", "audience": "registry.example", "disabled": true,
        "claims": ["sub=zz-workload-claim"], "robot": format!("{SECRET}+zz-inner-robot"),
    });
    edge.say("POST", "/identity/workloads", trust).await;
    let label = json!({ "name": "zz-label-name", "description": "zz-label-about", "scope": "g" });
    let label = number(&edge.order("POST", "/labels", label).await);
    let project = edge.order("GET", &format!("/projects/{SECRET}"), Value::Null).await.json()["project_id"].clone();
    edge.say("POST", "/labels", json!({ "name": "zz-inner-label", "scope": "p", "project_id": project })).await;
    let labels = format!("/projects/{SECRET}/repositories/zz-repository/artifacts/zz-tag/labels");
    edge.say("POST", &labels, json!({ "id": label })).await;
    edge.say("PUT", &format!("/quotas/{project}"), json!({ "hard": { "storage": 1 << 30 } })).await;
    let services = json!({
        "name": "zz-registry-name", "description": "zz-registry-about", "type": "harbor",
        "url": "https://zz-registry-host.example",
    });
    edge.say("POST", "/registries", services).await;
    for project in [None, project.as_u64()] {
        for spec in super::governed::creatable(project.is_some()) {
            edge.plant(spec, project).await;
        }
    }
    let denial = format!("/mesh/denials/{}", protocol::Digest::sha256(b"denied"));
    edge.say("PUT", &denial, json!({ "reason": "zz-denial-reason" })).await;
    edge.say("PUT", "/configurations", json!({ "robot_name_prefix": "zz-setting$" })).await;
}

/// Adds a site that holds only `shop*` to the node's mesh, and returns that site's roster.
fn site_for_shop(edge: &Edge) -> SiteRoster {
    let (root, node) = (NodeSecret::from_seed([7; 32]), NodeSecret::from_seed([8; 32]).key());
    let (over, at) = ([RightExtent::Projects("shop*".into())], Timestamp(1000));
    let grant = Grant::of_invited(node, "shop".into(), BTreeMap::new(), &over, false, IdBlock::default(), at);
    let grant = grant.by_root(&root, Incarnation(1), at, Vec::new()).unwrap();
    let scopes = edge.store().meta().scopes().unwrap();
    let roster =
        SiteRoster::new(node, Arc::new(MeshTrust::from_records(root.key(), [&grant])), &scopes, Timestamp(2000));
    let holds = |name: &str| roster.would_hold(&node, None, &name.parse().unwrap());
    assert!(holds("shop") && !holds(SECRET));
    roster
}

fn is_in(held: &StoredRecord, word: &str) -> bool {
    let has = |bytes: &[u8]| bytes.windows(word.len()).any(|part| part == word.as_bytes());
    has(held.record.as_bytes()) || held.value.as_deref().is_some_and(has)
}

#[tokio::test]
async fn a_site_for_some_projects_reads_of_others_what_the_table_gives_a_reason_for() {
    let edge = Edge::start().await;
    say_everything(&edge).await;
    let roster = site_for_shop(&edge);
    let (records, _) = edge.store().meta().kept(0, 10_000).unwrap();
    let mut found: BTreeMap<RecordKind, BTreeSet<&str>> = BTreeMap::new();
    for held in &records {
        let words = found.entry(held.record.body().unwrap().kind).or_default();
        if roster.may_hold(&roster.me(), &held.record.scope()) {
            words.extend(WORDS.into_iter().chain([SECRET]).filter(|word| is_in(held, word)));
        }
    }
    for word in WORDS.into_iter().chain([SECRET]) {
        assert!(records.iter().any(|held| is_in(held, word)), "{word} is said nowhere, so this shows nothing of it");
    }
    for kind in RecordKind::ALL {
        let row = TABLE.iter().find(|(of, _)| of == kind).map(|(_, reach)| reach);
        match (row, found.get(kind)) {
            (Some(Reach::Words(told)), Some(found)) => {
                assert_eq!(*found, told.iter().map(|(word, _)| *word).collect(), "{kind}");
            }
            (Some(Reach::Unsaid(_)), None) => {}
            (Some(Reach::Unsaid(why)), Some(_)) => panic!("{kind} is said, although: {why}"),
            (Some(Reach::Words(_)), None) => panic!("{kind} is not said here, so this shows nothing of it"),
            (None, _) => panic!("{kind} has no row: what may a site for some projects read of it?"),
        }
    }
}

impl Edge {
    fn store(&self) -> &storage::Store {
        self.services.model.store()
    }
}
