//! A shop of another platform beside a hub of this one.

use tests::mesh::invite;
use tests::net::{Network, Shape};
use tests::upgrade;

use super::deltas::{pull, release, version};
use super::kit::*;
use crate::net::Site;

#[test]
#[ignore = "wants the shop's program in PORTOLAN_OTHER: tests/long arm"]
fn another_platform_joins_and_takes_both_kinds_of_delta() {
    let program = std::env::var_os("PORTOLAN_OTHER").expect("PORTOLAN_OTHER names a program");
    let network = Network::new(65);
    let hub = Site::first(network.backbone_host());
    // A metered site takes a delta however slow its processor is.
    let token = invite(&hub.node, "shop", &["--label", "metered=true"]);
    let shop = Site::start(network.host(Shape::line(12, 10)), Some(token), Some(program.into()));
    connect(&[&hub, &shop]);
    let plain = [1, 2].map(|it| Layer::from(("library/plain", upgrade::tar("library/plain", it, 40))));
    for (layers, copies_tokens) in [([1, 2].map(|it| version("library/app", it)), true), (plain, false)] {
        let [_, moved] = layers.map(|layer| {
            release(&layer, &hub, &[&shop]);
            pull(&layer, &shop)
        });
        let log = hub.node.log();
        let kind = log.rsplit_once("copies_tokens=").map(|(_, rest)| rest.starts_with("true"));
        assert!(moved < SIZE / 10 && kind == Some(copies_tokens), "{moved} bytes\n{log}");
    }
}
