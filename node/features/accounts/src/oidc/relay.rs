//! Forwards a log-in step to an authority that has the provider's client secret.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::workers::slots::Tenant;
use mesh::ports::PortFuture;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use site::logins::{LoginChecks, LoginTurn, PROVIDER_HEAD};

use super::OidcError;
use super::steps::{LoginStep, StepOutcome};
use crate::Accounts;

/// The most authorities that are asked for one step.
const AUTHORITIES: usize = 8;
/// The timeout for an authority. It exceeds that of one request to a provider, so that the authority's error arrives.
const PATIENCE: Duration = Duration::from_secs(15);

type Outcome = Result<StepOutcome, OidcError>;

impl Accounts {
    /// Carries out a step here if this site can, else at another authority.
    pub(super) async fn login_step(&self, provider: u32, step: &LoginStep, tenant: Tenant) -> Outcome {
        let slot = self.oidc.steps.take(tenant).await.map_err(|full| OidcError::Unavailable(full.to_string()))?;
        let turn = LoginTurn { place: Arc::new(slot), tasks: self.scope.clone(), patience: PATIENCE };
        let here = self.site.records().present().me();
        let mut lacking = match Box::pin(self.step_here(provider, step, here)).await {
            Err(error @ OidcError::NoSecret(_)) => self.model.may_govern().then_some(error),
            outcome => return outcome,
        };
        for authority in self.site.other_authorities().await.into_iter().take(AUTHORITIES) {
            match Box::pin(self.step_at(authority, provider, step, &turn)).await {
                Ok(Err(error @ OidcError::NoSecret(_))) => lacking = Some(error),
                Ok(outcome) => return outcome,
                Err(error) => tracing::info!(?authority, %error, "an authority did not take a step of a log-in"),
            }
        }
        let alone =
            "a log-in at a provider needs an authority, and this site reaches none now: access keys keep working";
        Err(lacking.unwrap_or_else(|| OidcError::Unavailable(alone.into())))
    }

    async fn step_here(&self, provider: u32, step: &LoginStep, asker: NodeKey) -> Outcome {
        let found = self.model.read(|snapshot| snapshot.oidc_provider(provider).filter(|it| !it.disabled).cloned());
        let found = found.ok_or_else(|| OidcError::Absent(provider.to_string()))?;
        self.provider_client(found).await?.step(step, asker).await
    }

    async fn step_at(
        &self,
        authority: NodeKey,
        provider: u32,
        step: &LoginStep,
        turn: &LoginTurn,
    ) -> io::Result<Outcome> {
        let question = serde_json::to_vec(&(provider, step))?;
        Ok(serde_json::from_slice(&self.site.ask_about_login((authority, PROVIDER_HEAD), question, turn).await?)?)
    }
}

impl LoginChecks for Accounts {
    fn check_for(self: Arc<Self>, peer: NodeKey, question: Vec<u8>) -> PortFuture<'static, Vec<u8>> {
        Box::pin(async move {
            let (provider, step): (u32, LoginStep) = serde_json::from_slice(&question)?;
            // A site is limited like one client address.
            let tenant = Tenant::Address(IpAddr::from(peer.0.first_chunk::<16>().copied().unwrap_or_default()));
            let outcome = match self.oidc.steps.take(tenant).await {
                Ok(_slot) => Box::pin(self.step_here(provider, &step, peer)).await,
                Err(full) => Err(OidcError::Unavailable(full.to_string())),
            };
            Ok(serde_json::to_vec(&outcome)?)
        })
    }
}
