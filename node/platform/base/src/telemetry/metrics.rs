//! Prometheus metrics with low-cardinality labels: route templates, methods, status classes.
//!
//! This module owns the counters, which higher layers increment. The store's gauges are read at each scrape from the
//! application's callback ([`Metrics::watch`]).

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::ClientTotals;
use super::mesh_levels::{MeshGauges, MeshLevels};
use super::traffic::{TrafficCounters, TrafficMetrics};

/// A static string as a label value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Word(pub &'static str);

impl EncodeLabelValue for Word {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        EncodeLabelValue::encode(&self.0, encoder)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    route: Word,
    method: Word,
    status: Word,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabel {
    route: Word,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: Word,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SourceLabel {
    source: String,
}

/// Gauges of the store, read at each scrape.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gauges {
    /// Blobs and manifests held.
    pub blobs: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Manifests, by repository.
    pub manifests: u64,
    /// Tags.
    pub tags: u64,
    /// Repositories.
    pub repositories: u64,
    /// Candidates that garbage collection must examine.
    pub gc_candidates: u64,
    /// Open upload sessions.
    pub uploads_open: u64,
    /// Blobs being fetched from peers and upstreams, until they are stored.
    pub fetches: u64,
    /// Size of the file system in bytes.
    pub disk_total: u64,
    /// Bytes left on it.
    pub disk_available: u64,
    /// Whether the store is read-only.
    pub read_only: bool,
    /// Tasks that panicked so far.
    pub task_panics: u64,
}

/// The metrics of proxy projects, read at each scrape.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProxyMetrics {
    /// Requests served from the cache.
    pub hits: u64,
    /// Requests for which an upstream was needed.
    pub misses: u64,
    /// Answers that an upstream could not confirm.
    pub stale: u64,
    /// Bytes served to clients.
    pub served: u64,
    /// Bytes fetched from upstreams.
    pub fetched: u64,
    /// Requests to upstreams.
    pub requests: u64,
    /// Bytes evicted for lack of space.
    pub evicted: u64,
    /// Bytes in the caches.
    pub held: u64,
    /// Each upstream, by name.
    pub upstreams: Vec<(String, UpstreamMetrics)>,
}

/// The usage of one upstream.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct UpstreamMetrics {
    /// The remaining rate limit that it reports.
    pub remaining: Option<u64>,
    /// Connections in use.
    pub connections: u64,
    /// Requests that were queued.
    pub waits: u64,
    /// Their waiting time in seconds.
    pub waited: f64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct UpstreamLabel {
    upstream: String,
}

#[derive(Default)]
struct ProxyLevels {
    hits: Counter,
    misses: Counter,
    stale: Counter,
    served: Counter,
    fetched: Counter,
    requests: Counter,
    evicted: Counter,
    held: Level,
    allowances: Family<UpstreamLabel, Level>,
    connections: Family<UpstreamLabel, Level>,
    waits: Family<UpstreamLabel, Counter>,
    waited: Family<UpstreamLabel, Counter<f64, AtomicU64>>,
}

type Callback = Box<dyn Fn() -> Gauges + Send + Sync>;
type Level = Gauge<u64, AtomicU64>;

/// All metrics of one node.
pub struct Metrics {
    registry: Registry,
    requests: Family<RequestLabels, Counter>,
    durations: Family<RouteLabel, Histogram, fn() -> Histogram>,
    auth: Family<OutcomeLabel, Counter>,
    refused: Family<OutcomeLabel, Counter>,
    certificate_expiry: Family<SourceLabel, Level>,
    certificate_failing: Family<SourceLabel, Level>,
    /// Requests being answered.
    pub in_flight: Gauge,
    /// Open connections.
    pub connections: Gauge,
    /// Bytes of request bodies.
    pub bytes_in: Counter,
    /// Those of them below `/v2/`.
    pub content_in: Counter,
    /// Bytes of response bodies below `/v2/`.
    pub content_out: Counter,
    /// Bytes of other response bodies.
    pub other_out: Counter,
    /// The sum of both, as of the last scrape.
    bytes_out: Counter,
    /// Bytes of blobs that proxy projects served from the disk.
    pub cache_saved: Counter,
    server_errors: Counter,
    /// Upload sessions begun.
    pub uploads_begun: Counter,
    /// Blobs received whole.
    pub uploads_finished: Counter,
    /// Blobs mounted from another repository.
    pub mounts: Counter,
    /// Blob downloads begun, ranges included.
    pub blobs_served: Counter,
    /// Manifests served.
    pub manifests_served: Counter,
    /// Requests for manifests and blobs that a gate or a denial refused.
    pub pulls_refused: Counter,
    /// Manifests that were served although a gate objects.
    pub pulls_warned: Counter,
    /// The progress of replication policies.
    pub replication: super::ReplicationLevels,
    /// Stale tags and incomplete images.
    pub outage: super::OutageLevels,
    gc_runs: Counter,
    gc_freed: Counter,
    gc_freed_bytes: Counter,
    scrub_blobs: Counter,
    scrub_bytes: Counter,
    scrub_damaged: Counter,
    store: StoreLevels,
    mesh: MeshGauges,
    callback: OnceLock<Callback>,
    proxy: ProxyLevels,
    proxy_callback: OnceLock<Box<dyn Fn() -> ProxyMetrics + Send + Sync>>,
    traffic: TrafficCounters,
    traffic_callback: OnceLock<Box<dyn Fn() -> TrafficMetrics + Send + Sync>>,
}

#[derive(Default)]
struct StoreLevels {
    blobs: Level,
    bytes: Level,
    manifests: Level,
    tags: Level,
    repositories: Level,
    gc_candidates: Level,
    uploads_open: Level,
    fetches: Level,
    disk_total: Level,
    disk_available: Level,
    read_only: Level,
    task_panics: Counter,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Metrics")
    }
}

fn duration_buckets() -> Histogram {
    Histogram::new([0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0])
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates the metrics, all at zero.
    #[must_use]
    pub fn new() -> Self {
        let mut metrics = Self {
            registry: Registry::with_prefix("portolan"),
            requests: Family::default(),
            durations: Family::new_with_constructor(duration_buckets),
            auth: Family::default(),
            refused: Family::default(),
            certificate_expiry: Family::default(),
            certificate_failing: Family::default(),
            in_flight: Gauge::default(),
            connections: Gauge::default(),
            bytes_in: Counter::default(),
            content_in: Counter::default(),
            content_out: Counter::default(),
            other_out: Counter::default(),
            bytes_out: Counter::default(),
            cache_saved: Counter::default(),
            server_errors: Counter::default(),
            uploads_begun: Counter::default(),
            uploads_finished: Counter::default(),
            mounts: Counter::default(),
            blobs_served: Counter::default(),
            manifests_served: Counter::default(),
            pulls_refused: Counter::default(),
            pulls_warned: Counter::default(),
            replication: super::ReplicationLevels::default(),
            outage: super::OutageLevels::default(),
            gc_runs: Counter::default(),
            gc_freed: Counter::default(),
            gc_freed_bytes: Counter::default(),
            scrub_blobs: Counter::default(),
            scrub_bytes: Counter::default(),
            scrub_damaged: Counter::default(),
            store: StoreLevels::default(),
            mesh: MeshGauges::default(),
            callback: OnceLock::new(),
            proxy: ProxyLevels::default(),
            proxy_callback: OnceLock::new(),
            traffic: TrafficCounters::default(),
            traffic_callback: OnceLock::new(),
        };
        metrics.register_http();
        metrics.register_upkeep();
        metrics.register_store();
        metrics.mesh.register(&mut metrics.registry);
        metrics.replication.register(&mut metrics.registry);
        metrics.outage.register(&mut metrics.registry);
        metrics.traffic.register(&mut metrics.registry);
        metrics.register_proxy();
        metrics
    }

    fn register_http(&mut self) {
        let r = &mut self.registry;
        r.register("http_requests", "Requests answered, by route, method and class of status", self.requests.clone());
        r.register("http_head_seconds", "Time until the response headers, by route", self.durations.clone());
        r.register("http_in_flight", "Requests being answered", self.in_flight.clone());
        r.register("http_connections", "Open connections", self.connections.clone());
        r.register("http_refused_connections", "Connections not served, by reason", self.refused.clone());
        r.register("http_received_bytes", "Bytes of request bodies", self.bytes_in.clone());
        r.register("http_sent_bytes", "Bytes of response bodies", self.bytes_out.clone());
        r.register(
            "https_certificate_expiry_timestamp_seconds",
            "When the HTTPS certificate expires; 0 while there is none",
            self.certificate_expiry.clone(),
        );
        r.register(
            "https_certificate_renewal_failing",
            "1 while the last attempt to get a new certificate has failed",
            self.certificate_failing.clone(),
        );
        r.register("auth_attempts", "Credential checks, by outcome", self.auth.clone());
        r.register("uploads_begun", "Upload sessions begun", self.uploads_begun.clone());
        r.register("uploads_finished", "Blob uploads completed", self.uploads_finished.clone());
        r.register("blob_mounts", "Blobs mounted from another repository", self.mounts.clone());
        r.register("blobs_served", "Blob downloads begun", self.blobs_served.clone());
        r.register("manifests_served", "Manifests served", self.manifests_served.clone());
        r.register("pulls_refused", "Requests that a gate or a denied digest refused", self.pulls_refused.clone());
        r.register("pulls_warned", "Manifests served although a gate objects", self.pulls_warned.clone());
    }

    fn register_upkeep(&mut self) {
        let r = &mut self.registry;
        r.register("gc_runs", "Garbage collections finished", self.gc_runs.clone());
        r.register("gc_freed_blobs", "Blobs freed by garbage collection", self.gc_freed.clone());
        r.register("gc_freed_bytes", "Bytes freed by garbage collection", self.gc_freed_bytes.clone());
        r.register("scrub_blobs", "Blobs read by scrubs", self.scrub_blobs.clone());
        r.register("scrub_bytes", "Bytes read by scrubs", self.scrub_bytes.clone());
        r.register("scrub_damaged", "Blobs found damaged by scrubs", self.scrub_damaged.clone());
    }

    fn register_store(&mut self) {
        let (r, s) = (&mut self.registry, &self.store);
        r.register("store_blobs", "Blobs and manifests held", s.blobs.clone());
        r.register("store_bytes", "Bytes held", s.bytes.clone());
        r.register("store_manifests", "Manifests, by repository", s.manifests.clone());
        r.register("store_tags", "Tags", s.tags.clone());
        r.register("store_repositories", "Repositories", s.repositories.clone());
        r.register("gc_candidates", "Candidates waiting for garbage collection", s.gc_candidates.clone());
        r.register("uploads_open", "Open upload sessions", s.uploads_open.clone());
        r.register("fetches", "Blobs being downloaded from peers and upstreams", s.fetches.clone());
        r.register("disk_total_bytes", "Size of the file system", s.disk_total.clone());
        r.register("disk_available_bytes", "Bytes left on the file system", s.disk_available.clone());
        r.register("store_read_only", "1 while the store is read-only", s.read_only.clone());
        r.register("task_panics", "Tasks that panicked; each is a bug", s.task_panics.clone());
    }

    fn register_proxy(&mut self) {
        let (r, p) = (&mut self.registry, &self.proxy);
        r.register("proxy_hits", "Requests for upstream content served from the cache", p.hits.clone());
        r.register("proxy_misses", "Requests for which an upstream was needed", p.misses.clone());
        r.register("proxy_stale", "Cached responses served without the upstream's confirmation", p.stale.clone());
        r.register("proxy_served_bytes", "Bytes of upstream content served to clients", p.served.clone());
        r.register("proxy_fetched_bytes", "Bytes downloaded from upstreams", p.fetched.clone());
        r.register("proxy_requests", "Requests to upstreams", p.requests.clone());
        r.register("proxy_evicted_bytes", "Bytes evicted from caches to free space", p.evicted.clone());
        r.register("proxy_held_bytes", "Bytes in caches", p.held.clone());
        r.register("proxy_rate_limit_remaining", "Pulls left in an upstream's rate limit", p.allowances.clone());
        r.register("proxy_upstream_connections", "Connections to an upstream in use", p.connections.clone());
        r.register("proxy_upstream_waits", "Requests that waited for their turn at an upstream", p.waits.clone());
        r.register("proxy_upstream_wait_seconds", "How long requests waited for their turn", p.waited.clone());
    }

    /// Sets the source of the cache metrics. The first callback stays.
    pub fn watch_proxy(&self, callback: impl Fn() -> ProxyMetrics + Send + Sync + 'static) {
        let _ = self.proxy_callback.set(Box::new(callback));
    }

    /// Sets the source of the traffic counters. The first callback stays.
    pub fn watch_traffic(&self, callback: impl Fn() -> TrafficMetrics + Send + Sync + 'static) {
        let _ = self.traffic_callback.set(Box::new(callback));
    }

    /// Sets the source of the store's gauges. The first callback stays.
    pub fn watch(&self, callback: impl Fn() -> Gauges + Send + Sync + 'static) {
        let _ = self.callback.set(Box::new(callback));
    }

    /// Counts an answered request.
    pub fn request(&self, route: &'static str, method: &'static str, status: u16, took: Duration) {
        let labels = RequestLabels { route: Word(route), method: Word(method), status: Word(class(status)) };
        self.requests.get_or_create(&labels).inc();
        self.durations.get_or_create(&RouteLabel { route: Word(route) }).observe(took.as_secs_f64());
        if status >= 500 && route != "telemetry" {
            self.server_errors.inc();
        }
    }

    /// Returns the totals of registry client activity.
    #[must_use]
    pub fn client_totals(&self) -> ClientTotals {
        let manifests = |method| {
            let labels = RequestLabels { route: Word("manifest"), method: Word(method), status: Word(class(200)) };
            self.requests.get(&labels).map_or(0, |counter| counter.get())
        };
        ClientTotals {
            pulls: manifests("GET"),
            pushes: manifests("PUT"),
            errors: self.server_errors.get(),
            served_bytes: self.content_out.get(),
            received_bytes: self.content_in.get(),
            cache_saved_bytes: self.cache_saved.get(),
        }
    }

    /// Counts an authentication: `anonymous`, `accepted`, `refused`, `busy`, `failed`.
    pub fn authentication(&self, outcome: &'static str) {
        self.auth.get_or_create(&OutcomeLabel { outcome: Word(outcome) }).inc();
    }

    /// Counts a connection that was not served: `address_limit`, `evicted`, `handshake`, `idle`, `stalled`.
    pub fn refused(&self, reason: &'static str) {
        self.refused.get_or_create(&OutcomeLabel { outcome: Word(reason) }).inc();
    }

    /// Counts a garbage collection that ended.
    pub fn garbage_collected(&self, blobs: u64, bytes: u64) {
        self.gc_runs.inc();
        self.gc_freed.inc_by(blobs);
        self.gc_freed_bytes.inc_by(bytes);
    }

    /// Counts what a scrub has read since the last call.
    pub fn scrubbed(&self, blobs: u64, bytes: u64, damaged: u64) {
        self.scrub_blobs.inc_by(blobs);
        self.scrub_bytes.inc_by(bytes);
        self.scrub_damaged.inc_by(damaged);
    }

    /// Sets the metrics of the HTTPS certificate; `expiry` is in seconds since 1970.
    pub fn certificate(&self, source: String, expiry: u64, is_failing: bool) {
        let label = SourceLabel { source };
        self.certificate_expiry.get_or_create(&label).set(expiry);
        self.certificate_failing.get_or_create(&label).set(u64::from(is_failing));
    }

    /// Sets the metrics of the mesh.
    pub fn mesh(&self, now: &MeshLevels) {
        self.mesh.set(now);
    }

    /// Everything in the text format of OpenMetrics.
    #[must_use]
    pub fn render(&self) -> String {
        if let Some(callback) = self.callback.get() {
            self.store.set(callback());
        }
        if let Some(callback) = self.proxy_callback.get() {
            self.proxy.set(&callback());
        }
        if let Some(callback) = self.traffic_callback.get() {
            self.traffic.set(&callback());
        }
        self.bytes_out.inner().fetch_max(self.content_out.get() + self.other_out.get(), Ordering::Relaxed);
        let mut out = String::with_capacity(16 * 1024);
        // Writing to a string fails only if an encoder does, and ours don't.
        let _ = prometheus_client::encoding::text::encode(&mut out, &self.registry);
        out
    }
}

impl ProxyLevels {
    fn set(&self, now: &ProxyMetrics) {
        for (counter, count) in [
            (&self.hits, now.hits),
            (&self.misses, now.misses),
            (&self.stale, now.stale),
            (&self.served, now.served),
            (&self.fetched, now.fetched),
            (&self.requests, now.requests),
            (&self.evicted, now.evicted),
        ] {
            // A recreated client counts from zero; keep the higher count.
            counter.inner().fetch_max(count, Ordering::Relaxed);
        }
        self.held.set(now.held);
        for (upstream, how) in &now.upstreams {
            let label = UpstreamLabel { upstream: upstream.clone() };
            if let Some(left) = how.remaining {
                self.allowances.get_or_create(&label).set(left);
            }
            self.connections.get_or_create(&label).set(how.connections);
            // A reconfigured upstream counts from zero, as after a restart.
            self.waits.get_or_create(&label).inner().store(how.waits, Ordering::Relaxed);
            self.waited.get_or_create(&label).inner().store(how.waited.to_bits(), Ordering::Relaxed);
        }
    }
}

impl StoreLevels {
    fn set(&self, now: Gauges) {
        self.blobs.set(now.blobs);
        self.bytes.set(now.bytes);
        self.manifests.set(now.manifests);
        self.tags.set(now.tags);
        self.repositories.set(now.repositories);
        self.gc_candidates.set(now.gc_candidates);
        self.uploads_open.set(now.uploads_open);
        self.fetches.set(now.fetches);
        self.disk_total.set(now.disk_total);
        self.disk_available.set(now.disk_available);
        self.read_only.set(u64::from(now.read_only));
        self.task_panics.inner().store(now.task_panics, Ordering::Relaxed);
    }
}

const fn class(status: u16) -> &'static str {
    match status / 100 {
        1 => "1xx",
        2 => "2xx",
        3 => "3xx",
        4 => "4xx",
        _ => "5xx",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_gauges_are_rendered_with_plain_labels() {
        let metrics = Metrics::new();
        metrics.request("blob", "GET", 206, Duration::from_millis(3));
        metrics.authentication("refused");
        metrics.watch(|| Gauges { blobs: 7, read_only: true, task_panics: 2, ..Gauges::default() });
        let standings = [("in", 3), ("suspended", 0), ("lapsed", 1), ("ended", 0)];
        metrics.mesh(&MeshLevels {
            standings,
            links: [("quic", 2), ("tcp", 0), ("relay", 0)],
            fresh: 3,
            ..MeshLevels::default()
        });
        let text = metrics.render();
        assert!(text.contains(r#"portolan_mesh_sites{standing="lapsed"} 1"#), "{text}");
        assert!(text.contains(r#"portolan_mesh_links{path="quic"} 2"#), "{text}");
        assert!(text.contains(r#"portolan_http_requests_total{route="blob",method="GET",status="2xx"} 1"#), "{text}");
        assert!(text.contains("portolan_store_blobs 7"), "{text}");
        assert!(text.contains("portolan_store_read_only 1"), "{text}");
        assert!(text.contains("portolan_task_panics_total 2"), "{text}");
        assert!(text.contains(r#"portolan_auth_attempts_total{outcome="refused"} 1"#), "{text}");
        assert!(text.ends_with("# EOF\n"));
    }
}
