//! Who may come in: what the grants that are shown, and all that is known of trust here, say of a peer. Owns no state.

use std::sync::Arc;

use mesh::hello::{Door, HelloVerdict};
use mesh::ports::{PortFuture, RecordStore as _};
use protocol::allowance::RecordAllowance;
use protocol::identity::NodeKey;
use protocol::record::{MeshId, StoredRecord};
use protocol::seam::Clock;
use protocol::trust::Handshake;

use super::records::SiteRecords;
use storage::Store;

/// See the module.
#[derive(Debug)]
pub struct SiteDoor {
    /// What is known.
    pub store: Arc<Store>,
    /// The same, and the roster made of it.
    pub records: Arc<SiteRecords>,
    /// Time.
    pub clock: Arc<dyn Clock>,
}

impl Door for SiteDoor {
    fn mesh(&self) -> MeshId {
        MeshId::of(&self.store.meta().membership().root)
    }

    fn chain(&self) -> Vec<StoredRecord> {
        self.store.meta().membership().chain.clone()
    }

    fn judge(&self, peer: NodeKey, chain: Vec<StoredRecord>) -> PortFuture<'_, HelloVerdict> {
        Box::pin(async move {
            let meta = self.store.meta();
            // A chain that holds in itself may be news here: a site taken in by another authority a moment ago.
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
                // On a full disk it is judged by what is known: its earlier grant may be good still.
                if let Err(error) = self.records.take_in(vec![held]).await {
                    tracing::warn!(?peer, %error, "a peer's new grants can't be stored");
                    break;
                }
            }
            Ok(match meta.trust().handshake(&peer, self.clock.now(), false) {
                Handshake::Full(grant) => HelloVerdict::Full(grant),
                Handshake::RenewOnly => HelloVerdict::RenewOnly,
                Handshake::Refused => HelloVerdict::Refused("the peer has no valid grant"),
            })
        })
    }
}
