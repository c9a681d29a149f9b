//! A lost site is rebuilt from its peers.

use tests::mesh::prune::run;

use super::*;

#[virtual_fleet::test]
fn a_replacement_gets_no_more_projects_than_the_lost_site_had() {
    let hub = TestNode::with(setup(None));
    for project in ["tills", "secret"] {
        push::project(&hub.admin(), project, false);
    }
    TestNode::with(setup(Some(invite(&hub, "shop", &["--project", "tills"])))).stop();
    let token = run(&hub, "mesh replace shop")["token"].as_str().unwrap().to_owned();
    let new = TestNode::with(setup(Some(token)));
    assert_eq!(run(&new, "mesh rebuild")["lost"], 0);
    assert!(has_project(&new, "tills") && !has_project(&new, "secret"));
}
