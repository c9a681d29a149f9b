//! Pushes and pulls of large layers, and pruning.

use serde_json::{Value, json};

use crate::image::digest_of;
use crate::mesh::{SOON, incompressible, invite, said, setup, until_administered};
use crate::node::{Setup, TestNode};
use crate::push::{self, PushedImage};
use crate::wait;

/// Whether the node has a file with these bytes.
pub fn stores(node: &TestNode, bytes: &[u8]) -> bool {
    let digest = digest_of(bytes);
    let hex = digest.trim_start_matches("sha256:");
    node.data().join("blobs/sha256").join(&hex[..2]).join(hex).exists()
}

/// Pushes an image with a layer of this size for each seed.
pub fn push_layers(node: &TestNode, name: &str, seeds: &[&str], size: usize) -> PushedImage {
    let (web, (repository, tag)) = (node.admin(), name.split_once(':').unwrap());
    let config = json!({ "os": "linux", "history": [{ "created_by": name }] }).to_string().into_bytes();
    let layers: Vec<Vec<u8>> = seeds.iter().map(|seed| incompressible(seed, size)).collect();
    for blob in layers.iter().chain([&config]) {
        push::blob(&web, repository, blob);
    }
    let manifest = push::image_manifest(&config, &Vec::from_iter(layers.iter().map(Vec::as_slice)));
    let manifest = manifest.to_string().into_bytes();
    push::manifest(&web, repository, tag, &manifest).expect(201);
    PushedImage { digest: digest_of(&manifest), manifest, config, layers }
}

/// Pulls an image, as soon as the node can, and waits until it is stored.
pub fn pull(node: &TestNode, repository: &str, image: &PushedImage) {
    let blobs = image.layers.iter().chain([&image.config]).map(|blob| ("blobs", blob));
    for (kind, bytes) in [("manifests", &image.manifest)].into_iter().chain(blobs) {
        let path = format!("/v2/{repository}/{kind}/{}", digest_of(bytes));
        wait::until(&path, SOON, || (node.admin().get(&path).body == *bytes).then_some(()));
    }
    node.await_kept();
}

/// Runs a command that is given as one line.
pub fn run(node: &TestNode, command: &str) -> Value {
    said(node, &Vec::from_iter(command.split(' ').chain(["--yes"])))
}

/// Waits until both have the same records.
pub fn in_step(one: &TestNode, other: &TestNode) {
    let records = |node| run(node, "mesh status")["fingerprint"].clone();
    wait::until("the same records", SOON, || (records(one) == records(other)).then_some(()));
}

/// Prunes whatever was pulled, and returns the job's result.
pub fn prune(node: &TestNode) -> Value {
    run(node, "job run prune --set unused_for=0s --wait")["result"].clone()
}

/// A hub and an authority called `shop`, whose answers that a blob exists do not delay pruning.
pub fn two_sites() -> (TestNode, TestNode) {
    let brief = |mut setup: Setup| {
        setup.config.push_str("[gc]\nexists_lease = \"1ms\"\n");
        setup
    };
    let hub = TestNode::with(brief(setup(None)));
    let mut shop = TestNode::with(brief(setup(Some(invite(&hub, "shop", &["--authority"])))));
    shop.setup_mut().environment.clear();
    until_administered(&shop);
    in_step(&hub, &shop);
    (hub, shop)
}

/// Creates a policy that wants only the tags `keep*` at a site, and prunes the rest there.
pub fn lean(node: &TestNode, name: &str) {
    let site = run(node, "mesh status")["site"].as_str().unwrap().to_owned();
    let arguments = ["replication", "policy", "create", name, "--to", &site, "--tag", "keep*", "--prune-copies"];
    wait::until("a mesh that takes policies", SOON, || node.cli(&arguments).succeeded().then_some(()));
}
