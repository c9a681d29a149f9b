//! Rate limits of lookups: one for the site, and a lower one for each name, so that a polled tag leaves room for others.

use std::collections::BTreeMap;
use std::time::Duration;

/// A burst, and the interval between lookups after it.
#[derive(Clone, Copy)]
struct Rate(u32, Duration);

/// For a name, and for the site.
const UNMETERED: [Rate; 2] = [Rate(8, Duration::from_secs(1)), Rate(500, Duration::from_millis(20))];
const METERED: [Rate; 2] = [Rate(4, Duration::from_secs(4 * 3600)), Rate(100, Duration::from_secs(900))];

impl Rate {
    /// The time at which the whole burst is available again after one more lookup; `None` if it is used up.
    fn take(self, refilled: Duration, now: Duration) -> Option<Duration> {
        let Self(burst, interval) = self;
        Some(refilled.max(now) + interval).filter(|refilled| *refilled <= now + interval * burst)
    }
}

/// The times at which the bursts are refilled. The site's rate bounds the number of names.
#[derive(Debug)]
pub(super) struct LookupLimits<Name> {
    site: Duration,
    names: BTreeMap<Name, Duration>,
    is_metered: bool,
}

impl<Name> Default for LookupLimits<Name> {
    fn default() -> Self {
        Self { site: Duration::ZERO, names: BTreeMap::new(), is_metered: false }
    }
}

impl<Name: Ord + Clone> LookupLimits<Name> {
    /// Counts a lookup, unless it exceeds a limit.
    pub(super) fn admit(&mut self, name: &Name, is_metered: bool, now: Duration) -> bool {
        if self.is_metered != is_metered {
            *self = Self { is_metered, ..Self::default() };
        }
        let [of_name, of_site] = if is_metered { METERED } else { UNMETERED };
        let refilled = self.names.get(name).copied().unwrap_or_default();
        let Some((refilled, site)) = of_name.take(refilled, now).zip(of_site.take(self.site, now)) else {
            return false;
        };
        self.names.retain(|_, refilled| *refilled > now);
        self.names.insert(name.clone(), refilled);
        self.site = site;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONTH: u64 = 30 * 24 * 3600;

    #[test]
    fn a_month_of_polling_costs_a_metered_site_few_lookups() {
        // The polled names, the most lookups, and whether another name is still looked up.
        for (names, most, has_room) in [(1, 184, true), (10, 1840, true), (MONTH, 2980, false)] {
            let mut limits = LookupLimits::default();
            let sent =
                (0..MONTH / 30).filter(|n| limits.admit(&(n % names), true, Duration::from_secs(n * 30))).count();
            assert!((most - 10..=most).contains(&sent), "{sent} lookups of {names} names");
            assert!(limits.names.len() <= 120);
            let now = Duration::from_secs(MONTH - 30);
            assert_eq!(limits.admit(&u64::MAX, true, now), has_room);
            assert!(limits.admit(&0, false, now), "the limits end with the label");
        }
    }
}
