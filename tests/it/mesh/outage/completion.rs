//! The site fetches the layers that a pull left out, and calls an image complete only if a machine could run it.

use super::*;

#[test]
fn a_policy_fetches_the_child_that_its_platform_runs_and_warns_if_there_is_none() {
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    let (_, old) = index(hub, "library/old", "1", "old", &["amd64", "arm/v5", "arm/v6"]);
    index(hub, "library/none", "1", "none", &["amd64"]);
    for name in ["old", "none"] {
        run(hub, &format!("replication policy create {name} --repository {name} --platform linux/arm/v7 --to shop"));
    }
    run(hub, "replication policy status old --wait --timeout 2m");
    assert_eq!(old.iter().map(|child| stores(shop, &child.layers[0])).collect::<Vec<_>>(), [false, false, true]);
    let held = |name: &str| run(hub, &format!("why stored library/{name}:1 --at shop"))["sites"][0].clone();
    let is_listed = |name: &str| {
        run(hub, &format!("mesh image library/{name}:1"))["complete"].as_array().unwrap().contains(&json!("shop"))
    };
    let is_whole = |name: &str| run(shop, &format!("why pull library/{name}:1"))["is_whole"] == true;
    assert!(held("old")["held"] == "whole" && is_listed("old") && is_whole("old"));

    let warning = "the index has no image for linux/arm/v7";
    let row = wait::until("the warning", SOON, || {
        let row = run(hub, "replication policy status none")["policies"][0]["sites"][0].clone();
        (row["state"] == "no_platform").then_some(row)
    });
    assert_eq!((&row["held"], &row["last_error"]), (&json!(0), &json!(warning)));
    assert!(held("none")["held"] != "whole" && !is_listed("none") && !is_whole("none"));
    for (node, command) in [
        (hub, "replication policy run none --dry-run"),
        (hub, "why stored library/none:1"),
        (shop, "why pull library/none:1"),
    ] {
        let text = node.cli(&Vec::from_iter(command.split(' '))).everything();
        assert!(text.contains(warning), "{command}: {text}");
    }
}
