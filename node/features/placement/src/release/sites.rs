//! The version of a tag that each site serves, by the site's report or its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_types::release::{TagSite, TagSiteState as State, TagSites};
use api_types::sites::{SiteOverview, SiteState};
use auth::policy::{AccessTarget, Permission, ProjectPermit, Resource, Verb, rights};
use content::{ArtifactError, proven};
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::placement::override_at;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, Reference, RepositoryName, Tag};
use registry::PullObstacle;
use serde::{Deserialize, Serialize};
use site::SiteFilter;
use site::rpc::{Callers, FanOut, Message, PeerProtocol, PeerProtocols, Route};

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
}

impl ServedTag {
    fn state(&self, expected: Option<Digest>, is_overridden: bool) -> (State, Option<String>) {
        match self.obstacle.clone() {
            _ if self.expected != expected => (State::Changing, Some("the change has not reached it yet".into())),
            obstacle if self.fails => (State::Failing, obstacle),
            obstacle if self.served != expected || is_overridden && !self.stored => (State::Changing, obstacle),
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
        let expected =
            registry.override_here(name, tag)?.and_then(|it| it.digest).or(registry.newest_version(name, tag)?);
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
        for (name, tag) in BTreeSet::from_iter(overridden.chain(wanted.into_iter().take(REPORTED_TAGS))) {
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

    /// The tag at each site. Within `reach`, a site is asked unless it has reported on the expected version.
    pub(crate) async fn served_at_sites(
        &self,
        project: &ProjectEntry,
        (name, tag): (&RepositoryName, &Tag),
        (overviews, reach): (&BTreeMap<NodeKey, SiteOverview>, Reach),
        filter: Option<&SiteFilter>,
    ) -> Result<Vec<TagSite>, ArtifactError> {
        let (digest, overrides) = (self.registry.newest_version(name, tag)?, self.registry.overrides_of(name, tag)?);
        let (mut sites, received) = (self.serving_sites(project, name).await, self.received_reports());
        sites.retain(|site| filter.is_none_or(|it| it.selects(&site.name, &site.labels)));
        let mut reported = BTreeMap::new();
        for (site, section) in self.reported_sections(&Section::tag_key(project.scope, name, tag))? {
            let report = received
                .get(&site)
                .filter(|it| it.is_current() && overviews.get(&site).is_some_and(|it| it.is_online()));
            if let (Some(report), Section::Tag(.., served)) = (report, section) {
                reported.insert(site, (served, report.at));
            }
        }
        let asked = sites.iter().filter(|site| {
            let expected = override_at(&overrides, site).map_or(digest, |it| it.digest);
            let is_known = reported.get(&site.key).is_some_and(|(served, _)| served.expected == expected);
            overviews.get(&site.key).is_some_and(|it| !it.here && reach.asks(it, is_known))
        });
        let (asked, request) = (asked.map(|site| site.key).collect(), (project.scope, name.clone(), tag.clone()));
        let mut answers =
            ROUND.call_many(&*self.clock, asked, |site| self.site.call(&SERVED_TAG, site, &request)).await;
        answers.insert(self.site.records().present().me(), Ok(self.served_here(name, tag).await?));
        let rows = sites.into_iter().map(|site| {
            let (winner, overview) = (override_at(&overrides, &site), overviews.get(&site.key).filter(|it| !it.here));
            let (served, as_of) = reported.remove(&site.key).filter(|_| !answers.contains_key(&site.key)).unzip();
            let answer = answers.remove(&site.key).or(served.map(Ok));
            let expected = winner.map_or(digest, |it| it.digest);
            let (state, reason) = match &answer {
                Some(Ok(answer)) => answer.state(expected, winner.is_some()),
                Some(Err(site::rpc::CallError::Unreachable(_))) => (State::Unknown, Some("it did not answer".into())),
                Some(Err(error)) => (State::Unknown, Some(error.to_string())),
                None if overview.is_some_and(SiteOverview::may_answer) => {
                    (State::Unknown, Some("it has not reported on this tag".into()))
                }
                None => (State::Offline, Some("it can't be reached, and may serve an earlier version".into())),
            };
            let ServedTag { served, stored, in_use, in_use_stale, .. } =
                answer.and_then(Result::ok).unwrap_or_default();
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

    /// The version of a tag that each site serves, and those that it reports in use.
    pub async fn tag_sites(
        &self,
        (permit, release): (&ProjectPermit, Option<&ProjectPermit>),
        (name, tag): (&RepositoryName, &Tag),
        metered: bool,
        filter: Option<&SiteFilter>,
    ) -> Result<TagSites, ArtifactError> {
        proven(permit, Permission::new(Resource::Repository, Verb::Pull), name)?;
        if permit.project().proxied.is_some() {
            return Err(
                resources::invalid("the tags of a proxy cache follow its upstream: see `portolan rollout`").into()
            );
        }
        let (digest, overrides) = (self.registry.newest_version(name, tag)?, self.registry.overrides_of(name, tag)?);
        if digest.is_none() && overrides.is_empty() {
            return Err(ArtifactError::UnknownArtifact);
        }
        let previous = self.previous_version(name, tag).await?;
        let known = (&self.site_overviews().await, Reach::of(metered));
        let mut sites = self.served_at_sites(permit.project(), (name, tag), known, filter).await?;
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
