//! Moving a tag and taking it back, at all sites and at some. What commands say is what pulls get.

use tests::mesh::outage::releases::{tag, versions};
use tests::mesh::prune::prune;
use tests::mesh::{APP, cli, retention};

use super::*;

fn refused(node: &TestNode, command: &str, words: &str) {
    let said = cli(node, command).expect_failure();
    assert!(said.contains(words), "{command}: {said}");
}

fn of_shop(answer: &Value) -> Value {
    answer["sites"].as_array().unwrap().iter().find(|it| it["site"] == "shop").unwrap().clone()
}

#[virtual_fleet::test]
fn every_answer_follows_moves_and_overlapping_overrides() {
    let sites = Sites::start();
    let (Sites { hub, shop }, all) = (&sites, versions(&sites.hub));
    run(hub, "mesh label shop region=north tier=store");
    // The command, the versions at the hub and at the shop, and a note.
    for (command, at_hub, at_shop, note) in [
        ("move --to v1 --at region=north", 0, 1, ""),
        ("move --to v2 --at tier=store", 0, 2, ""),
        ("move --to v0 --at shop", 0, 0, ""),
        ("move --to v3 --at region=north", 0, 0, "keeps shop at v0"),
        ("move --to v2", 2, 0, "for tier=store ends"),
        ("move --to v0", 0, 0, "keeps shop at v0"),
        ("rollback --at shop", 0, 3, "keeps shop at v3"),
        ("move --to v1", 1, 3, "keeps shop at v3"),
        ("move --to v3", 3, 3, "for region=north ends"),
        ("rollback", 1, 1, "is withdrawn"),
        ("move --to v3 --at shop,shpo", 1, 3, "had withdrawn the new version.\",\"shpo matches no site"),
        ("rollback --at shop,shpo", 1, 1, ""),
        ("rollback --to v2", 2, 2, ""),
    ] {
        let (before, planned) = (pull(hub, APP), tag(hub, &format!("{command} --dry-run")));
        let changes_shop = pull(shop, APP).unwrap() != all[at_shop].digest;
        assert!(!changes_shop || planned["from"] != planned["to"], "{command} says that the tag stays");
        assert_eq!(pull(hub, APP), before);
        let waited = cli(hub, &format!("tag {command} {APP}:latest --wait --timeout 60s -o json"));
        let change: Value = serde_json::from_str(&waited.stdout()).unwrap();
        assert_eq!(waited.code(), Some(if command == "move --to v3 --at region=north" { 7 } else { 0 }), "{command}");
        assert!(change == planned && change["notes"].to_string().contains(note), "{command}: {change}, {planned}");
        sites.sync();
        assert_eq!(
            [hub, shop].map(|it| pull(it, APP).unwrap()),
            [at_hub, at_shop].map(|at| all[at].digest.clone()),
            "{command}"
        );
        let (why, rollout) =
            (run(shop, &format!("why pull {APP}:latest")), run(hub, &format!("rollout {APP}:latest --wait")));
        let rolled_out = of_shop(&rollout).get("override_digest").unwrap_or(&rollout["digest"]).clone();
        for said in [&why["offline"]["digest"], &of_shop(&tag(hub, "sites"))["served"], &rolled_out] {
            assert_eq!(*said, all[at_shop].digest, "{command}");
        }
    }
    for (command, words) in [
        ("rollback", "no earlier version"),
        ("rollback --at shop", "has no override for shop"),
        ("move --to v1 --at shpo", "matches no site"),
        ("move --to v1 --at=", "selector"),
        ("move --to v9", "no such artifact"),
    ] {
        refused(hub, &format!("tag {command} {APP}:latest"), words);
    }
}

#[virtual_fleet::test]
fn the_sites_of_a_tag_agree_with_its_version_and_overrides_during_a_change() {
    let Sites { hub, .. } = &Sites::start();
    versions(hub);
    let route = "/api/v2.0/mesh/projects/library/repositories/app/tags/latest";
    let changes = [
        ("move", json!({ "to": "v1", "at": "shop" })),
        ("move", json!({ "to": "v2", "at": "shop" })),
        ("rollback", json!({ "at": "shop" })),
        ("move", json!({ "to": "v3" })),
        ("rollback", json!({})),
    ];
    let (writer, reader) = (hub.admin(), hub.admin());
    std::thread::scope(|scope| {
        let changing = scope.spawn(|| {
            for (verb, body) in changes.iter().cycle().take(20 * changes.len()) {
                writer.post_json(&format!("{route}/{verb}"), body).expect(200);
            }
        });
        while !changing.is_finished() {
            let found = reader.get(&format!("{route}/sites")).expect(200).json();
            let in_force = found["overrides"].get(0).unwrap_or(&found);
            assert_eq!(of_shop(&found)["expected"], in_force["digest"], "{found}");
        }
    });
}

#[virtual_fleet::test]
fn a_site_changes_over_once_it_has_the_version_and_keeps_the_one_before() {
    let mut sites = Sites::start();
    let (Sites { hub, shop }, all) = (&sites, versions(&sites.hub));
    sites.sync();
    // A pull would keep the image from retention.
    run(shop, &format!("prefetch {APP}:v0"));
    let policy = "replication policy create night --project library --tag none --to shop --prune-copies";
    run(hub, &format!("{policy} --window {}", closed_window(hub)));
    tag(hub, "move --to v1 --at shop");
    let row = wait::until("the reason", SOON, || {
        Some(of_shop(&tag(hub, "sites"))).filter(|it| it["reason"].to_string().contains("window"))
    });
    assert!(row["state"] == "changing" && row["served"] == all[0].digest, "{row}");
    let path = format!("/v2/{APP}/manifests/latest");
    let head = |agent| shop.web().try_send("HEAD", &path, &[("User-Agent", agent)], &[]).unwrap();
    assert_eq!(head("curl/8").header("Docker-Content-Digest"), all[0].digest);
    assert_eq!(head("containerd/2.1").status, 401, "it has to say by its token whether it is about to push");
    run(hub, "replication policy delete night --project library");
    run(hub, policy);
    until_stored(shop, &all[1]);

    // After a push, only the override keeps v0 and v1.
    image(hub, APP, "latest", &["v3"]);
    run(hub, "retention create last --project library --newest 1");

    sites.sync();
    retention::run(hub);
    assert_eq!(tags(hub, APP), ["latest", "v0", "v1", "v3"]);
    prune(shop);
    assert!(stores(shop, &all[0].layers[0]));
    sites.cut();
    sites.shop.kill9();
    sites.shop.restart();
    assert_eq!(pull(&sites.shop, APP).unwrap(), all[1].digest);
}

#[virtual_fleet::test]
fn a_site_that_missed_the_end_of_an_override_does_not_count() {
    let Sites { mut hub, mut shop } = Sites::start();
    versions(&hub);
    run(&hub, "replication policy create all --project library --to shop");
    tag(&hub, "move --to v1 --at shop --wait");
    run(&hub, "replication policy status all --project library --wait");
    shop.stop();
    assert_eq!(cli(&hub, &format!("tag rollback {APP}:latest --at shop --wait --timeout 1s")).code(), Some(7));
    hub.stop();
    hub.restart();
    assert_eq!(["v0", "latest"].map(|it| run(&hub, &format!("rollout {APP}:{it}"))["stored"].take()), [1, 0]);
}

#[virtual_fleet::test]
fn a_robot_needs_a_permission_for_canaries_and_never_undoes_a_hold() {
    let Sites { hub, shop } = &Sites::start();
    let all = versions(hub);
    run(hub, "mesh label shop tier=store");
    tag(hub, "move --to v1 --at tier=store --wait");
    let robot = run(
        hub,
        "robot create ci --project library --permission pull --permission push --permission repository:delete --permission artifact:delete",
    );
    let robot = hub.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    let route = "/api/v2.0/mesh/projects/library/repositories/app/tags/latest";
    let post = |verb: &str, body: Value| robot.post_json(&format!("{route}/{verb}"), &body);
    assert_eq!(post("move", json!({ "to": "v1" })).expect(200).json()["unreached"], json!([]));
    assert_eq!(post("rollback", json!({})).expect(200).json()["unreached"], json!([]));
    in_step(hub, shop);
    assert_eq!(pull(shop, APP).unwrap(), all[0].digest, "the canary of a withdrawn version ends");
    for at in ["tier=store", "tier=none"] {
        post("move", json!({ "to": "v2", "at": at, "dry_run": true })).expect(403);
        post("rollback", json!({ "at": at, "dry_run": true })).expect(403);
        robot.get(&format!("{route}/sites?site={at}")).expect(403);
    }

    let rights = "--permission pull --permission push --permission artifact:delete --permission release:create";
    let waves = run(hub, &format!("robot create waves --project library {rights}"));
    let waves = hub.web().signed_in(waves["name"].as_str().unwrap(), waves["secret"].as_str().unwrap());
    let post = |verb: &str, body: Value| waves.post_json(&format!("{route}/{verb}"), &body);
    let repository = "/api/v2.0/projects/library/repositories/app";
    post("move", json!({ "to": "v2", "at": "shop" })).expect(200);
    robot.send("DELETE", &format!("/v2/{APP}/manifests/{}", all[2].digest), &[], &[]).expect(412);
    robot.send("DELETE", repository, &[], &[]).expect(412);
    waves.send("DELETE", &format!("{repository}/artifacts/v2"), &[], &[]).expect(200);
    assert_eq!(tag(hub, "sites")["overrides"], json!([]), "the canary of a deleted version ends");

    tag(hub, "move --to v3 --at tier=store --hold");
    waves.send("DELETE", &format!("{repository}/artifacts/v3"), &[], &[]).expect(412);
    post("rollback", json!({ "at": "tier=store" })).expect(403);
    for (at, hold) in [("tier=store", false), ("shop", false), ("*", false), ("tier!=store", true)] {
        post("move", json!({ "to": "v1", "at": at, "hold": hold })).expect(403);
    }
    post("move", json!({ "to": "v1", "at": "tier!=store" })).expect(200);
}

#[virtual_fleet::test]
fn a_hold_beats_the_canary_that_a_robot_has_ordered_without_knowing_of_it() {
    let mut sites = Sites::start();
    let all = versions(&sites.hub);
    run(&sites.hub, "mesh label shop tier=store");
    let rights = "--permission pull --permission push --permission release:create";
    let robot = run(&sites.hub, &format!("robot create waves --project library {rights}"));
    sites.sync();
    sites.shop.stop();
    // The canary has the exact name and the higher priority.
    let robot = sites.hub.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    for version in ["v2", "v3"] {
        let route = "/api/v2.0/mesh/projects/library/repositories/app/tags/latest/move";
        robot.post_json(route, &json!({ "to": version, "at": "shop" })).expect(200);
    }
    sites.hub.stop();
    sites.shop.restart();
    tag(&sites.shop, "move --to v1 --at tier=store --hold");
    sites.hub.restart();
    sites.sync();
    wait::until("the held version", SOON, || (pull(&sites.shop, APP) == Ok(all[1].digest.clone())).then_some(()));
    assert_eq!(tag(&sites.hub, "sites")["overrides"].as_array().unwrap().len(), 2);
}

#[virtual_fleet::test]
fn a_site_with_a_withdrawn_version_counts_once_it_has_the_replacement() {
    let sites = Sites::start();
    let (Sites { hub, shop }, all) = (&sites, versions(&sites.hub));
    run(hub, &format!("replication policy create night --project library --tag none --window {}", closed_window(hub)));
    tag(hub, "move --to v1");
    tag(hub, "move --to v2");
    sites.sync();
    for version in ["v0", "v2"] {
        pull_as(&shop.web(), APP, version, "amd64").unwrap();
    }
    sites.until_complete();
    tag(hub, "rollback");
    sites.sync();
    assert_eq!(of_shop(&tag(hub, "sites"))["state"], "changing");
    assert_eq!(run(shop, &format!("why pull {APP}:latest"))["offline"]["digest"], all[0].digest);
    run(hub, "replication policy delete night --project library");
    until_stored(shop, &all[1]);
}

#[virtual_fleet::test]
fn a_metered_site_reports_without_being_asked() {
    let sites = Sites::with(&["--label", "metered=true"]);
    let hub = &sites.hub;
    let get = |path: &str| hub.admin().get(&format!("/api/v2.0/mesh/{path}")).expect(200).json();
    let until_listed = |state: &str| {
        let is_listed = || get("site-list?site=shop")["sites"][0]["replication"]["state"] == state;
        wait::until(state, SOON, || is_listed().then_some(()));
    };
    image(hub, APP, "v1", &["v1"]);
    run(hub, &format!("replication policy create night --project library --to shop --window {}", closed_window(hub)));
    until_listed("behind");
    for reason in [&get("missing?site=shop")["images"][0], &get("rollouts")["rollouts"][0]["sites"][0]] {
        assert!(reason["reason"].as_str().is_some_and(|it| it.contains("window")), "{reason}");
    }
    run(hub, "replication policy delete night --project library");
    run(hub, "replication policy create day --project library --to shop");
    until_listed("complete");
}

#[virtual_fleet::test]
fn blocks_gates_and_immutability_hold() {
    let node = &TestNode::with(setup(None));
    let all = versions(node);
    for command in ["move --to v1", "move --to v2", "move --to v1 --at * --hold --wait"] {
        tag(node, command);
    }
    refused(node, "immutable create all --project library", "differs by site");
    run(node, &format!("artifact block {} --reason crashes", all[1].digest));
    assert!(pull(node, APP).is_err_and(|why| why.contains("403")));
    assert_eq!(tag(node, "sites")["sites"][0]["state"], "failing");
    let listed =
        node.admin().get("/api/v2.0/mesh/projects/library/repositories/app/tags?with_status=true&sort=name").json();
    assert!(listed[0]["status"]["overrides"] == 1 && listed[2]["status"]["blocked"] == true, "{listed}");
    tag(node, "move --to v3 --at *");
    run(node, &format!("artifact block {} --reason leaks", all[2].digest));
    refused(node, &format!("tag rollback {APP}:latest --at *"), "own version is refused");
    run(node, &format!("artifact unblock {}", all[2].digest));
    tag(node, "rollback --at *");
    assert_eq!(tag(node, "rollback")["to"], all[0].digest, "the blocked version is skipped");
    for (rule, to, words) in [
        ("artifact list library/app", "v1", "crashes"),
        ("project edit library --set enable_content_trust_cosign=true", "v2", "sign"),
        ("immutable create all --project library", "v2", "immutable"),
    ] {
        run(node, rule);
        for at in ["", " --at *"] {
            refused(node, &format!("tag move {APP}:latest --to {to}{at}"), words);
        }
    }
}
