//! The axum router: the administration API, log-in and pages. Only `/v2/` and the probes bypass it.
//!
//! [`server::respond()`] needs the caller and the state of the body after the handler has ended, for the log and the
//! audit trail. So the request is lent to layers and handlers, one at a time, as [`CurrentRequest`].

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::{FromRequestParts, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect};
use axum::routing::{any, get};
use http::header::CONTENT_TYPE;
use http::request;
use server::body::{Body, Receiving};
use server::{Response, token};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tower::ServiceExt as _;

use crate::context::ApiContext;
use crate::error::Error;
use crate::{RestApi, console, oidc_login, session};

/// An answer inside the router.
pub(super) type RoutedResponse = axum::response::Response;

static ROUTER: LazyLock<Router> = LazyLock::new(|| {
    let signposts = Router::new()
        .route("/v2", get(Redirect::permanent("/v2/")))
        // Harbor asks for this before it replicates, and takes a registry without it for an old one.
        .route("/api/version", get(([(CONTENT_TYPE, "application/json")], "{\"version\":\"v2.0\"}\n")))
        .method_not_allowed_fallback(async || Error::method("GET, HEAD"));
    let all = crate::dispatch::router()
        .merge(session::router())
        .merge(oidc_login::router())
        .merge(console::router())
        .merge(signposts);
    all.route("/service/token", any(issue_token)).fallback(async || Error::no_route()).with_state(())
});

async fn issue_token(mut current: CurrentRequest) -> Result<Response, Error> {
    let (call, body) = current.parts();
    Ok(token::answer(call, body).await?)
}

/// The label of a path in the metrics.
fn label(path: &str) -> &'static str {
    match path {
        "/" | "/v2" | "/api/version" => "signpost",
        "/service/token" => "token",
        _ if path.starts_with("/api/v2.0/") => "api",
        _ if path.starts_with("/c/") => "session",
        _ if path == "/ui" || path.starts_with("/ui/") => "console",
        _ => "unknown",
    }
}

/// A request's head, caller and body.
#[derive(Debug)]
pub(super) struct RequestState {
    pub(super) call: ApiContext,
    body: Receiving,
    /// Its label in the metrics.
    pub(super) label: &'static str,
}

/// Extracts the request that is being answered.
#[derive(Debug)]
pub(super) struct CurrentRequest(OwnedMutexGuard<RequestState>);

impl CurrentRequest {
    pub(super) fn parts(&mut self) -> (&mut ApiContext, &mut Receiving) {
        let state = &mut *self.0;
        (&mut state.call, &mut state.body)
    }

    /// Lends the request to the next layer.
    pub(super) async fn hand_on(self, request: Request, next: Next) -> RoutedResponse {
        drop(self);
        next.run(request).await
    }
}

impl Deref for CurrentRequest {
    type Target = RequestState;

    fn deref(&self) -> &RequestState {
        &self.0
    }
}

impl DerefMut for CurrentRequest {
    fn deref_mut(&mut self) -> &mut RequestState {
        &mut self.0
    }
}

impl<S: Sync> FromRequestParts<S> for CurrentRequest {
    type Rejection = Error;

    async fn from_request_parts(head: &mut request::Parts, _: &S) -> Result<Self, Error> {
        let state = head.extensions.get::<Arc<Mutex<RequestState>>>().cloned();
        let lent = state.and_then(|state| state.try_lock_owned().ok());
        lent.map(Self).ok_or_else(|| Error::internal("a layer kept the request: call `hand_on`"))
    }
}

/// An error leaves the router as a value. It is logged and rendered in the same place as the errors of `/v2/`.
impl IntoResponse for Error {
    fn into_response(self) -> RoutedResponse {
        (self.status(), axum::Extension(self)).into_response()
    }
}

/// The answer of the router, or the error that it carries.
pub(super) fn outcome(mut response: RoutedResponse) -> Result<Response, Error> {
    match response.extensions_mut().remove::<Error>() {
        Some(error) => Err(error),
        None => Ok(response.map(Body::routed)),
    }
}

/// Routes a request. Returns its label for the metrics, and the answer.
pub(super) async fn answer(
    api: Arc<RestApi>,
    call: &mut server::context::RequestContext,
    body: &mut Receiving,
) -> (&'static str, Result<Response, Error>) {
    let lent = std::mem::replace(body, Receiving::nothing());
    let state = Arc::new(Mutex::new(RequestState {
        call: ApiContext::new(call.clone(), api),
        body: lent,
        label: label(call.path()),
    }));
    let mut request = Request::from_parts(call.head.clone(), axum::body::Body::empty());
    request.extensions_mut().insert(Arc::clone(&state));
    let Ok(response) = ROUTER.clone().oneshot(request).await;
    let mut state = state.lock().await;
    std::mem::swap(call, &mut *state.call);
    std::mem::swap(body, &mut state.body);
    (state.label, outcome(response))
}
