//! The walk of a plan: repositories by name, and their images by digest. Sites are asked about each batch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::fingerprint::Fingerprint;
use api_types::placement::{PlannedImage, PlannedSite, PolicyPlan};
use content::{ArtifactError, PlacementView};
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::placement::{PlacedImage, PlacementRule, ProjectPlacement};
use protocol::record::governed::PlacementPolicy;
use protocol::{Digest, RepositoryName, Timestamp};

use super::PlanJob;
use super::computation::{Control, Report};
use super::tally::{Batch, BitSet, Demand, ImageForm, SiteTally, Tally};
use crate::ledger::{MAX_DIGESTS_ASKED, MAX_SITES_ASKED};
use crate::walk::ImageWalk;
use crate::warnings::PlanWarnings;
use crate::{Placement, SHOWN_TAGS};

/// The parts, or images, after which a batch ends.
const BATCH: usize = 2048;

/// Images in the sample, and sites named for each.
const SAMPLE: usize = 100;
const SAMPLE_SITES: usize = 10;

/// The rules that want an image, each with its sites.
type Wanted<'a> = Vec<(&'a PlacementRule, BitSet)>;

struct Planner<'a> {
    placement: &'a Placement,
    view: &'a PlacementView,
    positions: BTreeMap<NodeKey, usize>,
    /// The id of the one policy that the plan is about.
    only: Option<u32>,
    now: Timestamp,
    /// The start of the walk on the monotonic clock, and the time spent waiting for sites.
    began: Duration,
    waited: Duration,
    control: Control,
    batch: Batch,
    tally: Tally,
    /// The images of which all platforms were counted.
    estimated: usize,
    warnings: PlanWarnings,
    plan: PolicyPlan,
    /// The current repository's share of the sample, by the positions of its images.
    sample: BTreeMap<usize, Option<PlannedImage>>,
    only_pruning: bool,
    asks_nobody: bool,
    /// The policy, and each image so far with the sites that would prune it.
    fingerprint: Fingerprint,
}

impl PlanJob {
    /// The whole plan. The walk pauses whenever it exceeds the limit of `control`.
    pub(super) async fn compute(&self, placement: &Placement, control: Control) -> Result<PolicyPlan, ArtifactError> {
        let (mut rules, mut warnings) = (placement.model.placement_rules(), PlanWarnings::default());
        if let Some(policy) = &self.policy {
            rules.set(self.scope, &PlacementPolicy { disabled: false, ..policy.clone() });
            if policy.disabled {
                warnings.add(format!("{} is disabled: this is its plan for when it is enabled", policy.name));
            }
        }
        let (view, mut tally) = (placement.content.placement_view_of(rules).await, Tally::default());
        tally.sites.resize(view.sites().len(), SiteTally::default());
        for (site, tally) in view.sites().iter().zip(&mut tally.sites) {
            tally.is_unknown = self.offline && site.key != *view.me();
        }
        let mut planner = Planner {
            placement,
            view: &view,
            positions: view.sites().iter().map(|site| site.key).zip(0..).collect(),
            only: self.policy.as_ref().map(|policy| policy.id),
            now: placement.clock.now(),
            began: placement.clock.monotonic(),
            waited: Duration::ZERO,
            control,
            batch: Batch::default(),
            tally,
            estimated: 0,
            warnings,
            plan: PolicyPlan::default(),
            sample: BTreeMap::new(),
            only_pruning: self.only_pruning,
            asks_nobody: self.offline,
            fingerprint: Fingerprint::of(&(self.scope, &self.policy)),
        };
        planner.walk().await?;
        Ok(planner.figures(false).await)
    }
}

impl Planner<'_> {
    fn is_about(&self, rule: &PlacementRule) -> bool {
        self.only.is_none_or(|id| id == rule.policy().id)
    }

    /// If the time is over, reports the figures so far and waits for a new limit. The wait for one silent site does not count.
    async fn pause_if_late(&mut self) -> Result<(), ArtifactError> {
        let limit = *self.control.limit.borrow_and_update();
        let allowed = limit.saturating_add(self.waited.min(site_state::PARTS_TIMEOUT));
        if self.placement.clock.monotonic().saturating_sub(self.began) > allowed {
            Box::pin(self.pause()).await?;
        }
        Ok(())
    }

    async fn pause(&mut self) -> Result<(), ArtifactError> {
        // The open batch is put back, so that the whole plan does not depend on the moment of a pause.
        let before = (self.batch.clone(), self.tally.clone(), self.estimated);
        self.end_batch().await?;
        let plan = Box::new(self.figures(true).await);
        (self.batch, self.tally, self.estimated) = before;
        // The other ends of the channels are dropped only with this walk.
        let _ = self.control.reports.send(Report::Paused(plan)).await;
        let _ = self.control.limit.changed().await;
        Ok(())
    }

    async fn walk(&mut self) -> Result<(), ArtifactError> {
        let (mut after, mut current, mut names) = (None, None::<Arc<ProjectEntry>>, Vec::new());
        loop {
            let page = self.placement.covered_repositories(self.view, after.as_ref()).await?;
            for (project, name) in page.items {
                if let Some(ended) = current.take_if(|it| it.scope != project.scope) {
                    self.add_project(&ended, std::mem::take(&mut names)).await?;
                }
                current = Some(project);
                names.push(name);
            }
            after = page.next;
            if after.is_none() {
                return if let Some(last) = current { self.add_project(&last, names).await } else { Ok(()) };
            }
            self.pause_if_late().await?;
        }
    }

    async fn add_project(
        &mut self,
        project: &ProjectEntry,
        mut names: Vec<RepositoryName>,
    ) -> Result<(), ArtifactError> {
        let placement = self.view.for_project(project);
        names.retain(|name| placement.rules_of(name.path()).any(|rule| self.is_about(rule)));
        for name in &names {
            if !self.only_pruning {
                self.pause_if_late().await?;
                self.add_wanted(project, &placement, name).await?;
            }
        }
        for name in &names {
            if placement.rules_of(name.path()).any(|rule| rule.policy().prune) {
                self.pause_if_late().await?;
                self.add_unwanted(project, &placement, name).await?;
            }
        }
        self.end_batch().await?;
        self.tally.end_project();
        Ok(())
    }

    /// The positions of the images by digest, the order of most tables, each with the rules that want it.
    fn assign<'p>(
        &mut self,
        placement: &ProjectPlacement<'p>,
        path: &str,
        images: &[PlacedImage],
    ) -> Vec<(usize, Wanted<'p>)> {
        let mut all = Vec::from_iter((0..images.len()).map(|at| (at, Wanted::new())));
        placement.everywhere(path, images, self.now, |one| {
            let (wanted, Some(&site)) = (&mut all[one.image].1, self.positions.get(&one.site.key)) else { return };
            if wanted.last().is_none_or(|(rule, _)| !std::ptr::eq(*rule, one.rule)) {
                wanted.reserve_exact(1);
                wanted.push((one.rule, BitSet::default()));
            }
            if let Some((_, sites)) = wanted.last_mut() {
                sites.insert(site);
            }
            self.tally.sites[site].depends_on_pulls |= self.is_about(one.rule) && one.rule.depends_on_pulls();
        });
        all.sort_unstable_by_key(|(at, _)| &images[*at].digest);
        all
    }

    /// Asks the sites outside the allowed regions for the layers of a repository that they store.
    async fn count_outside(
        &mut self,
        project: &ProjectEntry,
        name: &RepositoryName,
        regions: &BTreeSet<String>,
    ) -> Result<(), ArtifactError> {
        let service = self.placement;
        let view = self.view;
        let outside = Vec::from_iter(view.sites_for(project).filter(|site| !regions.contains(site.region())));
        // Other sites deny having bytes that may not enter this site's region.
        let may_ask = !self.asks_nobody && service.projects.check_region(name).is_ok();
        let mut walk = ImageWalk::open(service, project.scope, name).await?;
        while let Some(batch) = walk.next(service).await?.filter(|_| !outside.is_empty()) {
            self.pause_if_late().await?;
            let sizes = BTreeMap::from_iter(batch.parts().filter(|it| !it.is_manifest).map(|it| (it.digest, it.size)));
            let query = Arc::new(BTreeMap::from([(project.scope, Vec::from_iter(sizes.keys().copied()))]));
            let is_asked = |site: &&&protocol::placement::PlacedSite| {
                site.key == *view.me() || may_ask && !self.warnings.is_unknown_outside(&site.name)
            };
            let asked = outside.iter().filter(is_asked).map(|site| site.key).collect();
            let began = service.clock.monotonic();
            let answers = service.reports.live_parts(asked, &mut |_| Some(Arc::clone(&query))).await?;
            self.waited += service.clock.monotonic().saturating_sub(began);
            for site in &outside {
                let held = |flags: &Vec<bool>| sizes.values().zip(flags).filter(|(_, has)| **has).map(|it| it.0).sum();
                self.warnings.record_outside(&site.name, answers.get(&site.key).map(held));
            }
        }
        Ok(())
    }

    async fn add_wanted(
        &mut self,
        project: &ProjectEntry,
        placement: &ProjectPlacement<'_>,
        name: &RepositoryName,
    ) -> Result<(), ArtifactError> {
        let (service, path, place) = (self.placement, name.path(), (project.scope, name));
        let images = service.inventory(self.view.rules(), name).await?.images;
        self.warnings.check_pushes(service, self.view, place, &placement.residency(path), &images).await?;
        if let Some(regions) = placement.residency(path).regions() {
            self.count_outside(project, name, &regions).await?;
            let demanded = projects::push_regions(&project.settings);
            if demanded > regions.len().max(1) {
                self.warnings.add(format!(
                    "pushes to {name} will fail: push_regions is {demanded}, and fewer regions are allowed"
                ));
            }
        }
        let mut all = self.assign(placement, path, &images);
        all.retain(|(_, wanted)| !wanted.is_empty());
        let those = |is_chosen: &dyn Fn(&PlacementRule) -> bool| -> BTreeSet<usize> {
            all.iter().filter(|(_, wanted)| wanted.iter().any(|(rule, _)| is_chosen(rule))).map(|(at, _)| *at).collect()
        };
        let (by_platform, planned) =
            (those(&|rule| !rule.policy().platforms.is_empty()), those(&|it| self.is_about(it)));
        service
            .content
            .fetch_for_page(name, &Vec::from_iter(by_platform.into_iter().map(|at| images[at].digest)))
            .await?;
        self.plan.repositories += u64::from(!planned.is_empty());
        self.sample =
            BTreeMap::from_iter(planned.into_iter().take(SAMPLE - self.plan.sample.len()).map(|at| (at, None)));
        for (at, wanted) in all {
            self.pause_if_late().await?;
            let (image, mut forms) = (&images[at], Vec::new());
            for (rule, sites) in wanted {
                let parts = self.batch.ledger.add(service, place, image.digest, &rule.policy().platforms).await?;
                let demand = if self.is_about(rule) { Demand::Planned } else { Demand::Kept };
                if demand == Demand::Planned {
                    self.warnings.record_selected(rule, project);
                    if let Some(warning) = self.batch.ledger.platform_warning(&parts) {
                        self.warnings.record_missing_platform(rule, name, image, warning);
                    }
                }
                forms.push(ImageForm { parts, sites, demand });
            }
            let shown = self.sample.contains_key(&at).then(|| self.planned_image(name, image, &forms));
            self.sample.entry(at).and_modify(|place| *place = shown);
            self.add_image(forms).await?;
        }
        self.plan.sample.extend(std::mem::take(&mut self.sample).into_values().flatten());
        Ok(())
    }

    fn planned_image(&self, name: &RepositoryName, image: &PlacedImage, forms: &[ImageForm]) -> PlannedImage {
        let (ledger, forms) = (&self.batch.ledger, forms.iter().filter(|form| form.demand == Demand::Planned));
        let sites = self.view.sites().iter().zip(0..).filter(|(_, at)| forms.clone().any(|it| it.sites.contains(*at)));
        let sites = BTreeSet::from_iter(sites.map(|(site, _)| &site.name));
        PlannedImage {
            repository: name.to_string(),
            digest: image.digest.to_string(),
            tags: image.tags.iter().take(SHOWN_TAGS).cloned().collect(),
            bytes: ledger.bytes(ledger.union(forms.map(|form| &form.parts))),
            copies: sites.len() as u64,
            sites: sites.into_iter().take(SAMPLE_SITES).cloned().collect(),
        }
    }

    async fn add_unwanted(
        &mut self,
        project: &ProjectEntry,
        placement: &ProjectPlacement<'_>,
        name: &RepositoryName,
    ) -> Result<(), ArtifactError> {
        let (service, path) = (self.placement, name.path());
        let mut pruning = self.positions.clone();
        pruning.retain(|site, _| placement.pruning_at(site, path).is_some());
        let images = service.inventory(self.view.rules(), name).await?.images;
        pruning.values().for_each(|site| self.tally.sites[*site].prunes |= !images.is_empty());
        for (at, wanted) in self.assign(placement, path, &images) {
            let (mut sites, mut is_unwanted) = (BitSet::default(), false);
            for site in pruning.values().filter(|site| wanted.iter().all(|(_, sites)| !sites.contains(**site))) {
                is_unwanted = sites.insert(*site);
            }
            if is_unwanted {
                let keys = pruning.iter().filter(|(_, site)| sites.contains(**site)).map(|(key, _)| key);
                let keys = Digest::sha256(&Vec::from_iter(keys.flat_map(|key| key.0)));
                self.fingerprint.add(&(name, images[at].digest, keys));
            }
            if is_unwanted && !self.only_pruning {
                self.pause_if_late().await?;
                let parts =
                    self.batch.ledger.add(service, (project.scope, name), images[at].digest, &BTreeSet::new()).await?;
                self.add_image(vec![ImageForm { parts, sites, demand: Demand::Unwanted }]).await?;
            }
        }
        Ok(())
    }

    async fn add_image(&mut self, forms: Vec<ImageForm>) -> Result<(), ArtifactError> {
        self.batch.images.push(forms);
        if self.batch.ledger.len().max(self.batch.images.len()) < BATCH { Ok(()) } else { self.end_batch().await }
    }

    /// Asks the sites which parts they hold, and adds the batch up.
    async fn end_batch(&mut self) -> Result<(), ArtifactError> {
        let (batch, clock) = (std::mem::take(&mut self.batch), &self.placement.clock);
        let Some(at_once) = MAX_DIGESTS_ASKED.checked_div(batch.ledger.len().max(batch.images.len())) else {
            return Ok(());
        };
        self.estimated += batch.ledger.estimated.len();
        self.tally.add(&batch);
        for some in Vec::from_iter(self.positions.clone()).chunks(at_once.clamp(1, MAX_SITES_ASKED)) {
            let known = some.iter().filter(|(_, at)| !self.tally.sites[*at].is_unknown);
            let mut questions = BTreeMap::from_iter(known.map(|(site, at)| (*site, batch.question(*at))));
            questions.retain(|_, parts| !parts.is_empty());
            let (began, asked) = (clock.monotonic(), questions.keys().copied().collect());
            let mut held = batch.ledger.ask(self.placement, asked, |site| questions[site].clone()).await?;
            self.waited += clock.monotonic().saturating_sub(began);
            for (site, at) in some {
                self.tally.sites[*at].is_unknown |= questions.contains_key(site) && !held.contains_key(site);
                self.tally.add_at(*at, &batch, &held.remove(site).unwrap_or_default());
                base::workers::yield_now().await;
            }
        }
        let _ = self.control.reports.send(Report::Progress(self.tally.total.images)).await;
        Ok(())
    }

    /// The plan for the batches that have ended.
    async fn figures(&self, is_truncated: bool) -> PolicyPlan {
        let (placement, view) = (self.placement, self.view);
        let mut plan = PolicyPlan { truncated: is_truncated, ..self.plan.clone() };
        plan.sample.extend(self.sample.values().flatten().cloned());
        let mut warnings = self.warnings.clone();
        let sites: Vec<_> =
            view.sites().iter().zip(&self.tally.sites).filter_map(|(site, it)| Some((site, it.planned()?))).collect();
        for (site, mut figures) in sites {
            if plan.truncated {
                (figures.pruned_images, figures.pruned_bytes) = (None, None);
            }
            let (region, saved_percent) = (site.region().to_owned(), placement.reports.saved_percent(&site.key));
            plan.sites.push(PlannedSite { site: site.name.clone(), region, saved_percent, ..figures });
            tokio::task::coop::consume_budget().await;
        }
        (plan.images, plan.bytes) = (self.tally.total.images, self.tally.total.bytes);
        plan.missing_bytes = plan.sites.iter().filter_map(|site| site.missing_bytes).fold(0, u64::saturating_add);
        for (scope, rule) in view.rules().all().filter(|(_, rule)| self.is_about(rule)) {
            let project = scope.map(|scope| placement.model.read(|snapshot| snapshot.project_of(&scope).cloned()));
            if project.as_ref().is_none_or(Option::is_some) {
                plan.policies.push(rule.policy().name.clone());
                warnings.check_rule(placement, view, project.flatten().as_deref(), rule, plan.truncated);
                if self.only.is_some() {
                    warnings.check_budget(rule.policy(), &plan.sites);
                }
            }
        }
        plan.warnings = warnings.finish(&plan, self.estimated, self.asks_nobody);
        // The authority that saves the policy may know projects that another site does not.
        let is_comparable = self.only.is_some() && !plan.truncated && placement.model.may_govern();
        plan.fingerprint = is_comparable.then(|| self.fingerprint.clone());
        plan
    }
}
