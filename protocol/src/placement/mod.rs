//! Placement of images at sites, as a function of the policies, the roster, the image records and the time.
//!
//! Every site computes its own part and negotiates nothing. A [`PlacementRule`] is a parsed policy. A
//! [`ProjectPlacement`] joins the rules of one project with the sites that may hold it.

mod order;
mod overrides;
mod project;
mod rank;
mod rule;
mod sites;
#[cfg(test)]
mod tests;
mod versions;

pub(crate) use order::latest;
#[cfg(test)]
pub(crate) use order::one_count;
pub use overrides::{bind_names, named_sites, override_at, with_names};
pub use project::{Assignment, PlacementDecision, ProjectPlacement, Residency};
pub use rank::CopyRank;
pub use rule::{ImageMismatch, PlacedImage, PlacementRule, PolicySyntaxError};
pub use sites::PlacedSite;
pub(crate) use versions::{VersionRange, resembles_release};
