//! A cache of open files for recently read blobs, so that a popular small blob costs a read and no open.
//!
//! State: a bounded table in memory. A handle stays valid after its file is renamed or unlinked, so a stale one would
//! keep serving quarantined or removed bytes. Callers therefore call [`Handles::forget`] after changing a file name,
//! and an open that began earlier is not cached, which its epoch shows. Other programs and failing disks give no
//! notice, so a handle expires after one second.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::FastMap;
use base::cost::Mutex;
use protocol::Digest;

use super::OpenBlob;

/// Maximum cached handles across all shards. Each costs a file descriptor.
const KEPT: usize = 512;
const SHARDS: usize = 16;
/// The lifetime of a cached handle.
const TRUSTED: Duration = Duration::from_secs(1);

/// Open files by digest.
#[derive(Debug)]
pub(super) struct Handles {
    shards: [Mutex<Shard>; SHARDS],
    clock: AtomicU64,
}

#[derive(Debug, Default)]
struct Shard {
    /// Incremented by each [`Handles::forget`].
    epoch: u64,
    open: FastMap<Digest, Entry>,
}

#[derive(Debug)]
struct Entry {
    blob: OpenBlob,
    used: u64,
    /// By the monotonic clock.
    opened: Duration,
}

/// The epoch and time at which an open began. Required to cache the handle.
#[derive(Clone, Copy, Debug)]
pub(super) struct Began(u64, Duration);

impl Default for Handles {
    fn default() -> Self {
        Self { shards: std::array::from_fn(|_| Mutex::default()), clock: AtomicU64::new(0) }
    }
}

impl Handles {
    fn shard(&self, digest: &Digest) -> std::sync::MutexGuard<'_, Shard> {
        let shard = usize::from(digest.hash()[0]) % SHARDS;
        self.shards[shard].lock()
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the cached handle or, on a miss, the token needed to cache one.
    pub(super) fn get(&self, digest: &Digest, now: Duration) -> Result<OpenBlob, Began> {
        let mut shard = self.shard(digest);
        let epoch = shard.epoch;
        match shard.open.get_mut(digest).filter(|entry| now < entry.opened + TRUSTED) {
            Some(entry) => {
                entry.used = self.tick();
                Ok(entry.blob.clone())
            }
            None => Err(Began(epoch, now)),
        }
    }

    /// Caches a handle, unless a file name in its shard changed since the open began. Evicts the least recently used
    /// handle if the shard is full.
    pub(super) fn keep(&self, digest: &Digest, blob: &OpenBlob, began: Began) {
        let used = self.tick();
        let mut shard = self.shard(digest);
        if shard.epoch != began.0 {
            return;
        }
        if shard.open.len() >= KEPT / SHARDS && !shard.open.contains_key(digest) {
            let oldest = shard.open.iter().min_by_key(|(_, entry)| entry.used).map(|(digest, _)| *digest);
            if let Some(oldest) = oldest {
                shard.open.remove(&oldest);
            }
        }
        shard.open.insert(*digest, Entry { blob: blob.clone(), used, opened: began.1 });
    }

    /// Invalidates the handle for a digest. Call it after renaming or removing the file.
    pub(super) fn forget(&self, digest: &Digest) {
        let mut shard = self.shard(digest);
        shard.epoch += 1;
        shard.open.remove(digest);
    }
}

#[cfg(test)]
mod tests {

    use base::os::RealDisk;
    use base::os::scratch::Scratch;
    use protocol::io::{Access, FileSystem};

    use super::*;

    fn blob(scratch: &Scratch, size: u64) -> OpenBlob {
        let file = RealDisk.open(&scratch.path("file"), Access::Create).unwrap();
        OpenBlob { file, size }
    }

    #[test]
    fn a_handle_is_kept_until_its_name_changes() {
        let (handles, scratch) = (Handles::default(), Scratch::new());
        let digest = Digest::sha256(b"x");
        let began = handles.get(&digest, Duration::ZERO).unwrap_err();
        handles.keep(&digest, &blob(&scratch, 7), began);
        assert_eq!(handles.get(&digest, Duration::ZERO).unwrap().size, 7);
        assert!(handles.get(&digest, TRUSTED).is_err());
        handles.forget(&digest);
        assert!(handles.get(&digest, Duration::ZERO).is_err());
    }

    #[test]
    fn an_open_that_began_before_the_change_is_not_kept() {
        let (handles, scratch) = (Handles::default(), Scratch::new());
        let digest = Digest::sha256(b"x");
        let began = handles.get(&digest, Duration::ZERO).unwrap_err();
        handles.forget(&digest);
        handles.keep(&digest, &blob(&scratch, 7), began);
        assert!(handles.get(&digest, Duration::ZERO).is_err(), "it may be the old file");
    }

    #[test]
    fn their_number_is_bounded() {
        let (handles, scratch) = (Handles::default(), Scratch::new());
        for n in 0..2_000_u32 {
            let digest = Digest::sha256(&n.to_be_bytes());
            let began = handles.get(&digest, Duration::ZERO).unwrap_err();
            handles.keep(&digest, &blob(&scratch, 1), began);
        }
        let kept: usize = handles.shards.iter().map(|shard| shard.lock().open.len()).sum();
        assert!(kept <= KEPT && kept > KEPT / 2, "{kept}");
    }
}
