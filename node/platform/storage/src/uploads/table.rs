//! The table of sessions and their writers, shared by all uploads.
//!
//! The table is in memory; sidecars are its copy on disk, read once, at start. A crash loses everything after a
//! session's last sidecar. A sidecar is written at the end of each request of a session, and every 64 MiB by default
//! within a `PATCH` without `Content-Range`. Other requests are lost whole, since their clients repeat them from the
//! start.
//!
//! A [`Claim`] is the exclusive right to one session, and is responsible for cleaning up its files. It moves with the
//! writer: `Writer` → `Pen` → `StagedBlob`.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use protocol::io::{Access, Clock, Entropy, EntryKind, File, FileSystem};
use protocol::{Algorithm, ContentRoot, Digest, ProjectName, Timestamp};
use tokio::sync::{Notify, oneshot};

use super::buffers::Buffers;
use super::record::Record;
use super::session::{NewUpload, SessionInfo, UploadId};
use super::{OpenUploads, StagingError, UploadLimits};
use crate::{DiskSpace, Health};

/// Longest sidecar read: names, two hash states and a tree of 2^40 groups fit ten times.
const SIDECAR_MAX: u64 = 64 * 1024;

/// The default number of bytes between two checkpoints within a request.
const CHECKPOINT: u64 = 64 << 20;

/// The idle time after which an empty session may be evicted for a new one of the same principal. Longer than any
/// client waits between POST and its first byte, and short enough that disconnected clients lock nobody out.
const FORGOTTEN: Duration = Duration::from_secs(5 * 60);

/// The state shared by all uploads of a node.
#[derive(Debug)]
pub(super) struct Home {
    pub(super) fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    pub(super) clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    pub(super) scope: TaskScope,
    pub(super) health: Health,
    pub(super) room: DiskSpace,
    pub(super) limits: UploadLimits,
    table: Mutex<Table>,
    /// Notified whenever a claim ends.
    pub(super) released: Notify,
    pub(super) buffers: Buffers,
}

#[derive(Debug, Default)]
struct Table {
    sessions: HashMap<UploadId, Entry>,
    by_principal: HashMap<Arc<str>, u64>,
    /// The number of the node's own downloads. They have a separate limit, or failing upstreams would lock clients out.
    downloads: u64,
    turns: u64,
}

#[derive(Debug)]
struct Entry {
    record: Arc<Record>,
    once: bool,
    in_use: Option<InUse>,
    /// The time of its last release. Monotonic, so that a wall clock change does not make it look abandoned.
    rests_since: Duration,
}

#[derive(Debug)]
struct InUse {
    turn: u64,
    /// Its writer was dropped, and its disk work is finishing.
    draining: bool,
    /// The offset that its writer has reached, which may be past the last checkpoint.
    written: u64,
}

/// A new session, claimed.
#[derive(Debug)]
pub(super) struct Registered {
    pub(super) claim: Claim,
    pub(super) record: Arc<Record>,
    /// The session evicted for it: removed from the table, with its files still to be discarded. If it is only dropped,
    /// the next start removes them, as after a crash.
    pub(super) given_up: Option<Claim>,
}

/// The outcome of claiming a session.
#[derive(Debug)]
pub(super) enum Claimed {
    Here(Claim, Arc<Record>),
    /// Wait for [`Home::released`] and retry.
    Draining,
}

impl Table {
    /// Evicts the longest idle session of the project with the most sessions, if that leaves it no fewer than `project`
    /// then has. Robots are cheap, so with only a per-principal limit one project could keep all others from pushing.
    fn take_from_fullest(&mut self, project: &str) -> Option<Arc<Record>> {
        let pushes = || self.sessions.values().filter(|entry| !is_download(&entry.record.info.principal));
        let mut counts: HashMap<&str, u64> = HashMap::new();
        pushes().for_each(|entry| *counts.entry(entry.record.info.repository.project_str()).or_default() += 1);
        let count = |project: &str| counts.get(project).copied().unwrap_or_default();
        let resting = pushes().filter(|entry| entry.in_use.is_none());
        let ranked = resting.map(|entry| (count(entry.record.info.repository.project_str()), entry));
        let (most, entry) = ranked.max_by_key(|(count, entry)| (*count, std::cmp::Reverse(entry.rests_since)))?;
        let record = (most > count(project) + 1).then(|| Arc::clone(&entry.record))?;
        self.remove(&record.info.id);
        Some(record)
    }

    fn insert(&mut self, entry: Entry) {
        *self.by_principal.entry(Arc::clone(&entry.record.info.principal)).or_default() += 1;
        self.downloads += u64::from(is_download(&entry.record.info.principal));
        self.sessions.insert(entry.record.info.id.clone(), entry);
    }

    /// Evicts the principal's longest abandoned session, if any. Scans all sessions, so call it only for a principal at
    /// its limit.
    fn take_forgotten(&mut self, principal: &str, now: Duration) -> Option<Arc<Record>> {
        let forgotten = self.sessions.iter().filter(|(_, entry)| {
            &*entry.record.info.principal == principal
                && entry.record.info.offset == 0
                && entry.in_use.is_none()
                && now.saturating_sub(entry.rests_since) >= FORGOTTEN
        });
        let (_, id) = forgotten.map(|(id, entry)| (entry.rests_since, id)).min()?;
        let id = id.clone();
        self.remove(&id).map(|entry| entry.record)
    }

    /// Evicts the longest idle download, whose bytes can be fetched again.
    fn take_download(&mut self) -> Option<Arc<Record>> {
        let resting = self
            .sessions
            .iter()
            .filter(|(_, entry)| is_download(&entry.record.info.principal) && entry.in_use.is_none() && !entry.once);
        let (_, id) = resting.map(|(id, entry)| (entry.rests_since, id)).min()?;
        let id = id.clone();
        self.remove(&id).map(|entry| entry.record)
    }

    fn remove(&mut self, id: &UploadId) -> Option<Entry> {
        let entry = self.sessions.remove(id)?;
        let principal = &entry.record.info.principal;
        self.downloads -= u64::from(is_download(principal));
        if let Some(count) = self.by_principal.get_mut(principal) {
            *count -= 1;
            if *count == 0 {
                self.by_principal.remove(principal);
            }
        }
        Some(entry)
    }

    fn turn(&mut self) -> InUse {
        self.turns += 1;
        InUse { turn: self.turns, draining: false, written: 0 }
    }
}

/// Whether a session is the node's own download. No account name contains NUL.
fn is_download(principal: &str) -> bool {
    principal.starts_with('\0')
}

impl Home {
    /// Recovers the sessions of an earlier process, and removes leftovers of other uploads.
    pub(super) fn open(open: OpenUploads) -> io::Result<Self> {
        let OpenUploads { fs, dir, clock, entropy, scope, health, room, limits } = open;
        fs.create_dir_all(&dir)?;
        let (table, released) = (Mutex::default(), Notify::new());
        let buffers = Buffers::new();
        let home = Self { fs, dir, clock, entropy, scope, health, room, limits, table, released, buffers };
        home.recover()?;
        Ok(home)
    }

    /// Lists the sessions of an earlier process again, unless they have expired or their file is too short, and removes the
    /// files of all other uploads. The bytes are checked when a session is used.
    fn recover(&self) -> io::Result<()> {
        let files: HashMap<String, u64> = self
            .fs
            .list(&self.dir)?
            .into_iter()
            .filter(|entry| entry.kind == EntryKind::File)
            .map(|entry| (entry.name, entry.len))
            .collect();
        let now = self.clock.now();
        for name in files.keys().filter(|name| name.ends_with(".session")) {
            let Some(record) = self.read_sidecar(name) else { continue };
            let whole = record.info.offset <= files.get(record.info.id.as_str()).copied().unwrap_or(0);
            if whole && record.info.expires > now {
                let rests_since = self.clock.monotonic();
                let record = Arc::new(record);
                self.table().insert(Entry { record, once: false, in_use: None, rests_since });
            }
        }
        for name in files.keys() {
            if !self.belongs(name) {
                tracing::debug!(%name, "removing what an upload left");
                self.fs.remove_file(&self.dir.join(name))?;
            }
        }
        Ok(())
    }

    /// Whether to keep a file: it belongs to a recovered session, or is not an upload file at all.
    fn belongs(&self, name: &str) -> bool {
        let (stem, kind) = name.split_once('.').unwrap_or((name, ""));
        let Ok(id) = stem.parse::<UploadId>() else { return true };
        let table = self.table();
        let Some(entry) = table.sessions.get(&id) else { return false };
        match kind {
            "session" => true,
            // At offset 0 it has nothing worth keeping, and it may be a hard link to a blob.
            "" => entry.record.info.offset > 0,
            // The tree is rebuilt from the bytes.
            _ => false,
        }
    }

    fn read_sidecar(&self, name: &str) -> Option<Record> {
        let id = name.strip_suffix(".session")?.parse().ok()?;
        let file = self.fs.open(&self.dir.join(name), Access::Read).ok()?;
        let len = file.len().ok().filter(|len| *len <= SIDECAR_MAX)?;
        let mut bytes = vec![0; usize::try_from(len).ok()?];
        // If it was truncated meanwhile, its hash check fails.
        file.read_full_at(&mut bytes, 0).ok()?;
        Record::decode(id, &bytes)
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Runs blocking work. If the caller is gone, the result is dropped before the scope counts the work as done, so
    /// claims are released by then.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> Result<T, StagingError> + Send + 'static,
    ) -> Result<T, StagingError> {
        let (tell, mut told) = oneshot::channel();
        self.scope.run_blocking(name, move || drop(tell.send(work()))).await?;
        told.try_recv().map_err(io::Error::other)?
    }

    pub(super) fn new_id(&self) -> UploadId {
        UploadId::random(&*self.entropy)
    }

    pub(super) fn data_path(&self, id: &UploadId) -> PathBuf {
        self.dir.join(id.as_str())
    }

    pub(super) fn path(&self, id: &UploadId, kind: &str) -> PathBuf {
        self.dir.join(format!("{id}.{kind}"))
    }

    /// # Errors
    /// [`StagingError::ReadOnly`].
    pub(super) fn check_health(&self) -> Result<(), StagingError> {
        self.health.read_only().map_or(Ok(()), |why| Err(StagingError::ReadOnly(why.cause.clone())))
    }

    /// # Errors
    /// [`StagingError::ReadOnly`], [`StagingError::Full`].
    pub(super) fn check_room(&self) -> Result<(), StagingError> {
        self.check_health()?;
        self.room.admit().map_err(StagingError::Full)
    }

    /// Returns the expiry of a session created at `created`, if it stays idle from now on.
    pub(super) fn expiry(&self, created: Timestamp) -> Timestamp {
        self.clock.now().plus(self.limits.idle).min(created.plus(self.limits.age))
    }

    /// Registers a new session, claimed by the caller. A principal at its limit evicts its longest abandoned session;
    /// otherwise clients that disconnect after POST would lock it out until those expire.
    pub(super) fn register(self: &Arc<Self>, begin: NewUpload, once: bool) -> Result<Registered, StagingError> {
        self.check_room()?;
        let created = self.clock.now();
        let record = Arc::new(Record::new(self.new_id(), begin, created, self.expiry(created)));
        let rests_since = self.clock.monotonic();
        let mut table = self.table();
        let principal = &record.info.principal;
        let is_download = is_download(principal);
        let own = table.by_principal.get(principal).copied().unwrap_or(0) >= self.limits.per_principal;
        let alike = if is_download { table.downloads } else { table.sessions.len() as u64 - table.downloads };
        let given_up = if is_download && alike >= self.limits.sessions {
            let rested = table.take_download().ok_or(StagingError::TooMany { limit: self.limits.sessions })?;
            Some(Claim::new(self, &rested, false, 0))
        } else if !own && alike >= self.limits.sessions {
            let taken = table.take_from_fullest(record.info.repository.project_str());
            let taken = taken.ok_or(StagingError::TooMany { limit: self.limits.sessions })?;
            Some(Claim::new(self, &taken, false, 0))
        } else if own {
            let forgotten = table.take_forgotten(principal, rests_since);
            let forgotten = forgotten.ok_or(StagingError::TooMany { limit: self.limits.per_principal })?;
            Some(Claim::new(self, &forgotten, false, 0))
        } else {
            None
        };
        let in_use = table.turn();
        let claim = Claim::new(self, &record, once, in_use.turn);
        table.insert(Entry { record: Arc::clone(&record), once, in_use: Some(in_use), rests_since });
        Ok(Registered { claim, record, given_up })
    }

    /// Claims files outside any session. They can't be looked up, and are removed when the claim is dropped.
    pub(super) fn loose(self: &Arc<Self>, algorithm: Algorithm) -> Result<(Claim, Arc<Record>), StagingError> {
        // The principal and repository are never read.
        let repository = "staged".parse().map_err(io::Error::other)?;
        let begin = NewUpload { principal: "".into(), repository, algorithm };
        let now = self.clock.now();
        let record = Arc::new(Record::new(self.new_id(), begin, now, now));
        Ok((Claim::new(self, &record, true, 0), record))
    }

    pub(super) fn info(&self, id: &UploadId) -> Result<SessionInfo, StagingError> {
        let now = self.clock.now();
        let table = self.table();
        let entry = table.sessions.get(id).filter(|entry| !entry.once && !entry.expired(now));
        entry.map(|entry| entry.record.info.clone()).ok_or(StagingError::Unknown)
    }

    /// Claims a session nobody is writing to.
    pub(super) fn claim(self: &Arc<Self>, id: &UploadId, expired: bool) -> Result<Claimed, StagingError> {
        let now = self.clock.now();
        let mut table = self.table();
        let in_use = table.turn();
        let entry = table.sessions.get_mut(id).filter(|entry| !entry.once && entry.expired(now) == expired);
        let entry = entry.ok_or(StagingError::Unknown)?;
        match &entry.in_use {
            Some(InUse { draining: true, .. }) => return Ok(Claimed::Draining),
            Some(InUse { draining: false, .. }) => return Err(StagingError::Busy),
            None => {}
        }
        let claim = Claim::new(self, &entry.record, false, in_use.turn);
        entry.in_use = Some(in_use);
        Ok(Claimed::Here(claim, Arc::clone(&entry.record)))
    }

    /// Returns a principal's most advanced session without a writer.
    pub(super) fn furthest(&self, principal: &str) -> Option<UploadId> {
        let now = self.clock.now();
        let table = self.table();
        let own = table.sessions.iter().filter(|(_, entry)| {
            &*entry.record.info.principal == principal && entry.in_use.is_none() && !entry.once && !entry.expired(now)
        });
        own.max_by_key(|(_, entry)| entry.record.info.offset).map(|(id, _)| id.clone())
    }

    /// Returns the expired sessions without a writer.
    pub(super) fn expired(&self) -> Vec<UploadId> {
        let now = self.clock.now();
        let table = self.table();
        table.sessions.iter().filter(|(_, entry)| entry.expired(now)).map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn record_progress(&self, info: &SessionInfo) {
        if let Some(in_use) = self.table().sessions.get_mut(&info.id).and_then(|entry| entry.in_use.as_mut()) {
            in_use.written = info.offset;
        }
    }

    pub(super) fn pushes(&self, of: Option<&ProjectName>) -> Vec<(SessionInfo, Option<Duration>)> {
        let (now, mut found) = (self.clock.monotonic(), Vec::new());
        for Entry { record, in_use, rests_since, .. } in self.table().sessions.values() {
            let info = &record.info;
            if !is_download(&info.principal) && of.is_none_or(|of| of.as_str() == info.repository.project_str()) {
                let offset = info.offset.max(in_use.as_ref().map_or(0, |it| it.written));
                let idle = in_use.is_none().then(|| now.saturating_sub(*rests_since));
                found.push((SessionInfo { offset, ..info.clone() }, idle));
            }
        }
        found
    }

    pub(super) fn count(&self) -> u64 {
        self.table().sessions.len() as u64
    }

    /// Writes a session's sidecar, which currently holds `before`. The first checkpoint is appended, since most uploads
    /// have no other, and ext4 flushes a file that replaces another. Later ones are written beside it and renamed over
    /// it.
    pub(super) fn write_sidecar(&self, record: &Record, before: Option<&Record>) -> Result<(), StagingError> {
        let bytes = record.encode().map_err(io::Error::other)?;
        let path = self.path(&record.info.id, "session");
        let Some(before) = before else {
            let file = self.fs.open(&path, Access::CreateNew);
            return file.and_then(|file| file.write_all_at(&bytes, 0)).map_err(StagingError::disk);
        };
        if before.info.offset == 0 {
            let end = before.encode().map_err(io::Error::other)?.len() as u64;
            // Never append after a partial record.
            if let Some(file) = self.fs.open(&path, Access::Write).ok().filter(|file| file.len().ok() == Some(end)) {
                return file.write_all_at(&bytes, end).map_err(StagingError::disk);
            }
        }
        let new = self.path(&record.info.id, "session-new");
        let file = self.fs.open(&new, Access::Create).map_err(StagingError::disk)?;
        file.set_len(0)?;
        file.write_all_at(&bytes, 0).map_err(StagingError::disk)?;
        self.fs.rename(&new, &path).map_err(StagingError::disk)
    }

    fn remove(&self, path: PathBuf) {
        match self.fs.remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                // The next start removes files without a sidecar.
                tracing::warn!(path = %path.display(), %error, "could not remove a file of an upload");
            }
            _ => {}
        }
    }
}

impl Entry {
    fn expired(&self, now: Timestamp) -> bool {
        self.in_use.is_none() && self.record.info.expires <= now
    }
}

/// The exclusive right to a session. Dropping it returns the session to its last checkpoint, or removes a
/// single-request session.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) home: Arc<Home>,
    /// The stored blob of which this is a copy. Bytes with its root have its digest, so that is not computed again.
    pub(super) original: Option<Box<(Digest, ContentRoot)>>,
    id: UploadId,
    turn: u64,
    once: bool,
    /// Whether the current request is all-or-nothing.
    whole: bool,
    /// Bytes of one request between two sidecars.
    every: u64,
    /// Whether files may exist that must be removed with a single-request session.
    touched: bool,
    /// The file being written, so that an interrupted request's bytes after the checkpoint can be truncated.
    written: Option<Arc<dyn File>>,
    settled: bool,
}

impl Claim {
    fn new(home: &Arc<Home>, record: &Record, once: bool, turn: u64) -> Self {
        Self {
            home: Arc::clone(home),
            id: record.info.id.clone(),
            turn,
            once,
            original: None,
            whole: once,
            every: CHECKPOINT,
            touched: false,
            written: None,
            settled: false,
        }
    }

    pub(super) const fn turn(&self) -> u64 {
        self.turn
    }

    pub(super) const fn is_once(&self) -> bool {
        self.once
    }

    /// Whether an interrupted request may keep its partial progress.
    pub(super) const fn takes_parts(&self) -> bool {
        !self.whole
    }

    /// Makes the request all-or-nothing.
    pub(super) const fn take_whole(&mut self) {
        self.whole = true;
    }

    /// The bytes between two checkpoints of a request that makes any.
    pub(super) const fn every(&self) -> u64 {
        self.every
    }

    /// Sets the number of bytes between checkpoints.
    pub(super) const fn save_every(&mut self, bytes: u64) {
        self.every = bytes;
    }

    /// Records that files may exist.
    pub(super) const fn touch(&mut self) {
        self.touched = true;
    }

    /// Registers `data` as the file being written. It must be this session's own file, and not a hard link to a blob.
    pub(super) fn writes_to(&mut self, data: &Arc<dyn File>) {
        self.written = Some(Arc::clone(data));
    }

    /// Marks the file as complete. It may become a blob, so it is no longer truncated.
    pub(super) fn wrote(&mut self) {
        self.written = None;
    }

    /// Truncates the file to the checkpoint.
    fn cut(&self) {
        let Some(data) = &self.written else { return };
        let Some(offset) = self.home.table().sessions.get(&self.id).map(|entry| entry.record.info.offset) else {
            return;
        };
        if data.len().is_ok_and(|len| len > offset)
            && let Err(error) = data.set_len(offset)
        {
            tracing::warn!(upload = %self.id, %error, "an upload's file could not be truncated to its checkpoint");
        }
    }

    /// Replaces the session's state.
    pub(super) fn update(&self, record: Arc<Record>) {
        if let Some(entry) = self.home.table().sessions.get_mut(&self.id) {
            entry.record = record;
        }
    }

    /// Ends the session after its bytes were moved away.
    pub(super) fn forget(mut self) {
        self.end(false);
    }

    /// Ends the session and removes its bytes.
    pub(super) fn discard(mut self) {
        self.end(true);
    }

    fn end(&mut self, remove: bool) {
        if !self.once {
            // Remove the sidecar first, so that the next start removes whatever a crash now leaves.
            self.home.remove(self.home.path(&self.id, "session"));
        }
        if remove {
            self.home.remove(self.home.data_path(&self.id));
            self.home.remove(self.home.path(&self.id, "tree"));
        }
        self.home.table().remove(&self.id);
        self.settled = true;
        self.home.released.notify_waiters();
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.settled {
            return;
        }
        if self.once {
            self.end(self.touched);
            return;
        }
        // Truncate before the release, after which another writer may start.
        self.cut();
        let now = self.home.clock.monotonic();
        if let Some(entry) = self.home.table().sessions.get_mut(&self.id) {
            entry.in_use = None;
            entry.rests_since = now;
        }
        self.home.released.notify_waiters();
    }
}

/// Marks a session as draining: its writer is gone, and its disk work is still running.
pub(super) fn drain(home: &Home, id: &UploadId, turn: u64) {
    let mut table = home.table();
    if let Some(in_use) = table.sessions.get_mut(id).and_then(|entry| entry.in_use.as_mut())
        && in_use.turn == turn
    {
        in_use.draining = true;
    }
}
