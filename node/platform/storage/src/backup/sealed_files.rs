//! Numbered versions of a node's metadata and small files, sealed with the site's key.
//!
//! ```text
//! chunks/HASH      up to 1 MiB of a file, compressed and sealed; named by a keyed hash, so versions share it
//! indexes/NUMBER   the chunks of each file of one version, as compressed and sealed JSON; written last
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use protocol::identity::NodeSecret;
use protocol::io::File;
use serde::{Deserialize, Serialize};

use super::archive::belongs_in_backup;
use super::copying::{PIECE, Sink, append_to, read_file};
use super::location::join;
use super::source::OpenFile;
use super::{BackupError, BackupReport, Location, about};
use crate::identity;
use crate::meta::redb::{MetadataSnapshot, SnapshotFolder};
use crate::sealed::Sealer;

/// The longest index or chunk that is read.
const MAX_SEALED: u64 = 64 << 20;

/// The names of a file's chunks, in order.
pub(super) type Chunks = Vec<String>;

/// One version.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Index {
    pub(super) metadata: Vec<Chunks>,
    /// The other files, by their names in a data directory.
    pub(super) files: BTreeMap<PathBuf, Chunks>,
    /// Of a back-up: the list of its blobs.
    pub(super) blobs: Chunks,
    /// Of a back-up: its summary.
    pub(super) report: Option<BackupReport>,
}

impl Index {
    pub(super) fn chunks(&self) -> impl Iterator<Item = &String> {
        self.metadata.iter().chain(self.files.values()).flatten().chain(&self.blobs)
    }
}

/// The versions below one folder of a location.
pub(super) struct SealedFiles {
    location: Location,
    pub(super) chunks: String,
    pub(super) indexes: String,
    sealer: Sealer,
    hash_key: [u8; 32],
}

impl SealedFiles {
    pub(super) fn new(location: Location, folder: &str, secret: &NodeSecret) -> Self {
        let hash_key = blake3::derive_key("portolan names of sealed chunks 1", &secret.seed());
        Self {
            location,
            chunks: join(folder, "chunks"),
            indexes: join(folder, "indexes"),
            sealer: Sealer::of(secret),
            hash_key,
        }
    }

    /// The numbers of all versions, oldest first.
    pub(super) fn numbers(&self) -> Result<Vec<u32>, BackupError> {
        let number =
            |name: String| name.rsplit('/').next()?.parse().ok().filter(|number| self.index_name(*number) == name);
        Ok(self.location.list(&self.indexes)?.into_keys().filter_map(number).collect())
    }

    pub(super) fn index_name(&self, number: u32) -> String {
        format!("{}/{number:010}", self.indexes)
    }

    pub(super) fn index(&self, number: u32) -> Result<Index, BackupError> {
        let name = self.index_name(number);
        let index = serde_json::from_slice::<Index>(&self.get(&name)?).ok();
        let index = index.filter(|index| index.files.keys().all(|name| belongs_in_backup(name)));
        index.ok_or_else(|| BackupError::Damaged(format!("{name} can't be read by this version")))
    }

    /// Writes the chunks that the location lacks, but never the site's key. `blobs` passes on the chunks of the list of
    /// blobs. Returns the index, and the bytes written.
    pub(super) fn write_chunks(
        &self,
        metadata: &[Arc<dyn File>],
        files: &[OpenFile],
        blobs: impl FnOnce(Sink<'_>) -> Result<(), BackupError>,
    ) -> Result<(Index, u64), BackupError> {
        let mut present: BTreeSet<_> = self.location.list(&self.chunks)?.into_keys().collect();
        let (mut index, mut written) = (Index::default(), 0);
        let mut add = |chunks: &mut Chunks, bytes: &[u8]| -> Result<(), BackupError> {
            let name = format!("{}/{}", self.chunks, blake3::keyed_hash(&self.hash_key, bytes));
            if present.insert(name.clone()) {
                written += self.put(&name, bytes)?;
            }
            chunks.push(name);
            Ok(())
        };
        for file in metadata {
            let (name, mut chunks) = (Path::new("snapshots"), Chunks::new());
            read_file(name, &**file, file.len().map_err(about(name))?, &mut |bytes| add(&mut chunks, bytes))?;
            index.metadata.push(chunks);
        }
        for OpenFile { name, file, len } in files.iter().filter(|found| found.name != identity::key_file(Path::new("")))
        {
            let chunks = index.files.entry(name.clone()).or_default();
            read_file(name, &**file, *len, &mut |bytes| add(chunks, bytes))?;
        }
        blobs(&mut |bytes| add(&mut index.blobs, bytes))?;
        Ok((index, written))
    }

    /// Makes everything in the location durable, and then adds a version. Returns its number.
    pub(super) fn commit(&self, index: &Index) -> Result<u32, BackupError> {
        self.location.sync("", 3)?;
        let number = self.numbers()?.last().map_or(1, |newest| newest.saturating_add(1));
        self.put(
            &self.index_name(number),
            &serde_json::to_vec(index).map_err(|error| BackupError::Output(error.into()))?,
        )?;
        self.location.sync("", 1)?;
        Ok(number)
    }

    /// Removes the indexes of all but the newest `keep` versions. Returns the numbers of those that stay.
    pub(super) fn keep_newest(&self, keep: usize) -> Result<Vec<u32>, BackupError> {
        let mut old = self.numbers()?;
        let kept = old.split_off(old.len().saturating_sub(keep.max(1)));
        self.location.delete(&old.into_iter().map(|number| self.index_name(number)).collect::<Vec<_>>())?;
        Ok(kept)
    }

    pub(super) fn read(&self, chunks: &[String], sink: Sink<'_>) -> Result<(), BackupError> {
        chunks.iter().try_for_each(|name| sink(&self.get(name)?))
    }

    /// Downloads the metadata into temporary files of a data directory, and checks it.
    pub(super) fn read_metadata(&self, index: &Index, data: &Path) -> Result<MetadataSnapshot, BackupError> {
        let (fs, dir, mut files) = (&*self.location.io.fs, data.join("snapshots"), Vec::new());
        fs.create_dir_all(&dir).map_err(about(&dir))?;
        for chunks in &index.metadata {
            let file = SnapshotFolder::temporary_file(fs, &dir, chunks.len() as u64 * PIECE as u64)?;
            self.read(chunks, &mut append_to(&dir, &*file))?;
            files.push(file);
        }
        Ok(MetadataSnapshot::from_files(files)?)
    }

    /// Writes the other files into a data directory, durably. It replaces none.
    pub(super) fn restore_files(&self, index: &Index, data: &Path) -> Result<(), BackupError> {
        let target = Location::folder(data.to_owned(), self.location.io.clone());
        for (name, chunks) in &index.files {
            let path = data.join(name);
            if target.io.fs.file_len(&path).map_err(about(&path))?.is_none() {
                target.write_file(&path, |sink| self.read(chunks, sink))?;
            }
        }
        target.sync("", 1)
    }

    /// The name is sealed with the bytes, so that no file can take another's place.
    fn put(&self, name: &str, bytes: &[u8]) -> Result<u64, BackupError> {
        let mut packed = Vec::new();
        GzEncoder::new(bytes, Compression::fast()).read_to_end(&mut packed).map_err(BackupError::Output)?;
        let sealed = self.sealer.seal(&*self.location.io.entropy, &purpose(name), &packed);
        let sealed = sealed.ok_or_else(|| BackupError::Output(std::io::ErrorKind::FileTooLarge.into()))?;
        let len = sealed.len() as u64;
        self.location.add(name, sealed).map(|()| len)
    }

    pub(super) fn get(&self, name: &str) -> Result<Vec<u8>, BackupError> {
        let damaged = |how: &str| BackupError::Damaged(format!("{name} {how}"));
        let sealed = self.location.get(name, MAX_SEALED)?.ok_or_else(|| damaged("is missing"))?;
        let packed = self.sealer.open(&purpose(name), &sealed).ok_or_else(|| damaged("was changed"))?;
        let mut bytes = Vec::new();
        GzDecoder::new(&packed[..]).read_to_end(&mut bytes).map_err(|_| damaged("can't be unpacked"))?;
        Ok(bytes)
    }
}

fn purpose(name: &str) -> String {
    format!("sealed file {name}")
}
