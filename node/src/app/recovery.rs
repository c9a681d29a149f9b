//! `portolan rebuild-index`: rebuilds the metadata from the newest good snapshot and the blobs.

use storage::meta::redb::{MetadataSnapshot, SnapshotFolder, mark_as_copy};
use storage::snapshots::BucketSnapshots;

use super::opened_storage::{Absent, bucket_snapshots, lock, make_directories, open_bucket};
use super::*;

/// Rebuilds the index while no node runs: from the newest good snapshot, then from the blobs.
pub fn rebuild_index(config: &Config, env: &Environment) -> Result<String, ServeError> {
    runtime()?.block_on(async {
        start_over(config, env).await?;
        let scope = TaskScope::new();
        let opened = OpenedStorage::open_with(config, env, &scope, Absent::MadeAgain)?;
        let model = Model::open(Arc::clone(&opened.store), scope.clone()).await?;
        model.make_library(&*env.entropy).await?;
        let rebuild = Rebuild::new(Arc::clone(&opened.store), scope.clone());
        let rebuild = rebuild.map_err(|error| MetaError::Engine(error.to_string()))?;
        let report = rebuild.run().await?;
        scope.stop(WORKERS_END).await;
        opened.engines.stop(WORKERS_END).await;
        Ok(report.to_string())
    })
}

/// Sets the metadata aside and puts the newest good snapshot, if there is one, in its place. The copy is whole and
/// durable before the old one loses its name; a crash in between leaves a directory no node starts on, and the next
/// rebuild begins anew.
async fn start_over(config: &Config, env: &Environment) -> Result<(), ServeError> {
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
    let (meta, aside) = (data.join(METADATA), data.join(format!("{SET_ASIDE}{:020}", env.clock.now().0)));
    if fs.file_len(&meta).map_err(unusable)?.is_some() {
        fs.rename(&meta, &aside).map_err(unusable)?;
    }
    if snapshot.is_some() {
        fs.rename(&part, &meta).map_err(unusable)?;
    }
    fs.sync_dir(data).map_err(unusable)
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
