//! Replication by policy.

use std::path::PathBuf;

use serde_json::Value;

use crate::image::digest_of;
use crate::mesh::said;
use crate::node::TestNode;

/// Runs a command whose words have no spaces.
#[track_caller]
pub fn run(node: &TestNode, command: &str) -> Value {
    said(node, &command.split(' ').collect::<Vec<_>>())
}

/// The file in which a node stores a blob.
pub fn blob_file(node: &TestNode, bytes: &[u8]) -> PathBuf {
    let digest = digest_of(bytes);
    let hex = digest.trim_start_matches("sha256:");
    node.data().join("blobs/sha256").join(&hex[..2]).join(hex)
}

/// The value of a metric without labels, named without its prefix.
pub fn metric(node: &TestNode, name: &str) -> u64 {
    let (text, start) = (node.web().get("/metrics").expect(200).text(), format!("portolan_{name} "));
    text.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok()).unwrap_or_else(|| panic!("{name}: {text}"))
}
