//! The times at which the names of missing sites are looked up. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::backoff::Backoff;

/// The first back-off of a name.
const FIRST: Duration = Duration::from_secs(5);

/// The interval between lookups, of all names together, to which the back-off grows.
const STEADY: Duration = Duration::from_secs(30);
const STEADY_METERED: Duration = Duration::from_secs(120);

/// The same while the line is down. It stays short, since a name may lead elsewhere when the line returns.
const LINE_DOWN: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct LookupSchedule {
    /// The next lookup of each host, and the back-off after it.
    hosts: BTreeMap<String, (Duration, Duration)>,
    not_before: Duration,
}

impl LookupSchedule {
    /// Sets the hosts of the missing sites. New ones are due at once.
    pub(super) fn set_missing(&mut self, hosts: BTreeSet<String>) {
        self.hosts.retain(|host, _| hosts.contains(host));
        for host in hosts {
            self.hosts.entry(host).or_insert((Duration::ZERO, FIRST));
        }
    }

    /// The host that has been due for the longest.
    pub(super) fn due(&self, now: Duration) -> Option<String> {
        let (host, (due, _)) = self.hosts.iter().min_by_key(|(_, (due, _))| *due)?;
        (self.not_before.max(*due) <= now).then(|| host.clone())
    }

    /// Records a lookup, with or without a result.
    pub(super) fn back_off(&mut self, host: &str, is_metered: bool, now: Duration) {
        let count = u32::try_from(self.hosts.len()).unwrap_or(u32::MAX);
        let longest = if is_metered { STEADY_METERED } else { STEADY }.saturating_mul(count);
        if let Some((due, pause)) = self.hosts.get_mut(host) {
            (*due, *pause) = (now + *pause, Backoff { first: FIRST, max: longest, factor: 2 }.after(*pause));
        }
    }

    /// Records a lookup that reached no name server. The host stays due, behind the others.
    pub(super) fn line_is_down(&mut self, host: &str, now: Duration) {
        self.not_before = now + LINE_DOWN;
        if let Some((due, _)) = self.hosts.get_mut(host) {
            *due = self.not_before;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;

    /// The seconds of a metered site's lookups in a day.
    fn lookups(hosts: usize, line_returns: u64) -> Vec<(u64, String)> {
        let (mut schedule, mut all) = (LookupSchedule::default(), Vec::new());
        schedule.set_missing((0..hosts).map(|number| number.to_string()).collect());
        for now in (0..DAY).step_by(5).map(Duration::from_secs) {
            while let Some(host) = schedule.due(now) {
                if now.as_secs() < line_returns {
                    schedule.line_is_down(&host, now);
                } else {
                    schedule.back_off(&host, true, now);
                }
                all.push((now.as_secs(), host));
            }
        }
        all
    }

    #[test]
    fn the_cost_of_lookups_does_not_grow_with_the_names() {
        for (hosts, line_returns, expected) in
            [(0, 0, 0..1), (1, 0, 720..730), (16, 0, 720..900), (16, DAY, 4320..4321)]
        {
            let count = lookups(hosts, line_returns).len();
            assert!(expected.contains(&count), "{count} lookups of {hosts} names");
        }
    }

    #[test]
    fn every_name_is_looked_up_soon_after_the_line_returns() {
        let soon = lookups(16, 50_001).into_iter().filter(|(at, _)| (50_001..=50_021).contains(at));
        assert_eq!(soon.map(|(_, host)| host).collect::<BTreeSet<_>>().len(), 16);
    }
}
