//! The audit log in a cluster: the leader stores its files as rows, and the other nodes restore theirs from those.
//!
//! The rows are the original. Lines that a deposed leader could not store are dropped; their events are still in the
//! outbox, and the next leader logs them.

use protocol::io::Access;

use super::{AuditLog, Head, Segment, segments};
use crate::audit::AuditError;
use crate::audit::entry::{Line, read};
use crate::audit::lines::{LONGEST, Lines, Next};
use crate::meta::MetaStore;
use crate::meta::redb::audit_files::Restored;

impl AuditLog {
    /// Restores the files at a follower, and at the beginning of a term. Returns whether this node leads.
    pub(super) fn follow_or_lead(&mut self, meta: &MetaStore) -> Result<bool, AuditError> {
        let state = *meta.replica_state().borrow();
        let resets = *meta.resets().borrow();
        if state.term != self.term || (resets != self.resets && state.position.is_some()) {
            self.restore(meta, true)?;
            self.find_end()?;
            (self.term, self.resets) = (state.term, resets);
        } else if state.term.is_none() && state.position.is_some() && self.restore(meta, false)? {
            self.head = self.last_entry()?;
        }
        Ok(state.term.is_some())
    }

    /// Stores a leader's changes to the files.
    pub(in crate::audit) async fn replicate(&self, meta: &MetaStore) -> Result<(), AuditError> {
        let Some(term) = self.term else { return Ok(()) };
        Ok(meta.store_audit_files(&*self.fs, &self.dir, term).await?)
    }

    /// Makes the files the original again, if a lone node's metadata comes from a cluster.
    pub(super) async fn leave_cluster(&mut self, meta: &MetaStore, anchor: Head) -> Result<(), AuditError> {
        if meta.is_replica() || !meta.has_audit_files()? {
            return Ok(());
        }
        // Otherwise the rows may be the older ones, as after a rebuild from a snapshot.
        if self.lacks(anchor) {
            self.restore(meta, true)?;
            self.find_end()?;
        }
        Ok(meta.forget_audit_files().await?)
    }

    /// Returns whether a file changed.
    fn restore(&mut self, meta: &MetaStore, compare_all: bool) -> Result<bool, AuditError> {
        let restored = meta.restore_audit_files(&*self.fs, &self.dir, compare_all);
        self.was_rewritten |= !matches!(restored, Ok(Restored::Nothing | Restored::Appended));
        Ok(restored? != Restored::Nothing)
    }

    /// Reads the head from the last line, without checking the chain.
    fn last_entry(&self) -> Result<Head, AuditError> {
        let Some(segment) = segments(&*self.fs, &self.dir)?.pop() else { return Ok(Head::default()) };
        let file = self.fs.open(&self.dir.join(Segment::name(segment.first)), Access::Read)?;
        let mut lines = Lines::new(file, segment.len.saturating_sub(LONGEST as u64), segment.len);
        let mut last = Vec::new();
        while let Next::Line(line) = lines.next()? {
            last = line;
        }
        Ok(match read(&last).map_err(|why| AuditError::Damaged(why.into()))? {
            Line::Entry(entry) => Head { seq: entry.seq, chain: entry.chain },
            Line::Stone(stone) => Head { seq: stone.to, chain: stone.chain },
        })
    }
}
