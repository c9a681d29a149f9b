//! Splits a layer into segments.

use std::io::Read;

use super::bits::BitReader;
use super::stream::{Stream, copy, push_verbatim};
use crate::segment::Segment;
use crate::{DeltaError, Format, Result, tar};

pub(crate) const GZIP_MAGIC: [u8; 3] = [0x1f, 0x8b, 8];
const HAS_CHECKSUM: usize = 2;
const HAS_EXTRA: usize = 4;
const HAS_NAME: usize = 8;
const HAS_COMMENT: usize = 16;
/// Longest name or comment in a gzip header.
const MAX_TEXT_BYTES: usize = 16 << 10;

/// The next part of the input.
enum State {
    Member,
    Stream(Stream),
    /// Anything but gzip, up to the end.
    Plain,
    End,
}

pub(crate) struct Unpacker<'a> {
    input: BitReader<'a>,
    state: State,
}

impl<'a> Unpacker<'a> {
    pub(crate) fn new(layer: &'a mut dyn Read, format: Format) -> Result<Self> {
        let mut input = BitReader::new(layer);
        let head = input.peek_bytes(tar::BLOCK)?;
        if format == Format::V1 && !head.starts_with(&GZIP_MAGIC) && !tar::is_header(head) {
            return Err(DeltaError::Unsupported("neither gzip nor tar"));
        }
        Ok(Self { input, state: State::Member })
    }

    /// Reads until the segment is full or the layer ends.
    pub(crate) fn fill(&mut self, segment: &mut Segment) -> Result<()> {
        while !segment.is_full() {
            match &mut self.state {
                State::Member if record_member_header(&mut self.input)? => {
                    push_verbatim(&mut self.input, segment)?;
                    self.state = State::Stream(Stream::default());
                }
                State::Member => self.state = State::Plain,
                State::Stream(stream) => {
                    if stream.step(&mut self.input, segment)?.is_break() {
                        self.input.record_padding()?;
                        // Checksum and size, which are reproduced even if they are wrong.
                        self.input.record_bytes(8)?;
                        push_verbatim(&mut self.input, segment)?;
                        self.state = State::Member;
                    }
                }
                State::Plain if copy(&mut self.input, usize::MAX, segment)? > 0 => {}
                State::Plain => self.state = State::End,
                State::End => break,
            }
        }
        Ok(())
    }
}

/// Records the header of a gzip member, if one begins here.
pub(super) fn record_member_header(input: &mut BitReader<'_>) -> Result<bool> {
    if !input.peek_bytes(GZIP_MAGIC.len())?.starts_with(&GZIP_MAGIC) {
        return Ok(false);
    }
    input.record_bytes(GZIP_MAGIC.len())?;
    let flags = input.record(8)?;
    // Time, level and operating system.
    input.record_bytes(6)?;
    if flags & HAS_EXTRA != 0 {
        let len = input.record(16)?;
        input.record_bytes(len)?;
    }
    for _ in 0..(flags & (HAS_NAME | HAS_COMMENT)).count_ones() {
        let len = input.peek_bytes(MAX_TEXT_BYTES)?.iter().take(MAX_TEXT_BYTES).position(|&byte| byte == 0);
        input.record_bytes(len.ok_or(DeltaError::Unsupported("overlong gzip header"))? + 1)?;
    }
    if flags & HAS_CHECKSUM != 0 {
        input.record_bytes(2)?;
    }
    Ok(true)
}
