//! Requests to a token issuer: its discovery document, its keys, and its endpoints. State: the connections of one
//! client.
//!
//! Every response is limited in size and time, and no redirect is followed.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use auth::jwt::{KeySet, quoted};
use base::codec::url_encoded;
use base::cost::Mutex;
use bytes::Bytes;
use client::{RemoteOrigin, Trust, UpstreamClient, UpstreamError};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode, Uri};
use model::{ModelError, TextRules};
use resources::invalid;
use serde::Deserialize;
use serde_json::Value;

use crate::Accounts;

const DISCOVERY: &str = "/.well-known/openid-configuration";
/// The most bytes of a response.
const MAX_ANSWER: u64 = 512 * 1024;
/// The most bytes of further certificates.
const MAX_CERTIFICATES: usize = 16 * 1024;
/// The timeout of one request.
const PATIENCE: Duration = Duration::from_secs(10);

/// The reason an issuer gave no usable response, for an administrator.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct IssuerError(pub(super) String);

impl From<UpstreamError> for IssuerError {
    fn from(error: UpstreamError) -> Self {
        let cause = std::error::Error::source(&error);
        Self(cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}")))
    }
}

/// A URL of an issuer.
struct Endpoint {
    origin: RemoteOrigin,
    path: String,
}

impl Endpoint {
    /// Plain HTTP is for this machine, unless `insecure` is set.
    fn parse(url: &str, insecure: bool) -> Result<Self, IssuerError> {
        let read = || {
            let uri: Uri = url.parse().ok().filter(|_| !url.contains('#'))?;
            let origin: RemoteOrigin = format!("{}://{}", uri.scheme_str()?, uri.authority()?).parse().ok()?;
            let path = uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path()));
            Some(Self { origin, path })
        };
        let endpoint = read().ok_or_else(|| IssuerError(format!("{:?} is no https:// URL", quoted(url))))?;
        let host = endpoint.origin.host();
        let is_local = host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback());
        if endpoint.origin.is_secure() || is_local || insecure {
            return Ok(endpoint);
        }
        Err(IssuerError(format!("{} must use https://, or anybody on the way could forge log-ins", quoted(url))))
    }
}

/// Checks the URL of an issuer as an administrator types it.
pub(crate) fn check_issuer_url(url: &str, insecure: bool) -> Result<(), IssuerError> {
    if let Some(issuer) = url.strip_suffix(DISCOVERY) {
        return Err(IssuerError(format!("give the issuer without {DISCOVERY}: {issuer}")));
    }
    match Endpoint::parse(url, insecure) {
        Ok(endpoint) if endpoint.path.contains('?') => Err(IssuerError("the issuer's URL must have no query".into())),
        outcome => outcome.map(drop).map_err(|why| IssuerError(format!("the issuer {why}"))),
    }
}

/// Checks further certificates as an administrator gives them.
pub(crate) fn check_certificates(pem: &str) -> Result<(), ModelError> {
    TextRules::text("certificates", MAX_CERTIFICATES).check(pem)?;
    if base::pem::blocks(pem).any(|block| block.is_private_key()) {
        return Err(invalid("certificates must be PEM without a private key, which every site could read"));
    }
    if !pem.is_empty() {
        base::pem::certificates(pem.as_bytes())
            .map_err(|error| invalid(format!("certificates must be PEM: {error}")))?;
    }
    Ok(())
}

/// An issuer's discovery document. Workload issuers have no endpoints for users.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Discovery {
    pub(crate) issuer: String,
    pub(super) jwks_uri: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    pub(super) userinfo_endpoint: Option<String>,
    pub(super) device_authorization_endpoint: Option<String>,
    pub(super) end_session_endpoint: Option<String>,
    pub(super) scopes_supported: Option<Vec<String>>,
    pub(super) token_endpoint_auth_methods_supported: Option<Vec<String>>,
    pub(super) authorization_response_iss_parameter_supported: Option<bool>,
}

/// The client of one issuer.
pub(crate) struct IssuerClient {
    issuer: String,
    trust: Trust,
    /// Its endpoints may be on several hosts.
    clients: Mutex<HashMap<RemoteOrigin, UpstreamClient>>,
}

impl fmt::Debug for IssuerClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "IssuerClient({})", self.issuer)
    }
}

impl IssuerClient {
    pub(crate) fn new(issuer: &str, certificates: &str, insecure: bool) -> Self {
        let trust = Trust { authorities: certificates.into(), client: None, insecure };
        Self { issuer: issuer.to_owned(), trust, clients: Mutex::default() }
    }

    /// Fetches the issuer's discovery document and keys.
    pub(crate) async fn discover(&self, accounts: &Accounts) -> Result<(Discovery, KeySet), IssuerError> {
        let issuer = self.issuer.trim_end_matches('/');
        let described = self.get(accounts, &format!("{issuer}{DISCOVERY}"), None).await?;
        let mut discovery: Discovery = serde_json::from_value(described).map_err(|error| {
            IssuerError(format!("{issuer}{DISCOVERY} describes no issuer: {}", quoted(&error.to_string())))
        })?;
        if discovery.issuer.trim_end_matches('/') != issuer {
            return Err(IssuerError(format!(
                "{issuer} calls itself {:?}: use that as the issuer",
                quoted(&discovery.issuer)
            )));
        }
        // Amazon EKS and other clusters have no such endpoint, and put a URN in its place.
        discovery.authorization_endpoint = discovery.authorization_endpoint.filter(|url| !url.starts_with("urn:"));
        // Browsers are sent to these.
        for url in discovery.authorization_endpoint.iter().chain(&discovery.end_session_endpoint) {
            self.check_url(url)?;
        }
        let keys = self.get(accounts, &discovery.jwks_uri, None).await?;
        let keys = KeySet::parse(&keys.to_string());
        let keys = keys.map_err(|why| IssuerError(format!("{} can't be used: {why}", quoted(&discovery.jwks_uri))))?;
        Ok((discovery, keys))
    }

    fn check_url(&self, url: &str) -> Result<Endpoint, IssuerError> {
        Endpoint::parse(url, self.trust.insecure)
    }

    /// Fetches a JSON object, and requires status 200.
    pub(super) async fn get(
        &self,
        accounts: &Accounts,
        url: &str,
        login: Option<String>,
    ) -> Result<Value, IssuerError> {
        match self.send(accounts, url, login, None).await? {
            (StatusCode::OK, body) if body.is_object() => Ok(body),
            (StatusCode::OK, _) => Err(IssuerError(format!("{} answered with no JSON object", quoted(url)))),
            (status, _) => Err(IssuerError(format!("{} answered {status}", quoted(url)))),
        }
    }

    /// Gets a URL, or posts a form to it. A body that is not JSON is returned as `null`.
    pub(super) async fn send(
        &self,
        accounts: &Accounts,
        url: &str,
        login: Option<String>,
        form: Option<String>,
    ) -> Result<(StatusCode, Value), IssuerError> {
        let Endpoint { origin, path } = self.check_url(url)?;
        let mut request = Request::builder().uri(path).header(ACCEPT, "application/json, application/jwk-set+json");
        if form.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        if let Some(login) = login {
            request = request.header(AUTHORIZATION, login);
        }
        let request = request.body(Bytes::from(form.unwrap_or_default()));
        let request = request.map_err(|error| IssuerError(format!("no request can be made of it: {error}")))?;
        let exchange = async { self.client(accounts, &origin)?.exchange(request, MAX_ANSWER).await };
        let late = || IssuerError(format!("{origin} did not answer within {} s", PATIENCE.as_secs()));
        let answer = accounts.clock.within(PATIENCE, Box::pin(exchange)).await.ok_or_else(late)??;
        Ok((answer.status(), serde_json::from_slice(answer.body()).unwrap_or_default()))
    }

    fn client(&self, accounts: &Accounts, origin: &RemoteOrigin) -> Result<UpstreamClient, UpstreamError> {
        let clients = || self.clients.lock();
        let known = clients().get(origin).cloned();
        if let Some(client) = known {
            return Ok(client);
        }
        let client = accounts.cache.service_client(origin.clone(), self.trust.clone())?;
        clients().insert(origin.clone(), client.clone());
        Ok(client)
    }
}

/// Names and values as a form or a query.
pub(super) fn form<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    pairs
        .into_iter()
        .map(|(name, value)| format!("{}={}", url_encoded(name), url_encoded(value)))
        .collect::<Vec<_>>()
        .join("&")
}

/// A URL with more parameters.
pub(super) fn with_query<'a>(url: &str, pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    format!("{url}{}{}", if url.contains('?') { '&' } else { '?' }, form(pairs))
}
