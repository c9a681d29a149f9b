//! Joining a mesh with existing data: the node's old metadata moves whole into `earlier/`, and is imported into the
//! mesh from there (`admin::Migration`). This module owns that folder, which is a data directory without content:
//! the blobs stay where they are.
//!
//! The join commits when the new grants are durable beside the old ones; until then nothing has changed. A series of
//! renames and a new database follow. The next process to open the data directory does that, and repeats it after a
//! crash.

use storage::meta::Author;

use super::*;

const FOLDER: &str = "earlier";

/// Metadata snapshots and the cache index, which are useless with other metadata.
const SNAPSHOTS: &str = "snapshots";
const CACHES: &str = "caches";

/// Pages of the old database kept in memory: it is read once, in order.
const CACHE: usize = 8 * 1024 * 1024;

/// Exists from the stop of an unused node that has joined until its next start: its old metadata is not migrated.
const UNUSED: &str = "earlier.unused";

/// Marks the metadata of a stopping node as unused, if the node has joined a mesh.
pub(super) fn mark_unused(config: &Config, env: &Environment, is_unused: impl Fn() -> bool) -> io::Result<()> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    if matches!(identity::decided(fs, data, &env.entropy), Ok(Some(_))) && is_unused() {
        fs.open(&data.join(UNUSED), Access::Create)?;
    }
    Ok(())
}

pub(super) fn was_unused(fs: &dyn FileSystem, data: &Path) -> bool {
    matches!(fs.file_len(&data.join(UNUSED)), Ok(Some(_)))
}

pub(super) fn remove_mark(fs: &dyn FileSystem, data: &Path) -> io::Result<()> {
    if was_unused(fs, data) { fs.remove_file(&data.join(UNUSED)).and_then(|()| fs.sync_dir(data)) } else { Ok(()) }
}

/// Completes a committed join, if there is one.
pub(super) fn complete(config: &Config, env: &Environment) -> Result<(), ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    take_on(config, env)?;
    if was_unused(fs, data) {
        forget(fs, data).map_err(|error| ServeError::Data(data.display().to_string(), error))?;
    }
    Ok(())
}

fn take_on(config: &Config, env: &Environment) -> Result<(), ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let Some(membership) = identity::decided(fs, data, &env.entropy)? else { return Ok(()) };
    let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
    let (aside, meta) = (data.join(FOLDER), data.join(METADATA));
    set_aside(fs, data, &aside).map_err(unusable)?;
    if fs.file_len(&meta).map_err(unusable)?.is_none() {
        let secret = identity::decided_secret(config.storage.key.as_deref(), fs, data, &env.entropy)?;
        let author = Author::new(secret, membership, Arc::clone(&env.entropy));
        MetaStore::make(fs, &meta, config.storage.sync == config::Sync::On, &author)?;
    }
    Ok(identity::take_on(fs, data, &aside, &env.entropy)?)
}

/// Moves the metadata and its related files aside. Once it has moved, any file at its old path is the new metadata.
fn set_aside(fs: &dyn FileSystem, data: &Path, aside: &Path) -> io::Result<()> {
    fs.create_dir_all(&aside.join(SNAPSHOTS))?;
    if fs.file_len(&aside.join(METADATA))?.is_some() {
        return Ok(());
    }
    // A key left over from an earlier join would be mistaken for the key of the data that moves here now.
    let key = identity::key_file(aside);
    if fs.file_len(&key)?.is_some() {
        fs.remove_file(&key)?;
    }
    for entry in fs.list(&data.join(SNAPSHOTS))?.iter().filter(|entry| entry.kind == EntryKind::File) {
        fs.rename(&data.join(SNAPSHOTS).join(&entry.name), &aside.join(SNAPSHOTS).join(&entry.name))?;
    }
    for name in [CACHES, storage::layout::SPARE] {
        if fs.file_len(&data.join(name))?.is_some() {
            fs.rename(&data.join(name), &aside.join(name))?;
        }
    }
    fs.rename(&data.join(METADATA), &aside.join(METADATA))?;
    fs.sync_dir(aside)?;
    fs.sync_dir(data)
}

/// Whether pre-join data still has to be imported into the mesh.
pub(super) fn is_there(fs: &dyn FileSystem, data: &Path) -> io::Result<bool> {
    Ok(fs.file_len(&data.join(FOLDER).join(METADATA))?.is_some())
}

/// Opens the pre-join metadata; `None`: the node never joined, or all of it was imported. Its writer runs in `scope`.
pub(super) fn open(
    config: &Config,
    env: &Environment,
    scope: &TaskScope,
) -> Result<Option<Arc<MetaStore>>, ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
    if !is_there(fs, data).map_err(unusable)? {
        return Ok(None);
    }
    let aside = data.join(FOLDER);
    // This file exists if the node has changed its key.
    let old = identity::key_file(&aside);
    let had_another = fs.file_len(&old).map_err(unusable)?.is_some();
    let same = || config.storage.key.clone().unwrap_or_else(|| identity::key_file(data));
    let key = if had_another { old } else { same() };
    let author = identity::open_by(Some(&key), fs, &aside, &env.entropy, env.clock.now(), true)?;
    let options = OpenMetaStore {
        fs: Arc::clone(&env.fs),
        path: aside.join(METADATA),
        cache: CACHE,
        sync: config.storage.sync == config::Sync::On,
        health: Health::new(),
        author,
        scope: scope.clone(),
    };
    Ok(Some(Arc::new(MetaStore::open(options)?)))
}

/// Removes the folder's files. The metadata goes first, because without it the pre-join data counts as gone.
pub(super) fn forget(fs: &dyn FileSystem, data: &Path) -> io::Result<()> {
    let aside = data.join(FOLDER);
    if fs.file_len(&aside.join(METADATA))?.is_some() {
        fs.remove_file(&aside.join(METADATA))?;
        fs.sync_dir(&aside)?;
    }
    for folder in [aside.join(SNAPSHOTS), aside.join("identity"), aside] {
        for entry in fs.list(&folder)?.iter().filter(|entry| entry.kind == EntryKind::File) {
            fs.remove_file(&folder.join(&entry.name))?;
        }
    }
    Ok(())
}
