//! The receive windows of an HTTP/2 connection.
//!
//! A client can send one window in each round trip, and the machine may have to hold all of it. So the windows are small,
//! and grow only while an authorised upload runs: by its rate times the round trip, and out of the node's budget.

use std::time::Duration;

use bytes::Bytes;
use h2::server::Connection;
use protocol::io::Clock;
use tokio::io::{AsyncRead, AsyncWrite};

use super::budget::{WindowBudget, WindowShare};
use super::pings::RoundTrip;
use super::request_body::OpenBodies;

/// The first window of a stream, which is enough for a local network.
pub(super) const STREAM_WINDOW: u32 = 256 << 10;
/// The first window of a connection. One unread body can't fill it.
pub(super) const CONNECTION_WINDOW: u32 = 2 * STREAM_WINDOW;
/// The most that the window of one connection grows by. It carries about 1 Gbit/s over 100 ms.
pub(super) const MAX_GROWTH: u32 = 16 << 20;

/// The window, as a multiple of the bytes of one round trip. A change takes two round trips to show, in which TCP's slow
/// start quadruples the rate.
const HEADROOM: u128 = 4;
/// The longest round trip that counts. A client that delays its pongs could otherwise hold the budget with a trickle.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);

/// The shortest time over which a rate is measured, so that one burst on a local network does not count as a rate.
const MIN_SAMPLE: Duration = Duration::from_millis(20);

/// The start of a measurement of the uploads' rate.
#[derive(Clone, Copy)]
struct Sample {
    time: Duration,
    uploaded: u64,
}

/// The windows of one connection.
pub(super) struct Windows<'a> {
    bodies: &'a OpenBodies,
    round_trip: &'a RoundTrip,
    budget: &'a WindowBudget,
    clock: &'a dyn Clock,
    sample: Option<Sample>,
    /// The growth. A connection that needs none does not count as a holder of the budget.
    share: Option<WindowShare>,
    are_streams_wide: bool,
}

impl<'a> Windows<'a> {
    pub(super) fn new(
        bodies: &'a OpenBodies,
        round_trip: &'a RoundTrip,
        budget: &'a WindowBudget,
        clock: &'a dyn Clock,
    ) -> Self {
        bodies.lock().window = CONNECTION_WINDOW;
        Self { bodies, round_trip, budget, clock, sample: None, share: None, are_streams_wide: false }
    }

    /// Brings the windows up to date.
    pub(super) fn adjust<S>(&mut self, connection: &mut Connection<S, Bytes>)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut bodies = self.bodies.lock();
        if bodies.uploads == 0 {
            self.sample = None;
            self.share = None;
        } else {
            self.follow_rate(Sample { time: self.clock.monotonic(), uploaded: bodies.uploaded });
        }
        let window = CONNECTION_WINDOW + self.growth();
        if window != bodies.window {
            bodies.window = window;
            connection.set_target_window_size(window);
        }
        // The streams' windows open once, and the connection's window bounds them from then on. They never shrink,
        // because `h2` would then owe a stream an update that it sends only after more data.
        if window > CONNECTION_WINDOW && !self.are_streams_wide {
            self.are_streams_wide = connection.set_initial_window_size(STREAM_WINDOW + MAX_GROWTH).is_ok();
        }
    }

    fn growth(&self) -> u32 {
        self.share.as_ref().map_or(0, WindowShare::bytes)
    }

    /// Resizes the share once in each round trip.
    fn follow_rate(&mut self, now: Sample) {
        let start = *self.sample.get_or_insert(now);
        let elapsed = now.time.saturating_sub(start.time);
        let Some(round_trip) = self.round_trip.shortest().filter(|time| elapsed >= MIN_SAMPLE.max(*time)) else {
            return;
        };
        self.sample = Some(now);
        let wanted = wanted_growth(self.growth(), now.uploaded - start.uploaded, elapsed, round_trip);
        if wanted == 0 {
            self.share = None;
            return;
        }
        self.share.get_or_insert_with(|| self.budget.share()).resize(wanted);
        // A busy moment may have made a near client look distant.
        self.round_trip.measure_again();
    }
}

/// The growth for uploads that brought `bytes` in `elapsed`. A window shrinks by at most a quarter, to outlast a pause.
fn wanted_growth(growth: u32, bytes: u64, elapsed: Duration, round_trip: Duration) -> u32 {
    let needed = HEADROOM * u128::from(bytes) * round_trip.min(MAX_ROUND_TRIP).as_micros() / elapsed.as_micros();
    let window = u32::try_from(needed).unwrap_or(u32::MAX).max((STREAM_WINDOW + growth) / 4 * 3);
    window.saturating_sub(STREAM_WINDOW).min(MAX_GROWTH)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const FAR: Duration = Duration::from_millis(100);

    #[test]
    fn growth_follows_rate_times_round_trip() {
        assert_eq!(wanted_growth(0, 125_000_000, SECOND, Duration::from_micros(300)), 0, "a fast local link");
        assert_eq!(wanted_growth(0, 500_000, SECOND, FAR), 0, "a slow distant link");
        assert_eq!(wanted_growth(0, 50_000, SECOND, 10 * SECOND), 0, "a trickle with late pongs");
        assert_eq!(wanted_growth(0, 10_000_000, SECOND, FAR), 4_000_000 - STREAM_WINDOW);
        assert_eq!(wanted_growth(0, u64::MAX, SECOND, FAR), MAX_GROWTH);
    }

    #[test]
    fn growth_outlasts_a_pause_and_ends_without_data() {
        let after_pause = |growth: &u32| Some(wanted_growth(*growth, 0, FAR, FAR));
        let growths: Vec<_> = std::iter::successors(Some(MAX_GROWTH), after_pause).take(16).collect();
        assert!(growths[1] > MAX_GROWTH / 2);
        assert_eq!(growths[15], 0);
    }
}
