//! The embedded metadata engine: one redb file.
//!
//! Owns the file exclusively, and the thread that writes to it. Writes go through the `writer`, many per synced
//! transaction; reads see the last committed state on the calling thread. A crash loses only unacknowledged writes, and
//! reopening takes milliseconds at any file size (quick repair).
//!
//! After a failed write or sync the store is read-only until the node restarts ([`crate::Health`]): writes are refused,
//! and reads continue on the committed state. A write that finds the disk full fails only its group.

pub(crate) mod backend;
mod claims;
mod copy;
mod entries;
mod expire;
mod failure;
mod fill;
mod follow;
mod holds;
mod intents;
mod packing;
mod prune;
mod publish;
mod pull_reads;
mod reads;
mod records;
mod referring;
mod remote;
mod row_cache;
mod set;
mod shared;
mod shelf;
mod snapshot;
mod tables;
mod take;
mod untagged;
mod upgrade;
mod writer;
mod writing;

#[cfg(test)]
mod fill_tests;
#[cfg(test)]
mod kept_tests;
#[cfg(test)]
pub(super) mod memory_disk;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::future::ready;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::identity::NodeKey;
use protocol::record::{FormatLevel, RecordId, ScopeId, StoredRecord};
use protocol::seam::{Access, FileSystem};
use protocol::trust::MeshTrust;
use protocol::{Digest, MediaType, ProjectName, Reference, RepositoryName, Tag, Timestamp};
use tokio::sync::watch;

use self::failure::Failure;
use self::reads::Hold;
use self::shared::Shared;
use self::tables::{FORMAT, FORMAT_SETTING, OLDEST_FORMAT, PROGRAM_SETTING, View};
use self::writer::Queue;
use super::{
    Act, AmendOutcome, Amendment, Answer, ArtifactOrder, ArtifactView, Author, BlobRow, BringOver, Candidate,
    ChooseHead, ChooseHeadOutcome, Conflict, CountedPage, Counts, DecideTag, DecideTagOutcome, DeletedManifest,
    DeletedRepository, DeletedTag, DeletedTo, Event, EventDetail, FindRepositories, LinkBlob, LinkOf, Listing,
    ListingRange, ManifestPulls, MeshMembership, MetaError, MetaStore, MountBlob, Page, ProjectTotals, PublishManifest,
    PublishOutcome, RecordAt, Referrer, RepositoryOrder, RepositoryView, StoredManifest, StoredProject, TagVersion,
    TagView, Taken, Topic, TopicEntry, UnlinkedBlob, Verdict, Waiting,
};
use crate::Health;
use crate::sealed::Sealer;
use ground::workers::TaskScope;

pub use copy::{MetadataCopy, mark_as_copy};
pub use fill::Fill;
pub use snapshot::{MetadataSnapshot, SnapshotFolder};
pub use writer::COMMIT_ROOM;

/// Page cache size while a database is created. It is nearly empty then.
const NEW_CACHE: usize = 1024 * 1024;

/// Options for opening the engine.
#[derive(Clone, Debug)]
pub struct OpenRedb {
    /// The disk.
    pub fs: Arc<dyn FileSystem>,
    /// The database file, created with its tables if absent. Its directory must exist.
    pub path: PathBuf,
    /// Bytes of pages kept in memory. The rows of pulls may take as much again.
    pub cache: usize,
    /// Whether commits survive a power cut. Off for tests and throw-away nodes alone.
    pub sync: bool,
    /// Marked failed when a write fails. Writes are refused once it has failed for any reason.
    pub health: Health,
    /// The author of the records.
    pub author: Author,
    /// The scope that owns the writer. When it stops, the writer finishes the queue and accepts no more, so stop it
    /// after the scope of the tasks that write.
    pub scope: TaskScope,
}

/// The embedded metadata engine, backed by one redb file.
#[derive(Clone, Debug)]
pub struct RedbMeta {
    shared: Arc<Shared>,
    queue: Queue,
    fs: Arc<dyn FileSystem>,
    sync: bool,
}

impl RedbMeta {
    /// Opens the database, creating it if absent, and starts its writer. Blocks on the disk.
    ///
    /// # Errors
    /// [`MetaError::Full`] when the disk is full, [`MetaError::Damaged`] when it can't be read, [`MetaError::Engine`]
    /// when the disk fails or a newer program wrote it.
    pub fn open(options: OpenRedb) -> Result<Self, MetaError> {
        Self::open_after(options, 0)
    }

    /// Like [`RedbMeta::open`], as if [`MetaStore::raise_events`] were called before any other intent: new events get
    /// positions after `last_event`. If the database does not know that event, it is an older copy, and its author
    /// begins a new incarnation.
    ///
    /// # Errors
    /// As [`RedbMeta::open`].
    pub fn open_after(options: OpenRedb, last_event: u64) -> Result<Self, MetaError> {
        let OpenRedb { fs, path, cache, sync, health, author, scope } = options;
        if fs.file_len(&path).map_err(|error| opening(&path, &error))?.is_none() {
            make(&*fs, &path, sync, &author)?;
        }
        let file = backend::open_file(&*fs, &path, sync).map_err(|error| opening(&path, &error))?;
        let shared = Arc::new(Shared::open(file, sync, cache, health, author, last_event)?);
        let queue = writer::start(Arc::clone(&shared), Arc::clone(&fs), path.clone(), scope)
            .map_err(|error| opening(&path, &error))?;
        Ok(Self { shared, queue, fs, sync })
    }

    /// Creates a database that holds only the proof of its author's grant. The directory must exist and the file must
    /// not. Blocks on the disk.
    ///
    /// # Errors
    /// As [`RedbMeta::open`]. A crash leaves no partial database.
    pub fn make(fs: &dyn FileSystem, path: &Path, sync: bool, author: &Author) -> Result<(), MetaError> {
        make(fs, path, sync, author)
    }

    /// Runs a read immediately on this thread.
    fn read<T: Send + 'static>(&self, read: impl FnOnce(&View) -> Result<T, Failure>) -> Answer<'static, T> {
        let answer = self.shared.view().and_then(|view| read(&view)).map_err(MetaError::from);
        Box::pin(ready(answer))
    }

    /// Makes the row of a blob unreadable, for tests of higher layers.
    #[cfg(test)]
    pub(crate) async fn damage_held(&self, digest: &Digest) {
        let key = digest.to_key();
        self.write(move |writing| writing.tables.held.put_raw(&key, b"\x09")).await.unwrap();
    }

    /// Queues a write whose rows are small.
    fn write<T: Send + 'static>(
        &self,
        work: impl Fn(&mut writing::Writing<'_>) -> Result<T, Failure> + Send + 'static,
    ) -> Answer<'_, T> {
        Box::pin(self.queue.write(0, work))
    }
}

fn opening(path: &Path, error: &std::io::Error) -> MetaError {
    if error.kind() == std::io::ErrorKind::StorageFull {
        return MetaError::Full;
    }
    MetaError::Engine(format!("{}: {error}", path.display()))
}

/// Creates the database under a temporary name and renames it when complete, because the engine does not recognize a
/// partly created file as a database.
fn make(fs: &dyn FileSystem, path: &Path, sync: bool, author: &Author) -> Result<(), MetaError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    let new = PathBuf::from(name);
    let failed = |error: std::io::Error| opening(&new, &error);
    if fs.file_len(&new).map_err(failed)?.is_some() {
        fs.remove_file(&new).map_err(failed)?;
    }
    let file = fs.open(&new, Access::CreateNew).map_err(failed)?;
    let database = redb::Builder::new()
        .set_cache_size(NEW_CACHE)
        .create_with_backend(backend::OnDisk::new(file, sync))
        .map_err(Failure::from)?;
    prepare(&database, author, 0)?;
    // Closing also syncs.
    database.close().map_err(Failure::from)?;
    fs.rename_no_replace(&new, path).map_err(failed)?;
    if sync {
        fs.sync_dir(backend::parent(path)).map_err(failed)?;
    }
    Ok(())
}

/// Checks format and author, or creates the tables of a new database. Events continue after `last_event`. Returns the
/// trust state.
fn prepare(database: &redb::Database, author: &Author, last_event: u64) -> Result<Arc<MeshTrust>, MetaError> {
    let transaction = shared::begin_write(database)?;
    let nobody = Arc::new(MeshTrust::evaluate(author.membership().root, std::iter::empty()));
    let mut writing = writing::Writing::begin(&transaction, author, nobody)?;
    let found = writing.tables.settings.raw(FORMAT_SETTING.as_bytes()).map_err(MetaError::from)?;
    let format = found.as_deref().map(check_format).transpose()?;
    if format != Some(FORMAT) {
        writing.tables.settings.put_raw(FORMAT_SETTING.as_bytes(), FORMAT.to_string().as_bytes())?;
    }
    check_author(&mut writing)?;
    writing.trust_again()?;
    writing.trust.levels(author.key()).check_start()?;
    if format.is_some_and(|format| format < FORMAT) {
        writing.upgrade(&transaction)?;
    }
    writing.ensure_remote_index()?;
    // Store the proof of this node's grant before it writes under that grant.
    let membership = author.membership();
    if !membership.chain.is_empty() {
        writing.take_in(&membership.chain, Timestamp(0))?;
    }
    let program = format!("{} level {}", env!("CARGO_PKG_VERSION"), FormatLevel::CURRENT);
    let program = program.as_bytes();
    if writing.tables.settings.raw(PROGRAM_SETTING.as_bytes())?.as_deref() != Some(program) {
        writing.read_again()?;
        writing.tables.settings.put_raw(PROGRAM_SETTING.as_bytes(), program)?;
    }
    if last_event >= writing.totals.next_event.max(1) {
        writing.pen = writing.author.take_up(writing.pen.last);
    }
    writing.raise_events(last_event.saturating_add(1));
    let ended = writing.end()?;
    let done = if ended.changed {
        transaction.commit().map_err(Failure::from)
    } else {
        transaction.abort().map_err(Failure::from)
    };
    done?;
    Ok(ended.trust)
}

/// Rejects metadata that another node wrote, since this node can't continue its records.
fn check_author(writing: &mut writing::Writing<'_>) -> Result<(), MetaError> {
    let key = writing.author.key();
    match writing.tables.author.get::<NodeKey>(tables::KEY)? {
        Some(known) if known == key => Ok(()),
        Some(known) => Err(MetaError::Engine(format!(
            "the metadata was written by the node with the key {known}, and this one has {key}: the key (in \
             identity/) and the metadata must come from the same node"
        ))),
        None => Ok(writing.tables.author.put(tables::KEY, &key)?),
    }
}

/// Parses the format version. Rejects one that is newer, or older than the oldest supported.
fn check_format(found: &[u8]) -> Result<u32, MetaError> {
    let format: Option<u32> = tables::text(found).and_then(|text| text.parse().ok());
    match format {
        Some(known @ OLDEST_FORMAT..=FORMAT) => Ok(known),
        Some(newer) if newer > FORMAT => Err(MetaError::Engine(format!(
            "the metadata has format {newer}, this program knows up to {FORMAT}: use a newer Portolan"
        ))),
        Some(older @ 1..OLDEST_FORMAT) => Err(MetaError::Engine(format!(
            "the metadata has format {older}, which no released version wrote: this program does not read it. \
             `portolan rebuild-index` starts from the blobs"
        ))),
        Some(_) | None => Err(MetaError::Damaged(format!("format {} is invalid", found.escape_ascii()))),
    }
}

impl MetaStore for RedbMeta {
    fn setting(&self, name: &'static str) -> Answer<'_, Option<Vec<u8>>> {
        self.read(|view| view.setting(name))
    }

    fn put_setting(&self, name: &'static str, value: Vec<u8>) -> Answer<'_, ()> {
        self.write(move |writing| writing.tables.settings.put_raw(name.as_bytes(), &value))
    }

    fn project<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, Option<StoredProject>> {
        self.read(|view| view.project(name))
    }

    fn create_project(&self, project: StoredProject, act: Act) -> Answer<'_, bool> {
        self.write(move |writing| writing.create_project(&project, &act))
    }

    fn projects(&self, page: Page) -> Answer<'_, Listing<StoredProject>> {
        self.read(|view| view.project_page(&page))
    }

    fn project_bytes<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, u64> {
        self.read(|view| view.project_bytes(name))
    }

    fn added_bytes<'a>(&'a self, name: &'a ProjectName, sizes: &'a BTreeMap<Digest, u64>) -> Answer<'a, u64> {
        self.read(|view| view.added_bytes(name, sizes))
    }

    fn manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<StoredManifest>> {
        Box::pin(ready(self.shared.read_for_pull(|rows| rows.manifest(repository, reference)).map_err(MetaError::from)))
    }

    fn pinned_blobs<'a>(&'a self, repository: &'a RepositoryName, manifest: &'a Digest) -> Answer<'a, Vec<Digest>> {
        self.read(|view| view.pinned_blobs(repository, manifest))
    }

    fn named_by<'a>(&'a self, repository: &'a RepositoryName, digest: &'a Digest) -> Answer<'a, Option<Digest>> {
        self.read(|view| view.named_by(repository, digest))
    }

    fn parents_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        limit: usize,
    ) -> Answer<'a, Vec<Digest>> {
        self.read(move |view| view.parents_of(repository, digest, limit))
    }

    fn blob<'a>(&'a self, repository: &'a RepositoryName, digest: &'a Digest) -> Answer<'a, Option<BlobRow>> {
        Box::pin(ready(self.shared.read_for_pull(|rows| rows.blob(repository, digest)).map_err(MetaError::from)))
    }

    fn held<'a>(&'a self, digest: &'a Digest) -> Answer<'a, Option<BlobRow>> {
        self.read(|view| view.held_row(digest))
    }

    fn all_held(&self, after: Option<Digest>, limit: usize) -> Answer<'_, Listing<(Digest, BlobRow)>> {
        self.read(|view| view.all_held(after.as_ref(), limit))
    }

    fn blob_repositories<'a>(&'a self, digest: &'a Digest, limit: usize) -> Answer<'a, Vec<RepositoryName>> {
        self.read(|view| view.blob_repositories(digest, limit))
    }

    fn is_in_project<'a>(&'a self, digest: &'a Digest, project: &'a ScopeId) -> Answer<'a, bool> {
        self.read(|view| view.is_in_project(digest, project))
    }

    fn scope<'a>(&'a self, project: &'a ProjectName) -> Answer<'a, Option<ScopeId>> {
        Box::pin(ready(self.shared.read_for_pull(|rows| rows.scope(project)).map_err(MetaError::from)))
    }

    fn holds_manifest<'a>(&'a self, at: &'a LinkOf, digest: &'a Digest) -> Answer<'a, bool> {
        self.read(|view| view.holds_manifest(at, digest))
    }

    fn tags<'a>(&'a self, repository: &'a RepositoryName, page: Page) -> Answer<'a, Option<Listing<Tag>>> {
        self.read(|view| view.tag_page(repository, &page))
    }

    fn tag_history<'a>(
        &'a self,
        repository: &'a RepositoryName,
        tag: &'a Tag,
        limit: usize,
    ) -> Answer<'a, Vec<TagVersion>> {
        self.read(|view| view.tag_history(repository, tag, limit))
    }

    fn tags_ever<'a>(&'a self, repository: &'a RepositoryName, page: Page) -> Answer<'a, Listing<Tag>> {
        self.read(|view| view.tags_ever(repository, &page))
    }

    fn repositories(&self, page: Page) -> Answer<'_, Listing<RepositoryName>> {
        self.read(|view| view.repository_page(&page))
    }

    fn referrers<'a>(
        &'a self,
        repository: &'a RepositoryName,
        subject: &'a Digest,
        artifact_type: Option<&'a MediaType>,
        page: Page,
    ) -> Answer<'a, Listing<Referrer>> {
        self.read(|view| view.referrer_page(repository, subject, artifact_type, &page))
    }

    fn referring<'a>(
        &'a self,
        repository: &'a RepositoryName,
        subject: &'a Digest,
        page: Page,
    ) -> Answer<'a, Listing<Digest>> {
        self.read(|view| view.referring_page(repository, subject, &page))
    }

    fn link_blob(&self, link: LinkBlob) -> Answer<'_, bool> {
        self.write(move |writing| writing.link_blob(&link))
    }

    fn mount_blob(&self, mount: MountBlob) -> Answer<'_, Option<BlobRow>> {
        self.write(move |writing| writing.mount_blob(&mount))
    }

    fn publish_manifest(&self, publish: PublishManifest) -> Answer<'_, PublishOutcome> {
        let weight = publish.bytes.len();
        Box::pin(self.queue.write(weight, move |writing| writing.publish_manifest(&publish)))
    }

    fn absent_manifests(
        &self,
        after: Option<(RepositoryName, Digest)>,
        limit: usize,
    ) -> Answer<'_, Listing<(RepositoryName, Digest)>> {
        self.read(|view| view.absent_page(after.as_ref(), limit))
    }

    fn absent_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<Digest>> {
        self.read(|view| view.absent_manifest(repository, reference))
    }

    fn receive_manifest(&self, publish: PublishManifest) -> Answer<'_, bool> {
        let weight = publish.bytes.len();
        Box::pin(self.queue.write(weight, move |writing| writing.receive_manifest(&publish)))
    }

    fn bring_over(&self, bring: BringOver) -> Answer<'_, bool> {
        self.write(move |writing| writing.bring_over(&bring))
    }

    fn pinned_by<'a>(&'a self, repository: &'a RepositoryName, blob: &'a Digest) -> Answer<'a, Option<Digest>> {
        self.read(|view| view.pinned_by(repository, blob))
    }

    fn pins_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        blob: &'a Digest,
        limit: usize,
    ) -> Answer<'a, Vec<Digest>> {
        self.read(move |view| view.pins_of(repository, blob, limit))
    }

    fn delete_tag<'a>(
        &'a self,
        repository: &'a RepositoryName,
        tag: &'a Tag,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedTag> {
        let (repository, tag) = (repository.clone(), tag.clone());
        self.write(move |writing| writing.delete_tag(&repository, &tag, due, &act))
    }

    fn delete_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedManifest> {
        let (repository, digest) = (repository.clone(), *digest);
        self.write(move |writing| writing.delete_manifest(&repository, &digest, due, &act))
    }

    fn unlink_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, UnlinkedBlob> {
        let (repository, digest) = (repository.clone(), *digest);
        self.write(move |writing| writing.unlink_blob(&repository, &digest, due, &act))
    }

    fn hold_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        until: Timestamp,
        extend: Timestamp,
    ) -> Answer<'a, Option<BlobRow>> {
        match self.shared.view().and_then(|view| view.hold(repository, digest, until)) {
            Ok(Hold::Known(answer)) => Box::pin(ready(Ok(answer))),
            Ok(Hold::Extend) => {
                let (repository, digest) = (repository.clone(), *digest);
                self.write(move |writing| writing.hold_blob(&repository, &digest, until, extend))
            }
            Err(failure) => Box::pin(ready(Err(failure.into()))),
        }
    }

    fn candidates(&self, now: Timestamp, after: Option<Candidate>, limit: usize) -> Answer<'_, Vec<Candidate>> {
        self.read(|view| view.due(now, after.as_ref(), limit))
    }

    fn judge<'a>(&'a self, candidate: &'a Candidate, now: Timestamp) -> Answer<'a, Verdict> {
        self.read(|view| view.verdict(candidate, now))
    }

    fn collect<'a>(&'a self, candidate: &'a Candidate, now: Timestamp) -> Answer<'a, Verdict> {
        let candidate = candidate.clone();
        self.write(move |writing| writing.collect(&candidate, now))
    }

    fn untagged<'a>(
        &'a self,
        repository: &'a RepositoryName,
        after: Option<Digest>,
        limit: usize,
    ) -> Answer<'a, Listing<(Digest, Timestamp)>> {
        self.read(|view| view.untagged(repository, after.as_ref(), limit))
    }

    fn delete_untagged<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        pushed: Timestamp,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, bool> {
        let (repository, digest) = (repository.clone(), *digest);
        self.write(move |writing| writing.delete_untagged(&repository, &digest, pushed, due, &act))
    }

    fn expire_images(&self, expire: super::ExpireImages) -> Answer<'_, Vec<Digest>> {
        self.write(move |writing| writing.expire_images(&expire))
    }

    fn end_keep<'a>(&'a self, digest: &'a Digest, until: Timestamp) -> Answer<'a, bool> {
        let digest = *digest;
        self.write(move |writing| writing.end_keep(&digest, until))
    }

    fn waiting(&self, now: Timestamp, limit: usize) -> Answer<'_, Waiting> {
        self.read(|view| view.all()?.waiting(now, limit))
    }

    fn quarantine<'a>(&'a self, digest: &'a Digest, act: Act) -> Answer<'a, ()> {
        let digest = *digest;
        self.write(move |writing| writing.quarantine(&digest, &act))
    }

    fn outbox(&self, limit: usize) -> Answer<'_, Vec<Event>> {
        self.read(|view| view.events(limit))
    }

    fn raise_events(&self, at_least: u64) -> Answer<'_, ()> {
        self.write(move |writing| {
            writing.raise_events(at_least);
            Ok(())
        })
    }

    fn acknowledge(&self, seq: u64) -> Answer<'_, ()> {
        self.write(move |writing| writing.tables.outbox.remove_through(&tables::position(seq)))
    }

    fn entries(&self, after: u64, limit: usize) -> Answer<'_, Vec<TopicEntry>> {
        self.read(|view| view.entries_since(after, limit))
    }

    fn amend(&self, amend: Amendment) -> Answer<'_, AmendOutcome> {
        self.write(move |writing| writing.amend(&amend))
    }

    fn local(&self, name: String) -> Answer<'_, Option<Vec<u8>>> {
        self.read(|view| view.local(&name))
    }

    fn put_locals(&self, values: Vec<(String, Option<Vec<u8>>)>) -> Answer<'_, ()> {
        self.write(move |writing| writing.put_locals(&values))
    }

    fn locals(&self, beginning: String) -> Answer<'_, Vec<(String, Vec<u8>)>> {
        self.read(|view| view.locals(&beginning))
    }

    fn take_in(&self, heard: Vec<StoredRecord>, due: Timestamp) -> Answer<'_, Taken> {
        let value = |held: &StoredRecord| held.value.as_ref().map_or(0, |value| value.len());
        let weight = heard.iter().map(|held| held.record.as_bytes().len() + value(held)).sum();
        Box::pin(self.queue.write(weight, move |writing| writing.take_in(&heard, due)))
    }

    fn conflicts(&self, limit: usize) -> Answer<'_, Vec<Conflict>> {
        self.read(|view| view.conflicts(limit))
    }

    fn decide_tag(&self, decide: DecideTag) -> Answer<'_, DecideTagOutcome> {
        self.write(move |writing| writing.decide_tag(&decide))
    }

    fn choose_head(&self, choose: ChooseHead) -> Answer<'_, ChooseHeadOutcome> {
        self.write(move |writing| writing.choose_head(&choose))
    }

    fn deleted_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
    ) -> Answer<'a, Option<MediaType>> {
        self.read(|view| view.deleted_manifest(repository, digest))
    }

    fn membership(&self) -> Arc<MeshMembership> {
        self.shared.author.membership()
    }

    fn adopt(&self, membership: MeshMembership) {
        self.shared.author.adopt(membership);
        self.shared.commits.send_modify(|commits| *commits += 1);
    }

    fn author(&self) -> NodeKey {
        self.shared.author.key()
    }

    fn sign(&self, context: &'static str, statement: &[u8]) -> protocol::identity::Signature {
        self.shared.author.secret().sign(&blake3::derive_key(context, statement))
    }

    fn sealer(&self) -> Sealer {
        Sealer::of(self.shared.author.secret())
    }

    fn trust(&self) -> Arc<MeshTrust> {
        self.shared.trust()
    }

    fn testify(
        &self,
        topic: Topic,
        value: Option<Vec<u8>>,
        due: Timestamp,
        act: Act,
        tell: Option<EventDetail>,
    ) -> Answer<'_, RecordId> {
        Box::pin(self.queue.write(value.as_ref().map_or(0, Vec::len), move |writing| {
            let id = writing.testify(topic.clone(), value.clone(), None, due, &act)?;
            tell.iter().try_for_each(|what| writing.tell(&act, what.clone()))?;
            Ok(id)
        }))
    }

    fn restate(
        &self,
        topic: Topic,
        value: Option<Vec<u8>>,
        prev: Vec<RecordId>,
        due: Timestamp,
        act: Act,
    ) -> Answer<'_, Option<RecordId>> {
        Box::pin(self.queue.write(value.as_ref().map_or(0, Vec::len), move |writing| {
            if !writing.is_head(&topic, prev.first())? {
                return Ok(None);
            }
            writing.testify(topic.clone(), value.clone(), Some(&prev), due, &act).map(Some)
        }))
    }

    fn set_back(&self, now: Timestamp) -> Answer<'_, bool> {
        Box::pin(self.queue.write(0, move |writing| Ok(writing.author.set_back(&mut writing.pen, now))))
    }

    fn commits(&self) -> watch::Receiver<u64> {
        self.shared.commits.subscribe()
    }

    fn kept(&self, after: u64, limit: usize) -> Answer<'_, (Vec<StoredRecord>, u64)> {
        self.read(|view| view.arrived(after, limit))
    }

    fn held_records(&self, ids: Vec<RecordId>) -> Answer<'_, Vec<StoredRecord>> {
        self.read(|view| view.held_records(&ids))
    }

    fn scopes(&self) -> Answer<'_, Vec<(ProjectName, ScopeId)>> {
        self.read(View::scopes)
    }

    fn records(&self, after: Option<RecordAt>, limit: usize) -> Answer<'_, Listing<StoredRecord>> {
        self.read(|view| view.record_page(after.as_ref(), limit))
    }

    fn heads<'a>(&'a self, topic: &'a Topic) -> Answer<'a, Vec<StoredRecord>> {
        self.read(|view| view.heads(topic))
    }

    fn repository<'a>(&'a self, name: &'a RepositoryName) -> Answer<'a, Option<RepositoryView>> {
        self.read(|view| view.repository(name))
    }

    fn repository_by_id(&self, id: u32) -> Answer<'_, Option<RepositoryView>> {
        self.read(|view| view.repository_by_id(id))
    }

    fn describe_repository<'a>(&'a self, name: &'a RepositoryName, description: String, act: Act) -> Answer<'a, bool> {
        let name = name.clone();
        self.write(move |writing| writing.describe_repository(&name, &description, &act))
    }

    fn delete_repository<'a>(
        &'a self,
        name: &'a RepositoryName,
        (from, most): (&'a DeletedTo, usize),
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedRepository> {
        let (name, from) = (name.clone(), from.clone());
        self.write(move |writing| writing.delete_repository(&name, (&from, most), due, &act))
    }

    fn shown_repositories<'a>(
        &'a self,
        project: Option<&'a ProjectName>,
        order: RepositoryOrder,
        slice: ListingRange,
    ) -> Answer<'a, CountedPage<RepositoryView>> {
        self.read(|view| view.shown_repositories(project, order, slice))
    }

    fn find_repositories(&self, find: FindRepositories) -> Answer<'_, CountedPage<RepositoryView>> {
        self.read(|view| view.find_repositories(&find))
    }

    fn artifacts<'a>(
        &'a self,
        repository: &'a RepositoryName,
        order: ArtifactOrder,
        slice: ListingRange,
    ) -> Answer<'a, Option<CountedPage<ArtifactView>>> {
        self.read(|view| view.artifacts(repository, order, slice))
    }

    fn artifact<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<ArtifactView>> {
        self.read(|view| view.artifact(repository, reference))
    }

    fn tags_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        limit: usize,
    ) -> Answer<'a, Vec<TagView>> {
        self.read(|view| view.tags_naming(repository, digest, limit))
    }

    fn shown_tags<'a>(
        &'a self,
        repository: &'a RepositoryName,
        slice: ListingRange,
    ) -> Answer<'a, Option<CountedPage<TagView>>> {
        self.read(|view| view.shown_tags(repository, slice))
    }

    fn project_totals<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, ProjectTotals> {
        self.read(|view| view.project_totals(name))
    }

    fn note_pulls(&self, pulls: Vec<ManifestPulls>) -> Answer<'_, ()> {
        // The rows of each pull may be in separate pages.
        Box::pin(self.queue.write(pulls.len() * 4096, move |writing| writing.note_pulls(&pulls)))
    }

    fn counts(&self) -> Answer<'_, Counts> {
        self.read(View::counts)
    }
}
