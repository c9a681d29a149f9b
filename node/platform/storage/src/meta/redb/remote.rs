//! The rows of remote manifests, derived from their records.
//!
//! A site has them for every image of its projects, so they are few and small: one in `absent`, one in the artifact
//! listing or among the referrers, and the [`super::claims`]. The row in `absent` is empty while no record describes
//! the manifest.

use std::collections::{BTreeMap, BTreeSet};

use protocol::manifest::ManifestKind;
use protocol::record::ScopeId;
use protocol::record::value::ManifestValue;
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Timestamp};
use redb::ReadableTable;
use serde::{Deserialize, Serialize};

use super::claims::manifest_value;
use super::failure::Failure;
use super::records::{Library, NumberRow};
use super::tables::{Kind, ProjectNumber, Rows, StoredRepository, Tables, View};
use super::writing::Writing;
use super::{MetaStore, tables};
use crate::meta::prune::{PruneBlobs, PrunedBlobs};
use crate::meta::remote::{attached_to, recorded_size};
use crate::meta::rows::{ManifestRow, TagRow};
use crate::meta::{ImageChanges, Listing, ManifestLocation, MetaError, MetaFuture, RecordedBlob, Referrer, rows};

/// The key of the number of remote manifests, in the table of totals.
const REMOTE_COUNT: &[u8] = b"remote manifests";

/// Rows store a position in this list.
const KINDS: [ManifestKind; 4] =
    [ManifestKind::Image, ManifestKind::Index, ManifestKind::DockerImage, ManifestKind::DockerList];

/// Most tags of one manifest that are searched for one that attaches it to another.
const MAX_ATTACHING: usize = 16;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct RemoteRow {
    /// The number of the record that describes it.
    record: u64,
    id: u32,
    pushed: Timestamp,
    kind: usize,
    size: u64,
    total: u64,
    subject: Option<Digest>,
}

impl RemoteRow {
    fn listed(self) -> ManifestRow {
        let Self { id, pushed, kind, size, total, subject, .. } = self;
        let media_type = KINDS.get(kind).unwrap_or(&ManifestKind::Image).media_type();
        ManifestRow { media_type, size, subject, id, pushed, pulled: None, artifact_type: None, total }
    }
}

/// The record that describes a live manifest.
struct Description {
    record: u64,
    time: Timestamp,
    is_own: bool,
    value: ManifestValue,
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Rows<T> {
    fn remote_row(&self, at: &StoredRepository, digest: &Digest) -> Result<Option<RemoteRow>, Failure> {
        let key = tables::absent(at, digest);
        let row = self.raw(&key)?.filter(|row| !row.is_empty());
        row.map(|row| rows::decode(&row).map_err(|why| self.damaged(&key, &why))).transpose()
    }

    /// Reads a remote manifest's listing row from the table of absent manifests.
    pub(super) fn remote(&self, at: &StoredRepository, digest: &Digest) -> Result<Option<ManifestRow>, Failure> {
        Ok(self.remote_row(at, digest)?.map(RemoteRow::listed))
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// A manifest as it is listed, stored or remote.
    pub(super) fn listed(&self, at: &StoredRepository, digest: &Digest) -> Result<Option<ManifestRow>, Failure> {
        match self.manifests.get(&tables::item(at, digest))? {
            None => self.absent.remote(at, digest),
            stored => Ok(stored),
        }
    }
}

impl View {
    pub(super) fn remote_count(&self) -> Result<u64, Failure> {
        Ok(self.totals()?.get(REMOTE_COUNT)?.unwrap_or_default())
    }

    /// The manifests of a repository in these locations that `takes` accepts, by digest.
    pub(super) fn listed_page(
        &self,
        at: &StoredRepository,
        locations: &[ManifestLocation],
        (after, limit): (Option<&Digest>, usize),
        takes: impl Fn(&Digest, &ManifestRow) -> Result<bool, Failure>,
    ) -> Result<Listing<(Digest, ManifestRow)>, Failure> {
        // Start after the keys of that digest in all projects.
        let after = after.map(|digest| tables::join(&[&digest.to_key(), &[u8::MAX; 9]]));
        let mut items = Vec::new();
        for location in locations {
            let (table, prefix) = match location {
                ManifestLocation::Stored => (self.manifests()?, tables::repository(at)),
                ManifestLocation::Remote => (self.absent()?, tables::join(&[at.name.as_str().as_bytes(), b"\0"])),
            };
            let before = items.len();
            table.scan(&prefix, after.as_deref(), |key, row| {
                let (digest, project) =
                    tables::split_digest(key).ok_or_else(|| table.damaged(key, "the digest can't be read"))?;
                let row = match location {
                    ManifestLocation::Stored => rows::decode(row),
                    ManifestLocation::Remote if row.is_empty() || project != at.project.key() => return Ok(true),
                    ManifestLocation::Remote => rows::decode(row).map(RemoteRow::listed),
                };
                let row = row.map_err(|why| table.damaged(key, &why))?;
                if takes(&digest, &row)? {
                    items.push((digest, row));
                }
                Ok(items.len() - before <= limit)
            })?;
        }
        items.sort_by_key(|(digest, _)| *digest);
        let more = items.len() > limit;
        items.truncate(limit);
        Ok(Listing { items, more })
    }
}

impl Writing<'_> {
    /// Updates the rows that represent a manifest's remote content to match its records.
    pub(super) fn follow_remote(
        &mut self,
        scope: &ScopeId,
        at: &StoredRepository,
        digest: &Digest,
        is_alive: bool,
    ) -> Result<(), Failure> {
        let key = tables::item(at, digest);
        let is_stored = self.tables.manifests.has(&key)?;
        if !is_stored && self.pushing == Some(*digest) {
            // Absent only within this transaction, so that a delete hold on it can end.
            let absent = tables::absent(at, digest);
            return if self.tables.absent.has(&absent)? { Ok(()) } else { self.tables.absent.mark(&absent) };
        }
        let mut new = if is_alive { self.description(&Topic::manifest(*scope, &at.name, digest))? } else { None };
        if is_stored && !new.as_ref().map_or(Ok(false), |new| self.has_blob_against_record(at, &new.value, false))? {
            new = None;
        }
        let old = self.tables.absent.remote_row(at, digest)?;
        let before = old.map(|old| old.record).or(self.tables.claimants.get(&key)?);
        let after = new.as_ref().map(|new| new.record);
        if before != after {
            before.map_or(Ok(()), |record| self.set_claims(at, digest, record, false))?;
            after.map_or(Ok(()), |record| self.set_claims(at, digest, record, true))?;
        }
        match after.filter(|_| is_stored) {
            Some(record) => self.tables.claimants.put(&key, &record)?,
            None => drop(self.tables.claimants.remove(&key)?),
        }
        if is_stored {
            if !is_alive {
                self.images.record(at.name.clone(), *digest);
            }
            return Ok(());
        }
        if let Some(old) = old {
            if before == after {
                return Ok(());
            }
            self.unlist(at, digest, old)?;
            self.resize_parents(at, digest, |total| total.saturating_sub(old.total))?;
        }
        if let Some(new) = new {
            return self.list(at, digest, &new, old);
        }
        let absent = tables::absent(at, digest);
        self.tables.wanted.remove(&absent)?;
        if is_alive { self.tables.absent.mark(&absent) } else { self.tables.absent.remove(&absent).map(drop) }
    }

    /// The number of the record from which these rows of a manifest were made.
    pub(super) fn described_by(&self, at: &StoredRepository, digest: &Digest) -> Result<Option<u64>, Failure> {
        let remote = self.tables.absent.remote_row(at, digest)?.map(|row| row.record);
        Ok(remote.or(self.tables.claimants.get(&tables::item(at, digest))?))
    }

    fn description(&mut self, topic: &Topic) -> Result<Option<Description>, Failure> {
        let view = self.view(|view, _, _| view.topic(topic))?;
        let Some(id) = view.live.or(view.said.map(|said| said.id)) else { return Ok(None) };
        let NumberRow { number: record, .. } = self.tables.numbers.promised(&id.0)?;
        let held = self.tables.library().promised(record)?;
        let (written, is_own) = (held.record.time().moment(), held.record.author() == self.author.key());
        Ok(manifest_value(&held).map(|value| Description { record, time: value.pushed(written), is_own, value }))
    }

    /// Whether a blob is `linked` here that the record's author lacked, or is not although the author had it.
    fn has_blob_against_record(
        &self,
        at: &StoredRepository,
        value: &ManifestValue,
        linked: bool,
    ) -> Result<bool, Failure> {
        for claim in value.blobs.iter().filter(|claim| claim.root.is_some() != linked) {
            if self.tables.links.has(&tables::item(at, &claim.digest))? == linked {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn list(
        &mut self,
        at: &StoredRepository,
        digest: &Digest,
        new: &Description,
        old: Option<RemoteRow>,
    ) -> Result<(), Failure> {
        let Description { record, time, is_own, ref value } = *new;
        let mut earlier = old.map(|old| (old.id, old.pushed));
        let mut updated = time;
        if earlier.is_none() && value.restored.is_some() {
            self.restore_repository_row(at)?;
            earlier = self.tables.deleted_manifest_row(at, digest)?.map(|row| (row.id, row.pushed));
            updated = earlier.map_or(time, |(_, pushed)| pushed);
        }
        self.record_repository(at, time)?;
        let (id, pushed) = match earlier {
            Some(earlier) => earlier,
            None => (self.next_id()?, time),
        };
        let total = recorded_size(value).saturating_add(self.size_of_children(at, &value.children)?);
        let kind = KINDS.iter().position(|kind| kind.media_type() == value.media_type).unwrap_or_default();
        let row = RemoteRow { record, id, pushed, kind, size: value.size, total, subject: value.subject };
        self.tables.absent.put(&tables::absent(at, digest), &row)?;
        if let Some(subject) = &row.subject {
            let (media_type, annotations) = (row.listed().media_type, BTreeMap::new());
            let entry = Referrer { digest: *digest, media_type, size: row.size, artifact_type: None, annotations };
            self.tables.referrers.put(&tables::referrer(at, subject, digest), &entry)?;
        }
        self.count_remote(at, 1, updated)?;
        self.resize_parents(at, digest, |sum| sum.saturating_add(total))?;
        if is_own || self.tables.held.has(&digest.to_key())? || self.has_blob_against_record(at, value, true)? {
            self.want(at, digest)?;
        }
        self.shelve(at, digest)
    }

    fn unlist(&mut self, at: &StoredRepository, digest: &Digest, row: RemoteRow) -> Result<(), Failure> {
        if let Some(subject) = &row.subject {
            self.tables.referrers.remove(&tables::referrer(at, subject, digest))?;
        }
        self.unshelve(at, &row.listed(), digest)?;
        self.count_remote(at, -1, Timestamp(0))
    }

    fn count_remote(&mut self, at: &StoredRepository, change: i64, updated: Timestamp) -> Result<(), Failure> {
        self.change_repository(at, |row| {
            row.manifests = row.manifests.saturating_add_signed(change);
            row.updated = row.updated.max(updated);
            if row.since.0 == 0 {
                row.since = updated;
            }
        })?;
        let count: u64 = self.tables.totals.get(REMOTE_COUNT)?.unwrap_or_default();
        self.tables.totals.put(REMOTE_COUNT, &count.saturating_add_signed(change))
    }

    /// The total size of the listed ones among an index's children, each once.
    pub(super) fn size_of_children(&self, at: &StoredRepository, children: &[Digest]) -> Result<u64, Failure> {
        children.iter().collect::<BTreeSet<_>>().into_iter().try_fold(0_u64, |sum, child| {
            Ok(sum.saturating_add(self.tables.listed(at, child)?.map_or(0, |row| row.total)))
        })
    }

    /// Resizes a child's parents, since an index may be listed before its children. Does not propagate to indexes above
    /// them.
    pub(super) fn resize_parents(
        &mut self,
        at: &StoredRepository,
        child: &Digest,
        resize: impl Fn(u64) -> u64,
    ) -> Result<(), Failure> {
        for parent in self.tables.parents.digests(&tables::item(at, child))? {
            let key = tables::item(at, &parent);
            if let Some(row) = self.tables.absent.remote_row(at, &parent)? {
                self.tables.absent.put(&tables::absent(at, &parent), &RemoteRow { total: resize(row.total), ..row })?;
            } else if let Some(row) = self.tables.manifests.get::<ManifestRow>(&key)? {
                self.tables.manifests.put(&key, &ManifestRow { total: resize(row.total), ..row })?;
            }
        }
        Ok(())
    }

    /// Ends the absence of a manifest whose bytes are being stored, and marks related manifests as wanted. Returns its
    /// old listing row.
    pub(super) fn end_absence(
        &mut self,
        at: &StoredRepository,
        digest: &Digest,
    ) -> Result<Option<ManifestRow>, Failure> {
        self.images.record(at.name.clone(), *digest);
        let (key, old) = (tables::item(at, digest), self.tables.absent.remote_row(at, digest)?);
        if let Some(old) = old {
            self.unlist(at, digest, old)?;
            self.tables.claimants.put(&key, &old.record)?;
        }
        self.tables.absent.remove(&tables::absent(at, digest))?;
        self.tables.wanted.remove(&tables::absent(at, digest))?;
        if self.tables.absent.count()? == 0 {
            return Ok(old.map(RemoteRow::listed));
        }
        let referrers = self.tables.referrers.page(&tables::referrers(at, digest), None, usize::MAX, |by, _| {
            Ok(tables::text(by).and_then(|by| by.parse::<Digest>().ok()))
        })?;
        let stem = tables::join(&[&tables::repository(at), digest.to_string().replace(':', "-").as_bytes()]);
        let attached =
            self.tables.tags.page(&stem, None, usize::MAX, |_, row| Ok(Some(rows::decode::<TagRow>(row)?.digest)))?;
        for other in self.tables.children.digests(&key)?.into_iter().chain(referrers.items).chain(attached.items) {
            self.want(at, &other)?;
        }
        Ok(old.map(RemoteRow::listed))
    }

    fn want(&mut self, at: &StoredRepository, digest: &Digest) -> Result<(), Failure> {
        if self.tables.absent.remote_row(at, digest)?.is_some() {
            self.tables.wanted.mark(&tables::absent(at, digest))?;
        }
        Ok(())
    }

    /// Marks a remote manifest as wanted if it is a referrer, a child or an attachment of a stored one.
    pub(super) fn want_if_related(&mut self, at: &StoredRepository, digest: &Digest) -> Result<(), Failure> {
        let Some(row) = self.tables.absent.remote_row(at, digest)? else { return Ok(()) };
        let key = tables::item(at, digest);
        let mut related: Vec<Digest> = row.subject.into_iter().collect();
        self.tables.tags_of.scan(&key, Some(b"sha256-".as_slice()), |tag, _| {
            let subject = tables::text(tag).and_then(attached_to);
            related.extend(subject);
            Ok(subject.is_some() && related.len() < MAX_ATTACHING)
        })?;
        for other in related.into_iter().chain(self.tables.parents.digests(&key)?) {
            if self.tables.manifests.has(&tables::item(at, &other))? {
                return self.want(at, digest);
            }
        }
        Ok(())
    }

    /// Handles a newly linked blob. If only remote manifests reference it, one is marked as wanted, to pin it.
    pub(super) fn blob_linked(&mut self, at: &StoredRepository, blob: &Digest) -> Result<(), Failure> {
        if self.record_images_of(at, blob)? {
            return Ok(());
        }
        let recorded = self.tables.claims.claimed_blob(at, blob, |number| self.tables.library().promised(number))?;
        recorded.and_then(|recorded| recorded.manifest).map_or(Ok(()), |manifest| self.want(at, &manifest))
    }

    /// Handles a blob that entered or left the quarantine.
    pub(super) fn blob_health_changed(&mut self, blob: &Digest) -> Result<(), Failure> {
        let prefix = tables::holders(blob, Kind::Blob);
        for at in self.tables.holders.page(&prefix, None, usize::MAX, |at, _| Ok(tables::read_by_name(at)))?.items {
            self.record_images_of(&at, blob)?;
        }
        Ok(())
    }

    /// Marks the images that pin a blob as changed. Returns whether there are any.
    fn record_images_of(&mut self, at: &StoredRepository, blob: &Digest) -> Result<bool, Failure> {
        let (images, mut any) = (&mut self.images, false);
        self.tables.pins.scan(&tables::item(at, blob), None, |image, _| {
            any = true;
            if let Some(image) = Digest::from_key(image) {
                images.record(at.name.clone(), image);
            }
            Ok(!images.everything)
        })?;
        Ok(any)
    }

    /// Builds this module's rows if the store has never had them. The count marks that, and writing it also commits the
    /// tables that the store lacked.
    pub(super) fn ensure_remote_index(&mut self) -> Result<(), Failure> {
        if self.tables.totals.has(REMOTE_COUNT)? { Ok(()) } else { self.index_remote_manifests() }
    }

    /// Builds this module's rows for metadata of version 0.2, which has none.
    pub(super) fn index_remote_manifests(&mut self) -> Result<(), Failure> {
        if !self.tables.totals.has(REMOTE_COUNT)? {
            self.tables.totals.put(REMOTE_COUNT, &0_u64)?;
        }
        let absent = self.tables.absent.page(&[], None, usize::MAX, |key, _| Ok(tables::read_absent(key)))?;
        for (at, digest) in absent.items {
            self.index_manifests(&at, [digest])?;
        }
        let repositories = self.tables.project_repositories.page(&[], None, usize::MAX, |key, name| {
            let project = key.first_chunk().map(|project| ProjectNumber(u64::from_be_bytes(*project)));
            Ok(project.zip(tables::text(name).and_then(|name| name.parse::<RepositoryName>().ok())))
        })?;
        for (project, name) in repositories.items {
            let at = StoredRepository { project, name };
            let stored = self.tables.manifests.digests(&tables::repository(&at))?;
            self.index_manifests(&at, stored)?;
        }
        Ok(())
    }

    fn index_manifests(
        &mut self,
        at: &StoredRepository,
        digests: impl IntoIterator<Item = Digest>,
    ) -> Result<(), Failure> {
        let scope = self.tables.numbered_scopes.raw(&at.project.key())?;
        let Some(scope) = scope.and_then(|scope| scope.as_ref().try_into().ok().map(ScopeId)) else { return Ok(()) };
        digests.into_iter().try_for_each(|digest| self.follow_remote(&scope, at, &digest, true))
    }
}

impl MetaStore {
    /// A repository's manifests in one location, by digest.
    pub fn manifests_in(
        &self,
        repository: &RepositoryName,
        location: ManifestLocation,
        after: Option<Digest>,
        limit: usize,
    ) -> Result<Listing<Digest>, MetaError> {
        self.read(|view| {
            let Some(at) = view.named(repository)? else { return Ok(Listing { items: Vec::new(), more: false }) };
            let Listing { items, more } =
                view.listed_page(&at, &[location], (after.as_ref(), limit), |_, _| Ok(true))?;
            Ok(Listing { items: items.into_iter().map(|(digest, _)| digest).collect(), more })
        })
    }

    /// The number of remote manifests in all projects. Costs no scan.
    pub fn remote_count(&self) -> Result<u64, MetaError> {
        self.read(View::remote_count)
    }

    /// Lists the remote manifests that every site fetches proactively, by repository and digest: referrers, children
    /// and cosign attachments of a stored manifest; this node's own pushes; those whose bytes are on this disk for
    /// another reason; and one for each blob that arrived here without a manifest that pins it.
    pub fn wanted_manifests(
        &self,
        after: Option<(RepositoryName, Digest)>,
        limit: usize,
    ) -> Result<Listing<(RepositoryName, Digest)>, MetaError> {
        self.read(|view| view.page_by_name(&view.wanted()?, after.as_ref(), limit))
    }

    /// A blob that the record of a remote manifest of this repository names.
    pub fn recorded_blob(&self, repository: &RepositoryName, blob: &Digest) -> Result<Option<RecordedBlob>, MetaError> {
        self.read(|view| {
            let Some(at) = view.named(repository)? else { return Ok(None) };
            view.claims()?.claimed_blob(&at, blob, |number| {
                Library { numbers: &view.numbers()?, records: &view.records()? }.promised(number)
            })
        })
    }

    /// Lists the repositories of a project that hold bytes as a blob or a manifest, even if the project has lost its
    /// name.
    pub fn holders_in(&self, project: &ScopeId, digest: &Digest) -> Result<BTreeSet<RepositoryName>, MetaError> {
        self.read(|view| view.holders_in(project, digest))
    }

    /// Unlinks blobs that live manifests name, in one transaction with an event: see [`crate::meta::prune`]. Bytes that nobody
    /// holds any more become a GC candidate that is due at once.
    pub fn prune_blobs(&self, prune: PruneBlobs) -> MetaFuture<'_, PrunedBlobs> {
        self.write(move |writing| writing.prune_blobs(&prune))
    }

    /// The images that gained or lost a stored part since the last call. Kept in memory, for one caller.
    pub fn take_image_changes(&self) -> ImageChanges {
        std::mem::take(&mut *self.shared.images.lock())
    }

    /// Adds a manifest to [`MetaStore::take_listing_changes`], because it turned out to have another part.
    pub fn note_listing_change(&self, repository: RepositoryName, manifest: Digest) {
        self.shared.listings.lock().record(repository, manifest);
    }

    /// The manifests that appeared, disappeared, or gained or lost a tag since the last call. Kept in memory, for one
    /// caller. The feed lacks some of these: a cut deletes without a record of the image, and can remove unread records.
    pub fn take_listing_changes(&self) -> ImageChanges {
        std::mem::take(&mut *self.shared.listings.lock())
    }
}
