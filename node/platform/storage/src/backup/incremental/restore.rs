//! Checks and restores an incremental back-up.
//!
//! All back-ups share a blob's file, so a damaged one is reported and left out: failing would leave nothing to restore from.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use protocol::Digest;

use super::{BackupStore, NumberedBackup, blob_name};
use crate::backup::copying::{Sink, append_to, in_parallel, read_file};
use crate::backup::restore::{fill_directory, refuse_unless_free};
use crate::backup::sealed_files::Index;
use crate::backup::{BackupContents, BackupError, Location, Progress, about};
use crate::blobs::files::{blob_path, tree_of};
use crate::identity;
use crate::meta::redb::{CopiedBlob, MetadataCopy, SnapshotFolder, forget_bucket};

/// The place of a restored node.
#[derive(Clone, Copy)]
pub struct RestoreTarget<'a> {
    /// Its data directory, which must be empty or absent.
    pub data: &'a Path,
    /// An empty bucket for the blobs that the original kept in a bucket. Without one, they go to the disk.
    pub bucket: Option<&'a Location>,
    /// The site's key file, if it is to be copied into the directory.
    pub key: Option<&'a Path>,
}

impl BackupStore {
    /// Reads every byte of a back-up, by default the newest. Writes nothing.
    pub fn check(&self, number: Option<u32>, progress: Progress<'_>) -> Result<NumberedBackup, BackupError> {
        let (mut backup, index) = self.select(number)?;
        index.chunks().try_for_each(|name| self.sealed.get(name).map(drop))?;
        let mut tally = Tally::new(&mut backup.report.contents, progress);
        let check = |(digest, size): &(Digest, u64)| self.read_blob(*digest, *size, &mut |_| Ok(()));
        for chunk in &index.blobs {
            let blobs = self.blobs_in(chunk)?;
            in_parallel(&blobs, |blob| blob.1, check, |at, tree| tally.add(blobs[at].0, blobs[at].1, tree.is_some()))?;
        }
        Ok(backup)
    }

    /// Restores a back-up, by default the newest.
    ///
    /// # Errors
    /// [`BackupError`]; no node starts on the directory then. Another attempt keeps what has reached the bucket.
    pub fn restore(
        &self,
        number: Option<u32>,
        target: RestoreTarget<'_>,
        progress: Progress<'_>,
    ) -> Result<NumberedBackup, BackupError> {
        let ((mut backup, index), fs) = (self.select(number)?, &*self.location.io.fs);
        let was_begun = refuse_unless_free(fs, target.data)?;
        // With shared objects, the garbage collection of the copy would delete blobs of the original.
        if let Some(bucket) = target.bucket
            && !(if was_begun { bucket.list("snapshots")?.is_empty() } else { bucket.is_empty()? })
        {
            return Err(BackupError::BucketNotEmpty(bucket.to_string()));
        }
        let uploaded = target.bucket.map(|bucket| bucket.list("")).transpose()?.unwrap_or_default();
        let disk = Location::folder(target.data.to_owned(), self.location.io.clone());
        let restore_blob = |blob: &CopiedBlob| match target.bucket.zip(blob.object_name()) {
            Some((_, object)) if uploaded.get(&object) == Some(&blob.row.size) => Ok(true),
            Some((bucket, object)) => self.restore_object(blob, target.data, bucket, &object),
            None => self.restore_file(blob, target.data, &disk),
        };
        fill_directory(fs, target.data, |metadata| {
            self.sealed.read_metadata(&index, target.data)?.write_database(metadata)?;
            self.sealed.restore_files(&index, target.data)?;
            if let Some(path) = target.key {
                let key = fs.open(path, protocol::io::Access::Read).map_err(about(path))?;
                let len = key.len().map_err(about(path))?;
                disk.write_file(&identity::key_file(target.data), |sink| read_file(path, &*key, len, sink))?;
            }
            backup.report.contents.damaged.clear();
            let mut tally = Tally::new(&mut backup.report.contents, progress);
            let mut markers = BTreeSet::new();
            MetadataCopy::open(Arc::clone(metadata))?.each_blob_page(|page| {
                markers.extend(page.iter().filter_map(|blob| Some(blob.object?.marker())));
                in_parallel(
                    page,
                    |blob| blob.row.size,
                    restore_blob,
                    |at, is_intact| tally.add(page[at].digest, page[at].row.size, is_intact),
                )
            })?;
            match target.bucket {
                Some(bucket) => markers.iter().try_for_each(|marker| bucket.put(marker, Vec::new()))?,
                None => forget_bucket(Arc::clone(metadata))?,
            }
            disk.sync("", 3)
        })?;
        Ok(backup)
    }

    fn select(&self, number: Option<u32>) -> Result<(NumberedBackup, Index), BackupError> {
        let found = self.numbers()?.into_iter().rfind(|found| number.is_none_or(|number| number == *found));
        let (backup, index) = self.open(found.ok_or_else(|| BackupError::NoBackup(self.location.to_string()))?)?;
        if backup.report.header.metadata_format > MetadataCopy::NEWEST_FORMAT {
            return Err(BackupError::TooNew(backup.report.header.restored_by));
        }
        Ok((backup, index))
    }

    /// Returns the blob's tree if it is intact.
    fn read_blob(&self, digest: Digest, size: u64, sink: Sink<'_>) -> Result<Option<Vec<u8>>, BackupError> {
        Ok(self.location.read_blob(&blob_name(&digest), digest, size, sink)?.ok())
    }

    fn restore_file(&self, blob: &CopiedBlob, data: &Path, disk: &Location) -> Result<bool, BackupError> {
        let path = blob_path(&data.join("blobs"), &blob.digest);
        let (tree, part) = disk.write_part(&path, |sink| self.read_blob(blob.digest, blob.row.size, sink))?;
        let Some(tree) = tree else { return disk.io.fs.remove_file(&part.path).map(|()| false).map_err(about(&path)) };
        disk.add_part(part)?;
        if !tree.is_empty() {
            let ((), part) = disk.write_part(&tree_of(&path), |sink| sink(&tree))?;
            disk.add_part(part)?;
        }
        Ok(true)
    }

    fn restore_object(
        &self,
        blob: &CopiedBlob,
        data: &Path,
        bucket: &Location,
        object: &str,
    ) -> Result<bool, BackupError> {
        let dir = data.join("snapshots");
        let file = SnapshotFolder::temporary_file(&*self.location.io.fs, &dir, blob.row.size)?;
        let is_intact = self.read_blob(blob.digest, blob.row.size, &mut append_to(&dir, &*file))?.is_some();
        if is_intact {
            bucket.put_file(object, file, blob.row.size)?;
        }
        Ok(is_intact)
    }
}

/// Counts the blobs of a back-up anew as they are read.
struct Tally<'a> {
    contents: &'a mut BackupContents,
    progress: Progress<'a>,
}

impl<'a> Tally<'a> {
    fn new(contents: &'a mut BackupContents, progress: Progress<'a>) -> Self {
        (contents.blobs, contents.blob_bytes) = (0, 0);
        Self { contents, progress }
    }

    fn add(&mut self, digest: Digest, size: u64, is_intact: bool) {
        if is_intact {
            self.contents.blobs += 1;
            self.contents.blob_bytes += size;
            (self.progress)(self.contents.blob_bytes);
        } else {
            self.contents.damaged.push(digest);
        }
    }
}
