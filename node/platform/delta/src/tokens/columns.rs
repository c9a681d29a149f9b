//! Columns: the parts of a segment of a recipe, each with one kind of value. Numbers are varints, and signed ones zigzag.

use std::io::Read;

use crate::recipe::{compress, decompress, read_section, write_section};
use crate::{Output, Result};

/// Writes each column as a section with a zstd frame, and empties it.
pub(super) fn write(columns: &mut [&mut Vec<u8>], output: &mut Output<'_>) -> Result<()> {
    let mut sections = Vec::new();
    for column in columns {
        write_section(&if column.is_empty() { Vec::new() } else { compress(column, &[])? }, &mut sections);
        column.clear();
    }
    output.write(&sections)
}

/// Replaces the columns by the next ones of a recipe, each of at most `max_bytes`.
pub(super) fn read(columns: &mut [&mut Vec<u8>], recipe: &mut dyn Read, max_bytes: usize) -> Result<()> {
    for column in columns {
        let frame = read_section(recipe)?;
        **column = if frame.is_empty() { frame } else { decompress(&frame, &[], max_bytes)? };
    }
    Ok(())
}

pub(super) fn put(column: &mut Vec<u8>, mut value: u64) {
    while value >= 128 {
        column.push(value as u8 | 128);
        value >>= 7;
    }
    column.push(value as u8);
}

pub(super) fn put_signed(column: &mut Vec<u8>, value: i64) {
    put(column, (value << 1 ^ value >> 63) as u64);
}

pub(super) fn take(column: &mut &[u8]) -> Option<u64> {
    let (value, rest) = postcard::take_from_bytes(column).ok()?;
    *column = rest;
    Some(value)
}

pub(super) fn take_signed(column: &mut &[u8]) -> Option<i64> {
    take(column).map(|value| (value >> 1) as i64 ^ -((value & 1) as i64))
}
