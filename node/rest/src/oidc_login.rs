//! Log-ins at `OpenID` Connect providers: the code flow of browsers, the device flow of the command line, and the log-out.
//! No state: a begun log-in is a cookie in its browser.

use accounts::{BrowserLogin, CALLBACK_PATH, OidcError, ProviderAnswer, ProviderLogin};
use api_types::oidc::{DeviceLoginReq, DevicePollReq};
use auth::{ClientSecret, Principal};
use axum::Router;
use axum::routing::{get, post};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, COOKIE, LOCATION, REFERRER_POLICY, SET_COOKIE,
};
use http::{HeaderValue, StatusCode};
use serde::de::DeserializeOwned;
use server::body::{Body, Receiving};
use server::{Response, list_queries, read_only};

use crate::context::ApiContext;
use crate::dispatch::same_origin;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::router::CurrentRequest;
use crate::session;

/// The default page to return to.
const HOME: &str = "/ui/";
/// The seconds in which a user has to finish at the provider.
const LOGIN_SECONDS: u32 = 900;
/// The most bytes of the page to return to, and of a request of the command line.
const MAX_TARGET: usize = 1024;
const MAX_BODY: usize = 8 * 1024;

pub(super) fn router() -> Router {
    let only_get = async || Error::method("GET");
    let only_post = async || Error::method("POST");
    Router::new()
        .route("/c/oidc/login", get(begin).head(only_get).fallback(only_get))
        .route(CALLBACK_PATH, get(callback).head(only_get).fallback(only_get))
        .route(&format!("{CALLBACK_PATH}/{{provider}}"), get(callback).head(only_get).fallback(only_get))
        .route("/c/oidc/logout", get(log_out).head(only_get).fallback(only_get))
        .route("/c/oidc/device", post(begin_device).fallback(only_post))
        .route("/c/oidc/device/poll", post(poll_device).fallback(only_post))
}

impl From<OidcError> for Error {
    fn from(error: OidcError) -> Self {
        let message = error.to_string();
        match error {
            OidcError::Absent(_) => Self::absent("NOT_FOUND", message),
            OidcError::Refused(_) => Self::new(StatusCode::FORBIDDEN, "FORBIDDEN", message),
            OidcError::Unavailable(_) | OidcError::NoSecret(_) => Self::unavailable(10, message),
        }
    }
}

/// The page of the console to return to. Anything else could lead a person who has just logged in to a stranger's site.
fn target(asked: Option<&str>) -> &str {
    let is_plain = |path: &str| path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    let climbs =
        |path: &str| path.split(['?', '#']).take(1).any(|path| path.to_lowercase().replace("%2e", ".").contains(".."));
    asked
        .filter(|path| path.starts_with(HOME) && path.len() <= MAX_TARGET && is_plain(path) && !climbs(path))
        .unwrap_or(HOME)
}

/// Each log-in has a cookie of its own, so that two tabs do not disturb each other.
fn cookie_name(state: &str) -> String {
    format!("oidc-{}", state.chars().filter(char::is_ascii_alphanumeric).take(12).collect::<String>())
}

fn login_cookie(call: &ApiContext, state: &str, value: &str, seconds: u32) -> Result<HeaderValue, Error> {
    let (name, secure) = (cookie_name(state), session::secure_flag(call));
    let text = format!("{name}={value}; Path={CALLBACK_PATH}; HttpOnly; SameSite=Lax; Max-Age={seconds}{secure}");
    let mut value = HeaderValue::try_from(text).map_err(Error::internal)?;
    value.set_sensitive(true);
    Ok(value)
}

/// The log-in that this browser began with this state, and the page to return to.
fn begun(call: &ApiContext, state: &str) -> Option<(BrowserLogin, String)> {
    let cookies = call.headers().get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|text| text.split(';')).filter_map(|pair| pair.trim().split_once('='));
    let mut parts = pairs.find(|(name, _)| *name == cookie_name(state))?.1.split('.');
    let login = BrowserLogin { provider: parts.next()?.parse().ok()?, seed: ClientSecret::new(parts.next()?) };
    let back_to = String::from_utf8(URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?;
    Some((login, target(Some(&back_to)).to_owned()))
}

fn redirect(mut response: Response, to: &str) -> Result<Response, Error> {
    *response.status_mut() = StatusCode::FOUND;
    response.headers_mut().insert(LOCATION, HeaderValue::try_from(to).map_err(Error::internal)?);
    Ok(unstored(response))
}

fn unstored(mut response: Response) -> Response {
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response.headers_mut().insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

/// Gives a response a page with one message and one link.
fn page(mut response: Response, title: &str, message: &str, (label, link): (&str, &str)) -> Response {
    let escaped =
        |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;");
    let (message, link) = (escaped(message), escaped(link));
    *response.body_mut() = Body::full(format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" \
         content=\"width=device-width\"><title>{title}</title>\n<body style=\"font: 1rem/1.5 system-ui; max-width: 36rem; \
         margin: 4rem auto; padding: 0 1rem\"><main><h1>{title}</h1><p>{message}</p><p><a \
         href=\"{link}\">{label}</a></p></main></body></html>\n"
    ));
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    unstored(response)
}

/// Renders a failure as a page rather than JSON, because a user reads it in a browser.
fn failure_page(error: OidcError) -> Response {
    let message = error.to_string();
    tracing::info!(why = message, "a log-in at a provider failed");
    page(ApiRequest::status(Error::from(error).status()), "You are not logged in", &message, ("Back to Portolan", HOME))
}

fn record_refusal(call: &ApiContext, error: &OidcError) {
    if matches!(error, OidcError::Refused(_)) {
        let nobody = Principal::anonymous().from(call.client.address);
        call.services().audit.log_failed_login("(at a provider)", &nobody.actor(), &call.id);
    }
}

async fn begin(current: CurrentRequest) -> Result<Response, Error> {
    let (call, query) = (&current.call, current.call.query()?);
    let (provider, base) = (query.one("provider")?.unwrap_or_default(), call.base());
    let (login, url) =
        match call.services().accounts.begin_browser_login(provider, &base, list_queries::tenant(call)).await {
            Ok(begun) => begun,
            Err(error) => return Ok(failure_page(error)),
        };
    let back_to = URL_SAFE_NO_PAD.encode(target(query.one("redirect_url")?));
    let value = format!("{}.{}.{back_to}", login.provider, login.seed.reveal());
    let mut response = redirect(ApiRequest::done(), &url)?;
    response.headers_mut().append(SET_COOKIE, login_cookie(call, &login.state(), &value, LOGIN_SECONDS)?);
    Ok(response)
}

async fn callback(current: CurrentRequest) -> Result<Response, Error> {
    let (call, query) = (&current.call, current.call.query()?);
    let state = query.one("state")?.unwrap_or_default();
    let Some((login, back_to)) = begun(call, state) else {
        let why = format!(
            "this log-in began in another browser, under another address than {}, or too long ago",
            call.base()
        );
        return Ok(failure_page(OidcError::Refused(format!("{why}: log in again"))));
    };
    let outcome = match query.one("code")? {
        Some(code) => {
            let answer = ProviderAnswer { path: call.path(), state, code, issuer: query.one("iss")? };
            let (services, base) = (call.services(), call.base());
            services
                .accounts
                .finish_browser_login(call.authenticator(), (&login, answer), &base, list_queries::tenant(call))
                .await
        }
        None => {
            let said = query.one("error_description")?.or(query.one("error")?).unwrap_or("no reason was given");
            Err(OidcError::Refused(format!(
                "the provider ended the log-in: {}",
                said.chars().take(300).collect::<String>()
            )))
        }
    };
    let mut response = match outcome.inspect_err(|error| record_refusal(call, error)) {
        Ok(admitted) => welcome(call, admitted, &back_to).await?,
        Err(error) => failure_page(error),
    };
    response.headers_mut().append(SET_COOKIE, login_cookie(call, state, "", 0)?);
    Ok(response)
}

async fn welcome(
    call: &ApiContext,
    ProviderLogin { principal, key, warning }: ProviderLogin,
    back_to: &str,
) -> Result<Response, Error> {
    let principal = principal.from(call.client.address);
    let response = session::start(call, &principal, key.as_ref().map(|key| (&**principal.name(), key))).await?;
    match warning {
        Some(warning) => Ok(page(response, "You are logged in without your groups", &warning, ("Continue", back_to))),
        None => redirect(response, back_to),
    }
}

async fn log_out(mut current: CurrentRequest) -> Result<Response, Error> {
    let call = &mut current.call;
    let response = session::end(call).await?;
    let home = format!("{}{HOME}", call.base());
    let url = call.services().accounts.provider_logout_url(&call.principal, &home, list_queries::tenant(call)).await;
    redirect(response, url.as_deref().unwrap_or(HOME))
}

/// The body of a request of the command line. Its log-in creates a key, which a read-only mesh refuses.
async fn device_request<T: DeserializeOwned>(call: &ApiContext, body: &mut Receiving) -> Result<T, Error> {
    same_origin(call)?;
    if let Some(error) = read_only::refusal(call, false) {
        return Err(error.into());
    }
    crate::error::body(&body.collect_short(MAX_BODY, "a request").await?)
}

async fn begin_device(mut current: CurrentRequest) -> Result<Response, Error> {
    let (call, body) = current.parts();
    let asked: DeviceLoginReq = device_request(call, body).await?;
    let login = call.services().accounts.begin_device_login(&asked.provider, list_queries::tenant(call)).await?;
    ApiRequest::json(&login).map(unstored)
}

async fn poll_device(mut current: CurrentRequest) -> Result<Response, Error> {
    let (call, body) = current.parts();
    let call = &*call;
    let asked: DevicePollReq = device_request(call, body).await?;
    let polled =
        call.services().accounts.poll_device_login(call.authenticator(), asked, list_queries::tenant(call)).await;
    let (poll, principal) = polled.inspect_err(|error| record_refusal(call, error))?;
    if let Some(principal) = principal {
        call.services().audit.log_login(&principal.from(call.client.address).actor(), &call.id);
    }
    ApiRequest::json(&poll).map(unstored)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_browser_returns_only_to_a_page_of_the_console() {
        assert_eq!(target(Some("/ui/projects/team?q=a..b")), "/ui/projects/team?q=a..b");
        for other in
            ["https://other.example/ui/", "//other.example", "/ui/\\x", "/ui/../c/log_out", "/ui/%2E./v2", "/ui/\n"]
        {
            assert_eq!(target(Some(other)), HOME, "{other}");
        }
    }
}
