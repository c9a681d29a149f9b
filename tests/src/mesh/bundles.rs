//! Sites that sync by bundles alone.

use std::path::Path;

use serde_json::Value;

use crate::image::digest_of;
use crate::mesh::{SOON, invite, said, setup, site};
use crate::node::TestNode;
use crate::push::{self, PushedImage};
use crate::{port, wait};

/// A site that has joined, and reads the newest level.
pub fn joined(hq: &TestNode, name: &str, more: &[&str]) -> TestNode {
    let mut node = TestNode::with(setup(Some(invite(hq, name, more))));
    node.setup_mut().environment.clear();
    wait::until("the link", SOON, || site(hq, name).filter(|site| site["fresh"] == true));
    for node in [hq, &node] {
        wait::until("level 2", SOON, || (said(node, &["mesh", "status"])["level"] != 1).then_some(()));
    }
    node
}

/// Moves every site to a port that no other knows, so that none reaches another.
pub fn cut(sites: &mut [&mut TestNode]) {
    sites.iter_mut().for_each(|node| node.stop());
    for node in sites {
        let listen = format!("127.0.0.1:{}", port::free());
        node.setup_mut().environment = vec![("PORTOLAN__MESH__LISTEN".to_owned(), listen)];
        node.restart();
    }
}

/// Exports a bundle into a folder; returns its path and the report.
#[track_caller]
pub fn export(node: &TestNode, folder: &Path, name: &str, more: &[&str]) -> (String, Value) {
    let file = folder.join(name).display().to_string();
    let report = said(node, &[&["bundle", "export", &file], more].concat());
    assert_eq!(report["bytes"], std::fs::metadata(&file).unwrap().len());
    (file, report)
}

/// Imports a bundle of which something may be left out.
#[track_caller]
pub fn import_partly(node: &TestNode, file: &str) -> Value {
    let outcome = node.cli(&["bundle", "import", file, "--output", "json"]);
    assert!(matches!(outcome.code(), Some(0 | 7)), "{outcome:?}\n{}", node.log());
    serde_json::from_str(&outcome.stdout()).unwrap()
}

/// Bytes that don't repeat.
pub fn noise(seed: &str, length: usize) -> Vec<u8> {
    (0..).flat_map(|n| digest_of(format!("{seed}{n}").as_bytes()).into_bytes()).take(length).collect()
}

/// Pushes an image with a base layer and a small one of its own.
pub fn layered(node: &TestNode, repository: &str, tag: &str, base: &[u8], seed: &str) -> PushedImage {
    let (web, config, own) = (node.admin(), format!("{{\"seed\":\"{seed}\"}}").into_bytes(), noise(seed, 500));
    for blob in [base, &config, &own] {
        push::blob(&web, repository, blob);
    }
    let manifest = push::image_manifest(&config, &[base, &own]).to_string().into_bytes();
    push::manifest(&web, repository, tag, &manifest).expect(201);
    PushedImage { digest: digest_of(&manifest), manifest, config, layers: vec![base.to_vec(), own] }
}

/// Checks that a site serves an image with all its bytes to an anonymous client.
#[track_caller]
pub fn serves(node: &TestNode, repository: &str, reference: &str, image: &PushedImage) {
    let web = node.web();
    assert!(web.get(&format!("/v2/{repository}/manifests/{reference}")).expect(200).body == image.manifest);
    for blob in image.layers.iter().chain([&image.config]) {
        assert!(web.get(&format!("/v2/{repository}/blobs/{}", digest_of(blob))).expect(200).body == *blob);
    }
}
