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
use protocol::placement::{PlacedSite, PlacementRule};
use registry::{LocalVersion, PullObstacle};
use site::SiteFilter;

use super::Release;
use super::evidence::{Answer, Evidence};
use crate::Placement;
use crate::holders::TIMEOUT;
use crate::ledger::{MAX_SITES_ASKED, PartId, PartLedger};
use crate::reports::ReceivedReports;
use crate::reports::polls::SiteVersions;
use crate::site_list::natural;
use crate::sync::last_known::LastReports;

/// Most sites that are asked although they have reported the image as stored.
const RECHECKED: usize = 64;

/// The sites that a survey asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    Here,
    /// Those whose report lacks the answer, unless they are metered.
    Unreported,
    All,
}

impl Reach {
    pub(crate) const fn of(metered: bool) -> Self {
        if metered { Self::All } else { Self::Unreported }
    }

    pub(crate) fn asks(self, site: &SiteOverview, has_reported: bool) -> bool {
        site.may_answer() && (self == Self::All || self == Self::Unreported && !site.metered && !has_reported)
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
    versions: SiteVersions,
}

/// A site that counts, with the parts that it should store.
struct Target<'a> {
    site: Cow<'a, SiteOverview>,
    region: &'a str,
    parts: Vec<PartId>,
    evidence: Evidence,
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
        let (reports, versions) = (placement.known_reports(view).await, placement.site_versions());
        let (overviews, received) = (placement.site_overviews().await, placement.received_reports());
        Self { placement, view, reach, shows_details: fleet.is_some(), overviews, reports, received, versions }
    }

    /// The result is not counted yet: see [`tally`].
    pub(super) async fn rollout(
        &self,
        project: &ProjectEntry,
        release: &Release<'_>,
        filter: Option<&SiteFilter>,
    ) -> Result<Rollout, ArtifactError> {
        let (Release { name, image, .. }, wanted) = (release, self.wanted(project, release));
        let placement = self.view.for_project(project);
        let residency = placement.residency(name.path());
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
        let counts = |site: &&PlacedSite| match filter {
            Some(filter) => filter.selects(&site.name, &site.labels),
            None if !is_sent => allowed.contains(&site.key),
            None => wanted.contains_key(&site.key) || is_left_out(site),
        };
        let counted: Vec<_> = self.view.sites().iter().filter(counts).collect();
        if counted.is_empty() && filter.is_some() {
            return Err(ModelError::Invalid("no site matches the selector".into()).into());
        }
        if project.proxied.is_none() && release.rules.iter().any(|rule| !rule.policy().platforms.is_empty()) {
            self.placement.content.fetch_for_page(name, &[image.digest]).await?;
        }
        let (mut ledger, mut forms, mut targets) = (PartLedger::default(), BTreeMap::new(), BTreeMap::new());
        for site in counted {
            let rules = wanted.get(&site.key).map_or(&[][..], Vec::as_slice);
            let platforms = platforms_of(rules.iter().map(|rule| &rule.policy().platforms));
            if !forms.contains_key(&platforms) {
                let source = if self.reach == Reach::Here { EvidenceSource::Local } else { EvidenceSource::Remote };
                let pull = self
                    .placement
                    .registry
                    .availability_with(name, &Reference::Digest(image.digest), &platforms, source)
                    .await;
                let refusal = match pull {
                    Err(ArtifactError::TooMany { .. }) if self.placement.gates.guarded_scope(name).is_none() => None,
                    pull => pull?.versions.pop().and_then(refusal_everywhere),
                };
                let parts = ledger.add(self.placement, (project.scope, name), image.digest, &platforms).await?;
                forms.insert(platforms.clone(), (parts, refusal));
            }
            let (parts, refusal) = forms.get(&platforms).cloned().unwrap_or_default();
            let (overview, mut evidence) = (self.overview(site), self.reported(&site.key, project, release, rules));
            (evidence.size, evidence.refusal) = (ledger.size(&parts), refusal);
            if overview.here && self.placement.model.is_behind_on(name) {
                evidence.refusal =
                    Some(Refusal { kind: RefusalKind::Unchecked, reason: PullObstacle::CatchingUp.to_string() });
            }
            evidence.obstacle = if !allowed.contains(&site.key) {
                Some("it was not invited for the project, or is outside the allowed regions".into())
            } else if evidence.is_wanted && self.is_too_old(&overview, project) {
                Some("it needs an upgrade to follow the policy".into())
            } else {
                ledger.platform_warning(&parts).map(str::to_owned)
            };
            targets.insert(site.key, Target { site: overview, region: site.region(), parts, evidence });
        }
        // Sites tell nothing about a repository to one outside its regions.
        if self.placement.projects.check_region(name).is_ok() {
            self.ask(&ledger, &allowed, &mut targets).await?;
        }
        let sites = targets.values().map(|target| target.evidence.row(&target.site, target.region)).collect();
        let policies: BTreeSet<_> = wanted.values().flatten().map(|rule| &rule.policy().name).collect();
        Ok(Rollout {
            repository: name.to_string(),
            tag: image.tags.first().cloned(),
            digest: image.digest.to_string(),
            bytes: ledger.size(&ledger.union(forms.values().map(|(parts, _)| parts))),
            pushed: image.pushed,
            policies: policies.into_iter().filter(|_| self.shows_details).cloned().collect(),
            targeted: filter.is_some() || is_sent,
            sites,
            ..Rollout::default()
        })
    }

    /// The reason why a site that is known to lack an image lacks it; `None` if no rule sends it there.
    pub(super) fn reason_at(&self, site: &NodeKey, project: &ProjectEntry, release: &Release<'_>) -> Option<String> {
        let reported = self.reported(site, project, release, self.wanted(project, release).get(site)?);
        let overview = self.overview(self.view.sites().iter().find(|it| it.key == *site)?);
        Evidence { answer: Answer::Incomplete(None), ..reported }.row(&overview, "").reason
    }

    /// The sites to which rules send the image, each with those rules.
    fn wanted<'r>(&self, project: &ProjectEntry, release: &Release<'r>) -> BTreeMap<NodeKey, Vec<&'r PlacementRule>> {
        let (placement, now) = (self.view.for_project(project), self.placement.clock.now());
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

    /// Policies came with 0.3, and those of proxy caches with 0.4.
    fn is_too_old(&self, site: &SiteOverview, project: &ProjectEntry) -> bool {
        let version = self.versions.of(site).unwrap_or_default();
        version.starts_with("0.2.") || version.starts_with("0.3.") && project.proxied.is_some()
    }

    /// Rules may want different platforms, so the image is stored only if the reports on all of them say so.
    fn reported(
        &self,
        site: &NodeKey,
        project: &ProjectEntry,
        release: &Release<'_>,
        rules: &[&PlacementRule],
    ) -> Evidence {
        let Release { name, image, .. } = release;
        let reports = rules.iter().map(|rule| self.reports.image(site, (self.view, project.scope, *rule), name, image));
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
        let is_reporting = self.received.get(site).is_some_and(|it| it.is_reporting());
        Evidence { report, is_reporting, is_wanted: !rules.is_empty(), ..Evidence::default() }
    }

    /// Asks the sites in batches, the doubtful ones first. No batch begins after the time of two answers.
    async fn ask(
        &self,
        ledger: &PartLedger,
        allowed: &BTreeSet<NodeKey>,
        targets: &mut BTreeMap<NodeKey, Target<'_>>,
    ) -> Result<(), ArtifactError> {
        let (mut asked, mut stored) = (Vec::new(), Vec::new());
        for (key, Target { site, evidence, .. }) in targets.iter().filter(|(key, _)| allowed.contains(*key)) {
            if site.here || self.reach.asks(site, site.is_online() && evidence.has_reported()) {
                if evidence.is_stored() { &mut stored } else { &mut asked }.push(*key);
            }
        }
        asked.extend(stored.into_iter().take(RECHECKED));
        let until = self.placement.clock.monotonic() + 2 * TIMEOUT;
        for batch in asked.chunks(MAX_SITES_ASKED) {
            if self.placement.clock.monotonic() >= until {
                break;
            }
            let question = |site: &NodeKey| targets.get(site).map(|target| target.parts.clone()).unwrap_or_default();
            let answers = ledger.ask(self.placement, batch.to_vec(), question).await?;
            for site in batch {
                let Some(Target { parts, evidence, .. }) = targets.get_mut(site) else { continue };
                let held = answers.get(site);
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
