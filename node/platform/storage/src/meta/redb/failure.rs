//! The engine's internal error type.

use crate::meta::MetaError;

/// The failure of an intent or a read.
#[derive(Debug)]
pub(super) enum Failure {
    /// A row can't be read back: this intent fails alone.
    Damaged(String),
    /// The record must not be written: this intent fails alone.
    Refused(MetaError),
    /// The database or its disk failed: the whole transaction fails.
    Engine(Box<redb::Error>),
}

macro_rules! from_engine {
    ($($error:ident),+) => {$(
        impl From<redb::$error> for Failure {
            fn from(error: redb::$error) -> Self {
                Self::Engine(Box::new(error.into()))
            }
        }
    )+};
}
from_engine!(StorageError, CursorError, TableError, TransactionError, CommitError, DatabaseError, SetDurabilityError);

impl From<Box<protocol::view::ImmutableRefusal>> for Failure {
    fn from(refusal: Box<protocol::view::ImmutableRefusal>) -> Self {
        Self::Refused(MetaError::Immutable(refusal))
    }
}

/// Whether the file's content is wrong. A failing disk is no damage.
pub(super) fn is_damage(error: &redb::Error) -> bool {
    use std::io::ErrorKind::{InvalidData, UnexpectedEof};
    matches!(error, redb::Error::Corrupted(_))
        || matches!(error, redb::Error::Io(it) if matches!(it.kind(), InvalidData | UnexpectedEof))
}

impl Failure {
    /// Whether the disk was full.
    pub(super) fn is_full(&self) -> bool {
        match self {
            Self::Damaged(_) | Self::Refused(_) => false,
            Self::Engine(error) => {
                matches!(&**error, redb::Error::Io(error) if error.kind() == std::io::ErrorKind::StorageFull)
            }
        }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Damaged(what) => f.write_str(what),
            Self::Refused(refusal) => std::fmt::Display::fmt(refusal, f),
            Self::Engine(error) => std::fmt::Display::fmt(error, f),
        }
    }
}

impl From<Failure> for MetaError {
    fn from(failure: Failure) -> Self {
        if failure.is_full() {
            return Self::Full;
        }
        match failure {
            Failure::Damaged(what) => Self::Damaged(what),
            Failure::Refused(refusal) => refusal,
            Failure::Engine(error) => {
                if let redb::Error::Corrupted(what) = &*error {
                    return Self::Damaged(what.clone());
                }
                Self::Engine(error.to_string())
            }
        }
    }
}
