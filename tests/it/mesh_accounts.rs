//! Accounts in a mesh: users and robots log in at their sites, also when the site that knows them is down, and a site
//! forwards the changes that it may not make itself.

use serde_json::{Value, json};
use tests::mesh::accounts::{PILOT, appoint, enrol, made, put, until_let_in};
use tests::mesh::{SOON, invite, said, setup};
use tests::node::TestNode;
use tests::wait;
use tests::web::Web;

#[test]
fn a_limited_site_changes_the_labels_and_gates_of_its_own_projects_alone() {
    let hub = TestNode::with(setup(None));
    let [shop, vault] = ["shop", "vault"].map(|name| made(&hub.admin(), "/projects", &json!({ "project_name": name })));
    let ann = enrol(&hub.admin(), "ann");
    put(&hub.admin(), &format!("/users/{ann}/sysadmin"), &json!({ "sysadmin_flag": true })).expect(200);
    appoint(&hub.admin(), "shop", "ann", 1);
    let edge = TestNode::with(setup(Some(invite(&hub, "edge", &["--project", "shop"]))));
    said(&hub, &["user", "login-at", "ann", "edge"]);
    let _full = TestNode::with(setup(Some(invite(&hub, "full", &[]))));
    until_let_in(&edge, "ann", PILOT);
    let ann = edge.web().signed_in("ann", PILOT);
    let sites = said(&hub, &["mesh", "sites"]);
    let main = sites.as_array().unwrap().iter().find(|site| site["here"] == true).unwrap()["site"].as_str().unwrap();
    let headers = [("Portolan-Site", main), ("Content-Type", "application/json")];
    let at_hub = |method, path: &str, body: &Value| {
        ann.send(method, &format!("/api/v2.0{path}"), &headers, body.to_string().as_bytes()).status
    };
    for (kind, field, value) in [("/labels", "color", "#FF0000"), ("/mesh/gates", "severity", "high")] {
        let item = |scope: &str, project| json!({ "name": "one", "scope": scope, "project_id": project, field: value });
        let own = format!("{kind}/{}", made(&ann, kind, &item("p", shop)));
        assert_eq!(at_hub("PUT", &own, &json!({ "name": "two" })), 200, "{own}");
        assert_eq!(at_hub("DELETE", &own, &json!({})), 200, "{own}");
        assert_eq!([item("p", vault), item("g", shop)].map(|item| at_hub("POST", kind, &item)), [403; 2], "{kind}");
        assert_eq!(at_hub("GET", &format!("{kind}?scope=g&project_id={shop}"), &json!({})), 403, "{kind}");
        let of_system = made(&hub.admin(), kind, &json!({ "name": "all", "scope": "g", field: value }));
        let (own, foreign) = (made(&ann, kind, &item("p", shop)), made(&hub.admin(), kind, &item("p", vault)));
        // The authority relays these to a site that holds all projects.
        let at_full =
            |web: &Web, id| web.send("GET", &format!("/api/v2.0{kind}/{id}"), &[("Portolan-Site", "full")], &[]);
        for (web, id) in [(&hub.admin(), foreign), (&ann, own)] {
            wait::until("the item at the third site", SOON, || (at_full(web, id).status == 200).then_some(()));
        }
        at_full(&ann, foreign).expect(404);
        for id in [foreign, of_system, 999] {
            for method in ["GET", "PUT", "DELETE"] {
                assert_eq!(at_hub(method, &format!("{kind}/{id}"), &json!({})), 404, "{method} {kind}/{id}");
            }
        }
    }
}
