//! Activity tracking for a connection, to distinguish a stalled one from a slow one.
//!
//! Each connection has one [`Traffic`]. The server samples it periodically, the stream adds its
//! byte counts, and each request holds an [`Exchange`] until its response is sent. Without this a client could keep
//! streams open forever by never reading. Neither HTTP/1.1 nor HTTP/2 servers detect that, because an unread body is
//! never polled.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::cost::Mutex;
use base::telemetry::Metrics;
use protocol::io::Clock;

use crate::sendfile::PartQueue;
use crate::trace::RequestTrace;

/// Activity counters of one connection.
#[derive(Debug)]
pub struct Traffic {
    clock: Arc<dyn Clock>,
    moved: AtomicU64,
    received: AtomicU64,
    requests: AtomicU64,
    active: AtomicUsize,
    unread: AtomicBool,
    sending: Mutex<Vec<Arc<AtomicU64>>>,
    /// Set for a connection without TLS.
    pub parts: OnceLock<PartQueue>,
    /// Set for a client beyond the uplink.
    pub(crate) meter: OnceLock<metering::Meter>,
}

/// A snapshot of a connection's activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Look {
    /// Bytes transferred in both directions.
    pub moved: u64,
    /// Requests begun so far.
    pub requests: u64,
    /// Requests whose response is not yet fully handed to the connection.
    pub active: usize,
    /// The longest time that a response body has gone without being polled.
    pub unread: Duration,
}

impl Traffic {
    /// Creates the counters for a new connection.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            clock,
            moved: AtomicU64::new(0),
            received: AtomicU64::new(0),
            requests: AtomicU64::new(0),
            active: AtomicUsize::new(0),
            unread: AtomicBool::new(false),
            sending: Mutex::new(Vec::new()),
            parts: OnceLock::new(),
            meter: OnceLock::new(),
        })
    }

    /// Counts bytes transferred in either direction.
    pub fn moved(&self, bytes: usize) {
        self.moved.fetch_add(bytes as u64, Ordering::Relaxed);
        if let Some(meter) = self.meter.get() {
            meter.segments(bytes);
        }
    }

    /// Counts bytes from the client.
    pub(super) fn received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
        self.moved(bytes);
    }

    /// Returns the bytes from the client so far.
    pub(super) fn bytes_received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Records that a request was answered before its body was fully read, so the connection will close with unread
    /// input.
    pub fn leave_unread(&self) {
        self.unread.store(true, Ordering::Relaxed);
    }

    /// Whether input was left unread.
    #[must_use]
    pub fn has_unread(&self) -> bool {
        self.unread.load(Ordering::Relaxed)
    }

    /// Returns the bytes transferred and whether a request is in flight.
    pub(super) fn progress(&self) -> (u64, bool) {
        (self.moved.load(Ordering::Relaxed), self.active.load(Ordering::Relaxed) > 0)
    }

    /// Returns a snapshot of the activity.
    #[must_use]
    pub fn look(&self) -> Look {
        let now = self.now();
        let mut sending = self.sending.lock();
        sending.retain(|last| Arc::strong_count(last) > 1);
        let oldest = sending.iter().map(|last| last.load(Ordering::Relaxed)).min().unwrap_or(now);
        Look {
            moved: self.moved.load(Ordering::Relaxed),
            requests: self.requests.load(Ordering::Relaxed),
            active: self.active.load(Ordering::Relaxed),
            unread: Duration::from_millis(now.saturating_sub(oldest)),
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.clock.monotonic().as_millis()).unwrap_or(u64::MAX)
    }

    /// Records the start of a request.
    #[must_use]
    pub fn begin(self: &Arc<Self>, metrics: &Arc<Metrics>, request: &Arc<str>) -> Exchange {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.active.fetch_add(1, Ordering::Relaxed);
        metrics.in_flight.inc();
        Exchange {
            traffic: Arc::clone(self),
            metrics: Arc::clone(metrics),
            request: Arc::clone(request),
            last: None,
            is_content: false,
            trace: None,
        }
    }
}

/// A request in flight, until the last byte of its response is handed to the connection.
#[derive(Debug)]
pub struct Exchange {
    traffic: Arc<Traffic>,
    metrics: Arc<Metrics>,
    request: Arc<str>,
    /// The time at which the response body was last polled.
    last: Option<Arc<AtomicU64>>,
    /// Whether it is a registry client's request, below `/v2/`.
    pub(super) is_content: bool,
    pub(super) trace: Option<Box<RequestTrace>>,
}

impl Exchange {
    /// Starts watching that the client reads the response body.
    pub fn watch(&mut self) {
        let last = Arc::new(AtomicU64::new(self.traffic.now()));
        let mut sending = self.traffic.sending.lock();
        sending.retain(|last| Arc::strong_count(last) > 1);
        sending.push(Arc::clone(&last));
        self.last = Some(last);
    }

    /// Marks the body as polled but pending. Until it has data, the client does not count as stalled.
    pub fn owes(&self) {
        if let Some(last) = &self.last {
            last.store(u64::MAX, Ordering::Relaxed);
        }
    }

    /// Records bytes yielded by the body.
    pub fn sent(&mut self, bytes: usize) {
        if let Some(trace) = &mut self.trace {
            trace.sent += bytes as u64;
        }
        let counter = if self.is_content { &self.metrics.content_out } else { &self.metrics.other_out };
        counter.inc_by(bytes as u64);
        if let Some(last) = &self.last {
            last.store(self.traffic.now(), Ordering::Relaxed);
        }
    }

    /// The request's id.
    #[must_use]
    pub fn request(&self) -> &str {
        &self.request
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.traffic.active.fetch_sub(1, Ordering::Relaxed);
        self.metrics.in_flight.dec();
    }
}

#[cfg(test)]
mod tests {
    use base::os::stepped::Stepped;

    use super::*;

    #[test]
    fn an_answer_nobody_reads_shows() {
        let clock = Stepped::default();
        let traffic = Traffic::new(Arc::new(clock.clone()));
        let metrics = Arc::new(Metrics::new());
        let mut exchange = traffic.begin(&metrics, &"r".into());
        assert_eq!(traffic.look(), Look { moved: 0, requests: 1, active: 1, unread: Duration::ZERO });
        exchange.watch();
        clock.step(Duration::from_secs(5));
        assert_eq!(traffic.look().unread, Duration::from_secs(5));
        exchange.owes();
        clock.step(Duration::from_secs(2));
        assert_eq!(traffic.look().unread, Duration::ZERO, "it is we who are waited for");
        exchange.sent(10);
        assert_eq!(traffic.look().unread, Duration::ZERO);
        clock.step(Duration::from_secs(2));
        drop(exchange);
        assert_eq!(traffic.look(), Look { moved: 0, requests: 1, active: 0, unread: Duration::ZERO });
    }
}
