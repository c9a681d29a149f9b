//! Transfer errors, classified by whether a retry may help.

use std::time::Duration;

use client::{UpstreamError, UpstreamWriteError};
use content::{BlobError, ManifestError, TagError};
use registry::UploadError;
use storage::error::InternalError;
use storage::meta::MetaError;
use storage::uploads::StagingError;
use transfer::FetchError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    /// The other registry gave no usable response.
    #[error(transparent)]
    Upstream(#[from] UpstreamError),
    /// The other registry rejected the request with this status.
    #[error("{1}")]
    Declined(u16, String),
    /// A transient error.
    #[error("{0}")]
    Passing(String),
    /// An error that persists until something changes.
    #[error("{0}")]
    Lasting(String),
    /// The image was copied, but an attachment was not.
    #[error("{0}")]
    Incomplete(String),
    /// The destination is where this change was first made.
    #[error("this change came from there")]
    CameFromThere,
    /// An index that is left out.
    #[error("the index has none of the rule's platforms")]
    NoPlatform,
}

impl TransferError {
    pub(super) fn lasting(why: impl std::fmt::Display) -> Self {
        Self::Lasting(why.to_string())
    }

    pub(super) const fn is_passing(&self) -> bool {
        match self {
            Self::Upstream(error) => error.is_passing(),
            Self::Passing(_) => true,
            Self::Declined(..) | Self::Lasting(_) | Self::Incomplete(_) | Self::CameFromThere | Self::NoPlatform => {
                false
            }
        }
    }

    /// Whether the other registry accepts no requests at all, so that every other task would fail too.
    pub(super) const fn is_outage(&self) -> bool {
        matches!(
            self,
            Self::Upstream(
                UpstreamError::Unreachable { .. } | UpstreamError::Resting { .. } | UpstreamError::Limited { .. }
            )
        )
    }

    pub(super) const fn retry_after(&self) -> Option<Duration> {
        if let Self::Upstream(error) = self { error.retry_after() } else { None }
    }
}

impl From<UpstreamWriteError> for TransferError {
    fn from(error: UpstreamWriteError) -> Self {
        match error {
            UpstreamWriteError::Upstream(error) => Self::Upstream(error),
            UpstreamWriteError::Refused { status, .. } => Self::Declined(status, error.to_string()),
        }
    }
}

impl From<FetchError> for TransferError {
    fn from(error: FetchError) -> Self {
        if matches!(error, FetchError::Unreachable(_)) {
            Self::Passing(error.to_string())
        } else {
            Self::lasting(error)
        }
    }
}

impl From<ManifestError> for TransferError {
    fn from(error: ManifestError) -> Self {
        if let ManifestError::Fetch(error) = error {
            return error.into();
        }
        let is_passing = matches!(error, ManifestError::HomeOffline(_));
        if is_passing { Self::Passing(error.to_string()) } else { Self::lasting(error) }
    }
}

impl From<BlobError> for TransferError {
    fn from(error: BlobError) -> Self {
        if let BlobError::Fetch(error) = error { error.into() } else { Self::lasting(error) }
    }
}

macro_rules! lasting {
    ($($error:ty),+) => {
        $(impl From<$error> for TransferError {
            fn from(error: $error) -> Self {
                Self::lasting(error)
            }
        })+
    };
}

lasting!(InternalError, MetaError, StagingError, TagError, UploadError);
