//! Splits the time stamps off tar headers. A rebuild changes the time and the checksum of every file; without these,
//! a run of unchanged files is one match.
//!
//! Headers are recognised by their magic, not by walking the archive. So every dialect works, a segment can begin
//! anywhere, and a false find only costs a few bytes.

use std::ops::Range;

pub(crate) const BLOCK: usize = 512;
/// Modification time and checksum.
const STAMP: Range<usize> = 136..156;
const CHECKSUM: Range<usize> = 148..156;
const MAGIC: Range<usize> = 257..262;

pub(crate) fn is_header(block: &[u8]) -> bool {
    block.get(MAGIC) == Some(b"ustar")
}

/// Replaces the stamps by zeros and returns them. `content` begins at `offset` in its archive.
pub(crate) fn take_stamps(content: &mut [u8], offset: u64) -> Vec<u8> {
    let mut stamps = Vec::new();
    for header in headers(content, offset) {
        toggle_checksum(header);
        stamps.extend_from_slice(&header[STAMP]);
        header[STAMP].fill(0);
    }
    stamps
}

/// The inverse of [`take_stamps`].
pub(crate) fn restore_stamps(content: &mut [u8], offset: u64, stamps: &[u8]) {
    for (header, stamp) in headers(content, offset).zip(stamps.chunks_exact(STAMP.len())) {
        header[STAMP].copy_from_slice(stamp);
        toggle_checksum(header);
    }
}

fn headers(content: &mut [u8], offset: u64) -> impl Iterator<Item = &mut [u8]> {
    let first = (offset.wrapping_neg() % BLOCK as u64) as usize;
    content.get_mut(first..).unwrap_or_default().chunks_exact_mut(BLOCK).filter(|block| is_header(block))
}

/// XORs the checksum's six octal digits with the right ones, which makes all right checksums equal.
fn toggle_checksum(header: &mut [u8]) {
    let sum = |bytes: &[u8]| bytes.iter().map(|&byte| u32::from(byte)).sum::<u32>();
    let checksum = sum(header) - sum(&header[CHECKSUM]) + sum(b"        ");
    for (digit, place) in header[CHECKSUM].iter_mut().zip((0..6).rev()) {
        *digit ^= (checksum >> (3 * place) & 7) as u8;
    }
}
