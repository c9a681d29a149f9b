//! The version of a tag that each site serves, by the site's report or its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_types::release::{TagSite, TagSiteState as State, TagSites, UpgradeState, UpgradeStatus};
use api_types::sites::{SiteOverview, SiteState};
use auth::policy::{AccessTarget, FleetPermit, Permission, ProjectPermit, Resource, Verb, rights};
use content::{ArtifactError, proven};
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::placement::override_at;
use protocol::record::ScopeId;
use protocol::record::governed::TagOverride;
use protocol::roster::Roster as _;
use protocol::{Digest, Reference, RepositoryName, Tag};
use registry::PullObstacle;
use serde::{Deserialize, Serialize};
use site::SiteFilter;
use site::rpc::{Callers, FanOut, Message, PeerProtocol, PeerProtocols, Route};

use super::program::is_program_tag;
use crate::Placement;
use crate::reports::Section;
use crate::rollout::Reach;

const SERVED_TAG: PeerProtocol<(ScopeId, RepositoryName, Tag), ServedTag> = PeerProtocol {
    head: "served-tag/1",
    callers: Callers::Members,
    request: Message::json(2048),
    reply: Message::json(8192),
    route: Route::Routine,
    timeout: Duration::from_secs(5),
};

const ROUND: FanOut = FanOut { concurrency: 32, round: Duration::from_secs(15) };

/// The most versions in use that a site names.
const MAX_IN_USE: usize = 16;

/// The most wanted tags in a site's report, and the most overridden ones.
pub(crate) const REPORTED_TAGS: usize = 32;
const REPORTED_OVERRIDES: usize = 256;

/// A tag's own version and its overrides. A response reads them once, so that its parts agree during a change.
pub(crate) struct TagVersions<'a> {
    name: &'a RepositoryName,
    tag: &'a Tag,
    digest: Option<Digest>,
    overrides: Vec<TagOverride>,
}

/// A tag at one site.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ServedTag {
    /// The version that its records call for.
    expected: Option<Digest>,
    served: Option<Digest>,
    stored: bool,
    /// The reason why it does not serve `expected` from its disk.
    obstacle: Option<String>,
    /// Whether that takes more than a download.
    fails: bool,
    in_use: Option<Vec<Digest>>,
    in_use_stale: bool,
    /// For the program's own tag: whether the site upgrades itself.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    upgrades: bool,
}

impl ServedTag {
    /// Whoever may pull reads it, so it has none of a failed version's output.
    fn of_program(expected: Option<Digest>, status: UpgradeStatus) -> Self {
        let (UpgradeStatus { version, image: served, state, reason, .. }, is_current) =
            (status.clone(), status.wanted == expected);
        let reason = if is_current { reason } else { Some("the upgrade has not begun".into()) };
        let fails = is_current && matches!(state, UpgradeState::Failed | UpgradeState::Refused);
        let obstacle = reason.map(|reason| format!("{version} is confirmed; {reason:.1000}"));
        // Without `stored`, a site that has to change does not count as serving.
        let stored = is_current && state == UpgradeState::Current;
        Self { expected, served, stored, obstacle, fails, upgrades: true, ..Self::default() }
    }

    fn state(&self, expected: Option<Digest>, is_overridden: bool) -> (State, Option<String>) {
        match self.obstacle.clone() {
            _ if self.expected != expected => (State::Changing, Some("the change has not reached it yet".into())),
            obstacle if self.fails => (State::Failing, obstacle),
            obstacle if self.served != expected || (is_overridden || self.upgrades) && !self.stored => {
                (State::Changing, obstacle)
            }
            obstacle => (State::Serving, obstacle.map(|why| format!("{why}: a pull needs the uplink"))),
        }
    }
}

impl Placement {
    pub(crate) fn register_served_tags(self: &Arc<Self>, protocols: &mut PeerProtocols) {
        protocols.add(&SERVED_TAG, self, async |this, peer, (scope, name, tag)| {
            let own = this.model.read(|snapshot| snapshot.project_of_repository(&name).map(|it| it.scope));
            if own != Some(scope)
                || !this.site.records().present().may_hold(&peer, &scope)
                || this.projects.check_region_of(&peer, &name).is_err()
            {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            this.served_here(&name, &tag).await.map_err(io::Error::other)
        });
    }

    async fn served_here(&self, name: &RepositoryName, tag: &Tag) -> Result<ServedTag, ArtifactError> {
        let registry = &self.registry;
        // What a site reports as served has to outlast a restart, and a later block.
        if registry.override_here(name, tag)?.is_some() {
            registry.review_changeovers(Some(name)).await.ok();
        }
        let expected = self.expected_version(name, tag)?;
        if is_program_tag(name, tag) {
            return Ok(self.upgrade_status().map(|it| ServedTag::of_program(expected, it)).unwrap_or_default());
        }
        let pull =
            registry.availability(name, &Reference::Tag(tag.clone()), &registry.platforms_here(name).await?).await?;
        let is_download = |it: &PullObstacle| matches!(it, PullObstacle::NotStored | PullObstacle::PartlyStored);
        let lacks_replacement = registry.replace_withdrawn(name, tag).await?;
        let falls_back = registry.is_stale(name, tag) || pull.offline.is_ok() && !registry.can_store();
        let served = match pull.online() {
            Ok(digest) => Some(digest),
            Err(_) if falls_back || lacks_replacement => pull.offline.clone().ok(),
            Err(why) => pull.versions.first().filter(|_| is_download(&why)).map(|it| it.digest),
        };
        let (obstacle, failure) = match expected {
            Some(digest) => (registry.obstacle_here(name, digest).await?, self.override_failure(name, digest)),
            None => (Some(PullObstacle::Unknown), None),
        };
        let (in_use, stale) = self.running_versions(name).unzip();
        Ok(ServedTag {
            expected,
            served,
            stored: served.is_some() && pull.offline.ok() == served,
            fails: obstacle.as_ref().is_some_and(|it| !is_download(it) && !matches!(it, PullObstacle::CatchingUp)),
            obstacle: obstacle
                .map(|it| format!("{:.1000}", failure.map_or_else(|| it.to_string(), |why| format!("{it}: {why}")))),
            in_use: in_use.map(|all| all.into_iter().take(MAX_IN_USE).collect()),
            in_use_stale: stale == Some(true),
            upgrades: false,
        })
    }

    /// The overridden and the newest wanted tags for this site's report, and whether any are left out.
    #[base::boxed]
    pub(crate) async fn tag_sections(&self) -> (Vec<Section>, bool) {
        let (changeovers, wanted) = (self.registry.changeovers(), self.wanted_tags());
        let mut is_truncated =
            wanted.len() > REPORTED_TAGS || !changeovers.as_ref().is_ok_and(|all| all.len() <= REPORTED_OVERRIDES);
        let mut changeovers = changeovers.unwrap_or_default();
        changeovers.sort_by_key(|it| it.ended.is_some());
        let overridden = changeovers.into_iter().take(REPORTED_OVERRIDES).map(|it| (it.repository, it.tag));
        let mut sections = Vec::new();
        let wanted = wanted.into_iter().take(REPORTED_TAGS).chain(self.program_tag());
        for (name, tag) in BTreeSet::from_iter(overridden.chain(wanted)) {
            let scope = self.model.read(|snapshot| snapshot.project_of_repository(&name).map(|it| it.scope));
            match (scope, self.served_here(&name, &tag).await) {
                (Some(scope), Ok(served)) => sections.push(Section::Tag(scope, name, tag, served)),
                (None, _) | (_, Err(_)) => is_truncated = true,
            }
            tokio::task::yield_now().await;
        }
        (sections, is_truncated)
    }

    /// The states of the sites, by node.
    pub(crate) async fn site_overviews(&self) -> BTreeMap<NodeKey, SiteOverview> {
        let sites = self.site.site_states().await.sites.into_iter();
        sites.filter_map(|it| Some((it.node.parse().ok()?, it))).collect()
    }

    pub(crate) fn tag_versions<'a>(
        &self,
        name: &'a RepositoryName,
        tag: &'a Tag,
    ) -> Result<TagVersions<'a>, ArtifactError> {
        let (digest, overrides) = (self.registry.newest_version(name, tag)?, self.registry.overrides_of(name, tag)?);
        Ok(TagVersions { name, tag, digest, overrides })
    }

    /// The tag at each site. Within `reach`, a site is asked unless it has reported on the expected version.
    pub(crate) async fn served_at_sites(
        &self,
        project: &ProjectEntry,
        current: &TagVersions<'_>,
        (overviews, reach): (&BTreeMap<NodeKey, SiteOverview>, Reach),
        filter: Option<&SiteFilter>,
    ) -> Result<Vec<TagSite>, ArtifactError> {
        let &TagVersions { name, tag, digest, ref overrides } = current;
        let (mut sites, received) = (self.serving_sites(project, name).await, self.received_reports());
        sites.retain(|site| filter.is_none_or(|it| it.selects(&site.name, &site.labels)));
        let (mut reported, mut unmanaged, is_program) = (BTreeMap::new(), BTreeSet::new(), is_program_tag(name, tag));
        for (site, section) in self.reported_sections(&Section::tag_key(project.scope, name, tag))? {
            let report = received
                .get(&site)
                .filter(|it| it.is_current() && overviews.get(&site).is_some_and(|it| it.is_online()));
            if let Section::Tag(.., served) = section {
                unmanaged.extend((is_program && !served.upgrades).then_some(site));
                reported.extend(report.map(|report| (site, (served, report.at))));
            }
        }
        let asked = sites.iter().filter(|site| {
            let expected = override_at(overrides, site).map_or(digest, |it| it.digest);
            let known = reported.get(&site.key).map(|(served, _)| served).filter(|it| it.expected == expected);
            let is_changing = known.is_some_and(|it| !it.fails && (it.served != expected || !it.stored));
            overviews.get(&site.key).is_some_and(|it| !it.here && reach.asks(it, known.is_some(), is_changing))
        });
        let (asked, request) = (asked.map(|site| site.key).collect(), (project.scope, name.clone(), tag.clone()));
        let mut answers =
            ROUND.call_many(&*self.clock, asked, |site| self.site.call(&SERVED_TAG, site, &request)).await;
        answers.insert(self.site.records().present().me(), Ok(self.served_here(name, tag).await?));
        let rows = sites.into_iter().map(|site| {
            let (winner, overview) = (override_at(overrides, &site), overviews.get(&site.key).filter(|it| !it.here));
            let (served, as_of) = reported.remove(&site.key).filter(|_| !answers.contains_key(&site.key)).unzip();
            let answer = answers.remove(&site.key).or(served.map(Ok));
            let expected = winner.map_or(digest, |it| it.digest);
            let answered = answer.as_ref().and_then(|it| it.as_ref().ok());
            let is_unmanaged = answered.map_or(unmanaged.contains(&site.key), |it| is_program && !it.upgrades);
            let (state, reason) = match &answer {
                _ if is_unmanaged => (State::Unmanaged, Some("it does not upgrade itself".into())),
                Some(Ok(answer)) => answer.state(expected, winner.is_some()),
                Some(Err(site::rpc::CallError::Unreachable(_))) => (State::Unknown, Some("it did not answer".into())),
                Some(Err(error)) => (State::Unknown, Some(error.to_string())),
                None if overview.is_some_and(SiteOverview::may_answer) => {
                    (State::Unknown, Some("it has not reported on this tag".into()))
                }
                None => (State::Offline, Some("it can't be reached, and may serve an earlier version".into())),
            };
            let ServedTag { served, stored, in_use, in_use_stale, .. } =
                answer.and_then(Result::ok).filter(|_| !is_unmanaged).unwrap_or_default();
            TagSite {
                region: site.region().to_owned(),
                site: site.name,
                state,
                site_state: overview.map_or(SiteState::Online, SiteOverview::state),
                expected,
                overridden: winner.is_some(),
                override_id: winner.map(|it| it.id),
                served,
                stored,
                reason,
                last_contact: overview.and_then(|it| it.last_contact),
                in_use,
                in_use_stale,
                as_of,
            }
        });
        Ok(rows.collect())
    }

    /// The rows of the sites that never get the program's image.
    async fn sites_without_program(
        &self,
        listed: &[TagSite],
        overviews: &BTreeMap<NodeKey, SiteOverview>,
        filter: Option<&SiteFilter>,
    ) -> Vec<TagSite> {
        let (view, listed) =
            (self.content.placement_view().await, BTreeSet::from_iter(listed.iter().map(|it| &it.site)));
        let others = view.sites().iter().filter(|site| {
            !listed.contains(&site.name) && filter.is_none_or(|it| it.selects(&site.name, &site.labels))
        });
        let row = |site: &protocol::placement::PlacedSite| TagSite {
            site: site.name.clone(),
            region: site.region().to_owned(),
            state: State::Unmanaged,
            site_state: overviews.get(&site.key).map_or(SiteState::Unknown, SiteOverview::state),
            expected: None,
            overridden: false,
            override_id: None,
            served: None,
            stored: false,
            reason: Some("it does not carry the project system".into()),
            last_contact: overviews.get(&site.key).and_then(|it| it.last_contact),
            in_use: None,
            in_use_stale: false,
            as_of: None,
        };
        others.map(row).collect()
    }

    /// The version of a tag that each site serves, and those that it reports in use.
    pub async fn tag_sites(
        &self,
        (permit, release, fleet): (&ProjectPermit, Option<&ProjectPermit>, Option<&FleetPermit>),
        (name, tag): (&RepositoryName, &Tag),
        reach: Reach,
        filter: Option<&SiteFilter>,
    ) -> Result<TagSites, ArtifactError> {
        proven(permit, Permission::new(Resource::Repository, Verb::Pull), name)?;
        if permit.project().proxied.is_some() {
            return Err(
                resources::invalid("the tags of a proxy cache follow its upstream: see `portolan rollout`").into()
            );
        }
        let current = self.tag_versions(name, tag)?;
        let (digest, overrides) = (current.digest, &current.overrides);
        if digest.is_none() && overrides.is_empty() {
            return Err(ArtifactError::UnknownArtifact);
        }
        let previous = self.previous_version(name, tag).await?;
        let known = (&self.site_overviews().await, reach);
        let mut sites = self.served_at_sites(permit.project(), &current, known, filter).await?;
        if is_program_tag(name, tag) && fleet.is_some() {
            sites.extend(self.sites_without_program(&sites, known.0, filter).await);
        }
        sites.iter_mut().filter(|_| release.is_none()).for_each(|site| site.region.clear());
        let (usage, project) = (Permission::new(Resource::Log, Verb::List), AccessTarget::Project(permit.name()));
        if !self.model.read(|snapshot| rights::allows(snapshot, permit.holder(), usage, project)) {
            sites.iter_mut().for_each(|it| (it.in_use, it.in_use_stale) = (None, false));
        }
        let mut named: BTreeSet<_> = overrides.iter().map(|it| it.digest).chain([digest, previous]).flatten().collect();
        named.extend(sites.iter().flat_map(|it| it.in_use.iter().flatten().chain(&it.served)));
        let versions = self.version_names(name, tag, named)?;
        let overrides = overrides.iter().filter(|_| release.is_some()).map(super::kind::to_response).collect();
        Ok(TagSites {
            repository: name.to_string(),
            tag: tag.to_string(),
            digest,
            previous,
            versions,
            overrides,
            sites,
        })
    }
}
