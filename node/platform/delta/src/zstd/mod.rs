//! Zstandard (RFC 8878), taken apart and put together without loss. A block's bits follow from its literals, its sequences,
//! its tables and the last states of its three coders, whichever encoder chose them. Libraries drop these choices.

mod bits;
mod content;
mod fse;
mod huffman;
mod literals;
mod reader;
mod sequences;
mod token;
mod writer;

pub(crate) use bits::bits_at;
pub(crate) use content::Decompressor;
pub(crate) use reader::{Checkpoint, MAX_UNIT_TOKENS, TokenReader, check_density};
pub(crate) use token::Token;
pub(crate) use writer::TokenWriter;

/// The most bytes of a block, both as it is stored and as content.
const MAX_BLOCK_BYTES: usize = 128 << 10;

/// The most bytes of a block's headers, tables and last states.
const MAX_HEAD_BYTES: usize = 512;

const FRAME_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// Whether these bytes begin a frame, which may be a skippable one.
pub(crate) fn begins_frame(bytes: &[u8]) -> bool {
    bytes.starts_with(&FRAME_MAGIC) || matches!(bytes, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..])
}

/// The tables in force. A block may repeat those of an earlier one.
#[derive(Default)]
struct Tables {
    literals: Option<huffman::Table>,
    sequences: sequences::Tables,
}
