//! Values that stay on this node, and the outbox of events for the audit log.

use crate::meta::redb::tables;
use crate::meta::redb::writing::SyncMode;
use crate::meta::{Event, MetaError, MetaFuture, MetaStore};

impl MetaStore {
    /// Reads a small local value stored with the metadata (format version, password verifier).
    pub fn setting(&self, name: &'static str) -> Result<Option<Vec<u8>>, MetaError> {
        self.read(|view| view.setting(name))
    }

    /// Stores or replaces a setting.
    pub fn put_setting(&self, name: &'static str, value: Vec<u8>) -> MetaFuture<'_, ()> {
        self.write(move |writing| writing.tables.settings.put_raw(name.as_bytes(), &value))
    }

    /// Like [`MetaStore::put_setting`], but a crash before the next sync brings back the earlier value.
    pub(crate) fn put_setting_deferred(&self, name: &'static str, value: Vec<u8>) -> MetaFuture<'_, ()> {
        self.write(move |writing| {
            writing.sync = SyncMode::Deferred;
            writing.tables.settings.put_raw(name.as_bytes(), &value)
        })
    }

    /// Makes deferred commits durable. Writes nothing if there are none.
    pub fn sync_deferred(&self) -> MetaFuture<'_, ()> {
        if self.shared.deferred.lock().is_none() {
            return Box::pin(std::future::ready(Ok(())));
        }
        self.write(|writing| {
            writing.sync = SyncMode::Always;
            Ok(())
        })
    }

    /// Reads a local value that an [`crate::meta::Amendment`] stored for this node only.
    pub(crate) fn local(&self, name: String) -> Result<Option<Vec<u8>>, MetaError> {
        self.read(|view| view.local(&name))
    }

    /// Stores local values in one transaction, without a record. `None` removes a value.
    pub fn put_locals(&self, values: Vec<(String, Option<Vec<u8>>)>) -> MetaFuture<'_, ()> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(error) = self.faults.next() {
            return Box::pin(std::future::ready(Err(error)));
        }
        self.write(move |writing| writing.put_locals(&values))
    }

    /// Lists the local values whose names start with `beginning`, as the rest of the name and the value.
    pub(crate) fn locals(&self, beginning: String) -> Result<Vec<(String, Vec<u8>)>, MetaError> {
        self.read(|view| view.locals(&beginning))
    }

    /// A page of the same, after the rest of a name.
    pub(crate) fn locals_after(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, Vec<u8>)>, MetaError> {
        self.read(|view| view.locals_after(prefix, after, limit))
    }

    /// The oldest events not yet acknowledged, at most `limit`.
    pub fn outbox(&self, limit: usize) -> Result<Vec<Event>, MetaError> {
        self.read(|view| view.events(limit))
    }

    /// Raises the next event position to at least `at_least`, and never lowers it. After a rebuild from an older copy,
    /// the audit log holds events that this store does not know, and their positions must not be reused.
    pub fn raise_events(&self, at_least: u64) -> MetaFuture<'_, ()> {
        self.write(move |writing| {
            writing.raise_events(at_least);
            Ok(())
        })
    }

    /// Drops events up to and including `seq`, which are durable elsewhere.
    pub fn acknowledge(&self, seq: u64) -> MetaFuture<'_, ()> {
        self.write(move |writing| writing.tables.outbox.remove_through(&tables::position(seq)))
    }
}
