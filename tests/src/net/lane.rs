//! [`Lane`]: one direction of a link. It decides when a packet arrives, if ever; it is given the time, and does no I/O.
//!
//! A packet waits until the ones before it are out (rate, queue), may be lost, and is then on its way (delay). One that
//! is reordered arrives without the delay, ahead of others. The same seed loses the same packets of the same traffic.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use protocol::draw::SeededRandom;

/// Most packets on their way at once; more are dropped, whatever the shape says.
const MOST: usize = 8192;

/// What a direction does to packets. The default: nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// Bits a second; zero: no limit.
    pub rate: u64,
    /// From the end of sending to arrival.
    pub delay: Duration,
    /// Packets that may wait to be sent; more are dropped.
    pub queue: usize,
    /// Of a thousand packets, how many are lost.
    pub loss: u16,
    /// Of a thousand packets, how many arrive without the delay.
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
}

/// What went through a direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Packets that arrived.
    pub packets: u64,
    /// Their bytes, from the IP header on.
    pub bytes: u64,
    /// Packets that did not: lost, cut off, or with no room in the queue.
    pub lost: u64,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Lane {
    pub(super) shape: Shape,
    pub(super) counts: Counts,
    is_cut: bool,
    draw: SeededRandom,
    /// When the last packet is out.
    free: Duration,
    /// When each that waits is out.
    waiting: VecDeque<Duration>,
    /// By arrival, then by the order in which they came.
    coming: BTreeMap<(Duration, u64), Vec<u8>>,
    taken: u64,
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
            waiting: VecDeque::new(),
            coming: BTreeMap::new(),
            taken: 0,
        }
    }

    /// Nothing arrives any more, nor what is on its way; or all does again.
    pub(super) fn cut(&mut self, is_cut: bool) {
        self.is_cut = is_cut;
        if is_cut {
            self.counts.lost += self.coming.len() as u64;
            self.coming.clear();
            self.waiting.clear();
            self.free = Duration::ZERO;
        }
    }

    /// A packet is sent.
    pub(super) fn take(&mut self, packet: &[u8], now: Duration) {
        while self.waiting.front().is_some_and(|out| *out <= now) {
            self.waiting.pop_front();
        }
        let shape = self.shape;
        if self.is_cut || self.waiting.len() >= shape.queue || self.coming.len() >= MOST {
            self.counts.lost += 1;
            return;
        }
        let bits = packet.len() as u64 * 8;
        let sending =
            bits.saturating_mul(1_000_000_000).checked_div(shape.rate).map_or(Duration::ZERO, Duration::from_nanos);
        let out = self.free.max(now) + sending;
        if sending > Duration::ZERO {
            self.free = out;
            self.waiting.push_back(out);
        }
        // Both are drawn for each, so that a change of one does not move the other.
        let (lost, early) = (self.per_mille(shape.loss), self.per_mille(shape.reorder));
        if lost {
            self.counts.lost += 1;
            return;
        }
        self.taken += 1;
        let arrives = if early { out } else { out + shape.delay };
        self.coming.insert((arrives, self.taken), packet.to_vec());
    }

    fn per_mille(&mut self, share: u16) -> bool {
        self.draw.below(1000) < usize::from(share)
    }

    /// The next packet that has arrived.
    pub(super) fn arrived(&mut self, now: Duration) -> Option<Vec<u8>> {
        let first = self.coming.first_entry().filter(|first| first.key().0 <= now)?;
        let packet = first.remove();
        self.counts.packets += 1;
        self.counts.bytes += packet.len() as u64;
        Some(packet)
    }

    /// When the next one arrives.
    pub(super) fn next(&self) -> Option<Duration> {
        self.coming.first_key_value().map(|((at, _), _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// What arrives of `count` packets of 125 bytes sent at once: which, and when in milliseconds.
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
        assert_eq!(counts, Counts { packets: 3, bytes: 375, lost: 0 });
        assert_eq!(arrivals(Shape::delayed(20), 1, 2).0, [(0, 20), (1, 20)]);
    }

    #[test]
    fn a_full_queue_drops_and_has_room_when_some_are_out() {
        let mut lane = Lane::new(Shape { rate: 100_000, queue: 2, ..Shape::default() }, 1);
        for _ in 0..5 {
            lane.take(&[0; 125], Duration::ZERO);
        }
        assert_eq!(lane.counts.lost, 3);
        lane.take(&[0; 125], ms(10));
        assert_eq!(lane.counts.lost, 3);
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
        assert_eq!(lane.counts, Counts { packets: 1, bytes: 1, lost: 2 });
    }
}
