//! A request with the fingerprint of a preview does what the preview showed, or nothing.

use serde_json::json;
use tests::mesh::outage::releases::{tag, versions};
use tests::mesh::outage::{Sites, image, pull};
use tests::mesh::prune::run;
use tests::mesh::{APP, retention};

use super::*;

const TAG: &str = "/mesh/projects/library/repositories/app/tags/latest";

fn post(node: &TestNode, path: &str, body: &Value) -> Value {
    node.admin().post_json(&format!("/api/v2.0{path}"), body).expect(200).json()
}

fn confirming(request: &Value, preview: &Value) -> Value {
    assert!(preview["fingerprint"].is_string(), "{preview}");
    let mut request = request.clone();
    request["fingerprint"] = preview["fingerprint"].clone();
    request
}

fn expect_changed(node: &TestNode, path: &str, body: &Value) {
    let refusal = node.admin().post_json(&format!("/api/v2.0{path}"), body).expect(409).json();
    assert_eq!(refusal["errors"][0]["code"], "PREVIEW_CHANGED", "{path} {body}");
}

#[virtual_fleet::test]
fn a_promotion_or_a_rollback_is_refused_once_its_outcome_differs() {
    let sites = Sites::with(&[]);
    let hub = &sites.hub;
    let all = versions(hub);
    // The state before the preview, the request, a colleague's change, and the hub's version after a second preview.
    for (before, verb, request, meanwhile, outcome) in [
        ("move --to v3 --at shop", "move", json!({ "to": "v3" }), "rollback --at shop", 3),
        ("move --to v1", "rollback", json!({}), "rollback", 0),
        ("move --to v1 --at shop --hold", "move", json!({ "to": "v2" }), "rollback --at shop", 2),
        ("move --to v1 --at shop", "rollback", json!({ "at": "shop" }), "move --to v3 --at shop", 2),
    ] {
        let path = format!("{TAG}/{verb}");
        let preview = || {
            let mut request = request.clone();
            request["dry_run"] = true.into();
            post(hub, &path, &request)
        };
        tag(hub, before);
        let shown = preview();
        tag(hub, meanwhile);
        let state = || (pull(hub, APP), tag(hub, "sites")["overrides"].clone());
        let untouched = state();
        expect_changed(hub, &path, &confirming(&request, &shown));
        assert_eq!(state(), untouched, "{before}");

        let shown = preview();
        image(hub, APP, "unrelated", &[before]);
        post(hub, &path, &confirming(&request, &shown));
        assert_eq!(pull(hub, APP).unwrap(), all[outcome].digest, "{before}");
    }
}

#[virtual_fleet::test]
fn retention_deletes_only_what_its_preview_listed_also_after_a_wait() {
    let Sites { hub, .. } = &Sites::with(&[]);
    let push = |tag: &str| drop(image(hub, APP, tag, &[tag]));
    push("b1");
    run(hub, "retention create last --project library --newest 1");
    let project = retention::ask(hub, "project show library");
    let runs = format!("/retentions/{}/executions", project["project_id"]);
    let preview = |deleted: u64| {
        let what = format!("a preview that deletes {deleted}");
        let shown = wait::until(&what, SOON, || {
            let shown = hub.admin().get("/api/v2.0/projects/library/retention-preview?limit=0").expect(200).json();
            (shown["totals"]["deleted_images"] == deleted).then_some(shown)
        });
        confirming(&json!({}), &shown)
    };
    let start = |request: &Value| drop(hub.admin().post_json(&format!("/api/v2.0{runs}"), request).expect(201));
    let last_run = || {
        wait::until("the end of the run", SOON, || {
            let run = hub.admin().get(&format!("/api/v2.0{runs}")).expect(200).json()[0].clone();
            (run["status"] != "Running").then_some(run)
        })
    };

    let nothing = preview(0);
    push("b2");
    push("b3");
    let two = preview(2);
    expect_changed(hub, &runs, &nothing);

    run(hub, "job pause retention");
    start(&two);
    push("b4");
    run(hub, "job resume retention");
    let refused = last_run();
    assert!(refused["error"].as_str().unwrap().contains("has changed since the preview"), "{refused}");
    assert_eq!(tags(hub, APP), ["b1", "b2", "b3", "b4"]);

    start(&preview(3));
    assert_eq!(last_run()["totals"]["deleted_images"], 3);
    assert_eq!(tags(hub, APP), ["b4"]);
}

#[virtual_fleet::test]
fn a_policy_is_saved_only_if_it_prunes_what_its_plan_showed() {
    let Sites { hub, .. } = &Sites::with(&[]);
    versions(hub);
    let policy = json!({ "name": "last", "scope": "g", "sites": ["shop"], "newest": 1, "prune": true });
    let plan = |request: Value| post(hub, "/mesh/placement/plan", &request);
    let shown = plan(json!({ "policy": policy }));
    image(hub, APP, "v4", &["v4"]);
    expect_changed(hub, "/mesh/policies", &confirming(&policy, &shown));
    assert_eq!(run(hub, "replication policy list"), json!([]));

    let shown = plan(json!({ "policy": policy }));
    hub.admin().post_json("/api/v2.0/mesh/policies", &confirming(&policy, &shown)).expect(201);

    let id = run(hub, "replication policy show last")["id"].clone();
    let change = json!({ "newest": 2 });
    let save = |shown: &Value| {
        let (path, body) = (format!("/api/v2.0/mesh/policies/{id}"), confirming(&change, shown).to_string());
        hub.admin().try_send("PUT", &path, &[("Content-Type", "application/json")], body.as_bytes()).unwrap()
    };
    run(hub, "replication policy edit last --prune-copies=false");
    let shown = plan(json!({ "id": id, "policy": change }));
    run(hub, "replication policy edit last --prune-copies=true");
    save(&shown).expect(409);
    save(&plan(json!({ "id": id, "policy": change }))).expect(200);
}

#[virtual_fleet::test]
fn force_covers_only_the_confirmed_loss_and_a_thief_cannot_delay_a_revocation() {
    let Sites { hub, shop } = &Sites::with(&[]);
    let push = |tag: &str| {
        image(shop, APP, tag, &[tag]);
        wait::until("the tag", SOON, || tags(hub, APP).contains(&tag.to_owned()).then_some(()));
    };
    run(hub, "user login-at admin shop");
    until_administered(shop);
    let removal = json!({ "site": "shop", "how": "retired", "force": true });
    let revocation = json!({ "site": "shop", "how": "compromised" });
    let preview_revocation =
        || post(hub, "/mesh/endings", &json!({ "site": "shop", "how": "compromised", "preview": true }));
    let last_copies = || post(hub, "/mesh/last-copies", &json!({ "site": "shop" }));
    let no_loss = last_copies();
    let own_view = post(shop, "/mesh/last-copies", &json!({}));
    let stolen = preview_revocation();
    push("only-there");
    expect_changed(hub, "/mesh/endings", &confirming(&removal, &no_loss));
    expect_changed(shop, "/mesh/departure", &confirming(&json!({ "force": true }), &own_view));
    assert_eq!(site(hub, "shop").unwrap()["standing"], "in");
    post(hub, "/mesh/endings", &confirming(&revocation, &stolen));

    // The name passes to another machine while both dialogs are still open.
    let _next = TestNode::with(setup(Some(invite(hub, "shop", &[]))));
    wait::until("the new machine", SOON, || {
        let found = last_copies();
        (found["node"] != no_loss["node"] && found["reachable"] == true).then_some(())
    });
    expect_changed(hub, "/mesh/endings", &confirming(&revocation, &stolen));
    expect_changed(hub, "/mesh/endings", &confirming(&removal, &no_loss));
    post(hub, "/mesh/endings", &confirming(&removal, &last_copies()));
}
