//! A node joins a mesh with what it has: what it was moves aside into `earlier/`, whole, and is brought into the mesh from there
//! (`registry::migration`). Owns that folder, which is a data directory without content: the bytes stay where they are.
//!
//! It is decided when the new grants are durable beside the old ones. What follows is a row of renames and a new database, done
//! by whoever opens the data directory next, and again after a crash. Until it is decided nothing has changed.

use super::*;
use storage::meta::Author;

/// The folder.
const FOLDER: &str = "earlier";

/// Copies of the metadata, and what the caches hold: of no use beside other metadata.
const SNAPSHOTS: &str = "snapshots";
const CACHES: &str = "caches";

/// Pages of the old database kept in memory: it is read once, in order.
const CACHE: usize = 8 * 1024 * 1024;

/// Carries out what was decided, if anything was.
pub(super) fn complete(config: &Config, world: &World) -> Result<(), ServeError> {
    let (fs, data) = (&*world.fs, &config.storage.data);
    let Some(membership) = identity::decided(fs, data, &world.entropy)? else { return Ok(()) };
    let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
    let (aside, meta) = (data.join(FOLDER), data.join(METADATA));
    set_aside(fs, data, &aside).map_err(unusable)?;
    if fs.file_len(&meta).map_err(unusable)?.is_none() {
        let secret = identity::decided_secret(config.storage.key.as_deref(), fs, data, &world.entropy)?;
        let author = Author::new(secret, membership, Arc::clone(&world.entropy));
        RedbMeta::make(fs, &meta, config.storage.sync == config::Sync::On, &author)?;
    }
    Ok(identity::take_on(fs, data, &aside, &world.entropy)?)
}

/// Moves the metadata and what belongs to it. Once it has its new place, what has the old one is the new metadata.
fn set_aside(fs: &dyn FileSystem, data: &Path, aside: &Path) -> io::Result<()> {
    fs.create_dir_all(&aside.join(SNAPSHOTS))?;
    if fs.file_len(&aside.join(METADATA))?.is_some() {
        return Ok(());
    }
    // Of an earlier join, whose leftovers were not all removed: it would be taken for the key of what comes here now.
    let key = identity::key_file(aside);
    if fs.file_len(&key)?.is_some() {
        fs.remove_file(&key)?;
    }
    for entry in fs.list(&data.join(SNAPSHOTS))?.iter().filter(|entry| entry.kind == EntryKind::File) {
        fs.rename(&data.join(SNAPSHOTS).join(&entry.name), &aside.join(SNAPSHOTS).join(&entry.name))?;
    }
    if fs.file_len(&data.join(CACHES))?.is_some() {
        fs.rename(&data.join(CACHES), &aside.join(CACHES))?;
    }
    fs.rename(&data.join(METADATA), &aside.join(METADATA))?;
    fs.sync_dir(aside)?;
    fs.sync_dir(data)
}

/// Whether there is something that is still to be brought into the mesh.
pub(super) fn is_there(fs: &dyn FileSystem, data: &Path) -> io::Result<bool> {
    Ok(fs.file_len(&data.join(FOLDER).join(METADATA))?.is_some())
}

/// Opens what the node knew; `None`: it never joined, or all of it was brought. Its writer runs in `scope`.
pub(super) fn open(config: &Config, world: &World, scope: &TaskScope) -> Result<Option<Arc<RedbMeta>>, ServeError> {
    let (fs, data) = (&*world.fs, &config.storage.data);
    let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
    if !is_there(fs, data).map_err(unusable)? {
        return Ok(None);
    }
    let aside = data.join(FOLDER);
    // It is there when the node has another now.
    let old = identity::key_file(&aside);
    let had_another = fs.file_len(&old).map_err(unusable)?.is_some();
    let same = || config.storage.key.clone().unwrap_or_else(|| identity::key_file(data));
    let key = if had_another { old } else { same() };
    let author = identity::open_by(Some(&key), fs, &aside, &world.entropy, world.clock.now(), true)?;
    let options = OpenRedb {
        fs: Arc::clone(&world.fs),
        path: aside.join(METADATA),
        cache: CACHE,
        sync: config.storage.sync == config::Sync::On,
        health: Health::new(),
        author,
        scope: scope.clone(),
    };
    Ok(Some(Arc::new(RedbMeta::open(options)?)))
}

/// Removes the folder's files. The metadata goes first: without it there is nothing of before.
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
