//! The steps of a log-in, as the authority with the client secret carries them out.
//!
//! Between two steps the node remembers nothing. A browser's cookie holds one random seed, and `state`, `nonce` and the
//! PKCE verifier are hashes of it.

use std::collections::BTreeSet;

use api_types::Hidden;
use api_types::access_keys::AccessKeyCreated;
use api_types::oidc::DeviceLogin;
use auth::jwt::quoted;
use auth::new_access_key;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::{ModelTransaction, UserEntry, is_hidden};
use protocol::identity::NodeKey;
use protocol::record::governed::KeyAccess;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use site::accounts::At;
use storage::meta::{ActorOrigin, AuditContext, Credential};

use super::OidcError;
use super::client::{Denial, ProviderClient, endpoint};
use super::issuer::with_query;
use crate::access_keys::{DAY, NewKey};

/// The name prefix of a log-in's key, and its lifetime in days.
type KeyTerms = (&'static str, u32);
const CONSOLE: KeyTerms = ("console", 1);
const COMMAND_LINE: KeyTerms = ("login", 30);

/// A log-in step that a site requests. Sites send it as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum LoginStep {
    /// Requests the URL at which a browser logs in.
    Begin { seed: Hidden, redirect_uri: String },
    /// Redeems the code that the browser brought back. `needs_key`: the site forwards changes to authorities.
    Finish { seed: Hidden, redirect_uri: String, code: Hidden, issuer: Option<String>, needs_key: bool },
    /// Requests the device codes for the command line.
    BeginDevice,
    /// Polls whether the user has confirmed them.
    PollDevice { ticket: Hidden },
    /// Requests the URL at which a browser logs out.
    LogOut { back_to: String },
}

/// The result of a step.
#[derive(Serialize, Deserialize)]
pub(super) enum StepOutcome {
    Redirect(String),
    Device(DeviceLogin),
    Pending { slow_down: bool },
    Admitted(Admission),
}

/// A user whom the provider confirmed, and who may log in at the requesting site.
#[derive(Serialize, Deserialize)]
pub(super) struct Admission {
    pub(super) user: u32,
    pub(super) stamp: u64,
    /// A hash of the account's state at the source, so that the site can wait for its record.
    pub(super) standing: String,
    pub(super) key: Option<AccessKeyCreated>,
    pub(super) warning: Option<String>,
}

/// See [`Admission::standing`].
pub(super) fn standing_of(user: &UserEntry) -> String {
    hashed(&serde_json::json!([user.is.outside, user.is.administrator]).to_string())
}

fn hashed(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(text))
}

/// The value of `state`, `nonce` or `verifier` for a seed.
pub(super) fn derived(purpose: &str, seed: &str) -> String {
    hashed(&format!("{purpose} {seed}"))
}

impl ProviderClient<'_> {
    /// Carries out a step for the site `asker`.
    pub(super) async fn step(&self, step: &LoginStep, asker: NodeKey) -> Result<StepOutcome, OidcError> {
        match step {
            LoginStep::Begin { seed, redirect_uri } => {
                self.login_url(seed.reveal(), redirect_uri).map(StepOutcome::Redirect)
            }
            LoginStep::Finish { seed, redirect_uri, code, issuer, needs_key } => {
                self.check_answering_issuer(issuer.as_deref())?;
                let verifier = derived("verifier", seed.reveal());
                let pairs = [
                    ("grant_type", "authorization_code"),
                    ("code", code.reveal()),
                    ("redirect_uri", redirect_uri),
                    ("code_verifier", &verifier),
                ];
                let granted = self.grant(&pairs).await?.map_err(Denial::into_error)?;
                let (nonce, key) = (derived("nonce", seed.reveal()), needs_key.then_some(CONSOLE));
                self.admit(&granted, Some(&nonce), key, asker).await
            }
            LoginStep::BeginDevice => self.begin_device().await.map(StepOutcome::Device),
            LoginStep::PollDevice { ticket } => {
                let mut pairs = vec![("grant_type", "urn:ietf:params:oauth:grant-type:device_code")];
                pairs.extend(["device_code", "code_verifier"].into_iter().zip(ticket.reveal().split('\n')));
                match self.grant(&pairs).await? {
                    Ok(granted) => self.admit(&granted, None, Some(COMMAND_LINE), asker).await,
                    Err(denial) if matches!(denial.code.as_str(), "authorization_pending" | "slow_down") => {
                        Ok(StepOutcome::Pending { slow_down: denial.code == "slow_down" })
                    }
                    Err(denial) => Err(denial.into_error()),
                }
            }
            LoginStep::LogOut { back_to } => {
                let url = endpoint(&self.described.discovery.end_session_endpoint, "a log-out")?;
                let pairs = [("client_id", self.provider.client_id.as_str()), ("post_logout_redirect_uri", back_to)];
                Ok(StepOutcome::Redirect(with_query(url, pairs)))
            }
        }
    }

    /// RFC 8628 has no PKCE, but Keycloak demands it if the client has a PKCE method. The verifier is then the second line of
    /// the ticket.
    async fn begin_device(&self) -> Result<DeviceLogin, OidcError> {
        match self.device_codes(&[]).await? {
            Err(denial) if denial.description.contains("code_challenge") => {}
            answer => return device_login(&answer.map_err(Denial::into_error)?),
        }
        let mut random = [0; 32];
        self.accounts.entropy.fill(&mut random);
        let verifier = URL_SAFE_NO_PAD.encode(random);
        let challenge = hashed(&verifier);
        let proof = [("code_challenge", challenge.as_str()), ("code_challenge_method", "S256")];
        let login = device_login(&self.device_codes(&proof).await?.map_err(Denial::into_error)?)?;
        Ok(DeviceLogin { ticket: format!("{}\n{verifier}", login.ticket), ..login })
    }

    fn login_url(&self, seed: &str, redirect_uri: &str) -> Result<String, OidcError> {
        let url = endpoint(&self.described.discovery.authorization_endpoint, "log-ins of people")?;
        let [state, nonce, verifier] = ["state", "nonce", "verifier"].map(|purpose| derived(purpose, seed));
        let (scopes, challenge) = (self.scopes(), hashed(&verifier));
        let own = [
            ("response_type", "code"),
            ("client_id", &self.provider.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", &scopes),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        Ok(with_query(
            url,
            own.into_iter().chain(self.provider.parameters.iter().filter_map(|one| one.split_once('='))),
        ))
    }

    /// Keeps the code of one provider from being sent to another (RFC 9207).
    fn check_answering_issuer(&self, named: Option<&str>) -> Result<(), OidcError> {
        let discovery = &self.described.discovery;
        let is_promised = discovery.authorization_response_iss_parameter_supported == Some(true);
        if named.map_or(!is_promised, |named| named == discovery.issuer) {
            return Ok(());
        }
        Err(OidcError::Refused(format!("the answer does not come from {}, where the log-in began", discovery.issuer)))
    }

    async fn admit(
        &self,
        granted: &Value,
        nonce: Option<&str>,
        key: Option<KeyTerms>,
        asker: NodeKey,
    ) -> Result<StepOutcome, OidcError> {
        let refused = |why: &str| OidcError::Refused(why.to_owned());
        let token = granted["id_token"].as_str().ok_or_else(|| refused("the provider sent no ID token"))?;
        let claims = self.verified(token).await?;
        if nonce.is_some_and(|nonce| claims.text("nonce") != Some(nonce)) {
            return Err(refused("the provider's ID token belongs to another log-in: try again"));
        }
        let described = self.user(claims, granted).await?;
        if described.warning.is_some() {
            tracing::warn!(
                provider = self.provider.name,
                person = described.person.login,
                "the provider left out a person's groups: they are too many"
            );
        }
        let (accounts, user) = (self.accounts, self.take_login(&described.person, granted).await?);
        let roster = accounts.site.records().present();
        if user.is.disabled {
            return Err(refused("this account is disabled here: ask an administrator"));
        }
        if !accounts.model.read(|snapshot| snapshot.may_log_in_at(&At(&roster, asker), &user)) {
            return Err(OidcError::Refused(format!(
                "{0} may not log in at this site: that takes a role in one of its projects, or `portolan user login-at \
                 {0} SITE` at an authority",
                user.name
            )));
        }
        let key = match key {
            Some(terms) => Some(self.give_key(&user, terms, asker).await?),
            None => None,
        };
        let (standing, warning) = (standing_of(&user), described.warning);
        Ok(StepOutcome::Admitted(Admission { user: user.is.id, stamp: user.stamp(), standing, key, warning }))
    }

    async fn give_key(
        &self,
        user: &UserEntry,
        (word, days): KeyTerms,
        asker: NodeKey,
    ) -> Result<AccessKeyCreated, OidcError> {
        let (accounts, secret) = (self.accounts, new_access_key(&*self.accounts.entropy));
        let suffix: String = blake3::hash(secret.reveal().as_bytes()).to_hex().chars().take(8).collect();
        let key = NewKey { name: format!("{word}-{suffix}"), access: KeyAccess::Session, life: DAY * days, secret };
        let request = format!("log-in at {}", accounts.site.name_of(&asker)).into();
        let via = ActorOrigin { credential: Credential::Provider, ..ActorOrigin::default() };
        let act = AuditContext { actor: user.name.clone(), at: accounts.clock.now(), request, via };
        let store = |draft: &mut ModelTransaction<'_>| key.store(draft, user.is.id, (BTreeSet::new(), false));
        Ok(accounts.model.change(&act, store).await?)
    }
}

/// Parses the response of RFC 8628, 3.2. Its texts are shown on a terminal.
fn device_login(codes: &Value) -> Result<DeviceLogin, OidcError> {
    let text = |name: &str| codes[name].as_str().filter(|text| text.len() <= 4096 && !text.contains(is_hidden));
    let read = || {
        // Google has its own name for the last one.
        let url = ["verification_uri_complete", "verification_uri", "verification_url"].into_iter().find_map(text)?;
        Some(DeviceLogin {
            ticket: text("device_code")?.to_owned(),
            url: url.to_owned(),
            user_code: quoted(text("user_code")?),
            interval: codes["interval"].as_u64().unwrap_or(5).clamp(1, 60),
            expires_in: codes["expires_in"].as_u64().unwrap_or(600).min(3600),
        })
    };
    read().ok_or_else(|| OidcError::Unavailable("the provider's answer lacks the codes of the device flow".into()))
}
