//! The audience of each cached repository: everybody, or only the members of its project.
//!
//! A public cache serves visitors only what an upstream gives without a login. Each site stores what it has found, so the
//! result holds during an outage. A repository without a row is for members only.
//!
//! Whenever a manifest arrives by a login or through another site, [`Inner::confirm_audience`] checks it before it is
//! stored. So a repository that is public here holds nothing that was refused to anonymous clients.
//!
//! State: the rows of [`AUDIENCES`], which the model's snapshot mirrors for permission checks, and [`Audiences`].

mod probe;
mod review;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::cost::Mutex;
use client::{ContentSample, UpstreamError};
use model::publishing::{Arrival, Audience, WayIn};
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};
use storage::audit::Audit;
use storage::local_table;
use storage::store::StoreError;

use self::probe::{Finding, Probes};
use crate::{CacheError, Inner, MOST_KNOWN, PATIENCE, ProxiedRepository, ProxyCache};

/// The time after which the use of a login for a public repository causes another check.
const RECHECK_AFTER: Duration = Duration::from_secs(600);
/// The longest wait of a manifest from another site for its check. The check goes on after that.
const CONFIRM_TIMEOUT: Duration = PATIENCE.saturating_mul(2);
/// The most public names in one cache. Visitors can add them without caching anything.
const MAX_PUBLIC: usize = 100_000;

local_table!(AUDIENCES: StoredAudience = "cache.audience.", JSON, Discard);

/// The known readers of a repository at its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Access {
    /// An upstream gives it without a login.
    Public,
    /// It is public without an upstream's word: an administrator put it here, or no login was ever used.
    Unconfirmed,
    /// The upstreams refuse it without a login.
    MembersOnly {
        /// A manifest that was refused. The repository opens only if this one is given, since another upstream, or
        /// another tag, may be public under the same name.
        witness: Option<Digest>,
    },
    /// It has a manifest that came through another site, and nobody could tell whether that is public.
    Unchecked {
        /// That manifest.
        witness: Digest,
    },
}

impl Access {
    const fn is_public(self) -> bool {
        matches!(self, Self::Public | Self::Unconfirmed)
    }

    const fn witness(self) -> Option<Digest> {
        match self {
            Self::Public | Self::Unconfirmed => None,
            Self::MembersOnly { witness } => witness,
            Self::Unchecked { witness } => Some(witness),
        }
    }
}

/// A row of [`AUDIENCES`].
#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredAudience {
    project: ScopeId,
    repository: RepositoryName,
    access: Access,
    since: Timestamp,
}

const fn is_limit(error: &CacheError) -> bool {
    matches!(error, CacheError::Upstream(UpstreamError::Limited { .. }))
}

fn row_key(project: &ScopeId, repository: &RepositoryName) -> String {
    format!("{project} {repository}")
}

/// The way in which an answer reached this site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obtained {
    /// From an upstream, with this site's login if it has one.
    Directly,
    /// From another site, which may have a login.
    ThroughSite,
}

/// A set of repositories, each of which leaves it after [`RECHECK_AFTER`]. The times are monotonic.
#[derive(Debug, Default)]
struct RecentRepositories(Mutex<HashMap<(ScopeId, RepositoryName), Duration>>);

impl RecentRepositories {
    fn insert(&self, proxied: &ProxiedRepository, now: Duration) {
        let mut times = self.0.lock();
        if times.len() >= MOST_KNOWN {
            // Each dropped entry costs one request.
            times.clear();
        }
        times.insert((proxied.scope, proxied.repository.clone()), now);
    }

    fn remove(&self, proxied: &ProxiedRepository) {
        self.0.lock().remove(&(proxied.scope, proxied.repository.clone()));
    }

    fn contains(&self, proxied: &ProxiedRepository, now: Duration) -> bool {
        let added = self.0.lock().get(&(proxied.scope, proxied.repository.clone())).copied();
        added.is_some_and(|added| now < added + RECHECK_AFTER)
    }
}

/// The part of the state that is only in memory.
#[derive(Debug, Default)]
pub(crate) struct Audiences {
    /// Held while a row and the snapshot are changed, so that the two agree.
    writing: tokio::sync::Mutex<()>,
    /// The number of times that a public repository has stopped being public.
    closings: AtomicU64,
    /// The repositories for which a check has started lately.
    checked: RecentRepositories,
    /// The repositories that an upstream has lately given without a login.
    confirmed: RecentRepositories,
    probes: Probes,
    schedule: Mutex<review::Schedule>,
    unsettled: Mutex<review::Unsettled>,
    /// The log that tells whether an upstream has had a login.
    audit: OnceLock<Arc<Audit>>,
}

impl ProxyCache {
    /// A number that grows when a repository stops being public. A response that was prepared meanwhile needs a new permit.
    #[must_use]
    pub fn closings(&self) -> u64 {
        self.0.audiences.closings.load(Ordering::Acquire)
    }

    /// Finds out whether a repository is public, for a caller who is no member. The authorizer then has the result.
    ///
    /// A client that `can_log_in` is not kept waiting, nor given an error, if a login may get it further: members begin
    /// without credentials too.
    ///
    /// # Errors
    /// The error that a member would get as well.
    #[base::boxed]
    pub async fn check_for_visitor(
        &self,
        proxied: &ProxiedRepository,
        sample: ContentSample,
        can_log_in: bool,
    ) -> Result<(), CacheError> {
        let inner = &self.0;
        if inner.load_access(proxied).await?.is_some_and(Access::is_public) || inner.parts.store.meta().is_follower() {
            return Ok(());
        }
        if inner.has_only_pushed_images(proxied)? {
            return inner.change_access(proxied, |access| access.or(Some(Access::Unconfirmed))).await;
        }
        proxied.check_included()?;
        let may_have_private = inner.may_have_private(proxied).await;
        if proxied.only_prefetched {
            return if may_have_private { Ok(()) } else { Err(CacheError::Pinned) };
        }
        let needs_challenge = can_log_in && (may_have_private || inner.is_served_by_sites(proxied).await);
        let probe = inner.open_if_public(proxied, sample);
        let finding = if needs_challenge { inner.briefly(proxied, probe).await } else { Some(probe.await) };
        match finding {
            Some(Ok(Finding::Refused { has_login: false })) if !may_have_private => {
                Err(CacheError::NotPublic(proxied.names()))
            }
            Some(Err(error)) if !needs_challenge => Err(error),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether a repository is public at its source, as far as this site knows.
    #[must_use]
    pub fn is_found_public(&self, proxied: &ProxiedRepository) -> bool {
        self.0.is_found_public(proxied)
    }

    /// Sets the audience of a repository before a file or a bundle fills it.
    ///
    /// `is_named`: an administrator has chosen the cache for these images. `source`: their audience where they come from.
    pub async fn prepare_fill(
        &self,
        proxied: &ProxiedRepository,
        is_named: bool,
        source: Audience,
    ) -> Result<(), CacheError> {
        // The project may become public later.
        let project = proxied.repository.project();
        let arrival = Arrival { way: WayIn::Cache, project, target: Audience::Public, is_named };
        let may_be_public = arrival.check(source).is_ok();
        // Naming the cache for one image does not publish those that were there before.
        let speaks_for_all = source == Audience::Public || !self.0.has_cached_manifests(proxied);
        let decide = |access: Option<Access>| match access {
            Some(known) if known.is_public() && !may_be_public => None,
            None if may_be_public && speaks_for_all => Some(Access::Unconfirmed),
            unchanged => unchanged,
        };
        self.0.change_access(proxied, decide).await
    }
}

impl Inner {
    fn is_found_public(&self, proxied: &ProxiedRepository) -> bool {
        self.parts.model.read(|snapshot| snapshot.is_found_public(&proxied.scope, &proxied.repository))
    }

    /// Whether the audience of a project's repositories decides anything now.
    fn is_partly_public(&self, project: &ScopeId) -> bool {
        self.parts.model.read(|snapshot| snapshot.project_of(project).is_some_and(|it| snapshot.is_partly_public(it)))
    }

    fn has_cached_manifests(&self, proxied: &ProxiedRepository) -> bool {
        let index = self.index();
        proxied.repositories().any(|name| !index.manifests((proxied.scope, name)).is_empty())
    }

    /// Whether all of a repository was pushed before its project became a cache.
    fn has_only_pushed_images(&self, proxied: &ProxiedRepository) -> Result<bool, CacheError> {
        let mut has_pushed = false;
        for name in proxied.repositories() {
            let pushed = self.parts.store.meta().repository(name).map_err(StoreError::from)?;
            has_pushed |= pushed.is_some_and(|it| it.manifests > 0);
        }
        Ok(has_pushed && !self.has_cached_manifests(proxied))
    }

    /// Whether members may get more from a project than visitors do. It is the same for all of its repositories, so that
    /// no response reveals which private ones are cached.
    async fn may_have_private(&self, proxied: &ProxiedRepository) -> bool {
        if self.has_login(proxied).await {
            return true;
        }
        let cached = self.index().repositories(&proxied.scope);
        self.parts.model.read(|snapshot| cached.iter().any(|name| !snapshot.is_found_public(&proxied.scope, name)))
    }

    /// Whether this site has a login for one of a repository's upstreams. One that can't be read counts.
    async fn has_login(&self, proxied: &ProxiedRepository) -> bool {
        for upstream in &proxied.upstreams {
            if self.client(upstream, proxied.tenant).await.map_or(true, |client| client.has_login()) {
                return true;
            }
        }
        false
    }

    async fn is_served_by_sites(&self, proxied: &ProxiedRepository) -> bool {
        self.prefers_sites(proxied) && !self.online_sites(proxied).await.is_empty()
    }

    fn access(&self, proxied: &ProxiedRepository) -> Result<Option<Access>, CacheError> {
        let row = AUDIENCES.get(self.parts.store.meta(), &row_key(&proxied.scope, &proxied.repository));
        Ok(row.map_err(StoreError::from)?.map(|row| row.access))
    }

    /// Reads a repository's row, and adds it to the snapshot if it is public. At a follower, the leader has written it.
    async fn load_access(&self, proxied: &ProxiedRepository) -> Result<Option<Access>, CacheError> {
        if self.is_found_public(proxied) {
            return Ok(Some(Access::Public));
        }
        let _writing = self.audiences.writing.lock().await;
        let access = self.access(proxied)?;
        if access.is_some_and(Access::is_public) {
            self.parts.model.set_found_public(proxied.scope, &proxied.repository, true);
        }
        Ok(access)
    }

    /// Changes a repository's row and the snapshot. The snapshot changes even if the row can't be written, so that a full
    /// disk neither publishes a repository nor ends the pulls of visitors.
    async fn change_access(
        &self,
        proxied: &ProxiedRepository,
        decide: impl FnOnce(Option<Access>) -> Option<Access> + Send,
    ) -> Result<(), CacheError> {
        let _writing = self.audiences.writing.lock().await;
        let model = &self.parts.model;
        let before = self.access(proxied)?;
        let after = decide(before);
        let is_public = after.is_some_and(Access::is_public);
        let is_full = || model.read(|snapshot| snapshot.public_paths(&proxied.scope).len() >= MAX_PUBLIC);
        if is_public && before.is_none() && is_full() {
            self.review_audiences_soon();
            return Err(CacheError::Here(format!("the cache has {MAX_PUBLIC} public repositories")));
        }
        if model.set_found_public(proxied.scope, &proxied.repository, is_public) && !is_public {
            self.audiences.closings.fetch_add(1, Ordering::Release);
            // A recovery from an older snapshot would open the repository again.
            self.parts.store.early_snapshot.notify_one();
        }
        if after == before {
            return Ok(());
        }
        let key = row_key(&proxied.scope, &proxied.repository);
        let stored = |access| StoredAudience {
            project: proxied.scope,
            repository: proxied.repository.clone(),
            access,
            since: self.parts.clock.now(),
        };
        let row = after.map_or_else(|| AUDIENCES.removal(&key), |access| AUDIENCES.row(&key, &stored(access)));
        if let Err(error) = self.parts.store.meta().put_locals(vec![row]).await {
            tracing::warn!(repository = %proxied.repository, %error, "whether a cached repository is public can't be saved");
        }
        Ok(())
    }

    /// Makes a repository public, unless a manifest other than `given` was refused.
    async fn open(&self, proxied: &ProxiedRepository, given: Option<Digest>) -> Result<(), CacheError> {
        self.mark_checked(proxied);
        self.audiences.confirmed.insert(proxied, self.parts.clock.monotonic());
        let decide = |access: Option<Access>| match access.and_then(Access::witness) {
            Some(witness) if Some(witness) != given => access,
            Some(_) | None => Some(Access::Public),
        };
        self.change_access(proxied, decide).await
    }

    /// Asks for a sample, or else for the manifest that was refused earlier, and opens the repository if it is given. A
    /// refusal changes nothing, because the sample may be the invention of a visitor.
    #[base::boxed]
    async fn open_if_public(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        sample: ContentSample,
    ) -> Result<Finding, CacheError> {
        let access = self.access(proxied)?;
        let witness = access.and_then(Access::witness);
        let has_seen_refusal = matches!(access, Some(Access::MembersOnly { .. }));
        let sample = witness.map_or(sample, |digest| ContentSample::Existing(digest, None));
        self.probe_sample(proxied, sample, has_seen_refusal, witness).await
    }

    /// Updates the audience of a repository for a manifest that has just arrived. Call it before the manifest is stored or
    /// served.
    ///
    /// # Errors
    /// The failure of the upstream, if the manifest would enter a public repository unchecked. The caller then treats it
    /// like any outage.
    #[base::boxed]
    pub(crate) async fn confirm_audience(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        reference: &Reference,
        digest: Digest,
        obtained: Obtained,
    ) -> Result<(), CacheError> {
        if obtained == Obtained::Directly && !self.has_login(proxied).await {
            return if self.is_found_public(proxied) { Ok(()) } else { self.open(proxied, Some(digest)).await };
        }
        // The index that names it has been checked.
        if proxied.repositories().any(|name| self.index().named((proxied.scope, name), &digest).is_some()) {
            return Ok(());
        }
        if !self.is_partly_public(&proxied.scope) {
            // Nobody needs the answer now, but an earlier one does not cover this manifest.
            return self.change_access(proxied, |access| access.filter(|it| !it.is_public())).await;
        }
        let before = self.access(proxied)?;
        let tag = if let Reference::Tag(tag) = reference { Some(tag.clone()) } else { None };
        let check = self.spawn_check(proxied, ContentSample::Existing(digest, tag), Some(digest));
        let is_public = self.is_found_public(proxied);
        if !is_public && before.is_some() {
            // A closed repository is safe without the answer.
            return Ok(());
        }
        let answer = if is_public && obtained == Obtained::Directly {
            Some(check.await)
        } else {
            self.parts.clock.within(CONFIRM_TIMEOUT, check).await
        };
        let was_public_lately =
            before == Some(Access::Public) && self.audiences.confirmed.contains(proxied, self.parts.clock.monotonic());
        match answer.and_then(Result::ok) {
            Some(Ok(())) => Ok(()),
            // The login is there to lift this limit. The next use of the login checks again.
            Some(Err(error)) if is_limit(&error) && was_public_lately => {
                self.audiences.checked.remove(proxied);
                Ok(())
            }
            Some(Err(error)) if is_public && obtained == Obtained::Directly && !is_limit(&error) => Err(error),
            Some(Err(_)) | None => {
                self.review_audiences_soon();
                let unchecked = Access::Unchecked { witness: digest };
                self.change_access(proxied, |access| access.filter(|it| !it.is_public()).or(Some(unchecked))).await
            }
        }
    }

    /// Checks a public repository again from time to time while a login is used for it. Call it after an upstream or
    /// another site has confirmed that a tag names `digest`.
    pub(crate) async fn recheck_audience(self: &Arc<Self>, proxied: &ProxiedRepository, digest: Digest) {
        if self.audiences.checked.contains(proxied, self.parts.clock.monotonic()) {
            return;
        }
        self.mark_checked(proxied);
        if self.may_use_login(proxied).await {
            drop(self.spawn_check(proxied, ContentSample::Existing(digest, None), Some(digest)));
        }
    }

    /// Closes a public repository if the tag list that has just arrived needed the login.
    pub(crate) async fn confirm_tag_list(self: &Arc<Self>, proxied: &ProxiedRepository) {
        if self.is_found_public(proxied) && self.may_use_login(proxied).await {
            let check = self.spawn_check(proxied, ContentSample::TagList, None);
            self.parts.clock.within(CONFIRM_TIMEOUT, check).await;
        }
    }

    /// Whether a login, here or at another site, may be fetching for a public cache.
    async fn may_use_login(&self, proxied: &ProxiedRepository) -> bool {
        self.is_partly_public(&proxied.scope) && (self.prefers_sites(proxied) || self.has_login(proxied).await)
    }

    /// Starts a check of content that is known to exist, which opens or closes its repository. It goes on if the receiver
    /// of its outcome is dropped.
    fn spawn_check(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        sample: ContentSample,
        witness: Option<Digest>,
    ) -> tokio::sync::oneshot::Receiver<Result<(), CacheError>> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let this = Arc::clone(self);
        let proxied = proxied.clone();
        self.parts.scope.spawn("check whether a cached repository is public", async move {
            drop(sender.send(this.check_existing(&proxied, sample, witness).await));
        });
        receiver
    }

    #[base::boxed]
    async fn check_existing(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        sample: ContentSample,
        witness: Option<Digest>,
    ) -> Result<(), CacheError> {
        if self.open_if_public(proxied, sample).await? == Finding::Public {
            return Ok(());
        }
        self.mark_checked(proxied);
        let close = |access: Option<Access>| {
            let witness = access.and_then(Access::witness).or(witness);
            Some(Access::MembersOnly { witness })
        };
        self.change_access(proxied, close).await
    }

    fn mark_checked(&self, proxied: &ProxiedRepository) {
        self.audiences.checked.insert(proxied, self.parts.clock.monotonic());
    }
}
