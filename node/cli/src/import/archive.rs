//! Tar files, plain or compressed: the position of each file in them. Nothing is extracted under its own name.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek};

use zstd_safe::{DCtx, InBuffer, OutBuffer};

pub(super) const GZIP: &[u8] = &[0x1f, 0x8b];
pub(super) const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
/// The maximum number of files in an archive.
pub(super) const MOST_FILES: usize = 1_000_000;
/// The maximum size of all headers together.
const MOST_HEADER_BYTES: u64 = 1 << 30;
/// The longest name of a file that can belong to an image.
const LONGEST_NAME: usize = 255;

/// The position of a file in an archive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part {
    pub(super) at: u64,
    pub(super) len: u64,
}

/// The plain form of a file that begins with `start`: itself, or a temporary file without a name.
pub(super) fn unpacked(file: File, start: &[u8]) -> io::Result<File> {
    let packed: Box<dyn Read> = if start.starts_with(GZIP) {
        Box::new(flate2::read::MultiGzDecoder::new(file))
    } else if start.starts_with(ZSTD) {
        Box::new(Zstd { from: BufReader::new(file), context: DCtx::create(), is_in_frame: true })
    } else {
        return Ok(file);
    };
    let mut plain = tempfile::tempfile()?;
    let disk = rustix::fs::fstatvfs(&plain)?;
    let most = disk.f_bavail.saturating_mul(disk.f_frsize) / 2;
    if io::copy(&mut packed.take(most), &mut plain)? == most {
        return Err(io::Error::other("it needs more than half of the free space; TMPDIR selects another folder"));
    }
    plain.rewind()?;
    Ok(plain)
}

struct Zstd {
    from: BufReader<File>,
    context: DCtx<'static>,
    is_in_frame: bool,
}

impl Read for Zstd {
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
struct Headers<'a>(io::Take<&'a File>);

impl Read for Headers<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.0.limit() == 0 { Err(io::Error::other("its headers are too large")) } else { self.0.read(into) }
    }
}

impl Seek for Headers<'_> {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        self.0.get_mut().seek(to)
    }
}

/// The files of a plain archive, by name.
pub(super) fn parts(file: &File) -> io::Result<BTreeMap<String, Part>> {
    let len = file.metadata()?.len();
    let text = |name: &[u8]| {
        (name.len() <= LONGEST_NAME).then(|| String::from_utf8_lossy(name).trim_start_matches("./").to_owned())
    };
    let (mut parts, mut links) = (BTreeMap::new(), Vec::new());
    let mut archive = tar::Archive::new(Headers(file.take(MOST_HEADER_BYTES)));
    for (count, entry) in archive.entries_with_seek()?.enumerate() {
        let entry = entry?;
        if count == MOST_FILES {
            return Err(io::Error::other("it has more than a million files"));
        }
        let Some(name) = text(&entry.path_bytes()) else { continue };
        if entry.header().entry_type().is_file() {
            let part = Part { at: entry.raw_file_position(), len: entry.size() };
            if part.at.checked_add(part.len).is_none_or(|end| end > len) {
                return Err(io::Error::other("it ends too early"));
            }
            parts.insert(name, part);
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
