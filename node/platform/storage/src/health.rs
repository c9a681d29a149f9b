//! Whether the store may be written to, as one shared fact.
//!
//! A failed sync is never retried: the kernel may have dropped the pages it could not write and would report success
//! the second time (Rebello et al., ATC'20). The first one, wherever it happens, turns the whole store read-only until
//! it is reopened.

use std::sync::{Arc, OnceLock};

/// The reason that the store became read-only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadOnly {
    /// A human-readable description of the failure.
    pub cause: String,
}

/// The store's health, shared by all writers. Cheap to clone. Starts healthy and fails at most once.
#[derive(Clone, Debug, Default)]
pub struct Health(Arc<OnceLock<ReadOnly>>);

impl Health {
    /// A healthy store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Turns the store read-only for the life of this process. The first cause stays.
    pub fn fail(&self, cause: impl Into<String>) {
        let cause = cause.into();
        if self.0.set(ReadOnly { cause: cause.clone() }).is_ok() {
            tracing::error!(%cause, "the store is read-only until it is reopened");
        }
    }

    /// Returns the reason that the store is read-only, or `None` if it is writable.
    #[must_use]
    pub fn read_only(&self) -> Option<&ReadOnly> {
        self.0.get()
    }
}
