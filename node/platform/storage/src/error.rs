//! The error for failures that no caller caused.


use crate::meta::MetaError;
use crate::store::Store;
use crate::store::StoreError;
use ground::workers::LostTask;
/// An internal error: storage failed or a task was lost.
#[derive(Debug, thiserror::Error)]
pub enum InternalFault {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The task that ran the work was lost.
    #[error(transparent)]
    Lost(#[from] LostTask),
}

impl From<MetaError> for InternalFault {
    fn from(error: MetaError) -> Self {
        Self::Store(error.into())
    }
}

