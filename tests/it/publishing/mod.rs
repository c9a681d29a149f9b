//! Nothing private becomes public unless somebody asks for it, and no request succeeds with another meaning.

mod caches;
mod earlier_caches;
mod imports;
mod ways_in;
mod writers;

use std::fs;

use tests::mesh::prune::run;
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::web::Web;

/// The flags that give an import or an upstream the administrator's login at another node.
fn login_flags(node: &TestNode) -> String {
    let file = node.data().join("../password");
    fs::write(&file, PASSWORD).unwrap();
    format!("--login {ADMIN} --secret-file {}", file.display())
}

/// Adds another node as an upstream.
fn add_upstream(node: &TestNode, name: &str, url: &str, flags: &str) {
    run(node, format!("upstream create {name} --url {url} --public --private-address {flags}").trim_end());
}

/// Whether a client gets a manifest with all its layers.
fn pulls(web: &Web, repository: &str, tag: &str) -> bool {
    let manifest = web.get(&format!("/v2/{repository}/manifests/{tag}"));
    let gets = |layer: &serde_json::Value| {
        web.get(&format!("/v2/{repository}/blobs/{}", layer["digest"].as_str().unwrap())).status == 200
    };
    manifest.status == 200 && manifest.json()["layers"].as_array().unwrap().iter().all(gets)
}
