//! Failures of the host to which an upstream redirects layers. State: the last one, which requests to the registry itself
//! do not clear, since a web filter often admits only the registry.

use std::time::Duration;

use http::header::CONTENT_TYPE;

use crate::error::{Stage, UpstreamError};
use crate::pool::Answer;
use crate::target::RemoteOrigin;
use crate::{Inner, UpstreamClient};

/// The time for which a failure is reported, if no further layer is redirected.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone)]
pub(super) struct LayerFailure {
    error: UpstreamError,
    until: Duration,
}

impl UpstreamClient {
    /// The error of the last request, or else that of the last redirected layer.
    #[must_use]
    pub fn last_error(&self) -> Option<UpstreamError> {
        let (last, now) = (self.0.observed_error(), self.0.io.clock.monotonic());
        let of_layer = self.0.layer_failure.lock().clone().filter(|it| now < it.until).map(|it| it.error);
        match (&last, &of_layer) {
            (None | Some(UpstreamError::Denied { .. }), Some(_)) => of_layer,
            (Some(last), Some(UpstreamError::LayersBlocked { cause, .. })) if last.to_string() == *cause => of_layer,
            _ => last,
        }
    }
}

impl Inner {
    fn layers_blocked(&self, at: &RemoteOrigin, cause: String) -> UpstreamError {
        let error = UpstreamError::LayersBlocked { host: at.host().into(), cause };
        let until = self.io.clock.monotonic() + REPORTED_FOR;
        *self.layer_failure.lock() = Some(LayerFailure { error: error.clone(), until });
        error
    }

    /// Records a failed request to a layer's host, and returns the error for the caller.
    pub(super) fn layer_failed(&self, at: &RemoteOrigin, error: UpstreamError) -> UpstreamError {
        // That host gets no credentials, and the registry has accepted the name.
        if let UpstreamError::Denied { status, .. } = error {
            return self.layers_blocked(at, format!("status {status}"));
        }
        if !matches!(error, UpstreamError::Limited { .. } | UpstreamError::Late { stage: Stage::Turn, .. }) {
            self.layers_blocked(at, error.to_string());
        }
        error
    }

    /// Fails if a filter has answered in place of a layer's host. `size` is the layer's, if known.
    pub(super) fn check_layer_host(&self, answer: &Answer, size: Option<u64>) -> Result<(), UpstreamError> {
        let is_page = answer.head.headers.get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
        let has_other_size = size.zip(answer.body.length()).is_some_and(|(expected, found)| expected != found);
        match answer.status().as_u16() {
            _ if *answer.origin() == self.terms.origin => {}
            200 if is_page && has_other_size => return Err(self.layers_blocked(answer.origin(), "a web page".into())),
            status @ (451 | 511) => return Err(self.layers_blocked(answer.origin(), format!("status {status}"))),
            200 | 206 => *self.layer_failure.lock() = None,
            _ => {}
        }
        Ok(())
    }
}
