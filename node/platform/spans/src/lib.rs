//! Spans of OpenTelemetry traces, and their context between tasks, sites and servers.
//!
//! Until [`install`] is called, every span and context is empty, and nothing here allocates or locks. A span has only
//! the attributes that its owner sets, so no header, query or log field gets into one by accident.

mod context;

use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use opentelemetry::global::{BoxedSpan, BoxedTracer};
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{Span as _, SpanBuilder, Status, Tracer as _};
use opentelemetry::{Context, KeyValue};
use protocol::identity::NodeKey;

pub use context::TraceContext;
pub use opentelemetry::trace::SpanKind;

/// The most bytes of a text in a span.
const MAX_TEXT: usize = 512;

static TRACING: OnceLock<Tracing> = OnceLock::new();

/// The lookup of a site's present name.
pub type SiteNames = Arc<dyn Fn(&NodeKey) -> String + Send + Sync>;

/// The parts that record the spans of this process.
pub struct Tracing {
    /// The source of spans.
    pub tracer: BoxedTracer,
    /// The format of the context in HTTP headers; `None` neither reads nor sends any.
    pub propagator: Option<Box<dyn TextMapPropagator + Send + Sync>>,
    /// The names of peers.
    pub site_names: SiteNames,
}

/// Switches tracing on for the rest of the process. Only the first call counts.
pub fn install(tracing: Tracing) {
    TRACING.get_or_init(|| tracing);
}

/// Whether tracing is on.
#[inline]
#[must_use]
pub fn is_on() -> bool {
    TRACING.get().is_some()
}

/// A timed step of a trace, which ends when it is dropped. The default records nothing.
#[derive(Default)]
pub struct Span(Option<Box<Started>>);

struct Started {
    span: BoxedSpan,
    end: Option<SystemTime>,
}

impl Span {
    /// Starts a span below `parent`, or a new trace if that is empty.
    #[must_use]
    pub fn start(parent: &TraceContext, kind: SpanKind, name: impl Into<Cow<'static, str>>) -> Self {
        Self(TRACING.get().map(|tracing| {
            let builder = SpanBuilder::from_name(name).with_kind(kind);
            let span = tracing.tracer.build_with_context(builder, parent.0.as_deref().unwrap_or(&Context::new()));
            Box::new(Started { span, end: None })
        }))
    }

    /// The context for its children. It does not keep the span open.
    #[must_use]
    pub fn context(&self) -> TraceContext {
        self.0.as_ref().map(|started| TraceContext::of(started.span.span_context().clone())).unwrap_or_default()
    }

    fn recording(&mut self) -> Option<&mut BoxedSpan> {
        self.0.as_mut().map(|started| &mut started.span).filter(|span| span.is_recording())
    }

    /// Adds a text attribute.
    pub fn text(&mut self, key: &'static str, value: impl fmt::Display) {
        if let Some(span) = self.recording() {
            span.set_attribute(KeyValue::new(key, bounded(&value)));
        }
    }

    /// Adds a numeric attribute.
    pub fn number(&mut self, key: &'static str, value: impl Into<u64>) {
        if let Some(span) = self.recording() {
            span.set_attribute(KeyValue::new(key, i64::try_from(value.into()).unwrap_or(i64::MAX)));
        }
    }

    /// Adds the name of the site at the other end.
    pub fn peer(&mut self, site: &NodeKey) {
        if let Some((span, tracing)) = self.recording().zip(TRACING.get()) {
            span.set_attribute(KeyValue::new("portolan.peer", (tracing.site_names)(site)));
        }
    }

    /// Marks the step as failed. `kind` is one of a few words, or an HTTP status.
    pub fn fail(&mut self, kind: &str, cause: impl fmt::Display) {
        self.text("error.type", kind);
        if let Some(span) = self.recording() {
            span.set_status(Status::error(bounded(&cause)));
        }
    }

    /// Sets the span's end to now, for a step that is only known later to have ended. The last call counts.
    #[expect(clippy::disallowed_methods, reason = "the SDK dates all other spans by this clock")]
    pub fn mark_end(&mut self) {
        if let Some(started) = &mut self.0 {
            started.end = Some(SystemTime::now());
        }
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        if let Some(end) = self.end {
            self.span.end_with_timestamp(end);
        }
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Span").field(&self.0.as_ref().map(|started| started.span.span_context())).finish()
    }
}

fn bounded(value: &dyn fmt::Display) -> String {
    let text = value.to_string();
    text[..text.floor_char_boundary(MAX_TEXT)].to_owned()
}
