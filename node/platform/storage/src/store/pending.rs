//! Pending content: unfinished uploads, and pushed blobs that no manifest names. What is abandoned is evicted, least
//! recently used first, when its project exceeds its quota or the disk is nearly full. What may belong to a running push
//! stays, and the quota refuses the upload that crosses it.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{Digest, ProjectName, RepositoryName, Timestamp};

use super::{GcMode, GcReport, Store, StoreError};
use crate::keep::{KeepReason, Remover};
use crate::meta::{Candidate, Listing, MetaError, Pager};
use crate::uploads::{SessionInfo, StagedBlob, StagingError, UploadId};

/// Pending content that was used within this time may belong to a running push.
const RUNNING: Duration = Duration::from_secs(600);
/// A client that sends a blob in chunks pauses for less than this. After a broken connection, clients start a new upload
/// and never return to the old one.
const CHUNK_PAUSE: Duration = Duration::from_secs(5);
/// Pending content may exceed a quota by this much.
const SLACK: u64 = 256 << 10;
/// A project's pending content is counted each time that it has received this fraction of its quota.
const STEPS: u64 = 32;
/// The most blobs that one pass can evict, and the most projects whose credits are remembered.
const MAX_LISTED: usize = 16_384;

/// Bytes by project.
pub(super) type ProjectBytes = BTreeMap<ProjectName, u64>;

/// The bytes that a project may take before its pending content is counted again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct QuotaCredit {
    uploads: u64,
    blobs: u64,
}

pub(super) type QuotaCredits = BTreeMap<ProjectName, QuotaCredit>;

struct Pending {
    project: ProjectName,
    size: u64,
    used: Timestamp,
    /// The links of a blob. None for an upload, or for the sum of the blobs beyond [`MAX_LISTED`].
    links: Vec<Candidate>,
    upload: Option<UploadId>,
    is_writing: bool,
    /// Whether its push may still be running.
    is_running: bool,
}

impl Pending {
    fn may_go(&self, remover: Remover) -> bool {
        may_remove(remover, self.is_running)
    }
}

fn may_remove(remover: Remover, is_running: bool) -> bool {
    // The other reasons are about images, and no manifest names pending content.
    remover.reason_to_keep(|reason| reason == KeepReason::RunningPush && is_running).is_none()
}

/// Takes bytes from a credit, if it covers them.
fn spend(credit: &mut u64, bytes: u64) -> bool {
    credit.checked_sub(bytes).map(|left| *credit = left).is_some()
}

impl Store {
    /// Charges the next `bytes` of an upload to its project.
    ///
    /// Running uploads are limited to the quota by themselves: until its digest is known, an upload may be a layer that
    /// the project has already.
    ///
    /// # Errors
    /// [`MetaError::OverQuota`] if the blob can never fit. [`StagingError::TooMany`] if it has to wait for others.
    pub async fn charge_upload(&self, upload: &SessionInfo, bytes: u64, limit: u64) -> Result<(), StoreError> {
        let project = upload.repository.project();
        if self.quota_credits.lock().get_mut(&project).is_some_and(|credit| spend(&mut credit.uploads, bytes)) {
            return Ok(());
        }
        Box::pin(self.admit_upload(project, upload.offset.saturating_add(bytes), limit)).await
    }

    async fn admit_upload(&self, project: ProjectName, adds: u64, limit: u64) -> Result<(), StoreError> {
        let used = self.meta().quota_usage(&project)?;
        let allowed = limit.max(used).saturating_add(SLACK);
        if adds > allowed {
            return Err(MetaError::OverQuota { used, unfinished: 0, adds, limit }.into());
        }
        let pending = self.pending(Some(&project)).await?;
        let (running, rest): (Vec<_>, _) = pending.iter().partition(|it| it.upload.is_some() && it.is_running);
        let mut total: u64 = running.iter().map(|it| it.size).sum();
        for item in running.iter().filter(|it| may_remove(Remover::Quota, self.now().since(it.used) < CHUNK_PAUSE)) {
            if total > allowed && self.evict(item, &mut GcReport::default()).await? {
                total -= item.size;
            }
        }
        if total > allowed {
            return Err(StagingError::TooMany { limit: running.len() as u64 }.into());
        }
        let unfinished = self.evict_down_to(rest, allowed - used).await?;
        self.grant_credit(project, limit, (allowed - used).saturating_sub(unfinished));
        Ok(())
    }

    /// Checks that a finished upload fits into the quota, beside the project's images and its other unfinished pushes.
    ///
    /// # Errors
    /// [`MetaError::OverQuota`].
    #[base::boxed]
    pub async fn admit_blob(&self, staged: &StagedBlob, project: ProjectName, limit: u64) -> Result<(), StoreError> {
        if self.quota_credits.lock().get_mut(&project).is_some_and(|credit| spend(&mut credit.blobs, staged.size())) {
            return Ok(());
        }
        let adds = self.meta().added_bytes(&project, &[(*staged.digest(), staged.size())].into())?;
        if adds == 0 {
            return Ok(());
        }
        let used = self.meta().quota_usage(&project)?;
        let room = limit.saturating_sub(used).saturating_add(SLACK);
        let pending = self.pending(Some(&project)).await?;
        // A repeated upload replaces its earlier copy.
        let is_other = |it: &&Pending| it.links.iter().all(|link| link.digest != *staged.digest());
        let others = pending.iter().filter(is_other).filter(|it| it.upload.is_none() || !it.is_running);
        let unfinished = self.evict_down_to(others.collect(), room.checked_sub(adds).unwrap_or(room)).await?;
        let left = room.checked_sub(unfinished.saturating_add(adds));
        self.grant_credit(project, limit, left.unwrap_or(0));
        left.map(drop).ok_or_else(|| MetaError::OverQuota { used, unfinished, adds, limit }.into())
    }

    /// Evicts abandoned items until all take at most `room` bytes, and returns the bytes that they then take.
    async fn evict_down_to(&self, items: Vec<&Pending>, room: u64) -> Result<u64, StoreError> {
        let mut total: u64 = items.iter().map(|it| it.size).sum();
        for item in items.into_iter().filter(|it| it.may_go(Remover::Quota)) {
            if total > room && self.evict(item, &mut GcReport::default()).await? {
                total -= item.size;
            }
        }
        Ok(total)
    }

    fn grant_credit(&self, project: ProjectName, limit: u64, room: u64) {
        let step = SLACK.max(limit / STEPS);
        let mut credits = self.quota_credits.lock();
        if credits.len() >= MAX_LISTED {
            credits.clear();
        }
        credits.insert(project, QuotaCredit { uploads: step, blobs: step.min(room) });
    }

    /// Evicts abandoned content while the disk is nearly full. [`GcMode::Now`] also evicts that of deleted projects.
    pub(super) async fn evict_abandoned(&self, mode: GcMode, report: &mut GcReport) -> Result<(), StoreError> {
        for item in self.pending(None).await? {
            let scope = self.meta().scope(&item.project)?;
            let is_deleted =
                scope.is_none() || item.links.iter().flat_map(|it| &it.link).any(|link| Some(link.project) != scope);
            if is_deleted && mode == GcMode::Now || (is_deleted || item.may_go(Remover::Pressure)) && self.is_tight() {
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

    /// Lists what counts for one project's quota, or else all that takes disk space; least recently used first.
    async fn pending(&self, of: Option<&ProjectName>) -> Result<Vec<Pending>, StoreError> {
        let (now, mut blobs) = (self.now(), BTreeMap::new());
        let before = |time: Timestamp, period| Timestamp(time.0.saturating_sub(Timestamp(0).plus(period).0));
        let pushes = self.uploads().pushes(of);
        // A large layer takes longer than `RUNNING`, and the blobs that came just before it belong to its push.
        let mut running_since = BTreeMap::<&RepositoryName, Timestamp>::new();
        for (info, _) in pushes.iter().filter(|(_, idle)| idle.is_none_or(|idle| idle < RUNNING)) {
            let since = running_since.entry(&info.repository).or_insert(now);
            *since = info.created.min(*since);
        }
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
                let links = Vec::new();
                let new = Pending { project, size: 0, used, links, upload: None, is_writing: false, is_running: false };
                let blob = blobs.entry((link.project, digest)).or_insert(new);
                blob.size += if blob.links.is_empty() { size } else { 0 };
                blob.used = blob.used.max(used);
                blob.is_running |= running_since.get(&link.repository).unwrap_or(&now).since(used) < RUNNING;
                blob.links.extend(digest.map(|_| candidate));
            }
        }
        let uploads = pushes.into_iter().map(|(info, idle)| Pending {
            project: info.repository.project(),
            size: info.offset,
            used: before(now, idle.unwrap_or_default()),
            links: Vec::new(),
            upload: Some(info.id),
            is_writing: idle.is_none(),
            is_running: idle.is_none_or(|idle| idle < RUNNING),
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
