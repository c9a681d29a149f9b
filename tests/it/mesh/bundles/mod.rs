//! Sites that sync by bundles alone.

mod deltas;
mod selection;

use tests::image::digest_of;
use tests::mesh::bundles::{cut, export, import_partly, joined, layered, noise, serves};
use tests::mesh::sites::own_name as name_of;
use tests::mesh::{SOON, said, setup};
use tests::node::TestNode;
use tests::{push, wait};

fn contains(file: &str, bytes: &[u8]) -> bool {
    std::fs::read(file).unwrap().windows(bytes.len()).any(|part| part == bytes)
}
