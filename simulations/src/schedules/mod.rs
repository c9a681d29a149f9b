//! Seeded schedules of faults on simulated sites.
//!
//! Sites write, reconcile over links that break, exchange bundles of any age, are cut off for up to 400 days, die, go
//! back to snapshots, run twice, have wrong clocks, are captured and revoked. Authorities cut, and thieves forge cuts.
//!
//! Two oracles check them. The *shadow* has the records that a site would hold without cuts, and the site must show
//! the same. The *journal* has the acknowledged writes, of which none may be lost or return. Delete holds must last.

mod actions;
mod holds;
mod journal;
mod revocation_bounds;
mod revocations;
mod schedule;
mod shadow;
mod site;
#[cfg(test)]
mod tests;
mod years;

use std::collections::{BTreeMap, BTreeSet};

pub use protocol::ledger::CutRule;
use protocol::record::{RecordId, StoredRecord};
pub use site::authority;
pub use years::{YearEnd, years};

/// Times are milliseconds.
const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const START: u64 = 20_000 * DAY;
const WINDOW: u64 = protocol::cut::WINDOW.as_secs() * 1000;
const PATIENCE: u64 = protocol::cut::PATIENCE.as_secs() * 1000;

type Ids = BTreeSet<RecordId>;

/// The result of a step. An error is a broken promise, or a write that should have worked.
type Step<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The number of events of each kind.
pub type Counts = BTreeMap<&'static str, u64>;

/// The mesh and the rates of a schedule. The seed modulo three selects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Profile {
    /// Frequent thefts, forged cuts and revocations.
    Thefts,
    /// Cuts, holds, restores and wrong clocks, over years.
    Combined,
    /// One theft whose revocation is repeated and corrected. Trust records arrive in any order, and there are no cuts.
    Corrections,
}

/// A planted fault, which an oracle must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// A rule of cuts is switched off.
    Without(CutRule),
    /// Bytes are held for a day.
    ShortHold,
    /// Holds end right after a jump of the clock.
    TrustsClockJumps,
    /// A revocation replaces no earlier one.
    CorrectsNothing,
    /// A repeated revocation without a time endorses everything received.
    RepeatsAsOfNow,
    /// A delete names no predecessors.
    DeletesBlindly,
}

/// The outcome of one schedule.
#[derive(Clone, Debug, Default)]
pub struct ScheduleRun {
    /// The first broken promise.
    pub fault: Option<String>,
    /// The number of times that each event occurred.
    pub counts: Counts,
    /// Every event.
    pub log: Vec<String>,
    /// The records that the first authority wrote or received, in that order.
    pub arrivals: Vec<StoredRecord>,
}

impl ScheduleRun {
    /// Runs the schedule of a seed.
    #[must_use]
    pub fn of(seed: u64, defect: Option<Defect>) -> Self {
        match schedule::World::new(seed, defect) {
            Ok(mut world) => Self { fault: world.play().err().map(|fault| fault.to_string()), ..world.run },
            Err(error) => Self { fault: Some(error.to_string()), ..Self::default() },
        }
    }

    /// Adds its counts to a total.
    pub fn add_to(&self, total: &mut Counts) {
        self.counts.iter().for_each(|(event, count)| *total.entry(event).or_default() += count);
    }

    fn count(&mut self, event: &'static str, times: usize) {
        *self.counts.entry(event).or_default() += times as u64;
    }
}
