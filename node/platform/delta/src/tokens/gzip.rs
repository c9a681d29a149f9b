//! Token recipes of gzip layers: their pages, their framing and their new tokens.

use std::io::{Read, SeekFrom};

use super::columns::{self, put, take};
use super::matcher::Matcher;
use super::pages::{MAX_PAGES, OnPage, PAGE_TOKENS, PagedBase};
use super::steps::{Predictor, Steps};
use super::{Blob, INVALID, SEGMENT_TOKENS};
use crate::gzip::{Checkpoint, MAX_HEADER_BYTES, Token, TokenReader, TokenWriter};
use crate::segment::FRAMING_BYTES;
use crate::{DeltaError, Output, Result};

pub(super) const MAGIC: [u8; 4] = *b"PLT1";

/// The longest column: a shift takes up to three bytes.
const MAX_COLUMN: usize = 3 * SEGMENT_TOKENS;

/// The fewest bytes of a segment but the last, which bounds the work for a byte of the layer.
const MIN_SEGMENT_BYTES: usize = 16 << 10;

/// A token has at most six bytes.
const MAX_PAGE_BYTES: u64 = (2 * FRAMING_BYTES + 6 * PAGE_TOKENS) as u64;

impl super::Token for Token {
    const MAX_IN_SEGMENT: usize = SEGMENT_TOKENS;

    fn shape(self) -> u32 {
        self.shape()
    }

    fn content_len(self) -> usize {
        self.content_len()
    }

    fn distance(self) -> u32 {
        self.distance()
    }

    fn with_distance(self, distance: u32) -> Self {
        Self::matching(self.byte(), distance)
    }
}

/// Deflate's window is so short that most distances stay as they are.
struct SameDistances;

impl Predictor<Token> for SameDistances {
    fn pass_new(&mut self, _: &[Token]) {}

    fn predict(&mut self, _: usize, _: &mut [Token]) {}
}

/// The place of a page in its base.
#[derive(Clone, Copy)]
struct Page {
    start: Checkpoint,
    bytes: u64,
}

struct Base<'a>(&'a mut dyn Blob);

impl PagedBase for Base<'_> {
    type Token = Token;
    type Page = Page;

    fn scan(&mut self, on_page: &mut OnPage<'_, Page, Token>) -> Result<()> {
        self.0.rewind()?;
        let mut reader = TokenReader::new(&mut *self.0);
        let mut tokens = Vec::new();
        loop {
            let start = reader.checkpoint();
            let has_more = reader.read(PAGE_TOKENS, &mut tokens, &mut Vec::new())?;
            if has_more && tokens.len() < PAGE_TOKENS {
                return Err(DeltaError::Unsupported("a base of mere framing"));
            }
            on_page(Page { start, bytes: reader.checkpoint().token.div_ceil(8) - start.token / 8 }, &tokens)?;
            if !has_more {
                return Ok(());
            }
            tokens.clear();
        }
    }

    fn read(&mut self, page: Page, tokens: &mut Vec<Token>) -> Result<()> {
        let mut bytes_at = |bit: u64, len: u64| -> Result<Vec<u8>> {
            let mut bytes = Vec::with_capacity(len as usize);
            self.0.seek(SeekFrom::Start(bit / 8))?;
            (&mut *self.0).take(len).read_to_end(&mut bytes)?;
            Ok(bytes)
        };
        let header = bytes_at(page.start.block, MAX_HEADER_BYTES)?;
        let body = bytes_at(page.start.token, page.bytes.min(MAX_PAGE_BYTES))?;
        TokenReader::resume(page.start, header, body)?.read(PAGE_TOKENS, tokens, &mut Vec::new()).map(drop)
    }
}

/// The tokens that are not copied.
#[derive(Default)]
struct NewTokens {
    /// For each: 0 for a literal, or else a match's length less two.
    kinds: Vec<u8>,
    literals: Vec<u8>,
    distances_high: Vec<u8>,
    distances_low: Vec<u8>,
}

impl NewTokens {
    fn push(&mut self, tokens: &[Token]) {
        for token in tokens {
            put(&mut self.kinds, if token.is_match() { u64::from(token.byte()) + 1 } else { 0 });
            if token.is_match() {
                self.distances_high.push((token.distance() >> 8) as u8);
                self.distances_low.push(token.distance() as u8);
            } else {
                self.literals.push(token.byte());
            }
        }
    }

    /// Returns a function that appends so many of the next tokens.
    fn reader(&self) -> impl FnMut(usize, &mut Vec<Token>) -> Option<()> {
        let mut kinds = &self.kinds[..];
        let mut literals = self.literals.iter();
        let mut distances = self.distances_high.iter().zip(&self.distances_low);
        move |count, tokens| {
            for _ in 0..count {
                tokens.push(match take(&mut kinds)?.checked_sub(1) {
                    None => Token::literal(*literals.next()?),
                    Some(extra) => {
                        let (high, low) = distances.next()?;
                        Token::matching(extra.try_into().ok()?, u16::from_be_bytes([*high, *low]).into())
                    }
                });
            }
            Some(())
        }
    }
}

/// One segment of a recipe.
#[derive(Default)]
struct Segment {
    /// Whether a segment follows; then three numbers for each page of the reference.
    pages: Vec<u8>,
    framing: Vec<u8>,
    steps: Steps,
    new: NewTokens,
}

impl Segment {
    fn columns(&mut self) -> [&mut Vec<u8>; 11] {
        let Steps { inserted, copied, skipped, unshifted, shifts } = &mut self.steps;
        let NewTokens { kinds, literals, distances_high: high, distances_low: low } = &mut self.new;
        [&mut self.pages, &mut self.framing, inserted, copied, skipped, kinds, literals, high, low, unshifted, shifts]
    }
}

pub(super) fn encode(base: &mut dyn Blob, layer: &mut dyn Read, mut output: Output<'_>) -> Result<()> {
    let mut layer = TokenReader::new(layer);
    let mut segment = Segment::default();
    let mut tokens = Vec::new();
    // The layer comes first, so that the base is not read for a layer that is no gzip.
    let mut has_more = layer.read(SEGMENT_TOKENS, &mut tokens, &mut segment.framing)?;
    let base_bytes = base.seek(SeekFrom::End(0))?;
    let mut matcher = Matcher::new(Base(base), base_bytes)?;
    output.write(&MAGIC)?;
    loop {
        let (runs, reference) = matcher.compare(&tokens)?;
        segment.pages.push(has_more.into());
        let mut last = 0;
        for Page { start, bytes } in reference.pages {
            for value in [start.token - last, start.token - start.block, bytes] {
                put(&mut segment.pages, value);
            }
            last = start.token;
        }
        segment.steps.describe(&tokens, &runs, &reference.tokens, &mut SameDistances, |new| segment.new.push(new));
        columns::write(&mut segment.columns(), &mut output)?;
        if !has_more {
            return Ok(());
        }
        tokens.clear();
        has_more = layer.read(SEGMENT_TOKENS, &mut tokens, &mut segment.framing)?;
    }
}

pub(super) fn decode(base: &mut dyn Blob, recipe: &mut dyn Read, mut output: Output<'_>) -> Result<()> {
    let mut base = Base(base);
    let mut writer = TokenWriter::default();
    let mut segment = Segment::default();
    let mut reference = Vec::new();
    let mut tokens = Vec::new();
    loop {
        columns::read(&mut segment.columns(), recipe, MAX_COLUMN)?;
        let mut pages = &segment.pages[..];
        let has_more = take(&mut pages).ok_or(INVALID)? > 0;
        let mut token = 0_u64;
        for _ in 0..MAX_PAGES {
            let [Some(step), Some(in_block), Some(bytes)] = [(); 3].map(|()| take(&mut pages)) else { break };
            token = token.checked_add(step).ok_or(INVALID)?;
            let start = Checkpoint { block: token.checked_sub(in_block).ok_or(INVALID)?, token };
            base.read(Page { start, bytes }, &mut reference)?;
        }
        segment.steps.apply(&reference, &mut SameDistances, segment.new.reader(), &mut tokens).ok_or(INVALID)?;
        let bytes = writer.write(&tokens, &segment.framing)?;
        output.write(&bytes)?;
        if !has_more {
            return Ok(());
        } else if bytes.len() < MIN_SEGMENT_BYTES {
            return Err(INVALID);
        }
        reference.clear();
        tokens.clear();
    }
}
