//! Builds the records that declare a node compromised. The node and the simulation both use it.
//!
//! A [`VerdictDraft`] sees every record of the site and decides which of the node's stay valid. Its [`VerdictPlan`] hands
//! out the endorsement lists to write, and then the revocations that name them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::standing::{Ending, Extent, Judged};
use super::{
    Compromise, Endorsement, EndorsementLists, MAX_ENDORSED, MeshTrust, Revocation, RevocationVerdict, Target,
    TrustImpact, VerdictTerms,
};
use crate::Timestamp;
use crate::cut::is_cut;
use crate::identity::NodeKey;
use crate::record::{Record, RecordId, ScopeId, StoredRecord};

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
    /// Whether it should stay valid.
    stays: bool,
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
        if record.body().is_none() || record.author() != self.order.node {
            return;
        }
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
        written.push(Candidate { id: record.id(), stays });
    }

    /// Adds a cut that has counted here for a window. It stays valid whatever the time of the theft: its deletes are
    /// erased, so without it an absent site would bring back what they deleted.
    pub fn see_final(&mut self, cut: &Record) {
        let own = cut.body().filter(|_| cut.author() == self.order.node);
        let spared = own.map(|_| Candidate { id: cut.id(), stays: true });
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
    fn replaced(&self) -> Vec<RecordId> {
        let is_verdict = |ending: &Ending| ending.compromise().is_some() || (ending.narrows && self.earlier.is_some());
        let node = &self.order.node;
        let verdicts = self.trust.endings(node).filter(|(_, ending)| is_verdict(ending));
        let mut verdicts: Vec<_> =
            verdicts.map(|(id, ending)| (self.trust.is_replaced(node, id, ending), *id)).collect();
        verdicts.sort_unstable();
        verdicts.into_iter().take(MAX_REPLACED).map(|(_, id)| id).collect()
    }

    /// The node's records that should stay valid.
    pub fn kept(&self) -> impl Iterator<Item = RecordId> {
        self.written.values().flatten().filter(|one| one.stays).map(|one| one.id)
    }

    /// Returns the trust state after the verdict, for the records that the draft has seen.
    #[must_use]
    pub fn outcome(&self) -> MeshTrust {
        if self.is_repeat() {
            return self.trust.clone();
        }
        let VerdictOrder { node, by, grant, now, .. } = self.order;
        let evaluated = Judged { complete: true, endorsed: Arc::new(self.kept().collect()) };
        let scopes = self.written.keys().map(|scope| (*scope, evaluated.clone())).collect();
        let ending = Ending {
            level: self.rank(),
            by_root: grant.is_none(),
            author: by,
            written: now,
            target: Target::Node(node),
            below: grant.filter(|grant| !self.trust.issues_everywhere(grant)),
            narrows: false,
            extent: Extent::Endorsed(self.compromise(), scopes),
            terms: Some(VerdictTerms { replaces: self.replaced(), ..VerdictTerms::default() }),
        };
        MeshTrust::evaluate_with(self.trust.root, &self.acts, Some(&(node, ending)))
    }

    fn compromise(&self) -> Compromise {
        let endorsers = if self.order.grant.is_none() { vec![self.order.by] } else { Vec::new() };
        Compromise { since: self.since(), scopes: BTreeMap::new(), endorsers }
    }

    /// Returns the records to write, or `None` if there are none. `list` is a fresh random number.
    #[must_use]
    pub fn plan(&self, list: u64) -> Option<VerdictPlan> {
        if self.is_repeat() {
            return None;
        }
        let mut pending = Vec::new();
        for (scope, written) in &self.written {
            let mut kept: Vec<RecordId> = written.iter().filter(|one| one.stays).map(|one| one.id).collect();
            kept.sort_unstable();
            pending.extend(kept.chunks(MAX_ENDORSED - 1).map(|part| (*scope, part.to_vec())));
        }
        Some(VerdictPlan {
            order: self.order,
            compromise: self.compromise(),
            list,
            replaces: self.replaced(),
            pending,
            lists: BTreeMap::new(),
        })
    }
}

/// The records of one verdict. Write each [`VerdictPlan::next_list`] and report it, then the revocations in order.
#[derive(Debug)]
pub struct VerdictPlan {
    order: VerdictOrder,
    compromise: Compromise,
    list: u64,
    replaces: Vec<RecordId>,
    pending: Vec<(ScopeId, Vec<RecordId>)>,
    /// The number of lists written so far in each scope, and the id of the last.
    lists: BTreeMap<ScopeId, (u32, RecordId)>,
}

impl VerdictPlan {
    /// The next endorsement to write, with its scope.
    pub fn next_list(&mut self) -> Option<(ScopeId, Endorsement)> {
        let (scope, part) = self.pending.pop()?;
        let previous = self.lists.get(&scope).map(|(_, last)| *last);
        let records = previous.into_iter().chain(part).collect();
        Some((scope, Endorsement { node: self.order.node, list: self.list, records }))
    }

    /// Reports the id under which that endorsement was written.
    pub fn wrote_list(&mut self, scope: ScopeId, id: RecordId) {
        let before = self.lists.get(&scope).map_or(0, |(count, _)| *count);
        self.lists.insert(scope, (before.saturating_add(1), id));
    }

    /// The revocations that name the lists.
    #[must_use]
    pub fn revocations(self) -> Vec<Revocation> {
        let name = |(scope, &(count, last)): (&ScopeId, &(u32, RecordId))| {
            (*scope, EndorsementLists { by: self.order.by, list: self.list, count, digest: last.0 })
        };
        let mut named = self.lists.iter().map(name).peekable();
        let (target, mut from, mut revocations) = (Target::Node(self.order.node), None, Vec::new());
        loop {
            let scopes = named.by_ref().take(MAX_SCOPES).collect();
            let until = named.peek().map(|(scope, _)| *scope);
            let verdict = RevocationVerdict::Compromised(Compromise { scopes, ..self.compromise.clone() });
            let terms = Some(VerdictTerms { from, until, replaces: self.replaces.clone() });
            revocations.push(Revocation { target, verdict, terms, any_rank: false });
            if until.is_none() {
                break;
            }
            from = until;
        }
        revocations
    }
}
