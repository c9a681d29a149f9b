//! Parts that only some clients request: foreign layers, and equally good children of one platform.

use tests::mesh::accounts::until_let_in;
use tests::node::{ADMIN, PASSWORD};

use super::*;

const FOREIGN: &str = "application/vnd.oci.image.layer.nondistributable.v1.tar";

/// When the foreign layer of an image is pushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Base {
    First,
    /// After its manifest, whose record then is like those of 0.6.0.
    Late,
    Never,
}

/// Pushes an image under the tag `1`, and returns its foreign layer.
fn windows_image(node: &TestNode, name: &str, when: Base) -> Vec<u8> {
    let web = node.admin();
    let (base, own) = (layer(&format!("{name} base")), layer(name));
    for blob in [&own[..], b"{}"].into_iter().chain((when == Base::First).then_some(&base[..])) {
        push::blob(&web, name, blob);
    }
    let mut manifest = push::image_manifest(b"{}", &[&base, &own]);
    manifest["layers"][0]["mediaType"] = json!(FOREIGN);
    manifest["layers"][0]["urls"] = json!(["https://layers.invalid/base"]);
    push::manifest(&web, name, "1", manifest.to_string().as_bytes()).expect(201);
    if when == Base::Late {
        push::blob(&web, name, &base);
    }
    base
}

/// Pushes what `podman manifest push --add-compression zstd` does, as `latest`. Returns its digest and both children.
fn gzip_and_zstd(node: &TestNode, name: &str, seed: &str) -> (String, [PushedImage; 2]) {
    let children = ["gzip", "zstd"].map(|kind| image(node, name, "", &[&format!("{name} {seed} {kind}")]));
    let mut index = push::index(&[&children[0].manifest, &children[1].manifest]);
    for at in [0, 1] {
        index["manifests"][at]["platform"] = json!({ "os": "linux", "architecture": "amd64" });
    }
    index["manifests"][1]["annotations"] = json!({ "io.github.containers.compression.zstd": "true" });
    push::manifest(&node.admin(), name, "latest", index.to_string().as_bytes()).expect(201);
    (digest_of(index.to_string().as_bytes()), children)
}

/// Pulls `latest` as a client that takes this child. Returns the digest of the index.
fn pull_child(node: &TestNode, name: &str, child: usize) -> Result<String, String> {
    let index = node.web().get(&format!("/v2/{name}/manifests/latest")).expect(200);
    pull_as(&node.web(), name, index.json()["manifests"][child]["digest"].as_str().unwrap(), "amd64")?;
    Ok(digest_of(&index.body))
}

fn keep(sites: &Sites, set: &str, registry: &TestNode, image: &str) {
    let image = registry.registry().reference(image);
    run(&sites.shop, &format!("keep {set} --image {image} --platform linux/amd64 --wait 60s"));
}

#[virtual_fleet::test]
fn a_foreign_layer_is_a_part_if_it_was_pushed() {
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    let folder = tempfile::tempdir().unwrap();
    for (number, when) in [Base::First, Base::Late, Base::Never].into_iter().enumerate() {
        for way in ["policy", "keep", "cache", "bundle"] {
            let path = format!("{way}{number}");
            let name = format!("library/{path}");
            let base = windows_image(hub, &name, when);
            sites.sync();
            match way {
                "policy" => {
                    run(
                        hub,
                        &format!("replication policy create {path} --project library --repository {path} --to shop"),
                    );
                    run(hub, &format!("rollout {name}:1 --wait"));
                }
                "keep" => keep(&sites, &path, shop, &format!("{name}:1")),
                "cache" => keep(&sites, &path, hub, &format!("{name}:1")),
                _ => {
                    let file = folder.path().join(&path);
                    run(shop, &format!("bundle export {} --images {name}", file.display()));
                    let size = std::fs::metadata(file).unwrap().len();
                    assert_eq!(size > 2 * LAYER as u64, when != Base::Never, "{when:?}: {size} bytes");
                }
            }
            assert_eq!(stores(shop, &base), when != Base::Never, "{way}, {when:?}");
        }
    }
}

#[virtual_fleet::test]
fn a_foreign_layer_counts_for_push_copies_and_outlasts_a_departure() {
    let sites = Sites::with(&[]);
    let Sites { hub, shop } = &sites;
    run(hub, &format!("user login-at admin shop {}", run(hub, "mesh status")["site"].as_str().unwrap()));
    run(hub, "project create safe");
    run(hub, "project edit safe --set push_copies=2");
    until_let_in(shop, ADMIN, PASSWORD);
    sites.sync();
    assert!(stores(shop, &windows_image(hub, "safe/till", Base::First)));
    windows_image(hub, "safe/plain", Base::Never);

    let images = [("first", Base::First), ("late", Base::Late), ("never", Base::Never)];
    let bases = images.map(|(path, when)| windows_image(shop, &format!("library/{path}"), when));
    sites.sync();
    let size = |node: &TestNode| run(node, "artifact show library/first:1")["size"].as_u64().unwrap();
    assert!(size(hub) == size(shop) && size(hub) > 2 * LAYER as u64);
    shop.cli(&["mesh", "leave", "--yes"]).expect_success();
    assert_eq!(bases.each_ref().map(|base| stores(hub, base)), [true, true, false]);
}

#[virtual_fleet::test]
fn an_image_that_counted_as_whole_gets_its_unclaimed_foreign_layer() {
    let mut sites = Sites::with(&[]);
    // The layer has no claim, and its only holder is away while the policy's site takes the rest from the hub.
    let mut builder = TestNode::with(setup(Some(invite(&sites.hub, "builder", &["--authority"]))));
    builder.setup_mut().environment.clear();
    until_administered(&builder);
    in_step(&sites.hub, &builder);
    sites.shop.stop();
    let base = windows_image(&builder, "library/till", Base::Late);
    in_step(&sites.hub, &builder);
    let own = format!("/v2/library/till/blobs/{}", digest_of(&layer("library/till")));
    for path in ["/v2/library/till/manifests/1", &own] {
        sites.hub.admin().send("GET", path, &[], b"").expect(200);
    }
    sites.hub.await_kept();
    builder.stop();
    assert!(!stores(&sites.hub, &base));
    sites.shop.restart();
    run(&sites.hub, "replication policy create till --project library --to shop");
    wait::until("the other layer", SOON, || stores(&sites.shop, &layer("library/till")).then_some(()));
    virtual_fleet::advance(Duration::from_secs(20));
    builder.restart();
    wait::until("the foreign layer", 3 * SOON, || stores(&sites.shop, &base).then_some(()));
}

#[virtual_fleet::test]
fn a_kept_image_has_every_equally_good_child() {
    let mut sites = Sites::start();
    let [own, cached] = ["library/own", "library/cached"].map(|name| gzip_and_zstd(&sites.hub, name, "1").0);
    sites.sync();
    keep(&sites, "own", &sites.shop, "library/own:latest");
    keep(&sites, "cached", &sites.hub, "library/cached:latest");
    sites.cut();
    for (name, digest) in [("library/own", own), ("cache/library/cached", cached)] {
        for child in [0, 1] {
            assert_eq!(pull_child(&sites.shop, name, child).as_ref(), Ok(&digest), "{name}, child {child}");
        }
    }
}

#[virtual_fleet::test]
fn a_fallback_goes_by_the_child_that_clients_took() {
    let mut sites = Sites::start();
    let Sites { hub, shop } = &sites;
    run(hub, "project edit library --set complete_pulls=false");
    // The shop has only the taken child of the first version, and only the other child of the newest.
    let served = [("library/docker", 0), ("library/podman", 1)].map(|(name, child)| {
        let (first, _) = gzip_and_zstd(hub, name, "1");
        sites.sync();
        pull_child(shop, name, child).unwrap();
        sites.until_complete();
        let (_, newest) = gzip_and_zstd(hub, name, "2");
        sites.sync();
        shop.web().get(&format!("/v2/{name}/manifests/latest")).expect(200);
        run(shop, &format!("prefetch {name}@{}", newest[1 - child].digest));
        assert!(!stores(shop, &newest[child].layers[0]));
        (name, child, first)
    });
    sites.cut();
    for (name, child, first) in served {
        assert_eq!(pull_child(&sites.shop, name, child), Ok(first), "{name}");
    }
}

#[virtual_fleet::test]
fn naming_a_layer_of_another_repository_as_foreign_neither_fetches_nor_reveals_it() {
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    run(hub, "project create team");
    image(hub, "team/secret", "1", &["team/web base"]);
    let base = windows_image(hub, "team/web", Base::Never);
    sites.sync();
    keep(&sites, "web", shop, "team/web:1");
    assert!(!stores(shop, &base));
}
