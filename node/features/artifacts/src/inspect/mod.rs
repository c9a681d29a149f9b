//! Inspection of an image's contents, the origin of its bytes, and the usage of upstreams and projects.

mod contents;
mod tags;
mod transfers;
mod usage;

pub use contents::{InspectedImage, MAX_DOCUMENT};
pub use transfers::TransferFilter;
