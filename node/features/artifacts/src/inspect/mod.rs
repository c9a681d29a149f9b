//! Inspection of an image's contents, the origin of its bytes, and the usage of upstreams and projects.

pub(crate) mod contents;
mod tags;
pub(crate) mod transfers;
mod usage;
