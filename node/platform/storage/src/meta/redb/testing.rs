//! Test support: metadata on a disk in memory, a fixed author, and injected errors.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_types,
    reason = "for tests only: these locks are no cost of a request"
)]

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use base::workers::TaskScope;
use protocol::identity::NodeSecret;
use protocol::io::Entropy;

use super::memory_disk::MemoryDisk;
use super::{MetaStore, OpenMetaStore};
use crate::Health;
use crate::meta::{Author, MetaError};

const PATH: &str = "/data/meta.redb";

/// The errors with which the next links and local writes fail.
#[derive(Clone, Debug, Default)]
pub(super) struct Faults(Arc<Mutex<VecDeque<MetaError>>>);

impl Faults {
    pub(super) fn next(&self) -> Option<MetaError> {
        let mut errors = Mutex::lock(&self.0).unwrap();
        errors.pop_front()
    }
}

impl MetaStore {
    /// Opens an empty store on a disk in memory.
    #[must_use]
    pub fn in_memory() -> Self {
        Self::on(MemoryDisk::default())
    }

    pub(in crate::meta) fn on(disk: MemoryDisk) -> Self {
        let (fs, health, scope) = (Arc::new(disk), Health::new(), TaskScope::new());
        let author = tests_author();
        Self::open(OpenMetaStore { fs, path: PATH.into(), cache: 1 << 20, sync: true, health, author, scope }).unwrap()
    }

    /// Opens a copy of the store on `disk`, as a start after a crash finds it.
    #[cfg(test)]
    pub(in crate::meta) fn copy_of(disk: &MemoryDisk) -> Self {
        let copy = MemoryDisk::default();
        copy.put(PATH.as_ref(), disk.bytes(PATH.as_ref()));
        Self::on(copy)
    }

    /// Makes the next links and local writes fail with these errors.
    pub fn refuse(&self, errors: impl IntoIterator<Item = MetaError>) {
        Mutex::lock(&self.faults.0).unwrap().extend(errors);
    }
}

/// A deterministic source of distinct numbers.
#[derive(Debug, Default)]
struct Counted(AtomicU64);

impl Entropy for Counted {
    fn fill(&self, out: &mut [u8]) {
        let n = self.0.fetch_add(1, Ordering::SeqCst);
        blake3::Hasher::new().update(&n.to_be_bytes()).finalize_xof().fill(out);
    }
}

/// Returns a fixed author whose key is not secret.
#[must_use]
pub fn tests_author() -> Author {
    Author::root(NodeSecret::from_seed([7; 32]), Arc::new(Counted::default()))
}
