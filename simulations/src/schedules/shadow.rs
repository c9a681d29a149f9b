//! The comparison of a site with its shadow. Limits are decided by true time and by what happened, not by the rules.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ProjectName;
use protocol::cut::{Cut, NameList, RecordName};
use protocol::ledger::Bytes;
use protocol::record::value::Value;
use protocol::record::{
    GrantAction, MeshId, Record, RecordId, RecordKind, RecordLookup as _, RecordSet, ScopeId, StoredRecord,
};
use protocol::trust::{Judge, MeshTrust, VoidReason};
use protocol::view::{MemoryViewStore, Topic, VersionState, View, ViewStore as _};

use super::journal::Write;
use super::revocations::Verdict;
use super::schedule::{SAFE, World};
use super::site::Site;
use super::{Ids, Profile, Step, WINDOW};

type Limits = BTreeSet<&'static str>;

fn kind(record: &Record) -> Option<RecordKind> {
    record.body().map(|body| body.kind)
}

/// Whether it is of a kind that the schedules write into projects.
pub(super) fn is_content(record: &Record) -> bool {
    matches!(kind(record), Some(RecordKind::TAG | RecordKind::MANIFEST | RecordKind::SCAN_EPOCH | RecordKind::GATE))
}

/// The records that a site would hold without cuts, and their view as of the last comparison.
#[derive(Clone)]
pub(super) struct Shadow {
    pub(super) arrived: BTreeMap<RecordId, u64>,
    set: RecordSet,
    view: View<MemoryViewStore>,
    void: Ids,
    fresh: Vec<RecordId>,
}

/// The rights at the start, less the records that the oracle expects to be void.
struct Expected<'a>(&'a MeshTrust, &'a Ids);

impl Judge for Expected<'_> {
    fn evaluate(
        &self,
        record: &Record,
        action: Option<GrantAction>,
        name: Option<&ProjectName>,
    ) -> Result<(), VoidReason> {
        if self.1.contains(&record.id()) {
            Err(VoidReason::NotEndorsed(RecordId::NONE))
        } else {
            self.0.evaluate(record, action, name)
        }
    }

    fn site(&self, grant: &RecordId) -> Option<&str> {
        self.0.site(grant)
    }

    fn is_evaluated(&self, _: &ScopeId) -> bool {
        true
    }
}

impl Shadow {
    pub(super) fn new(mesh: MeshId) -> Self {
        let view = View::new(mesh, MemoryViewStore::default());
        Self { arrived: BTreeMap::new(), set: RecordSet::default(), view, void: Ids::new(), fresh: Vec::new() }
    }

    pub(super) fn learn(&mut self, StoredRecord { record, value }: &StoredRecord, now: u64) {
        if (is_content(record) || kind(record) == Some(RecordKind::PROJECT))
            && self.set.insert(record.clone(), value.clone()) == Ok(true)
        {
            self.arrived.insert(record.id(), now);
            self.fresh.push(record.id());
        }
    }

    fn update(&mut self, rights: &MeshTrust, void: Ids) {
        self.fresh.extend(void.symmetric_difference(&self.void));
        self.view.insert_all(&self.set, &Expected(rights, &void), &std::mem::take(&mut self.fresh));
        self.void = void;
    }
}

/// The heads that have an effect: pushes, and the deletes that win.
fn shown(set: &RecordSet, view: &View<MemoryViewStore>) -> Ids {
    let is_shown = |record: &&Record| {
        let has_effect =
            |state: VersionState| state.head && (!state.deletes || kind(record) == Some(RecordKind::SCAN_EPOCH));
        is_content(record) && view.kept().version(&record.id()).is_some_and(has_effect)
    };
    set.iter().map(|held| &held.record).filter(is_shown).map(Record::id).collect()
}

/// Whether a valid version of at least its epoch reaches this one by named predecessors.
fn is_overwritten(set: &RecordSet, view: &View<MemoryViewStore>, version: &VersionState) -> bool {
    let (mut open, mut seen) = (set.followers(&version.rank.id), Ids::new());
    while let Some(id) = open.pop() {
        if seen.insert(id) {
            open.extend(set.followers(&id));
        }
    }
    seen.iter()
        .filter_map(|id| view.kept().version(id))
        .any(|later| later.void.is_none() && later.rank.epoch >= version.rank.epoch)
}

/// A record with its true times.
pub(super) struct Archived {
    pub(super) held: StoredRecord,
    pub(super) written: u64,
    pub(super) valid_since: u64,
    number: usize,
}

pub(super) struct Oracle {
    pub(super) rights: MeshTrust,
    pub(super) all: BTreeMap<RecordId, Archived>,
    /// The records that each cut names.
    pub(super) cuts: BTreeMap<RecordId, Vec<RecordId>>,
    pub(super) verdicts: Vec<Verdict>,
    pub(super) rolled_back: BTreeMap<u8, u64>,
    /// The cuts of thieves, and those of them that were revoked too late.
    pub(super) forged: Ids,
    pub(super) pardoned: Ids,
    /// Records that were voided too late.
    pub(super) late: Ids,
    /// Records whose loss no limit excuses: erased too early, or named by a final cut that was voided.
    pub(super) rash: Ids,
    /// Records of projects that had been deleted for a window.
    pub(super) let_go: Ids,
    /// Records of cuts that were forged, voided, or sent too early by a thief.
    disturbed: Ids,
}

impl Oracle {
    pub(super) fn new(rights: MeshTrust) -> Self {
        let (all, cuts, verdicts, rolled_back, forged, pardoned, late, rash, let_go, disturbed) = Default::default();
        Self { rights, all, cuts, verdicts, rolled_back, forged, pardoned, late, rash, let_go, disturbed }
    }

    pub(super) fn archive(&mut self, record: Record, value: Option<Bytes>, now: u64) -> &StoredRecord {
        let (id, held, number) = (record.id(), StoredRecord { record, value }, self.all.len());
        if !self.all.contains_key(&id)
            && let Some(cut) = Cut::of(&held)
        {
            self.cuts.insert(id, [self.named(&cut.drop), self.named(&cut.anchors)].concat());
        }
        &self.all.entry(id).or_insert(Archived { held, written: now, valid_since: now, number }).held
    }

    pub(super) fn record(&self, id: &RecordId) -> &Record {
        &self.all[id].held.record
    }

    pub(super) fn named(&self, names: &NameList) -> Vec<RecordId> {
        self.all.iter().filter(|(_, one)| names.has(&RecordName::of(&one.held.record))).map(|(id, _)| *id).collect()
    }

    pub(super) fn in_order(&self, ids: impl IntoIterator<Item = RecordId>) -> Vec<RecordId> {
        let mut ids = Vec::from_iter(ids);
        ids.sort_by_cached_key(|id| self.all[id].number);
        ids
    }

    pub(super) fn disturb(&mut self, cut: &RecordId) {
        self.disturbed.extend(&self.cuts[cut]);
    }

    /// Notes the cuts that do not count at a site, and those that it has made final too early.
    pub(super) fn watch_cuts(&mut self, site: &Site, now: u64, erases_at_once: bool) {
        let mut counting = site.ledger.counting_cuts().peekable();
        for (id, named) in &self.cuts {
            if counting.next_if_eq(id).is_none() {
                self.disturbed.extend(if site.has(id) { &named[..] } else { &[] });
            } else if now < self.all[id].written + WINDOW && (erases_at_once || site.ledger.is_final(id)) {
                self.rash.extend(named);
            }
        }
    }

    /// Compares a site with its shadow. `lost` is given in the end: the records that no site has and no cut drops.
    fn compare(&self, site: &mut Site, lost: Option<&Ids>) -> Step<Limits> {
        let void = self.void(site, |id| site.has(id));
        site.shadow.update(&self.rights, void);
        let Shadow { set, view, .. } = &site.shadow;
        let (expected, mut limits) = (shown(set, view), Limits::new());
        for id in shown(site.ledger.set(), site.ledger.view()).symmetric_difference(&expected) {
            let (is_missing, state) = (expected.contains(id), view.kept().version(id).ok_or("not in the shadow")?);
            // Where only positions order two versions, a node restates the hidden one, so both answers are right.
            let is_undecided =
                if is_missing { state.circular } else { state.void.is_none() && !is_overwritten(set, view, &state) };
            if is_undecided {
                continue;
            }
            let what = if is_missing { "lacks" } else { "wrongly shows" };
            limits.insert(
                self.limit(site, id, is_missing, lost)
                    .ok_or_else(|| format!("site {} {what} {:?}", site.name, self.record(id)))?,
            );
        }
        Ok(limits)
    }

    /// The documented limit that explains a difference.
    fn limit(&self, site: &Site, id: &RecordId, is_missing: bool, lost: Option<&Ids>) -> Option<&'static str> {
        let (topic, shadow) =
            (Topic::of(self.record(id)).filter(|topic| topic.kind != RecordKind::GATE)?, &site.shadow);
        let versions = shadow.view.versions(&shadow.set, &topic);
        let any = |fits: &dyn Fn(&RecordId) -> bool| versions.iter().any(|version| fits(&version.rank.id));
        let is_pardoned = |id: &RecordId| {
            site.ledger.counting_cuts().any(|cut| self.pardoned.contains(&cut) && self.cuts[&cut].contains(id))
        };
        let is_cut = |id: &RecordId| site.ledger.drops(self.record(id)) || site.ledger.set().is_anchor(self.record(id));
        let void_without_cuts = self.void(site, |_| false);
        let is_unlisted = |id: &RecordId| shadow.void.contains(id) && !void_without_cuts.contains(id);
        let limits = [
            (
                is_missing && lost.is_none() && is_cut(id) && any(&is_unlisted),
                "a version that the author of a revocation had erased is void for now",
            ),
            (
                !is_missing && site.ledger.view().kept().version(id).is_some_and(|state| state.circular),
                "limit: reused positions close a cycle, as they do without cuts",
            ),
            (is_missing && self.let_go.contains(id), "limit: a project that was deleted for a window is empty"),
            (
                is_missing && any(&|id| self.late.contains(id) && shadow.void.contains(id)),
                "limit: a version is missing after a late revocation",
            ),
            (
                is_missing && any(&is_cut) && versions.iter().any(|version| version.void == Some(VoidReason::NoRight)),
                "limit: a site withdrew a tag whose earlier version was dropped",
            ),
            (
                lost.is_none() && any(&|id| self.disturbed.contains(id)),
                "a forged or voided cut makes a difference for now",
            ),
            (any(&is_pardoned), "limit: a forged cut was not revoked within the window"),
            (
                lost.is_some_and(|lost| any(&|id| lost.contains(id))),
                "limit: a cut was voided after its records were erased",
            ),
        ];
        limits.into_iter().find_map(|(applies, limit)| applies.then_some(limit))
    }
}

impl World {
    pub(super) fn check(&mut self, at: usize) -> Step {
        if !self.is_captured(at) && self.profile != Profile::Corrections {
            let limits = self.oracle.compare(&mut self.sites[at], None)?;
            self.run
                .count(if limits.is_empty() { "checks without a difference" } else { "checks that meet a limit" }, 1);
        }
        Ok(())
    }

    /// Checks that all sites hold the same, and show what the whole history shows.
    pub(super) fn check_all(&mut self) -> Step<Limits> {
        let safe = &self.sites[SAFE];
        for site in &self.sites {
            if site.scopes.iter().any(|scope| site.ids(scope) != safe.ids(scope)) || !site.ledger.is_view_sound() {
                return Err(format!("site {} differs from the others", site.name).into());
            }
        }
        let is_lost = |id: &RecordId| {
            !safe.has(id) && !safe.ledger.drops(self.oracle.record(id)) && !self.oracle.rash.contains(id)
        };
        let lost = safe.shadow.arrived.keys().copied().filter(is_lost).collect();
        self.oracle.compare(&mut self.sites[SAFE], Some(&lost))
    }

    /// Checks the shadow against the journal. A write may have been lost with its machine.
    pub(super) fn check_shadow(&mut self) -> Step {
        let Shadow { set, view, void, arrived, .. } = &self.sites[SAFE].shadow;
        let stands = |write: &Write, _: &ScopeId| Some(arrived.contains_key(&write.id) && !void.contains(&write.id));
        self.journal.check((set, view), stands, &mut self.run)
    }

    pub(super) fn check_nothing_is_left(&mut self) -> Step {
        let (set, view) = (self.sites[SAFE].ledger.set(), self.sites[SAFE].ledger.view());
        for record in set.iter().map(|held| &held.record).filter(|record| !set.is_anchor(record)) {
            let (Some(topic), Some(state)) = (Topic::of(record), view.kept().version(&record.id())) else { continue };
            let is_spent = state.void.is_none() && state.deletes && topic.kind != RecordKind::SCAN_EPOCH;
            if !topic.kind.ends() || !(is_spent || is_overwritten(set, view, &state)) {
                continue;
            }
            let is_named = topic.key.as_manifest().is_some_and(|(_, digest)| {
                let versions = set.in_scope(&topic.scope).filter_map(|(_, id)| view.kept().version(&id));
                versions.filter(|state| !state.deletes).any(|state| {
                    match self.sites[SAFE].ledger.read(&state.rank.id) {
                        Some(Value::Tagged(tag)) => state.void.is_none() && tag.digest == Some(digest),
                        // A deleted index that a tag names keeps all its versions, and the children of the void ones too.
                        Some(Value::Pushed(index)) => index.children.contains(&digest),
                        _ => false,
                    }
                })
            });
            // A cut leaves the heads on a cycle alone, until a later version covers them.
            if !is_named && !view.versions(set, &topic).iter().any(|state| state.head && state.circular) {
                return Err(format!("history is left: {record:?}").into());
            }
        }
        match self.sites.iter().find_map(|site| site.ledger.set().aside().next()) {
            Some(held) => Err(format!("history is left aside: {:?}", held.record).into()),
            None => Ok(()),
        }
    }
}
