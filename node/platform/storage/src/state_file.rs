//! A module's state file. It is replaced atomically, and a damaged or stale one is no worse than none.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::cost::Mutex;
use protocol::io::{Access, FileSystem};

/// The size limit. A longer file is ignored.
const MOST: u64 = 1 << 30;
/// The length of the trailing hash, which detects a partial file.
const SEAL: usize = 32;

/// A state file.
#[derive(Clone, Debug)]
pub struct StateFile {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    /// Serializes writers, which share one temporary file.
    turn: Arc<Mutex<()>>,
}

impl StateFile {
    /// Returns the state file `name` in an existing directory.
    #[must_use]
    pub fn at(fs: Arc<dyn FileSystem>, directory: &Path, name: &str) -> Self {
        Self { fs, path: directory.join(name), turn: Arc::default() }
    }

    /// Returns another state file in the same directory.
    #[must_use]
    pub fn beside(&self, name: &str) -> Self {
        Self { fs: Arc::clone(&self.fs), path: self.path.with_file_name(name), turn: Arc::default() }
    }

    /// Whether the file exists, sound or not. Blocks on the disk.
    pub fn exists(&self) -> io::Result<bool> {
        Ok(self.fs.file_len(&self.path)?.is_some())
    }

    /// Reads the last content written. Returns `None` if the file is absent or damaged. Blocks on the disk.
    pub fn read(&self) -> io::Result<Option<Vec<u8>>> {
        let Some(len) = self.fs.file_len(&self.path)?.filter(|len| *len <= MOST) else { return Ok(None) };
        let mut bytes = vec![0; usize::try_from(len).unwrap_or_default()];
        let read = self.fs.open(&self.path, Access::Read)?.read_full_at(&mut bytes, 0)?;
        bytes.truncate(read);
        let Some((text, seal)) = bytes.split_last_chunk::<SEAL>() else { return Ok(None) };
        Ok((blake3::hash(text) == *seal).then(|| text.to_vec()))
    }

    /// Replaces the content. It survives the end of the process, and a power cut soon after. Blocks on the disk.
    ///
    /// # Errors
    /// I/O errors; the previous content then remains.
    pub fn write(&self, text: &[u8]) -> io::Result<()> {
        let _turn = self.turn.lock();
        let part = self.path.with_extension("part");
        let file = self.fs.open(&part, Access::Create)?;
        file.set_len(0)?;
        file.write_all_at(text, 0)?;
        file.write_all_at(blake3::hash(text).as_bytes(), text.len() as u64)?;
        file.sync()?;
        self.fs.rename(&part, &self.path)
    }
}

#[cfg(test)]
mod tests {

    use base::os::RealDisk;
    use base::os::scratch::Scratch;

    use super::*;

    #[test]
    fn a_note_is_whole_or_absent() {
        let dir = Scratch::new();
        let note = StateFile::at(Arc::new(RealDisk), dir.root(), "note");
        assert_eq!(note.read().unwrap(), None);
        for text in [&b"one"[..], b"", b"another, and longer"] {
            note.write(text).unwrap();
            assert_eq!(note.read().unwrap().as_deref(), Some(text));
        }
        let path = dir.path("note");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[3] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(note.read().unwrap(), None);
    }
}
