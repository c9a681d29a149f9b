//! Metrics of stale tags and incomplete images. They have no labels, because names may be private.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The effect of outages on pulls at this site.
#[derive(Debug, Default)]
pub struct OutageLevels {
    /// Requests for a tag that were answered with an earlier version.
    pub fallbacks: Counter,
    /// Tags whose last pull got an earlier version.
    pub stale_tags: Gauge<u64, AtomicU64>,
    /// Images that were pulled here and still lack layers.
    pub incomplete_images: Gauge<u64, AtomicU64>,
}

impl OutageLevels {
    pub(super) fn register(&self, r: &mut Registry) {
        r.register("tag_fallbacks", "Requests for a tag answered with an earlier version", self.fallbacks.clone());
        r.register("stale_tags", "Tags whose last pull got an earlier version", self.stale_tags.clone());
        r.register("incomplete_images", "Pulled images that still lack layers here", self.incomplete_images.clone());
    }
}
