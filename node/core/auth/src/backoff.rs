//! Rate limits on password guesses. Pure: the time is an input. State: one bounded map per node.
//!
//! Only guesses count: passwords not presented for this account before ([`crate::checked`]). Neither a repeated old
//! password nor a right one is a guess, so neither slows anyone down. An address alone is never limited, because behind
//! a proxy all clients share it.
//!
//! The limits per account: one address has 20 guesses and then one every 5 s, which makes 740 in the first hour and 720
//! in each later one; all addresses together have 100 and then one every 2 s, which makes 1,900 and 1,800. A guess
//! counts when it begins, so sending many at once gains nothing. One address can't use more than half of an account's
//! budget, so its owner can log in from elsewhere within seconds.
//!
//! An owner whose password was right at an address before does not wait there. This tells an attacker at the same
//! address that any delayed guess is wrong, so the exemption ends after 100 such guesses, until none has come for 15
//! minutes.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

/// The maximum number of entries, besides one for each existing account.
const MOST: usize = 65_536;
/// The time without a guess after which a count is forgotten.
const FORGOTTEN: Duration = Duration::from_secs(15 * 60);
/// The number of rejections of a repeated wrong password per minute, account and address; after that the client is told
/// to retry later.
const ANSWERS: (u32, Duration) = (5, Duration::from_secs(60));
/// The number of early guesses at one account from one address after which every client there must wait.
pub(super) const EARLY_GUESSES: u32 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Key {
    /// Guesses at an account from an address.
    Both([u8; 16], IpAddr),
    /// Guesses at an account.
    Account([u8; 16]),
    /// Rejections for this account at this address.
    Answers([u8; 16], Option<IpAddr>),
    /// Guesses at an account that came too early from an address.
    Early([u8; 16], Option<IpAddr>),
}

impl Key {
    /// Returns the burst size, and the interval between guesses after it.
    const fn pace(self) -> (u32, Duration) {
        match self {
            Self::Both(..) => (20, Duration::from_secs(5)),
            Self::Account(_) => (100, Duration::from_secs(2)),
            Self::Answers(..) => ANSWERS,
            Self::Early(..) => (EARLY_GUESSES, FORGOTTEN),
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Count {
    count: u32,
    /// The start of the last guess; for rejections, the time of the first.
    last: Duration,
    until: Duration,
}

/// The guess counts.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    counts: HashMap<Key, Count>,
    /// Names of accounts that exist.
    protected: HashSet<[u8; 16]>,
}

fn short(account: &str) -> [u8; 16] {
    let hash = blake3::hash(account.as_bytes());
    let mut name = [0; 16];
    name.copy_from_slice(&hash.as_bytes()[..16]);
    name
}

fn keys(account: &str, address: Option<IpAddr>) -> impl Iterator<Item = Key> + Clone {
    let name = short(account);
    address.map(|address| Key::Both(name, address)).into_iter().chain([Key::Account(name)])
}

impl Backoff {
    /// Marks an account as existing, so that a flood of invented names can't evict its counts.
    pub(super) fn protect(&mut self, account: &str) {
        self.protected.insert(short(account));
    }

    /// Begins a guess at `now`.
    ///
    /// # Errors
    /// The remaining wait, if it is too early.
    pub(super) fn begin(&mut self, account: &str, address: Option<IpAddr>, now: Duration) -> Result<(), Duration> {
        let keys = keys(account, address);
        let waits = keys.clone().filter_map(|key| self.counts.get(&key)?.until.checked_sub(now));
        if let Some(wait) = waits.filter(|wait| !wait.is_zero()).max() {
            let early = self.entry(Key::Early(short(account), address), now);
            let before = if now.saturating_sub(early.last) > FORGOTTEN { 0 } else { early.count };
            (early.count, early.last) = (before.saturating_add(1), now);
            return Err(wait);
        }
        for key in keys {
            let entry = self.entry(key, now);
            if now.saturating_sub(entry.last) > FORGOTTEN {
                entry.count = 0;
            }
            entry.count = entry.count.saturating_add(1);
            entry.last = now;
            let (free, pace) = key.pace();
            if entry.count >= free {
                entry.until = now.saturating_add(pace);
            }
        }
        Ok(())
    }

    /// The number of recent guesses at an account, from all addresses.
    pub(super) fn guesses(&self, account: &str, now: Duration) -> u32 {
        let entry = self.counts.get(&Key::Account(short(account)));
        entry.filter(|entry| now.saturating_sub(entry.last) <= FORGOTTEN).map_or(0, |entry| entry.count)
    }

    /// Whether so many guesses came too early from this address that a known password gets no faster answer there.
    pub(super) fn is_flooded(&self, account: &str, address: Option<IpAddr>, now: Duration) -> bool {
        let key = Key::Early(short(account), address);
        let (most, period) = key.pace();
        self.counts.get(&key).is_some_and(|early| early.count >= most && now.saturating_sub(early.last) <= period)
    }

    /// Uncounts the attempt that began at `begun`, because the password was right or already known to be wrong.
    pub(super) fn take_back(&mut self, account: &str, address: Option<IpAddr>, begun: Duration) {
        for key in keys(account, address) {
            let Some(entry) = self.counts.get_mut(&key) else { continue };
            entry.count = entry.count.saturating_sub(1);
            if entry.last == begun {
                entry.until = begun;
            }
        }
    }

    /// Counts a rejection, and returns a retry delay if there were too many. This affects only clients that repeat a
    /// wrong password.
    pub(super) fn answer(&mut self, account: &str, address: Option<IpAddr>, now: Duration) -> Option<Duration> {
        let key = Key::Answers(short(account), address);
        let (free, period) = key.pace();
        let entry = self.entry(key, now);
        if now.saturating_sub(entry.last) >= period {
            (entry.count, entry.last) = (0, now);
        }
        entry.count = entry.count.saturating_add(1);
        (entry.count > free).then(|| (entry.last + period).saturating_sub(now))
    }

    fn entry(&mut self, key: Key, now: Duration) -> &mut Count {
        self.make_room(key, now);
        self.counts.entry(key).or_insert(Count { count: 0, last: now, until: now })
    }

    /// Halves a full table, so that this is rare. Invented names go first, then the addresses with the fewest guesses.
    /// The count of all guesses at an existing account stays.
    fn make_room(&mut self, key: Key, now: Duration) {
        if self.counts.len() < MOST + self.protected.len() || self.counts.contains_key(&key) {
            return;
        }
        self.counts.retain(|_, count| now.saturating_sub(count.last) <= FORGOTTEN);
        let worth = |(key, entry): (&Key, &Count)| match key {
            Key::Account(name) if self.protected.contains(name) => None,
            Key::Both(name, _) | Key::Early(name, _) => Some(((self.protected.contains(name), entry.count), *key)),
            Key::Account(_) => Some(((false, entry.count), *key)),
            Key::Answers(..) => Some(((false, 0), *key)),
        };
        let mut removable: Vec<_> = self.counts.iter().filter_map(worth).collect();
        removable.sort_unstable_by_key(|(worth, _)| std::cmp::Reverse(*worth));
        for (_, key) in removable.iter().skip(MOST / 2) {
            self.counts.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn address(n: u8) -> Option<IpAddr> {
        Some(IpAddr::from([192, 0, 2, n]))
    }

    /// Guesses that get through in an hour when each of these addresses tries ten times a second.
    fn in_an_hour(addresses: u8) -> usize {
        let mut backoff = Backoff::default();
        let tries = (0..HOUR * 10).flat_map(|n| (0..addresses).map(move |from| (Duration::from_millis(n * 100), from)));
        tries.filter(|(now, from)| backoff.begin("ann", address(*from), *now).is_ok()).count()
    }

    #[test]
    fn guesses_an_hour_are_as_few_as_the_module_says() {
        assert!((700..=740).contains(&in_an_hour(1)), "{}", in_an_hour(1));
        assert!((1800..=1900).contains(&in_an_hour(50)), "{}", in_an_hour(50));
    }

    #[test]
    fn who_guesses_slows_others_for_seconds_and_other_names_not_at_all() {
        let mut backoff = Backoff::default();
        for n in 0..10 * 60 {
            let _ = backoff.begin("ann", address(1), at(n));
        }
        let wait = |backoff: &mut Backoff, name, from| backoff.begin(name, from, at(601)).err().unwrap_or_default();
        assert!(wait(&mut backoff, "ann", address(1)) <= at(5));
        assert!(wait(&mut backoff, "ann", address(2)) <= at(2));
        assert_eq!(wait(&mut backoff, "ben", address(1)), at(0));
    }

    #[test]
    fn what_was_no_guess_leaves_nothing_behind() {
        let mut backoff = Backoff::default();
        for n in 0..1000 {
            assert_eq!(backoff.begin("ann", address(1), at(n / 100)), Ok(()));
            backoff.take_back("ann", address(1), at(n / 100));
        }
    }

    #[test]
    fn who_is_wrong_again_and_again_is_told_to_come_back_in_a_minute() {
        let mut backoff = Backoff::default();
        let mut hear = |now| (0..40).filter(|_| backoff.answer("robot$ci", address(1), at(now)).is_none()).count();
        assert_eq!((hear(5), hear(64), hear(65)), (5, 0, 5));
        assert_eq!(backoff.answer("robot$ci", address(2), at(65)), None);
        assert_eq!(backoff.begin("robot$ci", address(1), at(65)), Ok(()), "it holds nobody up");
    }

    #[test]
    fn a_flood_of_invented_names_gives_no_more_guesses() {
        let mut backoff = Backoff::default();
        backoff.protect("ann");
        let mut guesses = 0;
        for n in 0..MOST {
            for _ in 0..2 {
                let _ = backoff.begin(&n.to_string(), address(1), at(1));
                backoff.answer(&n.to_string(), address(1), at(1));
            }
            if n > MOST / 3 && n % 500 == 0 {
                guesses += usize::from(backoff.begin("ann", address(1), at(1)).is_ok());
            }
        }
        assert_eq!(guesses, 20);
    }

    #[test]
    fn it_forgets_and_is_bounded() {
        let mut backoff = Backoff::default();
        for _ in 0..20 {
            assert_eq!(backoff.begin("ann", address(1), at(1)), Ok(()));
        }
        assert_eq!(backoff.begin("ann", address(1), at(1)), Err(at(5)));
        assert_eq!(backoff.begin("ann", address(1), at(2) + FORGOTTEN), Ok(()));
        assert_eq!(backoff.begin("ann", address(1), at(2) + FORGOTTEN), Ok(()), "this is the second again");
        for n in 0..2 * MOST {
            let _ = backoff.begin(&n.to_string(), None, at(2000));
        }
        assert!(backoff.counts.len() <= MOST);
    }
}
