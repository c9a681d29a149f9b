//! Each awkward image, through each way in which a site completes one.

use super::*;

/// Pushes an image under the tag `1`, and returns the layers that a site needs to serve it.
type Shape = fn(&TestNode, &str) -> Vec<Vec<u8>>;
/// Makes the shop fetch an image, which is named without its project.
type Way = fn(&Sites, &str);

fn put(hub: &TestNode, repository: &str, manifest: &Value) -> Vec<u8> {
    let bytes = manifest.to_string().into_bytes();
    push::manifest(&hub.admin(), repository, "1", &bytes).expect(201);
    bytes
}

const SHAPES: [(&str, Shape); 3] = [
    ("foreign", |hub, name| {
        let own = image(hub, name, "", &[name]);
        let mut foreign = push::descriptor("application/vnd.oci.image.layer.nondistributable.v1.tar", b"elsewhere");
        foreign["urls"] = json!(["https://layers.invalid/base"]);
        let mut manifest: Value = serde_json::from_slice(&own.manifest).unwrap();
        manifest["layers"].as_array_mut().unwrap().insert(0, foreign);
        put(hub, name, &manifest);
        own.layers
    }),
    ("sparse", |hub, name| {
        let child = image(hub, name, "", &[name]);
        put(hub, name, &push::index(&[b"never pushed", &child.manifest]));
        child.layers
    }),
    ("nested", |hub, name| {
        let child = image(hub, name, "", &[name]);
        let mut outer = push::index(&[&put(hub, name, &push::index(&[&child.manifest]))]);
        outer["manifests"][0]["mediaType"] = json!(push::INDEX);
        put(hub, name, &outer);
        child.layers
    }),
];

const WAYS: [(&str, Way); 7] = [
    ("policy", |it, name| {
        drop(run(&it.hub, &format!("replication policy create {name} --project library --repository {name} --to shop")))
    }),
    ("prefetch", |it, name| drop(run(&it.shop, &format!("prefetch library/{name}:1")))),
    ("keep", |it, name| keep(it, name, &it.shop)),
    ("cached-keep", |it, name| keep(it, name, &it.hub)),
    ("cached-policy", |it, name| {
        drop(run(
            &it.hub,
            &format!("replication policy create {name} --project cache --repository library/{name} --tag 1 --to shop"),
        ))
    }),
    // It reports the child that the upstream lacks.
    ("cached-prefetch", |it, name| drop(it.shop.cli(&["prefetch", &format!("cache/library/{name}:1")]))),
    ("bundle", |it, name| {
        let folder = tempfile::tempdir().unwrap();
        run(&it.shop, &format!("bundle export {} --images library/{name}", folder.path().join("bundle").display()));
    }),
];

fn keep(sites: &Sites, name: &str, registry: &TestNode) {
    run(&sites.shop, &format!("keep {name} --image {}", registry.registry().reference(&format!("library/{name}:1"))));
}

#[virtual_fleet::test]
fn every_way_completes_every_awkward_image() {
    let (sites, mut cases) = (Sites::start(), Vec::new());
    run(&sites.hub, "project edit library --set sparse=true");
    for ((shape, push), (way, fetch)) in SHAPES.into_iter().flat_map(|shape| WAYS.map(|way| (shape, way))) {
        let name = format!("{shape}-{way}");
        cases.push((push(&sites.hub, &format!("library/{name}")), name, fetch));
    }
    sites.sync();
    cases.iter().for_each(|(_, name, fetch)| fetch(&sites, name));
    wait::within(SOON, || {
        cases.retain(|(layers, ..)| !layers.iter().all(|layer| stores(&sites.shop, layer)));
        cases.is_empty().then_some(())
    });
    assert_eq!(Vec::from_iter(cases.into_iter().map(|(_, name, _)| name)), [""; 0]);
}
