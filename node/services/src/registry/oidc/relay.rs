//! Brings a step of a log-in to an authority that has the provider's client secret. No state.

use std::io;
use std::time::Duration;

use ground::workers::places::Party;
use mesh::link::Exchange;
use mesh::ports::PortFuture;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;

use super::OidcError;
use super::steps::{LoginStep, StepOutcome};
use crate::mesh::services::{OIDC_HEAD, ProviderLogins};
use crate::registry::Registry;

/// The most bytes of a step, and of its outcome.
const MAX_MESSAGE: usize = 32 * 1024;
/// The most authorities that are asked for one step.
const TRIED: usize = 8;
/// How long an authority may take to accept a step, and then to carry it out.
const ACCEPTS: Duration = Duration::from_secs(3);
const ANSWERS: Duration = Duration::from_secs(45);

type Outcome = Result<StepOutcome, OidcError>;

impl Registry {
    /// Carries out a step here if this site can, else at another authority.
    pub(super) async fn login_step(&self, provider: u32, step: &LoginStep, party: Party) -> Outcome {
        let _place = self.oidc.steps.take(party).await.map_err(|full| OidcError::Unavailable(full.to_string()))?;
        let roster = self.site().records().present();
        let mut lacking = match Box::pin(self.step_here(provider, step, roster.me())).await {
            Err(error @ OidcError::NoSecret(_)) => self.directory.may_govern().then_some(error),
            outcome => return outcome,
        };
        for authority in self.site().neighbours(|node| roster.administers(node)).await.into_iter().take(TRIED) {
            match Box::pin(self.step_at(authority, provider, step)).await {
                Ok(Err(error @ OidcError::NoSecret(_))) => lacking = Some(error),
                Ok(outcome) => return outcome,
                Err(error) => tracing::info!(?authority, %error, "an authority did not take a step of a log-in"),
            }
        }
        Err(lacking.unwrap_or_else(|| {
            OidcError::Unavailable(
                "a log-in at a provider needs an authority, and this site reaches none now: access keys keep working".into(),
            )
        }))
    }

    async fn step_here(&self, provider: u32, step: &LoginStep, asker: NodeKey) -> Outcome {
        let found = self.directory.read(|book| book.oidc_provider(provider).filter(|it| !it.disabled).cloned());
        let found = found.ok_or_else(|| OidcError::Absent(provider.to_string()))?;
        self.provider_client(found, false).await?.step(step, asker).await
    }

    async fn step_at(&self, authority: NodeKey, provider: u32, step: &LoginStep) -> io::Result<Outcome> {
        let member = self.site().member().ok_or(io::ErrorKind::NotConnected)?;
        let accepted = async {
            let (send, mut recv) = member.open(authority, OIDC_HEAD).await?;
            recv.allow(2 * MAX_MESSAGE as u64);
            recv.next_within(1).await.map_err(io::Error::other)?.ok_or(io::ErrorKind::UnexpectedEof)?;
            Ok((send, recv))
        };
        let (mut send, mut recv) = self.within(ACCEPTS, accepted).await?;
        let answered = async {
            send.send(serde_json::to_vec(&(provider, step))?.into()).await.map_err(io::Error::other)?;
            send.finish().await.map_err(io::Error::other)?;
            let answer = recv.next_within(MAX_MESSAGE).await.map_err(io::Error::other)?;
            Ok(serde_json::from_slice(&answer.ok_or(io::ErrorKind::UnexpectedEof)?)?)
        };
        self.within(ANSWERS, answered).await
    }

    async fn within<T>(&self, limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        tokio::select! {
            outcome = work => outcome,
            () = self.clock.sleep(limit) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

impl ProviderLogins for Registry {
    fn serve_login_step(&self, peer: NodeKey, exchange: Exchange) -> PortFuture<'_, ()> {
        Box::pin(async move {
            let Exchange { mut send, mut recv, .. } = exchange;
            recv.allow(2 * MAX_MESSAGE as u64);
            send.send(bytes::Bytes::from_static(&[1])).await.map_err(io::Error::other)?;
            let asked = self.within(ANSWERS, async { recv.next_within(MAX_MESSAGE).await.map_err(io::Error::other) });
            let (provider, step): (u32, LoginStep) = serde_json::from_slice(&asked.await?.ok_or(io::ErrorKind::UnexpectedEof)?)?;
            let outcome = match self.oidc.steps.take(Party::Site(peer)).await {
                Ok(_place) => Box::pin(self.step_here(provider, &step, peer)).await,
                Err(full) => Err(OidcError::Unavailable(full.to_string())),
            };
            send.send(serde_json::to_vec(&outcome)?.into()).await.map_err(io::Error::other)?;
            send.finish().await.map_err(io::Error::other)
        })
    }
}
