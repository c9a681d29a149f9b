//! Parts of a blob: the repair of a damaged copy, and a range ahead of the download.

use tests::net::{Network, Way};
use tests::{push, wait};

use super::kit::*;
use crate::net::Site;

/// A layer that the shop has pulled, and in whose file a byte has flipped since.
fn damaged(hub: &Site, shop: &Site, repository: &str) -> Layer {
    let layer = Layer::new(repository);
    layer.publish(hub, &[shop]);
    layer.pull(shop);
    layer.await_at(shop);
    shop.node.await_kept();
    flip(&layer.file(shop), SIZE / 2);
    layer
}

#[track_caller]
fn scrub_finds_one(site: &Site) {
    let scrub = site.node.admin().send("POST", "/api/v2.0/mesh/node/scrub", &[], &[]).expect(200).json();
    assert_eq!(scrub["quarantined"], 1, "{scrub}");
}

#[track_caller]
fn damaged_blobs(site: &Site) -> serde_json::Value {
    site.node.admin().get("/api/v2.0/mesh/node/status").expect(200).json()["damaged_blobs"].clone()
}

/// The sound groups of a private blob in the quarantine are of no use to a public repository that names its digest.
fn quarantine_stays_private(hub: &Site, shop: &Site) {
    push::project(&shop.node.admin(), "private", false);
    run(&shop.node, "project edit library --sparse true");
    let secret = Layer::new("private/plans");
    secret.publish(shop, &[]);
    flip(&secret.file(shop), SIZE - 1);
    scrub_finds_one(shop);
    // No other site has it, so it stays damaged, also for the next scrub.
    let scrub = shop.node.admin().send("POST", "/api/v2.0/mesh/node/scrub", &[], &[]).expect(200).json();
    assert_eq!((&scrub["still_damaged"], damaged_blobs(shop)), (&1.into(), 1.into()), "{scrub}");
    let why = shop.node.cli(&["why", "pull", "private/plans:1"]).everything();
    assert!(why.contains("1 found damaged here"), "{why}");

    let bait = Layer::from(("library/bait", secret.bytes));
    push::manifest(&shop.node.admin(), &bait.repository, "1", &bait.manifest()).expect(201);
    bait.await_manifest(&[hub]);
    for web in [shop.node.web(), hub.node.web()] {
        assert_eq!(web.open(&bait.path()).0, 404);
        assert_eq!(web.send("GET", &bait.path(), &[("Range", "bytes=0-999")], b"").status, 404);
    }
}

#[test]
fn only_the_damaged_or_the_wanted_part_of_a_blob_is_fetched() {
    let network = Network::new(57);
    let hub = Site::first(network.backbone_host());
    let mut shop = authority(&hub, "shop", network.host(line()), &[]);
    let received = |shop: &Site| shop.host.link().counts(Way::Down).bytes;
    let is_repaired = |layer: &Layer, shop: &Site, before: u64| {
        layer.await_at(shop);
        let moved = received(shop) - before;
        assert!(moved < MIB as u64, "{}: {moved} bytes moved", layer.repository);
        wait::until("a status without damage", SOON, || (damaged_blobs(shop) == 0).then_some(()));
    };

    let (layer, before) = (damaged(&hub, &shop, "library/scrubbed"), received(&shop));
    scrub_finds_one(&shop);
    is_repaired(&layer, &shop, before);

    // A client that finds the digest wrong asks again.
    let (layer, before) = (damaged(&hub, &shop, "library/repeated"), received(&shop));
    wait::until("the right bytes", SOON, || {
        shop.node.web().try_send("GET", &layer.path(), &[], &[]).filter(|answer| answer.body == layer.bytes)
    });
    is_repaired(&layer, &shop, before);

    let layer = Layer::new("library/lazy");
    layer.publish(&hub, &[&shop]);
    layer.read_ahead(&shop, shop.host.link());

    let (layer, before) = (damaged(&hub, &shop, "library/restarted"), received(&shop));
    shop.host.link().cut();
    scrub_finds_one(&shop);
    shop.node.kill9();
    assert!(!layer.is_at(&shop));
    shop.node.restart();
    assert_eq!(damaged_blobs(&shop), 1);
    shop.host.link().heal();
    is_repaired(&layer, &shop, before);

    quarantine_stays_private(&hub, &shop);
}
