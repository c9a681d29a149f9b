//! The blocking half of a writer: each batch is hashed, added to the tree and written.
//!
//! A [`UploadFile`] runs on the blocking pool only, a batch at a time, and holds no thread in between. A crash loses
//! everything after the last sidecar.

use std::io;
use std::sync::Arc;

use base::cost::Mutex;
use protocol::io::{Access, File};
use protocol::tree::{GROUP, TreeHasher};
use protocol::{Algorithm, Digest};

use super::record::{Origin, Record};
use super::session::SessionInfo;
use super::table::Claim;
use super::write_behind::SyncPace;
use super::{StagedBlob, StagingError};
use crate::hasher::BlobHasher;

/// Bytes between two writeback hints. Each also checks for free space.
const WRITEBACK: u64 = 8 << 20;

/// Bytes of tree buffered before they are written, which cover 16 MiB of content.
const NODES: usize = 16 * 1024;

/// Bytes read or written at a time.
const READ: usize = 256 * 1024;

/// A batch from this length on is worth a thread.
const LONG: usize = 1 << 20;

/// A session open for writing.
#[derive(Debug)]
pub(super) struct UploadFile {
    claim: Claim,
    /// The session's state when it was opened, and in its current sidecar.
    opened: Arc<Record>,
    saved: Arc<Record>,
    data: Arc<dyn File>,
    hash: BlobHasher,
    tree: TreeHasher,
    tree_file: Option<Arc<dyn File>>,
    nodes: Vec<u8>,
    nodes_at: u64,
    offset: u64,
    hinted: u64,
    pace: SyncPace,
    /// Whether others read the file concurrently. The tree is then written with the bytes.
    is_shared: bool,
}

impl UploadFile {
    /// Opens the session's file and truncates it to its checkpoint.
    pub(super) fn open(mut claim: Claim, record: Arc<Record>) -> Result<Self, StagingError> {
        claim.home.check_health()?;
        claim.touch();
        let hash = match record.origin.clone() {
            Origin::Ours(hash) => hash,
            Origin::Earlier(expected) => return Self::take_over(claim, record, expected),
        };
        let data =
            claim.home.fs.open(&claim.home.data_path(&record.info.id), Access::Create).map_err(StagingError::disk)?;
        let len = data.len()?;
        if len < record.info.offset {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file of the upload lost bytes").into());
        }
        if len > record.info.offset {
            data.set_len(record.info.offset)?;
        }
        claim.writes_to(&data);
        let mut upload_file = Self { hash, ..Self::at_start(claim, record, data) };
        upload_file.restore()?;
        Ok(upload_file)
    }

    fn at_start(claim: Claim, record: Arc<Record>, data: Arc<dyn File>) -> Self {
        Self {
            claim,
            hash: BlobHasher::new(record.algorithm),
            opened: Arc::clone(&record),
            saved: record,
            data,
            tree: TreeHasher::new(),
            tree_file: None,
            nodes: Vec::new(),
            nodes_at: 0,
            offset: 0,
            hinted: 0,
            pace: SyncPace::from(0),
            is_shared: false,
        }
    }

    /// Restores the saved state of the tree. It is from the last group boundary, so the rest is reread.
    fn restore(&mut self) -> Result<(), StagingError> {
        let end = self.saved.info.offset;
        if end == 0 {
            return Ok(());
        }
        self.tree = TreeHasher::restore(self.saved.tree.clone());
        self.nodes_at = self.saved.tree.outboard_len();
        let at = self.saved.tree.offset();
        let (tree, nodes) = (&mut self.tree, &mut self.nodes);
        read_all(&*self.data, at, end, |bytes| {
            tree.update(bytes, nodes);
            Ok(())
        })?;
        (self.offset, self.hinted, self.pace) = (end, end, SyncPace::from(end));
        Ok(())
    }

    /// Takes over a session of an earlier process, by copying its bytes into a new file and hashing them. If they don't
    /// match the sidecar, the session ends.
    fn take_over(claim: Claim, record: Arc<Record>, expected: Digest) -> Result<Self, StagingError> {
        let home = Arc::clone(&claim.home);
        let id = &record.info.id;
        let (path, copy) = (home.data_path(id), home.path(id, "copy"));
        let earlier = home.fs.open(&path, Access::Read)?;
        let data = home.fs.open(&copy, Access::Create).map_err(StagingError::disk)?;
        data.set_len(0)?;
        let mut upload_file = Self::at_start(claim, Arc::clone(&record), data);
        let intact = match read_all(&*earlier, 0, record.info.offset, |bytes| upload_file.absorb(bytes)) {
            Ok(()) => upload_file.hash.clone().finish() == expected,
            Err(StagingError::Io(error)) if error.kind() == io::ErrorKind::UnexpectedEof => false,
            Err(error) => {
                let _ = home.fs.remove_file(&copy);
                return Err(error);
            }
        };
        if !intact {
            tracing::warn!(upload = %id, "an upload lost bytes in a crash and was discarded");
            let _ = home.fs.remove_file(&copy);
            upload_file.claim.discard();
            return Err(StagingError::Unknown);
        }
        home.fs.rename(&copy, &path).map_err(StagingError::disk)?;
        upload_file.claim.writes_to(&upload_file.data);
        // The next writer resumes the tree at the sidecar's position, so its nodes must be in the file by then.
        upload_file.write_nodes()?;
        let ours = Arc::new(Record { origin: Origin::Ours(upload_file.hash.clone()), ..(*record).clone() });
        upload_file.claim.update(Arc::clone(&ours));
        (upload_file.opened, upload_file.saved) = (Arc::clone(&ours), ours);
        Ok(upload_file)
    }

    /// Returns the data file, for concurrent readers.
    pub(super) fn share(&mut self) -> Arc<dyn File> {
        self.is_shared = true;
        Arc::clone(&self.data)
    }

    /// The file of the tree, once this pen has written to it.
    pub(super) fn tree_file(&self) -> Option<Arc<dyn File>> {
        self.tree_file.clone()
    }

    /// Appends bytes.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), StagingError> {
        self.claim.home.check_health()?;
        self.absorb(bytes)?;
        if self.claim.takes_parts() && self.offset - self.saved.info.offset >= self.claim.every() {
            self.save()?;
        }
        Ok(())
    }

    /// Waits for the disk when the upload is too far ahead of it. No client waits for the sync of a copy.
    pub(super) fn keep_pace(mut self) -> Result<Self, StagingError> {
        if self.pace.is_due(self.offset) && self.claim.original.is_none() {
            self = self.await_sync()?;
            self.claim.home.check_health()?;
            self.saved.sync.start(Arc::clone(&self.data), &self.claim.home)?;
            self.pace.started(self.offset);
            if !self.pace.overlaps() {
                return self.await_sync();
            }
        }
        Ok(self)
    }

    fn await_sync(mut self) -> Result<Self, StagingError> {
        match self.saved.sync.wait() {
            Ok(Some(took)) => self.pace.finished(took),
            Ok(None) => {}
            Err(error) => return Err(self.sync_failed(error)),
        }
        Ok(self)
    }

    fn absorb(&mut self, bytes: &[u8]) -> Result<(), StagingError> {
        let hashed: &[u8] = if self.claim.original.is_some() { &[] } else { bytes };
        // A second thread hashes a long batch while this one writes. The first to finish takes the tree.
        let work = Mutex::new((Some(&mut self.hash), Some((&mut self.tree, &mut self.nodes))));
        let hash_rest = || {
            let hash = work.lock().0.take();
            if let Some(hash) = hash {
                hash.update(hashed);
            }
            let tree = work.lock().1.take();
            if let Some((tree, nodes)) = tree {
                tree.update(bytes, nodes);
            }
        };
        let (data, offset) = (&self.data, self.offset);
        std::thread::scope(|scope| {
            if bytes.len() >= LONG {
                // If it can't be started, this thread does all the work.
                let _ = std::thread::Builder::new().spawn_scoped(scope, hash_rest);
            }
            let mut pieces = bytes.chunks(READ).zip((offset..).step_by(READ));
            pieces.try_for_each(|(piece, at)| data.write_all_at(piece, at)).map(|()| hash_rest())
        })
        .map_err(StagingError::disk)?;
        self.offset += bytes.len() as u64;
        if self.nodes.len() >= NODES || self.is_shared {
            self.write_nodes()?;
        }
        if self.offset - self.hinted >= WRITEBACK {
            self.data.start_writeback(self.hinted, self.offset - self.hinted);
            self.hinted = self.offset;
            self.claim.home.check_room()?;
        }
        Ok(())
    }

    fn write_nodes(&mut self) -> Result<(), StagingError> {
        if self.nodes.is_empty() {
            return Ok(());
        }
        let file = match &self.tree_file {
            Some(file) => Arc::clone(file),
            None => {
                let path = self.claim.home.path(&self.saved.info.id, "tree");
                let file = self.claim.home.fs.open(&path, Access::Create).map_err(StagingError::disk)?;
                Arc::clone(self.tree_file.insert(file))
            }
        };
        file.write_all_at(&self.nodes, self.nodes_at).map_err(StagingError::disk)?;
        self.nodes_at += self.nodes.len() as u64;
        self.nodes.clear();
        Ok(())
    }

    pub(super) fn save(&mut self) -> Result<(), StagingError> {
        self.write_nodes()?;
        let mut record = (*self.saved).clone();
        record.info.offset = self.offset;
        record.info.expires = self.claim.home.expiry(record.info.created);
        record.origin = Origin::Ours(self.hash.clone());
        record.tree = self.tree.save();
        self.put(record)
    }

    fn put(&mut self, record: Record) -> Result<(), StagingError> {
        self.claim.home.write_sidecar(&record, Some(&self.saved))?;
        self.saved = Arc::new(record);
        self.claim.update(Arc::clone(&self.saved));
        Ok(())
    }

    /// Ends a request that does not end the session.
    pub(super) fn checkpoint(mut self) -> Result<SessionInfo, StagingError> {
        self = self.keep_pace()?;
        self.save()?;
        Ok(self.saved.info.clone())
    }

    /// Ends the session: compares, then syncs.
    pub(super) fn finish(mut self, expected: &Digest) -> Result<StagedBlob, StagingError> {
        self.claim.home.check_health()?;
        let actual = self.digest(expected.algorithm())?;
        if actual != *expected {
            self.roll_back()?;
            return Err(StagingError::DigestMismatch { expected: *expected, actual });
        }
        let tree = std::mem::take(&mut self.tree);
        let root = tree.finish(&mut self.nodes);
        self.write_nodes()?;
        if let Err(error) = self.sync() {
            return Err(self.sync_failed(error));
        }
        let id = &self.saved.info.id;
        let tree = (self.offset > GROUP as u64).then(|| self.claim.home.path(id, "tree"));
        let path = self.claim.home.data_path(id);
        self.claim.wrote();
        Ok(StagedBlob { path, tree, digest: actual, size: self.offset, root, claim: self.claim, early: None })
    }

    /// Returns the digest of all bytes written. An algorithm other than the running one costs a second pass.
    pub(super) fn digest(&self, algorithm: Algorithm) -> Result<Digest, StagingError> {
        match self.claim.original.as_deref() {
            None if algorithm == self.hash.algorithm() => return Ok(self.hash.clone().finish()),
            Some((digest, root)) if self.tree.clone().finish(&mut Vec::new()) == *root => return Ok(*digest),
            None | Some(_) => {}
        }
        let mut hash = BlobHasher::new(algorithm);
        read_all(&*self.data, 0, self.offset, |bytes| {
            hash.update(bytes);
            Ok(())
        })?;
        Ok(hash.finish())
    }

    /// Undoes a failed request, so that a retry with the right digest does not append its bytes twice.
    fn roll_back(&mut self) -> Result<(), StagingError> {
        if self.claim.is_once() || self.saved.info.offset == self.opened.info.offset {
            return Ok(());
        }
        let record = (*self.opened).clone();
        self.put(record)
    }

    fn sync(&self) -> io::Result<()> {
        self.saved.sync.wait()?;
        if let Some(file) = &self.tree_file {
            if file.len()? > self.nodes_at {
                file.set_len(self.nodes_at)?;
            }
            file.sync()?;
        }
        self.data.sync()
    }

    fn sync_failed(self, error: io::Error) -> StagingError {
        let error = StagingError::disk(error);
        if matches!(error, StagingError::Full(_)) {
            // Delayed allocation found no space. That affects only this file, but it must never be synced again.
            self.claim.discard();
            return error;
        }
        let cause = format!("syncing an upload failed: {error}");
        self.claim.home.health.fail(cause.as_str());
        StagingError::ReadOnly(cause)
    }
}

/// Reads from `at` to `end` and hands the bytes on.
fn read_all(
    file: &dyn File,
    mut at: u64,
    end: u64,
    mut take: impl FnMut(&[u8]) -> Result<(), StagingError>,
) -> Result<(), StagingError> {
    let len = usize::try_from(end.saturating_sub(at)).unwrap_or(READ).min(READ);
    let mut buf = vec![0; len];
    while at < end {
        let want = usize::try_from(end - at).unwrap_or(READ).min(READ);
        let read = file.read_at(&mut buf[..want], at)?;
        if read == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file of the upload lost bytes").into());
        }
        take(&buf[..read])?;
        at += read as u64;
    }
    Ok(())
}
