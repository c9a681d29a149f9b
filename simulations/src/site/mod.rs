//! The simulated site of record scenarios, schedules and the sites workload: a ledger with a disk and a wall clock.

mod durable;

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::ledger::{Entry, Identity, Ledger};
use protocol::record::{GrantAction, Incarnation, RecordId, StoredRecord};
use protocol::trust::{Grant, GrantRight, IdBlock, RightExtent};

use durable::Durable;

/// A grant of these actions on everything, which never expires.
pub(crate) fn grant(node: NodeKey, site: &str, actions: &[GrantAction]) -> Grant {
    let rights = actions.iter().map(|&action| GrantRight { action, over: RightExtent::Everything }).collect();
    let first = Grant::of_first_site(node, site.into(), Timestamp(0));
    Grant { rights, ids: IdBlock::default(), not_after: Timestamp(u64::MAX), ..first }
}

#[derive(Clone, Copy)]
pub(crate) enum Clock {
    /// The true time plus this many milliseconds.
    Off(i64),
    /// No battery: the clock read 1970 at this moment.
    #[cfg(test)]
    Booted(u64),
}

#[derive(Clone)]
pub(crate) struct SimSite<C = Clock> {
    pub(crate) ledger: Ledger,
    pub(crate) identity: Identity,
    pub(crate) disk: Durable,
    pub(crate) clock: C,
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
}

impl<C> SimSite<C> {
    pub(crate) fn new(identity: Identity, life: Incarnation, clock: C) -> Self {
        let ledger = Ledger::open(identity.clone(), [], life);
        let mut site = Self { ledger, identity, disk: Durable::default(), clock };
        site.flush();
        site
    }

    /// Writes the new entries to the disk as one transaction, and returns them.
    pub(crate) fn flush(&mut self) -> &[Entry] {
        self.disk.append(self.ledger.entries())
    }

    /// Replaces its grant, and returns the previous one.
    pub(crate) const fn renew(&mut self, grant: RecordId) -> RecordId {
        self.ledger.renew(grant);
        std::mem::replace(&mut self.identity.grant, grant)
    }

    /// The records of an author that it has.
    pub(crate) fn records_of(&self, author: NodeKey) -> impl Iterator<Item = &StoredRecord> {
        self.ledger.set().iter().filter(move |held| held.record.author() == author)
    }

    /// Reloads the ledger from the disk.
    pub(crate) fn reopen(&mut self, life: Incarnation) {
        self.ledger = Ledger::open(self.identity.clone(), self.disk.entries(), life);
        self.flush();
    }
}
