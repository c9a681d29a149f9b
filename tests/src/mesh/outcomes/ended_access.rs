//! A shop whose projects two authorities change.

use serde_json::json;

use crate::mesh::outcomes::{apart, pulls, put};
use crate::mesh::prune::run;
use crate::mesh::site_projects::until_handed_over;
use crate::mesh::{SOON, has_project, invite, setup, site, until_administered};
use crate::node::{Setup, TestNode};
use crate::wait;

/// Joins a site that runs the program of `base`, and waits until the administrator can log in there.
pub fn join(first: &TestNode, name: &str, terms: &[&str], base: Setup) -> TestNode {
    let mut node = TestNode::with(Setup { program: base.program, ..setup(Some(invite(first, name, terms))) });
    node.setup_mut().environment.clear();
    until_administered(&node);
    node
}

/// A first site, and a shop that carries `library` and two private projects.
pub fn office_and_shop(shop: Setup) -> (TestNode, TestNode) {
    let hq = TestNode::with(setup(None));
    for command in ["project create payroll", "project create prices", "user login-at admin tier=store"] {
        run(&hq, command);
    }
    let terms = ["--label", "tier=store", "--project", "library", "--project", "payroll", "--project", "prices"];
    let shop = join(&hq, "shop", &terms, shop);
    (hq, shop)
}

/// Waits until a node lists exactly these projects for a site.
pub fn until_carries(node: &TestNode, name: &str, projects: &[&str]) {
    let carries = || site(node, name).filter(|site| site["projects"] == json!(projects));
    wait::within(SOON, carries).unwrap_or_else(|| panic!("not {projects:?}: {:?}\n{}", site(node, name), node.log()));
}

/// Takes one project from the shop at each authority, and checks that it ends up with neither.
pub fn each_takes_a_project(hq: &mut TestNode, dc: &mut TestNode, shop: &mut TestNode) {
    shop.stop();
    let take =
        |project: &'static str| move |node: &TestNode| run(node, &format!("mesh edit shop --remove-project {project}"));
    apart(hq, take("payroll"), dc, take("prices"));
    shop.restart();
    for node in [&*hq, &*dc] {
        until_carries(node, "shop", &["library"]);
    }
    until_handed_over(hq, "shop", shop);
    for project in ["payroll", "prices"] {
        put(hq, &format!("{project}/data:later"), project);
    }
    pulls(shop, "library/app:later", &put(hq, "library/app:later", "later"));
    for project in ["payroll", "prices"] {
        wait::until("the end of the project at the shop", SOON, || (!has_project(shop, project)).then_some(()));
        assert_ne!(shop.admin().get(&format!("/v2/{project}/data/manifests/later")).status, 200);
    }
}
