//! The intents on manifests and tags, within one write transaction.
//!
//! As in [`super::intents`], all checks precede the first write. Tag targets and manifest liveness are derived from the
//! records ([`super::derived`]). This module writes the records, and the rows of a manifest whose bytes arrive.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::value::BlobClaim;
use protocol::record::{RecordId, RecordKind, ScopeId, StoredRecord};
use protocol::view::Topic;
use protocol::{Digest, Manifest, ProjectName, RepositoryName, Tag, Timestamp};
use redb::ReadableTable;

use super::failure::Failure;
use super::intents::is_meant;
use super::listing::tag_name;
use super::tables;
use super::tables::{Kind, ProjectNumber, StoredRepository, Tables, View};
use super::writing::Writing;
use crate::meta::author::Era;
use crate::meta::rows::{HeldRow, ManifestRow, PartsRow, TagRow, UsageRow};
use crate::meta::{
    AdoptManifest, AuditContext, BlobRow, ChooseHead, ChooseHeadOutcome, DecideTag, DecideTagOutcome, DeletedTag,
    EventDetail, GovernedKind, MetaError, PublishManifest, PublishOutcome, Referrer, TagVersion, author, called,
};

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::publish_manifest`].
    pub(super) fn publish_manifest(&mut self, publish: &PublishManifest) -> Result<PublishOutcome, Failure> {
        let (repository, digest, now) = (&publish.repository, &publish.digest, publish.act.at);
        let named = self.tables.named(repository)?.filter(|(scope, _)| is_meant(publish.project, scope));
        let Some((scope, at)) = named else { return Ok(PublishOutcome::NoProject) };
        let at = &at;
        if let Some(refused) = self.refuse(at, publish)? {
            return Ok(refused);
        }
        let claims = self.claims((scope, at), publish)?;
        let Some(value) = author::pushed(publish, claims) else { return Ok(PublishOutcome::TooManyChildren) };
        let era = match self.tagging(scope, !publish.tags.is_empty())? {
            Ok(era) => era,
            Err(site) => return Ok(PublishOutcome::NotHome(site)),
        };
        for tag in publish.tags.iter().filter(|_| publish.tags_are_new) {
            if self.tables.tags.has(&tables::tag(at, tag))? {
                return Ok(PublishOutcome::TagExists(tag.clone()));
            }
        }
        if let Some(over) = self.over_quota(at, publish)? {
            return Ok(over);
        }
        self.record_repository(at, now)?;
        let size = publish.bytes.len() as u64;
        let row = BlobRow { size, root: publish.root, committed: now, quarantined: None };
        self.hold(at, digest, Kind::Manifest, row)?;
        self.pushing = Some(*digest);
        self.write_record(Topic::manifest(scope, repository, digest), Some(&value), publish.due, &publish.act)?;
        self.pushing = None;
        let created = self.keep_manifest((&scope, at), publish, size, now)?;
        self.keep_parts(at, publish)?;
        self.keep_referrer(at, publish, size)?;
        if self.tables.claimants.has(&tables::item(at, digest))? {
            self.follow_remote(&scope, at, digest, true)?;
        }
        let mut seen = BTreeSet::new();
        let tags: Vec<Tag> = publish.tags.iter().filter(|tag| seen.insert(*tag)).cloned().collect();
        let what = EventDetail::ManifestPushed { repository: repository.clone(), digest: *digest, tags: tags.clone() };
        let mut old = None;
        for tag in &tags {
            let row: Option<TagRow> = self.tables.tags.get(&tables::tag(at, tag))?;
            old = old.or(row.map(|row| row.digest).filter(|old| old != digest));
        }
        let moved = old.map(|old| [old.to_string(), digest.to_string()]);
        self.emit(&publish.act, what.replacing(GovernedKind::Item(RecordKind::MANIFEST), "digest", moved))?;
        for tag in &tags {
            let line = self.next_line((scope, repository, tag), *digest, publish.is_rollback.then_some(now))?;
            let value = author::released(*digest, era, line);
            self.write_record(Topic::tag(scope, repository, tag), Some(&value), publish.due, &publish.act)?;
        }
        Ok(PublishOutcome::Done { created })
    }

    /// See [`crate::meta::MetaStore::receive_manifest`].
    pub(super) fn receive_manifest(&mut self, publish: &PublishManifest) -> Result<bool, Failure> {
        match self.tables.named(&publish.repository)? {
            Some((scope, at)) if is_meant(publish.project, &scope) => self.receive(&scope, &at, publish),
            Some(_) | None => Ok(false),
        }
    }

    /// Stores the bytes of a manifest that a project's records keep alive.
    pub(super) fn receive(
        &mut self,
        scope: &ScopeId,
        at: &StoredRepository,
        publish: &PublishManifest,
    ) -> Result<bool, Failure> {
        let (digest, now) = (&publish.digest, publish.act.at);
        if !self.tables.absent.has(&tables::absent(at, digest))? {
            return self.tables.manifests.has(&tables::item(at, digest));
        }
        let size = publish.bytes.len() as u64;
        self.record_repository(at, now)?;
        let row = BlobRow { size, root: publish.root, committed: now, quarantined: None };
        self.hold(at, digest, Kind::Manifest, row)?;
        self.keep_manifest((scope, at), publish, size, Timestamp(0))?;
        self.keep_parts(at, publish)?;
        self.keep_referrer(at, publish, size)?;
        self.link_claimed(scope, at, publish)?;
        self.follow_remote(scope, at, digest, true)?;
        Ok(true)
    }

    /// See [`crate::meta::MetaStore::adopt_manifest`].
    pub(super) fn adopt_manifest(&mut self, fetch: &AdoptManifest) -> Result<bool, Failure> {
        let AdoptManifest { repository, digest, from, due, act } = fetch;
        let Some((scope, at)) = self.tables.named(repository)? else { return Ok(false) };
        if scope == *from || self.tables.project_number(from)?.is_none() {
            return Ok(false);
        }
        let there = self.tables.stored(from, repository)?;
        self.fetch_from(&there, (&scope, &at), digest, *due, act)
    }

    /// Adds a manifest stored in `there`, with its blobs there, to a repository whose records keep it alive.
    pub(super) fn fetch_from(
        &mut self,
        there: &StoredRepository,
        (scope, at): (&ScopeId, &StoredRepository),
        digest: &Digest,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<bool, Failure> {
        let Some(row) = self.tables.manifests.get::<ManifestRow>(&tables::item(there, digest))? else {
            return Ok(false);
        };
        let bytes = self.tables.manifest_bytes.raw(&digest.to_key())?;
        let parsed = bytes.and_then(|bytes| Some((Manifest::parse(&bytes, Some(&row.media_type)).ok()?, bytes)));
        let Some((parsed, bytes)) = parsed else { return Ok(false) };
        let act = AuditContext { at: row.pushed, ..act.clone() };
        let publish = PublishManifest::of(&at.name, *digest, &parsed, bytes, due, act);
        let pushed = row.pushed;
        let is_here = self.receive(scope, at, &PublishManifest { sparse: true, ..publish })?;
        let parts: PartsRow = self.tables.parts.get(&tables::item(there, digest))?.unwrap_or_default();
        for blob in parts.blobs.iter().filter(|_| is_here) {
            if self.tables.linked(at, blob)?.is_none()
                && let Some((_, row)) = self.tables.linked(there, blob)?
                && row.quarantined.is_none()
            {
                self.link(at, blob, row, due, pushed)?;
            }
        }
        Ok(is_here)
    }

    /// Links referenced blobs that are already here, if the manifest's records prove that its publisher had the bytes.
    fn link_claimed(
        &mut self,
        scope: &ScopeId,
        at: &StoredRepository,
        publish: &PublishManifest,
    ) -> Result<(), Failure> {
        for claim in self.claims_of(&Topic::manifest(*scope, &at.name, &publish.digest))? {
            let is_named = publish.blobs.iter().any(|needed| needed.digest == claim.digest)
                || publish.optional_blobs.contains(&claim.digest);
            if !is_named || self.tables.links.has(&tables::item(at, &claim.digest))? {
                continue;
            }
            let Some(HeldRow { blob, .. }) = self.tables.held.get(&claim.digest.to_key())? else { continue };
            if blob.quarantined.is_none() && blob.size == claim.size && Some(blob.root) == claim.root {
                // The manifest pins it. A lease would only keep it from being pruned.
                self.link(at, &claim.digest, blob, publish.act.at, publish.act.at)?;
            }
        }
        Ok(())
    }

    /// Returns the era for writing a scope's tags, or the home site that must write them. Reads the tag mode only if
    /// there are `any` tags.
    pub(super) fn tagging(&mut self, scope: ScopeId, any: bool) -> Result<Result<Era, String>, Failure> {
        let mode = if any { self.view(|view, set, _| view.tag_mode(set, &scope))? } else { None };
        Ok(self.author.era(mode))
    }

    /// Returns the claims for a manifest's record: on its required blobs, and on the foreign layers that came with it.
    fn claims(
        &mut self,
        (scope, at): (ScopeId, &StoredRepository),
        publish: &PublishManifest,
    ) -> Result<Vec<BlobClaim>, Failure> {
        let mut claims = Vec::new();
        for needed in &publish.blobs {
            let here = self.tables.linked(at, &needed.digest)?;
            let here = here.map(|(_, blob)| blob).filter(|blob| blob.quarantined.is_none() && blob.size == needed.size);
            claims.push(BlobClaim { digest: needed.digest, size: needed.size, root: here.map(|blob| blob.root) });
        }
        if publish.optional_blobs.is_empty() {
            return Ok(claims);
        }
        // A site that gives the image another tag may lack the layer, which stays a part of the image.
        let earlier = self.claims_of(&Topic::manifest(scope, &at.name, &publish.digest))?;
        for digest in &publish.optional_blobs {
            let here = self.tables.linked(at, digest)?.map(|(_, blob)| blob).filter(|blob| blob.quarantined.is_none());
            let here = here.map(|blob| BlobClaim { digest: *digest, size: blob.size, root: Some(blob.root) });
            claims.extend(here.or_else(|| earlier.iter().find(|claim| claim.digest == *digest).cloned()));
        }
        Ok(claims)
    }

    /// Returns the reason that a manifest can't be published, if any.
    fn refuse(&self, at: &StoredRepository, publish: &PublishManifest) -> Result<Option<PublishOutcome>, Failure> {
        let (mut missing, mut wrong) = (Vec::new(), None);
        for needed in &publish.blobs {
            match self.tables.linked(at, &needed.digest)? {
                Some((_, blob)) if blob.quarantined.is_none() => {
                    if blob.size != needed.size && wrong.is_none() {
                        let (digest, claimed) = (needed.digest, needed.size);
                        wrong = Some(PublishOutcome::WrongSize { digest, claimed, actual: blob.size });
                    }
                }
                Some(_) | None if publish.sparse => {}
                Some(_) | None => missing.push(needed.digest),
            }
        }
        let mut children = Vec::new();
        if !publish.sparse {
            for child in &publish.children {
                if !self.tables.manifests.has(&tables::item(at, child))? {
                    children.push(*child);
                }
            }
        }
        if missing.is_empty() && children.is_empty() {
            return Ok(wrong);
        }
        Ok(Some(PublishOutcome::Missing { blobs: once(missing), children: once(children) }))
    }

    /// Checks whether the manifest would exceed its project's quota.
    fn over_quota(&self, at: &StoredRepository, publish: &PublishManifest) -> Result<Option<PublishOutcome>, Failure> {
        let Some(limit) = publish.quota else { return Ok(None) };
        let mut fresh: BTreeMap<Digest, u64> = [(publish.digest, publish.bytes.len() as u64)].into();
        for blob in publish.blobs.iter().map(|needed| &needed.digest).chain(&publish.optional_blobs) {
            if let Some((_, row)) = self.tables.linked(at, blob)? {
                fresh.insert(*blob, row.size);
            }
        }
        Ok(self.excess(at.project, &fresh, limit)?.map(|(used, adds)| PublishOutcome::OverQuota { used, adds, limit }))
    }

    /// Refuses a blob that a manifest of the repository already references, if it would exceed the quota.
    pub(super) fn check_late_blob(
        &self,
        at: &StoredRepository,
        (digest, size): (Digest, u64),
        quota: Option<u64>,
    ) -> Result<Result<(), MetaError>, Failure> {
        let Some(limit) = quota else { return Ok(Ok(())) };
        if !self.tables.pins.any(&tables::item(at, &digest))? {
            return Ok(Ok(()));
        }
        let excess = self.excess(at.project, &[(digest, size)].into(), limit)?;
        Ok(excess.map_or(Ok(()), |(used, adds)| Err(MetaError::OverQuota { used, unfinished: 0, adds, limit })))
    }

    /// Returns a project's usage and the bytes that these sizes would add, if the sum exceeds the limit.
    fn excess(
        &self,
        project: ProjectNumber,
        sizes: &BTreeMap<Digest, u64>,
        limit: u64,
    ) -> Result<Option<(u64, u64)>, Failure> {
        let adds = self.tables.added_bytes(project, sizes)?;
        let used = self.tables.quota_usage(project)?;
        Ok((adds > 0 && used.saturating_add(adds) > limit).then_some((used, adds)))
    }

    /// Writes the manifest itself and returns whether it is new to the repository. `updated` is the repository's change
    /// time.
    fn keep_manifest(
        &mut self,
        (scope, at): (&ScopeId, &StoredRepository),
        publish: &PublishManifest,
        size: u64,
        updated: Timestamp,
    ) -> Result<bool, Failure> {
        let key = tables::item(at, &publish.digest);
        let old: Option<ManifestRow> = self.tables.manifests.get(&key)?;
        let total = self.total((scope, at), publish, size)?;
        let mut pulled = old.as_ref().and_then(|old| old.pulled);
        let (id, pushed) = match &old {
            Some(old) => (old.id, old.pushed),
            None => match self.end_absence(at, &publish.digest)? {
                Some(remote) => {
                    let deleted = self.tables.deleted_manifest_row(at, &publish.digest)?;
                    let restored = deleted.filter(|row| row.id == remote.id);
                    pulled = restored.and_then(|row| row.pulled);
                    (remote.id, remote.pushed.min(publish.act.at))
                }
                None => {
                    self.resize_parents(at, &publish.digest, |sum| sum.saturating_add(total))?;
                    (self.next_id()?, publish.act.at)
                }
            },
        };
        let row = ManifestRow {
            media_type: publish.media_type.clone(),
            size,
            subject: publish.subject,
            id,
            pushed,
            pulled,
            artifact_type: publish.artifact_type.clone(),
            total,
        };
        self.tables.manifests.put(&key, &row)?;
        self.change_repository(at, |row| {
            row.updated = row.updated.max(updated);
            row.manifests += u64::from(old.is_none());
        })?;
        self.shelve(at, &publish.digest)?;
        let bytes = publish.digest.to_key();
        if !self.tables.manifest_bytes.has(&bytes)? {
            self.tables.manifest_bytes.put_raw(&bytes, &publish.bytes)?;
        }
        Ok(old.is_none())
    }

    /// Returns the manifest's total size with its children, required blobs and pushed foreign layers, each counted once.
    fn total(
        &mut self,
        (scope, at): (&ScopeId, &StoredRepository),
        publish: &PublishManifest,
        size: u64,
    ) -> Result<u64, Failure> {
        let mut blobs: BTreeMap<Digest, u64> =
            publish.blobs.iter().map(|needed| (needed.digest, needed.size)).collect();
        if !publish.optional_blobs.is_empty() {
            let claims = self.claims_of(&Topic::manifest(*scope, &at.name, &publish.digest))?;
            let foreign = claims.into_iter().filter(|claim| publish.optional_blobs.contains(&claim.digest));
            blobs.extend(foreign.map(|claim| (claim.digest, claim.size)));
        }
        let total = blobs.values().fold(size, |total, size| total.saturating_add(*size));
        Ok(total.saturating_add(self.size_of_children(at, &publish.children)?))
    }

    /// Pins the manifest's blobs, present or not, so that later arrivals stay. Pins of an earlier push remain. Ends the
    /// blobs' leases, which only covered the wait for this manifest.
    fn keep_parts(&mut self, at: &StoredRepository, publish: &PublishManifest) -> Result<(), Failure> {
        let digest = &publish.digest;
        let key = tables::item(at, digest);
        let mut blobs: BTreeSet<Digest> = publish.blobs.iter().map(|needed| needed.digest).collect();
        blobs.extend(&publish.optional_blobs);
        let old: PartsRow = self.tables.parts.get(&key)?.unwrap_or_default();
        blobs.extend(old.blobs);
        for blob in &blobs {
            if !self.tables.pins.any(&tables::item(at, blob))?
                && let Some((_, row)) = self.tables.linked(at, blob)?
            {
                self.count(at.project, blob, row.size)?;
            }
            self.tables.pins.mark(&tables::pin(at, blob, digest))?;
            self.end_lease(at, blob)?;
        }
        self.tables.parts.put(&key, &PartsRow { blobs: blobs.into_iter().collect() })
    }

    fn keep_referrer(&mut self, at: &StoredRepository, publish: &PublishManifest, size: u64) -> Result<(), Failure> {
        let Some(subject) = &publish.subject else { return Ok(()) };
        let row = Referrer {
            digest: publish.digest,
            media_type: publish.media_type.clone(),
            size,
            artifact_type: publish.artifact_type.clone(),
            annotations: publish.annotations.clone(),
        };
        self.tables.referrers.put(&tables::referrer(at, subject, &publish.digest), &row)
    }

    /// See [`crate::meta::MetaStore::decide_tag`].
    pub(super) fn decide_tag(&mut self, decide: &DecideTag) -> Result<DecideTagOutcome, Failure> {
        let DecideTag { repository, tag, digest, due, act } = decide;
        let Some((scope, at)) = self.tables.named(repository)? else { return Ok(DecideTagOutcome::Unknown) };
        let topic = Topic::tag(scope, repository, tag);
        let (heads, view) = self.view(|view, _, _| (view.heads(&topic), view.topic(&topic)))?;
        if heads.len() < 2 {
            return Ok(if view.said.is_some() { DecideTagOutcome::Settled } else { DecideTagOutcome::Unknown });
        }
        let digest = *digest;
        let targets = heads.iter().map(|head| self.said(head)).collect::<Result<Vec<_>, _>>()?;
        if !targets.contains(&Some(digest)) {
            return Ok(DecideTagOutcome::NoHead);
        }
        if self.tables.listed(&at, &digest)?.is_none() {
            return Ok(DecideTagOutcome::ManifestGone(digest));
        }
        let era = match self.tagging(scope, true)? {
            Ok(era) => era,
            Err(site) => return Ok(DecideTagOutcome::NotHome(site)),
        };
        let row: Option<TagRow> = self.tables.tags.get(&tables::tag(&at, tag))?;
        let moved = row.filter(|row| row.digest != digest).map(|row| [row.digest.to_string(), digest.to_string()]);
        let what = EventDetail::TagDecided { repository: repository.clone(), tag: tag.clone(), digest };
        self.emit(act, what.replacing(GovernedKind::Item(RecordKind::TAG), "digest", moved))?;
        let line = self.next_line((scope, repository, tag), digest, None)?;
        self.write_decided_record(topic, Some(&author::released(digest, era, line)), *due, act)?;
        Ok(DecideTagOutcome::Done(digest))
    }

    /// See [`crate::meta::MetaStore::choose_head`].
    pub(super) fn choose_head(&mut self, choose: &ChooseHead) -> Result<ChooseHeadOutcome, Failure> {
        let ChooseHead { record, due, act } = choose;
        let Some(held) = self.tables.library().get(record)? else { return Ok(ChooseHeadOutcome::Unknown) };
        let Some((topic, value)) = Topic::of(&held.record).zip(held.value) else {
            return Ok(ChooseHeadOutcome::Unknown);
        };
        if let Some((repository, tag)) = topic.key.as_tag().filter(|_| topic.kind == RecordKind::TAG) {
            return Ok(ChooseHeadOutcome::Tag(repository, tag));
        }
        let heads = self.view(|view, _, _| view.heads(&topic))?;
        if heads.len() < 2 || !heads.contains(record) {
            return Ok(ChooseHeadOutcome::Settled);
        }
        let about = format!("{} {}", topic.kind, called(&topic));
        self.emit(act, EventDetail::ConflictSettled { about, record: record.to_string() })?;
        self.write_record(topic, Some(&value), *due, act)?;
        Ok(ChooseHeadOutcome::Done)
    }

    /// Returns the target of a tag version.
    fn said(&self, version: &RecordId) -> Result<Option<Digest>, Failure> {
        let held: StoredRecord = self.tables.library().promised_id(version)?;
        let version = TagVersion::read(&held);
        Ok(version.map_err(|why| self.tables.records.damaged(&held.record.id().0, why))?.digest)
    }

    /// See [`crate::meta::MetaStore::delete_tag`].
    pub(super) fn delete_tag(
        &mut self,
        repository: &RepositoryName,
        tag: &Tag,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<DeletedTag, Failure> {
        let Some((scope, at)) = self.tables.named(repository)? else { return Ok(DeletedTag::Absent) };
        let row: Option<TagRow> = self.tables.tags.get(&tables::tag(&at, tag))?;
        let Some(TagRow { digest, .. }) = row else { return Ok(DeletedTag::Absent) };
        let era = match self.tagging(scope, true)? {
            Ok(era) => era,
            Err(site) => return Ok(DeletedTag::NotHome(site)),
        };
        let what = EventDetail::TagDeleted { repository: repository.clone(), tag: tag.clone(), digest };
        self.emit(act, what)?;
        self.write_record(Topic::tag(scope, repository, tag), Some(&author::tagged(None, era)), due, act)?;
        Ok(DeletedTag::Done(digest))
    }

    /// The tags that name a manifest, in order.
    pub(super) fn tags_of(&self, at: &StoredRepository, digest: &Digest) -> Result<Vec<Tag>, Failure> {
        self.tables.tags_naming(at, digest)
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// See [`Writing::tags_of`].
    pub(super) fn tags_naming(&self, at: &StoredRepository, digest: &Digest) -> Result<Vec<Tag>, Failure> {
        Ok(self.tags_of.page(&tables::item(at, digest), None, usize::MAX, |tag, _| tag_name(tag).map(Some))?.items)
    }

    pub(super) fn quota_usage(&self, project: ProjectNumber) -> Result<u64, Failure> {
        let usage: UsageRow = self.usage.get(&project.key())?.unwrap_or_default();
        Ok(usage.bytes.saturating_add(self.claims.remote_bytes(project)?))
    }

    /// Returns the bytes that content of these sizes adds to a project's usage.
    pub(super) fn added_bytes(&self, project: ProjectNumber, sizes: &BTreeMap<Digest, u64>) -> Result<u64, Failure> {
        let mut adds = 0_u64;
        for (digest, size) in sizes {
            if !self.counted.has(&tables::counted(project, digest))? {
                adds = adds.saturating_add(size.saturating_sub(self.claims.claimed_size(project, digest)?));
            }
        }
        Ok(adds)
    }
}

impl View {
    /// See [`crate::meta::MetaStore::added_bytes`].
    pub(super) fn added_bytes(&self, name: &ProjectName, sizes: &BTreeMap<Digest, u64>) -> Result<u64, Failure> {
        match self.project_named(name)? {
            Some(project) => self.all()?.added_bytes(project, sizes),
            None => Ok(sizes.values().copied().fold(0, u64::saturating_add)),
        }
    }
}

/// Removes duplicates, keeping each first occurrence.
fn once(mut digests: Vec<Digest>) -> Vec<Digest> {
    let mut seen = BTreeSet::new();
    digests.retain(|digest| seen.insert(*digest));
    digests
}
