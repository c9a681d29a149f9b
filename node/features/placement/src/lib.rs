//! Replication policies at this node: the inputs of [`protocol::placement`], and the reports that explain its result.
//! The policies themselves are a governed kind.

mod age;
mod fallbacks;
mod history;
mod inventory;
mod ledger;
mod matrix;
mod parts;
mod plan;
mod view;
mod warnings;
mod why;

pub use inventory::{CoveredRepositories, RepositoryInventory};
pub use matrix::MatrixQuery;
pub(super) use parts::{ANY_PLATFORM, MAX_PLATFORMS, PlatformParts};
pub use parts::{ImagePart, ImageParts};
pub use view::PlacementView;
pub(super) use view::UnseenSites;

/// Most tags listed for an image in a response.
const SHOWN_TAGS: usize = 10;
