//! The blobs that this site has promised to keep, and those it is about to drop. The two sets never overlap.
//!
//! That alone protects the last copy, regardless of clocks. A site marks blobs before it requests promises and until it
//! has dropped them, so every promise comes from a site that marks later or never. The last site to mark gets none.
//!
//! State: [`KeepLedger`]. Promises are local rows; after a restart each lasts its full time again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use protocol::Digest;
use protocol::identity::NodeKey;
use site::hand_over::{HandOverFuture, HandOverRequest};
use site::keep::{CopyKeeper, KeepFuture, KeepRequest, PROMISED_FOR};
use storage::error::InternalError;
use storage::local_table;
use storage::meta::MetaError;
use storage::scrub::Scrub;
use tokio::sync::MutexGuard;

use crate::Placement;

local_table!(PROMISES: () = "keep/", POSTCARD, Fail);

/// Most blobs that are promised to one peer, and to all.
const MAX_FOR_PEER: usize = 8192;
const MAX_FOR_ALL: usize = 16 * MAX_FOR_PEER;

/// The time that a request waits for its blobs to be read. The reading goes on, for the next request.
const READ_WAIT: Duration = Duration::from_secs(7);

/// The promised blobs and the blobs marked for dropping.
#[derive(Debug, Default)]
pub(super) struct KeepLedger {
    is_loaded: bool,
    /// For each peer's key as text, the monotonic time at which the promise of each blob ends.
    promised: BTreeMap<String, BTreeMap<Digest, Duration>>,
    dropping: Vec<Weak<BTreeSet<Digest>>>,
}

/// Blobs that this site promises to nobody for as long as the value lives.
pub(super) type DroppingBlobs = Arc<BTreeSet<Digest>>;

fn row(peer: &str, blob: &Digest) -> String {
    format!("{peer}/{blob}")
}

impl KeepLedger {
    /// Marks the blobs that are not promised.
    fn mark(&mut self, mut blobs: BTreeSet<Digest>) -> DroppingBlobs {
        for promised in self.promised.values().flat_map(BTreeMap::keys) {
            blobs.remove(promised);
        }
        let marked = Arc::new(blobs);
        self.dropping.retain(|marks| marks.strong_count() > 0);
        self.dropping.push(Arc::downgrade(&marked));
        marked
    }

    /// Whether these blobs can be promised: none is marked, and the limits allow it.
    fn admits(&self, peer: &str, blobs: &[Digest]) -> bool {
        let mut marks = self.dropping.iter().filter_map(Weak::upgrade);
        let of_peer = self.promised.get(peer);
        let new = blobs.iter().filter(|blob| of_peer.is_none_or(|known| !known.contains_key(blob))).count();
        !marks.any(|marks| blobs.iter().any(|blob| marks.contains(blob)))
            && of_peer.map_or(0, BTreeMap::len) + new <= MAX_FOR_PEER
            && self.promised.values().map(BTreeMap::len).sum::<usize>() + new <= MAX_FOR_ALL
    }

    fn add(&mut self, peer: &str, blobs: &[Digest], now: Duration) {
        self.promised.entry(peer.to_owned()).or_default().extend(blobs.iter().map(|blob| (*blob, now + PROMISED_FOR)));
    }

    /// Removes expired promises, and returns the names of their rows.
    fn expire(&mut self, now: Duration) -> Vec<String> {
        let mut ended = Vec::new();
        for (peer, blobs) in &mut self.promised {
            ended.extend(blobs.extract_if(.., |_, until| *until <= now).map(|(blob, _)| row(peer, &blob)));
        }
        self.promised.retain(|_, blobs| !blobs.is_empty());
        ended
    }
}

impl Placement {
    /// Locks the ledger, loading stored promises and removing expired ones.
    async fn keep_ledger(&self) -> Result<MutexGuard<'_, KeepLedger>, MetaError> {
        let mut ledger = self.pruning.ledger.lock().await;
        let (meta, now) = (self.store.meta(), self.clock.monotonic());
        if !ledger.is_loaded {
            for name in PROMISES.keys(meta, "")? {
                if let Some((peer, Ok(blob))) = name.split_once('/').map(|(peer, blob)| (peer, blob.parse())) {
                    ledger.add(peer, &[blob], now);
                }
            }
            ledger.is_loaded = true;
        }
        let ended = ledger.expire(now);
        if !ended.is_empty() {
            self.store.make_room();
            meta.put_locals(ended.into_iter().map(|name| PROMISES.removal(name)).collect()).await?;
        }
        Ok(ledger)
    }

    /// Marks those of the blobs that this site has not promised to keep.
    pub(super) async fn begin_dropping(&self, blobs: BTreeSet<Digest>) -> Result<DroppingBlobs, MetaError> {
        Ok(self.keep_ledger().await?.mark(blobs))
    }

    async fn give_promises(&self, peer: NodeKey, request: KeepRequest) -> Result<Vec<bool>, InternalError> {
        let (meta, peer, name) = (self.store.meta(), peer.to_string(), &request.repository);
        if meta.scope(&name.project())? != Some(request.scope) || self.projects.check_region(name).is_err() {
            return Ok(vec![false; request.manifests.len()]);
        }
        let sound = self.sound_blobs(&request).await?;
        let (mut ledger, mut given, mut rows) = (self.keep_ledger().await?, Vec::new(), Vec::new());
        for (manifest, blobs) in &request.manifests {
            // Check the marks first: once a mark is gone, the store reflects the blobs dropped under it.
            let is_given = blobs.iter().all(|blob| sound.contains(blob))
                && ledger.admits(&peer, blobs)
                && self.holds_pinned(&request, manifest, blobs).await?;
            if is_given {
                ledger.add(&peer, blobs, self.clock.monotonic());
                rows.extend(blobs.iter().map(|blob| PROMISES.row(row(&peer, blob), &())));
            }
            given.push(is_given);
        }
        if !rows.is_empty() {
            meta.put_locals(rows).await?;
        }
        Ok(given)
    }

    /// The blobs of a request that this site has read and found sound, lately or now.
    async fn sound_blobs(&self, request: &KeepRequest) -> Result<BTreeSet<Digest>, InternalError> {
        let mut blobs = Vec::new();
        for (manifest, of_manifest) in &request.manifests {
            if self.holds_pinned(request, manifest, of_manifest).await? {
                blobs.extend_from_slice(of_manifest);
            }
        }
        let (this, (found, sound)) = (self.clone(), tokio::sync::watch::channel(BTreeSet::new()));
        let reading = async {
            let mut verified = Arc::clone(&self.pruning.verified).lock_owned().await;
            let read = async move {
                for blob in blobs {
                    if !this.read_once(&mut verified, blob).await {
                        continue;
                    }
                    found.send_modify(|sound| _ = sound.insert(blob));
                }
            };
            self.scope.run("read the blobs of a promise", read).await
        };
        self.clock.within(READ_WAIT, reading).await.transpose()?;
        Ok(sound.borrow().clone())
    }

    /// Whether this site has read a blob and found it sound, lately or now.
    pub(crate) async fn is_sound(&self, blob: Digest) -> bool {
        self.read_once(&mut *self.pruning.verified.lock().await, blob).await
    }

    async fn read_once(&self, verified: &mut BTreeMap<Digest, Duration>, blob: Digest) -> bool {
        if verified.get(&blob).is_some_and(|at| self.clock.monotonic() < *at + self.pruning.verified_for) {
            return true;
        }
        if verified.len() >= MAX_FOR_ALL {
            verified.clear();
        }
        let scrub =
            Scrub::new(Arc::clone(&self.store), Arc::clone(&self.clock), self.scope.clone(), self.pruning.read_rate);
        let is_sound = scrub.check(&blob).await.is_ok_and(|it| it.blobs > 0 && it.quarantined + it.missing == 0);
        verified.extend(is_sound.then(|| (blob, self.clock.monotonic())));
        is_sound
    }

    /// Whether the manifest is stored and pins these blobs, so that garbage collection leaves them, and their files are here.
    async fn holds_pinned(
        &self,
        request: &KeepRequest,
        manifest: &Digest,
        blobs: &[Digest],
    ) -> Result<bool, InternalError> {
        let (meta, name) = (self.store.meta(), &request.repository);
        base::workers::yield_now().await;
        let pinned = meta.pinned_blobs(name, manifest)?;
        for blob in blobs {
            let size = self.content.blob_size(name, blob)?.filter(|_| pinned.binary_search(blob).is_ok());
            if size.is_none() || self.store.confirmed_size(blob).await? != size {
                return Ok(false);
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(true)
    }
}

impl CopyKeeper for Placement {
    fn promise(&self, peer: NodeKey, request: KeepRequest) -> KeepFuture<'_> {
        Box::pin(async move { self.give_promises(peer, request).await.map_err(io::Error::other) })
    }

    fn take_over(&self, request: HandOverRequest, received: Arc<AtomicU64>) -> HandOverFuture<'_> {
        Box::pin(self.receive_image(request, received))
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn blobs(numbers: std::ops::Range<usize>) -> Vec<Digest> {
        numbers.map(|n| Digest::sha256(&n.to_be_bytes())).collect()
    }

    #[test]
    fn a_blob_is_never_both_promised_and_dropped() {
        let (mut ledger, now) = (KeepLedger::default(), Duration::from_secs(5));
        ledger.add("shop", &blobs(0..1), now);
        let marked = ledger.mark(blobs(0..2).into_iter().collect());
        assert_eq!(Vec::from_iter(marked.iter().copied()), blobs(1..2));
        assert!(ledger.admits("van", &blobs(0..1)) && !ledger.admits("van", &blobs(0..2)));
        drop(marked);
        assert!(ledger.admits("van", &blobs(0..2)));
        assert!(ledger.expire(now + PROMISED_FOR / 2).is_empty());
        assert_eq!(ledger.expire(now + PROMISED_FOR).len(), 1);
        assert_eq!(ledger.mark(blobs(0..2).into_iter().collect()).len(), 2);
    }

    #[test]
    fn one_peer_leaves_room_for_others() {
        let mut ledger = KeepLedger::default();
        ledger.add("shop", &blobs(0..MAX_FOR_PEER), Duration::ZERO);
        let more = blobs(MAX_FOR_PEER..MAX_FOR_PEER + 1);
        assert!(!ledger.admits("shop", &more) && ledger.admits("shop", &blobs(0..9)) && ledger.admits("van", &more));
    }
}
