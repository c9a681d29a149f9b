//! The export of traces to an OpenTelemetry collector: OTLP over HTTP, set up by the standard `OTEL_*` variables.
//!
//! The SDK samples spans, and queues them for a thread of its own. A full queue drops spans, so no request waits for
//! the collector. The crate `opentelemetry-otlp` is not used, because its HTTP transport needs the SDK for metrics too.

mod collector;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use base::egress::OutboundProxy;
use opentelemetry::KeyValue;
use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use prost::Message as _;
use protocol::identity::NodeKey;
use spans::{SiteNames, Tracing};
use tokio::runtime::Handle;

use collector::Collector;
pub use settings::{TraceSettings, TraceSettingsError};

/// The longest wait for the last spans to reach a collector that has worked so far.
const LAST_EXPORT: Duration = Duration::from_secs(1);

/// The running export. Dropping it sends the last spans, and blocks for at most a second.
pub struct TraceExport {
    provider: SdkTracerProvider,
    collector: Arc<Collector>,
}

impl TraceExport {
    /// Switches tracing on for this process, which is the site with the key `node`. Must be called in a runtime.
    #[must_use]
    pub fn start(settings: TraceSettings, proxy: Option<OutboundProxy>, node: NodeKey, site_names: SiteNames) -> Self {
        tracing::info!(collector = settings.origin, "traces are exported");
        let propagator = settings.propagates.then(|| Box::new(TraceContextPropagator::new()) as _);
        let service_name = settings.service_name.clone();
        let collector = Arc::new(Collector::new(settings, proxy));
        let exporter = Exporter {
            collector: Arc::clone(&collector),
            runtime: Handle::current(),
            node,
            site_names: Arc::clone(&site_names),
            service_name,
        };
        let provider = SdkTracerProvider::builder().with_batch_exporter(exporter).build();
        let tracer = BoxedTracer::new(Box::new(provider.tracer("portolan")));
        spans::install(Tracing { tracer, propagator, site_names });
        Self { provider, collector }
    }
}

impl Drop for TraceExport {
    fn drop(&mut self) {
        let wait = if self.collector.is_failing() { Duration::ZERO } else { LAST_EXPORT };
        if let Err(error) = self.provider.shutdown_with_timeout(wait) {
            tracing::debug!(%error, "the last spans were not exported");
        }
    }
}

/// The encoder of batches, on the SDK's thread.
struct Exporter {
    collector: Arc<Collector>,
    runtime: Handle,
    node: NodeKey,
    site_names: SiteNames,
    service_name: Option<String>,
}

impl Exporter {
    /// Describes this node anew for each batch, since a site can be renamed. Later attributes replace earlier ones.
    fn resource(&self) -> Resource {
        Resource::builder_empty()
            .with_attributes([
                KeyValue::new("service.name", "portolan"),
                KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
                KeyValue::new("service.instance.id", self.node.to_string()),
                KeyValue::new("portolan.site", (self.site_names)(&self.node)),
            ])
            .with_detectors(&[Box::new(TelemetryResourceDetector), Box::new(EnvResourceDetector::new())])
            .with_attributes(self.service_name.clone().map(|name| KeyValue::new("service.name", name)))
            .build()
    }
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let resource_spans = group_spans_by_resource_and_scope(batch, &(&self.resource()).into());
        let body = self.collector.compress(ExportTraceServiceRequest { resource_spans }.encode_to_vec());
        let body = body.map_err(|error| OTelSdkError::InternalFailure(error.to_string()))?;
        let collector = Arc::clone(&self.collector);
        // In no task scope: a stopping node would wait for it.
        let delivery = self.runtime.spawn(async move { collector.deliver(body).await });
        delivery.await.map_err(|_| OTelSdkError::AlreadyShutdown)
    }
}

impl std::fmt::Debug for Exporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Exporter").finish_non_exhaustive()
    }
}
