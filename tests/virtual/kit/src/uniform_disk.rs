//! The real disk, without the answers that differ between file systems, so that a seed does the same on any computer.

use std::io;
use std::path::Path;
use std::sync::Arc;

use base::os::RealDisk;
use protocol::io::{Access, DirEntry, File, FileSystem, Space};

const SPACE: Space = Space { total: 1 << 40, available: 1 << 39 };

/// It never loses power, so it does not sync.
#[derive(Debug)]
pub(crate) struct UniformDisk;

impl FileSystem for UniformDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(UniformFile(RealDisk.open(path, access)?)))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn rename_no_replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename_no_replace(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = RealDisk.list(path)?;
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(entries)
    }

    fn file_len(&self, path: &Path) -> io::Result<Option<u64>> {
        RealDisk.file_len(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        RealDisk.space(path).map(|_| SPACE)
    }

    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        RealDisk.lock(path)
    }
}

/// All of it counts as cached, and it has no descriptor for `sendfile`.
#[derive(Debug)]
struct UniformFile(Arc<dyn File>);

impl File for UniformFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.0.allocate(length)
    }
}
