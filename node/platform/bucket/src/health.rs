//! The bucket's health, judged by the outcomes of operations, and the counts of its requests.

use std::sync::Arc;

use base::cost::Mutex;
use protocol::Timestamp;
use protocol::io::Clock;

use crate::BucketError;

/// The health and the traffic of a bucket. Its health is unknown while it has neither a success nor a failure.
#[derive(Clone, Debug, Default)]
pub struct BucketStatus {
    /// The time of the last operation that succeeded.
    pub last_success: Option<Timestamp>,
    /// The start and the latest cause of the present failure. Only a write ends a failure of writes.
    pub failure: Option<(Timestamp, String)>,
    /// Whether the endpoint is on another machine and has no TLS.
    pub plain_http: bool,
    /// HTTP requests by kind, retries included.
    pub requests: [(&'static str, u64); 5],
    /// Requests without an answer, or with an error other than 404.
    pub failed_requests: u64,
    /// Bytes of request bodies.
    pub bytes_sent: u64,
    /// Bytes of response bodies.
    pub bytes_received: u64,
}

/// The index into [`BucketStatus::requests`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Get,
    Head,
    Put,
    List,
    Delete,
}

/// A full bucket still answers reads, so the two are judged apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

#[derive(Debug)]
pub(crate) struct Health {
    pub(crate) clock: Arc<dyn Clock>,
    state: Mutex<State>,
    #[cfg(any(test, feature = "testing"))]
    pub(crate) is_away: std::sync::atomic::AtomicBool,
}

#[derive(Debug)]
struct State {
    status: BucketStatus,
    writes_fail: bool,
    /// See [`crate::Bucket::set_problem`].
    problem: Option<(Timestamp, String)>,
}

impl Health {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let requests = ["get", "head", "put", "list", "delete"].map(|kind| (kind, 0));
        let status = BucketStatus { requests, ..BucketStatus::default() };
        Self {
            clock,
            state: Mutex::new(State { status, writes_fail: false, problem: None }),
            #[cfg(any(test, feature = "testing"))]
            is_away: false.into(),
        }
    }

    pub(crate) fn status(&self) -> BucketStatus {
        let state = self.state.lock();
        let failure = state.status.failure.as_ref().or(state.problem.as_ref()).cloned();
        BucketStatus { failure, ..state.status.clone() }
    }

    pub(crate) fn set_problem(&self, cause: Option<String>) {
        let (now, mut state) = (self.clock.now(), self.state.lock());
        let since = state.problem.as_ref().map_or(now, |(since, _)| *since);
        state.problem = cause.map(|cause| (since, cause));
    }

    pub(crate) fn count(&self, add: impl FnOnce(&mut BucketStatus)) {
        add(&mut self.state.lock().status);
    }

    /// Runs an operation and records its outcome.
    pub(crate) async fn watch<T, E: Into<BucketError>>(
        &self,
        access: Access,
        operation: impl Future<Output = Result<T, E>>,
    ) -> Result<T, BucketError> {
        #[cfg(any(test, feature = "testing"))]
        if self.is_away.load(std::sync::atomic::Ordering::Relaxed) {
            return self.record(access, Err(BucketError::Unavailable("it is switched off".into())));
        }
        self.record(access, operation.await.map_err(Into::into))
    }

    pub(crate) fn record<T>(&self, access: Access, outcome: Result<T, BucketError>) -> Result<T, BucketError> {
        let (now, mut state) = (self.clock.now(), self.state.lock());
        match &outcome {
            Ok(_) => {
                state.status.last_success = Some(now);
                state.writes_fail &= access == Access::Read;
                if !state.writes_fail && state.status.failure.take().is_some() {
                    tracing::info!("the bucket works again");
                }
            }
            Err(error @ (BucketError::Denied(_) | BucketError::Unavailable(_))) => {
                let since = state.status.failure.take().map(|(since, _)| since);
                if since.is_none() {
                    tracing::warn!(%error, "a request to the bucket failed");
                }
                state.status.failure = Some((since.unwrap_or(now), error.to_string()));
                state.writes_fail |= access == Access::Write;
            }
            Err(BucketError::NotFound(_) | BucketError::Invalid(_) | BucketError::Disk(_)) => {}
        }
        outcome
    }
}
