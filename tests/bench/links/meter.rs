//! [`Meter`]: the counters of some links over an interval, and whether the machine kept up with them.

use std::time::{Duration, Instant};

use tests::net::{Counts, Link, Shape, Way};

use super::sheet::Case;
use crate::load::now;
use crate::machine;

/// The share of a full packet that is content, for QUIC and for TLS on TCP alike.
const PAYLOAD: f64 = 0.96;

/// Times are in doubt above this share of late packets, or of busy processors.
const LATE: f64 = 0.02;
const BUSY: f64 = 0.9;

/// Bytes of content that a line carries in a second.
pub(super) fn capacity(shape: Shape) -> f64 {
    shape.rate as f64 / 8.0 * PAYLOAD
}

/// Returns the least time in which a line carries `bytes` of content.
pub(super) fn one_copy(shape: Shape, bytes: usize) -> Duration {
    Duration::from_secs_f64(bytes as f64 / capacity(shape))
}

/// A traffic meter. Byte counts are those of the first link, less the headers of full packets.
pub(super) struct Meter<'a> {
    links: Vec<(&'a Link, [Counts; 2])>,
    begin: Instant,
    ticks: (u64, u64),
}

impl<'a> Meter<'a> {
    /// Starts counting.
    pub(super) fn start(links: impl IntoIterator<Item = &'a Link>) -> Self {
        let links = links.into_iter().map(|link| (link, [Way::Up, Way::Down].map(|way| link.counts(way)))).collect();
        Self { links, begin: now(), ticks: machine::ticks() }
    }

    /// Seconds since the start.
    pub(super) fn seconds(&self) -> f64 {
        self.begin.elapsed().as_secs_f64()
    }

    /// Bytes that crossed the link.
    pub(super) fn carried(&self, way: Way) -> f64 {
        self.count(0, way, |counts| counts.bytes) * PAYLOAD
    }

    /// Bytes that were sent into the link, lost and dropped ones included.
    pub(super) fn offered(&self, way: Way) -> f64 {
        self.count(0, way, |counts| counts.offered) * PAYLOAD
    }

    /// Leaves a note if the relays were late or the processors saturated: then byte counts hold, and times do not.
    pub(super) fn vouch(&self, case: &Case<'_>) {
        let total = |field: fn(Counts) -> u64| -> f64 {
            (0..self.links.len()).map(|at| self.count(at, Way::Up, field) + self.count(at, Way::Down, field)).sum()
        };
        let late = total(|counts| counts.late) / total(|counts| counts.packets).max(1.0);
        let (busy, all) = machine::ticks();
        let busy = busy.saturating_sub(self.ticks.0) as f64 / all.saturating_sub(self.ticks.1).max(1) as f64;
        let load = format!("{:.1} % of the packets over 10 ms late, CPUs {:.0} % busy", late * 100.0, busy * 100.0);
        if late > LATE || busy > BUSY {
            case.note(&format!("times are in doubt: {load}"));
        } else {
            eprintln!("  {}: {load}", case.name());
        }
    }

    fn count(&self, at: usize, way: Way, field: fn(Counts) -> u64) -> f64 {
        let (link, before) = &self.links[at];
        (field(link.counts(way)) - field(before[way as usize])) as f64
    }
}
