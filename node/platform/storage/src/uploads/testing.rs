//! A test staging area on a real disk with fault injection.
#![allow(missing_docs, clippy::unwrap_used, clippy::new_without_default, reason = "for tests only")]

use base::os::RealEntropy;
use base::os::faulty::Faulty;
use base::os::scratch::Scratch;
use base::os::stepped::Stepped;
use protocol::Algorithm;

use super::*;
use crate::blobs::BlobStore;
use crate::meta::MetaStore;
use crate::store::{Backends, Leases};
use crate::{DiskLimits, Store};

/// One node's staging area and its dependencies.
pub struct TestDisk {
    pub disk: Faulty,
    pub dir: Scratch,
    pub clock: Stepped,
    pub scope: TaskScope,
    pub health: Health,
    pub uploads: Uploads,
    pub limits: UploadLimits,
}

impl TestDisk {
    pub fn new() -> Self {
        Self::with(UploadLimits {
            max_blob: 100 << 20,
            sessions: 10,
            per_principal: 5,
            idle: Duration::from_secs(60),
            age: Duration::from_secs(600),
        })
    }

    pub(super) fn with(limits: UploadLimits) -> Self {
        let (disk, dir, clock) = (Faulty::default(), Scratch::new(), Stepped::default());
        let (scope, health) = (TaskScope::new(), Health::new());
        let uploads = Self::recover(&disk, &dir, &clock, &scope, &health, limits);
        Self { disk, dir, clock, scope, health, uploads, limits }
    }

    pub(super) fn recover(
        disk: &Faulty,
        dir: &Scratch,
        clock: &Stepped,
        scope: &TaskScope,
        health: &Health,
        limits: UploadLimits,
    ) -> Uploads {
        let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
        let clock: Arc<dyn Clock> = Arc::new(clock.clone());
        let room = DiskLimits { ballast: 0, refuse_uploads_at: 100, keep_free: 0 };
        let room = DiskSpace::open(Arc::clone(&fs), dir.root().into(), room, Arc::clone(&clock)).unwrap();
        Uploads::recover(OpenUploads {
            fs,
            dir: dir.path("uploads"),
            clock,
            entropy: Arc::new(RealEntropy),
            scope: scope.clone(),
            health: health.clone(),
            room,
            limits,
        })
        .unwrap()
    }

    /// A store over this yard's uploads and the given engines, with leases of an hour.
    pub fn store(&self, meta: Arc<MetaStore>, blobs: Arc<dyn BlobStore>) -> Arc<Store> {
        self.store_within(meta, blobs, DiskLimits { ballast: 0, refuse_uploads_at: 100, keep_free: 0 })
    }

    /// Like `store`, with the given disk space limits.
    pub fn store_within(&self, meta: Arc<MetaStore>, blobs: Arc<dyn BlobStore>, room: DiskLimits) -> Arc<Store> {
        let (fs, clock): (Arc<dyn FileSystem>, Arc<dyn Clock>) =
            (Arc::new(self.disk.clone()), Arc::new(self.clock.clone()));
        let room = DiskSpace::open(fs, self.dir.root().into(), room, Arc::clone(&clock)).unwrap();
        let engines = Backends { meta, blobs, uploads: self.uploads.clone(), health: self.health.clone(), room };
        let hour = Duration::from_secs(3600);
        Arc::new(Store::new(engines, Leases { blob: hour, exists: hour, trash: hour, hold: 30 * 24 * hour }, clock))
    }
}

pub fn begin(algorithm: Algorithm) -> NewUpload {
    NewUpload { principal: "alice".into(), repository: "a/b".parse().unwrap(), algorithm }
}

pub fn content(len: usize) -> Vec<u8> {
    (0..len).map(|i| (i * 31 + i / 251 + i / 65_537) as u8).collect()
}
