//! Acknowledged problems, closed sites, and the events of problems.

use serde_json::json;
use tests::mesh::accounts::{PILOT, appoint, enrol};
use tests::mesh::cli;
use tests::mesh::overview::get;
use tests::mesh::problems::join;
use tests::mesh::sync::run;
use tests::webhooks::Receiver;

use super::*;

#[track_caller]
fn until_problem(node: &TestNode, id: &str, is_acknowledged: bool) -> Value {
    wait::until(&format!("{id}, acknowledged: {is_acknowledged}"), SOON, || {
        let is_it = |it: &&Value| it["id"] == id && it["acknowledged"].is_object() == is_acknowledged;
        run(node, "problem list")["problems"].as_array()?.iter().find(is_it).cloned()
    })
}

#[virtual_fleet::test]
fn acknowledgements_and_closures_are_shared_durable_and_audited() {
    let mut hub = TestNode::with(setup(None));
    let depot = join(&hub, "depot", &["--authority"]);
    let (mut shop, mut kiosk) = (join(&hub, "shop", &[]), join(&hub, "kiosk", &["--label", "season=summer"]));
    push::image(&hub.admin(), "library/app", "v1", "first");
    wait::until("a pull", SOON, || (shop.web().get("/v2/library/app/manifests/v1").status == 200).then_some(()));
    assert_eq!(run(&hub, "problem close-site season=summer --until 90d --note winter")["changed"], json!(["kiosk"]));
    wait::until("sent bytes", SOON, || {
        get(&hub, "node/series")["totals"]["peer_sent_bytes"].as_u64().filter(|n| *n > 0)
    });

    // A closure hides no fault of a site that runs.
    wait::until("the closure", SOON, || run(&kiosk, "problem list")["closed_sites"].get(0).cloned());
    cli(&kiosk, &format!("backup {}/absent/file", kiosk.data().display())).expect_failure();
    until_problem(&kiosk, "backup@kiosk", false);

    // The hub hears of this one, and the shop's report brings its cause.
    cli(&shop, &format!("backup {}/absent/file", shop.data().display())).expect_failure();
    let reported = wait::until("the shop's report", SOON, || {
        let is_it = |it: &&Value| it["summary"] == "shop reports a problem: Failed back-up." && it["cause"].is_string();
        run(&hub, "problem list")["problems"].as_array()?.iter().find(is_it).cloned()
    });
    assert_eq!(reported["command"], "portolan problem show backup --site shop");
    assert_eq!(run(&hub, "problem show backup --site shop")[0]["id"], "backup@shop");
    run(&hub, "problem acknowledge backup@shop");
    until_problem(&shop, "backup@shop", true);
    run(&hub, "problem unacknowledge backup");
    until_problem(&shop, "backup@shop", false);
    for (command, cause) in [
        ("acknowledge site_away@shop", "problem site_away@shop not found"),
        ("acknowledge backup@nowhere", "not found"),
        ("unacknowledge backup", "not found"),
        ("close-site shop season=sumer --until 1d", "site season=sumer not found"),
        ("close-site shop --until 2020-01-01", "in the future"),
        ("close-site shop --until 400d", "at most a year"),
        ("close-site shop --until monday", "neither a duration nor a time"),
    ] {
        let said = cli(&hub, &format!("problem {command}")).expect_failure();
        assert!(said.contains(cause), "{command}: {said}");
    }

    shop.stop();
    kiosk.stop();
    until_problem(&hub, "site_away@shop", false);
    run(&hub, "problem acknowledge site_away@shop --note router");
    hub.stop();
    hub.restart();
    for node in [&hub, &depot] {
        assert_eq!(until_problem(node, "site_away@shop", true)["acknowledged"]["note"], "router");
        assert_eq!(until_problem(node, "site_away@kiosk", true)["acknowledged"]["site_closed"], true);
    }
    wait::until("the group", SOON, || {
        let group = get(&hub, "problems")["groups"].as_array()?.last()?.clone();
        (group["sites"] == json!(["kiosk", "shop"]) && group["acknowledged"] == 2).then_some(())
    });
    let status = cli(&hub, "status").stdout();
    assert!(status.contains("kiosk is offline") && status.contains("2 acknowledged"), "{status}");
    let log = || cli(&hub, "audit export").stdout();
    assert!(log().contains("winter") && log().contains("router"), "{}", log());

    // The next outage is a new one.
    shop.restart();
    wait::until("the end of the acknowledgement", SOON, || (log().matches("router").count() == 2).then_some(()));
    shop.stop();
    until_problem(&hub, "site_away@shop", false);
    run(&depot, "problem reopen-site kiosk");
    until_problem(&hub, "site_away@kiosk", false);
}

#[virtual_fleet::test]
fn an_outage_is_one_event_however_many_sites_send() {
    let mut hub = TestNode::with(setup(None));
    let _depot = join(&hub, "depot", &["--authority"]);
    let (mut shop, mut kiosk) = (join(&hub, "shop", &[]), join(&hub, "kiosk", &[]));
    let receiver = Receiver::for_node(&hub);
    run(&hub, "project create ops");
    run(&hub, "problem acknowledge root_key");
    run(&hub, "problem close-site kiosk --until 1d");
    let create = "webhook create pager --project ops --event problem-opened,problem-resolved --sent-by *";
    run(&hub, &format!("{create} --url {}", receiver.url));
    kiosk.stop();
    shop.stop();
    receiver.until(200, 1);
    // A closure that runs out opens the problem.
    run(&hub, "problem close-site kiosk --until 10s");
    receiver.until(200, 2);
    hub.stop();
    hub.restart();
    shop.restart();
    let events =
        receiver.until(200, 3).into_iter().map(|it| json!([it.body["type"], it.body["event_data"]["problem"]["id"]]));
    let expected = [
        ["PROBLEM_OPENED", "site_away@shop"],
        ["PROBLEM_OPENED", "site_away@kiosk"],
        ["PROBLEM_RESOLVED", "site_away@shop"],
    ];
    assert_eq!(events.collect::<Value>(), json!(expected));

    wait::until("the end of the outage in the history", SOON, || {
        get(&hub, "problem-history?site=shop")["sites"][0]["gaps"][0]["until"].as_u64()
    });

    // The project's administrator can neither read these events nor subscribe to them.
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "ops", "ann", 1);
    let (ann, hooks) = (hub.web().signed_in("ann", PILOT), "/api/v2.0/projects/ops/webhook/policies");
    let hook = format!("{hooks}/{}", ann.get(hooks).expect(200).json()[0]["id"]);
    assert!(hub.admin().get(&format!("{hook}/executions")).text().contains("site_away@shop"));
    for route in [&*format!("{hook}/executions"), "/api/v2.0/auditlog-exts"] {
        assert!(!ann.get(route).expect(200).text().contains("site_away"), "{route}");
    }
    ann.post_json(hooks, &json!({ "name": "mine", "url": receiver.url, "event_types": ["PROBLEM_OPENED"] }))
        .expect(403);
    ann.send("PUT", &hook, &[("Content-Type", "application/json")], br#"{"event_types": ["push"]}"#).expect(403);
    for path in [&*hook, "/api/v2.0/projects/ops"] {
        ann.send("DELETE", path, &[], &[]).expect(403);
    }
}

#[virtual_fleet::test]
fn the_removal_of_an_authority_names_the_webhooks_that_it_sends() {
    let hub = TestNode::with(setup(None));
    let depot = join(&hub, "depot", &["--authority"]);
    let receiver = Receiver::for_node(&hub);
    let create = |node: &TestNode, words: &str| {
        run(node, &format!("webhook create {words} --project library --event problem-opened --url {}", receiver.url));
        tests::mesh::prune::in_step(&hub, &depot);
    };
    create(&hub, "stays");
    create(&depot, "silenced");
    create(&depot, "pager --sent-by *");
    let report = hub.admin().post_json("/api/v2.0/mesh/last-copies", &json!({ "site": "depot" })).expect(200).text();
    let named = ["silenced", "pager", "stays"].map(|name| report.contains(&format!("the webhook {name} of library")));
    assert_eq!(named, [true, true, false], "{report}");
}
