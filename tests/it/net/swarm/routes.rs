//! The routes of a blob beyond one uplink: through intermediate sites, and by referral from a busy source.

use std::thread;

use tests::net::{Network, Shape, Way};
use tests::wait;

use super::kit::*;
use crate::net::Site;

/// A circuit leads from one end of this chain to the other, but a site between keeps a copy.
#[test]
#[ignore = "waits for dials to fail: tests/long swarm"]
fn a_blob_passes_along_a_chain_of_four_sites() {
    let network = Network::new(61);
    let [first, second, third, fourth] = [(); 4].map(|()| network.host(line()));
    for (one, other) in [(&first, &third), (&first, &fourth), (&second, &fourth)] {
        network.keep_apart(one, other);
    }
    let depot = Site::first(second);
    let holder = authority(&depot, "holder", first, &[]);
    let port = authority(&depot, "port", third, &[]);
    let ship = Site::joined(&port, "ship", fourth, &[]);
    ship.sees(4);
    assert_eq!(run(&ship.node, "mesh ping holder")["path"], "relay");

    let layer = Layer::new("library/app");
    layer.publish(&holder, &[&ship]);
    let outcome = Pull::start(&ship, &layer).finish();
    let transfers = [&ship, &port].map(|site| layer.transfers(&port, site));
    assert_eq!(outcome, Ok(()), "{:#}\n{:#}", transfers[0], transfers[1]);
    assert_eq!(transfers[0][0]["origin"]["name"], "port");
    layer.await_at(&port);
}

/// Each shop takes the others for sites between itself and the holder, and two of them share an uplink as well.
#[test]
#[ignore = "waits for dials to fail: tests/long swarm"]
fn orders_that_would_form_a_loop_end_in_an_error() {
    let network = Network::new(62);
    let (mut holder, lan) = (Site::first(network.backbone_host()), network.lan(line()));
    let [one, two] = ["one", "two"].map(|name| authority(&holder, name, lan.host(), &["--label", "uplink=pier"]));
    let three = authority(&holder, "three", network.host(line()), &[]);
    let (shops, layer) = ([&one, &two, &three], Layer::new("library/app"));
    connect(&[&holder, &one, &two, &three]);
    layer.publish(&holder, &shops);

    holder.node.pause();
    let is_refused = |shop: &Site| {
        let mut why = String::new();
        let took = wait::timed(|| why = Pull::start(shop, &layer).finish().unwrap_err());
        println!("{} after {took:?}: {why}", shop.name);
        assert!(why.starts_with("503") && took < SOON, "{why}");
    };
    thread::scope(|scope| shops.iter().for_each(|shop| drop(scope.spawn(|| is_refused(shop)))));
    for shop in shops {
        // No order keeps a download alive.
        shop.node.await_kept();
        let transfers = layer.transfers(shop, shop);
        assert!(transfers.as_array().unwrap().len() <= 2 * shops.len(), "{}: {transfers:#}", shop.name);
        assert!(!shop.node.log().contains("sent invalid data"), "{}", shop.node.log());
    }
    holder.node.resume();
    connect(&[&holder, &one, &two, &three]);
    layer.pull_at_once(&shops);
}

#[test]
#[ignore = "needs a source that is busy for seconds: tests/long swarm"]
fn a_busy_source_refers_to_other_receivers_but_not_to_a_metered_one() {
    let network = Network::new(63);
    let origin = Site::first(network.host(Shape::line(3, 10)));
    let ship = Site::joined(&origin, "ship", network.host(line()), &[]);
    let [one, two, three] = ["one", "two", "three"].map(|name| Site::joined(&origin, name, network.host(line()), &[]));
    let (shops, layer) = ([&one, &two, &three], Layer::new("library/app"));
    connect(&[&origin, &ship, &one, &two, &three]);
    set_metered(&origin, &ship);
    layer.publish(&origin, &[&ship, &one, &two, &three]);

    // The metered site is ahead of the others, which would make it the best one to follow.
    let sent = |site: &Site| usize::try_from(site.host.link().counts(Way::Up).bytes).unwrap();
    let by_shops = || shops.into_iter().map(sent).sum::<usize>();
    let before = (sent(&ship), by_shops());
    let mut ahead = Pull::start(&ship, &layer);
    ahead.read_to(SIZE / 8).unwrap();
    layer.pull_at_once(&shops);
    ahead.finish().unwrap();
    let transfers = shops.map(|shop| layer.transfers(&origin, shop).to_string()).join("\n");
    let (by_ship, by_shops) = (sent(&ship) - before.0, by_shops() - before.1);
    assert!(by_ship < SIZE / 8 && by_shops > SIZE, "{by_ship} and {by_shops} bytes\n{transfers}");
}
