//! Windows, schedules, rates and budgets bind replication, and never a client's pull.

use std::time::{SystemTime, UNIX_EPOCH};

use super::*;

#[virtual_fleet::test]
fn a_budget_is_kept_over_a_crash_in_the_middle_of_a_blob() {
    const BUDGET: u64 = 8 << 20;
    let hub = TestNode::with(setup(None));
    let mut shop = join(&hub, "shop", &["--authority"]);
    let large = image(&hub.admin(), APP, "1", 12 * MIB);
    run(&hub, "replication policy create slow --to shop --rate 2MiB/s --monthly-bytes 8MiB");
    let fetched = |node: &TestNode| metric(node, "replication_fetched_bytes_total");
    let row = until_row(&hub, "slow", "shop", |row| row["month_bytes"].as_u64() > Some(3 << 20));
    if row["state"] == "copying" {
        assert!(row["eta_seconds"].as_u64().is_none_or(|eta| eta >= 2), "{row}");
    }
    // Slowed down, so that the count at the moment of the crash is known.
    run(&hub, "replication policy edit slow --rate 64KiB/s");
    let charged = until_row(&hub, "slow", "shop", |row| row["current"] == true)["month_bytes"].as_u64().unwrap();
    // Ranges are charged when they are requested, and a busy machine has many in flight.
    wait::until("the ranges in flight", SOON, || (fetched(&shop) + (64 << 10) >= charged).then_some(()));
    let before = fetched(&shop);
    shop.kill9();
    run(&hub, "replication policy edit slow --rate 0");
    shop.restart();
    let row = until_state(&hub, "slow", "shop", "budget_used");
    let all =
        wait::until("the last ranges", SOON, || Some(before + fetched(&shop)).filter(|all| *all > BUDGET / 100 * 95));
    println!("{all} bytes of {BUDGET} fetched, {before} of them before the crash");
    assert!(all <= BUDGET && row["month_bytes"].as_u64() <= Some(BUDGET), "{all}: {row}");
    assert!(row["until"].is_u64() && row["lagging"][0]["tag"] == "1" && !stores(&shop, &large), "{row}");
    let resumed =
        |node: &TestNode| transfers(node, &large.layers[0]).iter().filter_map(|it| it["resumed_at"].as_u64()).max();
    assert!(resumed(&shop) >= Some(2 << 20), "{:?}", resumed(&shop));

    wait::until("the problem", SOON, || {
        let problems = shop.admin().get("/api/v2.0/mesh/problems").expect(200).json();
        problems["problems"]
            .as_array()?
            .iter()
            .find(|it| it["kind"] == "replication" && it["subject"] == "slow")
            .map(drop)
    });
    assert!(shop.cli(&["status"]).everything().contains("lacks 1 image of the policy slow: budget used up"));
    let waited = hub.cli(&["replication", "policy", "status", "--wait", "--timeout", "0s"]);
    assert!(waited.code() == Some(7) && waited.stdout().contains("library/app:1"), "{waited:?}");

    run(&hub, "replication policy edit slow --monthly-bytes 20MiB");
    assert_eq!(settled(&hub, "slow")[0]["held"], 1);
    assert!(stores(&shop, &large) && resumed(&shop) >= Some(6 << 20));
}

#[virtual_fleet::test]
#[expect(clippy::disallowed_methods, reason = "a real node goes by the real time")]
fn windows_and_schedules_hold_bytes_back_but_not_a_pull() {
    let hub = TestNode::with(setup(None));
    let (shop, web) = (join(&hub, "shop", &[]), hub.admin());
    let hour = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() / 3600;
    let (closed, opens) = (format!("{}:00-{}:00", (hour + 3) % 24, (hour + 4) % 24), (hour + 3) * 3_600_000);
    let fetched = || metric(&shop, "replication_fetched_bytes_total");

    // At this rate the layer would take over ten minutes.
    let pulled = image(&web, APP, "pulled", 12 * MIB);
    run(&hub, "replication policy create slow --to shop --repository app --rate 16KiB/s");
    until_row(&hub, "slow", "shop", |row| row["month_bytes"].as_u64() > Some(60_000));
    let urgent = image(&web, APP, "urgent", 2 * MIB);
    run(&hub, "replication policy create urgent --to shop --tag urgent --priority 9");
    assert!(settled(&hub, "urgent")[0]["held"] == 1 && stores(&shop, &urgent) && !stores(&shop, &pulled));
    let layer = shop.web().get(&format!("/v2/{APP}/blobs/{}", digest_of(&pulled.layers[0]))).expect(200);
    assert!(layer.body == pulled.layers[0]);
    assert!(settled(&hub, "slow")[0]["month_bytes"].as_u64() < Some(4 << 20), "the pull was charged");

    // A window that closes in the middle of a blob.
    let (before, nightly) = (fetched(), image(&web, APP, "nightly", 12 * MIB));
    wait::until("its first bytes", SOON, || (fetched() > before + 60_000).then_some(()));
    run(&hub, &format!("replication policy edit slow --rate 0 --window {closed}"));
    let row = until_state(&hub, "slow", "shop", "waiting_for_window");
    assert!(row["until"] == opens && row["held"] == 2 && row["wanted"] == 3, "{row}");

    // A manual start covers the images pushed until then.
    let first = image(&web, "library/batch", "1", 200_000);
    let schedule = format!("0 {} * * *", (hour + 3) % 24);
    said(
        &hub,
        &["replication", "policy", "create", "batch", "--to", "shop", "--repository", "batch", "--schedule", &schedule],
    );
    assert_eq!(until_state(&hub, "batch", "shop", "waiting_for_schedule")["until"], opens);
    assert!(!stores(&shop, &first));
    run(&hub, "replication policy run batch --wait --timeout 2m");
    let second = image(&web, "library/batch", "2", 200_000);
    assert_eq!(until_state(&hub, "batch", "shop", "waiting_for_schedule")["held"], 1);
    assert!(stores(&shop, &first) && !stores(&shop, &second));
    said(&hub, &["replication", "policy", "edit", "batch", "--schedule", "* * * * * *"]);
    assert_eq!(settled(&hub, "batch")[0]["held"], 2);

    assert!(!stores(&shop, &nightly), "bytes moved outside the window");
    run(&hub, "replication policy edit slow --window Mon-Sun");
    assert!(settled(&hub, "slow")[0]["held"] == 3 && stores(&shop, &nightly));
}
