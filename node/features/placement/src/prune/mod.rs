//! The job `prune`: a site drops the layers of images that no replication policy wants there, once other sites have
//! promised to keep them. Manifests and small blobs stay, and a pull fetches the rest again.
//!
//! State: [`PruneState`].

pub(crate) mod confined;
mod dropping;
mod leaving_projects;
mod needed;
mod promises;
pub(crate) mod room;
mod unwanted;
mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::config::{Config, Period};
use base::cost::Mutex;
use content::{ArtifactError, Remover};
use jobs::words::{counted, if_any, sentences, size};
use jobs::{DefaultSchedule, JobField, JobHandle, JobInput, JobKind, JobRules, JobStorage, Removes};
use model::PlacementRules;
use protocol::Digest;
use serde::{Deserialize, Serialize};

use crate::Placement;

/// The interval between runs, unless an administrator sets another schedule.
const EVERY: Duration = Duration::from_secs(600);

/// The time for which a pull protects an image from pruning at a site.
const UNUSED_FOR: Duration = Duration::from_secs(24 * 3600);

/// The in-memory state of pruning.
#[derive(Debug, Default)]
pub(super) struct PruneState {
    ledger: tokio::sync::Mutex<promises::KeepLedger>,
    /// The policies for which a run was last started.
    started_for: Mutex<PlacementRules>,
    search: Mutex<room::RoomSearch>,
    /// The monotonic time of the next count of deleted content.
    recount_due: Mutex<Duration>,
    usage: usage::UsageCount,
    /// The monotonic time at which each promised blob was last read and found sound. Locked while blobs are read.
    verified: Arc<tokio::sync::Mutex<BTreeMap<Digest, Duration>>>,
    /// The time for which a reading counts.
    verified_for: Duration,
    /// In bytes a second.
    read_rate: u64,
}

impl PruneState {
    pub(super) fn new(config: &Config) -> Self {
        // A reading that outlasts its request must count for the next one.
        let verified_for = config.gc.trash_ttl.0.max(2 * EVERY);
        Self { verified_for, read_rate: config.scrub.rate.0.saturating_mul(8), ..Self::default() }
    }
}

/// The parameters of a run.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PruneJob {
    /// Images pulled at this site within this period are not pruned. It also bounds the wait of new layers.
    unused_for: Option<Period>,
}

/// The result of a run, counted in manifests that have layers.
#[derive(Debug, Default, Serialize)]
pub(super) struct PruneTally {
    pruned: u64,
    bytes: u64,
    /// Not wanted here, but too few other sites promised to keep them.
    too_few_copies: u64,
    /// Not wanted here, but this site has promised to keep them.
    promised: u64,
}

fn any_prunes(rules: &PlacementRules) -> bool {
    rules.all().any(|(_, rule)| rule.is_active() && rule.policy().prune)
}

impl PruneTally {
    fn describe(&self) -> String {
        sentences([
            Some(format!(
                "Dropped the layers of {} ({}) from this site.",
                counted(self.pruned, "manifest"),
                size(self.bytes)
            )),
            if_any(self.too_few_copies, "manifest", "Kept {} of which other sites have too few copies."),
            if_any(self.promised, "manifest", "Kept {} that this site has promised to keep."),
        ])
    }
}

impl JobKind for PruneJob {
    type Service = Placement;
    type Output = PruneTally;
    type Error = ArtifactError;

    const RULES: JobRules = JobRules {
        attempts: 1,
        storage: JobStorage::AtStartIfRequested,
        runs_unstored: true,
        deletes: true,
        ..JobRules::new("prune", "Drop the layers that no replication policy wants here", Removes::Copies)
    };

    async fn run(&self, placement: &Placement, job: &JobHandle) -> Result<PruneTally, ArtifactError> {
        let (mut tally, mut after) = (PruneTally::default(), None);
        if !any_prunes(&placement.model.placement_rules()) {
            job.log("no enabled replication policy has prune set");
            return Ok(tally);
        }
        let unused_for = self.unused_for.map_or(UNUSED_FOR, |period| period.0);
        loop {
            // A run can be long, so the policies are read again for each page.
            let view = placement.content.placement_view().await;
            let page = placement.covered_repositories(&view, after.as_ref()).await?;
            let mut of_deployments = needed::NeededImages::default();
            for (project, name) in &page.items {
                if job.should_stop() {
                    return Ok(tally);
                }
                let (remover, log) = ((Remover::Prune, unused_for), |line| job.log(format!("{name}: {line}")));
                match placement.unwanted_in(&view, project, name, remover, &mut of_deployments, &log).await {
                    Ok(Some(unwanted)) => placement.drop_unwanted(&view, unwanted, Some(job), &mut tally).await?,
                    Ok(None) => {}
                    Err(why @ ArtifactError::TooMany { .. }) => job.log(format!("{name} is not pruned: {why}")),
                    Err(error) => return Err(error),
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(tally);
            }
        }
    }

    fn fields() -> Vec<JobField> {
        let hint = "An image that was pulled here within this period stays. The default is one day.";
        vec![JobField::new("unused_for", JobInput::Period, "Unused for", hint)]
    }

    fn describe_result(&self, tally: &PruneTally) -> String {
        tally.describe()
    }

    fn was_idle(tally: &PruneTally) -> bool {
        tally.pruned == 0
    }

    async fn default_schedule(placement: &Placement, _: &Config) -> Option<DefaultSchedule> {
        Some(DefaultSchedule { every: EVERY, last_done: Some(placement.clock.now()), ..DefaultSchedule::default() })
    }

    /// A run follows each change of the policies, with the parameters of the schedule.
    async fn needed(placement: &Placement) -> Option<Self> {
        let rules = placement.model.placement_rules();
        let mut started_for = placement.pruning.started_for.lock();
        if !any_prunes(&rules) || std::mem::replace(&mut *started_for, rules.clone()).is_same(&rules) {
            return None;
        }
        let schedule = placement.jobs.schedule(Self::RULES.name).ok().filter(|it| it.when != "off")?;
        serde_json::from_value(schedule.parameters.into()).ok()
    }

    async fn runs_here(&self, placement: &Placement) -> bool {
        any_prunes(&placement.model.placement_rules())
    }
}

impl Placement {
    /// Requests a run within the next seconds, for example because the images that are wanted here have changed.
    pub(super) fn request_prune(&self) {
        *self.pruning.started_for.lock() = PlacementRules::default();
    }
}
