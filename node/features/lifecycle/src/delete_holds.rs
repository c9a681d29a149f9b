//! The list of deleted projects, of images on hold and of deleted tags, and the operator's order to release the holds.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::deleted::{
    ChangeOrigin, DeletedContent, DeletedItems, DeletedProject, DeletedProjectPush, DeletedRepository, DeletedTag,
    ImageOnHold,
};
use api_types::history::HistoryEntry;
use artifacts::history_entry;
use auth::policy::AdminPermit;
use base::workers::yield_now;
use jobs::{JobError, JobWaitError};
use protocol::deletion::DeletionMark;
use protocol::record::{ScopeId, StoredRecord};
use protocol::view::Topic;
use protocol::{Digest, Manifest, ProjectName, RepositoryName, Timestamp, manifest};
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::error::InternalError;
use storage::meta::closed::ClosedProject;
use storage::meta::deletion::{BinnedImage, BinnedTag, PastDelete};
use storage::meta::holds::ManifestHold;
use storage::meta::{MetaError, Operation, Page, Pager};
use storage::store::{GcMode, GcReport};

use crate::Lifecycle;

/// The newest tags of a deleted project, among which the pushes of other sites are looked for.
const NEWEST_TAGS: usize = 10_000;

/// Versions of a tag among which void ones are looked for.
const VERSIONS: usize = 100;

/// Manifests and layers of one image whose sizes are added up.
const MOST_PARTS: usize = 10_000;

/// The ID under which a deleted project is shown.
fn project_id(scope: &ScopeId) -> String {
    scope.to_string().chars().take(16).collect()
}

impl Lifecycle {
    /// The deleted project with this name and ID.
    pub(super) fn deleted_project(&self, name: &ProjectName, id: &str) -> Result<Option<ClosedProject>, MetaError> {
        let closed = self.store.meta().closed_projects(0)?;
        Ok(closed.into_iter().find(|project| project.name == *name && project_id(&project.scope) == id))
    }

    /// The names of the projects that were deleted with unseen pushes.
    pub fn deleted_unseen(&self) -> Result<Vec<String>, MetaError> {
        let closed = self.store.meta().closed_projects(0)?;
        Ok(closed.iter().filter(|project| project.unseen).map(|project| project.name.to_string()).collect())
    }

    /// Lists the deleted content of all projects, or of those with one name. Each list has at most `limit` entries.
    pub async fn deleted_content(
        &self,
        _permit: &AdminPermit,
        project: Option<&ProjectName>,
        limit: usize,
    ) -> Result<DeletedContent, InternalError> {
        let is_meant = |name: &str| project.is_none_or(|project| project.as_str() == name);
        let (meta, mut list) = (self.store.meta(), DeletedContent::default());
        let closed = meta.closed_projects(NEWEST_TAGS)?;
        for closed in closed.iter().filter(|closed| is_meant(closed.name.as_str())) {
            let mut shown = self.show_deleted_project(closed)?;
            list.more |= shown.pushes.len() > limit;
            shown.pushes.truncate(limit);
            list.projects.push(shown);
            yield_now().await;
        }
        list.projects.sort_by_key(|project| Reverse((project.unseen, project.deleted.last().map(|last| last.at))));
        list.more |= list.projects.len() > limit;
        list.projects.truncate(limit);

        self.list_images(&mut list, &closed, project, limit).await?;

        let period = self.store.hold_period();
        let since = Timestamp(self.clock.now().0.saturating_sub(u64::try_from(period.as_millis()).unwrap_or(u64::MAX)));
        let tags = meta.binned_tags(project, since, limit)?;
        list.more |= tags.more;
        for BinnedTag { repository, tag, digest, record } in tags.items {
            let deleted = self.change_origin(&record);
            let until = deleted.at.plus(period);
            list.tags.push(DeletedTag { repository, tag: tag.to_string(), digest, deleted, until });
        }
        Ok(list)
    }

    /// Adds the images on hold to a list, and the repositories with which they went.
    async fn list_images(
        &self,
        list: &mut DeletedContent,
        closed: &[ClosedProject],
        project: Option<&ProjectName>,
        limit: usize,
    ) -> Result<(), InternalError> {
        let meta = self.store.meta();
        let images = meta.binned_images(project, limit)?;
        list.more |= images.more;
        let mut void_tags = BTreeMap::new();
        for BinnedImage { hold, delete } in images.items {
            let (until, stored) = (self.store.hold_end(&hold), self.stored_size(&hold).await?);
            let ManifestHold { project, repository, digest, size, .. } = hold;
            let deleted_project = closed.iter().any(|closed| closed.scope == project).then(|| project_id(&project));
            let (mut tags, mut took, mut deleted) = (Vec::new(), DeletedItems::default(), None);
            if let Some(PastDelete { record: Some(record), mut deletion, taken_tags, .. }) = delete {
                deletion.tags.extend(taken_tags.into_iter().map(|tag| (tag, digest)));
                took = self.artifacts.name_items(project, &deletion);
                tags.extend(deletion.tags.iter().filter(|(_, of)| *of == digest).map(|(tag, _)| tag.to_string()));
                tags.sort_unstable();
                let origin = deleted.insert(self.change_origin(&record));
                if DeletionMark::of(&record).is_some_and(|mark| mark.repository.is_some())
                    && list.repositories.iter().all(|listed| listed.repository != repository)
                {
                    list.repositories
                        .push(DeletedRepository { repository: repository.clone(), deleted: origin.clone() });
                }
            } else if meta.scope(&repository.project())? == Some(project) {
                if !void_tags.contains_key(&repository) {
                    void_tags.insert(repository.clone(), self.void_tags(&repository).await?);
                }
                tags = void_tags.get_mut(&repository).and_then(|tags| tags.remove(&digest)).unwrap_or_default();
            }
            list.images.push(ImageOnHold {
                repository,
                digest,
                tags,
                took,
                size,
                stored,
                deleted,
                deleted_project,
                until,
            });
        }
        Ok(())
    }

    /// The bytes of an image that are on this site's disk.
    async fn stored_size(&self, hold: &ManifestHold) -> Result<u64, InternalError> {
        let (mut open, mut seen, mut bytes) = (vec![(hold.digest, Some(hold.media_type.clone()))], BTreeSet::new(), 0);
        while let Some((digest, manifest_type)) = open.pop() {
            let Some(row) = self.store.meta().held(&digest)? else { continue };
            bytes += row.size;
            let Some(media_type) = manifest_type else { continue };
            let body = self.store.read_whole(&digest, manifest::MAX_BYTES as u64, &self.scope).await?;
            let Some(body) = body else { continue };
            let Ok(parsed) = Manifest::parse(&body, Some(&media_type)) else { continue };
            open.extend(
                parsed
                    .children()
                    .iter()
                    .map(|child| (child.digest, Some(child.media_type.clone())))
                    .chain(parsed.blobs().map(|blob| (blob.digest, None)))
                    .filter(|(part, _)| seen.len() < MOST_PARTS && seen.insert(*part)),
            );
        }
        Ok(bytes)
    }

    fn show_deleted_project(&self, closed: &ClosedProject) -> Result<DeletedProject, MetaError> {
        let meta = self.store.meta();
        let mut closings = meta.held_records(closed.closings.clone())?;
        closings.sort_by_key(|closing| closing.record.time());
        let mut pushes = Vec::new();
        for (_, repository, tag) in closed.tags.iter().rev() {
            let heads = meta.heads(&Topic::tag(closed.scope, repository, tag))?;
            // A delete has only a fingerprint of what its site saw. That site did see its own pushes.
            let is_of_other =
                |push: &&StoredRecord| closings.iter().all(|by| by.record.author() != push.record.author());
            if let Some(push) = heads.first().filter(is_of_other) {
                pushes.push(DeletedProjectPush {
                    image: format!("{repository}:{tag}"),
                    pushed: self.change_origin(push),
                });
            }
        }
        Ok(DeletedProject {
            name: closed.name.clone(),
            id: project_id(&closed.scope),
            deleted: closings.iter().map(|closing| self.change_origin(closing)).collect(),
            name_taken: meta.scope(&closed.name)?.is_some(),
            unseen: closed.unseen,
            pushes,
        })
    }

    fn change_origin(&self, stored: &StoredRecord) -> ChangeOrigin {
        let HistoryEntry { actor, site, via, at, .. } = history_entry(&self.store.meta().trust(), stored);
        ChangeOrigin { actor, site, via, at }
    }

    /// The tags of a repository's void pushes, by digest.
    async fn void_tags(&self, repository: &RepositoryName) -> Result<BTreeMap<Digest, Vec<String>>, MetaError> {
        let mut found = BTreeMap::<Digest, Vec<String>>::new();
        let mut tags = Pager::new(|last, limit| self.store.meta().tags_ever(repository, Page::after(last, limit)));
        while let Some(tag) = &tags.next().await? {
            let versions = match self.artifacts.tag_versions(repository, tag, VERSIONS) {
                // A version that another site wrote may be unreadable.
                Err(MetaError::Damaged(_)) => continue,
                versions => versions?,
            };
            let void = versions.iter().filter(|version| version.void);
            for digest in BTreeSet::from_iter(void.filter_map(|version| version.digest)) {
                found.entry(digest).or_default().push(tag.to_string());
            }
        }
        Ok(found)
    }

    /// Ends this site's holds, in all projects or in those of one name, and collects garbage.
    ///
    /// # Errors
    /// [`JobWaitError`]; what was released so far stays released.
    pub async fn release_holds(
        &self,
        permit: &AdminPermit,
        project: Option<&ProjectName>,
        request: &Arc<str>,
    ) -> Result<GcReport, JobWaitError<InternalError>> {
        if permit.actor().via.forwarded_by.is_some() {
            let why = "the recycle bin can't be emptied through another site: run it on the site's machine";
            return Err(JobError::Denied(why.into()).into());
        }
        let released = self.store.release_holds(project).await.map_err(|error| JobWaitError::Failed(error.into()))?;
        let name = format!("deleted images of {}", project.map_or("all projects", ProjectName::as_str));
        let event = AuditEvent::done(Operation::Purge, AuditResource::Artifact, name);
        self.audit.record(
            permit.actor(),
            request,
            AuditEvent { after: Some(json!({ "released": released })), ..event },
        );
        let actor = self.audit.act(permit.actor(), request).actor;
        tracing::warn!(released, %actor, "images were removed from the recycle bin early");
        let report = self.collect_garbage(permit, GcMode::None, None, request).await?;
        Ok(GcReport { released: released + report.released, ..report })
    }
}
