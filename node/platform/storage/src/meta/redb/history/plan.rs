//! Plans a scope's cuts from read transactions, so that no push waits for it, and signs them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::cut::{Cut, CutPlanner, MIN_NAMES, MIN_TRUST_NAMES, NameList};
use protocol::identity::NodeKey;
use protocol::record::{
    MAX_PREV, Position, Record, RecordId, RecordKey, RecordKind, RecordLookup, ScopeId, StoredRecord, ValueLayout as _,
};
use protocol::trust::MeshTrust;
use protocol::view::{ProjectFacts, Topic};

use crate::meta::redb::failure::Failure;
use crate::meta::redb::records;
use crate::meta::redb::tables::{Reading, Tables};
use crate::meta::redb::writing::Writing;
use crate::meta::{AuditContext, MetaError, MetaStore};

/// Topics per read transaction. A long one would keep the writer from reusing pages.
const PAGE: usize = 512;

/// A plan takes this many names, or one in [`SHARE`] of all records if that is more. So its memory is a fraction of that
/// of the mesh's index, and a large backlog takes several plans.
const NAMES: usize = 250_000;
const SHARE: usize = 6;

/// The records that a cut may rely on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OldRecords {
    /// They arrived up to this stamp.
    pub through: u64,
    /// Authors of whom no record is old.
    pub except: BTreeSet<NodeKey>,
}

/// The cuts to write in one scope.
#[derive(Debug)]
pub struct CutPlan {
    basis: Arc<Basis>,
    latest: Vec<RecordId>,
    cuts: Vec<Cut>,
}

/// The state that a plan was made from. It is void once that changes.
#[derive(Debug)]
struct Basis {
    scope: ScopeId,
    trust: Arc<MeshTrust>,
    facts: ProjectFacts,
    is_let_go: bool,
}

/// Absent predecessors without a mark, each with whether a cut drops it.
type Unmarked = RefCell<BTreeMap<RecordId, bool>>;

/// The records of one read transaction, as the planner reads them. Holds the first failure.
struct Lookup<'a> {
    tables: Tables<Reading>,
    unmarked: &'a Unmarked,
    failure: RefCell<Option<Failure>>,
}

impl Lookup<'_> {
    fn with<V: Default>(&self, read: impl FnOnce(&Tables<Reading>) -> Result<V, Failure>) -> V {
        read(&self.tables).unwrap_or_else(|failure| {
            self.failure.borrow_mut().get_or_insert(failure);
            V::default()
        })
    }
}

impl RecordLookup for Lookup<'_> {
    fn get(&self, id: &RecordId) -> Option<StoredRecord> {
        self.with(|tables| tables.library().get(id))
    }

    fn versions(&self, scope: &ScopeId, kind: RecordKind, key: &RecordKey) -> Vec<RecordId> {
        let topic = records::topic(&Topic { scope: *scope, kind, key: key.clone() });
        self.with(|tables| tables.topics.number(&topic)?.map_or(Ok(Vec::new()), |topic| tables.version_ids(topic)))
    }

    fn followers(&self, id: &RecordId) -> Vec<RecordId> {
        self.with(|tables| tables.followers_of(id)).iter().map(Record::id).collect()
    }

    fn keys(&self, scope: &ScopeId, kind: RecordKind) -> Vec<RecordKey> {
        self.with(|tables| tables.keys(scope, kind))
    }

    fn written_by(&self, author: &NodeKey) -> Vec<(ScopeId, RecordKind, RecordKey)> {
        self.with(|tables| tables.topics_of(author))
    }

    fn at(&self, author: &NodeKey, position: Position) -> Vec<RecordId> {
        self.with(|tables| tables.written_at(author, position))
    }

    fn is_anchor(&self, record: &Record) -> bool {
        self.with(|tables| tables.mark_of(&record.id())).is_anchor
    }

    fn is_dropped(&self, scope: &ScopeId, id: &RecordId) -> bool {
        self.with(|tables| tables.is_dropped(scope, id)) || *self.unmarked.borrow_mut().entry(*id).or_default()
    }
}

impl OldRecords {
    fn include(&self, tables: &Tables<Reading>, record: &Record) -> Result<bool, Failure> {
        let (number, _) = tables.place_of(&record.id())?;
        Ok(!self.except.contains(&record.author()) && tables.arrival_of(number)? <= self.through)
    }
}

impl MetaStore {
    /// Plans the cuts of a scope under the trust by which `old` was decided. Reads all its records, and blocks. Returns
    /// `None` if earlier cuts are not carried out yet, or if `stops`.
    pub fn plan_cuts(
        &self,
        (scope, trust): (ScopeId, Arc<MeshTrust>),
        old: &OldRecords,
        now: Timestamp,
        stops: &dyn Fn() -> bool,
    ) -> Result<Option<CutPlan>, MetaError> {
        let tables = self.shared.view()?.all()?;
        if tables.history.lags_behind_cuts()? {
            return Ok(None);
        }
        let facts: ProjectFacts = tables.facts.get(&scope.0)?.unwrap_or_default();
        let (counting, mut is_let_go) = (tables.counting(&trust, &scope)?, tables.is_let_go(&scope)?);
        for closing in facts.closings() {
            is_let_go &= old.include(&tables, &tables.library().promised_id(&closing)?.record)?;
        }
        drop(tables);
        let (basis, unmarked) = (Basis { scope, trust, facts, is_let_go }, Unmarked::default());
        let choose = || Ok::<_, Failure>(self.survey(&basis, old, &unmarked, stops)?.map(|found| found.finish(now)));
        let mut cuts = choose()?;
        // A record that arrived after the cut of its predecessor need not stay as an anchor.
        let has_anchors = cuts.iter().flatten().any(|cut| !cut.anchors.is_empty());
        if has_anchors && self.find_dropped(&counting.cuts, &unmarked)? {
            cuts = choose()?;
        }
        let Some(mut cuts) = cuts else { return Ok(None) };
        let least = if scope == ScopeId::trust(basis.trust.mesh()) { MIN_TRUST_NAMES } else { MIN_NAMES };
        if !is_let_go && cuts.iter().map(Cut::len).sum::<usize>() < least {
            cuts.clear();
        }
        Ok(Some(CutPlan { basis: Arc::new(basis), latest: counting.latest, cuts }))
    }

    fn survey(
        &self,
        basis: &Basis,
        old: &OldRecords,
        unmarked: &Unmarked,
        stops: &dyn Fn() -> bool,
    ) -> Result<Option<CutPlanner>, Failure> {
        let held = self.shared.view()?.records()?.count()? as usize;
        let mut planner = CutPlanner::new(basis.facts.clone(), basis.is_let_go, NAMES.max(held / SHARE));
        let others = RecordKind::ALL.iter().copied().filter(|kind| kind.ends() && *kind != RecordKind::TAG);
        for kind in [RecordKind::TAG].into_iter().chain(others) {
            let (prefix, mut after) = (records::of_kind(&basis.scope, kind), None::<RecordKey>);
            loop {
                if stops() {
                    return Ok(None);
                }
                let lookup = Lookup { tables: self.shared.view()?.all()?, unmarked, failure: RefCell::default() };
                let page =
                    lookup.tables.topics.page(&prefix, after.as_ref().map(RecordKey::as_bytes), PAGE, |key, _| {
                        RecordKey::from_bytes(key.to_vec()).map(Some).ok_or_else(|| "the topic can't be read".into())
                    })?;
                after = page.items.last().cloned();
                for key in page.items {
                    let is_old = |record: &Record| lookup.with(|tables| old.include(tables, record));
                    planner.add(&lookup, &basis.trust, &Topic { scope: basis.scope, kind, key }, is_old);
                }
                lookup.failure.into_inner().map_or(Ok(()), Err)?;
                if !page.more {
                    break;
                }
            }
        }
        Ok(Some(planner))
    }

    /// Searches cuts for absent predecessors, whose times are unknown. Returns whether it found any.
    fn find_dropped(&self, cuts: &[RecordId], unmarked: &Unmarked) -> Result<bool, Failure> {
        let mut unmarked = unmarked.borrow_mut();
        let mut open: BTreeMap<[u8; 8], RecordId> =
            unmarked.keys().filter_map(|id| Some((*id.0.first_chunk()?, *id))).collect();
        for id in cuts.iter().rev() {
            if open.is_empty() {
                break;
            }
            let cut = self.shared.view()?.all()?.cut(id)?;
            unmarked.extend(cut.drop.iter().filter_map(|name| Some((open.remove(&name.id)?, true))));
        }
        Ok(unmarked.values().any(|is_dropped| *is_dropped))
    }

    /// Signs the cuts of a plan, one per transaction, for as long as its basis holds. Returns the number of names in
    /// them, or `None` if the plan was out of date.
    pub async fn write_cuts(
        &self,
        plan: CutPlan,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<Option<usize>, MetaError> {
        let CutPlan { basis, mut latest, cuts } = plan;
        let (mut trust, mut names) = (Arc::clone(&basis.trust), 0);
        let merges = if cuts.is_empty() { 0 } else { latest.len().saturating_sub(2) / (MAX_PREV - 1) };
        let merge = || Cut { written: act.at, drop: NameList::default(), anchors: NameList::default() };
        let cuts: Vec<Cut> = std::iter::repeat_with(merge).take(merges).chain(cuts).collect();
        for cut in cuts {
            let prev = latest.split_off(latest.len().saturating_sub(MAX_PREV));
            let (basis, value, act, known) = (Arc::clone(&basis), cut.to_bytes(), act.clone(), Arc::clone(&trust));
            let written = self.queue.write(value.len(), move |writing| {
                let holds = Arc::ptr_eq(&known, &writing.trust)
                    && writing.tables.facts.get::<ProjectFacts>(&basis.scope.0)?.unwrap_or_default() == basis.facts
                    && (!basis.is_let_go || writing.tables.is_let_go(&basis.scope)?);
                let id = holds.then(|| writing.write_cut(basis.scope, &value, &prev, due, &act)).transpose()?;
                // The first cut changes trust, because it pins the level.
                Ok(id.map(|id| (id, Arc::clone(&writing.trust))))
            });
            let Some((id, after)) = written.await? else { return Ok(None) };
            latest.push(id);
            (trust, names) = (after, names + cut.len());
        }
        Ok(Some(names))
    }
}

impl Writing<'_> {
    pub(super) fn write_cut(
        &mut self,
        scope: ScopeId,
        value: &[u8],
        prev: &[RecordId],
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<RecordId, Failure> {
        let topic = Topic { scope, kind: RecordKind::CUT, key: RecordKey::single() };
        self.write_trust_record(topic, Some(value.to_vec()), Some(prev), due, act)
    }
}
