//! A note that a room keeps in a file of its own: replaced as a whole, and no worse than absent when it is damaged or of
//! yesterday. Owns the file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};

use ground::cost::Mutex;
use protocol::seam::{Access, FileSystem};

/// Larger than any note: what is longer is none.
const MOST: u64 = 1 << 30;
/// A hash at the end tells a whole note from half of one.
const SEAL: usize = 32;

/// The file of a note.
#[derive(Clone, Debug)]
pub struct Note {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    /// One at a time: they are written to one place before they get their name.
    turn: Arc<Mutex<()>>,
}

impl Note {
    /// The note of this name in a directory that is there.
    #[must_use]
    pub fn at(fs: Arc<dyn FileSystem>, directory: &Path, name: &str) -> Self {
        Self { fs, path: directory.join(name), turn: Arc::default() }
    }

    /// Another note beside it.
    #[must_use]
    pub fn beside(&self, name: &str) -> Self {
        Self { fs: Arc::clone(&self.fs), path: self.path.with_file_name(name), turn: Arc::default() }
    }

    /// What was written last; `None`: nothing, or nothing that is whole. Blocks on the disk.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn read(&self) -> io::Result<Option<Vec<u8>>> {
        let Some(len) = self.fs.file_len(&self.path)?.filter(|len| *len <= MOST) else { return Ok(None) };
        let mut bytes = vec![0; usize::try_from(len).unwrap_or_default()];
        let read = self.fs.open(&self.path, Access::Read)?.read_full_at(&mut bytes, 0)?;
        bytes.truncate(read);
        let Some((text, seal)) = bytes.split_last_chunk::<SEAL>() else { return Ok(None) };
        Ok((blake3::hash(text) == *seal).then(|| text.to_vec()))
    }

    /// Puts another in its place. It survives the end of the process, and a power cut soon after. Blocks on the disk.
    ///
    /// # Errors
    /// What the operating system says; then what was written before is still there.
    pub fn write(&self, text: &[u8]) -> io::Result<()> {
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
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
    use super::*;
    use ground::world::RealDisk;
    use ground::world::scratch::Scratch;

    #[test]
    fn a_note_is_whole_or_absent() {
        let dir = Scratch::new();
        let note = Note::at(Arc::new(RealDisk), dir.root(), "note");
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
