//! The version of a tag that each site serves, by the site's own answer.

use std::collections::BTreeMap;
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

/// A site's answer.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct ServedTag {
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

    /// Asks the sites that may be online, metered ones only with `metered`.
    pub(crate) async fn served_at_sites(
        &self,
        project: &ProjectEntry,
        (name, tag): (&RepositoryName, &Tag),
        metered: bool,
        filter: Option<&SiteFilter>,
    ) -> Result<Vec<TagSite>, ArtifactError> {
        let (digest, overrides) = (self.registry.newest_version(name, tag)?, self.registry.overrides_of(name, tag)?);
        let (mut sites, shown) = (self.serving_sites(project, name).await, self.site.shown().await.sites);
        sites.retain(|site| filter.is_none_or(|it| it.selects(&site.name, &site.labels)));
        let overviews: BTreeMap<NodeKey, SiteOverview> =
            shown.into_iter().filter(|it| !it.here).filter_map(|it| Some((it.node.parse().ok()?, it))).collect();
        let is_asked = |key: &NodeKey| overviews.get(key).is_some_and(|it| it.may_answer() && (metered || !it.metered));
        let (asked, request) =
            (sites.iter().map(|site| site.key).filter(is_asked).collect(), (project.scope, name.clone(), tag.clone()));
        let mut answers =
            ROUND.call_many(&*self.clock, asked, |site| self.site.call(&SERVED_TAG, site, &request)).await;
        answers.insert(self.site.records().present().me(), Ok(self.served_here(name, tag).await?));
        let rows = sites.into_iter().map(|site| {
            let (winner, overview, answer) =
                (override_at(&overrides, &site), overviews.get(&site.key), answers.remove(&site.key));
            let expected = winner.map_or(digest, |it| it.digest);
            let (state, reason) = match &answer {
                Some(Ok(answer)) => answer.state(expected, winner.is_some()),
                Some(Err(site::rpc::CallError::Unreachable(_))) => (State::Unknown, Some("it did not answer".into())),
                Some(Err(error)) => (State::Unknown, Some(error.to_string())),
                None if overview.is_some_and(SiteOverview::may_answer) => {
                    (State::Unknown, Some("it is metered, and was not asked".into()))
                }
                None => (State::Offline, Some("it can't be reached, and may serve an earlier version".into())),
            };
            let ServedTag { served, stored, in_use, in_use_stale, .. } =
                answer.and_then(Result::ok).unwrap_or_default();
            TagSite {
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
        let mut sites = self.served_at_sites(permit.project(), (name, tag), metered, filter).await?;
        let (usage, project) = (Permission::new(Resource::Log, Verb::List), AccessTarget::Project(permit.name()));
        if !self.model.read(|snapshot| rights::allows(snapshot, permit.holder(), usage, project)) {
            sites.iter_mut().for_each(|it| (it.in_use, it.in_use_stale) = (None, false));
        }
        let mut named: std::collections::BTreeSet<_> =
            overrides.iter().map(|it| it.digest).chain([digest, previous]).flatten().collect();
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
