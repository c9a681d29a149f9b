//! The ledger of a site: its record set, the waiting records, the derived view, and its own writes.
//!
//! [`Ledger`] combines the state machines. Records enter through [`Ledger::take`], time through [`Ledger::wake`], and
//! local writes through [`Ledger::write`]. It keeps all state in memory and does no I/O. State that must survive a
//! crash is returned as [`Entry`]s ([`Ledger::entries`]), which must be durable before anything is acknowledged or
//! sent. [`Ledger::open`] restores the same ledger from them.
//!
//! The checks on arrival do not depend on arrival order: the record is well formed (`record`), its time is due, and its
//! author ever had a grant. The view decides everything else.

mod cuts;
mod operations;
mod revocation;
mod step_back;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::Timestamp;
use crate::identity::{NodeKey, NodeSecret};
use crate::record::{
    HybridClock, HybridTime, Incarnation, MAX_PREV, MalformedRecord, MeshId, Position, RaiseBound, Record, RecordDraft,
    RecordId, RecordLookup, RecordSet, Timeliness,
};
use crate::trust::{Judge, MeshTrust, TrustImpact, VoidReason};
use crate::view::{MemoryViewStore, StaleJudgements, Topic, View};

pub use cuts::CutRule;
pub use operations::Say;
pub use waiting::{MAX_STRANGERS, MAX_WAITING, Waiting, Why};

/// The stored value of a record.
pub type Bytes = Arc<[u8]>;

/// The identity of a site.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Its key.
    pub secret: NodeSecret,
    /// The root of its mesh.
    pub root: NodeKey,
    /// The grant it writes under; [`RecordId::NONE`] for the root itself.
    pub grant: RecordId,
}

/// A log entry. Entries must be durable, in order, before the change behind them is acknowledged or sent.
#[derive(Clone, Debug)]
pub enum Entry {
    /// A record of the set.
    Record(Record, Option<Bytes>),
    /// A waiting record.
    Waits(Record, Option<Bytes>),
    /// Records removed from the set because a wrong clock wrote them. Their times are discarded too, so earlier bounds
    /// no longer apply.
    Withdrawn(Vec<RecordId>),
    /// A withdrawn record of this site's own that is to be written again.
    Owed(Record, Option<Bytes>),
    /// A withdrawn record that was written again.
    Paid(RecordId),
    /// An exclusive upper bound on the times issued.
    Bound(HybridTime),
    /// A new incarnation of the counter.
    Life(Incarnation),
}

/// The outcome of receiving a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reception {
    /// It is in the set now.
    Taken,
    /// It was already in the set, or a cut drops it.
    Known,
    /// It was in the set without its value, which is now stored.
    Filled,
    /// It waits outside the set.
    Waits(Why),
    /// Dropped because its time is more than a day ahead. Its author should write it again.
    TooFarAhead,
    /// Dropped because too many records are waiting. It may be received again.
    NoRoom,
}

/// The reason a write failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// This site lacks permission, or the record would be void for another reason.
    #[error("this site may not write that: {0:?}")]
    Void(VoidReason),
    /// The record would be malformed.
    #[error(transparent)]
    Malformed(#[from] MalformedRecord),
    /// The project's tags have another site as their home. Forward the write there.
    #[error("the tags of this project can only be written at {0}")]
    Home(String),
    /// There is no such project, or it is closed.
    #[error("the project does not exist or is closed")]
    NoProject,
    /// The item to restore is not deleted.
    #[error("there is nothing to restore")]
    NotDeleted,
}

/// The in-memory ledger of a site.
#[derive(Clone, Debug)]
pub struct Ledger {
    identity: Identity,
    set: RecordSet,
    trust: MeshTrust,
    view: View<MemoryViewStore>,
    waiting: Waiting,
    clock: HybridClock,
    next: Position,
    /// Records that affect trust.
    acts: BTreeSet<RecordId>,
    latest: BTreeMap<NodeKey, (HybridTime, Incarnation)>,
    /// Incarnations in which an author wrote two different records at one position.
    forked: BTreeSet<(NodeKey, Incarnation)>,
    is_behind: bool,
    /// Own records written with a wrong clock and not yet rewritten, in order.
    owed: Vec<(Record, Option<Bytes>)>,
    entries: Vec<Entry>,
    history: cuts::History,
    /// The number of trust evaluations. Each walks all trust records.
    #[cfg(test)]
    evaluations: usize,
}

impl Ledger {
    /// Opens the ledger from its durable entries. `life` is a fresh random incarnation, used if none was begun before.
    #[must_use]
    pub fn open(identity: Identity, durable: impl IntoIterator<Item = Entry>, life: Incarnation) -> Self {
        let trust = MeshTrust::from_records(identity.root, []);
        let view = View::new(*trust.mesh(), MemoryViewStore::default());
        let clock = HybridClock::resume(HybridTime::default());
        let next = Position { incarnation: life, seq: 1 };
        let mut ledger = Self {
            identity,
            set: RecordSet::default(),
            trust,
            view,
            waiting: Waiting::default(),
            clock,
            next,
            acts: BTreeSet::new(),
            latest: BTreeMap::new(),
            forked: BTreeSet::new(),
            is_behind: false,
            owed: Vec::new(),
            entries: Vec::new(),
            history: cuts::History::default(),
            #[cfg(test)]
            evaluations: 0,
        };
        ledger.recall(durable, life);
        ledger
    }

    fn recall(&mut self, durable: impl IntoIterator<Item = Entry>, life: Incarnation) {
        let mut records: BTreeMap<RecordId, (Record, Option<Bytes>)> = BTreeMap::new();
        let (mut bound, mut begun) = (HybridTime::default(), None);
        for entry in durable {
            match entry {
                Entry::Record(record, value) => {
                    self.waiting.remove(&record.id());
                    records.insert(record.id(), (record, value));
                }
                Entry::Waits(record, value) => {
                    // The reason to wait is recomputed when the ledger wakes.
                    records.remove(&record.id());
                    self.waiting.put(record, value, Why::Time(Timestamp(0)));
                }
                Entry::Withdrawn(ids) => {
                    ids.iter().for_each(|id| drop(records.remove(id)));
                    bound = HybridTime::default();
                }
                Entry::Owed(record, value) => self.owed.push((record, value)),
                Entry::Paid(id) => self.owed.retain(|(record, _)| record.id() != id),
                Entry::Bound(time) => bound = bound.max(time),
                Entry::Life(incarnation) => begun = Some(incarnation),
            }
        }
        // Times issued below the bound that are not stored never left this site, so the clock resumes from the stored
        // records. Resuming from the bound would push it further ahead with every start.
        self.clock = HybridClock::resume(HybridTime::default());
        self.clock.raise(bound);
        match begun {
            Some(incarnation) => self.next.incarnation = incarnation,
            None => self.begin(life),
        }
        self.insert_all(records.into_values().collect());
        // Records in local storage do not show that this site is behind.
        self.is_behind = false;
    }

    /// Ingests a record whose value was checked, or the missing value of a stored record.
    pub fn take(&mut self, record: Record, value: Option<Bytes>, now: Timestamp) -> Reception {
        if let Some(held) = self.set.get(&record.id()) {
            if held.value.is_some() || value.is_none() {
                return Reception::Known;
            }
            self.entries.push(Entry::Record(record.clone(), value.clone()));
            self.insert_all(vec![(record, value)]);
            return Reception::Filled;
        }
        if self.waiting.contains(&record.id()) || self.ignores(&record) {
            return Reception::Known;
        }
        let why = match self.reason_to_wait(&record, now) {
            Ok(why) => why,
            Err(reception) => return reception,
        };
        let Some(why) = why else {
            self.entries.push(Entry::Record(record.clone(), value.clone()));
            self.insert_all(vec![(record, value)]);
            return Reception::Taken;
        };
        if !self.waiting.put(record.clone(), value.clone(), why) {
            return Reception::NoRoom;
        }
        self.entries.push(Entry::Waits(record, value));
        Reception::Waits(why)
    }

    fn reason_to_wait(&self, record: &Record, now: Timestamp) -> Result<Option<Why>, Reception> {
        match Timeliness::of(record.time(), now) {
            Timeliness::TooFarAhead => Err(Reception::TooFarAhead),
            Timeliness::WaitsUntil(moment) => Ok(Some(Why::Time(moment))),
            Timeliness::Due if self.trust.is_known(&record.author()) => Ok(None),
            Timeliness::Due => Ok(Some(Why::Author(record.author()))),
        }
    }

    /// Ingests waiting records that are due or whose author is now known, and rewrites records withdrawn by a clock
    /// correction. Returns the ids added to the set.
    pub fn wake(&mut self, now: Timestamp) -> Vec<RecordId> {
        let mut taken = Vec::new();
        loop {
            let due = self.waiting.due(now, |author| self.trust.is_known(author));
            let mut ready = Vec::new();
            for (record, value) in due {
                match self.reason_to_wait(&record, now) {
                    Ok(None) => ready.push((record, value)),
                    Ok(Some(why)) => {
                        self.waiting.put(record, value, why);
                    }
                    // The clock has gone back since. The record will be received again later.
                    Err(_) => {}
                }
            }
            if ready.is_empty() {
                taken.extend(self.pay(now));
                return taken;
            }
            taken.extend(ready.iter().map(|(record, _)| record.id()));
            self.entries.extend(ready.iter().map(|(record, value)| Entry::Record(record.clone(), value.clone())));
            // A grant among them may admit other records.
            self.insert_all(ready);
        }
    }

    /// Writes and ingests a record that follows all known heads of its topic. It must be durable ([`Ledger::entries`])
    /// before it is sent or acknowledged.
    ///
    /// # Errors
    /// [`WriteError`]. Nothing is written.
    pub fn write(&mut self, say: Say<'_>, now: Timestamp) -> Result<RecordId, WriteError> {
        self.write_for(say, None, now)
    }

    /// Like [`Ledger::write`]. `withdrawn` is a record of the same topic, not in the set, that this one replaces.
    fn write_for(&mut self, say: Say<'_>, withdrawn: Option<RecordId>, now: Timestamp) -> Result<RecordId, WriteError> {
        let topic = Topic { scope: say.scope, kind: say.kind, key: say.key.clone() };
        let time = loop {
            match self.clock.next(now) {
                Ok(time) => break time,
                Err(RaiseBound(bound)) => {
                    self.entries.push(Entry::Bound(bound));
                    self.clock.raise(bound);
                }
            }
        };
        let mut prev = self.view.resolve(&topic);
        if let Some(withdrawn) = withdrawn {
            prev.truncate(MAX_PREV - 1);
            prev.push(withdrawn);
        }
        let draft = RecordDraft {
            scope: say.scope,
            time,
            kind: say.kind,
            key: say.key,
            value: say.value.as_deref(),
            position: self.next,
            grant: self.identity.grant,
            actor: say.actor,
            prev,
        };
        let record = draft.sign(&self.identity.secret)?;
        let name = self.view.facts(&say.scope).name.or(say.name);
        self.trust.evaluate(&record, say.action, name.as_ref()).map_err(WriteError::Void)?;
        self.next.seq += 1;
        let (id, value) = (record.id(), say.value.map(Bytes::from));
        self.entries.push(Entry::Record(record.clone(), value.clone()));
        self.insert_all(vec![(record, value)]);
        Ok(id)
    }

    /// Drops the value of a record to save space, if no view depends on it ([`View::may_trim`]). Otherwise returns
    /// `false` and does nothing. [`Ledger::take`] restores the value.
    pub fn trim(&mut self, id: &RecordId) -> bool {
        let Some(held) = self.set.get(id) else { return false };
        let may = held.value.is_some() && self.view.may_trim(&held.record);
        if may {
            self.set.drop_value(id);
            self.entries.push(Entry::Record(held.record, None));
        }
        may
    }

    fn insert_all(&mut self, records: Vec<(Record, Option<Bytes>)>) {
        let mut ids = Vec::new();
        let mut bears_on_trust = false;
        for (record, value) in records {
            let id = record.id();
            self.learn_of_author(&record);
            let bearing = self.trust.bearing(&record, value.as_deref());
            if bearing != TrustImpact::None {
                self.acts.insert(id);
            }
            bears_on_trust |= bearing == TrustImpact::Now;
            self.clock.observe(record.time());
            // The value was checked on arrival. One that does not match is left out, as if trimmed.
            if self.set.insert(record.clone(), value).is_err() {
                let _ = self.set.insert(record, None);
            }
            ids.push(id);
        }
        let authors = if bears_on_trust { self.trust_after(&ids) } else { BTreeSet::new() };
        // Insert new records first: re-evaluation would add them without checking the records that follow them.
        self.view.insert_all(&self.set, &self.trust, &ids);
        if !authors.is_empty() {
            self.view.rejudge(&self.set, &self.trust, &StaleJudgements { authors, ..StaleJudgements::default() });
        }
        self.note_arrivals(&ids, bears_on_trust);
    }

    /// As [`Ledger::trust_again`], without an evaluation if the new records allow it.
    fn trust_after(&mut self, fresh: &[RecordId]) -> BTreeSet<NodeKey> {
        let fresh: Vec<_> = fresh.iter().filter_map(|id| self.set.get(id)).collect();
        let Some(trust) = self.trust.extended(&fresh, &|id| self.set.get(id)) else { return self.trust_again() };
        let earlier = std::mem::replace(&mut self.trust, trust);
        self.trust.changed_since(&earlier)
    }

    /// Re-evaluates trust. Returns the authors whose records may have changed validity.
    fn trust_again(&mut self) -> BTreeSet<NodeKey> {
        #[cfg(test)]
        {
            self.evaluations += 1;
        }
        let acts: Vec<_> = self.acts.iter().filter_map(|id| self.set.get(id)).collect();
        let trust = MeshTrust::from_records(self.identity.root, &acts);
        let earlier = std::mem::replace(&mut self.trust, trust);
        self.trust.changed_since(&earlier)
    }

    fn learn_of_author(&mut self, record: &Record) {
        let Some(body) = record.body() else { return };
        let (author, position) = (record.author(), body.position);
        let latest = self.latest.entry(author).or_insert((record.time(), position.incarnation));
        *latest = (*latest).max((record.time(), position.incarnation));
        if self.set.at(&author, position).iter().any(|id| *id != record.id()) {
            self.forked.insert((author, position.incarnation));
        }
        if author == self.identity.secret.key() && position.incarnation == self.next.incarnation {
            // This incarnation, but not written here: another machine has this key, or this one was rolled back.
            self.is_behind |= position.seq >= self.next.seq;
            self.next.seq = self.next.seq.max(position.seq + 1);
        }
    }

    /// Notes the position up to which a peer holds this site's current incarnation. If this site is behind it, it has
    /// lost its own writes and must begin a new incarnation before writing again.
    pub fn receive_about_self(&mut self, position: Position) {
        self.is_behind |= position.incarnation == self.next.incarnation && position.seq >= self.next.seq;
    }

    /// Whether a new incarnation must begin ([`Ledger::begin`]) before the next write: peers hold more of this site's
    /// records than it does, or it wrote two records at one position.
    #[must_use]
    pub fn must_begin(&self) -> bool {
        self.is_behind || self.forked.contains(&(self.identity.secret.key(), self.next.incarnation))
    }

    /// Begins a new incarnation of the counter. `life` is a fresh random number.
    pub fn begin(&mut self, life: Incarnation) {
        self.next = Position { incarnation: life, seq: 1 };
        self.is_behind = false;
        self.entries.push(Entry::Life(life));
    }

    /// Takes the entries produced since the last call, which must be made durable.
    pub fn entries(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.entries)
    }

    /// Writes under another grant from now on.
    pub const fn renew(&mut self, grant: RecordId) {
        self.identity.grant = grant;
    }

    /// Whether an author wrote two different records at one position in its current incarnation. It gets renew-only
    /// handshakes until it begins another.
    #[must_use]
    pub fn is_flagged(&self, author: &NodeKey) -> bool {
        self.latest.get(author).is_some_and(|(_, life)| self.forked.contains(&(*author, *life)))
    }

    /// Returns the highest stored position in an author's incarnation.
    #[must_use]
    pub fn last_of(&self, author: &NodeKey, incarnation: Incarnation) -> Option<Position> {
        self.set.last_of(author, incarnation)
    }

    /// The position of this site's next record.
    #[must_use]
    pub const fn next(&self) -> Position {
        self.next
    }

    /// Its key.
    #[must_use]
    pub fn key(&self) -> NodeKey {
        self.identity.secret.key()
    }

    /// Its mesh.
    #[must_use]
    pub const fn mesh(&self) -> &MeshId {
        self.trust.mesh()
    }

    /// The set.
    #[must_use]
    pub const fn set(&self) -> &RecordSet {
        &self.set
    }

    /// The trust state, which determines each author's permissions.
    #[must_use]
    pub const fn trust(&self) -> &MeshTrust {
        &self.trust
    }

    /// The view derived from the records.
    #[must_use]
    pub const fn view(&self) -> &View<MemoryViewStore> {
        &self.view
    }

    /// The records that wait outside the set.
    #[must_use]
    pub const fn waiting(&self) -> &Waiting {
        &self.waiting
    }

    /// Checks the incremental view against one computed from all records. Used by tests and `doctor`.
    #[must_use]
    pub fn is_view_sound(&self) -> bool {
        let trust = MeshTrust::from_records(self.identity.root, self.set.iter());
        let scratch = View::from_scratch(*self.mesh(), &self.set, &trust);
        trust == self.trust && scratch.kept() == self.view.kept()
    }
}
