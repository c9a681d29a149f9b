//! The bytes that this site stores although residency confines them to other regions, and the job `relocate`, which
//! moves them there. They come from the time before a policy, or before the site's label changed.
//!
//! State: the last count, in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use base::workers::report;
use content::ArtifactError;
use jobs::words::size;
use jobs::{JobField, JobHandle, JobKind, JobRules, Removes};
use model::ProjectEntry;
use projects::CopyDemand;
use protocol::RepositoryName;
use protocol::record::ScopeId;
use serde::{Deserialize, Serialize};
use site::hand_over::HandOverRequest;
use site::residency::{RepositoryResidency, ResidencyRefusal};

use super::PruneTally;
use super::unwanted::UnwantedBlobs;
use crate::Placement;
use crate::walk::RepositoryWalk;

/// The least time between two counts while there are such bytes.
const AGAIN: Duration = Duration::from_secs(10);

/// The least time between two looks at the policies.
const PAUSE: Duration = Duration::from_secs(1);

/// The deleted manifests that are read at a time.
const PAGE: usize = 500;

/// The most repositories that a count names.
const MAX_NAMED: usize = 5;

/// The rounds of handing over and dropping. A site reads its copy before it promises to keep it, which takes a while.
const ROUNDS: usize = 6;
const BETWEEN_ROUNDS: Duration = Duration::from_secs(5);

/// The layers and configurations that a site stores outside their regions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ConfinedBytes {
    /// Those of listed images.
    pub bytes: u64,
    /// Those of images in the recycle bin.
    pub deleted_bytes: u64,
    /// The first repositories.
    pub repositories: Vec<String>,
    /// Whether the last count has failed, so that the figures say nothing.
    pub has_failed: bool,
}

/// The job has no parameters.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RelocateJob {}

impl JobKind for RelocateJob {
    type Service = Placement;
    type Output = PruneTally;
    type Error = ArtifactError;

    const RULES: JobRules = JobRules {
        attempts: 1,
        deletes: true,
        ..JobRules::new(
            "relocate",
            "Move the layers that residency forbids here to sites in their regions",
            Removes::Copies,
        )
    };

    async fn run(&self, placement: &Placement, job: &JobHandle) -> Result<PruneTally, ArtifactError> {
        let mut tally = PruneTally::default();
        let mut repositories = RepositoryWalk::new(placement);
        while let Some((project, name)) = repositories.next().await?.filter(|_| !job.should_stop()) {
            if let Some(refusal) = placement.confinement(project.scope, &name) {
                placement.relocate(&project, &name, refusal.policy(), job, &mut tally).await?;
            }
        }
        // The trash would keep them here for another day.
        report("moved layers can't be deleted from the trash", placement.store.purge_pruned().await);
        let left = placement.count_confined().await?;
        if left.bytes > 0 {
            job.log(format!("{} are still here: see above, and run the job again", size(left.bytes)));
        }
        *placement.confined.lock() = left;
        Ok(tally)
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, tally: &PruneTally) -> String {
        tally.describe()
    }
}

impl Placement {
    /// The last count.
    pub fn confined_bytes(&self) -> ConfinedBytes {
        self.confined.lock().clone()
    }

    /// The policy that keeps a repository from this site's region.
    fn confinement(&self, scope: ScopeId, name: &RepositoryName) -> Option<Box<ResidencyRefusal>> {
        let residency = self.model.read(|snapshot| RepositoryResidency::in_scope(snapshot, Some(scope), name));
        self.site.check_residency(residency.as_ref(), &self.store.meta().author()).err()
    }

    /// Keeps the count current, as long as it is polled. No new bytes can arrive for a confined repository, so none
    /// stays none until the policies or this site's region change.
    pub(crate) async fn follow_confined_bytes(&self) {
        let mut commits = self.store.meta().commits();
        let mut changes = self.model.changes();
        let mut counted_for: Option<(model::PlacementRules, String)> = None;
        loop {
            let rules = self.model.placement_rules();
            let region = self.site.region_of(&self.store.meta().author());
            let is_counted = counted_for.as_ref().is_some_and(|it| it.0.is_same(&rules) && it.1 == region);
            let began = self.clock.monotonic();
            let mut is_settled = is_counted;
            if !is_counted {
                let count = report("confined bytes can't be counted", self.count_confined().await);
                let count = count.unwrap_or_else(|| ConfinedBytes { has_failed: true, ..ConfinedBytes::default() });
                is_settled = count == ConfinedBytes::default();
                *self.confined.lock() = count;
            }
            counted_for = is_settled.then_some((rules, region));
            if !is_settled {
                self.clock.sleep(AGAIN.max(20 * self.clock.monotonic().saturating_sub(began))).await;
                continue;
            }
            tokio::select! {
                Ok(()) = changes.changed() => {}
                Ok(()) = commits.changed() => {}
                else => return,
            }
            // The roster follows a new label a moment after its commit.
            self.clock.sleep(PAUSE).await;
        }
    }

    async fn count_confined(&self) -> Result<ConfinedBytes, ArtifactError> {
        let mut count = ConfinedBytes::default();
        if self.model.placement_rules().all().all(|(_, rule)| rule.policy().allowed_regions.is_empty()) {
            return Ok(count);
        }
        let mut names = BTreeSet::new();
        let mut sizes = BTreeMap::new();
        let mut repositories = RepositoryWalk::new(self);
        while let Some((project, name)) = repositories.next().await? {
            if self.confinement(project.scope, &name).is_some() {
                for blob in self.stored_blobs(&name, None).await?.into_values().flatten() {
                    sizes.insert(blob, self.content.blob_size(&name, &blob)?.unwrap_or(0));
                    names.insert(name.to_string());
                }
            }
        }
        count.bytes = sizes.values().sum();
        let mut holds = self.store.meta().holds(None, PAGE)?;
        while !holds.is_empty() {
            for (hold, _) in holds.iter().filter(|(hold, _)| self.confinement(hold.project, &hold.repository).is_some())
            {
                for blob in self.store.meta().blobs_on_hold(hold)? {
                    if let Some(row) = self.store.meta().held(&blob)?
                        && sizes.insert(blob, row.size).is_none()
                    {
                        count.deleted_bytes += row.size;
                        names.insert(hold.repository.to_string());
                    }
                }
            }
            tokio::task::yield_now().await;
            holds = self.store.meta().holds(holds.pop().map(|(hold, _)| hold), PAGE)?;
        }
        count.repositories = names.into_iter().take(MAX_NAMED).collect();
        Ok(count)
    }

    /// Has sites inside the regions fetch what they lack of a repository, and drops its blobs on their promises.
    async fn relocate(
        &self,
        project: &ProjectEntry,
        name: &RepositoryName,
        policy: &str,
        job: &JobHandle,
        tally: &mut PruneTally,
    ) -> Result<(), ArtifactError> {
        let scope = project.scope;
        let (mut receivers, CopyDemand { sites: copies, regions }) = self.successors(project, name).await;
        for round in 0..ROUNDS {
            let manifests = self.stored_blobs(name, None).await?;
            if manifests.is_empty() || job.should_stop() {
                break;
            } else if round > 0 {
                self.clock.sleep(BETWEEN_ROUNDS).await;
            }
            for image in manifests.keys().copied() {
                let source = Some(self.store.meta().author());
                let request = HandOverRequest { scope, repository: name.clone(), image, source, records: Vec::new() };
                let mut whole = 0;
                for site in receivers.clone() {
                    if whole == copies {
                        break;
                    }
                    match self.site.ask_to_take(site, &request, &AtomicU64::new(0)).await {
                        Some(Ok(())) => whole += 1,
                        Some(Err(why)) => {
                            job.log(format!("{} does not take {name}@{image}: {why}", self.site.name_of(&site)))
                        }
                        None => receivers.retain(|other| *other != site),
                    }
                }
            }
            if receivers.is_empty() {
                job.log(format!("{name} stays, because no site in its regions can be reached"));
                break;
            }
            let repository = name.clone();
            let policy = policy.to_owned();
            let used = BTreeMap::new();
            let unwanted = UnwantedBlobs { scope, repository, policy, copies, regions, manifests, used };
            self.drop_unwanted(&self.content.placement_view().await, unwanted, Some(job), tally).await?;
        }
        Ok(())
    }
}
