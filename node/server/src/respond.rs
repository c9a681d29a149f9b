//! The handling of one request up to the response head: id, routing, authentication, handler, metrics, log.

use std::sync::Arc;
use std::time::Duration;

use http::header::{CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, Method, Request};

use crate::body::{Body, Receiving, Source};
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;
use crate::trace::RequestTrace;
use crate::traffic::Exchange;
use crate::{AppState, Origin, Response, Surface, acme, health, refusals, v2};

pub(crate) const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// Bytes of a path in a log line. The longest repository name with a digest fits.
const MAX_LOGGED_PATH: usize = 512;
const NOSNIFF: HeaderName = HeaderName::from_static("x-content-type-options");

/// Answers a request. Never fails: errors become responses.
pub async fn respond(app: Arc<AppState>, origin: Arc<Origin>, request: Request<Source>) -> Response {
    let begun = app.parts.clock.monotonic();
    let (head, source) = request.into_parts();
    let client_id = head.headers.get(&X_REQUEST_ID).and_then(|value| value.to_str().ok());
    let id = app.ids.take(client_id);
    let mut exchange = origin.traffic.begin(app.metrics(), &id);
    exchange.is_content = head.uri.path().starts_with("/v2/");
    let mut body = Receiving::new(source, app.parts.settings.idle);
    let is_http2 = head.version == http::Version::HTTP_2;
    let mut call = RequestContext::new(Arc::clone(&app), origin, head, id);

    let (label, outcome) = if spans::is_on() {
        Box::pin(route_in_trace(&mut call, &mut body, &mut exchange)).await
    } else {
        route(&mut call, &mut body).await
    };
    if body.taken() > 0 {
        app.metrics().bytes_in.inc_by(body.taken());
        if exchange.is_content {
            app.metrics().content_in.inc_by(body.taken());
        }
    }
    let unread = body.is_unread();
    if unread {
        call.origin.traffic.leave_unread();
    }
    let outcome = outcome.and_then(|response| within_budget(&call, response));
    if let Some(trace) = &mut exchange.trace {
        trace.answered(&call, &outcome);
    }
    let mut response = match outcome {
        Ok(response) => response,
        Err(error) => {
            refusals::note(&call, label, &error);
            render(&call, &error)
        }
    };
    // A cookie does not stop a caching proxy from giving an answer to the next caller, and nginx ignores `Authorization` too.
    response.headers_mut().entry(CACHE_CONTROL).or_insert(const { HeaderValue::from_static("no-store") });
    if unread && !is_http2 {
        // Announced, so that the client sends nothing more on a connection that is about to close.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if let Ok(id) = HeaderValue::try_from(&*call.id) {
        response.headers_mut().insert(X_REQUEST_ID, id);
    }
    let took = app.parts.clock.monotonic().saturating_sub(begun);
    app.metrics().request(label, method_label(call.method()), response.status().as_u16(), took);
    log(&call, &response, took);
    let waits_for_reader = response.body().is_file() || (is_http2 && !response.body().is_empty());
    if waits_for_reader && !call.is_head() {
        exchange.watch();
    }
    if call.is_head() {
        response = without_body(response);
    }
    response.map(|body| body.within(exchange))
}

/// Refuses a large answer from memory to a caller who has not read its earlier ones.
fn within_budget(call: &RequestContext, response: Response) -> Result<Response, Error> {
    let bytes = response.body().len();
    if bytes <= crate::budget::SMALL || response.body().is_file() || call.method() != Method::GET {
        return Ok(response);
    }
    let share = call.app.unread.take(crate::list_queries::tenant(call), bytes);
    let share =
        share.ok_or_else(|| Error::too_many(1, "too many large answers are unread: read them, then ask again"))?;
    Ok(response.map(|body| body.counted(share)))
}

/// Strips the body of a response and keeps its length. Over HTTP/2 no other layer removes the body.
fn without_body(mut response: Response) -> Response {
    let length = response.body().len();
    if length > 0 {
        response.headers_mut().entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    response.map(|_| Body::empty())
}

/// Starts the request's span, which the work for the request then has as its parent.
async fn route_in_trace(
    call: &mut RequestContext,
    body: &mut Receiving,
    exchange: &mut Exchange,
) -> (&'static str, Result<Response, Error>) {
    exchange.trace = RequestTrace::start(call);
    let context = exchange.trace.as_ref().map(|trace| trace.context()).unwrap_or_default();
    context.around(std::pin::pin!(route(call, body))).await
}

/// The route's label for the metrics, and the answer.
async fn route(call: &mut RequestContext, body: &mut Receiving) -> (&'static str, Result<Response, Error>) {
    let path = call.path();
    if matches!(path, "/livez" | "/readyz" | "/metrics") && call.origin.surface != Surface::Acme {
        // Probes are answered everywhere; metrics only where the operator wants them.
        let elsewhere = path == "/metrics" && call.origin.telemetry_elsewhere;
        let here = call.origin.surface == Surface::Telemetry || !elsewhere;
        return ("telemetry", if here { Box::pin(health::answer(call)).await } else { Err(Error::no_route()) });
    }
    if call.app.router.get().is_some() && call.origin.surface != Surface::Telemetry {
        let app = Arc::clone(&call.app);
        if let Some(router) = app.router.get() {
            return router.answer(call, body).await;
        }
    }
    route_here(call, body).await
}

/// As [`route`], for a request that is no probe and that this node answers.
pub(crate) async fn route_here(
    call: &mut RequestContext,
    body: &mut Receiving,
) -> (&'static str, Result<Response, Error>) {
    let path = call.path();
    match call.origin.surface {
        Surface::Acme => return ("acme", acme::answer(call)),
        Surface::Telemetry => return ("unknown", Err(Error::no_route())),
        Surface::Mirror(_) if !path.starts_with("/v2/") => return ("unknown", Err(Error::no_route())),
        Surface::Main | Surface::Socket | Surface::Mirror(_) => {}
    }
    if call.site().is_catching_up()
        && (path.starts_with("/v2/") || path == "/service/token")
        && let Err(error) = Box::pin(call.await_first_records()).await
    {
        return ("catching-up", Err(error));
    }
    if !path.starts_with("/v2/") {
        return Arc::clone(&call.app.parts.api).answer(call, body).await;
    }
    match crate::read_only::refusal(call, false) {
        Some(error) => ("read-only", Err(error)),
        None => v2::answer(call, body).await,
    }
}

fn render(call: &RequestContext, error: &Error) -> Response {
    if let Some(cause) = error.logged_cause() {
        if error.status().is_server_error() {
            tracing::error!(request = &*call.id, cause, "a request failed");
        } else {
            tracing::debug!(request = &*call.id, cause, "a request was refused");
        }
    }
    let mut response = Response::new(Body::full(error.body(&call.id)));
    *response.status_mut() = error.status();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(NOSNIFF, HeaderValue::from_static("nosniff"));
    for (name, value) in error.headers() {
        headers.insert(name, value.clone());
    }
    // A browser answers a Basic challenge with a dialog of its own, and then remembers the password.
    let challenge = error.challenge().filter(|challenge| !(challenge.is_basic() && call.is_from_page()));
    let by_password = call.fetches_tokens_without_ca().then(Challenge::administration);
    let challenge = challenge.map(|challenge| by_password.as_ref().unwrap_or(challenge));
    if let Some(challenge) = challenge.and_then(|challenge| challenge.header(&call.login_base())) {
        headers.insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Logs one line per request: changes and failures at `info`, the many reads at `debug`.
fn log(call: &RequestContext, response: &Response, took: Duration) {
    let (method, path, status) = (call.method().as_str(), call.path(), response.status().as_u16());
    let (request, who, ms) = (&*call.id, &**call.principal.name(), took.as_secs_f64() * 1000.0);
    let client = call.client.address.map(tracing::field::display);
    let path = &path[..path.floor_char_boundary(MAX_LOGGED_PATH)];
    // Anonymous clients must not control the log volume. The audit log counts their attempts.
    let is_anonymous_refusal = call.principal.is_anonymous() && response.status().is_client_error();
    let reads = matches!(*call.method(), Method::GET | Method::HEAD);
    if response.status().is_server_error() {
        tracing::warn!(request, who, client, method, path, status, ms, "answered");
    } else if reads || is_anonymous_refusal || response.body().is_forwarded() {
        tracing::debug!(request, who, client, method, path, status, ms, "answered");
    } else {
        tracing::info!(request, who, client, method, path, status, ms, "answered");
    }
}

pub(crate) fn method_label(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        _ => "other",
    }
}
