//! More pulls at once than a source has turns.

use tests::net::{Network, Shape};

use super::kit::*;
use crate::net::Site;

#[test]
#[ignore = "waits for turns on a slow link: tests/long swarm"]
fn queued_pulls_get_bytes_and_a_manifest_passes_before_any_layer_ends() {
    let network = Network::new(65);
    let hub = Site::first(network.backbone_host());
    let shop = Site::joined(&hub, "shop", network.host(Shape::line(5, 10)), &[]);
    let layers: Vec<_> = (0..20).map(|number| Layer::new(&format!("library/app-{number}"))).collect();
    layers.iter().for_each(|layer| layer.publish(&hub, &[&shop]));
    let late = Layer::new("library/late");
    late.publish(&hub, &[]);
    shop.has_tags("library/late", &["1"]);

    let mut pulls: Vec<_> = layers.iter().map(|layer| Pull::start(&shop, layer)).collect();
    shop.node.web().get("/v2/library/late/manifests/1").expect(200);
    pulls.iter_mut().for_each(|pull| pull.read_to(1).unwrap());
    assert!(!layers.iter().any(|layer| layer.is_at(&shop)));
    shop.host.link().shape(Shape::line(100, 10));
    pulls.into_iter().for_each(|pull| pull.finish().unwrap());
}
