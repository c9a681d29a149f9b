//! Token recipes of zstd layers: their pages and their new tokens.

use std::io::{Read, SeekFrom};

use super::columns::{self, put, take};
use super::matcher::Matcher;
use super::moves::Moves;
use super::pages::{MAX_PAGES, OnPage, PAGE_TOKENS, PagedBase};
use super::steps::Steps;
use super::{Blob, INVALID, SEGMENT_TOKENS};
use crate::gzip::BitWriter;
use crate::zstd::{Checkpoint, MAX_UNIT_TOKENS, Token, TokenReader, TokenWriter, bits_at, check_density};
use crate::{Output, Result};

pub(super) const MAGIC: [u8; 4] = *b"PLZ1";

/// A segment ends with the unit in which it becomes full.
const MAX_SEGMENT_TOKENS: usize = SEGMENT_TOKENS + MAX_UNIT_TOKENS;

/// The longest column: a shift takes up to five bytes.
const MAX_COLUMN: usize = 5 * MAX_SEGMENT_TOKENS;

impl super::Token for Token {
    const MAX_IN_SEGMENT: usize = MAX_SEGMENT_TOKENS;

    fn shape(self) -> u32 {
        self.shape()
    }

    fn content_len(self) -> usize {
        self.content_len() as usize
    }

    fn distance(self) -> u32 {
        self.offset()
    }

    fn with_distance(self, distance: u32) -> Self {
        self.with_offset(distance)
    }
}

/// The place of a page in its base.
#[derive(Clone, Copy)]
struct Page {
    start: Checkpoint,
    /// The bytes of content before it. The number wraps around.
    position: u32,
}

/// Appends the places of pages, which are in the order of the base.
fn put_pages(pages: &[Page], column: &mut Vec<u8>) {
    let mut last_offset = 0;
    let mut last_position = 0;
    for page in pages {
        let [offset, rest @ ..] = page.start.to_numbers();
        put(column, page.position.wrapping_sub(last_position).into());
        put(column, offset - last_offset);
        rest.into_iter().for_each(|number| put(column, number));
        last_offset = offset;
        last_position = page.position;
    }
}

/// The inverse of [`put_pages`], for a base of this size.
fn take_pages(mut column: &[u8], base_bytes: u64) -> Option<Vec<Page>> {
    let mut pages = Vec::new();
    let mut offset = 0_u64;
    let mut position = 0_u32;
    while !column.is_empty() && pages.len() < MAX_PAGES {
        position = position.wrapping_add(take(&mut column)? as u32);
        offset = offset.checked_add(take(&mut column)?).filter(|offset| *offset < base_bytes)?;
        let mut numbers = [offset; 7];
        for number in &mut numbers[1..] {
            *number = take(&mut column)?;
        }
        pages.push(Page { start: Checkpoint::from_numbers(numbers)?, position });
    }
    column.is_empty().then_some(pages)
}

struct Base<'a> {
    reader: TokenReader<&'a mut dyn Blob>,
    bytes: u64,
}

impl<'a> Base<'a> {
    fn open(blob: &'a mut dyn Blob) -> Result<Self> {
        let bytes = blob.seek(SeekFrom::End(0))?;
        blob.rewind()?;
        Ok(Self { reader: TokenReader::new(blob), bytes })
    }
}

impl PagedBase for Base<'_> {
    type Token = Token;
    type Page = Page;

    fn scan(&mut self, on_page: &mut OnPage<'_, Page, Token>) -> Result<()> {
        let mut tokens = Vec::new();
        let mut position = 0_u32;
        while let Some(start) = self.reader.checkpoint()? {
            self.reader.read(PAGE_TOKENS, &mut tokens)?;
            on_page(Page { start, position }, &tokens)?;
            position = tokens.drain(..).fold(position, |position, token| position.wrapping_add(token.content_len()));
        }
        Ok(())
    }

    fn read(&mut self, page: Page, tokens: &mut Vec<Token>) -> Result<()> {
        self.reader.seek(page.start)?;
        self.reader.read(PAGE_TOKENS, tokens)
    }
}

/// The class of a run of framing. Classes up to [`Token::REPEATS`] are those offsets, and higher ones tell an offset's width.
const FRAMING: u8 = 0;
const WIDTH_TO_CLASS: u32 = 2;

/// The tokens that are not copied. Runs of literals, which may be empty, take turns with a match or a run of framing.
#[derive(Default)]
struct NewTokens {
    literal_counts: Vec<u8>,
    literals: Vec<u8>,
    /// For each match or run of framing: its class, and its length.
    classes: Vec<u8>,
    lengths: Vec<u8>,
    /// The bits of each new offset below its highest. They don't compress, so they are packed.
    offsets: Vec<u8>,
    framing: Vec<u8>,
}

impl NewTokens {
    fn push(&mut self, mut tokens: &[Token], offsets: &mut BitWriter) {
        while !tokens.is_empty() {
            let count = take_bytes(&mut tokens, Token::is_literal, &mut self.literals);
            put(&mut self.literal_counts, count);
            let Some(&token) = tokens.first() else { break };
            if token.is_framing() {
                let count = take_bytes(&mut tokens, Token::is_framing, &mut self.framing);
                self.classes.push(FRAMING);
                put(&mut self.lengths, count);
                continue;
            }
            tokens = &tokens[1..];
            put(&mut self.lengths, token.content_len().into());
            if token.offset() <= Token::REPEATS {
                self.classes.push(token.offset() as u8);
            } else {
                let width = token.offset().ilog2();
                self.classes.push((width + WIDTH_TO_CLASS) as u8);
                offsets.put((token.offset() - (1 << width)) as usize, width as usize);
            }
        }
    }

    /// Returns a function that appends so many of the next tokens.
    fn reader(&self) -> impl FnMut(usize, &mut Vec<Token>) -> Option<()> {
        let mut literal_counts = &self.literal_counts[..];
        let mut literals = &self.literals[..];
        let mut classes = self.classes.iter();
        let mut lengths = &self.lengths[..];
        let mut framing = &self.framing[..];
        let mut offset_bits = 0;
        move |count, tokens| {
            let end = tokens.len() + count;
            let within = |len: u64, used: usize| usize::try_from(len).ok().filter(|len| *len <= end - used);
            while tokens.len() < end {
                let len = within(take(&mut literal_counts)?, tokens.len())?;
                tokens.extend(literals.split_off(..len)?.iter().copied().map(Token::literal));
                if tokens.len() == end {
                    break;
                }
                let len = take(&mut lengths)?;
                match *classes.next()? {
                    FRAMING => {
                        let bytes = framing.split_off(..within(len, tokens.len())?)?;
                        tokens.extend(bytes.iter().copied().map(Token::framing));
                    }
                    class if u32::from(class) <= Token::REPEATS => {
                        tokens.push(Token::matching(len as u32, class.into()))
                    }
                    class => {
                        let width = u32::from(class) - WIDTH_TO_CLASS;
                        let offset = 1_u32.checked_shl(width)? | bits_at(&self.offsets, offset_bits, width);
                        offset_bits += width as usize;
                        tokens.push(Token::matching(len as u32, offset));
                    }
                }
            }
            Some(())
        }
    }
}

/// Moves the bytes of the leading tokens of a kind into a column, and returns their number.
fn take_bytes(tokens: &mut &[Token], is_of_kind: impl Fn(Token) -> bool, column: &mut Vec<u8>) -> u64 {
    let (run, rest) = tokens.split_at(tokens.iter().take_while(|token| is_of_kind(**token)).count());
    column.extend(run.iter().map(|token| token.byte()));
    *tokens = rest;
    run.len() as u64
}

/// One segment of a recipe.
#[derive(Default)]
struct Segment {
    /// Whether a segment follows; then eight numbers for each page of the reference.
    pages: Vec<u8>,
    steps: Steps,
    new: NewTokens,
}

impl Segment {
    fn columns(&mut self) -> [&mut Vec<u8>; 12] {
        let Steps { inserted, copied, skipped, unshifted, shifts } = &mut self.steps;
        let NewTokens { literal_counts, literals, classes, lengths, offsets, framing } = &mut self.new;
        let pages = &mut self.pages;
        [
            pages,
            inserted,
            copied,
            skipped,
            unshifted,
            shifts,
            literal_counts,
            literals,
            classes,
            lengths,
            offsets,
            framing,
        ]
    }
}

pub(super) fn encode(base: &mut dyn Blob, layer: &mut dyn Read, mut output: Output<'_>) -> Result<()> {
    let mut layer = TokenReader::new(layer);
    let mut tokens = Vec::new();
    // The layer comes first, so that the base is not read for a layer that is no zstd.
    let mut has_more = layer.read_units(SEGMENT_TOKENS, &mut tokens)?;
    let base = Base::open(base)?;
    let base_bytes = base.bytes;
    let mut matcher = Matcher::new(base, base_bytes)?;
    let mut moves = Moves::default();
    let mut segment = Segment::default();
    output.write(&MAGIC)?;
    loop {
        let (runs, reference) = matcher.compare(&tokens)?;
        segment.pages.push(has_more.into());
        put_pages(&reference.pages, &mut segment.pages);
        moves.set_reference(reference.pages.iter().map(|page| page.position), &reference.tokens);
        let mut offsets = BitWriter::default();
        segment
            .steps
            .describe(&tokens, &runs, &reference.tokens, &mut moves, |new| segment.new.push(new, &mut offsets));
        // These zeros complete the last byte.
        offsets.put(0, 7);
        segment.new.offsets = offsets.take_bytes();
        columns::write(&mut segment.columns(), &mut output)?;
        if !has_more {
            return Ok(());
        }
        tokens.clear();
        has_more = layer.read_units(SEGMENT_TOKENS, &mut tokens)?;
    }
}

pub(super) fn decode(base: &mut dyn Blob, recipe: &mut dyn Read, mut output: Output<'_>) -> Result<()> {
    let mut base = Base::open(base)?;
    let mut writer = TokenWriter::default();
    let mut moves = Moves::default();
    let mut segment = Segment::default();
    let mut reference = Vec::new();
    let mut tokens = Vec::new();
    let mut written_tokens = 0;
    let mut written_bytes = 0;
    loop {
        columns::read(&mut segment.columns(), recipe, MAX_COLUMN)?;
        let (&has_more, pages) = segment.pages.split_first().ok_or(INVALID)?;
        let pages = take_pages(pages, base.bytes).ok_or(INVALID)?;
        for page in &pages {
            base.read(*page, &mut reference)?;
        }
        moves.set_reference(pages.iter().map(|page| page.position), &reference);
        segment.steps.apply(&reference, &mut moves, segment.new.reader(), &mut tokens).ok_or(INVALID)?;
        let bytes = writer.write(&tokens)?;
        output.write(&bytes)?;
        if has_more == 0 {
            return Ok(());
        } else if tokens.len() < SEGMENT_TOKENS {
            return Err(INVALID);
        }
        // Full segments and the bound of their density together bound the work for a byte of the layer.
        written_tokens += tokens.len() as u64;
        written_bytes += bytes.len() as u64;
        check_density(written_tokens, written_bytes)?;
        reference.clear();
        tokens.clear();
    }
}
