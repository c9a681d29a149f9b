//! The format of snapshot files, and reading a chain of them as one list of rows.
//!
//! ```text
//! MAGIC, format of the tables (u32)
//! compressed rows in key order: length and bytes of the key, length and bytes of the value or REMOVED (lengths are u32)
//! BLAKE3 over the checksum of the parent file, if any, and all bytes before
//! ```
//!
//! The rows are in [`super::blocks`], or in one gzip stream if 0.3.0 wrote them.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::ops::Range;
use std::sync::Arc;

use flate2::read::GzDecoder;
use protocol::io::File;

use super::blocks::{BLOCK, BlockReader, BlockWriter};
use crate::meta::redb::tables::{FORMAT, OLDEST_FORMAT};

const MAGIC: &[u8] = b"portolan snapshot 1\n";
const HEADER: usize = MAGIC.len() + size_of::<u32>();

/// In place of a value's length: the parent has this row, and this snapshot does not.
const REMOVED: u32 = u32::MAX;

/// The start of a gzip stream. No block's length starts like it.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// A key, and its value unless the row was removed.
type Change = (Vec<u8>, Option<Vec<u8>>);

/// A snapshot file that matched its checksum.
#[derive(Debug)]
pub(super) struct CheckedFile {
    pub(super) name: String,
    /// Bytes before the checksum.
    pub(super) len: u64,
    pub(super) file: Arc<dyn File>,
    checksum: blake3::Hash,
}

impl CheckedFile {
    /// Reads the whole file. Fails if it is damaged, was written on top of another parent, or has an unknown format.
    pub(super) fn check(name: String, file: Arc<dyn File>, parent: Option<&Self>) -> io::Result<Self> {
        let len = file.len()?.saturating_sub(blake3::OUT_LEN as u64);
        let (mut header, mut stored) = ([0; HEADER], [0; blake3::OUT_LEN]);
        file.read_full_at(&mut header, 0)?;
        file.read_full_at(&mut stored, len)?;
        let checksum = hasher(parent).update_reader(FileCursor::at(&file, 0).take(len))?.finalize();
        if checksum != stored {
            return Err(io::Error::other("its bytes do not match its checksum"));
        }
        if !(OLDEST_FORMAT..=FORMAT).any(|format| header_of(format) == header) {
            return Err(io::Error::other("a newer Portolan wrote it"));
        }
        Ok(Self { name, len, file, checksum })
    }
}

/// Whether a file starts like one of this format.
pub(super) fn has_rows(file: &dyn File) -> io::Result<bool> {
    let mut start = [0; MAGIC.len()];
    file.read_full_at(&mut start, 0)?;
    Ok(start == MAGIC)
}

fn header_of(format: u32) -> Vec<u8> {
    [MAGIC, &format.to_be_bytes()].concat()
}

fn hasher(parent: Option<&CheckedFile>) -> blake3::Hasher {
    let mut hasher = blake3::Hasher::new();
    if let Some(parent) = parent {
        hasher.update(parent.checksum.as_bytes());
    }
    hasher
}

/// Reads or writes a file in order.
pub(super) struct FileCursor {
    file: Arc<dyn File>,
    at: u64,
}

impl FileCursor {
    pub(super) fn at(file: &Arc<dyn File>, at: u64) -> Self {
        Self { file: Arc::clone(file), at }
    }
}

impl Read for FileCursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(buffer, self.at).inspect(|read| self.at += *read as u64)
    }
}

impl Write for FileCursor {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(bytes, self.at)?;
        self.at += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Called before these bytes of the file are written. Its error ends the snapshot.
type BeforeWrite<'a> = &'a dyn Fn(Range<u64>) -> io::Result<()>;

struct HashedOutput<'a> {
    cursor: FileCursor,
    hasher: blake3::Hasher,
    before_write: BeforeWrite<'a>,
}

impl Write for HashedOutput<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.before_write)(self.cursor.at..self.cursor.at + bytes.len() as u64)?;
        self.cursor.write_all(bytes)?;
        self.hasher.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes a snapshot file.
pub(super) struct ChangeWriter<'a>(BufWriter<BlockWriter<HashedOutput<'a>>>);

impl<'a> ChangeWriter<'a> {
    pub(super) fn begin(
        file: &Arc<dyn File>,
        parent: Option<&CheckedFile>,
        before_write: BeforeWrite<'a>,
    ) -> io::Result<Self> {
        let mut output = HashedOutput { cursor: FileCursor::at(file, 0), hasher: hasher(parent), before_write };
        output.write_all(&header_of(FORMAT))?;
        Ok(Self(BufWriter::with_capacity(BLOCK, BlockWriter(output))))
    }

    /// Keys must ascend.
    pub(super) fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        for field in [Some(key), value] {
            let len = field.map_or(Ok(REMOVED), |bytes| u32::try_from(bytes.len())).map_err(io::Error::other)?;
            self.0.write_all(&len.to_be_bytes())?;
            self.0.write_all(field.unwrap_or_default())?;
        }
        Ok(())
    }

    pub(super) fn finish(self) -> io::Result<()> {
        let mut output = self.0.into_inner().map_err(io::IntoInnerError::into_error)?.0;
        output.cursor.write_all(output.hasher.finalize().as_bytes())
    }
}

struct ChangeReader {
    input: BufReader<Box<dyn Read>>,
    next: Option<Change>,
}

impl ChangeReader {
    fn open(file: &CheckedFile) -> io::Result<Self> {
        let mut start = [0; GZIP.len()];
        file.file.read_full_at(&mut start, HEADER as u64)?;
        let rows = FileCursor::at(&file.file, HEADER as u64).take(file.len.saturating_sub(HEADER as u64));
        let rows: Box<dyn Read> = if start == GZIP && rows.limit() > 0 {
            Box::new(GzDecoder::new(rows))
        } else {
            Box::new(BlockReader::new(rows))
        };
        let mut reader = Self { input: BufReader::new(rows), next: None };
        reader.advance()?;
        Ok(reader)
    }

    fn key(&self) -> Option<&[u8]> {
        self.next.as_ref().map(|(key, _)| key.as_slice())
    }

    /// Returns `next`, and reads the change after it.
    fn advance(&mut self) -> io::Result<Option<Change>> {
        if self.input.fill_buf()?.is_empty() {
            return Ok(self.next.take());
        }
        let change = (self.field()?.ok_or(io::ErrorKind::InvalidData)?, self.field()?);
        Ok(self.next.replace(change))
    }

    fn field(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut len = [0; size_of::<u32>()];
        self.input.read_exact(&mut len)?;
        let len = u32::from_be_bytes(len);
        if len == REMOVED {
            return Ok(None);
        }
        let mut bytes = vec![0; len as usize];
        self.input.read_exact(&mut bytes)?;
        Ok(Some(bytes))
    }
}

/// The rows of a chain of files, in key order. For duplicate keys the last file wins.
pub(super) struct ChainRows(Vec<ChangeReader>);

impl ChainRows {
    pub(super) fn open(chain: &[CheckedFile]) -> io::Result<Self> {
        chain.iter().rev().map(ChangeReader::open).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn next_row(&mut self) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        loop {
            // The newest file is first, and `min_by` returns the first of equal keys.
            let open = self.0.iter_mut().filter(|reader| reader.next.is_some());
            let least = open.min_by(|one, other| one.key().cmp(&other.key()));
            let Some((key, value)) = least.map_or(Ok(None), ChangeReader::advance)? else { return Ok(None) };
            for older in self.0.iter_mut().filter(|reader| reader.key() == Some(key.as_slice())) {
                older.advance()?;
            }
            if let Some(value) = value {
                return Ok(Some((key, value)));
            }
        }
    }
}
