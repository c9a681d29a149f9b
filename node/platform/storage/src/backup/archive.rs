//! A full back-up: an uncompressed tar file, written and read in one pass.
//!
//! ```text
//! portolan-backup.json   the header: time and versions
//! blobs/… audit/… …      files under the names they have in a data directory
//! contents.json          counts, and the blobs that were damaged at the node
//! checksum               BLAKE3 over name, length and bytes of every file before it, in hexadecimal
//! ```

use std::io::{self, Read, Write};
use std::path::{Component, Path};

use protocol::Timestamp;
use protocol::io::File;
use serde::Serialize;

use super::copying::read_file;
use super::{BackupContents, BackupError, BackupHeader, BackupReport, BackupSource, Progress};
use crate::blobs::files::{blob_path, tree_of};
use crate::layout;
use crate::layout::InBackup;
use crate::meta::redb::{CopiedBlob, CopiedTables, MetadataCopy};

/// The format this program writes.
pub(super) const FORMAT: u32 = 1;
/// The first version that restores this format with today's metadata. Raise it with either of the two.
pub(super) const FIRST_READER: &str = "0.4.0";
const _: () = assert!(FORMAT == 1 && MetadataCopy::NEWEST_FORMAT == 9, "raise FIRST_READER");

const HEADER: &str = "portolan-backup.json";
const CONTENTS: &str = "contents.json";
const CHECKSUM: &str = "checksum";

/// Longest header or list of contents that is read.
const LONGEST_NOTE: u64 = 32 << 20;
/// Bytes copied at a time.
const CHUNK: usize = 256 << 10;
/// The tar block size.
const BLOCK: u64 = 512;

/// The running checksum of all files, and the progress.
struct Tally<'a> {
    hasher: blake3::Hasher,
    bytes: u64,
    progress: Progress<'a>,
}

impl<'a> Tally<'a> {
    fn new(progress: Progress<'a>) -> Self {
        Self { hasher: blake3::Hasher::new(), bytes: 0, progress }
    }

    fn begin(&mut self, name: &Path, len: u64) {
        self.hasher.update(name.as_os_str().as_encoded_bytes()).update(&[0]).update(&len.to_be_bytes());
    }

    fn add(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
        (self.progress)(self.bytes);
    }

    fn checksum(&self) -> String {
        self.hasher.finalize().to_string()
    }
}

/// Writes a back-up to `out`. A stopped node can't start meanwhile; a running one is unaffected.
///
/// # Errors
/// [`BackupError`]; the partial output has no checksum, so a restore rejects it.
pub fn take(
    source: &BackupSource<'_>,
    now: Timestamp,
    out: &mut dyn Write,
    progress: Progress<'_>,
) -> Result<BackupReport, BackupError> {
    let state = source.begin(CopiedTables::All)?;
    let mut header = state.header(now);
    if header.metadata_format <= 8 {
        // The way back from an upgrade.
        header.restored_by = "0.3.0".into();
    }
    let mut archive = ArchiveWriter::begin(out, &header, progress)?;
    let (state, contents) = source.copy_blobs(state, |blobs| {
        let copy =
            |blob: &CopiedBlob| source.directory().with_blob(blob, |file, tree| archive.add_blob(blob, &*file, &tree));
        blobs.iter().map(copy).collect()
    })?;
    for found in state.files.iter().chain([&state.database]) {
        archive.add(&found.name, &*found.file, found.len)?;
    }
    archive.finish(contents)
}

/// A back-up being written.
struct ArchiveWriter<'a> {
    tar: tar::Builder<&'a mut dyn Write>,
    header: BackupHeader,
    tally: Tally<'a>,
}

impl<'a> ArchiveWriter<'a> {
    fn begin(out: &'a mut dyn Write, header: &BackupHeader, progress: Progress<'a>) -> Result<Self, BackupError> {
        let (tar, tally) = (tar::Builder::new(out), Tally::new(progress));
        let mut writer = Self { tar, header: header.clone(), tally };
        writer.add_json(HEADER, header).map_err(BackupError::Output)?;
        Ok(writer)
    }

    /// Adds the first `len` bytes of a file.
    fn add(&mut self, name: &Path, file: &dyn File, len: u64) -> Result<(), BackupError> {
        self.begin_entry(name, len).map_err(BackupError::Output)?;
        read_file(name, file, len, &mut |bytes| {
            self.tally.add(bytes);
            self.tar.get_mut().write_all(bytes).map_err(BackupError::Output)
        })?;
        self.end_entry(len).map_err(BackupError::Output)
    }

    fn add_blob(&mut self, blob: &CopiedBlob, file: &dyn File, tree: &[u8]) -> Result<(), BackupError> {
        let name = blob_path(Path::new("blobs"), &blob.digest);
        self.add(&name, file, blob.row.size)?;
        if tree.is_empty() { Ok(()) } else { self.add_note(tree_of(&name), tree).map_err(BackupError::Output) }
    }

    fn finish(mut self, contents: BackupContents) -> Result<BackupReport, BackupError> {
        self.add_json(CONTENTS, &contents).map_err(BackupError::Output)?;
        self.add_note(CHECKSUM, self.tally.checksum().as_bytes()).map_err(BackupError::Output)?;
        self.tar.into_inner().and_then(|out| out.flush()).map_err(BackupError::Output)?;
        Ok(BackupReport { header: self.header, contents })
    }

    fn add_json(&mut self, name: &str, value: &impl Serialize) -> io::Result<()> {
        self.add_note(name, &serde_json::to_vec_pretty(value)?)
    }

    fn add_note(&mut self, name: impl AsRef<Path>, text: &[u8]) -> io::Result<()> {
        self.begin_entry(name.as_ref(), text.len() as u64)?;
        self.tally.add(text);
        self.tar.get_mut().write_all(text)?;
        self.end_entry(text.len() as u64)
    }

    /// Writes only the header of an entry, so that a failed read of its file can be distinguished from a failed write.
    fn begin_entry(&mut self, name: &Path, len: u64) -> io::Result<()> {
        let mut head = tar::Header::new_gnu();
        head.set_entry_type(tar::EntryType::Regular);
        head.set_size(len);
        head.set_mode(0o600);
        head.set_uid(0);
        head.set_gid(0);
        head.set_mtime(self.header.taken.0 / 1000);
        self.tally.begin(name, len);
        self.tar.append_data(&mut head, name, io::empty())
    }

    fn end_entry(&mut self, len: u64) -> io::Result<()> {
        io::copy(&mut io::repeat(0).take(len.next_multiple_of(BLOCK) - len), self.tar.get_mut()).map(drop)
    }
}

/// Receives the files of a back-up as they are read, before the checksum is verified.
pub(super) trait Unpack {
    /// Starts the next file. Its name is valid for a back-up, and relative to the data directory.
    fn begin(&mut self, name: &Path) -> Result<(), BackupError>;
    /// Writes bytes of the current file.
    fn write(&mut self, bytes: &[u8], at: u64) -> Result<(), BackupError>;
}

/// Reads a whole back-up and compares it with its checksum.
pub(super) fn read(
    input: &mut dyn Read,
    mut unpack: Option<&mut dyn Unpack>,
    progress: Progress<'_>,
) -> Result<BackupReport, BackupError> {
    let mut archive = tar::Archive::new(input);
    let mut entries = archive.entries().map_err(unreadable)?;
    let (mut tally, mut buffer) = (Tally::new(progress), vec![0; CHUNK]);
    let first = entries.next().and_then(Result::ok).filter(|first| *first.path_bytes() == *HEADER.as_bytes());
    let header = read_note(&mut first.ok_or(BackupError::NotABackup)?, HEADER, &mut tally)?;
    let header: BackupHeader = serde_json::from_slice(&header).map_err(|_| damaged("its header can't be read"))?;
    if header.format > FORMAT || header.metadata_format > MetadataCopy::NEWEST_FORMAT {
        return Err(BackupError::TooNew(header.restored_by));
    }
    let mut next = || entries.next().ok_or_else(cut_short)?.map_err(unreadable);
    let contents = loop {
        let mut entry = next()?;
        let name = entry.path().map_err(unreadable)?.into_owned();
        if name == Path::new(CONTENTS) {
            break read_note(&mut entry, CONTENTS, &mut tally)?;
        }
        if !entry.header().entry_type().is_file() || !belongs_in_backup(&name) {
            return Err(damaged(&format!("it holds {name:?}, which is not a Portolan file")));
        }
        tally.begin(&name, entry.size());
        unpack.as_mut().map_or(Ok(()), |unpack| unpack.begin(&name))?;
        let mut at = 0;
        while at < entry.size() {
            let chunk = &mut buffer[..usize::try_from(entry.size() - at).map_or(CHUNK, |left| left.min(CHUNK))];
            entry.read_exact(chunk).map_err(unreadable)?;
            tally.add(chunk);
            unpack.as_mut().map_or(Ok(()), |unpack| unpack.write(chunk, at))?;
            at += chunk.len() as u64;
        }
    };
    let expected = tally.checksum();
    if read_note(&mut next()?, CHECKSUM, &mut tally)? != expected.as_bytes() {
        return Err(damaged("its bytes do not match its checksum"));
    }
    // A process that writes into a pipe would fail if the closing blocks were left unread.
    io::copy(&mut archive.into_inner().take(LONGEST_NOTE), &mut io::sink()).map_err(unreadable)?;
    let contents = serde_json::from_slice(&contents).map_err(|_| damaged("its list of contents can't be read"))?;
    Ok(BackupReport { header, contents })
}

fn read_note(entry: &mut impl Read, name: &str, tally: &mut Tally<'_>) -> Result<Vec<u8>, BackupError> {
    let mut text = Vec::new();
    entry.take(LONGEST_NOTE).read_to_end(&mut text).map_err(unreadable)?;
    tally.begin(Path::new(name), text.len() as u64);
    tally.add(&text);
    Ok(text)
}

/// Whether a name stays inside a data directory, and in a part of it that back-ups hold.
pub(super) fn belongs_in_backup(name: &Path) -> bool {
    let top = name.iter().next().and_then(|top| top.to_str()).unwrap_or_default();
    let is_held = layout::ENTRIES.iter().any(|(known, in_backup)| *known == top && *in_backup != InBackup::LeftOut);
    name == Path::new(layout::METADATA) || is_held && name.components().all(|part| matches!(part, Component::Normal(_)))
}

fn damaged(why: &str) -> BackupError {
    BackupError::Damaged(why.to_owned())
}

fn cut_short() -> BackupError {
    damaged("it ends too early")
}

fn unreadable(error: io::Error) -> BackupError {
    if error.kind() == io::ErrorKind::UnexpectedEof { cut_short() } else { damaged(&error.to_string()) }
}
