//! A pool of download buffers: a fresh buffer for each read would be zeroed and faulted in each time.
//!
//! There are two sizes, because most blobs are small, and a bounded number of each is kept idle. The large ones in use
//! are bounded too, because HTTP/2 takes a block for each stream before its client wants it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::cost::Mutex;
use bytes::Bytes;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::body::BLOCK;

/// The smaller of the two sizes: blobs of up to this are read in one piece before the head is sent.
pub(crate) const SMALL: usize = 64 * 1024;

/// Memory kept in blocks of each size while nobody uses them.
const KEPT: usize = 4 << 20;

/// Most large blocks in use at once; further callers get small ones.
const MOST_LARGE: usize = (128 << 20) / BLOCK;

/// The bounds on concurrent disk reads of all downloads, which is one for each core between them. Threads that copy cold
/// blobs must not starve those that serve hot ones.
const DISK_READS: (usize, usize) = (2, 4);

/// The blocks not in use. Cheap to clone; all clones share them.
#[derive(Clone, Debug, Default)]
pub struct Blocks(Arc<Shelves>);

#[derive(Debug)]
struct Shelves {
    small: Mutex<Vec<Vec<u8>>>,
    large: Mutex<Vec<Vec<u8>>>,
    /// Large ones in use.
    lent: AtomicUsize,
    disk: Semaphore,
}

impl Default for Shelves {
    fn default() -> Self {
        let (small, large, lent) = (Mutex::default(), Mutex::default(), AtomicUsize::default());
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { small, large, lent, disk: Semaphore::new(cores.clamp(DISK_READS.0, DISK_READS.1)) }
    }
}

impl Shelves {
    fn shelf(&self, len: usize) -> &Mutex<Vec<Vec<u8>>> {
        if len <= SMALL { &self.small } else { &self.large }
    }
}

/// A block in use. Its memory returns to the pool when it, or the [`Bytes`] made of it, is dropped.
#[derive(Debug)]
pub struct Block {
    memory: Vec<u8>,
    len: usize,
    home: Blocks,
}

impl Blocks {
    /// Acquires a permit for a read that has to wait for the disk.
    pub async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        // Never closed: without a permit the read simply goes ahead.
        self.0.disk.acquire().await.ok()
    }

    /// Takes a block of at most `len` bytes, with stale content.
    #[must_use]
    pub fn take(&self, len: usize) -> Block {
        let is_large = len > SMALL && self.0.lent.load(Ordering::Relaxed) < MOST_LARGE;
        let len = len.min(if is_large { BLOCK } else { SMALL });
        if is_large {
            self.0.lent.fetch_add(1, Ordering::Relaxed);
        }
        let kept = self.0.shelf(len).lock().pop();
        let memory = kept.unwrap_or_else(|| vec![0; if len <= SMALL { SMALL } else { BLOCK }]);
        Block { memory, len, home: self.clone() }
    }
}

impl Block {
    /// Its bytes, to be overwritten.
    #[must_use]
    pub fn space(&mut self) -> &mut [u8] {
        &mut self.memory[..self.len]
    }

    /// Number of bytes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Keeps only the first `len` bytes.
    pub fn cut(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// The bytes, to be sent.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Block {
    fn as_ref(&self) -> &[u8] {
        &self.memory[..self.len]
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        let memory = std::mem::take(&mut self.memory);
        if memory.len() > SMALL {
            self.home.0.lent.fetch_sub(1, Ordering::Relaxed);
        }
        let mut shelf = self.home.0.shelf(memory.len()).lock();
        if (shelf.len() + 1) * memory.len() <= KEPT {
            shelf.push(memory);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_comes_back_and_is_bounded() {
        let blocks = Blocks::default();
        let kept = KEPT / BLOCK;
        let mut all: Vec<_> = (0..kept + 4).map(|_| blocks.take(BLOCK)).collect();
        let bytes = all.pop().unwrap().into_bytes();
        let copy = bytes.slice(3..9);
        drop((all, bytes));
        assert_eq!(blocks.0.large.lock().len(), kept);
        drop(copy);
        assert_eq!(blocks.0.large.lock().len(), kept);
        assert_eq!((blocks.take(10).len(), blocks.take(SMALL + 1).len()), (10, SMALL + 1));
        assert_eq!(blocks.0.small.lock().len(), 1);
    }

    #[test]
    fn who_comes_when_many_large_blocks_are_in_use_gets_small_ones() {
        let blocks = Blocks::default();
        let mut all: Vec<_> = (0..MOST_LARGE).map(|_| blocks.take(BLOCK)).collect();
        assert!(all.iter().all(|block| block.len() == BLOCK));
        assert_eq!(blocks.take(BLOCK).len(), SMALL);
        all.pop();
        assert_eq!(blocks.take(BLOCK).len(), BLOCK);
    }
}
