//! Trivy's databases, unpacked in the scanner's folder. A newer one replaces the older one once the last scan has
//! released it.

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flate2::read::GzDecoder;
use protocol::io::File;
use protocol::{Digest, Timestamp};
use serde::Deserialize;

use crate::layout::BlobReader;
use crate::{ScannerFolder, TrivyError, read_time};

pub(crate) const METADATA: &str = "metadata.json";

/// The digest of the layer from which a database was unpacked. It is written last, and removed first.
const SOURCE: &str = "source";

/// A `NextUpdate` further ahead than this is ignored.
const LONGEST_WAIT: Duration = Duration::from_secs(7 * 24 * 3600);

/// One of Trivy's two databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseKind {
    /// The advisories.
    Vulnerabilities,
    /// The names of Java archives by their hashes.
    JavaIndex,
}

impl DatabaseKind {
    /// The media type of the layer that holds it.
    #[must_use]
    pub const fn media_type(self) -> &'static str {
        ["application/vnd.aquasec.trivy.db.layer.v1.tar+gzip", "application/vnd.aquasec.trivy.javadb.layer.v1.tar+gzip"]
            [self as usize]
    }

    /// The name of its folder in Trivy's cache.
    pub(crate) const fn folder(self) -> &'static str {
        ["db", "java-db"][self as usize]
    }

    pub(crate) const fn file(self) -> &'static str {
        ["trivy.db", "trivy-java.db"][self as usize]
    }
}

/// An unpacked database. Its folder is removed with this value, unless it is kept.
#[derive(Debug)]
pub struct TrivyDatabase {
    /// The layer that it came from.
    pub source: Digest,
    /// Its build time.
    pub made: Timestamp,
    /// Its `NextUpdate`, before which Trivy itself asks for no newer one.
    next_update: Timestamp,
    pub(crate) path: PathBuf,
    folder: ScannerFolder,
    is_kept: AtomicBool,
}

/// Reads a database's build time and the time its successor is due.
fn dates(folder: &Path) -> Result<(Timestamp, Timestamp), TrivyError> {
    #[derive(Deserialize)]
    struct Metadata {
        #[serde(rename = "UpdatedAt")]
        updated: String,
        #[serde(rename = "NextUpdate")]
        next: Option<String>,
    }
    let metadata = fs::File::open(folder.join(METADATA)).ok();
    let metadata = metadata.and_then(|file| serde_json::from_reader::<_, Metadata>(file.take(4096)).ok());
    let dates = metadata.map(|it| (read_time(&it.updated), read_time(&it.next.unwrap_or_default())));
    dates
        .filter(|(made, _)| made.0 > 0)
        .ok_or_else(|| TrivyError::Database(format!("its {METADATA} does not say when it was made")))
}

fn unpack_into(folder: &Path, kind: DatabaseKind, layer: Arc<dyn File>, room: u64) -> Result<(), TrivyError> {
    let damaged = |error: io::Error| TrivyError::Database(error.to_string());
    let mut archive = tar::Archive::new(GzDecoder::new(BlobReader(layer, 0)));
    let mut missing = vec![kind.file(), METADATA];
    let mut room = room;
    // Raw entries: long names are not needed, and would be read into memory.
    for entry in archive.entries().map_err(damaged)?.raw(true) {
        let mut entry = entry.map_err(damaged)?;
        room = room.checked_sub(entry.size().max(512)).ok_or(TrivyError::NoRoom)?;
        let name = entry.path_bytes().into_owned();
        let name = name.strip_prefix(b"./").unwrap_or(&name);
        let Some(at) = missing.iter().position(|wanted| wanted.as_bytes() == name) else { continue };
        let mut file = fs::File::create(folder.join(missing.remove(at)))?;
        if io::copy(&mut entry, &mut file)? != entry.size() {
            return Err(TrivyError::Database("it is cut short".into()));
        }
        file.sync_all()?;
    }
    // The checksum of gzip follows the end of the archive.
    io::copy(&mut archive.into_inner().take(1 << 20), &mut io::sink()).map_err(damaged)?;
    missing.first().map_or(Ok(()), |name| Err(TrivyError::Database(format!("it has no {name}"))))
}

impl TrivyDatabase {
    /// The database of a kind that was kept last. Others are removed.
    pub async fn open(folder: &ScannerFolder, kind: DatabaseKind) -> Option<Self> {
        let (all, folder_of_all) = (folder.path.join(kind.folder()), folder.clone());
        let find = move || {
            let mut found = Vec::new();
            for entry in fs::read_dir(all)? {
                let path = entry?.path();
                let source = fs::read_to_string(path.join(SOURCE)).ok().and_then(|text| text.parse().ok());
                match source.zip(dates(&path).ok()) {
                    Some((source, (made, next_update))) => {
                        let folder = folder_of_all.clone();
                        found.push(Self { source, made, next_update, path, folder, is_kept: true.into() });
                    }
                    None => fs::remove_dir_all(path)?,
                }
            }
            found.sort_by_key(|database| database.made);
            let newest = found.pop();
            found.iter().for_each(Self::retire);
            Ok(newest)
        };
        folder.blocking(find).await.ok().flatten()
    }

    /// Unpacks a layer into at most `room` bytes.
    pub async fn unpack(
        folder: &ScannerFolder,
        kind: DatabaseKind,
        (source, layer): (Digest, Arc<dyn File>),
        room: u64,
    ) -> Result<Self, TrivyError> {
        let (work, owner) = (folder.work().await?, folder.clone());
        let unpack = move || {
            unpack_into(&work.path, kind, layer, room)?;
            let ((made, next_update), all) = (dates(&work.path)?, owner.path.join(kind.folder()));
            let mut name = std::ffi::OsString::from(format!("{}-", made.0));
            name.extend(work.path.file_name());
            let path = all.join(name);
            crate::folder::create_private(&all)?;
            fs::rename(&work.path, &path)?;
            drop(work);
            Ok(Self { source, made, next_update, path, folder: owner, is_kept: false.into() })
        };
        folder.blocking(unpack).await
    }

    /// Tells whether its publisher expects it to be replaced by now.
    #[must_use]
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.next_update <= now || self.next_update.since(now) > LONGEST_WAIT
    }

    /// Keeps it, also over a restart.
    ///
    /// # Errors
    /// [`TrivyError::Disk`].
    pub async fn keep(&self) -> Result<(), TrivyError> {
        let (path, source) = (self.path.join(SOURCE), self.source.to_string());
        self.folder.blocking(move || Ok(fs::write(path, source)?)).await?;
        self.is_kept.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Marks it for removal. Scans that use it can finish.
    pub fn retire(&self) {
        let _ = fs::remove_file(self.path.join(SOURCE));
        self.is_kept.store(false, Ordering::Relaxed);
    }
}

impl Drop for TrivyDatabase {
    fn drop(&mut self) {
        if !*self.is_kept.get_mut() {
            self.folder.discard(std::mem::take(&mut self.path));
        }
    }
}

#[cfg(test)]
mod tests {

    use base::workers::TaskScope;

    use super::*;

    #[tokio::test]
    async fn a_database_is_due_at_its_next_update_also_after_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let (folder, kind) = (ScannerFolder::open(data.path(), TaskScope::new()).await, DatabaseKind::JavaIndex);
        let kept = folder.path.join(kind.folder()).join("kept");
        fs::create_dir_all(&kept).unwrap();
        fs::write(kept.join(SOURCE), Digest::sha256(b"").to_string()).unwrap();
        for (next, is_due) in [
            (r#""2026-03-04T00:00:00.123456789Z""#, false),
            (r#""2026-03-02T00:00:00Z""#, true),
            (r#""2027-03-04T00:00:00Z""#, true),
            (r#""soon""#, true),
            ("null", true),
        ] {
            let metadata = format!(r#"{{"UpdatedAt": "2026-03-01T00:00:00Z", "NextUpdate": {next}}}"#);
            fs::write(kept.join(METADATA), metadata).unwrap();
            let database = TrivyDatabase::open(&folder, kind).await.unwrap();
            assert_eq!(database.is_due(read_time("2026-03-02T00:00:00Z")), is_due, "{next}");
        }
    }
}
