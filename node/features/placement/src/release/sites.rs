//! The version of a tag that each site serves, by the site's report or its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::release::{TagSite, TagSiteState as State, TagSites, UpgradeState, UpgradeStatus};
use api_types::sites::{SiteOverview, SiteState};
use auth::policy::{AccessTarget, FleetPermit, Permission, ProjectPermit, Resource, Verb, rights};
use content::{ArtifactError, proven};
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, override_at};
use protocol::record::ScopeId;
use protocol::record::governed::TagOverride;
use protocol::{Digest, Reference, RepositoryName, Tag};
use registry::PullObstacle;
use site::SiteFilter;
use site_state::standing::{self, TagFacts, TagStanding};
use site_state::{Known, LocalTags, Reach, ServedTag, Survey, TagQuery};

use super::program::is_program_tag;
use crate::Placement;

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
    withdrawn: Vec<Digest>,
}

/// A tag at one site, with the verdict.
pub(super) struct JudgedTag {
    pub(super) expected: Option<Digest>,
    pub(super) override_id: Option<u32>,
    known: Known<Arc<ServedTag>>,
    pub(super) standing: TagStanding,
}

/// The program's own tag. Whoever may pull reads it, so it has none of a failed version's output.
fn served_program(expected: Option<Digest>, status: UpgradeStatus) -> ServedTag {
    let is_current = status.wanted == expected;
    let UpgradeStatus { version, image: served, state, reason, .. } = status;
    let reason = if is_current { reason } else { Some("the upgrade has not begun".into()) };
    let fails = is_current && matches!(state, UpgradeState::Failed | UpgradeState::Refused);
    // Without `stored`, a site that has to change does not count as serving.
    let stored = is_current && state == UpgradeState::Current;
    let obstacle = reason.filter(|_| !stored).map(|reason| format!("{version} is confirmed; {reason:.1000}"));
    ServedTag { expected, served, stored, obstacle, fails, upgrades: true, ..ServedTag::default() }
}

impl Placement {
    pub(crate) async fn served_tag_here(&self, name: &RepositoryName, tag: &Tag) -> Result<ServedTag, ArtifactError> {
        // What a site reports as served has to outlast a restart, and a later block.
        if self.registry.override_here(name, tag)?.is_some() {
            self.registry.review_changeover(name, tag).await.ok();
        }
        self.served_after_review(name, tag).await
    }

    async fn served_after_review(&self, name: &RepositoryName, tag: &Tag) -> Result<ServedTag, ArtifactError> {
        let registry = &self.registry;
        let expected = self.expected_version(name, tag)?;
        if is_program_tag(name, tag) {
            return Ok(self.upgrade_status().map(|it| served_program(expected, it)).unwrap_or_default());
        }
        let pull =
            registry.availability(name, &Reference::Tag(tag.clone()), &registry.platforms_here(name).await?).await?;
        let lacks_replacement = registry.replace_withdrawn(name, tag).await?;
        let falls_back = registry.is_stale(name, tag) || pull.offline.is_ok() && !registry.can_store();
        let served = match pull.online() {
            Ok(digest) => Some(digest),
            Err(_) if falls_back || lacks_replacement => pull.offline.clone().ok(),
            Err(why) => pull.versions.first().filter(|_| why.is_download()).map(|it| it.digest),
        };
        let (obstacle, failure) = match expected {
            Some(digest) => (registry.obstacle_here(name, digest).await?, self.override_failure(name, digest)),
            None => (Some(PullObstacle::Unknown), None),
        };
        let (in_use, stale) = self.running_versions(name).unzip();
        let stored = served.is_some() && pull.unmet_need().is_none() && pull.offline.ok() == served;
        let fails = obstacle.as_ref().is_some_and(|it| {
            if it.is_download() { !stored && failure.is_some() } else { !matches!(it, PullObstacle::CatchingUp) }
        });
        Ok(ServedTag {
            expected,
            served,
            stored,
            fails,
            obstacle: obstacle
                .map(|it| format!("{:.1000}", failure.map_or_else(|| it.to_string(), |why| format!("{it}: {why}")))),
            in_use: in_use.map(|all| all.into_iter().take(MAX_IN_USE).collect()),
            in_use_stale: stale == Some(true),
            upgrades: false,
        })
    }

    /// The overridden and the newest wanted tags for this site's report.
    pub(crate) async fn served_tags_here(&self) -> LocalTags {
        self.registry.review_changeovers().await.ok();
        let (changeovers, wanted) = (self.registry.changeovers(), self.wanted_tags());
        let mut is_truncated =
            wanted.len() > REPORTED_TAGS || !changeovers.as_ref().is_ok_and(|all| all.len() <= REPORTED_OVERRIDES);
        let mut changeovers = changeovers.unwrap_or_default();
        changeovers.sort_by_key(|it| it.ended.is_some());
        let overridden = changeovers.into_iter().take(REPORTED_OVERRIDES).map(|it| (it.repository, it.tag));
        let mut tags = Vec::new();
        let wanted = wanted.into_iter().take(REPORTED_TAGS).chain(self.program_tag());
        for (name, tag) in BTreeSet::from_iter(overridden.chain(wanted)) {
            let scope = self.model.read(|snapshot| snapshot.project_of_repository(&name).map(|it| it.scope));
            match (scope, self.served_after_review(&name, &tag).await) {
                (Some(scope), Ok(served)) => tags.push((scope, name, tag, served)),
                (None, _) | (_, Err(_)) => is_truncated = true,
            }
            tokio::task::yield_now().await;
        }
        LocalTags { tags, is_truncated }
    }

    pub(crate) fn tag_versions<'a>(
        &self,
        name: &'a RepositoryName,
        tag: &'a Tag,
    ) -> Result<TagVersions<'a>, ArtifactError> {
        let (digest, overrides) = (self.registry.newest_version(name, tag)?, self.registry.overrides_of(name, tag)?);
        let withdrawn = self.store.meta().tag_line(name, tag)?.withdrawn.into_iter().map(|(it, _)| it).collect();
        Ok(TagVersions { name, tag, digest, overrides, withdrawn })
    }

    /// The tag at each of these sites, in their order.
    pub(super) async fn judge_tag(
        &self,
        (survey, reach): (&Survey<'_>, Reach),
        scope: ScopeId,
        current: &TagVersions<'_>,
        sites: &[PlacedSite],
    ) -> Result<Vec<JudgedTag>, ArtifactError> {
        let &TagVersions { name, tag, digest, ref overrides, ref withdrawn } = current;
        let expected = |site| override_at(overrides, site).map_or(digest, |it| it.digest);
        let surveyed = Vec::from_iter(sites.iter().map(|site| (site.key, expected(site))));
        let all = survey.tag(TagQuery { scope, name, tag, sites: &surveyed }, reach).await?;
        let is_program = is_program_tag(name, tag);
        let mut judged = Vec::new();
        for ((site, (_, expected)), known) in sites.iter().zip(surveyed).zip(all) {
            let override_id = override_at(overrides, site).map(|it| it.id);
            let facts = TagFacts { expected, is_overridden: override_id.is_some(), is_program, withdrawn };
            let standing = standing::with_tag(facts, known.last().map(|it| &**it), known.doubt());
            judged.push(JudgedTag { expected, override_id, known, standing });
        }
        Ok(judged)
    }

    /// The row of each site that may serve a tag.
    pub(crate) async fn served_at_sites(
        &self,
        project: &ProjectEntry,
        current: &TagVersions<'_>,
        (survey, reach): (&Survey<'_>, Reach),
        filter: Option<&SiteFilter>,
    ) -> Result<Vec<TagSite>, ArtifactError> {
        let mut sites = self.serving_sites(project, current.name).await;
        sites.retain(|site| filter.is_none_or(|it| it.selects(&site.name, &site.labels)));
        let judged = self.judge_tag((survey, reach), project.scope, current, &sites).await?;
        let rows = sites.into_iter().zip(judged).map(|(site, JudgedTag { expected, override_id, known, standing })| {
            let overview = survey.overviews().get(&site.key).filter(|it| !it.here);
            let last = known.last().filter(|_| standing.state != State::Unmanaged);
            let present = last.filter(|_| known.doubt().is_none());
            TagSite {
                region: site.region().to_owned(),
                site: site.name,
                state: standing.state,
                site_state: overview.map_or(SiteState::Online, SiteOverview::state),
                expected,
                overridden: override_id.is_some(),
                override_id,
                served: present.and_then(|it| it.served),
                last_served: last.filter(|_| present.is_none()).and_then(|it| it.served),
                withdrawn: standing.withdrawn.is_some(),
                stored: present.is_some_and(|it| it.stored),
                reason: standing.reason,
                last_contact: overview.and_then(|it| it.last_contact),
                in_use: present.and_then(|it| it.in_use.clone()),
                in_use_stale: present.is_some_and(|it| it.in_use_stale),
                as_of: known.as_of(),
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
        let row = |site: &PlacedSite| TagSite {
            site: site.name.clone(),
            region: site.region().to_owned(),
            state: State::Unmanaged,
            site_state: overviews.get(&site.key).map_or(SiteState::Unknown, SiteOverview::state),
            expected: None,
            overridden: false,
            override_id: None,
            served: None,
            last_served: None,
            withdrawn: false,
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
        let view = self.content.placement_view().await;
        let survey = self.states().survey(&view).await;
        let mut sites = self.served_at_sites(permit.project(), &current, (&survey, reach), filter).await?;
        if is_program_tag(name, tag) && fleet.is_some() {
            sites.extend(self.sites_without_program(&sites, survey.overviews(), filter).await);
        }
        sites.iter_mut().filter(|_| release.is_none()).for_each(|site| site.region.clear());
        let (usage, project) = (Permission::new(Resource::Log, Verb::List), AccessTarget::Project(permit.name()));
        if !self.model.read(|snapshot| rights::allows(snapshot, permit.holder(), usage, project)) {
            sites.iter_mut().for_each(|it| (it.in_use, it.in_use_stale) = (None, false));
        }
        let mut named: BTreeSet<_> = overrides.iter().map(|it| it.digest).chain([digest, previous]).flatten().collect();
        named.extend(sites.iter().flat_map(|it| it.in_use.iter().flatten().chain(&it.served).chain(&it.last_served)));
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
