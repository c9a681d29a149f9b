//! The end of history in the store: the rows of cuts ([`protocol::cut`]), and the work that they cause.
//!
//! A cut counts from the transaction that stores it: from then on its records are ignored when they arrive. Those that
//! are here leave in small steps, each after its predecessors, and return in the opposite order. So no state in between,
//! and no crash, shows a version that was overwritten.
//!
//! The store reads no clock. It dates arrivals, cuts and set-aside records by its counter of numbers, and the site
//! translates its running time into such a *stamp*.

mod cuts;
#[cfg(any(test, feature = "testing"))]
mod fill;
mod leftovers;
mod plan;
mod removal;
mod steps;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{Incarnation, Position, RecordId, ScopeId, StoredRecord};
use redb::ReadableTable;
use serde::{Deserialize, Serialize};

pub(super) use self::cuts::{CutNames, Fate};
#[cfg(any(test, feature = "testing"))]
pub use self::fill::HistoryFill;
pub use self::plan::{CutPlan, OldRecords};
use self::removal::AsideRow;
pub use self::steps::HistoryStep;
use super::failure::Failure;
use super::tables::{Rows, TOTALS, Tables};
use super::writing::Writing;
use super::{MetaStore, records, tables};
use crate::meta::rows::Totals;
use crate::meta::{MetaError, MetaFuture, rows};

/// Keys of the table `history`: the [`State`].
const STATE: &[u8] = b"s";
/// The site's running time, in its own encoding.
const CLOCK: &[u8] = b"c";
/// This prefix and a stamp → a cut that is not carried out yet.
const QUEUE: &[u8] = b"q";
/// This prefix, an author and an incarnation → the last position among its removed records.
const LAST: &[u8] = b"l";
/// This prefix and the topic of a tag → the targets of its removed versions.
const FORMER: &[u8] = b"f";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct State {
    /// Stamps up to this one are a window old.
    final_through: u64,
    /// Set after a cut stopped counting, until its effects are undone.
    review: Option<Review>,
    /// Whether the cuts in the queue have removed a live tag or manifest.
    took_live: bool,
    /// The authors of the stored cuts.
    authors: BTreeSet<NodeKey>,
    erased: u64,
    last_cut: Option<Timestamp>,
    /// With the stamp of its latest such cut.
    suspect: Option<(SuspectCuts, u64)>,
}

/// The cursor of the search for records that no counting cut names any more.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Review {
    /// Set-aside records below this stamp are left.
    Aside(u64),
    /// Anchors after this one are left.
    Anchors(RecordId),
}

/// The effect of cuts on a record that is in the set, or that one in the set follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) is_anchor: bool,
    /// Whether a removed record followed it.
    pub(super) was_followed: bool,
    dropped_by: Option<RecordId>,
}

/// Cuts that removed live images although this site was in touch with an authority: a sign of theft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspectCuts {
    /// Their author.
    pub author: NodeKey,
    /// The live tags and manifests that they removed.
    pub removed: u64,
}

/// The size and state of the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryCounts {
    /// Records in the set.
    pub held: u64,
    /// Records that are set aside.
    pub aside: u64,
    /// Records that were erased here.
    pub erased: u64,
    /// Stored cuts.
    pub cuts: u64,
    /// The date of the cut that began to count last.
    pub last_cut: Option<Timestamp>,
    /// Suspect cuts that a revocation can still undo.
    pub suspect: Option<SuspectCuts>,
    /// The newest stamp.
    pub stamp: u64,
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Rows<T> {
    fn state(&self) -> Result<State, Failure> {
        Ok(self.get(STATE)?.unwrap_or_default())
    }

    /// From the table `history`: whether the set does not match the counting cuts yet.
    fn lags_behind_cuts(&self) -> Result<bool, Failure> {
        Ok(self.any(QUEUE)? || self.state()?.review.is_some())
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    pub(super) fn mark_of(&self, id: &RecordId) -> Result<Mark, Failure> {
        Ok(self.cut_marks.get(&id.0)?.unwrap_or_default())
    }

    /// Whether an absent predecessor is known to be dropped by a counting cut.
    pub(super) fn is_dropped(&self, scope: &ScopeId, id: &RecordId) -> Result<bool, Failure> {
        let Some(cut) = self.mark_of(id)?.dropped_by else { return Ok(false) };
        Ok(self.cuts.counts_since(scope, &cut)?.is_some())
    }

    /// The stamp at which the record with this number arrived.
    pub(super) fn arrival_of(&self, number: u64) -> Result<u64, Failure> {
        Ok(self.late_arrivals.number(&number.to_be_bytes())?.unwrap_or(number + 1))
    }
}

impl Writing<'_> {
    fn change_history(&mut self, change: impl FnOnce(&mut State)) -> Result<(), Failure> {
        let mut state = self.tables.history.state()?;
        change(&mut state);
        self.tables.history.put(STATE, &state)
    }

    /// Returns whether the mark changed.
    fn change_mark(&mut self, id: &RecordId, change: impl FnOnce(&mut Mark)) -> Result<bool, Failure> {
        let before = self.tables.mark_of(id)?;
        let mut mark = before;
        change(&mut mark);
        if mark == before {
            return Ok(false);
        }
        if mark == Mark::default() {
            return self.tables.cut_marks.remove(&id.0);
        }
        self.tables.cut_marks.put(&id.0, &mark).map(|()| true)
    }

    /// Marks a record that enters or stays in the set. Returns whether the mark changed.
    pub(super) fn mark_fate(&mut self, id: &RecordId, fate: Fate) -> Result<bool, Failure> {
        self.change_mark(id, |mark| (mark.is_anchor, mark.dropped_by) = (fate == Fate::Anchor, None))
    }

    pub(super) fn put_arrival(&mut self, number: u64, arrival: u64) -> Result<(), Failure> {
        if arrival != number + 1 {
            self.tables.late_arrivals.put_raw(&number.to_be_bytes(), &arrival.to_be_bytes())?;
        }
        self.tables.arrivals.put_raw(&arrival.to_be_bytes(), &number.to_be_bytes())
    }

    /// Removes the rows of a record's arrival, and returns its stamp.
    fn take_arrival(&mut self, number: u64) -> Result<u64, Failure> {
        let arrival = self.tables.arrival_of(number)?;
        if self.tables.arrivals.number(&arrival.to_be_bytes())? != Some(number) {
            return Err(self.tables.arrivals.damaged(&arrival.to_be_bytes(), "it is another record's arrival"));
        }
        self.tables.arrivals.remove(&arrival.to_be_bytes())?;
        self.tables.late_arrivals.remove(&number.to_be_bytes())?;
        Ok(arrival)
    }

    /// Fills the table of late arrivals, which formats before 9 lack.
    pub(super) fn index_late_arrivals(&mut self) -> Result<(), Failure> {
        let Tables { arrivals, late_arrivals, .. } = &mut self.tables;
        arrivals.scan(&[], None, |arrival, number| {
            if records::read_number(arrival) != records::read_number(number).map(|number| number + 1) {
                late_arrivals.put_raw(number, arrival)?;
            }
            Ok(true)
        })
    }
}

impl MetaStore {
    /// The size and state of the history. Costs no scan.
    pub fn history_counts(&self) -> Result<HistoryCounts, MetaError> {
        self.read(|view| {
            let State { erased, last_cut, suspect, final_through, .. } = view.history()?.state()?;
            Ok(HistoryCounts {
                held: view.records()?.count()?,
                aside: view.aside()?.count()?,
                erased,
                cuts: view.cuts()?.count()?,
                last_cut,
                suspect: suspect.filter(|(_, stamp)| *stamp > final_through).map(|(suspect, _)| suspect),
                stamp: view.totals()?.get::<Totals>(TOTALS)?.unwrap_or_default().numbers,
            })
        })
    }

    /// The clock that [`MetaStore::age_history`] saved.
    pub fn history_clock(&self) -> Result<Option<bytes::Bytes>, MetaError> {
        self.read(|view| view.history()?.raw(CLOCK))
    }

    /// Saves the site's running time, by which the stamps up to `final_through` are a window old. Cuts that have counted
    /// since then are final, and records that were set aside by then are due to be erased.
    pub fn age_history(&self, clock: Vec<u8>, final_through: u64) -> MetaFuture<'_, ()> {
        self.write(move |writing| {
            writing.tables.history.put_raw(CLOCK, &clock)?;
            writing.change_history(|state| state.final_through = state.final_through.max(final_through))
        })
    }

    /// Whether a cut has counted here for a window.
    pub fn is_final_cut(&self, scope: ScopeId, id: RecordId) -> Result<bool, MetaError> {
        self.read(|view| {
            let through = view.history()?.state()?.final_through;
            Ok(view.cuts()?.counts_since(&scope, &id)?.is_some_and(|since| since <= through))
        })
    }

    /// Lists set-aside records after the cursor `after`, each with the cursor at which [`MetaStore::kept`] listed it.
    /// Also returns the cursor of the last one.
    pub fn set_aside(&self, after: u64, limit: usize) -> Result<(Vec<(StoredRecord, u64)>, u64), MetaError> {
        self.read(|view| {
            let page = view.aside()?.aside_after(after, limit)?;
            let last = page.last().map_or(after, |(stamp, _)| *stamp);
            Ok((page.into_iter().map(|(_, AsideRow { held, arrival, .. })| (held, arrival)).collect(), last))
        })
    }

    /// Like [`MetaStore::held_records`], without those that a cut drops and that only wait for their removal.
    pub fn records_to_send(&self, ids: Vec<RecordId>) -> Result<Vec<StoredRecord>, MetaError> {
        self.read(|view| {
            let found = view.held_records(&ids)?;
            if !view.history()?.any(QUEUE)? {
                return Ok(found);
            }
            let (tables, mut names, mut staying) = (view.all()?, CutNames::default(), Vec::new());
            for held in found {
                if !names.fate(&tables, &held.record)?.is_dropped() {
                    staying.push(held);
                }
            }
            Ok(staying)
        })
    }

    /// The last position of each of an author's incarnations among its records that cuts removed here.
    pub fn last_removed(&self, author: NodeKey) -> Result<Vec<Position>, MetaError> {
        self.read(|view| {
            let page = view.history()?.page(&tables::join(&[LAST, &author.0]), None, usize::MAX, |life, seq| {
                let incarnation = Incarnation(records::read_number(life).ok_or("the incarnation can't be read")?);
                Ok(Some(Position { incarnation, seq: rows::decode(seq)? }))
            })?;
            Ok(page.items)
        })
    }

    /// Whether a cut removed a predecessor of this record.
    pub fn follows_removed(&self, held: &StoredRecord) -> Result<bool, MetaError> {
        self.read(|view| {
            let marks = view.cut_marks()?;
            for prev in held.record.body().into_iter().flat_map(|body| &body.prev) {
                if marks.get::<Mark>(&prev.0)?.is_some_and(|mark| mark.dropped_by.is_some()) {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    /// Whether a cut has made this record an anchor.
    pub fn is_anchor(&self, id: RecordId) -> Result<bool, MetaError> {
        self.read(|view| Ok(view.cut_marks()?.get::<Mark>(&id.0)?.is_some_and(|mark| mark.is_anchor)))
    }
}
