//! An upstream's health: the circuit breaker, its requested backoff, and its remaining rate limit. Pure; the caller
//! supplies the times and owns the state.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base::backoff::Backoff;
use base::workers::slots::Tenant;
use http::HeaderMap;
use http::header::RETRY_AFTER;
use protocol::Timestamp;

/// The consecutive failures that open the circuit.
const FAILURES: u32 = 5;
/// The pauses of an open circuit.
const REST: Backoff = Backoff::seconds(5, 120);
/// The longest backoff that an upstream can request.
const LONGEST_LIMIT: Duration = Duration::from_secs(900);
/// The time for which a pull limit counts as used up if the upstream names none, and the longest that it can name.
const USUAL_WINDOW: Duration = Duration::from_secs(60);
const LONGEST_WINDOW: Duration = Duration::from_secs(24 * 3600);

/// An upstream's remaining rate limit (Docker Hub's `ratelimit-limit` and `ratelimit-remaining`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// Pulls within the window.
    pub limit: u64,
    /// Those that are left.
    pub remaining: u64,
    /// The window in seconds, if stated.
    pub window: Option<u64>,
}

impl Allowance {
    pub(super) fn read(headers: &HeaderMap) -> Option<Self> {
        let read = |name: &str| {
            let text = headers.get(name)?.to_str().ok()?;
            let (count, rest) = text.split_once(';').unwrap_or((text, ""));
            let window = rest.trim().strip_prefix("w=").and_then(|window| window.parse().ok());
            Some((count.trim().parse().ok()?, window))
        };
        let (limit, window) = read("ratelimit-limit")?;
        let (remaining, _) = read("ratelimit-remaining")?;
        Some(Self { limit, remaining, window })
    }
}

/// An upstream's health as this node has observed it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Health {
    failures: u32,
    rests: u32,
    /// The tenant that had all of the failures. The pause does not apply to others.
    only: Option<Tenant>,
    // The monotonic times until which no request is sent.
    resting: Option<Duration>,
    limited: Option<Duration>,
    /// The monotonic time until which the pull limit counts as used up. It holds back no request.
    out_of_pulls: Option<Duration>,
}

/// The reason that requests are blocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Closed {
    /// It failed too often.
    Resting(Duration),
    /// It wants fewer requests.
    Limited(Duration),
}

impl Health {
    /// Checks whether a request may be sent now. After a pause one probe goes first, and the others wait for its
    /// outcome.
    pub(super) fn ask(&mut self, now: Duration, tenant: Tenant) -> Result<(), Closed> {
        if let Some(until) = self.limited {
            if now < until {
                return Err(Closed::Limited(until.saturating_sub(now)));
            }
            self.limited = None;
        }
        if let Some(until) = self.resting.filter(|_| self.only.is_none_or(|only| only == tenant)) {
            if now < until {
                return Err(Closed::Resting(until.saturating_sub(now)));
            }
            // If the probe never completes, the next one goes after the initial pause.
            self.resting = Some(now + REST.first);
        }
        Ok(())
    }

    /// Records a response, whatever its content.
    pub(super) const fn answered(&mut self) {
        self.failures = 0;
        self.rests = 0;
        self.resting = None;
    }

    /// Records a missing response or a server error. `tenant`: the caller, if its request may be the cause.
    pub(super) fn failed(&mut self, now: Duration, tenant: Option<Tenant>) {
        self.only = tenant.filter(|_| self.failures == 0 || self.only == tenant);
        self.failures = self.failures.saturating_add(1);
        if self.failures >= FAILURES {
            let rest = REST.delay(self.rests.saturating_add(1));
            self.rests = self.rests.saturating_add(1);
            self.resting = Some(now + rest);
        }
    }

    /// Records a backoff that the upstream requested.
    pub(super) fn limit(&mut self, now: Duration, after: Duration) {
        self.limited = Some(now + after);
    }

    /// Records the pull limit that a response reports.
    pub(super) fn allow(&mut self, now: Duration, allowance: Allowance) {
        self.has_pulls();
        if allowance.remaining == 0 {
            self.out_of_pulls(now, allowance.window.map(Duration::from_secs));
        }
    }

    /// Records that the pull limit is used up, for a time if the upstream names one.
    pub(super) fn out_of_pulls(&mut self, now: Duration, window: Option<Duration>) {
        let until = now + window.unwrap_or(USUAL_WINDOW).min(LONGEST_WINDOW);
        self.out_of_pulls = self.out_of_pulls.max(Some(until));
    }

    /// Records that the pull limit is not used up.
    pub(super) const fn has_pulls(&mut self) {
        self.out_of_pulls = None;
    }

    pub(super) fn is_out_of_pulls(&self, now: Duration) -> bool {
        self.out_of_pulls.is_some_and(|until| now < until)
    }

    /// The reason why requests are paused at this time.
    pub(super) fn closed(&self, now: Duration) -> Option<Closed> {
        let left = self.pause_left(now)?;
        Some(if self.limited >= self.resting { Closed::Limited(left) } else { Closed::Resting(left) })
    }

    /// Whether requests are paused at this time.
    pub(super) fn is_resting(&self, now: Duration) -> bool {
        self.pause_left(now).is_some()
    }

    /// The remaining pause.
    pub(super) fn pause_left(&self, now: Duration) -> Option<Duration> {
        self.resting.max(self.limited)?.checked_sub(now).filter(|left| !left.is_zero())
    }
}

/// Parses a response's `Retry-After`, in seconds or as a date. `capped` applies the upper limit.
pub(super) fn retry_after(headers: &HeaderMap, now: Timestamp, capped: bool) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let after = if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        Duration::from_secs(text.parse().unwrap_or(u64::from(u32::MAX)).min(u64::from(u32::MAX)))
    } else {
        let until: SystemTime = httpdate::parse_http_date(text).ok()?;
        until.duration_since(UNIX_EPOCH).ok()?.saturating_sub(Duration::from_millis(now.0))
    };
    Some(if capped { after.min(LONGEST_LIMIT) } else { after })
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn who_fails_again_and_again_is_left_alone_ever_longer() {
        let (mut health, mut now) = (Health::default(), secs(100));
        for _ in 1..FAILURES {
            health.failed(now, None);
            assert_eq!(health.ask(now, Tenant::Operator), Ok(()));
        }
        for rest in [5, 10, 20, 40, 80, 120, 120] {
            health.failed(now, None);
            assert_eq!(health.ask(now, Tenant::Operator), Err(Closed::Resting(secs(rest))));
            now += secs(rest);
            assert_eq!(health.ask(now, Tenant::Operator), Ok(()), "one goes first");
            assert_eq!(
                health.ask(now, Tenant::Operator),
                Err(Closed::Resting(REST.first)),
                "and the others wait for it"
            );
        }
        health.answered();
        health.failed(now, None);
        assert_eq!(health.ask(now, Tenant::Operator), Ok(()));
        assert!(!health.is_resting(now));
    }

    #[test]
    fn how_long_to_wait_is_read_as_seconds_and_as_a_date_and_has_an_end() {
        let now = Timestamp(784_111_777_000);
        let after = |text: &'static str, capped| {
            let mut headers = HeaderMap::new();
            headers.insert(RETRY_AFTER, http::HeaderValue::from_static(text));
            retry_after(&headers, now, capped).map(|after| after.as_secs())
        };
        assert_eq!(after("7", true), Some(7));
        assert_eq!(after("Sun, 06 Nov 1994 08:50:37 GMT", true), Some(60));
        assert_eq!(after("Sun, 06 Nov 1994 08:00:00 GMT", true), Some(0));
        assert_eq!(after("99999999999999999999999", true), Some(900));
        assert_eq!(after("86400", false), Some(86400));
        assert_eq!(after("soon", true), None);
        let (mut health, now) = (Health::default(), secs(1));
        health.limit(now, secs(9));
        assert_eq!(
            (health.ask(now, Tenant::Operator), health.ask(secs(10), Tenant::Operator)),
            (Err(Closed::Limited(secs(9))), Ok(()))
        );
    }

    #[test]
    fn the_rate_limit_is_read_as_docker_hub_says_it() {
        let mut headers = HeaderMap::new();
        assert_eq!(Allowance::read(&headers), None);
        headers.insert("ratelimit-limit", http::HeaderValue::from_static("100;w=21600"));
        headers.insert("ratelimit-remaining", http::HeaderValue::from_static("76;w=21600"));
        assert_eq!(Allowance::read(&headers), Some(Allowance { limit: 100, remaining: 76, window: Some(21600) }));
    }
}
