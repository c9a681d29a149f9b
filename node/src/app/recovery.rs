//! Rebuilds the metadata from the newest good snapshot and the blobs: by `portolan rebuild-index`, or at the start of a
//! site that finds it damaged.

use site::membership::leaving::has_left;
use storage::meta::redb::{MetadataCopy, MetadataSnapshot, SnapshotFolder, mark_as_copy};
use storage::snapshots::BucketSnapshots;
use storage::store::recovery::Recovery;

use super::opened_storage::{Absent, bucket_snapshots, lock, lost_metadata, make_directories, open_bucket};
use super::*;

/// A start verifies every page of a file up to this size, and only opens a larger one.
const MAX_VERIFIED: u64 = 128 << 20;
/// Exists during a rebuild from a snapshot, so that a node which is interrupted does not serve from the bare snapshot.
const HEALING: &str = "meta.healing";

/// Rebuilds the index while no node runs. Only damaged metadata is replaced.
pub fn rebuild_index(config: &Config, env: &Environment) -> Result<String, ServeError> {
    runtime()?.block_on(rebuild(config, env, false))
}

/// Rebuilds damaged metadata at a site that has joined a mesh, from which its records return. Any other node refuses to start.
pub(super) async fn heal(config: &Config, env: &Environment) -> Result<(), ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let (mark, unusable) = (data.join(HEALING), |error| ServeError::Data(data.display().to_string(), error));
    // Opening the node reports what else is wrong with the directory.
    if !fs.list(&data.join("identity")).is_ok_and(|files| !files.is_empty()) {
        return Ok(());
    }
    let is_begun = matches!(fs.file_len(&mark), Ok(Some(_)));
    let found = damage(config, env, MAX_VERIFIED).ok().flatten();
    let Some(cause) = found.or_else(|| is_begun.then(|| "its rebuild was interrupted".into())) else { return Ok(()) };
    let author = identity::open_by(config.storage.key.as_deref(), fs, data, &env.entropy, env.clock.now(), true)?;
    // A rebuild takes the ownership of a bucket, which is for an operator to decide.
    if author.membership().is_founder() || config.storage.bucket.is_some() {
        return if lost_metadata(fs, data).map_err(unusable)? { Ok(()) } else { Err(MetaError::Damaged(cause).into()) };
    }
    tracing::error!(cause, "the metadata is damaged: rebuilding it from a snapshot, the blobs and other sites");

    let report = rebuild(config, env, true).await?;
    tracing::warn!("{report}");
    Ok(())
}

/// The damage to the metadata, if any. Every page is verified up to a size.
fn damage(config: &Config, env: &Environment, max_verified: u64) -> Result<Option<String>, ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let (path, unusable) = (data.join(METADATA), |error| ServeError::Data(data.display().to_string(), error));
    let _lock = lock(fs, data)?;
    pre_join::complete(config, env)?;
    if lost_metadata(fs, data).map_err(unusable)? {
        return Ok(Some("its file is missing or empty".into()));
    }
    let Some(len) = fs.file_len(&path).map_err(unusable)? else { return Ok(None) };
    Ok(MetadataCopy::damage(fs.open(&path, Access::Read).map_err(unusable)?, len <= max_verified))
}

/// With `is_unattended`, the site serves no client until it has caught up: the snapshot may lack a block or a revocation.
async fn rebuild(config: &Config, env: &Environment, is_unattended: bool) -> Result<String, ServeError> {
    let is_sound = damage(config, env, u64::MAX)?.is_none() && has_metadata(config, env)?;
    let (fs, data) = (&*env.fs, &config.storage.data);
    let (mark, unusable) = (data.join(HEALING), |error| ServeError::Data(data.display().to_string(), error));
    let origin = if is_sound {
        format!("{METADATA} is intact, and was kept. To start from a snapshot, move it away first")
    } else {
        start_over(config, env).await?
    };
    let scope = TaskScope::new();
    let opened = OpenedStorage::open_with(config, env, &scope, Absent::MadeAgain).map_err(|error| {
        if is_sound && let ServeError::Meta(cause) = &error {
            return ServeError::Recovery(format!("{cause}. To start from a snapshot, move {METADATA} away first"));
        }
        error
    })?;
    let is_replaced = fs.file_len(&mark).map_err(unusable)?.is_some();
    let (store, meta) = (&opened.store, opened.store.meta());
    if is_unattended && has_left(meta).await? {
        return Err(MetaError::Damaged("this site has left its mesh, so only its snapshot is left".into()).into());
    }
    let is_in_mesh = !meta.membership().is_founder() || meta.trust().nodes().count() > 1;
    if is_unattended || store.recovery().await?.is_some_and(|it| it.is_pending) {
        site::membership::set_catching_up(meta, is_unattended).await?;
    }
    if is_in_mesh && is_replaced {
        store.set_recovery(Recovery { at: env.clock.now(), is_pending: true }).await?;
    }
    if meta.membership().is_founder() {
        Model::open(Arc::clone(store), scope.clone()).await?.make_library(&*env.entropy).await?;
    }
    let rebuild =
        Rebuild::new(Arc::clone(store), scope.clone()).map_err(|error| MetaError::Engine(error.to_string()))?;
    // Other sites may know the newer manifests, and the project lost-found.
    let report = if is_unattended { rebuild.rows_only().await? } else { rebuild.run().await? };
    scope.stop(WORKERS_END).await;
    opened.engines.stop(WORKERS_END).await;
    if is_replaced {
        fs.remove_file(&mark).map_err(unusable)?;
    }
    Ok(if is_unattended { origin } else { format!("{report}\n{origin}") })
}

/// Sets the metadata aside and puts the newest good snapshot, if there is one, in its place. The copy is whole and
/// durable before the old one loses its name; a crash in between leaves a directory no node starts on, and the next
/// rebuild begins anew. Returns a sentence on what it did.
async fn start_over(config: &Config, env: &Environment) -> Result<String, ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
    let _lock = lock(fs, data)?;
    make_directories(fs, data).map_err(unusable)?;
    // A committed join is completed first.
    pre_join::complete(config, env)?;
    let snapshot = newest_snapshot(config, env).await?;
    // Before anything is moved: a snapshot's records are useless without the key that signed them.
    identity::open_by(config.storage.key.as_deref(), fs, data, &env.entropy, env.clock.now(), snapshot.is_some())?;
    let part = data.join(format!("{METADATA}.part"));
    if let Some(snapshot) = &snapshot {
        let file = fs.open(&part, Access::Create).map_err(unusable)?;
        snapshot.write_database(&file)?;
        file.sync().map_err(unusable)?;
        mark_as_copy(file)?;
    }
    fs.open(&data.join(HEALING), Access::Create).and_then(|_| fs.sync_dir(data)).map_err(unusable)?;
    let (meta, aside) = (data.join(METADATA), data.join(format!("{SET_ASIDE}{:020}", env.clock.now().0)));
    let mut done = String::from(if snapshot.is_some() {
        "the metadata comes from the newest snapshot"
    } else {
        "there is no snapshot, so projects, tags and accounts return only from other sites"
    });
    if fs.file_len(&meta).map_err(unusable)?.is_some() {
        fs.rename(&meta, &aside).map_err(unusable)?;
        done += &format!("; the damaged file is now {}", aside.display());
    }
    if snapshot.is_some() {
        fs.rename(&part, &meta).map_err(unusable)?;
    }
    fs.sync_dir(data).map_err(unusable)?;
    Ok(done)
}

/// Finds the newest intact snapshot on the disk, or else in the bucket.
async fn newest_snapshot(config: &Config, env: &Environment) -> Result<Option<MetadataSnapshot>, ServeError> {
    let local = SnapshotFolder::read(&*env.fs, &config.storage.data.join("snapshots"))?.newest_intact();
    let Some(url) = config.storage.bucket.as_ref().filter(|_| local.is_none()) else { return Ok(local) };
    let is_new_disk = !has_metadata(config, env)?;
    let snapshots = open_snapshots(config, env)?.ok_or_else(|| {
        let key = identity::key_file(&config.storage.data);
        ServeError::Recovery(format!(
            "the snapshots in {url} need the site's key: set storage.key, or put it at {}",
            key.display()
        ))
    })?;
    match snapshots.fetch(is_new_disk).await.map_err(unreadable)? {
        None if is_new_disk => {
            Err(ServeError::Recovery(format!("{url} has no snapshot for this key: check the key and the prefix")))
        }
        found => Ok(found),
    }
}

/// Keeps a lone node with an empty disk from founding its site anew, which would push the site's snapshots out of the bucket.
pub(super) async fn refuse_lost_disk(config: &Config, env: &Environment) -> Result<(), ServeError> {
    if let Some(url) = &config.storage.bucket
        && config.cluster.database.is_none()
        && !has_metadata(config, env)?
        && let Some(snapshots) = open_snapshots(config, env)?
        && snapshots.exists().await.map_err(unreadable)?
    {
        return Err(ServeError::Recovery(format!(
            "{url} holds this site's data, and {} has no metadata: mount its disk, or run `portolan rebuild-index` to \
             start from the bucket's newest snapshot",
            config.storage.data.display()
        )));
    }
    Ok(())
}

fn has_metadata(config: &Config, env: &Environment) -> Result<bool, ServeError> {
    let data = &config.storage.data;
    let len = env.fs.file_len(&data.join(METADATA));
    Ok(len.map_err(|error| ServeError::Data(data.display().to_string(), error))?.is_some())
}

/// Opens the site's snapshots in the bucket; `None` if the node has no key.
fn open_snapshots(config: &Config, env: &Environment) -> Result<Option<BucketSnapshots>, ServeError> {
    let secret = match identity::secret(config.storage.key.as_deref(), &*env.fs, &config.storage.data, &env.entropy) {
        Err(IdentityError::Missing(_)) => return Ok(None),
        secret => secret?,
    };
    let scope = TaskScope::new();
    Ok(open_bucket(config, env, &scope)?
        .map(|bucket| bucket_snapshots(bucket, &secret, identity_files(config, env), &scope)))
}

fn unreadable(error: MetaError) -> ServeError {
    ServeError::Recovery(format!("the site's snapshots in the bucket can't be read: {error}"))
}
