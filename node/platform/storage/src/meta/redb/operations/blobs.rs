//! Blobs, their links and leases, and garbage collection.

use std::future::ready;

use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, RepositoryName, Timestamp};

use crate::meta::redb::reads::Hold;
use crate::meta::redb::tables::Kind;
use crate::meta::rows::HeldRow;
use crate::meta::{
    AuditContext, BlobRow, Candidate, GcDecision, LinkBlob, Listing, MetaError, MetaFuture, MetaStore, MountBlob,
    UnlinkedBlob, Waiting, is_cache_lease,
};

impl MetaStore {
    /// Returns a blob of a repository, or `None` if this repository does not link it, even if others do.
    pub fn blob(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<BlobRow>, MetaError> {
        Ok(self.shared.read_for_pull(|rows| rows.blob(repository, digest))?)
    }

    /// Returns the row of bytes stored at this site, in any repository.
    pub fn held(&self, digest: &Digest) -> Result<Option<BlobRow>, MetaError> {
        self.read(|view| view.held_row(digest))
    }

    /// Lists the rows of all stored bytes after `after`, in digest order. Used to scrub and to find orphans.
    pub fn all_held(&self, after: Option<Digest>, limit: usize) -> Result<Listing<(Digest, BlobRow)>, MetaError> {
        self.read(|view| view.all_held(after.as_ref(), limit))
    }

    /// About `limit` blobs at most: those that a repository links, and then those of the rest of its project.
    pub fn blobs_around(
        &self,
        repository: &RepositoryName,
        limit: usize,
    ) -> Result<Vec<(RepositoryName, Digest, BlobRow)>, MetaError> {
        self.read(|view| view.blobs_around(repository, limit))
    }

    /// Repositories that link a blob, at most `limit`, by name.
    pub fn blob_repositories(&self, digest: &Digest, limit: usize) -> Result<Vec<RepositoryName>, MetaError> {
        self.read(|view| view.repositories_with(digest, Kind::Blob, limit))
    }

    /// Repositories that store a manifest at this site, at most `limit`, by name.
    pub fn manifest_repositories(&self, digest: &Digest, limit: usize) -> Result<Vec<RepositoryName>, MetaError> {
        self.read(|view| view.repositories_with(digest, Kind::Manifest, limit))
    }

    /// Whether any repository of a scope's project holds the bytes, as a blob or a manifest, even if the project has
    /// lost its name.
    pub fn is_in_project(&self, digest: &Digest, project: &ScopeId) -> Result<bool, MetaError> {
        self.read(|view| Ok(view.are_in_project(std::slice::from_ref(digest), project)? == [true]))
    }

    /// Links durable bytes into a repository. Writes the link, the lease and a GC candidate due when the lease ends.
    /// Writes the blob's row only if it is new or quarantined, which ends the quarantine. A lease is only ever
    /// extended, and ends when a manifest of the repository references the blob. Returns `false`, and writes nothing,
    /// if the project does not exist. Fails with [`crate::meta::MetaError::OverQuota`] past [`LinkBlob::quota`].
    pub fn link_blob(&self, link: LinkBlob) -> MetaFuture<'_, bool> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(error) = self.faults.next() {
            return Box::pin(ready(Err(error)));
        }
        self.write(move |writing| writing.link_blob(&link))
    }

    /// Like [`MetaStore::link_blob`], for a blob that `from` links. Returns `None`, and writes nothing, if `from` does
    /// not link it, it is quarantined, either project is gone or has lost its name, or it would exceed the quota.
    pub fn mount_blob(&self, mount: MountBlob) -> MetaFuture<'_, Option<BlobRow>> {
        self.write(move |writing| writing.mount_blob(&mount))
    }

    /// A manifest of a repository that needs a blob, whether the blob is here or not.
    pub fn pinned_by(&self, repository: &RepositoryName, blob: &Digest) -> Result<Option<Digest>, MetaError> {
        self.read(|view| view.pinned_by(repository, blob))
    }

    /// The manifests of a repository that need a blob, by digest, at most `limit`.
    pub fn pins_of(&self, repository: &RepositoryName, blob: &Digest, limit: usize) -> Result<Vec<Digest>, MetaError> {
        self.read(move |view| view.pins_of(repository, blob, limit))
    }

    /// Removes a blob from a repository unless a live manifest there needs it. Bytes that no repository holds any more
    /// become a GC candidate due at `due`.
    pub fn unlink_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        due: Timestamp,
        act: AuditContext,
    ) -> MetaFuture<'a, UnlinkedBlob> {
        let (repository, digest) = (repository.clone(), *digest);
        self.write(move |writing| writing.unlink_blob(&repository, &digest, due, &act))
    }

    /// Looks up a blob for a pusher who will rely on it: like [`MetaStore::blob`], but the link lasts at least until
    /// `until`. A pinned blob needs no write, since deleting its manifest retains it until `due`. An unpinned blob
    /// whose lease ends before `until` gets a lease to `extend`, in a synced transaction. A quarantined blob is
    /// returned as it is, without a lease.
    pub fn hold_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &'a Digest,
        until: Timestamp,
        extend: Timestamp,
    ) -> MetaFuture<'a, Option<BlobRow>> {
        match self.shared.view().and_then(|view| view.hold(repository, digest, until)) {
            Ok(Hold::Known(answer)) => Box::pin(ready(Ok(answer))),
            Ok(Hold::Extend) => {
                let (repository, digest) = (repository.clone(), *digest);
                self.write(move |writing| writing.hold_blob(&repository, &digest, until, extend))
            }
            Err(failure) => Box::pin(ready(Err(failure.into()))),
        }
    }

    /// Lists up to `limit` GC candidates due at `now`, after `after`, ordered by due time, digest and repository.
    /// Changes nothing.
    pub fn candidates(
        &self,
        now: Timestamp,
        after: Option<Candidate>,
        limit: usize,
    ) -> Result<Vec<Candidate>, MetaError> {
        self.read(|view| view.due(now, after.as_ref(), limit))
    }

    /// The bytes that a project's manifests count against its quota.
    pub fn quota_usage(&self, name: &ProjectName) -> Result<u64, MetaError> {
        self.read(|view| view.project_named(name)?.map_or(Ok(0), |project| view.all()?.quota_usage(project)))
    }

    /// Selects the links that wait for their project's first manifest to name them, with their sizes: those of one
    /// project, or else those that no project needs. The blobs of deleted images are not among them.
    pub(crate) fn unnamed_blobs(
        &self,
        mut candidates: Vec<Candidate>,
        of: Option<&ProjectName>,
        now: Timestamp,
    ) -> Result<Vec<(Candidate, u64)>, MetaError> {
        candidates.retain(|it| it.link.iter().any(|at| of.is_none_or(|of| of.as_str() == at.repository.project_str())));
        self.read(|view| {
            let (tables, mut found) = (view.all()?, Vec::new());
            for candidate @ Candidate { due, digest, .. } in &candidates {
                if let Some(at) = tables.candidate(candidate)?.and_then(|it| it.link)
                    && let Some((link, blob)) = tables.linked(&at, digest)?
                    && link.lease == *due
                    && !is_cache_lease(*due, now)
                    && tables.held.promised::<HeldRow>(&digest.to_key())?.keep == Timestamp(0)
                    && tables.added_bytes(at.project, &[(*digest, blob.size)].into())? > 0
                    && (of.is_some() || !tables.is_needed(digest)?)
                {
                    found.push((candidate.clone(), blob.size));
                }
            }
            Ok(found)
        })
    }

    /// Returns the result that [`MetaStore::collect`] would have. Changes nothing.
    pub fn evaluate(&self, candidate: &Candidate, now: Timestamp) -> Result<GcDecision, MetaError> {
        self.read(|view| view.verdict(candidate, now))
    }

    /// Evaluates a candidate and applies the result, in one transaction. A candidate is only a hint and need not be
    /// stored: links, pins, holders and leases decide. After [`GcDecision::Free`] the row is gone and the caller removes
    /// the bytes, holding the digest's lock throughout.
    pub fn collect<'a>(&'a self, candidate: &'a Candidate, now: Timestamp) -> MetaFuture<'a, GcDecision> {
        let candidate = candidate.clone();
        self.write(move |writing| writing.collect(&candidate, now))
    }

    /// Ends the grace period that a delete gave these bytes, if it lasts exactly until `until`. Returns whether it did.
    /// Leases from a push, a mount or [`MetaStore::hold_blob`] remain. The caller must ensure that no client still
    /// relies on a response about these bytes from when they were referenced.
    pub fn end_keep<'a>(&'a self, digest: &'a Digest, until: Timestamp) -> MetaFuture<'a, bool> {
        let digest = *digest;
        self.write(move |writing| writing.end_keep(&digest, until))
    }

    /// Sums up the unreferenced content that is still leased, over the first `limit` candidates.
    pub fn waiting(&self, now: Timestamp, limit: usize) -> Result<Waiting, MetaError> {
        self.read(|view| view.all()?.waiting(now, limit))
    }

    /// Marks bytes as damaged: see [`BlobRow::quarantined`]. Nothing happens when they are not held, or marked already.
    pub fn quarantine<'a>(&'a self, digest: &'a Digest, act: AuditContext) -> MetaFuture<'a, ()> {
        let digest = *digest;
        self.write(move |writing| writing.quarantine(&digest, &act))
    }
}
