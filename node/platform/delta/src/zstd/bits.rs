//! Numbers and streams of bits in zstd's order. A stream is written forwards, closed with a set bit, and read backwards.

use crate::gzip::BitWriter;

/// Takes a little-endian number of up to eight bytes.
pub(super) fn take_number(input: &mut &[u8], len: usize) -> Option<u64> {
    input.split_off(..len).map(little_endian)
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |word, &byte| word << 8 | u64::from(byte))
}

/// Returns up to 32 bits from the bit at `start` on, with zeros after the end.
#[inline]
pub(crate) fn bits_at(bytes: &[u8], start: usize, count: u32) -> u32 {
    let rest = bytes.get(start / 8..).unwrap_or_default();
    let word = match rest.first_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => little_endian(rest),
    };
    (word >> (start % 8) & ((1 << count) - 1)) as u32
}

pub(super) struct BackwardReader<'a> {
    bytes: &'a [u8],
    /// The unread bits. The number is negative once more were read than the stream has.
    remaining: isize,
}

impl<'a> BackwardReader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Option<Self> {
        let closing_bit = bytes.last()?.checked_ilog2()?;
        Some(Self { bytes, remaining: (bytes.len() as isize - 1) * 8 + closing_bit as isize })
    }

    /// Returns the next bits, up to 31, with zeros before the start.
    #[inline]
    pub(super) fn peek(&self, count: u32) -> u32 {
        match usize::try_from(self.remaining - count as isize) {
            Ok(start) => bits_at(self.bytes, start, count),
            Err(_) => {
                let present = self.remaining.max(0) as u32;
                bits_at(self.bytes, 0, present) << (count - present)
            }
        }
    }

    #[inline]
    pub(super) fn skip(&mut self, count: u32) {
        self.remaining -= count as isize;
    }

    #[inline]
    pub(super) fn read(&mut self, count: u32) -> u32 {
        let value = self.peek(count);
        self.skip(count);
        value
    }

    pub(super) const fn is_overrun(&self) -> bool {
        self.remaining < 0
    }

    /// Succeeds if exactly all bits were read. Any other stream would not be written the same again.
    pub(super) fn finish(self) -> Option<()> {
        (self.remaining == 0).then_some(())
    }
}

/// Closes a stream, and returns its bytes.
pub(super) fn close(mut stream: BitWriter) -> Vec<u8> {
    // The zeros after the closing bit complete its byte.
    stream.put(1, 8);
    stream.take_bytes()
}
