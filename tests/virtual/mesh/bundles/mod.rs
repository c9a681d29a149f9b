//! Sites that sync by bundles alone.

mod refusals;
mod rounds;

use std::path::Path;

use serde_json::Value;
use tests::image::digest_of;
use tests::mesh::bundles::{cut, export, import_partly, joined, layered, noise, serves};
use tests::mesh::sites::own_name as name_of;
use tests::mesh::{SOON, said, setup, site};
use tests::node::TestNode;
use tests::{push, wait};
