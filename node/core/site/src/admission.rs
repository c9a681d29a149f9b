//! Admission of peers, based on the grants that they present and the local trust state.

use std::sync::Arc;

use mesh::hello::{Admission, HandshakeResult};
use mesh::ports::{PortFuture, RecordStore as _};
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::record::{MeshId, StoredRecord};
use protocol::record_rate::RecordAllowance;
use protocol::trust::Handshake;
use storage::Store;

use crate::records::SiteRecords;

/// The admission check for connecting peers.
#[derive(Debug)]
pub struct SiteAdmission {
    /// The store.
    pub store: Arc<Store>,
    /// The records, and the roster built from them.
    pub records: Arc<SiteRecords>,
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

    fn evaluate(&self, peer: NodeKey, chain: Vec<StoredRecord>) -> PortFuture<'_, HandshakeResult> {
        Box::pin(async move {
            let meta = self.store.meta();
            // A self-consistent chain may be new here: another authority may have admitted the site a moment ago.
            for held in chain {
                let (trust, id, author) = (meta.trust(), held.record.id(), held.record.author());
                if trust.grant(&id).is_some() {
                    continue;
                }
                // Any site can sign a grant. Storing those would let it pass its limit with every hello.
                if RecordAllowance::of(&trust, &author).is_some()
                    && !trust.is_endorsed(&author, &held.record.scope(), &id)
                {
                    break;
                }
                // On a full disk the stored state decides: the peer's earlier grant may still be valid.
                if let Err(error) = self.records.ingest(vec![held]).await {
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
