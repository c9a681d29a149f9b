//! Sites for tests of privacy.

use crate::mesh::{invite, setup, until_administered};
use crate::node::TestNode;

/// A first site, and an authority called `other`.
pub fn two_authorities() -> (TestNode, TestNode) {
    let first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "other", &["--authority"]))));
    until_administered(&second);
    (first, second)
}
