//! Uploads objects. Files go in parts, within one memory budget for all uploads.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{MultipartId, ObjectStoreExt, PutPayload};
use protocol::io::File;
use tokio::sync::SemaphorePermit;

use crate::health::Access;
use crate::{Bucket, BucketError};

/// The bytes of files that all uploads together hold in memory.
pub(crate) const BUDGET: u32 = 64 << 20;

/// The size of a part, unless a file would have more than S3 allows.
pub(crate) const PART: u64 = 8 << 20;
const MAX_PARTS: u64 = 10_000;

/// The parts of one file that are under way at once.
const PARTS_AT_ONCE: usize = 4;

/// A body is sent in pieces of this size, so that a slow upload can be told from a stalled one.
const PIECE: usize = 256 << 10;

/// The wait for the server to discard the parts of a failed upload.
const ABORT: Duration = Duration::from_secs(3);

impl Bucket {
    /// Writes a small object.
    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.put_whole(name, bytes.chunks(PIECE).map(|piece| bytes.slice_ref(piece)).collect()).await
    }

    /// Writes the first `len` bytes of a file. The object appears whole or not at all.
    pub async fn put_file(&self, name: &str, file: Arc<dyn File>, len: u64) -> Result<(), BucketError> {
        if len <= PART {
            let (payload, _memory) = self.load(file, 0..len).await?;
            return self.put_whole(name, payload).await;
        }
        let (path, parts) = (Path::from(name), &self.0.backend.parts);
        let upload = async {
            let id = parts.create_multipart(&path).await.map_err(write_error)?;
            let outcome = self.put_parts(&path, &id, &file, len).await;
            if outcome.is_err() {
                drop(tokio::time::timeout(ABORT, parts.abort_multipart(&path, &id)).await);
            }
            outcome
        };
        self.0.health.watch(Access::Write, upload.boxed()).await
    }

    async fn put_whole(&self, name: &str, payload: PutPayload) -> Result<(), BucketError> {
        let put = async { self.0.backend.objects.put(&Path::from(name), payload).await.map_err(write_error) };
        self.0.health.watch(Access::Write, put.boxed()).await.map(drop)
    }

    async fn put_parts(
        &self,
        path: &Path,
        id: &MultipartId,
        file: &Arc<dyn File>,
        len: u64,
    ) -> Result<(), BucketError> {
        let (size, store) = (PART.max(len.div_ceil(MAX_PARTS)), &self.0.backend.parts);
        let parts = stream::iter(0..len.div_ceil(size)).map(|index| async move {
            let (payload, _memory) = self.load(Arc::clone(file), index * size..len.min((index + 1) * size)).await?;
            // The library counts its time for retries from the start of a request, which a slow link uses up.
            let mut first = store.put_part(path, id, index as usize, payload.clone());
            match tokio::time::timeout(crate::clouds::RETRY.retry_timeout, &mut first).await {
                Ok(outcome) => outcome,
                Err(_) => match first.await {
                    Err(_) => store.put_part(path, id, index as usize, payload).await,
                    sent => sent,
                },
            }
            .map_err(write_error)
        });
        let parts = parts.buffered(PARTS_AT_ONCE).boxed().try_collect().await?;
        store.complete_multipart(path, id, parts).await.map(drop).map_err(write_error)
    }

    /// Waits for room in the budget, and reads a range of a file.
    async fn load(
        &self,
        file: Arc<dyn File>,
        range: Range<u64>,
    ) -> Result<(PutPayload, SemaphorePermit<'_>), BucketError> {
        let share = u32::try_from(range.end - range.start).map_or(BUDGET, |len| len.min(BUDGET));
        let memory = self.0.budget.acquire_many(share).await.map_err(disk_error)?;
        // Allocated here, because each of the many blocking threads would keep freed memory for itself.
        let buffer = |at: u64| (at, vec![0; (range.end - at).min(PIECE as u64) as usize]);
        let buffers: Vec<_> = range.clone().step_by(PIECE).map(buffer).collect();
        let fill = move |(at, mut buffer): (u64, Vec<u8>)| {
            let is_whole = file.read_full_at(&mut buffer, at)? == buffer.len();
            if is_whole { Ok(Bytes::from(buffer)) } else { Err(io::Error::from(io::ErrorKind::UnexpectedEof)) }
        };
        let read = move || buffers.into_iter().map(fill).collect::<io::Result<PutPayload>>();
        let payload = self.0.scope.run_blocking("read for the bucket", read).await;
        Ok((payload.map_err(disk_error)?.map_err(disk_error)?, memory))
    }
}

/// A write needs no object to exist, so its 404 means a wrong bucket or endpoint.
fn write_error(error: object_store::Error) -> BucketError {
    let error = BucketError::from(error);
    if matches!(error, BucketError::NotFound(_)) { BucketError::Unavailable("404 Not Found".into()) } else { error }
}

fn disk_error(error: impl ToString) -> BucketError {
    BucketError::Disk(error.to_string())
}
