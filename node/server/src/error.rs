//! An error as a client sees it: a status, OCI error codes, and an actionable message. `rooms` converts the errors of
//! other modules.
//!
//! The client gets a code and advice; the cause goes only to the log, under the request id.

mod conversions;

use std::borrow::Cow;

use http::header::{ALLOW, CONTENT_RANGE, RETRY_AFTER};
use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::{Value, json};

use crate::challenge::Challenge;

/// One entry of the body.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The code, from the distribution specification where it has one.
    pub code: &'static str,
    /// The human-readable message.
    pub message: Cow<'static, str>,
    /// Machine-readable details.
    pub detail: Option<Value>,
}

/// An error response.
#[derive(Clone, Debug)]
pub struct Error(Box<Parts>);

#[derive(Clone, Debug)]
struct Parts {
    status: StatusCode,
    entries: Vec<Entry>,
    headers: Vec<(HeaderName, HeaderValue)>,
    challenge: Option<Challenge>,
    cause: Option<String>,
    /// Whether an authority could perform the request.
    for_authority: bool,
    /// Whether the caller has no permit for the repository.
    is_without_access: bool,
}

impl Error {
    /// An error with one entry.
    #[must_use]
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<Cow<'static, str>>) -> Self {
        let entries = vec![Entry { code, message: message.into(), detail: None }];
        Self(Box::new(Parts {
            status,
            entries,
            headers: Vec::new(),
            challenge: None,
            cause: None,
            for_authority: false,
            is_without_access: false,
        }))
    }

    /// 400 with a code.
    #[must_use]
    pub fn bad(code: &'static str, message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, message)
    }

    /// 404 with a code.
    #[must_use]
    pub fn absent(code: &'static str, message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::NOT_FOUND, code, message)
    }

    /// Nothing is at this path. The specification has no code of its own for that.
    #[must_use]
    pub fn no_route() -> Self {
        Self::absent("UNSUPPORTED", "there is nothing at this path")
    }

    /// 405, with the allowed methods.
    #[must_use]
    pub fn method(allow: &'static str) -> Self {
        Self::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "UNSUPPORTED",
            format!("this path does not take that method; it takes {allow}"),
        )
        .header(ALLOW, HeaderValue::from_static(allow))
    }

    /// 401, with a challenge.
    #[must_use]
    pub fn unauthorized(challenge: Challenge, message: impl Into<Cow<'static, str>>) -> Self {
        let mut error = Self::new(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", message);
        error.0.challenge = Some(challenge);
        error
    }

    /// 403.
    #[must_use]
    pub fn denied() -> Self {
        Self::new(StatusCode::FORBIDDEN, "DENIED", "this account may not do this; ask an administrator of the project")
    }

    /// 413.
    #[must_use]
    pub fn too_large(limit: u64, what: &str) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "SIZE_INVALID", format!("{what} may have at most {limit} bytes here"))
    }

    /// 416 for a download.
    #[must_use]
    pub fn range(size: u64) -> Self {
        let message = format!("the range lies outside the blob, which has {size} bytes");
        let error = Self::new(StatusCode::RANGE_NOT_SATISFIABLE, "SIZE_INVALID", message);
        error.text_header(CONTENT_RANGE, format!("bytes */{size}"))
    }

    /// 500: something here failed; the log has `cause`.
    #[must_use]
    pub fn internal(cause: impl std::fmt::Display) -> Self {
        let message = "internal error: look up the request id in this node's log";
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "UNKNOWN", message).cause(cause)
    }

    /// 503, with a retry delay in seconds.
    #[must_use]
    pub fn unavailable(after: u32, message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", message).retry_after(after)
    }

    /// 429, with a retry delay in seconds.
    #[must_use]
    pub fn too_many(after: u32, message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, "TOOMANYREQUESTS", message).retry_after(after)
    }

    /// Adds a possible reason to the message of a 404.
    #[must_use]
    pub fn absent_because(self, reason: Option<String>) -> Self {
        match reason.filter(|_| self.0.status == StatusCode::NOT_FOUND) {
            Some(reason) => self.remark(reason),
            None => self,
        }
    }

    /// Begins the message with the words that pipelines written for Harbor match.
    #[must_use]
    pub(crate) fn without_access(mut self) -> Self {
        for Entry { message, .. } in &mut self.0.entries {
            *message = format!("unauthorized to access repository: {message}").into();
        }
        self.0.is_without_access = true;
        self
    }

    /// Whether the caller has no permit for the repository.
    pub(crate) const fn is_without_access(&self) -> bool {
        self.0.is_without_access
    }

    /// Appends a remark to the message.
    #[must_use]
    pub fn remark(mut self, remark: impl std::fmt::Display) -> Self {
        if let Some(first) = self.0.entries.first_mut() {
            first.message = format!("{}; {remark}", first.message).into();
        }
        self
    }

    fn retry_after(self, seconds: u32) -> Self {
        self.header(RETRY_AFTER, HeaderValue::from(seconds))
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.push((name, value));
        self
    }

    fn text_header(self, name: HeaderName, value: String) -> Self {
        match HeaderValue::try_from(value) {
            Ok(value) => self.header(name, value),
            Err(_) => self,
        }
    }

    /// Adds machine-readable details.
    #[must_use]
    pub fn detail(mut self, detail: Value) -> Self {
        if let Some(first) = self.0.entries.first_mut() {
            first.detail = Some(detail);
        }
        self
    }

    /// Marks the request as one that an authority could perform.
    #[must_use]
    pub fn for_authority(mut self) -> Self {
        self.0.for_authority = true;
        self
    }

    /// Whether an authority could perform the request.
    #[must_use]
    pub const fn is_for_authority(&self) -> bool {
        self.0.for_authority
    }

    /// Adds a cause, which is only logged.
    #[must_use]
    pub fn cause(mut self, cause: impl std::fmt::Display) -> Self {
        self.0.cause = Some(cause.to_string());
        self
    }

    /// 503 for a delete that only an authority may make.
    #[must_use]
    pub fn no_authority(why: &str) -> Self {
        Self::unavailable(10, format!("{why}, and no authority can be reached: try again later"))
    }

    /// The message of its first entry.
    #[must_use]
    pub fn message(&self) -> &str {
        self.0.entries.first().map_or("", |entry| &entry.message)
    }

    /// The status.
    #[must_use]
    pub const fn status(&self) -> StatusCode {
        self.0.status
    }

    /// The entries of the body.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.0.entries
    }

    /// The challenge of a 401.
    #[must_use]
    pub const fn challenge(&self) -> Option<&Challenge> {
        self.0.challenge.as_ref()
    }

    /// The cause to log.
    #[must_use]
    pub fn logged_cause(&self) -> Option<&str> {
        self.0.cause.as_deref()
    }

    /// Headers of the answer beside the challenge.
    #[must_use]
    pub fn headers(&self) -> &[(HeaderName, HeaderValue)] {
        &self.0.headers
    }

    /// The JSON body. For a server error it includes the request id, for looking up the cause.
    #[must_use]
    pub fn body(&self, request: &str) -> Vec<u8> {
        let ours = self.0.status.is_server_error();
        let entry = |e: &Entry| {
            let mut value = json!({ "code": e.code, "message": e.message });
            if ours {
                value["message"] = format!("{} (request {request})", e.message).into();
            }
            if let Some(detail) = &e.detail {
                value["detail"] = detail.clone();
            }
            value
        };
        let entries: Vec<_> = self.0.entries.iter().map(entry).collect();
        json!({ "errors": entries }).to_string().into_bytes()
    }
}
