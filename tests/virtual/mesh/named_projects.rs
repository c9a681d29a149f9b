//! A site is given a project that does not exist yet: no other site learns its name, and no stranger gets it.

use serde_json::json;
use tests::mesh::accounts::{PILOT, enrol};
use tests::mesh::outcomes::{pulls, put};
use tests::mesh::prune::run;

use super::*;

/// The status with which the ordinary user Ann creates a project.
fn ann_creates(node: &TestNode, name: &str) -> u16 {
    node.web().signed_in("ann", PILOT).post_json("/api/v2.0/projects", &json!({ "project_name": name })).status
}

fn office() -> TestNode {
    let hq = TestNode::with(setup(None));
    enrol(&hq.admin(), "ann");
    run(&hq, "user login-at admin shop");
    hq
}

#[virtual_fleet::test]
fn every_way_to_name_a_project_reserves_it_for_an_administrator() {
    let hq = office();
    let token = invite(&hq, "shop", &["--project", "library", "--project", "by-invitation"]);
    let shop = TestNode::with(setup(Some(token)));
    let van = TestNode::with(setup(Some(invite(&hq, "van", &["--project", "library"]))));
    let file = |name: &str, text: &str| {
        let path = hq.data().with_file_name(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let sites = file("sites.csv", "site,projects\nkiosk,by-list\n");
    let machines = file("machines.csv", "machine,site,projects\nSN1,ship,by-approval\n");
    let desired = file("sites.yaml", "sites: [{name: shop, projects: [library, by-invitation, by-edit, by-apply]}]");
    run(&hq, &format!("apply -f {desired} --dry-run"));
    assert!(!has_project(&hq, "by-apply"));
    for command in [
        &format!("mesh invite --from {sites}"),
        "mesh enrol vans --project by-key --project by-a*",
        &format!("mesh approve --from {machines} --key vans"),
        "mesh edit shop --add-project by-edit",
        &format!("apply -f {desired}"),
    ] {
        run(&hq, command);
    }
    for name in ["by-invitation", "by-list", "by-key", "by-approval", "by-edit", "by-apply"] {
        assert_eq!(ann_creates(&hq, name), 409, "{name}");
    }
    assert_eq!(run(&hq, "mesh pending")["keys"][0]["projects"], json!(["by-key", "by-a*"]));
    run(&hq, "mesh label shop last=change");
    wait::until("the shop's grants", SOON, || site(&van, "shop").filter(|site| site["labels"]["last"] == "change"));
    let seen = van.cli(&["mesh", "sites", "--wide"]).expect_success().everything();
    assert!(!seen.contains("by-"), "{seen}");

    // An administrator creates the project once, or pushes to it. The shop carries it either way.
    until_administered(&shop);
    run(&hq, "project create by-edit --public");
    assert!(!hq.cli(&["project", "create", "by-edit"]).succeeded());
    for image in ["by-edit/app:1", "by-invitation/app:1"] {
        pulls(&shop, image, &put(&hq, image, image));
    }
    hq.web().get("/v2/by-edit/app/manifests/1").expect(200);
    assert!(!hq.cli(&["project", "create", "by-invitation", "--public"]).succeeded(), "it has private images");
    hq.web().get("/v2/by-invitation/app/manifests/1").expect(401);
}

#[virtual_fleet::test]
fn the_name_of_a_deleted_project_gives_no_stranger_the_site() {
    let hq = office();
    run(&hq, "project create open --public");
    let projects = ["library", "open", "taken", "again", "gone"].map(|name| ["--project", name]);
    let token = invite(&hq, "shop", projects.as_flattened());
    for command in ["delete taken", "delete again", "create again", "delete gone"] {
        run(&hq, &format!("project {command}"));
    }
    assert_eq!(ann_creates(&hq, "taken"), 201);
    let _shop = TestNode::with(setup(Some(token)));
    assert_eq!(site(&hq, "shop").unwrap()["projects"], json!(["again", "library", "open"]));
    run(&hq, "project delete open");
    assert_eq!(ann_creates(&hq, "open"), 403);
}
