//! The tokens of a zstd file. Headers and tables are tokens too, so a frame that has not changed is one run.

/// A literal, a byte of framing, or a match. The lower half is its shape, and the upper half a match's offset.
///
/// A compressed block is [`Token::BLOCK`], its head as framing, and then its literals and matches in the order of the content.
/// Outside of such a block, literals and framing stand for their bytes, and a match for the content of an RLE block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Token(u64);

const FIRST_FRAMING: u32 = 256;
const FIRST_MATCH: u32 = 512;

impl Token {
    /// The offsets up to this one repeat an earlier offset. The others exceed their distance by as much.
    pub(crate) const REPEATS: u32 = 3;

    /// The start of a compressed block. No real match is empty.
    pub(super) const BLOCK: Self = Self::matching(0, 1);

    pub(crate) const fn literal(byte: u8) -> Self {
        Self(byte as u64)
    }

    pub(crate) const fn framing(byte: u8) -> Self {
        Self(FIRST_FRAMING as u64 + byte as u64)
    }

    /// The length wraps around at 1 MiB, which is more than a block has.
    pub(crate) const fn matching(len: u32, offset: u32) -> Self {
        let repeat = if offset <= Self::REPEATS { offset } else { 0 };
        Self((FIRST_MATCH + ((len % (1 << 20)) << 2 | repeat)) as u64).with_offset(offset)
    }

    /// All but a new offset, which changes whenever bytes are inserted between a match and its source.
    pub(crate) const fn shape(self) -> u32 {
        self.0 as u32
    }

    pub(crate) const fn is_literal(self) -> bool {
        self.shape() < FIRST_FRAMING
    }

    pub(crate) const fn is_match(self) -> bool {
        self.shape() >= FIRST_MATCH
    }

    pub(crate) const fn is_framing(self) -> bool {
        !self.is_literal() && !self.is_match()
    }

    /// The byte of a literal or of framing.
    pub(crate) const fn byte(self) -> u8 {
        self.0 as u8
    }

    /// The offset of a match, and zero for other tokens.
    pub(crate) const fn offset(self) -> u32 {
        (self.0 >> 32) as u32
    }

    pub(crate) const fn with_offset(self, offset: u32) -> Self {
        Self(self.shape() as u64 | (offset as u64) << 32)
    }

    /// The bytes of content that it stands for.
    pub(crate) const fn content_len(self) -> u32 {
        if self.is_match() { (self.shape() - FIRST_MATCH) >> 2 } else { self.is_literal() as u32 }
    }
}
