//! The sequences section of a compressed block (RFC 8878, 3.1.1.3.2).

use super::bits::{BackwardReader, close, take_number};
use super::fse;
use crate::gzip::BitWriter;

/// The fields of a sequence, in the order of their tables.
pub(super) const LITERAL_LENGTH: usize = 0;
pub(super) const OFFSET: usize = 1;
pub(super) const MATCH_LENGTH: usize = 2;

/// The orders in which a decoder reads the extra bits of the fields, and then the steps of their states.
const EXTRA_ORDER: [usize; 3] = [OFFSET, MATCH_LENGTH, LITERAL_LENGTH];
const STEP_ORDER: [usize; 3] = [LITERAL_LENGTH, MATCH_LENGTH, OFFSET];

/// The values of the fields. The offset is as it is coded: 1 to 3 repeat an earlier one.
pub(super) type Sequence = [u32; 3];

pub(super) type Tables = [Option<fse::Table>; 3];

/// The rank of each field's last state, which is the one choice that an encoder has in the stream.
pub(super) type LastStates = [u16; 3];

const PREDEFINED: u8 = 0;
const RLE: u8 = 1;
const COMPRESSED: u8 = 2;
const REPEAT: u8 = 3;

const MAX_CODES: usize = 53;

/// The codes of one field. Each stands for the values from its baseline on that its extra bits can tell apart.
struct Alphabet {
    codes: usize,
    baselines: [u32; MAX_CODES],
    extra_bits: [u8; MAX_CODES],
    max_accuracy_log: u32,
    predefined: &'static [i16],
}

static ALPHABETS: [Alphabet; 3] = [
    Alphabet::new(0, 16, &[1, 1, 1, 1, 2, 2, 3, 3, 4, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16], 9, &LITERAL_LENGTHS),
    Alphabet::new(1, 1, &OFFSET_BITS, 8, &OFFSETS),
    Alphabet::new(3, 32, &[1, 1, 1, 1, 2, 2, 3, 3, 4, 4, 5, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16], 9, &MATCH_LENGTHS),
];

const OFFSET_BITS: [u8; 31] =
    [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31];

/// The predefined probabilities.
const LITERAL_LENGTHS: [i16; 36] =
    [4, 3, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 3, 2, 1, 1, 1, 1, 1, -1, -1, -1, -1];
const OFFSETS: [i16; 29] = [1, 1, 1, 1, 1, 1, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, -1, -1, -1, -1, -1];
const MATCH_LENGTHS: [i16; 53] = [
    1, 4, 3, 2, 2, 2, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1,
    1, 1, 1, 1, 1, 1, 1, 1, -1, -1, -1, -1, -1, -1, -1,
];

impl Alphabet {
    /// The first `exact` codes stand for one value each, from `least` on. The others have the bits of `wide`.
    const fn new(least: u32, exact: usize, wide: &[u8], max_accuracy_log: u32, predefined: &'static [i16]) -> Self {
        let codes = exact + wide.len();
        let mut baselines = [least; MAX_CODES];
        let mut extra_bits = [0; MAX_CODES];
        let mut code = 1;
        while code < codes {
            baselines[code] = baselines[code - 1] + (1 << extra_bits[code - 1]);
            extra_bits[code] = if code < exact { 0 } else { wide[code - exact] };
            code += 1;
        }
        Self { codes, baselines, extra_bits, max_accuracy_log, predefined }
    }

    fn read_table(&self, mode: u8, input: &mut &[u8]) -> Option<fse::Table> {
        match mode {
            PREDEFINED => {
                let states: u16 = self.predefined.iter().map(|probability| probability.unsigned_abs()).sum();
                Some(fse::Table::new(self.predefined, states.ilog2()))
            }
            RLE => {
                input.split_off_first().copied().filter(|code| usize::from(*code) < self.codes).map(fse::Table::single)
            }
            COMPRESSED => fse::Table::read(input, self.codes, self.max_accuracy_log),
            _ => None,
        }
    }

    #[inline]
    fn read_value(&self, code: u8, stream: &mut BackwardReader<'_>) -> u32 {
        self.baselines[usize::from(code)] + stream.read(self.extra_bits[usize::from(code)].into())
    }

    #[inline]
    fn code(&self, value: u32) -> Option<u8> {
        let code = self.baselines[..self.codes].partition_point(|baseline| *baseline <= value).checked_sub(1)?;
        ((value - self.baselines[code]) >> self.extra_bits[code] == 0).then_some(code as u8)
    }

    #[inline]
    fn write_extra(&self, code: u8, value: u32, stream: &mut BitWriter) {
        stream.put((value - self.baselines[usize::from(code)]) as usize, self.extra_bits[usize::from(code)].into());
    }
}

/// The part of the section before its stream.
pub(super) struct Head {
    pub(super) count: usize,
    pub(super) has_table: [bool; 3],
}

impl Head {
    /// Takes a head, and replaces the tables that it does not repeat.
    pub(super) fn read(input: &mut &[u8], tables: &mut Tables) -> Option<Self> {
        let count = match take_number(input, 1)? {
            count @ ..128 => count,
            high @ 128..255 => ((high - 128) << 8) + take_number(input, 1)?,
            _ => take_number(input, 2)? + 0x7f00,
        };
        let mut head = Self { count: count as usize, has_table: [false; 3] };
        if count > 0 {
            let modes = *input.split_off_first()?;
            for (field, alphabet) in ALPHABETS.iter().enumerate() {
                let mode = modes >> (6 - 2 * field) & 3;
                if mode != REPEAT {
                    tables[field] = Some(alphabet.read_table(mode, input)?);
                    head.has_table[field] = true;
                }
            }
        }
        Some(head)
    }
}

fn in_force(tables: &Tables) -> Option<[&fse::Table; 3]> {
    Some([tables[0].as_ref()?, tables[1].as_ref()?, tables[2].as_ref()?])
}

/// Reads a stream that has exactly `count` sequences.
pub(super) fn decode(stream: &[u8], count: usize, tables: &Tables) -> Option<(Vec<Sequence>, LastStates)> {
    if count == 0 {
        return stream.is_empty().then(Default::default);
    }
    let tables = in_force(tables)?;
    let mut stream = BackwardReader::new(stream)?;
    let mut states = tables.map(|table| table.read_first(&mut stream));
    let mut sequences = vec![Sequence::default(); count];
    for (number, sequence) in sequences.iter_mut().enumerate() {
        if number > 0 {
            for field in STEP_ORDER {
                states[field] = tables[field].read_next(states[field], &mut stream);
            }
        }
        for field in EXTRA_ORDER {
            sequence[field] = ALPHABETS[field].read_value(tables[field].symbol(states[field]), &mut stream);
        }
    }
    stream.finish()?;
    Some((sequences, std::array::from_fn(|field| tables[field].rank(states[field]))))
}

/// The inverse of [`decode`], which so takes each of its steps in the opposite order.
pub(super) fn encode(sequences: &[Sequence], last_states: LastStates, tables: &Tables) -> Option<Vec<u8>> {
    if sequences.is_empty() {
        return Some(Vec::new());
    }
    let tables = in_force(tables)?;
    let mut stream = BitWriter::default();
    let mut states = [0; 3];
    for (number, sequence) in sequences.iter().rev().enumerate() {
        let mut codes = [0; 3];
        for field in STEP_ORDER.into_iter().rev() {
            codes[field] = ALPHABETS[field].code(sequence[field])?;
            states[field] = match number {
                0 => tables[field].state_by_rank(codes[field], last_states[field])?,
                _ => tables[field].write_step(codes[field], states[field], &mut stream)?,
            };
        }
        for field in EXTRA_ORDER.into_iter().rev() {
            ALPHABETS[field].write_extra(codes[field], sequence[field], &mut stream);
        }
    }
    for (table, state) in tables.into_iter().zip(states).rev() {
        table.write_first(state, &mut stream);
    }
    Some(close(stream))
}
