//! The manifests and blobs that make an image whole: the one definition, for pushed and for cached images. It reads
//! stored manifests and records, and fetches nothing.
//!
//! An image is whole for a platform when this site has its index, the child that a runtime of that platform chooses,
//! and every blob of that child.

use std::collections::{BTreeMap, BTreeSet};

use base::workers::yield_now;
use cache::{ProxiedRepository, listed_platforms, select_children};
use protocol::{Digest, Manifest, Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::StoredManifest;

use crate::Content;
use crate::errors::ArtifactError;
use crate::manifests::ManifestError;

/// Most manifests of one image: the largest index, and three accessories for each of its children.
const MAX_MANIFESTS: usize = 4100;

/// Most manifests and blobs of one image: more than the largest single manifest names.
const MAX_PARTS: usize = 32_768;

/// Most distinct platforms of one index.
pub const MAX_PLATFORMS: usize = 32;

/// Stands for all platforms, where an image has no index or its index is not here.
pub const ANY_PLATFORM: &str = "";

/// A manifest or a blob of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImagePart {
    /// Its digest.
    pub digest: Digest,
    /// Its length in bytes.
    pub size: u64,
    /// Whether it is a manifest.
    pub is_manifest: bool,
    /// Whether it belongs to a signature, an SBOM or another referrer, and not to the image itself.
    pub is_accessory: bool,
    /// Whether the repository serves it from this site's disk.
    pub is_here: bool,
}

impl ImagePart {
    /// Whether it is a manifest that only an index or a tag names here, so that its own parts are unknown.
    #[must_use]
    pub const fn is_unrecorded(&self) -> bool {
        self.is_manifest && self.size == 0
    }
}

/// The manifests and blobs of an image. Empty if the repository has no such image.
#[derive(Clone, Debug, Default)]
pub struct ImageParts {
    /// Each part once: the image's manifest first, every manifest before its blobs, and accessories last.
    pub parts: Vec<ImagePart>,
    /// Manifests that a sparse index names and that nobody has pushed. No site can have them.
    pub unpushed: Vec<Digest>,
    /// The requested platforms for which the index has no image.
    pub unmatched: BTreeSet<String>,
}

impl ImageParts {
    /// Whether the list is certain, which it is once all its manifests are here. Until then it comes from records,
    /// which lack the platforms of an index: if platforms were asked for, the children of such an index are left out.
    /// So fetch the missing manifests, and ask again.
    #[must_use]
    pub fn is_known(&self) -> bool {
        !self.missing().any(|part| part.is_manifest)
    }

    /// Whether the image exists for every requested platform, and all its parts are here.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        !self.parts.is_empty() && self.unmatched.is_empty() && self.missing().next().is_none()
    }

    /// The parts that are not here.
    pub fn missing(&self) -> impl Iterator<Item = &ImagePart> {
        self.parts.iter().filter(|part| !part.is_here)
    }

    /// The warning about platforms without an image, if there are any.
    #[must_use]
    pub fn platform_warning(&self) -> Option<String> {
        let names = Vec::from_iter(self.unmatched.iter().map(String::as_str)).join(", ");
        (!names.is_empty()).then(|| format!("the index has no image for {names}"))
    }
}

/// The parts of an image by platform, used to evaluate a peer's response about them.
#[derive(Clone, Debug, Default)]
pub struct PlatformParts {
    /// Every digest that a pull may request.
    pub all: Vec<Digest>,
    by_platform: BTreeMap<String, Vec<Digest>>,
}

impl PlatformParts {
    /// The parts of an image without an index.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn without_index(all: Vec<Digest>) -> Self {
        Self { by_platform: [(ANY_PLATFORM.to_owned(), all.clone())].into(), all }
    }

    /// Whether the image is an index whose platforms are known.
    pub fn has_platforms(&self) -> bool {
        !self.by_platform.is_empty() && !self.by_platform.contains_key(ANY_PLATFORM)
    }

    /// The platforms of which a site has every part.
    pub fn whole_platforms(&self, has: impl Fn(&Digest) -> bool) -> BTreeSet<String> {
        let whole = self.by_platform.iter().filter(|(_, parts)| parts.iter().all(&has));
        whole.map(|(platform, _)| platform.clone()).collect()
    }
}

/// The purpose of a walk over an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Only what a runtime requests.
    Pull,
    /// Also attestations, referrers and cosign's attachments.
    Placement,
}

/// The references of one manifest.
#[derive(Default)]
struct ManifestContents {
    size: u64,
    is_here: bool,
    blobs: Vec<(Digest, u64)>,
    children: Vec<Digest>,
    /// For an index that was read: the child of each requested platform.
    matched: Option<Vec<(String, Digest)>>,
}

impl Content {
    /// The parts of an image: its children for these platforms (none: all), and the referrers and cosign attachments of
    /// each manifest.
    ///
    /// # Errors
    /// [`ArtifactError::TooMany`], and faults of the store.
    pub async fn image_parts(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<ImageParts, ArtifactError> {
        Box::pin(self.walk_image(name, digest, platforms, Purpose::Placement)).await
    }

    /// The parts that runtimes of these platforms (none: all) request.
    pub async fn pull_parts(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<ImageParts, ArtifactError> {
        Box::pin(self.walk_image(name, digest, platforms, Purpose::Pull)).await
    }

    /// Returns the pull parts of each platform separately. Without `platforms`: for those of the index, or else for
    /// [`ANY_PLATFORM`].
    pub async fn pull_parts_by_platform(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, ImageParts>, ArtifactError> {
        let mut platforms = platforms.clone();
        if platforms.is_empty() {
            platforms.extend(self.platforms_in(name, &digest).await?.into_iter().map(|(platform, _)| platform));
        }
        if platforms.is_empty() || platforms.len() > MAX_PLATFORMS {
            platforms = [ANY_PLATFORM.to_owned()].into();
        }
        let mut found = BTreeMap::new();
        for platform in platforms {
            let one = (platform != ANY_PLATFORM).then(|| platform.clone()).into_iter().collect();
            found.insert(platform, self.pull_parts(name, digest, &one).await?);
        }
        Ok(found)
    }

    /// The parts of an image for the platforms of its index, and for those that policies name.
    pub async fn platform_parts(&self, name: &RepositoryName, digest: Digest) -> Result<PlatformParts, ArtifactError> {
        let all = self.parts_of(name, digest).await?.into_iter().collect();
        let mut found = self.pull_parts_by_platform(name, digest, &BTreeSet::new()).await?;
        if !found.contains_key(ANY_PLATFORM) {
            let (rules, project) =
                (self.model.placement_rules(), self.model.read(|it| it.project(&name.project()).cloned()));
            let rules = project.map(|project| rules.of_project(&project)).unwrap_or_default();
            let named: BTreeSet<_> = rules.iter().flat_map(|rule| &rule.policy().platforms).cloned().collect();
            if !named.is_empty() {
                found.extend(self.pull_parts_by_platform(name, digest, &named).await?);
            }
        }
        found.retain(|_, image| image.unmatched.is_empty() && image.unpushed.is_empty());
        let digests = |image: ImageParts| image.parts.iter().map(|part| part.digest).collect();
        Ok(PlatformParts { all, by_platform: found.into_iter().map(|(name, it)| (name, digests(it))).collect() })
    }

    /// Returns every digest that a pull of an image may request: all platforms, and no accessories.
    pub async fn parts_of(&self, name: &RepositoryName, digest: Digest) -> Result<BTreeSet<Digest>, ArtifactError> {
        let found = self.pull_parts(name, digest, &BTreeSet::new()).await?;
        Ok(found.parts.iter().map(|part| part.digest).chain(found.unpushed).collect())
    }

    /// The platforms of an index that is stored here, each with its child.
    pub async fn platforms_in(
        &self,
        name: &RepositoryName,
        index: &Digest,
    ) -> Result<Vec<(String, Digest)>, ArtifactError> {
        let Some(stored) = self.stored_manifest(name, self.cache.proxied(name).as_ref(), index).await? else {
            return Ok(Vec::new());
        };
        let listed = self.transfers.parse_in_turn(name, stored.bytes, |bytes| listed_platforms(bytes)).await;
        Ok(listed.map_err(ManifestError::from)?)
    }

    pub(crate) async fn walk_image(
        &self,
        name: &RepositoryName,
        image: Digest,
        platforms: &BTreeSet<String>,
        purpose: Purpose,
    ) -> Result<ImageParts, ArtifactError> {
        let (mut found, mut manifests, mut blobs) = (ImageParts::default(), BTreeSet::new(), BTreeSet::new());
        let (mut own, mut accessories) = (vec![image], Vec::new());
        let (cache, mut matched) = (self.cache.proxied(name), None::<Vec<_>>);
        let mut parents = BTreeMap::new();
        while let Some((digest, is_accessory)) =
            own.pop().map(|digest| (digest, false)).or_else(|| Some((accessories.pop()?, true)))
        {
            if !manifests.insert(digest) {
                continue;
            }
            if manifests.len() > MAX_MANIFESTS {
                return Err(ArtifactError::TooMany { what: "manifests", most: MAX_MANIFESTS });
            }
            yield_now().await;
            let choice = (!is_accessory && !platforms.is_empty()).then(|| (platforms.clone(), purpose));
            let Some(contents) = self.contents_of(name, cache.as_ref(), digest, choice).await? else {
                let mut is_in_index = false;
                if let Some(index) = parents.get(&digest) {
                    // The record of a partial index omits the children that it came without.
                    let (_, named) = self.transfers.recorded_parts(name, index).await.map_err(InternalError::from)?;
                    is_in_index = named.is_empty() || named.contains(&digest);
                }
                if !is_accessory && self.awaits_record(name, &digest, is_in_index).await? {
                    found.parts.push(ImagePart { digest, size: 0, is_manifest: true, is_accessory, is_here: false });
                } else {
                    found.unpushed.push(digest);
                }
                continue;
            };
            let ManifestContents { size, is_here, children, .. } = contents;
            if let Some(more) = contents.matched {
                matched.get_or_insert_default().extend(more);
            }
            found.parts.push(ImagePart { digest, size, is_manifest: true, is_accessory, is_here });
            for (digest, size) in contents.blobs.into_iter().filter(|(digest, _)| blobs.insert(*digest)) {
                let mut is_here = false;
                for name in cache.as_ref().map_or_else(|| vec![name], |cache| cache.repositories().collect()) {
                    is_here |= self.blob_size(name, &digest).await.map_err(InternalError::from)?.is_some();
                }
                found.parts.push(ImagePart { digest, size, is_manifest: false, is_accessory, is_here });
                tokio::task::coop::consume_budget().await;
            }
            if found.parts.len() > MAX_PARTS {
                return Err(ArtifactError::TooMany { what: "parts", most: MAX_PARTS });
            }
            parents.extend(children.iter().map(|child| (*child, digest)));
            if is_accessory { &mut accessories } else { &mut own }.extend(children.into_iter().rev());
            if purpose == Purpose::Placement {
                let attached = self.store.meta().accessories_of(name, &digest, MAX_MANIFESTS);
                accessories.extend(attached.await.map_err(InternalError::from)?);
            }
        }
        if let Some(mut matched) = matched.filter(|_| found.is_known()) {
            matched.retain(|(_, child)| !found.unpushed.contains(child));
            found.unmatched =
                platforms.iter().filter(|it| matched.iter().all(|(name, _)| name != *it)).cloned().collect();
        }
        Ok(found)
    }

    /// Whether the record of an unlisted manifest is still on its way: records arrive in any order, a tag is accepted
    /// only after its manifest, and outside a sparse project an index only after its children.
    pub(crate) async fn awaits_record(
        &self,
        name: &RepositoryName,
        child: &Digest,
        is_in_index: bool,
    ) -> Result<bool, InternalError> {
        let is_strict = |snapshot: &model::ModelSnapshot| {
            snapshot.project(&name.project()).is_some_and(|it| {
                !it.settings.sparse && !it.settings.metadata.contains_key(model::WAS_SPARSE) && it.proxied.is_none()
            })
        };
        if self.site.member().is_none() {
            return Ok(false);
        }
        let meta = self.store.meta();
        let is_expected = match meta.parents_of(name, child, 1).await?.pop() {
            Some(index) => self.model.read(is_strict) && !self.is_pushed_here(name, &index).await?,
            // The bytes of the index are here before its record.
            None if is_in_index => self.model.read(is_strict),
            None => meta.absent_manifest(name, &Reference::Digest(*child)).await?.is_some(),
        };
        Ok(is_expected && meta.deleted_manifest(name, child).await?.is_none())
    }

    /// Whether a client pushed a manifest at this site.
    pub async fn is_pushed_here(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, InternalError> {
        Ok(self.transfers.pushers_of(name, digest).await?.contains(&self.store.meta().author()))
    }

    /// A manifest on this site's disk, pushed or cached.
    pub async fn stored_manifest(
        &self,
        name: &RepositoryName,
        cache: Option<&ProxiedRepository>,
        digest: &Digest,
    ) -> Result<Option<StoredManifest>, ArtifactError> {
        let pushed =
            self.store.meta().manifest(name, &Reference::Digest(*digest)).await.map_err(InternalError::from)?;
        if pushed.is_some() || cache.is_none() {
            return Ok(pushed);
        }
        Ok(self.cache.shown(name, digest).await.map_err(ManifestError::from)?.map(|cached| cached.manifest))
    }

    /// Returns the references of a manifest, from its bytes or else from its records; `None` if it is not live.
    async fn contents_of(
        &self,
        name: &RepositoryName,
        cache: Option<&ProxiedRepository>,
        digest: Digest,
        choice: Option<(BTreeSet<String>, Purpose)>,
    ) -> Result<Option<ManifestContents>, ArtifactError> {
        let recorded = async || {
            let (blobs, children) =
                self.transfers.recorded_contents(name, &digest).await.map_err(InternalError::from)?;
            Ok::<_, InternalError>(ManifestContents { blobs, children, ..ManifestContents::default() })
        };
        let Some(stored) = self.stored_manifest(name, cache, &digest).await? else {
            let listed = self.store.meta().artifact(name, &Reference::Digest(digest)).await;
            let Some(listed) = listed.map_err(InternalError::from)? else {
                // Cached content has no records, so the upstream may have it.
                return Ok(cache.map(|_| ManifestContents::default()));
            };
            let recorded = recorded().await?;
            let children = if choice.is_some() { Vec::new() } else { recorded.children };
            return Ok(Some(ManifestContents { size: listed.size, children, ..recorded }));
        };
        let (size, kind) = (stored.bytes.len() as u64, stored.media_type);
        let parsed = self.transfers.parse_in_turn(name, stored.bytes, move |bytes| {
            let manifest = Manifest::parse(bytes, Some(&kind)).ok()?;
            let choice = choice.filter(|_| manifest.kind().is_index());
            let chosen = choice.and_then(|(platforms, purpose)| {
                let chosen = select_children(bytes, &platforms)?;
                Some((if purpose == Purpose::Pull { chosen.pulled } else { chosen.placed }, chosen.matched))
            });
            let (children, matched) = chosen.unzip();
            let children = children.unwrap_or_else(|| manifest.children().iter().map(|child| child.digest).collect());
            let blobs = manifest.required_blobs().map(|blob| (blob.digest, blob.size)).collect();
            Some(ManifestContents { blobs, children, matched, ..ManifestContents::default() })
        });
        let contents = match parsed.await.map_err(ManifestError::from)? {
            Some(contents) => contents,
            None => recorded().await?,
        };
        Ok(Some(ManifestContents { size, is_here: true, ..contents }))
    }
}
