//! `/service/token`: tokens for registry clients.
//!
//! Accepts GET with Basic credentials or none, as Docker sends it, and POST with an OAuth2 password grant. Requested
//! scopes are parsed leniently, since a token only holds rights that its bearer has anyway. A token can't be exchanged
//! for another, so its rights and lifetime never grow.

use auth::policy::MAX_SCOPES;
use auth::{ClientCredentials, ClientSecret, IssuedToken, Principal, RepositoryAction, TokenScope};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Method, StatusCode};
use serde_json::json;

use crate::Response;
use crate::body::{Body, Receiving};
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;
use crate::query::Query;

/// Maximum size of a form body, in bytes.
pub(crate) const MAX_FORM: usize = 16 * 1024;

/// Answers a request for a token.
pub async fn answer(call: &mut RequestContext, body: &mut Receiving) -> Result<Response, Error> {
    match *call.method() {
        Method::GET => get(call).await,
        Method::POST => post(call, body).await,
        _ => Err(Error::method("GET, POST")),
    }
}

async fn get(call: &mut RequestContext) -> Result<Response, Error> {
    if matches!(call.credentials(), Ok(ClientCredentials::Bearer(token)) if !token.is_jwt()) {
        return Err(Error::unauthorized(Challenge::administration(), "a token can't be used to get another: log in"));
    }
    call.identify(Challenge::administration).await?;
    if let Ok(ClientCredentials::Basic { password: secret, .. } | ClientCredentials::Bearer(secret)) =
        call.credentials()
    {
        log_login(call, &call.principal, &secret);
    }
    let scopes = scopes(call.query()?.all("scope"));
    issue(call, &call.principal, call.credentials().ok(), &scopes).await
}

async fn post(call: &RequestContext, body: &mut Receiving) -> Result<Response, Error> {
    let bytes = body.collect_short(MAX_FORM, "a form").await?;
    let Ok(text) = std::str::from_utf8(&bytes) else {
        return Ok(refused("invalid_request", "the form is not valid UTF-8"));
    };
    let form = Query::parse(Some(text))?;
    match form.one("grant_type")? {
        Some("password") => {}
        Some(_) => return Ok(refused("unsupported_grant_type", "use grant_type=password")),
        None => return Ok(refused("invalid_request", "grant_type is missing")),
    }
    let (Some(name), Some(password)) = (form.one("username")?, form.one("password")?) else {
        return Ok(refused("invalid_request", "username and password are needed"));
    };
    let checked = call.check(name, password).await;
    let principal =
        checked.map_err(|error| call.login_error(error, &ClientSecret::new(password), Challenge::administration()))?;
    log_login(call, &principal, &ClientSecret::new(password));
    let shown = ClientCredentials::Basic { name: name.to_owned(), password: ClientSecret::new(password) };
    let scopes = scopes(form.all("scope"));
    issue(call, &principal, Some(shown), &scopes).await
}

/// Audits the login with a secret that was accepted.
pub(crate) fn log_login(call: &RequestContext, principal: &Principal, secret: &ClientSecret) {
    match secret.subject() {
        Some(subject) => call.audit().log_workload_login(&principal.actor(), &subject, &call.id),
        None => call.audit().log_login(&principal.actor(), &call.id),
    }
}

async fn issue(
    call: &RequestContext,
    principal: &Principal,
    shown: Option<ClientCredentials>,
    asked: &[TokenScope],
) -> Result<Response, Error> {
    let is_behind = |scope: &TokenScope| match scope {
        TokenScope::Repository { name, .. } => call.authorizer().awaits_records(principal, name),
        TokenScope::Catalog => false,
    };
    call.await_records(|| !asked.is_empty() && asked.iter().all(is_behind)).await?;
    let mut granted = Vec::new();
    for (at, scope) in asked.chunks(1).enumerate() {
        // Each scope may be compared with thousands of grants.
        if at > 0 {
            base::workers::yield_now().await;
        }
        granted.extend(call.authorizer().grant(principal, scope));
    }
    let deletes = |scope: &TokenScope| matches!(scope, TokenScope::Repository { actions, .. } if actions.contains(&RepositoryAction::Delete));
    let needs_authority = granted.iter().any(deletes) && call.site().deletes_only_its_own();
    let issued = call.authenticator().issue(principal, granted);
    let mut issued = issued.map_err(|error| Error::authentication(error, Challenge::administration()))?;
    if needs_authority && let Some(ClientCredentials::Basic { name, password }) = shown {
        call.authenticator().carry(&mut issued, &name, &password);
    }
    if "Bearer ".len() + issued.token.len() > crate::credentials::MAX {
        return Ok(refused("invalid_scope", "a token for all these scopes would exceed 8 KiB: ask for fewer"));
    }
    Ok(secret_json(StatusCode::OK, &token(&issued)))
}

/// It has no `issued_at`: clients would add the lifetime to that, and compare the sum with a clock of their own.
fn token(issued: &IssuedToken) -> serde_json::Value {
    json!({ "token": issued.token, "access_token": issued.token, "expires_in": issued.expires_in.as_secs() })
}

/// Builds an OAuth2 error response (RFC 6749 5.2).
fn refused(code: &'static str, why: &'static str) -> Response {
    secret_json(StatusCode::BAD_REQUEST, &json!({ "error": code, "error_description": why }))
}

fn secret_json(status: StatusCode, value: &serde_json::Value) -> Response {
    let mut response = Response::new(Body::full(value.to_string()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Parses `scope` parameters, each a space-separated list. Skips invalid scopes.
fn scopes<'a>(parameters: impl Iterator<Item = &'a str>) -> Vec<TokenScope> {
    let words = parameters.flat_map(|text| text.split(' ')).filter(|word| !word.is_empty());
    words.take(MAX_SCOPES).filter_map(|word| word.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn scopes_are_read_leniently() {
        let read = scopes(
            ["repository:a/b:push,pull,fly repository(plugin):c:*", "registry:catalog:*", "x", "repository:A:pull"]
                .into_iter(),
        );
        let want = vec![
            TokenScope::Repository {
                name: "a/b".parse().unwrap(),
                actions: vec![RepositoryAction::Pull, RepositoryAction::Push],
            },
            TokenScope::Repository {
                name: "library/c".parse().unwrap(),
                actions: vec![RepositoryAction::Pull, RepositoryAction::Push, RepositoryAction::Delete],
            },
            TokenScope::Catalog,
        ];
        assert_eq!(read, want);
    }

    #[test]
    fn scopes_are_bounded() {
        let many = "repository:a:pull ".repeat(100);
        assert_eq!(scopes([many.as_str()].into_iter()).len(), MAX_SCOPES);
    }

    #[test]
    fn a_token_reads_as_docker_expects() {
        let issued = IssuedToken {
            token: "t".into(),
            expires_in: std::time::Duration::from_secs(300),
            issued_at: protocol::Timestamp(1_700_000_000_123),
        };
        let value = token(&issued);
        assert_eq!(value.get("issued_at"), None);
        assert_eq!((&value["token"], &value["expires_in"]), (&json!("t"), &json!(300)));
    }

    proptest! {
        #[test]
        fn any_text_is_answered(text in ".{0,120}") {
            let _ = scopes([text.as_str()].into_iter());
        }
    }
}
