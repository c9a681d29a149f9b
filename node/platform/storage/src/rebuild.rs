//! `portolan rebuild-index`: recovers metadata from the blob files when it is lost or older than they are. An object in
//! the bucket counts as a file.
//!
//! Rows are checked first. Those of a snapshot may point at bytes that GC has since moved to the trash. The bytes are
//! restored from there, or the row counts as absent.
//!
//! Then every file without a row that parses as a manifest and matches its digest is published untagged in
//! `lost-found/recovered`, after its blobs were verified and linked there. The caller chooses another project if that one
//! is open to anybody but administrators. Images come before their indexes. Nothing is
//! removed: damaged and unreferenced files stay for the next scrub. Each publish is an ordinary push, with records of
//! this node that follow those of the snapshot, if any. Finally all rows are checked against all records.
//!
//! A rebuild can be stopped and rerun at any time, since files with a row are done. A crash loses the work on the
//! current file.

use std::sync::Arc;

use base::workers::TaskScope;
use bytes::Bytes;
use protocol::{Descriptor, Digest, Manifest, ManifestKind, ProjectName, RepositoryName, manifest};
use serde::{Deserialize, Serialize};

use super::blobs::{BlobStoreError, Listed};
use super::meta::{AuditContext, BlobRow, LinkBlob, PublishManifest, PublishOutcome, StoredProject, check};
use super::store::{Damage, SmallBlobRead, Store, StoreError};
use super::verify::{Found, Reading};

/// The repository for recovered manifests, within its project.
const REPOSITORY: &str = "recovered";

/// The result of a rebuild.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildReport {
    /// Files examined.
    pub files: u64,
    /// Files that had a row.
    pub known: u64,
    /// Files that don't match their digest or can't be read.
    pub damaged: u64,
    /// Blobs linked.
    pub blobs: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Manifests published.
    pub manifests: u64,
    /// Manifests not published because something they name is not here, damaged, or of another length.
    pub incomplete: u64,
    /// Manifests not published because this site may not create the project for them.
    pub without_project: u64,
    /// Rows older than a collection, whose bytes came back from the trash.
    pub revived: u64,
    /// Records checked against their derived rows.
    pub records: u64,
    /// Differences found. Each is logged.
    pub differences: u64,
    /// Rows whose bytes are gone or damaged. They count as absent, so that a push brings the bytes again.
    pub missing: u64,
}

impl RebuildReport {
    /// Describes a rebuild that recovered into `project`.
    #[must_use]
    pub fn describe(&self, project: &ProjectName) -> String {
        let mut text = format!(
            "{} files: {} known already, {} damaged; {} manifests recovered into {project}/{REPOSITORY} with {} blobs ({} \
             bytes), {} left out because content they refer to is missing; of the known blobs, {} came back from \
             the trash and {} are missing until they are pushed again; {} records, from which the index differs in \
             {} places",
            self.files,
            self.known,
            self.damaged,
            self.manifests,
            self.blobs,
            self.bytes,
            self.incomplete,
            self.revived,
            self.missing,
            self.records,
            self.differences
        );
        if self.without_project > 0 {
            text += &format!(
                "\n{} newer manifests were not recovered, because only an authority can create the project \
                 {project}. Those that other sites know return from there. To recover the rest, whose files stay \
                 for 30 days: create {project} at an authority, run this node until it lists the project, stop it, \
                 and rebuild again",
                self.without_project
            );
        }
        text
    }
}

/// Rebuilds rows from files. Meant for a store nobody else uses meanwhile.
#[derive(Debug)]
pub struct Rebuild {
    store: Arc<Store>,
    scope: TaskScope,
    repository: RepositoryName,
    report: RebuildReport,
}

impl Rebuild {
    /// A rebuild of `store`, whose work runs in `scope`. It recovers into `project`, and creates that as private.
    ///
    /// # Errors
    /// If the project's name is too long for a repository in it.
    pub fn new(store: Arc<Store>, scope: TaskScope, project: &ProjectName) -> Result<Self, protocol::name::NameError> {
        let repository = format!("{project}/{REPOSITORY}").parse()?;
        Ok(Self { store, scope, repository, report: RebuildReport::default() })
    }

    /// Examines every file.
    ///
    /// # Errors
    /// [`StoreError`]; progress so far is kept.
    pub async fn run(mut self) -> Result<RebuildReport, StoreError> {
        self.prepare().await?;
        self.sweep().await
    }

    /// The first half of [`Rebuild::run`]: finds all files, and checks the rows against them. Pushes whose names are
    /// known can be put back after it.
    pub async fn prepare(&mut self) -> Result<(), StoreError> {
        let project =
            StoredProject { name: self.repository.project(), public: false, sparse: true, created: self.store.now() };
        self.store.meta().create_project(project, self.act()).await?;
        self.store.find_objects(true).await?;
        self.check_rows().await
    }

    /// The second half: recovers the manifests that still have no row.
    pub async fn sweep(mut self) -> Result<RebuildReport, StoreError> {
        let (images, indexes) = self.find().await?;
        if self.store.meta().scope(&self.repository.project())?.is_some() {
            for digest in images.iter().chain(&indexes) {
                self.recover(digest).await?;
            }
        } else {
            self.report.without_project = (images.len() + indexes.len()) as u64;
        }
        let checked = check::rows_follow_records(self.store.meta()).await?;
        for difference in &checked.differences {
            tracing::warn!(%difference, "the index does not match the records");
        }
        (self.report.records, self.report.differences) = (checked.records, checked.differences.len() as u64);
        Ok(self.report)
    }

    /// Only checks the rows against their files.
    pub async fn rows_only(mut self) -> Result<RebuildReport, StoreError> {
        self.store.find_objects(false).await?;
        self.check_rows().await?;
        Ok(self.report)
    }

    fn act(&self) -> AuditContext {
        AuditContext {
            actor: "rebuild-index".into(),
            at: self.store.now(),
            request: "rebuild-index".into(),
            via: Default::default(),
        }
    }

    /// Checks rows against files. Those of an older snapshot may point at bytes that GC has since removed.
    async fn check_rows(&mut self) -> Result<(), StoreError> {
        let meta = self.store.meta().clone();
        let mut blobs = meta.walk_blobs();
        while let Some((digest, row)) = &blobs.next().await? {
            if row.quarantined.is_none() && self.store.stored_size(digest)? != Some(row.size) {
                self.mend(digest, row).await?;
            }
        }
        Ok(())
    }

    /// Restores a row's bytes from the trash and verifies them, or else quarantines the row.
    async fn mend(&mut self, digest: &Digest, row: &BlobRow) -> Result<(), StoreError> {
        let mut damage = Damage::Length;
        if self.store.revive(digest, row).await?
            && let Some(blob) = self.store.load(digest).await?
        {
            let found = Reading::new(blob, digest).verified(&self.scope).await.map_err(BlobStoreError::from)?;
            if found.is_some() {
                self.report.revived += 1;
                return Ok(());
            }
            damage = Damage::Content;
        }
        tracing::warn!(%digest, "a blob's file is missing: the blob is unavailable until it is pushed again");
        self.report.missing += u64::from(self.store.quarantine(digest, row, damage, self.act()).await?);
        Ok(())
    }

    /// Finds the images and indexes without a row. The whole listing comes first: listed files survive a power cut, so
    /// rows may point at them.
    async fn find(&mut self) -> Result<(Vec<Digest>, Vec<Digest>), StoreError> {
        let (mut images, mut indexes) = (Vec::new(), Vec::new());
        let mut after = None;
        loop {
            let (page, more) = self.store.list_stored(after, crate::scrub::FILE_PAGE).await?;
            for listed in &page {
                match self.look(listed).await? {
                    Some(manifest) if manifest.kind().is_index() => indexes.push(listed.digest),
                    Some(_) => images.push(listed.digest),
                    None => {}
                }
            }
            after = page.last().map(|listed| listed.digest).or(after);
            if !more {
                return Ok((images, indexes));
            }
        }
    }

    async fn look(&mut self, listed: &Listed) -> Result<Option<Manifest>, StoreError> {
        self.report.files += 1;
        if self.store.meta().held(&listed.digest)?.is_some_and(|row| row.quarantined.is_none()) {
            self.report.known += 1;
            return Ok(None);
        }
        let Some(bytes) = self.bytes(&listed.digest).await? else { return Ok(None) };
        Ok(read_manifest(&bytes))
    }

    /// The bytes of what may be a manifest; `None` for anything too large, gone or damaged.
    async fn bytes(&mut self, digest: &Digest) -> Result<Option<Bytes>, StoreError> {
        Ok(match self.store.read_small(digest, manifest::MAX_BYTES as u64, &self.scope).await? {
            SmallBlobRead::Whole(bytes) => Some(bytes),
            SmallBlobRead::Damaged => {
                self.report.damaged += 1;
                None
            }
            SmallBlobRead::TooLarge | SmallBlobRead::Absent => None,
        })
    }

    /// Publishes a manifest, its blobs first.
    async fn recover(&mut self, digest: &Digest) -> Result<(), StoreError> {
        let Some(bytes) = self.bytes(digest).await? else { return Ok(()) };
        let Some(manifest) = read_manifest(&bytes) else { return Ok(()) };
        for named in manifest.blobs() {
            if !self.link(named).await? && !named.media_type.is_non_distributable() {
                self.report.incomplete += 1;
                return Ok(());
            }
        }
        match self.store.publish(self.intent(*digest, &manifest, bytes)).await? {
            PublishOutcome::Done { .. } => self.report.manifests += 1,
            PublishOutcome::Missing { .. }
            | PublishOutcome::WrongSize { .. }
            | PublishOutcome::NoProject
            | PublishOutcome::NotHome(_)
            | PublishOutcome::TooManyChildren
            | PublishOutcome::TagExists(_)
            | PublishOutcome::OverQuota { .. } => {
                self.report.incomplete += 1;
            }
        }
        Ok(())
    }

    /// Links a blob into the repository. Returns `false` if it is absent, damaged, or of another length. This is
    /// checked before the manifest is published, because the store removes the bytes of a manifest that it refuses.
    async fn link(&mut self, named: &Descriptor) -> Result<bool, StoreError> {
        let here = self.store.meta().blob(&self.repository, &named.digest)?;
        if let Some(row) = here.filter(|row| row.quarantined.is_none()) {
            return Ok(row.size == named.size);
        }
        let Some(found) = self.vouch(&named.digest).await?.filter(|found| found.size == named.size) else {
            return Ok(false);
        };
        let link = LinkBlob {
            project: None,
            repository: self.repository.clone(),
            digest: found.digest,
            size: found.size,
            root: found.root,
            lease: self.store.lease_end(),
            act: self.act(),
            quota: None,
        };
        let linked = self.store.adopt(link).await?;
        if linked {
            self.report.blobs += 1;
            self.report.bytes += found.size;
        }
        Ok(linked)
    }

    /// Returns a blob's hashes and size, from its row or by reading it.
    async fn vouch(&mut self, digest: &Digest) -> Result<Option<Found>, StoreError> {
        if let Some(row) = self.store.meta().held(digest)?.filter(|row| row.quarantined.is_none()) {
            return Ok(Some(Found { digest: *digest, root: row.root, size: row.size }));
        }
        let Some(blob) = self.store.load(digest).await? else { return Ok(None) };
        let small = blob.size <= manifest::MAX_BYTES as u64;
        let found = Reading::new(blob, digest).verified(&self.scope).await.map_err(BlobStoreError::from)?;
        // Small ones were counted on the walk.
        self.report.damaged += u64::from(found.is_none() && !small);
        Ok(found)
    }

    fn intent(&self, digest: Digest, manifest: &Manifest, bytes: Bytes) -> PublishManifest {
        let publish = PublishManifest::of(&self.repository, digest, manifest, bytes, self.store.due(), self.act());
        PublishManifest { sparse: true, ..publish }
    }
}

/// Parses a manifest without its `Content-Type`. An OCI manifest need not state its type, which is then inferred from
/// its fields.
pub(crate) fn read_manifest(bytes: &[u8]) -> Option<Manifest> {
    if bytes.iter().find(|byte| !byte.is_ascii_whitespace()) != Some(&b'{') {
        return None;
    }
    Manifest::parse(bytes, None).ok().or_else(|| {
        let by_shape = [ManifestKind::Image, ManifestKind::Index];
        by_shape.into_iter().find_map(|kind| Manifest::parse(bytes, Some(&kind.media_type())).ok())
    })
}

#[cfg(test)]
mod tests {

    use base::os::faulty::Call;
    use protocol::Reference;

    use super::*;
    use crate::blobs::BlobStore as _;
    use crate::blobs::files::FileBlobs;
    use crate::blobs::memory::MemoryBlobs;
    use crate::meta::MetaStore;
    use crate::uploads::testing::TestDisk;

    struct Site {
        _test_disk: TestDisk,
        blobs: Arc<MemoryBlobs>,
        store: Arc<Store>,
        scope: TaskScope,
    }

    impl Site {
        fn new() -> Self {
            let test_disk = TestDisk::new();
            let clock = Arc::new(test_disk.clock.clone());
            let blobs = Arc::new(MemoryBlobs::new(Arc::clone(&clock) as Arc<_>));
            let store = test_disk.store(Arc::new(MetaStore::in_memory()), Arc::clone(&blobs) as Arc<_>);
            Self { scope: test_disk.scope.clone(), _test_disk: test_disk, blobs, store }
        }

        fn plant(&self, bytes: impl Into<Bytes>) -> Digest {
            let bytes = bytes.into();
            let digest = Digest::sha256(&bytes);
            self.blobs.plant(digest, bytes);
            digest
        }

        async fn rebuild(&self) -> RebuildReport {
            Rebuild::new(Arc::clone(&self.store), self.scope.clone(), &project()).unwrap().run().await.unwrap()
        }

        fn holds(&self, digest: &Digest) -> bool {
            let repository = "lost-found/recovered".parse().unwrap();
            self.store.meta().manifest(&repository, &Reference::Digest(*digest)).unwrap().is_some()
        }
    }

    fn project() -> ProjectName {
        "lost-found".parse().unwrap()
    }

    fn named(kind: &str, digest: &Digest, size: usize) -> String {
        format!(r#"{{"mediaType":"application/vnd.oci.image.{kind}","digest":"{digest}","size":{size}}}"#)
    }

    fn image(config: &str, layers: &str) -> String {
        format!(r#"{{"schemaVersion":2,"config":{config},"layers":[{layers}]}}"#)
    }

    #[tokio::test]
    async fn what_the_files_tell_comes_back_untagged_and_only_once() {
        let site = Site::new();
        let config = site.plant("{}");
        let layer = site.plant(vec![7; 5_000_000]);
        let loose = site.plant("named by nobody");
        let body = image(&named("config.v1+json", &config, 2), &named("layer.v1.tar", &layer, 5_000_000));
        let manifest = site.plant(body.clone());
        let child = named("manifest.v1+json", &manifest, body.len());
        let index = site.plant(format!(r#"{{"schemaVersion":2,"manifests":[{child}]}}"#));
        let report = site.rebuild().await;
        let expected = RebuildReport {
            files: 5,
            blobs: 2,
            bytes: 5_000_002,
            manifests: 2,
            // The project and both manifests.
            records: 3,
            ..RebuildReport::default()
        };
        assert_eq!(report, expected);
        assert!(site.holds(&manifest) && site.holds(&index));
        assert!(site.store.meta().held(&loose).unwrap().is_none());
        let row = site.store.meta().held(&layer).unwrap().unwrap();
        assert_eq!((row.size, row.root), (5_000_000, protocol::tree::root_of(&vec![7; 5_000_000])));
        assert_eq!(site.rebuild().await, RebuildReport { files: 5, known: 4, records: 3, ..RebuildReport::default() });
    }

    #[tokio::test]
    async fn rows_whose_bytes_went_meanwhile_get_them_back_or_count_as_absent() {
        let site = Site::new();
        let config = site.plant("{}");
        let layers = [&b"in the trash"[..], b"gone", b"rotten in the trash", b"cut short"];
        let digests = layers.map(|bytes| site.plant(Bytes::from_static(bytes)));
        let named_layers: Vec<_> =
            layers.iter().zip(&digests).map(|(b, d)| named("layer.v1.tar", d, b.len())).collect();
        site.plant(image(&named("config.v1+json", &config, 2), &named_layers.join(",")));
        assert_eq!(site.rebuild().await.manifests, 1);
        let [trashed, gone, rotten, short] = digests;
        site.blobs.plant(rotten, Bytes::from_static(b"rotten in the crash"));
        for digest in [&trashed, &gone, &rotten] {
            assert!(site.blobs.remove(digest).await.unwrap());
        }
        site.blobs.forget(&gone);
        site.blobs.plant(short, Bytes::from_static(b"cut"));
        let report = site.rebuild().await;
        assert_eq!((report.revived, report.missing), (1, 3));
        assert!(site.store.open(&trashed).unwrap().is_some());
        assert!(site.store.meta().held(&trashed).unwrap().unwrap().quarantined.is_none());
        for digest in [&gone, &rotten, &short] {
            assert!(site.store.meta().held(digest).unwrap().unwrap().quarantined.is_some());
            assert!(site.store.open(digest).unwrap().is_none());
        }
        let again = site.rebuild().await;
        assert_eq!((again.revived, again.missing), (0, 0), "known already");
    }

    #[tokio::test]
    async fn what_is_damaged_or_incomplete_is_told_and_not_published() {
        let site = Site::new();
        let config = site.plant("{}");
        let layer = Digest::sha256(b"layer");
        site.blobs.plant(layer, Bytes::from_static(b"layes"));
        let absent = Digest::sha256(b"absent");
        let one = site.plant(image(&named("config.v1+json", &config, 2), &named("layer.v1.tar", &layer, 5)));
        let two = site.plant(image(&named("config.v1+json", &config, 2), &named("layer.v1.tar", &absent, 6)));
        let wrong = site.plant(image(&named("config.v1+json", &config, 3), ""));
        let free = r#"{"mediaType":"application/vnd.oci.image.layer.nondistributable.v1.tar","digest":"#;
        let foreign =
            site.plant(image(&named("config.v1+json", &config, 2), &format!(r#"{free}"{absent}","size":6}}"#)));
        let report = site.rebuild().await;
        assert_eq!((report.files, report.damaged, report.incomplete, report.manifests), (6, 1, 3, 1));
        for digest in [&one, &two, &wrong] {
            assert!(!site.holds(digest));
            assert!(site.store.open(digest).unwrap().is_some(), "nothing is removed");
        }
        assert!(site.holds(&foreign));
    }

    #[tokio::test]
    async fn a_bad_sector_ends_nothing() {
        let test_disk = TestDisk::new();
        let (fs, clock) = (Arc::new(test_disk.disk.clone()), Arc::new(test_disk.clock.clone()));
        let blobs = FileBlobs::open(fs, test_disk.dir.root(), clock, test_disk.scope.clone(), test_disk.health.clone());
        let blobs = Arc::new(blobs.unwrap());
        let store = test_disk.store(Arc::new(MetaStore::in_memory()), Arc::clone(&blobs) as Arc<_>);
        let large = vec![7; 5_000_000];
        let (bad_layer, layer) = (Digest::sha256(&large), Digest::sha256(b"layer"));
        let config = Digest::sha256(b"{}");
        let named_config = named("config.v1+json", &config, 2);
        let lost = image(&named_config, &named("layer.v1.tar", &bad_layer, large.len()));
        let kept = image(&named_config, &named("layer.v1.tar", &layer, 5));
        let unreadable = image(&named_config, "");
        for bytes in [&large[..], b"layer", b"{}", lost.as_bytes(), kept.as_bytes(), unreadable.as_bytes()] {
            let staged = test_disk.uploads.stage(Bytes::copy_from_slice(bytes), &Digest::sha256(bytes)).await.unwrap();
            blobs.commit(staged, false).await.unwrap();
        }
        for digest in [bad_layer, Digest::sha256(unreadable.as_bytes())] {
            test_disk.disk.fail(Call::Read, &digest.hex(), 0, std::io::ErrorKind::Other);
        }
        let report =
            Rebuild::new(Arc::clone(&store), test_disk.scope.clone(), &project()).unwrap().run().await.unwrap();
        assert_eq!((report.files, report.damaged, report.incomplete, report.manifests), (6, 2, 1, 1));
        assert!(store.meta().held(&Digest::sha256(kept.as_bytes())).unwrap().is_some());
    }
}
