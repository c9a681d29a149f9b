//! Notices a pull of an image that is not whole here: a client fetches its manifest, and then one of its layers. A tool that
//! only reads manifests and configurations starts no download, nor does an account whose pulls are ignored.
//!
//! State: [`PullWatches`], in memory.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use auth::policy::{Permit, PullRight};
use base::cost::Mutex;
use content::{ArtifactError, ImageParts};
use protocol::{Digest, RepositoryName};

use super::completion::Completion;
use super::settled::{KeyedHasher, Unsettled};
use crate::Registry;

/// The longest time from a manifest to its first blob.
const WATCHED_FOR: Duration = Duration::from_secs(600);

const MAX_WATCHES: usize = 1024;

/// The layers of a manifest that are watched.
const MAX_BLOBS: usize = 256;

/// A manifest that one client has fetched.
#[derive(Debug)]
struct Watch {
    /// A hash of the account, the address and the repository.
    client: u64,
    manifest: Digest,
    /// Hashes of the digests.
    blobs: Vec<u64>,
    /// Its platform in an index, until the client's first request for a layer has recorded that.
    platform: Option<String>,
    since: Duration,
}

/// The manifests of incomplete images that clients fetched lately, oldest first.
#[derive(Debug)]
pub(super) struct PullWatches {
    hasher: KeyedHasher,
    /// Lets blob requests skip the lock while nothing is watched.
    has_any: AtomicBool,
    watches: Mutex<VecDeque<Watch>>,
}

impl PullWatches {
    pub(super) fn new(hasher: KeyedHasher) -> Self {
        Self { hasher, has_any: AtomicBool::new(false), watches: Mutex::default() }
    }

    /// Ends the watches of an image that needs no more fetching.
    pub(super) fn end(&self, manifest: &Digest) {
        self.watches.lock().retain(|watch| watch.manifest != *manifest);
    }

    fn client(&self, permit: &Permit<PullRight>) -> u64 {
        self.hasher.hash_one((&permit.actor().name, permit.actor().via.address, permit.repository()))
    }
}

impl Registry {
    /// Records that a client has fetched a manifest. The future is `None` in the usual case that there is nothing to
    /// do.
    pub(crate) fn watch_manifest<'a>(
        &'a self,
        permit: &'a Permit<PullRight>,
        digest: Digest,
    ) -> Option<impl Future<Output = ()> + 'a> {
        let (settled, name) = (&self.outage.settled, permit.repository());
        let for_all = settled.miss((name, digest)).filter(|_| !permit.ignores_pulls())?;
        let for_client = settled.miss((self.outage.watches.client(permit), digest))?;
        Some(Box::pin(async move {
            if let Err(error) = self.begin_watch(permit, name, digest, for_all).await {
                tracing::debug!(repository = %name, %digest, %error, "the parts of a pulled image can't be listed");
            }
            settled.insert(for_client);
        }))
    }

    async fn begin_watch(
        &self,
        permit: &Permit<PullRight>,
        name: &RepositoryName,
        digest: Digest,
        for_all: Unsettled,
    ) -> Result<(), ArtifactError> {
        let image = self.content.pull_parts(name, digest, &BTreeSet::new()).await?;
        // The first blob is the configuration.
        let layers = || image.parts.iter().filter(|part| !part.is_manifest).skip(1);
        let indexes = self.indexes_of(name, &digest).await?;
        let platform = indexes.first().map(|(_, platform)| platform.clone());
        if layers().all(|layer| layer.is_here) {
            let mut is_whole = image.is_whole();
            for (at, (index, platform)) in indexes.into_iter().enumerate() {
                if at == 0 {
                    self.record_platform(name, &platform)?;
                }
                is_whole &= self.parts_to_complete(name, index, &[platform].into()).await?.is_whole();
            }
            if is_whole {
                self.outage.settled.insert(for_all);
                return Ok(());
            }
        }
        let all = &self.outage.watches;
        let blobs = layers().take(MAX_BLOBS).map(|part| all.hasher.hash_one(part.digest)).collect();
        let since = self.clock.monotonic();
        let watch = Watch { client: all.client(permit), manifest: digest, blobs, platform, since };
        let mut watches = all.watches.lock();
        if watches.len() >= MAX_WATCHES {
            watches.pop_front();
        }
        watches.push_back(watch);
        all.has_any.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Records a client's request for a blob. Images share layers, so only the manifest that it fetched last counts as
    /// pulled.
    pub(crate) fn watch_blob(&self, permit: &Permit<PullRight>, blob: &Digest) {
        let all = &self.outage.watches;
        if !all.has_any.load(Ordering::Relaxed) {
            return;
        }
        let (client, blob) = (all.client(permit), all.hasher.hash_one(blob));
        let is_pulled = |watch: &&mut Watch| watch.client == client && watch.blobs.contains(&blob);
        let pulled = all.watches.lock().iter_mut().rev().find(is_pulled).map(|it| (it.manifest, it.platform.take()));
        if let Some(((digest, platform), scope)) = pulled.zip(permit.project()) {
            // Fallbacks go by the platforms in use, so the record must not wait for the completion.
            if let Some(Err(error)) = platform.map(|it| self.record_platform(permit.repository(), &it)) {
                tracing::debug!(repository = %permit.repository(), %error, "the platform of a pull can't be recorded");
            }
            let (repository, since) = (self.canonical_name(permit.repository()), self.clock.now());
            let platforms = BTreeSet::new();
            self.request_completion(Completion {
                scope,
                repository,
                digest,
                platforms,
                tag: None,
                since,
                is_pulled: true,
            });
        }
    }

    /// Records the platform of a pulled image, and queues what its index adds to these `parts`. That includes the site's
    /// other platforms: all machines get one version of a tag.
    pub(super) async fn complete_indexes(&self, image: &Completion, parts: &ImageParts) -> Result<(), ArtifactError> {
        let (name, own) = (&image.repository, BTreeSet::from_iter(parts.parts.iter().map(|part| part.digest)));
        for (at, (index, platform)) in self.indexes_of(name, &image.digest).await?.into_iter().enumerate() {
            let mut platforms = BTreeSet::new();
            if at == 0 {
                platforms = self.platforms_in_use(name)?;
                self.record_platform(name, &platform)?;
            }
            platforms.insert(platform);
            if self.parts_to_complete(name, index, &platforms).await?.missing().any(|it| !own.contains(&it.digest)) {
                self.request_completion(Completion { digest: index, platforms, is_pulled: false, ..image.clone() });
            }
        }
        Ok(())
    }

    /// Whether a known image lacks its manifest at this site, or parts for the platforms in use.
    pub(crate) async fn lacks_parts(&self, name: &RepositoryName, digest: Digest) -> Result<bool, ArtifactError> {
        let Some(key) = self.outage.settled.miss((name, digest, "whole")) else { return Ok(false) };
        let (meta, reference) = (self.store.meta(), protocol::Reference::Digest(digest));
        if meta.manifest(name, &reference)?.is_none() {
            return Ok(meta.absent_manifest(name, &reference)?.is_some());
        }
        let platforms = self.platforms_here(name).await?;
        let lacks_parts = self.content.pull_parts(name, digest, &platforms).await?.missing().next().is_some();
        if !lacks_parts {
            self.outage.settled.insert(key);
        }
        Ok(lacks_parts)
    }

    /// Forgets which images are complete, because one may have lost a part.
    pub fn recheck_images(&self) {
        self.outage.settled.clear();
    }

    pub(super) fn expire_watches(&self) {
        let (all, now) = (&self.outage.watches, self.clock.monotonic());
        let mut watches = all.watches.lock();
        watches.retain(|watch| now < watch.since + WATCHED_FOR);
        all.has_any.store(!watches.is_empty(), Ordering::Relaxed);
    }
}
