//! The dial-back of a reachability test: a TLS handshake from a new port, for which no NAT holds a mapping.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use protocol::identity::NodeKey;
use quinn::TokioRuntime;
use quinn::crypto::rustls::QuicClientConfig;
use rustls_pki_types::ServerName;
use tokio_rustls::TlsConnector;

use super::dial::NAME;
use super::{Endpoint, PeerAddress, socket};
use crate::certificate::ExpectedPeer;
use crate::link::Lane;

impl Endpoint {
    /// Succeeds if the peer proves its key at the address. Creates no link. The caller sets the timeout.
    pub(crate) async fn dial_back(&self, peer: NodeKey, address: PeerAddress) -> Option<()> {
        let tls = self.inner.tls.client(ExpectedPeer::Node(peer), Lane::Control.alpn()).ok()?;
        match address {
            PeerAddress::Quic(address) => {
                let any: IpAddr =
                    if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
                let socket = UdpSocket::bind(SocketAddr::new(any, 0)).and_then(socket::counted).ok()?;
                let endpoint = quinn::Endpoint::new_with_abstract_socket(
                    quinn::EndpointConfig::default(),
                    None,
                    socket,
                    Arc::new(TokioRuntime),
                )
                .ok()?;
                let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).ok()?));
                endpoint.connect_with(config, address, NAME).ok()?.await.ok().map(drop)
            }
            PeerAddress::Tcp(address) => {
                let (tls, name) = (TlsConnector::from(Arc::new(tls)), ServerName::try_from(NAME).ok()?);
                let mut tries = Vec::new();
                for way in self.inner.tcp_ways(address) {
                    let (tls, name) = (tls.clone(), name.clone());
                    tries.push(Box::pin(async move { tls.connect(name, way.connect().await?).await.map(drop) }));
                }
                futures::future::select_ok(tries).await.ok().map(drop)
            }
        }
    }
}
