//! Fetches the missing parts of images that were pulled here, in the background.
//!
//! State: [`CompletionQueue`]. An entry is stored as a local value once the client's own downloads have ended, so it
//! outlives a restart while it waits for a window or for the uplink.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api_types::images::IncompleteImage;
use base::backoff::Backoff;
use base::retry_queue::{Backlog, Retry, RetryQueue, start_next, work_off};
use cache::CacheError;
use content::{ArtifactError, FetchObstacle, ImageFetch, ImageParts, Purpose};
use futures::future::BoxFuture;
use projects::COMPLETE_PULLS;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::MetaError;

use crate::Registry;

// The next pull of such an image queues it again.
local_table!(INCOMPLETE: Completion = "incomplete-image ", JSON, Discard);

/// Most entries of one project, and of all.
const MAX_EACH: usize = 512;
const MAX_ENTRIES: usize = 4096;

/// The time after a client's last request before the site checks for parts that it skipped.
const QUIET: Duration = Duration::from_millis(500);

const BACKOFF: Backoff = Backoff::seconds(1, 60);

/// An image is given up after this time, which includes the start of a new month's budget.
const GIVE_UP: Duration = Duration::from_secs(35 * 24 * 3600);

/// Makes one attempt to fetch an image's platforms from other sites, within the limits of the replication policies.
/// The error is the obstacle.
pub(super) type ImageFetcher =
    Arc<dyn Fn(RepositoryName, Digest, BTreeSet<String>) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// An image to complete.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Completion {
    pub(super) scope: ScopeId,
    pub(super) repository: RepositoryName,
    pub(super) digest: Digest,
    /// For an index; none means all.
    pub(super) platforms: BTreeSet<String>,
    /// Set if a client asked for this tag and got an earlier version. The entry ends when the tag moves on.
    pub(super) tag: Option<Tag>,
    pub(super) since: Timestamp,
    /// Whether a client's request for a layer started it.
    #[serde(skip)]
    pub(super) is_pulled: bool,
}

impl Completion {
    fn key(&self) -> Key {
        (self.scope, self.repository.clone(), self.digest)
    }

    fn stored_name(&self) -> String {
        format!("{} {}@{}", self.scope, self.repository, self.digest)
    }
}

type Key = (ScopeId, RepositoryName, Digest);

#[derive(Debug)]
pub(super) struct Entry {
    image: Completion,
    is_stored: bool,
}

/// The images that wait, or are being fetched.
#[derive(Debug, Default)]
pub(super) struct CompletionQueue(RetryQueue<Key, Entry>);

/// The result of one attempt.
enum Attempt {
    /// The image is whole, or no longer wanted.
    Done,
    /// A client or a policy is still downloading parts of it.
    Busy,
    Failed(String),
}

impl Backlog for CompletionQueue {
    type Key = Key;
    type Value = Entry;
    type Work = Completion;

    fn items(&mut self) -> &mut RetryQueue<Key, Entry> {
        &mut self.0
    }

    /// Takes the due image that has failed least, among the projects that have none running.
    fn take(&mut self, now: Duration) -> Option<Completion> {
        let busy: Vec<_> =
            self.0.values().filter(|entry| entry.is_running).map(|entry| entry.value.image.scope).collect();
        Some(start_next(&mut self.0, now, |key| !busy.contains(&key.0))?.1.image.clone())
    }
}

impl CompletionQueue {
    /// Adds an image, or postpones its first attempt. Returns false if the queue is full.
    fn add(&mut self, image: Completion, due: Duration, is_stored: bool) -> bool {
        if let Some(entry) = self.0.get_mut(&image.key()) {
            entry.due = if entry.value.is_stored { entry.due.min(due) } else { due };
            if !entry.value.image.platforms.is_empty() {
                entry.value.image.platforms.extend(image.platforms);
            }
            return true;
        }
        let has_room =
            self.0.len() < MAX_ENTRIES && self.0.keys().filter(|key| key.0 == image.scope).count() < MAX_EACH;
        if has_room {
            self.0.insert(image.key(), Retry::new(Entry { image, is_stored }, due));
        }
        has_room
    }

    /// Records the result of an attempt. Returns whether a stored entry has ended.
    fn settle(&mut self, image: &Completion, attempt: Attempt, now: Duration) -> bool {
        let key = &image.key();
        let Some(entry) = self.0.get_mut(key) else { return false };
        entry.is_running = false;
        match attempt {
            // Another platform was pulled during the attempt.
            Attempt::Done if entry.value.image.platforms != image.platforms => {}
            Attempt::Done => return self.0.remove(key).is_some_and(|entry| entry.value.is_stored),
            Attempt::Busy => entry.due = now + QUIET,
            Attempt::Failed(obstacle) => _ = entry.settle(Err(obstacle), BACKOFF, now),
        }
        false
    }

    pub(super) fn contains(&self, scope: ScopeId, repository: &RepositoryName, digest: Digest) -> bool {
        self.0.contains_key(&(scope, repository.clone(), digest))
    }

    /// The number of images, and the first `shown` of them.
    pub(super) fn status(&self, shown: usize) -> (u64, Vec<IncompleteImage>) {
        let show = |Retry { value: Entry { image, .. }, outcome, .. }: &Retry<Entry>| IncompleteImage {
            image: format!("{}@{}", image.repository, image.digest),
            since: image.since,
            obstacle: outcome.clone().and_then(Result::err),
        };
        (self.0.len() as u64, self.0.values().take(shown).map(show).collect())
    }
}

impl Registry {
    pub(super) fn request_completion(&self, image: Completion) {
        let (repository, digest) = (image.repository.clone(), image.digest);
        if !self.outage.queue.lock().add(image, self.clock.monotonic() + QUIET, false) {
            tracing::warn!(%repository, %digest, "too many images are incomplete: this one stays so until its next pull");
        }
        self.outage.wake.notify_one();
    }

    /// Queues the layers of a pushed index that are only at other sites. The entry is stored before the push is answered.
    pub(crate) async fn complete_pushed_index(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<(), MetaError> {
        let (repository, platforms, since) = (name.clone(), BTreeSet::new(), self.clock.now());
        if self.content.pull_parts(name, digest, &platforms).await.is_ok_and(|image| image.is_whole()) {
            return Ok(());
        }
        let image = Completion { scope, repository, digest, platforms, tag: None, since, is_pulled: false };
        INCOMPLETE.put(self.store.meta(), image.stored_name(), &image).await?;
        let mut queue = self.outage.queue.lock();
        // A pull may have queued some of its platforms.
        queue.0.remove(&image.key());
        if !queue.add(image, Duration::ZERO, true) {
            tracing::warn!(repository = %name, %digest, "too many images are incomplete: this one waits for a restart");
        }
        self.outage.wake.notify_one();
        Ok(())
    }

    /// Takes an image out of the queue, because its layers were dropped on purpose.
    pub async fn cancel_completion(&self, key: (ScopeId, RepositoryName, Digest)) -> Result<(), MetaError> {
        let Some(entry) = self.outage.queue.lock().0.remove(&key).filter(|entry| entry.value.is_stored) else {
            return Ok(());
        };
        INCOMPLETE.remove(self.store.meta(), entry.value.image.stored_name()).await
    }

    pub(super) fn load_completions(&self) -> Result<(), MetaError> {
        let stored = INCOMPLETE.list(self.store.meta(), "")?;
        let mut queue = self.outage.queue.lock();
        for (_, image) in stored {
            queue.add(image, Duration::ZERO, true);
        }
        Ok(())
    }

    /// Works off the queue, for as long as the node runs.
    pub(super) async fn complete_queued_images(&self, fetcher: &ImageFetcher) {
        let attempt = |image| Box::pin(self.run_completion(image, Arc::clone(fetcher)));
        work_off(&self.outage.queue, &self.outage.wake, &*self.clock, attempt).await;
    }

    async fn run_completion(&self, image: Completion, fetcher: ImageFetcher) {
        let (this, own) = (self.clone(), image.clone());
        // In a task of its own, so that a panic does not leave the entry running.
        let attempt = self.scope.run("attempt to complete an image", async move {
            tokio::select! {
                attempt = Box::pin(this.attempt_completion(&own, &fetcher)) => attempt.map_err(|error| error.to_string()),
                () = this.scope.stopping() => Ok(Attempt::Busy),
            }
        });
        let attempt = attempt.await.unwrap_or_else(|lost| Err(lost.to_string())).unwrap_or_else(Attempt::Failed);
        let is_done = matches!(attempt, Attempt::Done);
        let was_stored = self.outage.queue.lock().settle(&image, attempt, self.clock.monotonic());
        if was_stored && let Err(error) = INCOMPLETE.remove(self.store.meta(), image.stored_name()).await {
            tracing::debug!(%error, "a completed image is checked once more after a restart");
        }
        if is_done {
            self.outage.watches.end(&image.digest);
            self.review_fallbacks(Some(&image.repository)).await;
        }
    }

    /// The parts that follow a pull. A cache leaves out other platforms, whose manifests count against an upstream's limit.
    pub(super) async fn parts_to_complete(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<ImageParts, ArtifactError> {
        let purpose = if self.is_proxied(name) { Purpose::Attested } else { Purpose::Pull };
        self.content.parts_for(name, digest, platforms, purpose).await
    }

    async fn attempt_completion(&self, image: &Completion, fetcher: &ImageFetcher) -> Result<Attempt, ArtifactError> {
        let Completion { repository: name, digest, platforms, .. } = image;
        let is_deployment = !self.content.images_named_by(name, *digest)?.is_empty();
        // A deployment has no platform of its own, so its tag waits for those of the site.
        let platforms = &if is_deployment { self.platforms_here(name).await? } else { platforms.clone() };
        let parts = self.parts_to_complete(name, *digest, platforms).await?;
        if parts.missing().any(|part| self.transfers.is_downloading(&part.digest)) {
            return Ok(Attempt::Busy);
        } else if image.is_pulled {
            self.complete_indexes(image, &parts).await?;
        }
        let is_whole = parts.missing().next().is_none();
        if is_whole && is_deployment {
            // Nobody pulls its images before the tag has moved, so nothing else would ask for what their gates need.
            self.prepare_pulls(image.scope, name, &parts).await?;
        }
        if is_whole || !self.is_still_wanted(image, &parts)? {
            return Ok(Attempt::Done);
        }
        let is_new = |entry: &mut Retry<Entry>| !std::mem::replace(&mut entry.value.is_stored, true);
        if self.outage.queue.lock().0.get_mut(&image.key()).is_some_and(is_new) {
            INCOMPLETE.put(self.store.meta(), image.stored_name(), image).await?;
        }
        let Some(cache) = self.cache.proxied(name) else {
            let fetched = fetcher(name.clone(), *digest, platforms.clone()).await;
            if is_deployment && fetched.is_ok() {
                let parts = self.parts_to_complete(name, *digest, platforms).await?;
                self.prepare_pulls(image.scope, name, &parts).await?;
            }
            return Ok(fetched.map_or_else(Attempt::Failed, |()| Attempt::Done));
        };
        let cache = cache.uncounted();
        let fetch = || ImageFetch {
            cache: Some(&cache),
            is_background: true,
            purpose: Purpose::Attested,
            ..ImageFetch::of(name, *digest, platforms)
        };
        let known = self.content.complete_image(fetch().manifests()).await?;
        if known.parts.parts.iter().map(|part| part.size).fold(0, u64::saturating_add) > self.cache.capacity(&cache) {
            tracing::warn!(repository = %name, %digest, "an image is larger than its cache, and stays incomplete");
            return Ok(Attempt::Done);
        }
        let attempt = if known.parts.is_known() { self.content.complete_image(fetch()).await? } else { known };
        Ok(match attempt.obstacle {
            None
            | Some(FetchObstacle::Upstream(CacheError::Absent(_) | CacheError::NotTaken(_) | CacheError::Pinned)) => {
                Attempt::Done
            }
            Some(obstacle) => Attempt::Failed(obstacle.summary()),
        })
    }

    fn is_still_wanted(&self, image: &Completion, parts: &ImageParts) -> Result<bool, ArtifactError> {
        let name = &image.repository;
        let is_current = match &image.tag {
            Some(tag) => self.newest_version(name, tag)? == Some(image.digest),
            // Otherwise it was evicted or deleted since the pull.
            None => parts.parts.first().is_some_and(|manifest| manifest.is_here),
        };
        let is_awaited_deployment = image.tag.is_some() && !parts.needed.is_empty();
        Ok(is_current
            && self.clock.now().since(image.since) < GIVE_UP
            && self.projects.keeps_name(image.scope, &name.project())?
            && (self.is_switched_on(name, COMPLETE_PULLS)
                || is_awaited_deployment
                || self.content.is_pushed_here(name, &image.digest)?)
            && self.projects.check_region(name).is_ok()
            && !self.gates.is_denied(&image.digest))
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn image(project: u8, number: usize) -> Completion {
        let (repository, digest) = ("p/app".parse().unwrap(), Digest::sha256(&number.to_be_bytes()));
        let (scope, platforms) = (ScopeId([project; 32]), BTreeSet::new());
        Completion { scope, repository, digest, platforms, tag: None, since: Timestamp(0), is_pulled: false }
    }

    #[test]
    fn one_project_neither_fills_the_queue_nor_holds_up_another() {
        let (mut queue, now) = (CompletionQueue::default(), Duration::ZERO);
        assert_eq!((0..2 * MAX_EACH).filter(|n| queue.add(image(1, *n), now, false)).count(), MAX_EACH);
        assert!(queue.add(image(2, 0), now, false));
        let running: Vec<_> = std::iter::from_fn(|| queue.take(now)).collect();
        assert_eq!(running.iter().map(|image| image.scope.0[0]).collect::<Vec<_>>(), [1, 2]);
        queue.settle(&running[1], Attempt::Failed("offline".into()), now);
        assert!(queue.take(now).is_none() && queue.take(BACKOFF.first).is_some());
    }
}
