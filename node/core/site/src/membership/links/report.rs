//! A site's report of its own links, and the merging of such reports into a list of all links. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::overview::{LinkPath, MeshLink};
use mesh::link::{LinkFigures, LinkTransport};
use protocol::identity::NodeKey;
use protocol::{Timestamp, canonical};
use serde::{Deserialize, Serialize};

use crate::before;

/// Most links in a report.
const MAX_LINKS: usize = 64;

/// Most bytes of a report.
pub(super) const MAX_REPORT: usize = 8 * 1024;

/// The unit of loss.
const MILLION: u32 = 1_000_000;

/// The highest rate that a report can state, in bytes per second.
const MAX_RATE: u64 = 1 << 40;

/// Reports that are closer in time count as equally new, so that a link does not change its direction at each read.
const SAME_AGE: Duration = Duration::from_secs(10);

/// One link of the site that reports. It has no field for that site, so nobody can report the links of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ReportedLink {
    peer: NodeKey,
    is_tcp: bool,
    /// Known only for this site's own links: the format of 0.3.0 has no field for it, and reports such a link as TCP.
    #[serde(skip)]
    is_relayed: bool,
    round_trip_micros: Option<u32>,
    loss_per_million: Option<u32>,
    sent_per_second: u64,
    received_per_second: u64,
    age_seconds: u32,
}

impl ReportedLink {
    fn of(figures: &LinkFigures) -> Self {
        Self {
            peer: figures.peer,
            is_tcp: matches!(figures.path, LinkTransport::Tcp | LinkTransport::Relay),
            is_relayed: figures.path == LinkTransport::Relay,
            round_trip_micros: figures.round_trip.map(|time| time.as_micros().try_into().unwrap_or(u32::MAX)),
            loss_per_million: figures.loss.map(|loss| (loss * f64::from(MILLION)) as u32),
            sent_per_second: figures.sent_per_second.min(MAX_RATE),
            received_per_second: figures.received_per_second.min(MAX_RATE),
            age_seconds: figures.age.as_secs().try_into().unwrap_or(u32::MAX),
        }
    }

    fn is_possible(&self) -> bool {
        self.loss_per_million.is_none_or(|loss| loss <= MILLION)
            && self.sent_per_second.max(self.received_per_second) <= MAX_RATE
    }

    fn shown(&self, from: &str, to: &str, measured: Timestamp) -> MeshLink {
        MeshLink {
            from: from.into(),
            to: to.into(),
            path: match (self.is_relayed, self.is_tcp) {
                (true, _) => LinkPath::Relay,
                (false, true) => LinkPath::Tcp,
                (false, false) => LinkPath::Quic,
            },
            round_trip_micros: self.round_trip_micros.map(u64::from),
            loss: self.loss_per_million.map(|loss| f64::from(loss) / f64::from(MILLION)),
            sent_per_second: self.sent_per_second,
            received_per_second: self.received_per_second,
            since: Some(before(measured, Duration::from_secs(self.age_seconds.into()))),
            measured,
        }
    }
}

/// The links of one site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LinkReport {
    links: Vec<ReportedLink>,
    /// The time at which it was measured or received, by this site's clock.
    measured: Timestamp,
}

impl LinkReport {
    /// The report of this site.
    pub(super) fn of(figures: &[LinkFigures], measured: Timestamp) -> Self {
        Self { links: figures.iter().map(ReportedLink::of).collect(), measured }
    }

    /// The first links, as they are sent.
    pub(super) fn encode(mut self) -> Vec<u8> {
        self.links.truncate(MAX_LINKS);
        canonical::encode(&self.links)
    }

    /// Reads a peer's report; `None` if it is malformed, too long, or has an impossible figure.
    pub(super) fn parse(bytes: &[u8], measured: Timestamp) -> Option<Self> {
        let links: Vec<ReportedLink> = canonical::decode(bytes).ok()?;
        (links.len() <= MAX_LINKS && links.iter().all(ReportedLink::is_possible)).then_some(Self { links, measured })
    }

    fn denies(&self, peer: &NodeKey) -> bool {
        self.links.len() < MAX_LINKS && self.links.iter().all(|link| link.peer != *peer)
    }
}

/// Each link between the `present` sites once. Of this site's links only its own report counts; of other links the newer
/// report of the two ends, and a link that the newer one denies is left out.
pub(super) fn merged(
    me: NodeKey,
    reports: &BTreeMap<NodeKey, &LinkReport>,
    present: &BTreeMap<NodeKey, &str>,
) -> Vec<MeshLink> {
    let (mut links, mut pairs) = (Vec::new(), BTreeSet::new());
    for (from, report) in reports {
        let Some(from_name) = present.get(from) else { continue };
        for link in report.links.iter().filter(|link| link.peer != *from && link.peer != me) {
            let Some(to_name) = present.get(&link.peer) else { continue };
            let is_outdated = *from != me
                && reports.get(&link.peer).is_some_and(|other| {
                    other.measured.since(report.measured) > SAME_AGE
                        || (other.measured > report.measured && other.denies(from))
                });
            if !is_outdated && pairs.insert((link.peer.min(*from), link.peer.max(*from))) {
                links.push(link.shown(from_name, to_name, report.measured));
            }
        }
    }
    links.sort_unstable_by(|a, b| (&a.from, &a.to).cmp(&(&b.from, &b.to)));
    links
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u8) -> NodeKey {
        NodeKey([number; 32])
    }

    fn link(peer: u8) -> ReportedLink {
        ReportedLink {
            peer: key(peer),
            is_tcp: false,
            is_relayed: false,
            round_trip_micros: Some(u32::MAX),
            loss_per_million: Some(MILLION),
            sent_per_second: MAX_RATE,
            received_per_second: MAX_RATE,
            age_seconds: u32::MAX,
        }
    }

    /// The links among the sites a (this one) to d, from reports of a site, its second and its peers.
    fn pairs(reports: &[(u8, u64, &[u8])]) -> Vec<String> {
        let report = |second: u64, peers: &[u8]| LinkReport {
            links: peers.iter().copied().map(link).collect(),
            measured: Timestamp(second * 1000),
        };
        let reports: Vec<_> =
            reports.iter().map(|(site, second, peers)| (key(*site), report(*second, peers))).collect();
        let present = (1..).map(key).zip(["a", "b", "c", "d"]).collect();
        let links = merged(key(1), &reports.iter().map(|(site, report)| (*site, report)).collect(), &present);
        links.iter().map(|link| format!("{}{}", link.from, link.to)).collect()
    }

    #[test]
    fn each_pair_is_listed_once_by_the_better_report() {
        assert_eq!(pairs(&[(1, 9, &[2]), (2, 5, &[1, 3]), (3, 6, &[2, 4])]), ["ab", "bc", "cd"]);
        assert_eq!(pairs(&[(2, 5, &[3]), (3, 60, &[2])]), ["cb"]);
        assert_eq!(pairs(&[(2, 5, &[3]), (3, 6, &[])]), [""; 0], "the link has ended since");
        assert_eq!(pairs(&[(2, 6, &[3]), (3, 5, &[])]), ["bc"], "the link is new");
    }

    #[test]
    fn a_peer_adds_no_link_to_this_site_to_itself_or_to_strangers() {
        assert_eq!(pairs(&[(1, 0, &[]), (2, 60, &[1, 2, 9, 3, 3]), (9, 60, &[3])]), ["bc"]);
    }

    #[test]
    fn a_report_is_bounded_and_its_figures_are_possible() {
        let parse = |links: Vec<ReportedLink>| LinkReport::parse(&canonical::encode(&links), Timestamp(0));
        let longest = LinkReport { links: vec![link(2); 2 * MAX_LINKS], measured: Timestamp(0) }.encode();
        assert!(longest.len() <= MAX_REPORT);
        assert_eq!(LinkReport::parse(&longest, Timestamp(0)).unwrap().links.len(), MAX_LINKS);
        assert_eq!(LinkReport::parse(&longest[..100], Timestamp(0)), None);
        assert_eq!(parse(vec![link(2); MAX_LINKS + 1]), None);
        assert_eq!(parse(vec![ReportedLink { loss_per_million: Some(MILLION + 1), ..link(2) }]), None);
        assert_eq!(parse(vec![ReportedLink { sent_per_second: u64::MAX, ..link(2) }]), None);
    }
}
