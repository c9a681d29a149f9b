//! Requests to the collector, with retries. An outage is logged when it begins and when it ends.

use std::error::Error as _;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::egress::OutboundProxy;
use base::os::outbound::{HttpClient, OutboundHttp as _, OutboundLimits};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::{HeaderValue, Method, Request};

use crate::TraceSettings;

/// The seconds before each attempt to deliver a batch.
const PAUSES: [u64; 4] = [0, 1, 4, 15];
/// The most seconds of a `Retry-After` that are obeyed.
const MAX_PAUSE: u64 = 60;
const MAX_ANSWER: usize = 64 << 10;

/// The receiver of this node's spans.
pub(crate) struct Collector {
    settings: TraceSettings,
    client: HttpClient,
    is_failing: AtomicBool,
}

struct Failure {
    cause: String,
    /// The least seconds before another attempt; `None` if OTLP forbids one.
    retry_after: Option<u64>,
}

impl Collector {
    pub(crate) fn new(settings: TraceSettings, proxy: Option<OutboundProxy>) -> Self {
        let client = HttpClient::new(settings.trust.clone()).through(proxy).private_directly();
        Self { settings, client, is_failing: AtomicBool::new(false) }
    }

    /// Whether the last attempt failed.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    pub(crate) fn compress(&self, batch: Vec<u8>) -> io::Result<Bytes> {
        if !self.settings.gzip {
            return Ok(batch.into());
        }
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&batch)?;
        Ok(encoder.finish()?.into())
    }

    /// Sends a batch, or drops it after a few attempts.
    pub(crate) async fn deliver(&self, body: Bytes) {
        let (collector, mut requested) = (&self.settings.origin, 0);
        for pause in PAUSES {
            tokio::time::sleep(Duration::from_secs(pause.max(requested))).await;
            let failure = self.send(body.clone()).await.err();
            match (&failure, self.is_failing.swap(failure.is_some(), Ordering::Relaxed)) {
                (Some(Failure { cause, .. }), false) => {
                    let hint = collector.ends_with(":4317").then_some("4317 is the port of gRPC: try 4318");
                    tracing::warn!(collector, cause, hint, "traces can't be exported, and spans may be dropped");
                }
                (None, true) => tracing::info!(collector, "traces are exported again"),
                (Some(_), true) | (None, false) => {}
            }
            let Some(seconds) = failure.and_then(|failure| failure.retry_after) else { return };
            requested = seconds.min(MAX_PAUSE);
        }
    }

    async fn send(&self, body: Bytes) -> Result<(), Failure> {
        let settings = &self.settings;
        let mut request = Request::new(body);
        *request.method_mut() = Method::POST;
        *request.uri_mut() = settings.path.clone();
        let headers = request.headers_mut();
        headers.insert(USER_AGENT, HeaderValue::from_static(concat!("portolan/", env!("CARGO_PKG_VERSION"))));
        headers.extend(settings.headers.clone());
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        if settings.gzip {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        let limits = OutboundLimits { connect: settings.timeout, total: settings.timeout, body: MAX_ANSWER };
        let answer = self.client.request(&settings.destination, request, limits).await.map_err(|error| Failure {
            cause: error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}")),
            retry_after: Some(0),
        })?;
        if answer.status().is_success() {
            return Ok(());
        }
        let seconds = answer.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        Err(Failure {
            cause: format!("it answers {}", answer.status()),
            retry_after: matches!(answer.status().as_u16(), 429 | 502..=504).then(|| seconds.unwrap_or(0)),
        })
    }
}
