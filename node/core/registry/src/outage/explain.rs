//! The forecast of a pull, which `why pull` and `why denied` share, and the state of a tag's image on this site's disk.

use std::collections::BTreeSet;

use api_types::images::{PlatformPrediction, PullPrediction};
use auth::policy::{Permission, ProjectPermit, Resource, Verb};
use base::workers::slot_pools::without_slot;
use cache::CacheError;
use client::UpstreamError;
use content::{ANY_PLATFORM, ArtifactError, ManifestError, PartRole, Purpose, proven};
use protocol::{Digest, Reference, RepositoryName, Tag};
use site::{period, some};

use super::availability::{Availability, PullObstacle};
use super::fallback::is_unavailable;
use crate::Registry;

/// The newest version of a tag at this site, for the platforms that pull here.
#[derive(Clone, Debug, Default)]
pub struct LocalImage {
    /// Whether a client that starts empty can pull it without the uplink.
    pub is_whole: bool,
    /// The number of its manifests and blobs that are known, and of those that are not here.
    pub parts: (usize, usize),
    /// The platforms for which it is whole, as a list; empty for an image without an index.
    pub platforms: String,
    /// The version that is served while the newest can't be fetched.
    pub fallback: Option<Digest>,
    /// The block or gate that refuses the newest version.
    pub refusal: Option<String>,
    /// The result of a pull with the uplink.
    pub online: PullPrediction,
    /// The same without it.
    pub offline: PullPrediction,
    /// The same for each platform of the index that is served then.
    pub by_platform: Vec<PlatformPrediction>,
    /// Sentences about the fallback and about platforms without an image.
    pub notes: Vec<String>,
}

fn to_response(result: &Result<Digest, PullObstacle>) -> PullPrediction {
    let (cause, reason) = result.as_ref().err().map(|why| (why.name().to_owned(), why.to_string())).unzip();
    PullPrediction { digest: result.as_ref().ok().copied(), cause, reason }
}

/// The result of a pull by the platforms in use here, with what the upstreams say of the parts that a cache lacks.
#[derive(Debug)]
pub(crate) struct PullForecast {
    pub(crate) pull: Availability,
    /// The reason why a cache can't fetch the newest version.
    pub(crate) fetch_error: Option<CacheError>,
}

impl PullForecast {
    /// The earlier version that is served because the newest can't be fetched.
    fn fallback(&self) -> Option<Digest> {
        let error = ManifestError::from(self.fetch_error.clone()?);
        // The manifest of a partly stored version is read from the cache, and then any failure leads to the fallback.
        let has_manifest = self.pull.versions.first()?.parts.parts.first().is_some_and(|part| part.is_here);
        let earlier = self.pull.versions.get(1).filter(|_| has_manifest || is_unavailable(&error))?;
        self.pull.offline.as_ref().ok().map(|_| earlier.digest)
    }

    /// The error of a pull with the uplink, if a cache causes one.
    pub(crate) fn failure(&self) -> Option<&CacheError> {
        self.fetch_error.as_ref().filter(|_| self.fallback().is_none())
    }

    /// The version that a pull with the uplink is for, if it is known.
    pub(crate) fn served_version(&self) -> Option<Digest> {
        self.fallback().or(self.pull.online().ok()).or(self.pull.versions.first().map(|newest| newest.digest))
    }

    fn online(&self) -> PullPrediction {
        let online = self.fallback().map_or_else(|| self.pull.online(), Ok);
        let Some(error) = self.failure().filter(|_| online.as_ref().is_err_and(PullObstacle::awaits_uplink)) else {
            return to_response(&online);
        };
        let cause = match error {
            CacheError::Absent(_) => "absent",
            CacheError::NotTaken(_) | CacheError::Pinned => "excluded",
            CacheError::NotPublic(_) | CacheError::Upstream(UpstreamError::Denied { .. }) => "upstream_refuses",
            CacheError::Upstream(UpstreamError::Limited { .. }) => "upstream_limited",
            CacheError::Upstream(_) | CacheError::Broken(_) | CacheError::Here(_) => "upstream_failing",
        };
        PullPrediction { digest: None, cause: Some(cause.to_owned()), reason: Some(error.reason()) }
    }
}

impl Registry {
    /// Forecasts a pull. A cache that lacks a part asks its upstreams for the description of that part.
    pub(crate) async fn forecast_pull(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<PullForecast, ArtifactError> {
        let platforms = self.platforms_here(name).await?;
        let mut pull = self.availability(name, reference, &platforms).await?;
        // A pull through a cache never brings the other platforms. A note names the one client that needs them.
        for version in pull.versions.iter_mut().filter(|it| matches!(it.obstacle, Some(PullObstacle::PartlyStored))) {
            let mut own = version.parts.without_needed();
            own.parts.retain(|part| part.role != PartRole::Sibling);
            version.obstacle = self.obstacle(name, &own, platforms.len()).await?;
        }
        if let (Err(PullObstacle::PartlyStored), Some(served)) = (&pull.offline, pull.versions.last()) {
            pull.offline = served.obstacle.clone().map_or(Ok(served.digest), Err);
        }
        let fetch_error = self.rehearse_fetch(name, reference, &pull).await?;
        Ok(PullForecast { pull, fetch_error })
    }

    async fn rehearse_fetch(
        &self,
        name: &RepositoryName,
        reference: &Reference,
        pull: &Availability,
    ) -> Result<Option<CacheError>, ArtifactError> {
        let Some(cache) = self.cache.proxied(name) else { return Ok(None) };
        if self.store.meta().artifact(name, reference)?.is_some() || self.projects.check_region(name).is_err() {
            return Ok(None);
        }
        let newest = pull.versions.first();
        let missing = newest.and_then(|it| it.parts.missing().find(|part| part.role == PartRole::Runtime));
        let rehearsal = async {
            cache.check_included()?;
            match (newest, missing) {
                (Some(_), None) => Ok(()),
                (Some(_), Some(part)) if !part.is_manifest => self.cache.rehearse_blob(&cache, &part.digest).await,
                (Some(newest), Some(part)) if part.digest != newest.digest => {
                    self.cache.rehearse_manifest(&cache, &Reference::Digest(part.digest)).await
                }
                _ => self.cache.rehearse_manifest(&cache, reference).await,
            }
        };
        // The result stays open if too many requests are waiting.
        Ok(without_slot(Box::pin(rehearsal)).await.ok().and_then(Result::err))
    }

    /// The result of a pull of an index without the uplink, for each of its platforms.
    async fn offline_by_platform(
        &self,
        name: &RepositoryName,
        index: Digest,
    ) -> Result<Vec<PlatformPrediction>, ArtifactError> {
        let mut all = Vec::new();
        let images = self.content.pull_parts_by_platform(name, index, &BTreeSet::new(), Purpose::Run).await?;
        for (platform, image) in images.into_iter().filter(|(platform, _)| platform != ANY_PLATFORM) {
            let result = self.obstacle(name, &image.without_needed(), 1).await?.map_or(Ok(index), Err);
            all.push(PlatformPrediction { platform, offline: to_response(&result) });
        }
        Ok(all)
    }

    /// Returns a future that compares a tag's versions with the disk. It may take long, so the caller chooses where it
    /// runs.
    pub fn local_image(
        &self,
        permit: &ProjectPermit,
        name: RepositoryName,
        tag: Tag,
    ) -> impl Future<Output = Result<LocalImage, ArtifactError>> + Send + use<> {
        let (this, proof) = (self.clone(), proven(permit, Permission::new(Resource::Repository, Verb::Pull), &name));
        async move {
            proof?;
            let forecast = this.forecast_pull(&name, &Reference::Tag(tag.clone())).await?;
            let (online, pull) = (forecast.online(), forecast.pull);
            let offline = to_response(&pull.offline);
            let Some((newest, image)) = pull.versions.first().map(|it| (it.digest, &it.parts)) else {
                return Ok(LocalImage { online, offline, ..LocalImage::default() });
            };
            let mut listed =
                this.content.pull_parts_by_platform(&name, newest, &BTreeSet::new(), Purpose::Pull).await?;
            listed.retain(|platform, image| platform != ANY_PLATFORM && image.is_whole() && image.unpushed.is_empty());
            let mut notes = Vec::from_iter(image.platform_warning().map(|warning| format!("warning: {warning}")));
            let served =
                pull.versions.last().filter(|version| version.refusal.is_none() && version.parts.unmatched.is_empty());
            notes.extend(served.and_then(|version| version.parts.client_warning()));
            let is_closed = matches!(
                pull.offline,
                Err(PullObstacle::Excluded(_) | PullObstacle::CatchingUp | PullObstacle::DeletedUpstream)
            );
            let by_platform = match pull.versions.last().filter(|_| !is_closed) {
                Some(served) => this.offline_by_platform(&name, served.digest).await?,
                None => Vec::new(),
            };
            let failing = by_platform.iter().filter(|it| it.offline.digest.is_none());
            let failing = some(failing.map(|it| it.platform.as_str()));
            if !failing.is_empty() && by_platform.iter().any(|it| it.offline.digest.is_some()) {
                notes.push(format!("without the uplink, a pull fails for {failing}"));
            }
            notes.extend(this.override_here(&name, &tag)?.and_then(|it| it.digest).map(|wanted| {
                let when = if wanted == newest { "" } else { " once that can be pulled without the uplink" };
                format!("a tag override makes this site serve {wanted}{when}")
            }));
            let fallback = pull.versions.get(1).map(|fallback| fallback.digest);
            let since = this.outage.stale.lock().get(&(this.canonical_name(&name), tag)).map(|stale| stale.since);
            let need = pull.versions.first().and_then(|version| version.need.as_ref());
            notes.extend(need.map(|need| format!("it is a deployment, and {need}")));
            notes.extend(fallback.map(|digest| match since {
                _ if pull.waits => {
                    format!("the earlier version {digest} is served until that image can be pulled here")
                }
                Some(since) => {
                    let time = period(this.clock.now().since(since).as_secs());
                    format!("the tag is stale: pulls have got the earlier version {digest} for {time}, with a warning")
                }
                None if image.is_whole() => {
                    format!("without the uplink, the earlier version {digest} is served, with a warning")
                }
                None => format!("if that fails, the earlier version {digest} is served, with a warning"),
            }));
            Ok(LocalImage {
                is_whole: image.is_whole(),
                parts: (image.parts.len(), image.missing().count()),
                platforms: some(listed.keys().map(String::as_str)),
                fallback,
                refusal: pull.refusal().map(ToString::to_string),
                online,
                offline,
                by_platform,
                notes,
            })
        }
    }
}
