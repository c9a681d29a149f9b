//! A pull from the only holder, while that restarts, is cut off, is revoked or has a damaged copy.

use std::time::Duration;

use tests::net::Network;
use tests::{push, wait};

use super::kit::*;
use crate::net::Site;

fn two_sites(network: &Network) -> (Site, Site) {
    let hub = Site::first(network.backbone_host());
    let shop = authority(&hub, "shop", network.host(line()), &[]);
    (hub, shop)
}

/// Interrupts one request at a third of the layer. It must end well, and continue where it was.
fn interrupted(hub: &mut Site, shop: &Site, layer: &Layer, interrupt: impl FnOnce(&mut Site)) {
    layer.publish(hub, &[shop]);
    let mut pull = Pull::start(shop, layer);
    pull.read_to(SIZE / 3).unwrap();
    shop.host.link().shape(trickle());
    let lasted = wait::timed(|| interrupt(hub));
    let before = verified(shop, layer);
    shop.host.link().shape(line());
    let took = wait::timed(|| assert_eq!(pull.finish(), Ok(()), "{:#}", layer.transfers(shop, shop)));
    println!("{}: interrupted for {lasted:?}, complete {took:?} later", layer.repository);
    // At most two thirds were missing, and a new start takes all. The limit is halfway between.
    let (all, limit) = (verified(shop, layer), SIZE * 5 / 6);
    assert!(all >= SIZE && all - before < limit, "{before} bytes, then {:#}", layer.transfers(shop, shop));
}

/// The bytes that a site has verified, repeats included. A link also counts retransmissions and cancelled ranges.
fn verified(shop: &Site, layer: &Layer) -> usize {
    let transfers = layer.transfers(shop, shop);
    let sources = transfers.as_array().unwrap().iter().flat_map(|it| it["tried"].as_array().unwrap());
    sources.map(|it| usize::try_from(it["bytes"].as_u64().unwrap()).unwrap()).sum()
}

/// Checks that a download keeps running for `seconds`.
fn keeps_waiting(shop: &Site, layer: &Layer, seconds: u64) {
    let ended = wait::within(Duration::from_secs(seconds), || {
        Some(layer.transfers(shop, shop)).filter(|transfers| transfers[0]["outcome"] != "running")
    });
    assert_eq!(ended, None);
}

#[test]
fn a_pull_survives_a_cut_and_a_restart_of_its_source() {
    let network = Network::new(54);
    let ((mut hub, shop), layer) = (two_sites(&network), Layer::new("library/app"));
    interrupted(&mut hub, &shop, &layer, |hub| {
        shop.host.link().cut();
        hub.node.kill9();
        hub.node.restart();
        // Longer than the silence timeout plus a dial.
        keeps_waiting(&shop, &layer, 10);
        shop.host.link().heal();
    });
}

#[test]
#[ignore = "takes over a minute: tests/long swarm"]
fn a_pull_survives_a_restart_alone_and_a_cut_of_a_minute() {
    let network = Network::new(55);
    let (mut hub, shop) = two_sites(&network);
    interrupted(&mut hub, &shop, &Layer::new("library/killed"), |hub| {
        hub.node.kill9();
        hub.node.restart();
    });
    interrupted(&mut hub, &shop, &Layer::new("library/stopped"), |hub| {
        hub.node.stop();
        hub.node.restart();
    });
    let layer = Layer::new("library/cut");
    interrupted(&mut hub, &shop, &layer, |_| {
        shop.host.link().cut();
        keeps_waiting(&shop, &layer, 60);
        shop.host.link().heal();
    });
}

#[test]
#[ignore = "the table has these faults with another holder: tests/long swarm"]
fn without_a_sound_holder_the_client_gets_an_error() {
    let network = Network::new(56);
    let (hub, shop) = two_sites(&network);
    let [damaged, revoked] = ["library/damaged", "library/revoked"].map(Layer::new);
    [&damaged, &revoked].iter().for_each(|layer| layer.publish(&shop, &[&hub]));

    flip(&damaged.file(&shop), SIZE / 2);
    Pull::start(&hub, &damaged).finish().unwrap_err();
    // The holder is notified, and stops offering its copy. It may be repaired, so the response is not a 404.
    let refusal = wait::until("an error with a status", SOON, || {
        Some(Pull::start(&hub, &damaged).finish().unwrap_err()).filter(|why| !why.starts_with("broke off"))
    });
    assert!(refusal.starts_with('5'), "{refusal}");
    push::blob(&shop.node.admin(), &damaged.repository, &damaged.bytes);
    damaged.pull(&hub);

    shop.host.link().shape(trickle());
    let pull = Pull::start(&hub, &revoked);
    run(&hub.node, "mesh revoke shop");
    pull.finish().unwrap_err();
    assert!(!revoked.is_at(&hub));
}
