//! The Huffman codes of literals (RFC 8878, 4.2).

use super::bits::{BackwardReader, close};
use super::fse;
use crate::gzip::BitWriter;

const MAX_CODE_BITS: u32 = 11;

/// The most weights that a description lists. That of the last symbol follows from them.
const MAX_WEIGHTS: usize = 255;
const MAX_WEIGHTS_ACCURACY_LOG: u32 = 6;

#[derive(Clone, Copy, Default)]
struct Code {
    value: u16,
    /// The length is zero for a symbol without a code.
    bits: u8,
}

pub(super) struct Table {
    longest: u32,
    /// The symbol and the length of its code, for each value of the next `longest` bits.
    symbols: Vec<(u8, u8)>,
    codes: [Code; 256],
}

impl Table {
    /// Takes the description of a table.
    pub(super) fn read(input: &mut &[u8]) -> Option<Self> {
        let mut weights = match usize::from(*input.split_off_first()?) {
            len @ ..128 => compressed_weights(input.split_off(..len)?)?,
            header => {
                let count = header - 127;
                let pairs = input.split_off(..count.div_ceil(2))?;
                pairs.iter().flat_map(|pair| [pair >> 4, pair & 15]).take(count).collect()
            }
        };
        let total: u32 = weights.iter().map(|weight| (1 << weight) >> 1).sum();
        let longest = total.checked_ilog2()? + 1;
        let missing = (1_u32 << longest) - total;
        if longest > MAX_CODE_BITS || !missing.is_power_of_two() {
            return None;
        }
        weights.push(missing.ilog2() as u8 + 1);

        let mut table = Self { longest, symbols: Vec::with_capacity(1 << longest), codes: [Code::default(); 256] };
        for weight in 1..=longest as u8 {
            let bits = longest as u8 + 1 - weight;
            for (symbol, _) in weights.iter().enumerate().filter(|(_, other)| **other == weight) {
                let first = table.symbols.len();
                table.codes[symbol] = Code { value: (first >> (weight - 1)) as u16, bits };
                table.symbols.resize(first + (1 << (weight - 1)), (symbol as u8, bits));
            }
        }
        Some(table)
    }

    /// Fills `literals` from a stream that has exactly as many.
    pub(super) fn decode(&self, stream: &[u8], literals: &mut [u8]) -> Option<()> {
        let mut stream = BackwardReader::new(stream)?;
        for literal in literals {
            let (symbol, bits) = self.symbols[stream.peek(self.longest) as usize];
            stream.skip(bits.into());
            *literal = symbol;
        }
        stream.finish()
    }

    pub(super) fn encode(&self, literals: &[u8]) -> Option<Vec<u8>> {
        let mut stream = BitWriter::default();
        for literal in literals.iter().rev() {
            let code = Some(self.codes[usize::from(*literal)]).filter(|code| code.bits > 0)?;
            stream.put(code.value.into(), code.bits.into());
        }
        Some(close(stream))
    }
}

/// Two states take turns, until one of them asks for more bits than the stream has.
fn compressed_weights(mut input: &[u8]) -> Option<Vec<u8>> {
    let table = fse::Table::read(&mut input, MAX_CODE_BITS as usize + 1, MAX_WEIGHTS_ACCURACY_LOG)?;
    let mut stream = BackwardReader::new(input)?;
    let mut current = table.read_first(&mut stream);
    let mut other = table.read_first(&mut stream);
    let mut weights = Vec::new();
    while weights.len() + 2 <= MAX_WEIGHTS {
        weights.push(table.symbol(current));
        let next = table.read_next(current, &mut stream);
        if stream.is_overrun() {
            weights.push(table.symbol(other));
            return Some(weights);
        }
        current = std::mem::replace(&mut other, next);
    }
    None
}
