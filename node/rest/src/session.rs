//! Browser sessions, as Harbor's portal begins and ends them: `/c/login`, `/c/log_out`. The table is `auth`'s;
//! nothing is stored here.
//!
//! Each log-in gets a new session id and ends the session of any cookie that was sent, which prevents session fixation.
//!
//! At a site that forwards changes to an authority, the cookie also carries the password, sealed.

use auth::{AuthError, ClientCredentials, ClientSecret, Principal};
use axum::Router;
use axum::routing::{get, post};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, SET_COOKIE};
use http::{HeaderValue, StatusCode};
use server::Response;
use server::body::Body;
use server::challenge::Challenge;
use server::context::{DIRECTORY_AWAY, SESSION_COOKIE};
use server::query::Query;

use crate::context::ApiContext;
use crate::dispatch::{CSRF, same_origin};
use crate::error::Error;
use crate::router::CurrentRequest;

/// Longest form, in bytes.
const MAX_FORM: usize = 16 * 1024;

pub(super) fn router() -> Router {
    let only_get = async || Error::method("GET");
    Router::new()
        .route("/c/login", post(log_in).fallback(async || Error::method("POST")))
        .route("/c/log_out", get(log_out).head(only_get).fallback(only_get))
}

async fn log_in(mut current: CurrentRequest) -> Result<Response, Error> {
    let (call, body) = current.parts();
    // Another site must not log a browser in as somebody of its choice.
    same_origin(call)?;
    let kind = call.header(CONTENT_TYPE).unwrap_or_default();
    if !kind.starts_with("application/x-www-form-urlencoded") {
        return Err(Error::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UNSUPPORTED", "send the credentials as a form"));
    }
    let bytes = body.collect_short(MAX_FORM, "a form").await?;
    let text = std::str::from_utf8(&bytes).map_err(|_| Error::bad("BAD_REQUEST", "the form is not valid UTF-8"))?;
    let form = Query::parse(Some(text))?;
    let (Some(name), Some(password)) = (form.one("principal")?, form.one("password")?) else {
        return Err(Error::bad("BAD_REQUEST", "principal and password are needed"));
    };
    let principal = call.check(name, password).await.map_err(|error| match error {
        // Without a challenge: a browser would ask for the password itself, and remember it.
        AuthError::Invalid if call.authenticator().is_directory_away() => {
            Error::new(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", DIRECTORY_AWAY)
        }
        AuthError::Invalid => refused(),
        other @ (AuthError::Busy | AuthError::Slow(_) | AuthError::Meta(_) | AuthError::Directory(_)) => {
            Error::authentication(other, Challenge::administration())
        }
    })?;
    start(call, &principal, Some((name, &ClientSecret::new(password)))).await
}

/// Begins the session of a user who has just logged in. `login`: the name and secret with which this site can forward
/// their changes to an authority.
pub(super) async fn start(
    call: &ApiContext,
    principal: &Principal,
    login: Option<(&str, &ClientSecret)>,
) -> Result<Response, Error> {
    // A robot has no session, and neither has an access key: the session would outlive it.
    let mut session = call.authenticator().begin_session(principal).ok_or_else(refused)?;
    let site = call.site();
    if let Some((name, secret)) = login.filter(|_| !site.administers() || site.deletes_only_its_own()) {
        call.authenticator().carry_in_session(&mut session, name, secret);
    }
    end_old(call).await?;
    call.services().audit.log_login(&principal.actor(), &call.id);
    let mut response = cookie(call, session.reveal(), None)?;
    if let Ok(token) = HeaderValue::try_from(call.authenticator().second_token(&session)) {
        response.headers_mut().insert(CSRF, token);
    }
    Ok(response)
}

async fn log_out(mut current: CurrentRequest) -> Result<Response, Error> {
    end(&mut current.call).await
}

/// Ends the session of a request, and identifies its owner.
pub(super) async fn end(call: &mut ApiContext) -> Result<Response, Error> {
    same_origin(call)?;
    if matches!(call.credentials(), Ok(ClientCredentials::Session(_))) {
        call.identify(Challenge::administration).await?;
    }
    end_old(call).await?;
    if !call.principal.is_anonymous() {
        call.services().audit.log_logout(&call.principal.actor(), &call.id);
    }
    cookie(call, "", Some(0))
}

fn refused() -> Error {
    Error::new(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", "wrong name or password")
}

/// Ends the session in the request's cookie, and stores the sessions for the site's next leader.
async fn end_old(call: &ApiContext) -> Result<(), Error> {
    if let Ok(ClientCredentials::Session(old)) = call.credentials() {
        call.authenticator().end_session(&old);
    }
    Ok(call.authenticator().save_sessions().await?)
}

/// Returns `Secure` if the client speaks HTTPS, whatever the public URL says. Behind a proxy that does not report the
/// scheme, that URL decides.
pub(super) fn secure_flag(call: &ApiContext) -> &'static str {
    if call.client.secure || call.base().starts_with("https://") { "; Secure" } else { "" }
}

/// 200 with the cookie, which no script can read and no other site's form sends. It lasts until the browser closes,
/// unless it is being deleted.
fn cookie(call: &ApiContext, id: &str, age: Option<u32>) -> Result<Response, Error> {
    let secure = secure_flag(call);
    let age = age.map_or_else(String::new, |seconds| format!("; Max-Age={seconds}"));
    let text = format!("{SESSION_COOKIE}={id}; Path=/; HttpOnly; SameSite=Lax{secure}{age}");
    let mut value = HeaderValue::try_from(text).map_err(Error::internal)?;
    value.set_sensitive(true);
    let mut response = Response::new(Body::empty());
    response.headers_mut().insert(SET_COOKIE, value);
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}
