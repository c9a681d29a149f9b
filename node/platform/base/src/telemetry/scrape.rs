//! One scrape of `/metrics`, to which each [`MetricSource`] adds its current values.
//!
//! The labels of a metric decide its [`Audience`]. A label that is not listed here may hold a name, and is for operators.

use std::sync::Weak;
use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Metric, Registry};

/// A gauge that a service keeps between scrapes.
pub type Level = Gauge<u64, AtomicU64>;

type Labels = Vec<(&'static str, String)>;

/// The labels whose values are fixed words.
const PUBLIC_LABELS: [&str; 10] =
    ["copies", "method", "operation", "outcome", "path", "route", "source", "standing", "state", "status"];

/// The encoder refuses a higher gauge, which would end the whole scrape. Some values come from other sites.
const MAX_GAUGE: u64 = i64::MAX.unsigned_abs();

/// The readers of a metric. Each also sees the metrics of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audience {
    /// Any client of the main listener.
    Anybody,
    /// Accounts that may list upstreams.
    UpstreamReaders,
    /// Administrators, and the clients of the telemetry listener.
    Operators,
}

impl Audience {
    fn of_label(label: &str) -> Self {
        match label {
            "upstream" => Self::UpstreamReaders,
            _ if PUBLIC_LABELS.contains(&label) => Self::Anybody,
            _ => Self::Operators,
        }
    }
}

/// A part of the node that has metrics.
pub trait MetricSource: Send + Sync + 'static {
    /// Adds the current values. For operators it names every metric, even one without series: the reference is made of that.
    fn collect(&self, out: &mut Scrape) -> impl Future<Output = ()> + Send;
}

impl<S: MetricSource> MetricSource for Weak<S> {
    async fn collect(&self, out: &mut Scrape) {
        if let Some(source) = self.upgrade() {
            source.collect(out).await;
        }
    }
}

/// A metric, as the reference lists it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetricDescription {
    /// The name, without a counter's `_total`.
    pub name: &'static str,
    /// `counter`, `gauge` or `histogram`.
    pub kind: String,
    /// The names of its labels.
    pub labels: Vec<&'static str>,
    /// Its readers.
    pub audience: Audience,
    /// Its meaning.
    pub help: &'static str,
}

/// The metrics that one reader gets.
#[derive(Debug)]
pub struct Scrape {
    reader: Audience,
    registry: Registry,
    described: Vec<MetricDescription>,
}

impl Scrape {
    pub(super) fn new(reader: Audience) -> Self {
        Self { reader, registry: Registry::default(), described: Vec::new() }
    }

    /// Whether the reader sees everything. A source skips costly work for the others.
    #[must_use]
    pub fn is_for_operator(&self) -> bool {
        self.reader == Audience::Operators
    }

    pub(super) fn add(&mut self, name: &'static str, help: &'static str, labels: &[&'static str], metric: impl Metric) {
        let audience = labels.iter().copied().map(Audience::of_label).max().unwrap_or(Audience::Anybody);
        if audience <= self.reader {
            let kind = metric.metric_type().as_str().to_owned();
            self.described.push(MetricDescription { name, kind, labels: labels.to_vec(), audience, help });
            self.registry.register(name, help, metric);
        }
    }

    /// Adds a gauge. An unknown value has no series, because zero would be a claim.
    pub fn gauge(&mut self, name: &'static str, help: &'static str, value: impl Into<Option<u64>>) {
        match value.into() {
            Some(value) => self.add(name, help, &[], ConstGauge::new(value.min(MAX_GAUGE))),
            None => self.add(name, help, &[], Family::<Labels, Level>::default()),
        }
    }

    /// Adds a counter. Its name gets the suffix `_total`.
    pub fn counter(&mut self, name: &'static str, help: &'static str, value: impl Into<Option<u64>>) {
        match value.into() {
            Some(value) => self.add(name, help, &[], ConstCounter::new(value)),
            None => self.add(name, help, &[], Family::<Labels, Counter>::default()),
        }
    }

    /// Adds a gauge with labels. Rows with the same label values add up.
    pub fn gauges<'a, const N: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: [&'static str; N],
        rows: impl IntoIterator<Item = ([&'a str; N], u64)>,
    ) {
        let add = |gauge: &Level, value| gauge.set(gauge.get().saturating_add(value).min(MAX_GAUGE));
        self.add(name, help, &labels, family(labels, rows, add));
    }

    /// Adds a counter with labels.
    pub fn counters<'a, const N: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: [&'static str; N],
        rows: impl IntoIterator<Item = ([&'a str; N], u64)>,
    ) {
        self.add(name, help, &labels, family(labels, rows, Counter::<u64>::inc_by));
    }

    /// Adds a counter of seconds with labels.
    pub fn seconds<'a, const N: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: [&'static str; N],
        rows: impl IntoIterator<Item = ([&'a str; N], f64)>,
    ) {
        self.add(name, help, &labels, family(labels, rows, Counter::<f64, AtomicU64>::inc_by));
    }

    /// The metrics that were added.
    #[must_use]
    pub fn described(&self) -> &[MetricDescription] {
        &self.described
    }

    /// Everything in the text format of OpenMetrics.
    #[must_use]
    pub fn render(&self) -> String {
        let mut out = String::with_capacity(16 * 1024);
        // Writing to a string fails only if an encoder does, and ours don't.
        let _ = prometheus_client::encoding::text::encode(&mut out, &self.registry);
        out
    }
}

fn family<'a, M: Default, V, const N: usize>(
    labels: [&'static str; N],
    rows: impl IntoIterator<Item = ([&'a str; N], V)>,
    add: impl Fn(&M, V) -> V,
) -> Family<Labels, M> {
    let family = Family::<Labels, M>::default();
    for (values, value) in rows {
        add(&family.get_or_create(&labels.into_iter().zip(values.map(str::to_owned)).collect()), value);
    }
    family
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_only_its_labels_and_any_value_is_encoded() {
        let all =
            ["a{state=\"full\"} 3", r#"b_total{upstream="x\"y\n"} 7"#, "c{state=\"\",new=\"z\"} 9223372036854775807"];
        for (reader, count) in [(Audience::Anybody, 1), (Audience::UpstreamReaders, 2), (Audience::Operators, 3)] {
            let mut out = Scrape::new(reader);
            out.gauge("unknown", "", None);
            out.gauges("a", "", ["state"], [(["full"], 1), (["full"], 2)]);
            out.counters("b", "", ["upstream"], [(["x\"y\n"], 7)]);
            out.gauges("c", "", ["state", "new"], [(["", "z"], u64::MAX)]);
            let text = out.render();
            assert_eq!(text.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>(), all[..count]);
            assert!(text.ends_with("# EOF\n"));
        }
    }
}
