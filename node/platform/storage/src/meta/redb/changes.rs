//! The encoding of changed rows, for the entries and checkpoints of a cluster's log.
//!
//! ```text
//! change = operation (u8), length (u32) and bytes of the key, length (u32) and bytes of the value
//! ```

use std::io::{self, Read as _};

use flate2::Compression;
use flate2::bufread::{ZlibDecoder, ZlibEncoder};

use super::failure::Failure;
use super::tables::{Tables, Writable};

/// Selects the table, named by the key, of the changes that follow.
pub(super) const TABLE: u8 = 0;
pub(super) const PUT: u8 = 1;
pub(super) const REMOVE: u8 = 2;
pub(super) const REMOVE_THROUGH: u8 = 3;
pub(super) const REWRITE_FROM: u8 = 4;
/// Marks a transaction that changed the trust state.
pub(super) const TRUST: u8 = 5;

/// Appends a change to `out`.
pub(super) fn push(out: &mut Vec<u8>, operation: u8, key: &[u8], value: &[u8]) {
    out.push(operation);
    for field in [key, value] {
        // redb limits keys and values to 3 GiB.
        out.extend_from_slice(&(field.len() as u32).to_be_bytes());
        out.extend_from_slice(field);
    }
}

fn split_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*len) as usize)
}

/// Applies changes. Returns whether they change the trust state.
pub(super) fn apply(tables: &mut Tables<Writable<'_>>, mut changes: &[u8]) -> Result<bool, Failure> {
    let unreadable = || Failure::Damaged("the cluster's log has a change that this version can't read".into());
    let (mut table, mut changes_trust) = (None, false);
    while let Some((&operation, rest)) = changes.split_first() {
        let (key, rest) = split_field(rest).ok_or_else(unreadable)?;
        let (value, rest) = split_field(rest).ok_or_else(unreadable)?;
        changes = rest;
        if operation == TABLE {
            table = tables.by_name(key);
            continue;
        }
        match (operation, &mut table) {
            (TRUST, _) => changes_trust = true,
            (PUT, Some(rows)) => rows.put_raw(key, value)?,
            (REMOVE, Some(rows)) => drop(rows.remove(key)?),
            (REMOVE_THROUGH, Some(rows)) => rows.remove_through(key)?,
            (REWRITE_FROM, Some(rows)) => rows.rewrite_from(key)?,
            _ => return Err(unreadable()),
        }
    }
    Ok(changes_trust)
}

pub(super) fn compress(bytes: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut out = Vec::new();
    ZlibEncoder::new(bytes, Compression::fast()).read_to_end(&mut out).map_err(damaged)?;
    Ok(out)
}

pub(super) fn decompress(bytes: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut out = Vec::new();
    ZlibDecoder::new(bytes).read_to_end(&mut out).map_err(damaged)?;
    Ok(out)
}

fn damaged(error: io::Error) -> Failure {
    Failure::Damaged(format!("compressed rows: {error}"))
}
