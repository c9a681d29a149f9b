//! Reads, writes and verifies files piece by piece, and works on several blobs at once.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use protocol::Digest;
use protocol::io::File;
use protocol::tree::TreeHasher;

use super::{BackupError, about};
use crate::hasher::BlobHasher;

/// Bytes read at a time. It is also the size of a sealed chunk, so a change makes the next back-up copy all chunks anew.
pub(super) const PIECE: usize = 1 << 20;

/// The blobs under way at once, which hides the latency of a bucket or a disk.
const AT_ONCE: usize = 4;

/// The same for blobs of up to [`SMALL`] bytes, whose time is nearly all latency.
const SMALL_AT_ONCE: usize = 32;
const SMALL: u64 = 64 << 10;

/// Receives the pieces of a file, in order.
pub(super) type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), BackupError>;

/// Reads the first `len` bytes of a file. `path` is for errors.
pub(super) fn read_file(path: &Path, file: &dyn File, len: u64, sink: Sink<'_>) -> Result<(), BackupError> {
    let mut piece = Vec::new();
    for at in (0..len).step_by(PIECE) {
        piece.resize((len - at).min(PIECE as u64) as usize, 0);
        if file.read_full_at(&mut piece, at).map_err(about(path))? < piece.len() {
            return Err(about(path)(io::ErrorKind::UnexpectedEof.into()));
        }
        sink(&piece)?;
    }
    Ok(())
}

/// A sink that fills an empty file. `path` is for errors.
pub(super) fn append_to(path: &Path, file: &dyn File) -> impl FnMut(&[u8]) -> Result<(), BackupError> {
    let mut at = 0;
    move |bytes: &[u8]| {
        file.write_all_at(bytes, at).map_err(about(path))?;
        at += bytes.len() as u64;
        Ok(())
    }
}

/// Compares a blob with its digest, and builds its tree.
pub(super) struct BlobCheck {
    digest: Digest,
    hasher: BlobHasher,
    tree_hasher: TreeHasher,
    tree: Vec<u8>,
}

impl BlobCheck {
    pub(super) fn new(digest: Digest) -> Self {
        Self { digest, hasher: BlobHasher::new(digest.algorithm()), tree_hasher: TreeHasher::new(), tree: Vec::new() }
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.tree_hasher.update(bytes, &mut self.tree);
    }

    /// Returns the tree of an intact blob. A small blob's tree is empty.
    pub(super) fn finish(mut self) -> Option<Vec<u8>> {
        let _root = self.tree_hasher.finish(&mut self.tree);
        (self.hasher.finish() == self.digest).then_some(self.tree)
    }
}

/// Runs `work` on several items at once, the small ones first, and `done` with each index and result on this thread.
/// The first error ends it.
pub(super) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    size: impl Fn(&T) -> u64,
    work: impl Fn(&T) -> Result<R, BackupError> + Sync,
    mut done: impl FnMut(usize, R),
) -> Result<(), BackupError> {
    let (small, large): (Vec<_>, Vec<_>) = items.iter().enumerate().partition(|(_, item)| size(item) <= SMALL);
    for (items, at_once) in [(&small, SMALL_AT_ONCE), (&large, AT_ONCE)] {
        let (next, work) = (&AtomicUsize::new(0), &work);
        std::thread::scope(|threads| {
            let (results, finished) = mpsc::sync_channel(at_once);
            for results in std::iter::repeat_n(results, at_once.min(items.len())) {
                threads.spawn(move || {
                    let mut taken = std::iter::from_fn(|| items.get(next.fetch_add(1, Ordering::Relaxed)));
                    taken.all(|&(at, item)| results.send((at, work(item))).is_ok())
                });
            }
            finished.into_iter().try_for_each(|(at, result)| result.map(|result| done(at, result)))
        })?;
    }
    Ok(())
}
