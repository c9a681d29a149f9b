//! The timers of keep-alives, dials and probes. The transports and the simulation both take them from here.

use std::time::Duration;

/// The keep-alive interval of a new control link, and of every other link.
pub const MIN_KEEP_ALIVE: Duration = Duration::from_secs(5);

/// The longest keep-alive interval over QUIC. Many NATs forget a silent UDP flow after 30 seconds.
pub const QUIC_KEEP_ALIVE: Duration = Duration::from_secs(25);

/// The longest keep-alive interval over TCP. Many proxies close a silent connection after a minute.
pub const TCP_KEEP_ALIVE: Duration = Duration::from_secs(40);

/// The time without an answer to a keep-alive after which a link is lost.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// The timeout of a dial, with its handshake.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of a probe. It ends before TCP sends a third SYN.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(1900);

/// The UDP payload of a probe, in bytes.
pub const PROBE_BYTES: usize = 24;

/// The silence after which a control link of this age sends a keep-alive. It grows as the link proves stable, and both
/// ends compute it, so they need not agree on one.
#[must_use]
pub fn keep_alive_interval(age: Duration, ceiling: Duration) -> Duration {
    (age / 4).min(ceiling).max(MIN_KEEP_ALIVE)
}

/// An estimate of the silence that this site's NAT tolerates.
///
/// A NAT that forgets a flow breaks the link while the line is up, so the next dial succeeds at once. Two such breaks
/// in a row shorten the keep-alive interval for a day.
#[derive(Clone, Copy, Debug, Default)]
pub struct NatTimeout {
    /// The time of the last break, and the keep-alive interval then.
    broke: Option<(Duration, Duration)>,
    /// The time of the last break that a dial mended at once.
    suspected: Option<Duration>,
    /// The shortened interval, and its expiry.
    ceiling: Option<(Duration, Duration)>,
}

impl NatTimeout {
    const AT_ONCE: Duration = Duration::from_secs(6);
    const IN_A_ROW: Duration = Duration::from_secs(10 * 60);
    const VALIDITY: Duration = Duration::from_secs(24 * 3600);

    /// Notes that a link to a hub timed out while its keep-alive interval was `interval`.
    pub const fn link_lost(&mut self, interval: Duration, now: Duration) {
        self.broke = Some((now, interval));
    }

    /// Notes a successful dial.
    pub fn dialled(&mut self, now: Duration) {
        let Some((_, interval)) = self.broke.take().filter(|(at, _)| now <= *at + Self::AT_ONCE) else { return };
        if self.suspected.replace(now).is_some_and(|before| now <= before + Self::IN_A_ROW) {
            (self.ceiling, self.suspected) = (Some((interval * 3 / 5, now + Self::VALIDITY)), None);
        }
    }

    /// The longest keep-alive interval, if the NAT needs a shorter one than usual.
    #[must_use]
    pub fn ceiling(&self, now: Duration) -> Option<Duration> {
        self.ceiling.filter(|(_, expiry)| now < *expiry).map(|(ceiling, _)| ceiling)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keep_alives_shorten_only_after_repeated_breaks_on_a_working_line() {
        let seconds = Duration::from_secs;
        for (case, breaks, expected) in [
            ("a NAT that forgets", &[(100, 103), (220, 223)][..], Some(seconds(15))),
            ("one break", &[(100, 103)], None),
            ("outages", &[(100, 160), (220, 300)], None),
            ("a new address every night", &[(100, 103), (86_500, 86_503)], None),
        ] {
            let (mut nat, mut now) = (NatTimeout::default(), Duration::ZERO);
            for (lost, back) in breaks {
                nat.link_lost(QUIC_KEEP_ALIVE, seconds(*lost));
                now = seconds(*back);
                nat.dialled(now);
            }
            assert_eq!((nat.ceiling(now), nat.ceiling(now + NatTimeout::VALIDITY)), (expected, None), "{case}");
        }
    }
}
