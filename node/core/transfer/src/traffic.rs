//! The bytes of content that this site has received and sent since it started, by peer, link and class.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use api_types::traffic::SiteTraffic;
use base::cost::Mutex;
use mesh::link::{Link, LinkTransport};
use protocol::transfer::TransferClass;

use crate::Transfers;

pub use api_types::traffic::{TrafficCount, TrafficDirection, TrafficLink};

/// Most peers that are counted by name.
const MAX_PEERS: usize = 256;

/// The name of all further peers.
const OTHERS: &str = "(others)";

type Kind = (TrafficDirection, TrafficLink, TransferClass);

#[derive(Debug, Default)]
pub(super) struct Traffic(Mutex<BTreeMap<String, BTreeMap<Kind, u64>>>);

impl Traffic {
    /// The bytes on one kind of link.
    pub(super) fn total(&self, link: TrafficLink) -> u64 {
        self.0.lock().values().flatten().filter(|(kind, _)| kind.1 == link).map(|(_, bytes)| bytes).sum()
    }

    pub(super) fn add(&self, peer: &str, kind: Kind, bytes: u64) {
        match kind {
            (_, TrafficLink::Lan | TrafficLink::Upstream, _) => {}
            (.., TransferClass::Pull) => metering::Counter::Pull.add(bytes),
            (.., TransferClass::Replication) => metering::Counter::Replication.add(bytes),
        }
        let mut peers = self.0.lock();
        let name = if peers.len() < MAX_PEERS { peer } else { OTHERS };
        let counts =
            if let Some(counts) = peers.get_mut(peer) { counts } else { peers.entry(name.into()).or_default() };
        *counts.entry(kind).or_default() += bytes;
    }
}

impl Transfers {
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
        for (peer, counts) in &*self.0.transfers.traffic.0.lock() {
            let count = |(&(direction, link, class), &bytes): (&Kind, &u64)| TrafficCount {
                peer: peer.clone(),
                direction,
                link,
                class: class.into(),
                bytes,
            };
            all.extend(counts.iter().map(count));
        }
        all
    }

    /// All counters, with the bytes saved on the uplink and those relayed for other sites.
    #[must_use]
    pub fn site_traffic(&self) -> SiteTraffic {
        let counts = self.traffic();
        let saved =
            counts.iter().filter(|it| it.direction == TrafficDirection::Received && it.link == TrafficLink::Lan);
        let saved_on_uplink = saved.map(|count| count.bytes).sum();
        let relayed = self.0.parts.site.member().map_or(0, |member| member.relayed_bytes());
        let saved_by_deltas = self.0.transfers.saved_by_deltas.load(Ordering::Relaxed);
        SiteTraffic { counts, saved_on_uplink, saved_by_deltas, relayed }
    }

    /// Bytes of manifests and blobs that came from other sites.
    #[must_use]
    pub fn received_from_sites(&self) -> u64 {
        let is_from_site =
            |it: &TrafficCount| it.direction == TrafficDirection::Received && it.link != TrafficLink::Upstream;
        self.traffic().into_iter().filter(is_from_site).map(|count| count.bytes).sum()
    }
}
