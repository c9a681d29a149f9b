//! The literals section of a compressed block (RFC 8878, 3.1.1.3.1).

use super::bits::take_number;
use super::{MAX_BLOCK_BYTES, huffman};

const RAW: u8 = 0;
const RLE: u8 = 1;
const WITH_TABLE: u8 = 2;

#[derive(Clone, Copy)]
enum Coding {
    Raw,
    Repeated(u8),
    Huffman { streams: usize },
}

/// The part of the section that does not follow from the literals: its header, and a table or the repeated byte.
pub(super) struct Head {
    coding: Coding,
    /// The number of literals.
    pub(super) len: usize,
    /// The bytes of the section after the head.
    pub(super) body_bytes: usize,
    pub(super) has_table: bool,
}

impl Head {
    /// Takes a head, and replaces `table` if it has one.
    pub(super) fn read(input: &mut &[u8], table: &mut Option<huffman::Table>) -> Option<Self> {
        let kind = input.first()? & 3;
        let size_format = usize::from(input.first()? >> 2 & 3);
        let head = if kind == RAW || kind == RLE {
            let (bytes, flag_bits) = [(1, 3), (2, 4), (1, 3), (3, 4)][size_format];
            let len = (take_number(input, bytes)? >> flag_bits) as usize;
            if kind == RAW {
                Self { coding: Coding::Raw, len, body_bytes: len, has_table: false }
            } else {
                Self { coding: Coding::Repeated(*input.split_off_first()?), len, body_bytes: 0, has_table: false }
            }
        } else {
            let (bytes, size_bits, streams) = [(3, 10, 1), (3, 10, 4), (4, 14, 4), (5, 18, 4)][size_format];
            let sizes = take_number(input, bytes)? >> 4;
            let len = (sizes & ((1 << size_bits) - 1)) as usize;
            let before_table = input.len();
            let has_table = kind == WITH_TABLE;
            if has_table {
                *table = Some(huffman::Table::read(input)?);
            }
            let body_bytes = ((sizes >> size_bits) as usize).checked_sub(before_table - input.len())?;
            Self { coding: Coding::Huffman { streams }, len, body_bytes, has_table }
        };
        (head.len <= MAX_BLOCK_BYTES).then_some(head)
    }

    /// Returns the literals of the section's body.
    pub(super) fn decode(&self, mut body: &[u8], table: Option<&huffman::Table>) -> Option<Vec<u8>> {
        let streams = match self.coding {
            Coding::Raw => return Some(body.to_vec()),
            Coding::Repeated(byte) => return Some(vec![byte; self.len]),
            Coding::Huffman { streams } => streams,
        };
        let mut literals = vec![0; self.len];
        let mut unfilled = &mut literals[..];
        // The jump table has the size of each stream but the last.
        for size in body.split_off(..2 * (streams - 1))?.as_chunks().0 {
            let stream = body.split_off(..usize::from(u16::from_le_bytes(*size)))?;
            table?.decode(stream, unfilled.split_off_mut(..self.len.div_ceil(streams))?)?;
        }
        table?.decode(body, unfilled)?;
        Some(literals)
    }

    /// Appends the section's body.
    pub(super) fn encode(&self, mut literals: &[u8], table: Option<&huffman::Table>, out: &mut Vec<u8>) -> Option<()> {
        match self.coding {
            Coding::Raw => out.extend_from_slice(literals),
            Coding::Repeated(_) => {}
            Coding::Huffman { streams } => {
                let mut leading = Vec::new();
                for _ in 1..streams {
                    let stream = table?.encode(literals.split_off(..self.len.div_ceil(streams))?)?;
                    out.extend(u16::try_from(stream.len()).ok()?.to_le_bytes());
                    leading.extend(stream);
                }
                out.extend(leading);
                out.extend(table?.encode(literals)?);
            }
        }
        Some(())
    }
}
