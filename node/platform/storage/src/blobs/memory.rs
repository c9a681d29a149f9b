//! An in-memory blob engine for tests of higher layers. A crash loses everything.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::sync::{Arc, MutexGuard};

use base::cost::Mutex;
use bytes::Bytes;
use protocol::io::{Clock, File};
use protocol::tree::TreeHasher;
use protocol::{Digest, Timestamp};

use super::{BlobFuture, BlobStore, BlobStoreError, Listed, OpenBlob, StagedBlob, Trash};

/// An in-memory blob store.
#[derive(Debug)]
pub struct MemoryBlobs {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    blobs: BTreeMap<Digest, Bytes>,
    trash: Vec<(Timestamp, Digest, Bytes)>,
    quarantine: BTreeMap<Digest, Bytes>,
}

impl MemoryBlobs {
    /// An empty store.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Stores bytes without verifying the digest, so that tests can simulate corruption and orphaned files.
    #[cfg(test)]
    pub(crate) fn plant(&self, digest: Digest, bytes: Bytes) {
        self.state().blobs.insert(digest, bytes);
    }

    /// Drops a digest from the trash, for tests.
    #[cfg(test)]
    pub(crate) fn forget(&self, digest: &Digest) {
        self.state().trash.retain(|(_, name, _)| name != digest);
    }

    fn take(&self, staged: StagedBlob, replace: bool) -> io::Result<()> {
        let there = self.state().blobs.get(staged.digest()).map(|bytes| bytes.len() as u64);
        if replace || there != Some(staged.size()) {
            let file = staged.open()?;
            let mut bytes = vec![0; usize::try_from(staged.size()).map_err(io::Error::other)?];
            if file.read_full_at(&mut bytes, 0)? < bytes.len() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.state().blobs.insert(*staged.digest(), bytes.into());
        }
        staged.discard();
        Ok(())
    }
}

impl BlobStore for MemoryBlobs {
    fn commit(&self, staged: StagedBlob, replace: bool) -> BlobFuture<'_, ()> {
        Box::pin(async move { Ok(self.take(staged, replace)?) })
    }

    fn open(&self, digest: &Digest) -> Result<Option<OpenBlob>, BlobStoreError> {
        Ok(self.state().blobs.get(digest).map(|bytes| OpenBlob {
            file: Arc::new(MemoryFile(bytes.clone())) as Arc<dyn File>,
            size: bytes.len() as u64,
        }))
    }

    fn open_tree(&self, digest: &Digest) -> Result<Option<OpenBlob>, BlobStoreError> {
        let Some(bytes) = self.state().blobs.get(digest).cloned() else { return Ok(None) };
        let (mut tree, mut nodes) = (TreeHasher::new(), Vec::new());
        tree.update(&bytes, &mut nodes);
        let _ = tree.finish(&mut nodes);
        let size = nodes.len() as u64;
        Ok((size > 0).then(|| OpenBlob { file: Arc::new(MemoryFile(nodes.into())) as Arc<dyn File>, size }))
    }

    fn remove<'a>(&'a self, digest: &'a Digest) -> BlobFuture<'a, bool> {
        Box::pin(async move {
            let now = self.clock.now();
            let mut state = self.state();
            let removed = state.blobs.remove(digest);
            let there = removed.is_some();
            state.trash.extend(removed.map(|bytes| (now, *digest, bytes)));
            Ok(there)
        })
    }

    fn discard<'a>(&'a self, digest: &'a Digest) -> BlobFuture<'a, bool> {
        Box::pin(async move { Ok(self.state().blobs.remove(digest).is_some()) })
    }

    fn quarantine<'a>(&'a self, digest: &'a Digest) -> BlobFuture<'a, bool> {
        Box::pin(async move {
            let mut state = self.state();
            let Some(bytes) = state.blobs.remove(digest) else { return Ok(false) };
            state.quarantine.insert(*digest, bytes);
            Ok(true)
        })
    }

    fn revive<'a>(&'a self, digest: &'a Digest) -> BlobFuture<'a, bool> {
        Box::pin(async move {
            let mut state = self.state();
            let of_digest = state.trash.iter().enumerate().filter(|(_, (_, name, _))| name == digest);
            let Some((at, _)) = of_digest.max_by_key(|(_, (time, ..))| *time) else { return Ok(false) };
            let (.., bytes) = state.trash.swap_remove(at);
            state.blobs.insert(*digest, bytes);
            Ok(true)
        })
    }

    fn in_trash(&self) -> BlobFuture<'_, Trash> {
        Box::pin(async move {
            let mut trash = Trash::default();
            self.state().trash.iter().for_each(|(time, _, bytes)| trash.add(*time, bytes.len() as u64));
            Ok(trash)
        })
    }

    fn empty_trash(&self, before: Timestamp) -> BlobFuture<'_, (u64, u64)> {
        Box::pin(async move {
            let mut state = self.state();
            let (gone, kept) = std::mem::take(&mut state.trash).into_iter().partition(|(time, ..)| *time < before);
            state.trash = kept;
            let gone: Vec<(Timestamp, Digest, Bytes)> = gone;
            Ok((gone.len() as u64, gone.iter().map(|(.., bytes)| bytes.len() as u64).sum()))
        })
    }

    fn list(&self, after: Option<Digest>, limit: usize) -> BlobFuture<'_, (Vec<Listed>, bool)> {
        Box::pin(async move {
            let state = self.state();
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let mut rest = state.blobs.range((start, Bound::Unbounded));
            let page = rest.by_ref().take(limit);
            let page = page.map(|(digest, bytes)| Listed { digest: *digest, size: bytes.len() as u64 }).collect();
            Ok((page, rest.next().is_some()))
        })
    }
}

/// A read-only file in memory.
#[derive(Debug)]
struct MemoryFile(Bytes);

impl File for MemoryFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let at = usize::try_from(offset).unwrap_or(usize::MAX).min(self.0.len());
        let read = buf.len().min(self.0.len() - at);
        buf[..read].copy_from_slice(&self.0[at..at + read]);
        Ok(read)
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
