//! Write requests to an upstream: tokens with write access, redirects, and the registry's rejection messages. The login
//! and its tokens go only to the upstream's own origin. Nothing is retried here, because only the caller knows what is
//! safe to retry.

use bytes::Bytes;
use http::header::{AUTHORIZATION, LOCATION};
use http::{HeaderMap, HeaderValue, Method};
use serde_json::Value;

use crate::UpstreamClient;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::name::RemoteName;
use crate::pool::{Answer, Question, Size};
use crate::target::RemoteUrl;

/// The most bytes read of a rejection, and the most characters kept of it.
const MAX_REFUSAL: u64 = 64 * 1024;
const MAX_REASON: usize = 300;

/// A failed write to an upstream.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UpstreamWriteError {
    /// The upstream gave no usable response.
    #[error(transparent)]
    Upstream(#[from] UpstreamError),
    /// The upstream rejected the request.
    #[error("{host} refuses ({status}): {reason}")]
    Refused {
        /// The host that rejected it.
        host: String,
        /// The response's status.
        status: u16,
        /// Its reason, as one short line.
        reason: String,
    },
}

/// A request without headers or body.
pub(super) fn bare(method: Method) -> Question {
    Question { method, headers: HeaderMap::new(), body: Bytes::new(), size: Size::Small }
}

/// Truncates another server's message and strips control characters.
pub(super) fn short_line(text: &str) -> String {
    text.chars().take(MAX_REASON).filter(|c| !c.is_control()).collect()
}

/// Builds the error for a response with an unexpected status.
pub(super) async fn refusal(answer: Answer) -> UpstreamWriteError {
    let (host, status) = (answer.origin().host().to_owned(), answer.status());
    let body = answer.whole(MAX_REFUSAL).await.unwrap_or_default();
    let said: Value = serde_json::from_slice(&body).unwrap_or_default();
    let usual = match status.as_u16() {
        401 | 403 => "check the upstream's login at this site, and that it may write there",
        _ => status.canonical_reason().unwrap_or("no reason given"),
    };
    let first = &said["errors"][0];
    let reason = match (first["message"].as_str().filter(|_| status != 401), &first["detail"]) {
        (None, _) => usual.to_owned(),
        (Some(message), Value::String(detail)) if !detail.is_empty() => format!("{message}: {detail}"),
        (Some(message), Value::Object(detail)) if !detail.is_empty() => format!("{message}: {}", first["detail"]),
        (Some(message), _) => message.to_owned(),
    };
    let reason = short_line(&reason);
    UpstreamWriteError::Refused { host, status: status.as_u16(), reason }
}

/// Resolves a response's `Location` under the rules for redirects. The result may be the same URL.
pub(super) fn location(answer: &Answer, from: &RemoteUrl) -> Result<Option<RemoteUrl>, UpstreamError> {
    let Some(location) = answer.header(LOCATION.as_str())? else { return Ok(None) };
    let next = from.follow(location).map_err(|fault| answer.fault(fault))?;
    if from.origin.is_secure() && !next.origin.is_secure() {
        return Err(answer.fault(UpstreamViolation::Downgrade));
    }
    if next.climbs() {
        return Err(answer.fault(UpstreamViolation::Traversal));
    }
    Ok(Some(next))
}

impl UpstreamClient {
    /// Returns the URL of a path below a repository.
    pub(super) fn below(&self, repository: &RemoteName, path: &str) -> RemoteUrl {
        RemoteUrl::new(self.0.terms.origin.clone(), format!("/v2/{}/{path}", self.0.remote(repository)))
    }

    /// The scope of a token for these actions.
    pub(super) fn scope(&self, repository: &RemoteName, actions: &str) -> String {
        format!("repository:{}:{actions}", self.0.remote(repository))
    }

    /// Returns the authorization header for a URL. `None` for any origin but the upstream's own.
    pub(super) async fn shown_at(&self, place: &RemoteUrl, scope: &str) -> Result<Option<HeaderValue>, UpstreamError> {
        if place.origin != self.0.terms.origin {
            return Ok(None);
        }
        self.0.tokens.authorization(&self.0.pool, scope, None).await
    }

    /// Sends a request whose body is in memory. Returns the response, even a rejection, and the URL that it came from.
    pub(super) async fn write(
        &self,
        scope: &str,
        place: RemoteUrl,
        question: &Question,
    ) -> Result<(Answer, RemoteUrl), UpstreamError> {
        self.0.may_ask(self.1)?;
        let _turn = self.0.turn(self.1, question.size).await?;
        let outcome = self.follow_write(scope, place, question).await;
        self.record_outcome(outcome.as_ref().err());
        outcome
    }

    async fn follow_write(
        &self,
        scope: &str,
        mut place: RemoteUrl,
        question: &Question,
    ) -> Result<(Answer, RemoteUrl), UpstreamError> {
        let inner = &*self.0;
        let mut shown = self.shown_at(&place, scope).await?;
        let (mut trail, mut was_challenged) = (Vec::new(), false);
        loop {
            inner.keep_pace(self.1).await?;
            let mut sent = question.clone();
            sent.headers.extend(shown.clone().map(|shown| (AUTHORIZATION, shown)));
            let answer = inner.pool.ask(&place, &sent).await?;
            let is_home =
                place.origin == inner.terms.origin && trail.iter().all(|at: &RemoteUrl| at.origin == place.origin);
            match answer.status().as_u16() {
                401 if is_home && !was_challenged && inner.tokens.challenged(&answer.head.headers)? => {
                    was_challenged = true;
                    // The token request may need this connection's slot.
                    answer.leave().await;
                    shown = inner.tokens.authorization(&inner.pool, scope, shown.as_ref()).await?;
                }
                301 | 302 | 307 | 308 if question.method != Method::HEAD || is_redirect_within(&answer, &place) => {
                    let next = inner.redirected(&answer, &place, &trail)?;
                    answer.leave().await;
                    shown = shown.filter(|_| next.origin == place.origin);
                    trail.push(std::mem::replace(&mut place, next));
                }
                _ => return self.unless_failing(answer).map(|answer| (answer, place)),
            }
        }
    }

    /// Turns 429 and server errors into errors. A 401 or 403 stays a response, because its body has the reason.
    pub(super) fn unless_failing(&self, answer: Answer) -> Result<Answer, UpstreamError> {
        if !matches!(answer.status().as_u16(), 401 | 403) {
            self.0.evaluate(&answer)?;
        }
        Ok(answer)
    }

    /// Records a request's outcome in the upstream's health.
    pub(super) fn record_outcome(&self, error: Option<&UpstreamError>) {
        match error {
            Some(error) => self.0.record(self.1, error),
            None => self.0.health.lock().answered(),
        }
        self.0.observe(error.cloned());
    }
}

/// Whether a redirect stays within the registry. A redirect to its storage already answers a `HEAD`: the blob exists.
fn is_redirect_within(answer: &Answer, place: &RemoteUrl) -> bool {
    location(answer, place).is_ok_and(|next| next.is_some_and(|next| next.origin == place.origin))
}
