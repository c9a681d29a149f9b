//! The simulated site of record scenarios and schedules: a ledger with a disk and a wall clock.

use protocol::Timestamp;
use protocol::ledger::{Entry, Identity, Ledger};
use protocol::record::Incarnation;

#[derive(Clone, Copy)]
pub(crate) enum Clock {
    /// The true time plus this many milliseconds.
    Off(i64),
    /// No battery: the clock read 1970 at this moment.
    #[cfg(test)]
    Booted(u64),
}

#[derive(Clone)]
pub(crate) struct SimSite {
    pub(crate) ledger: Ledger,
    pub(crate) identity: Identity,
    /// The entries that survive a crash.
    pub(crate) disk: Vec<Entry>,
    pub(crate) clock: Clock,
}

impl SimSite {
    pub(crate) fn new(identity: Identity, life: Incarnation) -> Self {
        let mut ledger = Ledger::open(identity.clone(), [], life);
        Self { disk: ledger.entries(), ledger, identity, clock: Clock::Off(0) }
    }

    /// The reading of its clock at a true time.
    pub(crate) const fn time(&self, now: u64) -> Timestamp {
        Timestamp(match self.clock {
            Clock::Off(ms) => now.saturating_add_signed(ms),
            #[cfg(test)]
            Clock::Booted(at) => now - at,
        })
    }

    /// Makes the new entries durable, and returns them.
    pub(crate) fn flush(&mut self) -> &[Entry] {
        let durable = self.disk.len();
        self.disk.extend(self.ledger.entries());
        &self.disk[durable..]
    }

    /// Reloads the ledger from the disk.
    pub(crate) fn reopen(&mut self, life: Incarnation) {
        self.ledger = Ledger::open(self.identity.clone(), self.disk.clone(), life);
        self.flush();
    }
}
