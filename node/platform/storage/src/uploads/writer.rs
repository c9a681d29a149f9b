//! The async half of a writer: collects batches and hands them to the blocking half.
//!
//! While one batch is hashed and written on the blocking pool, the next one fills; a third waits. So an upload takes at
//! most two batches of memory, a slow disk slows its client, and a client that sends nothing holds no thread. A blob
//! that fits in one batch takes one hop to the pool in all. A crash loses what the pen has not checkpointed.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use protocol::io::File;
use protocol::{ContentRoot, Digest};
use tokio::sync::OwnedSemaphorePermit;

use super::file::UploadFile;
use super::record::Record;
use super::session::SessionInfo;
use super::table::{Claim, Home, drain};
use super::{StagedBlob, StagingError};

/// Bytes per batch: whole groups of the tree, so that they are hashed in place.
const BATCH: usize = 256 * 1024;

/// The batch size when more than [`CROWD`] sessions are open. Memory matters then, and the pool is busy anyway.
const SHORT_BATCH: usize = BATCH / 2;
const CROWD: u64 = 16;

/// The batch size for a few uploads that arrive faster than they are written. The pool idles during each hand-over,
/// which slows a lone upload.
const LONG_BATCH: usize = 2 << 20;
pub(super) const LONG_WRITERS: usize = 2;
/// The number of waits for the pool after which an upload counts as fast.
const FAST_AFTER: u32 = 32;

type Batch = Vec<u8>;
type Burst = Pin<Box<dyn Future<Output = Result<(Box<UploadFile>, Batch), StagingError>> + Send + Sync>>;

/// The exclusive writer of a session. Dropping it ends its blocking work after the current batch, and leaves the
/// session at its last checkpoint.
pub struct Writer {
    home: Arc<Home>,
    turn: u64,
    /// The most bytes that the blob may have.
    limit: u64,
    info: SessionInfo,
    state: WriterState,
    batch: Batch,
    spare: Batch,
    /// The length of its batches while it has no long ones.
    full: usize,
    /// The number of times a batch was full before the previous one was written. `None` if checkpoints need short
    /// batches.
    waits: Option<u32>,
    long_batches: Option<OwnedSemaphorePermit>,
    pub(crate) early: Option<Box<super::EarlyUpload>>,
}

enum WriterState {
    /// Nothing was written yet.
    Closed(Claim, Arc<Record>),
    /// Waits for the next batch.
    Open(Box<UploadFile>),
    /// A batch is on the blocking pool.
    Writing(Burst),
    /// It failed or ended; the claim is with someone else.
    Gone,
}

impl WriterState {
    /// Blocks on the disk.
    fn upload_file(self) -> Result<Box<UploadFile>, StagingError> {
        match self {
            Self::Closed(claim, record) => Ok(Box::new(UploadFile::open(claim, record)?)),
            Self::Open(upload_file) => Ok(upload_file),
            Self::Writing(_) | Self::Gone => Err(std::io::Error::other("the upload's writer failed before").into()),
        }
    }
}

impl Writer {
    pub(super) fn new(claim: Claim, record: Arc<Record>) -> Self {
        Self {
            full: if claim.home.count() > CROWD { SHORT_BATCH } else { BATCH },
            home: Arc::clone(&claim.home),
            turn: claim.turn(),
            limit: claim.home.limits.max_blob,
            info: record.info.clone(),
            state: WriterState::Closed(claim, record),
            batch: Batch::new(),
            spare: Batch::new(),
            waits: Some(0),
            long_batches: None,
            early: None,
        }
    }

    /// Makes this request all-or-nothing: if interrupted, it leaves the session as it was opened. For requests that a
    /// client resends whole, whose bytes would otherwise be appended twice. Call it before the first byte.
    #[must_use]
    pub fn without_checkpoints(mut self) -> Self {
        match &mut self.state {
            WriterState::Closed(claim, _) => claim.take_whole(),
            WriterState::Open(_) | WriterState::Writing(_) | WriterState::Gone => {}
        }
        self
    }

    /// Makes this single-request upload the copy of a stored blob, whose size is allowed whatever the limit is now.
    /// `root` must come from the blob's row. Call it before the first byte.
    pub(crate) fn copy_of(mut self, digest: Digest, size: u64, root: Option<ContentRoot>) -> Self {
        self.limit = size;
        if let WriterState::Closed(claim, _) = &mut self.state {
            claim.original = root.map(|root| Box::new((digest, root)));
        }
        self
    }

    /// Limits the loss on a process kill to `bytes`. Call it before the first byte.
    #[must_use]
    pub fn saved_every(mut self, bytes: u64) -> Self {
        self.waits = None;
        match &mut self.state {
            WriterState::Closed(claim, _) => claim.save_every(bytes),
            WriterState::Open(_) | WriterState::Writing(_) | WriterState::Gone => {}
        }
        self
    }

    /// Returns the data file for concurrent readers, who may read up to the offset that [`Writer::flush`] returns. It
    /// stays readable after the session ends. Bytes left by an earlier process are verified first.
    ///
    /// # Errors
    /// I/O errors; [`StagingError::Unknown`] if those bytes were lost, and with them the session.
    pub async fn share(&mut self) -> Result<Arc<dyn File>, StagingError> {
        self.settle().await?;
        let state = std::mem::replace(&mut self.state, WriterState::Gone);
        let mut upload_file = self.home.blocking("open upload", move || state.upload_file()).await?;
        let data = upload_file.share();
        self.state = WriterState::Open(upload_file);
        Ok(data)
    }

    /// The outboard of a shared file, directly after [`Writer::flush`]: the nodes of all complete subtrees before the last
    /// group. `None` until one was written.
    #[must_use]
    pub fn shared_tree(&self) -> Option<Arc<dyn File>> {
        if let WriterState::Open(upload_file) = &self.state { upload_file.tree_file() } else { None }
    }

    /// Whether the appended bytes match `digest`. Makes nothing durable.
    pub async fn agrees(&mut self, digest: &Digest) -> Result<bool, StagingError> {
        self.flush().await?;
        let (state, digest) = (std::mem::replace(&mut self.state, WriterState::Gone), *digest);
        let work = move || {
            let upload_file = state.upload_file()?;
            let agrees = upload_file.digest(digest.algorithm())? == digest;
            Ok((upload_file, agrees))
        };
        let (upload_file, agrees) = self.home.blocking("hash upload", work).await?;
        self.state = WriterState::Open(upload_file);
        Ok(agrees)
    }

    /// Writes all appended bytes, and returns the offset up to which the file can be read.
    pub async fn flush(&mut self) -> Result<u64, StagingError> {
        if !self.batch.is_empty() {
            self.hand_over().await?;
        }
        self.settle().await?;
        Ok(self.info.offset)
    }

    /// Checkpoints all appended bytes and keeps the writer open.
    pub async fn save(&mut self) -> Result<(), StagingError> {
        self.flush().await?;
        let state = std::mem::replace(&mut self.state, WriterState::Gone);
        let work = move || {
            let mut upload_file = state.upload_file()?;
            upload_file.save().map(|()| upload_file)
        };
        self.state = WriterState::Open(self.home.blocking("save upload", work).await?);
        Ok(())
    }

    /// The session, with the offset as of now.
    #[must_use]
    pub const fn info(&self) -> &SessionInfo {
        &self.info
    }

    /// Queues the next bytes; waits while the disk is behind.
    ///
    /// # Errors
    /// [`StagingError::TooLarge`], or an I/O error from earlier bytes.
    pub async fn append(&mut self, mut bytes: Bytes) -> Result<(), StagingError> {
        self.home.check_health()?;
        let limit = self.limit;
        if self.info.offset.saturating_add(bytes.len() as u64) > limit {
            return Err(StagingError::TooLarge { limit });
        }
        while !bytes.is_empty() {
            // Long batches end at multiples of their length, as checkpoints do.
            let begins = (self.info.offset - self.batch.len() as u64) % LONG_BATCH as u64;
            let full = if self.long_batches.is_some() { LONG_BATCH - begins as usize } else { self.full };
            let take = bytes.len().min(full - self.batch.len());
            if self.batch.len() + take > protocol::tree::GROUP {
                // Growing by steps would copy it, and leave holes in the heap.
                self.batch.reserve_exact(full - self.batch.len());
            }
            self.batch.extend_from_slice(&bytes.split_to(take));
            self.info.offset += take as u64;
            if self.batch.len() == full {
                self.record_wait().await?;
                self.hand_over().await?;
            }
        }
        while let Some(mut early) =
            self.early.take_if(|it| it.parts.next_end().is_some_and(|end| end <= self.info.offset))
        {
            self.flush().await?;
            // After a failure, the commit uploads the whole file.
            self.early = early.parts.send_next().await.is_ok().then_some(early);
        }
        Ok(())
    }

    /// Counts a wait if the last batch is not written yet, and asks for long batches after enough of them.
    async fn record_wait(&mut self) -> Result<(), StagingError> {
        let (WriterState::Writing(burst), Some(waits), None) = (&mut self.state, &mut self.waits, &self.long_batches)
        else {
            return Ok(());
        };
        if let Poll::Ready(outcome) = std::future::poll_fn(|context| Poll::Ready(burst.as_mut().poll(context))).await {
            self.state = WriterState::Gone;
            return self.put_down(outcome);
        }
        *waits = waits.saturating_add(1);
        if *waits >= FAST_AFTER {
            self.long_batches = Arc::clone(&self.home.long_batches).try_acquire_owned().ok();
        }
        Ok(())
    }

    /// Starts writing the batch, once the one before is written.
    async fn hand_over(&mut self) -> Result<(), StagingError> {
        self.home.record_progress(&self.info);
        self.settle().await?;
        let state = std::mem::replace(&mut self.state, WriterState::Gone);
        let mut batch = std::mem::replace(&mut self.batch, std::mem::take(&mut self.spare));
        let home = Arc::clone(&self.home);
        let work = move || {
            let mut upload_file = state.upload_file()?;
            upload_file.write(&batch)?;
            *upload_file = upload_file.keep_pace()?;
            batch.clear();
            Ok((upload_file, batch))
        };
        let mut burst: Burst = Box::pin(async move { home.blocking("write upload", work).await });
        // Polled once, so that it runs while the next batch fills.
        match std::future::poll_fn(|context| Poll::Ready(burst.as_mut().poll(context))).await {
            Poll::Pending => self.state = WriterState::Writing(burst),
            Poll::Ready(outcome) => self.put_down(outcome)?,
        }
        Ok(())
    }

    /// Waits until nothing of this upload is on the blocking pool.
    async fn settle(&mut self) -> Result<(), StagingError> {
        if let WriterState::Writing(burst) = &mut self.state {
            let outcome = burst.await;
            self.state = WriterState::Gone;
            self.put_down(outcome)?;
        }
        Ok(())
    }

    fn put_down(&mut self, outcome: Result<(Box<UploadFile>, Batch), StagingError>) -> Result<(), StagingError> {
        let (upload_file, spare) = outcome?;
        self.state = WriterState::Open(upload_file);
        self.spare = spare;
        Ok(())
    }

    /// Ends a PATCH: everything appended is in the file and in the sidecar's checksum. Returns the session.
    pub async fn checkpoint(self) -> Result<SessionInfo, StagingError> {
        self.end(UploadFile::checkpoint).await
    }

    /// Ends the session: everything appended is hashed, compared with `expected` and synced.
    ///
    /// # Errors
    /// [`StagingError::DigestMismatch`] (the session stays as it was), or an I/O error.
    pub async fn finish(mut self, expected: &Digest) -> Result<StagedBlob, StagingError> {
        let expected = *expected;
        let early = self.early.take().filter(|it| (it.digest, it.object.size) == (expected, self.info.offset));
        let mut staged = self.end(move |upload_file| upload_file.finish(&expected)).await?;
        staged.early = early;
        Ok(staged)
    }

    async fn end<T: Send + 'static>(
        mut self,
        last: impl FnOnce(UploadFile) -> Result<T, StagingError> + Send + 'static,
    ) -> Result<T, StagingError> {
        self.settle().await?;
        let state = std::mem::replace(&mut self.state, WriterState::Gone);
        let batch = std::mem::take(&mut self.batch);
        let work = move || {
            let mut upload_file = state.upload_file()?;
            if !batch.is_empty() {
                upload_file.write(&batch)?;
            }
            drop(batch);
            last(*upload_file)
        };
        let outcome = self.home.blocking("finish upload", work).await;
        // The claim moved into the outcome, so this writer must not release it.
        self.turn = 0;
        outcome
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if matches!(self.state, WriterState::Writing(_) | WriterState::Gone) && self.turn != 0 {
            drain(&self.home, &self.info.id, self.turn);
        }
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Writer({} at {})", self.info.id, self.info.offset)
    }
}
