//! The journal's file: a header, then one block for each commit.
//!
//! ```text
//! block = length (u32), BLAKE3 of the body, body in postcard
//! ```

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::identity::NodeKey;
use protocol::io::{Access, FileSystem};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Commit;

/// Earlier versions take any name with the stem `meta` for one of their own files.
const NAME: &str = "meta.journal";
const PART: &str = "meta.journal.part";
const VERSION: u32 = 1;
/// The size limit, which holds some 100,000 changes. A journal that reaches it starts anew.
const MAX_BYTES: u64 = 64 << 20;

#[derive(Debug, Serialize, Deserialize)]
struct Header {
    version: u32,
    /// The keys of the mesh's root and of the node. A join changes them, and begins other metadata.
    owner: [NodeKey; 2],
    since: u64,
}

/// The content of a journal.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// The position from which on no commit is missing.
    pub(super) since: u64,
    pub(super) commits: Vec<Commit>,
}

impl Contents {
    /// Whether the journal continues metadata at this position without a gap.
    pub(super) fn reaches(&self, position: u64) -> bool {
        let end = self.commits.last().map_or(self.since, |last| last.after.max(self.since));
        (self.since..=end).contains(&position)
    }
}

/// The file. Each method blocks on the disk.
#[derive(Debug)]
pub(super) struct JournalFile {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    owner: [NodeKey; 2],
    sync: bool,
    /// The length when it was last read or written.
    len: u64,
}

impl JournalFile {
    pub(super) fn at(fs: &Arc<dyn FileSystem>, dir: &Path, owner: [NodeKey; 2], sync: bool) -> Self {
        Self { fs: Arc::clone(fs), dir: dir.to_owned(), owner, sync, len: 0 }
    }

    /// Returns the commits up to the first damage, and whether the file is whole and this node's.
    pub(super) fn read(&mut self) -> io::Result<(Contents, bool)> {
        let file = self.fs.open(&self.dir.join(NAME), Access::Read)?;
        self.len = file.len()?;
        let mut bytes = vec![0; usize::try_from(self.len.min(MAX_BYTES)).map_err(io::Error::other)?];
        file.read_full_at(&mut bytes, 0)?;
        let header = read_block::<Header>(&bytes);
        let header = header.filter(|(header, _)| header.version == VERSION && header.owner == self.owner);
        let Some((header, mut rest)) = header else { return Ok((Contents::default(), false)) };
        let mut commits = Vec::new();
        while let Some((commit, later)) = read_block(rest) {
            commits.push(commit);
            rest = later;
        }
        Ok((Contents { since: header.since, commits }, rest.is_empty()))
    }

    /// Appends a commit. One without rows is not synced: its loss only makes the next start take a snapshot.
    pub(super) fn append(&mut self, commit: &Commit) -> io::Result<()> {
        let block = block_of(commit)?;
        let len = self.len + block.len() as u64;
        if len > MAX_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let file = self.fs.open(&self.dir.join(NAME), Access::Write)?;
        file.write_all_at(&block, self.len)?;
        self.len = len;
        if self.sync && commit.has_rows() { file.sync() } else { Ok(()) }
    }

    /// Replaces the file atomically.
    pub(super) fn replace(&mut self, contents: &Contents) -> io::Result<()> {
        let mut bytes = block_of(&Header { version: VERSION, owner: self.owner, since: contents.since })?;
        for commit in &contents.commits {
            bytes.extend(block_of(commit)?);
        }
        let part = self.dir.join(PART);
        let file = self.fs.open(&part, Access::Create)?;
        file.set_len(0)?;
        file.write_all_at(&bytes, 0)?;
        if self.sync {
            file.sync()?;
        }
        self.fs.rename(&part, &self.dir.join(NAME))?;
        self.len = bytes.len() as u64;
        self.sync_dir()
    }

    /// Removes the file, if it exists.
    pub(super) fn remove(&self) -> io::Result<()> {
        match self.fs.remove_file(&self.dir.join(NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            outcome => outcome.and_then(|()| self.sync_dir()),
        }
    }

    fn sync_dir(&self) -> io::Result<()> {
        if self.sync { self.fs.sync_dir(&self.dir) } else { Ok(()) }
    }
}

fn block_of(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let body = postcard::to_extend(value, Vec::new()).map_err(io::Error::other)?;
    let len = u32::try_from(body.len()).map_err(io::Error::other)?;
    Ok([&len.to_be_bytes()[..], blake3::hash(&body).as_bytes(), &body].concat())
}

/// Returns the first block's value and the bytes after it, or `None` if that block is damaged or absent.
fn read_block<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, &[u8])> {
    let (len, rest) = bytes.split_first_chunk::<4>()?;
    let (hash, rest) = rest.split_first_chunk::<32>()?;
    let (body, rest) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*len)).ok()?)?;
    if blake3::hash(body) != *hash {
        return None;
    }
    Some((postcard::from_bytes(body).ok()?, rest))
}
