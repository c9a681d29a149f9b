//! The verdict on a site, from what is known of it. Every count, colour, filter, problem, metric and exit code about the
//! sites' images and tags derives from these functions. Pure.
//!
//! [`with_tag`] decides whether a site serves a withdrawn version or fails. [`with_policy`] and [`with_image`] take that
//! verdict as a fact, so no view counts a site that another shows on a withdrawn version.

mod condition;
mod image;
mod policy;
mod tag;

pub use condition::condition;
pub use image::{ImageFacts, with_image};
pub use policy::{PolicyFacts, PolicyStanding, Shortfall, counts, of_site, with_policy};
pub use tag::{TagFacts, TagFault, TagStanding, with_tag};
