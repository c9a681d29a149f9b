//! Every view gives the same verdict on a site, and the lists get it without asking any.

use serde_json::json;
use tests::mesh::cli;
use virtual_fleet::{Line, Machine, advance};

use super::*;

const PROD: &str = "projects/library/repositories/app/tags/prod/sites";

fn get(node: &TestNode, route: &str) -> Value {
    node.admin().get(&format!("/api/v2.0/mesh/{route}")).expect(200).json()
}

fn row(list: &Value, site: &str) -> Value {
    list["sites"].as_array().unwrap().iter().find(|it| it["site"] == site).cloned().unwrap_or_default()
}

fn unserved(node: &TestNode) -> Vec<String> {
    let problems = get(node, "problems")["problems"].as_array().unwrap().clone();
    let own = problems.iter().filter(|it| it["kind"] == "unserved_tags");
    own.map(|it| it["summary"].as_str().unwrap().to_owned()).collect()
}

/// Waits until so many shops have reported that `prod` is a version, and that they are complete.
fn until_reported(hub: &TestNode, version: &PushedImage, shops: usize) {
    wait::until("the reports", SOON, || {
        let tag = get(hub, PROD);
        let serving =
            tag["sites"].as_array()?.iter().filter(|it| it["as_of"].is_u64() && it["served"] == version.digest);
        (serving.count() == shops && get(hub, "site-list")["replication"]["complete"] == shops).then_some(())
    });
}

/// The sites hq, near and far, where `prod` has moved from v1 to v2.
fn released(more: &[&str]) -> ([TestNode; 3], [PushedImage; 2]) {
    let hub = TestNode::with(setup(None));
    run(&hub, "mesh rename hq");
    let [near, far] = ["near", "far"].map(|name| join(&hub, name, &[&["--label", "tier=store"], more].concat()));
    knows_three(&hub);
    run(&hub, "replication policy create releases --project library --to tier=store");
    let versions = ["v1", "v2"].map(|tag| {
        let version = image(&hub.admin(), APP, tag, MIB / 4);
        let command = if tag == "v1" { format!("add {APP}:v1 prod") } else { format!("move {APP}:prod --to {tag}") };
        run(&hub, &format!("tag {command}"));
        until_reported(&hub, &version, 2);
        version
    });
    ([hub, near, far], versions)
}

/// The number of sites that each view counts for the image of `prod`.
fn counts(hub: &TestNode, version: &PushedImage) -> Value {
    let rollout = |image: &str| get(hub, &format!("projects/library/rollout?image={APP}{image}"))["stored"].take();
    let tags = get(hub, "projects/library/repositories/app/tags?with_status=true");
    let prod = tags.as_array().unwrap().iter().find(|it| it["name"] == "prod").unwrap();
    json!([
        get(hub, "rollouts")["rollouts"][0]["stored"],
        rollout(":prod"),
        rollout(&format!("@{}&release=true", version.digest)),
        prod["status"]["reach"]["stored"],
        get(hub, "replication-status")["policies"][0]["summary"]["complete"],
        get(hub, "site-list")["replication"]["complete"],
    ])
}

#[virtual_fleet::test]
fn a_shop_that_missed_a_rollback_is_behind_in_every_view() {
    let ([mut hub, _near, mut far], [good, bad]) = released(&[]);
    far.stop();
    wait::until("the absence", SOON, || (row(&get(&hub, "site-list"), "far")["state"] == "offline").then_some(()));
    assert_eq!(counts(&hub, &bad), json!([2, 2, 2, 2, 2, 2]), "an offline site counts by its report");
    run(&hub, &format!("tag rollback {APP}:prod"));
    for has_restarted in [false, true] {
        until_reported(&hub, &good, 1);
        assert_eq!(counts(&hub, &good), json!([1, 1, 1, 1, 1, 1]), "after a restart: {has_restarted}");
        let by_version = run(&hub, &format!("rollout {APP}:v1"));
        assert_eq!(
            json!([by_version["stored"], by_version["withdrawn"], by_version["tags"]]),
            json!([1, 1, ["prod", "v1"]])
        );
        let tag = row(&get(&hub, PROD), "far");
        assert_eq!(json!([tag["withdrawn"], tag["last_served"], tag["served"]]), json!([true, bad.digest, null]));
        let listed = &row(&get(&hub, "site-list"), "far")["replication"];
        assert_eq!(json!([listed["state"], listed["withdrawn"]]), json!(["behind", true]));
        assert_eq!(unserved(&hub), ["far serves a withdrawn version of 1 tag."]);
        hub.stop();
        hub.restart();
    }
    far.restart();
    until_reported(&hub, &good, 2);
    assert_eq!((counts(&hub, &good), unserved(&hub)), (json!([2, 2, 2, 2, 2, 2]), Vec::new()));
}

#[virtual_fleet::test]
fn an_offline_shop_lacks_only_what_came_after_its_report() {
    let ([hub, _near, mut far], [first, second]) = released(&[]);
    far.stop();
    run(&hub, &format!("tag move {APP}:prod --to v1"));
    until_reported(&hub, &first, 1);
    assert_eq!(counts(&hub, &first), json!([1, 1, 1, 1, 1, 1]), "it has not learned the tag");
    assert_eq!(unserved(&hub), [""; 0]);
    image(&hub.admin(), APP, "v3", MIB / 4);
    wait::until("the absence", SOON, || (row(&get(&hub, "site-list"), "far")["state"] == "offline").then_some(()));
    let missing = get(&hub, "missing?site=far");
    assert_eq!(Vec::from_iter(missing["images"].as_array().unwrap().iter().map(|it| &it["tag"])), ["v3"]);
    let holders = run(&hub, &format!("mesh image {APP}@{}", second.digest));
    assert_eq!(
        json!([holders["stored"], holders["silent"], row(&holders, "far")["last_known"]["held"]]),
        json!([3, ["far"], true])
    );
}

#[virtual_fleet::test]
fn a_policy_fails_at_a_site_without_its_project_and_skips_one_that_it_excludes() {
    let hub = TestNode::with(setup(None));
    let _shop = join(&hub, "shop", &["--project", "library", "--label", "region=eu"]);
    let mut abroad = join(&hub, "abroad", &["--label", "region=us"]);
    knows_three(&hub);
    run(&hub, "project create hr");
    image(&hub.admin(), "hr/payroll", "v1", MIB / 4);
    run(&hub, "replication policy create staff --project hr --to shop");
    assert_eq!(get(&hub, "rollouts")["rollouts"][0]["failing"], 1);
    assert_eq!(get(&hub, "replication-status")["policies"][0]["summary"]["failing"], 1);
    assert_eq!(get(&hub, "site-list?replication=failing")["sites"][0]["site"], "shop");
    assert_eq!(unserved(&hub), ["shop does not carry a project that a policy sends there."]);
    run(&hub, "replication policy delete staff --project hr --yes");
    assert_eq!(unserved(&hub), [""; 0]);

    abroad.stop();
    run(&hub, "replication policy create eu-only --project library --allowed-region eu --mode on-pull");
    run(&hub, "replication policy create all --project library");
    let status = run(&hub, "replication policy status --project library --wait --timeout 2m");
    assert!(status["policies"].as_array().unwrap().iter().all(|it| row(it, "abroad").is_null()), "{status}");
}

#[virtual_fleet::test]
fn a_blocked_version_is_a_problem_only_under_a_tag_that_sites_are_meant_to_serve() {
    let ([hub, _near, _far], [old, current]) = released(&[]);
    run(&hub, &format!("artifact block {} --reason test", old.digest));
    advance(Duration::from_secs(70));
    assert_eq!(unserved(&hub), [""; 0]);
    run(&hub, &format!("artifact block {} --reason test", current.digest));
    wait::until("the problems", SOON, || (unserved(&hub).len() >= 2).then_some(()));
    assert_eq!(get(&hub, "site-list")["replication"]["failing"], 3, "hq can't serve the tag either");
    assert_eq!(cli(&hub, "replication policy status --wait --timeout 0s").code(), Some(7));
}

#[virtual_fleet::test]
fn home_and_the_grid_send_nothing_to_a_site() {
    let ([hub, mut near, _far], _) = released(&["--label", "metered=true"]);
    // A site without a report, or with an old one, is the one that a view is tempted to ask.
    let mut newcomer = join(&hub, "new", &["--label", "tier=store"]);
    newcomer.pause();
    near.pause();
    image(&hub.admin(), APP, "v3", MIB / 4);
    let routes =
        ["problems", "site-list", "rollouts?limit=20", "critical-images-in-use", "node/series?range=hour&fleet=true"];
    let before = metric(&hub, "site_state_requests_total");
    routes.iter().for_each(|route| drop(get(&hub, route)));
    assert_eq!(metric(&hub, "site_state_requests_total"), before);
    newcomer.resume();
    near.resume();
    get(&hub, &format!("{PROD}?metered=true"));
    assert!(metric(&hub, "site_state_requests_total") >= before + 2, "the counter counts");
}

#[virtual_fleet::test]
#[ignore = "a measurement: it takes an hour of virtual time"]
fn a_metered_shop_rests_within_its_monthly_bytes() {
    let office = Machine::new(Line::default());
    let hub = TestNode::with(office.setup(None));
    let store = Machine::new(Line { only_dials_out: true, ..Line::default() });
    let shop = TestNode::with(store.setup(Some(invite(&hub, "shop", &["--label", "metered=true"]))));
    image(&hub.admin(), APP, "v1", MIB / 4);
    run(&hub, "replication policy create all --to shop");
    run(&hub, &format!("tag move {APP}:v1 --to v1 --at shop --hold --wait"));
    advance(Duration::from_secs(300));
    let counters = || [metric(&shop, "uplink_bytes_total"), metric(&hub, "site_state_requests_total")];
    let [bytes, requests] = counters();
    advance(Duration::from_secs(3600));
    let [later_bytes, later_requests] = counters();
    let month = (later_bytes - bytes) * 24 * 30;
    println!("an idle month takes {month} bytes");
    assert!(month > 0 && month <= 23_000_000 && later_requests == requests, "{month} bytes");
}
