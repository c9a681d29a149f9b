//! The job `rebuild`: the machine that replaces a lost site fetches what that site had pushed and what policies want
//! there, and lists what no other site has. No state: a repeated run finds what is here.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::membership::SiteRebuildReport;
use content::{ArtifactError, FetchObstacle, ImageFetch, ManifestError, Purpose};
use jobs::words::{counted, if_any, sentences, size};
use jobs::{JobField, JobHandle, JobKind, JobRules, Removes};
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::placement::PlacementRule;
use protocol::record::governed::PlacementMode;
use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};
use storage::error::InternalError;
use transfer::FetchError;

use crate::Placement;
use crate::walk::RepositoryWalk;

/// Most missing images that a report names.
const MAX_NAMED: usize = 1000;

/// The interval of polling for the records' arrival.
const LOOK: Duration = Duration::from_millis(200);

/// A run has no parameters.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RebuildJob {}

/// Whether a rule allows transfers at any time and speed. Other rules are left to the worker that enforces their
/// limits.
fn is_unlimited(rule: &PlacementRule) -> bool {
    let policy = rule.policy();
    policy.mode == PlacementMode::Eager && policy.windows.is_empty() && policy.rate == 0 && policy.monthly_bytes == 0
}

impl JobKind for RebuildJob {
    type Service = Placement;
    type Output = SiteRebuildReport;
    type Error = ArtifactError;

    const RULES: JobRules = JobRules {
        queue: 4,
        keep: 5,
        cancel_safe: true,
        ..JobRules::new("rebuild", "Fetch the images of the lost site that this one replaces", Removes::Nothing)
    };

    async fn run(&self, placement: &Placement, job: &JobHandle) -> Result<SiteRebuildReport, ArtifactError> {
        placement.until_records_are_here(job).await?;
        let earlier = placement.site.earlier_keys(&placement.site.name());
        if earlier.is_empty() {
            job.log("no removed site had this site's name, so only what policies want here is fetched");
        }
        let written = placement.site.repositories_written_by(&earlier).await?;
        let mut run = Rebuild { placement, job, earlier, written, report: SiteRebuildReport::default() };
        let mut repositories = RepositoryWalk::new(placement);
        while let Some((project, name)) = repositories.next().await? {
            if project.proxied.is_none() {
                run.repository(&project, &name).await?;
            }
        }
        // No record lists the parts of a cached image: its policy's worker resolves the tag and fetches it.
        let view = placement.content.placement_view().await;
        let is_wanted =
            |rule: &PlacementRule| rule.is_active() && view.site(view.me()).is_some_and(|here| rule.selects_site(here));
        let cached = placement.all_cached_tags(view.rules()).into_iter().filter(|(_, rule)| is_wanted(rule));
        run.report.left_to_policies += BTreeSet::from_iter(cached.map(|(tag, _)| tag)).len() as u64;
        Ok(run.report)
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, report: &SiteRebuildReport) -> String {
        sentences([
            Some(format!(
                "This site has {} in full, for which it fetched {}.",
                counted(report.images, "image"),
                size(report.bytes)
            )),
            if_any(report.left_to_policies, "image", "Replication policies will bring {} later."),
            if_any(report.forbidden, "image", "Residency keeps {} out of this region."),
            if_any(report.unreachable, "image", "{} could not be fetched while a site is offline."),
            if_any(report.lost, "image", "No other site has a whole copy of {}."),
        ])
    }

    fn check_names(&self, placement: &Placement) -> Result<(), String> {
        let has_peers = placement.site.member().is_some() && placement.site.records().trust().nodes().count() > 1;
        has_peers.then_some(()).ok_or_else(|| {
            "this node is connected to no mesh: run `portolan mesh replace SITE` at an authority, and here \
             `portolan mesh rebuild TOKEN`"
                .into()
        })
    }
}

impl Placement {
    /// Waits until this site has been in sync with a peer.
    async fn until_records_are_here(&self, job: &JobHandle) -> Result<(), InternalError> {
        let Some(member) = self.site.member() else { return Ok(()) };
        while member.picture().await.is_none_or(|picture| picture.agreed.is_none()) {
            job.progress(self.store.meta().counts()?.manifests, None, "manifests listed, waiting for records");
            self.clock.sleep(LOOK).await;
        }
        self.model.refresh()?;
        Ok(())
    }
}

/// One run.
struct Rebuild<'a> {
    placement: &'a Placement,
    job: &'a JobHandle,
    /// This site's previous keys.
    earlier: Vec<NodeKey>,
    /// The repositories in which they have written.
    written: BTreeSet<RepositoryName>,
    report: SiteRebuildReport,
}

impl Rebuild<'_> {
    async fn repository(&mut self, project: &ProjectEntry, name: &RepositoryName) -> Result<(), ArtifactError> {
        let service = self.placement;
        let view = service.content.placement_view().await;
        let placement = view.for_project(project);
        if !self.written.contains(name) && placement.rules_of(name.path()).next().is_none() {
            return Ok(());
        }
        let unit = format!("images, at {name}");
        self.job.progress(self.report.images, None, &unit);
        let inventory = service.inventory(view.rules(), name).await?;
        let mut wanted = service.rules_wanting_here(&view, &placement, name, &inventory)?;
        for (at, image) in inventory.images.iter().enumerate() {
            base::workers::yield_now().await;
            let pushers = service.transfers.pushers_of(name, &image.digest)?;
            let rules = wanted.remove(&at).unwrap_or_default();
            let platforms = if pushers.iter().any(|pusher| self.earlier.contains(pusher)) {
                BTreeSet::new()
            } else if let Some(rule) =
                rules.iter().find(|rule| is_unlimited(rule) && !service.site.limits().is_limited())
            {
                rule.policy().platforms.clone()
            } else {
                self.report.left_to_policies += u64::from(!rules.is_empty());
                continue;
            };
            let tag = image.tags.first().map(|tag| format!(":{tag}")).unwrap_or_default();
            let shown = format!("{name}{tag}@{}", image.digest);
            match self.image(name, image.digest, &platforms).await? {
                None => self.report.images += 1,
                Some(FetchError::Forbidden(_)) => self.report.forbidden += 1,
                Some(why @ FetchError::Unkept(_)) => return Err(ManifestError::from(why).into()),
                Some(FetchError::Absent) => {
                    self.report.lost += 1;
                    self.record_missing(format!("{shown}: no other site has it"));
                }
                Some(FetchError::Unreachable(why) | FetchError::Wrong(why)) => {
                    self.report.unreachable += 1;
                    self.record_missing(format!("{shown}: {why}"));
                }
            }
            self.job.progress(self.report.images, None, &unit);
        }
        Ok(())
    }

    fn record_missing(&mut self, line: String) {
        self.job.log(&line);
        if self.report.missing.len() < MAX_NAMED {
            self.report.missing.push(line);
        }
    }

    /// Fetches every part of an image that some site has. Returns why the image is not whole, if it is not.
    async fn image(
        &mut self,
        name: &RepositoryName,
        image: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<Option<FetchError>, ArtifactError> {
        let fetch = ImageFetch { purpose: Purpose::Placement, ..ImageFetch::of(name, image, platforms) };
        let image = self.placement.content.complete_image(fetch).await?;
        self.report.bytes += image.fetched.iter().map(|part| part.size).sum::<u64>();
        Ok(image
            .obstacle
            .map(|it| if let FetchObstacle::Sites(error) = it { error } else { FetchError::Unkept(it.to_string()) }))
    }
}
