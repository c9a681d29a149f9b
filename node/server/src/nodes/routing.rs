//! The one place that decides whether this node or the leader answers a request.
//!
//! A follower answers pulls and issues tokens. It first applies all that the site has committed, so a client reads its own
//! writes at any node. Only content that is found by its digest needs no question to the database.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use auth::policy::{PullRight, PushRight};
use auth::{ClientCredentials, ClientSecret};
use cluster::{Freshness, Role};
use http::{Method, StatusCode};
use tokio::sync::{RwLock, watch};

use super::inbound::Forwarded;
use super::leader::{ELECTION, LeaderClient};
use crate::body::Receiving;
use crate::context::RequestContext;
use crate::error::Error;
use crate::query::Query;
use crate::respond::route_here;
use crate::token::MAX_FORM;
use crate::v2::route::Route;
use crate::{ApiFuture, Response, Surface, v2};

/// The metrics label of requests that a follower leaves to the leader.
pub(crate) const FORWARDED: &str = "forwarded";

/// The greatest age of the metadata by which a read by digest is allowed, in milliseconds. The leader delays its answer
/// to a delete or a change of rights by as much, so that it then holds at every node.
const MAX_AGE: u64 = 50;

/// The longest time for which a stopping leader lets uploads finish, and then other changes.
const HAND_OVER: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(2)];

/// The time without a request after which no upload is expected to go on.
const QUIET: Duration = Duration::from_millis(250);

/// The paths below `/api/v2.0/` that tell an operator why there is no leader.
const DIAGNOSES: [&str; 6] = ["ping", "health", "systeminfo", "users/current", "mesh/node/status", "mesh/sites"];

/// The paths there that describe one process and its machine.
const OF_PROCESS: [&str; 4] = ["mesh/node/diagnostics", "mesh/node/log", "mesh/node/checks", "mesh/node/configuration"];

type Answer = Result<Response, Error>;

/// The class of a request, by its method and path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    /// A pull of content that can't change.
    ByDigest,
    /// Any other pull, or a request for a token.
    Pull,
    /// A read that a follower answers only while it has no leader.
    Diagnosis,
    /// A read that each node answers about itself, if it can identify the caller. Otherwise like a diagnosis.
    Process,
    /// The start of an upload.
    NewUpload,
    /// A request in an upload session, which is on the leader's disk.
    Upload,
    /// Anything else.
    Leader,
}

impl Class {
    const fn is_pull(self) -> bool {
        matches!(self, Self::ByDigest | Self::Pull)
    }

    fn of(method: &Method, path: &str) -> Self {
        let is_read = matches!(*method, Method::GET | Method::HEAD);
        if path.starts_with("/v2/") {
            return match path.rsplit_once('/').unwrap_or_default() {
                (parent, "") if parent.ends_with("/blobs/uploads") => Self::NewUpload,
                (parent, _) if parent.ends_with("/blobs/uploads") => Self::Upload,
                _ if !is_read => Self::Leader,
                (parent, last) if last.contains(':') && !parent.ends_with("/referrers") => Self::ByDigest,
                _ => Self::Pull,
            };
        }
        match path.strip_prefix("/api/v2.0/") {
            Some(below) if is_read && DIAGNOSES.contains(&below) => Self::Diagnosis,
            Some(below) if is_read && OF_PROCESS.contains(&below) => Self::Process,
            None if matches!(path, "/service/token" | "/v2") => Self::Pull,
            Some(_) | None => Self::Leader,
        }
    }
}

/// The router of one set of services, which was built for a follower or for one term as leader.
#[derive(Debug)]
pub struct NodeRouter {
    pub(super) leader: Arc<LeaderClient>,
    role: watch::Receiver<Role>,
    /// The term that the services were built for; `None` at a follower.
    term: Option<u64>,
    refuses_uploads: AtomicBool,
    has_stepped_down: AtomicBool,
    /// Shared by the changes in progress.
    changes: RwLock<()>,
    /// Shared by the requests of upload sessions, which are also counted.
    uploads: (RwLock<()>, AtomicU64),
    commits: watch::Receiver<u64>,
    /// The commit count that the model has reached.
    refreshed: AtomicU64,
    /// The monotonic time until which reads by digest need no barrier, in milliseconds.
    fresh_until: AtomicU64,
    /// The last value of `fresh_until` that a request has set out to extend.
    extended: AtomicU64,
}

impl NodeRouter {
    /// Creates the router. `commits` counts the commits of this node's metadata.
    #[must_use]
    pub fn new(leader: Arc<LeaderClient>, term: Option<u64>, commits: watch::Receiver<u64>) -> Self {
        let (refuses_uploads, has_stepped_down, changes, uploads, refreshed, fresh_until) = Default::default();
        let role = leader.cluster.role();
        Self {
            leader,
            role,
            term,
            refuses_uploads,
            has_stepped_down,
            changes,
            uploads,
            commits,
            refreshed,
            fresh_until,
            extended: AtomicU64::default(),
        }
    }

    /// Whether these services answer as the site's leader.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.term.is_some_and(|term| *self.role.borrow() == Role::Leader { term })
            && !self.has_stepped_down.load(Ordering::SeqCst)
    }

    /// Lets running uploads and changes finish for a few seconds. Later ones wait for the next leader.
    pub async fn step_down(&self) {
        self.refuses_uploads.store(true, Ordering::SeqCst);
        let ((running, count), mut seen) = (&self.uploads, 0);
        let quiet = async {
            while running.try_write().is_err() || seen != count.load(Ordering::SeqCst) {
                seen = count.load(Ordering::SeqCst);
                tokio::time::sleep(QUIET).await;
            }
        };
        let _ = tokio::time::timeout(HAND_OVER[0], quiet).await;
        self.has_stepped_down.store(true, Ordering::SeqCst);
        drop(tokio::time::timeout(HAND_OVER[1], self.changes.write()).await);
    }

    /// Answers a request here or at the leader. Returns its label for the metrics, and the response.
    pub(crate) fn answer<'a>(
        &'a self,
        call: &'a mut RequestContext,
        body: &'a mut Receiving,
    ) -> ApiFuture<'a, (&'static str, Answer)> {
        Box::pin(self.answer_fresh(call, body))
    }

    async fn answer_fresh(&self, call: &mut RequestContext, body: &mut Receiving) -> (&'static str, Answer) {
        let class =
            if call.origin.surface == Surface::Acme { Class::Leader } else { Class::of(call.method(), call.path()) };
        if class == Class::ByDigest && self.skips_barrier(millis(call)) {
            let before = *self.commits.borrow();
            let answer = self.answer_as(class, Freshness::Current, call, body).await;
            // The content, or the right to it, may be only milliseconds old.
            let is_refused = answer.1.as_ref().is_err_and(|error| error.status().is_client_error());
            if !is_refused || (self.barrier(call).await == Freshness::Current && before == *self.commits.borrow()) {
                return answer;
            }
        }
        // A leader asks too: it may have been paused, and replaced meanwhile.
        let reads_here = class.is_pull() || class == Class::Process || (call.method().is_safe() && self.leads());
        let freshness = if reads_here { self.barrier(call).await } else { Freshness::Current };
        self.answer_as(class, freshness, call, body).await
    }

    /// Whether a read by digest needs no barrier. One request passes it early, so that the others never wait.
    fn skips_barrier(&self, now: u64) -> bool {
        let until = self.fresh_until.load(Ordering::Relaxed);
        now + MAX_AGE / 5 < until || (now < until && self.extended.swap(until, Ordering::Relaxed) == until)
    }

    async fn barrier(&self, call: &RequestContext) -> Freshness {
        let (asked, freshness) = (millis(call), self.leader.cluster.barrier().await);
        self.fresh_until.store(if freshness == Freshness::Current { asked + MAX_AGE } else { 0 }, Ordering::Relaxed);
        freshness
    }

    async fn answer_as(
        &self,
        class: Class,
        freshness: Freshness,
        call: &mut RequestContext,
        body: &mut Receiving,
    ) -> (&'static str, Answer) {
        let change = if call.method().is_safe() { None } else { Some(self.changes.read().await) };
        let is_deferred = class == Class::NewUpload && self.refuses_uploads.load(Ordering::SeqCst) && !body.is_unread();
        if self.leads() && freshness != Freshness::Behind && !is_deferred {
            let is_upload = matches!(class, Class::NewUpload | Class::Upload);
            let upload = if is_upload { Some(self.uploads.0.read().await) } else { None };
            let answer = route_here(call, body).await;
            if upload.is_some() {
                self.uploads.1.fetch_add(1, Ordering::SeqCst);
            }
            let is_push = call.method() == Method::PUT && call.path().starts_with("/v2/");
            if class == Class::Leader && change.is_some() && !is_push && answer.1.is_ok() {
                call.app.clock().sleep(Duration::from_millis(MAX_AGE)).await;
            }
            return answer;
        }
        drop(change);
        // A node without the database sends its pulls to a follower too.
        let takes_it = || {
            class.is_pull() && freshness != Freshness::Behind && matches!(*self.role.borrow(), Role::Follower { .. })
        };
        if call.head.extensions.get::<Forwarded>().is_some() && !takes_it() {
            return (FORWARDED, Ok(v2::bare(StatusCode::MISDIRECTED_REQUEST)));
        }
        match self.ask_leader(class, freshness, call, body).await.transpose() {
            Some(answer) => (FORWARDED, answer),
            None => route_here(call, body).await,
        }
    }

    /// Forwards a request unless this follower answers it, which gives `None`.
    async fn ask_leader(
        &self,
        class: Class,
        freshness: Freshness,
        call: &RequestContext,
        body: &mut Receiving,
    ) -> Result<Option<Response>, Error> {
        let commits = *self.commits.borrow();
        if commits > self.refreshed.load(Ordering::Acquire) {
            call.model().refresh()?;
            self.refreshed.fetch_max(commits, Ordering::Release);
        }
        let is_diagnosis = matches!(class, Class::Diagnosis | Class::Process);
        let has_session = is_diagnosis && matches!(call.credentials(), Ok(ClientCredentials::Session(_)));
        if class == Class::Process
            && freshness != Freshness::Behind
            && !has_session
            && !call.headers().contains_key("portolan-site")
            && !logs_in_at_leader(call, body).await?
        {
            return Ok(None);
        }
        if has_session && !self.leads() {
            Box::pin(call.authenticator().load_sessions()).await?;
        }
        let patience = match (class, freshness) {
            (Class::Leader | Class::NewUpload | Class::Upload, _) | (_, Freshness::Behind) => {
                return Box::pin(self.require_leader(call, body)).await.map(Some);
            }
            // This node alone may have lost the database.
            (_, Freshness::Unknown) => Duration::ZERO,
            // Longer than the lease of a dead leader, and shorter than the timeout of `doctor`.
            (Class::Diagnosis | Class::Process, Freshness::Current) => ELECTION * 2 / 3,
            (Class::ByDigest | Class::Pull, Freshness::Current) => {
                if !call.site().is_catching_up() && !logs_in_at_leader(call, body).await? {
                    return Ok(None);
                }
                ELECTION
            }
        };
        Box::pin(self.leader.forward(call, body, patience)).await
    }

    async fn require_leader(&self, call: &RequestContext, body: &mut Receiving) -> Answer {
        self.leader.forward(call, body, ELECTION).await?.ok_or_else(|| self.leader.unavailable())
    }

    /// Forwards an authenticated pull that needs the mesh, an upstream or a scanner, which only the leader has.
    pub(crate) fn route_pull<'a>(
        &'a self,
        call: &'a RequestContext,
        route: &'a Route,
        body: &'a mut Receiving,
    ) -> ApiFuture<'a, Option<Answer>> {
        Box::pin(async move {
            let patience = prefers_leader(call, route).await?;
            Some(Box::pin(self.pull_at_leader(call, route, body, patience)).await)
        })
    }

    /// Without a leader, this follower gives the best answer that it has.
    async fn pull_at_leader(
        &self,
        call: &RequestContext,
        route: &Route,
        body: &mut Receiving,
        patience: Duration,
    ) -> Answer {
        if let Some(response) = Box::pin(self.leader.forward(call, body, patience)).await? {
            return Ok(response);
        }
        match v2::handle(call, route, body).await {
            Err(error) => Box::pin(self.after_failure(call, route, body, (error, true))).await,
            answer => answer,
        }
    }

    /// Returns the leader's answer, or else this node's refusal.
    pub(crate) async fn ask_leader_or(&self, call: &RequestContext, body: &mut Receiving, refusal: Error) -> Answer {
        self.leader.forward(call, body, Duration::ZERO).await?.ok_or(refusal)
    }

    /// Asks the leader if it may have what this node lacks. Without a leader such content is unavailable, not absent.
    pub(crate) async fn after_failure(
        &self,
        call: &RequestContext,
        route: &Route,
        body: &mut Receiving,
        (error, was_for_leader): (Error, bool),
    ) -> Answer {
        let is_miss =
            error.status() == StatusCode::NOT_FOUND && matches!(route, Route::Manifest { .. }) && !was_for_leader;
        if error.status().is_server_error() || (is_miss && call.registry().has_other_sites()) {
            return self.leader.forward(call, body, Duration::ZERO).await?.ok_or(error);
        }
        let may_exist = async {
            let Route::Blob { name, digest } = route else { return false };
            call.registry().leader_may_have_blob(name, digest)
        };
        if error.status() == StatusCode::NOT_FOUND && (was_for_leader || may_exist.await) {
            return self.require_leader(call, body).await;
        }
        Err(error)
    }
}

/// Whether a request is a pull that no node has forwarded yet.
pub(super) fn is_pull_of_client(call: &RequestContext) -> bool {
    Class::of(call.method(), call.path()).is_pull() && call.head.extensions.get::<Forwarded>().is_none()
}

/// Whether a request does no harm if two leaders act on it.
pub(super) fn is_repeatable(call: &RequestContext) -> bool {
    call.method().is_safe() || matches!(Class::of(call.method(), call.path()), Class::Pull | Class::NewUpload)
}

fn millis(call: &RequestContext) -> u64 {
    u64::try_from(call.app.clock().monotonic().as_millis()).unwrap_or_default()
}

/// Whether the leader has to check the credentials in a request's header or form.
async fn logs_in_at_leader(call: &RequestContext, body: &mut Receiving) -> Result<bool, Error> {
    let credentials = if call.method() == Method::POST {
        let form = Box::pin(body.collect_short(MAX_FORM, "a form")).await?;
        let form = Query::parse(std::str::from_utf8(&form).ok())?;
        let login = form.one("username")?.zip(form.one("password")?);
        login.map(|(name, password)| ClientCredentials::Basic {
            name: name.into(),
            password: ClientSecret::new(password),
        })
    } else if call.headers().get(http::header::AUTHORIZATION).is_some_and(|it| it.as_bytes().starts_with(b"Bearer v1."))
    {
        // The usual case, a token of this site, is not parsed twice.
        None
    } else {
        call.credentials().ok()
    };
    Ok(credentials.is_some_and(|credentials| call.authenticator().needs_leader(&credentials)))
}

/// The time to wait for a leader, if it can give a better answer to a pull than this follower.
async fn prefers_leader(call: &RequestContext, route: &Route) -> Option<Duration> {
    let (registry, name) = (call.registry(), route.repository()?);
    let permit = || call.may::<PullRight>(name);
    let is_better = match route {
        // The leader keeps the blob for the push that may follow. Without that, the push of the manifest finds out.
        Route::Blob { .. } if call.is_head() && call.may::<PushRight>(name).is_some() => return Some(Duration::ZERO),
        Route::Blob { digest, .. } => {
            registry.is_proxied(name) && registry.cached_blob_needs_leader(&permit()?, digest)
        }
        Route::Manifest { reference, .. } => {
            registry.manifest_needs_leader(&permit()?, reference, call.is_head()).await
        }
        Route::Referrers { digest, .. } => registry.referrers_need_leader(&permit()?, digest),
        Route::Tags { .. } => registry.is_proxied(name) && permit().is_some(),
        Route::Base | Route::Catalog | Route::Upload { .. } | Route::Uploads { .. } => false,
    };
    is_better.then_some(ELECTION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_keeps_only_pulls_and_tokens() {
        for (request, class) in [
            ("GET /v2/a/b/blobs/sha256:00", Class::ByDigest),
            ("HEAD /v2/a/blobs/uploads/manifests/sha256:00", Class::ByDigest),
            ("GET /v2/a/b/referrers/sha256:00", Class::Pull),
            ("GET /v2/a/b/manifests/latest", Class::Pull),
            ("GET /v2/", Class::Pull),
            ("POST /service/token", Class::Pull),
            ("POST /v2/a/b/blobs/uploads/", Class::NewUpload),
            ("GET /v2/a/b/blobs/uploads/1", Class::Upload),
            ("PUT /v2/a/b/manifests/sha256:00", Class::Leader),
            ("DELETE /v2/a/b/blobs/sha256:00", Class::Leader),
            ("GET /api/v2.0/mesh/node/status", Class::Diagnosis),
            ("POST /api/v2.0/mesh/sites", Class::Leader),
            ("GET /api/v2.0/projects", Class::Leader),
            ("GET /c/log_out", Class::Leader),
        ] {
            let (method, path) = request.split_once(' ').unwrap();
            assert_eq!(Class::of(&method.parse().unwrap(), path), class, "{request}");
        }
    }
}
