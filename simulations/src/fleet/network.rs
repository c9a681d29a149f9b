//! The links of a fleet: delay, uplink bandwidth, cuts and wire overhead.

use std::time::Duration;

use protocol::liveness::PROBE_BYTES;

use super::genesis::{Charter, SiteNumber};

/// The overhead of UDP, IP and QUIC per packet (RFC 9000, section 17.3: a short header with its connection id and
/// packet number, and 16 bytes of authentication).
const PACKET: usize = 28 + 33;

/// The payload of one packet.
const CONTENT: usize = 1200;

/// The framing overhead of a message within a stream.
const FRAME: usize = 4;

/// The size in bytes of an acknowledgement or a keep-alive probe.
pub const SMALL: u64 = 28 + 33 + 6;

/// The size in bytes of a probe, or of its answer.
pub const PROBE: u64 = 28 + PROBE_BYTES as u64;

/// The size in bytes of a TCP SYN.
pub const SYN: u64 = 60;

/// The bytes each way of a request for an address or an introduction.
pub const LOOKUP: u64 = 200;

/// The bytes each way of a handshake with its hellos and MTU probes, as measured on real nodes.
pub const HANDSHAKE: u64 = 10_000;

/// The bytes of a dial of one address that does not answer, as measured on real nodes.
pub const FAILED_DIAL: u64 = 10_500;

/// The reachability of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Everybody.
    Open,
    /// Nobody, but two such sites get through when they dial each other at once.
    Router,
    /// Nobody: its NAT is symmetric.
    Mobile,
}

/// Returns the wire bytes for a message of `len` bytes: `(its packets, the acknowledgements in return)`. QUIC
/// acknowledges every second packet (RFC 9000, section 13.2.2), and a lone one too.
#[must_use]
pub const fn wire(len: usize) -> (u64, u64) {
    let bytes = len + FRAME;
    let packets = bytes.div_ceil(CONTENT);
    ((bytes + packets * PACKET) as u64, packets.div_ceil(2) as u64 * SMALL)
}

/// One-way delays between sites.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    /// Between sites of one uplink.
    pub lan: Duration,
    /// Within a region.
    pub near: Duration,
    /// Between regions.
    pub far: Duration,
}

impl Delays {
    /// Uses the same delay between any two sites.
    #[must_use]
    pub const fn all(delay: Duration) -> Self {
        Self { lan: delay, near: delay, far: delay }
    }

    /// Returns the one-way delay between two sites.
    #[must_use]
    pub fn between(&self, charter: &Charter, from: SiteNumber, to: SiteNumber) -> Duration {
        let (from, to) = (charter.place(from), charter.place(to));
        if from.uplink.is_some() && from.uplink == to.uplink {
            self.lan
        } else if from.region == to.region {
            self.near
        } else {
            self.far
        }
    }
}

/// The wire bytes that a site has sent and received.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// Sent.
    pub out: u64,
    /// Received.
    pub come: u64,
}

/// A site's uplink. It sends one message at a time, urgent ones first.
#[derive(Clone, Copy, Debug, Default)]
pub struct Uplink {
    busy: Duration,
    urgent: Duration,
}

impl Uplink {
    /// Queues a message and returns the time at which it has been sent at this rate.
    pub fn leave(&mut self, now: Duration, bytes: u64, rate: u64, urgent: bool) -> Duration {
        let takes = Duration::from_micros(bytes.saturating_mul(1_000_000) / rate.max(1));
        if urgent {
            self.urgent = self.urgent.max(now) + takes;
            self.busy = self.busy.max(now) + takes;
            self.urgent
        } else {
            self.busy = self.busy.max(now).max(self.urgent) + takes;
            self.busy
        }
    }
}
