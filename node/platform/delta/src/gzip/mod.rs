//! Gzip (RFC 1952) and deflate (RFC 1951), taken apart and put together without loss. Libraries don't serve here: they
//! drop the encoder's choices of matches, blocks and codes, and those make the digest.

mod bits;
mod huffman;
mod pack;
mod unpack;

pub(crate) use pack::Packer;
pub(crate) use unpack::Unpacker;
