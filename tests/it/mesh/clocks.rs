//! A site on a machine whose clock is wrong.

use tests::mesh::clocks::{DAY, restart_with_skew};

use super::*;

#[test]
fn box_that_boots_in_1970_keeps_its_certificate_valid_and_its_robots_expired() {
    let (folder, mut node) =
        (tempfile::tempdir().unwrap(), TestNode::with(Setup { skew: -100 * DAY, ..Setup::default() }));
    let robot = said(&node, &["robot", "create", "old", "--project", "library", "--expires-in", "30d"]);
    let ca = folder.path().join("ca.crt");
    std::fs::write(&ca, node.cli(&["mesh", "ca"]).stdout()).unwrap();
    restart_with_skew(&mut node, 0);
    let now = said(&node, &["job", "run", "confirm-clock", "--wait"])["result"].as_i64().unwrap() / 1000;
    node.setup_mut().trust = Some(ca);
    node.setup_mut().set("PORTOLAN__HTTP__NAMES", "localhost");
    restart_with_skew(&mut node, DAY - now);
    node.admin().get("/v2/").expect(200);
    node.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap()).get("/v2/").expect(401);
    node.cli(&["job", "run", "confirm-clock", "--wait"]).expect_failure();
}
