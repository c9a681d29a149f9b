//! Meshes with an authority in each of several regions.

mod copies;
mod one_name;
mod promotion;
mod residency;
mod second_copy;

use tests::mesh::accounts::until_let_in;
use tests::mesh::prune::{in_step, run};
use tests::mesh::push_copies::join;
use tests::mesh::{setup, until_administered};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};

/// The size of a layer that does not travel with its manifest.
const LAYER: usize = 200_000;

/// The first site of a mesh, which has the name of its region.
fn first_region(setup: Setup) -> TestNode {
    let eu = TestNode::with(setup);
    run(&eu, "mesh rename eu");
    run(&eu, "mesh label eu region=eu");
    eu
}

/// A further authority in a region of its name.
fn further_region(first: &TestNode, name: &str) -> TestNode {
    ready(first, join(first, name, &format!("--authority --label region={name}")))
}

fn ready(first: &TestNode, authority: TestNode) -> TestNode {
    until_administered(&authority);
    until_let_in(&authority, ADMIN, PASSWORD);
    in_step(first, &authority);
    authority
}

/// The regions `eu` and `us`.
fn two_regions() -> (TestNode, TestNode) {
    let eu = first_region(setup(None));
    let us = further_region(&eu, "us");
    (eu, us)
}
