//! The result of a pull that nobody has made yet. By default it asks no other site and no upstream.

use std::collections::{BTreeMap, BTreeSet};

use content::{ArtifactError, ImagePart, ImageParts, ManifestError};
use futures::future::BoxFuture;
use gates::{EvidenceSource, Refusal, RefusalKind};
use protocol::{Digest, Reference, RepositoryName};

use super::fallback::Fallback;
use super::needs::UnmetNeed;
use crate::Registry;

/// The cause of a failed pull.
#[derive(Clone, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum PullObstacle {
    /// By residency, or by the filters of a cache.
    #[error("{0}")]
    Excluded(String),
    #[error("this site has not caught up on the project")]
    CatchingUp,
    #[error("the repository has no such image")]
    Unknown,
    #[error("the upstream has deleted the tag")]
    DeletedUpstream,
    #[error("the image is blocked")]
    Blocked,
    #[error("not stored")]
    NotStored,
    #[error("partly stored")]
    PartlyStored,
    #[error("its index names an image that was never pushed")]
    NeverPushed,
    #[error("{0}")]
    NoPlatform(String),
    #[error("{}", .0.reason)]
    Refused(Refusal),
    /// The deployment itself may be pulled, but is of no use here.
    #[error("{0}")]
    Needs(UnmetNeed),
}

impl PullObstacle {
    /// Whether a download may end it.
    #[must_use]
    pub fn awaits_uplink(&self) -> bool {
        matches!(self, Self::CatchingUp | Self::NotStored | Self::PartlyStored)
            || matches!(self, Self::Refused(it) if it.kind != RefusalKind::Final)
            || matches!(self, Self::Needs(need) if need.awaits_uplink())
    }

    /// Whether only a download is outstanding.
    #[must_use]
    pub fn is_download(&self) -> bool {
        matches!(self, Self::NotStored | Self::PartlyStored) || matches!(self, Self::Needs(need) if need.is_download())
    }

    /// Joins the obstacle of a deployment's own parts with that of its images. The images take longer, so they come first.
    pub(super) fn with_need(own: Option<Self>, need: Option<UnmetNeed>) -> Option<Self> {
        let is_final = own.as_ref().is_some_and(|own| !own.awaits_uplink());
        need.filter(|_| !is_final).map(Self::Needs).or(own)
    }

    /// Its name in the API.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Excluded(_) => "excluded",
            Self::CatchingUp => "catching_up",
            Self::Unknown | Self::DeletedUpstream | Self::NeverPushed => "absent",
            Self::Blocked => "blocked",
            Self::NotStored | Self::PartlyStored | Self::Needs(_) => "not_stored",
            Self::NoPlatform(_) => "no_platform",
            Self::Refused(_) => "refused",
        }
    }
}

/// One version of a reference at this site.
#[derive(Debug)]
pub struct LocalVersion {
    /// Its manifest or index.
    pub digest: Digest,
    /// Its parts for the requested platforms.
    pub parts: ImageParts,
    /// The reason why it can't be pulled from this site's disk.
    pub obstacle: Option<PullObstacle>,
    /// For a deployment: an image that can't. That does not hinder a pull of the deployment.
    pub need: Option<UnmetNeed>,
    /// The block or gate that refuses it, or an image that it needs, at every site, also while it is not stored here.
    pub refusal: Option<Refusal>,
}

/// The result of a pull by an account that may only pull.
#[derive(Debug)]
pub struct Availability {
    /// The newest version, and then the one that is served in its place during an outage.
    pub versions: Vec<LocalVersion>,
    /// The result without the uplink.
    pub offline: Result<Digest, PullObstacle>,
    /// Whether the newest version is a deployment that waits for its images, so that the uplink makes no difference.
    pub waits: bool,
}

impl Availability {
    /// The result with the uplink. For an image that is not stored it is open: a pull fetches it, and then gates judge it.
    pub fn online(&self) -> Result<Digest, PullObstacle> {
        match (&self.offline, self.versions.first()) {
            (Err(PullObstacle::Excluded(_) | PullObstacle::CatchingUp | PullObstacle::DeletedUpstream), _)
            | (_, None) => self.offline.clone(),
            (Ok(earlier), Some(_)) if self.waits => Ok(*earlier),
            (_, Some(newest)) => newest.obstacle.clone().map_or(Ok(newest.digest), Err),
        }
    }

    /// For a deployment: an image of the version that is served without the uplink, which can't be pulled then.
    #[must_use]
    pub fn unmet_need(&self) -> Option<&UnmetNeed> {
        self.versions.last()?.need.as_ref()
    }

    /// The block or gate that refuses a pull with the uplink, as far as this site knows without fetching.
    #[must_use]
    pub fn refusal(&self) -> Option<&PullObstacle> {
        self.versions
            .first()?
            .obstacle
            .as_ref()
            .filter(|it| matches!(it, PullObstacle::Blocked | PullObstacle::Refused(_)))
    }
}

impl Registry {
    /// The result of a pull by machines of these platforms (none: all).
    pub fn availability<'a>(
        &'a self,
        name: &'a RepositoryName,
        reference: &'a Reference,
        platforms: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, Result<Availability, ArtifactError>> {
        self.availability_with(name, reference, platforms, EvidenceSource::Local)
    }

    /// The same. With [`EvidenceSource::Remote`] it first fetches the manifests and signatures that gates read.
    #[base::boxed]
    pub async fn availability_with(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        platforms: &BTreeSet<String>,
        source: EvidenceSource,
    ) -> Result<Availability, ArtifactError> {
        let (cache, mut digests, mut is_deleted) = (self.cache.proxied(name), Vec::new(), false);
        let mut waits = false;
        match reference {
            Reference::Digest(digest) => digests.push(*digest),
            Reference::Tag(tag) => {
                is_deleted = cache.as_ref().is_some_and(|cache| self.cache.is_tag_deleted(cache, tag));
                if let Some(overridden) = self.overridden_version(name, tag).await? {
                    digests.push(overridden);
                } else if let Some(newest) = self.newest_version(name, tag)? {
                    digests.push(newest);
                    let fallback = self.fallback_for(name, tag, newest).await?;
                    waits = fallback.as_ref().is_some_and(Fallback::ignores_uplink);
                    digests.extend(fallback.map(|it| it.digest));
                }
            }
        }
        let mut versions = Vec::new();
        for digest in digests {
            let parts = self.parts_for_gates(name, digest, platforms, source).await?;
            let refusal = self.gates.refusal_of(name, &parts, source).await?;
            let obstacle = self.gravest_obstacle(&parts, refusal.clone(), platforms.len());
            let need = self.unmet_need(&parts, source).await?;
            let refusal = need.iter().filter_map(UnmetNeed::refusal).chain(refusal).max_by_key(|it| it.kind);
            versions.push(LocalVersion { digest, parts, obstacle, need, refusal });
        }
        let excluded = self.projects.check_region(name).err().map(ManifestError::from);
        let excluded = excluded.or_else(|| cache.as_ref()?.check_included().err().map(ManifestError::from));
        let offline = match (excluded, versions.last()) {
            (Some(why), _) => Err(PullObstacle::Excluded(why.summary())),
            _ if self.site.is_catching_up() || self.model.is_behind_on(name) => Err(PullObstacle::CatchingUp),
            _ if is_deleted => Err(PullObstacle::DeletedUpstream),
            (None, Some(served)) => served.obstacle.clone().map_or(Ok(served.digest), Err),
            (None, None) => Err(if cache.is_some() { PullObstacle::NotStored } else { PullObstacle::Unknown }),
        };
        Ok(Availability { versions, offline, waits })
    }

    async fn parts_for_gates(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
        source: EvidenceSource,
    ) -> Result<ImageParts, ArtifactError> {
        let is_gated = || self.gates.guarded_scope(name).is_some_and(|scope| self.gates.has_enforced_gate(scope, name));
        let (fetches, mut tried) = (source == EvidenceSource::Remote && is_gated(), BTreeSet::new());
        loop {
            let image = self.content.pull_parts(name, digest, platforms).await?;
            let mut absent = BTreeMap::<_, Vec<_>>::new();
            for part in image.missing().filter(|part| fetches && part.is_manifest) {
                if (ImagePart { needed: None, ..*part }).is_judged() && tried.insert(part.digest) {
                    absent.entry(image.repository_of(part, name)).or_default().push(part.digest);
                }
            }
            let mut has_fetched = false;
            for (repository, digests) in absent {
                // Unlike a completion, this does not wait without a link, or for a manifest that has just failed.
                has_fetched = self.content.fetch_for_page(repository, &digests).await?;
                if !has_fetched {
                    break;
                }
            }
            if !has_fetched {
                return Ok(image);
            }
        }
    }

    /// The reason why an image, or one that it needs, can't be pulled from this site's disk. Its parts were listed for so
    /// many platforms.
    pub(super) async fn obstacle(
        &self,
        name: &RepositoryName,
        image: &ImageParts,
        platforms: usize,
    ) -> Result<Option<PullObstacle>, ManifestError> {
        let refusal = self.gates.refusal_of(name, image, EvidenceSource::Local).await?;
        let own = self.gravest_obstacle(image, refusal, platforms);
        Ok(PullObstacle::with_need(own, self.unmet_need(image, EvidenceSource::Local).await?))
    }

    fn gravest_obstacle(&self, image: &ImageParts, refusal: Option<Refusal>, platforms: usize) -> Option<PullObstacle> {
        if !image.needed.is_empty() {
            self.gravest_obstacle(&image.without_needed(), refusal, platforms)
        } else if image.parts.is_empty() {
            Some(PullObstacle::Unknown)
        } else if image.parts.iter().any(|part| part.is_judged() && self.gates.is_denied(&part.digest)) {
            Some(PullObstacle::Blocked)
        } else if refusal.as_ref().is_some_and(|it| it.kind == RefusalKind::Final) {
            refusal.map(PullObstacle::Refused)
        } else if image.missing().next().is_some() {
            Some(if image.is_known() { PullObstacle::PartlyStored } else { PullObstacle::NotStored })
        } else if !image.unpushed.is_empty() {
            Some(PullObstacle::NeverPushed)
        } else if platforms > 0 && image.unmatched.len() == platforms {
            // An image for only some of the platforms runs only on those machines, with or without the uplink.
            image.platform_warning().map(PullObstacle::NoPlatform)
        } else {
            refusal.map(PullObstacle::Refused)
        }
    }
}
