//! Counts the open conflicts for callers who ask every few seconds. A count reads every topic with several heads, also
//! where they agree, so the last one is kept.

use std::time::Duration;

use protocol::Timestamp;
use storage::meta::MetaError;

use super::Site;

/// Counting stops at this number.
const MAX_COUNTED: usize = 1000;

/// A count is not repeated until this many times its duration has passed: it takes at most 5 % of a core.
const REST: u32 = 20;

/// The conflicts that nobody has resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConflictSummary {
    /// The number of conflicts.
    pub count: usize,
    /// Whether counting stopped at its limit.
    pub more: bool,
    /// The subject of the oldest.
    pub oldest: String,
    /// The time at which the last side of the oldest was written.
    pub since: Option<Timestamp>,
}

#[derive(Debug)]
pub(super) struct CountedConflicts {
    commit: u64,
    rests_until: Duration,
    summary: Option<ConflictSummary>,
}

impl Site {
    /// The open conflicts, if there are any. In a large store the answer may be some seconds old.
    pub async fn conflict_summary(&self) -> Result<Option<ConflictSummary>, MetaError> {
        let mut last = self.conflict_count.lock().await;
        let (commit, start) = (*self.store.meta().commits().borrow(), self.clock.monotonic());
        if let Some(last) = last.as_ref().filter(|last| last.commit == commit || start < last.rests_until) {
            return Ok(last.summary.clone());
        }
        let conflicts = self.conflicts(MAX_COUNTED)?;
        let dated = conflicts.iter().map(|one| (one.heads.iter().map(|head| head.record.time().moment()).max(), one));
        let summary = dated.min_by_key(|(since, _)| *since).map(|(since, oldest)| ConflictSummary {
            count: conflicts.len(),
            more: conflicts.len() == MAX_COUNTED,
            oldest: self.conflict_subject(&oldest.topic),
            since,
        });
        let rests_until = start + self.clock.monotonic().saturating_sub(start) * REST;
        *last = Some(CountedConflicts { commit, rests_until, summary: summary.clone() });
        Ok(summary)
    }
}
