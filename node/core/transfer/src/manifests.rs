//! Downloads of manifests that other sites pushed. The small blobs of each follow it, so that its configuration or
//! signature is here when the uplink is down.
//!
//! State: [`ManifestDownloads`]. A crash loses nothing: the store knows which manifests are absent.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use api_types::inspect::TransferKind;
use base::backoff::Backoff;
use base::cost::Mutex;
use base::workers::slots::{Tenant, WorkLimits, WorkSlots};
use bytes::{Bytes, BytesMut};
use protocol::manifest::MAX_BYTES;
use protocol::tree::GROUP;
use protocol::{Digest, Manifest, MediaType, Reference, RepositoryName};
use storage::meta::PublishManifest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::rate_limited::Throttle;
use crate::source::{ContentSource, ContentStream, SourceError, WantedContent};
use crate::{BEGINS, FetchBasis, FetchError, TransferSubject, TransferTrail, Transfers};

/// Downloads for pulls at the same time. Lists and the background have slots of their own.
const AT_ONCE: usize = 64;

const BACKOFF: Backoff = Backoff::seconds(5, 600);

/// Most small blobs that follow a manifest. Its download keeps a slot meanwhile, and it may name thousands.
const MAX_SMALL_BLOBS: usize = 32;

/// Most failures that are remembered.
const MAX_FAILURES: usize = 100_000;

pub(super) type Item = (RepositoryName, Digest);

/// Has a value once the manifest is stored or has failed, and is closed after its small blobs.
pub(super) type Outcome = watch::Receiver<Option<Result<bool, FetchError>>>;

/// Running and failed downloads.
#[derive(Debug)]
pub(super) struct ManifestDownloads {
    pull_slots: Arc<Semaphore>,
    /// Projects take turns to wait for such a slot.
    pull_turns: WorkSlots,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    running: BTreeMap<Item, Outcome>,
    /// The failure count and next retry time of each manifest.
    failed: BTreeMap<Item, (u32, Duration)>,
}

impl Default for ManifestDownloads {
    fn default() -> Self {
        let pull_turns = WorkSlots::new(WorkLimits::for_pulls(AT_ONCE, AT_ONCE * 3 / 4));
        Self { pull_slots: Arc::new(Semaphore::new(AT_ONCE)), pull_turns, state: Mutex::default() }
    }
}

impl State {
    fn running(&self, item: &Item) -> Option<Outcome> {
        self.running.get(item).filter(|outcome| outcome.has_changed().is_ok()).cloned()
    }

    fn end(&mut self, item: Item, has_failed: bool, now: Duration) {
        self.running.remove(&item);
        let failures = self.failed.remove(&item).map_or(0, |(failures, _)| failures);
        if has_failed {
            if self.failed.len() >= MAX_FAILURES {
                self.failed.pop_first();
            }
            self.failed.insert(item, (failures + 1, now + BACKOFF.delay(failures + 1)));
        }
    }
}

impl ManifestDownloads {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn running(&self, item: &Item) -> Option<Outcome> {
        self.state().running(item)
    }

    /// Returns the retry time of a manifest whose last download failed. Pulls retry at once.
    pub(super) fn retry_at(&self, item: &Item) -> Option<Duration> {
        self.state().failed.get(item).map(|(_, due)| *due)
    }
}

impl Transfers {
    /// Makes sure that a manifest is stored here; `false` when no record keeps it alive.
    pub async fn manifest(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool, FetchError> {
        let item = (repository.clone(), *digest);
        if self.is_absent(&item)? {
            self.check_region(repository)?;
            let arrival = async {
                let tenant = self.scope_of(repository).map_or(Tenant::Operator, Tenant::Project);
                let turn = match self.0.manifests.running(&item) {
                    None => Some(self.0.manifests.pull_turns.take(tenant).await.ok()?),
                    Some(_) => None,
                };
                let mut outcome = self.start_in_turn(item, &self.0.manifests.pull_slots).await?;
                if let Some(turn) = turn {
                    // The download keeps its slot after the caller has left, so it keeps the turn too.
                    let mut running = outcome.clone();
                    self.0.parts.scope.spawn("turn of a manifest", async move {
                        while running.changed().await.is_ok() {}
                        drop(turn);
                    });
                }
                outcome.wait_for(Option::is_some).await.ok()?.clone()
            };
            let outcome = self.0.parts.clock.within(BEGINS, arrival).await.flatten();
            if outcome.ok_or_else(|| FetchError::Unreachable("the manifest did not arrive in time".into()))?? {
                return Ok(true);
            }
        }
        Ok(self.0.parts.store.meta().manifest(repository, &Reference::Digest(*digest))?.is_some())
    }

    /// Fetches a manifest for another site. A recent failure is not retried, so such requests can't loop.
    pub async fn manifest_on_order(&self, repository: &RepositoryName, digest: &Digest) {
        let due = self.0.manifests.retry_at(&(repository.clone(), *digest));
        if due.is_none_or(|due| due <= self.0.parts.clock.monotonic()) {
            drop(self.manifest(repository, digest).await);
        }
    }

    pub(super) fn is_absent(&self, (repository, digest): &Item) -> Result<bool, FetchError> {
        Ok(self.0.parts.store.meta().absent_manifest(repository, &Reference::Digest(*digest))?.is_some())
    }

    /// Joins the running download of a manifest, or starts one when one of `slots` is free.
    pub(super) async fn start_in_turn(&self, item: Item, slots: &Arc<Semaphore>) -> Option<Outcome> {
        match self.0.manifests.running(&item) {
            None => Some(self.start(item, Arc::clone(slots).acquire_owned().await.ok()?)),
            running => running,
        }
    }

    /// Starts a download, which continues if its callers disconnect.
    pub(super) fn start(&self, item: Item, slot: OwnedSemaphorePermit) -> Outcome {
        let mut state = self.0.manifests.state();
        if let Some(running) = state.running(&item) {
            return running;
        }
        let ((tell, outcome), fetch) = (watch::channel(None), self.clone());
        state.running.insert(item.clone(), outcome.clone());
        drop(state);
        self.0.parts.scope.spawn("manifest of another site", async move {
            let work = async {
                let stored = fetch.download_manifest(&item, Throttle::default()).await?;
                if let Some(manifest) = &stored {
                    tell.send_replace(Some(Ok(true)));
                    fetch.small_blobs(&item.0, manifest).await;
                }
                Ok::<_, FetchError>(stored.is_some())
            };
            let result = tokio::select! {
                result = work => result,
                () = fetch.0.parts.scope.stopping() => return,
            };
            if let Err(why) = &result {
                tracing::debug!(repository = %item.0, digest = %item.1, %why, "a manifest could not be fetched");
            }
            fetch.0.manifests.state().end(item, result.is_err(), fetch.0.parts.clock.monotonic());
            tell.send_replace(Some(result));
            drop(slot);
        });
        outcome
    }

    /// The manifest, if this call stored it.
    pub(super) async fn download_manifest(
        &self,
        item: &Item,
        throttle: Throttle,
    ) -> Result<Option<Manifest>, FetchError> {
        if !self.is_absent(item)? {
            return Ok(None);
        }
        let (repository, digest) = item;
        let (Some(scope), Some(peers)) = (self.scope_of(repository), self.peers(throttle, Vec::new())) else {
            return Ok(None);
        };
        let said = self.said(scope, repository, digest)?;
        if !said.has_record {
            return Ok(None);
        }
        let wanted = WantedContent {
            repository: repository.clone(),
            project: Some(scope),
            digest: *digest,
            size: said.size,
            root: said.root,
            image: Some(*digest),
            basis: FetchBasis::Project(scope),
        };
        let trail = self.begin_transfer(TransferSubject::of(&wanted, TransferKind::Manifest));
        let outcome = self.receive_manifest(&peers, &wanted, said.media_type, &trail).await;
        trail.ended(outcome)
    }

    async fn receive_manifest(
        &self,
        peers: &dyn ContentSource,
        wanted: &WantedContent,
        kind: Option<MediaType>,
        trail: &TransferTrail,
    ) -> Result<Option<Manifest>, FetchError> {
        let WantedContent { repository, digest, project, .. } = wanted;
        let bytes = loop {
            match whole(peers, wanted, trail).await {
                Ok(bytes) => break bytes,
                Err(_) if peers.has_another_source() => {}
                Err(SourceError::Absent(_)) => return Err(FetchError::Absent),
                Err(SourceError::Unreachable(why) | SourceError::Broken(why)) => {
                    return Err(FetchError::Unreachable(why));
                }
            }
        };
        let actual = Digest::of(digest.algorithm(), &bytes);
        if actual != *digest {
            peers.misled(wanted);
            return Err(FetchError::Wrong(format!("its digest is {actual}")));
        }
        let parsed = self
            .parse_in_turn(repository, bytes.clone(), move |it| Manifest::parse(it, kind.as_ref()))
            .await?
            .map_err(|why| FetchError::Wrong(format!("the manifest can't be read: {why}")))?;
        let store = &self.0.parts.store;
        let receive = PublishManifest::of(repository, *digest, &parsed, bytes, store.due(), self.0.act());
        let taken = store.receive(PublishManifest { project: *project, sparse: true, ..receive }).await?;
        Ok(taken.then_some(parsed))
    }

    /// Fetches a manifest's small blobs. Those that do not arrive now are fetched on demand.
    async fn small_blobs(&self, repository: &RepositoryName, manifest: &Manifest) {
        for digest in first_small_blobs(manifest) {
            if let Err(why) = self.whole_blob(repository, &digest).await {
                tracing::debug!(%digest, %repository, %why, "a small blob of an image could not be fetched");
                if matches!(why, FetchError::Unreachable(_)) {
                    return;
                }
            }
        }
    }
}

fn first_small_blobs(manifest: &Manifest) -> Vec<Digest> {
    let small = manifest.required_blobs().filter(|blob| blob.size <= GROUP as u64);
    small.take(MAX_SMALL_BLOBS).map(|blob| blob.digest).collect()
}

/// Reads a whole manifest into memory.
async fn whole(
    source: &dyn ContentSource,
    wanted: &WantedContent,
    trail: &TransferTrail,
) -> Result<Bytes, SourceError> {
    let ContentStream { size, mut pieces, .. } = source.open(wanted, 0, trail).await?;
    trail.identify(wanted.digest, size);
    let size = usize::try_from(size).unwrap_or(usize::MAX);
    if size > MAX_BYTES {
        return Err(SourceError::Broken(format!("a manifest of {size} bytes is too large")));
    }
    let mut all = BytesMut::with_capacity(size);
    while let Some(piece) = pieces.next().await.map_err(|error| trail.broke_off(error))? {
        if all.len() + piece.len() > size {
            return Err(SourceError::Broken("more bytes than were announced".into()));
        }
        all.extend_from_slice(&piece);
    }
    Ok(all.freeze())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_configuration_and_few_layers_follow_a_manifest() {
        let digest = |n: u8| Digest::sha256(&[n]);
        let blob = |n| json!({ "mediaType": "application/octet-stream", "digest": digest(n).to_string(), "size": 1 });
        let (kind, layers) = ("application/vnd.oci.image.manifest.v1+json", (1..200).map(blob).collect::<Vec<_>>());
        let body = json!({ "schemaVersion": 2, "mediaType": kind, "config": blob(0), "layers": layers });
        let small = first_small_blobs(&Manifest::parse(&Bytes::from(body.to_string()), None).unwrap());
        assert_eq!((small.len(), small[0]), (MAX_SMALL_BLOBS, digest(0)));
    }
}
