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

/// The blobs under way at once, which hides the latency of a bucket or a sync.
const AT_ONCE: usize = 4;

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

/// Runs `work` on a few items at once, and `done` with each index and result on this thread. The first error ends it.
pub(super) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    work: impl Fn(&T) -> Result<R, BackupError> + Sync,
    mut done: impl FnMut(usize, R),
) -> Result<(), BackupError> {
    let (next, work) = (&AtomicUsize::new(0), &work);
    std::thread::scope(|threads| {
        let (results, finished) = mpsc::sync_channel(AT_ONCE);
        for results in std::iter::repeat_n(results, AT_ONCE.min(items.len())) {
            threads.spawn(move || {
                let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                indexes.map_while(|at| Some((at, work(items.get(at)?)))).all(|result| results.send(result).is_ok())
            });
        }
        finished.into_iter().try_for_each(|(at, result)| result.map(|result| done(at, result)))
    })
}
