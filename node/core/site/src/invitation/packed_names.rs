//! DNS names in the address list of a token.
//!
//! Releases up to 0.4.0 refuse a token with any further field, and spare boxes keep their release for long. So names
//! travel as TCP addresses in IPv6's multicast range, which those releases fail to dial without sending a packet.

use std::net::SocketAddr;

use mesh::endpoint::PeerAddress;
use protocol::canonical;

use crate::HostName;

const MULTICAST: u8 = 0xff;

/// The bytes that an address holds: 15, and its port.
const CHUNK: usize = 17;

/// Packs as many of the first names as fit into `room` addresses. A host that repeats the one before is left out.
pub(super) fn pack(names: &[HostName], room: usize) -> Vec<PeerAddress> {
    let mut short = names.to_vec();
    short
        .iter_mut()
        .skip(1)
        .zip(names)
        .filter(|(name, last)| name.host == last.host)
        .for_each(|(it, _)| it.host.clear());
    let mut encodings = (1..=short.len()).rev().map(|count| canonical::encode(&&short[..count]));
    let bytes = encodings.find(|bytes| bytes.len() <= room * CHUNK).unwrap_or_default();
    let address = |chunk: &[u8]| {
        let mut all = [MULTICAST; CHUNK + 1];
        all[1..=chunk.len()].copy_from_slice(chunk);
        let [ip @ .., high, low] = all;
        PeerAddress::Tcp((ip, u16::from_be_bytes([high, low])).into())
    };
    bytes.chunks(CHUNK).map(address).collect()
}

/// Takes the packed names out of a list of addresses.
pub(super) fn unpack(addresses: &mut Vec<PeerAddress>) -> Vec<HostName> {
    let mut bytes = Vec::new();
    addresses.retain(|address| match address {
        PeerAddress::Tcp(SocketAddr::V6(at)) if at.ip().is_multicast() => {
            bytes.extend(at.ip().octets().into_iter().skip(1).chain(at.port().to_be_bytes()));
            false
        }
        PeerAddress::Tcp(_) | PeerAddress::Quic(_) => true,
    });
    let mut names: Vec<HostName> = canonical::take(&bytes).map(|(names, _)| names).unwrap_or_default();
    let mut last = String::new();
    for name in &mut names {
        if name.host.is_empty() {
            name.host = last;
        }
        last = name.host.clone();
    }
    HostName::among(names.iter().map(ToString::to_string))
}
