//! Counts of invalid invitation secrets for each address. Pure; owned by the site, in memory only.
//!
//! A secret is 32 random bytes, so it can't be guessed; the limit only saves work. An address is throttled, not
//! blocked, because a machine with an expired invitation may share it with machines that have valid ones.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use protocol::Timestamp;

/// The invalid secrets from an address before it is throttled.
const MOST: u32 = 10;

/// The duration of the throttling.
const SLOWED: Duration = Duration::from_secs(60 * 60);

/// The time between two attempts of a throttled address, and the longest wait of one.
const APART: Duration = Duration::from_millis(250);
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// The most addresses tracked. The one whose last failure is oldest is evicted.
const ADDRESSES: usize = 1024;

/// By address: its wrong secrets, the time of the last, and the monotonic time of its next turn.
#[derive(Debug, Default)]
pub(super) struct Tries(BTreeMap<IpAddr, (u32, Timestamp, Duration)>);

/// The holder of an IPv6 address controls its whole network.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 72 << 72).into(),
    }
}

impl Tries {
    /// Returns the delay for an attempt from this address; `None` if too many wait already.
    pub(super) fn turn(&mut self, from: Option<IpAddr>, now: Timestamp, monotonic: Duration) -> Option<Duration> {
        match from.and_then(|from| self.0.get_mut(&network(from))) {
            Some((count, last, next)) if *count >= MOST && now.since(*last) < SLOWED => {
                let wait = Some(next.saturating_sub(monotonic)).filter(|wait| *wait <= LONGEST_WAIT)?;
                *next = monotonic + wait + APART;
                Some(wait)
            }
            Some(_) | None => Some(Duration::ZERO),
        }
    }

    /// Records an invalid secret from an address.
    pub(super) fn failed(&mut self, from: Option<IpAddr>, now: Timestamp) {
        let Some(from) = from.map(network) else { return };
        if self.0.len() >= ADDRESSES && !self.0.contains_key(&from) {
            let oldest = self.0.iter().min_by_key(|(_, (_, last, _))| *last).map(|(address, _)| *address);
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
        let (count, last, _) = self.0.entry(from).or_insert((0, now, Duration::ZERO));
        if now.since(*last) >= SLOWED {
            *count = 0;
        }
        (*count, *last) = (count.saturating_add(1), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the second of two attempts waits. Both must be served.
    fn is_slowed(tries: &mut Tries, from: Option<IpAddr>, now: Timestamp) -> bool {
        let [_, second] = [(); 2].map(|()| tries.turn(from, now, Duration::ZERO).unwrap());
        !second.is_zero()
    }

    #[test]
    fn an_address_with_many_wrong_secrets_is_slowed_for_an_hour_and_still_heard() {
        let mut tries = Tries::default();
        let at = |text: &str| Some(text.parse().unwrap());
        let now = Timestamp(1_000_000);
        for _ in 0..MOST {
            assert!(!is_slowed(&mut tries, at("10.0.0.1"), now));
            tries.failed(at("10.0.0.1"), now);
            tries.failed(at("2001:db8:0:12ab::7"), now);
        }
        assert!(is_slowed(&mut tries, at("10.0.0.1"), now) && !is_slowed(&mut tries, at("10.0.0.2"), now));
        assert!(is_slowed(&mut tries, at("2001:db8:0:12cd::9"), now), "of the same network");
        assert_eq!((0..100).filter_map(|_| tries.turn(at("10.0.0.1"), now, LONGEST_WAIT)).count(), 21);
        assert!(!is_slowed(&mut tries, at("10.0.0.1"), now.plus(SLOWED)));
        tries.failed(at("10.0.0.1"), now.plus(SLOWED));
        assert!(!is_slowed(&mut tries, at("10.0.0.1"), now.plus(SLOWED)), "it begins anew");
        for n in 0..3 * ADDRESSES as u32 {
            tries.failed(Some(IpAddr::V4(n.into())), now.plus(Duration::from_secs(u64::from(n))));
        }
        assert_eq!(tries.0.len(), ADDRESSES);
    }
}
