//! Ends holds on deleted content: after their period, on an operator's request, or as a last resort on a nearly full
//! disk.
//!
//! State: [`HoldWatch`], which a restart resets to the safe side, and a setting that records the holds that a full disk
//! ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::deleted::{HoldTotals, HoldsEndedEarly};
use protocol::delete_hold::HoldClock;
use protocol::io::Clock;
use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, Timestamp};

use super::pending::ProjectBytes;
use super::{GcMode, GcReport, Store, StoreError};
use crate::meta::holds::ManifestHold;
use crate::meta::local_table::Unreadable;
use crate::meta::{Candidate, GcDecision, LinkOf, MetaError};

/// Digests whose sizes are added up for a report.
const COUNTED: usize = 16_384;

/// Digests that are remembered so that a bin counts each once: about 20 MB. Further ones count with each of their holds.
const REMEMBERED: usize = 131_072;

/// The time the disk must be nearly full before holds are ended. Caches free their space in this time.
const FULL_FOR: Duration = Duration::from_secs(60);

/// The setting that holds a [`HoldsEndedEarly`].
const ENDED_EARLY: &str = "holds.ended_early";

type Stop<'a> = &'a (dyn Fn() -> bool + Send + Sync);

/// The reason to end a hold before its time.
enum EarlyEnd<'a> {
    /// An operator's command.
    Order(&'static str),
    /// The disk is nearly full. All holds together would free `reclaimable` bytes.
    FullDisk { reclaimable: u64, pending: &'a ProjectBytes },
}

/// The holds of one project.
#[derive(Default)]
struct Bin {
    /// The bytes that only holds keep.
    bytes: u64,
    /// Whether any was deleted through another site.
    has_foreign: bool,
}

fn largest_below(bins: &BTreeMap<ScopeId, Bin>, limit: u64) -> Option<u64> {
    bins.values().map(|bin| bin.bytes).filter(|bytes| *bytes < limit).max()
}

/// The clock and disk state observed by earlier garbage collection runs.
#[derive(Debug)]
pub(super) struct HoldWatch {
    clock: HoldClock,
    full_since: Option<Duration>,
}

impl HoldWatch {
    pub(super) fn new(clock: &dyn Clock) -> Self {
        Self { clock: HoldClock::new(clock.now(), clock.monotonic()), full_since: None }
    }
}

impl Store {
    /// The duration of a hold.
    #[must_use]
    pub const fn hold_period(&self) -> Duration {
        self.leases.hold
    }

    /// The time at which a hold ends.
    #[must_use]
    pub fn hold_end(&self, hold: &ManifestHold) -> Timestamp {
        hold.start.plus(self.leases.hold)
    }

    /// Returns the totals of content on hold.
    ///
    /// # Errors
    /// [`StoreError::Meta`].
    pub fn on_hold(&self) -> Result<HoldTotals, StoreError> {
        let next_end = self.meta().holds(None, 1)?.first().map(|(hold, _)| self.hold_end(hold));
        Ok(HoldTotals { next_end, ended_early: self.ended_early()?, ..self.meta().hold_totals(COUNTED)? })
    }

    fn ended_early(&self) -> Result<Option<HoldsEndedEarly>, StoreError> {
        let noted = self.meta().setting_as(ENDED_EARLY, Unreadable::Discard)?;
        Ok(noted.filter(|noted: &HoldsEndedEarly| noted.at.plus(self.leases.hold) > self.now()))
    }

    /// Ends all holds, or those in the projects of one name, and returns their number. The next run of garbage
    /// collection takes the bytes.
    ///
    /// # Errors
    /// [`StoreError::Meta`]; what was released so far stays released.
    pub async fn release_holds(&self, project: Option<&ProjectName>) -> Result<u64, StoreError> {
        let (mut holds, mut released) = (self.meta().walk_holds(), 0);
        while let Some((hold, _)) = holds.next().await? {
            if project.is_none_or(|project| hold.repository.project_str() == project.as_str()) {
                let kept = self.end_hold_early(hold, EarlyEnd::Order("recycle-bin empty")).await?;
                released += u64::from(!kept.is_empty());
            }
        }
        Ok(released)
    }

    /// The last step of a run of garbage collection. `doubt` is as for [`Store::collect_one`].
    pub(super) async fn end_holds(
        &self,
        mode: GcMode,
        doubt: Option<Duration>,
        report: &mut GcReport,
        stop: Stop<'_>,
    ) -> Result<(), StoreError> {
        let watch = || self.hold_watch.lock();
        let expired = watch().clock.expired_through(self.leases.hold, self.now(), self.clock.monotonic());
        // The parts of an index stay as long as it does, and go in the second round.
        for _ in 0..if mode == GcMode::Dry { 1 } else { 2 } {
            let mut holds = self.meta().walk_holds();
            while let Some((hold, is_part)) = holds.next().await? {
                let is_over = Some(hold.start) <= expired;
                if !(is_over || mode == GcMode::Now) || stop() {
                    break;
                }
                if mode == GcMode::Dry {
                    report.released += 1;
                } else if !is_part && is_over {
                    self.make_room();
                    self.collect_released(self.meta().release_hold(hold, None).await?, doubt, report).await?;
                } else if !is_part && hold.is_own {
                    let kept = self.end_hold_early(hold, EarlyEnd::Order("gc --now")).await?;
                    self.collect_released(kept, doubt, report).await?;
                }
            }
        }
        if mode == GcMode::Dry {
            return Ok(());
        }
        let (is_full, now) = (doubt.is_some() && self.is_tight(), self.clock.monotonic());
        let full_since = watch().full_since.unwrap_or(now);
        if is_full {
            self.relieve_disk(now.saturating_sub(full_since) >= FULL_FOR, doubt, report, stop).await?;
        }
        watch().full_since = self.is_tight().then_some(full_since);
        Ok(())
    }

    /// The only way to end a hold before its time. Returns the digests that it kept, or none if it stays.
    async fn end_hold_early(&self, hold: ManifestHold, why: EarlyEnd<'_>) -> Result<Vec<Digest>, StoreError> {
        let cause = match why {
            EarlyEnd::Order(command) => command,
            EarlyEnd::FullDisk { reclaimable, pending } => {
                // The running pushes of other projects will either get their manifests, or be evicted.
                let others = pending.iter().filter(|(project, _)| project.as_str() != hold.repository.project_str());
                let needed = self.engines.room.least_relief(others.map(|(_, bytes)| bytes).sum());
                if needed.is_none_or(|needed| needed > reclaimable) || !self.meta().hold_takes_space(&hold)? {
                    return Ok(Vec::new());
                }
                tracing::warn!(repository = %hold.repository, digest = %hold.digest,
                    "the disk is nearly full: a deleted image is removed before its hold ends");
                "the disk is nearly full"
            }
        };
        self.make_room();
        Ok(self.meta().release_hold(hold, Some((cause, self.now()))).await?)
    }

    /// The holds of each project, as the space that they take.
    async fn bins(&self) -> Result<BTreeMap<ScopeId, Bin>, StoreError> {
        let mut bins = BTreeMap::<ScopeId, Bin>::new();
        let mut counted = BTreeSet::new();
        let mut holds = self.meta().walk_holds();
        while let Some((hold, _)) = holds.next().await? {
            let bin = bins.entry(hold.project).or_default();
            bin.has_foreign |= !hold.is_own;
            for (digest, size) in self.meta().space_on_hold(&hold)? {
                let key = (hold.project, digest);
                let is_new = if counted.len() < REMEMBERED { counted.insert(key) } else { !counted.contains(&key) };
                if is_new {
                    bin.bytes += size;
                }
            }
        }
        Ok(bins)
    }

    /// Ends holds until the disk has space again. The largest bins shrink first, each time to half of the largest, so one
    /// project's deletes do not empty the bins of the others. Within them the oldest holds end: those of this site's
    /// deletes, and then, if `takes_all`, any.
    async fn relieve_disk(
        &self,
        takes_all: bool,
        doubt: Option<Duration>,
        report: &mut GcReport,
        stop: Stop<'_>,
    ) -> Result<(), StoreError> {
        let (totals, pending) = (self.meta().hold_totals(COUNTED)?, &self.pending_bytes().await?);
        let reach = if totals.more { u64::MAX } else { report.freed_bytes + totals.bytes };
        let leased = report.leased;
        let mut bins = self.bins().await?;
        let mut floor = u64::MAX;
        let mut ended_foreign = 0;
        // A bin that is still above the last floor has nothing left whose end would help.
        'relief: while let Some(largest) = largest_below(&bins, floor) {
            floor = largest / 2;
            // The second round takes the parts of the indexes that the first has ended.
            for own_only in [true, true].into_iter().chain(takes_all.then_some(false)) {
                let mut holds = self.meta().walk_holds();
                while let Some((hold, is_part)) = holds.next().await? {
                    let Some(bin) = bins.get_mut(&hold.project).filter(|bin| bin.bytes >= floor) else { continue };
                    if own_only && (is_part || !hold.is_own) {
                        continue;
                    }
                    // Bytes under a lease come back later. Going on would end more holds than the space needs.
                    let waits =
                        report.leased > leased || self.is_spared_by_restart(&hold, doubt.unwrap_or_default())?;
                    if waits || stop() || !self.is_tight() {
                        break 'relief;
                    }
                    let (released, freed) = (report.released, report.freed_bytes);
                    let why = EarlyEnd::FullDisk { reclaimable: reach.saturating_sub(freed), pending };
                    self.collect_released(self.end_hold_early(hold, why).await?, doubt, report).await?;
                    bin.bytes = bin.bytes.saturating_sub(report.freed_bytes - freed);
                    if !own_only {
                        ended_foreign += report.released - released;
                    }
                }
            }
            // Smaller bins are spared while a larger one waits for its turn.
            if !takes_all && bins.values().any(|bin| bin.has_foreign && bin.bytes >= floor) {
                break;
            }
        }
        if ended_foreign > 0 {
            let earlier = self.ended_early()?.map_or(0, |noted| noted.manifests);
            let noted = HoldsEndedEarly { manifests: earlier + ended_foreign, at: self.now() };
            let bytes =
                postcard::to_extend(&noted, Vec::new()).map_err(|error| MetaError::Engine(error.to_string()))?;
            self.meta().put_setting(ENDED_EARLY, bytes).await?;
        }
        Ok(())
    }

    /// Whether the layers of a held image stay only because a pusher from before the restart may rely on them. Ending
    /// the hold would then lose the image and free nothing.
    fn is_spared_by_restart(&self, hold: &ManifestHold, doubt: Duration) -> Result<bool, StoreError> {
        for digest in self.meta().blobs_on_hold(hold)? {
            let link = Some(LinkOf { project: hold.project, repository: hold.repository.clone() });
            let verdict = self.meta().evaluate(&Candidate { due: Timestamp(0), digest, link }, self.now())?;
            if let (GcDecision::Leased(_), Some(row)) = (verdict, self.meta().held(&digest)?)
                && self.told.is_unknown(row.committed, doubt, self.now())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Collects what only an ended hold kept.
    async fn collect_released(
        &self,
        kept: Vec<Digest>,
        doubt: Option<Duration>,
        report: &mut GcReport,
    ) -> Result<(), StoreError> {
        if kept.is_empty() {
            return Ok(());
        }
        report.released += 1;
        for digest in kept {
            let candidate = Candidate { due: Timestamp(0), digest, link: None };
            match self.collect_one(&candidate, self.now(), doubt).await? {
                GcDecision::Free { size } => {
                    report.freed += 1;
                    report.freed_bytes += size;
                }
                GcDecision::Leased(_) => report.leased += 1,
                GcDecision::Needed | GcDecision::Unlink => {}
            }
        }
        if doubt.is_some() { self.empty_trash(report, true).await } else { Ok(()) }
    }
}
