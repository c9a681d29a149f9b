//! Packs the pages of the largest index, the table of per-topic state. Changes no row.
//!
//! redb fills a page only when each key is the greatest so far, and otherwise splits it in half. New topics have
//! ascending numbers, but the rows of one topic are not written in order, so all their pages would stay half empty.

use super::failure::Failure;
use super::tables::{Tables, Writable};

/// The newest topics are packed each time this many numbers were allocated, which is about as many rows.
const PACK_EVERY: u64 = 1024;

impl Tables<Writable<'_>> {
    /// Packs new topics if due. Call it at the end of a transaction, with the last number allocated before it and in
    /// it.
    pub(super) fn pack_new_topics(&mut self, before: u64, now: u64) -> Result<(), Failure> {
        let first = before - before % PACK_EVERY;
        if now < first + PACK_EVERY { Ok(()) } else { self.kept.rewrite_from(&first.to_be_bytes()) }
    }
}
