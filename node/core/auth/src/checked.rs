//! A cache of password check results, so that a repeated password costs no second hash. State: two bounded in-memory
//! maps per node.
//!
//! Each key is an HMAC over the account, its generation and the password, under a per-process key, so the cache holds
//! no password and no hash that could be attacked offline. A right password is accepted without hashing for
//! `auth.credential_cache`. After that it is hashed again, but its owner does not wait among guessers at addresses
//! where it was right. A wrong password is rejected at once at an address where it was presented before. Elsewhere it
//! is hashed again, so that timing does not reveal what others have tried, but it does not count as a new guess.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use model::{RobotEntry, UserEntry};

use crate::ClientSecret;
use crate::token::Key;

/// The maximum number of entries in each map.
const MOST: usize = 65_536;
/// The time a wrong password stays cached after it was last presented.
const WRONG: Duration = Duration::from_secs(60 * 60);

/// The same for a directory password, which can become right without a change here. Presenting it again does not extend
/// the time.
const WRONG_FOR_NOW: Duration = Duration::from_secs(5);

type Mark = [u8; 32];

/// The cache keys of a name and password.
#[derive(Clone, Copy, Debug)]
pub(super) struct Marks {
    right: Mark,
    here: Mark,
    wrong_anywhere: Mark,
}

impl Marks {
    /// Computes the keys for a password presented at an address, under a name that need not exist.
    pub(super) fn new(
        key: &Key,
        name: &str,
        user: Option<&UserEntry>,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Self {
        let account = user.map(|user| (user.stamp(), user.is.id, user.is.disabled));
        Self::of(key, name, account.unwrap_or_default(), password, tenant)
    }

    /// The same for the short secret of a robot.
    pub(super) fn of_robot(
        key: &Key,
        name: &str,
        robot: Option<&RobotEntry>,
        secret: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Self {
        let account = robot.map(|robot| {
            // Two sites may set secrets at once, as the same generation: the salt tells them apart.
            let salt = robot.is.is.secret.first_chunk().copied().map_or(0, u64::from_be_bytes);
            (robot.stamp() ^ salt, robot.is.is.id, robot.is.is.disabled)
        });
        Self::of(key, name, account.unwrap_or_default(), secret, tenant)
    }

    fn of(
        key: &Key,
        name: &str,
        (stamp, id, disabled): (u64, u32, bool),
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Self {
        let mark = |kind: u8, tenant: Ipv6Addr| {
            // All lengths but the last are fixed or encoded, so the message is unambiguous.
            let mut message = Vec::with_capacity(64 + name.len() + password.reveal().len());
            message.push(kind);
            message.extend_from_slice(&tenant.octets());
            message.extend_from_slice(&stamp.to_be_bytes());
            message.extend_from_slice(&id.to_be_bytes());
            message.push(u8::from(disabled));
            message.extend_from_slice(&(name.len() as u64).to_be_bytes());
            message.extend_from_slice(name.as_bytes());
            message.extend_from_slice(password.reveal().as_bytes());
            key.mac(&message)
        };
        let anywhere = Ipv6Addr::UNSPECIFIED;
        let here = tenant.map_or(anywhere, |tenant| match tenant {
            IpAddr::V4(v4) => v4.to_ipv6_mapped(),
            IpAddr::V6(v6) => v6,
        });
        Self { right: mark(0, anywhere), here: mark(1, here), wrong_anywhere: mark(2, anywhere) }
    }
}

/// The cached result for a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Known {
    /// It is right.
    Right,
    /// It was right, but the entry has expired.
    WasRight,
    /// It is wrong, and was presented at this address before.
    Wrong,
    /// Not cached.
    Nothing,
}

#[derive(Clone, Copy, Debug)]
struct Wrong {
    until: Duration,
    is_sure: bool,
    is_brief: bool,
}

/// The cache of right and wrong passwords.
#[derive(Debug, Default)]
pub(super) struct Checked {
    right: HashMap<Mark, Duration>,
    wrong: HashMap<Mark, Wrong>,
}

impl Checked {
    /// Looks up a presented password.
    pub(super) fn find(&mut self, marks: &Marks, now: Duration) -> Known {
        match self.right.get(&marks.right) {
            Some(until) if *until > now => return Known::Right,
            Some(_) => return Known::WasRight,
            None => {}
        }
        let mut is_wrong = false;
        for mark in [marks.here, marks.wrong_anywhere] {
            let Some(wrong) = self.wrong.get_mut(&mark).filter(|wrong| wrong.until > now) else { continue };
            if !wrong.is_brief {
                wrong.until = now + WRONG;
            }
            is_wrong |= mark == marks.here;
        }
        if is_wrong { Known::Wrong } else { Known::Nothing }
    }

    /// Caches a right password for `ttl`. A zero `ttl` caches nothing.
    pub(super) fn was_right(&mut self, marks: &Marks, ttl: Duration, now: Duration) {
        if !ttl.is_zero() {
            make_room(&mut self.right, |until| *until);
            self.right.extend([(marks.right, now + ttl), (marks.here, now + ttl)]);
        }
    }

    /// Records that a cached right password was accepted at another address.
    pub(super) fn was_taken_here(&mut self, marks: &Marks) {
        if let Some(until) = self.right.get(&marks.right).copied() {
            make_room(&mut self.right, |until| *until);
            self.right.insert(marks.here, until);
        }
    }

    /// Whether this password was right at this address before.
    pub(super) fn was_right_here(&self, marks: &Marks) -> bool {
        self.right.contains_key(&marks.here)
    }

    /// Whether a password counts as wrong only because this site had no verifier for it.
    pub(super) fn is_unsure(&self, marks: &Marks) -> bool {
        self.wrong.get(&marks.here).is_some_and(|wrong| !wrong.is_sure)
    }

    /// Evicts a wrong password, so that it is checked again as a new guess.
    pub(super) fn forget_wrong(&mut self, marks: &Marks) {
        self.wrong.remove(&marks.here);
        self.wrong.remove(&marks.wrong_anywhere);
    }

    /// Caches a wrong password, and returns whether it was a new guess. `is_sure` means it stays wrong while the
    /// account is unchanged.
    pub(super) fn was_wrong(&mut self, marks: &Marks, is_sure: bool, now: Duration) -> bool {
        let was_known = self.wrong.get(&marks.wrong_anywhere).is_some_and(|wrong| wrong.until > now);
        let until = now + WRONG;
        for mark in [marks.here, marks.wrong_anywhere] {
            make_room(&mut self.wrong, |wrong| wrong.until);
            self.wrong.insert(mark, Wrong { until, is_sure, is_brief: false });
        }
        !was_known
    }

    /// Briefly caches a directory's rejection, so that a client that retries at once does not lock the account there.
    pub(super) fn was_wrong_for_now(&mut self, marks: &Marks, now: Duration) {
        self.right.remove(&marks.right);
        make_room(&mut self.wrong, |wrong| wrong.until);
        self.wrong.insert(marks.here, Wrong { until: now + WRONG_FOR_NOW, is_sure: true, is_brief: true });
    }
}

/// Evicts the half of a full map that expires first.
fn make_room<V>(map: &mut HashMap<Mark, V>, until: impl Fn(&V) -> Duration) {
    if map.len() < MOST {
        return;
    }
    let mut ends: Vec<Duration> = map.values().map(&until).collect();
    let (_, middle, _) = ends.select_nth_unstable(MOST / 2);
    let middle = *middle;
    map.retain(|_, value| until(value) > middle);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marks(name: &str, password: &str, from: u8) -> Marks {
        let address = IpAddr::from([192, 0, 2, from]);
        Marks::new(&Key::new(&[1; 32]).unwrap(), name, None, &ClientSecret::new(password), Some(address))
    }

    #[test]
    fn a_wrong_password_is_a_guess_once_and_known_where_it_was_shown() {
        let (mut checked, now) = (Checked::default(), Duration::from_secs(1));
        let old = |from| marks("ann", "old", from);
        assert!(checked.was_wrong(&old(1), true, now));
        assert_eq!(checked.find(&old(1), now), Known::Wrong);
        assert_eq!(checked.find(&old(2), now), Known::Nothing, "the time of an answer tells nobody else");
        assert!(!checked.was_wrong(&old(2), true, now));
        for other in [marks("ann", "older", 1), marks("ben", "old", 1), marks("an", "nold", 1)] {
            assert_eq!(checked.find(&other, now), Known::Nothing);
        }
        assert_eq!(checked.find(&old(1), now + WRONG), Known::Nothing);
        assert!(checked.was_wrong(&old(1), false, now + WRONG));
        let later = now + WRONG + WRONG / 2;
        assert_eq!(checked.find(&old(1), later), Known::Wrong, "as long as under a name that nobody has");
        assert!(checked.is_unsure(&old(1)));
        checked.forget_wrong(&old(1));
        assert_eq!(checked.find(&old(1), later), Known::Nothing);
    }

    #[test]
    fn a_right_password_is_taken_for_a_while_and_known_for_long() {
        let (mut checked, now, minute) = (Checked::default(), Duration::from_secs(1), Duration::from_secs(60));
        checked.was_right(&marks("ann", "right", 1), minute, now);
        assert_eq!(checked.find(&marks("ann", "right", 2), now), Known::Right);
        assert_eq!(checked.find(&marks("ann", "right", 2), now + minute), Known::WasRight);
        checked.was_right(&marks("ben", "right", 1), Duration::ZERO, now);
        assert_eq!(checked.find(&marks("ben", "right", 1), now), Known::Nothing);
    }

    #[test]
    fn it_is_bounded() {
        let mut map: HashMap<Mark, Duration> = HashMap::new();
        for n in 0..2 * MOST as u64 {
            make_room(&mut map, |until| *until);
            let mut mark = [0; 32];
            mark[..8].copy_from_slice(&n.to_be_bytes());
            map.insert(mark, Duration::from_secs(n / 3));
        }
        assert!(map.len() <= MOST && map.values().any(|until| *until == Duration::from_secs(2 * MOST as u64 / 3 - 1)));
    }
}
