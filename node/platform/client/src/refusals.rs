//! Tells a registry's own 404 from a gateway's, and a rejected login from a refused name. Both ask the base endpoint.

use std::time::Duration;

use base::workers::slots::Tenant;
use bytes::Bytes;
use http::{HeaderMap, Method};

use crate::ping::check_registry;
use crate::pool::{Answer, Question, Size};
use crate::request::UpstreamRequest;
use crate::target::RemoteUrl;
use crate::{Inner, Login, Stage, UpstreamClient, UpstreamError};

/// The time for which an accepted login is not checked again, and a rejected one not sent. Some registries lock an
/// account after a few failures.
const ACCEPTED_FOR: Duration = Duration::from_secs(30);
const REJECTED_FOR: Duration = Duration::from_secs(600);

/// The outcome of the last check of the login.
pub(super) struct LoginCheck {
    rejected: Option<Login>,
    until: Duration,
}

impl UpstreamClient {
    /// Checks that a registry answers at the address. It sends no login, so it is evidence only about the connection.
    pub async fn probe(&self) -> Result<(), UpstreamError> {
        use UpstreamError::{Late, Tls, Unreachable};
        let is_of_connection = |error: &UpstreamError| {
            matches!(error, Unreachable { .. } | Tls { .. } | Late { stage: Stage::Connect, .. })
        };
        let outcome = self.0.probe().await;
        match &outcome {
            Ok(()) if self.0.observed_error().as_ref().is_none_or(is_of_connection) => {
                self.0.health.lock().answered();
                self.0.observe(None);
            }
            Err(error) if is_of_connection(error) => self.0.observe(Some(error.clone())),
            Ok(()) | Err(_) => {}
        }
        outcome
    }
}

impl Inner {
    async fn probe(&self) -> Result<(), UpstreamError> {
        let question =
            Question { method: Method::GET, headers: HeaderMap::new(), body: Bytes::new(), size: Size::Small };
        let answer = self.pool.ask(&RemoteUrl::new(self.terms.origin.clone(), "/v2/".into()), &question).await?;
        let status = answer.status().as_u16();
        if answer.status().is_success() {
            return check_registry(answer).await;
        }
        answer.leave().await;
        if matches!(status, 300..=399 | 401) {
            Ok(())
        } else {
            Err(UpstreamError::Failing { host: self.terms.origin.host().into(), status })
        }
    }

    /// Makes one attempt, and checks a refusal.
    #[base::boxed]
    pub(super) async fn checked(&self, tenant: Tenant, ask: &UpstreamRequest<'_>) -> Result<Answer, UpstreamError> {
        if !self.terms.checks_refusals {
            return self.once(tenant, ask).await;
        }
        self.check_login(false).await?;
        let outcome = self.once(tenant, ask).await;
        if matches!(outcome, Err(UpstreamError::Denied { .. })) {
            self.check_login(true).await?;
        }
        outcome
    }

    /// Ends a 404. Fails unless it is the registry's word: it has the registry's header or error, or the registry is there.
    pub(super) async fn confirm_absence(&self, answer: Answer) -> Result<(), UpstreamError> {
        let headers = &answer.head.headers;
        // Some gateways add the header to their own pages.
        let is_page = headers.get("content-type").is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
        if !self.terms.checks_refusals || !is_page && headers.contains_key("docker-distribution-api-version") {
            answer.leave().await;
            return Ok(());
        }
        let body = serde_json::from_slice::<serde_json::Value>(&answer.whole(16 << 10).await.unwrap_or_default());
        if body.is_ok_and(|body| body["errors"][0]["code"].is_string()) {
            return Ok(());
        }
        let failing = |_| UpstreamError::Failing { host: self.terms.origin.host().into(), status: 404 };
        Box::pin(self.ping()).await.map_err(failing).inspect_err(|error| self.observe(Some(error.clone())))
    }

    /// Fails while the login is known to be rejected. `is_doubted`: a request with it has just been refused.
    async fn check_login(&self, is_doubted: bool) -> Result<(), UpstreamError> {
        let (mut last, now) = (self.login_check.lock().await, self.io.clock.monotonic());
        let rejected = last.as_ref().and_then(|check| check.rejected.clone());
        let is_current = last.as_ref().is_some_and(|check| now < check.until);
        if rejected.is_none() && (is_current || !is_doubted) {
            return Ok(());
        }
        // A changed login takes effect at once.
        let login = self.tokens.keyring.login(&self.terms.origin, true).await?;
        if !is_current || login != rejected {
            let is_rejected = login.is_some()
                && match self.ping().await {
                    Err(UpstreamError::Denied { status: 401, .. }) => true,
                    // GHCR's token service says 403. From a registry, that may only close its base endpoint.
                    Err(UpstreamError::Denied { .. }) => self.tokens.authorization(&self.pool, "", None).await.is_err(),
                    _ => false,
                };
            *last = Some(LoginCheck {
                rejected: login.filter(|_| is_rejected),
                until: now + if is_rejected { REJECTED_FOR } else { ACCEPTED_FOR },
            });
            if !is_rejected {
                return Ok(());
            }
        }
        Err(UpstreamError::LoginRejected { host: self.terms.origin.host().into() })
    }
}
