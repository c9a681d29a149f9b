//! The search for a blob's traces at a node that must know nothing of it.

use std::fs;
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};

use crate::image::digest_of;
use crate::node::TestNode;

/// Leading bytes of a blob that are searched for.
const SAMPLE: usize = 256;

/// The log or the first file of a node that has the blob's digest, as text or as bytes, or the start of its content.
pub fn find(node: &TestNode, blob: &[u8]) -> Option<PathBuf> {
    let digest = digest_of(blob);
    // Logs and tables abbreviate digests to this length.
    let short = &digest["sha256:".len()..][..12];
    if node.log().contains(short) {
        return Some("log".into());
    }
    find_below(&node.data(), &[short.as_bytes(), &Sha256::digest(blob)]).or_else(|| find_content(node, blob))
}

/// The first file of a node that has the start of the blob's content.
pub fn find_content(node: &TestNode, blob: &[u8]) -> Option<PathBuf> {
    find_below(&node.data(), &[&blob[..blob.len().min(SAMPLE)]])
}

fn find_below(directory: &Path, parts: &[&[u8]]) -> Option<PathBuf> {
    fs::read_dir(directory).expect("the directory lists").flatten().find_map(|entry| {
        let path = entry.path();
        if path.is_dir() {
            return find_below(&path, parts);
        }
        // The ballast is large and holds only filler.
        let is_read = path.is_file() && !entry.file_name().to_string_lossy().contains("ballast");
        let bytes = if is_read { fs::read(&path).expect("the file can be read") } else { Vec::new() };
        let is_in = |part: &&[u8]| contains(&bytes, part) || contains(entry.file_name().as_encoded_bytes(), part);
        parts.iter().any(is_in).then_some(path)
    })
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window[0] == part[0] && window == part)
}
