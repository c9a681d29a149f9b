//! Gathers the facts for rollouts: the sites that count, and the state of the image at each. It lives for one request.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use api_types::fleet::{RegionRollout, Rollout, RolloutState};
use api_types::sites::SiteOverview;
use auth::policy::FleetPermit;
use content::{ArtifactError, PlacementView, platforms_of};
use gates::{EvidenceSource, Refusal, RefusalKind};
use model::{ModelError, ProjectEntry};
use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, PlacementRule, ProjectPlacement};
use protocol::{Reference, RepositoryName};
use registry::{LocalVersion, PullObstacle};
use site::SiteFilter;
use site_state::standing::{self, ImageFacts, TagFault};
use site_state::{ImageDetail, ImageQuery, Known, Reach, SoughtImage, Survey, policy_key};

use super::Release;
use crate::ledger::PartLedger;
use crate::release::faults::TagFaults;
use crate::site_list::natural;
use crate::{Placement, SHOWN_TAGS};

pub(super) struct Rollouts<'a> {
    placement: &'a Placement,
    view: &'a PlacementView,
    pub(super) survey: Survey<'a>,
    reach: Reach,
    /// Whether the caller may see the names of policies and the texts of errors.
    shows_details: bool,
    faults: TagFaults,
}

/// The sites that count for a release. Finding them costs more than judging an image, so releases share them.
#[derive(Default)]
pub(super) struct Audience<'a> {
    targets: Vec<Target<'a>>,
    /// The sets of platforms that the sites get.
    forms: Vec<BTreeSet<String>>,
    policies: Vec<String>,
    is_targeted: bool,
}

struct Target<'a> {
    key: NodeKey,
    site: Cow<'a, SiteOverview>,
    region: &'a str,
    /// The rules that send the release there.
    rules: Vec<&'a PlacementRule>,
    /// Its position in [`Audience::forms`].
    form: usize,
    is_allowed: bool,
    /// The reason why no image can arrive.
    obstacle: Option<&'static str>,
}

/// The reason why no site can serve a version, whatever it stores.
fn refusal_everywhere(version: LocalVersion) -> Option<Refusal> {
    let defect = version.obstacle.filter(|it| matches!(it, PullObstacle::NeverPushed));
    version.refusal.or(defect.map(|it| Refusal { kind: RefusalKind::LacksEvidence, reason: it.to_string() }))
}

/// Counts and sorts the sites of a rollout. With `named`, it keeps only so many, of those that lack the image.
pub(super) fn tally(mut rollout: Rollout, named: Option<usize>) -> Rollout {
    let (mut regions, mut all) = (BTreeMap::<&str, RegionRollout>::new(), RegionRollout::default());
    for site in &rollout.sites {
        for counts in [regions.entry(&site.region).or_default(), &mut all] {
            counts.total += 1;
            counts.withdrawn += u64::from(site.withdrawn);
            *match site.state {
                RolloutState::Stored => &mut counts.stored,
                RolloutState::Copying => &mut counts.copying,
                RolloutState::Waiting => &mut counts.waiting,
                RolloutState::Failing => &mut counts.failing,
                RolloutState::Offline => &mut counts.offline,
                RolloutState::Unknown => &mut counts.unknown,
            } += 1;
        }
    }
    let regions = regions.into_iter().map(|(region, it)| RegionRollout { region: region.into(), ..it }).collect();
    rollout.sites.retain(|site| named.is_none() || site.state != RolloutState::Stored);
    rollout.sites.sort_by_cached_key(|site| (site.state, natural(&site.site)));
    rollout.sites.truncate(named.unwrap_or(usize::MAX));
    let RegionRollout { total, stored, copying, waiting, failing, offline, unknown, withdrawn, .. } = all;
    Rollout { total, stored, copying, waiting, failing, offline, unknown, withdrawn, regions, ..rollout }
}

impl<'a> Rollouts<'a> {
    /// `includes` admits the repositories of the releases.
    pub(super) async fn new(
        placement: &'a Placement,
        view: &'a PlacementView,
        reach: Reach,
        fleet: Option<&FleetPermit>,
        includes: &(dyn Fn(&RepositoryName) -> bool + Sync),
    ) -> Result<Self, ArtifactError> {
        let survey = placement.states().survey(view).await;
        let faults = placement.tag_faults(&survey, includes, reach).await?;
        Ok(Self { placement, view, survey, reach, shows_details: fleet.is_some(), faults })
    }

    /// Finds the sites that count for a release.
    pub(super) fn audience<'s>(
        &'s self,
        project: &ProjectEntry,
        release: &Release<'s>,
        filter: Option<&SiteFilter>,
    ) -> Result<Audience<'s>, ArtifactError> {
        let placement = self.view.for_project(project);
        let (mut wanted, residency) = (self.wanted(&placement, release), placement.residency(release.name.path()));
        let allowed = self.view.sites_for(project).filter(|site| residency.forbidding(site.region()).is_none());
        let allowed: BTreeSet<_> = allowed.map(|site| site.key).collect();
        let sites_of = |rule: &&'s PlacementRule| {
            self.placement.policy_sites(self.view, policy_key(self.view, project.scope, rule).0, rule)
        };
        let naming = Vec::from_iter(release.rules.iter().map(sites_of));
        let is_left_out = |site: &PlacedSite| {
            !allowed.contains(&site.key)
                && residency.forbidding(site.region()).is_none()
                && naming.iter().any(|sites| sites.leaves_out(site, project.scope))
        };
        let is_sent = !wanted.is_empty() || self.view.sites().iter().any(is_left_out);
        let policies: BTreeSet<_> = wanted.values().flatten().map(|rule| &rule.policy().name).collect();
        let policies = policies.into_iter().filter(|_| self.shows_details).cloned().collect();
        let mut audience = Audience { is_targeted: filter.is_some() || is_sent, policies, ..Audience::default() };
        for site in self.view.sites() {
            let (rules, is_allowed) = (wanted.remove(&site.key).unwrap_or_default(), allowed.contains(&site.key));
            let counts = match filter {
                Some(filter) => filter.selects(&site.name, &site.labels),
                None if !is_sent => is_allowed,
                None => !rules.is_empty() || is_left_out(site),
            };
            if counts {
                let (overview, platforms) =
                    (self.overview(site), platforms_of(rules.iter().map(|it| &it.policy().platforms)));
                let obstacle =
                    (!is_allowed).then_some("it was not invited for the project, or is outside the allowed regions");
                let form = audience.forms.iter().position(|it| *it == platforms).unwrap_or(audience.forms.len());
                audience.forms.extend((form == audience.forms.len()).then_some(platforms));
                let (key, region) = (site.key, site.region());
                audience.targets.push(Target { key, site: overview, region, rules, form, is_allowed, obstacle });
            }
        }
        if audience.targets.is_empty() && filter.is_some() {
            return Err(ModelError::Invalid("no site matches the selector".into()).into());
        }
        Ok(audience)
    }

    /// Whether two releases of a project have the same audience.
    fn is_for_same_sites(&self, project: &ProjectEntry, one: &Release<'_>, other: &Release<'_>) -> bool {
        let covers_alike =
            |rule: &PlacementRule| rule.covers_repository(one.name.path()) == rule.covers_repository(other.name.path());
        one.name.project_str() == other.name.project_str()
            && project.proxied.is_none()
            && one
                .rules
                .iter()
                .map(|it| std::ptr::from_ref(*it))
                .eq(other.rules.iter().map(|it| std::ptr::from_ref(*it)))
            && one.rules.iter().all(|rule| rule.policy().min_copies == 0)
            && self.view.rules().of_project(project).into_iter().all(covers_alike)
    }

    /// The counted rollouts of some releases. Each lists up to `named` sites that lack it.
    pub(super) async fn rollouts<'s>(
        &'s self,
        releases: Vec<(&'s ProjectEntry, &'s Release<'s>)>,
        filter: Option<&'s SiteFilter>,
        named: usize,
    ) -> Result<Vec<Rollout>, ArtifactError> {
        let (mut audiences, mut rollouts) = (Vec::<(&Release<'_>, Audience<'_>)>::new(), Vec::new());
        for (project, release) in releases {
            let known = audiences.iter().position(|(other, _)| self.is_for_same_sites(project, release, other));
            if known.is_none() {
                audiences.push((release, self.audience(project, release, filter)?));
            }
            let (_, audience) = &audiences[known.unwrap_or(audiences.len() - 1)];
            rollouts.push(tally(self.rollout(project, release, audience, filter).await?, Some(named)));
            tokio::task::yield_now().await;
        }
        Ok(rollouts)
    }

    /// The result is not counted yet: see [`tally`].
    pub(super) async fn rollout(
        &self,
        project: &ProjectEntry,
        release: &Release<'_>,
        audience: &Audience<'_>,
        filter: Option<&SiteFilter>,
    ) -> Result<Rollout, ArtifactError> {
        let Release { name, image, .. } = release;
        if project.proxied.is_none() && release.rules.iter().any(|rule| !rule.policy().platforms.is_empty()) {
            self.placement.content.fetch_for_page(name, &[image.digest]).await?;
        }
        if project.proxied.is_none() && self.reach != Reach::Here {
            // Sites are asked for the parts that are known here, and only its manifest names the images of a deployment.
            self.placement.content.fetch_needed_manifests(name, image.digest).await?;
        }
        let (mut ledger, mut forms, mut refusals) = (PartLedger::default(), Vec::new(), Vec::new());
        for platforms in &audience.forms {
            let source = if self.reach == Reach::Here { EvidenceSource::Local } else { EvidenceSource::Remote };
            let pull = self
                .placement
                .registry
                .availability_with(name, &Reference::Digest(image.digest), platforms, source)
                .await;
            refusals.push(match pull {
                Err(ArtifactError::TooMany { .. }) if self.placement.gates.guarded_scope(name).is_none() => None,
                pull => pull?.versions.pop().and_then(refusal_everywhere),
            });
            forms.push(ledger.add(self.placement, (project.scope, name), image.digest, platforms).await?);
        }
        let facts = Vec::from_iter(forms.iter().map(|parts| (ledger.size(parts), ledger.platform_warning(parts))));
        let digests = Vec::from_iter(forms.iter().map(|parts| ledger.digests_of(parts)));
        let sought = SoughtImage::new(project.scope, name, image.digest, image.pushed);
        let mut queries = Vec::new();
        for Target { key, rules, form, .. } in audience.targets.iter().filter(|it| it.is_allowed) {
            queries.push(ImageQuery { site: *key, image: &sought, parts: &digests[*form], rules, is_wanted: true });
        }
        let mut all = self.survey.images(&queries, ImageDetail::Progress, self.reach).await?.into_iter();
        let mut sites = Vec::new();
        for target in &audience.targets {
            let known = target.is_allowed.then(|| all.next()).flatten();
            let (size, warning) = facts[target.form];
            let is_behind = target.site.here && self.placement.model.is_behind_on(name);
            let behind = is_behind
                .then(|| Refusal { kind: RefusalKind::Unchecked, reason: PullObstacle::CatchingUp.to_string() });
            let had = known.as_ref().and_then(|it| it.last()?.parts.as_ref());
            let lacking = had.filter(|had| had.contains(&false) || warning.is_some()).map(|had| {
                ledger.bytes(forms[target.form].iter().zip(had).filter_map(|(part, has)| (!has).then_some(*part)))
            });
            let facts = ImageFacts {
                is_wanted: !target.rules.is_empty(),
                tagged: release.tagged,
                obstacle: target.obstacle.or(warning),
                refusal: behind.or_else(|| refusals[target.form].clone()),
                size,
                lacking,
                withdrawn: self.withdrawn_at(&target.key, release),
                shows_details: self.shows_details,
            };
            sites.push(standing::with_image(facts, known.as_ref(), &target.site, target.region));
        }
        let rollout = Rollout {
            repository: name.to_string(),
            tag: release.tag.as_ref().map(ToString::to_string).or_else(|| image.tags.first().cloned()),
            tags: image.tags.iter().take(SHOWN_TAGS).cloned().collect(),
            digest: image.digest.to_string(),
            bytes: ledger.size(&ledger.union(&forms)),
            pushed: image.pushed,
            policies: audience.policies.clone(),
            targeted: audience.is_targeted,
            sites,
            ..Rollout::default()
        };
        let Some(tag) = &release.tag else { return Ok(rollout) };
        self.placement.with_overrides(rollout, project, (name, tag), (&self.survey, self.reach), filter).await
    }

    /// A tag of a release under which a site serves a withdrawn version.
    fn withdrawn_at(&self, site: &NodeKey, release: &Release<'_>) -> Option<&TagFault> {
        let is_own = |fault: &TagFault| release.image.tags.iter().any(|tag| tag == fault.tag.as_str());
        self.faults
            .get(site)?
            .iter()
            .find(|it| it.standing.withdrawn.is_some() && it.name == release.name && is_own(it))
    }

    /// The reason why a site that is known to lack an image lacks it; `None` if no rule sends it there.
    pub(super) async fn reason_at(
        &self,
        site: NodeKey,
        project: &ProjectEntry,
        release: &Release<'_>,
    ) -> Result<Option<String>, ArtifactError> {
        let wanted = self.wanted(&self.view.for_project(project), release);
        let Some((rules, placed)) = wanted.get(&site).zip(self.view.site(&site)) else { return Ok(None) };
        let image = SoughtImage::new(project.scope, &release.name, release.image.digest, release.image.pushed);
        let query = [ImageQuery { site, image: &image, parts: &[], rules, is_wanted: true }];
        let known = self.survey.images(&query, ImageDetail::Progress, Reach::Here).await?.pop();
        // The caller has the site's answer, and only the reason comes from the report.
        let known = Known::Live(known.and_then(|it| it.last().cloned()).unwrap_or_default());
        let facts = ImageFacts { is_wanted: true, lacking: Some(0), ..ImageFacts::default() };
        Ok(standing::with_image(facts, Some(&known), &self.overview(placed), "").reason)
    }

    /// The sites to which rules send the image, each with those rules.
    fn wanted<'r>(
        &self,
        placement: &ProjectPlacement<'_>,
        release: &Release<'r>,
    ) -> BTreeMap<NodeKey, Vec<&'r PlacementRule>> {
        let now = self.placement.clock.now();
        let proxied = self.placement.cache.proxied(&release.name);
        let mut wanted = BTreeMap::<_, Vec<_>>::new();
        for name in proxied.as_ref().map_or_else(|| vec![&release.name], |it| it.repositories().collect()) {
            placement.everywhere(name.path(), std::slice::from_ref(&release.image), now, |to| {
                if let Some(rule) = release.rules.iter().find(|rule| std::ptr::eq(**rule, to.rule)) {
                    wanted.entry(to.site.key).or_default().push(*rule);
                }
            });
        }
        wanted
    }

    /// A node that is in no mesh has no overview of itself.
    fn overview(&self, site: &PlacedSite) -> Cow<'_, SiteOverview> {
        let lone = || SiteOverview {
            site: site.name.clone(),
            here: site.key == *self.view.me(),
            standing: "in".into(),
            ..SiteOverview::default()
        };
        self.survey.overviews().get(&site.key).map_or_else(|| Cow::Owned(lone()), Cow::Borrowed)
    }
}
