//! Foresees the offsets of copied zstd matches. They reach back by megabytes, so nearly each spans some change. But both
//! ends know how far each copied part of the old content has moved, and a match moves with its source.
//!
//! Positions count bytes of content, and wrap around.

use super::pages::PAGE_TOKENS;
use super::steps::Predictor;
use crate::zstd::Token;

/// The old content is remembered in cells of this size.
const CELL_BYTES: u32 = 32;

/// The cells take 8 MiB, and cover 32 MiB of content. A match with an older source costs a correction.
const CELLS: usize = 1 << 20;

/// The most cells that a copied token sets, which bounds the work for long matches.
const MAX_CELLS_PER_TOKEN: usize = 16;

pub(super) struct Moves {
    /// The number of a cell plus one, and the distance by which its content has moved.
    cells: Vec<(u32, u32)>,
    /// The position in the old content of each token of the reference.
    old_positions: Vec<u32>,
    /// The position in the new content.
    position: u32,
}

impl Default for Moves {
    fn default() -> Self {
        Self { cells: vec![(0, 0); CELLS], old_positions: Vec::new(), position: 0 }
    }
}

impl Moves {
    /// Begins a segment, whose reference has pages at these positions.
    pub(super) fn set_reference(&mut self, pages: impl Iterator<Item = u32>, reference: &[Token]) {
        self.old_positions.clear();
        for (mut position, page) in pages.zip(reference.chunks(PAGE_TOKENS)) {
            self.old_positions.extend(page.iter().map(|token| {
                let next = position.wrapping_add(token.content_len());
                std::mem::replace(&mut position, next)
            }));
        }
    }

    fn moved_by(&self, old_position: u32) -> Option<u32> {
        let cell = old_position / CELL_BYTES;
        let (number, moved) = self.cells[cell as usize % CELLS];
        (number == cell + 1).then_some(moved)
    }
}

impl Predictor<Token> for Moves {
    fn pass_new(&mut self, tokens: &[Token]) {
        self.position = tokens.iter().fold(self.position, |position, token| position.wrapping_add(token.content_len()));
    }

    fn predict(&mut self, from: usize, copied: &mut [Token]) {
        let Some(&start) = self.old_positions.get(from).filter(|_| !copied.is_empty()) else { return };
        let moved = self.position.wrapping_sub(start);
        let mut len = 0_u32;
        for token in copied.iter_mut() {
            let distance = token.offset().saturating_sub(Token::REPEATS);
            // A source within the run has moved with it.
            if distance > len
                && let Some(source_moved) = self.moved_by(start.wrapping_add(len).wrapping_sub(distance))
            {
                *token = token.with_offset(token.offset().wrapping_add(moved).wrapping_sub(source_moved));
            }
            len = len.wrapping_add(token.content_len());
        }
        self.position = self.position.wrapping_add(len);
        let cells = start / CELL_BYTES..=start.saturating_add(len) / CELL_BYTES;
        for cell in cells.take(MAX_CELLS_PER_TOKEN * copied.len()) {
            self.cells[cell as usize % CELLS] = (cell + 1, moved);
        }
    }
}
