//! Grant renewal: requesting this site's own from an authority, before or after the old one lapses, and issuing those
//! of other sites.
//!
//! A lapsed grant invalidates no record and no right, only handshakes, so a new one only has to be written and
//! presented. A grant that arrives another way (from the root, or by reconciliation after its response was lost) is
//! adopted too.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::workers::report;
use mesh::join::{Admission, MAX_ANSWER, believe};
use mesh::link::Link;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{GrantAction, Incarnation, RecordId, RecordKind, ScopeId};
use protocol::trust::Renewal;
use protocol::trust::{Grant, Handshake, LevelRefusal, MeshTrust, RENEW_DAYS};
use storage::meta::{MeshMembership, MetaError};

use super::{MeshError, Operation, Site};
use crate::rpc::{Callers, Message, PeerProtocol, Route};

/// The request is the id of the caller's grant. It verifies the chain of the reply as a newcomer does.
pub(super) const RENEW: PeerProtocol<[u8; 32], Option<Admission>> = PeerProtocol {
    head: "renew/1",
    callers: Callers::AlsoLapsed,
    request: Message::canonical(32),
    reply: Message::canonical(MAX_ANSWER),
    route: Route::Separate,
    timeout: ANSWER,
};

/// The same request, passed on by a hub for a site that may know no living authority.
pub(super) const RENEW_FOR: PeerProtocol<(NodeKey, [u8; 32]), Option<Admission>> = PeerProtocol {
    head: "renew-for/1",
    callers: Callers::Members,
    request: Message::canonical(64),
    reply: Message::canonical(MAX_ANSWER),
    route: Route::Routine,
    timeout: ANSWER,
};

/// A site's labels, by name.
pub type Labels = BTreeMap<String, String>;

/// The interval at which a site checks its own grant.
const LOOK: Duration = Duration::from_secs(60 * 60);

/// The same when it has lapsed.
const AGAIN: Duration = Duration::from_secs(60);

/// The most authorities asked in one round.
const ASKED: usize = 8;

/// The timeout for one authority.
const ANSWER: Duration = Duration::from_secs(30);

/// An authority renews a little earlier than a site asks: clocks differ.
const SLACK_DAYS: u64 = 10;

/// The state of this site's own grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnGrant {
    /// It is valid.
    Lasts,
    /// It was renewed.
    Renewed,
    /// Renewal is due, but no authority renewed it.
    Due,
    /// It has lapsed, and nobody renewed it.
    Lapsed,
    /// It was revoked, so there is nothing to renew.
    Ended,
}

impl Site {
    /// Keeps this site's grant and its level statement current, for as long as it is polled.
    pub async fn keep_grant(&self) {
        tokio::join!(self.keep_level(), self.keep_renewing());
    }

    async fn keep_renewing(&self) {
        loop {
            let (trust, grant) = (self.records.trust(), self.store.meta().membership().grant);
            let wait = match report("this site's grant can't be checked or renewed", self.see_to_grant().await) {
                Some(OwnGrant::Lapsed) => AGAIN,
                Some(OwnGrant::Lasts | OwnGrant::Renewed | OwnGrant::Due | OwnGrant::Ended) => LOOK,
                None => LOOK,
            };
            tokio::select! {
                () = self.clock.sleep(wait) => {}
                () = self.look.notified() => {}
                // The root may have issued a new grant through any site.
                () = self.rights_changed(&trust, grant) => {}
            }
        }
    }

    /// Waits until the trust state differs from `known`.
    pub(super) async fn trust_changed(&self, known: &Arc<MeshTrust>) {
        self.until(|| !Arc::ptr_eq(known, &self.records.trust())).await;
    }

    /// Waits until the trust state differs from `known`, or this site writes under another grant. It adopts a grant
    /// only after the record that issued it.
    pub(super) async fn rights_changed(&self, known: &Arc<MeshTrust>, grant: RecordId) {
        let meta = self.store.meta();
        self.until(|| !Arc::ptr_eq(known, &meta.trust()) || meta.membership().grant != grant).await;
    }

    async fn until(&self, is_so: impl Fn() -> bool) {
        let mut commits = self.store.meta().commits();
        while !is_so() {
            if commits.changed().await.is_err() {
                // The store is closed, so nothing will change.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Renews this site's own grant if it is due.
    ///
    /// # Errors
    /// [`MeshError`] if the store or the disk fails. A lack of responses is not an error.
    pub async fn see_to_grant(&self) -> Result<OwnGrant, MeshError> {
        let _renewing = self.renewing.lock().await;
        self.take_up_best()?;
        let (trust, me, now) = (self.records.trust(), self.store.meta().author(), self.clock.now());
        let own = self.store.meta().membership().grant;
        let Some(grant) = trust.grant(&own).filter(|_| trust.handshake(&me, now, false) != Handshake::Refused) else {
            return Ok(OwnGrant::Ended);
        };
        if !grant.ends_within(RENEW_DAYS, now) {
            return Ok(OwnGrant::Lasts);
        }
        if self.is_clock_confirmed().await && self.renew_by_root(&trust, &own, now).await?
            || self.renew_somewhere(&trust, &own).await
            // A hub may have renewed it meanwhile.
            || self.records.trust().grant(&own).is_some_and(|current| current.not_after > grant.not_after)
        {
            return Ok(OwnGrant::Renewed);
        }
        let days = grant.not_after.since(now).as_secs() / (24 * 60 * 60);
        if grant.ends_within(RENEW_DAYS - SLACK_DAYS, now) {
            tracing::warn!(days, "this site's grant is expiring, and no reachable authority has renewed it");
        }
        Ok(if grant.ends_within(0, now) { OwnGrant::Lapsed } else { OwnGrant::Due })
    }

    async fn renew_somewhere(&self, trust: &MeshTrust, own: &RecordId) -> bool {
        let Some(member) = self.member.get() else { return false };
        for authority in self.authorities_by_reach(trust, own).await {
            let asked = match member.link_to_renew(authority).await {
                Ok(link) => self.renew_over(&link).await,
                Err(why) => Err(MeshError::Unreached(why.to_string())),
            };
            match asked {
                Ok(()) => return true,
                Err(why) => tracing::debug!(?authority, %why, "an authority did not renew the grant of this site"),
            }
        }
        false
    }

    /// Renews the grant after a peer admitted this site for renewal only: over this link, or at another authority.
    pub(crate) async fn lapsed(&self, link: Link) -> Result<(), MeshError> {
        self.renew_over(&link).await.inspect_err(|_| self.look.notify_one())
    }

    /// Requests a grant from the peer of a link, and adopts it.
    async fn renew_over(&self, link: &Link) -> Result<(), MeshError> {
        let (meta, root) = (self.store.meta(), *self.records.trust().root());
        let before = meta.membership();
        let chain = match self.call(&RENEW, link, &before.grant.0).await {
            Ok(Some(admission)) => believe(admission, root, meta.author()).map_err(|why| why.to_string()),
            Ok(None) => Err("the other site refuses to renew this site's grant".into()),
            Err(why) => Err(why.to_string()),
        };
        meta.ingest(chain.map_err(MeshError::Unreached)?, self.store.due()).await?;
        self.take_up_best()?;
        if !Arc::ptr_eq(&before, &meta.membership()) {
            tracing::info!(authority = ?link.peer(), "the grant of this site was renewed");
            Ok(())
        } else {
            Err(MeshError::Unreached("the authority returned no newer grant".into()))
        }
    }

    /// Adopts, for writes and handshakes, this site's longest-lasting grant that allows all that the current one does.
    /// Returns whether the grant or its renewal changed.
    fn take_up_best(&self) -> Result<bool, MeshError> {
        let _adopting = self.adopting.lock();
        let (meta, trust) = (self.store.meta(), self.records.trust());
        let present = meta.membership();
        let is_new = |path: &Vec<RecordId>| present.chain.iter().map(|held| held.record.id()).ne(path.iter().copied());
        let Some(path) = best(&trust, &meta.author(), &present.grant).map(|best| trust.proof(&best)).filter(is_new)
        else {
            return Ok(false);
        };
        let chain = meta.held_records(path.clone())?;
        if chain.len() != path.len() || chain.iter().any(|held| held.value.is_none()) {
            return Err(MetaError::Damaged("a grant in this site's chain is missing".into()).into());
        }
        let Some(membership) = MeshMembership::by(*trust.root(), chain) else { return Ok(false) };
        // Write the file first, so that a node presents the same grant after a crash.
        self.identity_files.replace(&membership)?;
        meta.adopt(membership);
        Ok(true)
    }

    /// Renews a grant issued by the root locally, if the root key is on this machine.
    pub(super) async fn renew_by_root(
        &self,
        trust: &MeshTrust,
        own: &RecordId,
        now: Timestamp,
    ) -> Result<bool, MeshError> {
        let Some(grant) = trust.grant(own).filter(|_| trust.path(own).len() == 1 && !trust.is_unreadable(own)) else {
            return Ok(false);
        };
        let Some(root) = self.identity_files.root()?.filter(|root| root.key() == *trust.root()) else {
            return Ok(false);
        };
        let heads = self.heads(RecordKind::GRANT, &grant.node)?;
        // After a clock that was ahead, the new grant must outlast the old one to replace it.
        let fresh = grant.renewed(grant.ids, now);
        let fresh =
            Grant { not_before: grant.not_before.min(now), not_after: grant.not_after.max(fresh.not_after), ..fresh };
        let fresh = fresh.by_root(&root, Incarnation(self.random()), now, heads);
        let fresh = fresh.map_err(|error| MeshError::Invalid(error.to_string()))?;
        self.store.meta().ingest(vec![fresh], self.store.due()).await?;
        let renewed = self.take_up_best()?;
        if renewed {
            tracing::info!("the grant of this site was renewed by the root key, which is still on this machine");
        }
        Ok(renewed)
    }

    /// The head records of a topic about a node.
    pub(super) fn heads(&self, kind: RecordKind, node: &NodeKey) -> Result<Vec<RecordId>, MeshError> {
        let heads = self.store.meta().heads(&self.topic(kind, node))?;
        Ok(heads.iter().map(|held| held.record.id()).collect())
    }

    /// Lists the suitable authorities: the issuer of this site's current grant first, the others in any order.
    pub(super) fn authorities(
        &self,
        trust: &MeshTrust,
        own: &RecordId,
        suits: impl Fn(&NodeKey) -> bool,
    ) -> Vec<NodeKey> {
        let issuer = trust.path(own).iter().rev().nth(1).and_then(|id| Some(trust.grant(id)?.node));
        let all = trust.revokers().filter(|node| *node != self.store.meta().author());
        let (issuer, mut others): (Vec<_>, Vec<_>) = all.partition(|node| Some(*node) == issuer);
        if !others.is_empty() {
            let turn = usize::try_from(self.random() % others.len() as u64).unwrap_or(0);
            others.rotate_left(turn);
        }
        issuer.into_iter().chain(others).filter(suits).take(ASKED).collect()
    }

    /// The active authorities, with those first that are known to run.
    pub(super) async fn authorities_by_reach(&self, trust: &MeshTrust, own: &RecordId) -> Vec<NodeKey> {
        let Some(member) = self.member() else { return Vec::new() };
        let sites = member.online().await.into_iter().flat_map(|picture| picture.sites);
        let running = BTreeSet::from_iter(sites.filter(|it| it.fresh || it.link.is_some()).map(|it| it.key));
        [true, false]
            .map(|runs| {
                self.authorities(trust, own, |node| running.contains(node) == runs && !trust.is_suspended(node))
            })
            .concat()
    }

    /// Serves a site's request for its next grant, or passes it on.
    pub(super) async fn renew_peer(self: Arc<Self>, peer: NodeKey, present: [u8; 32]) -> io::Result<Option<Admission>> {
        let (renewed, trust) = (self.renew_here(peer, present).await, self.records.trust());
        if renewed.is_some() {
            return Ok(renewed);
        }
        for authority in self.authorities_by_reach(&trust, &self.store.meta().membership().grant).await {
            let may = !trust.may_admit(&peer) || trust.lasting(&authority).is_some_and(|it| trust.outranks(&it, &peer));
            if may && let Ok(renewed @ Some(_)) = self.call(&RENEW_FOR, authority, &(peer, present)).await {
                return Ok(renewed);
            }
        }
        Ok(None)
    }

    pub(super) async fn renew_here(&self, peer: NodeKey, present: [u8; 32]) -> Option<Admission> {
        self.renewed(peer, &RecordId(present)).await.unwrap_or_else(|error| {
            tracing::warn!(?peer, %error, "a site's grant could not be renewed");
            None
        })
    }

    /// Renews the grant of a site that can't ask for it, if it is due and this site may.
    pub async fn renew_unasked(&self, site: NodeKey) -> Result<(), MeshError> {
        if let Some(present) = self.records.trust().lasting(&site) {
            self.renewed(site, &present).await?;
        }
        Ok(())
    }

    async fn renewed(&self, peer: NodeKey, present: &RecordId) -> Result<Option<Admission>, MeshError> {
        let Ok(own) = self.issues() else { return Ok(None) };
        self.is_clock_confirmed().await;
        let _turn = self.turn.lock().await;
        let (trust, now) = (self.records.trust(), self.clock.now());
        let Some(last) = best(&trust, &peer, present) else { return Ok(None) };
        let Some(grant) = trust.grant(&last) else { return Ok(None) };
        // Authorities that renew each other would come ever further from the root.
        let issues = trust.allows(&last, GrantAction::Issue, &ScopeId::trust(trust.mesh()), None);
        if issues && !trust.is_above(&own, &peer) {
            return Ok(None);
        }
        // An early or repeated request gets the existing grant.
        if !grant.ends_within(RENEW_DAYS + SLACK_DAYS, now) {
            return self.admission(last).map(Some);
        }
        check_readable(&trust, &last)?;
        let fresh = self.next_grant(&trust, &own, grant, issues)?;
        let renewal =
            trust.uses_renewals(&own, &peer).then(|| Renewal { not_after: fresh.not_after, ..Renewal::default() });
        let kept = renewal.is_some().then_some(last);
        let id = self.write_grant(&fresh, renewal, Operation::Update).await?;
        tracing::info!(site = fresh.site, "a site's grant was renewed");
        self.admission(kept.unwrap_or(id)).map(Some)
    }

    /// Builds the successor of a grant. Its issuer may have had a different range of ids.
    pub(super) fn next_grant(
        &self,
        trust: &MeshTrust,
        own: &RecordId,
        grant: &Grant,
        issues: bool,
    ) -> Result<Grant, MeshError> {
        let ids = if issues && trust.ids(own).includes(grant.ids) { grant.ids } else { self.ids_for(trust, issues)? };
        Ok(grant.renewed(ids, self.clock.now()))
    }
}

/// Checks that a new grant may be made from this one: it would lack any restriction that this version can't read.
pub(super) fn check_readable(trust: &MeshTrust, grant: &RecordId) -> Result<(), MeshError> {
    if trust.is_unreadable(grant) {
        return Err(MetaError::Level(LevelRefusal::NewerValue(RecordKind::GRANT)).into());
    }
    Ok(())
}

/// Returns a node's longest-lasting grant among those that allow all that its current one does. Any authority could
/// issue it a weak grant that never expires.
fn best(trust: &MeshTrust, node: &NodeKey, present: &RecordId) -> Option<RecordId> {
    let old =
        if trust.may_admit(node) { trust.sound_grants(node).find(|id| id == present) } else { trust.current(node) };
    let old = old.and_then(|id| trust.grant(&id));
    let is_no_less = |id: &RecordId| old.is_none_or(|old| trust.grant(id).is_some_and(|grant| grant.includes(old)));
    let lasts = |id: &RecordId| trust.grant(id).map(|grant| (grant.not_after, grant.serial));
    trust.sound_grants(node).filter(is_no_less).max_by_key(|id| (lasts(id), id == present))
}
