//! Single requests to a service that is not a registry, over the same guarded connections.

use bytes::Bytes;
use http::{Request, Response};

use crate::UpstreamClient;
use crate::error::UpstreamError;
use crate::pool::{Question, Size};
use crate::target::RemoteUrl;

impl UpstreamClient {
    /// Sends a request, whose URI is a path, and reads a response of at most `most` bytes. No redirect is followed and
    /// no login is added, so the request's headers reach this origin alone.
    ///
    /// # Errors
    /// [`UpstreamError`]. No status counts as an error.
    pub async fn exchange(&self, request: Request<Bytes>, most: u64) -> Result<Response<Bytes>, UpstreamError> {
        let (head, body) = request.into_parts();
        let place = RemoteUrl::new(self.0.terms.origin.clone(), head.uri.to_string());
        let question = Question { method: head.method, headers: head.headers, body, size: Size::Small };
        let answer = self.0.pool.ask(&place, &question).await?;
        let head = answer.head.clone();
        Ok(Response::from_parts(head, answer.whole(most).await?))
    }
}
