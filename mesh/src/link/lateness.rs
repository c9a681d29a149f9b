//! The lateness of a QUIC sender: how long a busy machine keeps it from sending what its window allows. Pure.
//!
//! quinn's pacer saves up only 2 ms of the window, so a sender that wakes late loses the rest of each pause. The pacer takes
//! its rate from the window that the controller reports, which is why [`Lateness::paced_window`] reports a larger one while
//! the real one has room.

use std::time::{Duration, Instant};

/// The time for which quinn's pacer saves up, and the packets that it always may.
const PACER_INTERVAL: Duration = Duration::from_millis(2);
const PACER_PACKETS: u64 = 10;

/// The pacer sends this many windows in a round trip.
const PACER_GAIN: f64 = 1.25;

/// The most packets that quinn sends before it tells the controller.
const BATCH_PACKETS: u64 = 10;

/// The longest pause that is made up for.
const MAX_LATENESS: Duration = Duration::from_millis(100);

/// The share of the estimate that outlasts a round. A sender that fills its window shows no lateness, so the estimate must
/// fall slowly.
const DECAY: f64 = 0.9;

/// The bytes that a sender has in flight, and its pauses.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lateness {
    in_flight: u64,
    /// The time of the last packet, and the bytes in flight with it.
    last_send: Option<(Instant, u64)>,
    /// The lateness that has been counted for the pause since then.
    counted: Duration,
    /// The sum and the longest of the late pauses in this round.
    total: Duration,
    longest: Duration,
    /// The last time that the sender ran, and the longest time in this round for which it did not, for whatever cause.
    last_run: Option<Instant>,
    longest_rest: Duration,
    /// The longest pause of the previous round, if that round was late.
    previous: Duration,
    estimate: Duration,
}

impl Lateness {
    /// The pause that the sender has to expect. It is zero on a machine that keeps up.
    pub(super) const fn estimate(&self) -> Duration {
        self.estimate
    }

    /// The bytes that were in flight when the last packet left.
    pub(super) fn last_flight(&self) -> u64 {
        self.last_send.map_or(0, |(_, in_flight)| in_flight)
    }

    /// Records that the sender runs.
    pub(super) fn runs(&mut self, now: Instant) {
        let rest = self.last_run.replace(now).map(|before| now.saturating_duration_since(before));
        self.longest_rest = self.longest_rest.max(rest.unwrap_or_default());
    }

    pub(super) fn sent(&mut self, now: Instant, bytes: u64) {
        self.runs(now);
        self.in_flight += bytes;
        self.last_send = Some((now, self.in_flight));
        self.counted = Duration::ZERO;
    }

    pub(super) const fn lost(&mut self, bytes: u64) {
        self.in_flight = self.in_flight.saturating_sub(bytes);
    }

    pub(super) const fn set_in_flight(&mut self, bytes: u64) {
        self.in_flight = bytes;
    }

    /// Records that the sender still has data at `now`. A pause counts if the window had room when it began.
    pub(super) fn has_data(&mut self, now: Instant, window: u64, round_trip: Duration, mtu: u16) {
        let Some((sent, in_flight)) = self.last_send else { return };
        let packet = u64::from(mtu);
        if in_flight + 2 * packet >= window {
            return;
        }
        let least_burst = round_trip.mul_f64((PACER_PACKETS * packet) as f64 / window as f64);
        let planned = least_burst.max(PACER_INTERVAL);
        let pause = now.saturating_duration_since(sent);
        // Timers are exact to a millisecond or two.
        if pause > planned + PACER_INTERVAL {
            let lateness = pause.saturating_sub(planned);
            self.total += lateness.saturating_sub(self.counted);
            self.counted = lateness;
            self.longest = self.longest.max(pause);
        }
    }

    /// Ends a round, and returns whether the sender lost more of it than the pacer's gain makes up for. One such round
    /// changes no estimate, because every machine stalls now and then.
    pub(super) fn end_round(&mut self, length: Duration) -> bool {
        let was_late = self.total > length.mul_f64(1.0 - 1.0 / PACER_GAIN);
        let longest = if was_late { self.longest.min(MAX_LATENESS) } else { Duration::ZERO };
        let estimate = self.estimate.mul_f64(DECAY).max(longest.min(self.previous));
        // A machine that is free again shows it at once.
        let estimate = estimate.min(std::mem::take(&mut self.longest_rest));
        self.estimate = if estimate > PACER_INTERVAL { estimate } else { Duration::ZERO };
        self.previous = longest;
        self.total = Duration::ZERO;
        self.longest = Duration::ZERO;
        was_late
    }

    /// The window that lets the pacer save up for a pause, or for a `share` of it where bursts overflow a queue. It admits no
    /// more bytes into flight than `window` does.
    pub(super) fn paced_window(&self, window: u64, share: f64, mtu: u16) -> u64 {
        let has_room = self.in_flight + BATCH_PACKETS * u64::from(mtu) < window;
        if self.estimate.is_zero() || !has_room {
            return window;
        }
        let paced = window as f64 * share * PACER_GAIN * self.estimate.div_duration_f64(PACER_INTERVAL);
        // quinn does not pace a larger window at all.
        (paced as u64).clamp(window, u64::from(u32::MAX))
    }
}
