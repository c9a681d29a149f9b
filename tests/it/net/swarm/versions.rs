//! A site of the previous version as a plain source and receiver, also behind an uplink that it shares.

use std::path::PathBuf;

use tests::mesh::{invite, until_administered};
use tests::net::Network;

use super::deltas::{pull, release, version, zstd_version};
use super::kit::*;
use crate::net::Site;

#[test]
#[ignore = "wants the binary of the version before in PORTOLAN_PREVIOUS: tests/long builds it"]
fn the_previous_version_sends_and_receives_large_blobs() {
    let previous = PathBuf::from(std::env::var_os("PORTOLAN_PREVIOUS").expect("PORTOLAN_PREVIOUS names a binary"));
    let network = Network::new(64);
    let (hub, lan) = (Site::first(network.host(line())), network.lan(line()));
    let token = invite(&hub.node, "older", &["--authority", "--label", "uplink=pier"]);
    let older = Site::start(lan.host(), Some(token), Some(previous));
    let mut newer = Site::joined(&hub, "newer", lan.host(), &["--label", "uplink=pier"]);
    until_administered(&older.node);
    connect(&[&hub, &older, &newer]);

    let layer = Layer::new("library/from-older");
    layer.publish(&older, &[&hub, &newer]);
    layer.pull_at_once(&[&hub, &newer]);

    for (name, order) in [("older-first", [&older, &newer]), ("newer-first", [&newer, &older])] {
        let layer = Layer::ranked(&format!("library/{name}"), &order);
        layer.publish(&hub, &order);
        layer.pull_at_once(&order);
    }

    let layer = Layer::new("library/replicated");
    run(&hub.node, "replication policy create all --repository replicated");
    layer.publish(&older, &[]);
    [&hub, &newer].into_iter().for_each(|site| layer.await_at(site));

    // It would fetch some layers for its neighbour, without having their bases.
    newer.node.stop();
    // The lines are slow, so new versions of a layer move as deltas in both directions.
    for (name, from, to) in [("library/up", &older, &hub), ("library/down", &hub, &older)] {
        let [_, moved] = [1, 2].map(|it| version(name, it)).map(|layer| {
            release(&layer, from, &[to]);
            pull(&layer, to)
        });
        assert!(moved < SIZE / 2, "{name}: {moved} bytes");
        // The older site neither makes nor reads a token recipe of zstd, so the layer moves whole.
        for layer in [1, 2].map(|it| zstd_version(&format!("{name}-zstd"), it)) {
            release(&layer, from, &[to]);
            let moved = pull(&layer, to);
            assert!((layer.bytes.len()..layer.bytes.len() * 5 / 4).contains(&moved), "{name}: {moved} bytes of zstd");
        }
        assert!(!to.node.log().contains("unknown version of the recipe"), "{}", to.node.log());
    }

    for site in [&hub, &older, &newer] {
        assert!(!site.node.log().contains("sent invalid data"), "{}", site.node.log());
    }
}
