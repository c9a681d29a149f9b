//! Revocation of retired and compromised sites, and suspension of authorities.

use std::ops::Range;

use api_types::fingerprint::Fingerprint;
use api_types::membership::{AdmittedSite, RemovedSite};
use protocol::Timestamp;
use protocol::cut::is_cut;
use protocol::identity::NodeKey;
use protocol::record::{
    GrantAction, HybridTime, RecordId, RecordKey, RecordKind, ScopeId, StoredRecord, TOLERATED_AHEAD, ValueLayout as _,
};
use protocol::trust::{
    Handshake, MeshTrust, Revocation, RevocationVerdict, Suspension, Target, VerdictDraft, VerdictOrder,
};
use protocol::view::Topic;
use serde_json::json;
use storage::meta::{AuditContext, EventDetail, Listing, Pager, RecordAt};

use super::arrivals::Seen;
use super::{MeshError, Operation, Site, names, newest, told};

/// The records read at once in the search for future-dated ones. Most scopes have none.
const AHEAD_AT_ONCE: usize = 16;

/// Times that were probably given in seconds: as milliseconds they lie before 1974, as seconds after 2000.
pub const LIKELY_SECONDS: Range<u64> = 1_000_000_000..100_000_000_000;

/// The reason that a site is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteEndReason {
    /// It is decommissioned. Its records stay valid.
    Retired,
    /// It is compromised. Only the records that this site had received before stay valid.
    Compromised {
        /// The time from which it is distrusted. `None`: as in an earlier revocation, or else now.
        since: Option<Timestamp>,
    },
}

/// The signer of a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerdictSigner {
    /// This site, as an authority.
    ThisSite,
    /// The root key, at the request of this site.
    Root,
}

impl Site {
    /// The node of a site whose rights this site may end.
    pub fn removable(&self, site: &str) -> Result<NodeKey, MeshError> {
        let (own, trust) = (self.issues()?, self.records.trust());
        let node = self.node_of(&trust, site)?;
        let may = trust.outranks(&own, &node) || self.founders_with(&node).is_some();
        if may { Ok(node) } else { Err(self.not_below(&trust, &node)) }
    }

    /// Revokes a site. `confirmed` is the fingerprint of a revocation's preview.
    pub async fn end(
        &self,
        site: &str,
        ending: SiteEndReason,
        confirmed: Option<&Fingerprint>,
        act: AuditContext,
    ) -> Result<RemovedSite, MeshError> {
        // The last contact can't be read once the site is gone.
        self.watched_states().await;
        let _turn = self.turn.lock().await;
        let node = self.removable(site)?;
        let trust = self.records.trust();
        if let SiteEndReason::Compromised { since } = ending {
            fingerprint(&trust, &node, since).check(confirmed)?;
        }
        let under = under(&trust, &node);
        let stolen_since = |trust: &MeshTrust| {
            trust.compromised_since(&node).filter(|_| ending != SiteEndReason::Retired).map(|at| at.0)
        };
        let earlier_since = stolen_since(&trust);
        match (ending, self.founders_with(&node)) {
            (SiteEndReason::Retired, Some(founders)) => self.remove_founder(founders, node, act).await?,
            (SiteEndReason::Retired, None) => {
                let retired = Revocation::new(Target::Node(node), RevocationVerdict::Retired { farewell: None });
                let told = told(Operation::Delete, site, Some(json!({ "ended": "retired" })));
                self.write_revocations(node, vec![retired], &act, Some(told)).await?;
            }
            (SiteEndReason::Compromised { since }, _) => {
                self.declare_compromised(site, self.order(&trust, site, since, VerdictSigner::ThisSite)?, &act).await?;
            }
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
            since: stolen_since(&trust),
            earlier_since,
            ..RemovedSite::default()
        })
    }

    async fn declare_compromised(&self, site: &str, order: VerdictOrder, act: &AuditContext) -> Result<(), MeshError> {
        let trust = self.records.trust();
        let draft = self.draft(&trust, order).await?;
        let how = json!({ "ended": "compromised", "since": draft.since().0 });
        let revocations = self.write_lists(&draft, act).await?;
        self.write_revocations(order.node, revocations, act, Some(told(Operation::Delete, site, Some(how)))).await
    }

    pub(super) async fn write_revocations(
        &self,
        node: NodeKey,
        revocations: Vec<Revocation>,
        act: &AuditContext,
        mut told: Option<EventDetail>,
    ) -> Result<(), MeshError> {
        let any_rank = self.records.trust().acts_at_any_rank(&self.store.meta().membership().grant);
        for revocation in revocations {
            let revocation = Revocation { any_rank, ..revocation };
            let (topic, value) = (self.topic(RecordKind::REVOCATION, &node), revocation.to_bytes());
            self.store
                .meta()
                .write_trust_record(topic, Some(value), self.store.due(), act.clone(), told.take())
                .await?;
        }
        Ok(())
    }

    /// Checks an operator's request for a revocation: this site's right, the time, and that the name is unambiguous.
    pub(super) fn order(
        &self,
        trust: &MeshTrust,
        site: &str,
        since: Option<Timestamp>,
        signer: VerdictSigner,
    ) -> Result<VerdictOrder, MeshError> {
        let grant = match signer {
            VerdictSigner::ThisSite => Some(self.issues()?),
            VerdictSigner::Root => self.is_authority().map(|_| None)?,
        };
        let (node, now) = (self.node_of(trust, site)?, self.clock.now());
        if grant.is_some_and(|own| !trust.outranks(&own, &node)) {
            return Err(self.not_below(trust, &node));
        }
        if let Some(Timestamp(seconds)) = since.filter(|since| LIKELY_SECONDS.contains(&since.0)) {
            return Err(MeshError::Invalid(format!(
                "since is in milliseconds, and {seconds} looks like seconds: use {seconds}000"
            )));
        }
        if since.is_some_and(|since| since > now.plus(TOLERATED_AHEAD)) {
            return Err(MeshError::Invalid(
                "the time of the theft is in the future: check its time zone and unit".into(),
            ));
        }
        // A late correction must not hit the machine that replaced the stolen one.
        let others = same_name(trust, &node, site);
        if !others.is_empty()
            && (trust.lasting(&node).is_none() || since.is_some_and(|since| since < joined(trust, &node)))
        {
            let mut all = [others, vec![node]].concat();
            all.sort_by_key(|node| joined(trust, node));
            let keys = all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            return Err(MeshError::Invalid(format!(
                "several sites were called {site:?}: give a key instead of the name. Oldest first: {keys}"
            )));
        }
        Ok(VerdictOrder { node, by: self.store.meta().author(), grant, since, now })
    }

    /// Returns the error for a node that this site may not revoke, which says who may.
    pub(super) fn not_below(&self, trust: &MeshTrust, node: &NodeKey) -> MeshError {
        if *node == self.store.meta().author() {
            return MeshError::NotBelow("a site can't do this to itself; to leave, run `portolan mesh leave`".into());
        }
        let (now, scope) = (self.clock.now(), ScopeId::trust(trust.mesh()));
        let may = |evaluate: &NodeKey| match trust.handshake(evaluate, now, false) {
            Handshake::Full(grant) => {
                trust.outranks(&grant, node)
                    && trust.allows(&grant, GrantAction::Issue, &scope, None)
                    && !trust.is_suspended(evaluate)
            }
            Handshake::RenewOnly | Handshake::Refused => false,
        };
        let evaluate = trust.revokers().filter(may).find_map(|evaluate| Some(newest(trust, &evaluate)?.site.clone()));
        let advice = match evaluate {
            Some(site) => format!("use {site} (`portolan --site {site} mesh …`) or the root key"),
            None => "use the root key (`portolan mesh root request remove|revoke SITE --root-key FILE`)".into(),
        };
        MeshError::NotBelow(format!("this site has no authority over that site: {advice}"))
    }

    /// Visits each local record, with whether it had arrived by the moment of `seen`; `None` if unknown.
    pub(super) async fn each_seen(
        &self,
        seen: Seen,
        mut look: impl FnMut(&StoredRecord, Option<bool>) + Send,
    ) -> Result<(), MeshError> {
        self.store.meta().feed(0).drain(&mut |cursor, held| look(held, seen.had_arrived(cursor))).await?;
        Ok(())
    }

    /// Drafts a revocation from all local records, also those that are set aside.
    pub(super) async fn draft<'a>(
        &self,
        trust: &'a MeshTrust,
        order: VerdictOrder,
    ) -> Result<VerdictDraft<'a>, MeshError> {
        // Without a time, the theft counts from after all that is here, whatever its dates.
        let is_from_now = order.since.is_none() && trust.compromised_since(&order.node).is_none();
        let now = if is_from_now { self.after_all_records(trust, order.now)? } else { order.now };
        let mut draft = VerdictDraft::new(trust, VerdictOrder { now, ..order });
        let seen = self.seen_at(draft.since())?;
        let in_time = |had_arrived: Option<bool>| if is_from_now { Some(true) } else { had_arrived };
        let (_still, meta, mut cuts) = (self.pause_history().await, self.store.meta(), Vec::new());
        self.each_seen(seen, |held, had_arrived| {
            if is_cut(&held.record) && held.record.author() == order.node {
                cuts.push((held.clone(), had_arrived));
            } else {
                draft.see(held, in_time(had_arrived));
            }
        })
        .await?;
        for (cut, had_arrived) in cuts {
            if meta.is_final_cut(cut.record.scope(), cut.record.id())? {
                draft.see_final(&cut.record);
            } else {
                draft.see(&cut, in_time(had_arrived));
            }
        }
        let mut stamp = 0;
        let mut aside = Pager::new(move |_, limit| {
            let page;
            (page, stamp) = meta.set_aside(stamp, limit)?;
            Ok(Listing::up_to(limit, page))
        });
        while let Some((stored, cursor)) = aside.next().await? {
            draft.see(&stored, in_time(seen.had_arrived(cursor)));
        }
        Ok(draft)
    }

    /// The first moment from `now` on that follows all local records. Records from a fast clock are accepted early, and
    /// this site dates its own after them.
    fn after_all_records(&self, trust: &MeshTrust, now: Timestamp) -> Result<Timestamp, MeshError> {
        let (meta, latest, mut moment) = (self.store.meta(), now.plus(TOLERATED_AHEAD), now);
        let projects = meta.scopes()?.into_iter().map(|(_, scope)| scope);
        for scope in projects.chain([ScopeId::trust(trust.mesh())]) {
            loop {
                let from = RecordAt { scope, time: HybridTime::at(moment), id: RecordId([0; 32]) };
                let page = meta.records(Some(from), AHEAD_AT_ONCE)?;
                let of_scope = page.items.iter().filter(|held| held.record.scope() == scope);
                let dates = of_scope.map(|held| held.record.time().moment());
                let Some(last) = dates.filter(|date| (moment..latest).contains(date)).max() else { break };
                moment = Timestamp(last.0 + 1);
            }
        }
        Ok(moment)
    }

    /// Writes the endorsement lists for a site's removal, and returns the revocations that name them.
    pub(super) async fn write_lists(
        &self,
        draft: &VerdictDraft<'_>,
        act: &AuditContext,
    ) -> Result<Vec<Revocation>, MeshError> {
        let Some(mut plan) = draft.plan(self.random()) else { return Ok(Vec::new()) };
        while let Some((scope, list)) = plan.next_list() {
            let value = list.to_bytes();
            let topic =
                Topic { scope, kind: RecordKind::ENDORSEMENT, key: RecordKey::hash(blake3::hash(&value).as_bytes()) };
            let id =
                self.store.meta().write_trust_record(topic, Some(value), self.store.due(), act.clone(), None).await?;
            plan.wrote_list(scope, id);
        }
        Ok(plan.revocations())
    }

    /// Suspends another authority until the root lifts the suspension: its new membership decisions are ignored.
    pub async fn suspend(&self, site: &str, act: AuditContext) -> Result<(), MeshError> {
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
        let suspension = Suspension { node, lifted: false, last: self.places_of(node)? };
        let told = told(Operation::Update, site, Some(json!({ "suspended": true })));
        let (topic, value) = (self.topic(RecordKind::SUSPENSION, &node), suspension.to_bytes());
        self.store.meta().write_trust_record(topic, Some(value), self.store.due(), act, Some(told)).await?;
        let is_suspended = self.records.trust().is_suspended(&node);
        if is_suspended { Ok(()) } else { Err(MeshError::NotSuspended(site.into())) }
    }
}

/// The fingerprint of a revocation. It has nothing that the thief can change, who could otherwise delay it for ever.
pub(super) fn fingerprint(trust: &MeshTrust, node: &NodeKey, since: Option<Timestamp>) -> Fingerprint {
    Fingerprint::of(&("revocation", node.to_string(), since, trust.compromised_since(node)))
}

/// The time at which a node was first admitted.
pub(super) fn joined(trust: &MeshTrust, node: &NodeKey) -> Timestamp {
    trust.grants_of(node).filter_map(|id| Some(trust.grant(&id)?.not_before)).min().unwrap_or(Timestamp(0))
}

/// The other nodes that had this site name.
pub(super) fn same_name(trust: &MeshTrust, node: &NodeKey, site: &str) -> Vec<NodeKey> {
    names(trust).into_iter().filter(|(other, name)| other != node && name == site).map(|(other, _)| other).collect()
}

/// The member sites whose grants this node issued, directly or indirectly.
pub(super) fn under(trust: &MeshTrust, node: &NodeKey) -> Vec<(NodeKey, String)> {
    if !trust.may_admit(node) {
        return Vec::new();
    }
    let is_under = |(other, _): &(NodeKey, String)| {
        let above = trust.lasting(other).map(|grant| trust.path(&grant)).unwrap_or_default();
        other != node && above.iter().filter_map(|id| trust.grant(id)).any(|grant| grant.node == *node)
    };
    names(trust).into_iter().filter(is_under).collect()
}
