//! Splits a layer into segments.

use std::io::Read;

use super::bits::BitReader;
use super::huffman::{BlockCodes, END_OF_BLOCK};
use crate::segment::{Frame, Match, SEGMENT_BYTES, Segment};
use crate::{DeltaError, Result, tar};

const GZIP_MAGIC: [u8; 3] = [0x1f, 0x8b, 8];
const HAS_CHECKSUM: usize = 2;
const HAS_EXTRA: usize = 4;
const HAS_NAME: usize = 8;
const HAS_COMMENT: usize = 16;
/// Longest name or comment in a gzip header.
const MAX_TEXT_BYTES: usize = 16 << 10;

/// The next part of the input.
enum State {
    Member,
    Block,
    Compressed(Box<BlockCodes>),
    /// The remaining bytes of a stored block.
    Stored(usize),
    /// Anything but gzip, up to the end.
    Plain,
    End,
}

pub(crate) struct Unpacker<'a> {
    input: BitReader<'a>,
    state: State,
    in_last_block: bool,
}

impl<'a> Unpacker<'a> {
    pub(crate) fn new(layer: &'a mut dyn Read) -> Result<Self> {
        let mut input = BitReader::new(layer);
        let head = input.peek_bytes(tar::BLOCK)?;
        if !head.starts_with(&GZIP_MAGIC) && !tar::is_header(head) {
            return Err(DeltaError::Unsupported("neither gzip nor tar"));
        }
        Ok(Self { input, state: State::Member, in_last_block: false })
    }

    /// Reads until the segment is full or the layer ends.
    pub(crate) fn fill(&mut self, segment: &mut Segment) -> Result<()> {
        while !segment.is_full() {
            self.state = match std::mem::replace(&mut self.state, State::End) {
                State::Member => self.member_header(segment)?,
                State::Block => self.block_header(segment)?,
                State::Compressed(codes) => self.inflate(codes, segment)?,
                State::Stored(0) => self.end_block(segment)?,
                State::Stored(remaining) => match self.copy(remaining, segment)? {
                    0 => return Err(DeltaError::Corrupt("truncated gzip stream")),
                    copied => State::Stored(remaining - copied),
                },
                State::Plain if self.copy(usize::MAX, segment)? > 0 => State::Plain,
                State::Plain | State::End => break,
            };
        }
        Ok(())
    }

    fn member_header(&mut self, segment: &mut Segment) -> Result<State> {
        if !self.input.peek_bytes(GZIP_MAGIC.len())?.starts_with(&GZIP_MAGIC) {
            return Ok(State::Plain);
        }
        self.record_bytes(GZIP_MAGIC.len())?;
        let flags = self.input.record(8)?;
        // Time, level and operating system.
        self.record_bytes(6)?;
        if flags & HAS_EXTRA != 0 {
            let len = self.input.record(16)?;
            self.record_bytes(len)?;
        }
        for _ in 0..(flags & (HAS_NAME | HAS_COMMENT)).count_ones() {
            let len = self.input.peek_bytes(MAX_TEXT_BYTES)?.iter().take(MAX_TEXT_BYTES).position(|&byte| byte == 0);
            self.record_bytes(len.ok_or(DeltaError::Unsupported("overlong gzip header"))? + 1)?;
        }
        if flags & HAS_CHECKSUM != 0 {
            self.record_bytes(2)?;
        }
        self.push_verbatim(segment)?;
        Ok(State::Block)
    }

    fn block_header(&mut self, segment: &mut Segment) -> Result<State> {
        let (is_last, codes) = BlockCodes::read_header(&mut self.input)?;
        self.in_last_block = is_last;
        if let Some(codes) = codes {
            let (bytes, bits) = self.input.take_recorded();
            segment.push_frame(&Frame::BlockHeader { bytes: &bytes, bits })?;
            return Ok(State::Compressed(codes));
        }
        self.input.record_padding()?;
        let (len, _complement) = (self.input.record(16)?, self.input.record(16)?);
        self.push_verbatim(segment)?;
        Ok(State::Stored(len))
    }

    fn inflate(&mut self, codes: Box<BlockCodes>, segment: &mut Segment) -> Result<State> {
        let start = segment.data.len();
        while segment.data.len() < segment.start + SEGMENT_BYTES {
            let (at, input) = (segment.data.len(), self.input.peek()?);
            let (symbol, bits) = codes.symbols.read(input)?;
            self.input.skip(bits)?;
            if let Ok(literal) = u8::try_from(symbol) {
                segment.data.push(literal);
            } else if symbol == END_OF_BLOCK {
                segment.push_frame(&Frame::Compressed(at - start))?;
                segment.push_frame(&Frame::EndOfBlock)?;
                return self.end_block(segment);
            } else {
                let (len, distance, bits) = codes.read_match(symbol, input >> bits)?;
                self.input.skip(bits)?;
                let Some(from) = at.checked_sub(distance) else {
                    return Err(DeltaError::Corrupt("a match reaches before the start"));
                };
                repeat(&mut segment.data, from, len);
                segment.matches.push(Match { at: at as u32, len: len as u16, distance: distance as u16 });
            }
        }
        segment.push_frame(&Frame::Compressed(segment.data.len() - start))?;
        Ok(State::Compressed(codes))
    }

    fn end_block(&mut self, segment: &mut Segment) -> Result<State> {
        if !self.in_last_block {
            return Ok(State::Block);
        }
        self.input.record_padding()?;
        // Checksum and size, which are reproduced even if they are wrong.
        self.record_bytes(8)?;
        self.push_verbatim(segment)?;
        Ok(State::Member)
    }

    /// Copies up to `most` bytes into the content, and returns their number.
    fn copy(&mut self, most: usize, segment: &mut Segment) -> Result<usize> {
        let bytes = self.input.peek_bytes(1)?;
        let len = bytes.len().min(most).min(SEGMENT_BYTES - segment.content().len());
        segment.data.extend_from_slice(&bytes[..len]);
        self.input.skip(len * 8)?;
        segment.push_frame(&Frame::Stored(len))?;
        Ok(len)
    }

    fn record_bytes(&mut self, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.input.record(8).map(drop))
    }

    fn push_verbatim(&mut self, segment: &mut Segment) -> Result<()> {
        let (bytes, bits) = self.input.take_recorded();
        segment.push_frame(&Frame::Verbatim { bytes: &bytes, bits })
    }
}

/// Appends the `len` bytes at `from`, which may overlap the bytes being appended.
fn repeat(data: &mut Vec<u8>, from: usize, len: usize) {
    let end = data.len() + len;
    // Most matches are short, and a copy of fixed size needs no call.
    if let Some(&chunk) = data[from..].first_chunk::<32>().filter(|chunk| len <= chunk.len()) {
        data.extend_from_slice(&chunk);
        data.truncate(end);
    }
    while data.len() < end {
        // A run of one byte, such as a tar's padding.
        if let [byte] = data[from..] {
            return data.resize(end, byte);
        }
        data.extend_from_within(from..data.len().min(from + end - data.len()));
    }
}
