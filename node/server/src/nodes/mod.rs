//! The requests of a site with several nodes: which node answers them, and how they get there.
//!
//! - `routing` decides between this node and the leader.
//! - `leader` keeps a follower's link to the leader, and holds requests during an election.
//! - `link` sends requests to the leader, and `inbound` receives them there.
//!
//! The link is HTTP/1.1 in TLS 1.3, and both ends prove that they have the site's key.

pub(crate) mod inbound;
mod leader;
pub(crate) mod link;
pub(crate) mod routing;

use std::net::SocketAddr;
use std::sync::Arc;

use http::HeaderName;
use mesh::certificate::{Certificate, ExpectedPeer, PeerTls, node_key};
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::Entropy;
use rustls::{ClientConfig, ServerConfig, ServerConnection};
use serde::{Deserialize, Serialize};

use crate::Surface;
use crate::client::Peer;

pub use leader::LeaderClient;
pub use routing::NodeRouter;

const ALPN: &[u8] = b"portolan-cluster/1";

/// The header with a [`ClientOrigin`] as JSON. Only the listener for nodes reads it.
const ORIGIN: HeaderName = HeaderName::from_static("portolan-origin");

/// The path to which a follower posts its pulls and audit entries. The answer also shows that the leader is alive.
const REPORT: &str = "/report";

/// The path of the proxy cache's index.
const CACHE_INDEX: &str = "/cache-index";

/// The header of the answer to a report, with a [`Standing`] as JSON.
const STANDING: HeaderName = HeaderName::from_static("portolan-standing");

/// How much a node knows, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Standing {
    /// It has no database, and the log up to this position.
    Isolated(u64),
    Following,
    /// It has taken the report.
    Leading,
}

/// The connection on which a forwarded request reached the follower.
#[derive(Debug, Serialize, Deserialize)]
struct ClientOrigin {
    surface: Surface,
    tls: bool,
    local: Option<SocketAddr>,
    peer: Option<Peer>,
}

/// The TLS settings of both ends of a link between nodes.
#[derive(Clone, Debug)]
pub struct NodeTls {
    client: Arc<ClientConfig>,
    pub(crate) server: Arc<ServerConfig>,
    site: NodeKey,
}

impl NodeTls {
    /// Creates the settings for the site with this key.
    pub fn new(secret: &NodeSecret, entropy: &dyn Entropy) -> Result<Self, rustls::Error> {
        let (tls, site) = (PeerTls::new(&Certificate::new(secret, entropy))?, secret.key());
        Ok(Self {
            client: tls.client(ExpectedPeer::Node(site), ALPN)?.into(),
            server: tls.server(&[ALPN])?.into(),
            site,
        })
    }

    /// Whether the client of a finished handshake is a node of this site.
    pub(crate) fn admits(&self, connection: &ServerConnection) -> bool {
        matches!(connection.peer_certificates(), Some([one]) if node_key(one) == Ok(self.site))
    }
}

#[cfg(test)]
mod tests {
    use base::os::RealEntropy;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    #[tokio::test]
    async fn both_ends_need_the_key_of_the_site() {
        let key = |seed| NodeSecret::from_seed([seed; 32]);
        let tls = |seed| NodeTls::new(&key(seed), &RealEntropy).unwrap();
        let stranger = PeerTls::new(&Certificate::new(&key(2), &RealEntropy)).unwrap();
        let stranger = Arc::new(stranger.client(ExpectedPeer::Anyone, ALPN).unwrap());
        for (client, server, wanted) in [
            (tls(1).client, tls(1), (true, true)),
            (tls(1).client, tls(2), (false, false)),
            (stranger, tls(1), (true, false)),
        ] {
            let (near, far) = tokio::io::duplex(1 << 16);
            let (connected, accepted) = tokio::join!(
                TlsConnector::from(client).connect("node".try_into().unwrap(), near),
                TlsAcceptor::from(Arc::clone(&server.server)).accept(far)
            );
            assert_eq!((connected.is_ok(), accepted.is_ok_and(|stream| server.admits(stream.get_ref().1))), wanted);
        }
    }
}
