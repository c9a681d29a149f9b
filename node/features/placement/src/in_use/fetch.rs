//! Fetches the missing parts of images in use, and the signatures that their gates need. State: [`FetchQueue`], which the
//! reviews fill.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::replication_status::ReplicationState;
use base::backoff::Backoff;
use cache::ProxiedRepository;
use content::ImageFetch;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use protocol::{Digest, Reference};
use registry::LocalVersion;

use super::names::Version;
use super::review::{Target, summary};
use crate::Placement;

/// Images that are fetched at once.
const AT_ONCE: usize = 4;

const BACKOFF: Backoff = Backoff::seconds(1, 120);

#[derive(Debug, Default)]
struct Attempts {
    count: u32,
    /// The monotonic time of the next one.
    due: Duration,
    is_running: bool,
    outcome: Option<Result<(), String>>,
}

/// The images that lacked something at their last review.
#[derive(Debug, Default)]
pub(super) struct FetchQueue(BTreeMap<Target, Attempts>);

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

    /// Takes the due image that was tried least often.
    fn take(&mut self, now: Duration) -> Option<Target> {
        let due = self.0.iter_mut().filter(|(_, it)| !it.is_running && it.due <= now);
        let (target, attempts) = due.min_by_key(|(_, it)| (it.count, it.due))?;
        attempts.is_running = true;
        Some(target.clone())
    }

    /// Ends an attempt. Returns whether it succeeded, or failed in a new way.
    fn settle(&mut self, target: &Target, outcome: Result<(), String>, now: Duration) -> bool {
        let Some(last) = self.0.get_mut(target) else { return false };
        let is_news = outcome.is_ok() || last.outcome.as_ref() != Some(&outcome);
        let due = now + BACKOFF.delay(last.count.saturating_add(1));
        *last = Attempts { count: last.count.saturating_add(1), due, is_running: false, outcome: Some(outcome) };
        is_news
    }
}

impl Placement {
    /// Works off the queue, for as long as the node runs.
    pub(super) async fn fetch_images_in_use(&self) {
        // A panic has dropped the attempts of the previous run.
        self.in_use.fetches.lock().0.values_mut().for_each(|attempts| attempts.is_running = false);
        let next = || self.in_use.fetches.lock().take(self.clock.monotonic());
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < AT_ONCE
                && let Some(target) = next()
            {
                running.push(self.attempt_fetch(target));
            }
            let is_waiting = !self.in_use.fetches.lock().0.is_empty();
            tokio::select! {
                Some(()) = running.next() => {}
                () = self.in_use.fetch.notified() => {}
                () = self.clock.sleep(BACKOFF.first), if is_waiting => {}
            }
        }
    }

    async fn attempt_fetch(&self, target: Target) {
        let outcome = self.fetch_target(&target).await;
        if self.in_use.fetches.lock().settle(&target, outcome, self.clock.monotonic()) {
            self.in_use.review.notify_one();
        }
    }

    fn check_allowance(&self) -> Result<(), &'static str> {
        self.site.background_paused_until().map_or(Ok(()), |_| Err(ReplicationState::BudgetUsed.words()))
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
                None => self.fetch_pulled_image(name, digest, platforms).await?,
            }
            for part in self.content.pull_parts(name, digest, platforms).await.map_err(|error| summary(&error))?.parts {
                if part.is_manifest && part.is_judged() {
                    let prepared = self.gates.prepare_pull(*scope, name, &part.digest).await;
                    prepared.map_err(|error| error.summary())?;
                }
            }
        }
        Ok(())
    }

    async fn fetch_into_cache(&self, cache: &ProxiedRepository, image: Digest, target: &Target) -> Result<(), String> {
        // The tag may have been resolved just now, after the last review.
        self.cache.add_image_in_use(cache, image);
        let fetch = || ImageFetch {
            cache: Some(cache),
            is_background: true,
            ..ImageFetch::of(&target.repository, image, &target.platforms)
        };
        // Signatures come before the layers, so that a whole image has them.
        self.content.complete_image(fetch().manifests()).await.map_err(|error| summary(&error))?;

        self.content.complete_attachments(fetch().small_parts(), false).await;
        let attempt = self.content.complete_image(fetch()).await.map_err(|error| summary(&error))?;
        attempt.obstacle.map_or(Ok(()), |obstacle| Err(obstacle.summary()))
    }
}
