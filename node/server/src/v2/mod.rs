//! `/v2/`: the OCI distribution API.
//!
//! `answer` parses the path once ([`route`]), authenticates the caller, and dispatches by route and method.
//!
//! A read that names another registry by `ns`, or arrives at the mirror listener, is served by that registry's proxy
//! project (`mirror_routes`). Without such a project it is not found.

mod base;
mod blobs;
mod catalog;
pub(crate) mod location;
mod manifests;
mod mirror_routes;
mod prepared;
mod probes;
mod push_check;
mod push_guards;
mod ranges;
mod referrers;
pub mod rehearsal;
pub mod route;
mod tags;
pub mod upload_relay;
mod uploads;
mod visitors;

use std::sync::Arc;

use auth::RepositoryAction;
use auth::policy::{Permit, PullRight};
use http::{HeaderName, HeaderValue, Method, StatusCode};
use protocol::Digest;
use registry::PullRefusal;

use crate::body::{Body, Receiving};
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;
use crate::{Response, list_queries};
pub use manifests::too_few_copies;
pub(crate) use prepared::PreparedAnswers;
pub(crate) use probes::PullProbes;
pub(crate) use push_check::is_check_by_password;
use route::{Route, RouteError};

const DOCKER_CONTENT_DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");
const DOCKER_API: HeaderName = HeaderName::from_static("docker-distribution-api-version");

/// Returns the route's metrics label and the response.
pub(super) async fn answer(call: &mut RequestContext, body: &mut Receiving) -> (&'static str, Result<Response, Error>) {
    if let Some(response) = probes::answer(call) {
        return ("unknown", Ok(response));
    }
    let mirror = match mirror_routes::find(call) {
        Ok(mirror) => mirror,
        Err(error) => return ("unknown", Err(error)),
    };
    let is_before_push = is_check_by_password(call);
    let is_eligible = mirror.is_none() && !is_before_push && prepared::is_eligible(call);
    let prepared = if is_eligible { prepared::find(call) } else { None };
    let parsed = prepared.as_ref().map_or_else(|| Route::parse(call.path()), |it| Ok(it.route.clone()));
    let label = parsed.as_ref().map_or("unknown", Route::label);
    let route = match parsed {
        Ok(route) => route,
        Err(error) => return (label, Box::pin(refuse(call, error)).await),
    };
    let action = match (&route, call.method()) {
        (Route::Upload { .. } | Route::Uploads { .. }, _) => RepositoryAction::Push,
        (_, &Method::GET | &Method::HEAD) => RepositoryAction::Pull,
        (_, &Method::DELETE) => RepositoryAction::Delete,
        _ => RepositoryAction::Push,
    };
    let help = || match route.repository() {
        // The challenge must not reveal which project proxies a registry.
        _ if mirror.is_some() => Challenge::default(),
        Some(name) => Challenge::repository(name, action),
        None if route == Route::Catalog => Challenge::catalog(),
        None => Challenge::default(),
    };
    if let Err(error) = call.identify(help).await {
        return (label, Err(error));
    }
    if let Some(answer) = route.repository().and_then(|name| probes::answer_logged_in(call, name, help)) {
        return (label, Err(answer));
    }
    // Such a client asks for no token, so its manifests stand for its log-ins.
    if matches!(route, Route::Manifest { .. })
        && call.principal.is_interactive()
        && call.fetches_tokens_without_ca()
        && let Ok(auth::ClientCredentials::Basic { password, .. }) = call.credentials()
    {
        crate::token::log_login(call, &call.principal, &password);
    }
    if is_before_push && route.repository().is_some_and(|name| call.may::<auth::policy::PushRight>(name).is_some()) {
        call.principal.declare_push();
    }
    // After the login, which may take seconds.
    call.generation = is_eligible.then(|| call.registry().pull_generation());
    if let Some(prepared) = prepared
        && let Some(answer) = prepared.repeat(call).await
    {
        return (label, Ok(answer));
    }
    let (route, may_challenge) = match mirror.as_ref().map(|mirror| mirror.route(call, &route)) {
        Some(Some(within)) => (within.route, within.may_challenge),
        Some(None) => return (label, mirror_routes::nothing(call, &route)),
        None => (route, true),
    };
    if let Some(name) = route.repository()
        && let Err(error) = call.await_records(|| call.authorizer().awaits_records(&call.principal, name)).await
    {
        return (label, Err(error));
    }
    let closings = call.registry().cache_closings();
    let mut answer = serve(call, &route, body, action).await;
    let is_refused = |answer: &Result<Response, Error>| answer.as_ref().is_err_and(Error::is_without_access);
    if action == RepositoryAction::Pull && (is_refused(&answer) || closings != call.registry().cache_closings()) {
        let can_log_in = if may_challenge { !call.has_credentials } else { mirror_routes::offers_login(call) };
        answer = Box::pin(visitors::reconsider(call, &route, body, answer, can_log_in)).await;
        if !may_challenge && is_refused(&answer) {
            return (label, mirror_routes::nothing(call, &route));
        }
    }
    match (answer, mirror) {
        (Ok(answer), _) if answer.body().is_forwarded() => (crate::nodes::routing::FORWARDED, Ok(answer)),
        (Ok(answer), Some(mirror)) => (label, Ok(mirror.named(answer))),
        (answer, _) => (label, answer),
    }
}

/// Answers a request here, or at the site's leader if this follower can't.
async fn serve(
    call: &RequestContext,
    route: &Route,
    body: &mut Receiving,
    action: RepositoryAction,
) -> Result<Response, Error> {
    let follower = call.app.router.get().filter(|router| action == RepositoryAction::Pull && !router.leads());
    if let Some(follower) = follower
        && let Some(answer) = follower.route_pull(call, route, body).await
    {
        return answer;
    }
    match (handle(call, route, body).await, follower) {
        (Err(error), Some(follower)) => Box::pin(follower.after_failure(call, route, body, (error, false))).await,
        (answer, _) => answer,
    }
}

/// Rejects an unknown path at once. Syntax errors are reported only after the credentials are validated.
async fn refuse(call: &mut RequestContext, error: RouteError) -> Result<Response, Error> {
    if error != RouteError::Unknown {
        call.identify(Challenge::default).await?;
    }
    Err(error.into())
}

/// All but pulls are boxed: each request moves this future, which is as large as its largest branch.
pub(crate) async fn handle(call: &RequestContext, route: &Route, body: &mut Receiving) -> Result<Response, Error> {
    let method = call.method().clone();
    match (route, method) {
        (Route::Base, Method::GET | Method::HEAD) => base::get(call),
        (Route::Catalog, Method::GET | Method::HEAD) => {
            Box::pin(list_queries::answer(call, |call| async move { catalog::get(&call).await })).await
        }
        (Route::Tags { name }, Method::GET | Method::HEAD) => Box::pin(tags::get(call, name)).await,
        (Route::Referrers { name, digest }, Method::GET | Method::HEAD) => {
            Box::pin(referrers::get(call, name, digest)).await
        }
        (Route::Manifest { name, reference }, Method::GET | Method::HEAD) => {
            manifests::get(call, name, reference).await
        }
        (Route::Manifest { name, reference }, Method::PUT) => {
            Box::pin(manifests::put(call, name, reference, body)).await
        }
        (Route::Manifest { name, reference }, Method::DELETE) => {
            let here = manifests::delete(call, name, reference);
            Arc::clone(&call.app.parts.api).delete(call, (name, reference), Box::pin(here)).await
        }
        (Route::Blob { name, digest }, Method::GET) => blobs::get(call, name, digest).await,
        (Route::Blob { name, digest }, Method::HEAD) => Box::pin(blobs::head(call, name, digest)).await,
        (Route::Blob { name, digest }, Method::DELETE) => Box::pin(blobs::delete(call, name, digest)).await,
        (Route::Uploads { name }, Method::POST) => Box::pin(uploads::post(call, name, body)).await,
        (Route::Upload { name, id }, Method::GET | Method::HEAD | Method::PATCH | Method::PUT | Method::DELETE) => {
            Box::pin(uploads::in_session(call, name, id, body)).await
        }
        (route, _) => Err(Error::method(route.methods())),
    }
}

/// Counts and audits a pull that a gate or a denial refused.
fn record_refusal(
    call: &RequestContext,
    permit: &Permit<PullRight>,
    reference: &protocol::Reference,
    why: &PullRefusal,
) {
    call.app.metrics().pulls_refused.inc();
    call.registry().log_refused_pull(permit, reference, why, &call.id);
}

/// Builds a response without a body.
pub(crate) fn bare(status: StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}

/// Sets a header to server-generated text. Skips an invalid value, which never occurs.
fn set(response: &mut Response, name: HeaderName, text: String) {
    if let Ok(value) = HeaderValue::try_from(text) {
        response.headers_mut().insert(name, value);
    }
}

/// Sets `Docker-Content-Digest` and the matching `ETag`.
fn set_digest(response: &mut Response, digest: &Digest) {
    let tag = etag(digest);
    let bare = HeaderValue::from_str(&tag[1..tag.len() - 1]);
    if let Ok(value) = bare {
        response.headers_mut().insert(DOCKER_CONTENT_DIGEST, value);
    }
    set(response, http::header::ETAG, tag);
}

/// The entity tag of content: its digest.
fn etag(digest: &Digest) -> String {
    // With no room to spare it becomes a header value without another allocation.
    let mut tag = String::with_capacity(digest.algorithm().as_str().len() + 2 * digest.hash().len() + 3);
    tag.push('"');
    let _ = std::fmt::Write::write_fmt(&mut tag, format_args!("{digest}"));
    tag.push('"');
    tag
}

/// Whether the client has it already (`If-None-Match`, RFC 9110 13.1.2; weak comparison).
fn matches_if_none_match(call: &RequestContext, digest: &Digest) -> bool {
    call.headers().contains_key(http::header::IF_NONE_MATCH) && call.has_cached(&etag(digest))
}

/// 304 for content the client has, with the `Cache-Control` that the 200 would have (RFC 9110 15.4.5).
fn not_modified(digest: &Digest, cache: &'static str) -> Response {
    let mut response = bare(StatusCode::NOT_MODIFIED);
    response.headers_mut().insert(http::header::CACHE_CONTROL, HeaderValue::from_static(cache));
    set_digest(&mut response, digest);
    response
}

/// Builds a JSON response.
fn json(kind: &'static str, bytes: Vec<u8>) -> Response {
    let mut response = Response::new(Body::full(bytes));
    response.headers_mut().insert(http::header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
