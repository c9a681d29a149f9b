//! The error for failures that no caller caused.

use base::workers::LostTask;

use crate::meta::MetaError;
use crate::store::StoreError;

/// An internal error: storage failed or a task was lost.
#[derive(Debug, thiserror::Error)]
pub enum InternalError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The task that ran the work was lost.
    #[error(transparent)]
    Lost(#[from] LostTask),
}

impl From<MetaError> for InternalError {
    fn from(error: MetaError) -> Self {
        Self::Store(error.into())
    }
}
