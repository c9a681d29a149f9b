//! Writing and carrying out cuts, as a node does it. Ages are not among the durable entries: they restart with the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Bytes, Entry, Ledger, Say, WriteError};
use crate::Timestamp;
use crate::cut::{self, CUT_TIME, Counting, Cut, CutAges, CutPlanner, CutRefusal, Horizon, RecordName, WINDOW};
use crate::identity::NodeKey;
use crate::record::{
    Record, RecordDraft, RecordId, RecordKey, RecordKind, RecordLookup as _, ScopeId, ValueLayout as _,
};
use crate::view::{Topic, ViewStore as _};

/// A rule of cuts, which a simulation switches off to show that it is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutRule {
    /// Only kinds whose absence allows nothing are cut.
    Kinds,
    /// A cut names records by id, not by position.
    Names,
    /// An erased record is ignored when it arrives again.
    Remember,
    /// A cut counts only if its predecessors count.
    Chain,
    /// A version that follows an unsettled one stays as an anchor.
    Anchors,
    /// A delete that beats concurrent edits stays.
    DeleteWins,
    /// A cut relies only on records that are a window old.
    Age,
    /// A change of revocations restarts the age of their site's records.
    Restart,
    /// Ages count up to the last meeting with each other authority.
    Authorities,
    /// The wait for a silent authority ends.
    Patience,
    /// Ages are running time.
    Running,
    /// A site takes cuts only after all other records.
    Last,
    /// Dropped records are set aside for a window.
    Aside,
    /// A revocation also judges the records that are set aside.
    Endorse,
    /// A revocation spares the cuts that have counted for a window.
    Final,
}

/// The ledger's state for cuts. Times are running time.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    now: Duration,
    ages: CutAges,
    arrived: BTreeMap<RecordId, Duration>,
    /// The readable cuts of each scope.
    cuts: BTreeMap<ScopeId, Vec<Record>>,
    /// The cuts that count, and since when without a break.
    counted: BTreeMap<RecordId, Duration>,
    /// Those of them whose records are erased.
    erased: BTreeSet<RecordId>,
    without: Option<CutRule>,
}

impl Ledger {
    /// Switches a rule off.
    pub const fn disregard(&mut self, rule: Option<CutRule>) {
        self.history.without = rule;
    }

    pub(super) fn follows(&self, rule: CutRule) -> bool {
        self.history.without != Some(rule)
    }

    /// Sets the running time, and erases the records of the cuts that have counted for a window.
    pub fn run_until(&mut self, now: Duration) {
        self.history.now = now;
        let is_due =
            |id: &RecordId| !self.history.erased.contains(id) && (self.is_final(id) || !self.follows(CutRule::Aside));
        for id in self.counting_cuts().filter(is_due).collect::<Vec<_>>() {
            self.history.erased.insert(id);
            let Some((scope, cut)) = self.read_cut(&id) else { continue };
            for name in cut.drop.iter() {
                let is_named = |record: &Record| record.scope() == scope && RecordName::of(record) == *name;
                for (id, _) in self.set.aside.extract_if(ids_of(name), |_, held| is_named(&held.record)) {
                    self.history.arrived.remove(&id);
                }
            }
        }
    }

    /// Notes that this site has all trust records of an authority.
    pub fn met(&mut self, authority: NodeKey) {
        self.history.ages.met(authority, self.history.now);
    }

    /// The cuts that count.
    pub fn counting_cuts(&self) -> impl Iterator<Item = RecordId> {
        self.history.counted.keys().copied()
    }

    /// Whether a cut has counted for a window.
    #[must_use]
    pub fn is_final(&self, cut: &RecordId) -> bool {
        self.history.counted.get(cut).is_some_and(|since| *since + WINDOW <= self.history.now)
    }

    /// Whether a cut that counts drops the record.
    #[must_use]
    pub fn drops(&self, record: &Record) -> bool {
        let name = RecordName::of(record);
        (cut::can_end(record) || !self.follows(CutRule::Kinds))
            && self.set.dropped.contains(&(record.scope(), name.id, name.time))
    }

    pub(super) fn ignores(&self, record: &Record) -> bool {
        self.drops(record) && (self.follows(CutRule::Remember) || self.set.aside.contains_key(&record.id()))
    }

    /// The border between old and young records, if this site may cut.
    pub fn horizon(&self) -> Result<Horizon, CutRefusal> {
        let window = if self.follows(CutRule::Age) { WINDOW } else { Duration::ZERO };
        self.history.ages.horizon(&self.trust, self.key(), &self.identity.grant, self.history.now, window)
    }

    /// The next cuts of a scope.
    #[must_use]
    pub fn plan_cuts(&self, scope: ScopeId, horizon: &Horizon, now: Timestamp) -> Vec<Cut> {
        let is_old = |record: &Record| {
            self.history.arrived.get(&record.id()).is_some_and(|arrived| horizon.is_old(&record.author(), *arrived))
        };
        let facts = self.view.facts(&scope);
        let is_let_go = self.view.is_let_go(&self.set, &scope)
            && facts.closings().all(|id| self.set.get(&id).is_some_and(|held| is_old(&held.record)));
        let mut planner = CutPlanner::new(facts, is_let_go, usize::MAX);
        for &kind in RecordKind::ALL {
            for key in self.set.keys(&scope, kind) {
                planner.add(&self.set, &self.trust, &Topic { scope, kind, key }, is_old);
            }
        }
        planner.finish(now)
    }

    /// Signs a cut that follows all that count, and carries it out. It pins the level if the mesh has reached it.
    pub fn write_cut(&mut self, scope: ScopeId, cut: &Cut, now: Timestamp) -> Result<RecordId, WriteError> {
        let (kind, grant, value) = (RecordKind::CUT, self.identity.grant, cut.to_bytes());
        self.state_levels(
            self.trust.levels(self.key()).check_write(&grant, kind, Some(&value)).unwrap_or_default(),
            now,
        )?;
        let (key, position, prev) = (RecordKey::single(), self.next, self.counting(&scope).latest);
        let draft = RecordDraft {
            scope,
            time: CUT_TIME,
            kind,
            key,
            value: Some(&value),
            position,
            grant,
            actor: "portolan",
            prev,
        };
        let (record, value) = (draft.sign(&self.identity.secret)?, Some(Bytes::from(value)));
        self.next.seq += 1;
        self.entries.push(Entry::Record(record.clone(), value.clone()));
        self.insert_all(vec![(record.clone(), value)]);
        Ok(record.id())
    }

    /// Writes the records that [`crate::trust::LevelSurvey`] asks for.
    pub fn state_levels(&mut self, due: Vec<(RecordKind, Vec<u8>)>, now: Timestamp) -> Result<(), WriteError> {
        for (kind, value) in due {
            let say = Say::delete(ScopeId::trust(self.mesh()), kind, RecordKey::hash(&self.key().0), "portolan");
            self.write(Say { value: Some(value), ..say }, now)?;
        }
        Ok(())
    }

    fn read_cut(&self, id: &RecordId) -> Option<(ScopeId, Cut)> {
        let held = self.set.get(id)?;
        Some((held.record.scope(), Cut::of(&held)?))
    }

    fn counting(&self, scope: &ScopeId) -> Counting {
        let headers = || self.history.cuts.get(scope).into_iter().flatten();
        let mut counting = cut::counting(&self.trust, headers());
        if !self.follows(CutRule::Chain) {
            counting.cuts = headers().filter(|cut| self.trust.is_valid_cut(cut)).map(Record::id).collect();
        }
        counting
    }

    /// Starts the ages of new records, and follows the changes of the cuts that count.
    pub(super) fn note_arrivals(&mut self, ids: &[RecordId], has_trust_changed: bool) {
        let mut scopes = BTreeSet::new();
        for held in ids.iter().filter_map(|id| self.set.get(id)) {
            self.history.arrived.entry(held.record.id()).or_insert(self.history.now);
            if Cut::of(&held).is_some() {
                scopes.insert(held.record.scope());
                self.history.cuts.entry(held.record.scope()).or_default().push(held.record);
            }
        }
        if has_trust_changed {
            self.history.ages.observe(&self.trust, self.history.now);
            scopes.extend(self.history.cuts.keys());
        }
        scopes.into_iter().for_each(|scope| self.carry_out(scope));
    }

    fn carry_out(&mut self, scope: ScopeId) {
        let counting: BTreeSet<RecordId> = self.counting(&scope).cuts.into_iter().collect();
        let History { cuts, counted, erased, now, .. } = &mut self.history;
        let (mut changed, mut is_any_void) = (Vec::new(), false);
        for id in cuts.get(&scope).into_iter().flatten().map(Record::id) {
            if counting.contains(&id) == counted.contains_key(&id) {
                continue;
            }
            changed.push(id);
            if counted.remove(&id).is_some() {
                erased.remove(&id);
                is_any_void = true;
            } else {
                counted.insert(id, *now);
            }
        }
        if is_any_void {
            self.set.dropped.retain(|name| name.0 != scope);
            self.set.anchors.retain(|name| name.0 != scope);
            changed.extend(&counting);
        }
        let mut named = BTreeSet::new();
        for id in changed {
            let Some((_, cut)) = self.read_cut(&id) else { continue };
            if counting.contains(&id) {
                self.set.dropped.extend(cut.drop.iter().map(|name| (scope, name.id, name.time)));
                self.set.anchors.extend(cut.anchors.iter().map(|name| (scope, *name)));
            }
            let here = |name| self.history.arrived.range(ids_of(name)).map(|(id, _)| *id);
            named.extend(cut.drop.iter().chain(cut.anchors.iter()).flat_map(here));
        }
        self.move_named(named);
    }

    /// Sets aside those of these records that are dropped, and restores the others.
    fn move_named(&mut self, named: BTreeSet<RecordId>) {
        let is_dropped = |id: &RecordId| {
            self.set.get(id).as_ref().or(self.set.aside.get(id)).is_some_and(|held| self.drops(&held.record))
        };
        let (dropped, others): (Vec<_>, Vec<_>) = named.into_iter().partition(is_dropped);
        self.view.insert_all(&self.set, &self.trust, &others);
        let mut restored: Vec<_> = others.iter().filter_map(|id| self.set.aside.remove(id)).collect();
        restored.sort_by_key(|held| held.record.time());
        while let Some(held) = restored.pop() {
            // The value was checked on arrival.
            let _ = self.set.insert(held.record.clone(), held.value.clone());
            if !self.view.insert_oldest(&self.set, &self.trust, &held) {
                self.view.insert(&self.set, &self.trust, &held.record.id());
            }
        }
        let mut removed = Vec::new();
        for id in dropped {
            let Some(held) = self.set.remove(&id) else { continue };
            removed.push((held.record.clone(), self.view.kept().version(&id)));
            self.set.aside.insert(id, held);
        }
        self.view.remove_all(&self.set, &self.trust, &removed);
    }
}

/// The ids that begin like a name.
fn ids_of(name: &RecordName) -> std::ops::RangeInclusive<RecordId> {
    let filled = |byte| RecordId(std::array::from_fn(|at| name.id.get(at).copied().unwrap_or(byte)));
    filled(0)..=filled(u8::MAX)
}
