//! `portolan rebuild-index`: rebuilds the metadata from the newest good snapshot and the blobs.

use storage::meta::redb::SnapshotFolder;

use super::opened_storage::{Absent, lock, make_directories};
use super::*;

/// Rebuilds the index while no node runs: from the newest good snapshot, then from the blobs.
pub fn rebuild_index(config: &Config, env: &Environment) -> Result<String, ServeError> {
    start_over(config, env)?;
    runtime()?.block_on(async {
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
fn start_over(config: &Config, env: &Environment) -> Result<(), ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
    let _lock = lock(fs, data)?;
    make_directories(fs, data).map_err(unusable)?;
    // A committed join is completed first.
    pre_join::complete(config, env)?;
    let snapshot = SnapshotFolder::read(fs, &data.join("snapshots"))?.newest_intact();
    // Before anything is moved: a snapshot's records are useless without the key that signed them.
    identity::open_by(config.storage.key.as_deref(), fs, data, &env.entropy, env.clock.now(), snapshot.is_some())?;
    let part = data.join(format!("{METADATA}.part"));
    if let Some(snapshot) = &snapshot {
        let file = fs.open(&part, Access::Create).map_err(unusable)?;
        snapshot.write_database(&file)?;
        file.sync().map_err(unusable)?;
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
