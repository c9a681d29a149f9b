//! Tar files, plain or compressed: the position of each file in them. Nothing is extracted under its own name.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};

use zstd_safe::{DCtx, InBuffer, OutBuffer};

pub(super) const GZIP: &[u8] = &[0x1f, 0x8b];
pub(super) const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
/// The maximum number of files in an archive.
pub(super) const MOST_FILES: usize = 1_000_000;
/// The maximum size of all headers together.
const MOST_HEADER_BYTES: u64 = 1 << 30;
/// The maximum size of the headers of one file.
const LONGEST_HEADER: u64 = 1 << 20;
/// The most bytes that are read after the last file, to reach the checksum of the compression.
const LONGEST_PADDING: u64 = 1 << 20;
/// The longest name of a file that can belong to an image.
const LONGEST_NAME: usize = 255;

/// The position of a file in an archive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part {
    pub(super) at: u64,
    pub(super) len: u64,
}

/// The plain form of an archive, and its files by name. `start` has been read from `file` already.
///
/// A pipe or a compressed file is copied to a temporary file while it is parsed, so the first bad header ends the copy.
pub(super) fn open(mut file: File, start: &[u8]) -> io::Result<(File, BTreeMap<String, Part>)> {
    let whole = start.chain(file.try_clone()?);
    let from: Option<Box<dyn Read>> = if start.starts_with(GZIP) {
        Some(Box::new(flate2::read::MultiGzDecoder::new(whole)))
    } else if start.starts_with(ZSTD) || matches!(start, [0x50..=0x5f, 0x2a, 0x4d, 0x18]) {
        // pzstd begins with a skippable frame.
        Some(Box::new(Zstd { from: BufReader::new(whole), context: DCtx::create(), is_in_frame: true }))
    } else if file.metadata()?.is_file() {
        None
    } else {
        Some(Box::new(whole))
    };
    let parts = if let Some(from) = from {
        file = tempfile::tempfile().map_err(no_copy)?;
        let disk = rustix::fs::fstatvfs(&file)?;
        let mut spool = Spool { from, copy: &file, at: 0, most: disk.f_bavail.saturating_mul(disk.f_frsize) / 2 };
        let parts = parts(&mut spool)?;
        io::copy(&mut spool.from.take(LONGEST_PADDING), &mut io::sink())?;
        parts
    } else {
        file.rewind()?;
        parts(&file)?
    };
    let len = file.metadata()?.len();
    if parts.values().any(|part| part.at.saturating_add(part.len) > len) {
        return Err(io::Error::other("it ends too early"));
    }
    Ok((file, parts))
}

fn no_copy(why: impl std::fmt::Display) -> io::Error {
    let folder = std::env::temp_dir();
    io::Error::other(format!("it can't be unpacked in {}: {why}; TMPDIR selects another folder", folder.display()))
}

/// A stream that copies all that is read or skipped to a file.
struct Spool<'a> {
    from: Box<dyn Read + 'a>,
    copy: &'a File,
    at: u64,
    most: u64,
}

impl Read for Spool<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(into)?;
        self.at += read as u64;
        if self.at > self.most {
            return Err(no_copy("it needs more than half of the free space"));
        }
        self.copy.write_all(&into[..read]).map_err(no_copy)?;
        Ok(read)
    }
}

impl Seek for Spool<'_> {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        let io::SeekFrom::Current(ahead @ 0..) = to else { return Err(io::ErrorKind::NotSeekable.into()) };
        io::copy(&mut self.take(ahead.unsigned_abs()), &mut io::sink())?;
        Ok(self.at)
    }
}

struct Zstd<R> {
    from: BufReader<R>,
    context: DCtx<'static>,
    is_in_frame: bool,
}

impl<R: Read> Read for Zstd<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let (mut input, mut output) = (InBuffer::around(self.from.fill_buf()?), OutBuffer::around(&mut *into));
            let left = self.context.decompress_stream(&mut output, &mut input);
            let left = left.map_err(|code| io::Error::other(zstd_safe::get_error_name(code)))?;
            let (read, written) = (input.pos(), output.pos());
            self.from.consume(read);
            if read + written == 0 {
                return if self.is_in_frame { Err(io::Error::other("it ends too early")) } else { Ok(0) };
            }
            self.is_in_frame = left != 0;
            if written > 0 {
                return Ok(written);
            }
        }
    }
}

/// A file with a budget for reads but none for seeks, because `tar` holds a header of any size in memory.
struct Headers<'a, R>(R, &'a Cell<u64>);

impl<R: Read> Read for Headers<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(into)?;
        self.1.set(self.1.get().checked_sub(read as u64).ok_or_else(large_headers)?);
        Ok(read)
    }
}

impl<R: Seek> Seek for Headers<'_, R> {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        self.0.seek(to)
    }
}

fn large_headers() -> io::Error {
    io::Error::other("its headers are too large")
}

/// The files of a plain archive, by name.
fn parts(file: impl Read + Seek) -> io::Result<BTreeMap<String, Part>> {
    let text = |name: &[u8]| {
        (name.len() <= LONGEST_NAME).then(|| String::from_utf8_lossy(name).trim_start_matches("./").to_owned())
    };
    let (mut parts, mut links) = (BTreeMap::new(), Vec::new());
    let (budget, mut spent) = (Cell::new(LONGEST_HEADER), 0);
    let mut archive = tar::Archive::new(Headers(file, &budget));
    for (count, entry) in archive.entries_with_seek()?.enumerate() {
        // For a bad header, `tar` quotes the file's bytes.
        let entry = entry.map_err(|error| {
            if error.to_string().contains("cksum") { io::Error::other("a header is invalid") } else { error }
        })?;
        let kind = entry.header().entry_type();
        spent += LONGEST_HEADER - budget.replace(LONGEST_HEADER);
        if spent > MOST_HEADER_BYTES || entry.size() > LONGEST_HEADER && !kind.is_file() && !kind.is_gnu_sparse() {
            return Err(large_headers());
        }
        if count == MOST_FILES {
            return Err(io::Error::other("it has more than a million files"));
        }
        let Some(name) = text(&entry.path_bytes()) else { continue };
        if kind.is_file() {
            parts.insert(name, Part { at: entry.raw_file_position(), len: entry.size() });
        } else if let Some(target) = entry.link_name_bytes().and_then(|target| text(&target)) {
            links.push((name, target));
        }
    }
    // A repeated layer of `docker save` is a link to `../ID/layer.tar`.
    for (name, target) in links {
        parts.extend(parts.get(target.trim_start_matches("../")).map(|part| (name, *part)));
    }
    Ok(parts)
}
