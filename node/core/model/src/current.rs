//! The current snapshot of the model. Readers never wait for a copy, and writers never wait for a long read.
//! State: the snapshot.

use std::sync::Arc;

use base::cost::{Mutex, RwLock};

use crate::snapshot::ModelSnapshot;

/// The snapshot that new readers get.
#[derive(Debug)]
pub(super) struct CurrentSnapshot {
    shared: RwLock<Arc<ModelSnapshot>>,
    /// Held for a whole update, so that no writer replaces the work of another.
    writer: Mutex<()>,
}

impl CurrentSnapshot {
    pub(super) fn new(snapshot: ModelSnapshot) -> Self {
        Self { shared: RwLock::new(Arc::new(snapshot)), writer: Mutex::new(()) }
    }

    pub(super) fn get(&self) -> Arc<ModelSnapshot> {
        Arc::clone(&self.shared.read())
    }

    /// Changes the snapshot in place if nobody reads. Otherwise changes a copy outside the readers' lock and swaps it in.
    pub(super) fn update(&self, change: impl FnOnce(&mut ModelSnapshot)) {
        let _writer = self.writer.lock();
        let mut shared = self.shared.write();
        // A reader of an older snapshot counts too: a collection shared with it would be copied under the lock.
        if let Some(snapshot) = Arc::get_mut(&mut shared).filter(|snapshot| Arc::strong_count(&snapshot.copies) == 1) {
            change(snapshot);
            return;
        }
        drop(shared);
        // `old` outlives the swap, so nothing is freed under the lock either.
        let old = self.get();
        let mut copy = ModelSnapshot::clone(&old);
        change(&mut copy);
        *self.shared.write() = Arc::new(copy);
    }
}

#[cfg(test)]
mod tests {
    use protocol::identity::NodeKey;
    use protocol::record::MeshId;

    use super::super::IdOf;
    use super::*;

    #[test]
    fn the_lock_is_free_during_a_change_while_any_snapshot_is_read() {
        let current = CurrentSnapshot::new(ModelSnapshot::new(MeshId::of(&NodeKey([1; 32]))));
        let reader = current.get();
        for id in [1, 2] {
            current.update(|snapshot| {
                assert!(current.shared.try_read().is_ok());
                snapshot.given_out(IdOf::User, id);
            });
            assert_eq!((reader.last_id(IdOf::User), current.get().last_id(IdOf::User)), (None, Some(id)));
        }
        drop(reader);
        let place = Arc::as_ptr(&current.get());
        current.update(|snapshot| snapshot.given_out(IdOf::User, 3));
        assert_eq!(Arc::as_ptr(&current.get()), place, "without readers nothing is copied");
    }
}
