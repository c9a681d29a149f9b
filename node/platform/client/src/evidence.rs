//! The one verdict on an upstream's health, from the latest request, test or probe. State: that outcome and its time.

use std::time::Duration;

use crate::health::Allowance;
use crate::{Inner, Stage, UpstreamClient, UpstreamError};

/// The outcome of the latest request, test or probe.
#[derive(Clone)]
pub(super) struct Evidence {
    /// Its monotonic time.
    at: Duration,
    error: Option<UpstreamError>,
}

/// The health of an upstream, as every view and problem shows it.
#[derive(Clone, Debug, Default)]
pub struct UpstreamHealth {
    /// The age of the latest evidence; `None` without any.
    pub age: Option<Duration>,
    /// The reason why pulls from it fail now.
    pub failure: Option<UpstreamError>,
    /// The error of the last request, which may concern only one name, or a limit that has ended.
    pub last_error: Option<UpstreamError>,
    /// The remaining pause, after failures or at its request.
    pub pause: Option<Duration>,
    /// The pull limit that it last reported.
    pub allowance: Option<Allowance>,
}

impl UpstreamHealth {
    /// `None` without evidence, and after a limit has ended until the next request.
    #[must_use]
    pub const fn is_healthy(&self) -> Option<bool> {
        match (&self.failure, self.age, &self.last_error) {
            (Some(_), ..) => Some(false),
            (None, None, _) | (None, _, Some(UpstreamError::Limited { .. })) => None,
            (None, Some(_), _) => Some(true),
        }
    }

    /// The size of its pull limit, if that is why pulls fail.
    #[must_use]
    pub fn used_up_limit(&self) -> Option<u64> {
        let is_limited = matches!(self.failure, Some(UpstreamError::Limited { .. }));
        self.allowance.filter(|it| is_limited && it.remaining == 0).map(|it| it.limit)
    }

    /// The failure, or else the error of the last request.
    #[must_use]
    pub fn problem(&self) -> Option<&UpstreamError> {
        self.failure.as_ref().or(self.last_error.as_ref())
    }
}

impl UpstreamClient {
    /// The upstream's health.
    #[must_use]
    pub fn health(&self) -> UpstreamHealth {
        let inner = &*self.0;
        let now = inner.io.clock.monotonic();
        let last_error = self.last_error();
        // Many registries refuse a mistyped name, and work well otherwise. A limit counts only while it lasts.
        let is_of_upstream =
            |error: &UpstreamError| !matches!(error, UpstreamError::Denied { .. } | UpstreamError::Limited { .. });
        let closed = inner.health.lock().closed(now).map(|closed| inner.closed_error(closed));
        UpstreamHealth {
            age: inner.evidence.lock().as_ref().map(|it| now.saturating_sub(it.at)),
            failure: last_error.clone().filter(is_of_upstream).or(closed).or_else(|| self.check_pull_limit().err()),
            last_error,
            pause: self.pause_left(),
            allowance: *inner.allowance.lock(),
        }
    }

    /// Fails while the upstream's pull limit is known to be used up. A real pull still asks, since such limits refill.
    pub fn check_pull_limit(&self) -> Result<(), UpstreamError> {
        if self.0.health.lock().is_out_of_pulls(self.0.io.clock.monotonic()) {
            return Err(UpstreamError::Limited { host: self.0.terms.origin.host().into(), after: None });
        }
        Ok(())
    }

    /// Takes the outcome of a [`UpstreamClient::ping`] with this client's settings as evidence.
    pub async fn record_test(&self, outcome: Result<(), UpstreamError>) {
        let mut error = outcome.err();
        // A test names no repository, so its refusal concerns the whole registry.
        if let Some(UpstreamError::Denied { host, status }) = error.clone() {
            error = Some(if status == 401 && self.has_login() {
                UpstreamError::LoginRejected { host }
            } else {
                UpstreamError::Failing { host, status }
            });
        }
        if error.is_none() {
            self.0.health.lock().answered();
            *self.0.login_check.lock().await = None;
        }
        self.0.observe(error);
    }
}

impl Inner {
    /// Keeps an outcome as the latest evidence, unless it is older than the present one.
    pub(super) fn observe(&self, error: Option<UpstreamError>) {
        let now = self.io.clock.monotonic();
        let mut evidence = self.evidence.lock();
        if let Some(UpstreamError::Late { stage: Stage::Connect, limit, .. }) = &error
            && evidence.as_ref().is_some_and(|last| last.error.is_none() && last.at + *limit > now)
        {
            // The upstream has answered since this attempt began, so the timeout tells of an outage that is over.
            return;
        }
        *evidence = Some(Evidence { at: now, error });
    }

    pub(super) fn observed_error(&self) -> Option<UpstreamError> {
        self.evidence.lock().as_ref()?.error.clone()
    }
}
