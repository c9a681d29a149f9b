//! Nodes as upstreams of each other, with and without a login.

use std::fs;

use crate::mesh::prune::run;
use crate::node::{ADMIN, PASSWORD, TestNode};
use crate::web::Web;

/// A public repository of the upstream, in the cache `hub`.
pub const PUBLIC: &str = "hub/library/nginx";
/// A repository there that only the login opens.
pub const PRIVATE: &str = "hub/alice/payroll";

/// The flags that give an import or an upstream the administrator's login at another node.
pub fn login_flags(node: &TestNode) -> String {
    let file = node.data().join("../password");
    fs::write(&file, PASSWORD).unwrap();
    format!("--login {ADMIN} --secret-file {}", file.display())
}

/// Adds another node as an upstream.
pub fn add_upstream(node: &TestNode, name: &str, url: &str, flags: &str) {
    run(node, format!("upstream create {name} --url {url} --public --private-address {flags}").trim_end());
}

/// Whether a client gets a manifest with all its layers.
pub fn pulls(web: &Web, repository: &str, tag: &str) -> bool {
    let manifest = web.get(&format!("/v2/{repository}/manifests/{tag}"));
    let gets = |layer: &serde_json::Value| {
        web.get(&format!("/v2/{repository}/blobs/{}", layer["digest"].as_str().unwrap())).status == 200
    };
    manifest.status == 200 && manifest.json()["layers"].as_array().unwrap().iter().all(gets)
}
