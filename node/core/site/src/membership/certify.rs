//! CA certificates for sites' HTTPS names: requesting this site's own from an authority long before it is needed, and
//! issuing those of other sites.

use std::time::Duration;

use base::backoff::Backoff;
use protocol::identity::NodeKey;
use protocol::record::{GrantAction, RecordId, ScopeId};
use protocol::trust::{Grant, Handshake, MeshTrust};
use rcgen::PublicKeyData as _;

use super::Site;
use crate::ca::{Authority, Certified, names_of, new_key};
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

/// The first and the longest retry interval while the site has no certificate.
const AGAIN: Backoff = Backoff::seconds(1, 300);

/// Returns the names that a site with this grant may certify; any if empty.
fn allowed(trust: &MeshTrust, grant: &RecordId, said: &Grant) -> Vec<String> {
    match trust.allows(grant, GrantAction::Issue, &ScopeId::trust(trust.mesh()), None) {
        true => Vec::new(),
        false => names_of(&said.site, &said.labels),
    }
}

impl Site {
    /// Keeps this site's CA certificate current, for as long as it is polled.
    pub async fn keep_certified(&self) {
        let mut patience = AGAIN.first;
        loop {
            let trust = self.records.trust();
            let wait = if self.see_to_certified().await {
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

    /// Requests a certificate from an authority if one is due. Returns whether the certificate is in order.
    pub(super) async fn see_to_certified(&self) -> bool {
        let (present, now) = (self.certificates.authority(), self.clock.now());
        // The mesh's root CA has no issuer.
        if let Some(root) = present.as_ref().filter(|it| it.certified().chain.len() == 1) {
            if root.is_current(now) || self.check_clock().is_err() {
                return true;
            }
            tracing::warn!(
                "the mesh's CA has wrong dates, and gets new ones: give clients the output of `portolan mesh ca` again"
            );
            return root.redated(now, &*self.entropy).and_then(|root| self.certificates.keep(root)).is_ok();
        }
        let (trust, me) = (self.records.trust(), self.store.meta().author());
        // The grant by which peers admit this site, which may not write under it yet.
        let Handshake::Full(own) = trust.handshake(&me, self.clock.now(), false) else { return false };
        let Some(grant) = trust.grant(&own) else { return false };
        let names = allowed(&trust, &own, grant);
        if present.is_some_and(|it| it.certified().names == names && it.is_current(now)) {
            return true;
        } else if self.waits_for_link().await {
            return false;
        }
        for authority in self.authorities(&trust, &own, |_| true) {
            match self.ask_to_certify(authority).await {
                Ok(()) => return true,
                Err(why) => tracing::debug!(?authority, %why, "an authority gave no right to HTTPS certificates"),
            }
        }
        false
    }

    async fn ask_to_certify(&self, authority: NodeKey) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let key = new_key()?;
        let certified = self.call(&CERTIFY, authority, &key.der_bytes().to_vec()).await?;
        self.certificates
            .keep(Authority::take_up(key, certified.ok_or("the authority can't issue certificates yet")?)?)?;
        Ok(())
    }

    /// Serves a site's request for a CA certificate.
    pub(super) fn certify_peer(&self, peer: NodeKey, key: &[u8]) -> Option<Certified> {
        let trust = self.records.trust();
        match trust.handshake(&peer, self.clock.now(), false) {
            Handshake::Full(grant) if self.may_issue() && self.check_clock().is_ok() => trust
                .grant(&grant)
                .and_then(|said| self.certificates.certify(key, &said.site, allowed(&trust, &grant, said))),
            Handshake::Full(_) | Handshake::RenewOnly | Handshake::Refused => None,
        }
    }
}
