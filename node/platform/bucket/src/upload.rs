//! Uploads objects. Files go in parts, within one memory budget for all uploads.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{MultipartId, ObjectStoreExt, PutPayload};
use protocol::io::File;
use tokio::sync::{SemaphorePermit, oneshot};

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

/// A part that takes less lets one more go at once.
const FAST_PART: Duration = Duration::from_secs(3);
const SLOW_RETRIES: u32 = 2;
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
        self.begin_parts(name, file, len).await?.complete().await
    }

    /// Whether an object of this length goes in parts.
    #[must_use]
    pub const fn has_parts(len: u64) -> bool {
        len > PART
    }

    /// Begins the upload of a file that may still grow to `len`.
    pub async fn begin_parts(&self, name: &str, file: Arc<dyn File>, len: u64) -> Result<PartUpload, BucketError> {
        let path = Path::from(name);
        let id = self
            .0
            .backend
            .parts
            .create_multipart(&path)
            .await
            .or_else(|error| self.0.health.record(Access::Write, Err(write_error(error))))?;
        let (sending, sent) = Default::default();
        Ok(PartUpload { bucket: self.clone(), path, id, file, len, next: 0, window: 1, sending, sent, is_ended: false })
    }

    async fn put_whole(&self, name: &str, payload: PutPayload) -> Result<(), BucketError> {
        let path = Path::from(name);
        let put = retry_if_slow(&payload, |payload| self.0.backend.objects.put(&path, payload).boxed());
        self.0.health.watch(Access::Write, put.boxed()).await.map(drop)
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

/// A multipart upload. Dropping it discards its parts.
#[derive(Debug)]
pub struct PartUpload {
    bucket: Bucket,
    path: Path,
    id: MultipartId,
    file: Arc<dyn File>,
    len: u64,
    /// The offset of the next part.
    next: u64,
    /// The most parts in flight. A slow bucket gets one, so that little is left after a client's last byte.
    window: usize,
    sending: VecDeque<oneshot::Receiver<Result<(PartId, Duration), BucketError>>>,
    sent: Vec<PartId>,
    is_ended: bool,
}

impl PartUpload {
    /// The length that the file needs for the next part; `None` if no part is left.
    #[must_use]
    pub fn next_end(&self) -> Option<u64> {
        (self.next < self.len).then(|| self.len.min(self.next.saturating_add(PART.max(self.len.div_ceil(MAX_PARTS)))))
    }

    /// Starts the next part, once there is room for it among those in flight.
    #[base::boxed]
    pub async fn send_next(&mut self) -> Result<(), BucketError> {
        self.settle(self.window - 1).await?;
        let Some(end) = self.next_end() else { return Ok(()) };
        let (range, index) = (std::mem::replace(&mut self.next, end)..end, self.sent.len() + self.sending.len());
        let (bucket, path, id, file) =
            (self.bucket.clone(), self.path.clone(), self.id.clone(), Arc::clone(&self.file));
        let part = async move {
            let clock = &bucket.0.health.clock;
            let (began, (payload, _memory)) = (clock.monotonic(), bucket.load(file, range).await?);
            let part =
                retry_if_slow(&payload, |payload| bucket.0.backend.parts.put_part(&path, &id, index, payload)).await?;
            Ok((part, clock.monotonic().saturating_sub(began)))
        };
        let (mut sender, receiver) = oneshot::channel();
        self.sending.push_back(receiver);
        self.bucket.0.scope.spawn("part for the bucket", async move {
            tokio::select! {
                outcome = part.boxed() => drop(sender.send(outcome)),
                () = sender.closed() => {}
            }
        });
        Ok(())
    }

    /// Waits until at most `most` parts are in flight.
    async fn settle(&mut self, most: usize) -> Result<(), BucketError> {
        while self.sending.len() > most
            && let Some(oldest) = self.sending.pop_front()
        {
            let (part, time) = oldest.await.map_err(disk_error)??;
            self.window = if time < FAST_PART { self.window + 1 } else { self.window / 2 }.clamp(1, PARTS_AT_ONCE);
            self.sent.push(part);
        }
        Ok(())
    }

    /// Sends the rest of the file, and makes the object appear.
    pub async fn complete(mut self) -> Result<(), BucketError> {
        let Bucket(inner) = self.bucket.clone();
        let upload = async {
            while self.next_end().is_some() {
                self.window = PARTS_AT_ONCE;
                self.send_next().await?;
            }
            self.settle(0).await?;
            let parts = std::mem::take(&mut self.sent);
            inner.backend.parts.complete_multipart(&self.path, &self.id, parts).await.map(drop).map_err(write_error)
        };
        inner.health.watch(Access::Write, upload.boxed()).await?;
        self.is_ended = true;
        Ok(())
    }
}

impl Drop for PartUpload {
    fn drop(&mut self) {
        if !self.is_ended && tokio::runtime::Handle::try_current().is_ok() {
            let (parts, path, id) = (Arc::clone(&self.bucket.0.backend.parts), self.path.clone(), self.id.clone());
            self.bucket.0.scope.spawn("discard parts", async move {
                drop(tokio::time::timeout(ABORT, parts.abort_multipart(&path, &id)).await)
            });
        }
    }
}

/// Repeats a long request. The library counts its time for retries from the first byte, which a slow link uses up.
async fn retry_if_slow<'a, T>(
    payload: &PutPayload,
    send: impl Fn(PutPayload) -> BoxFuture<'a, object_store::Result<T>>,
) -> Result<T, BucketError> {
    for _ in 0..if payload.content_length() > PIECE { SLOW_RETRIES } else { 0 } {
        let mut request = send(payload.clone());
        if let Ok(outcome) = tokio::time::timeout(crate::clouds::RETRY.retry_timeout, &mut request).await {
            return outcome.map_err(write_error);
        }
        if let Ok(done) = request.await {
            return Ok(done);
        }
    }
    send(payload.clone()).await.map_err(write_error)
}

/// A write needs no object to exist, so its 404 means a wrong bucket or endpoint.
fn write_error(error: object_store::Error) -> BucketError {
    let error = BucketError::from(error);
    if matches!(error, BucketError::NotFound(_)) { BucketError::Unavailable("404 Not Found".into()) } else { error }
}

fn disk_error(error: impl ToString) -> BucketError {
    BucketError::Disk(error.to_string())
}
