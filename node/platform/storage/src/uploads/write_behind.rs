//! Limits how far an upload may run ahead of the disk.
//!
//! A client waits for its 201 while the rest of its blob is synced; containerd waits 30 seconds. Memory can buffer
//! gigabytes that take an SD card minutes to write. So an upload is synced periodically, often enough to keep each sync
//! at a few seconds. On a fast disk the upload continues meanwhile, until the next sync is due.

use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use base::cost::Mutex;
use protocol::io::File;

use super::table::Home;

/// The target maximum duration of one sync. A client may have to wait for two.
const SYNC_TIME: Duration = Duration::from_millis(1500);
/// Bytes between two syncs: before the disk's speed is known, at least, and at most.
const FIRST: u64 = 16 << 20;
const LEAST: u64 = 4 << 20;
const MOST: u64 = 32 << 20;

/// A sync on a thread of its own. It belongs to the session and outlives a broken request, because the kernel reports
/// a failure only once.
#[derive(Debug, Default)]
pub(super) struct BackgroundSync(Mutex<Option<mpsc::Receiver<io::Result<Duration>>>>);

impl BackgroundSync {
    /// Starts a sync. The caller has waited for the one before.
    pub(super) fn start(&self, file: Arc<dyn File>, home: &Home) -> io::Result<()> {
        let ((sender, outcome), clock, health) = (mpsc::channel(), Arc::clone(&home.clock), home.health.clone());
        home.scope.thread("sync upload", move || {
            let began = clock.monotonic();
            let synced = file.sync();
            // Reported here, because the session may be abandoned.
            if let Some(error) = synced.as_ref().err().filter(|error| !super::is_full(error.kind())) {
                health.fail(format!("syncing an upload failed: {error}"));
            }
            let _ = sender.send(synced.map(|()| clock.monotonic().saturating_sub(began)));
        })?;
        *self.0.lock() = Some(outcome);
        Ok(())
    }

    /// Waits for the sync, if one was started, and returns its duration.
    pub(super) fn wait(&self) -> io::Result<Option<Duration>> {
        let Some(outcome) = self.0.lock().take() else { return Ok(None) };
        outcome.recv().map_err(io::Error::other)?.map(Some)
    }
}

/// The sync schedule of an upload.
#[derive(Clone, Copy, Debug)]
pub(super) struct SyncPace {
    /// The offset at which the last sync started, and the bytes that it covers.
    synced: u64,
    covered: u64,
    step: u64,
}

impl SyncPace {
    /// Creates the schedule for a request that resumes at `offset`. It counts from a multiple of the first step, so
    /// that an upload in many small requests is synced too.
    pub(super) const fn from(offset: u64) -> Self {
        Self { synced: offset - offset % FIRST, covered: FIRST, step: FIRST }
    }

    pub(super) const fn is_due(&self, offset: u64) -> bool {
        offset >= self.synced + self.step
    }

    /// Whether the disk has proved fast enough for the upload to continue during a sync.
    pub(super) const fn overlaps(&self) -> bool {
        self.step >= MOST
    }

    /// Records the start of a sync up to `offset`.
    pub(super) const fn started(&mut self, offset: u64) {
        self.covered = offset - self.synced;
        self.synced = offset;
    }

    /// Records the duration of that sync.
    pub(super) fn finished(&mut self, took: Duration) {
        let fitting = u128::from(self.covered) * SYNC_TIME.as_micros() / took.as_micros().max(1);
        // It grows in steps: the first megabytes may only have reached the card's cache.
        self.step = u64::try_from(fitting).unwrap_or(MOST).min(self.step * 4).clamp(LEAST, MOST);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of syncs that stop the upload, and the longest backlog, for 2 GiB that come faster than any disk.
    fn upload(mib_a_second: u64, mib_a_request: u64) -> (u32, Duration) {
        let time = |bytes: u64| Duration::from_millis((bytes >> 20) * 1000 / mib_a_second);
        let (mut pace, mut on_disk, mut syncs, mut longest) = (SyncPace::from(0), 0, 0, Duration::ZERO);
        for mib in 1..=2048 {
            let offset = mib << 20;
            longest = longest.max(time(offset - on_disk));
            if pace.is_due(offset) {
                (on_disk, syncs) = if pace.overlaps() { (pace.synced, syncs) } else { (offset, syncs + 1) };
                pace.started(offset);
                pace.finished(time(pace.covered));
            }
            if mib % mib_a_request == 0 {
                pace = SyncPace::from(offset);
            }
        }
        (syncs, longest)
    }

    #[test]
    fn no_sync_outlasts_a_client_and_a_fast_disk_is_seldom_waited_for() {
        for speed in [2, 10, 40, 1000] {
            for request in [1, 5, 100, 2048] {
                let (_, longest) = upload(speed, request);
                assert!(longest <= Duration::from_secs(12), "{speed} MiB/s, {request} MiB a request: {longest:?}");
            }
        }
        assert_eq!(upload(1000, 2048).0, 1);
    }
}
