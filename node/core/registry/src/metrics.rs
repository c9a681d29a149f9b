//! The metrics of stale tags and incomplete images. They have no labels, because names may be private.

use base::telemetry::{MetricSource, Scrape};

use crate::Registry;

impl MetricSource for Registry {
    async fn collect(&self, out: &mut Scrape) {
        let (status, fallbacks) = (self.outage_status(), self.tag_fallbacks.get());
        out.counter("portolan_tag_fallbacks", "Requests for a tag answered with an earlier version", fallbacks);
        let lookups = self.content.lookups_sent();
        out.counter("portolan_manifest_lookups", "Requests to hubs for a tag or digest that is unknown here", lookups);
        out.gauge("portolan_stale_tags", "Tags whose last pull got an earlier version", status.stale_tags);
        out.gauge("portolan_incomplete_images", "Pulled images that still lack layers here", status.incomplete_images);
    }
}
