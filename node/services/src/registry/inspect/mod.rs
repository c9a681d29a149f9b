//! What an image is made of, where its bytes came from, and what upstreams and projects use.

mod contents;
mod tags;
mod transfers;
mod usage;

pub use contents::{InspectedImage, MAX_DOCUMENT};
pub use transfers::TransferFilter;
