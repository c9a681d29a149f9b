//! Makes room on a disk under pressure, from content that can be fetched again, and then from deleted content.
//! State: [`RoomSearch`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::report;
use content::{ArtifactError, PlacementView, Remover};
use protocol::{Digest, Timestamp};
use storage::error::InternalError;

use super::PruneTally;
use super::unwanted::UnwantedBlobs;
use crate::Placement;
use crate::walk::RepositoryWalk;

/// The interval between checks of the disk.
pub(crate) const PERIOD: Duration = Duration::from_secs(2);

/// The delay after an attempt that left the disk short. An attempt reads all repositories, and asks other sites.
const BACKOFF: Backoff = Backoff::seconds(2, 3600);

/// The time without pressure that ends the back-off. Downloads that lack room repeat their requests more often.
const CALM: Duration = Duration::from_secs(30);
/// The interval between counts of the deleted content while a download waits.
const RECOUNT: Duration = Duration::from_secs(25);
/// A copy that was pulled within this time may still be on its way to a machine.
pub(super) const IN_FLIGHT: Duration = Duration::from_secs(600);

/// The back-off after a failed attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RoomSearch {
    /// The free space that was not reached. A lower goal is tried at once.
    goal: u64,
    due: Duration,
    delay: Duration,
}

/// A manifest whose blobs may go, ordered by its turn.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SpareCopy {
    /// `None` for a version that is kept for a rollback.
    used: Option<Timestamp>,
    repository: usize,
    manifest: Digest,
    bytes: u64,
}

#[derive(Default)]
struct SpareCopies {
    repositories: Vec<UnwantedBlobs>,
    copies: Vec<SpareCopy>,
    sizes: BTreeMap<Digest, u64>,
}

impl Placement {
    /// Frees the margin that uploads and snapshots need, and the room that downloads have requested.
    pub(crate) async fn make_room(&self) -> Result<(), ArtifactError> {
        let (margin, requested) = (self.store.short_of_room(), self.disk.take_shortfall());
        if margin == 0 && requested == 0 {
            let mut search = self.pruning.search.lock();
            if self.clock.monotonic() >= search.due + CALM {
                *search = RoomSearch::default();
            }
            return Ok(());
        }
        let available = || self.disk.status().map_or(u64::MAX, |disk| disk.available);
        let (before, last, now) = (available(), *self.pruning.search.lock(), self.clock.monotonic());
        // Goals are in bytes of free space.
        let [margin, requested] =
            [margin, requested].map(|bytes| if bytes == 0 { 0 } else { before.saturating_add(bytes) });
        let is_due = |goal: u64| goal > 0 && (now >= last.due || goal < last.goal);
        let (awaited, deleted) = self.awaited_room(is_due(requested)).await.unwrap_or_default();
        let needs_deleted = || (1..=deleted).contains(&awaited.saturating_sub(available()));
        // Deleted content can't be fetched again, so a full attempt precedes it even during the back-off.
        let due = [margin, requested].into_iter().filter(|goal| is_due(*goal));
        let attempted = due.chain(needs_deleted().then_some(awaited)).max();

        self.transfers.clone().expire_deltas().await;
        report("pruned layers can't be removed from the trash", self.store.purge_pruned().await);
        let (view, mut goal, mut found) =
            (self.content.placement_view().await, margin.max(attempted.unwrap_or(0)), None);
        let within_reach = available().saturating_add(self.cache.totals().held + deleted);
        // Nothing is given up for an image that would not fit anyway.
        if goal > margin && goal > within_reach {
            let sizes = &found.insert(self.spare_copies(&view).await?).sizes;
            goal = if goal - within_reach > sizes.values().sum() { margin } else { goal };
        }
        let short = || goal.saturating_sub(available());
        self.cache.relieve(&short).await;
        while short() > 0 && self.release_cached_rollback().await {
            self.cache.relieve(&short).await;
        }
        let Some(attempted) = attempted else { return Ok(()) };
        if short() > 0 {
            let copies = if let Some(copies) = found { copies } else { self.spare_copies(&view).await? };
            self.drop_spare_copies(&view, &copies, &short).await?;
        }
        // Replication stops before the disk is tight, so it would otherwise wait for the recycle bin's 30 days.
        if needs_deleted() {
            self.disk.demand(awaited);
        }
        if available() < attempted {
            let delay = BACKOFF.after(last.delay);
            *self.pruning.search.lock() = RoomSearch { goal: attempted, due: self.clock.monotonic() + delay, delay };
        } else if now >= last.due {
            *self.pruning.search.lock() = RoomSearch::default();
        }
        Ok(())
    }

    /// The free space that a waiting download needs, and the bytes of deleted content that it may take; `None` between
    /// counts. An authority gives none: its recycle bin undoes a thief's deletes.
    async fn awaited_room(&self, is_due: bool) -> Option<(u64, u64)> {
        let (goal, now) = (self.disk.take_awaited()?, self.clock.monotonic());
        if self.site.administers() || !is_due && now < *self.pruning.recount_due.lock() {
            return None;
        }
        *self.pruning.recount_due.lock() = now + RECOUNT;
        let deleted = self.store.reclaimable().await;
        Some((goal, deleted.inspect_err(|error| tracing::warn!(%error, "deleted content can't be counted")).ok()?))
    }

    async fn spare_copies(&self, view: &PlacementView) -> Result<SpareCopies, ArtifactError> {
        let (mut found, mut repositories) = (SpareCopies::default(), RepositoryWalk::new(self));
        let mut of_deployments = super::needed::NeededImages::default();
        // The search commits the recent pulls, for which a full disk needs its ballast.
        if view.sites().len() > 1 && self.record_pulls().await.is_err() {
            self.store.make_room();
        }
        while view.sites().len() > 1
            && let Some((project, name)) = repositories.next().await?
        {
            let search =
                self.unwanted_in(view, &project, &name, (Remover::Pressure, IN_FLIGHT), &mut of_deployments, &|_| {});
            let unwanted = match Box::pin(search).await {
                Ok(Some(unwanted)) => unwanted,
                Ok(None) | Err(ArtifactError::TooMany { .. }) => continue,
                Err(error) => return Err(error),
            };
            for (&manifest, blobs) in &unwanted.manifests {
                let mut bytes = 0;
                for blob in blobs {
                    let size = self.content.blob_size(&name, blob)?;
                    bytes += *found.sizes.entry(*blob).or_insert(size.unwrap_or(0));
                }
                found.copies.push(SpareCopy {
                    used: unwanted.used.get(&manifest).copied(),
                    repository: found.repositories.len(),
                    manifest,
                    bytes,
                });
            }
            found.repositories.push(unwanted);
        }
        found.copies.sort_unstable();
        Ok(found)
    }

    /// Offers ever more copies, the earlier ones included: a shared layer goes only with all of its manifests.
    async fn drop_spare_copies(
        &self,
        view: &PlacementView,
        found: &SpareCopies,
        short: &(dyn Fn() -> u64 + Sync),
    ) -> Result<(), InternalError> {
        let (mut offered, mut tally) = (0, PruneTally::default());
        while offered < found.copies.len()
            && let mut left @ 1.. = short()
        {
            let (first, least) = (offered, offered + offered / 2);
            while let Some(copy) = found.copies.get(offered).filter(|_| left > 0 || offered < least) {
                (left, offered) = (left.saturating_sub(copy.bytes), offered + 1);
            }
            let mut by_repository = BTreeMap::<_, BTreeMap<_, _>>::new();
            for SpareCopy { repository, manifest, .. } in &found.copies[..offered] {
                let blobs = found.repositories[*repository].manifests[manifest].clone();
                by_repository.entry(*repository).or_default().insert(*manifest, blobs);
            }
            let grown: BTreeSet<_> = found.copies[first..offered].iter().map(|copy| copy.repository).collect();
            by_repository.retain(|repository, _| grown.contains(repository));
            for (repository, manifests) in by_repository {
                let unwanted = UnwantedBlobs { manifests, ..found.repositories[repository].clone() };
                self.drop_unwanted(view, unwanted, None, &mut tally).await?;
            }
            self.store.purge_pruned().await?;
        }
        if tally.pruned > 0 {
            tracing::warn!(
                manifests = tally.pruned,
                bytes = tally.bytes,
                "the disk is nearly full: dropped copies that other sites keep"
            );
        }
        Ok(())
    }
}
