//! Evaluation of the trust records, level by level, into the validity of each node's records.
//!
//! The root is level 0. An act under a valid grant of level n creates grants of level n + 1. An act affects only nodes
//! of a greater level than its own, so everything that an act of level n depends on is settled when level n is
//! evaluated. Within a level, suspensions come first, then endorsements, then grants and revocations, and no step
//! depends on a later one. A revocation with terms names its lists by id, so they are read with it, whoever wrote them.
//! Renewals come last, since nothing depends on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::standing::{Counted, Ending, Extent, Judged, Standing, upto};
use super::{
    Compromise, Endorsement, EndorsementLists, Grant, MeshTrust, Revocation, RevocationVerdict, Target, VerdictTerms,
    VoidReason,
};
use crate::identity::NodeKey;
use crate::record::value::{Rules, Value};
use crate::record::{
    FormatLevel, GrantAction, Incarnation, KindValue as _, MeshId, Position, Record, RecordId, RecordKind, ScopeId,
    StoredRecord,
};
use crate::sharded_map::ShardedMap;

/// Most grants between a node and the root.
pub const MAX_LEVEL: u32 = 8;

/// A decoded record that affects trust.
struct Act {
    record: Record,
    grant: RecordId,
    prev: Vec<RecordId>,
    value: Value,
}

/// The acts, grouped by kind.
#[derive(Default)]
struct Acts {
    grants: Vec<Act>,
    /// The grants with a critical field that this version can't read.
    unreadable: BTreeSet<RecordId>,
    revocations: Vec<Act>,
    suspensions: Vec<Act>,
    endorsements: Vec<Act>,
    farewells: BTreeMap<RecordId, Act>,
    /// The records on which no other depends. They are many, and are decoded one at a time.
    of_sites: Vec<StoredRecord>,
    pins: Vec<Act>,
    receipts: Vec<Act>,
    /// Suspensions that a record of the root follows, directly or indirectly.
    lifted: BTreeSet<RecordId>,
}

/// An endorsement that counts, of a node in a scope.
struct Endorsed<'a> {
    id: RecordId,
    by: NodeKey,
    level: u32,
    what: &'a Endorsement,
}

struct Evaluation<'a> {
    trust: MeshTrust,
    acts: &'a Acts,
    endorsed: BTreeMap<(NodeKey, ScopeId), Vec<Endorsed<'a>>>,
    /// The endorsements among them.
    counted: BTreeSet<RecordId>,
    /// Valid suspensions and revocations, with their levels. A later level may admit their targets.
    said: Vec<(&'a Act, u32)>,
}

impl MeshTrust {
    /// Evaluates trust from these records, in any order. Records that do not affect trust are ignored.
    #[must_use]
    pub fn from_records<'a>(root: NodeKey, records: impl IntoIterator<Item = &'a StoredRecord>) -> Self {
        Self::evaluate_with(root, records, None)
    }

    /// Evaluates trust with an additional, not yet written revocation of a node.
    pub(super) fn evaluate_with<'a>(
        root: NodeKey,
        records: impl IntoIterator<Item = &'a StoredRecord>,
        proposed: Option<&(NodeKey, Ending)>,
    ) -> Self {
        let mesh = MeshId::of(&root);
        let mut acts = Acts::read(&ScopeId::trust(&mesh), records);
        let (issuers, known) = acts.admitted(&root);
        for some in [&mut acts.grants, &mut acts.revocations, &mut acts.pins, &mut acts.receipts] {
            some.retain(|act| issuers.contains(&act.record.author()));
        }
        acts.lifted = acts.lifted_by(&root);
        acts.suspensions.retain(|act| issuers.contains(&act.record.author()) || acts.lifted.contains(&act.record.id()));
        let (named_nodes, named_authors, named_records) = acts.named();
        let pinned = FormatLevel::FIRST;
        let mut trust = Self {
            root,
            mesh,
            grants: ShardedMap::default(),
            nodes: ShardedMap::default(),
            renewals: ShardedMap::default(),
            known: known.into_iter().collect(),
            issuers,
            named_nodes: named_nodes.into_iter().collect(),
            named_authors,
            named_records: named_records.into_iter().collect(),
            renewed_by: BTreeMap::new(),
            last_receipts: BTreeMap::new(),
            acted: BTreeMap::new(),
            receipts: BTreeMap::new(),
            statements: ShardedMap::default(),
            join_levels: ShardedMap::default(),
            level_counts: super::level::LevelCounts::default(),
            ca_escrows: BTreeSet::new(),
            pinned,
        };
        for act in &acts.receipts {
            if let Value::Receipt(receipt) = &act.value {
                trust.record_receipt(&act.record, receipt);
            }
        }
        let (endorsed, counted) = (BTreeMap::new(), BTreeSet::new());
        let mut evaluation = Evaluation { trust, acts: &acts, endorsed, counted, said: Vec::new() };
        for level in 0..MAX_LEVEL {
            evaluation.level(level);
            if let Some((node, ending)) = proposed
                && let Some(standing) = evaluation.trust.nodes.get_mut(node)
            {
                standing.endings.insert(RecordId::NONE, Arc::new(ending.clone()));
            }
            // No grant of the next level exists, so no further act can count.
            if !evaluation.trust.grants.values().any(|counted| counted.level == level + 1) {
                break;
            }
        }
        let mut trust = evaluation.trust;
        for StoredRecord { record, value } in &acts.of_sites {
            match record.body().zip(value.as_deref()).map(|(body, value)| Value::read(body.kind, value)) {
                Some(Ok(Value::Level(statement))) => trust.record_statement(record, statement),
                Some(Ok(Value::Renewal(renewal))) => trust.count_renewal(record, renewal),
                Some(Ok(Value::SealedCa(_))) => trust.count_sealed_ca(record),
                _ => {}
            }
        }
        for node in Vec::from_iter(trust.nodes()) {
            trust.apply_renewals(&node);
            trust.count_levels(&node, 1);
        }
        for act in &acts.pins {
            if let Value::Rules(rules) = &act.value {
                trust.count_pin(&act.record, rules);
            }
        }
        // The root signs offline and writes no pin, so its revocation with terms counts as one.
        let has_terms = |act: &Act| matches!(&act.value, Value::Revocation(revocation) if revocation.terms.is_some());
        if acts.revocations.iter().any(|act| act.record.author() == root && has_terms(act)) {
            trust.pinned = trust.pinned.max(VerdictTerms::LEVEL);
        }
        trust
    }

    /// Adds a grant that counts, written at this level.
    pub(super) fn count_grant(&mut self, record: &Record, grant: &Grant, level: u32, is_unreadable: bool) {
        let issuer = record.body().map(|body| body.grant).filter(|_| level > 0);
        let written = record.time().moment();
        // A restriction of the issuer's grant also holds for the grants issued under it.
        let is_unreadable = is_unreadable || issuer.is_some_and(|issuer| self.is_unreadable(&issuer));
        let reading = if is_unreadable { grant.clone().strictest() } else { grant.clone() };
        let counted =
            Counted { grant: Arc::new(reading), issued: None, is_unreadable, written, level: level + 1, issuer };
        let standing = self.nodes.get_or_insert(grant.node, Standing::at(level + 1));
        standing.level = standing.level.min(level + 1);
        if let Err(at) = standing.grants.binary_search(&record.id()) {
            standing.grants.reserve_exact(1);
            standing.grants.insert(at, record.id());
        }
        self.grants.insert(record.id(), counted);
        self.record_act(record);
    }

    pub(super) fn count_sealed_ca(&mut self, record: &Record) {
        if super::renewal::subject(record) == Some(self.root)
            && self.weigh(record, Some(GrantAction::Issue), None).is_ok()
        {
            self.ca_escrows.insert(record.id());
        }
    }

    /// The valid records that hold a CA for the root key. None covers another, or the first site could cover the root's.
    pub fn ca_escrows(&self) -> impl Iterator<Item = RecordId> {
        self.ca_escrows.iter().copied()
    }

    /// Adds a revocation that counts, written at this level, if its author outranks the node.
    pub(super) fn count_revocation(
        &mut self,
        record: &Record,
        revocation: &Revocation,
        node: &NodeKey,
        level: u32,
        extent: Extent,
    ) {
        // An issuer limited to some projects revokes only what was issued under its own grant.
        let below = record.body().map(|body| body.grant).filter(|grant| level > 0 && !self.issues_everywhere(grant));
        let (author, written, target) = (record.author(), record.time().moment(), revocation.target);
        let narrows = matches!(revocation.verdict, RevocationVerdict::Narrowed { .. });
        let terms = revocation.terms.clone().filter(|_| matches!(extent, Extent::Endorsed(..)));
        let rank = self.nodes.get(node).map(|standing| self.rank(standing, revocation.any_rank && below.is_none()));
        if let Some(standing) = self.nodes.get_mut(node).filter(|_| Some(level) < rank) {
            let ending = Ending { level, by_root: level == 0, author, written, target, below, narrows, extent, terms };
            standing.endings.insert(record.id(), Arc::new(ending));
        }
    }

    /// Returns the revocations with terms that end the grant under which an act was written.
    fn verdicts_over(&self, act: &Act) -> impl Iterator<Item = &Compromise> {
        let endings = self.endings(&act.record.author()).map(|(_, ending)| ending);
        endings.filter(|ending| ending.terms.is_some() && self.ends(ending, &act.grant)).filter_map(Ending::compromise)
    }

    /// Pins the level of the mesh, if the author is an authority over everything. Unlike other acts, a
    /// pin falls with a suspended or compromised author even if it was received before.
    pub(super) fn count_pin(&mut self, record: &Record, rules: &Rules) {
        let author = record.author();
        if !self.is_suspended(&author)
            && !self.is_compromised(&author)
            && self.weigh(record, Some(GrantAction::Issue), None).is_ok()
            && record.body().is_some_and(|body| self.issues_everywhere(&body.grant))
        {
            self.pinned = self.pinned.max(FormatLevel(rules.version));
        }
    }
}

impl Acts {
    fn read<'a>(trust_scope: &ScopeId, records: impl IntoIterator<Item = &'a StoredRecord>) -> Self {
        let mut acts = Self::default();
        for held in records {
            let Some(body) = held.record.body() else { continue };
            if body.kind != RecordKind::ENDORSEMENT && held.record.scope() != *trust_scope {
                continue;
            }
            if matches!(body.kind, RecordKind::LEVEL | RecordKind::RENEWAL | RecordKind::SEALED_CA) {
                acts.of_sites.push(held.clone());
                continue;
            }
            let Some(Ok(value)) = held.value.as_deref().map(|value| Value::read(body.kind, value)) else { continue };
            let is_unreadable =
                |bytes: &[u8]| Value::decode(body.kind, bytes).is_ok_and(|(_, unknown)| unknown.has_critical());
            if body.kind == RecordKind::GRANT && held.value.as_deref().is_some_and(is_unreadable) {
                acts.unreadable.insert(held.record.id());
            }
            let record = held.record.clone();
            let act = Act { record, grant: body.grant, prev: body.prev.clone(), value };
            match body.kind {
                RecordKind::GRANT => acts.grants.push(act),
                RecordKind::REVOCATION => acts.revocations.push(act),
                RecordKind::SUSPENSION => acts.suspensions.push(act),
                RecordKind::ENDORSEMENT => acts.endorsements.push(act),
                RecordKind::RULES => acts.pins.push(act),
                RecordKind::RECEIPT => acts.receipts.push(act),
                RecordKind::FAREWELL => {
                    acts.farewells.insert(act.record.id(), act);
                }
                _ => {}
            }
        }
        let accused = acts.accused();
        acts.endorsements.retain(|act| matches!(&act.value, Value::Endorsement(what) if accused.contains(&what.node)));
        for some in [&mut acts.grants, &mut acts.revocations, &mut acts.suspensions, &mut acts.endorsements] {
            some.sort_unstable_by_key(|act| act.record.id());
        }
        acts
    }

    /// Returns the nodes that anyone declares compromised, authorized or not. Their endorsements of others have no
    /// effect.
    fn accused(&self) -> BTreeSet<NodeKey> {
        let granted = self.grants.iter().filter_map(|act| {
            let Value::Grant(grant) = &act.value else { return None };
            Some((act.record.id(), grant.node))
        });
        let granted: BTreeMap<RecordId, NodeKey> = granted.collect();
        let accused = self.revocations.iter().filter_map(|act| {
            let Value::Revocation(Revocation { target, verdict: RevocationVerdict::Compromised(_), .. }) = &act.value
            else {
                return None;
            };
            match target {
                Target::Node(node) => Some(*node),
                Target::Grant(grant) => granted.get(grant).copied(),
            }
        });
        accused.collect()
    }

    /// Returns the lifted suspensions. The root's record names the heads it saw, and also lifts their predecessors: by
    /// id, or by a lower position in the same incarnation.
    fn lifted_by(&self, root: &NodeKey) -> BTreeSet<RecordId> {
        let mut by_id: BTreeMap<RecordId, (&Act, NodeKey, Position)> = BTreeMap::new();
        let mut places: BTreeMap<(NodeKey, NodeKey, Incarnation), BTreeSet<(u64, RecordId)>> = BTreeMap::new();
        let mut open = Vec::new();
        for act in &self.suspensions {
            let (Value::Suspension(suspension), Some(body)) = (&act.value, act.record.body()) else { continue };
            let (id, author) = (act.record.id(), act.record.author());
            by_id.insert(id, (act, suspension.node, body.position));
            let line = (suspension.node, author, body.position.incarnation);
            places.entry(line).or_default().insert((body.position.seq, id));
            if author == *root && suspension.lifted {
                open.push(id);
            }
        }
        let mut lifted = BTreeSet::new();
        while let Some(id) = open.pop() {
            let Some((act, node, position)) = by_id.get(&id).filter(|_| lifted.insert(id)) else { continue };
            open.extend(act.prev.iter().filter(|prev| by_id.get(prev).is_some_and(|(_, of, _)| of == node)));
            if let Some(line) = places.get_mut(&(*node, act.record.author(), position.incarnation)) {
                let after = line.split_off(&(position.seq, RecordId([0; 32])));
                open.extend(std::mem::replace(line, after).into_iter().map(|(_, id)| id));
            }
        }
        lifted
    }

    /// The nodes that could ever admit others, and all nodes that those admitted, whatever became of them.
    fn admitted(&self, root: &NodeKey) -> (BTreeSet<NodeKey>, BTreeSet<NodeKey>) {
        let mut by_issuer: BTreeMap<NodeKey, Vec<&Grant>> = BTreeMap::new();
        for act in &self.grants {
            if let Value::Grant(grant) = &act.value {
                by_issuer.entry(act.record.author()).or_default().push(grant);
            }
        }
        let (mut issuers, mut known, mut next) = (BTreeSet::from([*root]), BTreeSet::from([*root]), vec![*root]);
        while let Some(issuer) = next.pop() {
            for grant in by_issuer.get(&issuer).into_iter().flatten() {
                known.insert(grant.node);
                if grant.admits() && issuers.insert(grant.node) {
                    next.push(grant.node);
                }
            }
        }
        (issuers, known)
    }

    /// The targets, authors and records that revocations and suspensions name.
    fn named(&self) -> (BTreeSet<NodeKey>, BTreeSet<NodeKey>, BTreeSet<RecordId>) {
        let (mut nodes, mut authors, mut records) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for act in self.suspensions.iter().chain(&self.revocations) {
            if let Value::Suspension(suspension) = &act.value {
                nodes.insert(suspension.node);
            }
            if self.lifted.contains(&act.record.id()) {
                authors.insert(act.record.author());
                records.extend(act.prev.iter().copied());
            }
            let Value::Revocation(revocation) = &act.value else { continue };
            match revocation.target {
                Target::Node(node) => nodes.insert(node),
                Target::Grant(grant) => records.insert(grant),
            };
            match &revocation.verdict {
                RevocationVerdict::Retired { farewell } => records.extend(*farewell),
                RevocationVerdict::Compromised(verdict) => {
                    authors.extend(verdict.scopes.values().map(|lists| lists.by))
                }
                RevocationVerdict::Narrowed { .. } => {}
            }
        }
        (nodes, authors, records)
    }

    /// Returns the records that a revocation with terms keeps in a scope. `None` while a part of its list is missing.
    fn listed(&self, node: &NodeKey, scope: &ScopeId, lists: &EndorsementLists) -> Option<BTreeSet<RecordId>> {
        let (mut listed, mut next) = (BTreeSet::new(), Some(RecordId(lists.digest)));
        for _ in 0..lists.count {
            let act = &self.endorsements[self.endorsements.binary_search_by_key(&next?, |act| act.record.id()).ok()?];
            let Value::Endorsement(part) = &act.value else { return None };
            if (part.node, act.record.scope(), act.record.author()) != (*node, *scope, lists.by) {
                return None;
            }
            listed.extend(part.records.iter().copied());
            next = part.records.first().copied();
        }
        Some(listed)
    }
}

impl<'a> Evaluation<'a> {
    fn level(&mut self, level: u32) {
        let acts = self.acts;
        for act in &acts.suspensions {
            // A suspension is never itself suspended, or two authorities that accuse each other would both stay active.
            if self.counts(act, level, &|void| matches!(void, VoidReason::Suspended(_)))
                && self.trust.verdicts_over(act).next().is_none()
            {
                self.said.push((act, level));
                self.suspend(act, level);
            }
        }
        // Uncompromised nodes first: only they may endorse a node of their own level.
        let (sound, ended): (Vec<_>, Vec<_>) =
            acts.endorsements.iter().partition(|act| !self.trust.is_compromised(&act.record.author()));
        self.endorse_all(&sound, level);
        self.endorse_all(&ended, level);
        for act in &acts.grants {
            if self.counts(act, level, &|_| false) {
                self.grant(act, level);
            }
        }
        for act in &acts.revocations {
            if self.counts(act, level, &|_| false) {
                self.trust.record_act(&act.record);
                self.said.push((act, level));
            }
        }
        // Reapply those of earlier levels, which may target nodes and grants that were only just added.
        for (act, level) in self.said.clone() {
            self.suspend(act, level);
            self.revoke(act, level);
        }
    }

    /// Whether an act is of this level and valid, ignoring the void reasons that are `excused`.
    fn counts(&self, act: &Act, level: u32, excused: &dyn Fn(VoidReason) -> bool) -> bool {
        if act.record.author() == self.trust.root {
            return level == 0;
        }
        let of_level = self.trust.grants.get(&act.grant).is_some_and(|counted| counted.level == level);
        of_level
            && match self.trust.weigh(&act.record, Some(GrantAction::Issue), None) {
                Ok(()) => true,
                Err(void) => excused(void),
            }
    }

    fn grant(&mut self, act: &Act, level: u32) {
        let Value::Grant(grant) = &act.value else { return };
        if grant.node != self.trust.root {
            self.trust.count_grant(&act.record, grant, level, self.acts.unreadable.contains(&act.record.id()));
        }
    }

    fn suspend(&mut self, act: &Act, level: u32) {
        let Value::Suspension(suspension) = &act.value else { return };
        let lifted = self.acts.lifted.contains(&act.record.id());
        let spared = self.trust.spared(act.record.author(), suspension.node, &suspension.last);
        let Some(standing) = self.trust.nodes.get_mut(&suspension.node) else { return };
        if !suspension.lifted && !lifted && level <= standing.level {
            standing.suspended.insert(act.record.id(), spared);
        }
    }

    /// Whether the act is part of a list that a revocation names, by an author who has no right to endorse otherwise.
    fn is_named_list(&self, act: &Act, level: u32) -> bool {
        let Value::Endorsement(what) = &act.value else { return false };
        let by = act.record.author();
        let of_level = self.trust.nodes.get(&by).is_some_and(|standing| standing.level <= level);
        let Some(standing) = self.trust.nodes.get(&what.node) else { return false };
        of_level
            && !self.trust.is_compromised(&by)
            && standing.endings.values().any(|ending| {
                let lists = ending.compromise().and_then(|verdict| verdict.scopes.get(&act.record.scope()));
                lists.is_some_and(|lists| lists.by == by && lists.list == what.list)
            })
    }

    /// Adds the valid endorsements. They do not depend on each other, so each affected node is re-evaluated once.
    fn endorse_all(&mut self, acts: &[&'a Act], level: u32) {
        let mut nodes = BTreeSet::new();
        for act in acts {
            let (id, by, scope) = (act.record.id(), act.record.author(), act.record.scope());
            let Value::Endorsement(what) = &act.value else { continue };
            let is_new = !self.counted.contains(&id);
            let counts = || (level > 0 && self.is_named_list(act, level)) || self.counts(act, level, &|_| false);
            if is_new && counts() {
                self.counted.insert(id);
                self.endorsed.entry((what.node, scope)).or_default().push(Endorsed { id, by, level, what });
                nodes.insert(what.node);
            }
        }
        // Fill the lists of known revocations. Later ones read `endorsed`.
        nodes.iter().for_each(|node| self.evaluate_again(node));
    }

    fn revoke(&mut self, act: &Act, level: u32) {
        let Value::Revocation(revocation) = &act.value else { return };
        let node = match revocation.target {
            Target::Node(node) => Some(node),
            Target::Grant(grant) => self.trust.grants.get(&grant).map(|counted| counted.grant.node),
        };
        let Some(node) = node else { return };
        let is_known = |standing: &Standing| standing.endings.contains_key(&act.record.id());
        if self.trust.nodes.get(&node).is_some_and(is_known) {
            return;
        }
        // A thief must not revoke the authority that wrote the lists of the thief's own revocation.
        if self.trust.verdicts_over(act).any(|verdict| verdict.endorsers.contains(&node)) {
            return;
        }

        let extent = match &revocation.verdict {
            RevocationVerdict::Retired { farewell: None } => Extent::Everything,
            RevocationVerdict::Retired { farewell: Some(id) } => self.farewell(id, &node),
            RevocationVerdict::Narrowed { last } => Extent::UpTo(upto(last)),
            RevocationVerdict::Compromised(compromise) if revocation.terms.is_some() => {
                let scopes = compromise.scopes.iter().map(|(scope, lists)| {
                    let listed = self.acts.listed(&node, scope, lists);
                    (*scope, Judged { complete: listed.is_some(), endorsed: Arc::new(listed.unwrap_or_default()) })
                });
                Extent::Endorsed(compromise.clone(), scopes.collect())
            }
            RevocationVerdict::Compromised(compromise) => Extent::Endorsed(compromise.clone(), BTreeMap::new()),
        };
        self.trust.count_revocation(&act.record, revocation, &node, level, extent);
        self.evaluate_again(&node);
    }

    fn farewell(&self, id: &RecordId, node: &NodeKey) -> Extent {
        match self.acts.farewells.get(id) {
            Some(Act { record, value: Value::Farewell(farewell), .. }) if record.author() == *node => {
                Extent::UpTo(upto(&farewell.last))
            }
            // The departure record is missing or not the node's own, so it cuts nothing off.
            _ => Extent::Everything,
        }
    }

    /// Fills in a node's endorsed records, for each scope of each revocation without terms.
    fn evaluate_again(&mut self, node: &NodeKey) {
        let Some(standing) = self.trust.nodes.get(node) else { return };
        let level = standing.level;
        let mut evaluated: Vec<(RecordId, BTreeMap<ScopeId, Judged>)> = Vec::new();
        for (id, ending) in &standing.endings {
            let Some(compromise) = ending.compromise().filter(|_| ending.terms.is_none()) else { continue };
            let scopes = compromise.scopes.iter();
            let of = |(scope, lists): (&ScopeId, &EndorsementLists)| {
                (*scope, self.evaluated(node, level, ending, compromise, scope, lists))
            };
            evaluated.push((*id, scopes.map(of).collect()));
        }
        let Some(standing) = self.trust.nodes.get_mut(node) else { return };
        for (id, scopes) in evaluated {
            if let Some(Ending { extent: Extent::Endorsed(_, known), .. }) =
                standing.endings.get_mut(&id).map(Arc::make_mut)
            {
                *known = scopes;
            }
        }
    }

    fn evaluated(
        &self,
        node: &NodeKey,
        level: u32,
        ending: &Ending,
        compromise: &Compromise,
        scope: &ScopeId,
        lists: &EndorsementLists,
    ) -> Judged {
        let here = || self.endorsed.get(&(*node, *scope)).into_iter().flatten();
        let listed: Vec<&Endorsed<'_>> =
            here().filter(|one| one.by == lists.by && one.what.list == lists.list).collect();
        let ids: Vec<RecordId> = listed.iter().map(|one| one.id).collect();
        let complete = ids.len() == lists.count as usize && list_digest(&ids) == lists.digest;
        let may = |one: &&Endorsed<'_>| {
            let above = one.level < level || one.by == ending.author;
            let named = ending.by_root && compromise.endorsers.contains(&one.by);
            above || (named && !self.trust.is_compromised(&one.by))
        };
        let by_right = here().filter(may);
        // Of an author named only for its lists, nothing but those lists counts.
        let by_name = listed.iter().copied().filter(|_| complete);
        let records = by_right.chain(by_name).flat_map(|one| one.what.records.iter().copied()).collect();
        Judged { complete, endorsed: Arc::new(records) }
    }
}

/// Returns the digest by which a revocation names the lists of a scope: BLAKE3 over their record ids, ascending.
#[must_use]
pub fn list_digest(ids: &[RecordId]) -> [u8; 32] {
    let mut ids = ids.to_vec();
    ids.sort_unstable();
    let mut hasher = blake3::Hasher::new_derive_key("portolan endorsement lists 1");
    for id in &ids {
        hasher.update(&id.0);
    }
    *hasher.finalize().as_bytes()
}
