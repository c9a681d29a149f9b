//! Opens a data directory: takes the lock, opens the backends, and recovers after an earlier process.
//!
//! Crash tests use this too, on a simulated disk.

use bucket::{Bucket, BucketIo};
use storage::snapshots::BucketSnapshots;
use storage::store::OpenBucketBlobs;

use super::*;

/// The opened and recovered storage. Crash tests also start from it.
#[derive(Debug)]
pub struct OpenedStorage {
    /// The facade.
    pub store: Arc<Store>,
    /// The disk space accounting.
    pub disk: DiskSpace,
    /// Snapshots of the metadata.
    pub snapshots: Snapshots,
    /// Whether the storage accepts writes.
    pub health: Health,
    /// The audit log. It is drained periodically, and by hand in tests.
    pub audit: AuditLog,
    /// The scope of the metadata writer, which is stopped last.
    pub engines: TaskScope,
    /// The key this node signs with.
    pub secret: NodeSecret,
    /// Held while the data directory is in use.
    pub(super) _lock: Arc<dyn File>,
}

/// The interpretation of missing metadata.
#[derive(Clone, Copy, Debug)]
pub(super) enum Absent {
    /// A new node; an error if there is content.
    MeansFresh,
    /// A rebuild recreates it from the content.
    MadeAgain,
}

impl OpenedStorage {
    /// Opens a data directory, creating it if absent, and recovers after an earlier process. Work on it runs in
    /// `scope`, which must be stopped before [`OpenedStorage::engines`].
    ///
    /// # Errors
    /// [`ServeError`]; [`ServeError::NoMetadata`] when there is content and no metadata.
    pub fn open(config: &Config, env: &Environment, scope: &TaskScope) -> Result<Self, ServeError> {
        Self::open_with(config, env, scope, Absent::MeansFresh)
    }

    pub(super) fn open_with(
        config: &Config,
        env: &Environment,
        scope: &TaskScope,
        absent: Absent,
    ) -> Result<Self, ServeError> {
        let Environment { fs, clock, entropy, .. } = env;
        let data = &config.storage.data;
        let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
        let bucket = open_bucket(config, env, scope)?;
        let lock = lock(&**fs, data)?;
        pre_join::complete(config, env)?;
        check_metadata(&**fs, data, absent)?;
        make_directories(&**fs, data).map_err(unusable)?;
        let signed = fs.file_len(&data.join(METADATA)).map_err(unusable)?.is_some();
        let author = identity::open_by(config.storage.key.as_deref(), &**fs, data, entropy, clock.now(), signed)?;
        let secret = author.secret().clone();
        let health = Health::new();
        let engines = TaskScope::new();
        // Opened before the metadata, which may be an older copy: its new events must follow those in the log.
        let audit = AuditLog::open(Arc::clone(fs), data.join("audit"), health.clone())?;
        let options = OpenMetaStore {
            fs: Arc::clone(fs),
            path: data.join(METADATA),
            cache: usize::try_from(config.storage.metadata_cache.0).unwrap_or(usize::MAX),
            sync: config.storage.sync == config::Sync::On,
            health: health.clone(),
            author,
            scope: engines.clone(),
        };
        let is_shared = config.cluster.database.is_some();
        let meta = match absent {
            Absent::MeansFresh if is_shared => MetaStore::open_replica(options, audit.last()),
            Absent::MeansFresh | Absent::MadeAgain => MetaStore::open_after(options, audit.last()),
        };
        if let Err(MetaError::Unavailable(cause)) = meta {
            return Err(unusable(io::Error::other(cause)));
        }
        let meta = Arc::new(meta?);
        let disk =
            DiskSpace::open(Arc::clone(fs), data.clone(), room_limits(config), Arc::clone(clock)).map_err(unusable)?;
        let blobs = FileBlobs::open(Arc::clone(fs), data, Arc::clone(clock), scope.clone(), health.clone());
        let uploads = Uploads::recover(OpenUploads {
            fs: Arc::clone(fs),
            dir: data.join("uploads"),
            clock: Arc::clone(clock),
            entropy: Arc::clone(entropy),
            scope: scope.clone(),
            health: health.clone(),
            room: disk.clone(),
            limits: upload_limits(config),
        })
        .map_err(unusable)?;
        let kept = config.storage.snapshots_kept as usize;
        let mut snapshots =
            Snapshots::new(Arc::clone(&meta), Arc::clone(fs), data.join("snapshots"), kept, scope.clone());
        let engines_of_store = Backends {
            meta,
            blobs: Arc::new(blobs.map_err(unusable)?),
            uploads,
            health: health.clone(),
            room: disk.clone(),
        };
        let mut store = Store::new(engines_of_store, leases(config), Arc::clone(clock));
        if let Some(bucket) = bucket {
            store = store.with_bucket(OpenBucketBlobs {
                bucket,
                working_copy: config.storage.working_copy.0,
                redirect: config.storage.redirect,
                is_shared,
                entropy: Arc::clone(entropy),
                // Downloads go on while the requests that read them drain.
                scope: engines.clone(),
            });
        }
        let store = Arc::new(store);
        if let Some(bucket) = store.bucket() {
            let copies = bucket_snapshots(bucket.clone(), &secret, identity_files(config, env), scope);
            snapshots = snapshots.with_bucket(copies, Arc::clone(&store));
        }
        if pre_join::is_there(&**fs, data).map_err(unusable)? {
            store.spare(SparedBlobs::All);
        }
        Ok(Self { store, disk, snapshots, health, audit, engines, secret, _lock: lock })
    }
}

/// Creates the client of `storage.bucket`, without a request.
pub(super) fn open_bucket(config: &Config, env: &Environment, scope: &TaskScope) -> Result<Option<Bucket>, ServeError> {
    let Some(url) = &config.storage.bucket else { return Ok(None) };
    let proxy = config.proxy.outbound().unwrap_or_default();
    let bucket = Bucket::open(url, BucketIo { clock: Arc::clone(&env.clock), proxy, scope: scope.clone() });
    bucket.map(Some).map_err(|error| ServeError::BucketSettings(error.to_string()))
}

/// The snapshots in a bucket of the site with this key.
pub(super) fn bucket_snapshots(
    bucket: Bucket,
    secret: &NodeSecret,
    files: IdentityFiles,
    scope: &TaskScope,
) -> BucketSnapshots {
    BucketSnapshots::new(bucket, secret, files.fs, files.entropy, files.data, scope.clone())
}

/// Refuses to create new metadata beside existing content, unless that is requested.
fn check_metadata(fs: &dyn FileSystem, data: &Path, absent: Absent) -> Result<(), ServeError> {
    let shown = || data.display().to_string();
    match absent {
        Absent::MeansFresh if lost_metadata(fs, data).map_err(|error| ServeError::Data(shown(), error))? => {
            Err(ServeError::NoMetadata(shown()))
        }
        Absent::MeansFresh | Absent::MadeAgain => Ok(()),
    }
}

/// Whether metadata existed and is now lost: its file is empty, a rebuild set it aside, or the node has run. The database has its
/// durable name before the first blob is written, so a crashed first start is never mistaken for this.
pub(super) fn lost_metadata(fs: &dyn FileSystem, data: &Path) -> io::Result<bool> {
    if let Some(len) = fs.file_len(&data.join(METADATA))? {
        return Ok(len == 0);
    }
    let set_aside = list(fs, data)?.iter().any(|entry| entry.name.starts_with(SET_ASIDE));
    Ok(set_aside || fs.file_len(&data.join(storage::layout::SPARE))?.is_some() || holds_file(fs, &data.join("blobs"))?)
}

fn holds_file(fs: &dyn FileSystem, dir: &Path) -> io::Result<bool> {
    for entry in list(fs, dir)? {
        let found = match entry.kind {
            EntryKind::Directory => holds_file(fs, &dir.join(&entry.name))?,
            EntryKind::File => true,
            EntryKind::Other => false,
        };
        if found {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Lists a directory, treating a missing one as empty.
pub(super) fn list(fs: &dyn FileSystem, dir: &Path) -> io::Result<Vec<DirEntry>> {
    match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        outcome => outcome,
    }
}

pub(super) fn lock(fs: &dyn FileSystem, data: &Path) -> Result<Arc<dyn File>, ServeError> {
    let shown = data.display().to_string();
    data_directory::recognise(fs, data)?;
    fs.create_dir_all(data).map_err(|error| ServeError::Data(shown.clone(), error))?;
    fs.lock(&data.join(LOCK)).map_err(|error| {
        if error.kind() == io::ErrorKind::WouldBlock {
            ServeError::Locked(shown)
        } else {
            ServeError::Data(shown, error)
        }
    })
}

/// The errors of a sync of a directory that belongs to another user, or to a file system that takes no writes.
const NOT_OURS: [io::ErrorKind; 4] = [
    io::ErrorKind::PermissionDenied,
    io::ErrorKind::ReadOnlyFilesystem,
    io::ErrorKind::InvalidInput,
    io::ErrorKind::Unsupported,
];

/// Creates the directories that other modules expect, and makes their names durable.
pub(super) fn make_directories(fs: &dyn FileSystem, data: &Path) -> io::Result<()> {
    for name in ["snapshots", "uploads"] {
        fs.create_dir_all(&data.join(name))?;
    }
    fs.sync_dir(data)?;
    let mut ancestors = data.ancestors().skip(1).map(|it| if it.as_os_str().is_empty() { Path::new(".") } else { it });
    ancestors.next().map_or(Ok(()), |parent| fs.sync_dir(parent))?;
    if fs.file_len(&data.join(METADATA))?.is_some() {
        return Ok(());
    }
    // The first start may have created any of the others. One that the node can't open or write is not among those.
    for ancestor in ancestors {
        match fs.sync_dir(ancestor) {
            Err(error) if NOT_OURS.contains(&error.kind()) => break,
            outcome => outcome?,
        }
    }
    Ok(())
}

fn room_limits(config: &Config) -> DiskLimits {
    DiskLimits {
        ballast: config.storage.ballast.0,
        refuse_uploads_at: config.storage.refuse_uploads_at,
        keep_free: config.storage.keep_free.0,
    }
}

fn upload_limits(config: &Config) -> UploadLimits {
    UploadLimits {
        max_blob: config.limits.blob.0,
        sessions: config.limits.uploads.into(),
        per_principal: config.limits.uploads_per_principal.into(),
        idle: config.limits.upload_idle.0,
        age: config.limits.upload_age.0,
    }
}

fn leases(config: &Config) -> Leases {
    Leases {
        blob: config.gc.blob_lease.0,
        exists: config.gc.exists_lease.0,
        trash: config.gc.trash_ttl.0,
        hold: config.gc.delete_hold.0,
    }
}
