//! The async half of a writer: collects batches and hands them to the blocking half.
//!
//! While one batch is hashed and written on the blocking pool, the next one fills; a third waits. So an upload takes at
//! most two of the node's buffers, a slow disk slows its client, and a client that sends nothing holds no thread. A blob
//! that fits in one batch takes one hop to the pool in all. A crash loses what the pen has not checkpointed.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::{Buf as _, Bytes};
use protocol::io::File;
use protocol::{ContentRoot, Digest};

use super::buffers::{Buffer, SHORT};
use super::file::UploadFile;
use super::record::Record;
use super::session::SessionInfo;
use super::table::{Claim, Home, drain};
use super::{StagedBlob, StagingError};

/// The number of waits for the blocking pool after which an upload counts as fast, and asks for long buffers.
const FAST_AFTER: u32 = 64;

type Burst = Pin<Box<dyn Future<Output = Result<Box<UploadFile>, StagingError>> + Send + Sync>>;

/// Bytes that are written in one hop to the blocking pool. A batch is never empty.
enum Batch {
    Buffered(Buffer),
    /// The caller's own bytes, while the node has no free buffer.
    Direct(Bytes),
}

impl Batch {
    /// Writes the bytes, and releases their memory before any wait for a sync.
    fn write_to(self, upload_file: &mut UploadFile) -> Result<(), StagingError> {
        match self {
            Self::Buffered(buffer) => upload_file.write(buffer.bytes()),
            Self::Direct(bytes) => upload_file.write(&bytes),
        }
    }
}

/// The exclusive writer of a session. Dropping it ends its blocking work after the current batch, and leaves the
/// session at its last checkpoint.
pub struct Writer {
    home: Arc<Home>,
    turn: u64,
    /// The most bytes that the blob may have.
    limit: u64,
    info: SessionInfo,
    state: WriterState,
    batch: Option<Batch>,
    /// The number of times a batch was full before the previous one was written. `None` if checkpoints need short
    /// batches.
    waits: Option<u32>,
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
            home: Arc::clone(&claim.home),
            turn: claim.turn(),
            limit: claim.home.limits.max_blob,
            info: record.info.clone(),
            state: WriterState::Closed(claim, record),
            batch: None,
            waits: Some(0),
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
        if self.batch.is_some() {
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
            if !self.is_batch_full() {
                self.fill(&mut bytes);
            }
            if matches!(self.batch, Some(Batch::Direct(_))) {
                // The caller reads no further bytes while these are in memory.
                self.flush().await?;
            } else if self.is_batch_full() {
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

    fn is_batch_full(&self) -> bool {
        match &self.batch {
            None => false,
            Some(Batch::Buffered(buffer)) => buffer.is_full_at(self.info.offset),
            Some(Batch::Direct(_)) => true,
        }
    }

    /// Moves the first of `bytes` into the batch, which is not full.
    fn fill(&mut self, bytes: &mut Bytes) {
        if self.batch.is_none() {
            let is_fast = self.waits.is_some_and(|waits| waits >= FAST_AFTER);
            self.batch = self.home.buffers.lend(is_fast).map(Batch::Buffered);
        }
        if let Some(Batch::Buffered(buffer)) = &mut self.batch {
            let taken = buffer.fill(bytes, self.info.offset);
            bytes.advance(taken);
            self.info.offset += taken as u64;
        } else {
            let piece = bytes.split_to(bytes.len().min(SHORT));
            self.info.offset += piece.len() as u64;
            self.batch = Some(Batch::Direct(piece));
        }
    }

    /// Counts a wait if the last batch is not written yet.
    async fn record_wait(&mut self) -> Result<(), StagingError> {
        let WriterState::Writing(burst) = &mut self.state else { return Ok(()) };
        let Some(waits) = &mut self.waits else { return Ok(()) };
        if let Poll::Ready(outcome) = std::future::poll_fn(|context| Poll::Ready(burst.as_mut().poll(context))).await {
            self.state = WriterState::Gone;
            return self.put_down(outcome);
        }
        *waits = waits.saturating_add(1);
        Ok(())
    }

    /// Starts writing the batch, once the one before is written.
    async fn hand_over(&mut self) -> Result<(), StagingError> {
        self.home.record_progress(&self.info);
        self.settle().await?;
        // The first batch takes no turn, because opening the session of an earlier process copies all its bytes.
        let turn = if matches!(self.state, WriterState::Open(_)) { self.home.buffers.turn().await } else { None };
        let state = std::mem::replace(&mut self.state, WriterState::Gone);
        let batch = self.batch.take();
        let home = Arc::clone(&self.home);
        let work = move || {
            let mut upload_file = state.upload_file()?;
            batch.map_or(Ok(()), |batch| batch.write_to(&mut upload_file))?;
            drop(turn);
            *upload_file = upload_file.keep_pace()?;
            Ok(upload_file)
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

    fn put_down(&mut self, outcome: Result<Box<UploadFile>, StagingError>) -> Result<(), StagingError> {
        self.state = WriterState::Open(outcome?);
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
        let batch = self.batch.take();
        let work = move || {
            let mut upload_file = state.upload_file()?;
            batch.map_or(Ok(()), |batch| batch.write_to(&mut upload_file))?;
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
