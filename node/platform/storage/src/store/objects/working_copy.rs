//! Eviction: keeps the files of blobs that are in the bucket within a limit, the least recently used going first.
//!
//! A file is evicted only after the bucket has confirmed its object, so nothing goes while the bucket is away.
//! State: an index in memory, which each start rebuilds from the disk.

use std::collections::HashMap;
use std::time::Duration;

use base::cost::Mutex;
use futures::future::join_all;
use protocol::Digest;

use super::{BucketBlobs, PAGE, failure};
use crate::blobs::Listed;
use crate::store::{GcReport, Store, StoreError};

/// The most files in the working copy. The index takes about 150 bytes for each.
const MAX_FILES: usize = 200_000;

/// The interval between checks of the limit, and the pause after a failure.
const PERIOD: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(10);

/// The interval between comparisons of the index with the disk.
const RESCAN: Duration = Duration::from_secs(3600);

/// A file stays this long after its use, unless the disk is full.
const GRACE: Duration = Duration::from_secs(2);

/// The longest wait of a download for disk space, and the interval between its attempts.
const ROOM_WAIT: Duration = Duration::from_secs(30);
const ROOM_POLL: Duration = Duration::from_millis(100);

/// Files evicted at once.
const AT_ONCE: usize = 16;

/// The index of the working copy.
#[derive(Debug, Default)]
pub(super) struct WorkingCopy {
    index: Mutex<Index>,
    evicting: tokio::sync::Mutex<()>,
    /// The sum of all [`Reservation`]s.
    reserved: Mutex<u64>,
}

/// Disk space that a download has yet to fill.
pub(super) struct Reservation<'a> {
    total: &'a Mutex<u64>,
    bytes: u64,
}

impl Reservation<'_> {
    pub(super) fn shrink_to(&mut self, bytes: u64) {
        let bytes = bytes.min(self.bytes);
        *self.total.lock() -= std::mem::replace(&mut self.bytes, bytes) - bytes;
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[derive(Debug, Default)]
struct Index {
    files: HashMap<Digest, Entry>,
    bytes: u64,
    evictions: u64,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    size: u64,
    /// The end of the protection that its last use gave it, by the monotonic clock.
    needed_until: Duration,
}

impl WorkingCopy {
    /// The bytes held, and the number of evictions.
    pub(super) fn totals(&self) -> (u64, u64) {
        let index = self.index.lock();
        (index.bytes, index.evictions)
    }

    fn add(&self, digest: Digest, size: u64, needed_until: Duration) {
        let index = &mut *self.index.lock();
        let entry = index.files.entry(digest).or_insert(Entry { size: 0, needed_until });
        index.bytes = index.bytes - entry.size + size;
        *entry = Entry { size, needed_until: needed_until.max(entry.needed_until) };
    }

    pub(super) fn forget(&self, digest: &Digest) {
        let index = &mut *self.index.lock();
        index.bytes -= index.files.remove(digest).map_or(0, |entry| entry.size);
    }

    /// Chooses files to evict, down to nine tenths of the limits, so that the sorting is rare.
    fn victims(&self, limit: u64, now: Duration) -> Vec<Digest> {
        let index = self.index.lock();
        let (mut bytes, mut count) = (index.bytes, index.files.len());
        if bytes <= limit && count <= MAX_FILES {
            return Vec::new();
        }
        let mut files: Vec<_> = index.files.iter().map(|(digest, entry)| (*digest, *entry)).collect();
        drop(index);
        files.sort_unstable_by_key(|(_, entry)| entry.needed_until);
        let mut victims = Vec::new();
        for (digest, entry) in files {
            if entry.needed_until > now || (bytes <= limit / 10 * 9 && count <= MAX_FILES / 10 * 9) {
                break;
            }
            (bytes, count) = (bytes - entry.size, count - 1);
            victims.push(digest);
        }
        victims
    }
}

impl BucketBlobs {
    /// Adds a new file to the working copy.
    pub(in crate::store) fn track(&self, digest: Digest, size: u64) {
        if !self.engines.meta.is_leaving_bucket().unwrap_or(false) {
            self.working_copy.add(digest, size, self.clock.monotonic() + GRACE);
        }
    }

    /// The bytes that the working copy could have on this disk.
    pub(super) fn room(&self) -> u64 {
        self.working_copy.totals().0.saturating_add(self.engines.room.usable())
    }

    /// The limit in bytes. Half of the room is left to uploads and downloads.
    pub(super) fn limit(&self) -> u64 {
        self.options.working_copy.min(self.room() / 2)
    }

    /// Deletes a file of the working copy.
    pub(in crate::store) async fn discard(&self, digest: &Digest) -> Result<bool, StoreError> {
        self.working_copy.forget(digest);
        Ok(self.engines.blobs.discard(digest).await?)
    }

    /// Waits until the disk has room for a download beside those that run. Without that, they would all fail halfway.
    pub(super) async fn reserve(&self, bytes: u64) -> Result<Reservation<'_>, StoreError> {
        let (total, deadline) = (&self.working_copy.reserved, self.clock.monotonic() + ROOM_WAIT);
        while self.clock.monotonic() < deadline {
            let needed = {
                let mut reserved = total.lock();
                if *reserved + bytes <= self.engines.room.usable() {
                    *reserved += bytes;
                    return Ok(Reservation { total, bytes });
                }
                *reserved + bytes
            };
            if needed <= self.room() {
                self.evict(needed).await?;
            }
            self.clock.sleep(ROOM_POLL).await;
        }
        Err(failure(format!("the disk has no room for a blob of {bytes} bytes from the bucket")))
    }

    /// Evicts until the working copy is within its limit, and the disk has room for `needed` bytes.
    pub(super) async fn evict(&self, needed: u64) -> Result<(), StoreError> {
        let _turn = self.working_copy.evicting.lock().await;
        if self.engines.meta.is_leaving_bucket()? {
            return Ok(());
        }
        let now = if self.engines.room.usable() <= needed { Duration::MAX } else { self.clock.monotonic() };
        let victims = self.working_copy.victims(self.limit().min(self.room().saturating_sub(needed)), now);
        for batch in victims.chunks(AT_ONCE) {
            let evictions: Vec<_> = batch.iter().map(|digest| self.evict_file(*digest)).collect();
            join_all(evictions).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    async fn evict_file(&self, digest: Digest) -> Result<(), StoreError> {
        // The lock's holder may be waiting for a download that waits for this eviction.
        let Some(_lock) = self.locks.try_lock(&digest) else { return Ok(()) };
        let meta = &self.engines.meta;
        let is_needed = match meta.object(&digest)? {
            Some(object) if self.has(&digest, &object).await? => false,
            Some(_) => {
                tracing::error!(%digest, "a blob's object is missing or damaged: its file stays");
                if !meta.is_follower()
                    && let Some(file) = self.sound_file(&digest).await?
                {
                    return self.upload(digest, file, false).await;
                }
                true
            }
            None => meta.held(&digest)?.is_some(),
        };
        if is_needed {
            self.working_copy.forget(&digest);
        } else if self.discard(&digest).await? {
            self.working_copy.index.lock().evictions += 1;
        }
        Ok(())
    }
}

impl Store {
    /// Records the use of a file, and protects it from eviction for `longer` than usual.
    pub(in crate::store) fn touch(&self, digest: &Digest, longer: Duration) {
        let Some(objects) = &self.objects else { return };
        let until = self.clock.monotonic() + GRACE + longer;
        if let Some(entry) = objects.working_copy.index.lock().files.get_mut(digest) {
            entry.needed_until = entry.needed_until.max(until);
        }
    }

    /// Keeps the working copy within its limit and probes the bucket, for as long as it is polled. Every node runs it.
    pub async fn keep_working_copy(&self) {
        if let Some(objects) = &self.objects {
            tokio::join!(self.keep_evicting(objects), objects.probe());
        }
    }

    async fn keep_evicting(&self, objects: &BucketBlobs) {
        let mut next_scan = Duration::ZERO;
        loop {
            let round = async {
                if self.clock.monotonic() >= next_scan {
                    self.scan_working_copy(objects).await?;
                    next_scan = self.clock.monotonic() + RESCAN;
                }
                objects.evict(0).await
            };
            let outcome = Box::pin(round).await.inspect_err(|error| tracing::warn!(%error, "no files can be evicted"));
            self.clock.sleep(if outcome.is_ok() { PERIOD } else { RETRY }).await;
        }
    }

    /// Indexes the files on the disk. A follower also removes those whose blobs the leader has collected.
    pub(super) async fn scan_working_copy(&self, objects: &BucketBlobs) -> Result<(), StoreError> {
        let (meta, mut after, mut has_more) = (self.meta(), None, true);
        while has_more {
            let (page, more) = self.engines.blobs.list(after, PAGE).await?;
            for Listed { digest, size } in page {
                after = Some(digest);
                let Some(_lock) = self.locks.try_lock(&digest) else { continue };
                if meta.object(&digest)?.is_some() {
                    objects.working_copy.add(digest, size, Duration::ZERO);
                } else if meta.is_follower() && meta.held(&digest)?.is_none() {
                    objects.working_copy.forget(&digest);
                    self.remove(&digest).await?;
                }
            }
            has_more = more;
        }
        if meta.is_follower() {
            self.empty_trash(&mut GcReport::default(), self.engines.room.is_tight()).await?;
        }
        objects.count_only_on_disk().await.map(drop)
    }
}
