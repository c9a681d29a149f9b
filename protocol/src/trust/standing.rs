//! What the evaluation found out of each grant and node, and the questions it answers. Owned by [`MeshTrust`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Compromise, Grant, GrantRight, IdBlock, Judge, MeshTrust, RightExtent, Target, VerdictTerms, VoidReason};
use crate::identity::NodeKey;
use crate::record::{GrantAction, Incarnation, MeshId, Position, Record, RecordId, RecordKind, ScopeId};
use crate::{ProjectName, Timestamp};

/// Last places by incarnation.
pub(super) type UpTo = BTreeMap<Incarnation, u64>;

/// A grant that counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Counted {
    pub(super) grant: Arc<Grant>,
    /// See [`MeshTrust::is_unreadable`].
    pub(super) is_unreadable: bool,
    /// When it was written, as its author says.
    pub(super) written: Timestamp,
    pub(super) level: u32,
    /// The grant its issuer used; `None`: the root.
    pub(super) issuer: Option<RecordId>,
}

/// Where a node stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) level: u32,
    pub(super) grants: BTreeSet<RecordId>,
    pub(super) endings: BTreeMap<RecordId, Ending>,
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
    /// It ends only what was issued under this grant.
    pub(super) below: Option<RecordId>,
    /// Whether an authority chose the last positions, and not the node by its farewell.
    pub(super) narrows: bool,
    pub(super) extent: Extent,
    pub(super) terms: Option<VerdictTerms>,
}

/// What stands of a node's records after an ending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    Everything,
    UpTo(UpTo),
    Endorsed(Compromise, BTreeMap<ScopeId, Judged>),
}

/// A scope of a verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Judged {
    /// Whether the lists the verdict names are here. Until then it voids nothing.
    pub(super) complete: bool,
    pub(super) endorsed: Arc<BTreeSet<RecordId>>,
}

/// How a node is received when it connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handshake {
    /// As a peer, under this grant.
    Full(RecordId),
    /// To get a new grant and to hand over what it wrote.
    RenewOnly,
    /// Not at all.
    Refused,
}

impl Standing {
    pub(super) const fn at(level: u32) -> Self {
        Self { level, grants: BTreeSet::new(), endings: BTreeMap::new(), suspended: BTreeMap::new() }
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
    fn covers(&self, scope: &ScopeId, project: Option<&ProjectName>) -> bool {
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
    /// The root all trust begins at.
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
        self.known.contains(node)
    }

    /// A grant that counts.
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
        self.nodes.keys().copied()
    }

    /// The latest time at which a grant, or one of those it descends from, was written: it has passed, as those say who
    /// could end the site that has it.
    #[must_use]
    pub fn passed(&self, grant: &RecordId) -> Option<Timestamp> {
        self.chain(grant).map(|counted| counted.written).max()
    }

    /// The rights of a grant and of those it descends from, its own first: grants with the same may do the same.
    #[must_use]
    pub fn rights_of(&self, grant: &RecordId) -> Vec<Vec<GrantRight>> {
        self.chain(grant).map(|counted| counted.grant.rights.clone()).collect()
    }

    /// The grants of a node that count.
    pub fn grants_of(&self, node: &NodeKey) -> impl Iterator<Item = RecordId> {
        self.nodes.get(node).into_iter().flat_map(|standing| standing.grants.iter().copied())
    }

    /// Nodes whose records may be worth something else than before, by this trust or the earlier one.
    #[must_use]
    pub fn changed_since(&self, earlier: &Self) -> BTreeSet<NodeKey> {
        let nodes: BTreeSet<&NodeKey> = self.nodes.keys().chain(earlier.nodes.keys()).collect();
        let differs = |node: &&NodeKey| {
            let (own, other) = (self.nodes.get(*node), earlier.nodes.get(*node));
            own != other
                || own.is_some_and(|standing| standing.grants.iter().any(|id| self.chain(id).ne(earlier.chain(id))))
        };
        // A verdict on one node lets another endorse, whose own standing does not show it.
        let asked: BTreeSet<NodeKey> = self.asked().symmetric_difference(&earlier.asked()).map(|(_, by)| *by).collect();
        nodes.into_iter().filter(differs).copied().chain(asked).collect()
    }

    /// Whom verdicts name as the author of their lists, and in which scopes.
    fn asked(&self) -> BTreeSet<(ScopeId, NodeKey)> {
        let verdicts =
            self.nodes.values().flat_map(|standing| standing.endings.values().filter_map(Ending::compromise));
        verdicts.flat_map(|verdict| verdict.scopes.iter().map(|(scope, lists)| (*scope, lists.by))).collect()
    }

    /// A grant and those it was issued under, up to the root's; an issuer's grant that does not count ends it early,
    /// which can't be for one that does.
    fn chain(&self, id: &RecordId) -> impl Iterator<Item = &Counted> {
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

    /// The numeric ids a grant may give out: its own as far as they lie within its issuer's.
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

    /// Whether any verdict says so, its lists here or not.
    #[must_use]
    pub fn is_compromised(&self, node: &NodeKey) -> bool {
        self.nodes.get(node).is_some_and(|standing| standing.endings.values().any(|end| end.compromise().is_some()))
    }

    /// How to receive a node. `flagged`: it said two different things at one place, and has not begun anew since.
    #[must_use]
    pub fn handshake(&self, node: &NodeKey, now: Timestamp, flagged: bool) -> Handshake {
        let Some(standing) = self.nodes.get(node) else { return Handshake::Refused };
        let sound: Vec<RecordId> = standing.grants.iter().filter(|id| !self.has_ended(standing, id)).copied().collect();
        // That a grant is here shows that the time of its writing has passed, whatever the clock here says.
        let begun = |id: &&RecordId| {
            self.grants.get(*id).is_some_and(|counted| counted.grant.not_before <= now.max(counted.written))
        };
        let holds = |id: &&RecordId| {
            !flagged && !self.is_unreadable(id) && self.grant(id).is_some_and(|grant| now <= grant.not_after)
        };
        // Of several that which allows most: who may give grants can't lessen a site by one more.
        let worth = |id: &&RecordId| self.grant(id).map(|grant| (grant.rights.len(), grant.not_after, **id));
        match sound.iter().filter(begun).filter(holds).max_by_key(worth) {
            Some(id) => Handshake::Full(*id),
            None if sound.iter().any(|id| begun(&id)) => Handshake::RenewOnly,
            None => Handshake::Refused,
        }
    }

    /// Whether a verdict ends this grant of the node.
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

    /// The grants of a node that no verdict ended; they may have lapsed.
    pub fn sound_grants(&self, node: &NodeKey) -> impl Iterator<Item = RecordId> {
        let standing = self.nodes.get(node).into_iter();
        standing.flat_map(|standing| standing.grants.iter().copied().filter(|id| !self.has_ended(standing, id)))
    }

    /// Of these the one that lasts longest.
    #[must_use]
    pub fn lasting(&self, node: &NodeKey) -> Option<RecordId> {
        self.sound_grants(node).max_by_key(|id| (self.grant(id).map(|grant| (grant.not_after, grant.serial)), *id))
    }

    /// The grants that prove this one, the root's first, it last; none when it does not count.
    #[must_use]
    pub fn path(&self, id: &RecordId) -> Vec<RecordId> {
        let first = Some(*id).filter(|id| self.grants.contains_key(id));
        let mut path: Vec<RecordId> = std::iter::successors(first, |id| self.grants.get(id)?.issuer).collect();
        path.reverse();
        path
    }

    /// Whether acts under this grant have a say over the node: it stands further from the root.
    #[must_use]
    pub fn is_above(&self, grant: &RecordId, node: &NodeKey) -> bool {
        let (counted, standing) = (self.grants.get(grant), self.nodes.get(node));
        counted.zip(standing).is_some_and(|(counted, standing)| counted.level < standing.level)
    }

    /// Whether this grant stands no further from the root than the node: then acts under it can suspend it.
    #[must_use]
    pub fn is_beside(&self, grant: &RecordId, node: &NodeKey) -> bool {
        let (counted, standing) = (self.grants.get(grant), self.nodes.get(node));
        counted.zip(standing).is_some_and(|(counted, standing)| counted.level <= standing.level)
    }

    /// Whether another authority suspended this one, and the root has not spoken.
    #[must_use]
    pub fn is_suspended(&self, node: &NodeKey) -> bool {
        self.nodes.get(node).is_some_and(|standing| !standing.suspended.is_empty())
    }

    fn is_below(&self, id: &RecordId, above: Option<RecordId>) -> bool {
        above.is_none_or(|above| self.chain(id).any(|counted| counted.issuer == Some(above)))
    }

    /// What rights, endings and suspensions say of a record.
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
        if let Some(reason) = self.voided(record) {
            return Err(reason);
        }
        if matches!(body.kind, RecordKind::GRANT | RecordKind::REVOCATION | RecordKind::ENDORSEMENT | RecordKind::RULES)
            && let Some((id, _)) = standing.suspended.iter().find(|(_, upto)| !reaches(upto, body.position))
        {
            return Err(VoidReason::Suspended(*id));
        }
        Ok(())
    }

    /// A scope no authority may read is endorsed by whom the verdict names, who need not be one.
    fn is_asked_to_endorse(&self, record: &Record, kind: RecordKind) -> bool {
        let named = |ending: &Ending| {
            let lists = ending.compromise().and_then(|verdict| verdict.scopes.get(&record.scope()));
            lists.is_some_and(|lists| lists.by == record.author())
        };
        let sound = !self.is_compromised(&record.author());
        let mut endings = self.nodes.values().flat_map(|standing| standing.endings.values());
        kind == RecordKind::ENDORSEMENT && sound && endings.any(named)
    }
}

impl Judge for MeshTrust {
    fn judge(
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

    fn is_judged(&self, scope: &ScopeId) -> bool {
        self.nodes().all(|node| self.is_judged_for(node, scope))
    }
}
