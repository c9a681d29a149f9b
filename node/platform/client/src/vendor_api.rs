//! Single requests to a vendor's API on another host than the registry. No redirect is followed.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, StatusCode};

use crate::config::{UpstreamConfig, UpstreamCredentials};
use crate::error::UpstreamError;
use crate::pool::Question;
use crate::target::{RemoteOrigin, RemoteUrl};
use crate::writing::bare;
use crate::{UpstreamClient, UpstreamIo};

/// The largest response, in bytes.
const MAX_ANSWER: u64 = 64 * 1024;

/// A client for one API host.
pub(super) struct VendorApi(UpstreamClient);

/// Builds a `POST` with a body of this type.
pub(super) fn post(content_type: &'static str, body: String) -> Question {
    let mut question = Question { body: body.into(), ..bare(Method::POST) };
    question.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    question
}

impl VendorApi {
    /// Creates a client with the proxy, certificates and timeouts of `terms`, but without their login.
    pub(super) async fn open(
        origin: RemoteOrigin,
        terms: &UpstreamConfig,
        io: &UpstreamIo,
    ) -> Result<Self, UpstreamError> {
        let terms = UpstreamConfig { origin, credentials: UpstreamCredentials::Anonymous, ..terms.clone() };
        let (scope, io) = (&io.scope, io.clone());
        let client = scope.run_blocking("read certificates", move || UpstreamClient::new(terms, io)).await;
        Ok(Self(client.map_err(|lost| UpstreamError::Terms(lost.to_string()))??))
    }

    /// Sends a request and returns the response's status and body. 429 and server errors are errors.
    pub(super) async fn ask(&self, path: &str, question: &Question) -> Result<(StatusCode, Bytes), UpstreamError> {
        let inner = &*self.0.0;
        let place = RemoteUrl::new(inner.terms.origin.clone(), path.to_owned());
        let answer = self.0.unless_failing(Box::pin(inner.pool.ask(&place, question)).await?)?;
        Ok((answer.status(), Box::pin(answer.whole(MAX_ANSWER)).await?))
    }
}
