//! A DNS name and port at which a site listens.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use base::config::{Mesh, is_name};
use mesh::endpoint::PeerAddress;
use serde::{Deserialize, Serialize};

/// The most names of a site: as many as a status holds.
const MAX_NAMES: usize = protocol::presence::MAX_ADDRESSES;

/// A name with one port. As text it is `quic:NAME:PORT` for QUIC and TCP, or `tcp:NAME:PORT`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostName {
    pub(crate) host: String,
    port: u16,
    has_quic: bool,
}

impl HostName {
    /// The first few names among these words. Addresses and anything else are skipped.
    pub fn among<T: AsRef<str>>(words: impl IntoIterator<Item = T>) -> Vec<Self> {
        let parse = |word: T| {
            let (transport, at) = word.as_ref().split_once(':')?;
            let (host, port) = at.rsplit_once(':').filter(|(host, _)| is_name(host))?;
            let name = Self { host: host.into(), port: port.parse().ok()?, has_quic: transport == "quic" };
            (name.has_quic || transport == "tcp").then_some(name)
        };
        words.into_iter().filter_map(parse).take(MAX_NAMES).collect()
    }

    /// This node's names. That of the HTTPS listener is second, because a peer that needs it has no other route.
    #[must_use]
    pub fn configured(config: &Mesh) -> Vec<Self> {
        let mut words: Vec<_> = config.names().iter().map(|name| format!("quic:{name}")).collect();
        if let Some(https) = config.https_name() {
            words.insert(words.len().min(1), format!("tcp:{https}"));
        }
        Self::among(words)
    }

    /// The addresses to dial if the name resolves to `ip`.
    pub(crate) fn at(&self, ip: IpAddr) -> impl Iterator<Item = PeerAddress> + use<> {
        let at = SocketAddr::new(ip, self.port);
        self.has_quic.then_some(PeerAddress::Quic(at)).into_iter().chain([PeerAddress::Tcp(at)])
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", if self.has_quic { "quic" } else { "tcp" }, self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_with_a_transport_and_a_port_are_read() {
        let others = ["quic:10.0.0.1:7420", "quic:[::1]:7420", "udp:hub:7420", "quic:hub", "quic:a b:1", "quic:hub:x"];
        assert_eq!(HostName::among(others), []);
    }

    #[test]
    fn the_https_name_is_never_crowded_out() {
        let config = Mesh { advertise: Some("a:1,b:1,c:1,d:1".into()), https: Some("a:443".into()), ..Mesh::default() };
        let words: Vec<_> = HostName::configured(&config).iter().map(ToString::to_string).collect();
        assert_eq!(words, ["quic:a:1", "tcp:a:443", "quic:b:1", "quic:c:1"]);
    }
}
