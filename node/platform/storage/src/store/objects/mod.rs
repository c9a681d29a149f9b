//! Blobs in a bucket. The files on the disk are then a working copy.
//!
//! A blob's object is uploaded and has its row before the blob is linked. Like a file, it may outlast the blob until the
//! next scrub. An object is deleted only by the name in its row, never because a listing shows it, so the objects of
//! another site or of newer metadata are safe.

mod download;
mod moves;
mod ownership;
mod recovery;
mod succession;
#[cfg(test)]
mod tests;
mod trash;
mod working_copy;

use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use bucket::{Bucket, BucketError};
use protocol::Digest;
use protocol::io::{Clock, Entropy};
use tokio::sync::OnceCell;

pub use self::download::{ObjectDownload, ObjectProgress};
pub use self::moves::{BlobLocation, MoveReport};
use super::damaged::DamagedBlobs;
use super::{Backends, Store, StoreError};
use crate::blobs::object::{StoredObject, UnusedObject, UnusedState};
use crate::blobs::{BlobStoreError, OpenBlob};
use crate::locks::DigestLocks;
use crate::uploads::{EarlyUpload, StagingError, Writer};
use crate::verify::Reading;

/// The lifetime of a signed URL. A download has to begin within it.
const SIGNED_FOR: Duration = Duration::from_secs(10 * 60);

/// The interval between probes of the bucket while it works, and while it fails.
const PROBE_EVERY: Duration = Duration::from_secs(30);
const PROBE_AGAIN: Duration = Duration::from_secs(2);

/// Rows or files examined at once.
const PAGE: usize = 1000;

/// The parameters of [`Store::with_bucket`].
#[derive(Debug)]
pub struct OpenBucketBlobs {
    /// The bucket.
    pub bucket: Bucket,
    /// The most bytes of blobs to keep on the disk.
    pub working_copy: u64,
    /// Whether clients are sent to the bucket for blobs.
    pub redirect: bool,
    /// Whether other nodes of the site use the bucket too.
    pub is_shared: bool,
    /// The source of object names.
    pub entropy: Arc<dyn Entropy>,
    /// The scope of downloads.
    pub scope: TaskScope,
}

/// A summary of where the blobs are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketUsage {
    /// Blobs in the bucket.
    pub objects: u64,
    /// Blobs that are not in the bucket.
    pub only_on_disk: u64,
    /// Whether the blobs were moved back to the disk, or are being moved.
    pub is_leaving: bool,
    /// Bytes on the disk that the bucket has too.
    pub working_copy_bytes: u64,
    /// The limit on those bytes.
    pub working_copy_limit: u64,
    /// Blobs downloaded since the start.
    pub downloads: u64,
    /// Files evicted since the start.
    pub evictions: u64,
}

/// The part of a store that uses the bucket.
#[derive(Debug)]
pub(crate) struct BucketBlobs {
    options: OpenBucketBlobs,
    engines: Backends,
    locks: DigestLocks,
    damaged: Arc<DamagedBlobs>,
    clock: Arc<dyn Clock>,
    downloads: download::Downloads,
    working_copy: working_copy::WorkingCopy,
    ownership: ownership::Ownership,
    succession: Mutex<succession::Succession>,
    /// Set once the site's marker is written.
    marked: OnceCell<()>,
    /// The cached number of blobs that have no object.
    only_on_disk: Mutex<Option<u64>>,
}

impl From<BucketError> for StoreError {
    fn from(error: BucketError) -> Self {
        failure(error)
    }
}

fn failure(cause: impl ToString) -> StoreError {
    BlobStoreError::Bucket(cause.to_string()).into()
}

impl BucketBlobs {
    fn site(&self) -> u64 {
        let hash = blake3::derive_key("portolan object names 1", &self.engines.meta.author().0);
        hash.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }

    /// Fails unless the object was uploaded to this bucket. With a mistyped prefix, every blob would seem lost.
    async fn check_marker(&self, object: &StoredObject) -> Result<(), StoreError> {
        let marker = object.marker();
        let wrong =
            || failure(format!("the bucket lacks this site's marker {marker}: check storage.bucket and the endpoint"));
        self.options.bucket.head(&marker).await?.map(drop).ok_or_else(wrong)
    }

    /// Asks the bucket whether it has an object, with the right length.
    pub(crate) async fn has(&self, digest: &Digest, object: &StoredObject) -> Result<bool, StoreError> {
        match self.options.bucket.head(&object.key(digest)).await? {
            Some(found) => Ok(found.size == object.size),
            None => self.check_marker(object).await.map(|()| false),
        }
    }

    /// Reads a blob's file, and returns it if it matches its digest.
    async fn sound_file(&self, digest: &Digest) -> Result<Option<OpenBlob>, StoreError> {
        let Some(file) = self.engines.blobs.open_afresh(digest)? else { return Ok(None) };
        let found = Reading::new(file.clone(), digest).verified(&self.options.scope).await;
        Ok(found.map_err(BlobStoreError::from)?.map(|_| file))
    }

    /// Puts verified bytes into the bucket. An existing object is kept unless `replace` is set. The caller holds the
    /// digest's lock.
    #[base::boxed]
    pub(super) async fn upload(&self, digest: Digest, blob: OpenBlob, replace: bool) -> Result<(), StoreError> {
        self.upload_rest(digest, blob, replace, None).await
    }

    fn new_object(&self, size: u64) -> StoredObject {
        let mut random = [0; 8];
        self.options.entropy.fill(&mut random);
        StoredObject { site: self.site(), random: u64::from_be_bytes(random), size }
    }

    /// Like [`Self::upload`], for bytes of which `early` has sent a part.
    pub(super) async fn upload_rest(
        &self,
        digest: Digest,
        blob: OpenBlob,
        replace: bool,
        early: Option<Box<EarlyUpload>>,
    ) -> Result<(), StoreError> {
        let (meta, bucket) = (&self.engines.meta, &self.options.bucket);
        if meta.is_leaving_bucket()? {
            return Ok(());
        }
        if !replace
            && let Some(object) = meta.object(&digest)?
            && self.has(&digest, &object).await?
        {
            return Ok(());
        }
        let object = early.as_ref().map_or_else(|| self.new_object(blob.size), |early| early.object);
        self.marked.get_or_try_init(|| Box::pin(self.write_marker(&object))).await?;
        let (key, upload) =
            (object.key(&digest), UnusedObject { digest, object, state: UnusedState::Uploading(self.clock.now()) });
        // This row lets garbage collection find the object if the commit never comes.
        let record = async { Ok::<_, StoreError>(meta.add_unused(vec![upload]).await?) };
        let put = async {
            match early {
                Some(early) => early.parts.complete().await,
                None => bucket.put_file(&key, blob.file, blob.size).await,
            }
        };
        let (recorded, put) = tokio::join!(record, put);
        put?;
        if recorded.is_ok() && meta.commit_object(upload).await? {
            return Ok(());
        }
        bucket.delete(&[key]).await?;
        recorded?;
        if meta.is_leaving_bucket()? { Ok(()) } else { Err(failure("the upload to the bucket has expired: try again")) }
    }

    /// Checks that the site's earlier objects went to this bucket, and puts the outcome into its status.
    async fn check_place(&self) -> Result<(), StoreError> {
        let earlier = self.engines.meta.objects(None, 1)?.items.pop();
        let outcome = match earlier {
            Some((_, object)) => self.check_marker(&object).await,
            None => Ok(()),
        };
        self.options
            .bucket
            .set_problem(outcome.as_ref().err().or(self.ownership_problem().as_ref()).map(ToString::to_string));
        outcome
    }

    async fn write_marker(&self, object: &StoredObject) -> Result<(), StoreError> {
        self.check_place().await?;
        Ok(self.options.bucket.put(&object.marker(), bytes::Bytes::new()).await?)
    }

    /// Checks the bucket periodically, so that its status is current on an idle node too.
    async fn probe(&self) {
        let (bucket, mut due) = (&self.options.bucket, Duration::ZERO);
        loop {
            if self.clock.monotonic() >= due || bucket.status().failure.is_some() || self.needs_owner_check() {
                // The outcomes are in the status.
                if self.check_place().await.is_ok() {
                    drop(bucket.probe().await);
                    if !self.engines.meta.is_follower() {
                        drop(self.check_owner(ownership::Occasion::Probe).await);
                    }
                }
                due = self.clock.monotonic() + PROBE_EVERY;
            }
            self.clock.sleep(PROBE_AGAIN).await;
        }
    }

    async fn count_only_on_disk(&self) -> Result<u64, StoreError> {
        let count = self.engines.meta.count_outside_bucket().await?;
        *self.only_on_disk.lock() = Some(count);
        Ok(count)
    }
}

impl Store {
    /// Keeps the blobs in a bucket.
    #[must_use]
    pub fn with_bucket(mut self, options: OpenBucketBlobs) -> Self {
        self.objects = Some(Arc::new(BucketBlobs {
            options,
            engines: self.engines.clone(),
            locks: self.locks.clone(),
            damaged: Arc::clone(&self.damaged),
            clock: Arc::clone(&self.clock),
            downloads: Default::default(),
            working_copy: Default::default(),
            ownership: Default::default(),
            succession: Mutex::default(),
            marked: OnceCell::new(),
            only_on_disk: Mutex::default(),
        }));
        self
    }

    /// Sends the bytes of an upload to the bucket as they arrive, and slows the client to its pace. So the answer follows
    /// the last byte closely. `rest` is the length of the request's body.
    #[base::boxed]
    pub async fn upload_early(&self, writer: &mut Writer, digest: Digest, rest: u64) -> Result<(), StagingError> {
        let Some(objects) = self.objects.as_ref().filter(|_| Bucket::has_parts(rest) && self.is_working_copy()) else {
            return Ok(());
        };
        if matches!(self.object(&digest), Ok(None)) && objects.options.bucket.status().failure.is_none() {
            let object = objects.new_object(writer.info().offset.saturating_add(rest));
            let parts =
                objects.options.bucket.begin_parts(&object.key(&digest), writer.share().await?, object.size).await;
            writer.early = parts.ok().map(|parts| Box::new(EarlyUpload { digest, object, parts }));
        }
        Ok(())
    }

    /// The bucket, if one is configured.
    #[must_use]
    pub fn bucket(&self) -> Option<&Bucket> {
        self.objects.as_ref().map(|objects| &objects.options.bucket)
    }

    /// Whether the disk is only a working copy, so that eviction makes room on it.
    pub(super) fn is_working_copy(&self) -> bool {
        self.objects.is_some() && !self.meta().is_leaving_bucket().unwrap_or(false)
    }

    /// Checks at the start that a bucket is configured if blobs are in one. Sends no request.
    pub async fn check_bucket(&self) -> Result<(), StoreError> {
        if self.objects.is_some() {
            return Ok(());
        }
        if self.meta().object_count()? > 0 {
            return Err(failure(
                "this node has blobs in a bucket, but storage.bucket is not set. Set it again. To stop using the \
                 bucket, first run `portolan job run move-to-disk --wait`",
            ));
        }
        if self.meta().is_leaving_bucket()? {
            self.meta().set_leaving_bucket(false).await?;
        }
        Ok(())
    }

    /// Returns where the blobs are; `None` without a bucket.
    pub fn bucket_usage(&self) -> Result<Option<BucketUsage>, StoreError> {
        let Some(blobs) = &self.objects else { return Ok(None) };
        let (objects, is_leaving) = (self.meta().object_count()?, self.meta().is_leaving_bucket()?);
        let estimate = self.meta().counts()?.blobs.saturating_sub(objects);
        let only_on_disk = blobs.only_on_disk.lock().filter(|_| !is_leaving).unwrap_or(estimate);
        let (working_copy_bytes, evictions) = blobs.working_copy.totals();
        let (working_copy_limit, downloads) = (blobs.limit(), blobs.downloads.total());
        Ok(Some(BucketUsage {
            objects,
            only_on_disk,
            is_leaving,
            working_copy_bytes,
            working_copy_limit,
            downloads,
            evictions,
        }))
    }

    /// Returns the object of a blob, and the means to reach it.
    pub(crate) fn object(&self, digest: &Digest) -> Result<Option<(&Arc<BucketBlobs>, StoredObject)>, StoreError> {
        let Some(objects) = &self.objects else { return Ok(None) };
        Ok(self.meta().object(digest)?.map(|object| (objects, object)))
    }

    /// The length of a blob's object by its row, or else of its file.
    pub fn stored_size(&self, digest: &Digest) -> Result<Option<u64>, StoreError> {
        Ok(match self.object(digest)? {
            Some((_, object)) => Some(object.size),
            None => self.engines.blobs.open(digest)?.map(|file| file.size),
        })
    }

    /// Like [`Store::stored_size`], but asks the bucket whether the object is there.
    pub async fn confirmed_size(&self, digest: &Digest) -> Result<Option<u64>, StoreError> {
        match self.object(digest)? {
            Some((objects, object)) => Ok(objects.has(digest, &object).await?.then_some(object.size)),
            None => self.stored_size(digest),
        }
    }

    /// Uploads the verified file of a blob, unless the bucket has the blob. The caller holds the digest's lock.
    pub(super) async fn upload_file(&self, digest: &Digest) -> Result<(), StoreError> {
        let Some(objects) = &self.objects else { return Ok(()) };
        let Some(file) = self.engines.blobs.open(digest)? else { return Ok(()) };
        self.check_ownership().await?;
        let size = file.size;
        objects.upload(*digest, file, false).await?;
        objects.track(*digest, size);
        Ok(())
    }

    /// Whether clients are sent to the bucket now. While it fails, the node serves what its disk has.
    #[must_use]
    pub fn redirects(&self) -> bool {
        self.objects.as_ref().is_some_and(|it| it.options.redirect && it.options.bucket.status().failure.is_none())
            && self.is_working_copy()
    }

    /// Returns a URL from which anyone can download a blob for a short time; `None` if there is none.
    pub async fn signed_url(&self, digest: &Digest) -> Result<Option<String>, StoreError> {
        let Some((objects, object)) = self.object(digest)? else { return Ok(None) };
        let signed = objects.options.bucket.signed_url(&object.key(digest), SIGNED_FOR).await;
        Ok(signed.inspect_err(|error| tracing::warn!(%error, "no signed URL: the node serves the blob itself")).ok())
    }
}
