//! The spans of requests, named by OpenTelemetry's conventions for HTTP. Nothing here runs while tracing is off.

mod pulls;

use std::sync::Arc;

use base::redact::redact;
use http::header::USER_AGENT;
use spans::{Span, SpanKind, TraceContext};

use crate::Response;
use crate::context::RequestContext;
use crate::error::Error;
use crate::respond::method_label;
use crate::v2::route::Route;
pub(crate) use pulls::OpenPulls;
use pulls::Pull;

const TOKEN_PATH: &str = "/service/token";

/// The span of a request, which lasts until its response is sent.
#[derive(Debug)]
pub(crate) struct RequestTrace {
    span: Span,
    pull: Option<Arc<Pull>>,
    /// The bytes of the response's body that were sent.
    pub(crate) sent: u64,
}

impl RequestTrace {
    /// Starts it below the client's span, a forwarding site's, or that of its pull. Probes, log-ins and the console's
    /// files start no trace.
    pub(crate) fn start(call: &RequestContext) -> Option<Box<Self>> {
        let (path, method) = (call.path(), method_label(call.method()));
        let route = Route::parse(path).ok();
        let given =
            if call.through().is_some() { TraceContext::current() } else { TraceContext::from_headers(call.headers()) };
        let pull = if given.is_empty() { call.app.pulls.of(call, route.as_ref()) } else { None };
        let parent = pull.as_ref().map_or(given, |pull| pull.context());
        if parent.is_empty() && matches!(route, None | Some(Route::Base)) && !path.starts_with("/api/") {
            return None;
        }
        let template = route.as_ref().map(template).or((path == TOKEN_PATH).then_some(TOKEN_PATH));
        let (name, method) = if method == "other" { ("HTTP", "_OTHER") } else { (method, method) };
        let name = template.map_or_else(|| name.to_owned(), |template| format!("{name} {template}"));
        let mut span = Span::start(&parent, SpanKind::Server, name);
        span.text("http.request.method", method);
        span.text("url.scheme", if call.origin.tls { "https" } else { "http" });
        span.text("url.path", path);
        span.text("portolan.request_id", &call.id);
        if let Some(template) = template {
            span.text("http.route", template);
        }
        if let Some(repository) = route.as_ref().and_then(Route::repository) {
            span.text("portolan.repository", repository);
        }
        describe_client(&mut span, call);
        Some(Box::new(Self { span, pull, sent: 0 }))
    }

    pub(crate) fn context(&self) -> TraceContext {
        self.span.context()
    }

    /// Records the caller and the outcome.
    pub(crate) fn answered(&mut self, call: &RequestContext, outcome: &Result<Response, Error>) {
        let status = outcome.as_ref().map_or_else(Error::status, Response::status);
        self.span.number("http.response.status_code", status.as_u16());
        if !call.principal.is_anonymous() {
            self.span.text("user.name", call.principal.name());
        }
        let entry = outcome.as_ref().err().and_then(|error| error.entries().first());
        if let Some(entry) = entry {
            self.span.text("portolan.error_code", entry.code);
        }
        // The message of a client's error may repeat its input.
        if status.is_server_error() {
            self.fail(status.as_str(), entry.map_or("", |entry| &entry.message));
        }
    }

    /// Marks the request and its pull as failed.
    pub(crate) fn fail(&mut self, kind: &str, cause: &str) {
        let cause = redact(cause);
        self.span.fail(kind, &cause);
        if let Some(pull) = &self.pull {
            pull.fail(kind, &cause);
        }
    }
}

impl Drop for RequestTrace {
    fn drop(&mut self) {
        self.span.number("http.response.body.size", self.sent);
        self.span.mark_end();
        if let Some(pull) = &self.pull {
            pull.request_ended();
        }
    }
}

fn describe_client(span: &mut Span, call: &RequestContext) {
    if let Some(address) = call.client.address {
        span.text("client.address", address);
    }
    if let Some(agent) = call.header(USER_AGENT) {
        span.text("user_agent.original", agent);
    }
}

const fn template(route: &Route) -> &'static str {
    match route {
        Route::Base => "/v2/",
        Route::Catalog => "/v2/_catalog",
        Route::Tags { .. } => "/v2/{name}/tags/list",
        Route::Manifest { .. } => "/v2/{name}/manifests/{reference}",
        Route::Blob { .. } => "/v2/{name}/blobs/{digest}",
        Route::Uploads { .. } => "/v2/{name}/blobs/uploads/",
        Route::Upload { .. } => "/v2/{name}/blobs/uploads/{id}",
        Route::Referrers { .. } => "/v2/{name}/referrers/{digest}",
    }
}
