//! Rights that end: sites taken down, sites in other hands, authorities that are stopped for now. Owns no state.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{
    GrantAction, Incarnation, Position, Record, RecordId, RecordKey, RecordKind, ScopeId, ValueLayout as _,
};
use protocol::trust::{
    Compromise, Endorsement, EndorsementLists, Handshake, MAX_ENDORSED, MeshTrust, Revocation, RevocationVerdict,
    Suspension, Target, list_digest,
};
use protocol::view::Topic;
use serde_json::json;
use wire::membership::{AdmittedSite, RemovedSite};

use super::arrivals::Seen;
use super::{MeshError, Operation, Site, names, newest, told};
use storage::meta::Act;

/// Records looked at in one go when a node's are endorsed.
const PAGE: usize = 4096;

/// Most scopes judged by one verdict: more do not fit into a record. Others follow in verdicts of their own.
const JUDGED: usize = 500;

/// How a site ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteEndReason {
    /// It is taken down: what it wrote stands.
    Retired,
    /// It fell into other hands: nothing of it stands but what this site had received before.
    Compromised {
        /// From when on it is not believed.
        since: Timestamp,
    },
}

/// How much a site wrote that is here, and how much of that falls if it was in other hands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SiteRecordCounts {
    /// Records that stand.
    pub stands: u64,
    /// Records that are void then.
    pub void: u64,
}

impl Site {
    /// What would come of ending a site that fell into other hands: what it wrote, by scope, and whom it had let in. Changes
    /// nothing.
    ///
    /// # Errors
    /// [`MeshError`].
    pub async fn would_void(
        &self,
        site: &str,
        since: Timestamp,
    ) -> Result<(BTreeMap<ScopeId, SiteRecordCounts>, Vec<String>), MeshError> {
        let own = self.issues()?;
        let trust = self.records.trust();
        let node = self.node_of(&trust, site)?;
        if !trust.is_above(&own, &node) {
            return Err(self.not_below(&trust, &node));
        }
        let mut written: BTreeMap<ScopeId, SiteRecordCounts> = BTreeMap::new();
        let seen = self.seen_at(since).await?;
        self.each_seen(node, seen, |record, had_arrived| {
            let count = written.entry(record.scope()).or_default();
            let stands = had_arrived.unwrap_or_else(|| record.time().moment() < since);
            *(if stands { &mut count.stands } else { &mut count.void }) += 1;
        })
        .await?;
        Ok((written, under(&trust, &node).into_iter().map(|(_, site)| site).collect()))
    }

    /// Ends a site's rights.
    ///
    /// # Errors
    /// [`MeshError`].
    pub async fn end(&self, site: &str, ending: SiteEndReason, act: Act) -> Result<RemovedSite, MeshError> {
        let own = self.issues()?;
        let _turn = self.turn.lock().await;
        let trust = self.records.trust();
        let node = self.node_of(&trust, site)?;
        // What would not count is not said.
        if !trust.is_above(&own, &node) {
            return Err(self.not_below(&trust, &node));
        }
        let under = under(&trust, &node);
        let (verdicts, how) = match ending {
            SiteEndReason::Retired => {
                (vec![RevocationVerdict::Retired { farewell: None }], json!({ "ended": "retired" }))
            }
            SiteEndReason::Compromised { since } => {
                let verdicts = self.endorse(node, since, &act).await?;
                let how = json!({ "ended": "compromised", "since": since.0 });
                (verdicts.into_iter().map(RevocationVerdict::Compromised).collect(), how)
            }
        };
        let mut told = Some(told(Operation::Delete, site, Some(how)));
        for verdict in verdicts {
            let value = Revocation { target: Target::Node(node), verdict }.to_bytes();
            let topic = self.topic(RecordKind::REVOCATION, &node);
            self.store.meta().testify(topic, Some(value), self.store.due(), act.clone(), told.take()).await?;
        }
        let (trust, now) = (self.records.trust(), self.clock.now());
        if trust.handshake(&node, now, false) != Handshake::Refused {
            return Err(self.not_below(&trust, &node));
        }
        let issued =
            under.into_iter().map(|(node, site)| AdmittedSite { site, stands: trust.lasting(&node).is_some() });
        Ok(RemovedSite {
            site: site.into(),
            node: node.to_string(),
            issued: issued.collect(),
            ..RemovedSite::default()
        })
    }

    /// Who may judge a node when this site may not.
    pub(super) fn not_below(&self, trust: &MeshTrust, node: &NodeKey) -> MeshError {
        if *node == self.store.meta().author() {
            return MeshError::NotBelow("a site can't do this to itself; to leave, run `portolan mesh leave`".into());
        }
        let (now, scope) = (self.clock.now(), ScopeId::trust(trust.mesh()));
        let may = |judge: &NodeKey| match trust.handshake(judge, now, false) {
            Handshake::Full(grant) => {
                trust.is_above(&grant, node)
                    && trust.allows(&grant, GrantAction::Issue, &scope, None)
                    && !trust.is_suspended(judge)
            }
            Handshake::RenewOnly | Handshake::Refused => false,
        };
        let judge = trust.nodes().filter(may).find_map(|judge| Some(newest(trust, &judge)?.site.clone()));
        MeshError::NotBelow(match judge {
            Some(site) => format!("use {site} (`portolan --site {site} mesh …`) or the root key"),
            None => "use the root key (`portolan mesh root request`)".into(),
        })
    }

    /// Everything a node wrote that is here, one by one.
    pub(super) async fn each_of(&self, node: NodeKey, mut look: impl FnMut(&Record) + Send) -> Result<(), MeshError> {
        self.each_seen(node, Seen::UNKNOWN, |record, _| look(record)).await
    }

    /// The same, and whether it had arrived at the moment from which it is seen; `None`: it may have.
    async fn each_seen(
        &self,
        node: NodeKey,
        seen: Seen,
        mut look: impl FnMut(&Record, Option<bool>) + Send,
    ) -> Result<(), MeshError> {
        let (mut place, mut page) = (0, PAGE);
        loop {
            let (some, last) = self.store.meta().kept(place, page).await?;
            if last == place {
                return Ok(());
            }
            if page > 1 && seen.divides(place, last) {
                page = page.div_ceil(8);
                continue;
            }
            let had_arrived = seen.had_arrived(last);
            let of_node = some.iter().map(|held| &held.record).filter(|record| record.author() == node);
            of_node.for_each(|record| look(record, had_arrived));
            (place, page) = (last, PAGE);
        }
    }

    /// The last places of a node as known here.
    pub(super) async fn places_of(&self, node: NodeKey) -> Result<Vec<Position>, MeshError> {
        let mut last: BTreeMap<Incarnation, u64> = BTreeMap::new();
        self.each_of(node, |record| {
            if let Some(body) = record.body() {
                let seq = last.entry(body.position.incarnation).or_default();
                *seq = body.position.seq.max(*seq);
            }
        })
        .await?;
        Ok(last.into_iter().map(|(incarnation, seq)| Position { incarnation, seq }).collect())
    }

    /// Writes the endorsement lists of a node: all that was received of it before that time. Where that is not known any more,
    /// what it says itself of when it was written counts.
    pub(super) async fn endorse(
        &self,
        node: NodeKey,
        since: Timestamp,
        act: &Act,
    ) -> Result<Vec<Compromise>, MeshError> {
        let mut by_scope: BTreeMap<ScopeId, BTreeSet<RecordId>> = BTreeMap::new();
        let seen = self.seen_at(since).await?;
        self.each_seen(node, seen, |record, had_arrived| {
            let list = by_scope.entry(record.scope()).or_default();
            if had_arrived.unwrap_or_else(|| record.time().moment() < since) {
                list.insert(record.id());
            }
        })
        .await?;
        let (list, me) = (self.random(), self.store.meta().author());
        let mut scopes = Vec::new();
        for (scope, records) in by_scope {
            let records: Vec<RecordId> = records.into_iter().collect();
            let mut ids = Vec::new();
            // A scope of which nothing stands has one empty list, so that it is judged.
            let parts: Vec<&[RecordId]> =
                if records.is_empty() { vec![&[]] } else { records.chunks(MAX_ENDORSED).collect() };
            for (number, part) in (0_u32..).zip(parts) {
                let value = Endorsement { node, list, records: part.to_vec() }.to_bytes();
                let key = [&list.to_le_bytes()[..], &number.to_le_bytes()].concat();
                let topic =
                    Topic { scope, kind: RecordKind::ENDORSEMENT, key: RecordKey::hash(blake3::hash(&key).as_bytes()) };
                ids.push(self.store.meta().testify(topic, Some(value), self.store.due(), act.clone(), None).await?);
            }
            let count = u32::try_from(ids.len()).unwrap_or(u32::MAX);
            scopes.push((scope, EndorsementLists { by: me, list, count, digest: list_digest(&ids) }));
        }
        let verdict = |scopes: &[(ScopeId, EndorsementLists)]| Compromise {
            since,
            scopes: scopes.iter().cloned().collect(),
            endorsers: Vec::new(),
        };
        // There is one also on who wrote nothing.
        let first = scopes.split_at(scopes.len().min(JUDGED));
        Ok(std::iter::once(first.0).chain(first.1.chunks(JUDGED)).map(verdict).collect())
    }

    /// Suspends another authority until the root lifts the suspension: its new membership decisions are ignored.
    ///
    /// # Errors
    /// [`MeshError`].
    pub async fn suspend(&self, site: &str, act: Act) -> Result<(), MeshError> {
        let own = self.is_authority()?;
        let _turn = self.turn.lock().await;
        let trust = self.records.trust();
        let node = self.node_of(&trust, site)?;
        let everywhere = ScopeId::trust(trust.mesh());
        let issues =
            trust.lasting(&node).is_some_and(|grant| trust.allows(&grant, GrantAction::Issue, &everywhere, None));
        if !issues || node == self.store.meta().author() || !trust.is_beside(&own, &node) {
            return Err(MeshError::NotSuspended(site.into()));
        }
        let suspension = Suspension { node, lifted: false, last: self.places_of(node).await? };
        let told = told(Operation::Update, site, Some(json!({ "suspended": true })));
        let (topic, value) = (self.topic(RecordKind::SUSPENSION, &node), suspension.to_bytes());
        self.store.meta().testify(topic, Some(value), self.store.due(), act, Some(told)).await?;
        let is_suspended = self.records.trust().is_suspended(&node);
        if is_suspended { Ok(()) } else { Err(MeshError::NotSuspended(site.into())) }
    }
}

/// Sites that are in by a grant this node gave, or one under it.
fn under(trust: &MeshTrust, node: &NodeKey) -> Vec<(NodeKey, String)> {
    let is_under = |(other, _): &(NodeKey, String)| {
        let above = trust.lasting(other).map(|grant| trust.path(&grant)).unwrap_or_default();
        other != node && above.iter().filter_map(|id| trust.grant(id)).any(|grant| grant.node == *node)
    };
    names(trust).into_iter().filter(is_under).collect()
}
