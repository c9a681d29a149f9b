//! Fetches the missing parts of images in use, and the signatures that their gates need. State: [`FetchQueue`], which the
//! reviews fill.

use std::time::Duration;

use api_types::replication_status::ReplicationState;
use base::backoff::Backoff;
use base::retry_queue::{Backlog, RetryQueue, start_next, work_off};
use cache::ProxiedRepository;
use content::ImageFetch;
use protocol::{Digest, Reference};
use registry::LocalVersion;

use super::names::Version;
use super::review::{Target, summary};
use crate::Placement;

const BACKOFF: Backoff = Backoff::seconds(1, 120);

/// The images that lacked something at their last review.
#[derive(Debug, Default)]
pub(super) struct FetchQueue(RetryQueue<Target>);

impl FetchQueue {
    pub(super) fn replace<'a>(&mut self, targets: impl Iterator<Item = &'a Target>) {
        let mut before = std::mem::take(&mut self.0);
        for target in targets {
            self.0.entry(target.clone()).or_insert_with(|| before.remove(target).unwrap_or_default());
        }
    }

    /// The outcome of the last attempt; `None` if none has ended.
    pub(super) fn outcome(&self, target: &Target) -> Option<Result<(), String>> {
        self.0.get(target)?.outcome.clone()
    }
}

impl Backlog for FetchQueue {
    type Key = Target;
    type Value = ();
    type Work = Target;

    fn items(&mut self) -> &mut RetryQueue<Target> {
        &mut self.0
    }

    fn take(&mut self, now: Duration) -> Option<Target> {
        start_next(&mut self.0, now, |_| true).map(|(target, ())| target.clone())
    }
}

impl Placement {
    /// Works off the queue, for as long as the node runs.
    pub(super) async fn fetch_images_in_use(&self) {
        work_off(&self.in_use.fetches, &self.in_use.fetch, &*self.clock, |target| self.attempt_fetch(target)).await;
    }

    async fn attempt_fetch(&self, target: Target) {
        let outcome = self.fetch_target(&target).await;
        let now = self.clock.monotonic();
        if self.in_use.fetches.lock().0.get_mut(&target).is_some_and(|it| it.settle(outcome, BACKOFF, now)) {
            self.in_use.review.notify_one();
        }
    }

    fn check_allowance(&self) -> Result<(), &'static str> {
        self.site.background_paused_until().map_or(Ok(()), |_| Err(ReplicationState::BudgetUsed.words()))
    }

    /// Whether a set or a hold wants an image. Canaries and rollbacks need no administrator.
    fn is_ordered_fetch(&self, target: &Target, digest: Digest) -> bool {
        let is_in_set = self.in_use.sets().values().any(|set| set.to_fetch.contains(target));
        is_in_set
            || self.model.read(|snapshot| {
                let all = snapshot.tag_overrides().of(&target.scope, target.repository.path());
                all.iter().any(|it| it.hold && it.digest == Some(digest))
            })
    }

    /// Fetches no more than a pull could: the filters of a cache, and its limit to prefetched images, apply.
    async fn fetch_target(&self, target: &Target) -> Result<(), String> {
        self.check_allowance()?;
        let Target { scope, repository: name, version, platforms } = target;
        let cache = self.cache.proxied(name).map(ProxiedRepository::uncounted);
        if let (Some(cache), Version::Tag(tag)) = (&cache, version) {
            let reference = Reference::Tag(tag.clone());
            self.cache.manifest(cache, &reference, false).await.map_err(|error| error.summary())?;
        }
        for LocalVersion { digest, .. } in self.availability(target).await.map_err(|error| summary(&error))?.versions {
            match &cache {
                _ if self.gates.is_denied(&digest) => continue,
                Some(cache) => self.fetch_into_cache(cache, digest, target).await?,
                None => self.fetch_pulled_image(name, digest, platforms, self.is_ordered_fetch(target, digest)).await?,
            }
            let parts = self.content.pull_parts(name, digest, platforms).await.map_err(|error| summary(&error))?;
            self.registry.prepare_pulls(*scope, name, &parts).await.map_err(|error| error.summary())?;
        }
        Ok(())
    }

    async fn fetch_into_cache(&self, cache: &ProxiedRepository, image: Digest, target: &Target) -> Result<(), String> {
        // The tag may have been resolved just now, after the last review.
        self.cache.add_image_in_use(cache, image);
        let fetch = || ImageFetch {
            cache: Some(cache),
            is_background: true,
            is_ordered: true,
            ..ImageFetch::of(&target.repository, image, &target.platforms)
        };
        // Signatures come before the layers, so that a whole image has them.
        self.content.complete_image(fetch().manifests()).await.map_err(|error| summary(&error))?;

        self.content.complete_attachments(fetch().small_parts(), false).await;
        let attempt = self.content.complete_image(fetch()).await.map_err(|error| summary(&error))?;
        attempt.obstacle.map_or(Ok(()), |obstacle| Err(obstacle.summary()))
    }
}
