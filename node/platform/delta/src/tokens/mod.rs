//! Token recipes, which copy the LZ77 tokens of one base that is compressed like the layer. An encoder that meets the same
//! content chooses nearly the same tokens, apart from their distances. So the receiver reads them from the stored base and
//! writes them in the layer's codes: it unpacks nothing, searches nothing, and needs no scratch file.
//!
//! The sender indexes the base (`pages`), and finds the runs that a segment of the layer shares with it (`matcher`). The
//! pages of these runs are the segment's *reference*. A recipe is a magic, then for each segment its `columns`: the places
//! of those pages, the `steps`, and the new tokens. `gzip` and `zstd` have what differs between the two formats.

mod columns;
mod gzip;
mod matcher;
mod moves;
mod pages;
mod steps;
mod zstd;

use std::io::{Read, Seek, Write};

use crate::{Compression, DeltaError, Output, Result};

/// The tokens at which a segment is full.
const SEGMENT_TOKENS: usize = 1 << 19;

const INVALID: DeltaError = DeltaError::Corrupt("invalid segment of tokens");

/// A blob that is read at any offset.
pub trait Blob: Read + Seek {}

impl<T: Read + Seek> Blob for T {}

/// A token of either format.
trait Token: Copy + Eq {
    /// The most tokens of a segment.
    const MAX_IN_SEGMENT: usize;

    /// All but the distance.
    fn shape(self) -> u32;

    /// The bytes of content that it stands for.
    fn content_len(self) -> usize;

    fn distance(self) -> u32;

    fn with_distance(self, distance: u32) -> Self;
}

/// Whether a recipe that begins with these bytes is a token recipe.
#[must_use]
pub fn is_recipe(head: &[u8]) -> bool {
    head.starts_with(&gzip::MAGIC) || head.starts_with(&zstd::MAGIC)
}

/// Writes the recipe that turns `base` into `layer`, of at most `max_bytes`. Both have this compression. The same files
/// give the same recipe.
pub fn encode(
    compression: Compression,
    base: &mut dyn Blob,
    layer: &mut dyn Read,
    recipe: &mut dyn Write,
    max_bytes: u64,
) -> Result<()> {
    let output = Output { writer: recipe, remaining: max_bytes };
    match compression {
        Compression::Gzip => gzip::encode(base, layer, output),
        Compression::Zstd => zstd::encode(base, layer, output),
    }
}

/// Rebuilds a layer of at most `max_bytes`, a segment at a time. A wrong base or recipe gives an error or wrong bytes.
pub fn decode(base: &mut dyn Blob, recipe: &mut dyn Read, layer: &mut dyn Write, max_bytes: u64) -> Result<()> {
    let mut magic = [0; 4];
    recipe.read_exact(&mut magic)?;
    let output = Output { writer: layer, remaining: max_bytes };
    match magic {
        gzip::MAGIC => gzip::decode(base, recipe, output),
        zstd::MAGIC => zstd::decode(base, recipe, output),
        _ => Err(DeltaError::Unsupported("unknown version of the recipe")),
    }
}
