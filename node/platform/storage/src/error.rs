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

/// Lets `?` convert failures of the store and lost tasks to an error that wraps an [`InternalError`].
#[macro_export]
macro_rules! wraps_internal {
    ($error:ty) => {
        $crate::wraps_internal!($error: $crate::meta::MetaError, $crate::store::StoreError, base::workers::LostTask);
    };
    ($error:ty: $($cause:ty),+) => {
        $(impl From<$cause> for $error {
            fn from(cause: $cause) -> Self {
                $crate::error::InternalError::from(cause).into()
            }
        })+
    };
}
