//! One request to an upstream, with its authentication, redirects and retries.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::slots::Tenant;
use bytes::Bytes;
use http::header::{AUTHORIZATION, LOCATION, WWW_AUTHENTICATE};
use http::{HeaderMap, Method};

use crate::Inner;
use crate::dial::hostile;
use crate::error::{Stage, UpstreamError, UpstreamViolation};
use crate::guard::Guard;
use crate::health::{Allowance, Closed, retry_after};
use crate::name::RemoteName;
use crate::pool::{Answer, Question, Size};
use crate::target::RemoteUrl;
use crate::tokens::Tokens;

/// Most redirects that are followed: a registry, its storage, and the storage's region.
const MAX_HOPS: usize = 5;
const BACKOFF: Backoff = Backoff::millis(200, 200_000);
/// The token scope for requests without a repository: the catalog.
const REGISTRY: &str = "registry:catalog:*";

/// A request about a repository, or about the registry itself.
pub(super) struct UpstreamRequest<'a> {
    /// The repository; `None`: the registry.
    pub(super) repository: Option<&'a RemoteName>,
    /// The path after the repository's name: `manifests/latest`.
    pub(super) path: &'a str,
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    pub(super) size: Size,
}

impl UpstreamRequest<'_> {
    /// Whether it counts against a pull limit. At Docker Hub a `HEAD` and a blob are free.
    fn is_pull(&self) -> bool {
        self.method == Method::GET && self.path.starts_with("manifests/")
    }
}

impl Inner {
    /// Sends a request, with bounded retries after transient errors.
    pub(super) async fn ask(&self, tenant: Tenant, ask: &UpstreamRequest<'_>) -> Result<Answer, UpstreamError> {
        let mut tries = 0;
        loop {
            self.may_ask(tenant)?;
            let turn = Box::pin(self.turn(tenant, ask.size)).await?;
            let error = match self.checked(tenant, ask).await {
                Ok(mut answer) => {
                    answer.body.tenant_turn = Some(turn);
                    let mut health = self.health.lock();
                    health.answered();
                    if ask.is_pull() && answer.status().is_success() && Allowance::read(&answer.head.headers).is_none()
                    {
                        health.has_pulls();
                    }
                    drop(health);
                    self.observe(None);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            drop(turn);
            self.record(tenant, &error);
            if let (true, UpstreamError::Limited { after, .. }) = (ask.is_pull(), &error) {
                self.health.lock().out_of_pulls(self.io.clock.monotonic(), *after);
            }
            self.observe(Some(error.clone()));
            tries += 1;
            let Some(pause) = self.pause(&error, tries) else { return Err(error) };
            tracing::debug!(upstream = %self.terms.origin, %error, ?pause, "an upstream is asked again");
            self.io.clock.sleep(pause).await;
        }
    }

    pub(super) fn may_ask(&self, tenant: Tenant) -> Result<(), UpstreamError> {
        let now = self.io.clock.monotonic();
        let open = self.health.lock().ask(now, tenant);
        open.map_err(|closed| self.closed_error(closed))
    }

    pub(super) fn closed_error(&self, closed: Closed) -> UpstreamError {
        let host = self.terms.origin.host().into();
        match closed {
            Closed::Resting(rest) => UpstreamError::Resting { host, rest },
            Closed::Limited(after) => UpstreamError::Limited { host, after: Some(after) },
        }
    }

    /// Records an error in the upstream's health.
    pub(super) fn record(&self, tenant: Tenant, error: &UpstreamError) {
        let now = self.io.clock.monotonic();
        let mut health = self.health.lock();
        match error {
            // The cause is local.
            UpstreamError::Late { stage: Stage::Turn, .. }
            | UpstreamError::Terms(_)
            | UpstreamError::Credentials { .. }
            | UpstreamError::LoginRejected { .. }
            | UpstreamError::Resting { .. } => {}
            // Opening the circuit would only hide the certificate error.
            UpstreamError::Tls { .. } => {
                self.failures.fetch_add(1, Ordering::Relaxed);
            }
            UpstreamError::Unreachable { .. }
            | UpstreamError::Late { .. }
            | UpstreamError::Broken { .. }
            | UpstreamError::Failing { .. } => {
                self.failures.fetch_add(1, Ordering::Relaxed);
                // Once connected, a failure may be due to the name that the tenant chose.
                let is_down = matches!(
                    error,
                    UpstreamError::Unreachable { .. } | UpstreamError::Late { stage: Stage::Connect, .. }
                );
                health.failed(now, (!is_down).then_some(tenant));
            }
            UpstreamError::Limited { .. }
            | UpstreamError::Denied { .. }
            | UpstreamError::LayersBlocked { .. }
            | UpstreamError::Hostile { .. } => health.answered(),
        }
    }

    /// [`Inner::ask`] for a list that not every registry has; `None` if this one has none. The specification says 404,
    /// but routers that do not know the path return other statuses.
    pub(super) async fn ask_if_known(
        &self,
        tenant: Tenant,
        ask: &UpstreamRequest<'_>,
    ) -> Result<Option<Answer>, UpstreamError> {
        let answer = self.ask(tenant, ask).await?;
        match answer.status().as_u16() {
            200 => Ok(Some(answer)),
            400 | 404 | 405 | 406 | 415 | 501 => {
                answer.leave().await;
                Ok(None)
            }
            status => Err(answer.fault(UpstreamViolation::Status(status))),
        }
    }

    /// Returns the backoff before the next attempt; `None` if there is no retry.
    fn pause(&self, error: &UpstreamError, tries: u32) -> Option<Duration> {
        let patience = self.terms.patience;
        // A timeout is not retried.
        let again = error.is_passing() && !matches!(error, UpstreamError::Late { .. } | UpstreamError::Resting { .. });
        if !again || tries >= patience.tries {
            return None;
        }
        let mut noise = [0];
        self.io.entropy.fill(&mut noise);
        let usual = BACKOFF.jittered(tries, noise[0]);
        let asked = error.retry_after().unwrap_or_default();
        if !self.guards.has(Guard::Wait) {
            return Some(usual.max(asked));
        }
        (asked <= patience.pause).then(|| usual.min(patience.pause).max(asked))
    }

    /// The name as the upstream has it.
    pub(super) fn remote(&self, repository: &RemoteName) -> String {
        if self.terms.library && repository.is_short() {
            format!("library/{repository}")
        } else {
            repository.to_string()
        }
    }

    /// Makes one attempt, with as many requests as authentication and redirects take.
    pub(super) async fn once(&self, tenant: Tenant, ask: &UpstreamRequest<'_>) -> Result<Answer, UpstreamError> {
        let (mut scope, path) = match ask.repository.map(|name| self.remote(name)) {
            Some(repository) => (format!("repository:{repository}:pull"), format!("/v2/{repository}/{}", ask.path)),
            None => (REGISTRY.to_owned(), format!("/v2/{}", ask.path)),
        };
        let mut place = RemoteUrl::new(self.terms.origin.clone(), path);
        let mut authorization = self.tokens.authorization(&self.pool, &scope, None).await?;
        let (mut trail, mut at_home, mut challenged, mut visiting) = (Vec::new(), true, false, false);
        loop {
            self.keep_pace(tenant).await?;
            let mut headers = ask.headers.clone();
            headers.extend(authorization.clone().map(|shown| (AUTHORIZATION, shown)));
            let question = Question { method: ask.method.clone(), headers, body: Bytes::new(), size: ask.size };
            let is_layer_host = !at_home && ask.method == Method::GET && ask.path.starts_with("blobs/");
            let failed = |error| if is_layer_host { self.layer_failed(&place.origin, error) } else { error };
            let answer = self.pool.ask(&place, &question).await.map_err(failed)?;
            // Some registries reject the credentials on other paths that they merely don't know.
            let is_known = ["manifests/", "blobs/"].iter().any(|known| ask.path.starts_with(known));
            if let (true, 401, Some(shown)) = (at_home && is_known, answer.status().as_u16(), &authorization)
                && let Err(denied) = self.evaluate(&answer)
            {
                self.tokens.not_taken(&scope, shown, denied).await;
            }
            match answer.status().as_u16() {
                401 if at_home && !(challenged && self.guards.has(Guard::Asking)) => {
                    challenged = true;
                    let denied = self.evaluate(&answer);
                    let known = self.tokens.challenged(&answer.head.headers)?;
                    let name = ask.repository.map(|name| self.remote(name));
                    if let Some(reading) = name.and_then(|name| Tokens::reading(&answer.head.headers, &name)) {
                        scope = reading;
                    }
                    answer.leave().await;
                    let next = if known {
                        self.tokens.authorization(&self.pool, &scope, authorization.as_ref()).await?
                    } else {
                        None
                    };
                    // There are no credentials, or no new ones.
                    if next.is_none() || next == authorization {
                        return denied.and(Err(hostile(&place.origin, UpstreamViolation::Status(401))));
                    }
                    authorization = next;
                }
                401 if !at_home && !visiting && answer.head.headers.contains_key(WWW_AUTHENTICATE) => {
                    visiting = true;
                    let denied = self.evaluate(&answer);
                    authorization = self.tokens.visiting(&self.pool, &place, &answer.head.headers).await?;
                    answer.leave().await;
                    if authorization.is_none() {
                        return denied.and(Err(hostile(&place.origin, UpstreamViolation::Status(401))));
                    }
                }
                301 | 302 | 303 | 307 | 308 => {
                    let next = self.redirected(&answer, &place, &trail).map_err(failed)?;
                    answer.leave().await;
                    if next.origin != place.origin && self.guards.has(Guard::Leak) {
                        (authorization, at_home) = (None, false);
                    }
                    trail.push(std::mem::replace(&mut place, next));
                }
                _ => {
                    // A host that has asked for a token is a registry, and may refuse a name.
                    self.evaluate(&answer).map_err(|error| if visiting { error } else { failed(error) })?;
                    return Ok(answer);
                }
            }
        }
    }

    /// Returns the target of a redirect, if it is allowed.
    pub(super) fn redirected(
        &self,
        answer: &Answer,
        from: &RemoteUrl,
        trail: &[RemoteUrl],
    ) -> Result<RemoteUrl, UpstreamError> {
        let location = answer.header(LOCATION.as_str())?.ok_or_else(|| answer.fault(UpstreamViolation::Redirect))?;
        let next = from.follow(location).map_err(|fault| answer.fault(fault))?;
        let breach = [
            (Guard::Hops, trail.len() >= MAX_HOPS || next == *from || trail.contains(&next), UpstreamViolation::Hops),
            (Guard::Downgrade, from.origin.is_secure() && !next.origin.is_secure(), UpstreamViolation::Downgrade),
            (Guard::Traversal, next.climbs(), UpstreamViolation::Traversal),
        ];
        match breach.into_iter().find(|(guard, breached, _)| *breached && self.guards.has(*guard)) {
            Some((_, _, fault)) => Err(answer.fault(fault)),
            None => Ok(next),
        }
    }

    /// Converts a response that refuses the request into an error.
    pub(super) fn evaluate(&self, answer: &Answer) -> Result<(), UpstreamError> {
        if let Some(allowance) = Allowance::read(&answer.head.headers) {
            *self.allowance.lock() = Some(allowance);
            self.health.lock().allow(self.io.clock.monotonic(), allowance);
        }
        let (host, status) = (answer.origin().host().into(), answer.status().as_u16());
        let after = retry_after(&answer.head.headers, self.io.clock.now(), self.guards.has(Guard::Wait));
        match status {
            401 | 403 => Err(UpstreamError::Denied { host, status }),
            429 | 503 if status == 429 || after.is_some() => {
                if let Some(after) = after {
                    let now = self.io.clock.monotonic();
                    self.health.lock().limit(now, after);
                }
                Err(UpstreamError::Limited { host, after })
            }
            408 | 500 | 502 | 503 | 504 => Err(UpstreamError::Failing { host, status }),
            _ => Ok(()),
        }
    }
}
