//! The buffers in which uploads collect their batches, with one bound for the node.
//!
//! Nobody waits for a buffer: an upload that gets none writes its bytes as they come. So clients that stall with a
//! buffer each can cost the others some speed, but can't stop them. The writes take turns, since each thread costs
//! memory too. A turn is held only while a batch is hashed and written, never while a client or a sync is awaited.

use std::sync::Arc;

use base::cost::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The length of a batch: whole groups of the tree, so that they are hashed in place.
pub(super) const SHORT: usize = 128 << 10;
pub(super) const MAX_SHORT: usize = 80;

/// The length for uploads that arrive faster than they are written. The disk idles during each hand-over, which slows
/// a lone upload.
const LONG: usize = 2 << 20;
const MAX_LONG: usize = 4;

/// The most batches that are written at once.
pub(super) const MAX_WRITES: usize = 8;

/// With more writes at once, long buffers gain nothing.
const MAX_WRITES_FOR_LONG: usize = 2;

/// The node's buffers: at most 18 MiB.
#[derive(Debug)]
pub(super) struct Buffers {
    short: Arc<Pool>,
    long: Arc<Pool>,
    turns: Arc<Semaphore>,
}

impl Buffers {
    pub(super) fn new() -> Self {
        let pool = |size, limit, kept| Arc::new(Pool { size, limit, kept, state: Mutex::default() });
        Self {
            short: pool(SHORT, MAX_SHORT, 2),
            long: pool(LONG, MAX_LONG, 0),
            turns: Arc::new(Semaphore::new(MAX_WRITES)),
        }
    }

    /// Lends an empty buffer, unless all are in use.
    pub(super) fn lend(&self, is_fast: bool) -> Option<Buffer> {
        let prefers_long = is_fast && MAX_WRITES - self.turns.available_permits() <= MAX_WRITES_FOR_LONG;
        prefers_long.then(|| self.long.lend()).flatten().or_else(|| self.short.lend())
    }

    /// Waits for a turn to write a batch.
    pub(super) async fn turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.turns).acquire_owned().await.ok()
    }

    /// The bytes of all buffers, lent or free.
    #[cfg(test)]
    pub(super) fn allocated(&self) -> usize {
        let allocated = |pool: &Pool| {
            let state = pool.state.lock();
            (state.lent + state.free.len()) * pool.size
        };
        allocated(&self.short) + allocated(&self.long)
    }
}

/// Buffers of one size. They are reused, because an allocator holds on to large blocks that pass between threads.
#[derive(Debug)]
struct Pool {
    size: usize,
    limit: usize,
    /// The number of buffers that stay while none is lent.
    kept: usize,
    state: Mutex<PoolState>,
}

#[derive(Debug, Default)]
struct PoolState {
    lent: usize,
    free: Vec<Vec<u8>>,
}

impl Pool {
    fn lend(self: &Arc<Self>) -> Option<Buffer> {
        let mut state = self.state.lock();
        if state.lent == self.limit {
            return None;
        }
        state.lent += 1;
        let bytes = state.free.pop().unwrap_or_else(|| Vec::with_capacity(self.size));
        Some(Buffer { bytes, pool: Arc::clone(self) })
    }
}

/// A lent buffer, which returns to its pool when it is dropped.
pub(super) struct Buffer {
    bytes: Vec<u8>,
    pool: Arc<Pool>,
}

impl Buffer {
    /// Takes the first of `bytes`, which are at `offset` in their blob, and returns their number. A batch ends at a
    /// multiple of the buffer's size, as a checkpoint does.
    pub(super) fn fill(&mut self, bytes: &[u8], offset: u64) -> usize {
        let room = self.pool.size - (offset % self.pool.size as u64) as usize;
        let taken = bytes.len().min(room);
        self.bytes.extend_from_slice(&bytes[..taken]);
        taken
    }

    /// Whether a batch that ends at `offset` is complete.
    pub(super) fn is_full_at(&self, offset: u64) -> bool {
        offset.is_multiple_of(self.pool.size as u64)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.bytes.clear();
        let mut state = self.pool.state.lock();
        state.free.push(std::mem::take(&mut self.bytes));
        state.lent -= 1;
        if state.lent == 0 {
            state.free.truncate(self.pool.kept);
        }
    }
}
