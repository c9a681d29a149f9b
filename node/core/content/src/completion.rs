//! Completes an image: lists its parts, fetches the missing ones from other sites or through the cache, and lists again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use api_types::replication_status::ReplicationState;
use base::cost::Mutex;
use cache::{CacheError, ProxiedRepository};
use futures::future::join_all;
use protocol::transfer::SMALL_BLOB;
use protocol::{Digest, Reference, RepositoryName};
use transfer::{DownloadPace, FetchError};

use crate::foreign_layers::UnclaimedLayer;
use crate::{ArtifactError, Content, ImagePart, ImageParts, PartRole, Purpose};

/// Concurrent downloads of large parts, and of all parts.
const LARGE_CONCURRENCY: usize = 3;
const CONCURRENCY: usize = 8;

/// An attempt ends after this many failed downloads. Until then a missing part does not hold back the others.
const MAX_FAILURES: usize = 8;

/// Most foreign layers that one attempt asks about. Real images have two for each build of Windows.
const MAX_ASKED: usize = 32;

/// The time in which a source has to confirm that it has the blobs of an image that does not fit.
const CONFIRMATION: Duration = Duration::from_secs(10);

/// An image, and the way to fetch it.
pub struct ImageFetch<'a> {
    /// Its repository.
    pub name: &'a RepositoryName,
    /// Its manifest or index.
    pub digest: Digest,
    /// The platforms of an index; none means all.
    pub platforms: &'a BTreeSet<String>,
    /// Decides whether accessories belong to it.
    pub purpose: Purpose,
    /// Selects the parts to fetch.
    pub filter: &'a (dyn Fn(&ImagePart) -> bool + Sync),
    /// The source; `None`: other sites.
    pub cache: Option<&'a ProxiedRepository>,
    /// The windows, rate and budget; `None`: those of a pull.
    pub pace: Option<Arc<dyn DownloadPace>>,
    /// Whether it keeps to the site's window, rate and monthly allowance, also without a pace.
    pub is_background: bool,
    /// Whether an administrator ordered it, by a policy, a hold or `keep`. No other takes room from the recycle bin.
    pub is_ordered: bool,
    /// Called for each part that has arrived.
    pub progress: &'a (dyn Fn(&ImagePart) + Sync),
}

impl<'a> ImageFetch<'a> {
    /// All that a pull requests, from other sites.
    #[must_use]
    pub fn of(name: &'a RepositoryName, digest: Digest, platforms: &'a BTreeSet<String>) -> Self {
        Self {
            name,
            digest,
            platforms,
            purpose: Purpose::Pull,
            filter: &|_| true,
            cache: None,
            pace: None,
            is_background: false,
            is_ordered: false,
            progress: &|_| {},
        }
    }

    /// Only its manifests and small blobs: all of a signature, and no large SBOM.
    #[must_use]
    pub fn small_parts(self) -> Self {
        Self { filter: &|part| part.is_manifest || part.size <= SMALL_BLOB, ..self }
    }

    /// Only its manifests, after which its parts are known.
    #[must_use]
    pub fn manifests(self) -> Self {
        Self { filter: &|part| part.is_manifest, ..self }
    }
}

/// The cause of a part that is still missing.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FetchObstacle {
    /// The blobs do not fit. Room has been requested.
    #[error("{}", ReplicationState::DiskFull.words())]
    DiskFull,
    /// A window or a budget stops the downloads.
    #[error("{0}")]
    Paused(String),
    /// Other sites did not deliver.
    #[error(transparent)]
    Sites(#[from] FetchError),
    /// The upstream did not deliver.
    #[error(transparent)]
    Upstream(#[from] CacheError),
}

impl FetchObstacle {
    /// The text for a client, without the hosts and files in an upstream's error.
    #[must_use]
    pub fn summary(&self) -> String {
        if let Self::Upstream(error) = self { error.summary() } else { self.to_string() }
    }

    const fn is_absence(&self) -> bool {
        matches!(self, Self::Sites(FetchError::Absent) | Self::Upstream(CacheError::Absent(_)))
    }

    /// Its share of [`MAX_FAILURES`]: none for a quick answer, and all if the other parts would fail too.
    const fn weight(&self) -> usize {
        match self {
            Self::Sites(FetchError::Absent) | Self::Upstream(CacheError::Absent(_)) => 0,
            Self::Sites(FetchError::Unreachable(_) | FetchError::Wrong(_)) => 1,
            Self::Sites(FetchError::Unkept(_) | FetchError::Forbidden(_))
            | Self::Upstream(_)
            | Self::DiskFull
            | Self::Paused(_) => MAX_FAILURES,
        }
    }
}

/// The result of one attempt.
#[derive(Debug, Default)]
pub struct FetchedImage {
    /// The image as it is now.
    pub parts: ImageParts,
    /// The parts that this attempt downloaded.
    pub fetched: Vec<ImagePart>,
    /// The gravest cause, if a selected part is missing.
    pub obstacle: Option<FetchObstacle>,
    queue: VecDeque<ImagePart>,
    failures: usize,
    /// The parts that their source has just reported as absent.
    absent: BTreeSet<Digest>,
}

impl FetchedImage {
    fn fail(&mut self, obstacle: FetchObstacle) {
        self.failures += obstacle.weight();
        self.record(obstacle);
    }

    fn record(&mut self, obstacle: FetchObstacle) {
        self.obstacle = self.obstacle.take().filter(|known| known.weight() >= obstacle.weight()).or(Some(obstacle));
    }

    fn next_part(&mut self) -> Option<ImagePart> {
        self.queue.pop_front().filter(|_| self.failures < MAX_FAILURES)
    }
}

impl Content {
    /// Makes one attempt to complete an image, in which each part is tried once. Gates and blocks are for the caller to
    /// check: a refused image still needs its copies.
    #[base::boxed]
    pub async fn complete_image<'a>(&self, image: ImageFetch<'a>) -> Result<FetchedImage, ArtifactError> {
        let (mut attempt, mut tried) = (FetchedImage::default(), BTreeSet::new());
        let mut asked = BTreeSet::new();
        loop {
            attempt.parts = self.parts_for(image.name, image.digest, image.platforms, image.purpose).await?;
            if self.settle_foreign_layers(&image, &mut attempt, &mut asked).await? {
                continue;
            }
            let mut missing: VecDeque<_> = attempt.parts.missing().copied().filter(image.filter).collect();
            if missing.is_empty() {
                return Ok(FetchedImage { obstacle: None, ..attempt });
            }
            // The images of a deployment can share a layer, which each of their repositories needs.
            let key = |part: &ImagePart| (attempt.parts.repository_of(part, image.name).clone(), part.digest);
            missing.retain(|part| !tried.contains(&key(part)));
            let keys = Vec::from_iter(missing.iter().map(key));
            let received = |part: &ImagePart| image.pace.as_ref().map_or(0, |pace| pace.received(&part.digest));
            let blobs = missing.iter().filter(|part| !part.is_manifest);
            let bytes = blobs.map(|part| part.size.saturating_sub(received(part))).fold(0, u64::saturating_add);
            if attempt.failures < MAX_FAILURES && !self.store.request_room(bytes) {
                attempt.fail(FetchObstacle::DiskFull);
                let source_has = || Box::pin(self.source_has(&image, &attempt.parts, &missing));
                let confirmed = || self.clock.within(CONFIRMATION, source_has());
                if image.is_ordered
                    && self.store.reclaimable().await.is_ok_and(|bytes| bytes > 0)
                    && confirmed().await == Some(true)
                {
                    self.store.await_room(bytes);
                }
            }
            // Manifests first, since they name further parts. Attestations come before the layers, which end a tag's
            // fallback. Siblings come last, since few clients need them.
            let stage = |part: &ImagePart| {
                let is_later = if part.is_manifest { part.is_accessory } else { part.role == PartRole::Runtime };
                (part.role == PartRole::Sibling, !part.is_manifest, is_later)
            };
            let Some(first) = missing.iter().map(stage).min().filter(|_| attempt.failures < MAX_FAILURES) else {
                attempt.obstacle.get_or_insert_with(|| {
                    FetchError::Unkept("parts that were fetched are still missing".into()).into()
                });
                return Ok(attempt);
            };
            tried.extend(missing.iter().zip(keys).filter(|(part, _)| stage(part) == first).map(|(_, key)| key));
            missing.retain(|part| stage(part) == first);
            let small = missing.iter().filter(|part| part.size <= SMALL_BLOB).count();
            // One download saturates a rate limit, and the cache can apply a pace only between whole blobs.
            let is_serial = image.pace.as_ref().is_some_and(|pace| pace.rank().1 < u64::MAX || image.cache.is_some());
            let concurrency =
                if is_serial || image.is_background { 1 } else { CONCURRENCY.min(LARGE_CONCURRENCY + small) };
            let shared = Mutex::new(FetchedImage { queue: missing, ..attempt });
            join_all((0..concurrency).map(|_| self.fetch_queue(&image, &shared))).await;
            attempt = std::mem::take(&mut *shared.lock());
        }
    }

    /// Fetches the signatures and other attachments of a cached image's manifests, and returns the parts of each. No
    /// record names them, and the image does without those that can't be had. `refreshes` asks the upstream anew.
    #[base::boxed]
    pub async fn complete_attachments<'a>(&self, image: ImageFetch<'a>, refreshes: bool) -> Vec<FetchedImage> {
        let (Some(cache), mut found, all) = (image.cache, Vec::new(), BTreeSet::new()) else { return Vec::new() };
        let parts = self.pull_parts(image.name, image.digest, image.platforms).await.unwrap_or_default().parts;
        for part in parts.into_iter().filter(|part| part.is_manifest && part.is_here && part.is_judged()) {
            for digest in self.cache.attachments(cache, &part.digest, refreshes).await {
                found.extend(
                    self.complete_image(ImageFetch { digest, platforms: &all, pace: image.pace.clone(), ..image })
                        .await,
                );
            }
        }
        found
    }

    /// Asks the source about the foreign layers that no record claims, each once, and notes those whose download found
    /// nothing. Returns whether the parts may have changed.
    async fn settle_foreign_layers(
        &self,
        image: &ImageFetch<'_>,
        attempt: &mut FetchedImage,
        asked: &mut BTreeSet<UnclaimedLayer>,
    ) -> Result<bool, ArtifactError> {
        let holder = image.pace.as_ref().and_then(|pace| pace.preferred());
        let absent = std::mem::take(&mut attempt.absent);
        let mut has_changed = false;
        for (layer, response) in &attempt.parts.unclaimed {
            // The site that hands an image over may have got the layer since the last response.
            let is_open = response.is_none_or(|has_layer| !has_layer && holder.is_some());
            if absent.contains(&layer.digest) {
                self.store_layer_response(layer, false).await?;
                asked.insert(layer.clone());
                has_changed = true;
            } else if is_open && image.purpose != Purpose::Run && asked.len() < MAX_ASKED && asked.insert(layer.clone())
            {
                has_changed |= self.ask_for_layer(layer, image.cache, holder).await?;
            }
        }
        Ok(has_changed)
    }

    /// Whether a source has these blobs now, with the sizes that their manifests claim.
    async fn source_has(&self, image: &ImageFetch<'_>, all: &ImageParts, parts: &VecDeque<ImagePart>) -> bool {
        let mut blobs = BTreeMap::<_, Vec<_>>::new();
        for part in parts.iter().filter(|part| !part.is_manifest) {
            let name = all.repository_of(part, image.name);
            let size = match image.cache {
                Some(cache) => self.cache.size_there(cache, &part.digest).await.ok().flatten(),
                None => self.store.meta().recorded_blob(name, &part.digest).ok().and_then(|blob| blob?.size),
            };
            if size != Some(part.size) {
                return false;
            }
            blobs.entry(name).or_default().push(part.digest);
        }
        for (name, blobs) in blobs {
            if image.cache.is_none() && !self.transfers.are_available(name, blobs).await {
                return false;
            }
        }
        true
    }

    async fn fetch_queue(&self, image: &ImageFetch<'_>, attempt: &Mutex<FetchedImage>) {
        let next = || attempt.lock().next_part();
        while let Some(part) = next() {
            let name = attempt.lock().parts.repository_of(&part, image.name).clone();
            match self.fetch_within_site_limits(image, &name, &part).await {
                Ok(was_downloaded) => {
                    attempt.lock().fetched.extend(was_downloaded.then_some(part));
                    (image.progress)(&part);
                }
                // An upstream's failure with an attestation must not hold back the layers.
                Err(obstacle @ FetchObstacle::Upstream(_)) if part.role == PartRole::Attestation => {
                    attempt.lock().record(obstacle)
                }
                Err(obstacle) => {
                    let mut attempt = attempt.lock();
                    attempt.absent.extend(obstacle.is_absence().then_some(part.digest));
                    attempt.fail(obstacle);
                }
            }
        }
    }

    async fn fetch_cached_manifest(&self, cache: &ProxiedRepository, part: &ImagePart) -> Result<(), CacheError> {
        self.cache.manifest(cache, &Reference::Digest(part.digest), false).await?;
        if part.role == PartRole::Attestation && !part.is_accessory {
            self.cache.referrers(cache, &part.digest).await?;
        }
        Ok(())
    }

    /// Applies the site's limits between whole parts, where no pace applies them to each range.
    async fn fetch_within_site_limits(
        &self,
        image: &ImageFetch<'_>,
        name: &RepositoryName,
        part: &ImagePart,
    ) -> Result<bool, FetchObstacle> {
        // Gates and the status need manifests and signatures at any hour.
        let is_large = !part.is_manifest && part.size > crate::remote::SMALL_BLOB;
        if image.is_background {
            if is_large {
                drop(self.site.background_turn().await);
            }
            if let Some(state) =
                self.site.background_barrier().filter(|it| is_large || *it == ReplicationState::BudgetUsed)
            {
                return Err(FetchObstacle::Paused(state.words().into()));
            }
        }
        let was_downloaded = self.fetch_part(image, name, part).await?;
        let is_uncharged = if image.pace.is_some() { image.cache.is_some() } else { image.is_background };
        if was_downloaded && is_uncharged {
            // A manifest can claim any size.
            let row = self.store.meta().blob(name, &part.digest).ok().flatten();
            self.site.charge_background(row.map_or(0, |row| row.size));
        }
        Ok(was_downloaded)
    }

    /// Returns false if nothing was downloaded, as when the cache had the bytes for another repository.
    async fn fetch_part(
        &self,
        image: &ImageFetch<'_>,
        name: &RepositoryName,
        part: &ImagePart,
    ) -> Result<bool, FetchObstacle> {
        let digest = &part.digest;
        match (image.cache, image.pace.clone(), part.is_manifest) {
            (Some(cache), _, true) => {
                let is_sibling = part.role == PartRole::Sibling;
                let is_omitted = || {
                    part.role != PartRole::Runtime && self.cache.source_lacks(cache, &image.digest, digest, is_sibling)
                };
                if is_sibling && is_omitted() {
                    return Ok(false);
                } else if let Err(error) = self.fetch_cached_manifest(cache, part).await {
                    return if is_omitted() { Ok(false) } else { Err(error.into()) };
                }
            }
            (Some(cache), pace, false) => {
                if let Some(pace) = &pace {
                    pace.give_back(pace.allow(0..1).await.map_err(|why| FetchObstacle::Paused(why.to_string()))?);
                }
                let bytes = self.cache.fetch_blob(cache, digest).await?;
                pace.inspect(|pace| pace.arrived(digest, part.size, bytes.unwrap_or(0)));
                return Ok(bytes.is_some());
            }
            (None, _, true) if part.is_unrecorded() && part.needed.is_some() => {
                return Err(
                    FetchError::Unreachable("it is deleted, or its record has not reached this site".into()).into()
                );
            }
            (None, _, true) if part.is_unrecorded() => return Err(crate::remote::records_unavailable().into()),
            (None, Some(pace), true) => self.transfers.paced_manifest(name, digest, pace).await?,
            (None, Some(pace), false) => self.transfers.paced_blob(name, digest, pace).await?,
            (None, None, true) => {
                self.transfers.manifest(name, digest).await?.then_some(()).ok_or(FetchError::Absent)?
            }
            (None, None, false) => self.transfers.whole_blob(name, digest).await?,
        }
        Ok(true)
    }
}
