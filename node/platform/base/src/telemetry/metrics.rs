//! The metrics of the HTTP server, and the list of all other sources. Labels are route templates, methods and status classes.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::{Family, MetricConstructor};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;

use super::{Audience, ClientTotals, Level, MetricSource, Scrape};
use crate::cost::Mutex;

/// A static string as a label value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Word(&'static str);

/// Each request hashes five words, and no client chooses them, so one byte of each is enough.
impl Hash for Word {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u8(self.0.bytes().next().unwrap_or_default() ^ self.0.len() as u8);
    }
}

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

#[derive(Clone, Copy, Debug)]
struct DurationBuckets;

impl MetricConstructor<Histogram> for DurationBuckets {
    fn new_metric(&self) -> Histogram {
        Histogram::new([0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0])
    }
}

#[derive(Clone)]
struct Durations(Family<RouteLabel, Histogram, DurationBuckets>);

impl Default for Durations {
    fn default() -> Self {
        Self(Family::new_with_constructor(DurationBuckets))
    }
}

/// [`MetricSource`] as a trait object.
trait AnySource: Send + Sync {
    fn add_to<'a>(&'a self, out: &'a mut Scrape) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>>;
}

impl<S: MetricSource> AnySource for S {
    fn add_to<'a>(&'a self, out: &'a mut Scrape) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        Box::pin(self.collect(out))
    }
}

/// All metrics of one node.
#[derive(Clone, Default)]
pub struct Metrics {
    sources: Arc<Mutex<Vec<Arc<dyn AnySource>>>>,
    /// The counts from before [`Metrics::without_sources`], which the totals leave out.
    earlier: ClientTotals,
    requests: Family<RequestLabels, Counter>,
    durations: Durations,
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
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Metrics")
    }
}

impl Metrics {
    /// Creates the metrics, all at zero.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns metrics that share the counters of the HTTP server, and have no other source yet.
    #[must_use]
    pub fn without_sources(&self) -> Self {
        let shared = Self { sources: Arc::default(), earlier: ClientTotals::default(), ..self.clone() };
        Self { earlier: shared.client_totals(), ..shared }
    }

    /// Adds a source to all later scrapes.
    pub fn add(&self, source: impl MetricSource) {
        self.sources.lock().push(Arc::new(source));
    }

    /// Reads the metrics that a reader may see.
    pub async fn scrape(&self, reader: Audience) -> Scrape {
        let (mut out, sources) = (Scrape::new(reader), self.sources.lock().clone());
        self.collect_http(&mut out);
        for source in sources {
            source.add_to(&mut out).await;
        }
        out
    }

    fn collect_http(&self, out: &mut Scrape) {
        out.add("portolan_http_requests", "Requests answered", &["route", "method", "status"], self.requests.clone());
        out.add("portolan_http_head_seconds", "Time until the response headers", &["route"], self.durations.0.clone());
        out.add("portolan_http_in_flight", "Requests being answered", &[], self.in_flight.clone());
        out.add("portolan_http_connections", "Open connections", &[], self.connections.clone());
        out.add("portolan_http_refused_connections", "Connections not served", &["outcome"], self.refused.clone());
        out.add("portolan_auth_attempts", "Credential checks", &["outcome"], self.auth.clone());
        out.add(
            "portolan_https_certificate_expiry_timestamp_seconds",
            "Expiry of the HTTPS certificate; 0 while there is none",
            &["source"],
            self.certificate_expiry.clone(),
        );
        out.add(
            "portolan_https_certificate_renewal_failing",
            "1 while the last attempt to get a new certificate has failed",
            &["source"],
            self.certificate_failing.clone(),
        );
        let sent = self.content_out.get() + self.other_out.get();
        out.counter("portolan_http_sent_bytes", "Bytes of response bodies", sent);
        for (name, help, counter) in [
            ("portolan_http_received_bytes", "Bytes of request bodies", &self.bytes_in),
            ("portolan_uploads_begun", "Upload sessions begun", &self.uploads_begun),
            ("portolan_uploads_finished", "Blob uploads completed", &self.uploads_finished),
            ("portolan_blob_mounts", "Blobs mounted from another repository", &self.mounts),
            ("portolan_blobs_served", "Blob downloads begun", &self.blobs_served),
            ("portolan_manifests_served", "Manifests served", &self.manifests_served),
            ("portolan_pulls_refused", "Requests denied by a gate or for a blocked image", &self.pulls_refused),
            ("portolan_pulls_warned", "Manifests served with a gate's warning", &self.pulls_warned),
            ("portolan_proxy_saved_bytes", "Bytes of blobs that caches served from the disk", &self.cache_saved),
        ] {
            out.counter(name, help, counter.get());
        }
    }

    /// Counts an answered request.
    pub fn request(&self, route: &'static str, method: &'static str, status: u16, took: Duration) {
        let labels = RequestLabels { route: Word(route), method: Word(method), status: Word(class(status)) };
        self.requests.get_or_create(&labels).inc();
        self.durations.0.get_or_create(&RouteLabel { route: Word(route) }).observe(took.as_secs_f64());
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
            pulls: manifests("GET") - self.earlier.pulls,
            pushes: manifests("PUT") - self.earlier.pushes,
            errors: self.server_errors.get() - self.earlier.errors,
            served_bytes: self.content_out.get() - self.earlier.served_bytes,
            received_bytes: self.content_in.get() - self.earlier.received_bytes,
            cache_saved_bytes: self.cache_saved.get() - self.earlier.cache_saved_bytes,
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

    /// Sets the metrics of the HTTPS certificate; `expiry` is in seconds since 1970.
    pub fn certificate(&self, source: String, expiry: u64, is_failing: bool) {
        let label = SourceLabel { source };
        self.certificate_expiry.get_or_create(&label).set(expiry);
        self.certificate_failing.get_or_create(&label).set(u64::from(is_failing));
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

    #[tokio::test]
    async fn requests_are_rendered_with_plain_labels() {
        let metrics = Metrics::new();
        metrics.request("blob", "GET", 206, Duration::from_millis(3));
        metrics.authentication("refused");
        let text = metrics.scrape(Audience::Anybody).await.render();
        assert!(text.contains(r#"portolan_http_requests_total{route="blob",method="GET",status="2xx"} 1"#), "{text}");
        assert!(text.contains(r#"portolan_auth_attempts_total{outcome="refused"} 1"#), "{text}");
        assert!(text.ends_with("# EOF\n"));
    }
}
