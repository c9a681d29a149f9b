//! Counters of the content that this site exchanges, read at each scrape. The label `peer` is for protected scrapes only.

use std::sync::atomic::Ordering;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::metrics::Word;

/// The labels of one counter of content. `peer` stays first: the route hides series by their first label.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TrafficLabels {
    peer: String,
    direction: Word,
    link: Word,
    class: Word,
}

impl TrafficLabels {
    /// The labels for a site or an upstream.
    #[must_use]
    pub fn new(peer: &str, direction: &'static str, link: &'static str, class: &'static str) -> Self {
        Self { peer: peer.into(), direction: Word(direction), link: Word(link), class: Word(class) }
    }
}

/// The totals since the node started, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrafficMetrics {
    /// Content by peer, direction, link and class.
    pub counts: Vec<(TrafficLabels, u64)>,
    /// Content from sites behind the same uplink.
    pub saved_on_uplink: u64,
    /// Sent as a relay for other sites.
    pub relayed: u64,
}

#[derive(Default)]
pub(super) struct TrafficCounters {
    counts: Family<TrafficLabels, Counter>,
    saved_on_uplink: Counter,
    relayed: Counter,
}

impl TrafficCounters {
    pub(super) fn register(&self, r: &mut Registry) {
        r.register("transfer_bytes", "Bytes of content, by peer, direction, link and class", self.counts.clone());
        r.register("uplink_saved_bytes", "Bytes from sites behind the same uplink", self.saved_on_uplink.clone());
        r.register("mesh_relayed_bytes", "Bytes sent as a relay between other sites", self.relayed.clone());
    }

    /// Scrapes may overtake each other, so a counter only takes a higher value.
    pub(super) fn set(&self, now: &TrafficMetrics) {
        for (labels, bytes) in &now.counts {
            self.counts.get_or_create(labels).inner().fetch_max(*bytes, Ordering::Relaxed);
        }
        self.saved_on_uplink.inner().fetch_max(now.saved_on_uplink, Ordering::Relaxed);
        self.relayed.inner().fetch_max(now.relayed, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::super::Metrics;
    use super::*;

    #[test]
    fn a_scrape_has_the_totals_and_escapes_names() {
        let metrics = Metrics::new();
        let counts = vec![(TrafficLabels::new("a\"b\n", "received", "lan", "pull"), 7)];
        metrics.watch_traffic(move || TrafficMetrics { counts: counts.clone(), saved_on_uplink: 7, relayed: 3 });
        for text in [metrics.render(), metrics.render()] {
            for line in [
                r#"portolan_transfer_bytes_total{peer="a\"b\n",direction="received",link="lan",class="pull"} 7"#,
                "portolan_uplink_saved_bytes_total 7",
                "portolan_mesh_relayed_bytes_total 3",
            ] {
                assert!(text.lines().any(|it| it == line), "{line}: {text}");
            }
        }
    }
}
