//! Pending content: unfinished uploads, and pushed blobs that no manifest names. It is evicted, least recently used
//! first, when its project exceeds its quota or the disk is nearly full.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{Digest, ProjectName, Timestamp};

use super::{GcMode, GcReport, Store, StoreError};
use crate::meta::{Candidate, Listing, MetaError, Pager};
use crate::uploads::{SessionInfo, StagingError, UploadId};

/// Pending content that was used within this time may belong to a running push.
const RUNNING: Duration = Duration::from_secs(600);
/// Pending content may exceed a quota by this much.
const SLACK: u64 = 256 << 10;
/// A project's pending content is counted each time that it has received this fraction of its quota.
const STEPS: u64 = 32;
/// The most blobs that one pass can evict, and the most projects whose received bytes are remembered.
const MAX_LISTED: usize = 16_384;

/// Bytes by project.
pub(super) type ProjectBytes = BTreeMap<ProjectName, u64>;

struct Pending {
    project: ProjectName,
    size: u64,
    used: Timestamp,
    /// The links of a blob. None for an upload, or for the sum of the blobs beyond [`MAX_LISTED`].
    links: Vec<Candidate>,
    upload: Option<UploadId>,
    is_writing: bool,
}

impl Store {
    /// Charges the next `bytes` of an upload to its project, and evicts the project's older pending content to fit them.
    ///
    /// Running uploads are limited to the quota by themselves: until its digest is known, an upload may be a layer that
    /// the project has already.
    ///
    /// # Errors
    /// [`MetaError::OverQuota`] if the blob can never fit, or a sparse project's pending blobs fill its quota.
    /// [`StagingError::TooMany`] if it has to wait for others.
    pub async fn charge_upload(&self, upload: &SessionInfo, bytes: u64, limit: u64) -> Result<(), StoreError> {
        let (project, adds) = (upload.repository.project(), upload.offset.saturating_add(bytes));
        let is_due = self.received.lock().get_mut(&project).is_none_or(|received| {
            *received = received.saturating_add(bytes);
            *received > SLACK.max(limit / STEPS)
        });
        if is_due { Box::pin(self.enforce_quota(project, adds, limit)).await } else { Ok(()) }
    }

    async fn enforce_quota(&self, project: ProjectName, adds: u64, limit: u64) -> Result<(), StoreError> {
        let used = self.meta().quota_usage(&project)?;
        let allowed = limit.max(used).saturating_add(SLACK);
        if adds > allowed {
            return Err(MetaError::OverQuota { used, adds, limit }.into());
        }
        let pending = self.pending(Some(&project)).await?;
        let writing = || pending.iter().filter(|it| it.is_writing);
        if writing().map(|it| it.size).sum::<u64>() > allowed {
            return Err(StagingError::TooMany { limit: writing().count() as u64 }.into());
        }
        let blobs: u64 = pending.iter().filter(|it| it.upload.is_none()).map(|it| it.size).sum();
        if blobs > allowed - used && self.keeps_pending_blobs(&project)? {
            return Err(MetaError::OverQuota { used: used.saturating_add(blobs), adds, limit }.into());
        }
        let (running, rest): (Vec<_>, _) = pending.iter().partition(|it| it.upload.is_some() && self.is_running(it));
        for (items, allowed) in [(running, allowed), (rest, allowed - used)] {
            let mut total: u64 = items.iter().map(|it| it.size).sum();
            for item in items {
                if total > allowed && self.evict(item, &mut GcReport::default()).await? {
                    total -= item.size;
                }
            }
        }
        let mut received = self.received.lock();
        if received.len() >= MAX_LISTED {
            received.clear();
        }
        received.insert(project, 0);
        Ok(())
    }

    /// Evicts abandoned content while the disk is nearly full. [`GcMode::Now`] also evicts that of deleted projects.
    pub(super) async fn evict_abandoned(&self, mode: GcMode, report: &mut GcReport) -> Result<(), StoreError> {
        for item in self.pending(None).await? {
            let scope = self.meta().scope(&item.project)?;
            let is_deleted =
                scope.is_none() || item.links.iter().flat_map(|it| &it.link).any(|link| Some(link.project) != scope);
            if is_deleted && mode == GcMode::Now || (is_deleted || !self.is_running(&item)) && self.is_tight() {
                self.evict(&item, report).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn pending_bytes(&self) -> Result<ProjectBytes, StoreError> {
        let mut bytes = ProjectBytes::new();
        self.pending(None).await?.into_iter().for_each(|it| *bytes.entry(it.project).or_default() += it.size);
        Ok(bytes)
    }

    /// A sparse project would acknowledge the manifest of a push whose layers were evicted.
    fn keeps_pending_blobs(&self, project: &ProjectName) -> Result<bool, MetaError> {
        Ok(self.meta().project(project)?.is_some_and(|it| it.sparse))
    }

    fn is_running(&self, item: &Pending) -> bool {
        item.is_writing || self.now().since(item.used) < RUNNING
    }

    /// Lists what counts for one project's quota, or else all that takes disk space; least recently used first.
    async fn pending(&self, of: Option<&ProjectName>) -> Result<Vec<Pending>, StoreError> {
        let (now, mut blobs) = (self.now(), BTreeMap::new());
        let before = |time: Timestamp, period| Timestamp(time.0.saturating_sub(Timestamp(0).plus(period).0));
        // A leased link is a candidate at the end of its lease.
        let first = Candidate { due: now, digest: Digest::sha256(b""), link: None };
        let end = now.plus(self.leases.blob.max(self.leases.exists.saturating_mul(2)));
        let mut candidates = Pager::new(|last: Option<&Candidate>, limit| {
            Ok(Listing::up_to(limit, self.meta().candidates(end, Some(last.unwrap_or(&first).clone()), limit)?))
        });
        while let Some(page) = candidates.next_page().await? {
            for (candidate, size) in self.meta().unnamed_blobs(page, of, now)? {
                let Some(link) = &candidate.link else { continue };
                let reported = self.told.until(&link.repository, &candidate.digest).unwrap_or(Timestamp(0));
                let used = before(candidate.due, self.leases.blob).max(before(reported, self.leases.exists));
                let (project, digest) =
                    (link.repository.project(), (blobs.len() < MAX_LISTED).then_some(candidate.digest));
                let new = Pending { project, size: 0, used, links: Vec::new(), upload: None, is_writing: false };
                let blob = blobs.entry((link.project, digest)).or_insert(new);
                blob.size += if blob.links.is_empty() { size } else { 0 };
                blob.used = blob.used.max(used);
                blob.links.extend(digest.map(|_| candidate));
            }
        }
        let uploads = self.uploads().pushes(of).into_iter().map(|(info, idle)| Pending {
            project: info.repository.project(),
            size: info.offset,
            used: before(now, idle.unwrap_or_default()),
            links: Vec::new(),
            upload: Some(info.id),
            is_writing: idle.is_none(),
        });
        let mut all = Vec::from_iter(blobs.into_values().chain(uploads).filter(|it| it.size > 0));
        all.sort_by_key(|it| it.used);
        Ok(all)
    }

    /// Returns whether the item is no longer pending. Its bytes bypass the trash.
    async fn evict(&self, item: &Pending, report: &mut GcReport) -> Result<bool, StoreError> {
        if let Some(id) = &item.upload {
            self.uploads().expire().await?;
            return Ok(
                !item.is_writing && matches!(self.uploads().cancel(id).await, Ok(()) | Err(StagingError::Unknown))
            );
        }
        // The manifest that names it may still arrive.
        if self.is_recovering() || self.keeps_pending_blobs(&item.project)? {
            return Ok(false);
        }
        self.make_room();
        for link in &item.links {
            let freed = self.discard_link(link).await?;
            tracing::info!(project = %item.project, digest = %link.digest, "evicted a blob that no manifest names");
            report.freed += u64::from(freed > 0);
            report.freed_bytes += freed;
        }
        Ok(!item.links.is_empty())
    }
}
