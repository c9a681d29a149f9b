//! Deletes of whole images, their restores, and the recycle bin.

use protocol::deletion::DeletionMark;
use protocol::record::value::{ManifestValue, ProjectLife, ProjectValue, Value};
use protocol::record::{HybridTime, RecordKey, RecordKind, ScopeId, StoredRecord};
use protocol::view::Topic;
use protocol::{Digest, ProjectName, Reference, RepositoryName, Timestamp};

use crate::meta::deletion::{
    BinnedImage, BinnedTag, DeleteImage, Deletion, FoundDelete, RestoreDeletions, RestoreOutcome,
};
use crate::meta::holds::{ManifestHold, hold_key};
use crate::meta::redb::deletion::{DeletePlanner, sets_labels};
use crate::meta::redb::failure::Failure;
use crate::meta::redb::past_deletes::{DeleteReader, went_with};
use crate::meta::redb::tables::{Reading, StoredRepository, Tables};
use crate::meta::redb::{records, tables};
use crate::meta::{AuditContext, DeletedManifest, Listing, MetaError, MetaFuture, MetaStore, entry};

impl MetaStore {
    /// All that [`MetaStore::delete_image`] would take now; `None` if the image is not there.
    pub fn plan_delete(&self, delete: &DeleteImage) -> Result<Option<Deletion>, MetaError> {
        let with_labels = sets_labels(&self.shared.author, &self.trust());
        self.read(|view| {
            let tables = view.all()?;
            let named = tables.named(&delete.repository)?.filter(|(scope, _)| *scope == delete.project);
            let Some((scope, at)) = named else { return Ok(None) };
            if tables.listed(&at, &delete.digest)?.is_none() {
                return Ok(None);
            }
            DeletePlanner::new(&tables, (scope, &at), with_labels)?.image(delete, true).map(Some)
        })
    }

    /// Deletes an image with its parts in one transaction, each manifest as [`MetaStore::delete_manifest`] does. Parts
    /// that this site may not delete stay.
    pub fn delete_image(
        &self,
        delete: DeleteImage,
        due: Timestamp,
        act: AuditContext,
    ) -> MetaFuture<'_, DeletedManifest> {
        self.write(move |writing| writing.delete_image(&delete, due, &act))
    }

    /// Finds the last delete of a manifest or a tag. Its cost does not grow with the repository.
    pub fn last_delete(&self, repository: &RepositoryName, reference: &Reference) -> Result<FoundDelete, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let Some((scope, at)) = tables.named(repository)? else { return Ok(FoundDelete::Unknown) };
            let mut reader = DeleteReader::new(&tables, scope, at);
            match reference {
                Reference::Digest(digest) => reader.of_manifest(*digest),
                Reference::Tag(tag) => reader.of_tag(tag),
            }
        })
    }

    /// The time of a manifest's last delete, if the manifest is deleted or its present version follows that delete.
    pub fn last_deleted_at(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<HybridTime>, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let Some((scope, _)) = tables.named(repository)? else { return Ok(None) };
            Ok(tables.last_delete(&Topic::manifest(scope, repository, digest))?.map(|delete| delete.record.time()))
        })
    }

    /// The labels that went with the last delete of a manifest, and are still off.
    pub fn deleted_labels(&self, repository: &RepositoryName, digest: Digest) -> Result<Vec<u32>, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let Some((scope, at)) = tables.named(repository)? else { return Ok(Vec::new()) };
            // Most manifests never had a label, and reading a delete costs as much as the whole image has parts.
            let key = RecordKey::named(&format!("{repository}@{digest}"));
            if !tables.entries.any(&entry::key(&Topic { scope, kind: RecordKind::LABELLED, key }))? {
                return Ok(Vec::new());
            }
            let FoundDelete::Found(past) = DeleteReader::new(&tables, scope, at).of_manifest(digest)? else {
                return Ok(Vec::new());
            };
            Ok(past.deletion.labels.into_iter().filter(|(of, _)| *of == digest).map(|(_, label)| label).collect())
        })
    }

    /// Lists the manifests that have records, after one. An image whose last delete was that of the whole repository comes
    /// with the time of that request.
    pub fn deleted_with_repository(
        &self,
        repository: &RepositoryName,
        after: Option<&Digest>,
        limit: usize,
    ) -> Result<Listing<(Digest, Option<Timestamp>)>, MetaError> {
        self.read(|view| {
            let (tables, mut items) = (view.all()?, Vec::new());
            let Some((scope, _)) = tables.named(repository)? else { return Ok(Listing { items, more: false }) };
            let page = tables.recorded_manifests(scope, repository, after, limit)?;
            for digest in page.items {
                let delete = tables.last_delete(&Topic::manifest(scope, repository, &digest))?;
                let mark = delete.as_ref().and_then(DeletionMark::of).filter(|mark| !mark.is_part);
                items.push((digest, mark.and_then(|mark| mark.repository)));
            }
            Ok(Listing { items, more: page.more })
        })
    }

    /// Up to two manifests of a repository that have a record or a hold, and whose hashes begin with these digits.
    pub fn digests_beginning(&self, repository: &RepositoryName, hex: &str) -> Result<Vec<Digest>, MetaError> {
        let byte = |at: usize| u8::from_str_radix(hex.get(2 * at..2 * at + 2)?, 16).ok();
        let Some(bytes) = (0..hex.len() / 2).map(byte).collect::<Option<Vec<u8>>>() else { return Ok(Vec::new()) };
        self.read(|view| {
            let (tables, mut found) = (view.all()?, Vec::new());
            let Some((scope, _)) = tables.named(repository)? else { return Ok(found) };
            let of_holds = tables::join(&[&scope.0, repository.as_str().as_bytes(), b"\0"]);
            let sources =
                [(&tables.topics, records::manifests_of(&scope, repository)), (&tables.delete_holds, of_holds)];
            // The first byte of a digest's key is its algorithm.
            for start in [1, 2].map(|algorithm| tables::join(&[&[algorithm], &bytes])) {
                for (table, prefix) in &sources {
                    let page = table.page(&tables::join(&[prefix, &start]), None, 2, |rest, _| {
                        let digest = Digest::from_key(&tables::join(&[&start, rest]));
                        Ok(digest.filter(|digest| digest.to_string().contains(&format!(":{hex}"))))
                    })?;
                    found.extend(page.items);
                }
            }
            found.sort_unstable();
            found.dedup();
            found.truncate(2);
            Ok(found)
        })
    }

    /// The last push of a deleted manifest, and whether this site stored the manifest then. `true` also if that is unknown.
    pub fn push_before_delete(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<(ManifestValue, bool)>, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let Some((scope, at)) = tables.named(repository)? else { return Ok(None) };
            let was_stored = tables.deleted_manifest_row(&at, digest)?.is_none_or(|row| row.was_stored);
            Ok(tables.last_value(&Topic::manifest(scope, repository, digest))?.map(|value| (value, was_stored)))
        })
    }

    /// Whether a project was public at a time. `false` if that is unknown.
    pub fn was_public_at(&self, project: ScopeId, time: HybridTime) -> Result<bool, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let Some(topic) = tables.topic_number(&Topic::project(project))? else { return Ok(false) };
            let mut versions = tables.kept.versions_of(topic)?;
            versions.retain(|(row, _)| row.time <= time);
            versions.sort_unstable_by_key(|(row, _)| std::cmp::Reverse(row.time));
            for (row, number) in versions {
                let version = tables.library().promised(number)?;
                let is_valid = row.standing(version.record.id()).is_some_and(|state| state.void.is_none());
                let value = version.value.as_deref().map(|value| Value::read(RecordKind::PROJECT, value));
                if is_valid
                    && let Some(Ok(Value::Project(ProjectValue { life: ProjectLife::Open(settings), .. }))) = value
                {
                    return Ok(settings.public);
                }
            }
            Ok(false)
        })
    }

    /// Undoes deletes in one transaction. The manifests that are on hold here are served again when it returns.
    pub fn restore(&self, restore: RestoreDeletions) -> MetaFuture<'_, RestoreOutcome> {
        self.write(move |writing| writing.restore_deletions(&restore))
    }

    /// The newest images on hold, in the projects of one name or in all. Those that went with another are left out.
    pub fn binned_images(
        &self,
        project: Option<&ProjectName>,
        limit: usize,
    ) -> Result<Listing<BinnedImage>, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let mut listing = Listing { items: Vec::new(), more: false };
            let mut last: Option<(StoredRepository, DeleteReader<'_, Reading>)> = None;
            tables.delete_hold_order.walk(&[], true, |order, _| {
                let key = order.get(size_of::<u64>()..).unwrap_or_default();
                let hold: ManifestHold = tables.delete_holds.promised(key)?;
                let is_meant = project.is_none_or(|project| hold.repository.project_str() == project.as_str());
                if !is_meant || tables.delete_hold_children.any(key)? || went_along(&tables, &hold)? {
                    return Ok(true);
                }
                listing.more = listing.items.len() == limit;
                if listing.more {
                    return Ok(false);
                }
                let mut delete = None;
                if let Some((scope, at)) = tables.named(&hold.repository)?.filter(|(scope, _)| *scope == hold.project) {
                    last.take_if(|(of, _)| *of != at);
                    let (_, reader) = last.get_or_insert_with(|| (at.clone(), DeleteReader::new(&tables, scope, at)));
                    if let FoundDelete::Found(found) = reader.of_manifest(hold.digest)? {
                        delete = Some(found).filter(|found| found.record.is_some());
                    }
                }
                listing.items.push(BinnedImage { hold, delete });
                Ok(true)
            })?;
            Ok(listing)
        })
    }

    /// The newest tags that were deleted alone since a time, and whose images are listed or on hold.
    pub fn binned_tags(
        &self,
        project: Option<&ProjectName>,
        since: Timestamp,
        limit: usize,
    ) -> Result<Listing<BinnedTag>, MetaError> {
        self.read(|view| {
            let tables = view.all()?;
            let mut listing = Listing { items: Vec::new(), more: false };
            let number = project.map_or(Ok(None), |project| view.project_named(project))?;
            if project.is_some() && number.is_none() {
                return Ok(listing);
            }
            for (at, tag) in tables.tags_deleted_alone(number, since)? {
                let Some((scope, _)) = tables.named(&at.name)?.filter(|(_, named)| *named == at) else { continue };
                let Some((record, digest)) = deleted_alone(&tables, (scope, &at), &Topic::tag(scope, &at.name, &tag))?
                else {
                    continue;
                };
                listing.more = listing.items.len() == limit;
                if listing.more {
                    break;
                }
                listing.items.push(BinnedTag { repository: at.name, tag, digest, record });
            }
            Ok(listing)
        })
    }
}

/// Whether a manifest on hold was deleted as a part of an image.
fn went_along(tables: &Tables<Reading>, hold: &ManifestHold) -> Result<bool, Failure> {
    let delete = tables.deleting_head(&Topic::manifest(hold.project, &hold.repository, &hold.digest))?;
    Ok(delete.as_ref().and_then(DeletionMark::of).is_some_and(|mark| mark.is_part))
}

/// The delete and the last target of a tag, if it was deleted alone and can be restored.
fn deleted_alone(
    tables: &Tables<Reading>,
    (scope, at): (ScopeId, &StoredRepository),
    tag: &Topic,
) -> Result<Option<(StoredRecord, Digest)>, Failure> {
    if !tables.view_of(tag)?.is_deleted() {
        return Ok(None);
    }
    let Some((delete, digest)) = tables.deleting_head(tag)?.zip(tables.last_target(tag)?) else { return Ok(None) };
    let of_image = tables.deleting_head(&Topic::manifest(scope, &at.name, &digest))?;
    let is_alone = DeletionMark::of(&delete).is_none() && !of_image.is_some_and(|image| went_with(&delete, &image));
    let has_image =
        tables.listed(at, &digest)?.is_some() || tables.delete_holds.has(&hold_key(&scope, &at.name, &digest))?;
    Ok((is_alone && has_image).then_some((delete, digest)))
}
