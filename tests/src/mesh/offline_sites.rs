//! The views of offline sites, and fleets of many shops.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::mesh::cli;
use crate::mesh::overview::get;
use crate::node::TestNode;
use crate::wait;

type Names = BTreeSet<String>;

/// The values of a metric, by the label `site`; the empty name for one without labels.
pub fn gauge(metrics: &str, name: &str) -> BTreeMap<String, u64> {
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
pub fn totals(node: &TestNode) -> [u64; 2] {
    let metrics = node.web().get("/metrics").expect(200).text();
    ["sites_fresh", "sites_offline"].map(|name| gauge(&metrics, name)[""])
}

/// Waits until all views name exactly these sites, and the totals count the others.
#[track_caller]
pub fn until_agreed(node: &TestNode, all: u64, offline: &[&str], limit: Duration) {
    let (expected, mut last) = (offline.iter().map(ToString::to_string).collect::<Names>(), None);
    let agreed = wait::within(limit, || {
        let totals = totals(node);
        let (seen, _) = last.insert((views(node), totals));
        let lost = offline.len() as u64;
        (totals == [all - lost, lost] && seen.values().all(|names| *names == expected)).then_some(())
    });
    assert!(agreed.is_some(), "{offline:?} are offline, but: {last:#?}");
}

/// Checks the exit code and the last words of a policy's status in the project `shop`. Returns the output.
#[track_caller]
pub fn waits(node: &TestNode, arguments: &str, code: i32, end: &str) -> String {
    let waited = cli(node, &format!("replication policy status {arguments} --project shop"));
    assert!(waited.code() == Some(code) && waited.stdout().trim_end().ends_with(end), "{arguments}: {waited:?}");
    waited.stdout()
}
