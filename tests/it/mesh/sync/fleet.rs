//! Work on a whole fleet: rollouts, the list of sites, selectors, names, and policies of proxy caches.

use serde_json::json;

use super::*;

#[test]
fn a_rollout_is_for_accounts_that_may_read_the_image() {
    let node = TestNode::plain();
    push::project(&node.admin(), "secret", false);
    for repository in [APP, "secret/app"] {
        push::image(&node.admin(), repository, "v1", repository);
    }
    run(&node, "replication policy create everything");
    let robot = run(&node, "robot create ci --project library");
    let robot = node.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    let route = |project: &str| format!("/api/v2.0/mesh/projects/{project}/rollout?image={project}/app:v1");
    let seen = robot.get(&route("library")).expect(200).json();
    assert_eq!(json!([seen["stored"], seen["policies"]]), json!([1, []]));
    node.web().get(&route("library")).expect(401);
    let (hidden, absent) = (robot.get(&route("secret")), robot.get(&route("absent")));
    assert!(hidden.status >= 400 && hidden.status == absent.status);
    assert_eq!(hidden.json()["errors"][0]["message"], absent.json()["errors"][0]["message"]);
    for closed in [&(route("library") + "&site=a*"), "/api/v2.0/mesh/rollouts", "/api/v2.0/mesh/site-list"] {
        robot.get(closed).expect(403);
    }
}

/// The command reads the arguments of its real process for this.
#[test]
fn stdin_is_refused_for_a_selector() {
    let done = tests::mesh::cli(&TestNode::plain(), "apply -f - --site tier=store");
    assert!(done.code() == Some(2) && done.everything().contains("stdin"), "{done:?}");
}
