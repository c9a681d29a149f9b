//! A site serves what it had while its uplink is down, and never reports a failure as absence.

mod completion;
mod fallback;
mod in_use;
mod releases;
mod soak;
mod table;
mod together;

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::outage::{
    LAYER, Sites, cause_cut, closed_window, image, index, last_cut, pull, pull_as, until_stored,
};
use tests::mesh::prune::{in_step, run, stores};
use tests::mesh::sync::{blob_file, metric};
use tests::push::PushedImage;

use super::*;
