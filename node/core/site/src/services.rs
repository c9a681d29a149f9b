//! This node's services for peers beyond records, and its status reports. It holds no state, and queries the site.

use std::collections::BTreeMap;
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

use crate::damage;
use crate::damage::DamageChecks;
use crate::membership::{Site, certify, leaving, links, ping, positions, time};

/// The callback for this node's status, polled each second.
pub type Condition = Arc<dyn Fn() -> presence::PresenceFields + Send + Sync>;

/// The head of the exchange about the progress of replication policies.
pub const PLACEMENT_HEAD: &[u8] = b"placement/1";

/// The head of the exchange in which a site reports when the images of a project were last pulled there.
pub const PULLS_HEAD: &[u8] = b"pulls/1";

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
    /// Checks the blobs of which peers received a bad piece.
    pub damage: Arc<DamageChecks>,
}

type Handler = Box<dyn Fn(NodeKey, Exchange) -> PortFuture<'static, ()> + Send + Sync>;

/// The protocols that the services above the site offer to peers with a valid grant.
#[derive(Default)]
pub struct PeerProtocols {
    handlers: BTreeMap<&'static [u8], Handler>,
    /// The downloads that peers follow or order.
    pub downloads: Option<Arc<dyn SharedDownloads>>,
}

impl PeerProtocols {
    /// Sets the handler for the exchanges with this head.
    pub fn add(&mut self, head: &'static [u8], handler: Handler) {
        self.handlers.insert(head, handler);
    }
}

impl fmt::Debug for PeerProtocols {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.handlers.keys().map(|head| head.escape_ascii().to_string())).finish()
    }
}

impl fmt::Debug for SiteServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SiteServices").finish_non_exhaustive()
    }
}

/// Dispatches exchanges by their heads; each has its own file. A site whose grant has lapsed can only renew it.
impl Services for SiteServices {
    fn serve(&self, peer: NodeKey, terms: PeerTerms, exchange: Exchange) -> PortFuture<'_, ()> {
        let protocols = self.site.exchanges().filter(|_| terms == PeerTerms::Full);
        if let Some(handler) = protocols.as_ref().and_then(|protocols| protocols.handlers.get(&*exchange.head)) {
            return handler(peer, exchange);
        }
        Box::pin(async move {
            match (&*exchange.head, terms) {
                (mesh::renew::HEAD, _) => self.site.renew_peer(peer, exchange).await.map_err(Error::other),
                (ping::HEAD, PeerTerms::Full) => ping::answer(exchange).await.map_err(Error::other),
                (positions::HEAD, PeerTerms::Full) => self.site.report_positions(peer, exchange).await,
                (positions::WRITTEN_HEAD, PeerTerms::Full) => self.site.report_written(peer, exchange).await,
                (damage::HEAD, PeerTerms::Full) => self.damage.serve(peer, exchange).await,
                (links::HEAD, PeerTerms::Full) => self.site.report_links(exchange).await.map_err(Error::other),
                (certify::HEAD, PeerTerms::Full) => self.site.certify_peer(peer, exchange).await.map_err(Error::other),
                (time::HEAD, PeerTerms::Full) => self.site.report_time(exchange).await.map_err(Error::other),
                (leaving::HEAD, PeerTerms::Full) => self.site.take_leave(peer, exchange).await.map_err(Error::other),
                // Dropping the stream signals that the service is not offered here. A newer peer may request unknown
                // ones.
                (head, _) => {
                    tracing::debug!(?peer, head = %head.escape_ascii(), "a peer asks for a service it can't have here");
                    Ok(())
                }
            }
        })
    }

    fn welcome(&self, link: Link) -> PortFuture<'_, ()> {
        Box::pin(async move { self.site.welcome(link).await.map_err(Error::other) })
    }

    fn lapsed(&self, link: Link) -> PortFuture<'_, ()> {
        Box::pin(async move {
            self.site.lapsed(link).await;
            Ok(())
        })
    }

    fn fields(&self) -> presence::PresenceFields {
        (self.condition)()
    }

    fn has<'a>(&'a self, scope: &'a ScopeId, digests: &'a [Digest]) -> PortFuture<'a, Vec<bool>> {
        Box::pin(async move { self.site.has(scope, digests).await.map_err(Error::other) })
    }
}
