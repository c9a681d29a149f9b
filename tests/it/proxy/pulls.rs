//! Pulled content crosses the uplink once, and matches the upstream's.

use serde_json::json;
use tests::{push, wait};

use super::{Edge, Upstream, noise};

/// Long enough for the digest to be verified on two busy cores.
const SOON: std::time::Duration = std::time::Duration::from_secs(60);

#[test]
fn an_image_comes_once_and_is_served_from_here() {
    let upstream = Upstream::start(false);
    let image = push::image(&upstream.web(), "library/app", "v1", "one");
    let edge = Edge::of(&upstream, &["proxy_cache_freshness=ttl=10m"]);
    for _ in 0..3 {
        assert_eq!(edge.pull("hub/library/app", "v1"), image.digest);
    }
    let layer = format!("/v2/library/app/blobs/{}", tests::image::digest_of(&image.layers[0]));
    upstream.has_given(&layer, 1);
    upstream.has_given("/v2/library/app/manifests/v1", 1);
    let heads = upstream.gave("HEAD", "/v2/library/app/manifests/v1");
    assert_eq!(heads, 1, "one shows that the repository is public, and the tag is fresh for ten minutes");
    let metrics = edge.web().get("/metrics").expect(200).text();
    assert!(metrics.contains("portolan_proxy_hits_total"), "{metrics}");
}

#[test]
fn thirty_two_clients_pull_a_cold_blob_and_the_upstream_sends_it_once() {
    let upstream = Upstream::start(false);
    let web = upstream.web();
    let layer = noise(64 << 20, 7);
    let (config, digest) = (b"{}".to_vec(), push::blob(&web, "library/big", &layer));
    push::blob(&web, "library/big", &config);
    let manifest = push::image_manifest(&config, &[&layer]).to_string().into_bytes();
    push::manifest(&web, "library/big", "v1", &manifest).expect(201);
    let edge = Edge::of(&upstream, &[]);
    edge.web().get("/v2/hub/library/big/manifests/v1").expect(200);
    std::thread::scope(|scope| {
        for _ in 0..32 {
            scope.spawn(|| {
                let blob = edge.web().get(&format!("/v2/hub/library/big/blobs/{digest}")).expect(200);
                assert!(blob.body == layer, "the blob has other bytes");
            });
        }
    });
    upstream.has_given(&format!("/v2/library/big/blobs/{digest}"), 1);
}

#[test]
fn a_tag_that_moved_is_followed_and_one_that_never_moves_is_not_asked_for() {
    let upstream = Upstream::start(false);
    let first = push::image(&upstream.web(), "library/app", "latest", "one");
    push::image(&upstream.web(), "library/app", "1.0.0", "one");
    let edge = Edge::of(&upstream, &["proxy_cache_immutable_tags=*.*.*"]);
    assert_eq!(edge.pull("hub/library/app", "latest"), first.digest);
    assert_eq!(edge.pull("hub/library/app", "1.0.0"), first.digest);
    let second = push::image(&upstream.web(), "library/app", "latest", "two");
    push::image(&upstream.web(), "library/app", "1.0.0", "two");
    assert_eq!(edge.pull("hub/library/app", "latest"), second.digest);
    assert_eq!(edge.pull("hub/library/app", "1.0.0"), first.digest);
}

#[test]
fn an_index_keeps_its_bytes_and_its_children_come_when_they_are_asked_for() {
    let upstream = Upstream::start(false);
    let web = upstream.web();
    let [one, two] = ["amd64", "arm64"].map(|seed| push::image(&web, "library/app", seed, seed));
    let index = push::index(&[&one.manifest, &two.manifest]).to_string().into_bytes();
    push::manifest(&web, "library/app", "both", &index).expect(201);
    let edge = Edge::of(&upstream, &[]);
    let got = edge.web().get("/v2/hub/library/app/manifests/both").expect(200);
    assert_eq!((got.body, got.headers["Content-Type"].to_str().unwrap()), (index, push::INDEX));
    assert_eq!(edge.pull("hub/library/app", &two.digest), two.digest);
    assert_eq!(upstream.gave("GET", &format!("/v2/library/app/manifests/{}", one.digest)), 0);
    let tags = edge.web().get("/v2/hub/library/app/tags/list?n=2").expect(200);
    assert_eq!(tags.json()["tags"], json!(["amd64", "arm64"]));
    assert!(tags.header("Link").contains("rel=\"next\""), "{tags:?}");
}

#[test]
fn a_cache_keeps_within_its_bytes_and_what_was_pushed_stays() {
    let upstream = Upstream::start(false);
    let layer = |seed: u8| noise(1 << 20, seed.into());
    let web = upstream.web();
    for seed in 1..=4 {
        let config = format!("{{\"seed\":{seed}}}").into_bytes();
        push::blob(&web, "library/app", &config);
        push::blob(&web, "library/app", &layer(seed));
        let manifest = push::image_manifest(&config, &[&layer(seed)]).to_string().into_bytes();
        push::manifest(&web, "library/app", &format!("v{seed}"), &manifest).expect(201);
    }
    let edge = Edge::of(&upstream, &["proxy_cache_bytes=2500KiB", "proxy_cache_pins=library/app:v2"]);
    edge.pull("hub/library/app", "v1");
    // The same layer in an image of our own.
    let admin = edge.node.admin();
    push::project(&admin, "shop", true);
    let pushed = push::blob(&admin, "shop/app", &layer(1));
    push::blob(&admin, "shop/app", b"{}");
    let manifest = push::image_manifest(b"{}", &[&layer(1)]).to_string().into_bytes();
    push::manifest(&admin, "shop/app", "v1", &manifest).expect(201);
    (2..=4).for_each(|seed| drop(edge.pull("hub/library/app", &format!("v{seed}"))));
    wait::until("the cache to let go of an image", SOON, || {
        let metrics = edge.web().get("/metrics").expect(200).text();
        let line = metrics.lines().find(|line| line.starts_with("portolan_proxy_evicted_bytes_total"))?;
        (line.rsplit(' ').next()?.parse::<u64>().ok()? >= 1 << 20).then_some(())
    });
    let blob = |seed: u8| format!("/v2/library/app/blobs/{}", tests::image::digest_of(&layer(seed)));
    for tag in ["v3", "v2", "v1"] {
        edge.pull("hub/library/app", tag);
    }
    // It was the least used, so it was evicted and fetched again.
    upstream.has_given(&blob(3), 2);
    // It is pinned.
    upstream.has_given(&blob(2), 1);
    // Its bytes stayed with the image that was pushed.
    upstream.has_given(&blob(1), 1);
    edge.web().get(&format!("/v2/shop/app/blobs/{pushed}")).expect(200);
}
