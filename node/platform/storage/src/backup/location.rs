//! A folder or a bucket, as named files that appear whole or not at all. All calls block.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::config::BackupLocation;
use bucket::{Bucket, BucketError, BucketIo};
use protocol::Digest;
use protocol::io::{Access, Entropy, EntryKind, File, FileSystem};
use tokio::runtime::Handle;

use super::copying::{BlobCheck, Sink, append_to, read_file};
use super::parts::{OpenPart, Part, PendingParts};
use super::source::Condition;
use super::{BackupError, about, unless_absent};
use crate::layout::OF_THE_DISK;

/// The interval at which a wait for a bucket looks for a request to stop.
const STOP_CHECK: Duration = Duration::from_millis(200);

/// The end of the name of a file that is being written.
pub(super) const PART: &str = ".part";

/// The environment of a [`Location`].
#[derive(Clone)]
pub struct BackupIo {
    /// The disk.
    pub fs: Arc<dyn FileSystem>,
    /// Randomness for nonces and temporary names.
    pub entropy: Arc<dyn Entropy>,
    /// The runtime for requests to a bucket. Another thread must drive it.
    pub runtime: Handle,
    /// Once this returns true, all work ends with [`BackupError::Stopped`].
    pub should_stop: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl BackupIo {
    pub(super) fn random_name(&self) -> String {
        let mut bytes = [0; 8];
        self.entropy.fill(&mut bytes);
        format!("{:016x}", u64::from_be_bytes(bytes))
    }

    fn check_stop(&self) -> Result<(), BackupError> {
        if (self.should_stop)() { Err(BackupError::Stopped) } else { Ok(()) }
    }
}

#[derive(Clone)]
enum Medium {
    Folder(PathBuf),
    Bucket(Bucket),
}

/// A folder or a bucket. Names are relative, with slashes.
#[derive(Clone)]
pub struct Location {
    medium: Medium,
    pub(super) io: BackupIo,
    pending: Arc<PendingParts>,
}

impl Location {
    /// Opens a location without accessing it.
    pub fn open(at: &BackupLocation, io: BackupIo, bucket_io: BucketIo) -> Result<Self, BackupError> {
        match at {
            BackupLocation::Folder(path) => Ok(Self::folder(path.clone(), io)),
            BackupLocation::Bucket(url) => {
                let bucket =
                    Bucket::open(url, bucket_io).map_err(|error| BackupError::Bucket(url.to_string(), error))?;
                Ok(Self::bucket(bucket, io))
            }
        }
    }

    /// A folder, which is created by the first write.
    #[must_use]
    pub fn folder(path: PathBuf, io: BackupIo) -> Self {
        Self { medium: Medium::Folder(path), io, pending: Arc::default() }
    }

    /// A bucket that is open already.
    #[must_use]
    pub fn bucket(bucket: Bucket, io: BackupIo) -> Self {
        Self { medium: Medium::Bucket(bucket), io, pending: Arc::default() }
    }

    /// The path of a folder.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        if let Medium::Folder(path) = &self.medium { Some(path) } else { None }
    }

    /// Waits for a request to the bucket.
    pub(super) fn wait<T>(&self, request: impl Future<Output = Result<T, BucketError>>) -> Result<T, BackupError> {
        let mut request = pin!(request);
        loop {
            if let Ok(outcome) =
                self.io.runtime.block_on(async { tokio::time::timeout(STOP_CHECK, &mut request).await })
            {
                return outcome.map_err(|error| BackupError::Bucket(self.to_string(), error));
            }
            self.io.check_stop()?;
        }
    }

    pub(super) fn put(&self, name: &str, bytes: Vec<u8>) -> Result<(), BackupError> {
        self.io.check_stop()?;
        match &self.medium {
            Medium::Folder(root) => self.write_file(&root.join(name), |sink| sink(&bytes)),
            Medium::Bucket(bucket) => self.wait(bucket.put(name, bytes.into())),
        }
    }

    pub(super) fn put_file(&self, name: &str, file: Arc<dyn File>, len: u64) -> Result<(), BackupError> {
        self.io.check_stop()?;
        match &self.medium {
            Medium::Folder(root) => {
                self.write_file(&root.join(name), |sink| read_file(Path::new(name), &*file, len, sink))
            }
            Medium::Bucket(bucket) => self.wait(bucket.put_file(name, file, len)),
        }
    }

    /// Like [`Location::put`], for one of many files. In a folder it may appear only with [`Location::flush`].
    pub(super) fn add(&self, name: &str, bytes: Vec<u8>) -> Result<(), BackupError> {
        let Medium::Folder(root) = &self.medium else { return self.put(name, bytes) };
        let ((), part) = self.write_part(&root.join(name), |sink| sink(&bytes))?;
        self.add_part(part)
    }

    /// The same for [`Location::put_file`].
    pub(super) fn add_file(&self, name: &str, file: Arc<dyn File>, len: u64) -> Result<(), BackupError> {
        let Medium::Folder(root) = &self.medium else { return self.put_file(name, file, len) };
        let ((), part) = self.write_part(&root.join(name), |sink| read_file(Path::new(name), &*file, len, sink))?;
        self.add_part(part)
    }

    /// The same for a part that is written already.
    pub(super) fn add_part(&self, part: Part) -> Result<(), BackupError> {
        self.pending.add(&*self.io.fs, part)
    }

    /// Syncs the content of all added files at once, and lets them appear.
    pub(super) fn flush(&self) -> Result<(), BackupError> {
        self.pending.flush(&*self.io.fs)
    }

    /// Writes a local file and syncs its content. Its name is durable after [`Location::sync`].
    pub(super) fn write_file(
        &self,
        path: &Path,
        fill: impl FnOnce(Sink<'_>) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let ((), part) = self.write_part(path, fill)?;
        let alone = PendingParts::default();
        alone.add(&*self.io.fs, part)?;
        alone.flush(&*self.io.fs)
    }

    /// Writes a local file under a temporary name beside `target`.
    pub(super) fn write_part<T>(
        &self,
        target: &Path,
        fill: impl FnOnce(Sink<'_>) -> Result<T, BackupError>,
    ) -> Result<(T, Part), BackupError> {
        let fs = &*self.io.fs;
        let path = target.with_added_extension(self.io.random_name() + PART);
        target.parent().map_or(Ok(()), |folder| fs.create_dir_all(folder).map_err(about(folder)))?;
        let file = fs.open(&path, Access::CreateNew).map_err(about(target))?;
        let number = self.pending.next_number();
        let is_shared = fs.shares_syncs(&*file);
        let mut append = append_to(target, &*file);
        let mut len = 0;
        let filled = fill(&mut |bytes| {
            len += bytes.len() as u64;
            self.io.check_stop().and_then(|()| append(bytes))
        });
        let finished = filled.and_then(|value| {
            if !is_shared {
                file.sync().map_err(about(target))?;
            }
            Ok(value)
        });
        let value = finished.inspect_err(|_| drop(fs.remove_file(&path)))?;
        let unsynced = is_shared.then(|| OpenPart { number, file: Arc::clone(&file) });
        Ok((value, Part { path, target: target.to_owned(), len, unsynced }))
    }

    /// Makes all added files durable, and all names in a folder, down to `depth` levels below it. A bucket needs nothing.
    pub(super) fn sync(&self, folder: &str, depth: usize) -> Result<(), BackupError> {
        let Medium::Folder(root) = &self.medium else { return Ok(()) };
        self.flush()?;
        let mut folders = Vec::new();
        self.collect_folders(root.join(folder), depth, &mut folders)?;
        self.io.fs.sync_together(None, &[], &folders).map_err(about(root))
    }

    fn collect_folders(&self, path: PathBuf, depth: usize, folders: &mut Vec<PathBuf>) -> Result<(), BackupError> {
        if depth > 0 {
            for entry in unless_absent(self.io.fs.list(&path)).map_err(about(&path))?.unwrap_or_default() {
                if entry.kind == EntryKind::Directory && !OF_THE_DISK.contains(&&*entry.name) {
                    self.collect_folders(path.join(&entry.name), depth - 1, folders)?;
                }
            }
        }
        folders.push(path);
        Ok(())
    }

    /// Reads a file unless it is longer than `limit`. Returns its length, or `None` if it is absent.
    fn read(&self, name: &str, limit: u64, sink: Sink<'_>) -> Result<Option<u64>, BackupError> {
        let mut sink = |bytes: &[u8]| self.io.check_stop().and_then(|()| sink(bytes));
        match &self.medium {
            Medium::Folder(root) => {
                let path = root.join(name);
                let Some(file) = unless_absent(self.io.fs.open(&path, Access::Read)).map_err(about(&path))? else {
                    return Ok(None);
                };
                let len = file.len().map_err(about(&path))?;
                if len <= limit {
                    read_file(&path, &*file, len, &mut sink)?;
                }
                Ok(Some(len))
            }
            Medium::Bucket(bucket) => {
                let mut reader = match self.wait(bucket.read(name, None)) {
                    Err(BackupError::Bucket(_, BucketError::NotFound(_))) => return Ok(None),
                    outcome => outcome?,
                };
                while reader.size() <= limit
                    && let Some(piece) = self.wait(reader.next())?
                {
                    sink(&piece)?;
                }
                Ok(Some(reader.size()))
            }
        }
    }

    /// Reads a small file. One that is longer than `limit` reads as empty.
    pub(super) fn get(&self, name: &str, limit: u64) -> Result<Option<Vec<u8>>, BackupError> {
        let mut whole = Vec::new();
        let found = self.read(name, limit, &mut |bytes| {
            whole.extend_from_slice(bytes);
            Ok(())
        })?;
        Ok(found.map(|_| whole))
    }

    /// Reads a blob, and returns its tree if it is intact.
    pub(super) fn read_blob(
        &self,
        name: &str,
        digest: Digest,
        size: u64,
        sink: Sink<'_>,
    ) -> Result<Result<Vec<u8>, Condition>, BackupError> {
        let mut check = BlobCheck::new(digest);
        let found = self.read(name, size, &mut |bytes| {
            check.add(bytes);
            sink(bytes)
        })?;
        Ok(found.ok_or(Condition::Absent).and_then(|_| check.finish().ok_or(Condition::Damaged)))
    }

    /// Lists the names and lengths of all files below a folder.
    pub(super) fn list(&self, folder: &str) -> Result<BTreeMap<String, u64>, BackupError> {
        let mut files = BTreeMap::new();
        self.each_file(folder, &mut |name, len| {
            files.insert(name, len);
            Ok(())
        })?;
        Ok(files)
    }

    /// Visits the names and lengths of all files below a folder. They ascend, unless a bucket lists in another order.
    pub(super) fn each_file(
        &self,
        folder: &str,
        visit: &mut dyn FnMut(String, u64) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        match &self.medium {
            Medium::Folder(root) => {
                let path = root.join(folder);
                let mut entries = unless_absent(self.io.fs.list(&path)).map_err(about(&path))?.unwrap_or_default();
                entries.sort_unstable_by(|one, other| one.name.cmp(&other.name));
                for entry in entries {
                    match entry.kind {
                        EntryKind::File => visit(join(folder, &entry.name), entry.len)?,
                        EntryKind::Directory => self.each_file(&join(folder, &entry.name), visit)?,
                        EntryKind::Other => {}
                    }
                }
            }
            Medium::Bucket(bucket) => {
                let mut objects = self.wait(async { Ok(bucket.list(folder)) })?;
                while let Some(object) = self.wait(objects.next())? {
                    visit(object.name, object.size)?;
                }
            }
        }
        Ok(())
    }

    /// Whether it holds nothing but what an interrupted first write leaves, or a cloud's console makes for a folder.
    pub(super) fn is_empty(&self) -> Result<bool, BackupError> {
        match &self.medium {
            Medium::Folder(root) => {
                let entries = unless_absent(self.io.fs.list(root)).map_err(about(root))?.unwrap_or_default();
                Ok(entries.iter().all(|entry| OF_THE_DISK.contains(&&*entry.name) || entry.name.ends_with(PART)))
            }
            Medium::Bucket(bucket) => self.wait(async {
                let mut objects = bucket.list("");
                while let Some(object) = objects.next().await? {
                    if object.size > 0 {
                        return Ok(false);
                    }
                }
                Ok(true)
            }),
        }
    }

    /// Removes files durably. An absent one is no error.
    pub(super) fn delete(&self, names: &[String]) -> Result<(), BackupError> {
        match &self.medium {
            Medium::Folder(root) => {
                for path in names.iter().map(|name| root.join(name)) {
                    unless_absent(self.io.fs.remove_file(&path)).map_err(about(&path))?;
                }
                let folders: BTreeSet<_> =
                    names.iter().map(|name| root.join(name.rsplit_once('/').unwrap_or_default().0)).collect();
                self.io.fs.sync_together(None, &[], &Vec::from_iter(folders)).map_err(about(root))
            }
            Medium::Bucket(bucket) => self.wait(bucket.delete(names)),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.medium {
            Medium::Folder(path) => write!(f, "{}", path.display()),
            Medium::Bucket(bucket) => write!(f, "{}", bucket.url()),
        }
    }
}

pub(super) fn join(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}
