//! Measures a link: round trip, loss and rates. It sends nothing itself. A [`Meter`] is shared by a link and its streams.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use protocol::identity::NodeKey;

use super::LinkTransport;

/// Rates are averages over one to two of these periods.
const PERIOD: Duration = Duration::from_secs(5);

/// The weight that packets keep in the loss after each period. An idle link sends few, so loss needs a longer memory.
const FADE: f64 = 0.95;

/// Bytes in the answer to a keep-alive over TCP.
const PONG: usize = 8;

/// The measurements of the links to one peer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LinkFigures {
    /// The other end.
    pub peer: NodeKey,
    /// The transport.
    pub path: LinkTransport,
    /// QUIC's estimate; over TCP the time of the last keep-alive, and `None` before the first.
    pub round_trip: Option<Duration>,
    /// The share of recently sent packets that were lost; `None` over TCP.
    pub loss: Option<f64>,
    /// Bytes per second to the peer: datagrams over QUIC, frames over TCP.
    pub sent_per_second: u64,
    /// Bytes per second from the peer.
    pub received_per_second: u64,
    /// The time since the link was opened.
    pub age: Duration,
}

/// The traffic of a link since it was opened.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) sent: u64,
    pub(super) received: u64,
    pub(super) packets: u64,
    pub(super) lost: u64,
}

/// Two earlier readings, and the faded sums of packets up to the newer one.
#[derive(Debug)]
struct Readings {
    older: (Duration, Totals),
    newer: (Duration, Totals),
    packets: f64,
    lost: f64,
    /// The last reading at which more had been received than before.
    heard: (Duration, u64),
}

/// The traffic counters and readings of one link.
#[derive(Debug)]
pub(super) struct Meter {
    opened: Duration,
    sent: AtomicU64,
    received: AtomicU64,
    /// The bytes read from a TCP connection, with the peer's keep-alives.
    pub(super) read: AtomicU64,
    round_trip: Mutex<Option<Duration>>,
    readings: Mutex<Readings>,
}

impl Meter {
    pub(super) fn new(opened: Duration) -> Self {
        let start = (opened, Totals::default());
        Self {
            opened,
            sent: AtomicU64::default(),
            received: AtomicU64::default(),
            read: AtomicU64::default(),
            round_trip: Mutex::default(),
            readings: Mutex::new(Readings { older: start, newer: start, packets: 0.0, lost: 0.0, heard: (opened, 0) }),
        }
    }

    pub(super) fn count_sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn count_received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The time of the last reading that found something new from the peer.
    pub(super) fn last_received(&self) -> Duration {
        self.readings.lock().unwrap_or_else(PoisonError::into_inner).heard.0
    }

    /// Takes the total of received bytes. Keep-alives pass it at each step, because an idle member measures seldom.
    pub(super) fn note_received(&self, total: u64, now: Duration) {
        let received = total + self.read.load(Ordering::Relaxed);
        let mut readings = self.readings.lock().unwrap_or_else(PoisonError::into_inner);
        if received > readings.heard.1 {
            readings.heard = (now, received);
        }
    }

    /// Records the round trip of a keep-alive.
    pub(super) fn record_round_trip(&self, time: Duration) {
        self.count_received(PONG);
        *self.round_trip.lock().unwrap_or_else(PoisonError::into_inner) = Some(time);
    }

    /// The round trip and the totals, for a transport that keeps no statistics of its own.
    pub(super) fn counted(&self) -> (Option<Duration>, Totals) {
        let (sent, received) = (self.sent.load(Ordering::Relaxed), self.received.load(Ordering::Relaxed));
        let round_trip = *self.round_trip.lock().unwrap_or_else(PoisonError::into_inner);
        (round_trip, Totals { sent, received, ..Totals::default() })
    }

    /// Takes a reading. The averages are recent only if this is called at least once in each period.
    pub(super) fn read(
        &self,
        (peer, path): (NodeKey, LinkTransport),
        (round_trip, totals): (Option<Duration>, Totals),
        now: Duration,
    ) -> LinkFigures {
        self.note_received(totals.received, now);
        let mut readings = self.readings.lock().unwrap_or_else(PoisonError::into_inner);
        let (last_at, last) = readings.newer;
        let packets = readings.packets + totals.packets.saturating_sub(last.packets) as f64;
        let lost = readings.lost + totals.lost.saturating_sub(last.lost) as f64;
        if now >= last_at + PERIOD {
            let (packets, lost) = (packets * FADE, lost * FADE);
            *readings = Readings { older: (last_at, last), newer: (now, totals), packets, lost, heard: readings.heard };
        }
        let (from, before) = readings.older;
        let seconds = now.saturating_sub(from).max(PERIOD).as_secs_f64();
        let rate = |bytes: u64, before: u64| (bytes.saturating_sub(before) as f64 / seconds).ceil() as u64;
        LinkFigures {
            peer,
            path,
            round_trip,
            loss: (packets > 0.0).then(|| (lost / packets).min(1.0)),
            sent_per_second: rate(totals.sent, before.sent),
            received_per_second: rate(totals.received, before.received),
            age: now.saturating_sub(self.opened),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_follow_the_last_seconds_and_loss_fades() {
        let (meter, mut totals) = (Meter::new(Duration::ZERO), Totals::default());
        let mut second = 0;
        let mut run = |seconds: u64, sent: u64, lost: u64| {
            let each = |_| {
                second += 1;
                totals = Totals {
                    sent: totals.sent + sent,
                    received: totals.received + 7,
                    packets: totals.packets + 10,
                    lost: totals.lost + lost,
                };
                meter.read((NodeKey([1; 32]), LinkTransport::Quic), (None, totals), Duration::from_secs(second))
            };
            (0..seconds).map(each).collect::<Vec<_>>().pop().unwrap()
        };
        let busy = run(32, 1000, 2);
        assert_eq!((busy.sent_per_second, busy.received_per_second, busy.age.as_secs()), (1000, 7, 32));
        assert!((busy.loss.unwrap() - 0.2).abs() < 1e-9, "{busy:?}");
        assert_eq!(run(10, 0, 0).sent_per_second, 0);
        assert!(run(600, 0, 0).loss.unwrap() < 0.001);
    }

    #[test]
    fn without_packet_counts_the_loss_is_unknown() {
        let meter = Meter::new(Duration::ZERO);
        meter.count_sent(500);
        let figures = meter.read((NodeKey([1; 32]), LinkTransport::Tcp), meter.counted(), PERIOD);
        assert_eq!((figures.loss, figures.round_trip, figures.sent_per_second), (None, None, 100));
    }
}
