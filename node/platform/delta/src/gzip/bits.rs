//! Streams of bits in deflate's order: the lowest bit of a byte comes first.

use std::io::Read;

use crate::{DeltaError, Result, buffer};

const READ_BYTES: u64 = 64 << 10;

pub(super) struct BitReader<'a> {
    source: Option<&'a mut dyn Read>,
    buffer: Vec<u8>,
    /// Position in `buffer`, in bits.
    position: usize,
    /// The bytes of the source before `buffer`.
    passed: u64,
    recorded: BitWriter,
}

impl<'a> BitReader<'a> {
    pub(super) fn new(source: &'a mut dyn Read) -> Self {
        Self { source: Some(source), ..Self::over(Vec::new()) }
    }

    /// A reader of bytes in memory. Only such a one can seek.
    pub(super) fn over(buffer: Vec<u8>) -> Self {
        Self { source: None, buffer, position: 0, passed: 0, recorded: BitWriter::default() }
    }

    pub(super) fn position(&self) -> usize {
        self.position
    }

    /// The bits that were consumed.
    pub(super) const fn offset(&self) -> u64 {
        self.passed * 8 + self.position as u64
    }

    /// Goes to a bit within the bytes, and forgets what was recorded.
    pub(super) fn seek(&mut self, position: usize) {
        (self.position, self.recorded) = (position, BitWriter::default());
    }

    /// Returns the bytes from the current one on: at least `wanted`, unless the source ends.
    #[inline]
    pub(super) fn peek_bytes(&mut self, wanted: usize) -> Result<&[u8]> {
        if self.buffer.len() - self.position / 8 < wanted {
            self.refill()?;
        }
        Ok(&self.buffer[self.position / 8..])
    }

    #[cold]
    fn refill(&mut self) -> Result<()> {
        let Some(source) = &mut self.source else { return Ok(()) };
        self.buffer.drain(..self.position / 8);
        self.passed += self.position as u64 / 8;
        self.position %= 8;
        source.take(READ_BYTES).read_to_end(&mut self.buffer)?;
        Ok(())
    }

    /// Returns at least the next 57 bits, with zeros after the end.
    #[inline]
    pub(super) fn peek(&mut self) -> Result<u64> {
        let bytes = self.peek_bytes(8)?;
        let word = match bytes.first_chunk() {
            Some(word) => u64::from_le_bytes(*word),
            None => bytes.iter().rfold(0, |word, &byte| word << 8 | u64::from(byte)),
        };
        Ok(word >> (self.position % 8))
    }

    /// Consumes bits that were peeked at.
    #[inline]
    pub(super) fn skip(&mut self, bits: usize) -> Result<()> {
        if self.position + bits > self.buffer.len() * 8 {
            return Err(DeltaError::Corrupt("truncated gzip stream"));
        }
        self.position += bits;
        Ok(())
    }

    /// Reads up to 32 bits of framing, and keeps them for [`Self::take_recorded`].
    pub(super) fn record(&mut self, bits: usize) -> Result<usize> {
        let value = low_bits(self.peek()?, bits);
        self.skip(bits)?;
        self.recorded.put(value, bits);
        Ok(value)
    }

    pub(super) fn record_bytes(&mut self, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.record(8).map(drop))
    }

    /// Records the rest of the current byte.
    pub(super) fn record_padding(&mut self) -> Result<()> {
        self.record(self.position.wrapping_neg() % 8).map(drop)
    }

    /// Returns the bits recorded since the last call, and their number.
    pub(super) fn take_recorded(&mut self) -> (Vec<u8>, usize) {
        let bits = self.recorded.bytes.len() * 8 + self.recorded.pending_bits;
        self.recorded.put(0, bits.wrapping_neg() % 8);
        (self.recorded.take_bytes(), bits)
    }
}

pub(super) fn low_bits(word: u64, bits: usize) -> usize {
    (word & ((1 << bits) - 1)) as usize
}

#[derive(Default)]
pub(crate) struct BitWriter {
    bytes: Vec<u8>,
    pending: u64,
    pending_bits: usize,
}

impl BitWriter {
    /// Prepares for the bytes of a segment. The earlier ones must have been taken.
    pub(super) fn begin_segment(&mut self) {
        self.bytes = buffer::empty();
    }

    /// Appends a value of up to 32 bits.
    #[inline]
    pub(crate) fn put(&mut self, value: usize, bits: usize) {
        self.pending |= (value as u64) << self.pending_bits;
        self.pending_bits += bits;
        if self.pending_bits >= 32 {
            self.bytes.extend_from_slice(&(self.pending as u32).to_le_bytes());
            self.pending >>= 32;
            self.pending_bits -= 32;
        }
    }

    /// Appends the first `bits` of `bytes`.
    pub(super) fn put_all(&mut self, bytes: &[u8], mut bits: usize) {
        if self.pending_bits.is_multiple_of(8) && bits == bytes.len() * 8 {
            self.bytes = self.take_bytes();
            return self.bytes.extend_from_slice(bytes);
        }
        for &byte in bytes {
            let count = bits.min(8);
            self.put(low_bits(byte.into(), count), count);
            bits -= count;
        }
    }

    /// Removes the complete bytes.
    pub(crate) fn take_bytes(&mut self) -> Vec<u8> {
        while self.pending_bits >= 8 {
            self.bytes.push(self.pending as u8);
            self.pending >>= 8;
            self.pending_bits -= 8;
        }
        std::mem::take(&mut self.bytes)
    }
}
