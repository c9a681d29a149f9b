//! Replication by policy on whole nodes, with faults, windows and budgets.

mod fleet;
mod limits;
mod regions;
mod standing;
mod whole;

use tests::image::digest_of;
use tests::mesh::APP;
use tests::mesh::sync::{blob_file, metric, run};
use tests::push::PushedImage;
use tests::web::Web;

use super::*;

const MIB: usize = 1 << 20;

fn join(hub: &TestNode, name: &str, more: &[&str]) -> TestNode {
    TestNode::with(setup(Some(invite(hub, name, more))))
}

fn stores(node: &TestNode, image: &PushedImage) -> bool {
    [&image.manifest, &image.config].into_iter().chain(&image.layers).all(|part| blob_file(node, part).exists())
}

/// Pushes the blobs of an image with one layer, which is too large to come with a manifest.
fn unpublished(web: &Web, repository: &str, seed: &str, size: usize) -> PushedImage {
    let config = serde_json::json!({ "os": "linux", "seed": seed }).to_string().into_bytes();
    let layer = incompressible(seed, size);
    push::blob(web, repository, &config);
    push::blob(web, repository, &layer);
    let manifest = push::image_manifest(&config, &[&layer]).to_string().into_bytes();
    PushedImage { digest: digest_of(&manifest), manifest, config, layers: vec![layer] }
}

fn image(web: &Web, repository: &str, tag: &str, size: usize) -> PushedImage {
    let image = unpublished(web, repository, &format!("{repository}:{tag}"), size);
    push::manifest(web, repository, tag, &image.manifest).expect(201);
    image
}

/// The row of a site in the status of a policy, once a condition holds of it.
#[track_caller]
fn until_row(node: &TestNode, policy: &str, site: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let (web, target) = (node.admin(), format!("/api/v2.0/mesh/replication-status?policy={policy}"));
    let mut last = Value::Null;
    let found = wait::within(SOON, || {
        last = web.get(&target).expect(200).json();
        last["policies"][0]["sites"].as_array()?.iter().find(|row| row["site"] == site && holds(row)).cloned()
    });
    found.unwrap_or_else(|| panic!("{policy} at {site}: {last:#}"))
}

#[track_caller]
fn until_state(node: &TestNode, policy: &str, site: &str, state: &str) -> Value {
    until_row(node, policy, site, |row| row["state"] == state && row["current"] == true)
}

/// Waits with `replication policy status --wait`, and returns the rows of the sites.
#[track_caller]
fn settled(node: &TestNode, policy: &str) -> Vec<Value> {
    let status = run(node, &format!("replication policy status {policy} --wait --timeout 2m"));
    status["policies"][0]["sites"].as_array().unwrap().clone()
}

/// An authority's downloads of a blob, the newest first.
fn transfers(node: &TestNode, bytes: &[u8]) -> Vec<Value> {
    until_administered(node);
    let listed = node.admin().get(&format!("/api/v2.0/mesh/node/transfers?digest={}", digest_of(bytes)));
    listed.expect(200).json()["transfers"].as_array().unwrap().clone()
}
