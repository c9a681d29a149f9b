//! The disk.
//!
//! The trait names exactly the calls durability depends on, so that a simulated disk can lose what was not synced and
//! fail any call. Its fault model is the pessimistic one: unsynced data of a file may be lost in any part, an entry of
//! a directory (create, rename, unlink) may be lost or kept until that directory is synced, and after a failed sync
//! nothing is known (Rebello et al., ATC'20).

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The mode in which a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Existing file, reading only.
    Read,
    /// Existing file, reading and writing.
    Write,
    /// Created if absent, reading and writing, content kept.
    Create,
    /// Created; an error of kind `AlreadyExists` when it is there.
    CreateNew,
}

/// The type of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// Anything else; Portolan makes none and leaves them alone.
    Other,
}

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// Its name within the directory.
    pub name: String,
    /// Its type.
    pub kind: EntryKind,
    /// Its length in bytes, for a file.
    pub len: u64,
}

/// The size and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Size in bytes.
    pub total: u64,
    /// Bytes an unprivileged writer may still use.
    pub available: u64,
}

/// An open file. All access is positioned: no cursor is shared between tasks. By default it is read-only.
pub trait File: Debug + Send + Sync + 'static {
    /// Reads at `offset`. Returns 0 only at the end. May block on the disk.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Reads at `offset` until `buf` is full or the file ends, and returns the number of bytes read. May block on the
    /// disk.
    ///
    /// # Errors
    /// Any I/O error. The content of `buf` is then unspecified.
    fn read_full_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buf.len() {
            match self.read_at(&mut buf[filled..], offset + filled as u64)? {
                0 => break,
                read => filled += read,
            }
        }
        Ok(filled)
    }

    /// Reads at `offset`, but only data that is already in memory.
    ///
    /// # Errors
    /// `WouldBlock` if the read would wait for the disk, or any other I/O error.
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// The descriptor from which the kernel may send the file's bytes; `None` for a file that is simulated.
    fn descriptor(&self) -> Option<std::os::fd::BorrowedFd<'_>> {
        None
    }

    /// Writes all of `buf` at `offset`.
    ///
    /// # Errors
    /// Any I/O error. Part of `buf` may have been written.
    fn write_all_at(&self, _buf: &[u8], _offset: u64) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }

    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }

    /// Returns once content and length survive a power cut. The name needs [`FileSystem::sync_dir`].
    ///
    /// # Errors
    /// Any I/O error. Never retry after one: the kernel may have dropped the dirty pages and would report success.
    fn sync(&self) -> io::Result<()>;

    /// Asks the kernel to start writing this part back, without waiting. A hint: no promise, no error.
    fn start_writeback(&self, _offset: u64, _len: u64) {}

    /// Reserves disk blocks for the first `len` bytes.
    ///
    /// # Errors
    /// `StorageFull` if there is not enough space.
    fn allocate(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }
}

/// A file system, as far as Portolan uses one.
pub trait FileSystem: Debug + Send + Sync + 'static {
    /// Opens a file. New files are readable only by their owner (0600).
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>>;

    /// Creates a directory (0700) and its missing ancestors. It may already exist. Syncs no directory.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Moves a file, replacing the target.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Moves a file to a name that must be free.
    ///
    /// # Errors
    /// `AlreadyExists` if the name is taken, or any other I/O error.
    fn rename_no_replace(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Returns once creations, renames and removals in this directory survive a power cut.
    ///
    /// # Errors
    /// Any I/O error. See [`File::sync`] for its consequences.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// Whether a written file may be closed and left to [`FileSystem::sync_together`]. Otherwise only its own
    /// [`File::sync`] would report a failed write.
    fn shares_syncs(&self, _file: &dyn File) -> bool {
        true
    }

    /// Has the effect of [`File::sync`] on each of `files`, and of [`FileSystem::sync_dir`] on each of `dirs`. Absent ones
    /// are skipped. It may wait for the writes of other programs too, so no client should wait for it.
    ///
    /// `witness` is a file beside them that was opened before the first write to any of `files`. The kernel reports a
    /// failed write only to files that were open when it failed.
    ///
    /// # Errors
    /// Any I/O error. See [`File::sync`] for its consequences.
    fn sync_together(&self, _witness: Option<&dyn File>, files: &[PathBuf], dirs: &[PathBuf]) -> io::Result<()> {
        let files = files.iter().map(|path| self.open(path, Access::Write)?.sync());
        let mut outcomes = files.chain(dirs.iter().map(|path| self.sync_dir(path)));
        outcomes.try_for_each(|outcome| match outcome {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        })
    }

    /// Lists a directory in no particular order. Returns at most the entries that existed when the call began.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;

    /// Returns the length of a file, or `None` if it does not exist.
    fn file_len(&self, path: &Path) -> io::Result<Option<u64>>;

    /// Returns the space of the file system that holds `path`.
    fn space(&self, path: &Path) -> io::Result<Space>;

    /// Takes an exclusive advisory lock on a file, created if absent, held until the handle is dropped.
    ///
    /// # Errors
    /// `WouldBlock` when another process holds it.
    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>>;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file of digits that returns at most three per read, as a disk may. The second half is unreadable if `broken`.
    #[derive(Debug)]
    struct Sparing {
        broken: bool,
    }

    const DIGITS: &[u8] = b"0123456789";

    impl File for Sparing {
        fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
            if self.broken && offset >= 5 {
                return Err(io::ErrorKind::Other.into());
            }
            let rest = DIGITS.get(offset as usize..).unwrap_or_default();
            let read = buf.len().min(rest.len()).min(3);
            buf[..read].copy_from_slice(&rest[..read]);
            Ok(read)
        }

        fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
            self.read_at(buf, offset)
        }

        fn len(&self) -> io::Result<u64> {
            Ok(DIGITS.len() as u64)
        }

        fn sync(&self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn short_reads_go_on_until_the_buffer_is_full_or_the_file_ends() {
        let file = Sparing { broken: false };
        for (len, offset, expected) in [
            (0, 0, ""),
            (3, 0, "012"),
            (7, 0, "0123456"),
            (7, 2, "2345678"),
            (9, 4, "456789"),
            (4, 10, ""),
            (4, 99, ""),
        ] {
            let mut buf = vec![b'x'; len];
            let read = file.read_full_at(&mut buf, offset).unwrap();
            assert_eq!(&buf[..read], expected.as_bytes());
            assert!(buf[read..].iter().all(|byte| *byte == b'x'), "what was not read is left alone");
        }
    }

    #[test]
    fn an_error_after_a_short_read_is_told() {
        let file = Sparing { broken: true };
        assert_eq!(file.read_full_at(&mut [0; 5], 0).unwrap(), 5);
        assert!(file.read_full_at(&mut [0; 7], 0).is_err());
    }
}
