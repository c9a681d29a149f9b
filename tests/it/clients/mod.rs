//! Each registry client's usual workflow against a node, over plain HTTP and over TLS.
//!
//! Every module runs the same steps, as far as its client can: rejection when signed out or with a wrong password, then
//! sign in, push, list, pull elsewhere, copy and delete. Each test has its own node.

mod buildah;
mod containerd;
mod cosign;
mod crane;
mod docker;
mod fleet;
mod helm;
mod login;
mod oras;
mod podman;
mod skopeo;

use tests::node::{ADMIN, PASSWORD, Registry, TestNode};
use tests::tools;

/// A repository in a project that the first push creates, private.
const PRIVATE: &str = "shop/till/app";

/// Runs `test` against a fresh node if all `programs` are installed.
fn tell(programs: &[&str], start: fn() -> TestNode, story: fn(&TestNode, &Registry)) {
    tools::need(programs);
    let node = start();
    story(&node, &node.registry());
}

/// The administrator as `name:password`.
fn admin() -> String {
    format!("{ADMIN}:{PASSWORD}")
}

/// Declares the two tests of a test: over plain HTTP and over TLS. `tests/run` picks its stage by their names.
macro_rules! plain_and_tls {
    ($programs:expr, $story:path) => {
        #[test]
        fn real_client_over_http() {
            $crate::clients::tell(&$programs, tests::node::TestNode::plain, $story);
        }

        #[test]
        fn real_client_over_tls() {
            $crate::clients::tell(&$programs, tests::node::TestNode::tls, $story);
        }
    };
}
use plain_and_tls;
