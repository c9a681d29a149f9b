//! Upgrades as deltas: who gets one, what crosses the link, and the way back to the whole layer.

use std::os::unix::fs::FileExt as _;

use tests::image::digest_of;
use tests::net::{Network, Shape, Way};
use tests::{push, tools, traces, upgrade, wait};

use super::kit::*;
use super::uplink::{UPSTREAM, Upstream};
use crate::net::{Site, agree};

/// Most bytes on a link for an upgrade of one file.
const DELTA: usize = SIZE / 10;

fn slow() -> Shape {
    Shape::line(12, 10)
}

pub(super) fn version(repository: &str, version: u64) -> Layer {
    (repository, upgrade::layer(repository, version)).into()
}

pub(super) fn zstd_version(repository: &str, version: u64) -> Layer {
    (repository, upgrade::zstd_layer(repository, version)).into()
}

/// Two versions without compression, which differ in one file in `every`.
fn plain(repository: &str, every: usize) -> [Layer; 2] {
    [1, 2].map(|version| (repository, upgrade::tar(repository, version, every)).into())
}

/// Pushes a layer, and waits until the other sites know it.
pub(super) fn release(layer: &Layer, hub: &Site, others: &[&Site]) {
    layer.publish(hub, &[]);
    agree(&[&[hub], others].concat());
    layer.await_manifest(others);
}

/// Pulls a layer until it is stored, and returns the bytes on the site's link.
#[track_caller]
pub(super) fn pull(layer: &Layer, at: &Site) -> usize {
    let moved = carried(at.host.link(), Way::Down, || layer.pull(at));
    at.node.await_kept();
    moved
}

fn recipes_made(site: &Site) -> usize {
    site.node.log().matches("a recipe was made").count()
}

/// A hub, and a shop behind a slow line.
struct Two {
    hub: Site,
    shop: Site,
    network: Network,
}

impl Two {
    fn new(seed: u64) -> Self {
        let network = Network::new(seed);
        let hub = Site::first(network.backbone_host());
        let shop = Site::joined(&hub, "shop", network.host(slow()), &[]);
        connect(&[&hub, &shop]);
        Self { hub, shop, network }
    }

    #[track_caller]
    fn moves(&self, layer: &Layer, expected: std::ops::Range<usize>) {
        release(layer, &self.hub, &[&self.shop]);
        let moved = pull(layer, &self.shop);
        assert!(expected.contains(&moved), "{}: {moved} bytes\n{}", layer.repository, self.shop.node.log());
    }

    #[track_caller]
    fn moves_whole(&self, layer: &Layer) {
        self.moves(layer, SIZE..SIZE * 5 / 4);
    }

    /// The bytes that the shop's last download of a layer has received, and those that it has saved.
    fn counted(&self, layer: &Layer) -> [usize; 2] {
        let transfer = &layer.transfers(&self.hub, &self.shop)[0];
        [&transfer["tried"][0]["bytes"], &transfer["saved_by_deltas"]].map(|it| it.as_u64().unwrap_or(0) as usize)
    }
}

#[test]
fn pulls_and_policies_move_what_changed() {
    let mut two = Two::new(70);
    two.moves_whole(&version("library/app", 1));
    // A newer layer of the same size is the shop's first guess, and the hub corrects it.
    two.moves_whole(&("library/app", upgrade::layer("unrelated", 1)).into());
    let why = two.shop.node.cli(&["why", "pull", "library/app:1"]).stdout();
    assert!(why.contains("came whole: it shares too little content"), "{why}");
    let second = version("library/app", 2);
    two.moves(&second, 0..DELTA);
    assert!(two.hub.node.log().contains("copies_tokens=true"), "{}", two.hub.node.log());
    let [received, saved] = two.counted(&second);
    assert!((received + saved).abs_diff(second.bytes.len()) < 100, "{received} + {saved}");
    let why = two.shop.node.cli(&["why", "pull", "library/app:1"]).stdout();
    assert!(why.contains("; deltas saved 2.9 MiB") || why.contains("; deltas saved 3.0 MiB"), "{why}");

    // The link's rate outlasts a restart, and a base may be in another repository of the project.
    two.shop.node.stop();
    two.shop.node.restart();
    connect(&[&two.hub, &two.shop]);
    two.moves(&("library/renamed", upgrade::layer("library/app", 3)).into(), 0..DELTA / 2);
    // A first transfer is compressed.
    two.moves(&("library/text", include_bytes!("../../../../LICENSE").repeat(200)).into(), 0..DELTA);

    run(&two.hub.node, "replication policy create small --repository app --to shop --monthly-bytes 1MiB");
    let fourth = version("library/app", 4);
    fourth.publish(&two.hub, &[]);
    fourth.await_at(&two.shop);
    let status = run(&two.hub.node, "replication policy status small --wait --timeout 2m");
    let figure =
        |name: &str| status["policies"][0]["sites"][0][name].as_u64().unwrap_or_else(|| panic!("{status}")) as usize;
    assert!(figure("month_bytes") < DELTA && figure("month_saved_bytes") > SIZE - DELTA, "{status}");
    let plan = run(&two.hub.node, "replication policy run small --dry-run");
    assert!(plan["sites"][0]["saved_percent"].as_u64() > Some(80), "{plan}");
}

#[test]
fn a_zstd_layer_moves_as_tokens_of_the_base_with_its_content() {
    let two = Two::new(80);
    set_metered(&two.hub, &two.shop);
    // The newer layer is the shop's first guess, and only its content tells the hub that it is the wrong one.
    let unrelated: Layer = ("library/app", upgrade::zstd_layer("unrelated", 1)).into();
    for layer in [zstd_version("library/app", 1), unrelated] {
        two.moves(&layer, 0..SIZE);
    }
    let second = zstd_version("library/app", 2);
    two.moves(&second, 0..second.bytes.len() / 8);
}

#[test]
fn the_compressed_layers_of_a_first_image_are_not_compared() {
    let (two, repository) = (Two::new(79), "library/app");
    let (config, layers) = (b"{}".to_vec(), Vec::from([1, 2].map(|version| upgrade::layer(repository, version))));
    let manifest = push::image_manifest(&config, &[&layers[0], &layers[1]]).to_string();
    let manifest = manifest.replace(push::LAYER, &format!("{}+gzip", push::LAYER));
    for blob in layers.iter().chain([&config]) {
        push::blob(&two.hub.node.admin(), repository, blob);
    }
    push::manifest(&two.hub.node.admin(), repository, "1", manifest.as_bytes()).expect(201);
    two.shop.has_tags(repository, &["1"]);
    let shop = two.shop.node.web();
    shop.get("/v2/library/app/manifests/1").expect(200);
    for layer in layers {
        assert!(shop.get(&format!("/v2/{repository}/blobs/{}", digest_of(&layer))).body == layer);
        two.shop.node.await_kept();
    }
    assert_eq!(recipes_made(&two.hub), 0);
    two.moves(&version(repository, 3), 0..DELTA);
}

#[test]
fn a_wrong_recipe_or_a_damaged_base_costs_the_client_nothing() {
    let two = Two::new(71);
    // The hub takes the new layer for the old one, so its recipe says that the second half has not changed.
    let [old, new] = plain("library/wrong", 40);
    two.moves_whole(&old);
    old.file(&two.hub).write_all_at(&new.bytes[SIZE / 2..], SIZE as u64 / 2).unwrap();
    two.moves(&new, SIZE / 8..SIZE * 5 / 4);
    assert!(new.is_at(&two.shop));

    let [old, new] = plain("library/damaged", 40);
    two.moves_whole(&old);
    flip(&old.file(&two.shop), SIZE / 2);
    two.moves(&new, SIZE / 2..SIZE * 5 / 4);
    assert!(new.is_at(&two.shop));
    assert_eq!(recipes_made(&two.hub), 2);

    // Layers with nothing in common, and one that is no tar, cost no byte more.
    let [old, new] = plain("library/rewritten", 1);
    two.moves_whole(&old);
    for layer in [new, Layer::new("library/rewritten")] {
        two.moves_whole(&layer);
        assert_eq!(two.counted(&layer), [layer.bytes.len(), 0]);
    }
}

#[test]
fn a_recipe_is_resumed_after_a_cut_and_a_restart_of_its_sender() {
    let (mut two, [old, new]) = (Two::new(72), plain("library/app", 3));
    two.moves_whole(&old);
    release(&new, &two.hub, &[&two.shop]);
    two.shop.host.link().shape(trickle());
    let pull = Pull::start(&two.shop, &new);
    wait::until("a part of the recipe", SOON, || (two.counted(&new)[0] > SIZE / 20).then_some(()));
    two.shop.host.link().cut();
    two.hub.node.kill9();
    two.shop.is_alone();
    two.hub.node.restart();
    two.shop.host.link().shape(slow());
    two.shop.host.link().heal();
    pull.finish().unwrap();
    connect(&[&two.hub, &two.shop]);
    let [received, _] = two.counted(&new);
    assert!((SIZE / 3..SIZE / 3 + SIZE / 40).contains(&received), "{received}\n{}", two.shop.node.log());
}

#[test]
fn a_recipe_is_made_once_and_passed_on() {
    let Two { network, mut hub, shop } = Two::new(73);
    let lan = network.lan(slow());
    let tills = ["one", "two"].map(|name| Site::joined(&hub, name, lan.host(), &["--label", "uplink=pier"]));
    let late = Site::joined(&hub, "late", network.host(slow()), &[]);
    let (all, [old, new]) = ([&shop, &tills[0], &tills[1], &late], [1, 2].map(|it| version("library/app", it)));
    connect(&[&[&hub], &all[..]].concat());
    set_metered(&hub, &late);
    run(&hub.node, "replication policy create all --to shop --to one --to two --monthly-bytes 1GiB");
    release(&old, &hub, &all);
    pull(&old, &late);
    all.iter().for_each(|site| old.await_at(site));
    all.iter().for_each(|site| site.node.await_kept());

    let moved = carried(lan.link(), Way::Down, || {
        release(&new, &hub, &all);
        all[..3].iter().for_each(|site| new.await_at(site));
    });
    assert!(moved < DELTA, "{moved} bytes for two sites behind one uplink");
    assert_eq!(recipes_made(&hub), 1);
    shop.node.await_kept();
    hub.node.stop();
    drop(tills);
    let moved = pull(&new, &late);
    assert!(moved < DELTA && recipes_made(&shop) == 0, "{moved} bytes\n{}", late.node.log());
}

#[test]
fn the_sites_of_a_region_get_the_delta_from_the_one_that_fetches() {
    let network = Network::new(76);
    let hub = Site::first(network.backbone_host());
    let shops = ["one", "two"].map(|name| Site::joined(&hub, name, network.host(slow()), &["--label", "region=north"]));
    connect(&[&hub, &shops[0], &shops[1]]);
    run(&hub.node, "replication policy create all --monthly-bytes 1GiB");
    let replicate = |layer: Layer| {
        layer.publish(&hub, &[]);
        shops.iter().for_each(|shop| layer.await_at(shop));
        shops.iter().for_each(|shop| shop.node.await_kept());
        shops.iter().map(|shop| shop.host.link().counts(Way::Down).bytes as usize).sum::<usize>()
    };
    let before = replicate(version("library/app", 1));
    let moved = replicate(version("library/app", 2)) - before;
    assert!(moved < 2 * DELTA, "{moved} bytes\n{}\n{}", shops[0].node.log(), shops[1].node.log());
    assert_eq!([&hub, &shops[0], &shops[1]].map(recipes_made), [1, 0, 0]);
}

#[test]
fn a_metered_site_sends_its_region_nothing_that_the_hub_has() {
    let network = Network::new(79);
    let hub = Site::first(network.backbone_host());
    let [ship, shop] =
        ["ship", "shop"].map(|name| Site::joined(&hub, name, network.host(line()), &["--label", "region=north"]));
    connect(&[&hub, &ship, &shop]);
    set_metered(&hub, &ship);
    // Each repository has its own first site in the region.
    let layers = ["library/a", "library/b", "library/c", "library/d"].map(Layer::new);
    layers.iter().for_each(|layer| layer.publish(&hub, &[&ship, &shop]));
    run(&hub.node, "replication policy create first --to ship");
    layers.iter().for_each(|layer| layer.await_at(&ship));
    let sent = carried(ship.host.link(), Way::Up, || {
        run(&hub.node, "replication policy create all");
        layers.iter().for_each(|layer| layer.await_at(&shop));
    });
    assert!(sent < SIZE / 10, "{sent} bytes");
}

#[test]
fn base_must_be_in_the_project_and_allowed_at_both_ends() {
    let network = Network::new(74);
    let hub = &Site::first(network.backbone_host());
    let shop = authority(hub, "depot", network.host(slow()), &["--label", "metered=true", "--label", "region=north"]);
    push::project(&hub.node.admin(), "secret", false);
    run(
        &hub.node,
        "replication policy create confined --project library --repository confined --to depot --allowed-region north",
    );
    connect(&[hub, &shop]);
    agree(&[hub, &shop]);
    for (app, at_hub, at_shop, is_delta) in [
        ("library/both", Some("library/both"), "library/both", true),
        ("library/moved", Some("library/one"), "library/other", true),
        ("library/resident", Some("library/resident"), "library/confined", false),
        ("library/here", Some("library/here"), "secret/app", false),
        ("library/there", Some("secret/app"), "library/there", false),
        ("library/unknown", None, "library/unknown", false),
    ] {
        let [old, new] = [1, 2].map(|it| version(app, it));
        at_hub.iter().for_each(|repository| drop(push::blob(&hub.node.admin(), repository, &old.bytes)));
        push::blob(&shop.node.admin(), at_shop, &old.bytes);
        release(&new, hub, &[&shop]);
        assert_eq!(pull(&new, &shop) < DELTA, is_delta, "{app}");
        assert_eq!(traces::find(&hub.node, &old.bytes).is_some(), at_hub.is_some(), "{app}");
    }
}

#[test]
fn a_proxy_cache_gets_a_delta_from_a_hub_at_which_nobody_pulls() {
    tools::need(&[UPSTREAM]);
    let Two { network, mut hub, shop } = Two::new(75);
    let upstream = Upstream::start(network.private_host());
    run(&hub.node, &format!("upstream create outside --url {} --public --private-address", upstream.url));
    run(&hub.node, "project create cache --public --upstream outside");
    agree(&[&hub, &shop]);
    let layers = [1, 2, 3, 4, 5].map(|it| version("cache/outside/app", it));
    let ask_for = |layer: &Layer, at: &Site| {
        layer.push(&upstream.web, "outside/app");
        let manifest = digest_of(&layer.manifest());
        at.node.web().get(&format!("/v2/cache/outside/app/manifests/{manifest}")).expect(200);
    };
    let moved = |layer: &Layer| {
        ask_for(layer, &shop);
        pull(layer, &shop)
    };
    // The first download shows that the line is slow.
    assert!(moved(&layers[0]) > SIZE && moved(&layers[1]) > SIZE);
    hub.node.await_kept();
    assert!(moved(&layers[2]) < DELTA, "{}", layers[2].transfers(&hub, &shop));
    run(&hub.node, "project edit cache --set proxy_speed_kb=10000");
    agree(&[&hub, &shop]);
    assert!(moved(&layers[3]) > SIZE, "a recipe would pass the speed limit");
    run(&hub.node, "project edit cache --set proxy_speed_kb=-1");
    agree(&[&hub, &shop]);
    hub.node.kill9();
    assert!(moved(&layers[4]) > SIZE);
}
