//! Helpers for the tests of the page: two sites, an outage between them, and commands taken from the page.

use serde_json::Value;
use tests::image::digest_of;
use tests::node::{Setup, TestNode};
use tests::push::{self, PushedImage};
use tests::wait;

use super::{PAGE, commands};
use crate::mesh::{SOON, invite, said, setup, until_administered};

/// Joins an authority, at which the administrator can log in.
pub(in crate::mesh) fn authority(first: &TestNode, name: &str, skew: i64) -> TestNode {
    let mut node = TestNode::with(Setup { skew, ..setup(Some(invite(first, name, &["--authority"]))) });
    node.setup_mut().environment.clear();
    until_administered(&node);
    agree(first, &node);
    node
}

/// A first site, and an authority called `shop`.
pub(in crate::mesh) fn two_sites() -> (TestNode, TestNode) {
    let first = TestNode::with(setup(None));
    let shop = authority(&first, "shop", 0);
    (first, shop)
}

/// Waits until both hold the same records.
pub(in crate::mesh) fn agree(one: &TestNode, other: &TestNode) {
    let records = |node| said(node, &["mesh", "status"])["fingerprint"].as_str().unwrap().to_owned();
    wait::until("the same records at both sites", SOON, || (records(one) == records(other)).then_some(()));
}

/// Acts at one site and later at the other, each time while the other is down. Then they reconnect.
pub(in crate::mesh) fn apart<A, B>(
    one: &mut TestNode,
    earlier: impl FnOnce(&TestNode) -> A,
    other: &mut TestNode,
    later: impl FnOnce(&TestNode) -> B,
) -> (A, B) {
    agree(one, other);
    other.stop();
    let earlier = earlier(one);
    one.stop();
    other.restart();
    let later = later(other);
    one.restart();
    agree(one, other);
    (earlier, later)
}

/// Runs a command that the page prints, with `values` for its words in capitals. Returns all it printed.
#[track_caller]
pub(in crate::mesh) fn typed(node: &TestNode, command: &str, values: &[&str]) -> String {
    assert!(commands(PAGE).any(|printed| printed == command), "the page does not print `portolan {command}`");
    let mut values = values.iter();
    let fill = |word: &str| match word.find(char::is_uppercase) {
        Some(at) => format!("{}{}", &word[..at], values.next().unwrap()),
        None => word.to_owned(),
    };
    let words: Vec<String> = command.split(' ').map(fill).collect();
    // There is no terminal at which to confirm.
    let words: Vec<&str> = words.iter().map(String::as_str).chain(["--yes"]).collect();
    node.cli(&words).expect_success().everything()
}

/// Pushes an image to `REPOSITORY:TAG`.
pub(in crate::mesh) fn put(node: &TestNode, name: &str, seed: &str) -> PushedImage {
    let (repository, tag) = name.split_once(':').unwrap();
    push::image(&node.admin(), repository, tag, seed)
}

/// Waits until `REPOSITORY:TAG` or `REPOSITORY@DIGEST` gives this image, with all its bytes.
pub(in crate::mesh) fn pulls(node: &TestNode, name: &str, image: &PushedImage) {
    let (repository, reference) = name.split_once(['@', ':']).unwrap();
    let blobs = image.layers.iter().chain([&image.config]).map(|blob| (format!("blobs/{}", digest_of(blob)), blob));
    for (path, bytes) in [(format!("manifests/{reference}"), &image.manifest)].into_iter().chain(blobs) {
        let path = format!("/v2/{repository}/{path}");
        wait::until(&path, SOON, || (node.admin().get(&path).body == *bytes).then_some(()));
    }
    node.await_kept();
}

/// The tags in conflict, sorted.
pub(in crate::mesh) fn conflicts(node: &TestNode) -> Vec<String> {
    let listed = said(node, &["conflicts", "list"]);
    let tags = listed.as_array().unwrap().iter().filter(|conflict| conflict["kind"] == "tag");
    let mut tags: Vec<_> = tags.map(|conflict: &Value| conflict["what"].as_str().unwrap().to_owned()).collect();
    tags.sort();
    tags
}
