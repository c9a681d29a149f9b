//! A site that writes more records than others accept from it.

use tests::web::Web;

use super::*;

/// A client that may push to `library` at an invited site.
pub(super) fn developer(first: &TestNode, at: &TestNode) -> Web {
    let made = said(first, &["user", "create", "ci", "--generate"]);
    said(first, &["member", "add", "ci", "--project", "library", "--role", "developer"]);
    // Logging in before the account has arrived would count as guessing.
    wait::until("the member", SOON, || {
        at.cli(&["member", "list", "--project", "library"]).stdout().contains("developer").then_some(())
    });
    let web = at.web().signed_in("ci", made["password"].as_str().unwrap());
    wait::until("the right to push", SOON, || {
        (web.send("POST", "/v2/library/app/blobs/uploads/", &[], &[]).status == 202).then_some(())
    });
    web
}

#[virtual_fleet::test]
fn a_site_at_its_record_limit_is_named_and_loses_nothing() {
    let first = TestNode::with(setup(None));
    let shop = TestNode::with(setup(Some(invite(&first, "shop", &["--label", "record-limit=10"]))));
    let ci = developer(&first, &shop);
    for n in 0..7 {
        push::image(&ci, "library/app", &n.to_string(), &format!("app {n}"));
    }
    let (problem, fix) = ("has reached its limit of 10 records", "portolan mesh label shop record-limit=20");
    for node in [&first, &shop] {
        wait::until("the limit", SOON, || site(node, "shop").filter(|site| site["record_limit"]["state"] == "full"));
        for command in [&["mesh", "status"][..], &["doctor"]] {
            let text = node.cli(command).everything();
            assert!(text.contains(problem) && text.contains(fix), "{text}");
        }
        assert!(node.cli(&["mesh", "sites"]).stdout().contains(problem));
        wait::until("the log", SOON, || node.log().contains("its record limit").then_some(()));
    }
    let counted = r#"portolan_mesh_sites_limited{state="full"} 1"#;
    wait::until("the metric", SOON, || first.web().get("/metrics").text().contains(counted).then_some(()));
    assert!(tags(&first, "library/app").len() < 7);
    assert_eq!(tags(&shop, "library/app").len(), 7);

    let refused = first.cli(&["mesh", "label", "shop", "record-limit=lots"]);
    assert!(!refused.succeeded() && refused.everything().contains("whole number"), "{refused:?}");
    said(&first, &fix.split(' ').skip(1).collect::<Vec<_>>());
    wait::until("the other pushes", SOON, || (tags(&first, "library/app").len() == 7).then_some(()));
    wait::until("no warning", SOON, || site(&first, "shop").filter(|site| site["record_limit"].is_null()));
}
