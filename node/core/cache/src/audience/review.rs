//! The background review of audiences. It settles the cached repositories that have no row, so that visitors can pull
//! them in a later outage, and it drops the rows of repositories that are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::backoff::Backoff;
use client::ContentSample;
use model::ProjectEntry;
use protocol::{ProjectName, RepositoryName};
use storage::audit::{Audit, AuditFilter, AuditOrder, AuditResource};
use storage::meta::Operation;
use storage::store::StoreError;

use super::{AUDIENCES, Access, StoredAudience, row_key};
use crate::{CacheError, Inner, ProxiedRepository, ProxyCache};

/// The time between reviews, and the time for which a row outlives its repository's content.
const PERIOD: Duration = Duration::from_secs(3600);
/// The pauses while some repositories can't be settled.
const RETRIES: Backoff = Backoff::seconds(2, 600);
/// The most repositories of one cache that were pushed before it became one.
const MAX_PUSHED: usize = 10_000;

/// The most tags of a repository that are searched for one that this site has recorded.
const MAX_SEARCHED_TAGS: usize = 100;

/// The times of the reviews.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    is_running: bool,
    /// The monotonic time of the next review.
    next: Duration,
    failures: u32,
    /// The model's configuration that the last review saw. A change may have made a project public.
    configuration: u64,
}

/// The number of repositories in each public cache that the last review could not settle.
pub(super) type Unsettled = BTreeMap<ProjectName, usize>;

impl ProxyCache {
    /// The public caches with repositories that visitors can't pull because nobody could tell whether they are public, and
    /// the number of those.
    #[must_use]
    pub fn unsettled_audiences(&self) -> Vec<(ProjectName, usize)> {
        self.0.audiences.unsettled.lock().clone().into_iter().collect()
    }

    /// Loads the stored audiences, and settles those that need no request. Call it before the first use.
    pub async fn restore_audiences(&self, audit: &Arc<Audit>) -> Result<(), CacheError> {
        self.0.audiences.audit.get_or_init(|| Arc::clone(audit));
        self.0.reload_audiences().await?;
        if !self.0.parts.store.meta().is_follower() {
            self.0.settle_locally().await?;
        }
        Ok(())
    }
}

impl Inner {
    pub(super) fn review_audiences_soon(&self) {
        let mut schedule = self.audiences.schedule.lock();
        schedule.next = schedule.next.min(self.parts.clock.monotonic() + RETRIES.delay(schedule.failures + 1));
    }

    /// Starts a review if one is due. It may wait for upstreams, so it does not hold up the caller.
    pub(crate) fn review_audiences_if_due(self: &Arc<Self>) {
        let configuration = self.parts.model.configuration_version();
        let now = self.parts.clock.monotonic();
        {
            let mut schedule = self.audiences.schedule.lock();
            if schedule.is_running || (now < schedule.next && schedule.configuration == configuration) {
                return;
            }
            *schedule = Schedule { is_running: true, next: now + PERIOD, configuration, ..*schedule };
        }
        let this = Arc::clone(self);
        self.parts.scope.spawn_untraced("review the audiences of caches", async move {
            let outcome = tokio::select! {
                outcome = this.review_audiences() => outcome,
                () = this.parts.scope.stopping() => Ok(()),
            };
            if let Err(error) = &outcome {
                tracing::debug!(%error, "some cached repositories are not known to be public yet");
                this.review_audiences_soon();
            }
            let mut schedule = this.audiences.schedule.lock();
            schedule.failures = if outcome.is_ok() { 0 } else { schedule.failures.saturating_add(1) };
            schedule.is_running = false;
        });
    }

    #[base::boxed]
    pub(super) async fn review_audiences(self: &Arc<Self>) -> Result<(), CacheError> {
        self.drop_unused_audiences().await?;
        self.reload_audiences().await?;
        let mut outcome = Ok(());
        let mut unreachable = BTreeSet::new();
        let mut unsettled = Unsettled::new();
        for proxied in self.settle_locally().await? {
            if !self.is_partly_public(&proxied.scope) {
                continue;
            }
            if !unreachable.contains(&proxied.scope) {
                let cached = self.index().manifests(proxied.whose()).first().map(|(digest, _)| *digest);
                let sample = cached.map_or(ContentSample::TagList, ContentSample::Manifest);
                let Err(error) = self.check_existing(&proxied, sample, None).await else { continue };
                let is_outage = matches!(&error, CacheError::Upstream(error) if error.is_passing());
                unreachable.extend(is_outage.then_some(proxied.scope));
                outcome = Err(error);
            }
            *unsettled.entry(proxied.repository.project()).or_default() += 1;
        }
        *self.audiences.unsettled.lock() = unsettled;
        outcome
    }

    /// Makes the snapshot agree with the rows.
    pub(crate) async fn reload_audiences(&self) -> Result<(), CacheError> {
        let _writing = self.audiences.writing.lock().await;
        let rows = self.stored_audiences()?.into_iter().filter(|row| row.access.is_public());
        let public: Vec<_> = rows.map(|row| (row.project, row.repository)).collect();
        self.parts.model.replace_found_public(&public);
        Ok(())
    }

    fn stored_audiences(&self) -> Result<Vec<StoredAudience>, CacheError> {
        let rows = AUDIENCES.list(self.parts.store.meta(), "").map_err(StoreError::from)?;
        Ok(rows.into_iter().map(|(_, row)| row).collect())
    }

    async fn drop_unused_audiences(self: &Arc<Self>) -> Result<(), CacheError> {
        let cache = ProxyCache(Arc::clone(self));
        let now = self.parts.clock.now();
        let _writing = self.audiences.writing.lock().await;
        let mut removals = Vec::new();
        for row in self.stored_audiences()?.into_iter().filter(|row| now.since(row.since) > PERIOD) {
            let is_used = match cache.proxied(&row.repository).filter(|it| it.scope == row.project) {
                Some(proxied) => self.has_content(&proxied)?,
                None => self.parts.fetch.site().is_catching_up(),
            };
            if !is_used {
                removals.push(AUDIENCES.removal(row_key(&row.project, &row.repository)));
            }
            tokio::task::coop::consume_budget().await;
        }
        if !removals.is_empty() {
            self.parts.store.meta().put_locals(removals).await.map_err(StoreError::from)?;
        }
        Ok(())
    }

    /// Whether a repository has an image, a part of one, or a tag list.
    fn has_content(&self, proxied: &ProxiedRepository) -> Result<bool, CacheError> {
        let is_cached = {
            let index = self.index();
            let has_any =
                |name| index.has_repository((proxied.scope, name)) || !index.list((proxied.scope, name)).is_empty();
            proxied.repositories().any(has_any)
        };
        Ok(is_cached || self.has_only_pushed_images(proxied)?)
    }

    /// Makes those unsettled repositories public that no login can have filled. Returns the others.
    async fn settle_locally(self: &Arc<Self>) -> Result<Vec<ProxiedRepository>, CacheError> {
        let caches: Vec<_> =
            self.parts.model.read(|snapshot| snapshot.projects().filter(|it| it.proxied.is_some()).cloned().collect());
        let is_alone = self.parts.fetch.site().records().present().keys().len() <= 1;
        let mut unsettled = Vec::new();
        for project in caches {
            let unknown = self.unsettled_repositories(&project).await?;
            let Some(first) = unknown.first() else { continue };
            let has_had_login = self.may_have_had_login(first).await;
            for proxied in unknown {
                // In a mesh, the login of another site may have fetched the content.
                let is_public = self.has_only_pushed_images(&proxied)?
                    || !has_had_login && (is_alone || self.has_asked_upstream_itself(&proxied)?)
                    || is_alone && self.is_all_filled(&proxied);
                if is_public && self.access(&proxied)?.is_none() {
                    self.change_access(&proxied, |access| access.or(Some(Access::Unconfirmed))).await?;
                } else {
                    unsettled.push(proxied);
                }
            }
        }
        Ok(unsettled)
    }

    async fn unsettled_repositories(
        self: &Arc<Self>,
        project: &ProjectEntry,
    ) -> Result<Vec<ProxiedRepository>, CacheError> {
        let cache = ProxyCache(Arc::clone(self));
        let stored = self.parts.store.meta().walk_repositories(Some(&project.name)).collect(MAX_PUSHED).await;
        let mut names: BTreeSet<RepositoryName> = cache.repositories(&project.name);
        names.extend(stored.map_err(StoreError::from)?);
        let mut unknown = Vec::new();
        for name in names {
            let Some(proxied) = cache.proxied(&name).filter(|it| !self.is_found_public(it)) else { continue };
            if matches!(self.access(&proxied)?, None | Some(Access::Unchecked { .. })) && self.has_content(&proxied)? {
                unknown.push(proxied);
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(unknown)
    }

    /// Whether this site has got a tag of a repository from its only upstream. It records such tags, and none that another
    /// site has passed on.
    fn has_asked_upstream_itself(&self, proxied: &ProxiedRepository) -> Result<bool, CacheError> {
        if proxied.upstreams.len() != 1 {
            return Ok(false);
        }
        let meta = self.parts.store.meta();
        let tags = self.index().tags(proxied.whose(), "", MAX_SEARCHED_TAGS);
        for tag in tags {
            let heads = meta.heads(&Self::topic(proxied, &proxied.repository, &tag)).map_err(StoreError::from)?;
            if heads.iter().any(|head| head.record.author() == meta.author()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether an administrator has put all images of a repository into the cache.
    fn is_all_filled(self: &Arc<Self>, proxied: &ProxiedRepository) -> bool {
        let mut images = ProxyCache(Arc::clone(self)).images(&proxied.repository);
        images.retain(|image| image.is_listed);
        !images.is_empty() && images.iter().all(|image| self.index().is_filled(&proxied.scope, &image.digest))
    }

    /// Whether this site has a login for a repository's upstreams, or may have removed one. The audit log does not name
    /// every removal, so any change of an upstream counts.
    async fn may_have_had_login(&self, proxied: &ProxiedRepository) -> bool {
        let has_had_file = proxied.upstreams.iter().any(|upstream| self.bindings.is_bound(&upstream.name));
        if has_had_file || self.has_login(proxied).await {
            return true;
        }
        let Some(audit) = self.audiences.audit.get() else { return true };
        let changes = AuditFilter {
            operations: Some(vec![Operation::Update, Operation::Delete]),
            kinds: Some(vec![AuditResource::Registry]),
            succeeded: Some(true),
            ..AuditFilter::default()
        };
        let found = match audit.drain().await {
            Ok(_) => audit.page(changes, AuditOrder::NewestFirst, 0, 1).await,
            Err(error) => Err(error),
        };
        found.map_or(true, |page| !page.complete || !page.entries.is_empty())
    }
}
