//! Each author's usage of its [`RecordAllowance`] at this site.
//!
//! Totals are counted from the store at each start; rates start afresh. The ingest task admits and counts records, and
//! the actor reads the result. A record is admitted while its author is below the limit, so a site that copies the
//! records of a full author finds it full too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::record_rate::{RECORD_WEIGHT, RecordAllowance};
use protocol::roster::Roster;
use protocol::site::AuthorAccount;

use crate::ports::RecordInfo;

/// The account against which a record counts.
pub(super) fn account(record: &RecordInfo, trust_scope: &ScopeId) -> AuthorAccount {
    AuthorAccount { author: record.author, bears_on_trust: record.endorses || record.notice.scope == *trust_scope }
}

/// Returns the weight of a record of this size.
pub(super) fn weight(bytes: u32) -> u64 {
    u64::from(bytes).max(RECORD_WEIGHT)
}

/// The limit that an author has reached, least serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordLimitState {
    /// It has used four fifths of its total.
    Near,
    /// It writes faster than a neighbour accepts.
    Slowed,
    /// It has used its quota for trust records.
    TrustFull,
    /// It has written to too many scopes.
    ScopesFull,
    /// It has used its total.
    Full,
}

#[derive(Clone, Debug, Default)]
struct Used {
    total: u64,
    trust: u64,
    /// Shared with the copy on which a batch is tried.
    scopes: Arc<BTreeSet<ScopeId>>,
    /// The part of the burst that was in use at `drained`.
    recent: u64,
    drained: Duration,
    is_slowed: bool,
}

impl Used {
    fn add(&mut self, record: &RecordInfo, bears_on_trust: bool, is_direct: bool) {
        let weight = weight(record.notice.bytes);
        if bears_on_trust {
            self.trust += weight;
            return;
        }
        self.total += weight;
        self.recent += if is_direct { weight } else { 0 };
        if !self.scopes.contains(&record.notice.scope) {
            Arc::make_mut(&mut self.scopes).insert(record.notice.scope);
        }
    }

    /// Frees the burst for the time that has passed. An author counts as slowed until a tenth of it is free.
    fn drain(&mut self, allowance: &RecordAllowance, now: Duration) {
        let seconds = now.saturating_sub(self.drained).as_secs();
        self.drained += Duration::from_secs(seconds);
        self.recent = self.recent.saturating_sub(allowance.per_second.saturating_mul(seconds));
        self.is_slowed &= self.recent > allowance.burst / 10 * 9;
    }

    fn full(&self, allowance: &RecordAllowance, bears_on_trust: bool) -> Option<RecordLimitState> {
        if bears_on_trust {
            (self.trust >= allowance.trust).then_some(RecordLimitState::TrustFull)
        } else if self.total >= allowance.total {
            Some(RecordLimitState::Full)
        } else {
            (self.scopes.len() as u64 >= allowance.scopes).then_some(RecordLimitState::ScopesFull)
        }
    }
}

/// The authors at or near a limit, at one moment.
#[derive(Debug, Default)]
pub(super) struct Limited {
    pub(super) states: BTreeMap<NodeKey, RecordLimitState>,
    /// The accounts of which no more records are accepted.
    pub(super) full: BTreeSet<AuthorAccount>,
    /// The weight that each slowed author may still send.
    pub(super) credits: BTreeMap<NodeKey, u64>,
}

/// The usage of all authors. Clones share their counts.
#[derive(Clone, Debug)]
pub(super) struct AuthorUsage {
    trust_scope: ScopeId,
    authors: Arc<Mutex<BTreeMap<NodeKey, Used>>>,
}

impl AuthorUsage {
    pub(super) fn new(trust_scope: ScopeId) -> Self {
        Self { trust_scope, authors: Arc::default() }
    }

    fn authors(&self) -> MutexGuard<'_, BTreeMap<NodeKey, Used>> {
        self.authors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a newly stored record. `is_direct`: its author sent it.
    pub(super) fn count(&self, record: &RecordInfo, is_direct: bool) {
        let AuthorAccount { author, bears_on_trust } = account(record, &self.trust_scope);
        self.authors().entry(author).or_default().add(record, bears_on_trust, is_direct);
    }

    /// Frees the weight of a record that a cut has dropped.
    pub(super) fn release(&self, account: AuthorAccount, bytes: u32) {
        if let Some(used) = self.authors().get_mut(&account.author) {
            let total = if account.bears_on_trust { &mut used.trust } else { &mut used.total };
            *total = total.saturating_sub(weight(bytes));
        }
    }

    /// Returns whether each record, given with its sender, is within the limits. Records are counted only when the
    /// store finds them new.
    pub(super) fn admit(
        &self,
        records: impl Iterator<Item = (NodeKey, RecordInfo)>,
        roster: &dyn Roster,
        now: Duration,
    ) -> Vec<bool> {
        let (mut authors, mut trial) = (self.authors(), BTreeMap::<NodeKey, Used>::new());
        let fits = |(from, record): (NodeKey, RecordInfo)| {
            let AuthorAccount { author, bears_on_trust } = account(&record, &self.trust_scope);
            let Some(allowance) = roster.allowance(&author) else { return true };
            if author == roster.me() || roster.is_endorsed(&author, &record.notice.scope, &record.notice.id) {
                return true;
            }
            let used = trial.entry(author).or_insert_with(|| {
                // Anybody can invent authors, so only a peer gets an entry before a record of it is stored.
                if from == author {
                    authors.entry(author).or_default().drain(&allowance, now);
                }
                authors.get(&author).cloned().unwrap_or_default()
            });
            if used.full(&allowance, bears_on_trust).is_some() {
                return false;
            }
            if from == author && !bears_on_trust && used.recent >= allowance.burst {
                authors.entry(author).or_default().is_slowed = true;
                return false;
            }
            used.add(&record, bears_on_trust, from == author);
            true
        };
        records.map(fits).collect()
    }

    /// Returns the authors that are at or near a limit.
    pub(super) fn limited(&self, roster: &dyn Roster, now: Duration) -> Limited {
        let mut limited = Limited::default();
        for (&author, used) in self.authors().iter_mut() {
            let Some(allowance) = roster.allowance(&author) else { continue };
            used.drain(&allowance, now);
            let mut state = (used.total >= allowance.total / 5 * 4).then_some(RecordLimitState::Near);
            if used.is_slowed {
                state = Some(RecordLimitState::Slowed);
                limited.credits.insert(author, allowance.burst.saturating_sub(used.recent));
            }
            for bears_on_trust in [false, true] {
                let full = used.full(&allowance, bears_on_trust);
                if full.is_some() && author != roster.me() {
                    limited.full.insert(AuthorAccount { author, bears_on_trust });
                }
                state = state.max(full);
            }
            limited.states.extend(state.map(|state| (author, state)));
        }
        limited
    }
}
