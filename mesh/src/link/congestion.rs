//! Congestion control of QUIC links: a window that follows the delay of the path, not its losses.
//!
//! The window is the path's delivery rate times its least round trip plus a small allowance for queueing. So random loss
//! does not slow a link, a modem's queue stays short, and other traffic that fills the queue pushes this link back. Cubic
//! takes over on a LAN, where delay is mostly noise, and while a client waits behind somebody else's queue.
//!
//! Only the path shrinks the window. A sender that runs out of data, or that a busy machine wakes late, learns nothing about it.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, Cubic, CubicConfig};
use quinn_proto::RttEstimator;

use super::bottleneck::{Bottleneck, Limit};
use super::lateness::Lateness;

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
    /// The bytes that may be in flight. quinn's statistics have the window of the pacer instead.
    pub(super) window: AtomicU64,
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
    /// The share of the allowance that is used, and of the bursts of a late sender. Overflows shrink it.
    headroom: f64,
    /// Bytes acknowledged and lost since the last check for overflow.
    loss_sample: (u64, u64),
    crowded_rounds: u32,
    cubic: Option<Cubic>,
    lateness: Lateness,
    /// The round trip at the last acknowledgement, if data was waiting then.
    backlog_rtt: Option<Duration>,
    pub(super) bottleneck: Bottleneck,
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
            lateness: Lateness::default(),
            backlog_rtt: None,
            bottleneck: Bottleneck::default(),
        }
    }

    fn base_rtt(&self) -> Duration {
        self.least_rtts.into_iter().min().unwrap_or_default()
    }

    /// The bytes that may be in flight.
    fn flight_limit(&self) -> u64 {
        let cubic = self.cubic.as_ref().map(Cubic::window);
        let is_lan = self.base_rtt() < LAN;
        let window = cubic.map_or(self.window, |cubic| if is_lan { cubic } else { cubic.max(self.window) });
        window.clamp(SPARE_PACKETS * u64::from(self.mtu), MAX_WINDOW)
    }

    fn best_rate(&self) -> f64 {
        self.rates.into_iter().fold(0.0, f64::max)
    }

    /// Counts the time since the last packet, if data was waiting. A sender that wakes may first send or first read
    /// acknowledgements, so both call this.
    fn count_pause(&mut self, now: Instant) {
        if let Some(round_trip) = self.backlog_rtt {
            self.lateness.has_data(now, self.flight_limit(), round_trip, self.mtu);
        }
    }

    fn acked(&mut self, now: Instant, sent: Instant, bytes: u64, is_app_limited: bool) {
        self.shared.delivered.fetch_add(bytes, Ordering::Relaxed);
        let rtt = now.saturating_duration_since(sent);
        self.least_rtts[0] = self.least_rtts[0].min(rtt);
        self.round.least_rtt = self.round.least_rtt.min(rtt);
        self.round.acked += bytes;
        self.round.is_app_limited |= is_app_limited;
        self.lateness.runs(now);
        self.backlog_rtt = (!is_app_limited).then_some(self.round.least_rtt);
        self.count_pause(now);
        // A window that the sender does not use is not tested by the path, so it must not grow.
        let is_used = !is_app_limited && self.window < 2 * self.lateness.last_flight();
        if matches!(self.phase, Phase::Startup(_)) && is_used {
            self.window = (self.window + bytes).min(MAX_WINDOW);
        }
        if sent >= self.round.start {
            let round = std::mem::replace(&mut self.round, Round::new(now));
            self.end_round(&round, now);
        }
    }

    fn end_round(&mut self, round: &Round, now: Instant) {
        let base = self.base_rtt();
        let is_urgent = self.shared.is_urgent.load(Ordering::Relaxed);
        let allowance = QUEUE.min(base).max(base / 4).mul_f64(if is_urgent { URGENT } else { 1.0 });
        let was_late = self.lateness.end_round(now.saturating_duration_since(round.start));
        // A late sender also reads its acknowledgements late, and that is no queue of the path.
        let unqueued = base + self.lateness.estimate();
        let queue = round.least_rtt.saturating_sub(unqueued);
        let overflows = self.check_losses(round);
        let is_path_idle = !overflows && queue < allowance / 2;
        let is_sender_limited = round.is_app_limited || was_late && is_path_idle;
        let (before, time) = (self.best_rate(), now.saturating_duration_since(round.start).max(base));
        let rate = round.acked as f64 / time.as_secs_f64().max(1e-6);
        if rate > before || !is_sender_limited && self.phase != Phase::Drain {
            self.rates.rotate_right(1);
            self.rates[0] = rate;
        }
        if was_late || !round.is_app_limited {
            let sender_limit = if was_late { Limit::Machine } else { Limit::Window };
            let limit = if is_path_idle { sender_limit } else { Limit::Path };
            self.bottleneck.add(limit, self.best_rate() as u64);
        }
        self.crowded_rounds = if queue > 2 * allowance { self.crowded_rounds + 1 } else { 0 };
        let competes =
            is_urgent && (self.crowded_rounds >= CROWDED_ROUNDS || self.cubic.is_some() && queue > allowance / 2);
        self.use_cubic(base < LAN || competes, now);
        let path = self.best_rate() * (unqueued + allowance.mul_f64(self.headroom)).as_secs_f64();
        let steady = path as u64 + SPARE_PACKETS * u64::from(self.mtu);
        // A few messages fill no queue, so their delay says nothing about the rate of the path.
        let is_trickle = round.is_app_limited && round.acked < INITIAL_WINDOW / 2 && !overflows;
        (self.phase, self.window) = match self.phase {
            Phase::Startup(_) if is_sender_limited && is_path_idle || is_trickle => return,
            Phase::Startup(flat) if flat < 3 && is_path_idle => {
                (Phase::Startup(if rate > 1.2 * before { 0 } else { flat + 1 }), self.window)
            }
            Phase::Steady if !is_sender_limited && now > self.drained + DRAIN_EVERY.max(DRAIN_ROUNDS * base) => {
                self.least_rtts.rotate_right(1);
                (self.least_rtts[0], self.drained) = (round.least_rtt, now);
                (Phase::Drain, steady / 2)
            }
            Phase::Steady if was_late && is_path_idle => (Phase::Steady, steady.max(self.window)),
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
    fn on_sent(&mut self, now: Instant, bytes: u64, _last_packet_number: u64) {
        self.count_pause(now);
        self.lateness.sent(now, bytes);
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        if let Some(cubic) = &mut self.cubic {
            cubic.on_ack(now, sent, bytes, app_limited, rtt);
        }
        self.acked(now, sent, bytes, app_limited);
    }

    fn on_end_acks(&mut self, _now: Instant, in_flight: u64, _app_limited: bool, _largest_acked: Option<u64>) {
        self.lateness.set_in_flight(in_flight);
        self.shared.window.store(self.flight_limit(), Ordering::Relaxed);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.lateness.lost(lost_bytes);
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
        self.lateness.paced_window(self.flight_limit(), self.headroom, self.mtu)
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
#[path = "congestion_tests.rs"]
mod tests;
