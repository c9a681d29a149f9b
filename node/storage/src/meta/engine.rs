//! The metadata engine trait. Each method is one transaction or one read.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::identity::NodeKey;
use protocol::record::{RecordId, ScopeId, StoredRecord};
use protocol::trust::MeshTrust;
use protocol::{Digest, MediaType, ProjectName, Reference, RepositoryName, Tag, Timestamp};

use tokio::sync::watch;

use super::{
    Act, AmendOutcome, Amendment, Answer, ArtifactOrder, ArtifactView, BlobRow, BringOver, Candidate, ChooseHead,
    ChooseHeadOutcome, Conflict, CountedPage, Counts, DecideTag, DecideTagOutcome, DeletedManifest, DeletedRepository,
    DeletedTag, DeletedTo, Event, EventDetail, ExpireImages, FindRepositories, LinkBlob, LinkOf, Listing, ListingRange,
    ManifestPulls, MeshMembership, MountBlob, Page, ProjectTotals, PublishManifest, PublishOutcome, RecordAt, Referrer,
    RepositoryOrder, RepositoryView, StoredManifest, StoredProject, TagVersion, TagView, Taken, Topic, TopicEntry,
    UnlinkedBlob, Verdict, Waiting,
};
use crate::sealed::Sealer;

/// The contract of a metadata engine. The module documents durability, reads and time.
///
/// A lookup by project or repository name sees only the project that currently has the name. Content retained for a
/// deleted, contested or void project is not listed, counted, served, linked or changed.
pub trait MetaStore:
    std::fmt::Debug + super::RemoteManifests + super::holds::HoldStore + Send + Sync + 'static
{
    /// Reads a small local value stored with the metadata (format version, password verifier).
    fn setting(&self, name: &'static str) -> Answer<'_, Option<Vec<u8>>>;

    /// Stores or replaces a setting.
    fn put_setting(&self, name: &'static str, value: Vec<u8>) -> Answer<'_, ()>;

    /// A project.
    fn project<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, Option<StoredProject>>;

    /// Creates a project. Returns `false`, and changes nothing, if the name exists.
    fn create_project(&self, project: StoredProject, act: Act) -> Answer<'_, bool>;

    /// Projects by name.
    fn projects(&self, page: Page) -> Answer<'_, Listing<StoredProject>>;

    /// Bytes a project stores here: of the manifests in its repositories and the blobs that are linked in one and pinned by a
    /// manifest of it, each digest once. What was uploaded and never published does not count.
    fn project_bytes<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, u64>;

    /// Returns the bytes that manifests and blobs of these sizes would add to [`ProjectTotals::bytes`] if the project
    /// published them.
    fn added_bytes<'a>(&'a self, name: &'a ProjectName, sizes: &'a BTreeMap<Digest, u64>) -> Answer<'a, u64>;

    /// The manifest a reference names in a repository.
    fn manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<StoredManifest>>;

    /// Returns the blobs that a manifest pins, present or not, in ascending order. Empty if the repository does not
    /// hold the manifest.
    fn pinned_blobs<'a>(&'a self, repository: &'a RepositoryName, manifest: &'a Digest) -> Answer<'a, Vec<Digest>>;

    /// Returns the live manifest with the lowest digest that has `digest` as a child.
    fn named_by<'a>(&'a self, repository: &'a RepositoryName, digest: &'a Digest) -> Answer<'a, Option<Digest>>;

    /// Lists up to `limit` live manifests that have `digest` as a child, in digest order.
    fn parents_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        limit: usize,
    ) -> Answer<'a, Vec<Digest>>;

    /// Returns a blob of a repository, or `None` if this repository does not link it, even if others do.
    fn blob<'a>(&'a self, repository: &'a RepositoryName, digest: &'a Digest) -> Answer<'a, Option<BlobRow>>;

    /// Returns the row of bytes stored at this site, in any repository.
    fn held<'a>(&'a self, digest: &'a Digest) -> Answer<'a, Option<BlobRow>>;

    /// Lists the rows of all stored bytes after `after`, in digest order. Used to scrub and to find orphans.
    fn all_held(&self, after: Option<Digest>, limit: usize) -> Answer<'_, Listing<(Digest, BlobRow)>>;

    /// Repositories that link a blob, at most `limit`, by name.
    fn blob_repositories<'a>(&'a self, digest: &'a Digest, limit: usize) -> Answer<'a, Vec<RepositoryName>>;

    /// Whether any repository of a scope's project holds the bytes, as a blob or a manifest, even if the project has
    /// lost its name.
    fn is_in_project<'a>(&'a self, digest: &'a Digest, project: &'a ScopeId) -> Answer<'a, bool>;

    /// The scope of the project that has a name.
    fn scope<'a>(&'a self, project: &'a ProjectName) -> Answer<'a, Option<ScopeId>>;

    /// Whether a manifest's bytes are stored in a repository of this exact project, even if it has lost its name. No
    /// other method reveals the content of such a project.
    fn holds_manifest<'a>(&'a self, at: &'a LinkOf, digest: &'a Digest) -> Answer<'a, bool>;

    /// Tags of a repository by name; `None` when nothing was ever pushed to it.
    fn tags<'a>(&'a self, repository: &'a RepositoryName, page: Page) -> Answer<'a, Option<Listing<Tag>>>;

    /// Lists up to `limit` versions of a tag from their records, newest first. Every push of the tag creates one, even
    /// if it changes nothing, and so does a delete.
    fn tag_history<'a>(
        &'a self,
        repository: &'a RepositoryName,
        tag: &'a Tag,
        limit: usize,
    ) -> Answer<'a, Vec<TagVersion>>;

    /// Every tag that has a history in a repository, the deleted ones too, by name.
    fn tags_ever<'a>(&'a self, repository: &'a RepositoryName, page: Page) -> Answer<'a, Listing<Tag>>;

    /// Lists by name the repositories to which a blob, a mount or a manifest was pushed. They remain after that content
    /// is gone.
    fn repositories(&self, page: Page) -> Answer<'_, Listing<RepositoryName>>;

    /// Lists the manifests whose subject is `subject`, ordered by the text form of their digests, and filtered by
    /// `artifact_type` if given. A page ends early, with more to follow, before its annotations exceed
    /// [`super::REFERRERS_TEXT`]. The first entry is always included.
    fn referrers<'a>(
        &'a self,
        repository: &'a RepositoryName,
        subject: &'a Digest,
        artifact_type: Option<&'a MediaType>,
        page: Page,
    ) -> Answer<'a, Listing<Referrer>>;

    /// Like [`MetaStore::referrers`], but returns only digests, since the annotations may be megabytes.
    fn referring<'a>(
        &'a self,
        repository: &'a RepositoryName,
        subject: &'a Digest,
        page: Page,
    ) -> Answer<'a, Listing<Digest>> {
        Box::pin(async move {
            let Listing { items, more } = self.referrers(repository, subject, None, page).await?;
            Ok(Listing { items: items.into_iter().map(|referrer| referrer.digest).collect(), more })
        })
    }

    /// Links durable bytes into a repository. Writes the link, the lease and a GC candidate due when the lease ends.
    /// Writes the blob's row only if it is new or quarantined, which ends the quarantine. A lease is only ever
    /// extended, and ends when a manifest of the repository references the blob. Returns `false`, and writes nothing,
    /// if the project does not exist. Fails with [`super::MetaError::OverQuota`] past [`LinkBlob::quota`].
    fn link_blob(&self, link: LinkBlob) -> Answer<'_, bool>;

    /// Like [`MetaStore::link_blob`], for a blob that `from` links. Returns `None`, and writes nothing, if `from` does
    /// not link it, it is quarantined, either project is gone or has lost its name, or it would exceed the quota.
    fn mount_blob(&self, mount: MountBlob) -> Answer<'_, Option<BlobRow>>;

    /// Publishes a manifest in one transaction: its records (one for the manifest, one per tag), the manifest, tags,
    /// referrers entry, project usage, pins on everything it references, and an event for audit and peers.
    ///
    /// Pushing an existing manifest still writes its tags and event, and pins optional blobs that arrived since. The
    /// manifest's bytes are stored like those of a linked blob, but are not a blob of the repository. Of duplicate tags
    /// the first counts. Missing content is reported before wrong lengths, each digest once. Children stay while the
    /// manifest is alive.
    ///
    /// Refused if it increases the project's usage and that exceeds the quota. A blob that arrives after the (sparse)
    /// manifest that pins it counts from then on, and `link_blob` refuses it over the quota.
    fn publish_manifest(&self, publish: PublishManifest) -> Answer<'_, PublishOutcome>;

    /// Lists up to `limit` live manifests whose bytes are not here, by repository and digest, after `after`.
    fn absent_manifests(
        &self,
        after: Option<(RepositoryName, Digest)>,
        limit: usize,
    ) -> Answer<'_, Listing<(RepositoryName, Digest)>>;

    /// Resolves a reference to a digest if that manifest is alive and its bytes are not here.
    fn absent_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<Digest>>;

    /// Stores the bytes of a manifest that another site published. Like a sparse [`MetaStore::publish_manifest`], but
    /// with no record, event or quota check, since the quota limits pushers. A referenced blob that is already here in
    /// another repository is linked if the manifest's records claim its content root, which proves that their author
    /// had the bytes and not just the digest. Returns `false`, and writes nothing, if the manifest is not alive.
    fn receive_manifest(&self, publish: PublishManifest) -> Answer<'_, bool>;

    /// Adds a manifest stored for another project of the same name, with its blobs there, to the project that has the
    /// name and whose records keep it alive. The caller must ensure that all readers of that project may see it.
    /// Returns `false`, and writes nothing, if the manifest is not stored or not alive.
    fn bring_over(&self, bring: BringOver) -> Answer<'_, bool>;

    /// A manifest of a repository that needs a blob, whether the blob is here or not.
    fn pinned_by<'a>(&'a self, repository: &'a RepositoryName, blob: &'a Digest) -> Answer<'a, Option<Digest>>;

    /// The manifests of a repository that need a blob, by digest, at most `limit`.
    fn pins_of<'a>(&'a self, repository: &'a RepositoryName, blob: &'a Digest, limit: usize)
    -> Answer<'a, Vec<Digest>>;

    /// Deletes a tag. Content that is then no longer alive is removed as by [`MetaStore::delete_manifest`].
    fn delete_tag<'a>(
        &'a self,
        repository: &'a RepositoryName,
        tag: &'a Tag,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedTag>;

    /// Deletes a manifest and its tags. It is removed at once, unless live manifests of the repository reference it:
    /// then it is served until the last of them is removed.
    ///
    /// Its referrers entry and its pins are removed with it. The content it referenced, and its own bytes if no
    /// repository holds them any more, become GC candidates due at `due`. They are retained until then regardless of
    /// older candidates, because a pusher who just saw that a blob exists relies on `due` being far enough ahead. A
    /// blob that another manifest of the repository pins stays pinned and is not a candidate.
    fn delete_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedManifest>;

    /// Lists unreferenced manifests: no head of any tag and no live manifest references them, and they have no live
    /// subject. Returns up to `limit` after `after`, in digest order, each with its last push time. Scans the
    /// repository's manifests.
    fn untagged<'a>(
        &'a self,
        repository: &'a RepositoryName,
        after: Option<Digest>,
        limit: usize,
    ) -> Answer<'a, Listing<(Digest, Timestamp)>>;

    /// Deletes a manifest as [`MetaStore::delete_manifest`] does, if [`MetaStore::untagged`] would still list it and it
    /// was not pushed after `pushed`. Returns whether it did. A concurrent push that references it either comes first
    /// and keeps it, or comes later and finds it missing.
    fn delete_untagged<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        pushed: Timestamp,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, bool>;

    /// Deletes images as [`MetaStore::delete_manifest`] does, in one transaction, each with its attachments and the
    /// platform manifests that nothing else references. An image stays whole if its tags have changed, one of them is
    /// immutable or in conflict, an index references it, or it was pushed or pulled after the run began. A platform
    /// manifest stays if it was pushed after its index. Returns all deleted manifests.
    fn expire_images(&self, expire: ExpireImages) -> Answer<'_, Vec<Digest>>;

    /// Removes a blob from a repository unless a live manifest there needs it. Bytes that no repository holds any more
    /// become a GC candidate due at `due`.
    fn unlink_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, UnlinkedBlob>;

    /// Looks up a blob for a pusher who will rely on it: like [`MetaStore::blob`], but the link lasts at least until
    /// `until`. A pinned blob needs no write, since deleting its manifest retains it until `due`. An unpinned blob
    /// whose lease ends before `until` gets a lease to `extend`, in a synced transaction. A quarantined blob is
    /// returned as it is, without a lease.
    fn hold_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        until: Timestamp,
        extend: Timestamp,
    ) -> Answer<'a, Option<BlobRow>>;

    /// Lists up to `limit` GC candidates due at `now`, after `after`, ordered by due time, digest and repository.
    /// Changes nothing.
    fn candidates(&self, now: Timestamp, after: Option<Candidate>, limit: usize) -> Answer<'_, Vec<Candidate>>;

    /// Returns the result that [`MetaStore::collect`] would have. Changes nothing.
    fn judge<'a>(&'a self, candidate: &'a Candidate, now: Timestamp) -> Answer<'a, Verdict>;

    /// Evaluates a candidate and applies the result, in one transaction. A candidate is only a hint and need not be
    /// stored: links, pins, holders and leases decide. After [`Verdict::Free`] the row is gone and the caller removes
    /// the bytes, holding the digest's lock throughout.
    fn collect<'a>(&'a self, candidate: &'a Candidate, now: Timestamp) -> Answer<'a, Verdict>;

    /// Ends the grace period that a delete gave these bytes, if it lasts exactly until `until`. Returns whether it did.
    /// Leases from a push, a mount or [`MetaStore::hold_blob`] remain. The caller must ensure that no client still
    /// relies on a response about these bytes from when they were referenced.
    fn end_keep<'a>(&'a self, digest: &'a Digest, until: Timestamp) -> Answer<'a, bool>;

    /// Sums up the unreferenced content that is still leased, over the first `limit` candidates.
    fn waiting(&self, now: Timestamp, limit: usize) -> Answer<'_, Waiting>;

    /// Marks bytes as damaged: see [`BlobRow::quarantined`]. Nothing happens when they are not held, or marked already.
    fn quarantine<'a>(&'a self, digest: &'a Digest, act: Act) -> Answer<'a, ()>;

    /// The oldest events not yet acknowledged, at most `limit`.
    fn outbox(&self, limit: usize) -> Answer<'_, Vec<Event>>;

    /// Raises the next event position to at least `at_least`, and never lowers it. After a rebuild from an older copy,
    /// the audit log holds events that this store does not know, and their positions must not be reused.
    fn raise_events(&self, at_least: u64) -> Answer<'_, ()>;

    /// Drops events up to and including `seq`, which are durable elsewhere.
    fn acknowledge(&self, seq: u64) -> Answer<'_, ()>;

    /// Lists up to `limit` entries of governed state that changed after change `after`, each topic once, in the order
    /// of their last changes. With 0, lists all topics that ever had an entry.
    fn entries(&self, after: u64, limit: usize) -> Answer<'_, Vec<TopicEntry>>;

    /// Applies an amendment, if no entry changed since its author read them.
    fn amend(&self, amend: Amendment) -> Answer<'_, AmendOutcome>;

    /// Reads a local value that an [`Amendment`] stored for this node only.
    fn local(&self, name: String) -> Answer<'_, Option<Vec<u8>>>;

    /// Stores local values in one transaction, without a record. `None` removes a value.
    fn put_locals(&self, values: Vec<(String, Option<Vec<u8>>)>) -> Answer<'_, ()>;

    /// Lists the local values whose names start with `beginning`, as the rest of the name and the value.
    fn locals(&self, beginning: String) -> Answer<'_, Vec<(String, Vec<u8>)>>;

    /// Ingests records from other sites, with any available values. The caller must have verified their signatures.
    /// Records of authors who never had a grant are skipped and reported. Content that is then no longer alive is
    /// removed as by [`MetaStore::delete_manifest`]. Idempotent, and a repeat may supply a missing value.
    fn take_in(&self, heard: Vec<StoredRecord>, due: Timestamp) -> Answer<'_, Taken>;

    /// Writes a trust record as this node and evaluates it at once. It follows all heads of its topic, and without a
    /// value it ends them. Content that is then no longer alive is removed as by [`MetaStore::delete_manifest`]. Emits
    /// the event `tell`, if given.
    fn testify(
        &self,
        topic: Topic,
        value: Option<Vec<u8>>,
        due: Timestamp,
        act: Act,
        tell: Option<EventDetail>,
    ) -> Answer<'_, RecordId>;

    /// Like `testify`, but follows only the versions in `prev`, so other sites' concurrent versions remain heads.
    /// Returns `None`, and writes nothing, if the first of them is no longer a head.
    fn restate(
        &self,
        topic: Topic,
        value: Option<Vec<u8>>,
        prev: Vec<RecordId>,
        due: Timestamp,
        act: Act,
    ) -> Answer<'_, Option<RecordId>>;

    /// Handles a clock that was ahead and is now correct. Returns whether new records would have been dated after it.
    /// If so, a new incarnation begins, which uses the corrected time.
    fn set_back(&self, now: Timestamp) -> Answer<'_, bool>;

    /// Lists up to `limit` topics with more than one head that is not a delete. Scans all topics. Observations of an
    /// upstream's tag never conflict: the latest wins.
    fn conflicts(&self, limit: usize) -> Answer<'_, Vec<Conflict>>;

    /// Points a tag at the digest that a user chose, with a record that follows all heads. Also writes the row and an
    /// event.
    fn decide_tag(&self, decide: DecideTag) -> Answer<'_, DecideTagOutcome>;

    /// Resolves a conflict on anything but a tag, by repeating one head in a record that follows all of them. Emits an
    /// event.
    fn choose_head(&self, choose: ChooseHead) -> Answer<'_, ChooseHeadOutcome>;

    /// Returns the media type with which a deleted manifest was last pushed, or `None` if it is not deleted.
    fn deleted_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
    ) -> Answer<'a, Option<MediaType>>;

    /// The mesh this node is in.
    fn membership(&self) -> Arc<MeshMembership>;

    /// Switches to another of this node's grants, which must be stored here and valid.
    fn adopt(&self, membership: MeshMembership);

    /// The key that signs this node's records.
    fn author(&self) -> NodeKey;

    /// Signs a statement with this node's key. `context` provides domain separation between kinds of statements.
    fn sign(&self, context: &'static str, statement: &[u8]) -> protocol::identity::Signature;

    /// The sealer for secrets that this node must read again.
    fn sealer(&self) -> Sealer;

    /// The trust state according to the committed trust records.
    fn trust(&self) -> Arc<MeshTrust>;

    /// A counter that advances with each commit that changed something, and after [`MetaStore::adopt`], which changes
    /// this node's rights.
    fn commits(&self) -> watch::Receiver<u64>;

    /// Lists up to `limit` records in arrival order after the cursor `after` (0 for the start). Also returns the cursor
    /// of the last one, or `after` if there are none. Each record is listed once, even if its value arrives later.
    fn kept(&self, after: u64, limit: usize) -> Answer<'_, (Vec<StoredRecord>, u64)>;

    /// Returns records by id, in the given order. Skips those that are not stored.
    fn held_records(&self, ids: Vec<RecordId>) -> Answer<'_, Vec<StoredRecord>>;

    /// Every scope that is bound to a project's name, with the name; open, closed or void.
    fn scopes(&self) -> Answer<'_, Vec<(ProjectName, ScopeId)>>;

    /// Lists the stored records after `after`, in the order of [`RecordAt`].
    fn records(&self, after: Option<RecordAt>, limit: usize) -> Answer<'_, Listing<StoredRecord>>;

    /// Returns the heads of a topic, the live one first and deletes last. Empty if the topic has no records.
    fn heads<'a>(&'a self, topic: &'a Topic) -> Answer<'a, Vec<StoredRecord>>;

    /// A repository.
    fn repository<'a>(&'a self, name: &'a RepositoryName) -> Answer<'a, Option<RepositoryView>>;

    /// Looks up a repository by its numeric id.
    fn repository_by_id(&self, id: u32) -> Answer<'_, Option<RepositoryView>>;

    /// Sets a repository's description and emits an event. Returns `false` if it does not exist.
    fn describe_repository<'a>(&'a self, name: &'a RepositoryName, description: String, act: Act) -> Answer<'a, bool>;

    /// Performs one step of deleting a repository, in one transaction. `step` is the cursor and the maximum number of
    /// tags and manifests. See [`super::delete_in_steps`].
    ///
    /// The steps delete all tags and manifests by records, as [`MetaStore::delete_manifest`] does, and then remove the
    /// repository and its description. Links stay until their leases end. The repository stays if content remains in
    /// it: held by another project of the same name, or pushed meanwhile. The first step emits the only event, which
    /// describes the repository at that time.
    fn delete_repository<'a>(
        &'a self,
        name: &'a RepositoryName,
        step: (&'a DeletedTo, usize),
        due: Timestamp,
        act: Act,
    ) -> Answer<'a, DeletedRepository>;

    /// Lists the repositories of one project or of all. Cost is proportional to offset plus page size, not to the
    /// total.
    fn shown_repositories<'a>(
        &'a self,
        project: Option<&'a ProjectName>,
        order: RepositoryOrder,
        slice: ListingRange,
    ) -> Answer<'a, CountedPage<RepositoryView>>;

    /// Searches repositories. Scans all names in the searched projects, and reads the rows of the page, or of all
    /// matches if they are ordered by [`super::RepositoryKey::Updated`].
    fn find_repositories(&self, find: FindRepositories) -> Answer<'_, CountedPage<RepositoryView>>;

    /// Lists the artifacts of a repository, or returns `None` if it does not exist. Cost is proportional to offset plus
    /// page size.
    fn artifacts<'a>(
        &'a self,
        repository: &'a RepositoryName,
        order: ArtifactOrder,
        slice: ListingRange,
    ) -> Answer<'a, Option<CountedPage<ArtifactView>>>;

    /// The artifact a reference names in a repository, stored or remote.
    fn artifact<'a>(
        &'a self,
        repository: &'a RepositoryName,
        reference: &'a Reference,
    ) -> Answer<'a, Option<ArtifactView>>;

    /// The tags that name a manifest, by name, at most `limit`.
    fn tags_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        limit: usize,
    ) -> Answer<'a, Vec<TagView>>;

    /// Lists the tags of a repository by name, or returns `None` if it does not exist. Cost is proportional to offset
    /// plus page size.
    fn shown_tags<'a>(
        &'a self,
        repository: &'a RepositoryName,
        slice: ListingRange,
    ) -> Answer<'a, Option<CountedPage<TagView>>>;

    /// Returns a project's totals, without a scan.
    fn project_totals<'a>(&'a self, name: &'a ProjectName) -> Answer<'a, ProjectTotals>;

    /// Records pulls, skipping those of deleted content. Pull times never decrease.
    fn note_pulls(&self, pulls: Vec<ManifestPulls>) -> Answer<'_, ()>;

    /// Counts for status and metrics. Costs no scan.
    fn counts(&self) -> Answer<'_, Counts>;
}
