//! Snapshots in the site's bucket, below `snapshots/PUBLIC-KEY/`. With the site's key they replace a lost disk.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use bucket::{Bucket, ObjectInfo};
use protocol::identity::NodeSecret;
use protocol::io::{Entropy, FileSystem};
use tokio::runtime::Handle;

use super::sealed_files::SealedFiles;
use super::source::DataDirectory;
use super::{BackupError, BackupIo, Location};
use crate::meta::MetaError;
use crate::meta::redb::{MetadataSnapshot, SnapshotFolder};

/// An unused chunk stays this long: during a change of leader, it may belong to the other node's upload.
const GRACE: Duration = Duration::from_secs(1800);

/// The sealed copies of a site's metadata, audit log and identity in its bucket.
#[derive(Clone, Debug)]
pub struct BucketSnapshots {
    bucket: Bucket,
    secret: NodeSecret,
    fs: Arc<dyn FileSystem>,
    entropy: Arc<dyn Entropy>,
    data: PathBuf,
    scope: TaskScope,
}

impl BucketSnapshots {
    /// The snapshots of the site with this key, for the data directory `data`.
    #[must_use]
    pub fn new(
        bucket: Bucket,
        secret: &NodeSecret,
        fs: Arc<dyn FileSystem>,
        entropy: Arc<dyn Entropy>,
        data: PathBuf,
        scope: TaskScope,
    ) -> Self {
        Self { bucket, secret: secret.clone(), fs, entropy, data, scope }
    }

    /// Whether the bucket has a snapshot of this site.
    pub async fn exists(&self) -> Result<bool, MetaError> {
        self.run(|_, _, sealed| Ok(!sealed.numbers()?.is_empty())).await
    }

    /// Downloads the newest intact snapshot. `with_files` also puts its audit log and identity into the data directory.
    ///
    /// # Errors
    /// [`MetaError::Unavailable`] when the bucket fails, [`MetaError::Damaged`] when none of its snapshots is intact.
    pub async fn fetch(&self, with_files: bool) -> Result<Option<MetadataSnapshot>, MetaError> {
        self.run(move |this, _, sealed| {
            let mut outcome = Ok(None);
            for number in sealed.numbers()?.into_iter().rev() {
                outcome = sealed.index(number).and_then(|index| {
                    let snapshot = sealed.read_metadata(&index, &this.data)?;
                    if with_files {
                        // Read twice, so that a damaged snapshot leaves no file among those of an older one.
                        index.files.values().try_for_each(|chunks| sealed.read(chunks, &mut |_| Ok(())))?;
                        sealed.restore_files(&index, &this.data)?;
                    }
                    Ok(Some(snapshot))
                });
                let Err(error @ BackupError::Damaged(_)) = &outcome else { break };
                tracing::warn!(number, %error, "a snapshot in the bucket is unusable");
            }
            outcome
        })
        .await
    }

    /// Uploads what the bucket lacks of the newest local snapshot, and keeps `keep` snapshots there.
    pub(crate) async fn upload(&self, keep: usize) -> Result<(), MetaError> {
        self.run(move |this, location, sealed| {
            let snapshot = SnapshotFolder::read(&*this.fs, &this.data.join("snapshots"))?.newest()?;
            let snapshot = snapshot.ok_or_else(|| BackupError::NoSnapshot("its file is gone".into()))?;
            let files = DataDirectory { fs: &*this.fs, data: &this.data, bucket: None }.files()?;
            let (index, _) = sealed.write_chunks(&snapshot.files(), &files, |_| Ok(()))?;
            if sealed.numbers()?.last().is_some_and(|newest| sealed.index(*newest).is_ok_and(|newest| newest == index))
            {
                return Ok(());
            }
            sealed.commit(&index)?;
            this.prune(location, sealed, keep)
        })
        .await
    }

    fn prune(&self, location: &Location, sealed: &SealedFiles, keep: usize) -> Result<(), BackupError> {
        let (mut listing, mut chunks) = (self.bucket.list(&sealed.chunks), Vec::new());
        while let Some(chunk) = location.wait(listing.next())? {
            chunks.push(chunk);
        }
        let mut used = BTreeSet::new();
        for number in sealed.keep_newest(keep)? {
            match sealed.index(number) {
                Err(BackupError::Damaged(_)) => {}
                index => used.extend(index?.chunks().cloned()),
            }
        }
        // Only the bucket's own clock counts.
        let now = chunks.iter().map(|chunk| chunk.modified).max().unwrap_or_default();
        let is_garbage = |chunk: &ObjectInfo| !used.contains(&chunk.name) && now.since(chunk.modified) > GRACE;
        location.delete(&chunks.into_iter().filter(is_garbage).map(|chunk| chunk.name).collect::<Vec<_>>())
    }

    /// Runs blocking work, which stops soon after its caller is dropped.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self, &Location, &SealedFiles) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, MetaError> {
        let waiting = Arc::new(());
        let (this, caller) = (self.clone(), Arc::downgrade(&waiting));
        let io = BackupIo {
            fs: Arc::clone(&self.fs),
            entropy: Arc::clone(&self.entropy),
            runtime: Handle::current(),
            should_stop: Arc::new(move || caller.strong_count() == 0),
        };
        let location = Location::bucket(self.bucket.clone(), io);
        let sealed = SealedFiles::new(location.clone(), &format!("snapshots/{}", self.secret.key()), &self.secret);
        let outcome = self.scope.run_blocking("snapshots in the bucket", move || work(&this, &location, &sealed)).await;
        outcome.map_err(|lost| MetaError::Engine(lost.to_string()))?.map_err(|error| {
            if let BackupError::Damaged(what) = error {
                MetaError::Damaged(what)
            } else {
                MetaError::Unavailable(error.to_string())
            }
        })
    }
}
