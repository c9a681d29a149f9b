//! A base in pages of tokens, each of which can be read by itself.

use std::io::{Read as _, SeekFrom};

use super::Blob;
use crate::gzip::{Checkpoint, MAX_HEADER_BYTES, Token, TokenReader};
use crate::segment::FRAMING_BYTES;
use crate::{DeltaError, Result};

/// The tokens of each page but the last.
pub(super) const PAGE_TOKENS: usize = 1 << 13;

/// The most pages that one segment uses.
pub(super) const MAX_PAGES: usize = 256;

/// A token has at most six bytes.
const MAX_PAGE_BYTES: u64 = (2 * FRAMING_BYTES + 6 * PAGE_TOKENS) as u64;

/// The place of a page in its base.
#[derive(Clone, Copy)]
pub(super) struct Page {
    pub(super) start: Checkpoint,
    pub(super) bytes: u64,
}

impl Page {
    /// Appends its tokens.
    pub(super) fn read(self, base: &mut dyn Blob, tokens: &mut Vec<Token>) -> Result<()> {
        let mut bytes_at = |bit: u64, len: u64| -> Result<Vec<u8>> {
            let mut bytes = Vec::with_capacity(len as usize);
            base.seek(SeekFrom::Start(bit / 8))?;
            base.take(len).read_to_end(&mut bytes)?;
            Ok(bytes)
        };
        let header = bytes_at(self.start.block, MAX_HEADER_BYTES)?;
        let body = bytes_at(self.start.token, self.bytes.min(MAX_PAGE_BYTES))?;
        TokenReader::resume(self.start, header, body)?.read(PAGE_TOKENS, tokens, &mut Vec::new()).map(drop)
    }
}

/// The sender's view of a base: all its pages' places, and the tokens of those that the current segment has tried.
pub(super) struct PageCache<'a> {
    base: &'a mut dyn Blob,
    pages: Vec<Page>,
    /// By page, its index in `loaded`.
    slots: Vec<Option<u8>>,
    loaded: Vec<(usize, Vec<Token>)>,
}

impl<'a> PageCache<'a> {
    /// Reads the base once, and shows each page to `visit` with the position of its first token.
    pub(super) fn scan(base: &'a mut dyn Blob, visit: &mut dyn FnMut(u32, &[Token])) -> Result<Self> {
        base.rewind()?;
        let (mut reader, mut pages, mut tokens) = (TokenReader::new(&mut *base), Vec::new(), Vec::new());
        loop {
            let start = reader.checkpoint();
            let has_more = reader.read(PAGE_TOKENS, &mut tokens, &mut Vec::new())?;
            if has_more && tokens.len() < PAGE_TOKENS {
                return Err(DeltaError::Unsupported("a base of mere framing"));
            }
            let end = u32::try_from((pages.len() as u64 + 1) * PAGE_TOKENS as u64);
            visit(end.map_err(|_| DeltaError::Limit("tokens of the base"))? - PAGE_TOKENS as u32, &tokens);
            pages.push(Page { start, bytes: reader.checkpoint().token.div_ceil(8) - start.token / 8 });
            if !has_more {
                return Ok(Self { slots: vec![None; pages.len()], base, pages, loaded: Vec::new() });
            }
            tokens.clear();
        }
    }

    pub(super) fn page(&self, number: usize) -> Page {
        self.pages[number]
    }

    /// Forgets the loaded pages.
    pub(super) fn clear(&mut self) {
        self.loaded.drain(..).for_each(|(number, _)| self.slots[number] = None);
    }

    /// The tokens from a position to the end of its page; none if the page is not loaded.
    pub(super) fn loaded(&self, position: usize) -> &[Token] {
        let slot = self.slots.get(position / PAGE_TOKENS).copied().flatten();
        slot.and_then(|slot| self.loaded[usize::from(slot)].1.get(position % PAGE_TOKENS..)).unwrap_or_default()
    }

    /// The same, but loads the page while fewer than `budget` are loaded.
    pub(super) fn load(&mut self, position: usize, budget: usize) -> Result<&[Token]> {
        let number = position / PAGE_TOKENS;
        if self.slots.get(number) == Some(&None) && self.loaded.len() < budget.min(MAX_PAGES) {
            let mut tokens = Vec::with_capacity(PAGE_TOKENS);
            self.pages[number].read(self.base, &mut tokens)?;
            self.slots[number] = u8::try_from(self.loaded.len()).ok();
            self.loaded.push((number, tokens));
        }
        Ok(self.loaded(position))
    }
}
