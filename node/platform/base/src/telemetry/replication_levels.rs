//! Metrics of the replication policies at this site, summed over all policies because their names may be private.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

type Level = Gauge<u64, AtomicU64>;

/// An image counts once for each policy that wants it.
#[derive(Debug, Default)]
pub struct ReplicationLevels {
    /// Images that belong here.
    pub wanted: Level,
    /// Those that are complete.
    pub held: Level,
    /// Bytes still to fetch.
    pub pending_bytes: Level,
    /// The longest lag, in seconds.
    pub lag: Level,
    /// Policies that need an administrator.
    pub troubled: Level,
    /// The highest use of a monthly budget, in percent.
    pub budget_used: Level,
    /// Bytes fetched for policies.
    pub fetched_bytes: Counter,
    /// The images of the whole mesh, by their number of copies.
    images: Family<Vec<(&'static str, &'static str)>, Level>,
}

impl ReplicationLevels {
    /// Sets the number of images for each value of the label `copies`. Without counts the series are removed, because
    /// zero would mean "none".
    pub fn set_images(&self, counts: impl Iterator<Item = (&'static str, u64)>) {
        let mut counts = counts.peekable();
        if counts.peek().is_none() {
            self.images.clear();
        }
        for (copies, count) in counts {
            self.images.get_or_create(&vec![("copies", copies)]).set(count);
        }
    }

    pub(super) fn register(&self, r: &mut Registry) {
        for (name, help, level) in [
            ("replication_wanted_images", "Images that policies want here, once for each policy", &self.wanted),
            ("replication_held_images", "Wanted images that are complete here", &self.held),
            ("replication_pending_bytes", "Bytes of wanted images that are still to be fetched", &self.pending_bytes),
            ("replication_lag_seconds", "For how long the oldest missing image has been missing", &self.lag),
            ("replication_troubled_policies", "Policies that fail or lag here", &self.troubled),
            ("replication_budget_used_percent", "The highest use of a policy's monthly budget", &self.budget_used),
        ] {
            r.register(name, help, level.clone());
        }
        r.register("replication_fetched_bytes", "Bytes fetched for policies", self.fetched_bytes.clone());
        let help = "Images of the mesh by their number of copies, as an authority last counted them";
        r.register("mesh_images", help, self.images.clone());
    }
}
