//! Incremental back-ups of one site, in a folder or a bucket. Each is complete by itself, and shares its files with the others.
//!
//! ```text
//! portolan-backups.json   the format, and the site's public key
//! node.key                the site's key; never in a bucket
//! content/sha256/ab/HEX   a blob
//! chunks/, indexes/       everything else: see `sealed_files`
//! markers/                the processes that work here: see `prune`
//! ```

mod prune;
mod restore;

use std::collections::BTreeMap;
use std::path::PathBuf;

use protocol::identity::NodeSecret;
use protocol::io::Clock;
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use self::prune::Marker;
use super::copying::in_parallel;
use super::sealed_files::{Index, SealedFiles};
use super::source::Condition;
use super::{BackupError, BackupReport, BackupSource, Location, Progress, about, archive};
use crate::meta::redb::{CopiedBlob, CopiedTables};

pub use restore::RestoreTarget;

const FORMAT: u32 = 1;
const LABEL: &str = "portolan-backups.json";
const KEY: &str = "node.key";
const CONTENT: &str = "content";

/// The longest label that is read.
const MAX_LABEL: u64 = 4096;

/// Marks a location as one site's.
#[derive(Serialize, Deserialize)]
struct Label {
    format: u32,
    /// The first version that reads this format.
    restored_by: String,
    site: String,
}

/// One chunk of the list of a back-up's intact blobs: their digests, ascending, and their sizes.
type BlobList = Vec<(Digest, u64)>;

/// One of the back-ups in a location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NumberedBackup {
    /// Its number. A later back-up has a higher one, whatever the clock says.
    pub number: u32,
    /// Its summary.
    #[serde(flatten)]
    pub report: BackupReport,
}

/// A new back-up.
#[derive(Clone, Debug, Serialize)]
pub struct TakenBackup {
    /// Its number and summary.
    #[serde(flatten)]
    pub backup: NumberedBackup,
    /// The blobs that the location did not have.
    pub new_blobs: u64,
    /// The bytes written for them and for the metadata.
    pub new_bytes: u64,
}

/// The back-ups of one site in one location.
pub struct BackupStore {
    location: Location,
    sealed: SealedFiles,
    site: String,
}

impl BackupStore {
    /// The back-ups of the site with this key.
    #[must_use]
    pub fn new(location: Location, secret: &NodeSecret) -> Self {
        Self { sealed: SealedFiles::new(location.clone(), "", secret), location, site: secret.key().to_string() }
    }

    /// The site's key file in a folder of back-ups, if it has one.
    ///
    /// # Errors
    /// [`BackupError::NoBackup`] if the location holds no back-ups.
    pub fn key_file(location: &Location) -> Result<Option<PathBuf>, BackupError> {
        location.get(LABEL, MAX_LABEL)?.ok_or_else(|| BackupError::NoBackup(location.to_string()))?;
        let Some(path) = location.path().map(|folder| folder.join(KEY)) else { return Ok(None) };
        let len = location.io.fs.file_len(&path).map_err(about(&path))?;
        Ok(len.map(|_| path))
    }

    /// Takes a back-up. After a failure, the next one reuses what this one has copied.
    pub fn take(
        &self,
        source: &BackupSource<'_>,
        clock: &dyn Clock,
        progress: Progress<'_>,
    ) -> Result<TakenBackup, BackupError> {
        let (taken, state) = (clock.now(), source.begin(CopiedTables::OfBlobs)?);
        self.claim()?;
        let _writing = Marker::for_writing(&self.location, clock)?;
        let (mut present, directory) = (PresentBlobs::at(&self.location), source.directory());
        let copy = |(_, blob): &(usize, CopiedBlob)| {
            directory.with_blob(blob, |file, _| self.location.add_file(&blob_name(&blob.digest), file, blob.row.size))
        };
        let (mut new_blobs, mut new_bytes) = (0, 0);
        let copied = source.copy_blobs(state, |blobs| {
            let (mut conditions, mut new) = (vec![Condition::Intact; blobs.len()], Vec::new());
            for (at, blob) in blobs.iter().enumerate() {
                if !present.has(blob)? {
                    new.push((at, blob.clone()));
                }
            }
            let size = |(_, blob): &(usize, CopiedBlob)| blob.row.size;
            in_parallel(&new, size, copy, |index, condition| {
                let (at, blob) = &new[index];
                conditions[*at] = condition;
                if condition == Condition::Intact {
                    new_blobs += 1;
                    new_bytes += blob.row.size;
                    progress(new_bytes);
                }
            })?;
            Ok(conditions)
        });
        // The files are kept after a failure too, for the next back-up.
        let flushed = self.location.flush();
        let (state, mut contents) = copied?;
        flushed?;

        contents.damaged.sort_unstable();
        // The first marker may have expired, and a blob been pruned since.
        let _committing = Marker::for_writing(&self.location, clock)?;
        let mut present = PresentBlobs::at(&self.location);
        let key = state.node_key().filter(|_| self.location.path().is_some());
        key.map_or(Ok(()), |key| self.location.put_file(KEY, key.file.clone(), key.len))?;
        contents.has_node_key = key.is_some();
        let (index, written) = self.sealed.write_chunks(&state.metadata_files, &state.files, |add| {
            state.metadata.each_blob_page(|page| add(&present.encode(page, &contents.damaged)?))
        })?;
        let report = BackupReport { header: state.header(taken), contents };
        let number = self.sealed.commit(&Index { report: Some(report.clone()), ..index })?;
        Ok(TakenBackup { backup: NumberedBackup { number, report }, new_blobs, new_bytes: new_bytes + written })
    }

    /// Lists the back-ups, oldest first.
    pub fn list(&self) -> Result<Vec<NumberedBackup>, BackupError> {
        self.numbers()?.into_iter().map(|number| Ok(self.open(number)?.0)).collect()
    }

    /// The times of the back-ups, oldest first; `None` for a damaged one.
    pub fn times(&self) -> Result<Vec<Option<Timestamp>>, BackupError> {
        let time = |number| match self.open(number) {
            Err(BackupError::Damaged(_)) => Ok(None),
            opened => Ok(Some(opened?.0.report.header.taken)),
        };
        if self.is_labelled()? { self.sealed.numbers()?.into_iter().map(time).collect() } else { Ok(Vec::new()) }
    }

    fn numbers(&self) -> Result<Vec<u32>, BackupError> {
        if self.is_labelled()? { self.sealed.numbers() } else { Err(BackupError::NoBackup(self.location.to_string())) }
    }

    fn open(&self, number: u32) -> Result<(NumberedBackup, Index), BackupError> {
        let mut index = self.sealed.index(number)?;
        let report = index.report.take().ok_or(BackupError::NotABackup)?;
        Ok((NumberedBackup { number, report }, index))
    }

    fn blobs_in(&self, chunk: &str) -> Result<BlobList, BackupError> {
        postcard::from_bytes(&self.sealed.get(chunk)?)
            .map_err(|_| BackupError::Damaged("its list of blobs can't be read".into()))
    }

    /// Whether the location has a label. One of another site or a later format is an error.
    fn is_labelled(&self) -> Result<bool, BackupError> {
        let Some(label) = self.location.get(LABEL, MAX_LABEL)? else { return Ok(false) };
        let label: Label =
            serde_json::from_slice(&label).map_err(|_| BackupError::Damaged(format!("{LABEL} can't be read")))?;
        if label.format > FORMAT {
            return Err(BackupError::TooNew(label.restored_by));
        }
        if label.site != self.site {
            return Err(BackupError::Foreign(
                self.location.to_string(),
                "the back-ups of a site with another key; a rebuilt site needs a new location",
            ));
        }
        Ok(true)
    }

    /// Labels an empty location. Any other is refused, because pruning would remove its files.
    fn claim(&self) -> Result<(), BackupError> {
        if self.is_labelled()? {
            return Ok(());
        }
        if !self.location.is_empty()? {
            return Err(BackupError::Foreign(self.location.to_string(), "files that are no Portolan back-ups"));
        }
        let label = Label { format: FORMAT, restored_by: archive::FIRST_READER.into(), site: self.site.clone() };
        self.location
            .put(LABEL, serde_json::to_vec_pretty(&label).map_err(|error| BackupError::Output(error.into()))?)?;
        for folder in self.location.path().into_iter().flat_map(std::path::Path::ancestors).skip(1) {
            // These may be new too. One that can't be opened is somebody else's, and so is not.
            drop(self.location.io.fs.sync_dir(if folder.as_os_str().is_empty() { ".".as_ref() } else { folder }));
        }
        self.location.sync("", 0)
    }
}

fn blob_name(digest: &Digest) -> String {
    let hex = digest.hex();
    format!("{CONTENT}/{}/{hex:.2}/{hex}", digest.algorithm().as_str())
}

/// The blobs in a location. It holds the listing of one folder, so ask in the order of the digests.
struct PresentBlobs<'a> {
    location: &'a Location,
    folder: String,
    files: BTreeMap<String, u64>,
}

impl<'a> PresentBlobs<'a> {
    const fn at(location: &'a Location) -> Self {
        Self { location, folder: String::new(), files: BTreeMap::new() }
    }

    fn has(&mut self, blob: &CopiedBlob) -> Result<bool, BackupError> {
        let name = blob_name(&blob.digest);
        let (folder, _) = name.rsplit_once('/').unwrap_or_default();
        if folder != self.folder {
            (self.files, self.folder) = (self.location.list(folder)?, folder.to_owned());
        }
        Ok(self.files.get(&name) == Some(&blob.row.size))
    }

    /// Encodes a [`BlobList`] without the `damaged` blobs, which are sorted. Fails if one of the others is absent.
    fn encode(&mut self, blobs: &[CopiedBlob], damaged: &[Digest]) -> Result<Vec<u8>, BackupError> {
        let mut list = BlobList::new();
        for blob in blobs.iter().filter(|blob| damaged.binary_search(&blob.digest).is_err()) {
            if !self.has(blob)? {
                return Err(BackupError::Damaged(format!("{} was removed from it meanwhile", blob.digest)));
            }
            list.push((blob.digest, blob.row.size));
        }
        postcard::to_stdvec(&list).map_err(|error| BackupError::Output(std::io::Error::other(error)))
    }
}
