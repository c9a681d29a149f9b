//! Rollouts of tags that differ by site, and the status of the tags in a list.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api_types::fleet::{OverrideRollout, Rollout, RolloutSite, RolloutState as State};
use api_types::inspect::RepositoryTag;
use api_types::release::{TagReach, TagSite, TagSiteState, TagStatus};
use auth::policy::{AdminPermit, ProjectPermit};
use content::{ArtifactError, proven};
use model::ProjectEntry;
use protocol::record::ScopeId;
use protocol::{Reference, RepositoryName, Tag, Timestamp};
use registry::PullObstacle;
use site::SiteFilter;
use site_state::{Reach, Survey};
use storage::error::InternalError;

use super::survey::{Rollouts, tally};
use super::{MAX_RECENT, NAMED, RolloutQuery};
use crate::Placement;
use crate::release::program::is_program_tag;

/// A site's row in the rollout of the version that it should serve; `None` if it does not count.
fn to_row(site: TagSite) -> Option<RolloutSite> {
    let state = match site.state {
        TagSiteState::Serving => State::Stored,
        TagSiteState::Changing => State::Waiting,
        TagSiteState::Failing => State::Failing,
        TagSiteState::Offline => State::Offline,
        TagSiteState::Unknown => State::Unknown,
        TagSiteState::Unmanaged => return None,
    };
    let TagSite { site, region, site_state, expected, overridden, withdrawn, reason, last_contact, as_of, .. } = site;
    let override_digest = expected.filter(|_| overridden).map(|it| it.to_string());
    let missing_bytes = (state == State::Stored).then_some(0);
    Some(RolloutSite {
        site,
        region,
        state,
        site_state,
        override_digest,
        withdrawn,
        reason,
        last_contact,
        missing_bytes,
        bytes_per_second: None,
        until: None,
        as_of,
    })
}

impl Placement {
    /// The time at which an override of a tag was last set or ended.
    fn last_override(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        tag: &Tag,
    ) -> Result<Option<Timestamp>, InternalError> {
        let mut last = self.registry.overrides_of(name, tag)?.iter().map(|it| it.updated).max();
        for ended in self.ended_overrides(scope)? {
            // After a cut of the history, it may have been an override of any tag.
            if ended.last.is_none_or(|(it, _)| it.repository == name.path() && it.tag == tag.as_str()) {
                last = last.max(Some(ended.at.moment()));
            }
        }
        Ok(last)
    }

    /// Corrects the rollout of a tag that has, or had, overrides: stored bytes do not tell which version a site serves.
    pub(super) async fn with_overrides(
        &self,
        mut rollout: Rollout,
        project: &ProjectEntry,
        (name, tag): (&RepositoryName, &Tag),
        known: (&Survey<'_>, Reach),
        filter: Option<&SiteFilter>,
    ) -> Result<Rollout, ArtifactError> {
        if is_program_tag(name, tag) {
            let sites = self.served_at_sites(project, &self.tag_versions(name, tag)?, known, filter).await?;
            return Ok(Rollout { sites: sites.into_iter().filter_map(to_row).collect(), targeted: true, ..rollout });
        }
        let Some(changed) = self.last_override(project.scope, name, tag)? else { return Ok(rollout) };
        let mut rows: BTreeMap<_, _> = rollout.sites.drain(..).map(|row| (row.site.clone(), row)).collect();
        for site in self.served_at_sites(project, &self.tag_versions(name, tag)?, known, filter).await? {
            let (is_overridden, Some(served)) = (site.overridden, to_row(site)) else { continue };
            let is_silent = matches!(served.state, State::Offline | State::Unknown);
            let is_unproven = |row: &RolloutSite| {
                row.state == State::Stored && served.state != State::Stored && !(is_silent && row.as_of > Some(changed))
            };
            if is_overridden || rows.get(&served.site).is_some_and(is_unproven) {
                rows.insert(served.site.clone(), served);
            }
        }
        Ok(Rollout { sites: rows.into_values().collect(), ..rollout })
    }

    /// The newest canaries and holds at their sites, and the number of older ones.
    #[base::boxed]
    pub(super) async fn override_rollouts<'a>(
        &self,
        survey: &Survey<'a>,
        query: RolloutQuery<'a>,
    ) -> Result<(Vec<OverrideRollout>, u64), ArtifactError> {
        let mut all: Vec<(_, RepositoryName, Tag, _)> = self.model.read(|snapshot| {
            let named = snapshot.tag_overrides().all().filter_map(|(scope, it)| {
                let project = snapshot.project_of(scope)?.clone();
                let name =
                    format!("{}/{}", project.name, it.repository).parse().ok().filter(|it| query.includes(it))?;
                Some((project, name, it.tag.parse().ok()?, it.clone()))
            });
            named.collect()
        });
        all.sort_by_key(|(.., it)| (it.hold, Reverse(it.updated)));
        let (more, mut rollouts) = (all.len().saturating_sub(MAX_RECENT) as u64, Vec::new());
        for (project, name, tag, it) in all.into_iter().take(MAX_RECENT) {
            let (Some(digest), Ok(own)) = (it.digest, SiteFilter::parse(&it.sites)) else { continue };
            let (known, filter) = ((survey, Reach::Here), query.sites.or(Some(&own)));
            let mut sites = self.served_at_sites(&project, &self.tag_versions(&name, &tag)?, known, filter).await?;
            sites.retain(|site| site.override_id == Some(it.id));
            if !sites.is_empty() {
                let version_tags = self.version_names(&name, &tag, [digest].into())?.into_values().flatten().collect();
                let rollout = Rollout {
                    repository: name.to_string(),
                    tag: Some(it.tag),
                    digest: digest.to_string(),
                    pushed: it.updated,
                    targeted: true,
                    sites: sites.into_iter().filter_map(to_row).collect(),
                    ..Rollout::default()
                };
                let rollout = tally(rollout, Some(NAMED));
                rollouts.push(OverrideRollout { at: it.sites, hold: it.hold, version_tags, rollout });
            }
        }
        Ok((rollouts, more))
    }

    /// Gives each of a page of tags its status, apart from scans. The reach comes from reports.
    #[base::boxed]
    pub async fn add_tag_status(
        &self,
        (permit, admin): (&ProjectPermit, Option<&AdminPermit>),
        name: &RepositoryName,
        tags: &mut [RepositoryTag],
    ) -> Result<(), ArtifactError> {
        proven(permit, artifacts::READ_ARTIFACT, name)?;
        let (digests, mut reach) = (Vec::from_iter(tags.iter().map(|it| it.digest)), BTreeMap::new());
        if admin.is_some() {
            let view = self.content.placement_view().await;
            let mut releases = self.releases(&view, permit.project(), name, Some(&digests)).await?;
            releases.retain(|it| !it.rules.is_empty() && digests.contains(&it.image.digest));
            if !releases.is_empty() {
                self.reports.refresh().await;
            }
            let mut tagged = Vec::new();
            for tag in tags.iter() {
                let release = releases.iter().find(|it| it.image.digest == tag.digest);
                if let Some((release, tag)) = release.zip(tag.name.parse().ok()) {
                    tagged.push(self.under_tag(release.clone(), tag)?);
                }
            }
            let fleet = admin.map(|permit| &**permit);
            let survey = Rollouts::new(self, &view, Reach::Here, fleet, &|other| other == name).await?;
            let rollouts =
                survey.rollouts(tagged.iter().map(|it| (&**permit.project(), it)).collect(), None, 0).await?;
            for Rollout { tag, stored, total, targeted, .. } in rollouts {
                reach.extend(tag.filter(|_| targeted).map(|tag| (tag, TagReach { stored, total })));
            }
        }
        let immutable = self.projects.immutable_tags(name);
        for tag in tags {
            let version = match self.gates.guarded_scope(name) {
                Some(_) => self
                    .registry
                    .availability(name, &Reference::Digest(tag.digest), &BTreeSet::new())
                    .await?
                    .versions
                    .pop(),
                None => None,
            };
            let overrides = tag.name.parse().map_or(Ok(Vec::new()), |tag| self.registry.overrides_of(name, &tag))?;
            tag.status = Some(TagStatus {
                blocked: version.as_ref().is_some_and(|it| matches!(it.obstacle, Some(PullObstacle::Blocked))),
                refusal: version.and_then(|it| it.refusal).map(|it| it.reason),
                immutable: immutable.rule_for(name, &tag.name).is_some(),
                overrides: overrides.len() as u64,
                scan_overview: None,
                reach: reach.get(&tag.name).copied(),
            });
        }
        Ok(())
    }
}
