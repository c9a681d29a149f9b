//! The addresses on this side of the uplink. A private address alone does not tell: a VPN or a carrier may lie between.

#![expect(clippy::disallowed_types, reason = "this crate is below the counted locks of `base`")]

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{PoisonError, RwLock};

use process_local::ProcessLocal;

static SITES: ProcessLocal<RwLock<BTreeSet<IpAddr>>> = ProcessLocal::new(RwLock::default);

/// Replaces the addresses of the sites that share this one's uplink.
pub fn set_lan_sites(addresses: impl IntoIterator<Item = IpAddr>) {
    let addresses = addresses.into_iter().map(|address| address.to_canonical()).collect();
    *SITES.write().unwrap_or_else(PoisonError::into_inner) = addresses;
}

pub(crate) fn is_lan_site(address: IpAddr) -> bool {
    address.is_loopback() || SITES.read().unwrap_or_else(PoisonError::into_inner).contains(&address)
}

/// Whether a machine that has been contacted is reached without a router.
pub(crate) fn is_on_link(address: IpAddr) -> bool {
    match address {
        _ if address.is_loopback() => true,
        IpAddr::V4(_) => std::fs::read_to_string("/proc/net/arp").is_ok_and(|table| lists(&table, address)),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

fn lists(table: &str, address: IpAddr) -> bool {
    table.lines().any(|row| row.split(' ').next().is_some_and(|first| first.parse() == Ok(address)))
}

/// Clients are mostly the site's own machines and pods, often behind a router. So here a private address is enough.
pub(crate) fn is_local_client(remote: IpAddr, local: IpAddr) -> bool {
    match remote {
        IpAddr::V4(at) => at.is_loopback() || at.is_private() || at.is_link_local() || remote == local.to_canonical(),
        IpAddr::V6(at) => {
            let shares_prefix = matches!(local, IpAddr::V6(own) if own.segments()[..4] == at.segments()[..4]);
            at.is_unique_local() || at.is_unicast_link_local() || shares_prefix
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_found_by_their_whole_address() {
        let table = "IP address       HW type     Flags\n10.0.0.12        0x1         0x2\n";
        assert!(lists(table, [10, 0, 0, 12].into()) && !lists(table, [10, 0, 0, 1].into()));
    }

    #[test]
    fn clients_are_local_by_a_private_address_or_the_listeners_prefix() {
        for (remote, local, is_local) in [
            ("10.42.0.7", "192.168.1.2", true),
            ("203.0.113.7", "192.168.1.2", false),
            ("203.0.113.7", "::ffff:203.0.113.7", true),
            ("::1", "::1", true),
            ("2001:db8:0:1::7", "2001:db8:0:1::2", true),
            ("2001:db8:0:2::7", "2001:db8:0:1::2", false),
        ] {
            assert_eq!(is_local_client(remote.parse().unwrap(), local.parse().unwrap()), is_local, "{remote}");
        }
    }
}
