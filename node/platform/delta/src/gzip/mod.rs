//! Gzip (RFC 1952) and deflate (RFC 1951), taken apart and put together without loss. Libraries don't serve here: they
//! drop the encoder's choices of matches, blocks and codes, and those make the digest.

mod bits;
mod huffman;
mod inner;
mod pack;
mod stream;
mod tokens;
mod unpack;

pub(crate) use bits::BitWriter;
pub(crate) use inner::{InnerStreams, MAX_INNER_SEGMENTS};
pub(crate) use pack::Packer;
pub(crate) use tokens::{Checkpoint, MAX_HEADER_BYTES, Token, TokenReader, TokenWriter};
pub(crate) use unpack::{GZIP_MAGIC, Unpacker};
