//! A site is its machine: overrides and history follow a rename, and end with a removal.

use serde_json::json;
use tests::mesh::outage::releases::{tag, versions};
use tests::mesh::outage::{Sites, pull};
use tests::mesh::prune::run;
use tests::mesh::{APP, cli};

use super::*;

const MINUTES: Duration = Duration::from_secs(300);

fn selectors(node: &TestNode) -> Vec<String> {
    let all = run(node, "override list --project library");
    let mut all = Vec::from_iter(all.as_array().unwrap().iter().map(|it| it["sites"].as_str().unwrap().to_owned()));
    all.sort();
    all
}

fn join(hub: &TestNode, name: &str) -> TestNode {
    let mut node = TestNode::with(setup(Some(invite(hub, name, &[]))));
    node.setup_mut().environment.clear();
    wait::until("the records", SOON, || (node.web().get("/readyz").status == 200).then_some(()));
    node
}

fn until_served(node: &TestNode, digest: &str) {
    wait::until("the version", SOON, || (pull(node, APP).as_deref() == Ok(digest)).then_some(()));
}

#[virtual_fleet::test]
fn a_hold_follows_its_machine_and_ends_with_it() {
    let sites = Sites::with(&[]);
    let Sites { hub, shop } = &sites;
    let all = versions(hub);
    let van = join(hub, "van");
    tag(hub, "move --to v1 --at shop --hold --wait");
    tag(hub, "move --to v2 --at van,shop --wait");
    tag(hub, "move --to v1 --at shop --hold --wait");
    let times = || [0, 1].map(|at| run(hub, "override list --project library")[at]["update_time"].clone());
    let written = times();
    run(hub, "mesh rename shop kiosk");
    assert_eq!(times(), written, "a later time would bring back a canary that a rollback has ended");
    // The text is all that a site of 0.6.0 reads.
    assert_eq!(selectors(hub), ["kiosk", "van,kiosk"]);
    let newcomer = join(hub, "shop");
    sites.sync();
    assert_eq!(pull(shop, APP).unwrap(), all[1].digest);
    until_served(&newcomer, &all[0].digest);

    assert!(cli(hub, "mesh rename kiosk van").expect_failure().contains("van"));
    assert_eq!(selectors(hub), ["kiosk", "van,kiosk"]);
    let warned = run(hub, "mesh remove kiosk --dry-run")["dependents"].to_string();
    assert!(warned.contains("the hold of library/app:latest ends for kiosk"), "{warned}");
    run(hub, "mesh remove kiosk --force");
    assert_eq!(selectors(hub), ["van"]);
    until_served(&join(hub, "kiosk"), &all[0].digest);

    // No request of an administrator at the hub ends this one.
    run(&van, "mesh leave --force");
    wait::until("the end of the canary", MINUTES, || selectors(hub).is_empty().then_some(()));
}

#[virtual_fleet::test]
fn a_hold_that_another_authority_made_during_a_rename_follows_without_a_conflict() {
    let Sites { mut hub, shop: mut standby } = Sites::start();
    let all = versions(&hub);
    let mut van = join(&hub, "van");
    until_served(&van, &all[0].digest);
    tests::mesh::prune::in_step(&hub, &standby);
    standby.stop();
    run(&hub, "mesh rename van lorry");
    hub.stop();
    van.stop();
    standby.restart();
    let hold = format!("--repository app --tag latest --digest {} --at van --hold=true", all[1].digest);
    run(&standby, &format!("override create late --project library {hold}"));
    hub.restart();
    van.restart();
    until_served(&van, &all[1].digest);
    for node in [&hub, &standby] {
        wait::until("the new name", MINUTES, || (selectors(node) == ["lorry"]).then_some(()));
    }
    virtual_fleet::advance(Duration::from_secs(40));
    assert_eq!(run(&hub, "conflicts list"), json!([]));
}

#[virtual_fleet::test]
fn a_name_that_had_no_machine_waits_for_one_and_a_pattern_still_stops_a_rename() {
    let Sites { hub, .. } = &Sites::with(&[]);
    let all = versions(hub);
    tag(hub, "move --to v2 --at sh*");
    assert!(cli(hub, "mesh rename shop kiosk").expect_failure().contains("tag override"));
    tag(hub, "rollback --at sh*");
    for name in ["van", "ship"] {
        let hold = format!("--repository app --tag latest --digest {} --at {name} --hold=true", all[1].digest);
        run(hub, &format!("override create {name} --project library {hold}"));
        until_served(&join(hub, name), &all[1].digest);
    }
    // Like an override of 0.6.0, these have only a name.
    run(hub, "mesh revoke ship");
    run(hub, "mesh rename van lorry");
    assert_eq!(selectors(hub), ["lorry"]);
}

#[virtual_fleet::test]
fn history_and_times_stay_with_the_machine() {
    let Sites { mut hub, mut shop } = Sites::with(&[]);
    let _van = join(&hub, "van");
    let outages = |hub: &TestNode, name: &str| {
        let history = hub.admin().get(&format!("/api/v2.0/mesh/problem-history?site={name}")).expect(200).json();
        history["problems"].as_array().unwrap().iter().filter(|it| it["problem"]["kind"] == "site_away").count()
    };
    shop.stop();
    virtual_fleet::advance(Duration::from_secs(60));
    shop.restart();
    wait::until("the ended outage", MINUTES, || (outages(&hub, "shop") == 1).then_some(()));
    run(&hub, "mesh rename shop kiosk");
    assert_eq!(outages(&hub, "kiosk"), 1);

    let before = site(&hub, "kiosk").unwrap()["last_contact"].as_u64().unwrap();
    let theft = before - 30_000;
    let revocation = json!({ "site": "kiosk", "how": "compromised", "since": theft });
    hub.admin().post_json("/api/v2.0/mesh/endings", &revocation).expect(200);
    run(&hub, "mesh remove van --force");
    virtual_fleet::advance(Duration::from_secs(30));
    hub.stop();
    hub.restart();
    for (name, revoked, since) in [("kiosk", true, json!(theft)), ("van", false, Value::Null)] {
        let shown = site(&hub, name).unwrap();
        assert_eq!((&shown["state"], &shown["standing"]), (&json!("removed"), &json!("ended")));
        assert_eq!((&shown["removal"]["revoked"], &shown["removal"]["compromised_since"]), (&json!(revoked), &since));
        for time in [&shown["removal"]["at"], &shown["last_contact"]] {
            assert!((before..before + 20_000).contains(&time.as_u64().unwrap()), "{shown}");
        }
    }
    for name in ["shop", "kiosk"] {
        let _next = join(&hub, name);
        assert_eq!(outages(&hub, name), 0, "{name}");
    }
}
