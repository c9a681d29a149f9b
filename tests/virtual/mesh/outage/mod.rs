//! A site serves what it had while its uplink is down, and never reports a failure as absence.

mod awkward;
mod completion;
mod deployments;
mod failures;
mod fallback;
mod in_use;
mod misses;
mod parts;
mod pushes;
mod release_model;
mod releases;
mod together;
mod whole_images;

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::outage::{LAYER, Sites, cause_cut, closed_window, image, index, layer, pull, pull_as, until_stored};
use tests::mesh::prune::{in_step, run, stores};
use tests::mesh::sync::{blob_file, metric};
use tests::push::PushedImage;
use tests::web::{Answer, Web};

use super::*;
