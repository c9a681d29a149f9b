//! One site: its ledger, its disk, its exchanges, its timers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::ledger::{Ledger, Reception};
use protocol::record::{Incarnation, Position, Record, RecordId, RecordLookup, ScopeId};
use protocol::view::{MemoryViewStore, View};

use super::SitesPlan;
use super::meeting::{Meeting, Snapshot};
use super::shown::{Shown, short};
use super::wire::{Checked, Sheet};
use crate::clock::SimClock;
use crate::event_log::Event;
use crate::machine::Effect;
use crate::network::NodeId;
use crate::rng::Rng;
use crate::site::SimSite;

/// Without the safeguard, older records are rejected.
const HORIZON_MS: u64 = 20_000;

/// The behaviour of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Honest,
    /// Sometimes sends garbage.
    Liar,
    /// Never responds.
    Silent,
    /// Two machines with one key.
    Equivocator,
}

/// The purpose of a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timer {
    Meet,
    Act,
    Acknowledge,
    Restart,
}

/// The initial configuration of a site.
pub(super) struct Founding {
    pub(super) id: NodeId,
    pub(super) role: Role,
    pub(super) plan: SitesPlan,
    pub(super) keys: Arc<[NodeKey]>,
    /// The sites that misbehave on purpose. No behaviour here depends on it.
    pub(super) misbehaving: Arc<BTreeSet<NodeId>>,
}

/// A simulated site.
pub(super) struct Site {
    pub(super) founding: Founding,
    pub(super) rng: Rng,
    pub(super) sim: SimSite<SimClock>,
    /// The second machine of an equivocator.
    pub(super) twin: Option<Ledger>,
    pub(super) up: bool,
    pub(super) away: bool,
    pub(super) gone: bool,
    pub(super) ended: bool,
    pub(super) full: bool,
    pub(super) clock_is_right: bool,
    must_step_back: bool,
    /// Whether users have stopped writing here.
    pub(super) quiet: bool,
    /// Counts starts of the process.
    pub(super) start: u64,
    /// Writes that await acknowledgement.
    pub(super) pending: BTreeMap<u64, Vec<RecordId>>,
    pub(super) next_pending: u64,
    /// All records ever acknowledged.
    pub(super) acked: BTreeSet<RecordId>,
    /// Own records that have been logged as sent.
    pub(super) told: BTreeSet<RecordId>,
    pub(super) meetings: BTreeMap<(NodeId, u64), Meeting>,
    /// The arrival order of records, which must not matter.
    pub(super) arrivals: BTreeMap<RecordId, u64>,
    /// The view of a site that does not re-evaluate records after a verdict.
    pub(super) stale: Option<View<MemoryViewStore>>,
    /// The cached records to exchange, valid until something changes.
    pub(super) snapshot: Option<Snapshot>,
}

impl fmt::Debug for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Site").field("id", &self.founding.id).field("role", &self.founding.role).finish_non_exhaustive()
    }
}

impl Site {
    /// Creates a site that holds these records durably.
    pub(super) fn new(founding: Founding, rng: Rng, mut sim: SimSite<SimClock>) -> Self {
        sim.flush();
        sim.disk.sync();
        let ledger = &sim.ledger;
        let stale = (!founding.plan.safeguards.rejudge)
            .then(|| View::from_scratch(*ledger.mesh(), ledger.set(), ledger.trust()));
        Self {
            twin: (founding.role == Role::Equivocator).then(|| ledger.clone()),
            founding,
            rng,
            sim,
            up: true,
            away: false,
            gone: false,
            ended: false,
            full: false,
            clock_is_right: true,
            must_step_back: false,
            quiet: false,
            start: 0,
            pending: BTreeMap::new(),
            next_pending: 0,
            acked: BTreeSet::new(),
            told: BTreeSet::new(),
            meetings: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            stale,
            snapshot: None,
        }
    }

    pub(super) fn now(&self) -> Timestamp {
        self.sim.clock.now()
    }

    /// Whether it must agree with the others in the end.
    pub(super) fn counts(&self) -> bool {
        self.founding.role == Role::Honest && !self.gone && !self.ended
    }

    /// Whether it takes part at the moment.
    pub(super) const fn is_there(&self) -> bool {
        self.up && !self.away && !self.gone
    }

    pub(super) fn key(&self) -> NodeKey {
        self.sim.identity.secret.key()
    }

    /// The records that it wrote from a position on.
    pub(super) fn written_since(&self, from: Position) -> Vec<RecordId> {
        let places = from.seq..self.sim.ledger.next().seq;
        places.flat_map(|seq| self.sim.ledger.set().at(&self.key(), Position { seq, ..from })).collect()
    }

    /// Runs an operation, and registers and syncs the records that it wrote.
    pub(super) fn commit<T>(&mut self, operation: impl FnOnce(&mut Self) -> T) -> T {
        let from = self.sim.ledger.next();
        let result = operation(self);
        self.came(&self.written_since(from));
        self.sim.flush();
        self.sim.disk.sync();
        result
    }

    /// Registers records that have entered the set.
    pub(super) fn came(&mut self, ids: &[RecordId]) {
        self.snapshot = None;
        for id in ids {
            let at = self.arrivals.len() as u64;
            self.arrivals.entry(*id).or_insert(at);
        }
        if let Some(stale) = &mut self.stale {
            stale.insert_all(self.sim.ledger.set(), self.sim.ledger.trust(), ids);
        }
    }

    // Timers.

    pub(super) fn wake_in(&self, after: Duration, timer: Timer, number: u64) -> Effect {
        let kind = match timer {
            Timer::Meet => 0,
            Timer::Act => 1,
            Timer::Acknowledge => 2,
            Timer::Restart => 3,
        };
        Effect::Wake { after, token: kind | (self.start & 0xff_ffff) << 8 | number << 32 }
    }

    /// The timer of a token, unless it was set before the last start.
    pub(super) fn timer(&self, token: u64) -> Option<(Timer, u64)> {
        let timer =
            [Timer::Meet, Timer::Act, Timer::Acknowledge, Timer::Restart].into_iter().nth(token as usize & 0xff);
        timer.filter(|_| token >> 8 & 0xff_ffff == self.start & 0xff_ffff).map(|timer| (timer, token >> 32))
    }

    /// Sets the timers of a process that has just started.
    pub(super) fn begin_work(&mut self) -> Vec<Effect> {
        let meet = self.rng.up_to(Duration::from_millis(self.founding.plan.meet_ms));
        let act = self.rng.up_to(Duration::from_millis(self.founding.plan.act_ms));
        vec![self.wake_in(meet, Timer::Meet, 0), self.wake_in(act, Timer::Act, 0)]
    }

    // Incoming records.

    /// Ingests the records that a peer sent. An error describes the invalid one.
    pub(super) fn take(&mut self, sheets: &[Sheet], checked: &mut Checked) -> Result<(), String> {
        for sheet in sheets {
            let record = checked.open(sheet).map_err(|malformed| malformed.to_string())?;
            if self.full || self.is_refused(&record) {
                continue;
            }
            let id = record.id();
            let now = self.now();
            if self.sim.ledger.take(record, sheet.value.as_deref().map(Arc::from), now) == Reception::Taken {
                self.came(&[id]);
            }
        }
        self.wake();
        Ok(())
    }

    fn is_refused(&self, record: &Record) -> bool {
        let safeguards = &self.founding.plan.safeguards;
        let horizon = self.now().0.saturating_sub(HORIZON_MS);
        let old = record.time().moment().0 < horizon && record.scope() != ScopeId::trust(self.sim.ledger.mesh());
        let unknown = record.body().is_none_or(|body| !body.kind.is_known());
        (old && !safeguards.take_old) || (unknown && !safeguards.take_unknown)
    }

    /// Ingests the records that have waited long enough, and stores all new entries.
    pub(super) fn wake(&mut self) {
        let woken = if self.full { Vec::new() } else { self.sim.ledger.wake(self.now()) };
        self.came(&woken);
        self.sim.flush();
    }

    // Incarnations.

    /// Draws a new incarnation.
    pub(super) fn fresh(&mut self) -> Incarnation {
        Incarnation(self.rng.next_u64())
    }

    /// Starts a new incarnation if the current one can't continue.
    pub(super) fn begin_if_behind(&mut self) -> Vec<Effect> {
        if self.founding.role != Role::Honest
            || !self.founding.plan.safeguards.begin_when_told
            || !self.sim.ledger.must_begin()
        {
            return Vec::new();
        }
        let life = self.fresh();
        self.sim.ledger.begin(life);
        self.sim.flush();
        vec![Effect::Log(Event::Began { node: self.founding.id, life: life.0 })]
    }

    // Crashes.

    /// Stops the site. The caller decides what the disk loses.
    pub(super) fn go_down(&mut self) -> Vec<Effect> {
        self.up = false;
        self.forget();
        vec![self.wake_in(Duration::from_millis(self.founding.plan.down_ms), Timer::Restart, 0)]
    }

    /// Drops the state in memory.
    fn forget(&mut self) {
        self.start += 1;
        self.meetings.clear();
        self.pending.clear();
        self.told.clear();
        self.arrivals.clear();
        self.snapshot = None;
    }

    /// Restarts from the disk.
    pub(super) fn open(&mut self) -> Vec<Effect> {
        self.read_disk();
        self.up = true;
        if self.founding.plan.safeguards.life_at_start {
            let life = self.fresh();
            self.sim.ledger.begin(life);
        }
        self.wake();
        self.sim.disk.sync();
        let mut effects = self.begin_work();
        effects.extend(self.step_back_if_due());
        if self.founding.role == Role::Honest && !self.ended {
            let found = self.sim.records_of(self.key()).map(|held| short(&held.record.id())).collect();
            effects.push(Effect::Log(Event::Opened { node: self.founding.id, found }));
        }
        effects
    }

    /// Ends an absence.
    pub(super) fn come_back(&mut self) -> Vec<Effect> {
        let was_away = std::mem::take(&mut self.away);
        if !was_away || !self.is_there() {
            return Vec::new();
        }
        let mut effects = self.begin_work();
        effects.extend(self.step_back_if_due());
        effects
    }

    /// Starts an absence, without network or users.
    pub(super) fn go_away(&mut self) {
        self.away = true;
        if self.up {
            self.start += 1;
        }
        self.meetings.clear();
        self.pending.clear();
    }

    /// Continues from the state on the disk, without noticing the revert.
    pub(super) fn revert(&mut self) -> Vec<Effect> {
        self.forget();
        self.read_disk();
        self.begin_work()
    }

    fn read_disk(&mut self) {
        let life = self.fresh();
        self.sim.reopen(life);
        self.twin = (self.founding.role == Role::Equivocator).then(|| self.sim.ledger.clone());
        let ids: Vec<RecordId> = self.sim.ledger.set().iter().map(|held| held.record.id()).collect();
        if self.stale.is_some() {
            self.stale =
                Some(View::from_scratch(*self.sim.ledger.mesh(), self.sim.ledger.set(), self.sim.ledger.trust()));
        }
        self.came(&ids);
    }

    // Clocks.

    /// Corrects the clock, and rewrites the records that were dated in the future.
    pub(super) fn put_right(&mut self) -> Vec<Effect> {
        self.sim.clock.set_skew_ms(0);
        self.must_step_back |= !std::mem::replace(&mut self.clock_is_right, true);
        self.step_back_if_due()
    }

    fn step_back_if_due(&mut self) -> Vec<Effect> {
        let due = self.must_step_back && self.clock_is_right && self.is_there();
        if due {
            self.must_step_back = false;
            self.step_back()
        } else {
            Vec::new()
        }
    }

    fn step_back(&mut self) -> Vec<Effect> {
        let now = self.now();
        let mut withdrawn: Vec<RecordId> = self.sim.records_of(self.key()).map(|held| held.record.id()).collect();
        let life = self.fresh();
        let written = self.sim.ledger.step_back(life, now);
        self.came(&written);
        self.sim.flush();
        self.sim.disk.sync();
        withdrawn.retain(|id| self.sim.ledger.set().get(id).is_none());
        let acked = withdrawn.iter().filter(|id| self.acked.remove(*id)).count();
        if acked > 0 {
            self.acked.extend(&written);
        }
        self.pending.clear();
        if withdrawn.is_empty() || self.founding.role != Role::Honest {
            return Vec::new();
        }
        let names = |ids: &[RecordId]| ids.iter().map(short).collect::<Vec<_>>();
        vec![Effect::Log(Event::SteppedBack {
            node: self.founding.id,
            withdrawn: names(&withdrawn),
            written: names(&written),
        })]
    }

    // The view.

    pub(super) fn view(&self) -> &View<MemoryViewStore> {
        self.stale.as_ref().unwrap_or_else(|| self.sim.ledger.view())
    }

    pub(super) fn shown(&self) -> Shown {
        let arrivals = (!self.founding.plan.safeguards.rank_by_record).then_some(&self.arrivals);
        Shown::of(self.sim.ledger.set(), self.view(), arrivals)
    }

    /// Whether the incremental view equals the one computed from scratch.
    pub(super) fn is_sound(&self) -> bool {
        match &self.stale {
            Some(stale) => {
                let scratch =
                    View::from_scratch(*self.sim.ledger.mesh(), self.sim.ledger.set(), self.sim.ledger.trust());
                scratch.kept() == stale.kept()
            }
            None => self.sim.ledger.is_view_sound(),
        }
    }
}
