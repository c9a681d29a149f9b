//! Replication policies at this node: the inputs of [`protocol::placement`], and the answers that explain its result.
//! The policies themselves are a governed kind.

mod inventory;
mod parts;
mod view;

pub use inventory::{CoveredRepositories, RepositoryInventory};
pub use parts::{ImagePart, ImageParts};
pub use view::PlacementView;
pub(super) use view::UnseenSites;
