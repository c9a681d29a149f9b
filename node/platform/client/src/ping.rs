//! The check that an upstream responds and accepts this node's credentials.

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, Method};
use serde::de::IgnoredAny;

use crate::UpstreamClient;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::pool::{Answer, Question, Size};
use crate::target::RemoteUrl;

/// Most bytes that are read of the answer.
const MAX_BODY: u64 = 64 * 1024;

/// A registry names its API in a header, or answers with JSON or with nothing.
pub(super) async fn check_registry(answer: Answer) -> Result<(), UpstreamError> {
    if answer.head.headers.contains_key("docker-distribution-api-version") {
        answer.leave().await;
        return Ok(());
    }
    let page = answer.fault(UpstreamViolation::Page);
    let kind = answer.header(CONTENT_TYPE.as_str())?.unwrap_or_default();
    if kind.trim_start().to_ascii_lowercase().starts_with("text/html") {
        return Err(page);
    }
    let body = answer.whole(MAX_BODY).await?;
    if body.trim_ascii().is_empty() || serde_json::from_slice::<IgnoredAny>(&body).is_ok() { Ok(()) } else { Err(page) }
}

impl UpstreamClient {
    /// Requests the base endpoint that every registry serves to authenticated clients. Without a login, a challenge
    /// counts as success: many registries issue no token without a scope, yet serve content to everybody.
    #[base::boxed]
    pub async fn ping(&self) -> Result<(), UpstreamError> {
        self.0.ping().await
    }
}

impl crate::Inner {
    pub(super) async fn ping(&self) -> Result<(), UpstreamError> {
        let mut place = RemoteUrl::new(self.terms.origin.clone(), "/v2/".into());
        let (mut shown, mut trail, mut is_asked) = (None, Vec::new(), false);
        loop {
            let headers = HeaderMap::from_iter(shown.take().map(|shown| (AUTHORIZATION, shown)));
            let question = Question { method: Method::GET, headers, body: Bytes::new(), size: Size::Small };
            let answer = self.pool.ask(&place, &question).await?;
            let status = answer.status().as_u16();
            let is_home = place.origin == self.terms.origin;
            match status {
                200..=299 => return check_registry(answer).await,
                301 | 302 | 303 | 307 | 308 => {
                    let next = self.redirected(&answer, &place, &trail)?;
                    answer.leave().await;
                    trail.push(std::mem::replace(&mut place, next));
                    continue;
                }
                401 if !is_asked && self.tokens.challenged_by(&answer.head.headers, is_home)? => {
                    answer.leave().await;
                    // The login is never presented for another registry's challenge.
                    if !is_home || self.tokens.is_anonymous().await? {
                        return Ok(());
                    }
                    is_asked = true;
                    shown = self.tokens.authorization(&self.pool, "", None).await?;
                    if shown.is_some() {
                        continue;
                    }
                }
                401 | 403 => {}
                _ => return Err(answer.fault(UpstreamViolation::Status(status))),
            }
            return Err(UpstreamError::Denied { host: self.terms.origin.host().into(), status });
        }
    }
}
