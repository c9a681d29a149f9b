//! The window and the rate that a site's labels set for all its background transfers.
//!
//! State: the parsed labels, and the bytes that are ahead of the rate.

use std::sync::Arc;
use std::time::Duration;

use api_types::replication_status::ReplicationState;
use base::cost::Mutex;
use base::typed_size::read_rate;

use super::Site;
use crate::{Calendar, Labels};

/// The longest sleep of a transfer that waits for the rate: the labels may change meanwhile.
const NAP: Duration = Duration::from_millis(200);

/// The limits of a site's line.
#[derive(Debug)]
pub struct SiteLimits {
    /// The labels `window` and `time-zone`.
    pub calendar: Calendar,
    /// The labels `upgrade-window` and `time-zone`.
    pub upgrades: Calendar,
    /// The label `rate`, in bytes per second.
    pub rate: Option<u64>,
}

impl SiteLimits {
    /// Also returns a message if a label is invalid. It has no effect then: older versions took any word.
    pub(super) fn parse(labels: &Labels) -> (Self, Option<&'static str>) {
        let zone = labels.get("time-zone").map_or("", String::as_str);
        let is_zone = Calendar::parse(None, zone).is_ok();
        // Values stay words, because older authorities refuse to edit a site that has any other.
        let [(calendar, is_window), (upgrades, is_upgrade_window)] = ["window", "upgrade-window"].map(|label| {
            let text = labels.get(label).map(|text| text.replace('_', " "));
            let calendar = Calendar::parse(text.iter().flat_map(|it| it.split('/')), if is_zone { zone } else { "" });
            let is_valid = calendar.is_ok() && labels.get(label).is_none_or(|text| super::is_word(text));
            (calendar.unwrap_or_else(|_| Calendar::open()), is_valid)
        });
        let rate = labels.get("rate").map(|text| read_rate(text).filter(|rate| *rate >= 1000));
        let error = if !is_window {
            Some("the label window takes days, times or both, such as 22:00-06:00 or Mon-Fri_22:00-06:00/Sat-Sun")
        } else if !is_upgrade_window {
            Some("the label upgrade-window takes days, times or both, such as 02:00-04:00 or Sat-Sun_02:00-04:00")
        } else if rate == Some(None) {
            Some("the label rate takes 1kB/s or more, such as 5MB/s or 20Mbit/s")
        } else {
            (!is_zone).then_some("the label time-zone takes the IANA name of a zone, such as Europe/Berlin")
        };
        (Self { calendar, upgrades, rate: rate.flatten() }, error)
    }

    /// Whether there is a window or a rate.
    #[must_use]
    pub const fn is_limited(&self) -> bool {
        self.calendar.has_windows() || self.rate.is_some()
    }
}

#[derive(Debug, Default)]
pub(super) struct Limiter {
    parsed: Mutex<Option<(Labels, Arc<SiteLimits>)>>,
    /// A monotonic time, and the bytes that were ahead of the rate then.
    ahead: Mutex<(Duration, u64)>,
    turn: tokio::sync::Mutex<()>,
}

impl Limiter {
    /// Changes the bytes that are ahead of the rate, and returns the time that they take.
    fn update(&self, rate: Option<u64>, now: Duration, change: impl FnOnce(u64) -> u64) -> Duration {
        let (at, bytes) = &mut *self.ahead.lock();
        let paid =
            rate.and_then(|it| u64::try_from(now.saturating_sub(*at).as_micros() * u128::from(it) / 1_000_000).ok());
        (*at, *bytes) = (now, paid.map_or(0, |paid| change(bytes.saturating_sub(paid))));
        Duration::from_millis(rate.map_or(0, |rate| bytes.saturating_mul(1000) / rate))
    }
}

impl Site {
    /// The limits in this site's current labels.
    pub fn limits(&self) -> Arc<SiteLimits> {
        let (trust, none) = (self.records.trust(), Labels::new());
        let grant = trust.lasting(&self.store.meta().author()).and_then(|id| trust.grant(&id));
        let (labels, mut parsed) = (grant.map_or(&none, |grant| &grant.labels), self.uplink.limiter.parsed.lock());
        if let Some((_, limits)) = parsed.as_ref().filter(|(known, _)| known == labels) {
            return Arc::clone(limits);
        }
        let (limits, error) = SiteLimits::parse(labels);
        if let Some(error) = error {
            tracing::warn!(error, "a label of this site has no effect");
        }
        Arc::clone(&parsed.insert((labels.clone(), Arc::new(limits))).1)
    }

    /// The reason why this site allows no background transfer now: its allowance or its window.
    pub fn background_barrier(&self) -> Option<ReplicationState> {
        let is_closed = !self.limits().calendar.is_open_at(self.clock.now());
        let used_up = self.background_paused_until().map(|_| ReplicationState::BudgetUsed);
        used_up.or(is_closed.then_some(ReplicationState::WaitingForWindow))
    }

    /// Waits until the rate allows more bytes, or a barrier ends the wait. Callers take turns, in order.
    pub async fn background_turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        let turn = self.uplink.limiter.turn.lock().await;
        loop {
            let wait = self.uplink.limiter.update(self.limits().rate, self.clock.monotonic(), |ahead| ahead);
            if wait.is_zero() || self.background_barrier().is_some() {
                return turn;
            }
            self.clock.sleep(wait.min(NAP)).await;
        }
    }

    /// Counts bytes against the rate.
    pub fn charge_background(&self, bytes: u64) {
        self.uplink.limiter.update(self.limits().rate, self.clock.monotonic(), |ahead| ahead.saturating_add(bytes));
    }

    /// Refunds bytes that were not sent.
    pub fn refund_background(&self, bytes: u64) {
        self.uplink.limiter.update(self.limits().rate, self.clock.monotonic(), |ahead| ahead.saturating_sub(bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_label_is_named_and_limits_nothing() {
        for (name, good, bad) in [
            ("window", "Mon-Fri_22:00-06:00/Sat-Sun", ["front", "22-06", "Sat/"]),
            ("upgrade-window", "02:00-04:00", ["night", "2-4", "Sat/"]),
            ("rate", "20Mbit/s", ["high", "0", "20"]),
            ("time-zone", "America/New_York", ["Berlin", "Mars/Olympus", "1"]),
        ] {
            let parse = |value: &str| SiteLimits::parse(&Labels::from([(name.to_owned(), value.to_owned())]));
            assert_eq!((parse(good).0.is_limited(), parse(good).1), (["window", "rate"].contains(&name), None));
            for (limits, error) in bad.map(parse) {
                assert!(!limits.is_limited() && error.unwrap().contains(name), "{name}");
            }
        }
    }

    #[test]
    fn transfers_share_the_current_rate_and_idle_time_earns_nothing() {
        let (limiter, slow, fast) = (Limiter::default(), Some(1000), Some(2000));
        let steps = [(slow, 9, 3000, 3), (slow, 10, 2000, 4), (fast, 10, 0, 2), (None, 10, 5000, 0), (slow, 10, 0, 0)];
        for (rate, second, bytes, wait) in steps {
            assert_eq!(limiter.update(rate, Duration::from_secs(second), |it| it + bytes), Duration::from_secs(wait));
        }
    }
}
