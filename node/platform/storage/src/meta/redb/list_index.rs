//! The orders and totals of lists, kept by each write so that a page and its total need no scan.
//!
//! An artifact is on its repository's *shelf* if it has no subject, and is either tagged or not referenced by a live
//! manifest. Repositories are summed up and ordered in *groups*: one for each project, and [`SITE`].

use protocol::selection::{SUFFIXES, attachment_subject, subject_of};
use protocol::{Digest, Tag, Timestamp};

use super::failure::Failure;
use super::listing::{repository_name, tag_name};
use super::tables::{self, ProjectNumber, StoredRepository};
use super::writing::Writing;
use crate::meta::ListTotals;
use crate::meta::rows::{self, ManifestRow, RepositoryRow, TagRow};

/// The group of all repositories that are reachable by name.
pub(super) const SITE: ProjectNumber = ProjectNumber(u64::MAX);

/// Tags that a rebuild reads at once.
const PAGE: usize = 4096;

/// The key of a group's totals. It is next to the group's latest repository, so that a push changes one page for both.
pub(super) fn totals_key(group: ProjectNumber) -> Vec<u8> {
    tables::join(&[&group.key(), &[0]])
}

/// The key prefix of a group's repositories.
pub(super) fn by_update(group: ProjectNumber) -> Vec<u8> {
    tables::join(&[&group.key(), &[1]])
}

/// The end of a key in the order of time and id, newest first.
pub(super) fn newest_first(time: Timestamp, id: u32) -> Vec<u8> {
    tables::join(&[&(!time.0).to_be_bytes(), &(!id).to_be_bytes()])
}

/// Reads what [`newest_first`] wrote.
pub(super) fn time_and_id(key: &[u8]) -> Result<(Timestamp, u32), String> {
    let (time, id) = key.first_chunk().zip(key.last_chunk()).ok_or("the time can't be read")?;
    Ok((Timestamp(!u64::from_be_bytes(*time)), !u32::from_be_bytes(*id)))
}

/// A value of the shelf: the digest, and one more byte for an [accessory](ListTotals::accessories).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShelfRow {
    pub(super) digest: Digest,
    pub(super) is_accessory: bool,
}

impl ShelfRow {
    pub(super) fn read(value: &[u8]) -> Result<Self, String> {
        let (digest, mark) = tables::split_digest(value).ok_or("the digest can't be read")?;
        Ok(Self { digest, is_accessory: !mark.is_empty() })
    }
}

/// The part of a repository's row that its groups know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupEntry {
    updated: Timestamp,
    id: u32,
    totals: ListTotals,
}

impl GroupEntry {
    pub(super) const fn of(row: &RepositoryRow) -> Self {
        let RepositoryRow { updated, id, artifacts, accessories, attaching_tags, pulls, .. } = *row;
        let images = artifacts.saturating_sub(attaching_tags);
        Self { updated, id, totals: ListTotals { artifacts, accessories, images, pulls } }
    }
}

/// Returns a count after an item that `was` counted, or not, now `is`.
fn recount(count: u64, was: bool, is: bool) -> u64 {
    (count + u64::from(is)).saturating_sub(u64::from(was))
}

impl Writing<'_> {
    /// Adds, replaces or removes a repository's entry in a group. Does nothing if the group lacks the old entry.
    pub(super) fn regroup(
        &mut self,
        group: ProjectNumber,
        at: &StoredRepository,
        old: Option<GroupEntry>,
        new: Option<GroupEntry>,
    ) -> Result<(), Failure> {
        if old == new {
            return Ok(());
        }
        let table = &mut self.tables.repository_times;
        let key = |entry: GroupEntry| tables::join(&[&by_update(group), &newest_first(entry.updated, entry.id)]);
        let (from, to) = (old.map(key), new.map(key));
        let moves = from != to;
        if !from.map_or(Ok(true), |from| if moves { table.remove(&from) } else { table.has(&from) })? {
            return Ok(());
        }
        if let Some(to) = to.filter(|_| moves) {
            table.put_raw(&to, at.name.as_str().as_bytes())?;
        }
        let [old, new] = [old, new].map(|entry| entry.map(|entry| entry.totals).unwrap_or_default());
        if old == new {
            return Ok(());
        }
        let all: ListTotals = table.get(&totals_key(group))?.unwrap_or_default();
        let sum = |of: fn(ListTotals) -> u64| of(all).saturating_sub(of(old)).saturating_add(of(new));
        let all = ListTotals {
            artifacts: sum(|it| it.artifacts),
            accessories: sum(|it| it.accessories),
            images: sum(|it| it.images),
            pulls: sum(|it| it.pulls),
        };
        table.put(&totals_key(group), &all)
    }

    /// Moves a tag to a new time and id in its repository's order, and counts it.
    pub(super) fn move_tag(
        &mut self,
        at: &StoredRepository,
        tag: &Tag,
        old: Option<&TagRow>,
        new: Option<(Timestamp, u32)>,
    ) -> Result<(), Failure> {
        if let Some(old) = old {
            self.tables.tag_times.remove(&tables::shelved(at, old.pushed, old.id))?;
        }
        if let Some((pushed, id)) = new {
            self.tables.tag_times.put_raw(&tables::shelved(at, pushed, id), tag.as_str().as_bytes())?;
        }
        let (was, is, attaches) = (old.is_some(), new.is_some(), attachment_subject(tag.as_str()).is_some());
        if was != is {
            self.change_repository(at, |row| {
                row.tags = recount(row.tags, was, is);
                row.attaching_tags = recount(row.attaching_tags, was && attaches, is && attaches);
            })?;
        }
        Ok(())
    }

    /// Lists or unlists an artifact according to its references.
    pub(super) fn shelve(&mut self, at: &StoredRepository, digest: &Digest) -> Result<(), Failure> {
        let key = tables::item(at, digest);
        let Some(row) = self.tables.listed(at, digest)? else { return Ok(()) };
        self.want_if_related(at, digest)?;
        let stands = row.subject.is_none() && (!self.tables.parents.any(&key)? || self.tables.tags_of.any(&key)?);
        let is_accessory = stands && self.is_accessory(at, digest)?;
        self.put_on_shelf(at, &row, stands.then_some(ShelfRow { digest: *digest, is_accessory }))?;
        self.mark_accessories_of(at, digest, true)
    }

    /// Unlists an artifact whose row is about to be removed.
    pub(super) fn unshelve(
        &mut self,
        at: &StoredRepository,
        row: &ManifestRow,
        digest: &Digest,
    ) -> Result<(), Failure> {
        self.put_on_shelf(at, row, None)?;
        self.mark_accessories_of(at, digest, false)
    }

    fn is_accessory(&self, at: &StoredRepository, digest: &Digest) -> Result<bool, Failure> {
        let tags = self.tables.tags_of.page(&tables::item(at, digest), None, 1, |tag, _| tag_name(tag).map(Some))?;
        match tags.items.first().and_then(subject_of).filter(|subject| !tags.more && subject != digest) {
            Some(subject) => Ok(self.tables.listed(at, &subject)?.is_some()),
            None => Ok(false),
        }
    }

    /// Updates the manifests that tags attach to a subject, which `exists` or not.
    fn mark_accessories_of(&mut self, at: &StoredRepository, subject: &Digest, exists: bool) -> Result<(), Failure> {
        let stem = tables::join(&[&tables::repository(at), subject.to_string().replace(':', "-").as_bytes()]);
        if !self.tables.tags.any(&stem)? {
            return Ok(());
        }
        for suffix in SUFFIXES {
            if let Some(TagRow { digest, .. }) = self.tables.tags.get(&tables::join(&[&stem, suffix.as_bytes()]))?
                && let Some(row) = self.tables.listed(at, &digest)?
                && self.tables.shelf.has(&tables::shelved(at, row.pushed, row.id))?
            {
                let is_accessory = exists && self.is_accessory(at, &digest)?;
                self.put_on_shelf(at, &row, Some(ShelfRow { digest, is_accessory }))?;
            }
        }
        Ok(())
    }

    fn put_on_shelf(&mut self, at: &StoredRepository, of: &ManifestRow, new: Option<ShelfRow>) -> Result<(), Failure> {
        let (shelf, key) = (&mut self.tables.shelf, tables::shelved(at, of.pushed, of.id));
        let old = shelf.raw(&key)?.map(|old| ShelfRow::read(&old)).transpose();
        let old = old.map_err(|why| shelf.damaged(&key, &why))?;
        if old == new {
            return Ok(());
        }
        let [was, is] = [old, new].map(|row| row.is_some_and(|row| row.is_accessory));
        match new {
            Some(new) => shelf.put_raw(&key, &tables::join(&[&new.digest.to_key(), &[1][..usize::from(is)]]))?,
            None => drop(shelf.remove(&key)?),
        }
        self.change_repository(at, |row| {
            row.artifacts = recount(row.artifacts, old.is_some(), new.is_some());
            row.accessories = recount(row.accessories, was, is);
            // The list of a project's artifacts relies on none being newer than its repository.
            row.updated = row.updated.max(of.pushed);
        })?;
        Ok(())
    }

    /// Builds the rows that formats before 9 lack.
    pub(super) fn rebuild_list_index(&mut self) -> Result<(), Failure> {
        self.tables.repository_times.remove_below(&[])?;
        self.tables.tag_times.remove_below(&[])?;
        self.tables.repository_times.put(&totals_key(SITE), &ListTotals::default())?;
        let all = self.tables.repositories.page(&[], None, usize::MAX, |key, _| {
            let (project, name) = key.split_first_chunk().ok_or("the project can't be read")?;
            let project = ProjectNumber(u64::from_be_bytes(*project));
            Ok(Some(StoredRepository { project, name: repository_name(name)? }))
        })?;
        for at in all.items {
            self.index_tags(&at)?;
            let entry = Some(GroupEntry::of(&self.tables.repositories.promised(&at.key())?));
            self.regroup(at.project, &at, None, entry)?;
            if self.tables.named_repositories.number(at.name.as_str().as_bytes())? == Some(at.project.0) {
                self.regroup(SITE, &at, None, entry)?;
            }
        }
        Ok(())
    }

    fn index_tags(&mut self, at: &StoredRepository) -> Result<(), Failure> {
        let (prefix, mut after) = (tables::repository(at), Some(String::new()));
        let newest = self.tables.shelf.page(&prefix, None, 1, |key, _| Ok(Some(time_and_id(key)?.0)))?;
        self.change_repository(at, |row| {
            (row.tags, row.attaching_tags) = (0, 0);
            row.updated = newest.items.into_iter().fold(row.updated, Ord::max);
        })?;
        while let Some(last) = after {
            let page = self.tables.tags.page(&prefix, Some(last.as_bytes()), PAGE, |tag, row| {
                Ok(Some((tag_name(tag)?, rows::decode::<TagRow>(row)?)))
            })?;
            for (tag, row) in &page.items {
                self.move_tag(at, tag, None, Some((row.pushed, row.id)))?;
                if subject_of(tag).is_some() {
                    self.shelve(at, &row.digest)?;
                }
            }
            after = page.items.last().filter(|_| page.more).map(|(tag, _)| tag.to_string());
        }
        Ok(())
    }
}
