//! One exchange with the CA: account, order, challenges, certificate.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Identifier, NewAccount, NewOrder, Order, OrderStatus,
    RetryPolicy,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};

use super::failure::{Failure, refusal};
use super::transport::Transport;
use super::{AcmeClient, stored};

/// The polling policy while the CA processes an order.
const POLL: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(240));
/// Seconds between downloads of an issued certificate. It counts against rate limits, so one lost connection must not waste it.
const DOWNLOAD_AGAIN: [u64; 3] = [1, 5, 25];

impl AcmeClient {
    /// Gets a certificate for a new key.
    pub(super) async fn order(&self, transport: &Transport) -> Result<stored::Certificate, Failure> {
        let subject = self.settings.subject.clone();
        let mut order = match self.place(transport).await {
            // A private CA that was set up again has forgotten its accounts.
            Err(failure) if failure.code() == Some("accountDoesNotExist") => {
                self.state().stored.accounts.remove(&subject.directory);
                self.place(transport).await?
            }
            other => other?,
        };
        self.state().stored.budget.spend(self.clock.now());
        self.save().await;
        self.validate(&mut order).await?;

        let (key, mut params) = (KeyPair::generate()?, CertificateParams::new(subject.names.clone())?);
        params.distinguished_name = DistinguishedName::new();
        order.finalize_csr(params.serialize_request(&key)?.der()).await?;
        let chain = self.download(&mut order).await?;
        Ok(stored::Certificate { subject, obtained: self.clock.now(), chain, key: key.serialize_pem() })
    }

    async fn place(&self, transport: &Transport) -> Result<Order, Failure> {
        let names: Vec<_> = self.settings.subject.names.iter().cloned().map(Identifier::Dns).collect();
        let account = self.account(transport).await?;
        Ok(account.new_order(&NewOrder::new(&names)).await?)
    }

    /// The stored account with the configured contact, or a new account.
    async fn account(&self, transport: &Transport) -> Result<Account, Failure> {
        let (settings, directory) = (&self.settings, &self.settings.subject.directory);
        let builder = Account::builder_with_http(Box::new(transport.clone()));
        let contact: Vec<&str> = settings.contact.as_deref().into_iter().collect();
        let known = self.state().stored.accounts.get(directory).cloned();
        let (account, key) = match known.and_then(|known| Some((BASE64_STANDARD.decode(&known.key).ok()?, known))) {
            Some((key, known)) => {
                let account = builder.from_parts(known.url, key.into(), directory.clone()).await?;
                if known.contact == settings.contact {
                    return Ok(account);
                }
                account.update_contacts(&contact).await?;
                (account, known.key)
            }
            None => {
                let new = NewAccount { contact: &contact, terms_of_service_agreed: true, only_return_existing: false };
                let (account, credentials) = builder.create(&new, directory.clone(), settings.binding.as_ref()).await?;
                tracing::info!(account = account.id(), "this node has a new ACME account");
                (account, BASE64_STANDARD.encode(credentials.private_key().secret_pkcs8_der()))
            }
        };
        let entry = stored::Account { url: account.id().into(), key, contact: settings.contact.clone() };
        self.state().stored.accounts.insert(directory.clone(), entry);
        self.save().await;
        Ok(account)
    }

    /// Answers a challenge for each name that needs one, and waits for the CA's verdict.
    async fn validate(&self, order: &mut Order) -> Result<(), Failure> {
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let name = authorization.identifier().to_string();
            let kind = if self.settings.by_http { ChallengeType::Http01 } else { ChallengeType::TlsAlpn01 };
            let Some(mut challenge) = authorization.challenge(kind) else { return Err(Failure::NoChallenge(name)) };
            let answer = challenge.key_authorization();
            if self.settings.by_http {
                self.challenges.offer_http(&challenge.token, answer.as_str());
            } else {
                self.challenges.offer_tls(&name, answer.digest().as_ref()).map_err(instant_acme::Error::Other)?;
            }
            // The CA may still be working on it, for an attempt that a restart cut short.
            if challenge.status == ChallengeStatus::Pending
                && let Err(error) = challenge.set_ready().await
            {
                return Err(failed_challenge(order).await.unwrap_or_else(|| error.into()));
            }
        }
        let failure = match order.poll_ready(&POLL).await {
            Ok(OrderStatus::Ready) => return Ok(()),
            Ok(_) => Failure::Unusable("the CA calls the order invalid and gives no reason".into()),
            Err(error) => error.into(),
        };
        Err(failed_challenge(order).await.unwrap_or(failure))
    }

    async fn download(&self, order: &mut Order) -> Result<String, Failure> {
        let mut pauses = DOWNLOAD_AGAIN.into_iter().map(Duration::from_secs);
        loop {
            match (order.poll_certificate(&POLL).await.map_err(Failure::from), pauses.next()) {
                (Err(failure), Some(pause)) if failure.is_transient() => self.clock.sleep(pause).await,
                (outcome, _) => return outcome,
            }
        }
    }
}

/// The first failed challenge: it has the reason, which an invalid order often lacks.
async fn failed_challenge(order: &mut Order) -> Option<Failure> {
    let mut authorizations = order.authorizations();
    loop {
        let mut authorization = authorizations.next().await?.ok()?;
        let state = authorization.refresh().await.ok()?;
        if let Some(problem) = state.challenges.iter().find_map(|challenge| challenge.error.as_ref()) {
            return Some(Failure::Validation(state.identifier().to_string(), refusal(problem)));
        }
    }
}
