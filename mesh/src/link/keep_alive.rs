//! The keep-alives of a control link. [`KeepAlive`] decides from the link's counters when to send one and when to give up.
//!
//! The dialler sends them, since it is the end behind a NAT. The other end waits a little longer, so it sends one only
//! when the dialler has fallen silent.

use std::time::Duration;

use protocol::liveness::{MIN_KEEP_ALIVE, keep_alive_interval};

use super::LinkLimits;

/// The action that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    Nothing,
    Ping,
    Timeout,
}

/// The state of one end. Times are the link's age.
#[derive(Debug)]
pub(super) struct KeepAlive {
    limits: LinkLimits,
    is_dialler: bool,
    /// The peer's counter of traffic, and the time at which it last changed.
    received: (u64, Duration),
    /// This end's counter of data at that time.
    sent: u64,
    /// The times of the first and the last unanswered keep-alive.
    pinged: Option<(Duration, Duration)>,
}

impl KeepAlive {
    pub(super) const fn new(limits: LinkLimits, is_dialler: bool) -> Self {
        Self { limits, is_dialler, received: (0, Duration::ZERO), sent: 0, pinged: None }
    }

    /// The interval between calls of [`Self::poll`].
    pub(super) fn step(&self) -> Duration {
        self.limits.keep_alive / 5
    }

    /// Takes the counters of traffic from the peer and of data that it must acknowledge.
    pub(super) fn poll(&mut self, (received, sent): (u64, u64), ceiling: Duration, age: Duration) -> Due {
        let LinkLimits { keep_alive, idle, .. } = self.limits;
        if received != self.received.0 {
            (self.received, self.sent, self.pinged) = ((received, age), sent, None);
        } else if sent != self.sent {
            self.pinged.get_or_insert((age, age));
        }
        let interval = keep_alive_interval(age, ceiling).saturating_sub(MIN_KEEP_ALIVE) + keep_alive;
        // Traffic is noticed up to a step late.
        let wait = if self.is_dialler { interval.saturating_sub(self.step()) } else { interval + 2 * self.step() };
        match self.pinged {
            Some((first, _)) if age + keep_alive >= first + idle => return Due::Timeout,
            Some((first, last)) if age >= last + keep_alive => self.pinged = Some((first, age)),
            None if age >= self.received.1 + wait => self.pinged = Some((age, age)),
            Some(_) | None => return Due::Nothing,
        }
        Due::Ping
    }
}

#[cfg(test)]
mod tests {
    use protocol::liveness::{ANSWER_TIMEOUT, QUIC_KEEP_ALIVE};

    use super::*;

    #[test]
    fn idle_link_has_one_sided_keep_alives_and_both_ends_notice_a_cut() {
        let mut ends = [true, false].map(|is_dialler| KeepAlive::new(LinkLimits::default(), is_dialler));
        let (mut pings, mut traffic, mut timeouts) = ([0, 0], 0, [None, None]);
        for second in 0..1300 {
            let before = traffic;
            for (end, state) in ends.iter_mut().enumerate() {
                match state.poll((before, 0), QUIC_KEEP_ALIVE, Duration::from_secs(second)) {
                    Due::Ping if second < 1200 => {
                        traffic += 1;
                        pings[end] += u64::from(second >= 200);
                    }
                    Due::Timeout => timeouts[end] = timeouts[end].or(Some(second)),
                    Due::Ping | Due::Nothing => {}
                }
            }
        }
        assert_eq!(pings, [1000 / QUIC_KEEP_ALIVE.as_secs(), 0]);
        let latest = 1203 + (QUIC_KEEP_ALIVE + ANSWER_TIMEOUT).as_secs();
        assert!(timeouts.iter().all(|at| (1200..=latest).contains(&at.unwrap())), "{timeouts:?}");
    }
}
