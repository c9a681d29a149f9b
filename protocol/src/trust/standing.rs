//! The evaluated state of each grant and node, and queries on it. Owned by [`MeshTrust`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Compromise, Grant, GrantRight, IdBlock, Judge, MeshTrust, RightExtent, Target, VerdictTerms, VoidReason};
use crate::identity::NodeKey;
use crate::record::KindValue;
use crate::record::{GrantAction, Incarnation, MeshId, Position, Record, RecordId, RecordKind, ScopeId};
use crate::{ProjectName, Timestamp};

/// The last sequence number of each incarnation.
pub(super) type UpTo = BTreeMap<Incarnation, u64>;

/// A grant that counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Counted {
    /// With the term and the labels of its renewals.
    pub(super) grant: Arc<Grant>,
    /// The encoded grant without them, if it has any.
    pub(super) issued: Option<Arc<[u8]>>,
    /// See [`MeshTrust::is_unreadable`].
    pub(super) is_unreadable: bool,
    /// The time of writing, as claimed by its author.
    pub(super) written: Timestamp,
    pub(super) level: u32,
    /// The grant its issuer used; `None`: the root.
    pub(super) issuer: Option<RecordId>,
}

/// The trust state of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) level: u32,
    /// Sorted.
    pub(super) grants: Vec<RecordId>,
    pub(super) endings: BTreeMap<RecordId, Arc<Ending>>,
    pub(super) suspended: BTreeMap<RecordId, UpTo>,
}

/// A revocation that counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ending {
    pub(super) level: u32,
    pub(super) by_root: bool,
    pub(super) author: NodeKey,
    pub(super) written: Timestamp,
    pub(super) target: Target,
    /// If set, it revokes only what was issued under this grant.
    pub(super) below: Option<RecordId>,
    /// Whether an authority chose the last positions, and not the node by its farewell.
    pub(super) narrows: bool,
    pub(super) extent: Extent,
    pub(super) terms: Option<VerdictTerms>,
}

/// The records of a node that stay valid after a revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    Everything,
    UpTo(UpTo),
    Endorsed(Compromise, BTreeMap<ScopeId, Judged>),
}

/// The state of one scope in a revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Judged {
    /// Whether the lists that the revocation names have arrived. Until then it voids nothing.
    pub(super) complete: bool,
    pub(super) endorsed: Arc<BTreeSet<RecordId>>,
}

/// The access that a connecting node gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handshake {
    /// Full access as a peer, under this grant.
    Full(RecordId),
    /// Only to get a new grant and to hand over its records.
    RenewOnly,
    /// No access.
    Refused,
}

impl Counted {
    pub(super) fn as_issued(&self) -> Arc<Grant> {
        let issued = self.issued.as_deref().and_then(|bytes| Grant::from_bytes(bytes).ok());
        issued.map_or_else(|| Arc::clone(&self.grant), Arc::new)
    }
}

impl Standing {
    pub(super) const fn at(level: u32) -> Self {
        Self { level, grants: Vec::new(), endings: BTreeMap::new(), suspended: BTreeMap::new() }
    }
}

impl Ending {
    pub(super) const fn compromise(&self) -> Option<&Compromise> {
        match &self.extent {
            Extent::Endorsed(compromise, _) => Some(compromise),
            Extent::Everything | Extent::UpTo(_) => None,
        }
    }
}

pub(super) fn upto(last: &[Position]) -> UpTo {
    let mut upto = UpTo::new();
    raise(&mut upto, last.iter().copied());
    upto
}

pub(super) fn raise(upto: &mut UpTo, last: impl IntoIterator<Item = Position>) {
    for position in last {
        let seq = upto.entry(position.incarnation).or_default();
        *seq = position.seq.max(*seq);
    }
}

pub(super) fn positions(upto: &UpTo) -> impl Iterator<Item = Position> {
    upto.iter().map(|(&incarnation, &seq)| Position { incarnation, seq })
}

pub(super) fn reaches(upto: &UpTo, position: Position) -> bool {
    upto.get(&position.incarnation).is_some_and(|&last| position.seq <= last)
}

impl RightExtent {
    /// Whether it includes a scope, or the project of this name.
    #[must_use]
    pub fn covers(&self, scope: &ScopeId, project: Option<&ProjectName>) -> bool {
        match self {
            Self::Everything => true,
            Self::Scope(own) => own == scope,
            Self::Projects(pattern) => project.is_some_and(|name| match pattern.strip_suffix('*') {
                Some(prefix) => name.as_str().starts_with(prefix),
                None => name.as_str() == pattern,
            }),
        }
    }
}

impl MeshTrust {
    /// The root of all trust.
    #[must_use]
    pub const fn root(&self) -> &NodeKey {
        &self.root
    }

    /// The mesh of that root.
    #[must_use]
    pub const fn mesh(&self) -> &MeshId {
        &self.mesh
    }

    /// Whether the node ever had a grant chaining to the root. Records of others wait outside the set.
    #[must_use]
    pub fn is_known(&self, node: &NodeKey) -> bool {
        self.known.contains_key(node)
    }

    /// A grant that counts. The current one of a site has the term and the labels of its renewals.
    #[must_use]
    pub fn grant(&self, id: &RecordId) -> Option<&Grant> {
        self.grants.get(id).map(|counted| &*counted.grant)
    }

    /// Whether a grant, or one it descends from, has a critical field that this version can't read. [`MeshTrust::grant`]
    /// then returns its strictest reading, from which no new grant may be made.
    #[must_use]
    pub fn is_unreadable(&self, id: &RecordId) -> bool {
        self.grants.get(id).is_some_and(|counted| counted.is_unreadable)
    }

    /// The nodes that have a grant that counts, ended or not, ascending.
    pub fn nodes(&self) -> impl Iterator<Item = NodeKey> {
        self.nodes.keys()
    }

    /// Returns the latest write time of a grant and its ancestors. That time has passed, according to authorities that
    /// could revoke the site anyway.
    #[must_use]
    pub fn passed(&self, grant: &RecordId) -> Option<Timestamp> {
        let renewed = self.grant(grant).and_then(|grant| self.renewals.get(&grant.node));
        self.chain(grant).map(|counted| counted.written).chain(renewed.map(|it| it.term.written.moment())).max()
    }

    /// Returns the rights of a grant and its ancestors, its own first. Grants with equal results have equal
    /// permissions.
    #[must_use]
    pub fn rights_of(&self, grant: &RecordId) -> Vec<Vec<GrantRight>> {
        self.chain(grant).map(|counted| counted.grant.rights.clone()).collect()
    }

    /// The grants of a node that count.
    pub fn grants_of(&self, node: &NodeKey) -> impl Iterator<Item = RecordId> {
        self.nodes.get(node).into_iter().flat_map(|standing| standing.grants.iter().copied())
    }

    /// Returns the nodes whose records may differ in validity between this trust and `earlier`.
    #[must_use]
    pub fn changed_since(&self, earlier: &Self) -> BTreeSet<NodeKey> {
        self.changed_apart_from(earlier, &BTreeSet::new())
    }

    /// The same, without the nodes that have only gained some of these grants, as by a renewal. Of their records, only
    /// those that name such a grant may differ.
    #[must_use]
    pub fn changed_apart_from(&self, earlier: &Self, gained: &BTreeSet<RecordId>) -> BTreeSet<NodeKey> {
        let mut nodes = self.nodes.differences(&earlier.nodes);
        // A revocation of one node can let another endorse, which that node's own state does not show.
        let asked = &self.asked(&nodes) ^ &earlier.asked(&nodes);
        nodes.retain(|node| {
            let grants = self.grants_of(node).filter(|id| !gained.contains(id)).collect();
            let own = self.nodes.get(node).map(|own| Standing { grants, ..own.clone() });
            own.as_ref() != earlier.nodes.get(node)
        });
        nodes.into_iter().chain(asked.into_iter().map(|(_, by)| by)).collect()
    }

    /// Returns the nodes whose grants, renewals or revocations differ in another state.
    #[must_use]
    pub fn differences(&self, other: &Self) -> BTreeSet<NodeKey> {
        let mut nodes = &self.nodes.differences(&other.nodes) | &self.renewals.differences(&other.renewals);
        nodes.extend(self.issuers.symmetric_difference(&other.issuers));
        nodes
    }

    /// Returns the list authors that the revocations of these nodes name, with their scopes.
    fn asked(&self, nodes: &BTreeSet<NodeKey>) -> BTreeSet<(ScopeId, NodeKey)> {
        let verdicts = nodes.iter().flat_map(|node| self.endings(node)).filter_map(|(_, ending)| ending.compromise());
        verdicts.flat_map(|verdict| verdict.scopes.iter().map(|(scope, lists)| (*scope, lists.by))).collect()
    }

    /// Returns a grant and its ancestors, up to the root's. An invalid ancestor would end the chain early, which cannot
    /// happen for a valid grant.
    pub(super) fn chain(&self, id: &RecordId) -> impl Iterator<Item = &Counted> {
        std::iter::successors(self.grants.get(id), |counted| self.grants.get(counted.issuer.as_ref()?))
    }

    /// Whether a grant allows this, and so does every grant it descends from: rights only narrow.
    #[must_use]
    pub fn allows(
        &self,
        grant: &RecordId,
        action: GrantAction,
        scope: &ScopeId,
        project: Option<&ProjectName>,
    ) -> bool {
        let everywhere = *scope == ScopeId::trust(&self.mesh);
        let own = |right: &GrantRight| right.action == action && (everywhere || right.over.covers(scope, project));
        self.grants.contains_key(grant) && self.chain(grant).all(|counted| counted.grant.rights.iter().any(own))
    }

    pub(super) fn issues_everywhere(&self, grant: &RecordId) -> bool {
        let right = GrantRight { action: GrantAction::Issue, over: RightExtent::Everything };
        self.chain(grant).all(|counted| counted.grant.rights.contains(&right))
    }

    /// Returns the ids that a grant may issue: its own block, clipped to its issuer's.
    #[must_use]
    pub fn ids(&self, grant: &RecordId) -> IdBlock {
        let (mut first, mut end) = (0, 1 << 31);
        for counted in self.chain(grant) {
            let block = counted.grant.ids;
            first = first.max(u64::from(block.first));
            end = end.min(u64::from(block.first) + u64::from(block.count));
        }
        let number = |value: u64| u32::try_from(value).unwrap_or(0);
        if self.grants.contains_key(grant) && first < end {
            IdBlock { first: number(first), count: number(end - first) }
        } else {
            IdBlock::default()
        }
    }

    /// Whether any revocation declares the node compromised, whether or not its lists have arrived.
    #[must_use]
    pub fn is_compromised(&self, node: &NodeKey) -> bool {
        self.nodes.get(node).is_some_and(|standing| standing.endings.values().any(|end| end.compromise().is_some()))
    }

    /// The time of the first revocation of a node that counts, by the clock of its author.
    #[must_use]
    pub fn ended_at(&self, node: &NodeKey) -> Option<Timestamp> {
        let of_node = self.endings(node).filter(|(_, ending)| matches!(ending.target, Target::Node(_)));
        of_node.map(|(_, ending)| ending.written).min()
    }

    /// Returns the access of a connecting node. `flagged` means that it wrote two different records at one position and
    /// has not begun a new incarnation since.
    #[must_use]
    pub fn handshake(&self, node: &NodeKey, now: Timestamp, flagged: bool) -> Handshake {
        let sound: Vec<RecordId> = self.sound_grants(node).collect();
        // A stored grant proves that its write time has passed, whatever the local clock says.
        let begun = |id: &&RecordId| {
            self.grants.get(*id).is_some_and(|counted| counted.grant.not_before <= now.max(counted.written))
        };
        let holds = |id: &&RecordId| {
            !flagged && !self.is_unreadable(id) && self.grant(id).is_some_and(|grant| now <= grant.not_after)
        };
        // Pick the grant that allows the most, so that an issuer cannot restrict a site by adding one.
        let worth = |id: &&RecordId| self.grant(id).map(|grant| (grant.rights.len(), grant.not_after, **id));
        match sound.iter().filter(begun).filter(holds).max_by_key(worth) {
            Some(id) => Handshake::Full(*id),
            None if sound.iter().any(|id| begun(&id)) => Handshake::RenewOnly,
            None => Handshake::Refused,
        }
    }

    /// Whether a revocation ends this grant of the node.
    fn has_ended(&self, standing: &Standing, id: &RecordId) -> bool {
        standing.endings.values().any(|ending| self.ends(ending, id))
    }

    /// Whether a revocation of a node applies to this grant of the node.
    pub(super) fn ends(&self, ending: &Ending, id: &RecordId) -> bool {
        let is_meant = match ending.target {
            Target::Node(_) => true,
            Target::Grant(grant) => grant == *id,
        };
        is_meant && self.is_below(id, ending.below)
    }

    /// Returns the grants of a node that neither a revocation nor a later epoch has ended. They may have expired.
    pub fn sound_grants(&self, node: &NodeKey) -> impl Iterator<Item = RecordId> {
        self.nodes.get(node).into_iter().flat_map(move |standing| {
            let unrevoked = standing.grants.iter().filter(move |id| !self.has_ended(standing, id));
            let unrevoked = unrevoked.filter_map(move |id| Some((*id, self.grants.get(id)?)));
            // Only an issuer that could revoke the node may begin an epoch.
            let begins = |it: &&Counted| {
                it.grant.epoch > 0
                    && it.level <= self.rank(standing, it.grant.any_rank)
                    && it.issuer.is_none_or(|by| self.issues_everywhere(&by))
            };
            let epoch = unrevoked.clone().map(|(_, it)| it).filter(begins).map(|it| it.grant.epoch).max().unwrap_or(0);
            unrevoked.filter(move |(_, it)| it.grant.epoch >= epoch).map(|(id, _)| id)
        })
    }

    /// Returns the unrevoked grant of a node that expires last.
    #[must_use]
    pub fn lasting(&self, node: &NodeKey) -> Option<RecordId> {
        self.sound_grants(node).max_by_key(|id| (self.grant(id).map(|grant| (grant.not_after, grant.serial)), *id))
    }

    /// Returns the chain of grants from the root's down to this one. Empty if it does not count.
    #[must_use]
    pub fn path(&self, id: &RecordId) -> Vec<RecordId> {
        let first = Some(*id).filter(|id| self.grants.contains_key(id));
        let mut path: Vec<RecordId> = std::iter::successors(first, |id| self.grants.get(id)?.issuer).collect();
        path.reverse();
        path
    }

    /// Whether acts under this grant can affect the node, because the node is further from the root.
    #[must_use]
    pub fn is_above(&self, grant: &RecordId, node: &NodeKey) -> bool {
        let (counted, standing) = (self.grants.get(grant), self.nodes.get(node));
        counted.zip(standing).is_some_and(|(counted, standing)| counted.level < standing.level)
    }

    /// A node's distance from the root. Against an act with `any_rank`, only its grants as an authority count.
    pub(super) fn rank(&self, standing: &Standing, any_rank: bool) -> u32 {
        let as_authority = standing.grants.iter().filter_map(|id| self.grants.get(id)).filter(|it| it.grant.admits());
        if any_rank { as_authority.map(|it| it.level).min().unwrap_or(u32::MAX) } else { standing.level }
    }

    /// Whether the holder of this grant sets [`super::Revocation::any_rank`]: it admits everywhere.
    #[must_use]
    pub fn acts_at_any_rank(&self, grant: &RecordId) -> bool {
        self.issues_everywhere(grant)
    }

    /// Whether an authority with this grant can revoke the node, or take rights from it.
    #[must_use]
    pub fn outranks(&self, grant: &RecordId, node: &NodeKey) -> bool {
        let both = self.grants.get(grant).zip(self.nodes.get(node));
        both.is_some_and(|(counted, standing)| counted.level < self.rank(standing, self.acts_at_any_rank(grant)))
    }

    /// Whether this grant is no further from the root than the node, so that acts under it can suspend the node.
    #[must_use]
    pub fn is_beside(&self, grant: &RecordId, node: &NodeKey) -> bool {
        let (counted, standing) = (self.grants.get(grant), self.nodes.get(node));
        counted.zip(standing).is_some_and(|(counted, standing)| counted.level <= standing.level)
    }

    /// Whether another authority suspended this one, and the root has not lifted the suspension.
    #[must_use]
    pub fn is_suspended(&self, node: &NodeKey) -> bool {
        self.nodes.get(node).is_some_and(|standing| !standing.suspended.is_empty())
    }

    fn is_below(&self, id: &RecordId, above: Option<RecordId>) -> bool {
        above.is_none_or(|above| self.chain(id).any(|counted| counted.issuer == Some(above)))
    }

    /// Checks a record against rights, revocations and suspensions.
    pub(super) fn weigh(
        &self,
        record: &Record,
        action: Option<GrantAction>,
        project: Option<&ProjectName>,
    ) -> Result<(), VoidReason> {
        let body = record.body().ok_or(VoidReason::Format)?;
        let (author, scope) = (record.author(), record.scope());
        if author == self.root {
            return Ok(());
        }
        let counted = self.grants.get(&body.grant).ok_or(VoidReason::NoGrant)?;
        if counted.grant.node != author {
            return Err(VoidReason::OthersGrant);
        }
        let standing = self.nodes.get(&author).ok_or(VoidReason::NoGrant)?;
        if let Some(action) = action
            && !self.allows(&body.grant, action, &scope, project)
            && !self.is_asked_to_endorse(record, body.kind)
        {
            return Err(VoidReason::NoRight);
        }
        let is_entitled = match body.kind {
            RecordKind::RENEWAL => self.issues_everywhere(&body.grant),
            // Only the first site has created a CA, and it alone has the first ids.
            RecordKind::SEALED_CA => {
                body.key.as_bytes() == self.root.0 && counted.level == 1 && counted.grant.ids.contains(1)
            }
            _ => true,
        };
        if !is_entitled {
            return Err(VoidReason::NoRight);
        }
        if let Some(reason) = self.voided(record) {
            return Err(reason);
        }
        let cuts_renewals = body.kind == RecordKind::CUT && scope == ScopeId::trust(&self.mesh);
        if (cuts_renewals
            || matches!(
                body.kind,
                RecordKind::GRANT
                    | RecordKind::RENEWAL
                    | RecordKind::REVOCATION
                    | RecordKind::ENDORSEMENT
                    | RecordKind::RULES
            ))
            && let Some((id, _)) = standing.suspended.iter().find(|(_, upto)| !reaches(upto, body.position))
        {
            return Err(VoidReason::Suspended(*id));
        }
        Ok(())
    }

    /// Whether a revocation names the record's author as the endorser of its scope. For a scope that no authority may
    /// read, that need not be an authority.
    fn is_asked_to_endorse(&self, record: &Record, kind: RecordKind) -> bool {
        let named = |ending: &Arc<Ending>| {
            let lists = ending.compromise().and_then(|verdict| verdict.scopes.get(&record.scope()));
            lists.is_some_and(|lists| lists.by == record.author())
        };
        let sound = !self.is_compromised(&record.author());
        let mut endings = self.nodes.values().flat_map(|standing| standing.endings.values());
        kind == RecordKind::ENDORSEMENT && sound && endings.any(named)
    }
}

impl Judge for MeshTrust {
    fn evaluate(
        &self,
        record: &Record,
        action: Option<GrantAction>,
        project: Option<&ProjectName>,
    ) -> Result<(), VoidReason> {
        self.weigh(record, action, project)
    }

    fn site(&self, grant: &RecordId) -> Option<&str> {
        self.grant(grant).map(|grant| grant.site.as_str())
    }

    fn is_evaluated(&self, scope: &ScopeId) -> bool {
        self.nodes().all(|node| self.is_evaluated_for(node, scope))
    }
}
