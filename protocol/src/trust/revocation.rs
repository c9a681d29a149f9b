//! Builds the records that declare a node compromised. The node and the simulation both use it.
//!
//! A [`VerdictDraft`] sees every record of the site and decides which of the node's stay valid. Its [`VerdictPlan`] hands
//! out the endorsement lists to write, and then the revocations that name them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::standing::{Ending, Extent, Judged, UpTo, positions, raise, reaches};
use super::{
    Compromise, Endorsement, EndorsementLists, MAX_ENDORSED, MeshTrust, Revocation, RevocationVerdict, Target,
    TrustImpact, VerdictTerms, list_digest,
};
use crate::Timestamp;
use crate::cut::is_cut;
use crate::identity::NodeKey;
use crate::record::value::Value;
use crate::record::{FormatLevel, Position, Record, RecordId, RecordKind, ScopeId, StoredRecord};

/// Most scopes that one revocation names. Further scopes follow in further revocations.
const MAX_SCOPES: usize = 400;

/// Most revocations that one replaces. Together with the scopes they fit into a value.
const MAX_REPLACED: usize = 400;

/// An operator's order to declare a node compromised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerdictOrder {
    /// The compromised node.
    pub node: NodeKey,
    /// The authority that writes the lists.
    pub by: NodeKey,
    /// The grant under which it writes the verdict. `None`: the root signs the verdict.
    pub grant: Option<RecordId>,
    /// The time of the theft. `None`: that of the verdict in force, or else now.
    pub since: Option<Timestamp>,
    /// The current time.
    pub now: Timestamp,
}

/// A record of the compromised node.
#[derive(Debug)]
struct Candidate {
    id: RecordId,
    position: Position,
    /// Whether it should stay valid.
    stays: bool,
    /// Whether an earlier verdict voids it.
    is_void: bool,
}

/// A draft that decides which records of a compromised node stay valid.
#[derive(Debug)]
pub struct VerdictDraft<'a> {
    trust: &'a MeshTrust,
    order: VerdictOrder,
    earlier: Option<Timestamp>,
    /// Every scope that is known here, with the node's records in it.
    written: BTreeMap<ScopeId, Vec<Candidate>>,
    /// The records that trust is evaluated from.
    acts: Vec<StoredRecord>,
}

impl<'a> VerdictDraft<'a> {
    /// A draft that has seen no record yet.
    #[must_use]
    pub fn new(trust: &'a MeshTrust, order: VerdictOrder) -> Self {
        let scopes = [ScopeId::trust, ScopeId::mesh_wide, ScopeId::personal];
        let written = scopes.map(|scope| (scope(trust.mesh()), Vec::new())).into();
        Self { trust, order, earlier: trust.compromised_since(&order.node), written, acts: Vec::new() }
    }

    /// The order it was made for.
    #[must_use]
    pub const fn order(&self) -> &VerdictOrder {
        &self.order
    }

    /// The time from which the node is not trusted.
    #[must_use]
    pub fn since(&self) -> Timestamp {
        self.order.since.or(self.earlier).unwrap_or(self.order.now)
    }

    /// Adds a record of any author, in the set or set aside. `had_arrived` is whether it arrived before
    /// [`VerdictDraft::since`]. If that is unknown, the record's own time decides, and a cut is void.
    pub fn see(&mut self, held: &StoredRecord, had_arrived: Option<bool>) {
        let (record, since) = (&held.record, self.since());
        if self.trust.bearing(record, held.value.as_deref()) != TrustImpact::None {
            self.acts.push(held.clone());
        }
        let written = self.written.entry(record.scope()).or_default();
        let Some(body) = record.body().filter(|_| record.author() == self.order.node) else { return };
        let in_time = had_arrived.unwrap_or_else(|| !is_cut(record) && record.time().moment() < since);
        let ruling = self.trust.ruling(record);
        let is_void = ruling == Some(false);
        // The thief may have backdated a void record that is in no list. Only a later time of theft restores it.
        let may_return = self.earlier.is_some_and(|earlier| earlier < since)
            || self.trust.is_endorsed(&self.order.node, &record.scope(), &record.id());
        let stays = match self.order.since {
            None => ruling.unwrap_or(in_time),
            Some(_) => in_time && (!is_void || may_return),
        };
        written.push(Candidate { id: record.id(), position: body.position, stays, is_void });
    }

    /// Adds a cut that has counted here for a window. It stays valid whatever the time of the theft: its deletes are
    /// erased, so without it an absent site would bring back what they deleted.
    pub fn see_final(&mut self, cut: &Record) {
        let own = cut.body().filter(|_| cut.author() == self.order.node);
        let spared = own.map(|body| Candidate { id: cut.id(), position: body.position, stays: true, is_void: false });
        self.written.entry(cut.scope()).or_default().extend(spared);
    }

    /// The distance of the verdict's author from the root.
    fn rank(&self) -> u32 {
        self.order.grant.and_then(|grant| self.trust.grants.get(&grant)).map_or(0, |counted| counted.level)
    }

    /// Whether an authority only repeats a verdict in force. It then writes nothing, because its own lists could lack
    /// records that the first authority had.
    fn is_repeat(&self) -> bool {
        let suffices = |(_, ending): (&RecordId, &Ending)| {
            let is_last_part = ending.terms.as_ref().is_some_and(|terms| terms.until.is_none());
            is_last_part && ending.level <= self.rank() && ending.is_total()
        };
        self.order.since.is_none() && self.order.grant.is_some() && self.trust.endings(&self.order.node).any(suffices)
    }

    /// The earlier verdicts to replace, those still in force first.
    fn replaced(&self, level: FormatLevel) -> Vec<RecordId> {
        let is_verdict = |ending: &Ending| {
            ending.compromise().is_some() || (ending.narrows && self.earlier.is_some() && level >= VerdictTerms::LEVEL)
        };
        let node = &self.order.node;
        let verdicts = self.trust.endings(node).filter(|(_, ending)| is_verdict(ending));
        let mut verdicts: Vec<_> =
            verdicts.map(|(id, ending)| (self.trust.is_replaced(node, id, ending), *id)).collect();
        verdicts.sort_unstable();
        verdicts.into_iter().take(MAX_REPLACED).map(|(_, id)| id).collect()
    }

    fn values(&self, kind: RecordKind) -> impl Iterator<Item = (&StoredRecord, Value)> {
        let acts = self.acts.iter().filter(move |held| held.record.body().is_some_and(|body| body.kind == kind));
        acts.filter_map(move |held| Some((held, Value::read(kind, held.value.as_deref()?).ok()?)))
    }

    /// Without terms no list can be withdrawn. If an earlier list has records that must go, this returns the positions at
    /// which to cut the node's records off, and the listed records that survive that.
    fn cutoff(&self, level: FormatLevel) -> Option<(UpTo, BTreeSet<RecordId>)> {
        if level >= VerdictTerms::LEVEL {
            return None;
        }
        let mut listed = BTreeSet::new();
        for (held, value) in self.values(RecordKind::ENDORSEMENT) {
            let author = held.record.author();
            if let Value::Endorsement(list) = value
                && list.node == self.order.node
                && author != list.node
                && self.trust.may_admit(&author)
            {
                listed.extend(list.records);
            }
        }
        let (mut last, all) = (UpTo::new(), || self.written.values().flatten());
        raise(&mut last, all().filter(|one| one.stays).map(|one| one.position));
        let unwanted: Vec<_> = all().filter(|one| !one.stays && !one.is_void && listed.contains(&one.id)).collect();
        let survivors = unwanted.iter().filter(|one| reaches(&last, one.position)).map(|one| one.id).collect();
        (!unwanted.is_empty()).then_some((last, survivors))
    }

    /// Whether the verdict voids records in a way that only a verdict with terms can undo.
    #[must_use]
    pub fn cuts_off(&self, level: FormatLevel) -> bool {
        self.cutoff(level).is_some()
    }

    /// The node's records that should stay valid.
    pub fn kept(&self) -> impl Iterator<Item = RecordId> {
        self.written.values().flatten().filter(|one| one.stays).map(|one| one.id)
    }

    /// The suspensions in force that the node wrote, by suspended node.
    #[must_use]
    pub fn suspensions(&self) -> BTreeMap<NodeKey, Vec<RecordId>> {
        let mut suspensions: BTreeMap<NodeKey, Vec<RecordId>> = BTreeMap::new();
        for (StoredRecord { record, .. }, value) in self.values(RecordKind::SUSPENSION) {
            if let Value::Suspension(suspension) = value
                && record.author() == self.order.node
                && self.trust.nodes.get(&suspension.node).is_some_and(|of| of.suspended.contains_key(&record.id()))
            {
                suspensions.entry(suspension.node).or_default().push(record.id());
            }
        }
        suspensions
    }

    /// The level of the mesh after the verdict. The thief's machines can't hold it back.
    #[must_use]
    pub fn level_afterwards(&self) -> FormatLevel {
        self.outcome(VerdictTerms::LEVEL).levels(self.order.by).level()
    }

    /// Returns the trust state after the verdict, for the records that the draft has seen.
    #[must_use]
    pub fn outcome(&self, level: FormatLevel) -> MeshTrust {
        if self.is_repeat() {
            return self.trust.clone();
        }
        let VerdictOrder { node, by, grant, now, .. } = self.order;
        let survivors = self.cutoff(level).into_iter().flat_map(|(_, survivors)| survivors);
        let evaluated = Judged { complete: true, endorsed: Arc::new(self.kept().chain(survivors).collect()) };
        let scopes = self.written.keys().map(|scope| (*scope, evaluated.clone())).collect();
        let ending = Ending {
            // Without terms, an authority's lists also count for verdicts of a higher rank.
            level: if level >= VerdictTerms::LEVEL { self.rank() } else { 0 },
            by_root: grant.is_none(),
            author: by,
            written: now,
            target: Target::Node(node),
            below: grant.filter(|grant| !self.trust.issues_everywhere(grant)),
            narrows: false,
            extent: Extent::Endorsed(self.compromise(), scopes),
            terms: Some(VerdictTerms { replaces: self.replaced(level), ..VerdictTerms::default() }),
        };
        MeshTrust::evaluate_with(self.trust.root, &self.acts, Some(&(node, ending)))
    }

    fn compromise(&self) -> Compromise {
        let endorsers = if self.order.grant.is_none() { vec![self.order.by] } else { Vec::new() };
        Compromise { since: self.since(), scopes: BTreeMap::new(), endorsers }
    }

    /// Returns the records to write in a mesh of this level, or `None` if there are none. `list` is a fresh random
    /// number.
    #[must_use]
    pub fn plan(&self, level: FormatLevel, list: u64) -> Option<VerdictPlan> {
        if self.is_repeat() {
            return None;
        }
        let replaces = (level >= VerdictTerms::LEVEL).then(|| self.replaced(level));
        let (mut pending, mut lists) = (Vec::new(), BTreeMap::new());
        for (scope, written) in &self.written {
            let mut kept: Vec<RecordId> = written.iter().filter(|one| one.stays).map(|one| one.id).collect();
            kept.sort_unstable();
            pending.extend(kept.chunks(MAX_ENDORSED - 1).map(|part| (*scope, part.to_vec())));
            // Without terms a verdict reaches only the scopes that it names.
            if replaces.is_none() {
                lists.insert(*scope, Vec::new());
            }
        }
        let cutoff = self.cutoff(level).map(|(last, _)| positions(&last).collect());
        Some(VerdictPlan { order: self.order, compromise: self.compromise(), list, replaces, cutoff, pending, lists })
    }
}

/// The records of one verdict. Write each [`VerdictPlan::next_list`] and report it, then the revocations in order.
#[derive(Debug)]
pub struct VerdictPlan {
    order: VerdictOrder,
    compromise: Compromise,
    list: u64,
    /// `None` for a verdict without terms.
    replaces: Option<Vec<RecordId>>,
    cutoff: Option<Vec<Position>>,
    pending: Vec<(ScopeId, Vec<RecordId>)>,
    /// The ids of the lists written so far.
    lists: BTreeMap<ScopeId, Vec<RecordId>>,
}

impl VerdictPlan {
    /// The next endorsement to write, with its scope.
    pub fn next_list(&mut self) -> Option<(ScopeId, Endorsement)> {
        let (scope, part) = self.pending.pop()?;
        let previous = self.lists.get(&scope).and_then(|ids| ids.last()).filter(|_| self.replaces.is_some());
        let records = previous.copied().into_iter().chain(part).collect();
        Some((scope, Endorsement { node: self.order.node, list: self.list, records }))
    }

    /// Reports the id under which that endorsement was written.
    pub fn wrote_list(&mut self, scope: ScopeId, id: RecordId) {
        self.lists.entry(scope).or_default().push(id);
    }

    /// The revocations that name the lists.
    #[must_use]
    pub fn revocations(self) -> Vec<Revocation> {
        let name = |(scope, ids): (&ScopeId, &Vec<RecordId>)| {
            let last = ids.last().filter(|_| self.replaces.is_some());
            let digest = last.map_or_else(|| list_digest(ids), |last| last.0);
            let count = u32::try_from(ids.len()).unwrap_or(u32::MAX);
            (*scope, EndorsementLists { by: self.order.by, list: self.list, count, digest })
        };
        let mut named = self.lists.iter().map(name).peekable();
        let (target, mut from, mut revocations) = (Target::Node(self.order.node), None, Vec::new());
        loop {
            let scopes = named.by_ref().take(MAX_SCOPES).collect();
            let until = named.peek().map(|(scope, _)| *scope);
            let verdict = RevocationVerdict::Compromised(Compromise { scopes, ..self.compromise.clone() });
            let terms = self.replaces.clone().map(|replaces| VerdictTerms { from, until, replaces });
            revocations.push(Revocation { target, verdict, terms, any_rank: false });
            if until.is_none() {
                break;
            }
            from = until;
        }
        revocations
            .extend(self.cutoff.clone().map(|last| Revocation::new(target, RevocationVerdict::Narrowed { last })));
        revocations
    }
}
