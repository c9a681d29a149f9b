//! Deflate's block headers, Huffman codes, and symbols for lengths and distances.

use std::iter::repeat_n;

use super::bits::{BitReader, BitWriter, low_bits};
use crate::segment::{MAX_MATCH, MIN_MATCH};
use crate::{DeltaError, Result};

pub(super) const END_OF_BLOCK: usize = 256;
const FIRST_LENGTH: usize = 257;
const LAST_LENGTH: usize = 285;
const LAST_DISTANCE: usize = 29;
const MAX_CODE_BITS: usize = 15;
/// Codes up to this length are decoded by one look-up.
const TABLE_BITS: usize = 11;
const CODE_LENGTH_ORDER: [usize; 19] = [16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15];

const INVALID_CODE: DeltaError = DeltaError::Corrupt("invalid Huffman code");

/// A canonical Huffman code. It may be incomplete, as those of Go's encoder are.
pub(super) struct Code {
    /// Bits and their number, by symbol.
    words: Vec<(u16, u8)>,
    /// Symbol and its number of bits, by the next [`TABLE_BITS`] bits.
    table: [(u16, u8); 1 << TABLE_BITS],
    /// Symbols in the order of their codes.
    sorted: Vec<u16>,
    /// Number of codes of each length.
    counts: [usize; MAX_CODE_BITS + 1],
}

impl Code {
    fn new(lengths: &[u8]) -> Result<Self> {
        let mut sorted: Vec<u16> =
            (0..).zip(lengths).filter(|(_, bits)| **bits > 0).map(|(symbol, _)| symbol).collect();
        sorted.sort_by_key(|&symbol| lengths[usize::from(symbol)]);
        let mut words = vec![(0, 0); lengths.len()];
        let mut table = [(0, 0); 1 << TABLE_BITS];
        let mut counts = [0; MAX_CODE_BITS + 1];
        // The next free code, aligned to the top of 16 bits.
        let mut next = 0_u32;
        for &symbol in &sorted {
            let bits = lengths[usize::from(symbol)];
            let word = u16::try_from(next).map_err(|_| INVALID_CODE)?.reverse_bits();
            next += 1 << (16 - bits);
            words[usize::from(symbol)] = (word, bits);
            counts[usize::from(bits)] += 1;
            if usize::from(bits) <= TABLE_BITS {
                table[word.into()..].iter_mut().step_by(1 << bits).for_each(|entry| *entry = (symbol, bits));
            }
        }
        Ok(Self { words, table, sorted, counts })
    }

    /// Returns the symbol at the start of `input`, and its number of bits.
    #[inline(always)]
    pub(super) fn read(&self, input: u64) -> Result<(usize, usize)> {
        match self.table[low_bits(input, TABLE_BITS)] {
            (_, 0) => self.read_long(input),
            (symbol, bits) => Ok((symbol.into(), bits.into())),
        }
    }

    #[cold]
    fn read_long(&self, input: u64) -> Result<(usize, usize)> {
        let (mut rank, mut shorter) = (0, 0);
        for (bits, &count) in self.counts.iter().enumerate().skip(1) {
            rank = rank << 1 | low_bits(input >> (bits - 1), 1);
            if rank < count {
                return Ok((self.sorted[shorter + rank].into(), bits));
            }
            rank -= count;
            shorter += count;
        }
        Err(INVALID_CODE)
    }

    #[inline]
    pub(super) fn write(&self, symbol: usize, output: &mut BitWriter) -> Result<()> {
        let Some(&(word, bits @ 1..)) = self.words.get(symbol) else { return Err(INVALID_CODE) };
        output.put(word.into(), bits.into());
        Ok(())
    }
}

/// The two codes of a compressed block.
pub(super) struct BlockCodes {
    /// Literals, lengths and the end of the block.
    pub(super) symbols: Code,
    distances: Code,
}

impl BlockCodes {
    /// Records a block's header. Returns whether the block is the last, and its codes unless it is stored.
    pub(super) fn read_header(input: &mut BitReader<'_>) -> Result<(bool, Option<Box<Self>>)> {
        let is_last = input.record(1)? == 1;
        let (lengths, symbols) = match input.record(2)? {
            0 => return Ok((is_last, None)),
            1 => ([&[8; 144][..], &[9; 112], &[7; 24], &[8; 8], &[5; 32]].concat(), 288),
            2 => {
                let (symbols, distances) = (input.record(5)? + FIRST_LENGTH, input.record(5)? + 1);
                (read_code_lengths(input, symbols + distances)?, symbols)
            }
            _ => return Err(DeltaError::Corrupt("invalid block type")),
        };
        let codes = Self { symbols: Code::new(&lengths[..symbols])?, distances: Code::new(&lengths[symbols..])? };
        Ok((is_last, Some(Box::new(codes))))
    }

    /// Reads the rest of the match that began with `symbol`. Returns its length, its distance and the bits read.
    #[inline]
    pub(super) fn read_match(&self, symbol: usize, input: u64) -> Result<(usize, usize, usize)> {
        let (len, len_bits) = match symbol {
            FIRST_LENGTH..LAST_LENGTH => join::<2>(symbol - FIRST_LENGTH, input),
            LAST_LENGTH => (MAX_MATCH - MIN_MATCH, 0),
            _ => return Err(INVALID_CODE),
        };
        if len + MIN_MATCH == MAX_MATCH && symbol != LAST_LENGTH {
            return Err(DeltaError::Unsupported("the length 258 written with extra bits"));
        }
        let (symbol @ ..=LAST_DISTANCE, code_bits) = self.distances.read(input >> len_bits)? else {
            return Err(INVALID_CODE);
        };
        let (distance, distance_bits) = join::<1>(symbol, input >> (len_bits + code_bits));
        Ok((len + MIN_MATCH, distance + 1, len_bits + code_bits + distance_bits))
    }

    #[inline]
    pub(super) fn write_match(&self, len: usize, distance: usize, output: &mut BitWriter) -> Result<()> {
        if len == MAX_MATCH {
            self.symbols.write(LAST_LENGTH, output)?;
        } else {
            let (symbol, extra, bits) = split::<2>(len - MIN_MATCH);
            self.symbols.write(FIRST_LENGTH + symbol, output)?;
            output.put(extra, bits);
        }
        let (symbol, extra, bits) = split::<1>(distance - 1);
        self.distances.write(symbol, output)?;
        output.put(extra, bits);
        Ok(())
    }
}

fn read_code_lengths(input: &mut BitReader<'_>, count: usize) -> Result<Vec<u8>> {
    let mut own_lengths = [0; CODE_LENGTH_ORDER.len()];
    for &symbol in &CODE_LENGTH_ORDER[..input.record(4)? + 4] {
        own_lengths[symbol] = input.record(3)? as u8;
    }
    let code = Code::new(&own_lengths)?;
    let mut lengths = Vec::with_capacity(count);
    while lengths.len() < count {
        let (symbol, bits) = code.read(input.peek()?)?;
        input.record(bits)?;
        lengths.extend(match symbol {
            16 => repeat_n(*lengths.last().ok_or(INVALID_CODE)?, input.record(2)? + 3),
            17 => repeat_n(0, input.record(3)? + 3),
            18 => repeat_n(0, input.record(7)? + 11),
            _ => repeat_n(symbol as u8, 1),
        });
    }
    if lengths.len() == count { Ok(lengths) } else { Err(INVALID_CODE) }
}

/// Splits a length or distance into its symbol, its extra bits and their number. Like a float, the symbol holds an
/// exponent and the `PRECISION` bits after the leading one.
fn split<const PRECISION: usize>(value: usize) -> (usize, usize, usize) {
    let bits = ((value | 1).ilog2() as usize).saturating_sub(PRECISION);
    ((bits << PRECISION) + (value >> bits), low_bits(value as u64, bits), bits)
}

/// The inverse of [`split`]. Returns the value, and the number of extra bits taken from `input`.
fn join<const PRECISION: usize>(symbol: usize, input: u64) -> (usize, usize) {
    let bits = (symbol >> PRECISION).saturating_sub(1);
    ((symbol - (bits << PRECISION)) << bits | low_bits(input, bits), bits)
}
