//! docker: one engine pushes, another pulls the same bytes and runs them; mounts across repositories; an index.

use serde_json::json;
use tests::mesh;
use tests::{
    clients::crane::{self, Crane},
    dockerd::{Dockerd, PROGRAMS},
    image::{LOADED_NAME, images},
    node::{ADMIN, PASSWORD, Registry, TestNode},
    push, wait,
};

use super::{PRIVATE, plain_and_tls};

plain_and_tls!([PROGRAMS[0], PROGRAMS[1], PROGRAMS[2], crane::PROGRAM], story);

fn story(_node: &TestNode, registry: &Registry) {
    let images = images();
    let name = format!("{PRIVATE}:1.0");
    let pushing = Dockerd::start(registry, None);
    let docker = pushing.docker(registry);
    docker.load(&images.archive, LOADED_NAME, &name);
    docker.push(&name).expect_failure();
    docker.login(ADMIN, "wrong").expect_failure();
    docker.login(ADMIN, PASSWORD).expect_success();
    docker.push(&name).expect_success();

    // The engine asks for a mount from where it pushed before.
    docker.tag(&name, "other/app:1.0");
    let said = docker.push("other/app:1.0").expect_success().stdout();
    assert!(said.contains(&format!("Mounted from {PRIVATE}")), "{said}");

    let pulling = Dockerd::start(registry, None);
    let other = pulling.docker(registry);
    other.pull(&name).expect_failure();
    other.login(ADMIN, PASSWORD).expect_success();
    other.pull(&name).expect_success();
    assert_eq!(other.digests(&name), docker.digests(&name));
    assert_eq!(other.id(&name), docker.id(&name));
    assert_eq!(other.layers(&name), docker.layers(&name));
    assert!(other.save(&name).exists());
    if images.is_runnable() {
        assert_eq!(other.run(&name), "ashore");
    }
    other.pull("other/app:1.0").expect_success();
    assert_eq!(other.digests("other/app:1.0"), docker.digests(&name));

    // Out of an index the engine takes its own platform and remembers the index.
    let crane = Crane::at(registry);
    crane.login(ADMIN, PASSWORD);
    let multi = format!("{PRIVATE}:multi");
    crane.push(&images.multi.layout, &multi);
    other.pull(&multi).expect_success();
    assert!(other.digests(&multi).contains(&images.multi.digest));
    other.pull(&format!("{PRIVATE}:none")).expect_failure();

    // Nobody has to sign in to pull from `library`, and its name may be left out.
    docker.tag(&name, "library/boat:1");
    docker.push("library/boat:1").expect_success();
    let pushed = docker.digests(&name);
    let stranger = Dockerd::start(registry, None);
    let docker = stranger.docker(registry);
    docker.pull("library/boat:1").expect_success();
    docker.pull("boat:1").expect_success();
    assert_eq!(docker.digests("boat:1"), pushed);
    docker.tag("boat:1", "library/boat:2");
    docker.push("library/boat:2").expect_failure();
}

#[test]
fn real_client_over_tls_with_the_old_image_store() {
    let (node, name) = (TestNode::tls(), format!("{PRIVATE}:1.0"));
    let engine = Dockerd::old(&node.registry());
    let docker = engine.docker(&node.registry());
    docker.load(&images().archive, LOADED_NAME, &name);
    docker.login(ADMIN, PASSWORD).expect_success();
    docker.push(&name).expect_success();
    let pushed = docker.id(&name);
    engine.client().ok(&["image", "rm", "--force", &pushed]);
    docker.pull(&name).expect_success();
    assert_eq!(docker.id(&name), pushed);
}

#[test]
fn a_pull_at_a_cut_off_site_ends_with_its_reason_and_without_retries() {
    tests::tools::need(&PROGRAMS);
    let mut first = TestNode::with(mesh::setup(None));
    let second = TestNode::with(mesh::setup(Some(mesh::invite(&first, "ship", &[]))));
    // Too large to travel with its manifest.
    let layer = vec![7; 200_000];
    let rootfs = json!({"type": "layers", "diff_ids": [push::blob(&first.admin(), "library/app", &layer)]});
    let config = json!({"architecture": "amd64", "os": "linux", "rootfs": rootfs}).to_string().into_bytes();
    let config_path = format!("/v2/library/app/blobs/{}", push::blob(&first.admin(), "library/app", &config));
    let manifest = push::image_manifest(&config, &[&layer]).to_string();
    push::manifest(&first.admin(), "library/app", "1", manifest.as_bytes()).expect(201);
    push::image(&first.admin(), "library/app", "2", "never pulled");
    wait::until("both tags", mesh::SOON, || {
        (mesh::said(&second, &["status"])["node"]["counts"]["tags"] == 2).then_some(())
    });
    wait::until("the manifest", mesh::SOON, || {
        (second.web().get("/v2/library/app/manifests/1").status == 200).then_some(())
    });
    wait::until("the configuration", mesh::SOON, || (second.web().get(&config_path).status == 200).then_some(()));
    first.stop();
    wait::until("the first site is missed", mesh::SOON, || {
        mesh::said(&second, &["mesh", "sites"]).as_array()?.iter().any(|site| site["fresh"] == false).then_some(())
    });
    let engine = Dockerd::start(&second.registry(), None);
    // The site lacks a layer of the first image, and the manifest of the second. Docker asks for that by a `HEAD`,
    // whose response has no body.
    for (image, reason) in
        [("library/app:1", "sites that can't be reached"), ("library/app:2", "424 Failed Dependency")]
    {
        let said = engine.docker(&second.registry()).pull(image).expect_failure();
        assert!(said.contains(reason) && !said.contains("Retrying"), "{said}");
    }
}
