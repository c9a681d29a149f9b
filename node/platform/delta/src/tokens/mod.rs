//! Token recipes, which copy the LZ77 tokens of one gzip base. An encoder that meets the same content chooses nearly the same
//! tokens, apart from their distances. So the receiver reads them from the stored base and writes them in the layer's
//! Huffman codes: it inflates nothing, searches nothing, and needs no scratch file.
//!
//! The sender indexes the base (`pages`), and finds the runs that a segment of the layer shares with it (`matcher`). A
//! recipe is [`MAGIC`], then for each segment the [`Columns`], each as a section with a zstd frame.

mod matcher;
mod pages;

use std::io::{Read, Seek, Write};

use crate::gzip::{Checkpoint, Token, TokenReader, TokenWriter};
use crate::recipe::{compress, decompress, read_section, write_section};
use crate::{DeltaError, Output, Result};
use matcher::{Index, Matcher, Run};
use pages::{MAX_PAGES, PAGE_TOKENS, Page, PageCache};

/// The start of a token recipe.
pub const MAGIC: [u8; 4] = *b"PLT1";

const SEGMENT_TOKENS: usize = 1 << 19;

/// The longest column: a shift takes up to three bytes.
const MAX_COLUMN: usize = 3 * SEGMENT_TOKENS;

/// The fewest bytes of a segment but the last, which bounds the work for a byte of the layer.
const MIN_SEGMENT_BYTES: usize = 16 << 10;

const INVALID: DeltaError = DeltaError::Corrupt("invalid segment of tokens");

/// A blob that is read at any offset.
pub trait Blob: Read + Seek {}

impl<T: Read + Seek> Blob for T {}

/// One segment of a recipe. Numbers are varints, and signed ones zigzag.
#[derive(Default)]
struct Columns {
    /// Whether a segment follows; then three numbers for each page of the base, which together are the *reference*.
    pages: Vec<u8>,
    framing: Vec<u8>,
    /// For each step: the new tokens, the copied ones after them, and the distance from the last copy in the reference.
    inserted: Vec<u8>,
    copied: Vec<u8>,
    skipped: Vec<u8>,
    /// For each new token: 0 for a literal, or else a match's length less two.
    kinds: Vec<u8>,
    literals: Vec<u8>,
    distances_high: Vec<u8>,
    distances_low: Vec<u8>,
    /// For each copied match with another distance: the copied tokens since the last such, and the difference.
    unshifted: Vec<u8>,
    shifts: Vec<u8>,
}

impl Columns {
    fn all(&mut self) -> [&mut Vec<u8>; 11] {
        let Self { pages, framing, inserted, copied, skipped, kinds, literals, .. } = self;
        let (high, low) = (&mut self.distances_high, &mut self.distances_low);
        [pages, framing, inserted, copied, skipped, kinds, literals, high, low, &mut self.unshifted, &mut self.shifts]
    }

    fn push_new(&mut self, tokens: &[Token]) {
        put(&mut self.inserted, tokens.len() as u64);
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

    fn describe(&mut self, tokens: &[Token], runs: &[Run], base: &PageCache<'_>) {
        let page_of = |position: usize| position / PAGE_TOKENS;
        let mut used = Vec::from_iter(runs.iter().flat_map(|run| page_of(run.from)..=page_of(run.from + run.len - 1)));
        used.sort_unstable();
        used.dedup();
        let mut last = 0;
        for Page { start, bytes } in used.iter().map(|number| base.page(*number)) {
            for value in [start.token - last, start.token - start.block, bytes] {
                put(&mut self.pages, value);
            }
            last = start.token;
        }
        let (mut done, mut source, mut unshifted) = (0, 0, 0);
        for run in runs {
            self.push_new(&tokens[done..run.at]);
            let from = used.partition_point(|page| *page < page_of(run.from)) * PAGE_TOKENS + run.from % PAGE_TOKENS;
            put(&mut self.copied, run.len as u64);
            put_signed(&mut self.skipped, from as i64 - source as i64);
            (done, source) = (run.at + run.len, from + run.len);
            let mut at = run.at;
            while at < done {
                for (new, old) in tokens[at..done].iter().zip(base.loaded(run.from + at - run.at)) {
                    (at, unshifted) = (at + 1, unshifted + 1);
                    if new != old {
                        put(&mut self.unshifted, std::mem::take(&mut unshifted) - 1);
                        put_signed(&mut self.shifts, i64::from(new.distance()) - i64::from(old.distance()));
                    }
                }
            }
        }
        self.push_new(&tokens[done..]);
    }

    /// The inverse of [`Self::describe`]. `None` for columns that don't fit each other.
    fn apply(&self, reference: &[Token], tokens: &mut Vec<Token>) -> Option<()> {
        let (mut inserted, mut copied, mut skipped) = (&self.inserted[..], &self.copied[..], &self.skipped[..]);
        let (mut kinds, mut literals) = (&self.kinds[..], self.literals.iter());
        let mut distances = self.distances_high.iter().zip(&self.distances_low);
        let (mut unshifted, mut shifts) = (&self.unshifted[..], &self.shifts[..]);
        let (mut source, mut next_shift) = (0_usize, take(&mut unshifted));
        let room = |count: u64, tokens: &[Token]| {
            usize::try_from(count).ok().filter(|it| *it <= SEGMENT_TOKENS - tokens.len())
        };
        loop {
            for _ in 0..room(take(&mut inserted)?, tokens)? {
                tokens.push(match take(&mut kinds)?.checked_sub(1) {
                    None => Token::literal(*literals.next()?),
                    Some(extra) => {
                        let (high, low) = distances.next()?;
                        Token::matching(extra.try_into().ok()?, u16::from_be_bytes([*high, *low]).into())
                    }
                });
            }
            let Some(len) = take(&mut copied) else { return Some(()) };
            let (len, mut at) = (room(len, tokens)?, tokens.len());
            let from = source.checked_add_signed(take_signed(&mut skipped)?.try_into().ok()?)?;
            tokens.extend_from_slice(reference.get(from..)?.get(..len)?);
            source = from + len;
            while let Some(gap) = next_shift.filter(|gap| *gap < (tokens.len() - at) as u64) {
                let token = &mut tokens[at + gap as usize];
                let distance = token.distance().wrapping_add(take_signed(&mut shifts)? as u32);
                *token = Token::matching(token.byte(), distance);
                (at, next_shift) = (at + gap as usize + 1, take(&mut unshifted));
            }
            next_shift = next_shift.map(|gap| gap - (tokens.len() - at) as u64);
        }
    }
}

/// Writes the recipe that turns `base` into `layer`, of at most `max_bytes`. Both are gzip files. The same files give the
/// same recipe.
pub fn encode(base: &mut dyn Blob, layer: &mut dyn Read, recipe: &mut dyn Write, max_bytes: u64) -> Result<()> {
    let (mut layer, mut tokens, mut columns) = (TokenReader::new(layer), Vec::new(), Columns::default());
    // First, so that the base is not read for a layer that is no gzip.
    let mut has_more = layer.read(SEGMENT_TOKENS, &mut tokens, &mut columns.framing)?;
    let mut index = Index::for_size(base.seek(std::io::SeekFrom::End(0))?);
    let mut base = PageCache::scan(base, &mut |position, page| index.add(position, page))?;
    let (mut matcher, mut output) = (Matcher::new(index), Output { writer: recipe, remaining: max_bytes });
    output.write(&MAGIC)?;
    loop {
        let runs = matcher.runs(&tokens, &mut base)?;
        columns.pages.push(has_more.into());
        columns.describe(&tokens, &runs, &base);
        let mut sections = Vec::new();
        for column in columns.all() {
            write_section(&if column.is_empty() { Vec::new() } else { compress(column, &[])? }, &mut sections);
            column.clear();
        }
        output.write(&sections)?;
        if !has_more {
            return Ok(());
        }
        tokens.clear();
        has_more = layer.read(SEGMENT_TOKENS, &mut tokens, &mut columns.framing)?;
    }
}

/// Rebuilds a layer of at most `max_bytes`, a segment at a time. A wrong base or recipe gives an error or wrong bytes.
pub fn decode(base: &mut dyn Blob, recipe: &mut dyn Read, layer: &mut dyn Write, max_bytes: u64) -> Result<()> {
    let mut magic = [0; 4];
    recipe.read_exact(&mut magic)?;
    if magic != MAGIC {
        return Err(DeltaError::Unsupported("unknown version of the recipe"));
    }
    let (mut output, mut writer) = (Output { writer: layer, remaining: max_bytes }, TokenWriter::default());
    let (mut columns, mut reference, mut tokens) = (Columns::default(), Vec::new(), Vec::new());
    loop {
        for column in columns.all() {
            let frame = read_section(recipe)?;
            *column = if frame.is_empty() { frame } else { decompress(&frame, &[], MAX_COLUMN)? };
        }
        let (mut pages, mut token) = (&columns.pages[..], 0_u64);
        let has_more = take(&mut pages).ok_or(INVALID)? > 0;
        for _ in 0..MAX_PAGES {
            let [Some(step), Some(in_block), Some(bytes)] = [(); 3].map(|()| take(&mut pages)) else { break };
            token = token.checked_add(step).ok_or(INVALID)?;
            let start = Checkpoint { block: token.checked_sub(in_block).ok_or(INVALID)?, token };
            Page { start, bytes }.read(base, &mut reference)?;
        }
        columns.apply(&reference, &mut tokens).ok_or(INVALID)?;
        let bytes = writer.write(&tokens, &columns.framing)?;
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

fn put(column: &mut Vec<u8>, mut value: u64) {
    while value >= 128 {
        column.push(value as u8 | 128);
        value >>= 7;
    }
    column.push(value as u8);
}

fn put_signed(column: &mut Vec<u8>, value: i64) {
    put(column, (value << 1 ^ value >> 63) as u64);
}

fn take(column: &mut &[u8]) -> Option<u64> {
    let (value, rest) = postcard::take_from_bytes(column).ok()?;
    *column = rest;
    Some(value)
}

fn take_signed(column: &mut &[u8]) -> Option<i64> {
    take(column).map(|value| (value >> 1) as i64 ^ -((value & 1) as i64))
}
