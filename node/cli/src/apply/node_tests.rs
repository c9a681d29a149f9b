//! Tests of reading a node's state, and of the requests that each step sends.

use super::super::file::tests::read;
use super::super::plan::{is_empty, plan};
use super::*;
use crate::connection::tests::canned;

/// The response of a node of 0.6.0 to a batch. The state is then read by single requests.
const NO_BATCH: (u16, &str) = (404, "");
const TEAM: &str = "projects: [{name: team, public: true, quota: 1KiB, members: [{user: eve, role: guest}]}]";
const PROJECT: &str = r#"{"project_id":4,"name":"team","metadata":{"public":"true"}}"#;
const QUOTA: &str = r#"[{"id":9,"ref":{"name":"team"},"hard":{"storage":1024},"used":{"storage":0}}]"#;
const EVE: &str = r#"[{"id":5,"entity_name":"eve","entity_type":"u","role_name":"guest"}]"#;

#[test]
fn a_node_that_is_as_the_file_says_is_left_alone() {
    let desired = read(TEAM).unwrap();
    let projects = format!("[{PROJECT}]");
    let (node, client) = canned(&[NO_BATCH, (200, QUOTA), (200, &projects), (200, EVE)]);
    let steps = plan(&current(&node, &desired).unwrap(), &desired, true);
    assert!(is_empty(&steps), "{steps:?}");
    assert!(client.asked.lock().iter().all(|asked| asked.starts_with("GET ")));
}

#[test]
fn a_project_and_its_members_are_made_on_an_empty_node() {
    let desired = read(TEAM).unwrap();
    let roles = r#"[{"id":3,"name":"guest"}]"#;
    let (node, client) = canned(&[NO_BATCH, (200, "[]"), (200, "[]"), (201, ""), (200, "[]"), (200, roles), (201, "")]);
    for step in plan(&current(&node, &desired).unwrap(), &desired, false) {
        carry_out(&node, &step, &mut Vec::new()).unwrap();
    }
    let asked = client.asked.lock().clone();
    let made = r#"POST /api/v2.0/projects {"metadata":{"public":"true"},"project_name":"team","storage_limit":1024}"#;
    assert_eq!(asked[3], made);
    let member = r#"POST /api/v2.0/projects/team/members {"member_user":{"username":"eve"},"role_id":3}"#;
    assert_eq!(asked[6], member);
}

#[test]
fn a_new_robot_tells_its_secret_once() {
    let desired = read("robots: [{name: ci, rights: [{on: '*', permissions: [repository:pull]}]}]").unwrap();
    let (node, client) =
        canned(&[NO_BATCH, (200, "{}"), (200, "[]"), (201, r#"{"id":1,"name":"robot$ci","secret":"s3cret"}"#)]);
    let steps = plan(&current(&node, &desired).unwrap(), &desired, false);
    let mut shown = Vec::new();
    carry_out(&node, &steps[0], &mut shown).unwrap();
    assert_eq!((shown.len(), shown[0].secret.reveal()), (1, "s3cret"));
    assert!(client.asked.lock()[3].contains(r#""duration":-1,"level":"system","name":"ci""#));
}

#[test]
fn robots_are_known_by_their_own_names() {
    assert_eq!(short("robot$team+ci", "robot$"), "ci");
    assert_eq!(short("bot_ci", "bot_"), "ci");
    assert_eq!(parts(&Key::new(Kind::Grant, None, "group:Shop staff app/**")), ("Shop staff", true, "app/**"));
    assert_eq!(parts(&Key::new(Kind::Member, None, "user:eve")), ("eve", false, ""));
}

#[test]
fn what_can_not_go_is_never_pruned() {
    let desired = read("users: []\nroles: []").unwrap();
    let roles = r#"[{"id":1,"name":"projectAdmin","built_in":true},{"id":9,"name":"own","built_in":false}]"#;
    let users = r#"[{"user_id":1,"username":"admin"},{"user_id":3,"username":"eve"}]"#;
    let (node, _) = canned(&[NO_BATCH, (200, roles), (200, users)]);
    let steps = plan(&current(&node, &desired).unwrap(), &desired, true);
    let names: Vec<_> = steps.iter().map(|step| step.key.name.as_str()).collect();
    assert_eq!(names, ["eve", "own"]);
}

#[test]
fn an_upstream_without_a_type_gets_the_default_only_when_it_is_created() {
    let desired = read("upstreams: [{name: a, url: 'https://a.test'}]").unwrap();
    let existing = r#"[{"id":1,"name":"a","type":"harbor","url":"https://a.test"}]"#;
    let (node, client) = canned(&[NO_BATCH, (200, "[]"), (201, ""), NO_BATCH, (200, existing)]);
    let steps = plan(&current(&node, &desired).unwrap(), &desired, false);
    carry_out(&node, &steps[0], &mut Vec::new()).unwrap();
    assert!(client.asked.lock()[2].contains(r#""type":"docker-registry""#));
    assert!(is_empty(&plan(&current(&node, &desired).unwrap(), &desired, false)));
}
