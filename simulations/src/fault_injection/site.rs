//! One site of a schedule: its ledger, its clock, its version and the images it stores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::delete_hold::{HoldCause, HoldClock};
use protocol::ledger::{Entry, Identity, Ledger, Reception, Say};
use protocol::record::{
    FormatLevel, Incarnation, RecordId, RecordKey, RecordKind, RecordLookup as _, ScopeId, StoredRecord,
    TOLERATED_AHEAD,
};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Timestamp};

use super::{DAY, MishapDefect, MishapViolation, refused};

/// The time for which bytes must outlast their image.
const HOLD: u64 = 30 * DAY;

/// A project with its only repository.
pub(super) type Project = (ScopeId, RepositoryName);

/// Bytes of an image that is not alive.
#[derive(Clone, Copy)]
struct Hold {
    /// The start as the protocol computed it.
    start: Timestamp,
    /// The true time at which the image died here.
    died: u64,
    /// The error of the clock at that time.
    skew: i64,
}

pub(super) struct Site {
    pub(super) name: &'static str,
    pub(super) identity: Identity,
    pub(super) ledger: Ledger,
    /// The level that its version reads.
    pub(super) reads: FormatLevel,
    /// Milliseconds that its clock is ahead.
    pub(super) skew: i64,
    /// Sites meet only within one side of a partition.
    pub(super) side: u64,
    /// The arrival time of each record, by its own clock.
    pub(super) arrivals: BTreeMap<RecordId, Timestamp>,
    disk: Vec<Entry>,
    /// Records above its level. The ledger has them without their values, which makes them void.
    unread: BTreeMap<RecordId, StoredRecord>,
    images: BTreeMap<(ScopeId, Digest), Option<Hold>>,
    hold_clock: HoldClock,
    /// Its number of records at the last [`Site::has_changed`].
    settled: usize,
}

impl Site {
    pub(super) fn new(name: &'static str, identity: Identity, reads: FormatLevel, now: u64) -> Self {
        Self {
            name,
            ledger: Ledger::open(identity.clone(), [], Incarnation(now)),
            identity,
            reads,
            skew: 0,
            side: 0,
            settled: 0,
            arrivals: BTreeMap::new(),
            disk: Vec::new(),
            unread: BTreeMap::new(),
            images: BTreeMap::new(),
            hold_clock: HoldClock::new(Timestamp(now), Duration::from_millis(now)),
        }
    }

    pub(super) const fn clock(&self, now: u64) -> Timestamp {
        Timestamp(now.saturating_add_signed(self.skew))
    }

    pub(super) fn is_old(&self) -> bool {
        self.reads == FormatLevel::FIRST
    }

    pub(super) fn has(&self, id: &RecordId) -> bool {
        self.ledger.set().get(id).is_some()
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = RecordId> {
        self.ledger.set().iter().map(|held| held.record.id())
    }

    /// Whether it got records or restarted since the last call.
    pub(super) fn has_changed(&mut self) -> bool {
        std::mem::replace(&mut self.settled, self.ledger.set().len()) != self.settled
    }

    /// Its records that another site lacks.
    pub(super) fn news_for(&self, other: &Self) -> Vec<StoredRecord> {
        // Both sets are sorted by id.
        let mut theirs = other.ids().peekable();
        let news = self.ledger.set().iter().filter(|held| {
            let id = held.record.id();
            while theirs.next_if(|their| *their < id).is_some() {}
            theirs.next_if_eq(&id).is_none()
        });
        news.map(|held| self.unread.get(&held.record.id()).unwrap_or(held).clone()).collect()
    }

    /// Ingests these records, and those that have waited long enough.
    pub(super) fn receive(&mut self, records: Vec<StoredRecord>, now: u64) {
        let clock = self.clock(now);
        // Version 0.2 accepts no record dated in the future.
        let intake = Timestamp(clock.0 - if self.is_old() { TOLERATED_AHEAD.as_secs() * 1000 } else { 0 });
        for mut held in records {
            let id = held.record.id();
            if held.record.body().is_some_and(|body| body.kind.level_of(held.value.as_deref()) > self.reads) {
                self.unread.insert(id, held.clone());
                held.value = None;
            }
            if self.ledger.take(held.record, held.value, intake) == Reception::Taken {
                self.arrivals.insert(id, clock);
            }
        }
        self.arrivals.extend(self.ledger.wake(intake).into_iter().map(|id| (id, clock)));
    }

    /// Starts again from its disk, with a version that reads this level.
    pub(super) fn restart(&mut self, reads: FormatLevel, now: u64) {
        self.disk.extend(self.ledger.entries());
        self.ledger = Ledger::open(self.identity.clone(), self.disk.clone(), Incarnation(now));
        (self.reads, self.settled) = (reads, 0);
        if !self.is_old() {
            self.ledger.begin(Incarnation(now));
        }
        self.hold_clock = HoldClock::new(self.clock(now), Duration::from_millis(now));
        let unread = std::mem::take(&mut self.unread);
        self.receive(unread.into_values().collect(), now);
    }

    /// Writes the records that a node writes automatically: its level, a pin, a receipt.
    pub(super) fn keep_up(&mut self, now: u64) -> Result<(), MishapViolation> {
        if !self.is_old() {
            self.state_levels(self.ledger.trust().levels(self.ledger.key()).due(&self.identity.grant), now)?;
            self.ledger.confirm_acts(self.clock(now)).map_err(refused)?;
        }
        Ok(())
    }

    fn state_levels(&mut self, due: Vec<(RecordKind, Vec<u8>)>, now: u64) -> Result<(), MishapViolation> {
        for (kind, value) in due {
            let (scope, key) = (ScopeId::trust(self.ledger.mesh()), RecordKey::hash(&self.ledger.key().0));
            self.sign(Topic { scope, kind, key }, Some(value), now)?;
        }
        Ok(())
    }

    fn sign(&mut self, topic: Topic, value: Option<Vec<u8>>, now: u64) -> Result<RecordId, MishapViolation> {
        let Topic { scope, kind, key } = topic;
        let say = Say { scope, kind, key, value, action: kind.action(), actor: "ci", name: None };
        self.ledger.write(say, self.clock(now)).map_err(refused)
    }

    /// Writes a tag or a manifest in the form that a node chooses. `None`: it refuses the client.
    pub(super) fn write(
        &mut self,
        topic: &Topic,
        mut value: Option<Vec<u8>>,
        now: u64,
    ) -> Result<Option<RecordId>, MishapViolation> {
        if !self.is_old() {
            let (ledger, grant) = (&self.ledger, &self.identity.grant);
            let fitted = ledger.view().fit(ledger.set(), ledger.trust(), ledger.key(), grant, topic, value.as_deref());
            let Ok(fitted) = fitted else { return Ok(None) };
            value = fitted.or(value);
            let due = ledger.trust().levels(ledger.key()).check_write(grant, topic.kind, value.as_deref());
            self.state_levels(due.map_err(refused)?, now)?;
        }
        self.sign(topic.clone(), value, now).map(Some)
    }

    /// The images that it lists in a project.
    pub(super) fn alive(&self, (scope, repository): &Project) -> BTreeSet<Digest> {
        let view = self.ledger.view();
        if !view.facts(scope).is_open() {
            return BTreeSet::new();
        }
        view.pinned(self.ledger.set(), scope, repository).into_keys().collect()
    }

    pub(super) fn store(&mut self, scope: ScopeId, digest: Digest) {
        self.images.insert((scope, digest), None);
    }

    /// Puts images that died on hold, and returns how many came back from it. Version 0.2 holds nothing.
    pub(super) fn settle(&mut self, project: &Project, now: u64) -> u64 {
        if self.images.keys().all(|(scope, _)| *scope != project.0) {
            return 0;
        }
        let (alive, clock, ledger) = (self.alive(project), self.clock(now), &self.ledger);
        let mut restored = 0;
        for ((scope, digest), hold) in self.images.iter_mut().filter(|((scope, _), _)| *scope == project.0) {
            if alive.contains(digest) {
                restored += u64::from(hold.take().is_some());
            } else if hold.is_none() {
                let topic = Topic::manifest(*scope, &project.1, digest);
                let cause = HoldCause::of(ledger.view(), ledger.set(), ledger.trust(), ledger.key(), &topic);
                let newest = ledger.set().iter().map(|held| held.record.time()).max().unwrap_or_default();
                // No retention rule runs here, so the time of the last tag must not matter.
                let start = cause.start(clock, newest.moment(), Timestamp(0));
                *hold = Some(Hold { start, died: now, skew: self.skew });
            }
        }
        if self.is_old() {
            self.images.retain(|_, hold| hold.is_none());
        }
        restored
    }

    /// Collects garbage while its clock is ahead by a further `glitch`. Returns the kind of end of each hold.
    ///
    /// A lasting error of the clock may shorten a hold by its size. A glitch must not.
    pub(super) fn collect(
        &mut self,
        now: u64,
        glitch: u64,
        defect: Option<MishapDefect>,
    ) -> Result<Vec<&'static str>, MishapViolation> {
        let period = Duration::from_millis(if defect == Some(MishapDefect::ShortHold) { DAY } else { HOLD });
        let wall = self.clock(now + glitch);
        let mut through = self.hold_clock.expired_through(period, wall, Duration::from_millis(now));
        if defect == Some(MishapDefect::TrustsClockJumps) {
            through = Some(Timestamp(wall.0 - HOLD));
        }
        let is_over = |hold: &Hold| Some(hold.start) <= through;
        let mut ended = Vec::new();
        for hold in self.images.values().flatten().filter(|hold| is_over(hold)) {
            let lasted = now - hold.died;
            if lasted.saturating_add_signed((self.skew - hold.skew).max(0)) < HOLD {
                return Err(MishapViolation::Lost(format!("{} dropped bytes after {} days", self.name, lasted / DAY)));
            }
            ended.push(if lasted < HOLD { "hold shortened by a wrong clock" } else { "hold ended after thirty days" });
        }
        self.images.retain(|_, hold| !hold.as_ref().is_some_and(is_over));
        Ok(ended)
    }
}
