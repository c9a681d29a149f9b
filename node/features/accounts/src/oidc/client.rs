//! Portolan as the client of one provider: requests to its endpoints, and the check of its ID tokens.

use std::sync::Arc;
use std::time::Duration;

use auth::jwt::{Jwt, JwtClaims, JwtError, KeySet, quoted};
use base::codec::url_encoded;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use protocol::record::governed::OidcProvider;
use serde_json::Value;

use super::OidcError;
use super::issuer::{Discovery, IssuerClient, IssuerError, form};
use crate::Accounts;

/// The time that a provider's discovery document and keys are cached.
const KEPT: Duration = Duration::from_secs(300);
/// The scopes that are asked for by default, if the provider offers them.
const USUAL_SCOPES: [&str; 4] = ["profile", "email", "groups", "offline_access"];
/// Entra ID's code for a grant that has to be redeemed without the secret, as those of its device flow have to.
const NO_SECRET_WANTED: &str = "AADSTS700025:";

/// A provider's cached discovery data.
#[derive(Debug)]
pub(super) struct Described {
    /// The settings it was fetched with.
    provider: OidcProvider,
    /// In monotonic time.
    at: Duration,
    http: IssuerClient,
    pub(super) discovery: Discovery,
    pub(super) keys: KeySet,
}

/// A provider's refusal of a request (RFC 6749, 5.2).
#[derive(Debug)]
pub(super) struct Denial {
    pub(super) code: String,
    pub(super) description: String,
}

impl Denial {
    /// Converts it to an error for a user or an administrator.
    pub(super) fn into_error(self) -> OidcError {
        let detail = if self.description.is_empty() { String::new() } else { format!(" ({})", self.description) };
        let said = format!("the provider answered {}{detail}", self.code);
        match self.code.as_str() {
            "invalid_client" | "unauthorized_client" => OidcError::Unavailable(format!(
                "{said}: an administrator has to check the client id, its secret, and the grants that it may use"
            )),
            _ => OidcError::Refused(said),
        }
    }
}

/// The client of one provider.
pub(super) struct ProviderClient<'r> {
    pub(super) accounts: &'r Accounts,
    pub(super) provider: OidcProvider,
    secret: Option<String>,
    pub(super) described: Arc<Described>,
}

impl Accounts {
    /// The client of a provider, if this site can be one.
    pub(super) async fn provider_client(&self, provider: OidcProvider) -> Result<ProviderClient<'_>, OidcError> {
        let secret = if provider.public_client { None } else { self.client_secret(&provider)? };
        if !self.model.may_govern() || (secret.is_none() && !provider.public_client) {
            return Err(OidcError::NoSecret(provider.name));
        }
        let known = self.oidc.described.lock().get(&provider.id).cloned();
        let described = match known {
            Some(known) if known.provider == provider && self.clock.monotonic() < known.at + KEPT => known,
            Some(_) | None => self.describe_provider(&provider).await?,
        };
        Ok(ProviderClient { accounts: self, provider, secret, described })
    }

    pub(super) async fn describe_provider(&self, provider: &OidcProvider) -> Result<Arc<Described>, IssuerError> {
        let http = IssuerClient::new(&provider.issuer, &provider.certificates, provider.insecure);
        let (discovery, keys) = self.oidc.noted(provider.id, http.discover(self).await)?;
        let described =
            Arc::new(Described { provider: provider.clone(), at: self.clock.monotonic(), http, discovery, keys });
        self.oidc.described.lock().insert(provider.id, Arc::clone(&described));
        Ok(described)
    }
}

/// An endpoint of the description, which a provider may lack.
pub(super) fn endpoint<'d>(url: &'d Option<String>, purpose: &str) -> Result<&'d str, OidcError> {
    url.as_deref().ok_or_else(|| OidcError::Refused(format!("the provider does not offer {purpose}")))
}

impl ProviderClient<'_> {
    /// The scopes to ask for, with spaces between them.
    pub(super) fn scopes(&self) -> String {
        let mut scopes: Vec<&str> = self.provider.scopes.split([',', ' ']).filter(|scope| !scope.is_empty()).collect();
        if scopes.is_empty() {
            let offered = self.described.discovery.scopes_supported.as_ref();
            let is_offered =
                |scope: &&str| offered.map_or(*scope != "groups", |all| all.iter().any(|one| one == scope));
            scopes.extend(USUAL_SCOPES.into_iter().filter(is_offered));
        }
        scopes.retain(|scope| *scope != "openid");
        scopes.insert(0, "openid");
        scopes.join(" ")
    }

    /// Asks the token endpoint for a grant.
    pub(super) async fn grant(&self, pairs: &[(&str, &str)]) -> Result<Result<Value, Denial>, OidcError> {
        let url = endpoint(&self.described.discovery.token_endpoint, "log-ins of people")?;
        let in_form = !self.takes_secret_as("client_secret_basic").unwrap_or(true);
        match self.post(url, pairs, self.secret.as_deref(), in_form).await? {
            Err(denial) if denial.description.starts_with(NO_SECRET_WANTED) => {}
            answer => return Ok(answer),
        }
        Ok(self.post(url, pairs, None, false).await?)
    }

    /// Asks for the codes of the device flow. Dex reads the secret only from the form there.
    pub(super) async fn device_codes(&self, more: &[(&str, &str)]) -> Result<Result<Value, Denial>, OidcError> {
        let purpose = "the device flow: create an access key for the API in the console, and use it as the password";
        let url = endpoint(&self.described.discovery.device_authorization_endpoint, purpose)?;
        let in_form = self.takes_secret_as("client_secret_post").unwrap_or(false);
        let scopes = self.scopes();
        let mut pairs = vec![("scope", scopes.as_str())];
        pairs.extend_from_slice(more);
        Ok(self.post(url, &pairs, self.secret.as_deref(), in_form).await?)
    }

    fn takes_secret_as(&self, method: &str) -> Option<bool> {
        let methods = self.described.discovery.token_endpoint_auth_methods_supported.as_ref();
        methods.map(|methods| methods.iter().any(|one| one == method))
    }

    async fn post(
        &self,
        url: &str,
        pairs: &[(&str, &str)],
        secret: Option<&str>,
        secret_in_form: bool,
    ) -> Result<Result<Value, Denial>, IssuerError> {
        let id = self.provider.client_id.as_str();
        let basic =
            |secret| format!("Basic {}", STANDARD.encode(format!("{}:{}", url_encoded(id), url_encoded(secret))));
        let login = secret.filter(|_| !secret_in_form).map(basic);
        let mut pairs = pairs.to_vec();
        pairs.extend(login.is_none().then_some(("client_id", id)));
        pairs.extend(secret.filter(|_| secret_in_form).map(|secret| ("client_secret", secret)));
        let answer = self.described.http.send(self.accounts, url, login, Some(form(pairs))).await;
        let (status, body) = self.accounts.oidc.noted(self.provider.id, answer)?;
        let is_final = !status.is_server_error() && status != StatusCode::TOO_MANY_REQUESTS;
        let said = |text: &str| quoted(&secret.map_or_else(|| text.to_owned(), |secret| text.replace(secret, "*****")));
        match body["error"].as_str() {
            Some(code) if is_final || code == "slow_down" => Ok(Err(Denial {
                code: said(code),
                description: said(body["error_description"].as_str().unwrap_or_default()),
            })),
            None if status == StatusCode::OK && body.is_object() => Ok(Ok(body)),
            Some(_) | None => Err(IssuerError(format!("{} answered {status}", quoted(url)))),
        }
    }

    /// The claims of an ID token that came from the token endpoint.
    pub(super) async fn verified(&self, token: &str) -> Result<JwtClaims, OidcError> {
        let refused = |why: JwtError| OidcError::Refused(format!("the provider's ID token is refused: {why}"));
        let (token, client) = (Jwt::parse(token).map_err(refused)?, &self.provider.client_id);
        let verify = |by: &Described| token.verify(&by.keys, &by.discovery.issuer, client, self.accounts.clock.now());
        match verify(&self.described) {
            // The provider has rotated its keys. Only it can cause this, so the fetch needs no limit.
            Err(JwtError::UnknownKey(_) | JwtError::Signature) => {
                verify(&*self.accounts.describe_provider(&self.provider).await?)
            }
            outcome => outcome,
        }
        .map_err(refused)?;
        match token.claims.text("azp") {
            Some(tenant) if tenant != client => {
                Err(refused(JwtError::Audience { found: quoted(tenant), wanted: client.clone() }))
            }
            Some(_) | None => Ok(token.claims),
        }
    }

    /// Fetches the provider's claims about the bearer of an access token; `None` if it returns none for this token.
    pub(super) async fn user_info(&self, granted: &Value) -> Result<Option<JwtClaims>, IssuerError> {
        let (Some(url), Some(token)) = (&self.described.discovery.userinfo_endpoint, granted["access_token"].as_str())
        else {
            return Ok(None);
        };
        match self.described.http.send(self.accounts, url, Some(format!("Bearer {token}")), None).await? {
            (StatusCode::OK, Value::Object(claims)) => Ok(Some(JwtClaims(claims))),
            // A transient failure must not remove a user's groups.
            (status, _) if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
                Err(IssuerError(format!("{} answered {status}", quoted(url))))
            }
            (_, _) => Ok(None),
        }
    }
}
