//! Reads a zstd file as tokens, from its start or from a checkpoint. It keeps no window, since it builds no content.
//!
//! The file is read in *units*: the header of a frame, a block, or a piece of bytes that are no frame.

use std::io::{Read, Seek, SeekFrom};

use super::bits::take_number;
use super::sequences::{LITERAL_LENGTH, MATCH_LENGTH, OFFSET};
use super::{FRAME_MAGIC, MAX_BLOCK_BYTES, MAX_HEAD_BYTES, Tables, Token, begins_frame, literals, sequences};
use crate::{DeltaError, Result};

/// A unit has at most a token for each byte of its content and its head, and a few for the framing around it.
pub(crate) const MAX_UNIT_TOKENS: usize = MAX_BLOCK_BYTES + MAX_HEAD_BYTES + 8;

/// The most tokens for a byte of a file, beyond a first allowance. Real layers have about one.
const MAX_TOKENS_PER_BYTE: u64 = 32;
const SPARE_TOKENS: u64 = 4 << 20;

const READ_BYTES: usize = 32 << 10;

const RAW_BLOCK: u64 = 0;
const RLE_BLOCK: u64 = 1;
const COMPRESSED_BLOCK: u64 = 2;

const INVALID_BLOCK: DeltaError = DeltaError::Corrupt("invalid zstd block");
const TRUNCATED: DeltaError = DeltaError::Corrupt("truncated zstd frame");

/// Bounds the work for a byte of a file, since a block of ten bytes can have 131,072 tokens.
pub(crate) fn check_density(tokens: u64, bytes: u64) -> Result<()> {
    if tokens > bytes.saturating_mul(MAX_TOKENS_PER_BYTE).saturating_add(SPARE_TOKENS) {
        return Err(DeltaError::Limit("tokens for a byte of zstd"));
    }
    Ok(())
}

/// The kind of the next unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Frame,
    Block {
        has_checksum: bool,
    },
    /// The remaining bytes of a skippable frame, or of padding. Each is a literal.
    Opaque(u32),
}

/// The place of a unit, with all that reading it takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Unit {
    offset: u64,
    state: State,
    /// The offsets of the blocks that have its table of literals and its three of sequences; zero for none.
    table_blocks: [u64; 4],
}

/// A place from which tokens can be read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Checkpoint {
    unit: Unit,
    /// The tokens of the unit before it.
    skipped: usize,
}

impl Checkpoint {
    /// The offset of its unit comes first, and the other numbers are small.
    pub(crate) fn to_numbers(self) -> [u64; 7] {
        let Unit { offset, state, table_blocks } = self.unit;
        let state = match state {
            State::Frame => 0,
            State::Block { has_checksum } => 1 + u64::from(has_checksum),
            State::Opaque(remaining) => 3 + u64::from(remaining),
        };
        let [literals, literal_lengths, offsets, match_lengths] = table_blocks.map(|block| offset - block);
        [offset, self.skipped as u64, state, literals, literal_lengths, offsets, match_lengths]
    }

    pub(crate) fn from_numbers([offset, skipped, state, distances @ ..]: [u64; 7]) -> Option<Self> {
        let state = match state {
            0 => State::Frame,
            1 | 2 => State::Block { has_checksum: state == 2 },
            _ => State::Opaque((state - 3).try_into().ok()?),
        };
        let table_blocks = distances.map(|distance| offset.saturating_sub(distance));
        Some(Self { unit: Unit { offset, state, table_blocks }, skipped: skipped.try_into().ok()? })
    }
}

struct Input<R> {
    source: R,
    buffer: Vec<u8>,
    /// The position of the next byte in the buffer, and in the file.
    start: usize,
    offset: u64,
}

impl<R: Read> Input<R> {
    /// Returns the next `len` bytes, or fewer at the end of the file.
    fn peek(&mut self, len: usize) -> Result<&[u8]> {
        if self.buffer.len() - self.start < len {
            self.buffer.drain(..self.start);
            self.start = 0;
            let wanted = (len - self.buffer.len()).max(READ_BYTES);
            self.buffer.reserve(wanted);
            self.source.by_ref().take(wanted as u64).read_to_end(&mut self.buffer)?;
        }
        Ok(&self.buffer[self.start..self.buffer.len().min(self.start + len)])
    }

    fn take(&mut self, len: usize) -> Result<&[u8]> {
        if self.peek(len)?.len() < len {
            return Err(TRUNCATED);
        }
        self.start += len;
        self.offset += len as u64;
        Ok(&self.buffer[self.start - len..self.start])
    }

    /// Takes the header of a block.
    fn take_block_header(&mut self) -> Result<BlockHeader> {
        let bytes = self.take(3)?;
        let bytes = [bytes[0], bytes[1], bytes[2]];
        let fields = take_number(&mut &bytes[..], 3).ok_or(TRUNCATED)?;
        let size = Some(fields as usize >> 3).filter(|size| *size <= MAX_BLOCK_BYTES).ok_or(INVALID_BLOCK)?;
        Ok(BlockHeader { bytes, is_last: fields & 1 != 0, kind: fields >> 1 & 3, size })
    }
}

impl<R: Seek> Input<R> {
    fn seek(&mut self, offset: u64) -> Result<()> {
        self.source.seek(SeekFrom::Start(offset))?;
        self.buffer.clear();
        self.start = 0;
        self.offset = offset;
        Ok(())
    }
}

struct BlockHeader {
    bytes: [u8; 3],
    is_last: bool,
    kind: u64,
    size: usize,
}

/// A compressed block, cut into its four parts.
struct Sections<'a> {
    literals: literals::Head,
    sequences: sequences::Head,
    heads: [&'a [u8]; 2],
    literals_body: &'a [u8],
    sequences_stream: &'a [u8],
}

impl<'a> Sections<'a> {
    /// Replaces the tables that the block has.
    fn read(block: &'a [u8], tables: &mut Tables) -> Option<Self> {
        let mut rest = block;
        let literals = literals::Head::read(&mut rest, &mut tables.literals)?;
        let literals_head = &block[..block.len() - rest.len()];
        let literals_body = rest.split_off(..literals.body_bytes)?;
        let section = rest;
        let sequences = sequences::Head::read(&mut rest, &mut tables.sequences)?;
        let heads = [literals_head, &section[..section.len() - rest.len()]];
        Some(Self { literals, sequences, heads, literals_body, sequences_stream: rest })
    }

    /// In the order of [`Unit::table_blocks`].
    fn has_table(&self) -> [bool; 4] {
        let [literal_lengths, offsets, match_lengths] = self.sequences.has_table;
        [self.literals.has_table, literal_lengths, offsets, match_lengths]
    }

    fn push_tokens(&self, tables: &Tables, tokens: &mut Vec<Token>) -> Option<()> {
        let literals = self.literals.decode(self.literals_body, tables.literals.as_ref())?;
        let (sequences, last_states) =
            sequences::decode(self.sequences_stream, self.sequences.count, &tables.sequences)?;
        let matched: u64 = sequences.iter().map(|sequence| u64::from(sequence[MATCH_LENGTH])).sum();
        if literals.len() as u64 + matched > MAX_BLOCK_BYTES as u64 {
            return None;
        }
        tokens.push(Token::BLOCK);
        for head in self.heads {
            push_framing(head, tokens);
        }
        push_framing(last_states.map(u16::to_le_bytes).as_flattened(), tokens);
        let mut literals = &literals[..];
        for sequence in sequences {
            push_literals(literals.split_off(..sequence[LITERAL_LENGTH] as usize)?, tokens);
            tokens.push(Token::matching(sequence[MATCH_LENGTH], sequence[OFFSET]));
        }
        push_literals(literals, tokens);
        Some(())
    }
}

fn push_framing(bytes: &[u8], tokens: &mut Vec<Token>) {
    tokens.extend(bytes.iter().copied().map(Token::framing));
}

fn push_literals(bytes: &[u8], tokens: &mut Vec<Token>) {
    tokens.extend(bytes.iter().copied().map(Token::literal));
}

pub(crate) struct TokenReader<R> {
    input: Input<R>,
    state: State,
    tables: Tables,
    /// The last unit, its tokens, and the number of them that were handed out.
    unit: Unit,
    tokens: Vec<Token>,
    taken: usize,
    /// The tokens of all units since the start or the last seek.
    count: u64,
}

impl<R: Read> TokenReader<R> {
    /// The source must be at its start.
    pub(crate) fn new(source: R) -> Self {
        Self {
            input: Input { source, buffer: Vec::new(), start: 0, offset: 0 },
            state: State::Frame,
            tables: Tables::default(),
            unit: Unit::default(),
            tokens: Vec::new(),
            taken: 0,
            count: 0,
        }
    }

    /// The place of the next token, or `None` at the end of the file.
    pub(crate) fn checkpoint(&mut self) -> Result<Option<Checkpoint>> {
        Ok(self.fill()?.then_some(Checkpoint { unit: self.unit, skipped: self.taken }))
    }

    /// Appends `count` tokens, or fewer at the end of the file.
    pub(crate) fn read(&mut self, mut count: usize, tokens: &mut Vec<Token>) -> Result<()> {
        while count > 0 && self.fill()? {
            let len = count.min(self.tokens.len() - self.taken);
            tokens.extend_from_slice(&self.tokens[self.taken..][..len]);
            self.taken += len;
            count -= len;
        }
        Ok(())
    }

    /// Appends `count` tokens and the rest of their last unit, since a writer needs whole blocks. Returns whether the
    /// file goes on.
    pub(crate) fn read_units(&mut self, count: usize, tokens: &mut Vec<Token>) -> Result<bool> {
        self.read(count, tokens)?;
        self.read(self.tokens.len() - self.taken, tokens)?;
        self.fill()
    }

    /// Reads the next unit if the last one is used up, and returns whether there is a token.
    fn fill(&mut self) -> Result<bool> {
        if self.taken < self.tokens.len() {
            return Ok(true);
        }
        self.tokens.clear();
        self.taken = 0;
        self.unit.offset = self.input.offset;
        self.unit.state = self.state;
        match self.state {
            State::Frame => self.read_frame_header()?,
            State::Block { has_checksum } => self.read_block(has_checksum)?,
            State::Opaque(remaining) => self.read_opaque(remaining)?,
        }
        self.count += self.tokens.len() as u64;
        check_density(self.count, self.input.offset)?;
        Ok(!self.tokens.is_empty())
    }

    fn read_frame_header(&mut self) -> Result<()> {
        let is_start = self.input.offset == 0;
        let head = self.input.peek(12)?;
        let len = match *head {
            [_, _, _, _, descriptor, ..] if head.starts_with(&FRAME_MAGIC) => {
                let is_single_segment = descriptor & 0x20 != 0;
                let window_bytes = usize::from(!is_single_segment);
                let dictionary_bytes = [0, 1, 2, 4][usize::from(descriptor & 3)];
                let size_bytes = [usize::from(is_single_segment), 2, 4, 8][usize::from(descriptor >> 6)];
                self.state = State::Block { has_checksum: descriptor & 4 != 0 };
                5 + window_bytes + dictionary_bytes + size_bytes
            }
            [_, _, _, _, a, b, c, d, ref payload @ ..] if begins_frame(head) => {
                // The skippable frames of zstd:chunked hold frames with the list of files, which changes only in part.
                let size = u32::from_le_bytes([a, b, c, d]);
                if size > 0 && *payload != FRAME_MAGIC {
                    self.state = State::Opaque(size);
                }
                8
            }
            _ if is_start => return Err(DeltaError::Unsupported("not zstd")),
            // Some tools pad the file.
            _ => return self.read_opaque(u32::MAX),
        };
        push_framing(self.input.take(len)?, &mut self.tokens);
        Ok(())
    }

    fn read_opaque(&mut self, remaining: u32) -> Result<()> {
        let len = self.input.peek(MAX_BLOCK_BYTES.min(remaining as usize))?.len();
        push_literals(self.input.take(len)?, &mut self.tokens);
        self.state = match remaining - len as u32 {
            0 => State::Frame,
            rest => State::Opaque(rest),
        };
        Ok(())
    }

    fn read_block(&mut self, has_checksum: bool) -> Result<()> {
        let header = self.input.take_block_header()?;
        push_framing(&header.bytes, &mut self.tokens);
        match header.kind {
            RAW_BLOCK => push_literals(self.input.take(header.size)?, &mut self.tokens),
            RLE_BLOCK => {
                push_framing(self.input.take(1)?, &mut self.tokens);
                self.tokens.extend((header.size > 0).then(|| Token::matching(header.size as u32, 1)));
            }
            COMPRESSED_BLOCK => {
                let sections = Sections::read(self.input.take(header.size)?, &mut self.tables).ok_or(INVALID_BLOCK)?;
                sections.push_tokens(&self.tables, &mut self.tokens).ok_or(INVALID_BLOCK)?;
                for (block, has_table) in self.unit.table_blocks.iter_mut().zip(sections.has_table()) {
                    if has_table {
                        *block = self.unit.offset;
                    }
                }
            }
            _ => return Err(INVALID_BLOCK),
        }
        if header.is_last {
            push_framing(self.input.take(if has_checksum { 4 } else { 0 })?, &mut self.tokens);
            self.state = State::Frame;
        }
        Ok(())
    }
}

impl<R: Read + Seek> TokenReader<R> {
    /// Goes on from a checkpoint. One in the last unit reads nothing again.
    pub(crate) fn seek(&mut self, Checkpoint { unit, skipped }: Checkpoint) -> Result<()> {
        if unit != self.unit || self.tokens.is_empty() {
            // The order of the file lets the newest table of each kind prevail.
            let mut blocks = Vec::from_iter(unit.table_blocks.into_iter().filter(|at| (1..unit.offset).contains(at)));
            blocks.sort_unstable();
            blocks.dedup();
            for block in blocks {
                self.input.seek(block)?;
                let header = self.input.take_block_header()?;
                Sections::read(self.input.take(header.size)?, &mut self.tables).ok_or(INVALID_BLOCK)?;
            }
            self.input.seek(unit.offset)?;
            self.state = unit.state;
            self.unit = unit;
            self.tokens.clear();
            self.count = 0;
            self.fill()?;
        }
        self.taken = skipped.min(self.tokens.len());
        Ok(())
    }
}
