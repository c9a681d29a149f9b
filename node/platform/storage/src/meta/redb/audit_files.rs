//! The files of a cluster's audit log as rows, so that any node can continue the log. A lone node has no such rows.
//!
//! A file is stored in compressed blocks. Its lines are hash-chained, so two files that agree in one whole block also
//! agree before it: comparisons go backwards from the end, and stop there.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use protocol::io::{Access, File, FileSystem};
use redb::ReadableTable;

use super::failure::Failure;
use super::tables::{self, Reading, Rows, Tables, Writable};
use super::{MetaStore, changes};
use crate::audit::log::{Segment, segments};
use crate::meta::MetaError;

/// Block size. Each append rewrites the last block.
const BLOCK: u64 = 16 * 1024;

/// The effect of a restore on the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Restored {
    Nothing,
    Appended,
    Rewritten,
}

/// The blocks of a file from the block `from` on. A file of length 0 has no rows.
struct FileTail {
    segment: Segment,
    from: u64,
    blocks: Vec<Vec<u8>>,
}

impl FileTail {
    fn read(file: &dyn File, segment: Segment, from: u64) -> Result<Self, Failure> {
        let blocks = (from..segment.len.div_ceil(BLOCK)).map(|block| changes::compress(&file_block(file, block)?));
        Ok(Self { blocks: blocks.collect::<Result<_, _>>()?, segment, from })
    }

    fn write(&self, all: &mut Tables<Writable<'_>>) -> Result<(), Failure> {
        let (Segment { first, len }, mut block) = (self.segment.clone(), self.from);
        for bytes in &self.blocks {
            all.audit_blocks.put_raw(&block_key(first, block), bytes)?;
            block += 1;
        }
        while all.audit_blocks.remove(&block_key(first, block))? {
            block += 1;
        }
        let key = tables::position(first);
        if len == 0 {
            all.audit_files.remove(&key).map(drop)
        } else {
            all.audit_files.put_raw(&key, &len.to_be_bytes())
        }
    }
}

fn disk(error: io::Error) -> Failure {
    Failure::Refused(super::opening(Path::new("audit"), &error))
}

fn block_key(first: u64, block: u64) -> Vec<u8> {
    tables::join(&[&tables::position(first), &block.to_be_bytes()])
}

fn file_block(file: &dyn File, block: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = vec![0; BLOCK as usize];
    let read = file.read_full_at(&mut bytes, block * BLOCK).map_err(disk)?;
    bytes.truncate(read);
    Ok(bytes)
}

fn stored_block(blocks: &Rows<Reading>, first: u64, block: u64) -> Result<Vec<u8>, Failure> {
    blocks.raw(&block_key(first, block))?.map_or(Ok(Vec::new()), |bytes| changes::decompress(&bytes))
}

/// The number of whole blocks in which a file agrees with its rows, within `len` bytes.
fn common_blocks(blocks: &Rows<Reading>, file: &dyn File, first: u64, len: u64) -> Result<u64, Failure> {
    for block in (0..len / BLOCK).rev() {
        if file_block(file, block)? == stored_block(blocks, first, block)? {
            return Ok(block + 1);
        }
    }
    Ok(0)
}

/// Each file's length on the disk and in the rows, by its first position.
fn lengths(
    files: &Rows<impl ReadableTable<&'static [u8], &'static [u8]>>,
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<BTreeMap<u64, (u64, u64)>, Failure> {
    let on_disk = segments(fs, dir).map_err(disk)?;
    let mut all: BTreeMap<u64, (u64, u64)> = on_disk.iter().map(|file| (file.first, (file.len, 0))).collect();
    files.scan(&[], None, |first, len| {
        let number = |bytes: &[u8]| {
            <[u8; 8]>::try_from(bytes).map(u64::from_be_bytes).map_err(|_| files.damaged(first, "not a number"))
        };
        all.entry(number(first)?).or_default().1 = number(len)?;
        Ok(true)
    })?;
    Ok(all)
}

/// Stores all files in `dir`, unless there are rows from an earlier cluster: the files may be older than those.
pub(super) fn import(all: &mut Tables<Writable<'_>>, fs: &dyn FileSystem, dir: &Path) -> Result<(), Failure> {
    if all.audit_files.any(&[])? {
        return Ok(());
    }
    segments(fs, dir).map_err(disk)?.into_iter().try_for_each(|segment| {
        let file = fs.open(&dir.join(Segment::name(segment.first)), Access::Read).map_err(disk)?;
        FileTail::read(&*file, segment, 0)?.write(all)
    })
}

impl MetaStore {
    /// Makes the rows equal to the files in `dir`, which the leader of `term` wrote. Blocks on the disk.
    pub(crate) async fn store_audit_files(&self, fs: &dyn FileSystem, dir: &Path, term: u64) -> Result<(), MetaError> {
        let all = lengths(&self.shared.view()?.audit_files()?, fs, dir)?;
        for (first, (len, stored)) in all.into_iter().filter(|(_, (len, stored))| len != stored) {
            let tail = self.audit_tail(fs, dir, Segment { first, len }, stored)?;
            let (weight, state) = (tail.blocks.iter().map(Vec::len).sum(), self.replica_state());
            let stored = self.queue.write(weight, move |writing| {
                if state.borrow().term != Some(term) {
                    return Err(Failure::Refused(MetaError::Unavailable("the site's leader has changed".into())));
                }
                tail.write(&mut writing.tables)
            });
            stored.await?;
        }
        Ok(())
    }

    fn audit_tail(&self, fs: &dyn FileSystem, dir: &Path, segment: Segment, stored: u64) -> Result<FileTail, Failure> {
        if segment.len == 0 {
            return Ok(FileTail { segment, from: 0, blocks: Vec::new() });
        }
        let file = fs.open(&dir.join(Segment::name(segment.first)), Access::Read).map_err(disk)?;
        let from = common_blocks(&self.shared.view()?.audit_blocks()?, &*file, segment.first, segment.len.min(stored))?;
        FileTail::read(&*file, segment, from)
    }

    /// Makes the files in `dir` equal to the rows. Without `compare_all`, skips files of the right length. Blocks on the
    /// disk.
    pub(crate) fn restore_audit_files(
        &self,
        fs: &dyn FileSystem,
        dir: &Path,
        compare_all: bool,
    ) -> Result<Restored, MetaError> {
        let view = self.shared.view()?;
        let (blocks, mut restored) = (view.audit_blocks()?, Restored::Nothing);
        for (first, (len, stored)) in lengths(&view.audit_files()?, fs, dir)? {
            let path = dir.join(Segment::name(first));
            if stored == 0 {
                fs.remove_file(&path).map_err(disk)?;
                restored = Restored::Rewritten;
            } else if len != stored || compare_all {
                let file = fs.open(&path, Access::Create).map_err(disk)?;
                restored = restored.max(restore_file(&blocks, &*file, &Segment { first, len }, stored)?);
            }
        }
        if restored != Restored::Nothing {
            fs.sync_dir(dir).map_err(disk)?;
        }
        Ok(restored)
    }

    /// Whether the rows hold an audit log.
    pub(crate) fn has_audit_files(&self) -> Result<bool, MetaError> {
        Ok(self.shared.view()?.audit_files()?.any(&[])?)
    }

    /// Removes the rows, at a node that has left its cluster.
    pub(crate) fn forget_audit_files(&self) -> crate::meta::MetaFuture<'_, ()> {
        self.write(|writing| {
            writing.tables.audit_files.remove_below(&[])?;
            writing.tables.audit_blocks.remove_below(&[])
        })
    }
}

fn restore_file(blocks: &Rows<Reading>, file: &dyn File, found: &Segment, stored: u64) -> Result<Restored, Failure> {
    let from = common_blocks(blocks, file, found.first, found.len.min(stored))?;
    let is_prefix = stored_block(blocks, found.first, from)?.starts_with(&file_block(file, from)?);
    if is_prefix && found.len == stored {
        return Ok(Restored::Nothing);
    }
    if !is_prefix {
        file.set_len(from * BLOCK).map_err(disk)?;
    }
    for block in from..stored.div_ceil(BLOCK) {
        file.write_all_at(&stored_block(blocks, found.first, block)?, block * BLOCK).map_err(disk)?;
    }
    file.sync().map_err(disk)?;
    Ok(if is_prefix { Restored::Appended } else { Restored::Rewritten })
}
