//! The slow links of this site, as whole downloads show them. Nothing is sent to measure a link.

use std::collections::BTreeMap;
use std::time::Duration;

use base::cost::Mutex;
use bytes::Bytes;
use mesh::exchange::SWARM_VERSION;
use mesh::link::Link;
use protocol::identity::NodeKey;
use protocol::transfer::SMALL_BLOB;

use super::choice::{self, Waits, slow_rate};
use crate::peers::Peers;
use crate::{Inner, Pieces, Proof, SourceError, SourceFuture, TrafficLink, WantedContent};

/// The time after which a link is measured again: if a download was slow to its end, and if only a part of one was.
const REMEMBERED: Duration = Duration::from_secs(24 * 3600);
const SUSPECTED: Duration = Duration::from_secs(600);

/// The round trip to upstreams, and their rate until it is known.
const UPSTREAM_ROUND_TRIP: Duration = Duration::from_millis(100);
const UPSTREAM_RATE: u64 = choice::FAST / 5;

/// Rates in bytes per second.
#[derive(Debug, Default)]
pub(super) struct LinkRates {
    /// The sites behind slow links, with the time at which the measurement expires.
    slow: Mutex<BTreeMap<NodeKey, (u64, Duration)>>,
    upstream: Mutex<Option<u64>>,
}

impl LinkRates {
    pub(super) fn has_slow(&self) -> bool {
        !self.slow.lock().is_empty()
    }

    /// The rate of the link to a site, if it is slow.
    pub(super) fn slow(&self, site: &NodeKey) -> Option<u64> {
        self.slow.lock().get(site).map(|(rate, _)| *rate)
    }

    pub(super) fn upstream(&self) -> u64 {
        self.upstream.lock().unwrap_or(UPSTREAM_RATE)
    }

    pub(super) fn expire(&self, now: Duration) {
        self.slow.lock().retain(|_, (_, until)| now < *until);
    }
}

impl Inner {
    /// The time, and the bytes that have come from upstreams.
    pub(crate) fn upstream_reading(&self) -> (Duration, u64) {
        (self.parts.clock.monotonic(), self.transfers.traffic.total(TrafficLink::Upstream))
    }

    /// Records the rate of all upstreams together since an earlier reading.
    pub(crate) fn measure_upstreams(&self, (then, before): (Duration, u64)) {
        let (now, total) = self.upstream_reading();
        if total - before > SMALL_BLOB {
            let rate = slow_rate(total - before, now.saturating_sub(then), UPSTREAM_ROUND_TRIP);
            *self.deltas.links.upstream.lock() = Some(rate.unwrap_or(choice::FAST));
        }
    }
}

/// A whole download that measures its link. It breaks off if the link proves slow while a delta still pays.
struct Measured {
    pieces: Box<dyn Pieces>,
    peers: Peers,
    /// `None` once a delta has been considered.
    wanted: Option<WantedContent>,
    link: Link,
    waits: Waits,
    /// The link's round trip and received bytes, and the offset in the layer, all at the start.
    round_trip: Duration,
    received: u64,
    from: u64,
    bytes: u64,
}

impl Peers {
    /// Lets a download of a large layer from offset `from` on measure the link to its source.
    pub(crate) fn measured(
        &self,
        pieces: Box<dyn Pieces>,
        link: Option<Link>,
        wanted: &WantedContent,
        from: u64,
    ) -> Box<dyn Pieces> {
        let is_large = wanted.size.is_some_and(|size| size.saturating_sub(from) > SMALL_BLOB);
        let link = link.filter(|link| is_large && self.may_carry_recipes(link) && self.rate_limit() >= choice::FAST);
        let Some(link) = link else { return pieces };
        let (peers, wanted, waits) = (self.clone(), Some(wanted.clone()), Waits::default());
        let (round_trip, received) = (link.round_trip(), link.received());
        Box::new(Measured { pieces, peers, wanted, link, waits, round_trip, received, from, bytes: 0 })
    }

    /// Whether a link leaves this site's LAN, for a site that is newer than 0.3.0.
    pub(super) fn may_carry_recipes(&self, link: &Link) -> bool {
        link.version() >= SWARM_VERSION && self.fetch.traffic_link(link) != TrafficLink::Lan
    }
}

impl Measured {
    async fn next_piece(&mut self) -> Result<Option<Bytes>, SourceError> {
        let asked = self.peers.now();
        let piece = self.pieces.next().await?;
        self.bytes += piece.as_ref().map_or(0, Bytes::len) as u64;
        let (now, slow) = (self.peers.now(), &self.peers.fetch.0.deltas.links.slow);
        self.waits.add(now.saturating_sub(asked));
        let rate = |bytes| self.waits.slow_rate(bytes, self.round_trip);
        // Other downloads may share the link.
        let shared = |_| rate(self.link.received().saturating_sub(self.received).max(self.bytes));
        if let Some(rate) = rate(self.bytes).and_then(shared) {
            slow.lock().insert(self.link.peer(), (rate, now + if piece.is_none() { REMEMBERED } else { SUSPECTED }));
            if let Some(wanted) = self.wanted.take()
                && !Box::pin(self.peers.bases(&wanted, self.from + self.bytes)).await.is_empty()
            {
                self.peers.history().has_another = true;
                return Err(SourceError::Broken("the link is slow, so a delta is tried".into()));
            }
        } else if piece.is_none() {
            slow.lock().remove(&self.link.peer());
        }
        Ok(piece)
    }
}

impl Pieces for Measured {
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>> {
        Box::pin(self.next_piece())
    }

    fn proof(&self) -> Option<Proof> {
        self.pieces.proof()
    }
}
