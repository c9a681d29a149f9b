//! Seeded schedules of mishaps: a theft, verdicts that are repeated, wrong or late, deletes, partitions, wrong clocks and
//! upgrades, among five sites over some months.
//!
//! Records, trust, verdicts, views, levels and the start and end of delete holds are computed by `protocol`. Disks and
//! links are models: a site stores digests, and hands over the records that another lacks, in any order. The expected
//! outcome comes from a journal of what people did.

mod journal;
mod schedule;
mod site;
#[cfg(test)]
mod tests;
mod verdicts;

use std::collections::BTreeMap;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// The number of events of each kind.
pub type MishapCounts = BTreeMap<&'static str, u64>;

/// The invariant that a schedule broke, and how.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MishapViolation {
    /// Sites with the same records differ, or never get the same records.
    #[error("views differ: {0}")]
    ViewsDiffer(String),
    /// An acknowledged write is gone although nobody replaced it, or bytes were deleted before their thirty days.
    #[error("lost: {0}")]
    Lost(String),
    /// Something that was deleted, replaced or voided is in force.
    #[error("back from the dead: {0}")]
    Revived(String),
    /// A step that must succeed was refused.
    #[error("refused: {0}")]
    Refused(String),
}

fn refused(error: impl std::fmt::Display) -> MishapViolation {
    MishapViolation::Refused(error.to_string())
}

/// A fault planted in the sites, to show that an invariant notices it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MishapDefect {
    /// Verdicts are written at level 2 while older sites are in the mesh.
    IgnoresLevel,
    /// Bytes are held for a day.
    ShortHold,
    /// Holds end right after a jump of the clock.
    TrustsClockJumps,
    /// A verdict replaces no earlier one.
    CorrectsNothing,
    /// A repeated verdict without a time endorses everything received.
    RepeatsAsOfNow,
    /// A delete names no predecessors.
    DeletesBlindly,
}

/// The result of one schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MishapRun {
    /// A line for each event.
    pub log: Vec<String>,
    /// The number of events of each kind.
    pub counts: MishapCounts,
    /// The first violation.
    pub violation: Option<MishapViolation>,
}

impl MishapRun {
    /// Runs the schedule of a seed.
    #[must_use]
    pub fn of(seed: u64, defect: Option<MishapDefect>) -> Self {
        let mut schedule = schedule::Schedule::new(seed, defect);
        let violation = schedule.run().err();
        Self { log: schedule.log, counts: schedule.counts, violation }
    }

    /// Adds its counts to a total.
    pub fn add_to(&self, total: &mut MishapCounts) {
        self.counts.iter().for_each(|(event, count)| *total.entry(event).or_default() += count);
    }
}
