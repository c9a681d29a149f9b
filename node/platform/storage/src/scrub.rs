//! Scrub: rereads every byte, quarantines damaged blobs, and finds mismatches between rows and files.
//!
//! It makes two passes in digest order: over the rows, reading each one's bytes, and over the files, looking up each
//! one's row. The position is stored with the metadata, so a stopped or crashed scrub resumes and loses at most one
//! page of work. Reads may hit the page cache; a scrub slower than the cache's turnover reads the disk.
//!
//! A blob without a sound file is read from the bucket. For one with a sound file, the bucket only confirms its object.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use protocol::io::Clock;
use protocol::{Digest, Timestamp};

use super::blobs::BlobStoreError;
use super::meta::{AuditContext, BlobRow};
use super::store::{Damage, Store, StoreError};
use super::verify::Reading;

pub use api_types::node::ScrubReport;

/// Rows examined between two checkpoints.
const PAGE: usize = 256;

/// Files listed at once. A page reads whole directories, so it is larger than those of a store with millions of blobs.
pub(crate) const FILE_PAGE: usize = 32_768;

/// The setting that holds the position.
const POSITION: &str = "scrub.position";

/// This many unreadable blobs in a row indicate a broken disk, not bit rot. Nothing is quarantined then.
const UNREADABLE: u32 = 3;

/// Shorter pauses are added up, because a timer rounds each to a millisecond.
const SHORTEST_PAUSE: Duration = Duration::from_millis(5);

/// One run of a scrub.
#[derive(Debug)]
pub struct Scrub {
    store: Arc<Store>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    rate: u64,
    /// The time by which the reads are ahead of the rate.
    ahead: Duration,
    report: ScrubReport,
    unreadable: u32,
    progress: tokio::sync::watch::Sender<u64>,
}

/// The current pass, and the last digest done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Rows(Option<Digest>),
    Files(Option<Digest>),
}

impl Position {
    fn encode(self) -> Vec<u8> {
        let (walk, after) = match self {
            Self::Rows(after) => (0, after),
            Self::Files(after) => (1, after),
        };
        let mut bytes = vec![walk];
        bytes.extend(after.map(|digest| digest.to_key()).unwrap_or_default());
        bytes
    }

    /// Anything unknown starts from the beginning.
    fn decode(bytes: &[u8]) -> Self {
        match bytes.split_first() {
            Some((1, key)) => Self::Files(Digest::from_key(key)),
            Some((_, key)) => Self::Rows(Digest::from_key(key)),
            None => Self::Rows(None),
        }
    }
}

/// The result of checking one blob.
enum Outcome {
    Good,
    Damaged(Damage),
    Absent,
    Stopped,
}

impl Scrub {
    /// A scrub that reads at most `rate` bytes in a second and ends early when `scope` stops.
    #[must_use]
    pub fn new(store: Arc<Store>, clock: Arc<dyn Clock>, scope: TaskScope, rate: u64) -> Self {
        let progress = tokio::sync::watch::Sender::new(0);
        Self {
            store,
            clock,
            scope,
            rate: rate.max(1),
            ahead: Duration::ZERO,
            report: ScrubReport::default(),
            unreadable: 0,
            progress,
        }
    }

    /// Sends the number of blobs read so far to `progress`.
    #[must_use]
    pub fn with_progress(self, progress: tokio::sync::watch::Sender<u64>) -> Self {
        Self { progress, ..self }
    }

    /// Resumes from the last position, and runs to the end or until the scope stops.
    ///
    /// # Errors
    /// [`StoreError`]; the position is kept.
    pub async fn run(mut self) -> Result<ScrubReport, StoreError> {
        let saved = self.store.meta().setting(POSITION)?;
        let mut position = Position::decode(&saved.unwrap_or_default());
        loop {
            let next = match position {
                Position::Rows(after) => self.rows(after).await?,
                Position::Files(after) => self.files(after).await?,
            };
            let Some(next) = next else { break };
            // A read-only store can still be read; it then starts from its old position.
            if self.store.health().read_only().is_none() {
                self.store.meta().put_setting(POSITION, next.encode()).await?;
            }
            self.report.complete = next == Position::Rows(None);
            if self.report.complete {
                break;
            }
            position = next;
        }
        Ok(self.report)
    }

    /// Checks one blob, and sets it aside if it is damaged.
    pub async fn check(mut self, digest: &Digest) -> Result<ScrubReport, StoreError> {
        if let Some(row) = self.store.meta().held(digest)? {
            self.row(digest, &row).await?;
        }
        Ok(self.report)
    }

    /// One page of rows; the position after it, or `None` when the scope stops.
    async fn rows(&mut self, after: Option<Digest>) -> Result<Option<Position>, StoreError> {
        let page = self.store.meta().all_held(after, PAGE)?;
        let mut last = after;
        for (digest, row) in &page.items {
            if self.scope.is_stopping() || !self.row(digest, row).await? {
                return Ok(None);
            }
            last = Some(*digest);
        }
        Ok(Some(if page.more { Position::Rows(last) } else { Position::Files(None) }))
    }

    /// Checks one row. Returns `false` if the scope stops.
    async fn row(&mut self, digest: &Digest, row: &BlobRow) -> Result<bool, StoreError> {
        if row.quarantined.is_some() {
            if self.has_object_returned(digest).await? {
                self.report.blobs += 1;
                return Ok(true);
            }
            self.store.record_damaged(*digest);
            self.report.still_damaged += 1;
            return Ok(true);
        }
        let before = (self.report, self.unreadable);
        let mut outcome = self.read(digest, row).await?;
        if matches!(outcome, Outcome::Damaged(Damage::Content)) {
            // Read again: a transient disk error or a bit flip in transit is no reason to quarantine a blob.
            (self.report, self.unreadable) = before;
            outcome = self.read(digest, row).await?;
        }
        let is_in_bucket = self.store.object(digest)?.is_some();
        match outcome {
            Outcome::Stopped => return Ok(false),
            Outcome::Good if is_in_bucket && !self.store.meta().is_follower() => {
                self.store.repair_object(digest).await?
            }
            Outcome::Good => {}
            Outcome::Damaged(damage) if is_in_bucket => {
                self.report = before.0;
                self.quarantine_blob(digest, row, damage).await?;
                return self.read_object(digest).await;
            }
            Outcome::Absent if is_in_bucket => return self.read_object(digest).await,
            Outcome::Damaged(damage) => {
                self.report.quarantined += u64::from(self.quarantine_blob(digest, row, damage).await?);
            }
            Outcome::Absent => {
                self.report.missing += u64::from(self.quarantine_blob(digest, row, Damage::Length).await?)
            }
        }
        Ok(true)
    }

    /// Ends the quarantine of a blob if the bucket has its object again, and returns whether it has.
    async fn has_object_returned(&self, digest: &Digest) -> Result<bool, StoreError> {
        let Some((objects, object)) = self.store.object(digest)? else { return Ok(false) };
        let is_sound = tokio::select! {
            is_sound = objects.verify(digest, &object, self.rate) => is_sound?,
            () = self.scope.stopping() => false,
        };
        Ok(is_sound && self.store.meta().end_quarantine(*digest, object).await?)
    }

    /// Checks a blob in the bucket. Returns `false` if the scope stops.
    async fn read_object(&mut self, digest: &Digest) -> Result<bool, StoreError> {
        let Some((objects, object)) = self.store.object(digest)? else { return Ok(true) };
        // Like a file, it gets a second reading.
        for _ in 0..2 {
            let is_sound = tokio::select! {
                is_sound = objects.verify(digest, &object, self.rate) => is_sound?,
                () = self.scope.stopping() => return Ok(false),
            };
            if is_sound {
                self.report.blobs += 1;
                self.report.bytes += object.size;
                self.progress.send_replace(self.report.blobs);
                return Ok(true);
            }
        }
        if objects.mark_lost(*digest, object).await {
            objects.note_lost(digest).await;
        }
        // The blob may have been collected or pushed again meanwhile.
        self.report.quarantined += u64::from(self.store.meta().object(digest)? == Some(object));
        Ok(true)
    }

    async fn read(&mut self, digest: &Digest, row: &BlobRow) -> Result<Outcome, StoreError> {
        let Some(blob) = self.store.blobs().open_afresh(digest)? else { return Ok(Outcome::Absent) };
        let mut reading = Reading::new(blob, digest).with_tree(self.store.open_tree(digest).ok().flatten());
        loop {
            let began = self.clock.monotonic();
            let work = move || (reading.step(), reading);
            let (read, back) = self.scope.run_blocking("scrub", work).await.map_err(lost)?;
            reading = back;
            match read {
                Ok(0) => break,
                Ok(read) => {
                    self.report.bytes += read as u64;
                    if !self.pace(read, began).await {
                        return Ok(Outcome::Stopped);
                    }
                }
                Err(error) => return self.refused(digest, error),
            }
        }
        self.unreadable = 0;
        self.report.blobs += 1;
        self.progress.send_replace(self.report.blobs);
        let (found, patches) = reading.finish();
        if found.digest == *digest && !patches.is_empty() {
            match self.store.patch_tree(digest, patches).await {
                Ok(()) => tracing::warn!(%digest, "the hash tree of a sound blob was damaged, and is rebuilt"),
                Err(error) => {
                    tracing::error!(%digest, %error, "a damaged hash tree can't be rebuilt, so no other site can fetch the blob")
                }
            }
        }
        Ok(match found.digest == *digest {
            _ if found.size != row.size => Outcome::Damaged(Damage::Length),
            true => Outcome::Good,
            false => Outcome::Damaged(Damage::Content),
        })
    }

    fn refused(&mut self, digest: &Digest, error: io::Error) -> Result<Outcome, StoreError> {
        tracing::error!(%digest, %error, "a blob can't be read");
        self.unreadable += 1;
        if self.unreadable >= UNREADABLE {
            return Err(BlobStoreError::Io(error).into());
        }
        Ok(Outcome::Damaged(Damage::Content))
    }

    /// Sleeps as the rate limit requires for the bytes just read. Returns `false` if the scope stops meanwhile.
    async fn pace(&mut self, read: usize, began: Duration) -> bool {
        let due = Duration::from_secs_f64(read as f64 / self.rate as f64);
        self.ahead = (self.ahead + due).saturating_sub(self.clock.monotonic().saturating_sub(began));
        if self.ahead < SHORTEST_PAUSE {
            return !self.scope.is_stopping();
        }
        let wait = std::mem::take(&mut self.ahead);
        self.clock.within(wait, self.scope.stopping()).await.is_none()
    }

    /// Quarantines a blob unless it was repaired or removed meanwhile.
    async fn quarantine_blob(&self, digest: &Digest, row: &BlobRow, damage: Damage) -> Result<bool, StoreError> {
        let act =
            AuditContext { actor: "scrub".into(), at: self.now(), request: "scrub".into(), via: Default::default() };
        let out = self.store.quarantine(digest, row, damage, act).await?;
        if out {
            tracing::error!(%digest, "a blob is damaged or missing and out of service until another site or a push replaces it");
        }
        Ok(out)
    }

    fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// One page of files; the position after it, or `None` when the scope stops.
    async fn files(&mut self, after: Option<Digest>) -> Result<Option<Position>, StoreError> {
        let (page, more) = self.store.list_stored(after, FILE_PAGE).await?;
        if !page.is_empty() && self.store.meta().counts()?.blobs == 0 {
            // Not a single row: the metadata is lost, not every file an orphan.
            tracing::error!("there are blobs and no metadata at all: run `portolan rebuild-index`");
            return Ok(Some(Position::Rows(None)));
        }
        let mut last = after;
        for listed in &page {
            if self.scope.is_stopping() {
                return Ok(None);
            }
            if self.store.meta().held(&listed.digest)?.is_none() && self.store.remove_orphan(&listed.digest).await? {
                self.report.orphans += 1;
            }
            last = Some(listed.digest);
            tokio::task::coop::consume_budget().await;
        }
        Ok(Some(if more { Position::Files(last) } else { Position::Rows(None) }))
    }
}

fn lost(lost: base::workers::LostTask) -> StoreError {
    BlobStoreError::from(lost).into()
}

#[cfg(test)]
mod tests {

    use bytes::Bytes;
    use protocol::{RepositoryName, Timestamp};

    use super::*;
    use crate::blobs::BlobStore;
    use crate::blobs::files::FileBlobs;
    use crate::blobs::memory::MemoryBlobs;
    use crate::meta::{MetaStore, StoredProject};
    use crate::uploads::testing::{TestDisk, content};

    struct Site {
        test_disk: TestDisk,
        meta: MetaStore,
        store: Arc<Store>,
    }

    impl Site {
        async fn over(test_disk: TestDisk, blobs: Arc<dyn BlobStore>) -> Self {
            let meta = MetaStore::in_memory();
            let store = test_disk.store(Arc::new(meta.clone()), blobs);
            let project =
                StoredProject { name: repository().project(), public: false, sparse: false, created: Timestamp(0) };
            assert!(store.meta().create_project(project, act()).await.unwrap());
            Self { test_disk, meta, store }
        }

        async fn in_memory() -> (Self, Arc<MemoryBlobs>) {
            let test_disk = TestDisk::new();
            let blobs = Arc::new(MemoryBlobs::new(Arc::new(test_disk.clock.clone())));
            (Self::over(test_disk, Arc::clone(&blobs) as Arc<dyn BlobStore>).await, blobs)
        }

        async fn push(&self, bytes: &[u8]) -> Digest {
            let digest = Digest::sha256(bytes);
            let staged = self.test_disk.uploads.stage(Bytes::copy_from_slice(bytes), &digest).await.unwrap();
            assert!(self.store.commit_blob(staged, (&repository(), None), act()).await.unwrap());
            digest
        }

        async fn scrub(&self) -> Result<ScrubReport, StoreError> {
            let clock = Arc::new(self.test_disk.clock.clone());
            Scrub::new(Arc::clone(&self.store), clock, self.test_disk.scope.clone(), 1 << 20).run().await
        }

        fn quarantined(&self, digest: &Digest) -> bool {
            self.meta.held(digest).unwrap().unwrap().quarantined.is_some()
        }
    }

    fn repository() -> RepositoryName {
        "a/b".parse().unwrap()
    }

    fn act() -> AuditContext {
        AuditContext { actor: "alice".into(), at: Timestamp(1), request: "r".into(), via: Default::default() }
    }

    #[tokio::test]
    async fn a_sound_store_is_read_whole_at_the_rate_set() {
        let (site, _) = Site::in_memory().await;
        site.push(&content(3 << 20)).await;
        site.push(b"small").await;
        let began = site.test_disk.clock.monotonic();
        let report = site.scrub().await.unwrap();
        let expected = ScrubReport { blobs: 2, bytes: (3 << 20) + 5, complete: true, ..ScrubReport::default() };
        assert_eq!(report, expected);
        let took = (site.test_disk.clock.monotonic() - began).as_secs_f64();
        assert!((3.0..3.1).contains(&took), "{took}");
    }

    #[tokio::test]
    async fn damage_is_taken_out_of_service_and_a_push_mends_it() {
        let (site, blobs) = Site::in_memory().await;
        let (good, flipped, short, gone) = (
            site.push(b"good").await,
            site.push(b"flipped").await,
            site.push(b"short").await,
            site.push(b"gone").await,
        );
        blobs.plant(flipped, Bytes::from_static(b"flippee"));
        blobs.plant(short, Bytes::from_static(b"shor"));
        blobs.remove(&gone).await.unwrap();
        let report = site.scrub().await.unwrap();
        assert_eq!((report.blobs, report.quarantined, report.missing, report.orphans), (3, 2, 1, 0));
        assert!(site.store.open(&flipped).unwrap().is_none());
        assert!(!site.quarantined(&good));
        for digest in [&flipped, &short, &gone] {
            assert!(site.quarantined(digest));
        }
        let report = site.scrub().await.unwrap();
        assert_eq!((report.blobs, report.quarantined, report.missing), (1, 0, 0), "known already");
        assert_eq!((report.still_damaged, site.store.damaged_blobs().await.unwrap().len()), (3, 3));
        for bytes in [&b"flipped"[..], b"short", b"gone"] {
            assert!(!site.quarantined(&site.push(bytes).await));
        }
        assert_eq!(site.scrub().await.unwrap().blobs, 4);
    }

    #[tokio::test]
    async fn a_reader_takes_out_what_is_not_whole_and_nothing_pushed_again_meanwhile() {
        let (site, blobs) = Site::in_memory().await;
        let (gone, short) = (site.push(b"gone").await, site.push(b"short").await);
        let seen = site.meta.held(&short).unwrap().unwrap();
        assert!(!site.store.take_out_if_not_whole(&gone).await.unwrap(), "nothing is wrong");
        blobs.remove(&gone).await.unwrap();
        blobs.plant(short, Bytes::from_static(b"shor"));
        // The row vouches for the bytes, and a push still brings them back.
        site.push(b"short").await;
        assert!(!site.store.take_out_if_not_whole(&short).await.unwrap());
        assert!(!site.store.quarantine(&short, &seen, Damage::Length, act()).await.unwrap(), "it is whole again");
        assert!(site.store.take_out_if_not_whole(&gone).await.unwrap());
        assert!(site.quarantined(&gone) && !site.quarantined(&short));
        assert!(!site.store.take_out_if_not_whole(&gone).await.unwrap(), "once");
        site.push(b"gone").await;
        assert!(!site.quarantined(&gone));
        // Damage seen before the blob was pushed again does not apply to the new copy.
        let old = BlobRow { committed: Timestamp(0), ..seen };
        assert!(!site.store.quarantine(&short, &old, Damage::Content, act()).await.unwrap());
    }

    #[tokio::test]
    async fn one_flipped_bit_on_the_disk_is_found() {
        let test_disk = TestDisk::new();
        let (fs, clock) = (Arc::new(test_disk.disk.clone()), Arc::new(test_disk.clock.clone()));
        let blobs = FileBlobs::open(fs, test_disk.dir.root(), clock, test_disk.scope.clone(), test_disk.health.clone())
            .unwrap();
        let site = Site::over(test_disk, Arc::new(blobs)).await;
        let sound = site.push(&content(2_500_000)).await;
        let tree = crate::blobs::files::blob_path(&site.test_disk.dir.path("blobs"), &sound).with_extension("tree");
        let nodes = std::fs::read(&tree).unwrap();
        for damaged in [Some([&[!nodes[0]], &nodes[1..]].concat()), Some(nodes[..70].to_vec()), None] {
            damaged.map_or_else(|| std::fs::remove_file(&tree), |bytes| std::fs::write(&tree, bytes)).unwrap();
            assert_eq!(site.scrub().await.unwrap().quarantined, 0);
            assert!(std::fs::read(&tree).unwrap() == nodes, "the tree is rebuilt");
        }
        let mut bytes = content(100_000);
        let digest = site.push(&bytes).await;
        bytes[70_000] ^= 4;
        let path = site.test_disk.dir.path("blobs/sha256").join(&digest.hex()[..2]).join(digest.hex());
        std::fs::write(&path, &bytes).unwrap();
        assert_eq!(site.scrub().await.unwrap().quarantined, 1);
        assert!(!path.exists());
        let aside = site.test_disk.dir.path("quarantine").join(format!("sha256-{}", digest.hex()));
        assert_eq!(std::fs::read(aside).unwrap(), bytes);
    }

    #[tokio::test]
    async fn files_without_a_row_go_to_the_trash_unless_there_is_no_row_at_all() {
        let (site, blobs) = Site::in_memory().await;
        let orphan = Digest::sha256(b"orphan");
        blobs.plant(orphan, Bytes::from_static(b"orphan"));
        let report = site.scrub().await.unwrap();
        assert_eq!((report.orphans, report.complete), (0, true));
        assert!(site.store.open(&orphan).unwrap().is_some(), "the metadata may be lost");
        let kept = site.push(b"kept").await;
        assert_eq!(site.scrub().await.unwrap().orphans, 1);
        assert!(site.store.open(&orphan).unwrap().is_none());
        assert!(site.store.open(&kept).unwrap().is_some());
    }

    #[tokio::test]
    async fn it_goes_on_where_it_was() {
        let (site, _) = Site::in_memory().await;
        let mut digests = Vec::new();
        for n in 0..10_u8 {
            digests.push(site.push(&[n]).await);
        }
        digests.sort_unstable();
        for (position, blobs) in [
            (Position::Rows(Some(digests[6])), 3),
            (Position::Files(None), 0),
            (Position::Files(Some(digests[9])), 0),
            (Position::Rows(None), 10),
        ] {
            assert_eq!(Position::decode(&position.encode()), position);
            site.meta.put_setting(POSITION, position.encode()).await.unwrap();
            let report = site.scrub().await.unwrap();
            assert_eq!((report.blobs, report.complete), (blobs, true), "{position:?}");
        }
        assert_eq!(site.scrub().await.unwrap().blobs, 10, "a complete one starts anew");
    }

    #[tokio::test]
    async fn it_stops_when_its_scope_does() {
        let (site, _) = Site::in_memory().await;
        site.push(b"x").await;
        site.test_disk.scope.stop(Duration::from_secs(10)).await;
        assert_eq!(site.scrub().await.unwrap(), ScrubReport::default());
    }
}
