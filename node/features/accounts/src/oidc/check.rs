//! Tests of a provider for administrators. They change nothing.

use api_types::identity::{IdentityTest, IdentityTestStep};
use api_types::oidc::OidcPingReq;
use auth::policy::AdminPermit;
use model::ModelError;
use protocol::record::governed::{OidcProvider, SourceId};
use resources::show_period;

use super::claims::groups_claim;
use super::client::{ProviderClient, endpoint};
use super::flow::callback_path;
use super::issuer::{IssuerClient, check_issuer_url};
use super::refresh::period;
use crate::Accounts;
use crate::identity::test::mapping;

/// The steps of a test so far.
#[derive(Debug, Default)]
struct ProviderTest {
    steps: Vec<IdentityTestStep>,
    /// The user's groups as the provider names them.
    groups: Vec<String>,
}

impl ProviderTest {
    /// Adds a step. `None`: it failed, so the test ends.
    fn record<T>(&mut self, step: &str, outcome: Result<(T, String), impl ToString>) -> Option<T> {
        let (value, outcome) = outcome.map_or_else(|why| (None, why.to_string()), |(value, text)| (Some(value), text));
        self.steps.push(IdentityTestStep { step: step.to_owned(), passed: value.is_some(), outcome });
        value
    }
}

impl Accounts {
    /// Checks that a URL is an issuer's.
    ///
    /// # Errors
    /// A description of the problem.
    pub async fn ping_issuer(&self, _: &AdminPermit, asked: &OidcPingReq) -> Result<(), String> {
        check_issuer_url(&asked.url, !asked.verify_cert).map_err(|why| why.to_string())?;
        let client = IssuerClient::new(&asked.url, "", !asked.verify_cert);
        client.discover(self).await.map(drop).map_err(|why| why.to_string())
    }

    /// Runs the tests that need no browser, and reports the known data of the user `name`.
    pub(crate) async fn test_provider(&self, id: u32, name: Option<&str>) -> Result<IdentityTest, ModelError> {
        let provider =
            self.model.read(|snapshot| snapshot.oidc_provider(id).cloned()).ok_or(ModelError::Absent("provider"))?;
        let (source, mut test) = (SourceId::Oidc(id), ProviderTest::default());
        if provider.disabled {
            test.record::<()>("source", Err("the provider is disabled, so nobody logs in through it"));
        }
        if self.test_client(&provider, &mut test).await.is_some()
            && let Some(name) = name
        {
            self.test_user(&provider, name, &mut test);
        }
        self.model.read(|snapshot| {
            let shown = |group: &String| mapping(snapshot, source, group, provider.admin_groups.contains(group));
            let mut groups: Vec<_> = test.groups.iter().map(shown).collect();
            groups.sort_by_key(|group| (group.gives.is_empty(), group.group.is_empty(), group.source_group.clone()));
            let passed = test.steps.iter().all(|step| step.passed);
            Ok(IdentityTest { source: snapshot.source_label(source), passed, steps: test.steps, groups })
        })
    }

    /// Returns whether this site has a problem with a provider, and a description of its state. Sends no request.
    pub(crate) fn provider_state(&self, id: u32) -> (bool, String) {
        let provider = self.model.read(|snapshot| snapshot.oidc_provider(id).cloned()).unwrap_or_default();
        let has_secret = provider.public_client || self.client_secret(&provider).is_ok_and(|secret| secret.is_some());
        let last = self.oidc.last_failures.lock().get(&id).cloned();
        match (self.model.may_govern(), has_secret, last) {
            (false, _, _) => (false, "asked through an authority".into()),
            (true, false, _) => (true, NO_SECRET.into()),
            (true, true, None) => (false, "not asked yet".into()),
            (true, true, Some(None)) => (false, crate::identity::ANSWERS.into()),
            (true, true, Some(Some(why))) => (true, why),
        }
    }

    async fn test_client(&self, provider: &OidcProvider, test: &mut ProviderTest) -> Option<()> {
        let described = self.describe_provider(provider).await.map(|described| {
            let text = format!(
                "{} answers, and signs with the keys {}",
                described.discovery.issuer,
                described.keys.ids().join(", ")
            );
            ((), text)
        });
        test.record("discovery", described)?;
        let client = self.provider_client(provider.clone()).await.map_err(|_| NO_SECRET);
        let kind =
            if provider.public_client { "the client needs no secret" } else { "this site has the client secret" };
        let client = test.record("secret", client.map(|client| (client, kind.to_owned())))?;
        test.record("client", client.try_secret().await.map(|text| ((), text)))?;
        let discovery = &client.described.discovery;
        let path = callback_path(provider);
        let browser = endpoint(&discovery.authorization_endpoint, "log-ins of people").map(|_| {
            let device = if discovery.device_authorization_endpoint.is_some() { "offers" } else { "does not offer" };
            let text = format!(
                "the scopes are {:?}, and groups are read from the claim {:?}. Register {path} of each site as a \
                 redirect URI. The provider {device} the device flow for `portolan login`",
                client.scopes(),
                groups_claim(provider)
            );
            ((), text)
        });
        test.record("log-in", browser)?;
        let shares = |other: &&OidcProvider| other.id != provider.id && !other.disabled && callback_path(other) == path;
        let other = self.model.read(|snapshot| snapshot.oidc_providers().find(shares).map(|other| other.name.clone()));
        if let Some(other) = other.filter(|_| discovery.authorization_response_iss_parameter_supported != Some(true)) {
            let why = format!(
                "{other} has the same redirect URI, and this provider does not name itself in its answers, so {other} could \
                 obtain the codes of its people. Register {path}/{0} at this provider, then run `portolan identity \
                 provider edit {0} --own-redirect-uri true`",
                provider.name
            );
            test.record::<()>("redirect URI", Err(why));
        }
        Some(())
    }

    fn test_user(&self, provider: &OidcProvider, name: &str, test: &mut ProviderTest) -> Option<()> {
        let source = SourceId::Oidc(provider.id);
        let user = self.model.read(|snapshot| {
            let own = snapshot
                .user_called(name)
                .filter(|user| user.is.outside.as_ref().is_some_and(|it| it.source == source));
            own.or_else(|| snapshot.users_called(source, name).next()).cloned()
        });
        let user =
            user.ok_or(format!("{name} has not logged in yet: a provider tells about people only at their log-in"));
        let user = test.record("account", user.map(|user| (user.clone(), format!("the account is {}", user.name))))?;
        let (groups, can_ask) = self.last_groups(provider, user.is.id).unwrap_or_default();
        test.groups = groups;
        let standing = self.model.read(|snapshot| {
            match (snapshot.is_shut_out(&user.is), snapshot.is_confirmed(&user, self.clock.now())) {
                (true, _) if user.is.disabled || provider.disabled => {
                    Err("the account or the provider is disabled here")
                }
                (true, _) => Err("the provider refused the refresh token: keys work again after the next log-in"),
                (false, false) => {
                    Err("the last confirmation is older than the offline period: keys work again after the next log-in")
                }
                (false, true) if can_ask => {
                    Ok(((), format!("this site asks the provider every {}", show_period(period(provider).as_secs()))))
                }
                (false, true) => Ok(((), NO_TOKEN.to_owned())),
            }
        });
        test.record("confirmation", standing)
    }
}

const NO_SECRET: &str = "this site lacks the client secret, so log-ins need an authority that has it. An authority gets the \
                         secret by `portolan identity provider edit NAME --client-secret-file FILE`";
const NO_TOKEN: &str = "this site has no refresh token. Unless another authority has one, groups change only at a log-in, and \
                        keys work for the offline period after it. Allow the scope offline_access; some providers also \
                        need --parameter prompt=consent";

impl ProviderClient<'_> {
    /// Redeems a code that does not exist. A provider checks the client before the code.
    async fn try_secret(&self) -> Result<String, String> {
        let pairs =
            [("grant_type", "authorization_code"), ("code", "test"), ("redirect_uri", "https://portolan.invalid/")];
        match self.grant(&pairs).await.map_err(|error| error.to_string())? {
            Err(denial) if denial.code.ends_with("_client") || denial.code == "access_denied" => {
                Err(denial.into_error().to_string())
            }
            Err(_) | Ok(_) => Ok(format!("the provider does not object to the client {}", self.provider.client_id)),
        }
    }
}
