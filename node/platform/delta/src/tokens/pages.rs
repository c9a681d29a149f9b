//! A base in pages of tokens, each of which can be read by itself.

use super::Token;
use crate::{DeltaError, Result};

/// The tokens of each page but the last.
pub(super) const PAGE_TOKENS: usize = 1 << 13;

/// The most pages that one segment uses.
pub(super) const MAX_PAGES: usize = 256;

/// Takes the place of a page, and its tokens.
pub(super) type OnPage<'a, P, T> = dyn FnMut(P, &[T]) -> Result<()> + 'a;

/// A base in either format.
pub(super) trait PagedBase {
    type Token: Token;
    /// The place of a page.
    type Page: Copy;

    /// Shows all pages, in their order. It is called once, and before any other read.
    fn scan(&mut self, on_page: &mut OnPage<'_, Self::Page, Self::Token>) -> Result<()>;

    /// Appends the tokens of a page.
    fn read(&mut self, page: Self::Page, tokens: &mut Vec<Self::Token>) -> Result<()>;
}

/// The pages from which one segment copies, and their tokens, joined.
pub(super) struct Reference<B: PagedBase> {
    pub(super) pages: Vec<B::Page>,
    pub(super) tokens: Vec<B::Token>,
}

/// The sender's view of a base: all its pages' places, and the tokens of those that the current segment has tried.
pub(super) struct PageCache<B: PagedBase> {
    base: B,
    pages: Vec<B::Page>,
    /// By page, its index in `loaded`.
    slots: Vec<Option<u8>>,
    loaded: Vec<(usize, Vec<B::Token>)>,
}

impl<B: PagedBase> PageCache<B> {
    /// Reads the base once, and shows each page to `visit` with the position of its first token.
    pub(super) fn scan(mut base: B, mut visit: impl FnMut(u32, &[B::Token])) -> Result<Self> {
        let mut pages = Vec::new();
        base.scan(&mut |page, tokens| {
            let end = u32::try_from((pages.len() as u64 + 1) * PAGE_TOKENS as u64);
            visit(end.map_err(|_| DeltaError::Limit("tokens of the base"))? - PAGE_TOKENS as u32, tokens);
            pages.push(page);
            Ok(())
        })?;
        Ok(Self { slots: vec![None; pages.len()], base, pages, loaded: Vec::new() })
    }

    /// Joins the loaded pages with these numbers.
    pub(super) fn reference(&self, numbers: &[usize]) -> Reference<B> {
        let tokens = Vec::from_iter(numbers.iter().map(|number| self.loaded(number * PAGE_TOKENS))).concat();
        Reference { pages: numbers.iter().map(|number| self.pages[*number]).collect(), tokens }
    }

    /// Forgets the loaded pages.
    pub(super) fn clear(&mut self) {
        self.loaded.drain(..).for_each(|(number, _)| self.slots[number] = None);
    }

    /// The tokens from a position to the end of its page; none if the page is not loaded.
    pub(super) fn loaded(&self, position: usize) -> &[B::Token] {
        let slot = self.slots.get(position / PAGE_TOKENS).copied().flatten();
        slot.and_then(|slot| self.loaded[usize::from(slot)].1.get(position % PAGE_TOKENS..)).unwrap_or_default()
    }

    /// The same, but loads the page while fewer than `budget` are loaded.
    pub(super) fn load(&mut self, position: usize, budget: usize) -> Result<&[B::Token]> {
        let number = position / PAGE_TOKENS;
        if self.slots.get(number) == Some(&None) && self.loaded.len() < budget.min(MAX_PAGES) {
            let mut tokens = Vec::with_capacity(PAGE_TOKENS);
            self.base.read(self.pages[number], &mut tokens)?;
            self.slots[number] = u8::try_from(self.loaded.len()).ok();
            self.loaded.push((number, tokens));
        }
        Ok(self.loaded(position))
    }
}
