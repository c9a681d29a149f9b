//! Gathers the evidence for rollouts: the sites' states, their reports, and their answers. It lives for one request.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use api_types::fleet::{RegionRollout, Rollout, RolloutState};
use api_types::placement::HeldState;
use api_types::sites::SiteOverview;
use auth::policy::FleetPermit;
use content::{ArtifactError, PlacementView, platforms_of};
use gates::{EvidenceSource, Refusal, RefusalKind};
use model::{ModelError, ProjectEntry};
use protocol::Reference;
use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, PlacementRule, ProjectPlacement};
use registry::{LocalVersion, PullObstacle};
use site::SiteFilter;

use super::Release;
use super::evidence::{Answer, Evidence};
use crate::Placement;
use crate::ledger::{MAX_SITES_ASKED, PartId, PartLedger};
use crate::part_survey::TIMEOUT;
use crate::reports::ReceivedReports;
use crate::site_list::natural;
use crate::sync::last_known::{LastReports, SoughtImage};

/// Most sites that are asked although they have reported the image as stored.
const RECHECKED: usize = 64;

/// The sites that a view asks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// None but this one.
    Here,
    /// The unmetered ones whose report lacks the answer.
    #[default]
    Unmetered,
    /// All whose report lacks the answer, or has one that is about to change.
    Unreported,
    /// All.
    All,
}

impl Reach {
    pub(crate) fn asks(self, site: &SiteOverview, has_reported: bool, is_changing: bool) -> bool {
        site.may_answer()
            && match self {
                Self::Here => false,
                Self::Unmetered => !has_reported && !site.metered,
                Self::Unreported => !has_reported || is_changing,
                Self::All => true,
            }
    }
}

pub(super) struct Survey<'a> {
    placement: &'a Placement,
    view: &'a PlacementView,
    reach: Reach,
    /// Whether the caller may see the names of policies and the texts of errors.
    shows_details: bool,
    pub(super) overviews: BTreeMap<NodeKey, SiteOverview>,
    reports: LastReports,
    received: ReceivedReports,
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
    is_reporting: bool,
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
    let RegionRollout { total, stored, copying, waiting, failing, offline, unknown, .. } = all;
    Rollout { total, stored, copying, waiting, failing, offline, unknown, regions, ..rollout }
}

impl<'a> Survey<'a> {
    pub(super) async fn new(
        placement: &'a Placement,
        view: &'a PlacementView,
        reach: Reach,
        fleet: Option<&FleetPermit>,
    ) -> Self {
        let reports = placement.known_reports(view).await;
        let (overviews, received) = (placement.site_overviews().await, placement.received_reports());
        Self { placement, view, reach, shows_details: fleet.is_some(), overviews, reports, received }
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
        let names_project = |rule: &&&PlacementRule| {
            let is_own = self.view.rules().in_scope(Some(project.scope)).any(|own| std::ptr::eq(own, **rule));
            !self.placement.projects_named_by(&(is_own.then_some(project.scope), rule.policy().id), rule).is_empty()
        };
        let naming: Vec<_> = release.rules.iter().filter(names_project).collect();
        let is_left_out = |site: &PlacedSite| {
            !allowed.contains(&site.key)
                && residency.forbidding(site.region()).is_none()
                && naming.iter().any(|rule| rule.selects_site(site))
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
                let (key, region, is_reporting) = (site.key, site.region(), self.is_reporting(&site.key));
                audience.targets.push(Target {
                    key,
                    site: overview,
                    region,
                    rules,
                    form,
                    is_allowed,
                    is_reporting,
                    obstacle,
                });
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

    /// The counted rollouts of some releases. With `named`, each is that of its tag, and lists so many sites that lack it.
    pub(super) async fn rollouts<'s>(
        &'s self,
        releases: Vec<(&'s ProjectEntry, &'s Release<'s>)>,
        filter: Option<&'s SiteFilter>,
        named: Option<usize>,
    ) -> Result<Vec<Rollout>, ArtifactError> {
        let (mut audiences, mut rollouts) = (Vec::<(&Release<'_>, Audience<'_>)>::new(), Vec::new());
        for (project, release) in releases {
            let known = audiences.iter().position(|(other, _)| self.is_for_same_sites(project, release, other));
            if known.is_none() {
                audiences.push((release, self.audience(project, release, filter)?));
            }
            let (_, audience) = &audiences[known.unwrap_or(audiences.len() - 1)];
            let mut rollout = self.rollout(project, release, audience).await?;
            if let Some(tag) = rollout.tag.as_ref().and_then(|tag| tag.parse().ok()).filter(|_| named.is_some()) {
                let known = (&self.overviews, self.reach);
                rollout = self.placement.with_overrides(rollout, project, (&release.name, &tag), known, filter).await?;
            }
            rollouts.push(tally(rollout, named.or(Some(0))));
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
    ) -> Result<Rollout, ArtifactError> {
        let Release { name, image, .. } = release;
        if project.proxied.is_none() && release.rules.iter().any(|rule| !rule.policy().platforms.is_empty()) {
            self.placement.content.fetch_for_page(name, &[image.digest]).await?;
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
        let sought = SoughtImage::new(name, image);
        let evidence = |target: &Target<'_>| {
            let (size, warning) = facts[target.form];
            let is_behind = target.site.here && self.placement.model.is_behind_on(name);
            let behind = is_behind
                .then(|| Refusal { kind: RefusalKind::Unchecked, reason: PullObstacle::CatchingUp.to_string() });
            Evidence {
                size,
                refusal: behind.or_else(|| refusals[target.form].clone()),
                obstacle: target.obstacle.or(warning).map(str::to_owned),
                is_reporting: target.is_reporting,
                ..self.reported(&target.key, project, (release, &sought), &target.rules)
            }
        };
        let mut all = Vec::from_iter(audience.targets.iter().map(|target| (target, evidence(target))));
        // Sites tell nothing about a repository to one outside its regions.
        if self.placement.projects.check_region(name).is_ok() {
            self.ask(&ledger, &forms, &mut all).await?;
        }
        Ok(Rollout {
            repository: name.to_string(),
            tag: image.tags.first().cloned(),
            digest: image.digest.to_string(),
            bytes: ledger.size(&ledger.union(&forms)),
            pushed: image.pushed,
            policies: audience.policies.clone(),
            targeted: audience.is_targeted,
            sites: all.iter().map(|(target, evidence)| evidence.row(&target.site, target.region)).collect(),
            ..Rollout::default()
        })
    }

    fn is_reporting(&self, site: &NodeKey) -> bool {
        self.received.get(site).is_some_and(|it| it.is_reporting())
    }

    /// The reason why a site that is known to lack an image lacks it; `None` if no rule sends it there.
    pub(super) fn reason_at(&self, site: &NodeKey, project: &ProjectEntry, release: &Release<'_>) -> Option<String> {
        let wanted = self.wanted(&self.view.for_project(project), release);
        let sought = SoughtImage::new(&release.name, &release.image);
        let reported = self.reported(site, project, (release, &sought), wanted.get(site)?);
        let overview = self.overview(self.view.sites().iter().find(|it| it.key == *site)?);
        Evidence { answer: Answer::Incomplete(None), ..reported }.row(&overview, "").reason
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
        self.overviews.get(&site.key).map_or_else(|| Cow::Owned(lone()), Cow::Borrowed)
    }

    /// Rules may want different platforms, so the image is stored only if the reports on all of them say so.
    fn reported(
        &self,
        site: &NodeKey,
        project: &ProjectEntry,
        (release, sought): (&Release<'_>, &SoughtImage<'_>),
        rules: &[&PlacementRule],
    ) -> Evidence {
        let reports = rules.iter().map(|rule| self.reports.image(site, (self.view, project.scope, *rule), sought));
        let telling = reports.min_by_key(|report| {
            let (is_stored, activity) = report.as_ref().map_or((None, None), |it| (it.is_stored, it.activity));
            (is_stored == Some(true), is_stored.is_none(), activity.is_none(), activity)
        });
        let mut report = telling.flatten();
        if let Some(report) =
            report.as_mut().filter(|it| it.is_refused || !it.is_current && Some(it.at) < release.tagged)
        {
            report.is_stored = report.is_stored.filter(|is_stored| !is_stored);
        }
        if let Some(report) = report.as_mut().filter(|_| !self.shows_details) {
            (report.error, report.pending_bytes) = (None, None);
        }
        Evidence { report, is_wanted: !rules.is_empty(), ..Evidence::default() }
    }

    /// Asks the sites in batches, the doubtful ones first. No batch begins after the time of two answers.
    async fn ask(
        &self,
        ledger: &PartLedger,
        forms: &[Vec<PartId>],
        all: &mut [(&Target<'_>, Evidence)],
    ) -> Result<(), ArtifactError> {
        let asks = |(target, evidence): &&mut (&Target<'_>, Evidence)| {
            let site = &target.site;
            target.is_allowed
                && (site.here
                    || self.reach.asks(site, site.is_online() && evidence.has_reported(), evidence.is_changing()))
        };
        let (stored, mut asked): (Vec<_>, Vec<_>) = all.iter_mut().filter(asks).partition(|(_, it)| it.is_stored());
        asked.extend(stored.into_iter().take(RECHECKED));
        let until = self.placement.clock.monotonic() + 2 * TIMEOUT;
        for batch in asked.chunks_mut(MAX_SITES_ASKED) {
            if self.placement.clock.monotonic() >= until {
                break;
            }
            let questions = BTreeMap::from_iter(batch.iter().map(|(target, _)| (target.key, &forms[target.form])));
            let question = |site: &NodeKey| questions.get(site).map(|parts| (*parts).clone()).unwrap_or_default();
            let answers = ledger.ask(self.placement, questions.keys().copied().collect(), question).await?;
            for (target, evidence) in batch {
                let (parts, held) = (&forms[target.form], answers.get(&target.key));
                let missing = parts.iter().copied().filter(|part| held.is_none_or(|held| !held.contains(part)));
                evidence.answer = match ledger.state(parts, held) {
                    HeldState::Away => Answer::TimedOut,
                    // This site lacks a manifest, so the question left parts out.
                    HeldState::Whole if evidence.size.is_none() => Answer::NotAsked,
                    HeldState::Whole => Answer::Stored,
                    HeldState::Partly | HeldState::Lacks => {
                        Answer::Incomplete(evidence.size.map(|_| ledger.bytes(missing)))
                    }
                };
            }
        }
        Ok(())
    }
}
