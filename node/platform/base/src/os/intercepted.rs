//! A file system that passes its calls to another one, through an [`Interceptor`] that may skip, fail or count them.

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::io::{Access, DirEntry, File, FileSystem, Space};

/// The kind of an intercepted call. Its path is the target of a rename, and otherwise the one that was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the methods")]
pub enum Call {
    Open(Access),
    CreateDir,
    Rename,
    Remove,
    SyncDir,
    Read,
    Write,
    SetLen,
    Sync,
    Allocate,
}

/// The hooks of an [`Intercepted`] file system. Each open file gets a clone.
pub trait Interceptor: Clone + Debug + Send + Sync + 'static {
    /// Runs a call, or fails it.
    fn around<T>(&self, _: Call, _: &Path, run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        run()
    }

    /// Whether a sync is reported as done without being made.
    fn skips_sync(&self, _: Call, _: &Path) -> bool {
        false
    }

    /// Whether the first half of a write is made before [`Self::around`] sees it.
    fn tears_writes(&self) -> bool {
        false
    }

    /// The space to report in place of the real one.
    fn space(&self) -> Option<Space> {
        None
    }
}

/// `storage.sync = "off"`: a crash of the process loses nothing; a power cut may lose anything, acknowledged or not.
#[derive(Clone, Debug)]
pub struct NoSync;

impl Interceptor for NoSync {
    fn skips_sync(&self, _: Call, _: &Path) -> bool {
        true
    }
}

/// An interceptor, and the file system behind it.
#[derive(Clone, Debug)]
pub struct Intercepted<I>(pub I, pub Arc<dyn FileSystem>);

impl<I: Interceptor> FileSystem for Intercepted<I> {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let file = self.0.around(Call::Open(access), path, || self.1.open(path, access))?;
        Ok(Arc::new(InterceptedFile { hooks: self.0.clone(), path: path.into(), file }))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.around(Call::CreateDir, path, || self.1.create_dir_all(path))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.around(Call::Rename, to, || self.1.rename(from, to))
    }
    fn rename_no_replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.around(Call::Rename, to, || self.1.rename_no_replace(from, to))
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.around(Call::Remove, path, || self.1.remove_file(path))
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let is_skipped = self.0.skips_sync(Call::SyncDir, path);
        if is_skipped { Ok(()) } else { self.0.around(Call::SyncDir, path, || self.1.sync_dir(path)) }
    }
    fn shares_syncs(&self, file: &dyn File) -> bool {
        self.1.shares_syncs(file)
    }

    /// The hooks see one sync, of the first path.
    fn sync_together(&self, witness: Option<&dyn File>, files: &[PathBuf], dirs: &[PathBuf]) -> io::Result<()> {
        match files.iter().chain(dirs).next().filter(|first| !self.0.skips_sync(Call::Sync, first)) {
            Some(first) => self.0.around(Call::Sync, first, || self.1.sync_together(witness, files, dirs)),
            None => Ok(()),
        }
    }
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.1.list(path)
    }
    fn file_len(&self, path: &Path) -> io::Result<Option<u64>> {
        self.1.file_len(path)
    }
    fn space(&self, path: &Path) -> io::Result<Space> {
        self.0.space().map_or_else(|| self.1.space(path), Ok)
    }
    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.1.lock(path)
    }
}

#[derive(Debug)]
struct InterceptedFile<I> {
    hooks: I,
    path: PathBuf,
    file: Arc<dyn File>,
}

impl<I: Interceptor> File for InterceptedFile<I> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.hooks.around(Call::Read, &self.path, || self.file.read_at(buf, offset))
    }
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_cached_at(buf, offset)
    }
    fn descriptor(&self) -> Option<std::os::fd::BorrowedFd<'_>> {
        self.file.descriptor()
    }
    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let torn = if self.hooks.tears_writes() { buf.len() / 2 } else { 0 };
        if torn > 0 {
            self.file.write_all_at(&buf[..torn], offset)?;
        }
        self.hooks.around(Call::Write, &self.path, || self.file.write_all_at(&buf[torn..], offset + torn as u64))
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.hooks.around(Call::SetLen, &self.path, || self.file.set_len(len))
    }
    fn sync(&self) -> io::Result<()> {
        let is_skipped = self.hooks.skips_sync(Call::Sync, &self.path);
        if is_skipped { Ok(()) } else { self.hooks.around(Call::Sync, &self.path, || self.file.sync()) }
    }
    fn start_writeback(&self, offset: u64, len: u64) {
        if !self.hooks.skips_sync(Call::Sync, &self.path) {
            self.file.start_writeback(offset, len);
        }
    }
    fn allocate(&self, len: u64) -> io::Result<()> {
        self.hooks.around(Call::Allocate, &self.path, || self.file.allocate(len))
    }
}
