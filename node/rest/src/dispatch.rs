//! The layers between a request and its handler: routing and authentication, CSRF protection, forwarding to another
//! site, and authorization.

use auth::ClientCredentials;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::routing::any;
use axum::{Extension, Router};
use http::header::ORIGIN;
use http::{HeaderName, HeaderValue, StatusCode};
use protocol::url::UrlParts;
use server::body::Receiving;
use server::challenge::Challenge;
use server::{Response, read_only, refusals};

use crate::context::{ApiContext, list_query};
use crate::error::Error;
use crate::request::{ApiRequest, changes};
use crate::route::{Matched, Need, ProjectKey};
use crate::router::{CurrentRequest, RoutedResponse};
use crate::{deletes, forwarding, paths};

/// The header with the CSRF token that a browser sends beside its cookie, named as Harbor's clients expect.
pub(crate) const CSRF: HeaderName = HeaderName::from_static("x-harbor-csrf-token");

/// Everything below `/api/v2.0/`. The last layer runs first.
pub(crate) fn router() -> Router {
    paths::mount(&any(answer).layer(from_fn(protect_browsers)).layer(from_fn(admit)))
}

/// Refuses changes to a read-only mesh, and identifies the caller.
async fn admit(
    matched: Matched,
    mut current: CurrentRequest,
    mut request: Request,
    next: Next,
) -> Result<RoutedResponse, Error> {
    let call = &mut current.call;
    call.attempt = crate::audit::attempt::of(call, &matched).map(Box::new);
    if let Some(error) = read_only::refusal(call, matched.route.works_when_read_only()) {
        current.label = "read-only";
        return Err(error.into());
    }
    match call.identify(Challenge::administration).await {
        // An open route also answers callers with wrong credentials.
        Err(error) if matched.route.need == Need::Nothing && error.status() == StatusCode::UNAUTHORIZED => {}
        outcome => outcome?,
    }
    request.extensions_mut().insert(matched);
    Ok(current.hand_on(request, next).await)
}

async fn protect_browsers(current: CurrentRequest, request: Request, next: Next) -> Result<RoutedResponse, Error> {
    let second_token = guard(&current.call)?;
    let mut response = current.hand_on(request, next).await;
    if let Some(token) = second_token {
        response.headers_mut().insert(CSRF, token);
    }
    Ok(response)
}

async fn answer(Extension(matched): Extension<Matched>, mut current: CurrentRequest) -> Result<Response, Error> {
    let (call, body) = current.parts();
    let _slot = forwarding::incoming_slot(call).await?;
    forwarding::check_allowance(call)?;
    forwarding::check_suspension(call, &matched)?;
    forwarding::check(call, &matched, body).await?;
    crate::residency::check(call, &matched)?;
    match forwarding::by_name(call, &matched, body).await? {
        Some(response) => Ok(response),
        None => here(call, matched, body).await,
    }
}

/// Obtains the permit and calls the handler. A change that this site may not make goes to an authority.
async fn here(call: &ApiContext, matched: Matched, body: &mut Receiving) -> Result<Response, Error> {
    let handler = matched.route.handler;
    let surveys = matched.route.list_queries;
    let deleted = deletes::target(&matched).map(|target| (target, matched.clone()));
    let answered = match ApiRequest::open(call, matched, body) {
        Ok(ApiRequest { matched, .. }) if surveys => list_query(call, |call| survey(call, matched)).await,
        Ok(ApiRequest { matched, .. }) if changes(call.method()) => crate::changes::answer(call, matched, body).await,
        Ok(ApiRequest { matched, .. }) => read(call, matched).await,
        Err(error) => Err(error),
    };
    match (answered, call.through()) {
        (Err(error), None) if error.is_for_authority() => match deleted {
            Some(((name, reference), matched)) => {
                let answer = deletes::by_authority(call, &name, reference.as_ref(), &error).await?;
                if reference.is_none()
                    && answer.status().is_success()
                    && let Ok(mut req) = ApiRequest::open(call, matched, body)
                {
                    // The entry of an emptied repository is local to each site. If it stays, the content is gone all the same.
                    let _ = Box::into_pin(handler(&mut req)).await;
                }
                Ok(answer)
            }
            None => forwarding::by_authority(call, body).await,
        },
        (answered, Some(through)) => {
            let status = answered.as_ref().map_or_else(Error::status, Response::status);
            refusals::log_forwarded_from(call, &through.caller.site, status.as_u16());
            answered
        }
        (answered, None) => answered,
    }
}

/// Answers a long read. The permit is obtained again: rights may have changed during the wait for a turn.
async fn survey(call: ApiContext, matched: Matched) -> Result<Response, Error> {
    call.confirm_caller(Challenge::administration)?;
    read(&call, matched).await
}

/// Answers a read, unless the name of its project passes to another project meanwhile.
pub(crate) async fn read(call: &ApiContext, matched: Matched) -> Result<Response, Error> {
    let (handler, mut nothing) = (matched.route.handler, Receiving::nothing());
    let key = matched.project(call.headers()).ok().flatten();
    let project = call.authorizer().visible(&call.principal, |seen| match key? {
        ProjectKey::Name(name) => seen.project(&name.parse().ok()?).cloned(),
        ProjectKey::Id(id) => seen.project_by_id(u32::try_from(id).ok()?).cloned(),
    });
    let answer = Box::into_pin(handler(&mut ApiRequest::open(call, matched, &mut nothing)?)).await;
    if let Some(project) = project
        && !call.services().projects.keeps_name(project.scope, &project.name)?
    {
        return Err(crate::error::not_found("project"));
    }
    answer
}

/// Protects a logged-in browser against cross-site changes: it must present a second token, and any `Origin` must be
/// this node. Returns that token, for the response to a browser.
pub(crate) fn guard(call: &ApiContext) -> Result<Option<HeaderValue>, Error> {
    let changes = changes(call.method());
    if changes {
        same_origin(call)?;
    }
    let Ok(ClientCredentials::Session(id)) = call.credentials() else { return Ok(None) };
    if call.principal.is_anonymous() {
        // The session has ended, so the request is anonymous and will be asked to log in.
        return Ok(None);
    }
    let shown = call.header(CSRF).unwrap_or_default();
    if changes && !call.authenticator().is_second_token(&id, shown) {
        let why = "X-Harbor-CSRF-Token is missing or wrong: copy it from the answer to any GET";
        return Err(Error::new(StatusCode::FORBIDDEN, "FORBIDDEN", why));
    }
    Ok(HeaderValue::try_from(call.authenticator().second_token(&id)).ok())
}

/// Checks that a request's `Origin`, if it has one, is this node.
pub(crate) fn same_origin(call: &ApiContext) -> Result<(), Error> {
    let Some(origin) = call.headers().get(ORIGIN) else { return Ok(()) };
    let UrlParts { scheme, rest: host, .. } = UrlParts::of(origin.to_str().unwrap_or_default());
    if scheme.is_some() && (Some(host) == call.host() || host == UrlParts::of(&call.base()).rest) {
        Ok(())
    } else {
        Err(Error::new(StatusCode::FORBIDDEN, "FORBIDDEN", "this request came from a page of another website"))
    }
}
