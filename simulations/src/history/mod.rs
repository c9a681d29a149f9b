//! Random schedules for cuts ([`protocol::cut`]), checked against copies of the sites that never forget.
//!
//! Sites write, meet over links that break, exchange bundles of any age, are cut off for up to 400 days, are switched off,
//! die, go back to snapshots, run twice, and are captured and revoked. Authorities cut, and thieves forge cuts.
//!
//! After each exchange a site must show what its *shadow* shows: the records that it would hold without cuts. In the end
//! all sites agree, and nothing settled is left. The documented limits excuse a difference, and are counted.

mod acts;
mod oracle;
mod schedule;
mod site;
#[cfg(test)]
mod tests;
mod verdicts;
mod years;

use std::collections::{BTreeMap, BTreeSet};

pub use protocol::ledger::CutRule;
use protocol::record::RecordId;
pub use years::{YearEnd, years};

/// Times are milliseconds.
const DAY: u64 = 86_400_000;
const START: u64 = 20_000 * DAY;
const WINDOW: u64 = protocol::cut::WINDOW.as_secs() * 1000;
const PATIENCE: u64 = protocol::cut::PATIENCE.as_secs() * 1000;

type Ids = BTreeSet<RecordId>;

/// The result of a step. An error is a broken promise, or a write that should have worked.
type Step<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The outcome of one schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryRun {
    /// The first broken promise.
    pub fault: Option<String>,
    /// The number of times that each event occurred.
    pub counts: BTreeMap<&'static str, u64>,
    /// Every event.
    pub log: Vec<String>,
}

impl HistoryRun {
    /// Runs the schedule of a seed, with all rules or without one.
    #[must_use]
    pub fn of(seed: u64, without: Option<CutRule>) -> Self {
        match schedule::World::new(seed, without) {
            Ok(mut world) => Self { fault: world.play().err().map(|fault| fault.to_string()), ..world.run },
            Err(error) => Self { fault: Some(error.to_string()), ..Self::default() },
        }
    }

    /// Adds its counts to a total.
    pub fn add_to(&self, total: &mut BTreeMap<&'static str, u64>) {
        self.counts.iter().for_each(|(event, count)| *total.entry(event).or_default() += count);
    }

    fn count(&mut self, event: &'static str, times: usize) {
        *self.counts.entry(event).or_default() += times as u64;
    }
}
