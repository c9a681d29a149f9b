//! Serves the newest locally complete version of a tag while the tag's newest version can't be fetched completely.
//!
//! A deployment does not depend on the uplink for that: its tag stays at the earlier version until all its images are here.
//!
//! The versions come from the tag's records, or from the cache's index. So every way in which an image arrives counts,
//! and nothing is written for it. Only a deployment is noted when it is first served, in `needs`.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use api_types::images::StaleTag;
use auth::policy::{Permit, PullRight};
use cache::{CacheError, ProxiedRepository, Served};
use content::{ANY_PLATFORM, ArtifactError, ImageFetch, ImageParts, ManifestError, Purpose};
use gates::RefusalKind;
use projects::{COMPLETE_PULLS, TAG_FALLBACK};
use protocol::release::BUILD_CACHE;
use protocol::selection::attachment_subject;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use storage::error::InternalError;
use transfer::FetchError;

use super::availability::PullObstacle;
use super::completion::Completion;
use super::settled::Unsettled;
use crate::Registry;

/// The time a pull waits to learn whether the newest version is available. It allows for a satellite link.
const PATIENCE: Duration = Duration::from_secs(8);

/// The shorter wait at a site without any link, and for a tag that was stale at its last pull.
const SHORT_PATIENCE: Duration = Duration::from_secs(2);

/// Versions of a tag that are searched.
const MAX_VERSIONS: usize = 1000;

/// Further versions that are searched for more platforms, once one is whole for some.
const MAX_PARTIAL: usize = 8;

/// Earlier deployments that are searched, besides the one that was served last. Each costs a walk over all its images.
const MAX_DEPLOYMENTS: usize = 32;

/// Most stale tags that are remembered for the status.
const MAX_STALE: usize = 10_000;

/// An earlier version of a tag that is whole here.
#[derive(Clone, Debug)]
pub struct Fallback {
    pub digest: Digest,
    /// The platforms for which the newest version has to be whole to replace it; none means all.
    platforms: BTreeSet<String>,
    awaits: Awaited,
}

/// The content that the newest version of a tag lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    Parts,
    /// It is whole, and only lacks a signature or a verdict.
    Evidence,
    /// It is a deployment, and one of its images has yet to arrive, or its signature or verdict.
    Images,
    /// It is a deployment with an image that no download makes usable.
    Repair,
}

impl Fallback {
    /// Whether it is served also while the newest version could be fetched.
    pub(super) fn ignores_uplink(&self) -> bool {
        matches!(self.awaits, Awaited::Images | Awaited::Repair)
    }
}

/// The manifest served for a tag.
pub(crate) enum TagAnswer {
    /// The newest version, before any gate.
    Newest(Result<Served, ManifestError>),
    /// An earlier version, which has passed the gates.
    Earlier(Served),
}

/// A client's request for a tag.
pub(crate) struct TagRequest<'a, Reserve> {
    pub(crate) permit: &'a Permit<PullRight>,
    pub(crate) tag: &'a Tag,
    pub(crate) id: &'a Arc<str>,
    pub(crate) reserve: &'a Reserve,
}

/// Whether an error means that the newest version is unavailable, rather than deleted or forbidden.
pub(super) const fn is_unavailable(error: &ManifestError) -> bool {
    matches!(
        error,
        // Also returned when the tag is alive and no site has its manifest.
        ManifestError::Unknown
            | ManifestError::Fetch(FetchError::Unreachable(_) | FetchError::Wrong(_) | FetchError::Unkept(_))
            | ManifestError::Upstream(
                CacheError::Upstream(_) | CacheError::Broken(_) | CacheError::Here(_) | CacheError::Pinned
            )
    )
}

impl Registry {
    /// Waits for `newest`, which reads a tag's newest version, or falls back once that is overdue.
    pub(crate) async fn read_tag_in_time<Share>(
        &self,
        request: &TagRequest<'_, impl Fn(u64) -> Option<Share>>,
        newest: Pin<&mut impl Future<Output = Result<Served, ManifestError>>>,
    ) -> TagAnswer {
        tokio::select! {
            biased;
            newest = newest => TagAnswer::Newest(newest),
            earlier = async { Box::pin(self.fall_back_when_slow(request)).await } => TagAnswer::Earlier(earlier),
        }
    }

    /// The answer that replaces the newest version, if that could not be read or its other parts are unavailable: an
    /// earlier version, or for a build cache a miss.
    pub(crate) async fn earlier_version<Share>(
        &self,
        request: &TagRequest<'_, impl Fn(u64) -> Option<Share>>,
        newest: &Result<Served, ManifestError>,
    ) -> Option<Result<Served, ManifestError>> {
        match newest {
            Ok(served) => {
                let key = self.outage.settled.miss((request.permit.repository(), request.tag, served.digest()))?;
                Box::pin(self.fall_back_when_incomplete(request, served, key)).await
            }
            Err(error) if is_unavailable(error) => Box::pin(self.fall_back(request)).await.map(Ok),
            Err(_) => None,
        }
    }

    /// The fallback, once the newest manifest is overdue. Without one it never returns.
    async fn fall_back_when_slow<Share>(&self, request: &TagRequest<'_, impl Fn(u64) -> Option<Share>>) -> Served {
        self.clock.sleep(SHORT_PATIENCE).await;
        self.clock.sleep(self.patience(request.permit.repository(), request.tag).await - SHORT_PATIENCE).await;
        match self.fall_back(request).await {
            Some(earlier) => earlier,
            None => std::future::pending().await,
        }
    }

    /// The fallback, if the newest manifest is known and its other parts are unavailable.
    async fn fall_back_when_incomplete<Share>(
        &self,
        request: &TagRequest<'_, impl Fn(u64) -> Option<Share>>,
        served: &Served,
        key: Unsettled,
    ) -> Option<Result<Served, ManifestError>> {
        let (name, tag, newest) = (request.permit.repository(), request.tag, served.digest());
        let fallback = logged(name, self.fallback_for(name, tag, newest).await)?;
        // A warning says that the upstream has just failed to confirm the tag.
        match fallback {
            Some(fallback) if fallback.awaits == Awaited::Evidence => return None,
            Some(fallback)
                if fallback.ignores_uplink()
                    || served.warning.is_some()
                    || !self.can_fetch(request, newest, &fallback).await =>
            {
                return self.serve_fallback(request, newest, fallback).await.map(Ok);
            }
            Some(_) => {}
            // BuildKit builds without a cache that it does not find, but fails if a layer of one is refused.
            None if logged(name, self.is_partial_build_cache(name, newest).await)? => {
                let all = Fallback { digest: newest, platforms: BTreeSet::new(), awaits: Awaited::Parts };
                if !self.can_fetch(request, newest, &all).await {
                    return Some(Err(ManifestError::Unknown));
                }
            }
            // An earlier version can become servable at any time: its block ends, or its signature or last part arrives.
            None if self.may_gain_fallback(name, tag, newest).await => {}
            None => self.outage.settled.insert(key),
        }
        self.outage.stale.lock().remove(&(self.canonical_name(name), tag.clone()));
        if !request.permit.ignores_pulls() && self.has_moved(name, tag, newest, None).unwrap_or(false) {
            logged(name, self.note_served(name, tag, newest).await.map_err(ArtifactError::from));
        }
        None
    }

    /// Whether a manifest is a build cache of which this site lacks layers.
    pub(super) async fn is_partial_build_cache(
        &self,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<bool, ArtifactError> {
        let Some(stored) = self.store.meta().manifest(name, &Reference::Digest(digest))? else { return Ok(false) };
        // This is asked at the first pull of every tag, so other manifests are not even parsed.
        if !str::from_utf8(&stored.bytes).is_ok_and(|text| text.contains(BUILD_CACHE)) {
            return Ok(false);
        }
        let parsed = protocol::Manifest::parse(&stored.bytes, Some(&stored.media_type));
        let is_cache = parsed.is_ok_and(|it| it.blobs().any(|blob| blob.media_type.as_str() == BUILD_CACHE));
        Ok(is_cache && self.content.pushed_parts(name, digest).await?.missing().next().is_some())
    }

    /// The fallback, if the gates have refused the newest version for evidence that can't arrive.
    pub(crate) async fn fall_back_when_refused<Share>(
        &self,
        request: &TagRequest<'_, impl Fn(u64) -> Option<Share>>,
        refused: &Served,
    ) -> Option<Served> {
        let (name, tag, newest) = (request.permit.repository(), request.tag, refused.digest());
        let is_cut_off =
            if self.cache.proxied(name).is_some() { refused.warning.is_some() } else { self.is_cut_off().await };
        if is_cut_off
            && let Some(fallback) =
                logged(name, self.fallback_for(name, tag, newest).await)?.filter(|it| it.awaits == Awaited::Evidence)
        {
            return self.serve_fallback(request, newest, fallback).await;
        }
        self.outage.stale.lock().remove(&(self.canonical_name(name), tag.clone()));
        None
    }

    /// Whether this site has no link, or hears only from neighbours and from no authority.
    #[base::boxed]
    pub async fn is_cut_off(&self) -> bool {
        let Some(member) = self.site.member() else { return true };
        let (Some(picture), roster) = (member.picture().await, self.site.records().present()) else { return true };
        let mut heard = picture.sites.iter().filter(|site| site.link.is_some() || !site.is_lost);
        picture.alone.is_some() || !self.site.administers() && !heard.any(|site| roster.administers(&site.key))
    }

    /// The content that an image lacks, if an earlier version may stand in for that. `served` is the tag's last deployment here.
    async fn awaited(
        &self,
        name: &RepositoryName,
        digest: Digest,
        image: &ImageParts,
        served: Option<Digest>,
    ) -> Result<Option<Awaited>, ArtifactError> {
        Ok(match self.obstacle(name, image, 0).await? {
            // The machines run this version already. Going back is left to an outage, as for any image.
            Some(PullObstacle::Needs(need)) if need.is_download() && served == Some(digest) => Some(Awaited::Parts),
            Some(PullObstacle::Needs(need)) => {
                Some(if need.awaits_uplink() { Awaited::Images } else { Awaited::Repair })
            }
            Some(PullObstacle::NotStored | PullObstacle::PartlyStored) => Some(Awaited::Parts),
            Some(PullObstacle::Refused(it)) if it.kind != RefusalKind::Final => {
                (!self.content.is_pushed_here(name, &digest)?).then_some(Awaited::Evidence)
            }
            Some(_) | None => None,
        })
    }

    /// The fallback for the version that the tag is known to have.
    async fn fall_back<Share>(&self, request: &TagRequest<'_, impl Fn(u64) -> Option<Share>>) -> Option<Served> {
        let (newest, fallback) = self.current_fallback(request.permit.repository(), request.tag).await?;
        self.serve_fallback(request, newest, fallback).await
    }

    async fn current_fallback(&self, name: &RepositoryName, tag: &Tag) -> Option<(Digest, Fallback)> {
        let newest = logged(name, self.newest_version(name, tag))??;
        Some((newest, logged(name, self.fallback_for(name, tag, newest).await)??))
    }

    /// Reads the earlier version and reports that it is served; `None` if a gate or a denial refuses it.
    async fn serve_fallback<Share>(
        &self,
        request: &TagRequest<'_, impl Fn(u64) -> Option<Share>>,
        newest: Digest,
        fallback: Fallback,
    ) -> Option<Served> {
        let Fallback { digest, platforms, awaits } = fallback;
        let cause = match awaits {
            Awaited::Parts | Awaited::Evidence => "can't be fetched",
            Awaited::Images => "waits for its images",
            Awaited::Repair => "names an image that can't be pulled",
        };
        let TagRequest { permit, tag, id, reserve } = *request;
        let mut served = self
            .content
            .read_manifest(permit, self.content.proxied_for(permit), &Reference::Digest(digest), false)
            .await
            .ok()?;
        self.gates.admit_manifest(permit, &mut served, reserve).await.ok().filter(|has_memory| *has_memory)?;
        served.warning = Some(format!("the tag's newest version {newest} {cause}: serving an earlier version"));

        let (repository, since) = (self.canonical_name(permit.repository()), self.clock.now());
        self.remember_stale((&repository, tag), digest, newest, since);
        self.audit.audit_fallback(permit, tag, (digest, newest), id);
        self.tag_fallbacks.inc();
        let completes = match awaits {
            Awaited::Parts => self.is_switched_on(&repository, COMPLETE_PULLS),
            // No client asks for these images, so the tag would never move.
            Awaited::Images => true,
            Awaited::Evidence | Awaited::Repair => false,
        };
        if let Some(scope) = permit.project().filter(|_| completes && !permit.ignores_pulls()) {
            let (digest, tag) = (newest, Some(tag.clone()));
            self.request_completion(Completion { scope, repository, digest, platforms, tag, since, is_pulled: false });
        }
        Some(served)
    }

    fn remember_stale(&self, (name, tag): (&RepositoryName, &Tag), served: Digest, newest: Digest, now: Timestamp) {
        let (key, mut stale) = ((name.clone(), tag.clone()), self.outage.stale.lock());
        let since = stale.get(&key).map(|known| known.since);
        if since.is_none() && stale.len() >= MAX_STALE {
            return;
        } else if since.is_none() {
            tracing::warn!(repository = %name, %tag, %served, %newest, "a tag is served at an earlier version");
        }
        stale.insert(key, StaleTag { image: format!("{name}:{tag}"), served, newest, since: since.unwrap_or(now) });
    }

    #[base::boxed]
    async fn patience(&self, name: &RepositoryName, tag: &Tag) -> Duration {
        let was_stale = self.outage.stale.lock().contains_key(&(self.canonical_name(name), tag.clone()));
        let is_alone = self.cache.proxied(name).is_none() && self.is_alone().await;
        if was_stale || is_alone { SHORT_PATIENCE } else { PATIENCE }
    }

    /// Whether this site is in a mesh, and has no link.
    pub(crate) async fn is_alone(&self) -> bool {
        let Some(member) = self.site.member() else { return false };
        member.picture().await.is_none_or(|picture| picture.alone.is_some())
    }

    /// Whether this site can store a download.
    #[must_use]
    pub fn can_store(&self) -> bool {
        !self.disk.is_refusing_uploads() && self.store.health().read_only().is_none()
    }

    /// Whether a source confirms in time that it has what the newest version lacks here. It downloads only manifests.
    async fn can_fetch<Reserve>(&self, request: &TagRequest<'_, Reserve>, newest: Digest, fallback: &Fallback) -> bool {
        if !self.can_store() {
            return false;
        }
        let name = request.permit.repository();
        let probe = || {
            let (this, name, platforms) = (self.clone(), name.clone(), fallback.platforms.clone());
            let cache = self.content.proxied_for(request.permit).map(ProxiedRepository::uncounted);
            async move {
                let probe = this.probe(&name, cache.as_ref(), newest, &platforms);
                this.clock.within(PATIENCE, probe).await.unwrap_or(false)
            }
        };
        let patience = self.patience(name, request.tag).await;
        let shared = self.outage.probes.ask(&self.scope, (name.clone(), newest), probe);
        self.clock.within(patience, shared).await.is_some_and(|found| found.unwrap_or(false))
    }

    #[base::boxed]
    async fn probe(
        &self,
        name: &RepositoryName,
        cache: Option<&ProxiedRepository>,
        image: Digest,
        platforms: &BTreeSet<String>,
    ) -> bool {
        let known = self
            .content
            .complete_image(ImageFetch {
                cache,
                purpose: Purpose::Run,
                ..ImageFetch::of(name, image, platforms).manifests()
            })
            .await;
        let Some(parts) = known.ok().filter(|it| it.obstacle.is_none()).map(|it| it.parts) else { return false };
        let mut missing = BTreeMap::<_, Vec<_>>::new();
        for part in parts.missing() {
            missing.entry(parts.repository_of(part, name)).or_default().push(part.digest);
        }
        for (repository, blobs) in missing {
            let is_available = match (cache, blobs.last()) {
                // A registry keeps the blobs of its manifests, so one request tells whether its storage can be reached.
                (Some(cache), Some(blob)) => matches!(self.cache.size_there(cache, blob).await, Ok(Some(_))),
                _ => self.transfers.are_available(repository, blobs).await,
            };
            if !is_available {
                return false;
            }
        }
        true
    }

    /// Whether a tag may be served at an earlier version at all.
    pub fn may_fall_back(&self, name: &RepositoryName, tag: &Tag) -> bool {
        attachment_subject(tag.as_str()).is_none()
            && self.is_switched_on(name, TAG_FALLBACK)
            && self.projects.immutable_tags(name).rule_for(name, tag.as_str()).is_none()
    }

    /// Whether a tag has earlier versions, and its newest lacks parts here or is a deployment, whose images can be blocked
    /// or deleted at any time. An error counts as yes.
    async fn may_gain_fallback(&self, name: &RepositoryName, tag: &Tag, newest: Digest) -> bool {
        let has_moved =
            self.cached_versions(name, tag).and_then(|cached| self.has_moved(name, tag, newest, cached.as_deref()));
        has_moved.unwrap_or(true)
            && self.may_fall_back(name, tag)
            && (self.lacks_parts(name, newest).await.unwrap_or(true)
                || !self.content.images_named_by(name, newest).is_ok_and(|images| images.is_empty()))
    }

    /// The versions of a tag that a cache knows; `None` if the tag was pushed.
    fn cached_versions(&self, name: &RepositoryName, tag: &Tag) -> Result<Option<Vec<Digest>>, ArtifactError> {
        let is_pushed = self.store.meta().artifact(name, &Reference::Tag(tag.clone()))?.is_some();
        Ok(self.cache.proxied(name).filter(|_| !is_pushed).map(|cache| self.cache.versions(&cache, tag)))
    }

    /// Whether a tag has named anything before `newest`. `cached` has its [`Self::cached_versions`].
    fn has_moved(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        newest: Digest,
        cached: Option<&[Digest]>,
    ) -> Result<bool, ArtifactError> {
        let meta = self.store.meta();
        Ok(match cached {
            Some(versions) => versions.iter().any(|digest| *digest != newest),
            None => meta.tag_history(name, tag, 2)?.len() > 1 || !meta.former_targets(name, tag)?.is_empty(),
        })
    }

    /// The newest earlier version of a tag that can be pulled here for a platform for which `newest` awaits the uplink, and
    /// for all for which it does not.
    #[base::boxed]
    pub async fn fallback_for(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        newest: Digest,
    ) -> Result<Option<Fallback>, ArtifactError> {
        let cached = self.cached_versions(name, tag)?;
        if !self.has_moved(name, tag, newest, cached.as_deref())? || !self.may_fall_back(name, tag) {
            return Ok(None);
        }
        let platforms = self.platforms_here(name).await?;
        let image = self.content.parts_for(name, newest, &platforms, Purpose::Run).await?;
        let served = if image.needed.is_empty() { None } else { self.served_deployment(name, tag)? };
        let Some(awaits) = self.awaited(name, newest, &image, served).await? else { return Ok(None) };
        let mut versions = match cached {
            Some(versions) => versions,
            None => self.valid_versions(name, tag)?.into_iter().map(|(digest, _)| digest).collect(),
        };
        versions.retain(|digest| *digest != newest);
        if !image.needed.is_empty() {
            versions = self.few_deployments(name, versions, served)?;
        }
        let best = self.best_version(name, newest, versions, platforms).await?;
        Ok(best.map(|best| Fallback { awaits, ..best }))
    }

    /// The first few of a tag's versions that are stored here, and the one that was served last.
    fn few_deployments(
        &self,
        name: &RepositoryName,
        versions: Vec<Digest>,
        served: Option<Digest>,
    ) -> Result<Vec<Digest>, ArtifactError> {
        let mut few = Vec::new();
        for digest in versions {
            let is_due = few.len() < MAX_DEPLOYMENTS || Some(digest) == served;
            if is_due && self.store.meta().manifest(name, &Reference::Digest(digest))?.is_some() {
                few.push(digest);
            }
        }
        Ok(few)
    }

    async fn best_version(
        &self,
        name: &RepositoryName,
        newest: Digest,
        earlier: Vec<Digest>,
        mut platforms: BTreeSet<String>,
    ) -> Result<Option<Fallback>, ArtifactError> {
        // The platforms for which the best version so far is whole, and those for which it lacks parts.
        let (mut best, mut state, mut compared) = (None, None::<(BTreeSet<String>, BTreeSet<String>)>, 0);
        for digest in earlier {
            let mut whole = BTreeSet::new();
            for (platform, image) in self.content.pull_parts_by_platform(name, digest, &platforms, Purpose::Run).await?
            {
                whole.extend(self.obstacle(name, &image, 1).await?.is_none().then_some(platform));
            }
            // An index that names a deleted manifest keeps it readable.
            let deleted = self.store.meta().deleted_manifest(name, &digest)?;
            if whole.is_empty() || deleted.is_some() {
                continue;
            }
            if platforms.is_empty() {
                platforms.clone_from(&whole);
            }
            let (served, lacking) = match &mut state {
                Some(state) => state,
                None => {
                    let (mut served, mut lacking) = (BTreeSet::new(), BTreeSet::new());
                    for (platform, image) in
                        self.content.pull_parts_by_platform(name, newest, &platforms, Purpose::Run).await?
                    {
                        if self.awaited(name, newest, &image, None).await?.is_some() {
                            lacking.insert(platform);
                        } else if image.is_whole() {
                            served.insert(platform);
                        }
                    }
                    state.insert((served, lacking))
                }
            };
            if whole.is_superset(served) && !whole.is_disjoint(lacking) {
                lacking.retain(|platform| !whole.contains(platform));
                let platforms = whole.iter().filter(|platform| *platform != ANY_PLATFORM).cloned().collect();
                (best, *served) = (Some(Fallback { digest, platforms, awaits: Awaited::Parts }), whole);
            }
            compared += 1;
            if lacking.is_empty() || compared >= MAX_PARTIAL {
                break;
            }
        }
        Ok(best)
    }

    /// Returns a tag's digest according to the records, or to the upstream's last response.
    pub fn newest_version(&self, name: &RepositoryName, tag: &Tag) -> Result<Option<Digest>, ArtifactError> {
        let (meta, reference) = (self.store.meta(), Reference::Tag(tag.clone()));
        if let Some(pushed) = meta.artifact(name, &reference)? {
            return Ok(Some(pushed.digest));
        }
        match self.cache.proxied(name) {
            Some(cache) => Ok(self.cache.newest(&cache, tag).map_err(ManifestError::from)?),
            // A tag's record may arrive before that of its manifest.
            None => Ok(meta.absent_manifest(name, &reference)?),
        }
    }

    /// The digests that a pushed tag has had since it was last deleted, newest first, each with its time. Void records
    /// and deletes that were undone are left out, and withdrawn versions come last.
    pub fn valid_versions(&self, name: &RepositoryName, tag: &Tag) -> Result<Vec<(Digest, Timestamp)>, InternalError> {
        let (history, mut seen) = (self.store.meta().tag_history(name, tag, MAX_VERSIONS)?, BTreeSet::new());
        let former =
            if history.len() < MAX_VERSIONS { self.store.meta().former_targets(name, tag)? } else { Vec::new() };
        let mut history = Vec::from_iter(history.into_iter().filter(|version| !version.is_void));
        history.dedup_by(|older, newer| older.digest.is_none() && newer.restored.is_some());
        let valid = history.into_iter().map(|it| Some((it.digest?, it.restored.unwrap_or(it.at))));
        let mut versions: Vec<_> = valid
            .chain(former.into_iter().map(Some))
            .map_while(|version| version)
            .filter(|(digest, _)| seen.insert(*digest))
            .collect();
        let (meta, line) = (self.store.meta(), self.store.meta().tag_line(name, tag)?);
        if !line.withdrawn.is_empty() {
            versions.sort_by_cached_key(|(digest, _)| {
                let indexes = meta.parents_of(name, digest, MAX_PARTIAL).unwrap_or_default();
                !line.good.contains(digest) && indexes.iter().chain([digest]).any(|it| line.withdrawn_at(it).is_some())
            });
        }
        Ok(versions)
    }

    /// The digests that a pushed tag has had, also before it was deleted.
    pub fn targets_ever(&self, name: &RepositoryName, tag: &Tag) -> Result<BTreeSet<Digest>, InternalError> {
        let history = self.store.meta().tag_history(name, tag, MAX_VERSIONS)?;
        let former = self.store.meta().former_targets(name, tag)?;
        let recorded = history.iter().filter_map(|version| version.digest);
        Ok(recorded.chain(former.iter().map(|(digest, _)| *digest)).collect())
    }

    /// Forgets the stale tags, and the caches' earlier versions, that are no longer needed: in one repository, or in all.
    pub(super) async fn review_fallbacks(&self, only: Option<&RepositoryName>) {
        self.outage.settled.clear();
        let is_meant = |name: &RepositoryName| only.is_none_or(|only| only == name);
        let stale: Vec<_> = self.outage.stale.lock().keys().filter(|(name, _)| is_meant(name)).cloned().collect();
        for key in stale {
            // Pulls of an overridden tag get the override's version, whatever the tag's newest one lacks.
            let is_overridden = logged(&key.0, self.overridden_version(&key.0, &key.1).await).flatten().is_some();
            if is_overridden || self.current_fallback(&key.0, &key.1).await.is_none() {
                self.outage.stale.lock().remove(&key);
            }
        }
        for moved in self.cache.moved_tags().into_iter().filter(|(_, name, _)| is_meant(name)) {
            let (scope, name, tag) = &moved;
            let versions = || self.cache.proxied(name).map(|it| self.cache.versions(&it, tag)).unwrap_or_default();
            let before = versions();
            // A version that is being completed may yet become the fallback.
            let is_queued = before.iter().skip(1).any(|it| self.outage.queue.lock().contains(*scope, name, *it));
            let Some(Some(newest)) = logged(name, self.newest_version(name, tag)) else { continue };
            let Some(fallback) = logged(name, self.fallback_for(name, tag, newest).await) else { continue };
            if (fallback.is_some() || !is_queued) && versions() == before {
                self.cache.forget_versions(&moved, fallback.map(|it| it.digest));
            }
        }
    }
}

/// A failure to look for a fallback must not fail the pull.
fn logged<T>(name: &RepositoryName, result: Result<T, ArtifactError>) -> Option<T> {
    result.inspect_err(|error| tracing::debug!(repository = %name, %error, "a tag's versions can't be compared")).ok()
}
