//! The bytes of content that this site has received and sent since it started, by peer, link and class.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use ground::cost::Mutex;
use mesh::link::{Link, LinkTransport};
use protocol::transfer::TransferClass;

use super::Fetch;

/// Most peers that are counted by name.
const MAX_PEERS: usize = 256;

/// The name of all further peers.
const OTHERS: &str = "(others)";

/// The kind of link over which bytes move, the cheapest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrafficLink {
    /// To a site with the same label `uplink`.
    Lan,
    /// To another site with the same label `region`, or none.
    Region,
    /// To a site of another region.
    Remote,
    /// To a site, through a circuit at a third one.
    Relay,
    /// To an upstream registry.
    Upstream,
}

/// The direction of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrafficDirection {
    /// To this site.
    Received,
    /// From this site.
    Sent,
}

/// One counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrafficCount {
    /// The site or the upstream.
    pub peer: String,
    /// The direction.
    pub direction: TrafficDirection,
    /// The kind of link.
    pub link: TrafficLink,
    /// The urgency.
    pub class: TransferClass,
    /// The bytes of content, without protocol overhead.
    pub bytes: u64,
}

type Kind = (TrafficDirection, TrafficLink, TransferClass);

#[derive(Debug, Default)]
pub(super) struct Traffic(Mutex<BTreeMap<String, BTreeMap<Kind, u64>>>);

impl Traffic {
    pub(super) fn add(&self, peer: &str, kind: Kind, bytes: u64) {
        let mut peers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let name = if peers.len() < MAX_PEERS { peer } else { OTHERS };
        let counts =
            if let Some(counts) = peers.get_mut(peer) { counts } else { peers.entry(name.into()).or_default() };
        *counts.entry(kind).or_default() += bytes;
    }
}

impl Fetch {
    pub(super) fn traffic_link(&self, link: &Link) -> TrafficLink {
        if link.path() == LinkTransport::Relay { TrafficLink::Relay } else { self.link_to(&link.peer()) }
    }

    /// Counts bytes that were sent to a site.
    pub fn count_sent(&self, link: &Link, class: TransferClass, bytes: u64) {
        let kind = (TrafficDirection::Sent, self.traffic_link(link), class);
        self.0.transfers.traffic.add(&self.0.parts.site.name_of(&link.peer()), kind, bytes);
    }

    /// All counters.
    #[must_use]
    pub fn traffic(&self) -> Vec<TrafficCount> {
        let mut all = Vec::new();
        for (peer, counts) in &*self.0.transfers.traffic.0.lock().unwrap_or_else(PoisonError::into_inner) {
            let count = |(&(direction, link, class), &bytes)| TrafficCount {
                peer: peer.clone(),
                direction,
                link,
                class,
                bytes,
            };
            all.extend(counts.iter().map(count));
        }
        all
    }

    /// Bytes of manifests and blobs that came from other sites.
    #[must_use]
    pub fn received_from_sites(&self) -> u64 {
        let is_from_site =
            |it: &TrafficCount| it.direction == TrafficDirection::Received && it.link != TrafficLink::Upstream;
        self.traffic().into_iter().filter(is_from_site).map(|count| count.bytes).sum()
    }
}
