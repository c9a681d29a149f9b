//! Forwards a log-in step to an authority that has the provider's client secret.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::workers::slots::Tenant;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use site::logins::{LoginTurn, MAX_MESSAGE};
use site::rpc::{Callers, Message, PeerProtocol, PeerProtocols, Route};

use super::OidcError;
use super::steps::{LoginStep, StepOutcome};
use crate::Accounts;

/// The most authorities that are asked for one step.
const AUTHORITIES: usize = 8;
/// The timeout for an authority. It exceeds that of one request to a provider, so that the authority's error arrives.
const PATIENCE: Duration = Duration::from_secs(15);

type Outcome = Result<StepOutcome, OidcError>;

const PROVIDER_LOG_IN: PeerProtocol<(u32, LoginStep), Outcome> = PeerProtocol {
    head: "provider-log-in/1",
    callers: Callers::Members,
    request: Message::json(MAX_MESSAGE),
    reply: Message::json(MAX_MESSAGE),
    route: Route::Separate,
    timeout: PATIENCE,
};

impl Accounts {
    /// Carries out a step here if this site can, else at another authority.
    pub(super) async fn login_step(&self, provider: u32, step: &LoginStep, tenant: Tenant) -> Outcome {
        let slot = self.oidc.steps.take(tenant).await.map_err(|full| OidcError::Unavailable(full.to_string()))?;
        let turn = LoginTurn { place: Arc::new(slot), tasks: self.scope.clone(), patience: PATIENCE };
        let here = self.site.records().present().me();
        let mut lacking = match self.step_here(provider, step, here).await {
            Err(error @ OidcError::NoSecret(_)) => self.model.may_govern().then_some(error),
            outcome => return outcome,
        };
        for authority in self.site.other_authorities().await.into_iter().take(AUTHORITIES) {
            let call = self.site.call(&PROVIDER_LOG_IN, authority, &(provider, step.clone()));
            match turn.run(&*self.clock, call).await {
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

    pub(crate) fn register_relay(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add(&PROVIDER_LOG_IN, self, async |this, peer, (provider, step)| {
            // A site is limited like one client address.
            let tenant = Tenant::Address(IpAddr::from(peer.0.first_chunk::<16>().copied().unwrap_or_default()));
            Ok(match this.oidc.steps.take(tenant).await {
                Ok(_slot) => this.step_here(provider, &step, peer).await,
                Err(full) => Err(OidcError::Unavailable(full.to_string())),
            })
        });
    }
}
