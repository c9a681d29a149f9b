//! The plan for saved or proposed policies: the placement of images, the transfers needed, and the data that would be
//! pruned.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use api_types::placement::{PlannedImage, PlannedSite, PolicyPlan, PolicyPlanReq, PolicyReq};
use auth::policy::AdminPermit;
use content::{ArtifactError, PlacementView};
use model::{ModelError, ProjectEntry, StoredItem};
use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, PlacementRule, ProjectPlacement};
use protocol::record::governed::PlacementPolicy;
use protocol::record::{RecordKind, ScopeId};
use protocol::{RepositoryName, Timestamp};

use crate::ledger::{HeldParts, PartId, PartLedger};
use crate::policy_kind::PolicyKind;
use crate::warnings::PlanWarnings;
use crate::{Placement, SHOWN_TAGS};

/// Most parts, and most pairs of image and site, in one plan.
const MAX_PARTS: usize = 500_000;
const MAX_COPIES: usize = 10_000_000;

/// Timeout of the search for images. Sites are queried afterwards, within the timeout of a list.
const SEARCH: Duration = Duration::from_secs(15);

/// Images in the sample, and sites named for each.
const SAMPLE: usize = 100;
const SAMPLE_SITES: usize = 10;

/// An image with the platforms of one rule.
struct ImageForm {
    /// The number of the image in the plan.
    image: usize,
    parts: Vec<PartId>,
    /// Whether a policy that the plan is about wants it.
    is_planned: bool,
}

#[derive(Default)]
struct SiteShare {
    /// The forms that any policy wants there.
    forms: Vec<u32>,
    /// The repositories that it prunes, as indexes of `Planner::prunable`.
    prunes: Vec<usize>,
    depends_on_pulls: bool,
}

struct Planner<'a> {
    placement: &'a Placement,
    view: &'a PlacementView,
    /// The id of the one policy that the plan is about.
    only: Option<u32>,
    now: Timestamp,
    /// The end of the search, on the monotonic clock.
    deadline: Duration,
    ledger: PartLedger,
    forms: Vec<ImageForm>,
    /// For each repository that a site prunes, its images with all platforms.
    prunable: Vec<Vec<ImageForm>>,
    shares: HashMap<NodeKey, SiteShare>,
    images: usize,
    copies: usize,
    warnings: PlanWarnings,
    plan: PolicyPlan,
}

impl Placement {
    /// Returns a future that computes a plan. It may take long, so the caller chooses where it runs.
    ///
    /// # Errors
    /// [`ModelError`]: there is no such policy, or the policy of a dry run is invalid.
    pub fn plan_policies(
        &self,
        permit: &AdminPermit,
        request: &PolicyPlanReq,
    ) -> Result<impl Future<Output = Result<PolicyPlan, ArtifactError>> + Send + use<>, ModelError> {
        let (this, offline, mut rules) = (self.clone(), request.offline, self.model.placement_rules());
        let chosen = self.policy_to_plan(permit, request)?;
        if let Some((scope, policy)) = &chosen {
            rules.set(*scope, &PlacementPolicy { disabled: false, ..policy.clone() });
        }
        Ok(async move {
            let view = this.content.placement_view_of(rules).await;
            let mut planner = Planner::new(&this, &view, chosen.as_ref().map(|(_, policy)| policy.id));
            if let Some((_, policy)) = chosen.as_ref().filter(|(_, policy)| policy.disabled) {
                planner.warnings.add(format!("{} is disabled: this is its plan for when it is enabled", policy.name));
            }
            Box::pin(planner.search()).await?;
            Box::pin(planner.finish(offline)).await
        })
    }

    /// The one policy that a request is about, with its scope.
    fn policy_to_plan(
        &self,
        permit: &AdminPermit,
        request: &PolicyPlanReq,
    ) -> Result<Option<(Option<ScopeId>, PlacementPolicy)>, ModelError> {
        let absent = || ModelError::Absent("policy");
        let scope = match (request.id, &request.policy) {
            (None, None) => return Ok(None),
            (Some(id), _) => self
                .model
                .read(|snapshot| snapshot.items().scopes_of(RecordKind::PLACEMENT, id).next())
                .ok_or_else(absent)?,
            (None, Some(PolicyReq { scope, project_id, .. })) => match scope.as_deref() {
                Some("g") => None,
                Some("p") => {
                    let id = project_id.and_then(|id| u32::try_from(id).ok());
                    let scope = self.model.read(|snapshot| Some(snapshot.project_by_id(id?)?.scope));
                    Some(scope.ok_or(ModelError::Absent("project"))?)
                }
                _ => return Err(ModelError::Invalid("scope must be g for the mesh or p for a project".into())),
            },
        };
        let policy = match &request.policy {
            Some(change) => self.resources.try_item::<PolicyKind>(permit, scope, request.id, &change.clone().into())?,
            None => {
                self.model.read(|snapshot| PlacementPolicy::get(snapshot, scope, request.id?)).ok_or_else(absent)?
            }
        };
        Ok(Some((scope, policy)))
    }
}

impl<'a> Planner<'a> {
    fn new(placement: &'a Placement, view: &'a PlacementView, only: Option<u32>) -> Self {
        let (ledger, forms, prunable, shares, warnings, plan) = Default::default();
        let (now, deadline) = (placement.clock.now(), placement.clock.monotonic() + SEARCH);
        Self {
            placement,
            view,
            only,
            now,
            deadline,
            ledger,
            forms,
            prunable,
            shares,
            images: 0,
            copies: 0,
            warnings,
            plan,
        }
    }

    fn is_about(&self, rule: &PlacementRule) -> bool {
        self.only.is_none_or(|id| id == rule.policy().id)
    }

    /// Whether the plan has reached a limit. If so, marks it as truncated.
    fn is_full(&mut self) -> bool {
        self.plan.truncated |= self.ledger.len() > MAX_PARTS
            || self.copies > MAX_COPIES
            || self.placement.clock.monotonic() > self.deadline;
        self.plan.truncated
    }

    async fn search(&mut self) -> Result<(), ArtifactError> {
        let (view, mut after) = (self.view, None);
        loop {
            let page = self.placement.covered_repositories(view, after.as_ref()).await?;
            for group in page.items.chunk_by(|(one, _), (other, _)| one.scope == other.scope) {
                let Some((project, _)) = group.first() else { continue };
                let placement = view.for_project(project);
                for (_, name) in group {
                    if placement.rules_of(name.path()).any(|rule| self.is_about(rule)) && !self.is_full() {
                        Box::pin(self.add_repository(project, &placement, name)).await?;
                    }
                }
            }
            after = page.next;
            if after.is_none() || self.is_full() {
                return Ok(());
            }
        }
    }

    async fn add_repository(
        &mut self,
        project: &ProjectEntry,
        placement: &ProjectPlacement<'_>,
        name: &RepositoryName,
    ) -> Result<(), ArtifactError> {
        let (service, path, place) = (self.placement, name.path(), (project.scope, name));
        let images = service.inventory(self.view.rules(), name).await?.images;
        self.warnings.check_pushes(service, self.view, place, &placement.residency(path), &images).await?;
        let mut wanted = BTreeMap::new();
        placement.everywhere(path, &images, self.now, |one| {
            wanted.insert((one.image, one.rule.policy().id), one.rule);
        });
        let by_platform = wanted.iter().filter(|(_, rule)| !rule.policy().platforms.is_empty());
        let by_platform: Vec<_> = by_platform.filter_map(|((at, _), _)| Some(images.get(*at)?.digest)).collect();
        service.content.fetch_for_page(name, &by_platform).await?;

        let (mut form_of, mut sample) = (HashMap::new(), BTreeMap::new());
        for ((at, id), rule) in wanted {
            let Some(image) = images.get(at).filter(|_| !self.is_full()) else { break };
            let parts = self.ledger.add(service, place, image.digest, &rule.policy().platforms).await?;
            let is_planned = self.is_about(rule);
            if is_planned && (sample.contains_key(&at) || self.plan.sample.len() + sample.len() < SAMPLE) {
                let (all, _): &mut (BTreeSet<PartId>, BTreeSet<&str>) = sample.entry(at).or_default();
                all.extend(&parts);
            }
            if is_planned {
                self.warnings.record_selected(rule, project);
                if let Some(warning) = self.ledger.platform_warning(&parts) {
                    self.warnings.record_missing_platform(rule, name, image, warning);
                }
            }
            form_of.insert((at, id), (u32::try_from(self.forms.len()).unwrap_or(u32::MAX), is_planned));
            self.forms.push(ImageForm { image: self.images + at, parts, is_planned });
        }
        self.plan.repositories += u64::from(form_of.values().any(|(_, is_planned)| *is_planned));
        placement.everywhere(path, &images, self.now, |one| {
            let Some((form, is_planned)) = form_of.get(&(one.image, one.rule.policy().id)) else { return };
            self.copies += 1;
            self.plan.truncated |= self.copies > MAX_COPIES;
            if self.copies <= MAX_COPIES {
                let share = self.shares.entry(one.site.key).or_default();
                share.forms.push(*form);
                share.depends_on_pulls |= *is_planned && one.rule.depends_on_pulls();
            }
            if let Some((_, sites)) = sample.get_mut(&one.image).filter(|_| *is_planned) {
                sites.insert(one.site.name.as_str());
            }
        });
        for (image, (parts, sites)) in sample.into_iter().filter_map(|(at, shown)| Some((images.get(at)?, shown))) {
            self.plan.sample.push(PlannedImage {
                repository: name.to_string(),
                digest: image.digest.to_string(),
                tags: image.tags.iter().take(SHOWN_TAGS).cloned().collect(),
                bytes: self.ledger.bytes(parts),
                copies: sites.len() as u64,
                sites: sites.into_iter().take(SAMPLE_SITES).map(str::to_owned).collect(),
            });
        }

        let may_prune = placement.rules_of(path).any(|rule| rule.policy().prune);
        let prunes = |site: &&PlacedSite| may_prune && placement.pruning_at(&site.key, path).is_some();
        let pruning: Vec<_> = self.view.sites().iter().filter(prunes).collect();
        let mut forms = Vec::new();
        for (at, image) in images.iter().enumerate() {
            if pruning.is_empty() || self.is_full() {
                break;
            }
            let parts = self.ledger.add(service, place, image.digest, &BTreeSet::new()).await?;
            forms.push(ImageForm { image: self.images + at, parts, is_planned: false });
        }
        // With a part of the wanted images missing, the rest would look unwanted.
        if !forms.is_empty() && !self.plan.truncated {
            for site in pruning {
                self.shares.entry(site.key).or_default().prunes.push(self.prunable.len());
            }
            self.prunable.push(forms);
        }
        self.images += images.len();
        Ok(())
    }

    fn wanted_at(&self, share: &SiteShare) -> impl Iterator<Item = &ImageForm> + Clone {
        share.forms.iter().filter_map(|form| self.forms.get(*form as usize))
    }

    /// The images of the repositories that a site prunes, which no policy wants there.
    fn unwanted_at(&self, share: &SiteShare) -> Vec<&ImageForm> {
        if share.prunes.is_empty() {
            return Vec::new();
        }
        let wanted: BTreeSet<usize> = self.wanted_at(share).map(|form| form.image).collect();
        let all = share.prunes.iter().filter_map(|at| self.prunable.get(*at)).flatten();
        all.filter(|form| !wanted.contains(&form.image)).collect()
    }

    fn planned_site(&self, site: &PlacedSite, share: &SiteShare, held: Option<&HeldParts>) -> PlannedSite {
        let (ledger, planned) = (&self.ledger, self.wanted_at(share).filter(|form| form.is_planned));
        let parts = ledger.union(planned.clone().map(|form| &form.parts));
        let mut shown = PlannedSite {
            site: site.name.clone(),
            region: site.region().to_owned(),
            images: count_images(planned.clone()),
            bytes: ledger.bytes(parts.iter().copied()),
            depends_on_pulls: share.depends_on_pulls,
            ..PlannedSite::default()
        };
        if share.prunes.is_empty() {
            (shown.pruned_images, shown.pruned_bytes) = (Some(0), Some(0));
        }
        let Some(held) = held else { return shown };
        shown.missing_images =
            Some(count_images(planned.filter(|form| form.parts.iter().any(|id| !held.contains(id)))));
        shown.missing_bytes = Some(ledger.bytes(parts.into_iter().filter(|id| !held.contains(id))));
        let unwanted = self.unwanted_at(share);
        if !share.prunes.is_empty() {
            let kept = BTreeSet::from_iter(ledger.union(self.wanted_at(share).map(|form| &form.parts)));
            let is_dropped = |id: &PartId| ledger.is_large_blob(*id) && held.contains(id) && !kept.contains(id);
            let dropped = ledger.union(unwanted.iter().map(|form| &form.parts)).into_iter().filter(is_dropped);
            shown.pruned_bytes = Some(ledger.bytes(dropped));
            shown.pruned_images =
                Some(count_images(unwanted.into_iter().filter(|form| form.parts.iter().any(is_dropped))));
        }
        shown
    }

    async fn finish(mut self, offline: bool) -> Result<PolicyPlan, ArtifactError> {
        let (placement, view) = (self.placement, self.view);
        let (mut plan, mut warnings) = (std::mem::take(&mut self.plan), std::mem::take(&mut self.warnings));
        let question = |site: &NodeKey| {
            let Some(share) = self.shares.get(site) else { return Vec::new() };
            let forms = self.wanted_at(share).filter(|form| form.is_planned).chain(self.unwanted_at(share));
            self.ledger.union(forms.map(|form| &form.parts))
        };
        let is_concerned = |share: &&SiteShare| {
            !share.prunes.is_empty()
                || share.forms.iter().filter_map(|at| self.forms.get(*at as usize)).any(|form| form.is_planned)
        };
        let sites =
            view.sites().iter().filter_map(|site| Some((site, self.shares.get(&site.key).filter(is_concerned)?)));
        let sites: Vec<_> = sites.collect();
        let asked = sites.iter().map(|(site, _)| site.key).filter(|site| !offline || site == view.me()).collect();
        let held = self.ledger.ask(placement, asked, question).await?;
        let reports = placement.last_reports(sites.iter().map(|(site, _)| site.key).collect()).await;
        for (site, share) in sites {
            let saved_percent = reports.saved_percent(&site.key);
            plan.sites.push(PlannedSite { saved_percent, ..self.planned_site(site, share, held.get(&site.key)) });
            base::workers::yield_now().await;
        }
        let planned = self.forms.iter().filter(|form| form.is_planned);
        plan.images = count_images(planned.clone());
        plan.bytes = self.ledger.bytes(self.ledger.union(planned.map(|form| &form.parts)));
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
        plan.warnings = warnings.finish(placement, &plan, self.ledger.estimated.len(), offline);
        Ok(plan)
    }
}

fn count_images<'a>(forms: impl Iterator<Item = &'a ImageForm>) -> u64 {
    let mut images: Vec<_> = forms.map(|form| form.image).collect();
    images.sort_unstable();
    images.dedup();
    images.len() as u64
}
