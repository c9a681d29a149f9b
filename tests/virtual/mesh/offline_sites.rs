//! Offline sites: every view lists the same ones, and no wait or metric counts them as healthy.

use serde_json::json;
use tests::mesh::cli;
use tests::mesh::offline_sites::{gauge, until_agreed, waits};
use tests::mesh::overview::get;
use tests::mesh::sync::run;

use super::*;

#[virtual_fleet::test]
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
