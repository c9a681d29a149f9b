//! Undoes the delete of an image, a tag or a repository: the store says what the delete took, and brings that back.
//!
//! This module finds the bytes, and refuses a restore that would list an image which nobody has, or publish a private one.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::deleted::RestoredContent;
use artifacts::{MAX_NAMED, RecordsError};
use auth::policy::AdminPermit;
use content::ManifestError;
use model::publishing::{Arrival, Audience, WayIn};
use protocol::record::governed::TagOverride;
use protocol::record::{HybridTime, ScopeId};
use protocol::{Digest, Manifest, Reference, RepositoryName, Tag, manifest};
use storage::meta::deletion::{
    Deletion, FoundDelete, PartRole, PastDelete, RestoreDeletions, RestoreOutcome, TakenManifest,
};
use storage::meta::{AuditContext, LinkOf, Pager, PublishManifest};

use crate::Lifecycle;

/// The tags and manifests after which the restore of a repository ends a transaction.
const STEP: usize = 200;

/// The levels of nested indexes that return with a void one.
const LEVELS: u8 = 4;

/// The name by which a person asks for a restore.
#[derive(Clone, Debug)]
pub enum RestoreTarget {
    /// A tag, or a digest.
    Reference(Reference),
    /// The first hexadecimal digits of a digest.
    ShortDigest(String),
    /// All that the last delete of the repository took.
    Repository,
}

/// One restore, with its progress.
struct Restoring {
    place: LinkOf,
    act: AuditContext,
    /// The deletes for the next transaction.
    deletions: Vec<Deletion>,
    /// Their manifests that are on the disk without a hold.
    found: Vec<PublishManifest>,
    restored: Deletion,
    taken_tags: Vec<Tag>,
    labels_left: usize,
    referrers_gone: usize,
    images_gone: usize,
}

impl Lifecycle {
    /// Undoes the last delete of an image, a tag or a repository. A repetition changes nothing, and finishes a restore
    /// that was interrupted.
    ///
    /// # Errors
    /// [`RecordsError`]; then nothing was restored, or of a repository some whole images.
    #[base::boxed]
    pub async fn restore(
        &self,
        permit: &AdminPermit,
        repository: &RepositoryName,
        target: RestoreTarget,
        request: &Arc<str>,
    ) -> Result<RestoredContent, RecordsError> {
        let project = self.store.meta().scope(&repository.project())?.ok_or(RecordsError::Unknown)?;
        let mut restoring = Restoring {
            place: LinkOf { repository: repository.clone(), project },
            act: self.audit.act(permit.actor(), request),
            deletions: Vec::new(),
            found: Vec::new(),
            restored: Deletion::default(),
            taken_tags: Vec::new(),
            labels_left: 0,
            referrers_gone: 0,
            images_gone: 0,
        };
        let this = self.clone();
        let work = async move { this.restore_target(&mut restoring, target).await.map(|digest| (digest, restoring)) };
        // This continues if the client disconnects.
        let (digest, restoring) = self.scope.run("restore", work).await??;
        let mut not_here = None;
        if let Some(digest) = digest {
            // Parts that can't be counted are not reported as present.
            let count = self.placement.parts_not_here(permit, repository, digest).await.unwrap_or(1);
            not_here = Some(count).filter(|count| *count > 0);
        }
        let manifests = BTreeSet::from_iter(restoring.restored.manifests.iter().map(|manifest| manifest.digest));
        let mut restored = self.describe_restore(project, restoring);
        for canary in self.placement.canaries_after_restore(repository, &manifests)? {
            let TagOverride { tag, sites, .. } = canary;
            restored.warnings.push(format!("the canary of {repository}:{tag} at {sites} runs again"));
        }
        Ok(RestoredContent { digest, not_here, ..restored })
    }

    async fn restore_target(
        &self,
        restoring: &mut Restoring,
        target: RestoreTarget,
    ) -> Result<Option<Digest>, RecordsError> {
        let reference = match target {
            RestoreTarget::Reference(reference) => reference,
            RestoreTarget::ShortDigest(hex) => {
                match self.store.meta().digests_beginning(&restoring.place.repository, &hex)?[..] {
                    [] => return Err(RecordsError::Unknown),
                    [digest] => Reference::Digest(digest),
                    [one, other, ..] => return Err(RecordsError::Ambiguous(Box::new([one, other]))),
                }
            }
            RestoreTarget::Repository => return self.restore_repository(restoring).await.map(|()| None),
        };
        let past = match (self.store.meta().last_delete(&restoring.place.repository, &reference)?, reference) {
            (FoundDelete::Found(past), _) => past,
            (FoundDelete::Unknown, Reference::Digest(digest)) => {
                return self.push_void_again(restoring, digest, LEVELS).await.map(|()| Some(digest));
            }
            (FoundDelete::TagTaken(digest), Reference::Tag(tag)) => {
                return Err(RecordsError::TagTaken(restoring.place.repository.clone(), tag, digest));
            }
            (FoundDelete::Unknown | FoundDelete::TagTaken(_), _) => return Err(RecordsError::Unknown),
            (FoundDelete::NotDeleted, _) => return Err(RecordsError::Settled),
        };
        let image = past.image;
        if !past.deletion.has(&image) && !self.content.lists(&restoring.place.repository, &Reference::Digest(image))? {
            match self.push_void_again(restoring, image, LEVELS).await {
                Err(RecordsError::Unknown) => return Err(RecordsError::ManifestGone(image)),
                pushed => pushed?,
            }
        }
        self.prepare(restoring, past).await?;
        self.commit(restoring).await?;
        Ok(Some(image))
    }

    async fn restore_repository(&self, restoring: &mut Restoring) -> Result<(), RecordsError> {
        let (meta, name) = (self.store.meta(), restoring.place.repository.clone());
        let manifests = || {
            Pager::<(Digest, _)>::new(|last, limit| meta.deleted_with_repository(&name, last.map(|it| &it.0), limit))
        };
        let (mut latest, mut all) = (None, manifests());
        while let Some((_, deleted)) = all.next().await? {
            latest = latest.max(deleted);
        }
        let latest = latest.ok_or(RecordsError::NoRepositoryDelete)?;
        let (mut size, mut all) = (0, manifests());
        while let Some((digest, deleted)) = all.next().await? {
            if deleted != Some(latest) {
                continue;
            }
            let FoundDelete::Found(past) = meta.last_delete(&name, &Reference::Digest(digest))? else { continue };
            size += past.deletion.manifests.len() + past.deletion.tags.len();
            match self.prepare(restoring, past).await {
                Err(RecordsError::BytesGone) => restoring.images_gone += 1,
                prepared => prepared?,
            }
            if size >= STEP {
                self.commit(restoring).await?;
                size = 0;
            }
        }
        self.commit(restoring).await?;
        let is_all_gone = restoring.images_gone > 0 && restoring.restored.manifests.is_empty();
        if is_all_gone { Err(RecordsError::BytesGone) } else { Ok(()) }
    }

    /// Adds a delete to the next transaction, without the referrers and labels that no longer exist.
    async fn prepare(&self, restoring: &mut Restoring, past: PastDelete) -> Result<(), RecordsError> {
        let PastDelete { image, record, mut deletion, taken_tags } = past;
        let LinkOf { repository, project } = &restoring.place;
        let (meta, deleted) = (self.store.meta(), record.map(|delete| delete.record.time()));
        deleted.map_or(Ok(()), |deleted| self.check_audience(&restoring.place, deleted))?;
        let is_recent = deleted.is_none_or(|at| at.moment().plus(self.store.hold_period()) > self.clock.now());
        let mut found = Vec::new();
        for manifest in std::mem::take(&mut deletion.manifests) {
            let digest = manifest.digest;
            if meta.hold_of(&restoring.place, &digest)?.is_none() && !meta.holds_manifest(&restoring.place, &digest)? {
                let (pushed, was_stored) =
                    meta.push_before_delete(repository, &digest)?.ok_or(RecordsError::Unknown)?;
                let on_disk = self.find_on_disk((repository, *project), digest, &pushed, &restoring.act).await?;
                // The sites that hold a manifest serve it again when they receive the restore.
                let may_be_elsewhere = self.has_had_peers() && (digest != image || is_recent && !was_stored);
                if on_disk.is_none() && !may_be_elsewhere {
                    if matches!(manifest.role, PartRole::Image | PartRole::Platform) {
                        return Err(RecordsError::BytesGone);
                    }
                    restoring.referrers_gone += 1;
                    continue;
                }
                found.extend(on_disk);
            }
            deletion.manifests.push(manifest);
        }
        self.model.read(|snapshot| deletion.labels.retain(|(_, id)| snapshot.label(*project, *id).is_some()));
        restoring.found.extend(found);
        restoring.taken_tags.extend(taken_tags);
        restoring.deletions.push(deletion);
        Ok(())
    }

    /// Refuses an image that left a private project, if the project is public now. The request's name is the one that the
    /// image had, so it is no choice of these readers.
    fn check_audience(&self, place: &LinkOf, deleted: HybridTime) -> Result<(), RecordsError> {
        let (meta, name) = (self.store.meta(), place.repository.project());
        let target = Audience::public_if(meta.project(&name)?.is_some_and(|project| project.public));
        let arrival = Arrival { way: WayIn::Restore, project: name, target, is_named: false };
        if arrival.depends_on_source() {
            arrival.check(Audience::public_if(meta.was_public_at(place.project, deleted)?))?;
        }
        Ok(())
    }

    /// Writes the prepared restores.
    async fn commit(&self, restoring: &mut Restoring) -> Result<(), RecordsError> {
        let LinkOf { repository, project } = restoring.place.clone();
        let deletions = std::mem::take(&mut restoring.deletions);
        self.store.make_room();
        let restore =
            RestoreDeletions { repository, project, deletions, due: self.store.due(), act: restoring.act.clone() };
        let restored = match self.store.meta().restore(restore).await? {
            RestoreOutcome::Done { restored, taken_tags, labels_left } => {
                restoring.taken_tags.extend(taken_tags);
                restoring.labels_left += labels_left;
                restored
            }
            RestoreOutcome::NoProject => return Err(RecordsError::Unknown),
            RestoreOutcome::NotHome(site) => return Err(ManifestError::NotHome(site).into()),
        };
        self.registry.refresh_labels();
        // Children come first, because the size of an index includes theirs.
        for publish in std::mem::take(&mut restoring.found).into_iter().rev() {
            self.store.receive(PublishManifest { project: Some(project), sparse: true, ..publish }).await?;
        }
        self.owe_copies(&restoring.place.repository, &restored).await;
        restoring.restored.manifests.extend(restored.manifests);
        restoring.restored.tags.extend(restored.tags);
        restoring.restored.labels.extend(restored.labels);
        Ok(())
    }

    /// Other sites may have freed an image while it was deleted, so it needs its copies again.
    async fn owe_copies(&self, repository: &RepositoryName, restored: &Deletion) {
        let images = restored.manifests.iter().filter(|manifest| manifest.role != PartRole::Platform);
        let tagged = restored.tags.iter().map(|(_, digest)| *digest);
        for digest in BTreeSet::from_iter(images.map(|manifest| manifest.digest).chain(tagged)) {
            let own_tags = restored.tags.iter().filter(|(_, target)| *target == digest);
            let tags = Vec::from_iter(own_tags.map(|(tag, _)| tag.clone()));
            let owed = self.registry.owe_copies(repository, digest, &tags).await;
            base::workers::report("the copies that a restored image needs can't be recorded", owed);
        }
    }

    /// Pushes a manifest on hold whose push is void or has left the history, after its children. It gets no tags.
    async fn push_void_again(&self, restoring: &mut Restoring, digest: Digest, levels: u8) -> Result<(), RecordsError> {
        let hold = self.store.meta().hold_of(&restoring.place, &digest)?.ok_or(RecordsError::Unknown)?;
        self.check_audience(&restoring.place, HybridTime::at(hold.start))?;
        let body = self.store.read_whole(&digest, manifest::MAX_BYTES as u64, &self.scope).await?;
        let body = body.ok_or(RecordsError::BytesGone)?;
        let parsed = Manifest::parse(&body, Some(&hold.media_type)).map_err(ManifestError::from)?;
        for child in parsed.children().iter().filter(|_| levels > 0) {
            match Box::pin(self.push_void_again(restoring, child.digest, levels - 1)).await {
                // This site may never have fetched some children.
                Ok(()) | Err(RecordsError::Unknown | RecordsError::BytesGone) => {}
                Err(error) => return Err(error),
            }
        }
        let LinkOf { repository, project } = &restoring.place;
        let act = &restoring.act;
        // The record claims only the blobs that are linked.
        for blob in self.store.meta().blobs_on_hold(&hold)? {
            self.store.link_held((repository, Some(*project)), &blob, act.clone()).await?;
        }
        let publish = PublishManifest::of(repository, digest, &parsed, body, self.store.due(), act.clone());
        self.content.publish(PublishManifest { project: Some(*project), sparse: true, ..publish }).await?;
        let role = if levels == LEVELS { PartRole::Image } else { PartRole::Platform };
        let pushed =
            Deletion { manifests: vec![TakenManifest { digest, role, artifact_type: None }], ..Deletion::default() };
        self.owe_copies(repository, &pushed).await;
        restoring.restored.manifests.extend(pushed.manifests);
        Ok(())
    }

    fn describe_restore(&self, project: ScopeId, restoring: Restoring) -> RestoredContent {
        let Restoring { restored, mut taken_tags, labels_left, referrers_gone, images_gone, .. } = restoring;
        taken_tags.sort_unstable();
        taken_tags.dedup();
        let warnings = [
            (images_gone, "images that are no longer stored here stay deleted"),
            (referrers_gone, "signatures or other referrers that are no longer stored stay deleted"),
            (labels_left, "labels that return once an authority has received this restore"),
        ];
        let warnings = warnings.into_iter().filter(|(count, _)| *count > 0);
        RestoredContent {
            digest: None,
            not_here: None,
            images: restored.manifests.iter().filter(|manifest| manifest.role == PartRole::Image).count() as u64,
            restored: self.artifacts.name_items(project, &restored),
            taken_tags: taken_tags.iter().take(MAX_NAMED).map(ToString::to_string).collect(),
            labels_left: labels_left as u64,
            warnings: warnings.map(|(count, text)| format!("{text}: {count}")).collect(),
        }
    }
}
