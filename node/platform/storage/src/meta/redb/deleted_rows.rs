//! The values that only this site knew of a deleted tag, manifest or repository: its number, its pulls, a description.
//!
//! No record has them, and retention relies on the pulls, so they wait in the table `history` for a restore. The next
//! delete overwrites a row, and it goes with the last record of its topic. Without it a restore starts these values anew.

use protocol::deletion::DeletionMark;
use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, MediaType, RepositoryName, Tag, Timestamp};
use redb::ReadableTable;
use serde::{Deserialize, Serialize};

use super::failure::Failure;
use super::tables::{ProjectNumber, StoredRepository, Tables};
use super::writing::Writing;
use super::{records, tables};
use crate::meta::rows::{self, RepositoryRow, TagRow};

/// This prefix and [`tables::tag`] → [`DeletedTagRow`].
const TAG: &[u8] = b"T";
/// This prefix and [`tables::item`] → [`DeletedManifestRow`].
const MANIFEST: &[u8] = b"M";
/// This prefix and [`StoredRepository::key`] → [`RepositoryRow`].
const REPOSITORY: &[u8] = b"R";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DeletedTagRow {
    pub(super) row: TagRow,
    /// The time of the delete, unless its mark says that the tag went with an image.
    deleted_alone: Option<Timestamp>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DeletedManifestRow {
    pub(super) id: u32,
    pub(super) pushed: Timestamp,
    pub(super) pulled: Option<Timestamp>,
    /// Set only for a referrer.
    pub(super) artifact_type: Option<MediaType>,
    /// Whether its bytes were at this site.
    pub(super) was_stored: bool,
}

fn tag_key(at: &StoredRepository, tag: &Tag) -> Vec<u8> {
    tables::join(&[TAG, &tables::tag(at, tag)])
}

fn manifest_key(at: &StoredRepository, digest: &Digest) -> Vec<u8> {
    tables::join(&[MANIFEST, &tables::item(at, digest)])
}

fn repository_key(at: &StoredRepository) -> Vec<u8> {
    tables::join(&[REPOSITORY, &at.key()])
}

fn read_tag_key(key: &[u8]) -> Option<(StoredRepository, Tag)> {
    let (project, rest) = key.split_first_chunk()?;
    let (name, tag) = tables::text(rest)?.split_once('\0')?;
    let project = ProjectNumber(u64::from_be_bytes(*project));
    Some((StoredRepository { project, name: name.parse().ok()? }, tag.parse().ok()?))
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    pub(super) fn deleted_tag_row(&self, at: &StoredRepository, tag: &Tag) -> Result<Option<DeletedTagRow>, Failure> {
        self.history.get(&tag_key(at, tag))
    }

    pub(super) fn deleted_manifest_row(
        &self,
        at: &StoredRepository,
        digest: &Digest,
    ) -> Result<Option<DeletedManifestRow>, Failure> {
        self.history.get(&manifest_key(at, digest))
    }

    /// The tags that may have been deleted alone since a time, in one project or in all, newest first.
    pub(super) fn tags_deleted_alone(
        &self,
        project: Option<ProjectNumber>,
        since: Timestamp,
    ) -> Result<Vec<(StoredRepository, Tag)>, Failure> {
        let number = project.map(|project| project.key().to_vec()).unwrap_or_default();
        let page = self.history.page(&tables::join(&[TAG, &number]), None, usize::MAX, |rest, row| {
            let Some(at) = rows::decode::<DeletedTagRow>(row)?.deleted_alone.filter(|at| *at >= since) else {
                return Ok(None);
            };
            Ok(Some((at, read_tag_key(&tables::join(&[&number, rest])).ok_or("the tag can't be read")?)))
        })?;
        let mut found = page.items;
        found.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
        Ok(found.into_iter().map(|(_, tag)| tag).collect())
    }
}

impl Writing<'_> {
    /// Saves the row of a tag that has lost its target, if a delete is the cause.
    pub(super) fn save_tag_row(
        &mut self,
        scope: ScopeId,
        at: &StoredRepository,
        tag: &Tag,
        row: TagRow,
    ) -> Result<(), Failure> {
        let Some(delete) = self.tables.deleting_head(&Topic::tag(scope, &at.name, tag))? else { return Ok(()) };
        let deleted_alone = DeletionMark::of(&delete).is_none().then(|| delete.record.time().moment());
        self.tables.history.put(&tag_key(at, tag), &DeletedTagRow { row, deleted_alone })
    }

    /// Saves the row of a manifest that is about to leave the lists.
    pub(super) fn save_manifest_row(
        &mut self,
        at: &StoredRepository,
        digest: &Digest,
        was_stored: bool,
    ) -> Result<(), Failure> {
        let Some(row) = self.tables.listed(at, digest)? else { return Ok(()) };
        let artifact_type = row.subject.and(row.artifact_type);
        let saved =
            DeletedManifestRow { id: row.id, pushed: row.pushed, pulled: row.pulled, artifact_type, was_stored };
        self.tables.history.put(&manifest_key(at, digest), &saved)
    }

    /// Saves the row of an empty repository that is about to be removed.
    pub(super) fn save_repository_row(&mut self, at: &StoredRepository, row: &RepositoryRow) -> Result<(), Failure> {
        self.tables.history.put(&repository_key(at), row)
    }

    /// Puts the row of a deleted repository back, unless a push has made a new one.
    pub(super) fn restore_repository_row(&mut self, at: &StoredRepository) -> Result<(), Failure> {
        if self.tables.repositories.has(&at.key())? {
            return Ok(());
        }
        let Some(row) = self.tables.history.get::<RepositoryRow>(&repository_key(at))? else { return Ok(()) };
        self.tables.history.remove(&repository_key(at))?;
        self.put_repository(at, &row)
    }

    /// Removes the saved rows of a topic that has no record left.
    pub(super) fn forget_deleted_rows(&mut self, topic: &Topic) -> Result<(), Failure> {
        let Some(project) = self.tables.project_number(&topic.scope)? else { return Ok(()) };
        let stored = |name: RepositoryName| StoredRepository { project, name };
        if let Some((name, tag)) = topic.key.as_tag().filter(|_| topic.kind == RecordKind::TAG) {
            self.tables.history.remove(&tag_key(&stored(name), &tag))?;
        } else if let Some((name, digest)) = topic.key.as_manifest().filter(|_| topic.kind == RecordKind::MANIFEST) {
            let at = stored(name);
            self.tables.history.remove(&manifest_key(&at, &digest))?;
            if !self.tables.topics.any(&records::manifests_of(&topic.scope, &at.name))? {
                self.tables.history.remove(&repository_key(&at))?;
            }
        }
        Ok(())
    }
}
