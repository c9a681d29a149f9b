//! Policies in proxy caches: follows their tags at the upstream.
//!
//! State: the last check of each tag. The selected sites and the authorities check a tag as the project's freshness
//! setting says, and at once when another site records that it has moved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::backoff::Backoff;
use cache::{CacheError, ProxiedRepository};
use content::{ArtifactError, FetchObstacle, ImageFetch, ManifestError, Purpose};
use futures::future::join_all;
use model::{Freshness, PlacementRules, ProjectEntry, cache_policy};
use protocol::pattern::matches;
use protocol::placement::{PlacedImage, PlacementRule};
use protocol::record::governed::PlacementPolicy;
use protocol::{Digest, RepositoryName, Tag, Timestamp};

use super::work_queue::Share;
use crate::Placement;

/// The interval between looks at the policies and the records.
const TICK: Duration = Duration::from_secs(2);

/// The interval between checks in a project without a time to live, and the longest pause after failures.
const CHECK: Duration = Duration::from_secs(300);

/// Tags that are checked at once.
const AT_ONCE: usize = 8;

/// A tag of a proxy cache.
pub(crate) type CachedTag = (RepositoryName, Tag);

/// The last check of a tag.
#[derive(Clone, Debug, Default)]
pub(super) struct TagCheck {
    at: Duration,
    /// The digest in the records before the check.
    recorded: Option<Digest>,
    /// The digest that this site knew after it.
    digest: Option<Digest>,
    /// The platforms of each policy for which it was made; empty if this site only reads the records.
    platforms: Vec<BTreeSet<String>>,
    failures: u32,
    /// The reason why the tag has no image. An outage leaves the last known one in force.
    error: Option<String>,
}

impl TagCheck {
    fn is_due(&self, proxied: &ProxiedRepository, tag: &Tag, now: Duration) -> bool {
        let pause = match proxied.settings.freshness {
            _ if self.failures > 0 => Backoff { first: TICK * 2, max: CHECK, factor: 2 }.delay(self.failures),
            _ if proxied.settings.immutable.iter().any(|pattern| matches(pattern, tag.as_str())) => return false,
            Freshness::Ttl(ttl) => ttl,
            Freshness::UpstreamFirst => CHECK,
            Freshness::LocalFirst | Freshness::Pinned => return false,
        };
        now.saturating_sub(self.at) >= pause
    }
}

/// The tags that a policy names in a proxy cache, without those that are no valid names.
pub(crate) fn cached_tags(project: &ProjectEntry, policy: &PlacementPolicy) -> Vec<CachedTag> {
    let parsed = |(path, tag): (&str, &str)| format!("{}/{path}", project.name).parse().ok().zip(tag.parse().ok());
    cache_policy::images(policy).filter_map(parsed).collect()
}

impl Placement {
    /// The tags that rules name in all proxy caches.
    pub(crate) fn all_cached_tags<'a>(&self, rules: &'a PlacementRules) -> Vec<(CachedTag, &'a PlacementRule)> {
        let (scopes, mut all) = (rules.all().filter_map(|(scope, _)| scope).collect::<BTreeSet<_>>(), Vec::new());
        let projects = scopes.iter().filter_map(|scope| self.model.read(|it| it.project_of(scope).cloned()));
        for project in projects.filter(|project| project.proxied.is_some()) {
            for rule in rules.of_project(&project) {
                all.extend(cached_tags(&project, rule.policy()).into_iter().map(|tag| (tag, rule)));
            }
        }
        all
    }

    /// The images to which the tags of these rules last pointed.
    pub fn cached_images(
        &self,
        proxied: &ProxiedRepository,
        rules: &[&PlacementRule],
    ) -> Result<Vec<PlacedImage>, ArtifactError> {
        let tags: BTreeSet<Tag> =
            rules.iter().flat_map(|it| &it.policy().tags).filter_map(|it| it.parse().ok()).collect();
        let created = rules.iter().map(|rule| rule.policy().created).min().unwrap_or_default();
        let mut images = BTreeMap::new();
        for tag in tags {
            let Some(digest) = self.cache.newest(proxied, &tag).map_err(ManifestError::from)? else { continue };
            let observed = self.cache.observed(proxied, &tag).map_err(ManifestError::from)?;
            let pushed = observed.map_or(created, |observed| observed.at.max(created));
            images.entry(digest).or_insert_with(|| bare_image(digest, pushed)).tags.push(tag.to_string());
        }
        Ok(images.into_values().collect())
    }

    /// Keeps a share from counting as complete while one of its tags has no image.
    pub(super) fn note_unresolved_tags(&self, name: &RepositoryName, rule: &PlacementRule, share: &mut Share) {
        let checks = self.sync.tag_checks.lock();
        for tag in rule.policy().tags.iter().filter_map(|tag| tag.parse::<Tag>().ok()) {
            match checks.get(&(name.clone(), tag.clone())).filter(|check| !check.platforms.is_empty()) {
                Some(TagCheck { error: Some(error), .. }) => share.error = Some(format!("{name}:{tag}: {error}")),
                Some(check) => {
                    let is_listed = |it: Digest| share.held.contains_key(&it) || share.missing.contains_key(&it);
                    share.is_pending |= !check.digest.is_some_and(is_listed);
                }
                None => share.is_pending = true,
            }
        }
    }

    /// Follows the tags of the policies in proxy caches, for as long as the node runs.
    pub(crate) async fn follow_cached_tags(&self) {
        let mut model = self.model.changes();
        loop {
            if self.all_cached_tags(&self.model.placement_rules()).is_empty() {
                self.sync.tag_checks.lock().clear();
                if model.changed().await.is_ok() {
                    continue;
                }
            }
            let (view, mut tags) = (self.content.placement_view().await, BTreeMap::<_, Vec<_>>::new());
            for (tag, rule) in self.all_cached_tags(view.rules()) {
                let is_selected = view.site(view.me()).is_some_and(|here| rule.selects_site(here));
                let asks = rule.is_active() && (is_selected || self.site.administers());
                tags.entry(tag).or_default().extend(asks.then(|| rule.policy().platforms.clone()));
            }
            self.sync.tag_checks.lock().retain(|tag, _| tags.contains_key(tag));
            for some in Vec::from_iter(tags).chunks(AT_ONCE) {
                let checks: Vec<_> = some.iter().map(|(tag, platforms)| self.check_tag(tag, platforms)).collect();
                join_all(checks).await;
            }
            self.clock.sleep(TICK).await;
        }
    }

    async fn check_tag(&self, key: &CachedTag, platforms: &[BTreeSet<String>]) {
        let ((name, tag), at) = (key, self.clock.monotonic());
        let Some(proxied) = self.cache.proxied(name).map(ProxiedRepository::prefetching) else { return };
        let recorded = self.cache.observed(&proxied, tag).ok().flatten().map(|observed| observed.digest);
        let digest = self.cache.newest(&proxied, tag).ok().flatten();
        let last = self.sync.tag_checks.lock().get(key).cloned().unwrap_or_default();
        let has_moved = digest != last.digest || recorded != last.recorded && recorded != digest;
        let is_current = !has_moved && last.platforms == platforms && !last.is_due(&proxied, tag, at);
        if is_current || self.site.background_paused_until().is_some() {
            return;
        }
        let failure = self.resolve_tag(&proxied, tag, platforms).await.err();
        let digest = self.cache.newest(&proxied, tag).ok().flatten();
        let failures = if failure.is_some() { last.failures.saturating_add(1) } else { 0 };
        let counts = |it: &CacheError| {
            digest.is_none()
                || matches!(it, CacheError::NotTaken(_))
                || matches!(it, CacheError::Absent(_))
                    && self.cache.image(name, &protocol::Reference::Tag(tag.clone())).is_none()
        };
        let error = failure.filter(counts).map(|error| error.to_string());
        let check = TagCheck { at, recorded, digest, platforms: platforms.to_vec(), failures, error };
        self.sync.tag_checks.lock().insert(key.clone(), check);
        self.sync.touched.lock().insert(name.clone());
        self.sync.wake.notify_one();
    }

    /// Fetches the manifests of a tag, so that the parts and the size of its image are known.
    async fn resolve_tag(
        &self,
        proxied: &ProxiedRepository,
        tag: &Tag,
        platforms: &[BTreeSet<String>],
    ) -> Result<(), CacheError> {
        if !platforms.is_empty() {
            let digest = self.cache.revalidate(proxied, tag).await?;
            for platforms in platforms {
                let manifests = ImageFetch::of(&proxied.repository, digest, platforms).manifests();
                let image = self
                    .content
                    .complete_image(ImageFetch { cache: Some(proxied), purpose: Purpose::Placement, ..manifests })
                    .await;
                match image.map_err(|error| CacheError::Here(error.to_string()))?.obstacle {
                    None => {
                        let signatures = ImageFetch::of(&proxied.repository, digest, platforms).small_parts();
                        self.content
                            .complete_attachments(
                                ImageFetch { cache: Some(proxied), is_background: true, ..signatures },
                                false,
                            )
                            .await;
                    }
                    Some(FetchObstacle::Upstream(error)) => return Err(error),
                    Some(_) => return Err(CacheError::Here("the cache has no room for its manifests".into())),
                }
            }
        }
        Ok(())
    }
}

/// An image without tags, labels or type.
pub fn bare_image(digest: Digest, pushed: Timestamp) -> PlacedImage {
    let (tags, labels, types, indexes, release) = Default::default();
    PlacedImage { digest, tags, labels, types, pushed, first_pushed: pushed, indexes, release, is_refused: false }
}
