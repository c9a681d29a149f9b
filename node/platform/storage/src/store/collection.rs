//! Garbage collection: selects candidates, removes garbage, and empties the trash.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use protocol::{Digest, Timestamp};

use super::{GcMode, GcReport, Store, StoreError};
use crate::meta::prune::{PruneBlobs, PrunedBlobs};
use crate::meta::{Candidate, GcDecision, Listing, MetaError, Pager};

// The pruned blobs in the trash, with their times. Without its row a blob only stays there longer.
crate::local_table!(PRUNED: Timestamp = "pruned ", TIME, Discard);

/// Candidates collected at once, which share their transactions. On a disk each takes a thread.
const AT_ONCE: usize = 8;
/// The same with a bucket, where each takes two writes.
const AT_ONCE_IN_BUCKET: usize = 128;

impl Store {
    /// Evaluates every due candidate and removes unneeded content. Runs concurrently with pushes and pulls, at a cost
    /// proportional to the garbage. A dry run only reports, and evaluates each candidate alone, so bytes that two
    /// repositories release at once are reported only as links. `stop` is polled between candidates, and ends the
    /// run with a partial report.
    ///
    /// # Errors
    /// [`StoreError`]; progress so far is kept. A candidate with damaged rows is logged and skipped.
    pub async fn collect_garbage(
        &self,
        haste: GcMode,
        stop: impl Fn() -> bool + Send + Sync,
    ) -> Result<GcReport, StoreError> {
        let (mut report, dry_run) = (GcReport::default(), haste == GcMode::Dry);
        let is_ordered = matches!(haste, GcMode::Now | GcMode::NowExceptHolds);
        if (haste == GcMode::Now || !dry_run && self.is_tight())
            && let Err(error) = Box::pin(self.evict_abandoned(haste, &mut report)).await
        {
            tracing::warn!(%error, "abandoned uploads could not be removed");
        }
        let in_haste = is_ordered || (!dry_run && self.is_tight());
        if !dry_run {
            // Empty the trash first, since on a full disk that may let the run commit. An error counts only at the end.
            if let Err(error) = self.empty_trash(&mut report, in_haste).await {
                tracing::warn!(%error, "the trash could not be emptied");
            }
        }
        if self.recovery()?.is_some_and(|it| it.is_pending) {
            return Ok(report);
        }
        let now = self.clock.now();
        // Deleted content is not due yet, but an urgent run examines it anyway.
        let due = if in_haste { Timestamp(u64::MAX) } else { now };
        // Responses to pushers from before a restart are unknown. Only an administrator's request overrides that.
        let doubt = in_haste.then_some(if is_ordered { Duration::ZERO } else { self.leases.exists });
        let mut candidates =
            Pager::new(|last, limit| Ok(Listing::up_to(limit, self.meta().candidates(due, last.cloned(), limit)?)));
        // A link may be a candidate more than once (its push, a later delete); a real run takes it the first time. As
        // many entries as there is garbage.
        let mut foreseen = BTreeSet::new();
        loop {
            if !dry_run {
                // A batch writes, and may itself use up the space.
                self.make_room();
            }
            let Some(batch) = candidates.next_page().await? else { break };
            for whole in batch.chunks(if self.objects.is_some() { AT_ONCE_IN_BUCKET } else { AT_ONCE }) {
                let group = &whole[..whole.iter().take_while(|_| !stop()).count()];
                let is_new = |it: &&Candidate| !dry_run || foreseen.insert((it.digest, it.link.clone()));
                let work: Vec<_> = group.iter().filter(is_new).map(|it| self.examine(it, haste, now, doubt)).collect();
                for verdict in join_all(work).await {
                    report.examined += 1;
                    match verdict? {
                        GcDecision::Needed => {}
                        GcDecision::Leased(_) => report.leased += 1,
                        GcDecision::Unlink => report.unlinked += 1,
                        GcDecision::Free { size } => {
                            report.freed += 1;
                            report.freed_bytes += size;
                        }
                    }
                }
                if group.len() < whole.len() {
                    return Ok(report);
                }
            }
        }
        if !dry_run {
            self.empty_trash(&mut report, in_haste).await?;
            let pruned = PRUNED.list(self.meta(), "")?.into_iter().filter(|(_, at)| now.since(*at) > self.leases.trash);
            let expired: Vec<_> = pruned.map(|(digest, _)| PRUNED.removal(digest)).collect();
            if !expired.is_empty() {
                self.meta().put_locals(expired).await?;
            }
        }
        self.end_holds(haste, doubt, &mut report, &stop).await?;
        if let Some(objects) = self.objects.as_ref().filter(|_| !dry_run) {
            let ttl = (!is_ordered).then_some(self.leases.trash);
            let (count, bytes) = objects.empty_trash(ttl, &stop).await?;
            report.trash_removed += count;
            report.trash_bytes += bytes;
        }
        report.held = self.on_hold()?;
        report.coming = self.coming().await?;
        Ok(report)
    }

    /// Collects a candidate, or evaluates it in a dry run. One with damaged rows stays, and does not affect the others.
    async fn examine(
        &self,
        candidate: &Candidate,
        mode: GcMode,
        now: Timestamp,
        doubt: Option<Duration>,
    ) -> Result<GcDecision, StoreError> {
        let verdict = match mode {
            GcMode::Dry => self.meta().evaluate(candidate, now).map_err(StoreError::from),
            GcMode::None | GcMode::Now | GcMode::NowExceptHolds => self.collect_one(candidate, now, doubt).await,
        };
        let Err(StoreError::Meta(MetaError::Damaged(what))) = &verdict else { return verdict };
        tracing::error!(digest = %candidate.digest, %what, "a garbage candidate can't be checked and is kept");
        Ok(GcDecision::Needed)
    }

    /// Drops this site's copy of blobs that other sites keep; bytes that nothing else holds go to the trash. A blob
    /// stays while a pushing client relies on a response that it exists.
    ///
    /// # Errors
    /// [`StoreError`]. Blobs that were unlinked by then are left to garbage collection.
    pub async fn prune(&self, mut prune: PruneBlobs) -> Result<PrunedBlobs, StoreError> {
        let now = prune.act.at;
        prune.blobs.retain(|blob| !self.told.may_be_relied_on(blob, Timestamp(u64::MAX), Duration::ZERO, now));
        self.make_room();
        let pruned = self.meta().prune_blobs(prune).await?;
        for (digest, _) in &pruned {
            self.collect_one(&Candidate { due: now, digest: *digest, link: None }, now, None).await?;
        }
        if !pruned.is_empty() {
            self.meta().put_locals(pruned.iter().map(|(digest, _)| PRUNED.row(digest, &now)).collect()).await?;
        }
        Ok(pruned)
    }

    /// Deletes the pruned blobs in the trash before their time, since other sites have read and kept theirs.
    pub async fn purge_pruned(&self) -> Result<(), StoreError> {
        let listed = PRUNED.keys(self.meta(), "")?;
        for digest in listed.iter().filter_map(|digest| digest.parse().ok()).collect::<Vec<Digest>>() {
            let (_lock, blobs) = (self.locks.lock(&digest).await, &self.engines.blobs);
            if self.meta().held(&digest)?.is_none() && blobs.open(&digest)?.is_none() && blobs.revive(&digest).await? {
                blobs.discard(&digest).await?;
            }
        }
        if !listed.is_empty() {
            self.meta().put_locals(listed.iter().map(|digest| PRUNED.removal(digest)).collect()).await?;
        }
        Ok(())
    }

    /// Permanently deletes expired trash. An urgent run deletes all of it, since space matters more than recovery.
    pub(super) async fn empty_trash(&self, report: &mut GcReport, in_haste: bool) -> Result<(), StoreError> {
        let now = self.clock.now();
        let before = if in_haste {
            // Includes trash dated in the future by a clock that was ahead.
            Timestamp(u64::MAX)
        } else {
            Timestamp(now.0.saturating_sub(u64::try_from(self.leases.trash.as_millis()).unwrap_or(u64::MAX)))
        };
        let (files, bytes) = self.engines.blobs.empty_trash(before).await?;
        report.trash_removed += files;
        report.trash_bytes += bytes;
        Ok(())
    }

    /// Collects one candidate. `doubt` is set in an urgent run: the time after a restart for which every older blob
    /// counts as relied on.
    pub(super) async fn collect_one(
        &self,
        candidate: &Candidate,
        now: Timestamp,
        doubt: Option<Duration>,
    ) -> Result<GcDecision, StoreError> {
        let _lock = self.locks.lock(&candidate.digest).await;
        if let Some(doubt) = doubt {
            match self.meta().evaluate(candidate, now)? {
                GcDecision::Leased(until) if !self.end_keep(&candidate.digest, until, doubt, now).await? => {
                    return Ok(GcDecision::Leased(until));
                }
                // It is evaluated again when it is due.
                GcDecision::Needed if candidate.due > now => return Ok(GcDecision::Needed),
                GcDecision::Leased(_) | GcDecision::Needed | GcDecision::Unlink | GcDecision::Free { .. } => {}
            }
        }
        let verdict = self.meta().collect(candidate, now).await?;
        if matches!(verdict, GcDecision::Free { .. }) {
            if self.is_spared(&candidate.digest) {
                return Ok(GcDecision::Unlink);
            }
            self.trash(&candidate.digest).await?;
        }
        Ok(verdict)
    }

    /// Ends a delete's grace period early, unless a pusher recently got a response that the blob exists.
    async fn end_keep(
        &self,
        digest: &Digest,
        until: Timestamp,
        doubt: Duration,
        now: Timestamp,
    ) -> Result<bool, StoreError> {
        let Some(row) = self.meta().held(digest)? else { return Ok(false) };
        if self.told.may_be_relied_on(digest, row.committed, doubt, now) {
            return Ok(false);
        }
        Ok(self.meta().end_keep(digest, until).await?)
    }
}
