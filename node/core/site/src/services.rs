//! This node's services for peers beyond records, and its status reports. It holds no state, and queries the site.

use std::fmt;
use std::io::Error;
use std::sync::Arc;

use mesh::exchange::PeerBlobRequest;
use mesh::link::{Exchange, Link};
use mesh::ports::{BlobArrival, PeerTerms, PortFuture, Services};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::transfer::TransferClass;
use protocol::{Digest, presence};

use crate::membership::Site;

/// The callback for this node's status, polled each second.
pub type Condition = Arc<dyn Fn() -> presence::PresenceFields + Send + Sync>;

/// This site's downloads, as a source for other sites.
pub trait SharedDownloads: fmt::Debug + Send + Sync + 'static {
    /// See [`mesh::ports::BlobSource::arriving`].
    fn arriving<'a>(&'a self, peer: NodeKey, request: &'a PeerBlobRequest) -> PortFuture<'a, BlobArrival>;

    /// See [`mesh::ports::BlobSource::sent`].
    fn sent(&self, link: &Link, class: TransferClass, bytes: u64);
}

/// The dispatcher of peers' exchanges.
pub struct SiteServices {
    /// The site.
    pub site: Arc<Site>,
    /// The callback for its status.
    pub condition: Condition,
}

impl fmt::Debug for SiteServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SiteServices").finish_non_exhaustive()
    }
}

impl Services for SiteServices {
    fn serve(&self, peer: NodeKey, terms: PeerTerms, exchange: Exchange) -> PortFuture<'_, ()> {
        let protocols = self.site.exchanges().unwrap_or_default();
        Box::pin(async move { protocols.serve(&self.site, peer, terms, exchange).await })
    }

    fn welcome(&self, link: Link) -> PortFuture<'_, ()> {
        Box::pin(async move { self.site.welcome(link).await.map_err(Error::other) })
    }

    fn lapsed(&self, link: Link) -> PortFuture<'_, ()> {
        Box::pin(async move { self.site.lapsed(link).await.map_err(Error::other) })
    }

    fn fields(&self) -> presence::PresenceFields {
        (self.condition)()
    }

    fn has<'a>(&'a self, scope: &'a ScopeId, digests: &'a [Digest]) -> PortFuture<'a, Vec<bool>> {
        Box::pin(async move { self.site.has(scope, digests).await.map_err(Error::other) })
    }
}
