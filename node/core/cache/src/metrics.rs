//! The metrics of proxy caches and their upstreams.

use base::telemetry::{MetricSource, Scrape};

use crate::ProxyCache;

impl MetricSource for ProxyCache {
    async fn collect(&self, out: &mut Scrape) {
        let totals = self.totals();
        out.counter("portolan_proxy_hits", "Requests for upstream content served from the cache", totals.hits);
        out.counter("portolan_proxy_misses", "Requests for which an upstream was needed", totals.misses);
        out.counter("portolan_proxy_stale", "Cached responses that the upstream could not confirm", totals.stale);
        out.counter("portolan_proxy_served_bytes", "Bytes of upstream content served to clients", totals.served);
        out.counter("portolan_proxy_fetched_bytes", "Bytes downloaded from upstreams", totals.fetched);
        out.counter("portolan_proxy_requests", "Requests to upstreams", totals.requests);
        out.counter("portolan_proxy_evicted_bytes", "Bytes evicted from caches to free space", totals.evicted);
        out.gauge("portolan_proxy_held_bytes", "Bytes in caches", totals.held);
        let (by, each) = (["upstream"], || totals.upstreams.iter().map(|(name, usage)| ([name.as_str()], usage)));
        let rows = each().filter_map(|(name, usage)| Some((name, usage.allowance?.remaining)));
        out.gauges("portolan_proxy_rate_limit_remaining", "Pulls left in an upstream's rate limit", by, rows);
        let rows = each().map(|(name, usage)| (name, usage.connections));
        out.gauges("portolan_proxy_upstream_connections", "Connections to an upstream in use", by, rows);
        let rows = each().map(|(name, usage)| (name, usage.waits));
        out.counters("portolan_proxy_upstream_waits", "Requests queued by this site's own limits", by, rows);
        let rows = each().map(|(name, usage)| (name, usage.waited.as_secs_f64()));
        out.seconds("portolan_proxy_upstream_wait_seconds", "Time spent queued by this site's own limits", by, rows);
    }
}
