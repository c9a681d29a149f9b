//! The rollout of an image: the sites at which it belongs, and its state at each.

mod survey;
mod tags;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use api_types::fleet::{RecentRollouts, Rollout, RolloutState};
use auth::policy::{FleetPermit, Permission, ProjectPermit};
use content::{ArtifactError, ManifestError, PlacementView, proven};
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::placement::{PlacedImage, PlacementRule};
use protocol::release::ReleaseKind;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use site::SiteFilter;
use site_state::Reach;

use crate::Placement;
use crate::sync::cached::bare_image;
use survey::{Rollouts, tally};

/// Rollouts in a list: by default, and at most.
const RECENT: usize = 5;
const MAX_RECENT: usize = 50;

/// The most tags of an image among which its leading one is chosen.
const MAX_TAGS: usize = 100;

/// Sites that a rollout in a list names.
const NAMED: usize = 5;

/// The options of a rollout for those who may view the fleet.
#[derive(Debug)]
pub struct RolloutOptions {
    /// The right to see policies and errors.
    pub permit: FleetPermit,
    /// The sites to count, in place of those that policies select.
    pub sites: Option<SiteFilter>,
}

/// The way in which one rollout is counted.
#[derive(Clone, Copy, Debug, Default)]
pub struct RolloutView {
    /// The sites that may be asked.
    pub reach: Reach,
    /// Whether an image that is named by its digest is counted as in the list of rollouts.
    pub is_release: bool,
    /// Whether all sites of the project count, and not only those to which policies send the image.
    pub at_all_sites: bool,
}

/// The filters of a list of rollouts.
#[derive(Clone, Copy, Debug, Default)]
pub struct RolloutQuery<'a> {
    /// The name of a project.
    pub project: Option<&'a str>,
    /// A substring of the repository's name.
    pub repository: Option<&'a str>,
    /// The sites to count, in place of those that policies select.
    pub sites: Option<&'a SiteFilter>,
    /// The maximum number of rollouts.
    pub limit: Option<usize>,
}

impl RolloutQuery<'_> {
    fn includes(&self, name: &RepositoryName) -> bool {
        self.project.is_none_or(|project| name.project().as_str() == project)
            && self.repository.is_none_or(|part| name.as_str().contains(part))
    }
}

/// An image with the rules that select it.
#[derive(Clone, Debug)]
struct Release<'a> {
    name: RepositoryName,
    image: PlacedImage,
    rules: Vec<&'a PlacementRule>,
    /// The tag for which the sites are counted. Without one, they count if they store the image.
    tag: Option<Tag>,
    /// The time at which that tag was set. An earlier report does not show that a site knows it.
    tagged: Option<Timestamp>,
}

/// Whether a rule sends images without waiting for a pull.
pub(crate) fn sends(rule: &PlacementRule) -> bool {
    rule.is_active() && !rule.depends_on_pulls()
}

/// Narrows the rollout of a tag to the sites that an override gives this version.
#[must_use]
pub fn under_override(mut rollout: Rollout, version: &str) -> Rollout {
    rollout.sites.retain(|site| site.override_digest.as_deref() == Some(version));
    tally(rollout, None)
}

impl Placement {
    /// The rollout of one image.
    pub async fn rollout(
        &self,
        (permit, permission): (&ProjectPermit, Permission),
        (name, reference): (&RepositoryName, &Reference),
        RolloutView { reach, is_release, at_all_sites }: RolloutView,
        options: Option<&RolloutOptions>,
    ) -> Result<Rollout, ArtifactError> {
        proven(permit, permission, name)?;
        let (view, project) = (self.content.placement_view().await, permit.project());
        let release = self.find_release(&view, project, name, reference).await?;
        // The name may have passed to another project while this was queued.
        let scope = self.model.read(|snapshot| snapshot.project(&name.project()).map(|it| it.scope));
        let release = release.filter(|_| scope == Some(project.scope)).ok_or(ArtifactError::UnknownArtifact)?;
        let release = if at_all_sites { Release { rules: Vec::new(), ..release } } else { release };
        let release = match reference {
            Reference::Tag(tag) => self.under_tag(release, tag.clone())?,
            Reference::Digest(digest) if is_release && release.image.digest == *digest => {
                self.under_leading_tag(release)?
            }
            Reference::Digest(_) => release,
        };
        if !release.rules.is_empty() {
            self.reports.refresh().await;
        }
        let fleet = options.map(|options| &options.permit);
        let survey = Rollouts::new(self, &view, reach, fleet, &|other| other == name).await?;
        let filter = options.and_then(|it| it.sites.as_ref());
        let mut rollout =
            survey.rollout(project, &release, &survey.audience(project, &release, filter)?, filter).await?;
        let storing = rollout.sites.iter().filter(|site| site.state == RolloutState::Stored && !site.region.is_empty());
        rollout.stored_regions = BTreeSet::from_iter(storing.map(|site| &site.region)).len() as u64;
        // Labels are not for everybody who may pull.
        rollout.sites.iter_mut().filter(|_| options.is_none()).for_each(|site| site.region.clear());
        Ok(tally(rollout, None))
    }

    /// The newest images that policies send to sites, and the tag overrides, by the sites' reports.
    pub async fn recent_rollouts(
        &self,
        permit: &FleetPermit,
        query: RolloutQuery<'_>,
    ) -> Result<RecentRollouts, ArtifactError> {
        self.reports.refresh().await;
        let (view, limit) = (self.content.placement_view().await, query.limit.unwrap_or(RECENT).clamp(1, MAX_RECENT));
        // After a timeout the previous comparison counts: reading a large repository here would take as long as comparing it.
        self.catch_up().await;
        let (mut names, mut newest) = (self.repositories_by_release(), Vec::new());
        names.retain(|name| query.includes(name));
        for name in names.iter().take(limit) {
            let Some(project) = self.model.read(|snapshot| snapshot.project(&name.project()).cloned()) else {
                continue;
            };
            let only = self.newest_selected(name);
            let mut releases = self.releases(&view, &project, name, only.as_deref()).await?;
            releases.retain(|it| !it.rules.is_empty());
            let has_others = releases.iter().any(|it| it.image.release.kind != ReleaseKind::BuildCache);
            releases.retain(|it| !has_others || it.image.release.kind != ReleaseKind::BuildCache);
            let sent = BTreeSet::from_iter(releases.iter().map(|it| it.image.digest));
            releases.retain(|it| !it.image.release.part_of.iter().any(|index| sent.contains(index)));
            newest.extend(releases.into_iter().map(|it| (project.clone(), it)));
            newest.sort_by_key(|(_, release)| Reverse(release.image.pushed));
            newest.truncate(limit);
        }
        for (_, release) in &mut newest {
            *release = self.under_leading_tag(release.clone())?;
        }
        if let Some((name, tag)) = self.program_tag().filter(|(name, _)| query.includes(name))
            && let Some(project) = self.model.read(|snapshot| snapshot.project(&name.project()).cloned())
            && let Some(mut release) = self.find_release(&view, &project, &name, &Reference::Tag(tag.clone())).await?
        {
            release.image.tags = vec![tag.to_string()];
            newest.retain(|(_, it)| it.name != name);
            newest.push((project, self.under_tag(release, tag)?));
        }
        let is_listed = |name: &RepositoryName| newest.iter().any(|(_, it)| it.name == *name);
        let survey = Rollouts::new(self, &view, Reach::Here, Some(permit), &is_listed).await?;
        let mut rollouts =
            survey.rollouts(newest.iter().map(|(project, it)| (&**project, it)).collect(), query.sites, NAMED).await?;
        rollouts.retain(|it| it.targeted);
        let (overrides, more_overrides) = self.override_rollouts(&survey.survey, query).await?;
        Ok(RecentRollouts { rollouts, overrides, more_overrides })
    }

    /// The reasons, as a rollout gives them, why a site lacks these images. Those that no policy sends there have none.
    #[base::boxed]
    pub async fn reasons_at(
        &self,
        site: NodeKey,
        images: Vec<(RepositoryName, Digest)>,
    ) -> Result<Vec<Option<String>>, ArtifactError> {
        let (view, mut reasons) = (self.content.placement_view().await, Vec::new());
        if view.is_empty() || images.is_empty() {
            return Ok(vec![None; images.len()]);
        }
        self.reports.refresh().await;
        let survey = Rollouts::new(self, &view, Reach::Here, None, &|_| false).await?;
        for (name, digest) in images {
            let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned());
            let project = project.ok_or(ArtifactError::UnknownRepository)?;
            let releases = self.releases(&view, &project, &name, Some(std::slice::from_ref(&digest))).await?;
            let release = releases.iter().find(|it| it.image.digest == digest);
            reasons.push(match release {
                Some(release) => survey.reason_at(site, &project, release).await?,
                None => None,
            });
        }
        Ok(reasons)
    }

    /// Whether a policy sends an image, or the one that it is a part of, to sites without waiting for a pull.
    pub(crate) async fn is_sent_by_policy(
        &self,
        project: &ProjectEntry,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<bool, ArtifactError> {
        let view = self.content.placement_view().await;
        let release = self.find_release(&view, project, name, &Reference::Digest(digest)).await?;
        Ok(release.is_some_and(|release| !release.rules.is_empty()))
    }

    /// A release as it counts for one of its tags.
    fn under_tag<'a>(&self, release: Release<'a>, tag: Tag) -> Result<Release<'a>, ArtifactError> {
        let tagged = self.registry.valid_versions(&release.name, &tag)?.first().map(|(_, at)| *at);
        Ok(Release { tag: Some(tag), tagged, ..release })
    }

    /// A release as it counts for the tag that sites are the most likely to differ on: one with overrides, else the newest.
    fn under_leading_tag<'a>(&self, release: Release<'a>) -> Result<Release<'a>, ArtifactError> {
        let mut ranked = Vec::new();
        for tag in self.store.meta().tags_of(&release.name, &release.image.digest, MAX_TAGS)? {
            let has_overrides = !self.registry.overrides_of(&release.name, &tag.name)?.is_empty();
            ranked.push((has_overrides, tag.pushed, Reverse(tag.name)));
        }
        match ranked.into_iter().max() {
            Some((.., Reverse(tag))) => self.under_tag(release, tag),
            None => Ok(release),
        }
    }

    /// The images of a repository, if any rule sends some of it. `only` is as in [`Placement::inventory_for`].
    async fn releases<'a>(
        &self,
        view: &'a PlacementView,
        project: &ProjectEntry,
        name: &RepositoryName,
        only: Option<&[Digest]>,
    ) -> Result<Vec<Release<'a>>, ArtifactError> {
        let mut rules = view.rules().of_project(project);
        rules.retain(|rule| sends(rule) && rule.covers_repository(name.path()));
        if rules.is_empty() {
            return Ok(Vec::new());
        }
        let images = self.inventory_for(view.rules(), name, only).await?.images;
        let mut selecting = vec![Vec::new(); images.len()];
        for rule in rules {
            for (rules, mismatch) in selecting.iter_mut().zip(rule.mismatches(&images, self.clock.now())) {
                rules.extend(mismatch.is_none().then_some(rule));
            }
        }
        Ok(images
            .into_iter()
            .zip(selecting)
            .map(|(image, rules)| Release { name: name.clone(), tag: None, tagged: None, image, rules })
            .collect())
    }

    /// The image that a reference names. A platform's manifest or a signature stands for the image that it belongs to.
    async fn find_release<'a>(
        &self,
        view: &'a PlacementView,
        project: &ProjectEntry,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Release<'a>>, ArtifactError> {
        let unplaced = |digest, pushed| Release {
            name: name.clone(),
            image: bare_image(digest, pushed),
            rules: Vec::new(),
            tag: None,
            tagged: None,
        };
        let pushed = self.store.meta().artifact(name, reference)?;
        let Some(proxied) = self.cache.proxied(name).filter(|_| pushed.is_none()) else {
            let lineage = self.lineage(name, reference)?;
            let mut releases = self.releases(view, project, name, Some(lineage.as_slice())).await?;
            let found = lineage.iter().find_map(|digest| releases.iter().position(|it| it.image.digest == *digest));
            let found = found.map(|at| releases.swap_remove(at));
            return Ok(found.or_else(|| pushed.map(|it| unplaced(it.digest, it.pushed))));
        };
        let digest = match reference {
            Reference::Tag(tag) => self.cache.newest(&proxied, tag).map_err(ManifestError::from)?,
            Reference::Digest(digest) => Some(*digest),
        };
        // Policies may use either name of an image of Docker Hub.
        let mut found = Vec::new();
        for name in proxied.repositories() {
            found.extend(self.releases(view, project, name, None).await?);
        }
        let found = found.into_iter().filter(|it| Some(it.image.digest) == digest).reduce(|mut all, more| {
            all.rules.extend(more.rules);
            all.image.tags.extend(more.image.tags);
            all
        });
        Ok(found.or_else(|| self.cache.image(name, reference).map(|it| unplaced(it.digest, it.since))))
    }
}
