//! The metrics of the content that this site exchanges.

use base::telemetry::{MetricSource, Scrape};

use crate::Transfers;

impl MetricSource for Transfers {
    async fn collect(&self, out: &mut Scrape) {
        let traffic = self.site_traffic();
        let rows = traffic
            .counts
            .iter()
            .map(|it| ([it.peer.as_str(), it.direction.name(), it.link.name(), it.class.name()], it.bytes));
        let labels = ["peer", "direction", "link", "class"];
        out.counters("portolan_transfer_bytes", "Bytes of content exchanged with sites and upstreams", labels, rows);
        out.counter("portolan_uplink_saved_bytes", "Bytes from sites behind the same uplink", traffic.saved_on_uplink);
        out.counter("portolan_delta_saved_bytes", "Bytes that layer deltas saved", traffic.saved_by_deltas);
        out.counter("portolan_mesh_relayed_bytes", "Bytes sent as a relay between other sites", traffic.relayed);
        out.gauge("portolan_fetches", "Blobs being downloaded from sites and upstreams", self.running() as u64);
    }
}
