//! A site's count of its bytes, held against the wire, and its monthly allowance.

use serde_json::{Value, json};
use tests::mesh::SOON;
use tests::mesh::prune::run;
use tests::net::{Network, Shape, Way};
use tests::{push, wait};

use super::Site;

const LAYER: u64 = 300_000;

/// The figures of a site, which may be degraded, as `asked` gets them.
fn usage(asked: &Site, options: &[&str]) -> Value {
    let output = asked.node.cli(&[&["status", "--output", "json"], options].concat());
    let status: Value = serde_json::from_str(&output.stdout()).unwrap_or_else(|_| panic!("{output:?}"));
    status["node"]["uplink"].clone()
}

fn class(site: &Site, name: &str) -> u64 {
    let usage = usage(site, &[]);
    usage["classes"].as_array().unwrap().iter().find(|it| it["class"] == name).unwrap()["bytes"].as_u64().unwrap()
}

fn publish(hub: &Site, repository: &str) {
    let (web, mut layer) = (hub.node.admin(), vec![0; LAYER as usize]);
    blake3::Hasher::new().update(repository.as_bytes()).finalize_xof().fill(&mut layer);
    push::blob(&web, repository, &layer);
    push::blob(&web, repository, b"{}");
    push::manifest(&web, repository, "1", push::image_manifest(b"{}", &[&layer]).to_string().as_bytes()).expect(201);
}

#[test]
fn the_count_matches_the_wire_and_leaves_out_the_lan() {
    for has_udp in [true, false] {
        let network = Network::new(71);
        let (hub, host) = (Site::first(network.backbone_host()), network.host(Shape::delayed(5)));
        if !has_udp {
            network.drop_udp(&host);
        }
        let shop = Site::joined(&hub, "shop", host, &["--label", "uplink=pier"]);
        publish(&hub, "library/paid");
        shop.serves("library/paid", "1");
        let counted = usage(&shop, &[])["bytes"].as_u64().unwrap();
        let wire: u64 = [Way::Up, Way::Down].map(|way| shop.host.link().counts(way).bytes).iter().sum();
        assert!(counted.abs_diff(wire) < wire * 15 / 100, "{counted} of {wire} bytes, UDP: {has_udp}");
        assert!((LAYER..LAYER + 5000).contains(&class(&shop, "pull")));
        if has_udp {
            let till = Site::joined(&hub, "till", network.host(Shape::delayed(5)), &["--label", "uplink=pier"]);
            till.sees(3);
            shop.sees(3);
            wait::until("bytes on the LAN", SOON, || (class(&till, "lan") > 0).then_some(()));
        }
    }
}

#[test]
fn an_allowance_stops_replication_but_not_records_or_pulls() {
    let network = Network::new(72);
    let (hub, host) = (Site::first(network.backbone_host()), network.host_behind_symmetric_nat(Shape::delayed(5)));
    let mut ship = Site::joined(&hub, "ship", host, &["--label", "metered=true", "--label", "monthly-bytes=1kB"]);
    assert!(!hub.node.cli(&["mesh", "label", "ship", "monthly-bytes=lots"]).succeeded());
    for site in [&ship, &hub] {
        wait::until(&format!("the problem at {}", site.name), SOON, || {
            site.node.cli(&["problem", "list", "--output", "json"]).stdout().contains("allowance@ship").then_some(())
        });
    }
    assert_eq!(usage(&hub, &["--site", "ship"])["state"], "used_up");
    let permissions =
        json!([{ "kind": "project", "namespace": "*", "access": [{ "resource": "repository", "action": "pull" }] }]);
    let robot = json!({ "name": "ci", "level": "system", "duration": -1, "permissions": permissions });
    let robot = hub.node.admin().post_json("/api/v2.0/robots", &robot).expect(201).json();
    let [name, secret] = ["name", "secret"].map(|field| robot[field].as_str().unwrap());
    wait::until("the robot", SOON, || ship.node.cli(&["robot", "list"]).stdout().contains(name).then_some(()));
    let refused =
        hub.node.web().signed_in(name, secret).send("GET", "/api/v2.0/projects", &[("Portolan-Site", "ship")], &[]);
    assert!(refused.expect(403).text().contains("ship has used up its monthly allowance"));

    run(&hub.node, "replication policy create all --to ship");
    publish(&hub, "library/pulled");
    publish(&hub, "library/placed");
    ship.serves("library/pulled", "1");
    wait::until("the stopped policy", SOON, || {
        ship.node.cli(&["status"]).stdout().contains("budget used up").then_some(())
    });
    assert!(class(&ship, "replication") < LAYER);
    run(&hub.node, "mesh label ship monthly-bytes=100GB");
    wait::until("replication to go on", SOON, || (class(&ship, "replication") >= LAYER).then_some(()));

    let before = usage(&ship, &[]);
    ship.node.stop();
    ship.node.restart();
    let after = usage(&ship, &[]);
    assert!(after["bytes"].as_u64() >= before["bytes"].as_u64() && after["since"] == before["since"], "{after}");
    ship.node.stop();
    std::fs::write(ship.node.data().join("uplink"), "").unwrap();
    ship.node.restart();
    assert_eq!(usage(&ship, &[])["state"], "unknown");
}
