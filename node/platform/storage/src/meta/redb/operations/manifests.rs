//! Manifests, tags and referrers.

use protocol::{Digest, MediaType, Reference, RepositoryName, Tag, Timestamp};

use crate::meta::{
    AdoptManifest, AuditContext, DeletedManifest, DeletedTag, LinkOf, Listing, MetaError, MetaFuture, MetaStore, Page,
    PublishManifest, PublishOutcome, Referrer, StoredManifest, TagVersion,
};

impl MetaStore {
    /// The manifest a reference names in a repository.
    pub fn manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<StoredManifest>, MetaError> {
        Ok(self.shared.read_for_pull(|rows| rows.manifest(repository, reference))?)
    }

    /// Returns the blobs that a manifest pins, present or not, in ascending order. Empty if the repository does not
    /// hold the manifest.
    pub fn pinned_blobs(&self, repository: &RepositoryName, manifest: &Digest) -> Result<Vec<Digest>, MetaError> {
        self.read(|view| view.pinned_blobs(repository, manifest))
    }

    /// Returns the live manifest with the lowest digest that has `digest` as a child.
    pub fn named_by(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<Digest>, MetaError> {
        self.read(|view| view.named_by(repository, digest))
    }

    /// Lists up to `limit` live manifests that have `digest` as a child, in digest order.
    pub fn parents_of(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        limit: usize,
    ) -> Result<Vec<Digest>, MetaError> {
        self.read(move |view| view.parents_of(repository, digest, limit))
    }

    /// Whether a manifest's bytes are stored in a repository of this exact project, even if it has lost its name. No
    /// other method reveals the content of such a project.
    pub fn holds_manifest(&self, at: &LinkOf, digest: &Digest) -> Result<bool, MetaError> {
        self.read(|view| view.holds_manifest(at, digest))
    }

    /// Tags of a repository by name; `None` when nothing was ever pushed to it.
    pub fn tags(&self, repository: &RepositoryName, page: Page) -> Result<Option<Listing<Tag>>, MetaError> {
        self.read(|view| view.tag_page(repository, &page))
    }

    /// Lists up to `limit` versions of a tag from their records, newest first. Every push of the tag creates one, even
    /// if it changes nothing, and so does a delete.
    pub fn tag_history(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        limit: usize,
    ) -> Result<Vec<TagVersion>, MetaError> {
        self.read(|view| view.tag_history(repository, tag, limit))
    }

    /// Every tag that has a history in a repository, the deleted ones too, by name.
    pub fn tags_ever(&self, repository: &RepositoryName, page: Page) -> Result<Listing<Tag>, MetaError> {
        self.read(|view| view.tags_ever(repository, &page))
    }

    /// Lists the manifests whose subject is `subject`, ordered by the text form of their digests, and filtered by
    /// `artifact_type` if given. A page ends early, with more to follow, before its annotations exceed
    /// [`crate::meta::REFERRERS_TEXT`]. The first entry is always included.
    pub fn referrers(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
        artifact_type: Option<&MediaType>,
        page: Page,
    ) -> Result<Listing<Referrer>, MetaError> {
        self.read(|view| view.referrer_page(repository, subject, artifact_type, &page))
    }

    /// Like [`MetaStore::referrers`], but returns only digests, since the annotations may be megabytes.
    pub fn referring(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
        page: Page,
    ) -> Result<Listing<Digest>, MetaError> {
        self.read(|view| view.referring_page(repository, subject, &page))
    }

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
    pub fn publish_manifest(&self, publish: PublishManifest) -> MetaFuture<'_, PublishOutcome> {
        let weight = publish.bytes.len();
        Box::pin(self.queue.write(weight, move |writing| writing.publish_manifest(&publish)))
    }

    /// Lists up to `limit` live manifests whose bytes are not here, by repository and digest, after `after`.
    pub fn absent_manifests(
        &self,
        after: Option<(RepositoryName, Digest)>,
        limit: usize,
    ) -> Result<Listing<(RepositoryName, Digest)>, MetaError> {
        self.read(|view| view.absent_page(after.as_ref(), limit))
    }

    /// Resolves a reference to a digest if that manifest is alive and its bytes are not here.
    pub fn absent_manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Digest>, MetaError> {
        self.read(|view| view.absent_manifest(repository, reference))
    }

    /// Stores the bytes of a manifest that another site published. Like a sparse [`MetaStore::publish_manifest`], but
    /// with no record, event or quota check, since the quota limits pushers. A referenced blob that is already here in
    /// another repository is linked if the manifest's records claim its content root, which proves that their author
    /// had the bytes and not just the digest. Returns `false`, and writes nothing, if the manifest is not alive.
    pub fn receive_manifest(&self, publish: PublishManifest) -> MetaFuture<'_, bool> {
        let weight = publish.bytes.len();
        Box::pin(self.queue.write(weight, move |writing| writing.receive_manifest(&publish)))
    }

    /// Adds a manifest stored for another project of the same name, with its blobs there, to the project that has the
    /// name and whose records keep it alive. The caller must ensure that all readers of that project may see it.
    /// Returns `false`, and writes nothing, if the manifest is not stored or not alive.
    pub fn adopt_manifest(&self, fetch: AdoptManifest) -> MetaFuture<'_, bool> {
        self.write(move |writing| writing.adopt_manifest(&fetch))
    }

    /// Deletes a tag. Content that is then no longer alive is removed as by [`MetaStore::delete_manifest`].
    pub fn delete_tag<'a>(
        &'a self,
        repository: &'a RepositoryName,
        tag: &'a Tag,
        due: Timestamp,
        act: AuditContext,
    ) -> MetaFuture<'a, DeletedTag> {
        let (repository, tag) = (repository.clone(), tag.clone());
        self.write(move |writing| writing.delete_tag(&repository, &tag, due, &act))
    }

    /// Deletes a manifest, its tags and its labels. It is removed at once, unless live manifests of the repository reference it:
    /// then it is served until the last of them is removed.
    ///
    /// Its referrers entry and its pins are removed with it. The content it referenced, and its own bytes if no
    /// repository holds them any more, become GC candidates due at `due`. They are retained until then regardless of
    /// older candidates, because a pusher who just saw that a blob exists relies on `due` being far enough ahead. A
    /// blob that another manifest of the repository pins stays pinned and is not a candidate.
    pub fn delete_manifest<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        due: Timestamp,
        act: AuditContext,
    ) -> MetaFuture<'a, DeletedManifest> {
        let (repository, digest) = (repository.clone(), *digest);
        self.write(move |writing| writing.delete_manifest(&repository, &digest, due, &act))
    }

    /// Lists unreferenced manifests: no head of any tag and no live manifest references them, and they have no live
    /// subject. Returns up to `limit` after `after`, in digest order, each with its last push time. Scans the
    /// repository's manifests.
    pub fn untagged(
        &self,
        repository: &RepositoryName,
        after: Option<Digest>,
        limit: usize,
    ) -> Result<Listing<(Digest, Timestamp)>, MetaError> {
        self.read(|view| view.untagged(repository, after.as_ref(), limit))
    }

    /// Deletes a manifest as [`MetaStore::delete_manifest`] does, if [`MetaStore::untagged`] would still list it and it
    /// was not pushed after `pushed`. Returns whether it did. A concurrent push that references it either comes first
    /// and keeps it, or comes later and finds it missing.
    pub fn delete_untagged<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        pushed: Timestamp,
        due: Timestamp,
        act: AuditContext,
    ) -> MetaFuture<'a, bool> {
        let (repository, digest) = (repository.clone(), *digest);
        self.write(move |writing| writing.delete_untagged(&repository, &digest, pushed, due, &act))
    }

    /// Deletes images as [`MetaStore::delete_manifest`] does, in one transaction, each with its attachments and the
    /// platform manifests that nothing else references. An image stays whole if its tags have changed, one of them is
    /// immutable or in conflict, an index references it, or it was pushed or pulled after the run began. A platform
    /// manifest stays if it was pushed after its index. Returns all deleted manifests.
    pub fn expire_images(&self, expire: crate::meta::ExpireImages) -> MetaFuture<'_, Vec<Digest>> {
        self.write(move |writing| writing.expire_images(&expire))
    }

    /// Returns the media type with which a deleted manifest was last pushed, or `None` if it is not deleted.
    pub fn deleted_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<MediaType>, MetaError> {
        self.read(|view| view.deleted_manifest(repository, digest))
    }
}
