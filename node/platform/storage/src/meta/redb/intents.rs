//! The intents on projects, blobs, candidates and events, within one write transaction.
//!
//! Each validates before it writes, so a refused intent leaves the shared transaction unchanged.

use protocol::record::ScopeId;
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Timestamp};

use super::failure::Failure;
use super::tables;
use super::tables::{Kind, StoredCandidate, StoredRepository};
use super::writing::Writing;
use crate::meta::rows::{HeldRow, LinkRow};
use crate::meta::{
    AuditContext, BlobRow, Candidate, EventDetail, GcDecision, LinkBlob, MountBlob, StoredProject, UnlinkedBlob,
};

/// Whether an intent targets the project that now has the name.
pub(super) fn is_meant(project: Option<ScopeId>, named: &ScopeId) -> bool {
    project.is_none_or(|project| project == *named)
}

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::create_project`].
    pub(super) fn create_project(&mut self, project: &StoredProject, act: &AuditContext) -> Result<bool, Failure> {
        let key = project.name.as_str().as_bytes();
        if self.tables.projects.has(key)? {
            return Ok(false);
        }
        let (scope, value) = self.author.project(project);
        self.write_record(Topic::project(scope), Some(&value), act.at, act)?;
        self.emit(act, EventDetail::ProjectCreated { project: project.name.clone(), public: project.public })?;
        Ok(true)
    }

    /// See [`crate::meta::MetaStore::link_blob`].
    pub(super) fn link_blob(&mut self, link: &LinkBlob) -> Result<bool, Failure> {
        let named = self.tables.named(&link.repository)?;
        let Some((_, at)) = named.filter(|(scope, _)| is_meant(link.project, scope)) else { return Ok(false) };
        self.check_late_blob(&at, (link.digest, link.size), link.quota)?.map_err(Failure::Refused)?;
        let fresh = BlobRow { size: link.size, root: link.root, committed: link.act.at, quarantined: None };
        self.link(&at, &link.digest, fresh, link.lease, link.act.at)?;
        Ok(true)
    }

    /// See [`crate::meta::MetaStore::mount_blob`].
    pub(super) fn mount_blob(&mut self, mount: &MountBlob) -> Result<Option<BlobRow>, Failure> {
        let from = self.tables.named(&mount.from)?.filter(|(scope, _)| is_meant(mount.from_project, scope));
        let Some((_, from)) = from else { return Ok(None) };
        let Some((_, blob)) = self.tables.linked(&from, &mount.digest)? else { return Ok(None) };
        let to = self.tables.named(&mount.to)?.filter(|(scope, _)| is_meant(mount.to_project, scope));
        let Some((_, to)) = to.filter(|_| blob.quarantined.is_none()) else {
            return Ok(None);
        };
        if self.check_late_blob(&to, (mount.digest, blob.size), mount.quota)?.is_err() {
            return Ok(None);
        }
        self.link(&to, &mount.digest, blob, mount.lease, mount.act.at).map(Some)
    }

    /// Links durable bytes into a repository, at least until `lease`.
    pub(super) fn link(
        &mut self,
        at: &StoredRepository,
        digest: &Digest,
        fresh: BlobRow,
        lease: Timestamp,
        time: Timestamp,
    ) -> Result<BlobRow, Failure> {
        self.record_repository(at, time)?;
        let blob = self.hold(at, digest, Kind::Blob, fresh)?;
        self.lease(at, digest, lease)?;
        Ok(blob)
    }

    /// Writes a link or extends its lease. A lease is never shortened.
    pub(super) fn lease(&mut self, at: &StoredRepository, digest: &Digest, until: Timestamp) -> Result<(), Failure> {
        let key = tables::item(at, digest);
        let old: Option<LinkRow> = self.tables.links.get(&key)?;
        let lease = old.map_or(until, |old| old.lease.max(until));
        self.tables.links.put(&key, &LinkRow { lease })?;
        self.nominate(lease, digest, Some(at))
    }

    /// Ends the lease of a link, and removes the candidate due at its end.
    pub(super) fn end_lease(&mut self, at: &StoredRepository, digest: &Digest) -> Result<(), Failure> {
        let key = tables::item(at, digest);
        let Some(LinkRow { lease }) = self.tables.links.get(&key)?.filter(|link: &LinkRow| link.lease.0 > 0) else {
            return Ok(());
        };
        let candidate = StoredCandidate { due: lease, digest: *digest, link: Some(at.clone()) };
        self.tables.candidates.remove(&candidate.key())?;
        self.tables.links.put(&key, &LinkRow { lease: Timestamp(0) })
    }

    /// See [`crate::meta::MetaStore::end_keep`].
    pub(super) fn end_keep(&mut self, digest: &Digest, until: Timestamp) -> Result<bool, Failure> {
        let key = digest.to_key();
        let Some(row) = self.tables.held.get::<HeldRow>(&key)?.filter(|row| row.keep == until) else {
            return Ok(false);
        };
        self.tables.held.put(&key, &HeldRow { keep: Timestamp(0), ..row })?;
        Ok(true)
    }

    /// See [`crate::meta::MetaStore::hold_blob`]: the part that writes.
    pub(super) fn hold_blob(
        &mut self,
        repository: &RepositoryName,
        digest: &Digest,
        until: Timestamp,
        extend: Timestamp,
    ) -> Result<Option<BlobRow>, Failure> {
        let Some((_, at)) = self.tables.named(repository)? else { return Ok(None) };
        let Some((link, blob)) = self.tables.linked(&at, digest)? else { return Ok(None) };
        let stays = blob.quarantined.is_some() || link.lease >= until || self.tables.pinned_by(&at, digest)?.is_some();
        if !stays {
            self.lease(&at, digest, extend)?;
        }
        Ok(Some(blob))
    }

    /// See [`crate::meta::MetaStore::unlink_blob`].
    pub(super) fn unlink_blob(
        &mut self,
        repository: &RepositoryName,
        digest: &Digest,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<UnlinkedBlob, Failure> {
        let Some((_, at)) = self.tables.named(repository)? else { return Ok(UnlinkedBlob::Absent) };
        if self.tables.linked(&at, digest)?.is_none() {
            return Ok(UnlinkedBlob::Absent);
        }
        if let Some(by) = self.tables.pinned_by(&at, digest)? {
            return Ok(UnlinkedBlob::Pinned { by });
        }
        self.tables.links.remove(&tables::item(&at, digest))?;
        if !self.let_go(&at, digest, Kind::Blob)? {
            self.orphan(digest, due)?;
        }
        self.emit(act, EventDetail::BlobUnlinked { repository: repository.clone(), digest: *digest })?;
        Ok(UnlinkedBlob::Done)
    }

    /// See [`crate::meta::MetaStore::collect`].
    pub(super) fn collect(&mut self, candidate: &Candidate, now: Timestamp) -> Result<GcDecision, Failure> {
        let Some(candidate) = self.tables.candidate(candidate)? else { return Ok(GcDecision::Needed) };
        let verdict = self.tables.evaluate(&candidate, now)?;
        self.tables.candidates.remove(&candidate.key())?;
        match verdict {
            GcDecision::Needed => {}
            GcDecision::Leased(until) => self.nominate(until, &candidate.digest, candidate.link.as_ref())?,
            GcDecision::Unlink | GcDecision::Free { .. } => self.take(&candidate)?,
        }
        Ok(verdict)
    }

    /// Removes a candidate that was found to be garbage.
    fn take(&mut self, candidate: &StoredCandidate) -> Result<(), Failure> {
        let digest = &candidate.digest;
        let held = match &candidate.link {
            Some(at) => {
                self.tables.links.remove(&tables::item(at, digest))?;
                self.let_go(at, digest, Kind::Blob)?
            }
            None => false,
        };
        if !held {
            let key = digest.to_key();
            let row: HeldRow = self.tables.held.promised(&key)?;
            self.tables.held.remove(&key)?;
            self.totals.bytes = self.totals.bytes.saturating_sub(row.blob.size);
        }
        Ok(())
    }

    /// See [`crate::meta::MetaStore::quarantine`].
    pub(super) fn quarantine(&mut self, digest: &Digest, act: &AuditContext) -> Result<(), Failure> {
        let key = digest.to_key();
        let Some(mut row) = self.tables.held.get::<HeldRow>(&key)? else { return Ok(()) };
        if row.blob.quarantined.is_some() {
            return Ok(());
        }
        row.blob.quarantined = Some(act.at);
        self.tables.held.put(&key, &row)?;
        self.blob_health_changed(digest)?;
        self.emit(act, EventDetail::BlobQuarantined { digest: *digest })?;
        Ok(())
    }
}
