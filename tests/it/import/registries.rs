//! Imports from a registry without Portolan's extensions: Debian's `docker-registry`, which has no referrers API.

use std::time::Duration;

use serde_json::json;
use tests::image::digest_of;
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::{process, push, wait};

use super::{about, assert_whole, import, secret};
use tests::upstream::{LOGIN, Upstream};

/// Counts the blobs that were pulled from it.
fn pulled(upstream: &Upstream) -> u64 {
    let is_pull = |line: &&str| line.contains("\"GET /v2/") && line.contains("/blobs/sha256:");
    upstream.log().lines().filter(is_pull).count() as u64
}

/// Waits until `count` blobs were pulled, since a registry logs a request after serving it.
#[track_caller]
fn await_pulled(upstream: &Upstream, count: u64) {
    let what = format!("{count} blobs pulled");
    wait::until(&what, Duration::from_secs(60), || (pulled(upstream) == count).then_some(()));
}

#[test]
fn a_registry_comes_over_as_it_is_and_later_only_what_is_new() {
    let upstream = Upstream::start(true);
    let there = upstream.web();
    let one = push::image(&there, "shop/till", "v1", "one");
    let two = push::image(&there, "shop/till", "v2", "two");
    push::manifest(&there, "shop/till", "latest", &two.manifest).expect(201);
    let both = push::index(&[&one.manifest, &two.manifest]).to_string().into_bytes();
    push::manifest(&there, "shop/till", "both", &both).expect(201);
    // An SBOM, listed under a tag where there are no referrers; and a signature of cosign's older kind.
    let sbom = about(&there, "shop/till", &one.manifest, "application/vnd.example.sbom");
    let dashed = one.digest.replace(':', "-");
    let listing = push::index(&[&sbom]).to_string().into_bytes();
    push::manifest(&there, "shop/till", &dashed, &listing).expect(201);
    let signature = push::image(&there, "shop/till", &format!("{dashed}.sig"), "signature");
    let pause = push::image(&there, "pause", "3.9", "pause");

    let node = TestNode::plain();
    let password = secret(&node, LOGIN.1);
    let url = upstream.url();
    let from = ["registry", url.as_str(), "--login", LOGIN.0, "--secret-file", password.as_str()];
    let run = |more: &[&str]| import(&node, &[&from, more].concat());
    let here = node.admin();

    let (exit, planned) = run(&["--dry-run"]);
    assert_eq!((exit, &planned["failures"][0]["what"]), (Some(7), &json!("library/pause")), "{planned}");
    node.cli(&["project", "edit", "library", "--public", "false"]).expect_success();
    let (exit, planned) = run(&["--dry-run"]);
    assert_eq!((exit, &planned["images"], &planned["tags"]["sent"]), (Some(0), &json!(6), &json!(7)), "{planned}");
    assert_eq!(pulled(&upstream), 0, "nothing was fetched");
    here.get("/api/v2.0/projects/shop").expect(404);

    let (exit, done) = run(&[]);
    assert_eq!((exit, &done["failed"]), (Some(0), &json!(0)), "{done}");
    for count in ["repositories", "images", "tags", "manifests", "bytes"] {
        assert_eq!(done[count], planned[count], "the dry run said exactly what would be done: {count}");
    }
    for (reference, manifest) in
        [("v1", &one.manifest), ("v2", &two.manifest), ("latest", &two.manifest), ("both", &both), (&*dashed, &listing)]
    {
        assert_whole(&here, "shop/till", reference, manifest);
    }
    assert_whole(&here, "shop/till", &format!("{dashed}.sig"), &signature.manifest);
    assert_whole(&here, "library/pause", "3.9", &pause.manifest);
    let referrers = here.get(&format!("/v2/shop/till/referrers/{}", one.digest)).expect(200).json();
    assert_eq!(referrers["manifests"][0]["digest"], digest_of(&sbom), "it is a referrer here: {referrers}");

    let fetched = done["blobs"]["sent"].as_u64().unwrap();
    await_pulled(&upstream, fetched);
    let three = push::image(&there, "shop/till", "v3", "three");
    let (exit, again) = run(&[]);
    assert_eq!((exit, &again["tags"]["sent"], &again["manifests"]["sent"]), (Some(0), &json!(1), &json!(1)), "{again}");
    // Its config and its layer.
    await_pulled(&upstream, fetched + 2);
    assert_whole(&here, "shop/till", "v3", &three.manifest);

    // An import to another name on the same node fetches nothing twice. An image's attachments come with it.
    let (exit, moved) = run(&["--repository", "shop/*", "--tag", "v1", "--to", "mirror/eu"]);
    assert_eq!((exit, &moved["bytes"], pulled(&upstream)), (Some(0), &json!(0), fetched + 2), "{moved}");
    let tags = here.get("/v2/mirror/eu/shop/till/tags/list").expect(200).json();
    assert_eq!(tags["tags"], json!([dashed, format!("{dashed}.sig"), "v1"]));
    assert_whole(&here, "mirror/eu/shop/till", "v1", &one.manifest);
}

#[test]
fn an_image_that_is_not_whole_there_does_not_keep_the_others() {
    let upstream = Upstream::start(false);
    let there = upstream.web();
    let broken = push::image(&there, "shop/till", "broken", "broken");
    let well = push::image(&there, "shop/till", "well", "well");
    let layer = digest_of(&broken.layers[0]);
    there.send("DELETE", &format!("/v2/shop/till/blobs/{layer}"), &[], &[]).expect(202);

    let node = TestNode::plain();
    let (exit, done) = import(&node, &["registry", &upstream.url()]);
    assert_eq!((exit, &done["failed"], &done["images"]), (Some(7), &json!(1), &json!(1)), "{done}");
    assert_eq!(done["failures"][0]["what"], "shop/till:broken");
    assert!(done["failures"][0]["cause"].as_str().unwrap().contains(&layer), "{done}");
    assert_whole(&node.admin(), "shop/till", "well", &well.manifest);
    node.admin().get("/v2/shop/till/manifests/broken").expect(404);

    // After a repair at the source, the same command imports it and nothing else.
    push::blob(&there, "shop/till", &broken.layers[0]);
    let (exit, done) = import(&node, &["registry", &upstream.url()]);
    assert_eq!((exit, &done["blobs"]["sent"], &done["tags"]["here"]), (Some(0), &json!(1), &json!(1)), "{done}");
    assert_whole(&node.admin(), "shop/till", "broken", &broken.manifest);
}

#[test]
fn who_may_not_push_imports_nothing() {
    let upstream = Upstream::start(false);
    push::image(&upstream.web(), "shop/till", "v1", "one");
    let node = TestNode::plain();
    let guest = json!({ "username": "guest", "email": "guest@example.org", "realname": "guest", "password": LOGIN.1 });
    node.admin().post_json("/api/v2.0/users", &guest).expect(201);
    let password = secret(&node, LOGIN.1);
    let (exit, done) = import(&node, &["registry", &upstream.url(), "--user", "guest", "--password-file", &password]);
    assert_eq!((exit, &done["failed"], &done["blobs"]["sent"]), (Some(7), &json!(1), &json!(0)), "{done}");
    node.admin().get("/api/v2.0/projects/shop").expect(404);
}

#[test]
fn a_node_elsewhere_is_imported_to_from_any_machine() {
    let there = TestNode::plain();
    let image = push::image(&there.admin(), "library/app", "v1", "far");
    let node = TestNode::tls();
    let password = secret(&node, PASSWORD);
    let (registry, url) = (node.registry(), there.registry().address());
    let root = registry.root.as_ref().expect("it speaks TLS").display().to_string();
    let address = registry.address();
    let from = ["import", "registry", &url, "--repository", "library/app"];
    let to = ["--server", &address, "--ca", &root, "--user", ADMIN, "--password-file", &password];
    let arguments: Vec<String> = from.into_iter().chain(to).map(String::from).collect();
    // `library` is public there: nobody has to log in.
    let said = process::run(&tests::node::binary(), &arguments, &[], None).expect_success().stdout();
    assert!(said.starts_with("1 image of 1 repository\n"), "{said}");
    assert_whole(&node.admin(), "library/app", "v1", &image.manifest);
}
