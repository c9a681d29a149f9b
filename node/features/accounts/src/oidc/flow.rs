//! The log-in flow at a provider, at the site that the user connects to.

use std::time::Duration;

use api_types::oidc::{DeviceLogin, DevicePoll, DevicePollReq, LoginProvider};
use auth::{Authenticator, ClientSecret, Principal, PrincipalKind};
use base::workers::slots::Tenant;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::ModelSnapshot;
use protocol::record::governed::{OidcProvider, SourceId};
use subtle::ConstantTimeEq as _;

use super::OidcError;
use super::issuer::with_query;
use super::steps::{Admission, LoginStep, StepOutcome, derived, standing_of};
use crate::Accounts;

/// The path to which a provider redirects the browser. It is Harbor's, so a client registered for Harbor works
/// unchanged.
pub const CALLBACK_PATH: &str = "/c/oidc/callback";
/// The time a site waits for the records of a log-in that an authority wrote.
const ARRIVAL: Duration = Duration::from_secs(10);

/// A log-in that a browser has begun. Its cookie holds all of this.
#[derive(Debug)]
pub struct BrowserLogin {
    /// The id of the provider.
    pub provider: u32,
    /// The secret that only this browser has.
    pub seed: ClientSecret,
}

impl BrowserLogin {
    /// The value that the provider must return as `state`.
    #[must_use]
    pub fn state(&self) -> String {
        derived("state", self.seed.reveal())
    }
}

/// The parameters with which a provider sends the browser back.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "the code is a secret")]
pub struct ProviderAnswer<'a> {
    /// The path at which it arrived.
    pub path: &'a str,
    /// `state`.
    pub state: &'a str,
    /// `code`.
    pub code: &'a str,
    /// `iss`.
    pub issuer: Option<&'a str>,
}

/// A user who has logged in at a provider.
#[derive(Debug)]
pub struct ProviderLogin {
    /// The user's principal.
    pub principal: Principal,
    /// The key with which this site forwards the user's changes to an authority, if it was requested.
    pub key: Option<ClientSecret>,
    /// A warning for the user.
    pub warning: Option<String>,
}

fn unexpected() -> OidcError {
    OidcError::Unavailable("an authority gave an answer that does not fit the question: check its version".into())
}

/// The path of a provider's redirect URI.
pub(super) fn callback_path(provider: &OidcProvider) -> String {
    if provider.own_redirect_uri { format!("{CALLBACK_PATH}/{}", provider.name) } else { CALLBACK_PATH.to_owned() }
}

fn open_providers(snapshot: &ModelSnapshot) -> impl Iterator<Item = &OidcProvider> {
    snapshot.oidc_providers().filter(|provider| !provider.disabled)
}

impl Accounts {
    /// The providers that the log-in page offers to anybody.
    #[must_use]
    pub fn login_providers(&self) -> Vec<LoginProvider> {
        let offered = |snapshot: &ModelSnapshot, provider: &OidcProvider| LoginProvider {
            name: provider.name.clone(),
            label: super::harbor::label_of(snapshot, provider).to_owned(),
            login_url: format!("/c/oidc/login?provider={}", provider.name),
        };
        self.model.read(|snapshot| open_providers(snapshot).map(|provider| offered(snapshot, provider)).collect())
    }

    /// The id of the provider with this name; without a name, of the only one.
    fn provider_called(&self, name: &str) -> Result<u32, OidcError> {
        let is_meant = |provider: &&OidcProvider| name.is_empty() || provider.name.eq_ignore_ascii_case(name);
        match self.model.read(|snapshot| open_providers(snapshot).filter(is_meant).map(|it| it.id).collect::<Vec<_>>())
            [..]
        {
            [id] => Ok(id),
            _ => Err(OidcError::Absent(auth::jwt::quoted(name))),
        }
    }

    fn callback_path_of(&self, provider: u32) -> Result<String, OidcError> {
        let path = self.model.read(|snapshot| snapshot.oidc_provider(provider).map(callback_path));
        path.ok_or_else(|| OidcError::Absent(provider.to_string()))
    }

    /// Begins the log-in of a browser that knows this site as `base`. Returns the URL to send it to.
    #[base::boxed]
    pub async fn begin_browser_login(
        &self,
        provider: &str,
        base: &str,
        tenant: Tenant,
    ) -> Result<(BrowserLogin, String), OidcError> {
        let (provider, mut random) = (self.provider_called(provider)?, [0; 32]);
        self.entropy.fill(&mut random);
        let seed = URL_SAFE_NO_PAD.encode(random);
        let redirect_uri = format!("{base}{}", self.callback_path_of(provider)?);
        let step = LoginStep::Begin { seed: seed.as_str().into(), redirect_uri };
        let StepOutcome::Redirect(url) = self.login_step(provider, &step, tenant).await? else {
            return Err(unexpected());
        };
        Ok((BrowserLogin { provider, seed: ClientSecret::new(seed) }, url))
    }

    /// Completes a browser's log-in with the provider's response.
    #[base::boxed]
    pub async fn finish_browser_login<'a>(
        &self,
        auth: &Authenticator,
        (login, answer): (&BrowserLogin, ProviderAnswer<'a>),
        base: &str,
        tenant: Tenant,
    ) -> Result<ProviderLogin, OidcError> {
        if !bool::from(login.state().as_bytes().ct_eq(answer.state.as_bytes())) {
            return Err(OidcError::Refused("this log-in began in another browser: log in again".into()));
        }
        // Otherwise one provider could be sent the code of another (RFC 9700, 4.4.2).
        if answer.path != self.callback_path_of(login.provider)? {
            return Err(OidcError::Refused("the answer does not come from the provider where the log-in began".into()));
        }
        let step = LoginStep::Finish {
            seed: login.seed.reveal().into(),
            redirect_uri: format!("{base}{}", answer.path),
            code: answer.code.into(),
            issuer: answer.issuer.map(str::to_owned),
            needs_key: !self.site.administers() || self.site.deletes_only_its_own(),
        };
        let StepOutcome::Admitted(admission) = self.login_step(login.provider, &step, tenant).await? else {
            return Err(unexpected());
        };
        let principal = self.await_admission(auth, &admission).await?;
        Ok(ProviderLogin {
            principal,
            key: admission.key.map(|key| ClientSecret::new(key.secret)),
            warning: admission.warning,
        })
    }

    /// Begins a log-in of the command line.
    #[base::boxed]
    pub async fn begin_device_login(&self, provider: &str, tenant: Tenant) -> Result<DeviceLogin, OidcError> {
        let outcome = self.login_step(self.provider_called(provider)?, &LoginStep::BeginDevice, tenant).await?;
        if let StepOutcome::Device(login) = outcome { Ok(login) } else { Err(unexpected()) }
    }

    /// Polls once for the user's confirmation. If it is confirmed, the response has their new key, and their principal
    /// is returned too.
    #[base::boxed]
    pub async fn poll_device_login(
        &self,
        auth: &Authenticator,
        asked: DevicePollReq,
        tenant: Tenant,
    ) -> Result<(DevicePoll, Option<Principal>), OidcError> {
        let step = LoginStep::PollDevice { ticket: asked.ticket };
        match self.login_step(self.provider_called(&asked.provider)?, &step, tenant).await? {
            StepOutcome::Pending { slow_down } => Ok((DevicePoll { slow_down, ..DevicePoll::default() }, None)),
            StepOutcome::Admitted(admission) => {
                let principal = self.await_admission(auth, &admission).await?;
                Ok((DevicePoll { key: admission.key, slow_down: false, warning: admission.warning }, Some(principal)))
            }
            StepOutcome::Redirect(_) | StepOutcome::Device(_) => Err(unexpected()),
        }
    }

    /// The principal of an admission, once its records are at this site.
    async fn await_admission(&self, auth: &Authenticator, admission: &Admission) -> Result<Principal, OidcError> {
        let is_here = |snapshot: &ModelSnapshot| {
            snapshot.user_by_id(admission.user).is_some_and(|user| {
                standing_of(user) == admission.standing
                    && snapshot.is_confirmed(user, self.clock.now())
                    && admission.key.as_ref().is_none_or(|key| snapshot.access_key(user, key.id).is_some())
            })
        };
        let until = self.clock.monotonic() + ARRIVAL;
        while self.clock.monotonic() < until {
            if self.model.read(is_here)
                && let Some(principal) = auth.by_provider(admission.user, admission.stamp)
            {
                return Ok(principal);
            }
            self.clock.sleep(Duration::from_millis(20)).await;
        }
        Err(OidcError::Unavailable("the account has not reached this site yet: log in again".into()))
    }

    /// Returns the URL that also logs a user out at their provider, if the provider is configured for that and
    /// reachable.
    #[base::boxed]
    pub async fn provider_logout_url(&self, principal: &Principal, back_to: &str, tenant: Tenant) -> Option<String> {
        let PrincipalKind::User(user) = principal.kind() else { return None };
        let provider = self.model.read(|snapshot| match snapshot.user_by_id(user)?.is.outside.as_ref()?.source {
            SourceId::Oidc(id) => snapshot.oidc_provider(id).filter(|provider| provider.logout).cloned(),
            SourceId::Ldap(_) => None,
        })?;
        let outcome = self.login_step(provider.id, &LoginStep::LogOut { back_to: back_to.to_owned() }, tenant).await;
        let outcome = outcome.inspect_err(|error| tracing::warn!(%error, "a session was not ended at its provider"));
        let StepOutcome::Redirect(url) = outcome.ok()? else { return None };
        // The ID token has the user's groups and address, so it is never sent to another site.
        Some(match self.last_id_token(&provider, user) {
            Some(token) => with_query(&url, [("id_token_hint", token.as_str())]),
            None => url,
        })
    }
}
