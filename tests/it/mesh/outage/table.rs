//! Each way in which an image reaches a site, by each event afterwards, with the uplink down. A client that starts empty
//! then pulls the tag whole.

use tests::containerd::{Containerd, PROGRAMS};
use tests::tools;

use super::*;

/// One way in which `latest` reaches the shop.
struct Way {
    /// The name of its repository in the hub's project `library`.
    name: &'static str,
    /// Whether the shop has it through the proxy cache.
    is_cached: bool,
    arrive: fn(&Arrival<'_>) -> PushedImage,
}

const WAYS: [Way; 7] = [
    Way { name: "pushed", is_cached: false, arrive: |it| it.push_at(&it.sites.shop) },
    Way { name: "pulled", is_cached: false, arrive: by_pull },
    Way { name: "placed", is_cached: false, arrive: by_policy },
    Way { name: "bundled", is_cached: false, arrive: by_bundle },
    Way { name: "partly", is_cached: false, arrive: by_client_with_layers },
    Way { name: "cached", is_cached: true, arrive: by_pull },
    Way { name: "partly-cached", is_cached: true, arrive: by_client_with_layers },
];

impl Way {
    fn at_hub(&self) -> String {
        format!("library/{}", self.name)
    }

    fn at_shop(&self) -> String {
        format!("{}{}", if self.is_cached { "cache/" } else { "" }, self.at_hub())
    }
}

struct Arrival<'a> {
    sites: &'a Sites,
    way: &'a Way,
    containerd: &'a Containerd,
}

impl Arrival<'_> {
    fn push_at(&self, node: &TestNode) -> PushedImage {
        let name = self.way.name;
        let pushed = image(node, &self.way.at_hub(), "latest", &[&format!("{name} base"), &format!("{name} 1")]);
        self.sites.sync();
        pushed
    }
}

fn by_pull(it: &Arrival<'_>) -> PushedImage {
    let pushed = it.push_at(&it.sites.hub);
    pull(&it.sites.shop, &it.way.at_shop()).unwrap();
    pushed
}

fn by_policy(it: &Arrival<'_>) -> PushedImage {
    let (hub, pushed) = (&it.sites.hub, it.push_at(&it.sites.hub));
    run(hub, &format!("replication policy create placed --repository {} --tag latest --to shop", it.way.name));
    until_stored(&it.sites.shop, &pushed);
    run(hub, &format!("replication policy edit placed --window {}", closed_window(hub)));
    let is_waiting = || run(hub, "replication policy status placed")["policies"][0]["sites"][0]["current"] == true;
    wait::until("the window", SOON, || is_waiting().then_some(()));
    pushed
}

fn by_bundle(it: &Arrival<'_>) -> PushedImage {
    let (pushed, folder) = (it.push_at(&it.sites.hub), tempfile::tempdir().unwrap());
    let file = folder.path().join("bundle").display().to_string();
    said(&it.sites.hub, &["bundle", "export", &file, "--images", &it.way.at_hub()]);
    said(&it.sites.shop, &["bundle", "import", &file]);
    pushed
}

/// containerd has the base layer from another image, so it does not ask the shop for it.
fn by_client_with_layers(it: &Arrival<'_>) -> PushedImage {
    let (Sites { hub, shop }, name) = (it.sites, it.way.name);
    image(hub, "library/base", name, &[&format!("{name} base")]);
    it.containerd.ctr(&hub.registry()).fetch_all(&format!("library/base:{name}"), None).expect_success();
    let (pushed, before) = (it.push_at(hub), metric(shop, "blobs_served_total"));
    it.containerd.ctr(&shop.registry()).fetch_all(&format!("{}:latest", it.way.at_shop()), None).expect_success();
    assert_eq!(metric(shop, "blobs_served_total") - before, 2, "the configuration and one layer");
    pushed
}

fn move_tags(sites: &mut Sites) {
    for way in &WAYS {
        image(&sites.hub, &way.at_hub(), "latest", &[&format!("{} 2", way.name)]);
    }
    sites.sync();
}

/// A client reads the new manifests, and no layer.
fn refresh_tags(sites: &mut Sites) {
    move_tags(sites);
    for way in &WAYS {
        let at =
            |node: &TestNode, name: String| node.web().get(&format!("/v2/{name}/manifests/latest")).expect(200).body;
        assert!(at(&sites.shop, way.at_shop()) == at(&sites.hub, way.at_hub()), "{}: the uplink is up", way.name);
    }
}

fn collect(sites: &mut Sites) {
    refresh_tags(sites);
    let [old, ..] = ["old", "previous", "new"].map(|seed| image(&sites.hub, "library/unused", "latest", &[seed]));
    for node in [&sites.hub, &sites.shop] {
        run(node, "job run delete-untagged --set older_than=1ms --wait");
        run(node, "gc --now");
        sites.sync();
    }
    sites.hub.web().get(&format!("/v2/library/unused/manifests/{}", old.digest)).expect(404);
}

fn evict(sites: &mut Sites) {
    refresh_tags(sites);
    let Sites { hub, shop } = &*sites;
    // These are newer than the earlier versions, which would otherwise go first.
    let others = ["placed", "filler"].map(|name| image(hub, &format!("library/{name}"), "other", &[name]));
    sites.sync();
    for name in ["library/placed", "cache/library/filler"] {
        pull_as(&shop.web(), name, "other", "amd64").unwrap();
    }
    sites.until_complete();
    run(hub, &format!("project edit cache --set proxy_cache_bytes={}B", 9 * LAYER / 2));
    wait::until("an eviction", SOON, || (!stores(shop, &others[1].layers[0])).then_some(()));
    run(hub, "replication policy edit placed --prune-copies");
    sites.sync();
    run(shop, "job run prune --set unused_for=0s --wait");
}

fn restart(sites: &mut Sites) {
    refresh_tags(sites);
    sites.sync();
    sites.shop.kill9();
    sites.shop.restart();
}

fn every_way_survives(event: fn(&mut Sites)) {
    tools::need(&PROGRAMS);
    let (mut sites, containerd) = (Sites::start(), Containerd::start());
    let images = WAYS.each_ref().map(|way| (way.arrive)(&Arrival { sites: &sites, way, containerd: &containerd }));
    sites.until_complete();
    event(&mut sites);
    sites.cut();
    std::thread::scope(|scope| {
        for (way, image) in WAYS.iter().zip(&images) {
            let shop = &sites.shop;
            scope.spawn(move || assert_eq!(pull(shop, &way.at_shop()), Ok(image.digest.clone()), "{}", way.name));
        }
    });
}

macro_rules! events {
    ($($name:ident: $event:expr,)*) => {$(
        #[test]
        fn $name() {
            every_way_survives($event);
        }
    )*};
}

events! {
    an_image_is_served_offline: |_| (),
    an_image_is_served_offline_after_its_tag_moved: move_tags,
    an_image_is_served_offline_after_its_tag_was_refreshed: refresh_tags,
    an_image_is_served_offline_after_a_collection: collect,
    an_image_is_served_offline_after_an_eviction: evict,
    an_image_is_served_offline_after_a_crash: restart,
}
