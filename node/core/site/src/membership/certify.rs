//! CA certificates for sites' HTTPS names: requesting this site's own from an authority long before it is needed, and
//! issuing those of other sites.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::report;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{GrantAction, RecordId, ScopeId};
use protocol::record::{KindValue, RecordKind, ValueLayout};
use protocol::trust::SealedCa;
use protocol::trust::{Grant, Handshake, MeshTrust};
use rcgen::PublicKeyData as _;
use storage::meta::MetaError;

use super::Site;
use crate::ca::{Authority, Certified, names_of, new_key};
use crate::ca_escrow;
use crate::rpc::{Callers, Message, PeerProtocol, Route};

/// The request is a public key.
pub(super) const CERTIFY: PeerProtocol<Vec<u8>, Option<Certified>> = PeerProtocol {
    head: "certify/1",
    callers: Callers::Members,
    request: Message::raw(128),
    reply: Message::canonical(32 * 1024),
    route: Route::Routine,
    timeout: Duration::from_secs(30),
};

/// The interval between checks for renewal.
const LOOK: Duration = Duration::from_secs(60 * 60);

/// The wait after a request that brought no full term.
const IN_VAIN: Duration = Duration::from_secs(24 * 60 * 60);
/// The first and the longest retry interval while the site has no certificate.
const AGAIN: Backoff = Backoff::seconds(1, 300);

/// Returns the names that a site with this grant may certify; any if empty.
fn allowed(trust: &MeshTrust, grant: &RecordId, said: &Grant) -> Vec<String> {
    match trust.allows(grant, GrantAction::Issue, &ScopeId::trust(trust.mesh()), None) {
        true => Vec::new(),
        false => names_of(&said.site, &said.labels),
    }
}

/// The certificate that this site should have.
#[derive(Debug, PartialEq)]
pub(super) struct Wanted {
    names: Vec<String>,
    /// The CA in escrow.
    ca: Option<[u8; 32]>,
    /// The end of the authorities' last term. They can give more after their renewal.
    authorities_until: Option<Timestamp>,
}

impl Wanted {
    /// Orders certificates by their use: the right CA, the right names, and then the longer term.
    fn rank(&self, certificate: &Authority, now: Timestamp) -> ([bool; 3], Timestamp) {
        let (Certified { names, until, .. }, ca) = (certificate.certified(), certificate.ca_id());
        ([self.ca.is_none_or(|wanted| wanted == ca), certificate.has_begun(now), *names == self.names], *until)
    }
}

impl Site {
    /// Keeps this site's CA certificate current, for as long as it is polled.
    pub async fn keep_certified(&self) {
        let (mut patience, mut in_vain) = (AGAIN.first, None);
        loop {
            let trust = self.records.trust();
            let wait = if self.see_to_certified(&mut in_vain).await {
                patience = AGAIN.first;
                LOOK
            } else {
                let wait = patience;
                patience = AGAIN.after(patience);
                wait
            };
            // With the trust, its names may have changed.
            self.clock.within(wait, self.trust_changed(&trust)).await;
        }
    }

    /// The CA's key as it is encrypted for the root key, once the first site has handed it over.
    pub fn ca_escrow(&self) -> Result<Option<SealedCa>, MetaError> {
        let (trust, own) = (self.records.trust(), self.certificates.authority().map(|it| it.ca_id()));
        let all = self.store.meta().held_records(trust.ca_escrows().collect())?.into_iter();
        let all = all.filter_map(|held| Some((SealedCa::from_bytes(&held.value?).ok()?, held.record)));
        // Only the root moves a site to another CA.
        let last = all.max_by_key(|(escrow, record)| {
            let is_of_root = record.author() == *trust.root();
            (is_of_root, is_of_root || Some(escrow.ca) == own, record.time())
        });
        Ok(last.map(|(escrow, _)| escrow))
    }

    fn sealed_for(&self, recipient: &NodeKey) -> Result<Option<SealedCa>, MetaError> {
        let heads = self.store.meta().heads(&self.topic(RecordKind::SEALED_CA, recipient))?;
        let last = heads.into_iter().max_by_key(|held| held.record.time());
        Ok(last.and_then(|held| SealedCa::from_bytes(&held.value?).ok()))
    }

    fn wanted(&self) -> Option<Wanted> {
        let trust = self.records.trust();
        // The grant by which peers admit this site, which may not write under it yet.
        let Handshake::Full(own) = trust.handshake(&self.store.meta().author(), self.clock.now(), false) else {
            return None;
        };
        Some(Wanted {
            names: allowed(&trust, &own, trust.grant(&own)?),
            ca: self.ca_escrow().ok()?.map(|escrow| escrow.ca),
            authorities_until: trust.grants_of_authorities().filter_map(|id| Some(trust.grant(&id)?.not_after)).max(),
        })
    }

    /// Whether this site's certificate is of the wanted kind, and whether it is also not due.
    fn has_certificate(&self, wanted: &Wanted) -> (bool, bool) {
        let now = self.clock.now();
        let fitting = self.certificates.authority().filter(|it| wanted.rank(it, now).0 == [true; 3]);
        (fitting.is_some(), fitting.is_some_and(|it| it.is_current(now)))
    }

    fn keep_if_better(&self, offered: Authority, wanted: &Wanted) {
        let (_adopting, now) = (self.adopting.lock(), self.clock.now());
        if self.certificates.authority().is_none_or(|own| wanted.rank(&own, now) < wanted.rank(&offered, now)) {
            report("this site's new CA certificate can't be stored", self.certificates.keep(offered));
        }
    }

    /// Takes the certificate that the root key has sent to this authority, or issues it if that key is on this machine.
    pub(super) fn adopt_certificate(&self) -> Option<()> {
        let (wanted, meta) = (self.wanted().filter(|it| it.names.is_empty())?, self.store.meta());
        let present = self.certificates.authority().map(|it| (it.ca_id(), it.certified().until));
        let sent = self.sealed_for(&meta.author()).ok()?.filter(|it| Some((it.ca, it.until)) != present);
        if let Some(sent) = sent.and_then(|sent| ca_escrow::open(&sent, meta.secret())) {
            self.keep_if_better(sent, &wanted);
        }
        if !self.has_certificate(&wanted).1 && self.check_clock().is_ok() {
            let asked = ca_escrow::request(&self.ca_escrow().ok()??, meta.author(), self.clock.now());
            self.keep_if_better(ca_escrow::issue(&asked, &self.identity_files.root().ok()??, &*self.entropy)?, &wanted);
        }
        Some(())
    }

    /// At the first site: puts the CA's key in escrow, and gives it up once the root key has left too. Returns whether
    /// nothing is left to do.
    async fn hand_over_ca(
        &self,
        ca: &Authority,
        escrow: Option<SealedCa>,
    ) -> Result<bool, Box<dyn Error + Send + Sync>> {
        let (meta, trust, now) = (self.store.meta(), self.records.trust(), self.clock.now());
        let has_others = trust.levels(meta.author()).has_others();
        let redated = (!ca.is_current(now)).then(|| ca.redated(now, &*self.entropy)).transpose()?;
        if escrow.as_ref().map_or(has_others, |_| redated.is_some()) {
            let sealed = ca_escrow::seal(redated.as_ref().unwrap_or(ca), *trust.root(), &*self.entropy);
            let (topic, value) =
                (self.topic(RecordKind::SEALED_CA, trust.root()), sealed.ok_or("invalid root key")?.to_bytes());
            meta.write_trust_record(topic, Some(value), self.store.due(), self.own_context("ca"), None).await?;
        }
        if let Some(redated) = redated {
            tracing::warn!(
                "the mesh's CA has wrong dates, and gets new ones: give clients the output of `portolan mesh ca` again"
            );
            self.certificates.keep(redated)?;
        } else if has_others && escrow.is_some() && self.identity_files.root()?.is_none() {
            // The escrow must not be lost with this disk. A mesh that only exchanges bundles has it by the first renewal.
            let is_safe = match self.member().zip(self.neighbours(|_| true).await.first().copied()) {
                Some((member, peer)) if member.connected(peer).await.is_some() => member.has_trust_of(peer).await,
                Some(_) | None => self.sealed_for(&meta.author())?.is_some(),
            };
            if !is_safe {
                return Ok(false);
            }
            self.certificates.keep(ca.delegate(&meta.author(), now, &*self.entropy)?)?;
            tracing::info!("the key of the mesh's CA has left this machine: only the root key opens it now");
        }
        Ok(true)
    }

    /// Requests a certificate if one is due. Returns whether a quick retry is needless. `in_vain` is the last request that
    /// the authorities could not fulfil, with its time.
    pub(super) async fn see_to_certified(&self, in_vain: &mut Option<(Wanted, Timestamp)>) -> bool {
        self.adopt_certificate();
        let (Ok(escrow), trust, now) = (self.ca_escrow(), self.records.trust(), self.clock.now()) else { return false };
        let is_the_ca =
            |it: &Arc<Authority>| it.is_root() && escrow.as_ref().is_none_or(|escrow| escrow.ca == it.ca_id());
        if let Some(ca) = self.certificates.authority().filter(is_the_ca) {
            // A site that is catching up may not know the escrow yet, and the records of a revoked one are void.
            let is_ready = self.check_clock().is_ok()
                && !self.is_catching_up()
                && trust.lasting(&self.store.meta().author()).is_some();
            return is_ready
                && report("the mesh's CA can't be handed over", self.hand_over_ca(&ca, escrow).await) == Some(true);
        }
        let Some(wanted) = self.wanted() else { return false };
        let is_repeat = in_vain.as_ref().is_some_and(|(last, at)| *last == wanted && now.since(*at) < IN_VAIN);
        if is_repeat || self.has_certificate(&wanted).1 {
            return true;
        } else if self.waits_for_link().await {
            return false;
        }
        let mut is_answered = false;
        for authority in self.authorities_by_reach(&trust, &self.store.meta().membership().grant).await {
            match self.ask_to_certify(authority).await {
                Ok(offered) => {
                    is_answered = true;
                    self.keep_if_better(offered, &wanted);
                }
                Err(why) => tracing::debug!(?authority, %why, "an authority gave no right to HTTPS certificates"),
            }
            if self.has_certificate(&wanted).1 {
                return true;
            }
        }
        *in_vain = (is_answered && self.has_certificate(&wanted).0).then_some((wanted, now));
        in_vain.is_some()
    }

    async fn ask_to_certify(&self, authority: NodeKey) -> Result<Authority, Box<dyn Error + Send + Sync>> {
        let key = new_key()?;
        let certified = self.call(&CERTIFY, authority, &key.der_bytes().to_vec()).await?;
        Ok(Authority::take_up(key, certified.ok_or("the authority can't issue certificates yet")?)?)
    }

    /// Serves a site's request for a CA certificate.
    pub(super) fn certify_peer(&self, peer: NodeKey, key: &[u8]) -> Option<Certified> {
        self.adopt_certificate();
        let trust = self.records.trust();
        match trust.handshake(&peer, self.clock.now(), false) {
            Handshake::Full(grant) if self.may_issue() && self.check_clock().is_ok() => trust
                .grant(&grant)
                .and_then(|said| self.certificates.certify(key, &said.site, allowed(&trust, &grant, said))),
            Handshake::Full(_) | Handshake::RenewOnly | Handshake::Refused => None,
        }
    }
}
