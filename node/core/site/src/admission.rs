//! Admission of peers, based on the grants that they present and the local trust state.

use std::sync::{Arc, Weak};

use mesh::hello::{Admission, HandshakeResult, SiteNames};
use mesh::link::Link;
use mesh::ports::{PortFuture, RecordStore as _};
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::record::{MeshId, StoredRecord};
use protocol::record_rate::RecordAllowance;
use protocol::trust::Handshake;
use storage::Store;

use crate::Site;

/// The admission check for connecting peers.
#[derive(Debug)]
pub struct SiteAdmission {
    /// The store.
    pub store: Arc<Store>,
    /// The site. The reference is weak because the site holds the endpoint.
    pub site: Weak<Site>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
}

impl Admission for SiteAdmission {
    fn mesh(&self) -> MeshId {
        MeshId::of(&self.store.meta().membership().root)
    }

    fn chain(&self) -> Vec<StoredRecord> {
        self.store.meta().membership().chain.clone()
    }

    fn names(&self) -> SiteNames {
        self.site.upgrade().map(|site| site.names_for_hello()).unwrap_or_default()
    }

    fn linked(&self, link: &Link, names: SiteNames) {
        if let Some(site) = self.site.upgrade() {
            site.note_peer_address(link);
            site.learn_names(link.peer(), &names);
        }
    }

    fn evaluate(&self, peer: NodeKey, chain: Vec<StoredRecord>) -> PortFuture<'_, HandshakeResult> {
        Box::pin(async move {
            let (meta, site) = (self.store.meta(), self.site.upgrade().ok_or(std::io::ErrorKind::NotConnected)?);
            // A self-consistent chain may be new here: another authority may have admitted the site a moment ago.
            for held in chain {
                let (trust, id, author) = (meta.trust(), held.record.id(), held.record.author());
                if trust.includes(&held) {
                    continue;
                }
                // Any site can sign a grant. Storing those would let it pass its limit with every hello.
                if RecordAllowance::of(&trust, &author).is_some()
                    && !trust.is_endorsed(&author, &held.record.scope(), &id)
                {
                    continue;
                }
                // On a full disk the stored state decides: the peer's earlier grant may still be valid.
                if let Err(error) = site.records().ingest(vec![held]).await {
                    tracing::warn!(?peer, %error, "a peer's new grants can't be stored");
                    break;
                }
            }
            Ok(match meta.trust().handshake(&peer, self.clock.now(), false) {
                Handshake::Full(grant) => HandshakeResult::Full(grant),
                Handshake::RenewOnly => HandshakeResult::RenewOnly,
                Handshake::Refused => HandshakeResult::Refused("the peer has no valid grant"),
            })
        })
    }
}
