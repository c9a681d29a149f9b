//! The place in a trace at which work happens, and its forms in HTTP headers and between sites.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry::propagation::{Extractor, Injector};
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId, TraceState};
use opentelemetry::{Context, ContextGuard};

use crate::{MAX_TEXT, TRACING, is_on};

/// The identity of a parent span. The default is empty: the work belongs to no trace.
#[derive(Clone, Debug, Default)]
pub struct TraceContext(pub(crate) Option<Arc<Context>>);

impl TraceContext {
    /// The length of the binary form: trace id, span id and flags, as in `traceparent`.
    pub const BYTES: usize = 25;

    pub(crate) fn of(span: SpanContext) -> Self {
        Self(span.is_valid().then(|| Arc::new(Context::new().with_remote_span_context(span))))
    }

    /// The context of the running task.
    #[must_use]
    pub fn current() -> Self {
        if is_on() { Self::of(Context::map_current(|it| it.span().span_context().clone())) } else { Self(None) }
    }

    /// Whether it belongs to no trace.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Makes it current on this thread while the guard lives.
    #[inline]
    #[must_use]
    pub fn enter(&self) -> Option<ContextGuard> {
        self.0.as_deref().map(|context| context.clone().attach())
    }

    /// Leaves the current trace while the guard lives.
    #[must_use]
    pub fn leave() -> Option<ContextGuard> {
        is_on().then(|| Context::new().attach())
    }

    /// Makes it current whenever `work` runs.
    pub fn around<F: Future + Unpin>(self, mut work: F) -> impl Future<Output = F::Output> + Unpin {
        poll_fn(move |cx| {
            let _entered = self.enter();
            Pin::new(&mut work).poll(cx)
        })
    }

    /// Reads `traceparent` and `tracestate`. Invalid ones are ignored, as the standard demands.
    #[must_use]
    pub fn from_headers(headers: &HeaderMap) -> Self {
        let Some(propagator) = TRACING.get().and_then(|it| it.propagator.as_ref()) else { return Self(None) };
        Self::of(propagator.extract_with_context(&Context::new(), &Headers(headers)).span().span_context().clone())
    }

    /// Writes `traceparent` and `tracestate`.
    pub fn add_to(&self, headers: &mut HeaderMap) {
        if let Some((context, propagator)) = self.0.as_ref().zip(TRACING.get().and_then(|it| it.propagator.as_ref())) {
            propagator.inject_context(context, &mut Headers(headers));
        }
    }

    /// The binary form, unless it is empty.
    #[must_use]
    pub fn to_bytes(&self) -> Option<Vec<u8>> {
        let span = self.0.as_ref()?.span();
        let span = span.span_context();
        Some([&span.trace_id().to_bytes()[..], &span.span_id().to_bytes(), &[span.trace_flags().to_u8()]].concat())
    }

    /// Reads the binary form. The result is empty if that is invalid, or tracing is off.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let read = || {
            let (trace, rest) = bytes.split_first_chunk().filter(|_| is_on())?;
            let (span, rest) = rest.split_first_chunk()?;
            let flags = TraceFlags::new(*rest.first()?) & TraceFlags::SAMPLED;
            Some(SpanContext::new(
                TraceId::from_bytes(*trace),
                SpanId::from_bytes(*span),
                flags,
                true,
                TraceState::NONE,
            ))
        };
        read().map(Self::of).unwrap_or_default()
    }
}

struct Headers<T>(T);

impl Extractor for Headers<&HeaderMap> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).filter(|value| value.len() <= MAX_TEXT)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(HeaderName::as_str).collect()
    }
}

impl Injector for Headers<&mut HeaderMap> {
    fn set(&mut self, key: &str, value: String) {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(key), HeaderValue::try_from(value))
            && !value.is_empty()
        {
            self.0.insert(name, value);
        }
    }
}
