//! Finds unreferenced manifests, and deletes those that are still unreferenced at that time.

use protocol::record::RecordKind;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use redb::ReadableTable;

use super::deletion::DeleteCause;
use super::failure::Failure;
use super::tables::{StoredRepository, Tables, View};
use super::writing::Writing;
use super::{records, tables};
use crate::meta::rows::ManifestRow;
use crate::meta::{AuditContext, Listing, ManifestLocation, Page};

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// Whether a manifest is unreferenced and has no live subject.
    fn is_missed_by_nobody(&self, at: &StoredRepository, digest: &Digest, row: &ManifestRow) -> Result<bool, Failure> {
        let key = tables::item(at, digest);
        if self.tags_of.any(&key)? || self.losers_of.any(&key)? || self.parents.any(&key)? {
            return Ok(false);
        }
        let Some(subject) = &row.subject else { return Ok(true) };
        if self.hold_keeps_referrers(at, subject)? {
            return Ok(false);
        }
        Ok(!self.manifests.has(&tables::item(at, subject))? && !self.absent.has(&tables::absent(at, subject))?)
    }
}

impl View {
    /// See [`crate::meta::MetaStore::tags_ever`].
    pub(super) fn tags_ever(&self, repository: &RepositoryName, page: &Page) -> Result<Listing<Tag>, Failure> {
        let Some((scope, _)) = self.all()?.named(repository)? else {
            return Ok(Listing { items: Vec::new(), more: false });
        };
        let prefix = tables::join(&[&records::of_kind(&scope, RecordKind::TAG), repository.as_str().as_bytes(), b"\0"]);
        let after = page.after.as_ref().map(String::as_bytes);
        self.topics()?.page(&prefix, after, page.limit, |tag, _| Ok(tables::text(tag).and_then(|tag| tag.parse().ok())))
    }

    /// See [`crate::meta::MetaStore::untagged`].
    pub(super) fn untagged(
        &self,
        repository: &RepositoryName,
        after: Option<&Digest>,
        limit: usize,
    ) -> Result<Listing<(Digest, Timestamp)>, Failure> {
        let tables = self.all()?;
        let mut listing = Listing { items: Vec::new(), more: false };
        let Some((scope, at)) = tables.named(repository)? else { return Ok(listing) };
        let is_untagged = |digest: &Digest, row: &ManifestRow| tables.is_missed_by_nobody(&at, digest, row);
        let found = self.listed_page(&at, &ManifestLocation::BOTH, (after, limit), is_untagged)?;
        listing.more = found.more;
        for (digest, row) in found.items {
            let left = tables.untagged_times.get(&tables::item(&at, &digest))?.unwrap_or(Timestamp(0));
            listing.items.push((digest, tables.last_push(scope, &at, &digest, &row)?.max(left)));
        }
        Ok(listing)
    }
}

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::delete_untagged`].
    pub(super) fn delete_untagged(
        &mut self,
        repository: &RepositoryName,
        digest: &Digest,
        pushed: Timestamp,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<bool, Failure> {
        let Some((scope, at)) = self.tables.named(repository)? else { return Ok(false) };
        let Some(row) = self.tables.listed(&at, digest)? else { return Ok(false) };
        if !self.tables.is_missed_by_nobody(&at, digest, &row)? {
            return Ok(false);
        }
        if self.tables.last_push(scope, &at, digest, &row)? > pushed {
            return Ok(false);
        }
        let deletion = self.planner(scope, &at)?.alone(*digest)?;
        self.delete_all((scope, &at), &[deletion], DeleteCause::Untagged, due, act)?;
        Ok(true)
    }
}
