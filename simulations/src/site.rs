//! The simulated site of record scenarios and schedules: a ledger with its stored entries and a wall clock.

use protocol::Timestamp;
#[cfg(test)]
use protocol::identity::NodeKey;
use protocol::ledger::{Entry, Identity, Ledger};
use protocol::record::Incarnation;
#[cfg(test)]
use protocol::record::{RecordId, StoredRecord};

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
    /// The entries that survive a restart.
    disk: Vec<Entry>,
    pub(crate) clock: Clock,
}

impl SimSite {
    /// The reading of its clock at a true time.
    pub(crate) const fn time(&self, now: u64) -> Timestamp {
        Timestamp(match self.clock {
            Clock::Off(ms) => now.saturating_add_signed(ms),
            #[cfg(test)]
            Clock::Booted(at) => now - at,
        })
    }

    pub(crate) fn new(identity: Identity, life: Incarnation, clock: Clock) -> Self {
        let ledger = Ledger::open(identity.clone(), [], life);
        let mut site = Self { ledger, identity, disk: Vec::new(), clock };
        site.flush();
        site
    }

    /// Writes the new entries to the disk, and returns them.
    pub(crate) fn flush(&mut self) -> &[Entry] {
        let start = self.disk.len();
        self.disk.extend(self.ledger.entries());
        &self.disk[start..]
    }

    /// Replaces its grant.
    #[cfg(test)]
    pub(crate) const fn renew(&mut self, grant: RecordId) {
        self.ledger.renew(grant);
        self.identity.grant = grant;
    }

    /// The records of an author that it has.
    #[cfg(test)]
    pub(crate) fn records_of(&self, author: NodeKey) -> impl Iterator<Item = &StoredRecord> {
        self.ledger.set().iter().filter(move |held| held.record.author() == author)
    }

    /// Reloads the ledger from the disk.
    pub(crate) fn reopen(&mut self, life: Incarnation) {
        self.ledger = Ledger::open(self.identity.clone(), self.disk.clone(), life);
        self.flush();
    }
}
