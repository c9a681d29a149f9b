//! Verifies a stored blob against its digest, in chunks or, if it is small, in one read.

use std::io;

use base::workers::{LostTask, TaskScope};
use bytes::Bytes;
use protocol::tree::TreeHasher;
use protocol::{ContentRoot, Digest};

use super::blobs::OpenBlob;
use crate::hasher::BlobHasher;

/// Bytes read in one go: a few milliseconds of a slow disk.
const PIECE: usize = 1 << 20;

/// A blob being read.
#[derive(Debug)]
pub(super) struct Reading {
    blob: OpenBlob,
    expected: Digest,
    at: u64,
    hash: BlobHasher,
    root: TreeHasher,
    tree: Option<TreeCheck>,
    buf: Vec<u8>,
}

/// The comparison of a stored tree with the one that is being computed.
#[derive(Debug)]
struct TreeCheck {
    stored: Option<OpenBlob>,
    at: u64,
    patches: Vec<(u64, Vec<u8>)>,
}

impl TreeCheck {
    fn compare(&mut self, nodes: Vec<u8>) {
        let (mut stored, offset) = (vec![0; nodes.len()], self.at);
        self.at += nodes.len() as u64;
        let read = self.stored.as_ref().and_then(|tree| tree.file.read_full_at(&mut stored, offset).ok());
        if stored[..read.unwrap_or(0)] != nodes {
            self.patches.push((offset, nodes));
        }
    }
}

/// The computed hashes and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) digest: Digest,
    pub(super) root: ContentRoot,
    pub(super) size: u64,
}

impl Reading {
    pub(super) fn new(blob: OpenBlob, expected: &Digest) -> Self {
        let hash = BlobHasher::new(expected.algorithm());
        Self { blob, expected: *expected, at: 0, hash, root: TreeHasher::new(), tree: None, buf: Vec::new() }
    }

    /// Reads the next chunk and returns its length, or 0 at the end. Blocks on the disk.
    pub(super) fn step(&mut self) -> io::Result<usize> {
        self.buf.resize(PIECE.min(usize::try_from(self.blob.size).unwrap_or(PIECE)).max(1), 0);
        let read = self.blob.file.read_at(&mut self.buf, self.at)?;
        self.hash.update(&self.buf[..read]);
        let mut nodes = Vec::new();
        self.root.update(&self.buf[..read], &mut nodes);
        if let Some(tree) = &mut self.tree {
            tree.compare(nodes);
        }
        self.at += read as u64;
        Ok(read)
    }

    /// Also compares the blob's stored tree, which may be missing.
    pub(super) fn with_tree(self, stored: Option<OpenBlob>) -> Self {
        Self { tree: Some(TreeCheck { stored, at: 0, patches: Vec::new() }), ..self }
    }

    /// Also returns the nodes that differ from the stored tree, with their offsets.
    pub(super) fn finish(mut self) -> (Found, Vec<(u64, Vec<u8>)>) {
        let mut nodes = Vec::new();
        let found = Found { digest: self.hash.finish(), root: self.root.finish(&mut nodes), size: self.at };
        if let Some(tree) = &mut self.tree {
            tree.compare(nodes);
        }
        (found, self.tree.map(|tree| tree.patches).unwrap_or_default())
    }

    /// Reads to the end, off the async threads. Returns `None` on a digest mismatch or a read error.
    pub(super) async fn verified(mut self, scope: &TaskScope) -> Result<Option<Found>, LostTask> {
        let expected = self.expected;
        let work = move || {
            while self.step()? > 0 {}
            Ok(self.finish().0)
        };
        let found = scope.run_blocking("read blob", work).await?;
        Ok(given(&expected, found).filter(|found| found.digest == expected))
    }
}

/// The result of reading a small blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SmallBlobRead {
    /// It matches its digest.
    Whole(Bytes),
    /// It has more bytes than were asked for; none were read.
    TooLarge,
    /// It does not match its digest, or can't be read.
    Damaged,
    /// It is not here.
    Absent,
}

impl SmallBlobRead {
    /// All of `blob`, off the async threads, when it has at most `most` bytes.
    pub(super) async fn read(
        blob: OpenBlob,
        expected: &Digest,
        most: u64,
        scope: &TaskScope,
    ) -> Result<Self, LostTask> {
        if blob.size > most {
            return Ok(Self::TooLarge);
        }
        let expected = *expected;
        let work = move || {
            let mut bytes = vec![0; usize::try_from(blob.size).map_err(io::Error::other)?];
            let read = blob.file.read_full_at(&mut bytes, 0)?;
            bytes.truncate(read);
            Ok((Digest::of(expected.algorithm(), &bytes) == expected).then(|| Bytes::from(bytes)))
        };
        let bytes = scope.run_blocking("read small blob", work).await?;
        Ok(given(&expected, bytes).flatten().map_or(Self::Damaged, Self::Whole))
    }
}

/// Logs a read error and treats it as damage, so that a scan of many blobs can continue.
fn given<T>(digest: &Digest, read: io::Result<T>) -> Option<T> {
    read.inspect_err(|error| tracing::error!(%digest, %error, "a blob can't be read")).ok()
}

#[cfg(test)]
mod tests {

    use std::sync::Arc;

    use super::*;
    use crate::blobs::memory::MemoryBlobs;
    use crate::meta::MetaStore;
    use crate::uploads::testing::TestDisk;

    #[tokio::test]
    async fn a_small_blob_is_what_its_name_says_or_not_given() {
        let test_disk = TestDisk::new();
        let blobs = Arc::new(MemoryBlobs::new(Arc::new(test_disk.clock.clone())));
        let store = test_disk.store(Arc::new(MetaStore::in_memory()), Arc::clone(&blobs) as Arc<_>);
        let digest = Digest::sha256(b"abc");
        for (bytes, expected) in [
            (None, SmallBlobRead::Absent),
            (Some(&b"abc"[..]), SmallBlobRead::Whole(Bytes::from_static(b"abc"))),
            (Some(b"abd"), SmallBlobRead::Damaged),
            (Some(b"ab"), SmallBlobRead::Damaged),
            (Some(b"abcd"), SmallBlobRead::TooLarge),
        ] {
            if let Some(bytes) = bytes {
                blobs.plant(digest, Bytes::from_static(bytes));
            }
            assert_eq!(store.read_small(&digest, 3, &test_disk.scope).await.unwrap(), expected);
        }
    }
}
