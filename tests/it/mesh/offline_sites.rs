//! Offline sites: every view lists the same ones, and no wait or metric counts them as healthy.

use std::collections::BTreeMap;

use serde_json::json;
use tests::mesh::cli;
use tests::mesh::offline_sites::{totals, until_agreed, waits};
use tests::mesh::sync::run;
use tests::process;

use super::*;

#[test]
fn a_machine_that_has_joined_and_never_started_blocks_no_rule() {
    let (hub, data) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    run(&hub, "project create shop");
    for (name, options) in [("store-1", &[][..]), ("depot", &["--authority"])] {
        let (token, data) = (invite(&hub, name, options), data.path().join(name).display().to_string());
        let arguments = ["mesh", "join", &token, "--data", &data].map(String::from);
        process::run(&tests::node::binary(), &arguments, &[], None).expect_success();
    }
    assert_eq!(run(&hub, "mesh status")["level_held_back_by"], json!([]));
    for rule in
        ["replication policy --tag v*", "gate --severity critical", "retention --newest 5", "immutable --tag v*"]
    {
        let (kind, flags) = rule.split_once(" --").unwrap();
        run(&hub, &format!("{kind} create first --project shop --{flags}"));
    }
}

/// Starts shops in two regions, for the projects `shop` and `tools`.
pub(super) fn start_shops(
    hub: &TestNode,
    (count, terms): (u32, &[&str]),
    folder: &std::path::Path,
    setup: fn() -> Setup,
) -> BTreeMap<String, TestNode> {
    let shop = |number: u32| {
        let (name, region) =
            (format!("shop-{number}"), if number <= count / 2 { "region=north" } else { "region=south" });
        let options = ["--label", "tier=store", "--label", region, "--project", "shop", "--project", "tools"];
        let (token, data) = (invite(hub, &name, &[&options, terms].concat()), folder.join(&name));
        // All shops have one address, and a site takes only a few newcomers from an address at a time.
        let join = ["mesh", "join", &token, "--data", &data.display().to_string()].map(String::from);
        wait::until("the join", SOON, || {
            (process::run(&tests::node::binary(), &join, &[], None).code() == Some(0)).then_some(())
        });
        let node = TestNode::with(Setup { data: Some(data), ..setup() });
        (name, node)
    };
    (1..=count).map(shop).collect()
}

#[test]
#[ignore = "42 real nodes: tests/long offline"]
fn forty_two_sites_agree_on_a_shop_that_is_known_only_by_reports() {
    let limit = Duration::from_secs(600);
    let hub = TestNode::with(setup(None));
    let first = run(&hub, "mesh status")["site"].as_str().unwrap().to_owned();
    run(&hub, &format!("mesh label {first} region=north"));
    for project in ["shop", "tools"] {
        push::project(&hub.admin(), project, true);
    }
    push::image(&hub.admin(), "shop/till", "v1", "first");
    let folder = tempfile::tempdir().unwrap();
    let mut shops = start_shops(&hub, (41, &[]), folder.path(), || setup(None));
    // By the metrics, because 41 commands would take longer than what is measured.
    let everywhere = |shops: &BTreeMap<String, TestNode>, offline: u64| {
        for (name, node) in shops.iter().chain([(&first, &hub)]) {
            let agrees = wait::within(limit, || (totals(node) == [42 - offline, offline]).then_some(()));
            assert!(agrees.is_some(), "{name} counts {:?}", totals(node));
        }
    };
    let took = wait::timed(|| everywhere(&shops, 0));
    println!("measured: all 42 sites see all online {took:.0?} after the last start");
    until_agreed(&hub, 42, &[], limit);

    let sites = run(&hub, "mesh sites");
    let reported: Vec<_> = sites.as_array().unwrap().iter().filter(|site| site["hearsay"].is_object()).collect();
    println!("measured: the first site knows {} sites only by reports", reported.len());
    let victim = reported[0]["site"].as_str().unwrap().to_owned();
    shops.remove(&victim).unwrap().kill9();
    let took = wait::timed(|| everywhere(&shops, 1));
    println!("measured: {victim} is offline at all sites {took:.0?} after it was killed");
    until_agreed(&hub, 42, &[&victim], limit);

    run(&hub, "replication policy create releases --project shop --to tier=store");
    waits(&hub, "releases --wait --min-sites 40", 0, "40 of 41 sites");
    let took =
        wait::timed(|| assert!(cli(&hub, "rollout shop/till:v1").stdout().contains("40 of 41 sites, 1 offline")));
    println!("measured: the rollout at 41 sites took {took:.1?}");
    wait::until("every version", limit, || {
        (run(&hub, "mesh sites --state online --version !*") == json!([])).then_some(())
    });
}
