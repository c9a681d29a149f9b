//! NAT traversal on real nodes: a pull through a relay, the test of reachability, and port mapping.

use std::net::Ipv4Addr;

use serde_json::Value;
use tests::mesh::accounts::until_let_in;
use tests::mesh::prune::{pull, push_layers};
use tests::mesh::{SOON, has_project, invite, said};
use tests::net::{Gateway, Network, Shape, Way};
use tests::node::{ADMIN, PASSWORD};
use tests::{push, traces, wait};

use super::{PORT, Site};

/// The address that a gateway claims. libp2p refuses those for tests and documentation; this block is retired (RFC 7526),
/// and the network has no route to it.
const PUBLIC: Ipv4Addr = Ipv4Addr::new(192, 88, 99, 7);

/// Waits until a check of `doctor` has this state, and a cause that contains the text.
#[track_caller]
fn doctor_says(at: &Site, name: &str, state: &str, text: &str) {
    let mut last = None;
    let found = wait::within(SOON, || {
        let answer: Value = serde_json::from_str(&at.node.cli(&["doctor", "--output", "json"]).stdout()).ok()?;
        last = answer["checks"].as_array()?.iter().find(|check| check["name"] == name).cloned();
        let check = last.as_ref()?;
        (check["state"] == state && check["cause"].as_str()?.contains(text)).then_some(())
    });
    assert!(found.is_some(), "{name} at {}: {last:?}", at.name);
}

#[test]
fn shops_behind_symmetric_nats_pull_through_a_hub_that_may_not_hold_the_project() {
    const LAYER: usize = 2_000_000;
    const SEED: &str = "a layer for shops only;";
    let (network, line) = (Network::new(41), Shape::delayed(5));
    let mut first = Site::first(network.host(line));
    push::project(&first.node.admin(), "team", true);
    let mut hub = Site::joined(&first, "hub", network.host(line), &["--project", "library"]);
    let [one, other] = ["one", "other"].map(|name| {
        let options = ["--project", "team", "--label", "tier=shop"];
        Site::joined(&first, name, network.host_behind_symmetric_nat(line), &options)
    });
    said(&first.node, &["user", "login-at", ADMIN, "tier=shop"]);
    for shop in [&one, &other] {
        until_let_in(&shop.node, ADMIN, PASSWORD);
        wait::until("the project", SOON, || has_project(&shop.node, "team").then_some(()));
        wait::until("a link to the hub", SOON, || shop.path_to(&hub).is_string().then_some(()));
    }
    let image = push_layers(&one.node, "team/app:1", &[SEED], LAYER);
    other.has_tags("team/app", &["1"]);
    other.sees(4);
    // The first site has carried the records. Without it, only the hub connects the shops.
    first.node.stop();

    let sent = || hub.host.link().counts(Way::Up).bytes;
    let before = sent();
    pull(&other.node, "team/app", &image);
    assert!(sent() - before > LAYER as u64, "the layer has passed the hub");
    assert_eq!(said(&other.node, &["mesh", "ping", "one"])["path"], "relay");
    assert!(matches!(other.path_to(&one).as_str(), None | Some("relay")), "there is no direct link");

    hub.node.stop();
    for part in [&image.manifest, &image.config, &image.layers[0]] {
        assert_eq!(traces::find(&hub.node, part), None);
        assert!(traces::find(&other.node, part).is_some(), "the same search finds it where it is");
    }
}

#[test]
fn doctor_tells_a_reachable_site_from_a_hidden_one_and_from_an_untested_one() {
    let (network, line) = (Network::new(42), Shape::delayed(5));
    let mut hub = Site::first(network.host(line));
    let shop = Site::joined(&hub, "shop", network.host_behind_nat(line), &[]);
    let address = format!("{}:{PORT}", hub.host.address());
    doctor_says(&hub, "reachability", "ok", &format!("reachable at quic:{address}, tcp:{address}"));
    doctor_says(&shop, "reachability", "ok", "not reachable");
    hub.node.stop();
    doctor_says(&shop, "reachability", "warn", "unknown: no site is connected");
}

#[test]
fn a_port_is_mapped_only_where_that_is_switched_on() {
    let (network, line) = (Network::new(43), Shape::delayed(5));
    let hub = Site::first(network.host(line));
    let behind_gateway = |name: &str, public: Ipv4Addr, keys: &str| {
        let host = network.host_behind_nat(line);
        let gateway = Gateway::start(&host, public);
        (Site::configured(host, Some(invite(&hub.node, name, &[])), None, keys), gateway)
    };
    let (plain, unasked) = behind_gateway("plain", PUBLIC, "");
    let (shop, gateway) = behind_gateway("shop", PUBLIC, "port_mapping = true\n");
    let (nested, inner) = behind_gateway("nested", Ipv4Addr::new(10, 0, 0, 2), "port_mapping = true\n");

    let mapped = format!("quic:{PUBLIC}:{PORT}");
    doctor_says(&shop, "port mapping", "ok", &mapped);
    let own = shop.host.own_address();
    assert_eq!(gateway.mappings(), ["tcp", "udp"].map(|protocol| format!("{protocol} {PORT} {own}:{PORT}")));
    doctor_says(&shop, "reachability", "ok", &format!("reachable at quic:{}:{PORT}", shop.host.address()));

    doctor_says(&nested, "port mapping", "warn", "behind another NAT");
    assert!(inner.mappings().is_empty());
    doctor_says(&plain, "reachability", "ok", "not reachable");
    assert_eq!(unasked.searches(), 0);
}
