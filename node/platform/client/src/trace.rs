//! The spans of requests to other servers.

use http::Method;
use spans::{Span, SpanKind, TraceContext};

use crate::error::UpstreamError;
use crate::pool::Answer;
use crate::target::RemoteUrl;

/// Starts the span of a request, if the running task belongs to a trace.
pub(super) fn start(to: &RemoteUrl, method: &Method) -> Span {
    let parent = TraceContext::current();
    if parent.is_empty() {
        return Span::default();
    }
    let mut span = Span::start(&parent, SpanKind::Client, method.to_string());
    span.text("http.request.method", method);
    span.text("server.address", to.origin.host());
    span.number("server.port", to.origin.port());
    span.text("url.full", format_args!("{}{}", to.origin, shown_path(&to.path)));
    span
}

/// Records the outcome. The span of an answer lasts as long as its body.
pub(super) fn finish(mut span: Span, outcome: Result<Answer, UpstreamError>) -> Result<Answer, UpstreamError> {
    let mut answer = outcome.inspect_err(|error| span.fail("no_response", error))?;
    let status = answer.status();
    span.number("http.response.status_code", status.as_u16());
    // A registry's 401 is the first step of a log-in.
    if status.as_u16() >= 400 && status != http::StatusCode::UNAUTHORIZED {
        span.fail(status.as_str(), "");
    }
    answer.body.span = span;
    Ok(answer)
}

/// Keeps only the paths of a registry's content. A signed redirect or a webhook has its secret in the path or the query.
fn shown_path(target: &str) -> &str {
    let path = target.split('?').next().unwrap_or_default();
    let is_content = matches!(path.rsplit('/').nth(1), Some("manifests" | "blobs" | "referrers" | "tags"));
    if path == "/v2/" || (path.starts_with("/v2/") && is_content) { path } else { "/REDACTED" }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_path_of_content_is_shown() {
        for (target, shown) in [
            ("/v2/a/b/manifests/1", "/v2/a/b/manifests/1"),
            ("/v2/a/blobs/sha256:00?signature=s3cret/x", "/v2/a/blobs/sha256:00"),
            ("/v2/a/blobs/uploads/s3cret", "/REDACTED"),
            ("/v2/s3cret", "/REDACTED"),
            ("/services/blobs/s3cret", "/REDACTED"),
        ] {
            assert_eq!(super::shown_path(target), shown);
        }
    }
}
