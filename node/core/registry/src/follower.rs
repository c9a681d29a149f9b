//! Pulls at a follower: which of them need the leader, and the report of the others.
//!
//! A failure to find out counts as needing the leader.

use auth::policy::{Permit, PullRight};
use cache::SharedIndex;
use content::ArtifactError;
use protocol::{Digest, Reference, RepositoryName};
use serde::{Deserialize, Serialize};
use storage::audit::{AuditDraft, AuditEvent};
use storage::meta::AuditContext;

use crate::Registry;
use crate::pull_counts::Counted;

/// The most audit entries in one report.
const MAX_ENTRIES: usize = 2048;

/// The pull counts and audit entries of a follower, which only the leader can write.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FollowerReport {
    pulls: Vec<Counted>,
    entries: Vec<(AuditContext, AuditEvent)>,
}

impl FollowerReport {
    /// Whether there is nothing to report.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.pulls.is_empty() && self.entries.is_empty()
    }
}

impl Registry {
    /// Removes and returns what waits to be written.
    #[must_use]
    pub fn take_report(&self) -> FollowerReport {
        let entries = self.audit.sink().take_for_leader(self.clock.now(), MAX_ENTRIES);
        FollowerReport { pulls: self.pulls.take(), entries: entries.into_iter().map(|it| (it.act, it.told)).collect() }
    }

    /// Queues a report's content as if it had happened at this node.
    pub fn add_report(&self, report: FollowerReport) {
        report.pulls.into_iter().for_each(|(key, (count, last))| self.pulls.add(key, count, last));
        report.entries.into_iter().for_each(|(act, told)| self.audit.sink().record(AuditDraft { act, told }));
    }

    /// The index of the proxy cache, which followers copy.
    #[must_use]
    pub fn cache_index(&self) -> SharedIndex {
        self.cache.shared_index()
    }

    /// Whether a repository is in a proxy project.
    #[must_use]
    pub fn is_proxied(&self, name: &RepositoryName) -> bool {
        self.cache.proxied(name).is_some()
    }

    /// Whether the pull of a manifest may involve an upstream, another site or a scanner.
    pub async fn manifest_needs_leader(&self, permit: &Permit<PullRight>, reference: &Reference, head: bool) -> bool {
        self.is_proxied(permit.repository()) || self.pushed_needs_leader(permit, reference, head).await.unwrap_or(true)
    }

    #[base::boxed]
    async fn pushed_needs_leader(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
        head: bool,
    ) -> Result<bool, ArtifactError> {
        let (meta, name) = (self.store.meta(), permit.repository());
        let overridden = match reference {
            Reference::Tag(tag) if permit.has_overrides() && !(head && permit.is_for_push()) => {
                self.overridden_version(name, tag).await?.map(Reference::Digest)
            }
            Reference::Tag(_) | Reference::Digest(_) => None,
        };
        let reference = overridden.as_ref().unwrap_or(reference);
        let digest = match reference {
            Reference::Digest(digest) => *digest,
            Reference::Tag(_) => match meta.manifest(name, reference)? {
                Some(stored) => stored.digest,
                None => return Ok(meta.absent_manifest(name, reference)?.is_some()),
            },
        };
        Ok((head && self.copies_need_leader(permit, &digest))
            || self.lacks_parts(name, digest).await?
            || (self.gates.is_guarded(permit) && self.gates.objects_to(permit, &digest).await?))
    }

    /// Whether a blob of a proxy project has to be fetched, or judged by the leader's index of the cache.
    pub fn cached_blob_needs_leader(&self, permit: &Permit<PullRight>, digest: &Digest) -> bool {
        let Some(proxied) = self.cache.proxied(permit.repository()) else { return false };
        let row = self.store.meta().blob(&proxied.repository, digest);
        self.gates.is_guarded(permit) || !matches!(row, Ok(Some(row)) if row.quarantined.is_none())
    }

    /// Whether the leader can ask other sites for a manifest that is unknown here.
    #[must_use]
    pub fn has_other_sites(&self) -> bool {
        self.site.records().present().keys().len() > 1
    }

    /// Whether the leader may find or repair a blob that this node could not serve.
    pub fn leader_may_have_blob(&self, name: &RepositoryName, digest: &Digest) -> bool {
        let meta = self.store.meta();
        !matches!(meta.blob(name, digest), Ok(None))
            || !matches!(meta.pinned_by(name, digest), Ok(None))
            || !matches!(meta.recorded_blob(name, digest), Ok(None))
            || !matches!(meta.remote_count(), Ok(0))
    }

    /// Whether referrers of a manifest may be at an upstream or at another site.
    pub fn referrers_need_leader(&self, permit: &Permit<PullRight>, subject: &Digest) -> bool {
        let has_remote = !matches!(self.store.meta().remote_count(), Ok(0));
        self.is_proxied(permit.repository()) || (has_remote && self.is_spoken_about(permit, subject).unwrap_or(true))
    }
}
