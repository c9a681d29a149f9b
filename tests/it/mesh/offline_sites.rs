//! Offline sites: every view lists the same ones, and no wait or metric counts them as healthy.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use tests::process;

use super::*;
pub(super) use crate::apply::cli;
pub(super) use crate::mesh::overview::get;
pub(super) use crate::mesh::sync::run;

type Names = BTreeSet<String>;

/// The values of a metric, by the label `site`; the empty name for one without labels.
fn gauge(metrics: &str, name: &str) -> BTreeMap<String, u64> {
    let series = |line: &str| {
        let (labels, value) = line.strip_prefix(&format!("portolan_mesh_{name}"))?.split_once(' ')?;
        let site = if labels.is_empty() { "" } else { labels.strip_prefix("{site=\"")?.strip_suffix("\"}")? };
        Some((site.to_owned(), value.parse().ok()?))
    };
    metrics.lines().filter_map(series).collect()
}

/// The sites that each view of an authority calls offline. A site whose state is unknown is one of `up = 0` alone.
fn views(node: &TestNode) -> BTreeMap<&'static str, Names> {
    let first_words = |text: String, mark: &str| -> Names {
        let lines = text.lines().filter(|line| line.contains(mark));
        lines.filter_map(|line| line.trim_start_matches("mesh").split_whitespace().next().map(str::to_owned)).collect()
    };
    let why = cli(node, "why pull shop/till:v1").everything();
    let named = why.lines().filter_map(|line| line.split_once("offline: ")).flat_map(|(_, names)| names.split(", "));
    let problems = get(node, "problems");
    let problems = problems["problems"].as_array().unwrap().iter().filter(|it| it["kind"] == "site_away");
    let metrics = node.admin().get("/metrics").expect(200).text();
    let sites_at =
        |name, at| gauge(&metrics, name).into_iter().filter(|(_, it)| *it == at).map(|(site, _)| site).collect();
    BTreeMap::from([
        ("status", first_words(cli(node, "status").stdout(), " is offline")),
        ("mesh sites", first_words(cli(node, "mesh sites").stdout(), " offline")),
        ("why pull", named.map(str::to_owned).collect()),
        ("home", problems.filter_map(|it| it["site"].as_str().map(str::to_owned)).collect()),
        ("offline = 1", sites_at("site_offline", 1)),
        ("up = 0", sites_at("site_up", 0)),
    ])
}

/// The numbers of sites that are online and offline.
fn totals(node: &TestNode) -> [u64; 2] {
    let metrics = node.web().get("/metrics").expect(200).text();
    ["sites_fresh", "sites_offline"].map(|name| gauge(&metrics, name)[""])
}

/// Waits until all views name exactly these sites, and the totals count the others.
#[track_caller]
fn until_agreed(node: &TestNode, all: u64, offline: &[&str], limit: Duration) {
    let (expected, mut last) = (offline.iter().map(ToString::to_string).collect::<Names>(), None);
    let agreed = wait::within(limit, || {
        let totals = totals(node);
        let (seen, _) = last.insert((views(node), totals));
        let lost = offline.len() as u64;
        (totals == [all - lost, lost] && seen.values().all(|names| *names == expected)).then_some(())
    });
    assert!(agreed.is_some(), "{offline:?} are offline, but: {last:#?}");
}

#[track_caller]
fn waits(node: &TestNode, arguments: &str, code: i32, end: &str) -> String {
    let waited = cli(node, &format!("replication policy status {arguments} --project shop"));
    assert!(waited.code() == Some(code) && waited.stdout().trim_end().ends_with(end), "{arguments}: {waited:?}");
    waited.stdout()
}

#[test]
fn an_offline_site_is_named_everywhere_and_passes_no_wait() {
    let mut hub = TestNode::with(setup(None));
    push::project(&hub.admin(), "shop", true);
    let store =
        |name, region| TestNode::with(setup(Some(invite(&hub, name, &["--label", "tier=store", "--label", region]))));
    let (mut near, mut far) = (store("store-1", "region=north"), store("store-2", "region=south"));
    run(&hub, "replication policy create releases --project shop --tag v* --to tier=store");
    run(&hub, "replication policy create misspelt --project shop --tag v* --to tier=stores");
    run(&hub, "replication policy create paused --project shop --tag v* --to tier=store --disabled");
    push::image(&hub.admin(), "shop/till", "v1", "first");
    waits(&hub, "releases --wait --timeout 2m", 0, "2 of 2 sites");
    until_agreed(&hub, 3, &[], SOON);
    assert!(cli(&hub, "replication policy list").stdout().contains("releases"));

    far.stop();
    until_agreed(&hub, 3, &["store-2"], SOON);
    push::image(&hub.admin(), "shop/till", "v2", "second");
    for (arguments, code, end) in [
        ("releases --wait --min-sites 50% --timeout 2m", 0, "1 of 2 sites"),
        ("releases --wait --min-sites 1 --timeout 2m", 0, "1 of 2 sites"),
        ("releases --wait --min-sites 51% --timeout 0s", 7, "of 2 sites"),
        ("releases --wait --timeout 0s", 7, "of 2 sites"),
        ("misspelt --wait --timeout 0s", 7, "selects no site\nshop/misspelt: up to date at 0 of 0 sites"),
        ("paused --wait --min-sites 1 --timeout 0s", 7, "0 of 2 sites"),
    ] {
        waits(&hub, arguments, code, end);
    }

    // The last known figures and the last contact survive a restart of the queried site.
    wait::until("the stored contact", SOON, || hub.log().contains("a site is offline").then_some(()));
    let contact = site(&hub, "store-2").unwrap()["last_contact"].as_u64().unwrap();
    hub.stop();
    hub.restart();
    until_agreed(&hub, 3, &["store-2"], SOON);
    let text = waits(&hub, "releases", 0, "of 2 sites");
    let row = text.lines().find(|line| line.contains("store-2")).unwrap();
    assert!(
        row.contains(" 1/2 ") && row.contains("offline, last report 20") && text.contains("shop/till:v2"),
        "{text}"
    );
    let matrix = get(&hub, "placement/matrix?site=store-2");
    let cells = matrix["images"].as_array().unwrap().iter();
    let cells: Value = cells.map(|it| json!([it["tags"][0], it["cells"][0]["last_known"]["held"]])).collect();
    assert_eq!(cells, json!([["v2", false], ["v1", true]]), "{matrix}");
    let metrics = hub.admin().get("/metrics").text();
    assert!(gauge(&metrics, "site_last_contact_timestamp_seconds")["store-2"].abs_diff(contact / 1000) <= 10);
    assert!(gauge(&metrics, "worst_lag_seconds")[""] > 0 && site(&hub, "store-2").unwrap()["lag"].as_u64() > Some(0));
    assert!(!hub.web().get("/metrics").text().contains("store-"));

    // A site that is cut off reports it, and names no site to an anonymous client.
    hub.stop();
    let cut_off = "cut off from all other sites since 20";
    wait::until("the outage", SOON, || cli(&near, "status").stdout().contains(cut_off).then_some(()));
    assert!(run(&near, "status")["cut_off_since"].is_u64() && !cli(&near, "status").stdout().contains(" ok\n"));
    for (tag, status) in [("v1", 200), ("v3", 404)] {
        let told = cli(&near, &format!("why pull shop/till:{tag}")).everything();
        assert!(told.contains(cut_off) && told.contains("store-2"), "{told}");
        let route = format!("/api/v2.0/mesh/projects/shop/why-pull?image=shop/till:{tag}");
        let told = near.web().get(&route).expect(status).text();
        assert!(told.contains(cut_off) && !told.contains("store-") && !told.contains("site-"), "{told}");
    }
    near.stop();
}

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
