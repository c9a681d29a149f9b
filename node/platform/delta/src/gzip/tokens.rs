//! Reads and writes gzip as its LZ77 tokens, without the content that they stand for.

use std::io::Read;

use super::bits::{BitReader, BitWriter};
use super::huffman::{BlockCodes, END_OF_BLOCK};
use super::unpack::record_member_header;
use crate::segment::{FRAMING_BYTES, Frame, MAX_MATCH, MIN_MATCH, WINDOW};
use crate::{DeltaError, Result};

/// The most bytes of a block's header.
pub(crate) const MAX_HEADER_BYTES: u64 = 1024;

const INVALID_FRAMING: DeltaError = DeltaError::Corrupt("the framing does not fit the tokens");

/// A literal or a match: its shape in the lowest nine bits, and above them a match's distance less one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Token(u32);

impl Token {
    pub(crate) fn literal(byte: u8) -> Self {
        Self(byte.into())
    }

    /// A match of `extra + MIN_MATCH` bytes. The distance wraps around the window.
    pub(crate) fn matching(extra: u8, distance: u32) -> Self {
        Self(256 | u32::from(extra) | (distance.wrapping_sub(1) % WINDOW as u32) << 9)
    }

    /// All but the distance, which changes whenever bytes are inserted between a match and its source.
    pub(crate) const fn shape(self) -> u32 {
        self.0 % 512
    }

    pub(crate) const fn is_match(self) -> bool {
        self.0 & 256 != 0
    }

    /// The literal, or a match's length above the shortest.
    pub(crate) const fn byte(self) -> u8 {
        self.0 as u8
    }

    pub(crate) const fn distance(self) -> u32 {
        (self.0 >> 9) + 1
    }

    /// The bytes of content that it stands for.
    pub(crate) const fn content_len(self) -> usize {
        if self.is_match() { self.byte() as usize + MIN_MATCH } else { 1 }
    }
}

/// A place from which tokens can be read: the offsets of a block's header and of a token in it, in bits. The default is
/// the start of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) block: u64,
    pub(crate) token: u64,
}

enum State {
    Member,
    Header,
    Compressed(Box<BlockCodes>),
    /// With the remaining bytes, each of which is a literal.
    Stored(usize),
    End,
}

pub(crate) struct TokenReader<'a> {
    input: BitReader<'a>,
    state: State,
    block: u64,
    in_last_block: bool,
}

impl<'a> TokenReader<'a> {
    pub(crate) fn new(gzip: &'a mut dyn Read) -> Self {
        Self::at_member(BitReader::new(gzip))
    }

    const fn at_member(input: BitReader<'a>) -> Self {
        Self { input, state: State::Member, block: 0, in_last_block: false }
    }

    /// Goes on from a checkpoint, with the file's bytes from its block's header on, and those from its token on.
    pub(crate) fn resume(at: Checkpoint, header: Vec<u8>, tokens: Vec<u8>) -> Result<Self> {
        if at == Checkpoint::default() {
            return Ok(Self::at_member(BitReader::over(tokens)));
        }
        let mut reader = Self::at_member(BitReader::over(header));
        reader.input.skip((at.block % 8) as usize)?;
        reader.read_header(&mut Vec::new())?;
        if let State::Stored(remaining) = &mut reader.state {
            let passed = (at.token / 8).wrapping_sub(at.block / 8 + reader.input.offset() / 8);
            *remaining = (*remaining as u64).checked_sub(passed).ok_or(INVALID_FRAMING)? as usize;
        }
        reader.input = BitReader::over(tokens);
        reader.input.skip((at.token % 8) as usize).map(|()| reader)
    }

    /// The place after the last token that was read.
    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint { block: self.block, token: self.input.offset() }
    }

    /// Appends `count` tokens, and the [`Frame`]s around them. Stops early when the framing is full, and returns whether
    /// the file goes on.
    pub(crate) fn read(&mut self, count: usize, tokens: &mut Vec<Token>, framing: &mut Vec<u8>) -> Result<bool> {
        let end = tokens.len() + count;
        while tokens.len() < end && framing.len() < FRAMING_BYTES {
            let start = tokens.len();
            match &mut self.state {
                State::Member if record_member_header(&mut self.input)? => {
                    self.push_verbatim(framing)?;
                    self.state = State::Header;
                }
                State::Member if self.input.peek_bytes(1)?.is_empty() => self.state = State::End,
                State::Member if self.input.offset() == 0 => return Err(DeltaError::Unsupported("not gzip")),
                // Some tools pad the file.
                State::Member => {
                    let len = self.input.peek_bytes(1)?.len().min(MAX_HEADER_BYTES as usize);
                    self.input.record_bytes(len)?;
                    self.push_verbatim(framing)?;
                }
                State::Header => self.read_header(framing)?,
                State::Compressed(codes) => {
                    let has_ended = read_compressed(codes, &mut self.input, tokens, end)?;
                    Frame::Compressed(tokens.len() - start).push_to(framing)?;
                    if has_ended {
                        Frame::EndOfBlock.push_to(framing)?;
                        self.end_block(framing)?;
                    }
                }
                State::Stored(0) => self.end_block(framing)?,
                State::Stored(remaining) => {
                    let bytes = self.input.peek_bytes(1)?;
                    let len = bytes.len().min(*remaining).min(end - start);
                    tokens.extend(bytes[..len].iter().copied().map(Token::literal));
                    // At the end of the input, this fails.
                    self.input.skip(len.max(1) * 8)?;
                    *remaining -= len;
                    Frame::Stored(len).push_to(framing)?;
                }
                State::End => break,
            }
        }
        Ok(!matches!(self.state, State::End))
    }

    fn read_header(&mut self, framing: &mut Vec<u8>) -> Result<()> {
        self.block = self.input.offset();
        let (is_last, codes) = BlockCodes::read_header(&mut self.input)?;
        self.in_last_block = is_last;
        if let Some(codes) = codes {
            self.state = State::Compressed(codes);
            let (bytes, bits) = self.input.take_recorded();
            return Frame::BlockHeader { bytes: &bytes, bits }.push_to(framing);
        }
        self.input.record_padding()?;
        let (len, _complement) = (self.input.record(16)?, self.input.record(16)?);
        self.state = State::Stored(len);
        self.push_verbatim(framing)
    }

    fn end_block(&mut self, framing: &mut Vec<u8>) -> Result<()> {
        self.state = if self.in_last_block { State::Member } else { State::Header };
        if !self.in_last_block {
            return Ok(());
        }
        self.input.record_padding()?;
        // Checksum and size.
        self.input.record_bytes(8)?;
        self.push_verbatim(framing)
    }

    fn push_verbatim(&mut self, framing: &mut Vec<u8>) -> Result<()> {
        let (bytes, bits) = self.input.take_recorded();
        Frame::Verbatim { bytes: &bytes, bits }.push_to(framing)
    }
}

/// Returns whether the block has ended before there were `end` tokens.
fn read_compressed(codes: &BlockCodes, input: &mut BitReader<'_>, tokens: &mut Vec<Token>, end: usize) -> Result<bool> {
    while tokens.len() < end {
        let word = input.peek()?;
        let (symbol, bits) = codes.symbols.read(word)?;
        if let Ok(literal) = u8::try_from(symbol) {
            input.skip(bits)?;
            tokens.push(Token::literal(literal));
        } else if symbol == END_OF_BLOCK {
            return input.skip(bits).map(|()| true);
        } else {
            let (len, distance, more_bits) = codes.read_match(symbol, word >> bits)?;
            input.skip(bits + more_bits)?;
            tokens.push(Token::matching((len.min(MAX_MATCH) - MIN_MATCH) as u8, distance as u32));
        }
    }
    Ok(false)
}

#[derive(Default)]
pub(crate) struct TokenWriter {
    output: BitWriter,
    /// Codes of the open block, which may span several calls.
    codes: Option<Box<BlockCodes>>,
}

impl TokenWriter {
    /// Returns the bytes that these tokens complete.
    pub(crate) fn write(&mut self, mut tokens: &[Token], mut framing: &[u8]) -> Result<Vec<u8>> {
        while !framing.is_empty() {
            let (frame, rest) = postcard::take_from_bytes(framing).map_err(|_| INVALID_FRAMING)?;
            framing = rest;
            match frame {
                Frame::Verbatim { bytes, bits } => self.output.put_all(bytes, bits),
                Frame::BlockHeader { bytes, bits } => {
                    self.output.put_all(bytes, bits);
                    let mut header = BitReader::over(bytes.to_vec());
                    (_, self.codes) = BlockCodes::read_header(&mut header)?;
                    // Building codes is work, which has to show in the layer.
                    if header.offset() != bits as u64 {
                        return Err(INVALID_FRAMING);
                    }
                }
                Frame::Compressed(count) => {
                    let codes = self.codes.as_ref().ok_or(INVALID_FRAMING)?;
                    for token in tokens.split_off(..count).ok_or(INVALID_FRAMING)? {
                        if token.is_match() {
                            codes.write_match(token.content_len(), token.distance() as usize, &mut self.output)?;
                        } else {
                            codes.symbols.write(token.byte().into(), &mut self.output)?;
                        }
                    }
                }
                Frame::EndOfBlock => {
                    self.codes.take().ok_or(INVALID_FRAMING)?.symbols.write(END_OF_BLOCK, &mut self.output)?;
                }
                Frame::Stored(count) => {
                    let bytes = tokens.split_off(..count).ok_or(INVALID_FRAMING)?.iter().map(|token| token.byte());
                    self.output.put_all(&Vec::from_iter(bytes), count * 8);
                }
                Frame::Start => return Err(INVALID_FRAMING),
            }
        }
        Ok(self.output.take_bytes())
    }
}
