//! How often addresses showed secrets that were none. Pure; owned by the site, and forgotten with the process.
//!
//! A secret is 32 random bytes, so nobody finds one by trying; who tries is kept from making this site look.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use protocol::Timestamp;

/// Wrong secrets from an address before it is not heard for a while.
const MOST: u32 = 10;

/// How long.
const SHUT: Duration = Duration::from_secs(60 * 60);

/// Most addresses remembered; the one that failed longest ago makes room.
const ADDRESSES: usize = 1024;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Tries(BTreeMap<IpAddr, (u32, Timestamp)>);

/// Who has an IPv6 address has all of its network.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 72 << 72).into(),
    }
}

impl Tries {
    /// Whether an address is not heard now.
    pub(super) fn is_shut(&self, from: Option<IpAddr>, now: Timestamp) -> bool {
        let failed = from.and_then(|from| self.0.get(&network(from)));
        failed.is_some_and(|(count, last)| *count >= MOST && now.since(*last) < SHUT)
    }

    /// An address showed a secret that is none.
    pub(super) fn failed(&mut self, from: Option<IpAddr>, now: Timestamp) {
        let Some(from) = from.map(network) else { return };
        if self.0.len() >= ADDRESSES && !self.0.contains_key(&from) {
            let oldest = self.0.iter().min_by_key(|(_, (_, last))| *last).map(|(address, _)| *address);
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
        let (count, last) = self.0.entry(from).or_insert((0, now));
        if now.since(*last) >= SHUT {
            *count = 0;
        }
        (*count, *last) = (count.saturating_add(1), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_tries_too_often_is_not_heard_for_an_hour() {
        let mut tries = Tries::default();
        let at = |text: &str| Some(text.parse().unwrap());
        let now = Timestamp(1_000_000);
        for _ in 0..MOST {
            assert!(!tries.is_shut(at("10.0.0.1"), now));
            tries.failed(at("10.0.0.1"), now);
            tries.failed(at("2001:db8:0:12ab::7"), now);
        }
        assert!(tries.is_shut(at("10.0.0.1"), now) && !tries.is_shut(at("10.0.0.2"), now));
        assert!(tries.is_shut(at("2001:db8:0:12cd::9"), now), "of the same network");
        assert!(!tries.is_shut(at("10.0.0.1"), now.plus(SHUT)));
        tries.failed(at("10.0.0.1"), now.plus(SHUT));
        assert!(!tries.is_shut(at("10.0.0.1"), now.plus(SHUT)), "it begins anew");
        for n in 0..3 * ADDRESSES as u32 {
            tries.failed(Some(IpAddr::V4(n.into())), now.plus(Duration::from_secs(u64::from(n))));
        }
        assert_eq!(tries.0.len(), ADDRESSES);
    }
}
