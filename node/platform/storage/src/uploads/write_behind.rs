//! Limits how far an upload may run ahead of the disk.
//!
//! A client waits for its 201 while the rest of its blob is synced; containerd waits 30 seconds. Memory can buffer
//! gigabytes that take an SD card minutes to write. So an upload is synced periodically, often enough to keep each sync
//! at a few seconds.

use std::time::Duration;

/// The target maximum duration of one sync.
const SYNC_TIME: Duration = Duration::from_secs(3);
/// Bytes between two syncs: before the disk's speed is known, at least, and at most.
const FIRST: u64 = 16 << 20;
const LEAST: u64 = 4 << 20;
const MOST: u64 = 256 << 20;

/// The sync schedule of an upload.
#[derive(Clone, Copy, Debug)]
pub(super) struct SyncPace {
    synced: u64,
    step: u64,
}

impl SyncPace {
    /// Creates the schedule for a request that resumes at `offset`. It counts from a multiple of the first step, so
    /// that an upload in many small requests is synced too.
    pub(super) const fn from(offset: u64) -> Self {
        Self { synced: offset - offset % FIRST, step: FIRST }
    }

    pub(super) const fn is_due(&self, offset: u64) -> bool {
        offset >= self.synced + self.step
    }

    /// Records a sync up to `offset` that lasted `took`.
    pub(super) fn synced(&mut self, offset: u64, took: Duration) {
        let fitting = u128::from(offset - self.synced) * SYNC_TIME.as_micros() / took.as_micros().max(1);
        // It grows in steps: the first megabytes may only have reached the card's cache.
        let step = u64::try_from(fitting).unwrap_or(MOST).min(self.step * 4).clamp(LEAST, MOST);
        *self = Self { synced: offset, step };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of syncs and the longest of them, the last included, for 2 GiB that come faster than any disk.
    fn upload(mib_a_second: u64, mib_a_request: u64) -> (u32, Duration) {
        let time = |bytes: u64| Duration::from_millis((bytes >> 20) * 1000 / mib_a_second);
        let (mut pace, mut on_disk, mut syncs, mut longest) = (SyncPace::from(0), 0, 0, Duration::ZERO);
        for mib in 1..=2048 {
            let offset = mib << 20;
            longest = longest.max(time(offset - on_disk));
            if pace.is_due(offset) {
                pace.synced(offset, time(offset - on_disk));
                (on_disk, syncs) = (offset, syncs + 1);
            }
            if mib % mib_a_request == 0 {
                pace = SyncPace::from(offset);
            }
        }
        (syncs, longest)
    }

    #[test]
    fn no_sync_outlasts_a_client_and_a_fast_disk_is_seldom_asked() {
        for speed in [2, 10, 40, 1000] {
            for request in [1, 5, 100, 2048] {
                let (_, longest) = upload(speed, request);
                assert!(longest <= Duration::from_secs(12), "{speed} MiB/s, {request} MiB a request: {longest:?}");
            }
        }
        assert!(upload(1000, 2048).0 <= 10);
    }
}
