//! The metadata store.
//!
//! [`MetaStore`] offers intents, not tables: each method is one atomic operation of the product. Each intent documents
//! its invariants, and the suite in `contract` tests them. Every write passes the queue of one writer thread.
//!
//! - **Durability**: when a writing intent returns `Ok`, its effects survive a power cut. Many waiting intents may
//!   share one synced transaction (group commit).
//! - **Reads** are plain functions. They see the last committed state and never wait for a writer. A [`Pager`] walks
//!   long listings.
//! - **Records**: projects, manifests and tags are defined by the live versions of signed records
//!   ([`protocol::record`]). An intent that changes them writes records, each following the heads of its topic, and the
//!   derived rows in the same transaction. Nothing else writes those rows ([`check`] compares the two). Blobs, links,
//!   leases and candidates are local to this site and have no records.
//! - **Time** is passed in with each intent; the store reads no clock.

mod author;
pub mod check;
pub mod closed;
#[cfg(test)]
mod contract;
pub mod deletion;
pub mod entry;
mod event;
mod feed;
pub mod holds;
mod intent;
mod listing;
pub mod local_table;
mod pager;
pub mod prune;
pub mod redate;
pub mod redb;
mod remote;
mod rows;

use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use base::typed_size::rounded_size;
use bytes::Bytes;
use protocol::record::value::Value;
use protocol::record::{HybridTime, RecordId, RecordKind, ScopeId, StoredRecord};
use protocol::{ContentRoot, Digest, MediaType, ProjectName, RepositoryName, Timestamp, manifest};
use serde::{Deserialize, Serialize};

pub use self::redb::MetaStore;
#[cfg(any(test, feature = "testing"))]
pub use self::redb::testing::tests_author;
pub use api_types::node::{ContentCounts as Counts, LeasedGarbage as Waiting};
pub use author::{Author, MeshMembership};
pub use entry::{AmendOutcome, Amendment, TopicEntry, Write, is_governed};
pub use event::{Event, EventDetail, GovernedChange, GovernedKind, Operation};
pub use feed::RecordFeed;
pub use intent::{
    AdoptManifest, ChooseHead, ChooseHeadOutcome, DecideTag, DecideTagOutcome, DeletedManifest, DeletedTag,
    ExpireImages, ExpiredImage, Ingested, LinkBlob, MountBlob, Needed, PublishManifest, PublishOutcome, UnlinkedBlob,
};
pub use listing::{
    ArtifactOrder, ArtifactView, CountedPage, DeletedRepository, DeletedTo, FindRepositories, ListTotals, ListingRange,
    MAX_ID, ManifestPulls, ProjectTotals, RepositoryFilter, RepositoryKey, RepositoryOrder, RepositoryView, TagKey,
    TagView, TaggedArtifact, delete_in_steps,
};
pub use local_table::LocalRow;
pub use pager::Pager;
pub use protocol::view::Topic;
pub use remote::{ImageChanges, ManifestLocation, RecordedBlob};

/// The boxed future that a writing intent returns.
pub type MetaFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, MetaError>> + Send + 'a>>;

/// An error from a metadata engine. Facts about the requested content are returned as values, not errors.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MetaError {
    /// The store is read-only because an earlier sync failed. Cleared only by a restart.
    #[error("the store is read-only: {0}")]
    ReadOnly(String),
    /// The disk has no space for the transaction; nothing was written.
    #[error("no room left on the disk for metadata")]
    Full,
    /// More waiting intents than the queue holds.
    #[error("too many writes are waiting")]
    Busy,
    /// This node does not lead its cluster, or can't reach the database. The write may have been committed.
    #[error("{0}")]
    Unavailable(String),
    /// A row that can't be read back. Run `portolan rebuild-index`.
    #[error("metadata is damaged: {0}")]
    Damaged(String),
    /// Refused because the sites of the mesh run different versions; nothing was written.
    #[error(transparent)]
    Level(#[from] protocol::trust::LevelRefusal),
    /// Refused because the record would have no effect; nothing was written.
    #[error(transparent)]
    Content(#[from] protocol::view::ContentRefusal),
    /// Refused because it would move or delete an immutable tag; nothing was written.
    /// Pipelines written for Harbor match "configured as immutable".
    #[error("the tag is configured as immutable: {0}")]
    Immutable(Box<protocol::view::ImmutableRefusal>),
    /// Refused because it would delete the version of a tag override.
    #[error("{0}")]
    Overridden(String),
    /// Refused because a blob would exceed the project's quota; nothing was written.
    #[error(
        "the project uses {} of its {}{} and this blob would add {}: delete unused images, or ask an administrator \
         for a larger quota",
        rounded_size(*used),
        rounded_size(*limit),
        if *unfinished > 0 { format!(", unfinished pushes take {} more,", rounded_size(*unfinished)) } else { String::new() },
        rounded_size(*adds)
    )]
    OverQuota {
        /// Bytes it uses.
        used: u64,
        /// Bytes of its pushes that may still be running.
        unfinished: u64,
        /// Bytes the blob would add.
        adds: u64,
        /// The quota.
        limit: u64,
    },
    /// The engine failed.
    #[error("the metadata engine failed: {0}")]
    Engine(String),
}

/// The actor, time and request of an operation, written to the audit log with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditContext {
    /// The principal's name.
    pub actor: Arc<str>,
    /// Wall-clock time.
    pub at: Timestamp,
    /// Request id, to find the log lines.
    pub request: Arc<str>,
    /// The actor's credential and address.
    pub via: ActorOrigin,
}

/// In the actor of a record, separates the name from the mark of a forwarded change.
pub const VIA_MARK: &str = " via:";

/// In an actor, begins the note of the registry where a replicated change was first made.
pub const REPLICATED_MARK: &str = " (replicated from ";

/// In an actor, the note that an import made the change.
pub const IMPORT_MARK: &str = " (import)";

/// Returns an actor's account name, without the note of a replication or an import. The sender causes that note, so it
/// must not hide an entry from a search.
#[must_use]
pub fn account_name(actor: &str) -> &str {
    let actor = actor.strip_suffix(IMPORT_MARK).unwrap_or(actor);
    actor.rsplit_once(REPLICATED_MARK).map_or(actor, |(name, _)| name)
}

/// The actor of a record without the marks of a delete and of a forwarded change.
#[must_use]
pub fn actor_name(actor: &str) -> &str {
    actor.split_once(VIA_MARK).map_or(actor, |(name, _)| name)
}

/// The credential of an actor and the origin of its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorOrigin {
    /// The credential presented.
    pub credential: Credential,
    /// The client's address. `None` for the local operator and for the node's own actions.
    pub address: Option<IpAddr>,
    /// The site that forwarded the request. It is stored only in the records of tags and manifests.
    #[serde(skip)]
    pub forwarded_by: Option<protocol::delete_hold::ForwardingSite>,
}

/// The kind of credential that an actor presented.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Credential {
    /// No credential, or the node's own action.
    #[default]
    None,
    /// A user's password.
    Password,
    /// A robot's secret.
    RobotSecret,
    /// A token of the token service.
    Token,
    /// A browser's session.
    Session,
    /// The socket in the data directory.
    Socket,
    /// An assertion by another site.
    Site,
    /// A password that an LDAP directory accepted.
    Directory,
    /// A directory user's password, checked against the cached verifier while the directory was unreachable.
    KeptPassword,
    /// A user's access key.
    AccessKey,
    /// The token of a CI job or of a service account.
    Workload,
    /// A log-in at an `OpenID` Connect provider.
    Provider,
}

/// A project: the unit of ownership and policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredProject {
    /// Its name.
    pub name: ProjectName,
    /// Whether anyone may pull.
    pub public: bool,
    /// Whether a manifest may name content that is not here.
    pub sparse: bool,
    /// The creation time.
    pub created: Timestamp,
}

/// A blob this site holds, as a repository sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobRow {
    /// Its length in bytes.
    pub size: u64,
    /// The BLAKE3 root, proven: this site hashed the whole blob.
    pub root: ContentRoot,
    /// The time at which its bytes became durable here.
    pub committed: Timestamp,
    /// Set when a scrub found the bytes damaged: the blob counts as absent until it is pushed again.
    pub quarantined: Option<Timestamp>,
}

/// A manifest as a repository holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredManifest {
    /// Its digest.
    pub digest: Digest,
    /// The media type under which it was pushed and is served.
    pub media_type: MediaType,
    /// The exact bytes.
    pub bytes: Bytes,
}

/// One entry of a referrers listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Referrer {
    /// The referring manifest.
    pub digest: Digest,
    /// Its media type.
    pub media_type: MediaType,
    /// Its length in bytes.
    pub size: u64,
    /// Its artifact type.
    pub artifact_type: Option<MediaType>,
    /// Its annotations.
    pub annotations: BTreeMap<String, String>,
}

/// Maximum bytes of annotations, as JSON, on one page of referrers. It equals the size limit of a manifest. A thousand
/// manifests may each have that much, and a page is held in memory.
pub const REFERRERS_TEXT: usize = manifest::MAX_BYTES;

/// The remaining budget of [`REFERRERS_TEXT`] while a page fills.
#[derive(Debug, Default)]
struct TextRoom {
    used: Option<usize>,
}

impl TextRoom {
    /// Whether this entry fits on the page. The first entry always fits.
    fn takes(&mut self, entry: &Referrer) -> bool {
        // Four quotes, a colon and a comma for each.
        let text: usize = entry.annotations.iter().map(|(key, value)| key.len() + value.len() + 6).sum();
        let used = self.used.map_or(text, |used| used + text);
        let fits = self.used.is_none() || used <= REFERRERS_TEXT;
        self.used = Some(used);
        fits
    }
}

/// A request for one page of a sorted listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The last name of the previous page, which need not exist. Listings are in byte (ASCII) order.
    pub after: Option<String>,
    /// The maximum number of items, at least 1.
    pub limit: usize,
}

/// One page of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing<T> {
    /// The items, in order.
    pub items: Vec<T>,
    /// Whether more follow.
    pub more: bool,
}

/// A GC candidate: a link that may be unneeded, or bytes that no repository holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Candidate {
    /// The earliest time of collection.
    pub due: Timestamp,
    /// The digest of the bytes.
    pub digest: Digest,
    /// The link to collect. `None` means the bytes themselves, held by no repository.
    pub link: Option<LinkOf>,
}

/// The location of a link. The project is identified by scope, because its name may pass to another before the link is
/// evaluated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkOf {
    /// The repository.
    pub repository: RepositoryName,
    /// The scope of its project.
    pub project: ScopeId,
}

/// GC's decision on a [`Candidate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GcDecision {
    /// Needed: pinned by a live manifest, or not there any more. The candidate is dropped.
    Needed,
    /// A lease runs until then. The candidate waits.
    Leased(Timestamp),
    /// The link is removed. Other repositories hold the bytes.
    Unlink,
    /// The link, the row and the bytes are removed, since no repository holds them.
    Free {
        /// Bytes that become free.
        size: u64,
    },
}

/// Whether a lease belongs to a cache. Caches renew leases of half a year and more, so that space is not about to be
/// freed.
fn is_cache_lease(until: Timestamp, now: Timestamp) -> bool {
    until.since(now).as_secs() > 90 * 24 * 60 * 60
}

/// Counts a waiting candidate. `first` is its size if it is the first for its digest.
fn count_waiting(waiting: &mut Waiting, first: Option<u64>, until: Timestamp) {
    waiting.blobs += u64::from(first.is_some());
    waiting.bytes += first.unwrap_or_default();
    waiting.until = waiting.until.max(Some(until));
}

/// One version in a tag's history, read from its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagVersion {
    /// The tag's new target. `None` if it was deleted.
    pub digest: Option<Digest>,
    /// The actor.
    pub actor: Arc<str>,
    /// The time of the change.
    pub at: Timestamp,
    /// The record.
    pub record: RecordId,
    /// Whether the view rejects the record, for example because its author was revoked. Only a history sets it.
    pub is_void: bool,
    /// The line that the record carries.
    pub line: protocol::tag_line::TagLine,
    /// If it undoes a delete: the time of the deleted version.
    pub restored: Option<Timestamp>,
}

impl TagVersion {
    /// Reads the record of a tag.
    ///
    /// # Errors
    /// A message if the record is not about a tag, or its value is missing.
    pub fn read(held: &StoredRecord) -> Result<Self, &'static str> {
        let body = held.record.body().ok_or("the record has a newer format")?;
        let value = held.value.as_deref().map(|value| Value::read(body.kind, value));
        let Some(Ok(Value::Tagged(tagged))) = value else { return Err("the record is not about a tag") };
        let (actor, at) = (actor_name(&body.actor).into(), held.record.time().moment());
        Ok(Self {
            digest: tagged.digest,
            actor,
            at,
            record: held.record.id(),
            is_void: false,
            restored: tagged.restored,
            line: tagged.line.bounded(),
        })
    }
}

/// Returns the media type in a manifest's record, if this version has one.
pub fn pushed_as(held: &StoredRecord) -> Option<MediaType> {
    match Value::read(held.record.body()?.kind, held.value.as_deref()?) {
        Ok(Value::Pushed(pushed)) if !protocol::record::KindValue::deletes(&pushed) => Some(pushed.media_type),
        _ => None,
    }
}

/// A record's position in the total order by scope, time and id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordAt {
    /// Its scope.
    pub scope: ScopeId,
    /// Its time.
    pub time: HybridTime,
    /// Its id.
    pub id: RecordId,
}

impl RecordAt {
    /// Returns the position of a record.
    #[must_use]
    pub fn of(held: &StoredRecord) -> Self {
        Self { scope: held.record.scope(), time: held.record.time(), id: held.record.id() }
    }
}

/// A topic with several concurrent versions, until a user chooses one.
#[derive(Clone, Debug)]
pub struct Conflict {
    /// The topic.
    pub topic: Topic,
    /// Up to [`MAX_HEADS`] versions, the effective one first.
    pub heads: Vec<StoredRecord>,
    /// The total number of versions.
    pub count: u64,
}

impl Conflict {
    /// Whether there is a choice to make. There is none if all heads have the same value, for a manifest, which its
    /// digest defines, or for an upstream's response, which is fetched again.
    fn is_disputed(&self) -> bool {
        let mut said = self.heads.iter().map(|head| {
            match head.value.as_deref().map(|value| Value::read(self.topic.kind, value)) {
                // Sites that agree on a version may have recorded different lines.
                Some(Ok(Value::Tagged(tag))) => (Some((tag.digest, tag.epoch, tag.home)), None),
                _ => (None, head.record.value()),
            }
        });
        let first = said.next();
        self.topic.kind.can_conflict()
            && (self.count > self.heads.len() as u64 || said.any(|other| Some(other) != first))
    }
}

/// Returns a topic's display name: `repository:tag`, `repository@digest`, or the raw key.
#[must_use]
pub fn called(topic: &Topic) -> String {
    let key = &topic.key;
    let tag = key.as_tag().map(|(repository, tag)| format!("{repository}:{tag}"));
    let manifest = || key.as_manifest().map(|(repository, digest)| format!("{repository}@{digest}"));
    let tag = tag.filter(|_| topic.kind == RecordKind::TAG);
    let is_about_node = matches!(topic.kind, RecordKind::GRANT | RecordKind::REVOCATION | RecordKind::SUSPENSION);
    tag.or_else(|| manifest().filter(|_| topic.kind == RecordKind::MANIFEST))
        .or_else(|| {
            Some(protocol::identity::NodeKey(key.as_bytes().try_into().ok().filter(|_| is_about_node)?).to_string())
        })
        .unwrap_or_else(|| key.as_bytes().escape_ascii().to_string())
}

/// The most versions of a [`Conflict`] that are shown: as many as one record can resolve.
pub const MAX_HEADS: usize = protocol::record::MAX_PREV;
