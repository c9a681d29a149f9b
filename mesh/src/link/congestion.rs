//! Congestion control of QUIC links: a window that follows the delay of the path, not its losses.
//!
//! The window is the path's delivery rate times its least round trip plus a small allowance for queueing. So random loss
//! does not slow a link, a modem's queue stays short, and other traffic that fills the queue pushes this link back. Cubic
//! takes over on a LAN, where delay is mostly noise, and while a client waits behind somebody else's queue.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, Cubic, CubicConfig};
use quinn_proto::RttEstimator;

/// The name of this controller, for operators.
pub const QUIC_CONTROLLER: &str = "delay";

const INITIAL_WINDOW: u64 = 24_000;
const MAX_WINDOW: u64 = 64 << 20;

/// Packets that are added to every window. They make flows on one path converge to equal shares.
const SPARE_PACKETS: u64 = 3;

/// The allowance for queueing: this, but no more than the round trip and no less than a quarter of it.
const QUEUE: Duration = Duration::from_millis(25);

/// The factor on the allowance while a client waits, so that replication yields to a pull.
const URGENT: f64 = 1.4;

/// Paths with a shorter round trip are a LAN.
const LAN: Duration = Duration::from_millis(2);

/// The loss ratio above which losses indicate a queue overflow, and the number of packets it is measured over.
const OVERFLOW: f64 = 0.1;
const LOSS_SAMPLE: u64 = 200;

/// Rounds over which the best delivery rate counts.
const RATE_ROUNDS: usize = 6;

/// The queue is drained once per this interval or number of round trips, to measure the minimum round trip again.
const DRAIN_EVERY: Duration = Duration::from_secs(10);
const DRAIN_ROUNDS: u32 = 60;

/// The number of such intervals over which the least round trip counts.
const INTERVALS: usize = 4;

/// Rounds in a queue of twice the allowance after which a waiting client competes for it.
const CROWDED_ROUNDS: u32 = 3;

/// The state that a link shares with its controller.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// Whether a client waits for the bytes.
    pub(super) is_urgent: AtomicBool,
    /// The bytes that the peer has acknowledged.
    pub(super) delivered: AtomicU64,
    /// The size of the send buffer once the link carries blobs, or 0.
    pub(super) bulk_window: AtomicU64,
}

/// Makes a [`DelayWindow`] for each connection.
#[derive(Debug)]
pub(super) struct Factory;

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(DelayWindow::new(now, mtu))
    }
}

/// One round trip: it ends when a packet is acknowledged that was sent after its start.
#[derive(Clone, Copy, Debug)]
struct Round {
    start: Instant,
    acked: u64,
    lost: u64,
    least_rtt: Duration,
    /// Whether the sender ran out of data.
    is_app_limited: bool,
}

impl Round {
    const fn new(start: Instant) -> Self {
        Self { start, acked: 0, lost: 0, least_rtt: Duration::MAX, is_app_limited: false }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The window doubles each round. The number counts rounds in which the rate has not grown.
    Startup(u32),
    Steady,
    /// The window is halved for one round.
    Drain,
}

/// The delay-based congestion controller of one connection.
#[derive(Clone, Debug)]
pub(super) struct DelayWindow {
    pub(super) shared: Arc<Shared>,
    mtu: u16,
    window: u64,
    phase: Phase,
    round: Round,
    /// Delivery rates of the last rounds in bytes per second, and least round trips of the last intervals; newest first.
    rates: [f64; RATE_ROUNDS],
    least_rtts: [Duration; INTERVALS],
    drained: Instant,
    /// The share of the allowance that is used. Overflows shrink it.
    headroom: f64,
    /// Bytes acknowledged and lost since the last check for overflow.
    loss_sample: (u64, u64),
    crowded_rounds: u32,
    cubic: Option<Cubic>,
}

impl DelayWindow {
    fn new(now: Instant, mtu: u16) -> Self {
        Self {
            shared: Arc::default(),
            mtu,
            window: INITIAL_WINDOW,
            phase: Phase::Startup(0),
            round: Round::new(now),
            rates: [0.0; RATE_ROUNDS],
            least_rtts: [Duration::MAX; INTERVALS],
            drained: now,
            headroom: 1.0,
            loss_sample: (0, 0),
            crowded_rounds: 0,
            cubic: None,
        }
    }

    fn best_rate(&self) -> f64 {
        self.rates.into_iter().fold(0.0, f64::max)
    }

    fn acked(&mut self, now: Instant, sent: Instant, bytes: u64, is_app_limited: bool) {
        self.shared.delivered.fetch_add(bytes, Ordering::Relaxed);
        let rtt = now.saturating_duration_since(sent);
        self.least_rtts[0] = self.least_rtts[0].min(rtt);
        self.round.least_rtt = self.round.least_rtt.min(rtt);
        self.round.acked += bytes;
        self.round.is_app_limited |= is_app_limited;
        if matches!(self.phase, Phase::Startup(_)) && !is_app_limited {
            self.window = (self.window + bytes).min(MAX_WINDOW);
        }
        if sent >= self.round.start {
            let round = std::mem::replace(&mut self.round, Round::new(now));
            self.end_round(&round, now);
        }
    }

    fn end_round(&mut self, round: &Round, now: Instant) {
        let base = self.least_rtts.into_iter().min().unwrap_or_default();
        let is_urgent = self.shared.is_urgent.load(Ordering::Relaxed);
        let allowance = QUEUE.min(base).max(base / 4).mul_f64(if is_urgent { URGENT } else { 1.0 });
        let queue = round.least_rtt.saturating_sub(base);
        let (before, time) = (self.best_rate(), now.saturating_duration_since(round.start).max(base));
        let rate = round.acked as f64 / time.as_secs_f64().max(1e-6);
        if rate > before || !round.is_app_limited && self.phase != Phase::Drain {
            self.rates.rotate_right(1);
            self.rates[0] = rate;
        }
        let overflows = self.check_losses(round);
        self.crowded_rounds = if queue > 2 * allowance { self.crowded_rounds + 1 } else { 0 };
        let competes =
            is_urgent && (self.crowded_rounds >= CROWDED_ROUNDS || self.cubic.is_some() && queue > allowance / 2);
        self.use_cubic(base < LAN || competes, now);
        let path = self.best_rate() * (base + allowance.mul_f64(self.headroom)).as_secs_f64();
        let steady = path as u64 + SPARE_PACKETS * u64::from(self.mtu);
        (self.phase, self.window) = match self.phase {
            Phase::Startup(_) if round.is_app_limited && !overflows && queue < allowance / 2 => return,
            Phase::Startup(flat) if flat < 3 && !overflows && queue < allowance / 2 => {
                (Phase::Startup(if rate > 1.2 * before { 0 } else { flat + 1 }), self.window)
            }
            Phase::Steady if !round.is_app_limited && now > self.drained + DRAIN_EVERY.max(DRAIN_ROUNDS * base) => {
                self.least_rtts.rotate_right(1);
                (self.least_rtts[0], self.drained) = (round.least_rtt, now);
                (Phase::Drain, steady / 2)
            }
            // An empty queue means that the path has spare capacity.
            Phase::Steady
                if !round.is_app_limited
                    && queue < allowance.mul_f64(self.headroom) / 4
                    && round.lost * 20 <= round.acked =>
            {
                (Phase::Steady, steady.max((self.window + self.window / 4).min(2 * steady)))
            }
            Phase::Startup(_) | Phase::Steady | Phase::Drain => (Phase::Steady, steady),
        };
    }

    /// Returns whether the queue overflows, and adapts the headroom.
    fn check_losses(&mut self, round: &Round) -> bool {
        let (acked, lost) = (self.loss_sample.0 + round.acked, self.loss_sample.1 + round.lost);
        if acked + lost < LOSS_SAMPLE * u64::from(self.mtu) {
            self.loss_sample = (acked, lost);
            return false;
        }
        let overflows = lost as f64 > OVERFLOW * (acked + lost) as f64;
        self.headroom = (self.headroom * if overflows { 0.6 } else { 1.08 }).clamp(0.05, 1.0);
        self.loss_sample = (0, 0);
        overflows
    }

    fn use_cubic(&mut self, is_used: bool, now: Instant) {
        if !is_used {
            self.cubic = None;
        } else if self.cubic.is_none() {
            let mut config = CubicConfig::default();
            config.initial_window(self.window);
            self.cubic = Some(Cubic::new(Arc::new(config), now, self.mtu));
        }
    }
}

impl Controller for DelayWindow {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        if let Some(cubic) = &mut self.cubic {
            cubic.on_ack(now, sent, bytes, app_limited, rtt);
        }
        self.acked(now, sent, bytes, app_limited);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.round.lost += lost_bytes;
        if is_persistent {
            // The link was down, and may have come back as another one.
            *self = Self { shared: Arc::clone(&self.shared), least_rtts: self.least_rtts, ..Self::new(now, self.mtu) };
        } else if let Some(cubic) = &mut self.cubic {
            cubic.on_congestion_event(now, sent, false, lost_bytes);
        }
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.cubic.iter_mut().for_each(|cubic| cubic.on_mtu_update(mtu));
    }

    fn window(&self) -> u64 {
        let cubic = self.cubic.as_ref().map(Cubic::window);
        let is_lan = self.least_rtts.iter().any(|rtt| *rtt < LAN);
        let window = cubic.map_or(self.window, |cubic| if is_lan { cubic } else { cubic.max(self.window) });
        window.clamp(SPARE_PACKETS * u64::from(self.mtu), MAX_WINDOW)
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        INITIAL_WINDOW
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {

    use std::collections::VecDeque;

    use protocol::rng::SeededRandom;

    use super::*;

    const PACKET: u64 = 1400;

    /// Sends for a minute through a drop-tail queue. Returns, for the last 40 seconds, the share of the link that was
    /// used, the share of the packets that overflowed, and the mean time in the queue in ms.
    #[expect(clippy::disallowed_methods, reason = "quinn counts time from an instant; only differences matter")]
    fn send(mbit: f64, rtt_ms: u64, queue_ms: u64, loss_percent: usize) -> (f64, f64, f64) {
        let (start, mut random) = (Instant::now(), SeededRandom::new([1; 32]));
        let (mut control, per_packet) =
            (DelayWindow::new(start, 1400), Duration::from_secs_f64(PACKET as f64 / 125e3 / mbit));
        let (rtt, limit) = (Duration::from_millis(rtt_ms), Duration::from_millis(queue_ms));
        let (mut in_flight, mut free_at, mut credit) = (VecDeque::<(Instant, Instant, bool)>::new(), start, 0.0_f64);
        let (mut carried, mut dropped, mut queued) = (0.0, 0.0, 0.0);
        for ms in 0..60_000 {
            let (now, weight) = (start + Duration::from_millis(ms), f64::from(ms >= 20_000));
            while let Some((_, sent, is_lost)) = in_flight.pop_front_if(|(due, ..)| *due <= now) {
                if is_lost {
                    control.on_congestion_event(now, sent, false, PACKET)
                } else {
                    control.acked(now, sent, PACKET, false)
                }
            }
            // quinn paces at 1.25 windows a round trip.
            let step =
                1.25 * control.window() as f64 / (rtt + free_at.saturating_duration_since(now)).as_millis() as f64;
            credit = (credit + step).min(2.0 * step + PACKET as f64);
            while (in_flight.len() as u64 + 1) * PACKET <= control.window() && credit >= PACKET as f64 {
                let wait = free_at.saturating_duration_since(now);
                credit -= PACKET as f64;
                if wait > limit {
                    dropped += weight;
                } else {
                    free_at = now + wait + per_packet;
                    (carried, queued) = (carried + weight, queued + weight * wait.as_secs_f64() * 1e3);
                }
                in_flight.push_back((free_at + rtt, now, wait > limit || random.below(100) < loss_percent));
            }
        }
        (carried * per_packet.as_secs_f64() / 40.0, dropped / (carried + dropped), queued / carried)
    }

    #[test]
    fn it_fills_a_link_of_any_kind_and_keeps_its_queue_short() {
        for (mbit, rtt, queue, loss) in [
            (10.0, 50, 50, 0),
            (10.0, 50, 50, 5),
            (100.0, 600, 600, 5),
            (5.0, 30, 1000, 0),
            (0.5, 200, 2000, 1),
            (20.0, 30, 4, 0),
        ] {
            let (share, overflow, wait) = send(mbit, rtt, queue, loss);
            let is_short = wait < 100.0_f64.max(rtt as f64 * 0.7);
            assert!(
                share > 0.9 && overflow < 0.1 && is_short,
                "{mbit} {rtt} {queue} {loss}: {share} {overflow} {wait}"
            );
        }
    }
}
