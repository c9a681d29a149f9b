//! Helpers for the tests of the page: two sites, an outage between them, and commands taken from the page.

use serde_json::Value;
use tests::mesh::outcomes::agree;
use tests::mesh::{invite, said, setup, until_administered};
use tests::node::{Setup, TestNode};

use super::{PAGE, commands};

/// Joins an authority, at which the administrator can log in.
pub(crate) fn authority(first: &TestNode, name: &str, skew: i64) -> TestNode {
    let mut node = TestNode::with(Setup { skew, ..setup(Some(invite(first, name, &["--authority"]))) });
    node.setup_mut().environment.clear();
    until_administered(&node);
    agree(first, &node);
    node
}

/// A first site, and an authority called `shop`.
pub(crate) fn two_sites() -> (TestNode, TestNode) {
    let first = TestNode::with(setup(None));
    let shop = authority(&first, "shop", 0);
    (first, shop)
}

/// Runs a command that the page prints, with `values` for its words in capitals. Returns all it printed.
#[track_caller]
pub(crate) fn typed(node: &TestNode, command: &str, values: &[&str]) -> String {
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

/// The tags in conflict, sorted.
pub(crate) fn conflicts(node: &TestNode) -> Vec<String> {
    let listed = said(node, &["conflicts", "list"]);
    let tags = listed.as_array().unwrap().iter().filter(|conflict| conflict["kind"] == "tag");
    let mut tags: Vec<_> = tags.map(|conflict: &Value| conflict["what"].as_str().unwrap().to_owned()).collect();
    tags.sort();
    tags
}
