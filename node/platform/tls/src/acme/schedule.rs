//! The timing of requests to the CA: renewal, the waits after failures, and a budget of orders that restarts do not
//! reset.

use std::time::Duration;

use base::backoff::Backoff;
use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Validity;

const HOUR: Duration = Duration::from_secs(3600);
/// The first and the longest wait after a transient failure, such as a CA that is not reached.
const TRANSIENT: Backoff = Backoff::seconds(2, 600);
/// The same after a refusal, which a CA may count against its rate limits.
const REFUSED: Backoff = Backoff::seconds(300, 6 * 3600);
/// The most unsuccessful orders in an hour.
const ORDERS: usize = 4;

/// Returns the renewal time: after two thirds of the lifetime.
///
/// To a clock that is far ahead every new certificate looks due, so each is used for at least a tenth of its lifetime.
/// An `obtained` in the future came from a clock that has been corrected since.
pub(super) fn renewal(validity: Validity, obtained: Timestamp, now: Timestamp) -> Timestamp {
    let due = validity.not_before.plus(validity.lifetime() * 2 / 3);
    if obtained > now { due } else { due.max(obtained.plus(validity.lifetime() / 10)) }
}

/// The last wait after each kind of failure.
#[derive(Default)]
pub(super) struct LastDelays {
    transient: Duration,
    refused: Duration,
}

impl LastDelays {
    /// The wait after one more failure.
    pub(super) fn after(&mut self, is_transient: bool) -> Duration {
        let (last, backoff) =
            if is_transient { (&mut self.transient, TRANSIENT) } else { (&mut self.refused, REFUSED) };
        *last = backoff.after(*last);
        *last
    }
}

/// The orders sent to the CA since the last certificate. They are stored, so a crash loop does not use up the CA's rate
/// limits.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Budget {
    /// The times of the latest orders, oldest first.
    orders: Vec<Timestamp>,
    /// Start and end of a pause that the CA asked for.
    pause: Option<(Timestamp, Timestamp)>,
}

impl Budget {
    pub(super) fn spend(&mut self, now: Timestamp) {
        self.orders.push(now);
        self.orders.drain(..self.orders.len().saturating_sub(ORDERS));
    }

    pub(super) fn pause(&mut self, now: Timestamp, length: Duration) {
        self.pause = Some((now, now.plus(length)));
    }

    /// The time until the next order is allowed. Entries from the future are those of a wrong clock, and do not count.
    pub(super) fn wait(&self, now: Timestamp) -> Duration {
        let spent = self.orders.first().filter(|_| self.orders.len() >= ORDERS).map(|at| (*at, at.plus(HOUR)));
        let begun = spent.into_iter().chain(self.pause).filter(|(start, _)| *start <= now);
        begun.map(|(_, end)| end.since(now)).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_follows_the_lifetime_and_survives_a_wrong_clock() {
        let day = |number: u64| Timestamp(number * 86_400_000);
        for (lifetime, obtained, now, due) in [(90, 0, 1, 60), (6, 0, 1, 4), (90, 400, 400, 409), (90, 400, 1, 60)] {
            let validity = Validity { not_before: day(0), not_after: day(lifetime) };
            assert_eq!(renewal(validity, day(obtained), day(now)), day(due), "{lifetime} {obtained} {now}");
        }
    }

    #[test]
    fn waits_double_up_to_a_bound_for_each_kind_of_failure() {
        let mut backoff = LastDelays::default();
        for (is_transient, expected) in [(true, [2, 4, 600]), (false, [300, 600, 21_600])] {
            let waits: Vec<u64> = (0..100).map(|_| backoff.after(is_transient).as_secs()).collect();
            assert_eq!([waits[0], waits[1], waits[99]], expected);
        }
    }

    #[test]
    fn the_budget_allows_four_orders_an_hour_and_obeys_a_pause() {
        let minute = |number: u64| Timestamp(number * 60_000);
        let (mut budget, mut ordered) = (Budget::default(), Vec::new());
        for now in 0..120 {
            if budget.wait(minute(now)).is_zero() {
                budget.spend(minute(now));
                ordered.push(now);
            }
        }
        assert_eq!(ordered, [0, 1, 2, 3, 60, 61, 62, 63]);
        budget.pause(minute(200), 2 * HOUR);
        assert_eq!([10, 260, 320].map(|now| budget.wait(minute(now))), [Duration::ZERO, HOUR, Duration::ZERO]);
    }
}
