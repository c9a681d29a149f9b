//! Imports from the files that skopeo and Docker write.

use tests::clients::Client;
use tests::clients::skopeo::PROGRAM;
use tests::dockerd::{self, Dockerd};
use tests::image::{LOADED_NAME, images};
use tests::node::TestNode;
use tests::tools;

use super::{assert_whole, import};

#[test]
fn a_layout_of_skopeo_comes_over_as_a_directory_and_as_an_archive() {
    tools::need(&[PROGRAM]);
    let (multi, single) = (&images().multi, &images().single);
    let skopeo = Client::new(PROGRAM).leading(&["--insecure-policy"]);
    let (directory, archive) =
        (skopeo.file("layout").display().to_string(), skopeo.file("saved.tar").display().to_string());
    let copy = |from: &str, to: &str| skopeo.ok(&["copy", "--all", "--preserve-digests", from, to]);
    copy(&multi.oci(), &format!("oci:{directory}:v1"));
    copy(&single.oci(), &format!("oci:{directory}:v2"));
    copy(&single.oci(), &format!("oci-archive:{archive}:docker.io/library/boat:v3"));

    let node = TestNode::plain();
    let here = node.admin();
    let refused = node.cli(&["import", "oci-layout", &directory]).expect_failure();
    assert!(refused.contains("--to PROJECT/REPOSITORY"), "a tag alone says no repository: {refused}");
    let (exit, done) = import(&node, &["oci-layout", &directory, "--to", "shop/boat"]);
    assert_eq!((exit, &done["failed"], &done["images"]), (Some(0), &0.into(), &2.into()), "{done}");
    assert_whole(&here, "shop/boat", "v1", &multi.manifest());
    assert_whole(&here, "shop/boat", "v2", &single.manifest());
    let (exit, done) = import(&node, &["oci-layout", &archive, "--publish", "library"]);
    assert_eq!((exit, &done["bytes"], &done["blobs"]["sent"]), (Some(0), &0.into(), &0.into()), "it was here: {done}");
    assert_whole(&here, "library/boat", "v3", &single.manifest());
}

#[test]
fn what_docker_saves_comes_over() {
    let [engine, first, second] = dockerd::PROGRAMS;
    tools::need(&[engine, first, second]);
    let node = TestNode::plain();
    let registry = node.registry();
    let engine = Dockerd::start(&registry, None);
    let docker = engine.docker(&registry);
    docker.load(&images().archive, LOADED_NAME, "shop/boat:v1");
    let saved = docker.save("shop/boat:v1").display().to_string();
    let (exit, done) = import(&node, &["oci-layout", &saved]);
    assert_eq!((exit, &done["failed"], &done["images"]), (Some(0), &0.into(), &1.into()), "{done}");
    let manifest = node.admin().get("/v2/shop/boat/manifests/v1").expect(200);
    assert_whole(&node.admin(), "shop/boat", "v1", &manifest.body);
    let config = manifest.json()["config"]["digest"].as_str().unwrap().to_owned();
    let config = node.admin().get(&format!("/v2/shop/boat/blobs/{config}")).expect(200).json();
    assert_eq!(config["rootfs"]["diff_ids"].to_string(), docker.layers("shop/boat:v1").trim());
}
