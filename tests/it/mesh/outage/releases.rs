//! Moving a tag and taking it back, at all sites and at some. What commands say is what pulls get.

use tests::mesh::outage::releases::{tag, versions};
use tests::mesh::{APP, cli};

use super::*;
use crate::mesh::offline_sites::start_shops;

#[test]
fn a_script_must_say_which_rollback_it_means_during_a_canary() {
    let Sites { hub, .. } = &Sites::start();
    let all = versions(hub);
    tag(hub, "move --to v1");
    tag(hub, "move --to v2 --at shop --wait");
    for flags in ["", " --yes", " --wait"] {
        let refusal = cli(hub, &format!("tag rollback {APP}:latest{flags}")).expect_failure();
        assert!(refusal.contains("--at 'shop'") && refusal.contains(&format!("--to {}", all[0].digest)), "{refusal}");
    }
    assert_eq!(pull(hub, APP).unwrap(), all[1].digest);
    assert_eq!(tag(hub, "rollback --to v0")["to"], all[0].digest);
    tag(hub, "rollback --at shop");
}

#[test]
#[ignore = "100 real nodes: tests/long rollback"]
fn a_rollback_is_served_at_many_sites_within_five_seconds() {
    let count = std::env::var("PORTOLAN_SITES").map_or(100, |text| text.parse().unwrap());
    let (hub, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    for project in ["shop", "tools"] {
        push::project(&hub.admin(), project, true);
    }
    let [good, ..] =
        [("latest", "v1"), ("v1", "v1"), ("v2", "v2")].map(|(tag, seed)| image(&hub, "shop/till", tag, &[seed]));
    // Metered shops are leaves with one link each. A hundred sites with a full overlay would overload a small machine.
    let shops = start_shops(&hub, (count, &["--label", "metered=true"]), folder.path(), || setup(None));
    run(&hub, "replication policy create releases --project shop --to tier=store");
    run(&hub, "replication policy status releases --project shop --wait");
    let times = ["", " --at tier=store"].map(|at| {
        run(&hub, &format!("tag move shop/till:latest --to v2{at} --wait"));
        assert!(shops.values().all(|shop| pull(shop, "shop/till").unwrap() != good.digest));
        let took = wait::timed(|| {
            run(&hub, &format!("tag rollback shop/till:latest{at}"));
            for (name, shop) in &shops {
                let served = || shop.web().get("/v2/shop/till/manifests/latest").body == good.manifest;
                wait::until(name, SOON, || served().then_some(()));
            }
        });
        println!("measured: `tag rollback{at}` is served at {count} sites after {took:.2?}");
        assert!(shops.values().all(|shop| pull(shop, "shop/till").unwrap() == good.digest));
        took
    });
    assert!(times.iter().all(|took| *took < Duration::from_secs(5)));
}
