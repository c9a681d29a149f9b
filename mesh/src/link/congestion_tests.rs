//! The congestion controller behind a model of quinn's pacer, on a path with a drop-tail queue.

use std::collections::VecDeque;
use std::ops::Range;

use protocol::rng::SeededRandom;

use super::*;
use crate::link::HeldBack;

const MTU: u16 = 1400;
const PACKET: u64 = MTU as u64;

#[derive(Clone, Copy, Debug)]
struct Path {
    mbit: f64,
    rtt_ms: u64,
    queue_ms: u64,
    loss_percent: usize,
}

impl Path {
    const fn new(mbit: f64, rtt_ms: u64, queue_ms: u64, loss_percent: usize) -> Self {
        Self { mbit, rtt_ms, queue_ms, loss_percent }
    }
}

#[derive(Debug)]
struct Outcome {
    /// The share of the link that was used.
    share: f64,
    /// The share of the packets that overflowed the queue.
    overflow: f64,
    /// The mean time in the queue.
    wait_ms: f64,
    /// The verdict at the end.
    held_back: Option<HeldBack>,
}

struct Packet {
    sent: Instant,
    /// The time at which the sender can know its fate.
    due: Instant,
    is_lost: bool,
}

/// A part of the work of a sender that has woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Read,
    Send,
}

/// The orders of that work. The pacer's timer and the socket wake different tasks, and either may run first.
const ORDERS: [&[Step]; 2] = [&[Step::Read, Step::Send], &[Step::Send, Step::Read, Step::Send]];

/// Sends until the end of `measured_ms`. In each millisecond, `budget` tells how many packets the sender's machine lets it
/// send; with 0 it does not run at all.
fn send(path: Path, measured_ms: Range<u64>, budget: impl Fn(u64) -> u64) -> Outcome {
    send_in_order(ORDERS[0], path, measured_ms, budget)
}

#[expect(clippy::disallowed_methods, reason = "quinn counts time from an instant; only differences matter")]
fn send_in_order(steps: &[Step], path: Path, measured_ms: Range<u64>, budget: impl Fn(u64) -> u64) -> Outcome {
    let start = Instant::now();
    let mut random = SeededRandom::new([1; 32]);
    let mut control = DelayWindow::new(start, MTU);
    let per_packet = Duration::from_secs_f64(PACKET as f64 / 125e3 / path.mbit);
    let rtt = Duration::from_millis(path.rtt_ms);
    let mut smoothed_rtt = rtt.as_secs_f64();
    let mut in_flight = VecDeque::<Packet>::new();
    let mut free_at = start;
    let mut last_run = start;
    let mut tokens = 0.0_f64;
    let mut carried = 0.0;
    let mut dropped = 0.0;
    let mut queued_ms = 0.0;
    for ms in (0..measured_ms.end).filter(|ms| budget(*ms) > 0) {
        let now = start + Duration::from_millis(ms);
        let weight = f64::from(measured_ms.contains(&ms));
        let mut allowed = budget(ms);
        for step in steps {
            if *step == Step::Read {
                while let Some(packet) = in_flight.pop_front_if(|packet| packet.due <= now) {
                    if packet.is_lost {
                        control.on_congestion_event(now, packet.sent, false, PACKET);
                    } else {
                        control.acked(now, packet.sent, PACKET, false);
                        control.on_end_acks(now, in_flight.len() as u64 * PACKET, false, None);
                        smoothed_rtt += ((now - packet.sent).as_secs_f64() - smoothed_rtt) / 8.0;
                    }
                }
                continue;
            }
            let rate = control.window() as f64 / smoothed_rtt;
            let capacity = (rate * 0.002).clamp(10.0 * PACKET as f64, 256.0 * PACKET as f64);
            tokens = (tokens + 1.25 * rate * (now - last_run).as_secs_f64()).min(capacity);
            last_run = now;
            while allowed > 0 {
                if (in_flight.len() as u64 + 1) * PACKET > control.window() || tokens < PACKET as f64 {
                    break;
                }
                allowed -= 1;
                tokens -= PACKET as f64;
                control.on_sent(now, PACKET, 0);
                let wait = free_at.saturating_duration_since(now);
                let overflows = wait > Duration::from_millis(path.queue_ms);
                if overflows {
                    dropped += weight;
                } else {
                    free_at = now + wait + per_packet;
                    carried += weight;
                    queued_ms += weight * wait.as_secs_f64() * 1e3;
                }
                let is_lost = overflows || random.below(100) < path.loss_percent;
                in_flight.push_back(Packet { sent: now, due: free_at + rtt, is_lost });
                assert!(
                    in_flight.len() as u64 * PACKET <= control.flight_limit(),
                    "the pacer's window admits too much"
                );
            }
        }
    }
    let seconds = (measured_ms.end - measured_ms.start) as f64 / 1e3;
    Outcome {
        share: carried * per_packet.as_secs_f64() / seconds,
        overflow: dropped / (carried + dropped),
        wait_ms: queued_ms / carried,
        held_back: control.bottleneck.held_back(),
    }
}

/// A machine that runs the sender for `on` ms, and then keeps it waiting for `off` ms.
fn busy(on: u64, off: u64, packets: u64) -> impl Fn(u64) -> u64 {
    move |ms| if ms % (on + off) < on { packets } else { 0 }
}

#[test]
fn it_fills_a_link_of_any_kind_and_keeps_its_queue_short() {
    for path in [
        Path::new(10.0, 50, 50, 0),
        Path::new(10.0, 50, 50, 5),
        Path::new(100.0, 600, 600, 5),
        Path::new(5.0, 30, 1000, 0),
        Path::new(0.5, 200, 2000, 1),
        Path::new(20.0, 30, 4, 0),
    ] {
        let outcome = send(path, 20_000..60_000, |_| u64::MAX);
        let is_short = outcome.wait_ms < 100.0_f64.max(path.rtt_ms as f64 * 0.7);
        assert!(outcome.share > 0.9 && outcome.overflow < 0.1 && is_short, "{path:?}: {outcome:?}");
    }
}

#[test]
fn a_sender_that_wakes_late_gets_what_its_machine_or_its_path_allows() {
    let packets_per_ms = 100;
    for path in [Path::new(500.0, 100, 100, 0), Path::new(100.0, 100, 100, 1), Path::new(20.0, 50, 100, 0)] {
        let punctual = send(path, 3_000..8_000, |_| u64::MAX);
        for (on, off) in [(1, 4), (1, 9), (3, 14), (10, 50), (10, 60)] {
            let machine_mbit = (packets_per_ms * PACKET * on) as f64 / (on + off) as f64 / 125.0;
            let possible = (machine_mbit / path.mbit).min(1.0);
            for steps in ORDERS {
                let outcome = send_in_order(steps, path, 3_000..8_000, busy(on, off, packets_per_ms));
                let is_short = outcome.wait_ms < punctual.wait_ms + (2 * off) as f64;
                assert!(
                    outcome.share > 0.8 * possible && outcome.overflow < 0.1 && is_short,
                    "{on} ms in {}, {steps:?}, {path:?}: {outcome:?} of {possible}",
                    on + off
                );
            }
        }
    }
}

#[test]
fn a_sender_whose_machine_is_free_again_fills_the_path_like_a_new_one() {
    let late = busy(1, 9, 20);
    let path = Path::new(100.0, 100, 50, 0);
    let outcome = send(path, 10_000..15_000, |ms| if ms < 10_000 { late(ms) } else { u64::MAX });
    let new = send(path, 0..5_000, |_| u64::MAX);
    assert!(outcome.share >= new.share && outcome.overflow < 1.2 * new.overflow, "{outcome:?} against {new:?}");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "quinn counts time from an instant; only differences matter")]
fn a_late_answer_on_an_idle_link_keeps_the_slow_start_for_the_first_blob() {
    let start = Instant::now();
    let mut control = DelayWindow::new(start, MTU);
    for (second, rtt_ms) in [(1, 100), (2, 150), (3, 100)] {
        let sent = start + Duration::from_secs(second);
        control.on_sent(sent, 100, 0);
        control.acked(sent + Duration::from_millis(rtt_ms), sent, 100, true);
    }
    assert_eq!(control.phase, Phase::Startup(0));
    assert_eq!(control.flight_limit(), INITIAL_WINDOW);
}

#[test]
fn the_bursts_of_a_late_sender_yield_to_a_short_queue() {
    let outcome = send(Path::new(50.0, 50, 4, 0), 5_000..15_000, busy(1, 19, 100));
    assert!(outcome.overflow < 0.15, "{outcome:?}");
}

#[test]
fn a_sender_knows_that_its_machine_holds_it_back_until_that_is_free() {
    let path = Path::new(100.0, 100, 100, 0);
    // The machine allows 2.8 MB/s.
    let late = busy(1, 9, 20);
    let held = send(path, 0..2_000, &late).held_back.unwrap();
    assert!((2_000_000..3_500_000).contains(&held.rate) && held.path_rate.is_none(), "{held:?}");
    let freed = send(path, 0..3_000, |ms| if ms < 2_000 { late(ms) } else { u64::MAX });
    assert_eq!(freed.held_back, None);
}

#[test]
fn a_busy_sender_does_not_take_a_thin_path_for_a_wide_one() {
    for path in [Path::new(12.0, 20, 50, 0), Path::new(2.0, 100, 200, 1), Path::new(20.0, 50, 100, 0)] {
        for (on, off) in [(1, 0), (1, 4), (1, 9), (3, 14), (10, 50)] {
            // Receivers ask for a delta as early as in the slow start.
            for end in [140, 200, 400, 3_000] {
                for steps in ORDERS {
                    let held = send_in_order(steps, path, 0..end, busy(on, off, 100)).held_back;
                    let is_right = held.is_none_or(|held| held.path_rate.is_some_and(|rate| rate < 5_000_000));
                    assert!(is_right, "{on} ms in {}, {steps:?}, {path:?}, after {end} ms: {held:?}", on + off);
                }
            }
        }
    }
}
