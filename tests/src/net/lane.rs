//! [`Lane`]: one direction of a link. It decides when a packet arrives, if ever. It is given the time, and does no I/O.
//!
//! A packet waits until the ones before it are sent (rate, queue), may be lost, and is then delayed. A reordered packet
//! skips the delay, and arrives ahead of others. The same seed loses the same packets of the same traffic.

use std::collections::VecDeque;
use std::time::Duration;

use protocol::rng::SeededRandom;

/// The most packets in flight. More are dropped, regardless of the shape.
const MOST: usize = 65_536;

/// Longest packet, in bytes.
pub(super) const MTU: usize = 1500;

/// The lag after which a delivery counts as late.
const LATE: Duration = Duration::from_millis(10);

/// The rate, delay and faults of one direction. The default has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// Bits a second; zero: no limit.
    pub rate: u64,
    /// From the end of sending to arrival.
    pub delay: Duration,
    /// Size of the drop-tail queue, in packets of full length. Shorter packets take less room.
    pub queue: usize,
    /// Lost packets per thousand.
    pub loss: u16,
    /// Packets per thousand that arrive without the delay.
    pub reorder: u16,
}

impl Default for Shape {
    fn default() -> Self {
        Self { rate: 0, delay: Duration::ZERO, queue: 1000, loss: 0, reorder: 0 }
    }
}

impl Shape {
    /// A line with this delay and no other fault.
    #[must_use]
    pub fn delayed(milliseconds: u64) -> Self {
        Self { delay: Duration::from_millis(milliseconds), ..Self::default() }
    }

    /// A line of `megabits` Mbit/s each way with this round trip in milliseconds. Its queue holds one round trip, and
    /// at least 50 ms.
    #[must_use]
    pub fn line(megabits: u64, round_trip: u64) -> Self {
        let delay = Duration::from_millis(round_trip) / 2;
        Self { rate: megabits * 1_000_000, delay, ..Self::default() }.with_queue(round_trip.max(50))
    }

    /// The same line with a queue that takes `milliseconds` to drain.
    #[must_use]
    pub fn with_queue(self, milliseconds: u64) -> Self {
        Self { queue: (self.rate * milliseconds).div_ceil(8000 * MTU as u64) as usize, ..self }
    }

    fn time_to_send(&self, bytes: usize) -> Duration {
        Duration::from_nanos((bytes as u64).saturating_mul(8_000_000_000).checked_div(self.rate).unwrap_or(0))
    }
}

/// The traffic counters of one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Packets that arrived.
    pub packets: u64,
    /// Their bytes, from the IP header on.
    pub bytes: u64,
    /// Packets that did not: lost, cut off, or with no room in the queue.
    pub lost: u64,
    /// Bytes of all packets that were sent, whether they arrived or not.
    pub offered: u64,
    /// Packets that arrived more than 10 ms after their time, because the machine was busy.
    pub late: u64,
}

/// One direction of a link.
#[derive(Debug)]
pub(super) struct Lane {
    pub(super) shape: Shape,
    pub(super) counts: Counts,
    is_cut: bool,
    draw: SeededRandom,
    /// The time at which the last queued packet has been sent.
    free: Duration,
    /// Packets in the order of their arrival, each with its time.
    coming: VecDeque<(Duration, Vec<u8>)>,
}

impl Lane {
    pub(super) fn new(shape: Shape, seed: u64) -> Self {
        let mut long = [0; 32];
        long[..8].copy_from_slice(&seed.to_le_bytes());
        Self {
            shape,
            counts: Counts::default(),
            is_cut: false,
            draw: SeededRandom::new(long),
            free: Duration::ZERO,
            coming: VecDeque::new(),
        }
    }

    /// Cuts the lane, which also drops the packets in flight, or restores it.
    pub(super) fn cut(&mut self, is_cut: bool) {
        self.is_cut = is_cut;
        if is_cut {
            self.counts.lost += self.coming.len() as u64;
            self.coming.clear();
            self.free = Duration::ZERO;
        }
    }

    /// Sends a packet.
    pub(super) fn take(&mut self, packet: &[u8], now: Duration) {
        let shape = self.shape;
        self.counts.offered += packet.len() as u64;
        let out = self.free.max(now) + shape.time_to_send(packet.len());
        let is_full = shape.rate > 0 && out > now + shape.time_to_send(shape.queue * MTU);
        if self.is_cut || is_full || self.coming.len() >= MOST {
            self.counts.lost += 1;
            return;
        }
        self.free = out;
        // One draw decides both, so that a change of one share does not move the other's packets.
        let draw = if shape.loss > 0 || shape.reorder > 0 { self.draw.bits() } else { 0 };
        if draw % 1000 < u64::from(shape.loss) {
            self.counts.lost += 1;
            return;
        }
        let arrives = if draw / 1000 % 1000 < u64::from(shape.reorder) { out } else { out + shape.delay };
        match self.coming.back() {
            Some((last, _)) if *last > arrives => {
                let place = self.coming.partition_point(|(at, _)| *at <= arrives);
                self.coming.insert(place, (arrives, packet.to_vec()));
            }
            _ => self.coming.push_back((arrives, packet.to_vec())),
        }
    }

    /// The next packet that has arrived.
    pub(super) fn arrived(&mut self, now: Duration) -> Option<Vec<u8>> {
        let overdue = now.checked_sub(self.next()?)?;
        let (_, packet) = self.coming.pop_front()?;
        self.counts.packets += 1;
        self.counts.bytes += packet.len() as u64;
        self.counts.late += u64::from(overdue > LATE);
        Some(packet)
    }

    /// The time of the next arrival.
    pub(super) fn next(&self) -> Option<Duration> {
        self.coming.front().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// Sends `count` packets of 125 bytes at once. Returns those that arrive, with their times in milliseconds.
    fn arrivals(shape: Shape, seed: u64, count: u8) -> (Vec<(u8, u128)>, Counts) {
        let mut lane = Lane::new(shape, seed);
        for packet in 0..count {
            lane.take(&[packet; 125], Duration::ZERO);
        }
        let mut seen = Vec::new();
        while let Some(at) = lane.next() {
            assert!(
                at == Duration::ZERO || lane.arrived(at - Duration::from_nanos(1)).is_none(),
                "not before its time"
            );
            seen.extend(lane.arrived(at).map(|packet| (packet[0], at.as_millis())));
        }
        (seen, lane.counts)
    }

    #[test]
    fn packets_leave_one_after_the_other_and_arrive_later() {
        // A thousand bits each, at a hundred thousand a second.
        let slow = Shape { rate: 100_000, delay: ms(20), ..Shape::default() };
        let (seen, counts) = arrivals(slow, 1, 3);
        assert_eq!(seen, [(0, 30), (1, 40), (2, 50)]);
        assert_eq!(counts, Counts { packets: 3, bytes: 375, lost: 0, offered: 375, late: 0 });
        assert_eq!(arrivals(Shape::delayed(20), 1, 2).0, [(0, 20), (1, 20)]);
    }

    #[test]
    fn a_full_queue_drops_and_has_room_when_some_are_out() {
        // A full packet takes a millisecond.
        let mut lane = Lane::new(Shape::line(12, 0).with_queue(2), 1);
        for _ in 0..5 {
            lane.take(&[0; MTU], Duration::ZERO);
        }
        assert_eq!(lane.counts.lost, 3);
        for _ in 0..3 {
            lane.take(&[0; MTU / 2], ms(1));
        }
        assert_eq!((lane.counts.lost, lane.counts.offered), (4, 9750));
    }

    #[test]
    fn a_packet_that_is_delivered_long_after_its_time_counts_as_late() {
        let mut lane = Lane::new(Shape::delayed(5), 1);
        for (now, late) in [(15, 0), (16, 1)] {
            lane.take(&[0], Duration::ZERO);
            assert!(lane.arrived(ms(now)).is_some());
            assert_eq!(lane.counts.late, late);
        }
    }

    #[test]
    fn a_seed_decides_what_is_lost_and_what_overtakes() {
        let rough = Shape { loss: 300, reorder: 300, delay: ms(5), ..Shape::default() };
        let (seen, counts) = arrivals(rough, 7, 100);
        assert_eq!(seen, arrivals(rough, 7, 100).0);
        assert_ne!(seen, arrivals(rough, 8, 100).0);
        assert!((15..45).contains(&counts.lost), "{counts:?}");
        assert!(!seen.is_sorted_by_key(|(packet, _)| *packet) && seen.is_sorted_by_key(|(_, at)| *at));
        let none = Shape { loss: 1000, ..Shape::default() };
        assert!(arrivals(none, 7, 10).0.is_empty());
    }

    #[test]
    fn what_is_cut_lets_nothing_through_until_it_heals() {
        let mut lane = Lane::new(Shape::delayed(5), 1);
        lane.take(&[1], Duration::ZERO);
        lane.cut(true);
        lane.take(&[2], ms(1));
        assert!(lane.arrived(ms(100)).is_none());
        lane.cut(false);
        lane.take(&[3], ms(100));
        assert_eq!(lane.arrived(ms(105)), Some(vec![3]));
        assert_eq!(lane.counts, Counts { packets: 1, bytes: 1, lost: 2, offered: 3, late: 0 });
    }
}
