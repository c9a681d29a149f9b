//! The scanner's folder in the data directory: working folders, and the SBOMs that can't be stored as referrers.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::workers::TaskScope;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use protocol::Digest;

use crate::{MAX_DOCUMENT, TrivyError};

const WORK: &str = "work";
const SBOMS: &str = "sboms";

/// The folder. It is created when it is first needed. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ScannerFolder {
    pub(crate) path: PathBuf,
    scope: TaskScope,
    next: Arc<AtomicU64>,
}

/// A private folder that is removed with this value.
#[derive(Debug)]
pub struct WorkFolder {
    pub(crate) path: PathBuf,
    pub(crate) of: ScannerFolder,
}

pub(crate) fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

impl ScannerFolder {
    /// Opens the folder, and removes what a crash left in it.
    pub async fn open(path: &Path, scope: TaskScope) -> Self {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let (work, this) = (path.join(WORK), Self { path, scope, next: Arc::default() });
        let _ = this.blocking(move || Ok(fs::remove_dir_all(work)?)).await;
        this
    }

    /// Runs work that waits for the disk or takes long.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, TrivyError> + Send + 'static,
    ) -> Result<T, TrivyError> {
        self.scope.run_blocking("scanner's files", work).await.map_err(io::Error::other)?
    }

    /// Removes a folder without waiting. What is left at a shutdown goes at the next start.
    pub(crate) fn discard(&self, path: PathBuf) {
        if tokio::runtime::Handle::try_current().is_ok() {
            let this = self.clone();
            self.scope.spawn("remove a scanner's folder", async move {
                let _ = this.blocking(move || Ok(fs::remove_dir_all(path)?)).await;
            });
        }
    }

    /// Makes a working folder.
    ///
    /// # Errors
    /// [`TrivyError::Disk`].
    pub async fn work(&self) -> Result<WorkFolder, TrivyError> {
        let name = format!("{}-{}", std::process::id(), self.next.fetch_add(1, Ordering::Relaxed));
        let work = WorkFolder { path: self.path.join(WORK).join(name), of: self.clone() };
        self.blocking(move || Ok(create_private(&work.path).map(|()| work)?)).await
    }

    /// Keeps an SBOM under a name.
    ///
    /// # Errors
    /// [`TrivyError::Disk`].
    pub async fn keep_sbom(&self, name: Digest, sbom: Vec<u8>) -> Result<(), TrivyError> {
        let (work, folder) = (self.work().await?, self.path.join(SBOMS));
        let keep = move || {
            let unfinished = work.path.join("sbom");
            let mut packed = GzEncoder::new(fs::File::create(&unfinished)?, Compression::fast());
            packed.write_all(&sbom)?;
            packed.finish()?;
            create_private(&folder)?;
            fs::rename(unfinished, folder.join(name.hex()))?;
            drop(work);
            Ok(())
        };
        self.blocking(keep).await
    }

    /// An SBOM that was kept, unless its checksum is wrong.
    pub async fn kept_sbom(&self, name: Digest) -> Option<Vec<u8>> {
        let path = self.path.join(SBOMS).join(name.hex());
        let read = move || {
            let mut sbom = Vec::new();
            GzDecoder::new(fs::File::open(path)?).take(MAX_DOCUMENT).read_to_end(&mut sbom)?;
            Ok(sbom)
        };
        self.blocking(read).await.ok().filter(|sbom| !sbom.is_empty())
    }

    /// The names of the SBOMs that are kept.
    pub async fn kept_sboms(&self) -> BTreeSet<Digest> {
        let folder = self.path.join(SBOMS);
        let name =
            |entry: io::Result<fs::DirEntry>| format!("sha256:{}", entry.ok()?.file_name().to_str()?).parse().ok();
        self.blocking(move || Ok(fs::read_dir(folder)?.filter_map(name).collect())).await.unwrap_or_default()
    }

    /// Removes an SBOM that was kept.
    pub async fn forget_sbom(&self, name: Digest) {
        let path = self.path.join(SBOMS).join(name.hex());
        let _ = self.blocking(move || Ok(fs::remove_file(path)?)).await;
    }
}

impl Drop for WorkFolder {
    fn drop(&mut self) {
        self.of.discard(std::mem::take(&mut self.path));
    }
}
