//! Repeats the requests that the library gives up on: a read that stalled, and a write that the server timed out.

use std::sync::Arc;

use http::{Response, StatusCode};
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use protocol::io::Clock;

use crate::clouds::RETRY;
use crate::error::error_code;

/// The retries after S3's `400 RequestTimeout`, which means that a body paused for too long.
const TIMEOUT_RETRIES: u32 = 2;

#[derive(Clone, Debug)]
pub(crate) struct Retrying<S> {
    pub(crate) transport: S,
    pub(crate) clock: Arc<dyn Clock>,
}

#[async_trait::async_trait]
impl<S: HttpService> HttpService for Retrying<S> {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (late, mut retries) = (self.clock.monotonic() + RETRY.retry_timeout, 0);
        loop {
            match self.transport.call(request.clone()).await {
                // One stall uses up the library's time for retries.
                Err(_) if retries == 0 && request.method().is_safe() && self.clock.monotonic() >= late => {}
                Ok(response) if retries < TIMEOUT_RETRIES && response.status() == StatusCode::BAD_REQUEST => {
                    let (head, body) = response.into_parts();
                    let body = body.bytes().await?;
                    if str::from_utf8(&body).ok().and_then(error_code) != Some("RequestTimeout") {
                        return Ok(Response::from_parts(head, body.into()));
                    }
                }
                outcome => return outcome,
            }
            retries += 1;
        }
    }
}

impl<S: HttpService + Clone> HttpConnector for Retrying<S> {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
