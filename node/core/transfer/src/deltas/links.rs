//! The slow links of this site, as whole downloads show them. Nothing is sent to measure a link. A rate is stored
//! until a transfer disproves it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use bytes::Bytes;
use storage::local_table;
use tokio::sync::OnceCell;

use mesh::link::Link;
use protocol::identity::NodeKey;
use protocol::transfer::SMALL_BLOB;

use super::choice::{self, Waits, is_fast, slow_rate};
use crate::peers::Peers;
use crate::{Inner, Pieces, Proof, SourceError, SourceFuture, TrafficLink, TransferTrail, WantedContent};

// By site, or empty for all upstreams together.
local_table!(RATES: u64 = "link-rate ", POSTCARD, Discard);

/// The round trip to upstreams.
const UPSTREAM_ROUND_TRIP: Duration = Duration::from_millis(100);

/// A measurement within this factor of the known rate changes nothing.
const SAME_RATE: f64 = 1.5;

/// The rates of slow links in bytes per second, by site. `None` stands for the upstreams.
#[derive(Debug, Default)]
pub(super) struct LinkRates {
    slow: Mutex<BTreeMap<Option<NodeKey>, u64>>,
    loaded: OnceCell<()>,
}

impl LinkRates {
    pub(super) fn has_slow_site(&self) -> bool {
        self.slow.lock().keys().any(Option::is_some)
    }

    pub(super) fn slow(&self, site: Option<NodeKey>) -> Option<u64> {
        self.slow.lock().get(&site).copied()
    }
}

impl Inner {
    /// The first call reads the stored rates.
    pub(super) async fn link_rates(&self) -> &LinkRates {
        let links = &self.deltas.links;
        let load = async {
            let rows = RATES.list(self.parts.store.meta(), "").unwrap_or_default();
            links.slow.lock().extend(rows.into_iter().map(|(site, rate)| (site.parse().ok(), rate)));
        };
        links.loaded.get_or_init(|| load).await;
        links
    }

    /// Records that a link is slow, or with `None` that it is fast.
    pub(super) fn set_link_rate(&self, site: Option<NodeKey>, rate: Option<u64>) {
        let (mut slow, key) = (self.deltas.links.slow.lock(), site.map(|site| site.to_string()).unwrap_or_default());
        let row = match (slow.get(&site), rate) {
            (None, None) => return,
            (Some(known), Some(rate)) if (*known as f64 / rate as f64).log(SAME_RATE).abs() < 1.0 => return,
            (_, Some(rate)) => {
                slow.insert(site, rate);
                RATES.row(key, &rate)
            }
            (Some(_), None) => {
                slow.remove(&site);
                RATES.removal(key)
            }
        };
        let store = Arc::clone(&self.parts.store);
        self.parts.scope.spawn("rate of a link", async move { drop(store.meta().put_locals(vec![row]).await) });
    }

    /// The time, and the bytes that have come from upstreams.
    pub(crate) fn upstream_reading(&self) -> (Duration, u64) {
        (self.parts.clock.monotonic(), self.transfers.traffic.total(TrafficLink::Upstream))
    }

    /// Records the rate of all upstreams together since an earlier reading.
    pub(crate) fn measure_upstreams(&self, (then, before): (Duration, u64)) {
        let (now, total) = self.upstream_reading();
        let (bytes, elapsed) = (total - before, now.saturating_sub(then));
        let rate = slow_rate(bytes, elapsed, UPSTREAM_ROUND_TRIP);
        if bytes > SMALL_BLOB && (rate.is_some() || is_fast(bytes, elapsed)) && self.parts.site.member().is_some() {
            self.set_link_rate(None, rate);
        }
    }
}

/// A whole download that measures its link. It breaks off if the link proves slow while a delta still pays.
struct Measured {
    pieces: Box<dyn Pieces>,
    peers: Peers,
    /// `None` once a delta has been considered.
    wanted: Option<WantedContent>,
    /// Whether only compression could shorten it.
    has_no_base: bool,
    trail: TransferTrail,
    link: Link,
    began: Duration,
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
        trail: &TransferTrail,
        from: u64,
    ) -> Box<dyn Pieces> {
        let is_large = wanted.size.is_some_and(|size| size.saturating_sub(from) > SMALL_BLOB);
        let link = link.filter(|link| is_large && !self.shares_uplink(link) && self.rate_limit() >= choice::FAST);
        let busy_source = self.history().busy_source;
        let Some(link) = link.filter(|link| Some(link.peer()) != busy_source) else { return pieces };
        let (peers, wanted, waits) = (self.clone(), Some(wanted.clone()), Waits::default());
        let (round_trip, received, trail, began) = (link.round_trip(), link.received(), trail.handle(), self.now());
        Box::new(Measured {
            pieces,
            peers,
            wanted,
            has_no_base: false,
            trail,
            link,
            began,
            waits,
            round_trip,
            received,
            from,
            bytes: 0,
        })
    }
}

impl Measured {
    async fn next_piece(&mut self) -> Result<Option<Bytes>, SourceError> {
        let asked = self.peers.now();
        let piece = self.pieces.next().await?;
        self.bytes += piece.as_ref().map_or(0, Bytes::len) as u64;
        let (now, node, site) = (self.peers.now(), &self.peers.fetch.0, Some(self.link.peer()));
        self.waits.add(now.saturating_sub(asked));
        let rate = |bytes| self.waits.slow_rate(bytes, self.round_trip);
        // Other downloads may share the link.
        let shared = || self.link.received().saturating_sub(self.received).max(self.bytes);
        if let Some(rate) = rate(self.bytes).and_then(|_| rate(shared())) {
            if piece.is_none() || node.deltas.links.slow(site).is_none() {
                node.set_link_rate(site, Some(rate));
            }
            // Breaking off loses the bytes in flight, and the place among the source's receivers.
            let looks_compressed = || !piece.as_deref().is_some_and(delta::is_compressible);
            if let Some(wanted) = self.wanted.take_if(|_| !(self.has_no_base && looks_compressed())) {
                let bases = self.peers.bases(&wanted, self.from + self.bytes).await;
                if bases.as_ref().is_ok_and(|bases| self.peers.is_first_image(&wanted, bases, looks_compressed())) {
                    self.trail.no_delta(Some(&choice::NoDelta::NoBase.to_string()));
                    (self.wanted, self.has_no_base) = (Some(wanted), true);
                } else if self.peers.delta_terms(&wanted, Some(&self.link), bases, &self.trail).is_some() {
                    self.peers.history().has_another = true;
                    return Err(SourceError::Broken("the link is slow, so a delta is tried".into()));
                }
            }
        } else if piece.is_none() && is_fast(shared(), now.saturating_sub(self.began)) {
            // The uplink is fast, so the upstreams get another try too.
            [site, None].into_iter().for_each(|link| node.set_link_rate(link, None));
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
