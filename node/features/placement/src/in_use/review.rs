//! Compares a set with the disk and the gates. It asks no other site and no upstream.
//!
//! A runtime asks for the name in the pod, so that name decides an image's state. The version that runs under it is kept
//! and fetched too.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::in_use::{ImageInUse, InUseState, MAX_IMAGES};
use content::{ArtifactError, ImageParts, ManifestError};
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use registry::{Availability, PullObstacle};

use super::KeptVersion;
use super::names::{ValidName, Version};
use super::sets::StoredSet;
use crate::Placement;

/// The time for which a version stays after it has left its set.
const ROLLBACK: Duration = Duration::from_secs(7 * 24 * 3600);

/// The versions of a tag that are searched for the last one pulled.
const MAX_EARLIER: usize = 16;

/// An image as the machines of a set pull it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) scope: ScopeId,
    pub(super) repository: RepositoryName,
    pub(super) version: Version,
    pub(super) platforms: BTreeSet<String>,
}

/// The digests that are in use in one project.
#[derive(Clone, Debug, Default)]
pub(super) struct UsedDigests {
    pub(super) manifests: BTreeSet<Digest>,
    pub(super) blobs: BTreeSet<Digest>,
    /// Whether the digest of some image is not known.
    pub(super) has_unknown: bool,
}

/// A set with the result of its last review.
#[derive(Clone, Debug)]
pub(super) struct ReviewedSet {
    pub(super) stored: StoredSet,
    /// By their full names.
    pub(super) images: BTreeMap<String, ImageInUse>,
    /// `None` has the images that no repository serves.
    pub(super) used: BTreeMap<Option<ScopeId>, UsedDigests>,
    pub(super) to_fetch: BTreeSet<Target>,
}

/// The state of one target.
#[derive(Debug, Default)]
struct Verdict {
    /// The versions of [`Availability`], with their parts.
    versions: Vec<(Digest, ImageParts)>,
    /// The reason why a pull without the uplink fails.
    obstacle: Option<String>,
    needs_fetch: bool,
}

/// The text of an error for a reporter. Causes can name hosts and files, so they are only logged.
pub(super) fn summary(error: &ArtifactError) -> String {
    tracing::debug!(%error, "an image in use is not available");
    if let ArtifactError::Manifest(error) = error {
        error.summary()
    } else if let ArtifactError::Internal(_) = error {
        "the store of this site failed".into()
    } else {
        error.to_string()
    }
}

/// The versions in use, and then those that have left lately.
fn with_rollbacks(in_use: BTreeSet<KeptVersion>, before: &[KeptVersion], now: Timestamp) -> Vec<KeptVersion> {
    let mut left = before.to_vec();
    left.retain_mut(|version| {
        let since = version.left.take().unwrap_or(now);
        let stays = !in_use.contains(&*version) && now.since(since) < ROLLBACK;
        version.left = Some(since);
        stays
    });
    left.sort_by_key(|version| Reverse(version.left));
    in_use.into_iter().chain(left.into_iter().take(MAX_IMAGES)).collect()
}

impl Placement {
    #[base::boxed]
    pub(super) async fn review(&self, stored: StoredSet) -> ReviewedSet {
        let mut named = BTreeMap::<String, (String, BTreeSet<Digest>)>::new();
        for entry in &stored.report.images {
            let full = ValidName::parse(&entry.image).map_or_else(|| entry.image.clone(), |name| name.to_string());
            named.entry(full).or_insert_with(|| (entry.image.clone(), BTreeSet::new())).1.extend(entry.digest);
        }
        let (images, used, to_fetch) = Default::default();
        let (mut set, mut in_use) = (ReviewedSet { stored, images, used, to_fetch }, BTreeSet::new());
        let before = set.stored.last_pulled.clone();
        set.stored.last_pulled.retain(|full, _| named.get(full).is_some_and(|(_, running)| running.is_empty()));
        let mut is_patient = true;
        for (full, (image, running)) in named {
            let (repository, (state, reason, warning)) =
                match self.target_of(&image, &set.stored, &mut is_patient).await {
                    Ok(target) => {
                        let outcome = self.review_image((&full, &target), running, &mut set, &mut in_use).await;
                        (Some(target.repository.to_string()), outcome)
                    }
                    Err(reason) => {
                        // The image still runs when its alias or the reporter's right has gone.
                        let path = model::ImageName::split(&image).repository;
                        let is_meant = |it: &&KeptVersion| it.left.is_none() && it.repository.as_str().ends_with(&path);
                        in_use.extend(set.stored.kept.iter().filter(is_meant).cloned());
                        let used = set.used.entry(None).or_default();
                        used.has_unknown |= running.is_empty();
                        used.manifests.extend(running);
                        (None, (InUseState::Unavailable, Some(reason), None))
                    }
                };
            set.images.insert(full, ImageInUse { image, repository, state, reason, warning });
            tokio::task::coop::consume_budget().await;
        }
        let kept = with_rollbacks(in_use, &set.stored.kept, self.clock.now());
        if kept != set.stored.kept || before != set.stored.last_pulled {
            (set.stored.kept, set.stored.saved) = (kept, None);
        }
        set
    }

    async fn target_of(&self, image: &str, set: &StoredSet, is_patient: &mut bool) -> Result<Target, String> {
        if set.robot.is_some_and(|id| self.model.read(|snapshot| snapshot.robot_by_id(id).is_none())) {
            return Err("the robot that reported this set was deleted: delete the set, or report it again".into());
        }
        let name = ValidName::parse(image).ok_or("this is not a valid name of an image")?;
        self.check_as_visitor(&name, &set.report, set.rights(), is_patient).await?;
        let (scope, repository, version) = self.repository_of(&name, &set.report, set.rights())?;
        let platforms = set.report.platforms.iter().cloned().collect();
        Ok(Target { scope, repository, version, platforms })
    }

    /// Adds the versions of one name to the set and to `in_use`. Returns its state, with the reason and a warning.
    async fn review_image(
        &self,
        (full, target): (&str, &Target),
        mut running: BTreeSet<Digest>,
        set: &mut ReviewedSet,
        in_use: &mut BTreeSet<KeptVersion>,
    ) -> (InUseState, Option<String>, Option<String>) {
        // Read first, so that a download that ends meanwhile does not look like a failed one.
        let attempt = self.in_use.fetches.lock().outcome(target);
        let Verdict { mut versions, obstacle, needs_fetch } = self.judge(target).await;
        let warning = versions.last().filter(|_| obstacle.is_none()).and_then(|(_, parts)| parts.client_warning());
        set.to_fetch.extend(needs_fetch.then(|| target.clone()));
        if let (Version::Tag(tag), true) = (&target.version, running.is_empty()) {
            let known = set.stored.last_pulled.get(full).copied();
            // While the pulls can't be read, the last known version stays.
            running.extend(self.last_pulled(&target.repository, tag, known, &versions).unwrap_or(known));
            set.stored.last_pulled.extend(running.first().map(|digest| (full.to_owned(), *digest)));
        }
        for digest in &running {
            if versions.iter().all(|(known, _)| known != digest) {
                let target = Target { version: Version::Digest(*digest), ..target.clone() };
                let mut verdict = self.judge(&target).await;
                versions.push(verdict.versions.pop().unwrap_or_else(|| (*digest, ImageParts::default())));
                set.to_fetch.extend(verdict.needs_fetch.then_some(target));
            }
        }
        let used = set.used.entry(Some(target.scope)).or_default();
        used.has_unknown |= versions.is_empty();
        for (digest, image) in versions {
            in_use.insert(KeptVersion {
                scope: target.scope,
                repository: target.repository.clone(),
                digest,
                left: None,
            });
            if running.is_empty() || running.contains(&digest) {
                used.has_unknown |= image.parts.is_empty();
                used.manifests.insert(digest);
                for part in image.parts.into_iter().filter(|it| !it.is_manifest || !it.is_accessory) {
                    let digests = if part.is_manifest { &mut used.manifests } else { &mut used.blobs };
                    digests.insert(part.digest);
                }
            }
        }
        let (state, reason) = match (obstacle, attempt) {
            (None, _) => (InUseState::Pullable, None),
            (Some(obstacle), None) if needs_fetch => (InUseState::Fetching, Some(obstacle)),
            (Some(obstacle), Some(Err(why))) if needs_fetch => {
                (InUseState::Unavailable, Some(format!("{obstacle}: {why}")))
            }
            (obstacle, _) => (InUseState::Unavailable, obstacle),
        };
        (state, reason, warning)
    }

    /// The version that runs under a tag without a digest. Moving a tag restarts no container, so `known` stays until
    /// another version is pulled here. Before any pull it is the version that is served.
    fn last_pulled(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        known: Option<Digest>,
        versions: &[(Digest, ImageParts)],
    ) -> Result<Option<Digest>, ArtifactError> {
        if versions.len() == 1 && versions.first().map(|(digest, _)| *digest) == known {
            return Ok(known);
        }
        let (earlier, mut last) = (self.registry.valid_versions(name, tag)?.into_iter().take(MAX_EARLIER), None);
        for digest in earlier.map(|(digest, _)| digest).chain(versions.iter().map(|(digest, _)| *digest)).chain(known) {
            let reference = Reference::Digest(digest);
            let at = match self.store.meta().artifact(name, &reference)? {
                Some(pushed) => pushed.pulled,
                None => self.cache.image(name, &reference).filter(|it| it.uses > 0).map(|it| it.used),
            };
            last = last.max(at.map(|at| (at, digest)));
        }
        let served = versions.last().filter(|(_, parts)| parts.is_whole()).map(|(digest, _)| *digest);
        Ok(last.map(|(_, digest)| digest).or(known).or(served))
    }

    pub(super) async fn availability(&self, target: &Target) -> Result<Availability, ArtifactError> {
        let reference = match &target.version {
            Version::Digest(digest) => Reference::Digest(*digest),
            Version::Tag(tag) => Reference::Tag(tag.clone()),
        };
        self.registry.availability(&target.repository, &reference, &target.platforms).await
    }

    async fn judge(&self, target: &Target) -> Verdict {
        let mut verdict = Verdict::default();
        let obstacle = self.find_obstacle(target, &mut verdict).await;
        Verdict { obstacle: obstacle.unwrap_or_else(|error| Some(summary(&error))), ..verdict }
    }

    /// Returns the reason why a pull fails with or without the uplink, and fills in the rest of the verdict.
    async fn find_obstacle(&self, target: &Target, verdict: &mut Verdict) -> Result<Option<String>, ArtifactError> {
        use PullObstacle::{DeletedUpstream, Excluded, NotStored, PartlyStored, Refused};
        let pull = self.availability(target).await?;
        let obstacle = pull.offline.as_ref().err().or(pull.refusal()).cloned();
        let need = pull.unmet_need().map(ToString::to_string);
        let awaits_images = pull.versions.iter().flat_map(|version| &version.need).any(|need| need.awaits_uplink());
        let is_excluded = matches!(obstacle, Some(Excluded(_)));
        let mut obstacles = pull.versions.iter().flat_map(|version| &version.obstacle).chain(&obstacle);
        verdict.needs_fetch = !is_excluded
            && (awaits_images
                || obstacles.any(|it| matches!(it, DeletedUpstream | NotStored | PartlyStored | Refused(_))));
        verdict.versions = pull.versions.into_iter().map(|version| (version.digest, version.parts)).collect();
        if let Some(cache) = self.cache.proxied(&target.repository).filter(|_| !is_excluded) {
            let stored: Vec<_> =
                verdict.versions.iter().flat_map(|(_, image)| &image.parts).filter(|part| part.is_here).collect();
            for part in stored {
                let size = (!part.is_manifest).then_some(part.size);
                self.cache.index_stored(&cache, &part.digest, size).await.map_err(ManifestError::from)?;
                verdict.needs_fetch |=
                    part.is_manifest && part.is_judged() && !self.cache.knows_attachments(&cache, &part.digest);
            }
        }
        let when =
            if pull.offline.is_ok() { "an earlier version is served without the uplink, but with it: " } else { "" };
        Ok(obstacle.map(|obstacle| format!("{when}{obstacle}")).or(need))
    }
}
