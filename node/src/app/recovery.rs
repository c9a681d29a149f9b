//! Rebuilds the metadata from the newest good snapshot, the journal and the blobs: by `portolan rebuild-index`, or at the
//! start of a site that finds it damaged.

use site::membership::leaving::has_left;
use storage::meta::redb::{FileState, MetadataSnapshot, Progress, SnapshotFolder, mark_as_copy};
use storage::snapshots::BucketSnapshots;
use storage::store::recovery::Recovery;

use super::opened_storage::{Absent, bucket_snapshots, lock, lost_metadata, make_directories, open_bucket};
use super::saved_time::TimeFile;
use super::sites::knows_something;
use super::*;

/// A start verifies every page of a file up to this size, and only opens a larger one.
const MAX_VERIFIED: u64 = 128 << 20;
/// Exists during a rebuild from a snapshot, so that a node which is interrupted does not serve from the bare snapshot.
const HEALING: &str = "meta.healing";

/// Rebuilds the index while no node runs. Only damaged or older metadata is replaced.
pub fn rebuild_index(config: &Config, env: &Environment) -> Result<String, ServeError> {
    runtime()?.block_on(rebuild(config, env, false))
}

/// Rebuilds damaged or older metadata at a site of a mesh, from which its records return. A lone node refuses to start.
pub(super) async fn heal(config: &Config, env: &Environment) -> Result<(), ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let (mark, unusable) = (data.join(HEALING), |error| ServeError::Data(data.display().to_string(), error));
    let found = match examine_at_start(config, env) {
        Some(FileState::Damaged(cause)) => Some(cause),
        Some(FileState::Sound(progress)) => {
            newer_file(config, env, progress).map(|file| format!("{METADATA} is older than {file}"))
        }
        Some(FileState::Copy(_) | FileState::Unread) | None => None,
    };
    let is_begun = matches!(fs.file_len(&mark), Ok(Some(_)));
    let Some(cause) = found.or_else(|| is_begun.then(|| "its rebuild was interrupted".into())) else { return Ok(()) };
    let author = identity::open_by(config.storage.key.as_deref(), fs, data, &env.entropy, env.clock.now(), true)?;
    if author.membership().is_founder() && identity_files(config, env).had_peers() != Some(true) {
        return Err(if lost_metadata(fs, data).map_err(unusable)? {
            ServeError::NoMetadata(data.display().to_string())
        } else {
            ServeError::Recovery(format!(
                "the metadata is damaged: {cause}. Run `portolan rebuild-index`, which starts from the newest good copy"
            ))
        });
    }
    tracing::error!(cause, "the metadata is damaged: rebuilding it from a snapshot, the blobs and other sites");
    let report = rebuild(config, env, true).await?;
    tracing::warn!("{report}");
    Ok(())
}

/// Sets the damaged metadata of a node with a database aside. It then copies the database's, as a new node does.
pub(super) fn heal_replica(config: &Config, env: &Environment) -> Result<(), ServeError> {
    if let Some(FileState::Damaged(cause)) = examine_at_start(config, env) {
        tracing::error!(cause, "the metadata is damaged: copying it from the database");
        set_aside(config, env).map_err(|error| ServeError::Data(config.storage.data.display().to_string(), error))?;
    }
    Ok(())
}

/// Opening the node reports what else is wrong with the directory.
fn examine_at_start(config: &Config, env: &Environment) -> Option<FileState> {
    env.fs.list(&config.storage.data.join("identity")).ok().filter(|files| !files.is_empty())?;
    examine(config, env, if reopening::count() > 0 { u64::MAX } else { MAX_VERIFIED }).ok()?
}

/// Repairs the identity, and checks the metadata; `None` if there never was any. Every page is verified up to a size.
fn examine(config: &Config, env: &Environment, max_verified: u64) -> Result<Option<FileState>, ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let (path, unusable) = (data.join(METADATA), |error| ServeError::Data(data.display().to_string(), error));
    let _lock = lock(fs, data)?;
    pre_join::complete(config, env)?;
    if identity::secret(config.storage.key.as_deref(), fs, data, &env.entropy).is_ok() {
        identity_files(config, env).repair()?;
    }
    if lost_metadata(fs, data).map_err(unusable)? {
        return Ok(Some(FileState::Damaged("its file is missing or empty".into())));
    }
    let Some(len) = fs.file_len(&path).map_err(unusable)? else { return Ok(None) };
    Ok(Some(FileState::of(fs.open(&path, Access::Read).map_err(unusable)?, len <= max_verified)))
}

/// The file beside the metadata that has come further than it, if any.
fn newer_file(config: &Config, env: &Environment, own: Progress) -> Option<&'static str> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let _lock = lock(fs, data).ok().filter(|_| config.storage.sync == config::Sync::On)?;
    // A join begins new metadata beside the old log. Its events go on from the log's last when it is first opened.
    if own.events == 0 && (pre_join::was_unused(fs, data) || pre_join::is_there(fs, data).ok()?) {
        return None;
    }
    if AuditLog::open(Arc::clone(&env.fs), data.join("audit"), Health::new()).is_ok_and(|log| log.last() > own.events) {
        return Some("the audit log");
    }
    fs.file_len(&data.join(METADATA)).ok()?.filter(|len| *len <= MAX_VERIFIED)?;
    let snapshot = SnapshotFolder::read(fs, &data.join("snapshots")).ok()?.newest_intact()?;
    (snapshot.progress()? > own).then_some("its newest snapshot")
}

/// With `is_unattended`, the site serves no client until it has caught up: the snapshot may lack a block or a revocation.
async fn rebuild(config: &Config, env: &Environment, is_unattended: bool) -> Result<String, ServeError> {
    let env = &Environment { clock: Arc::<CorrectedClock>::clone(&TimeFile::open(config, env).clock), ..env.clone() };
    let (fs, data) = (&*env.fs, &config.storage.data);
    let (mark, unusable) = (data.join(HEALING), |error| ServeError::Data(data.display().to_string(), error));
    let state = examine(config, env, u64::MAX)?.filter(|state| !matches!(state, FileState::Damaged(_)));
    let origin = start_from_newest(config, env, state).await?;
    let is_sound = origin.is_none();
    let mut origin = origin.unwrap_or_else(|| {
        format!("{METADATA} is intact, and was kept. To start from an older snapshot, move it away first")
    });
    if is_unattended {
        fs.open(&mark, Access::Create).and_then(|_| fs.sync_dir(data)).map_err(unusable)?;
    }
    let scope = TaskScope::new();
    let opened = OpenedStorage::open_with(config, env, &scope, Absent::MadeAgain).map_err(|error| {
        if is_sound && let ServeError::Meta(cause) = &error {
            return ServeError::Recovery(format!("{cause}. To start from a snapshot, move {METADATA} away first"));
        }
        error
    })?;
    let is_replaced = fs.file_len(&mark).map_err(unusable)?.is_some();
    let (store, meta) = (&opened.store, opened.store.meta());
    let mut is_journal_complete = false;
    if !is_replaced {
        meta.resume_journal(store.due()).await?;
    } else if meta.replay_journal(env.clock.now(), store.due()).await? {
        is_journal_complete = true;
        origin += "\nall changes of projects, accounts, rules and blocks are back from the journal";
    } else {
        origin += "\nthe journal is incomplete, so access that was ended may work again: repeat the last changes that \
                   `portolan audit list` shows, unless another site has them";
    }
    if is_unattended && has_left(meta)? {
        return Err(MetaError::Damaged("this site has left its mesh, so only its snapshot is left".into()).into());
    }
    let is_in_mesh = is_unattended || !meta.membership().is_founder() || meta.trust().nodes().count() > 1;
    // A lone node has no site to catch up with, so its pushes are put back at once.
    let puts_back = is_replaced && (!is_in_mesh || has_left(meta)?);
    if is_unattended {
        store.set_instance(&data_directory::instance(data));
    }
    if is_unattended || puts_back {
        registry::healing::begin(store, puts_back).await?;
    } else {
        registry::healing::skip_catch_up(meta).await?;
    }
    if is_unattended || store.recovery()?.is_some_and(|it| it.is_pending) {
        site::membership::set_catching_up(meta, is_unattended).await?;
    }
    if is_in_mesh && is_replaced {
        store.set_recovery(Recovery { at: env.clock.now(), is_pending: true, is_restore: false }).await?;
    }
    let log = Audit::new(AuditParts {
        log: opened.audit,
        fs: Arc::clone(&env.fs),
        dir: data.join("audit"),
        sync: config.storage.sync == config::Sync::On,
        store: Arc::clone(store),
        clock: Arc::clone(&env.clock),
        scope: scope.clone(),
    });
    if is_replaced && let Err(error) = registry::undone_deletes::find(meta, &log).await {
        origin += &format!("\ndeleted images may be back, and the audit log can't name them: {error}");
    }
    let model = Model::open(Arc::clone(store), scope.clone())?;
    if meta.membership().is_founder() && !is_unattended {
        model.make_library(&*env.entropy).await?;
    }
    let project = model.read(model::ModelSnapshot::project_for_recovery).ok_or(ModelError::Absent("project"))?;
    let rebuild = Rebuild::new(Arc::clone(store), scope.clone(), &project);
    let mut rebuild = rebuild.map_err(|error| MetaError::Engine(error.to_string()))?;
    let report = if is_unattended {
        // Other sites may know the newer manifests, and the project lost-found.
        rebuild.rows_only().await?
    } else if puts_back {
        rebuild.prepare().await?;
        let put_back = registry::healing::put_back_alone(store, &model, &log, &scope, is_journal_complete);
        origin += &match Box::pin(put_back).await? {
            0 => "\nthe later pushes that the audit log has are back, with their tags".to_owned(),
            lost => format!("\n{lost} later pushes could not be put back: `portolan problem list` names them"),
        };
        rebuild.sweep().await?
    } else {
        if is_replaced {
            origin += "\nlater tags and deletes of images return only from other sites";
        }
        rebuild.run().await?
    };
    drop(log);
    scope.stop(WORKERS_END).await;
    opened.engines.stop(WORKERS_END).await;
    if is_replaced {
        fs.remove_file(&mark).map_err(unusable)?;
    }
    Ok(if is_unattended { origin } else { format!("{}\n{origin}", report.describe(&project)) })
}

/// Sets the metadata aside and puts the newest good snapshot, if there is one, in its place. The copy is whole and
/// durable before the old one loses its name; a crash in between leaves a directory no node starts on, and the next
/// rebuild begins anew. Returns a sentence on what it did, or `None` if the `sound` file is the newest copy.
async fn start_from_newest(
    config: &Config,
    env: &Environment,
    sound: Option<FileState>,
) -> Result<Option<String>, ServeError> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
    let _lock = lock(fs, data)?;
    make_directories(fs, data).map_err(unusable)?;
    let snapshot = newest_snapshot(config, env).await?;
    let is_newest = |own| Some(own) >= snapshot.as_ref().and_then(MetadataSnapshot::progress);
    if sound.is_some_and(|file| file.progress().is_none_or(is_newest)) {
        return Ok(None);
    }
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

    let mut done = String::from(if snapshot.is_some() {
        "the metadata comes from the newest snapshot"
    } else {
        "there is no snapshot, so all that is older than the journal and the audit log returns only from other sites"
    });
    if let Some(aside) = set_aside(config, env).map_err(unusable)? {
        done += &format!("; the former file is now {}", aside.display());
    }
    if snapshot.is_some() {
        fs.rename(&part, &data.join(METADATA)).map_err(unusable)?;
    }
    fs.sync_dir(data).map_err(unusable)?;
    Ok(Some(done))
}

/// Renames the metadata, and returns its new path. Of earlier such files the first stays, so that they fill no disk.
fn set_aside(config: &Config, env: &Environment) -> io::Result<Option<PathBuf>> {
    let (fs, data) = (&*env.fs, &config.storage.data);
    if fs.file_len(&data.join(METADATA))?.is_none() {
        return Ok(None);
    }
    let mut earlier =
        Vec::from_iter(fs.list(data)?.into_iter().map(|it| it.name).filter(|name| name.starts_with(SET_ASIDE)));
    earlier.sort_unstable();
    earlier.iter().skip(1).try_for_each(|name| fs.remove_file(&data.join(name)))?;
    let aside = data.join(format!("{SET_ASIDE}{:020}", env.clock.now().0));
    fs.rename(&data.join(METADATA), &aside).map(|()| Some(aside))
}

/// Finds the newest intact snapshot on the disk and in the bucket.
async fn newest_snapshot(config: &Config, env: &Environment) -> Result<Option<MetadataSnapshot>, ServeError> {
    let local = SnapshotFolder::read(&*env.fs, &config.storage.data.join("snapshots"))?.newest_intact();
    let Some(url) = &config.storage.bucket else { return Ok(local) };
    let is_new_disk = local.is_none() && !knows_something(config, env)?;
    let snapshots = open_snapshots(config, env)?.ok_or_else(|| {
        let key = identity::key_file(&config.storage.data);
        ServeError::Recovery(format!(
            "the snapshots in {url} need the site's key: set storage.key, or put it at {}",
            key.display()
        ))
    })?;
    match snapshots.fetch(is_new_disk).await {
        Err(MetaError::Damaged(_)) if !is_new_disk => Ok(local),
        Err(error) => Err(unreadable(error)),
        Ok(None) if is_new_disk => {
            Err(ServeError::Recovery(format!("{url} has no snapshot for this key: check the key and the prefix")))
        }
        Ok(found) => Ok(found.into_iter().chain(local).max_by_key(MetadataSnapshot::progress)),
    }
}

/// Keeps a lone node with an empty disk from founding its site anew, which would push the site's snapshots out of the bucket.
pub(super) async fn refuse_lost_disk(config: &Config, env: &Environment) -> Result<(), ServeError> {
    if let Some(url) = &config.storage.bucket
        && config.cluster.database.is_none()
        && !knows_something(config, env)?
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
