//! The manifests and blobs that make an image whole: the one definition, for pushed and for cached images. It reads
//! stored manifests and records, and fetches nothing.
//!
//! An image is whole for a platform when this site has all that any client of that platform requests: see [`PartRole`].
//! What the image's source lacks is no part: see also [`crate::foreign_layers`]. The images that a deployment needs are
//! parts of it: see [`crate::deployments`].

use std::collections::{BTreeMap, BTreeSet};

use base::workers::yield_now;
use cache::{ProxiedRepository, listed_platforms, plain_platform, pulled_platforms, select_children, zstd_platform};
use futures::future::BoxFuture;
use protocol::deployment::{NeededImage, needed_images};
use protocol::{Digest, Manifest, Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::StoredManifest;

use crate::Content;
use crate::errors::ArtifactError;
use crate::foreign_layers::UnclaimedLayer;
use crate::indexes::vouching_indexes;
use crate::manifests::ManifestError;

/// Most manifests of one image: the largest index, and three accessories for each of its children.
const MAX_MANIFESTS: usize = 4100;

/// Most manifests and blobs of one image: more than the largest single manifest names.
pub(crate) const MAX_PARTS: usize = 32_768;

/// Most distinct platforms of one index.
pub const MAX_PLATFORMS: usize = 32;

/// Stands for all platforms, where an image has no index or its index is not here.
pub const ANY_PLATFORM: &str = "";

/// The clients that request a part, from all to few.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartRole {
    /// Every runtime: the index, the child that it chooses, and that child's blobs.
    Runtime,
    /// Other runtimes of that platform: an equally good child, such as Podman's in zstd or another build of Windows.
    Alternative,
    /// Docker from 29.1 on: that child's attestation, with its blobs and its referrers.
    Attestation,
    /// `ctr`: the manifest and the configuration of each other child.
    Sibling,
}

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
    /// The clients that request it; for an accessory, those that request its subject.
    pub role: PartRole,
    /// Whether the repository serves it from this site's disk. A cached attestation also needs its list of referrers.
    pub is_here: bool,
    /// For a part of an image that a deployment needs: the position of that image in [`ImageParts::needed`].
    pub needed: Option<u16>,
}

impl ImagePart {
    /// Whether its refusal is a refusal of the image. Each platform, and each needed image, is judged by itself.
    #[must_use]
    pub fn is_judged(&self) -> bool {
        self.role != PartRole::Sibling && !self.is_accessory && self.needed.is_none()
    }

    /// Whether it is a manifest that only an index or a tag names here, so that its own parts are unknown.
    #[must_use]
    pub const fn is_unrecorded(&self) -> bool {
        self.is_manifest && self.size == 0
    }
}

/// The manifests and blobs of an image. Empty if the repository has no such image.
#[derive(Clone, Debug, Default)]
pub struct ImageParts {
    /// Each part once: the image's manifest first, every manifest before its blobs, and accessories and siblings last.
    /// The parts of each needed image follow in the same order.
    pub parts: Vec<ImagePart>,
    /// The images that a deployment needs, also through other deployments. They are known once its manifest is here.
    pub needed: Vec<NeededImage>,
    /// For each needed image that only another deployment names: the position of the entry that leads to it.
    pub(crate) entries: BTreeMap<u16, u16>,
    /// The positions of the needed images that exist for none of the requested platforms.
    pub(crate) unfit: BTreeSet<u16>,
    /// Manifests that a sparse index names and that nobody has pushed. No site can have them.
    pub unpushed: Vec<Digest>,
    /// Alternatives, attestations and siblings that the image's source lacks or withholds. Most clients do without them.
    pub omitted: Vec<(Digest, PartRole)>,
    /// The requested platforms for which the index has no image.
    pub unmatched: BTreeSet<String>,
    /// The foreign layers that only their source can decide on, each with its last response.
    pub(crate) unclaimed: Vec<(UnclaimedLayer, Option<bool>)>,
}

impl ImageParts {
    /// Whether the list is certain, which it is once its runtime's manifests are here. Until then it comes from records,
    /// which lack the platforms of an index: if platforms were asked for, the children of such an index are left out.
    /// So fetch the missing manifests, and ask again.
    #[must_use]
    pub fn is_known(&self) -> bool {
        !self.missing().any(|part| part.is_manifest && part.role == PartRole::Runtime)
    }

    /// Whether the image exists for every requested platform, and all its parts are here.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        !self.parts.is_empty() && self.unmatched.is_empty() && self.unfit.is_empty() && self.missing().next().is_none()
    }

    /// The digests of the parts, and of the manifests that nobody has pushed.
    fn into_digests(self) -> BTreeSet<Digest> {
        self.parts.iter().map(|part| part.digest).chain(self.unpushed).collect()
    }

    /// The parts that are not here.
    pub fn missing(&self) -> impl Iterator<Item = &ImagePart> {
        self.parts.iter().filter(|part| !part.is_here)
    }

    /// The warning about an image that only some clients can pull without the uplink.
    #[must_use]
    pub fn client_warning(&self) -> Option<String> {
        let missing = self.missing().filter(|part| part.needed.is_none()).map(|part| part.role).min();
        let role = self.omitted.iter().map(|(_, role)| *role).chain(missing).min()?;
        let (parts, clients) = match role {
            PartRole::Runtime => return None,
            PartRole::Alternative => {
                ("an equally good image of its platform", "Podman or another build of Windows may request")
            }
            PartRole::Attestation => ("its attestation", "Docker from 29.1 on and `ctr` request"),
            PartRole::Sibling => ("the manifests of other platforms", "only `ctr` requests"),
        };
        let advice = if missing == Some(role) {
            "Run `portolan prefetch`"
        } else {
            "Its source is incomplete too, or limits pulls"
        };
        Some(format!(
            "the image lacks {parts}, which {clients}: other clients can pull its stored platforms without the uplink. {advice}"
        ))
    }

    /// The warning about platforms without an image, if there are any.
    #[must_use]
    pub fn platform_warning(&self) -> Option<String> {
        let names = Vec::from_iter(BTreeSet::from_iter(self.unmatched.iter().map(|it| plain_platform(it)))).join(", ");
        let of_needed = || Some(format!("{} exists for none of the platforms", self.describe(*self.unfit.first()?)?));
        (!names.is_empty()).then(|| format!("the index has no image for {names}")).or_else(of_needed)
    }
}

/// The parts of an image by platform, used to evaluate a peer's response about them.
#[derive(Clone, Debug, Default)]
pub struct PlatformParts {
    /// Every part, for all platforms.
    pub all: Vec<Digest>,
    /// Those that belong to signatures, SBOMs and other referrers.
    pub accessories: BTreeSet<Digest>,
    by_platform: BTreeMap<String, Vec<(Digest, PartRole)>>,
}

impl PlatformParts {
    /// The parts of an image without an index.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn without_index(all: Vec<Digest>) -> Self {
        Self {
            by_platform: [(ANY_PLATFORM.to_owned(), all.iter().map(|it| (*it, PartRole::Runtime)).collect())].into(),
            all,
            accessories: BTreeSet::new(),
        }
    }

    /// Whether the parts differ by platform, as those of an index or a deployment do.
    pub fn has_platforms(&self) -> bool {
        self.by_platform.keys().any(|platform| platform != ANY_PLATFORM)
    }

    /// The platforms of which a site has every part for a purpose. [`Purpose::Run`] tells their clients apart, by
    /// [`zstd_platform`].
    pub fn whole_platforms(&self, purpose: Purpose, has: impl Fn(&Digest) -> bool) -> BTreeSet<String> {
        let is_covered = |(digest, role): &(Digest, PartRole)| !purpose.includes(*role) || has(digest);
        let mut whole = BTreeSet::new();
        for (platform, _) in self.by_platform.iter().filter(|(_, parts)| parts.iter().all(is_covered)) {
            if purpose != Purpose::Run || platform == ANY_PLATFORM {
                whole.insert(plain_platform(platform).to_owned());
                continue;
            }
            // Without a child in zstd, all clients take the same one.
            whole.extend(Some(zstd_platform(platform)).filter(|it| !self.by_platform.contains_key(it)));
            whole.insert(platform.clone());
        }
        whole
    }
}

/// The purpose of a walk over an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Only the child that a platform's clients take. Fallbacks go by it, so that no tag goes back from a version that machines run.
    Run,
    /// Also equally good children, and attestations.
    Attested,
    /// All that clients request.
    Pull,
    /// Also other variants, all referrers, cosign's attachments, and the referrers of other indexes that name its platforms.
    /// Every view calls an image stored at a site only if these are there, because a gate may need any of them.
    Placement,
    /// The same as [`Self::Pull`] without needed images, which were pushed by themselves.
    Push,
    /// The same as [`Self::Placement`] without other indexes and needed images, whose copies are made and counted by themselves.
    Copy,
}

impl Purpose {
    fn includes(self, role: PartRole) -> bool {
        match self {
            Self::Run => role == PartRole::Runtime,
            Self::Attested => role != PartRole::Sibling,
            Self::Pull | Self::Placement | Self::Push | Self::Copy => true,
        }
    }

    const fn includes_attachments(self) -> bool {
        matches!(self, Self::Placement | Self::Copy)
    }

    const fn includes_needed_images(self) -> bool {
        !matches!(self, Self::Push | Self::Copy)
    }
}

/// The manifests that a walk has yet to read. A part with several roles is met first in the most important one.
#[derive(Default)]
struct WalkQueue(BTreeMap<(bool, bool, PartRole), Vec<Digest>>);

impl WalkQueue {
    fn push(&mut self, digest: Digest, role: PartRole, is_accessory: bool) {
        self.0.entry((role == PartRole::Sibling, is_accessory, role)).or_default().push(digest);
    }

    fn pop(&mut self) -> Option<(Digest, PartRole, bool)> {
        self.0.iter_mut().find_map(|((_, is_accessory, role), stack)| Some((stack.pop()?, *role, *is_accessory)))
    }
}

/// The references of one manifest.
#[derive(Default)]
struct ManifestContents {
    size: u64,
    is_here: bool,
    blobs: Vec<(Digest, u64)>,
    /// Those of `blobs` that the source need not have.
    foreign: BTreeSet<Digest>,
    config: Option<Digest>,
    children: Vec<(Digest, PartRole)>,
    /// For an index that was read: the child of each requested platform.
    matched: Option<Vec<(String, Digest)>>,
    needed: BTreeSet<NeededImage>,
}

impl ManifestContents {
    fn of(manifest: &Manifest, bytes: &[u8], platforms: &BTreeSet<String>, purpose: Purpose) -> Self {
        let selection = manifest.kind().is_index().then(|| select_children(bytes, platforms)).flatten();
        let takes_all = platforms.is_empty() || selection.is_none();
        let selection = selection.unwrap_or_default();
        let chosen =
            BTreeSet::from_iter(if purpose.includes_attachments() { &selection.placed } else { &selection.pulled });
        let is_taken = |child: &Digest| takes_all || chosen.contains(child);
        let role = |child: &Digest| match selection.attestations.get(child) {
            _ if selection.pulled.contains(child) => PartRole::Runtime,
            Some(subject) if is_taken(subject) || selection.equals.contains(subject) => PartRole::Attestation,
            _ if is_taken(child) => PartRole::Runtime,
            _ if selection.equals.contains(child) => PartRole::Alternative,
            _ => PartRole::Sibling,
        };
        let foreign = manifest.blobs().filter(|blob| blob.media_type.is_non_distributable());
        let mut foreign = BTreeSet::from_iter(foreign.map(|blob| blob.digest));
        if !foreign.is_empty() {
            manifest.required_blobs().for_each(|blob| _ = foreign.remove(&blob.digest));
        }
        Self {
            blobs: manifest.blobs().map(|blob| (blob.digest, blob.size)).collect(),
            foreign,
            config: manifest.config().map(|config| config.digest),
            children: manifest.children().iter().map(|child| (child.digest, role(&child.digest))).collect(),
            matched: (!takes_all).then_some(selection.matched),
            ..Self::default()
        }
    }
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
        self.parts_for(name, digest, platforms, Purpose::Placement).await
    }

    /// The parts that clients of these platforms (none: all) request.
    pub async fn pull_parts(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<ImageParts, ArtifactError> {
        self.parts_for(name, digest, platforms, Purpose::Pull).await
    }

    /// The parts that a push of an image brings. Each referrer is a push of its own.
    pub async fn pushed_parts(&self, name: &RepositoryName, digest: Digest) -> Result<ImageParts, ArtifactError> {
        let mut image = self.parts_for(name, digest, &BTreeSet::new(), Purpose::Push).await?;
        image.parts.retain(|part| !part.is_accessory);
        Ok(image)
    }

    /// The parts that a site has to store so that it counts as a copy of an image.
    pub async fn copied_parts(&self, name: &RepositoryName, digest: Digest) -> Result<ImageParts, ArtifactError> {
        self.parts_for(name, digest, &BTreeSet::new(), Purpose::Copy).await
    }

    /// The parts of an image for these platforms (none: all) and a purpose.
    pub fn parts_for<'a>(
        &'a self,
        name: &'a RepositoryName,
        digest: Digest,
        platforms: &'a BTreeSet<String>,
        purpose: Purpose,
    ) -> BoxFuture<'a, Result<ImageParts, ArtifactError>> {
        Box::pin(async move {
            let mut image = self.walk_image(name, digest, platforms, purpose).await?;
            if !image.needed.is_empty() {
                Box::pin(self.add_needed_parts(&mut image, platforms, purpose)).await?;
            }
            Ok(image)
        })
    }

    /// Returns the pull parts of each platform separately. Without `platforms`: for those of the index, or else for
    /// [`ANY_PLATFORM`].
    pub async fn pull_parts_by_platform(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
        purpose: Purpose,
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
            found.insert(platform, self.parts_for(name, digest, &one, purpose).await?);
        }
        Ok(found)
    }

    /// The parts of an image for the platforms of its index, and for those that policies name.
    pub async fn platform_parts(
        &self,
        name: &RepositoryName,
        digest: Digest,
        purpose: Purpose,
    ) -> Result<PlatformParts, ArtifactError> {
        let whole = self.parts_for(name, digest, &BTreeSet::new(), purpose).await?;
        let accessories = whole.parts.iter().filter(|part| part.is_accessory).map(|part| part.digest).collect();
        let all = Vec::from_iter(whole.into_digests());
        let mut found = self.pull_parts_by_platform(name, digest, &BTreeSet::new(), purpose).await?;
        if found.get(ANY_PLATFORM).is_none_or(|image| !image.needed.is_empty()) {
            let (rules, project) =
                (self.model.placement_rules(), self.model.read(|it| it.project(&name.project()).cloned()));
            let rules = project.map(|project| rules.of_project(&project)).unwrap_or_default();
            let mut named: BTreeSet<_> = rules.iter().flat_map(|rule| &rule.policy().platforms).cloned().collect();
            let pulled = self.pulled_platforms_in(name, &digest).await?.into_iter().map(|(platform, _)| platform);
            named.extend(pulled.filter(|platform| plain_platform(platform) != platform));
            if !named.is_empty() {
                found.extend(self.pull_parts_by_platform(name, digest, &named, purpose).await?);
            }
        }
        found.retain(|_, image| image.unmatched.is_empty() && image.unpushed.is_empty());
        let digests = |image: ImageParts| image.parts.iter().map(|part| (part.digest, part.role)).collect();
        let by_platform = found.into_iter().map(|(name, it)| (name, digests(it))).collect();
        Ok(PlatformParts { all, accessories, by_platform })
    }

    /// Returns every digest that a pull of an image may request, for all platforms.
    pub async fn parts_of(&self, name: &RepositoryName, digest: Digest) -> Result<BTreeSet<Digest>, ArtifactError> {
        Ok(self.pull_parts(name, digest, &BTreeSet::new()).await?.into_digests())
    }

    /// The platforms of an index that is stored here, each with its child.
    pub async fn platforms_in(
        &self,
        name: &RepositoryName,
        index: &Digest,
    ) -> Result<Vec<(String, Digest)>, ArtifactError> {
        self.read_platforms(name, index, listed_platforms).await
    }

    /// The same, with names that also tell the clients of one platform apart.
    pub async fn pulled_platforms_in(
        &self,
        name: &RepositoryName,
        index: &Digest,
    ) -> Result<Vec<(String, Digest)>, ArtifactError> {
        self.read_platforms(name, index, pulled_platforms).await
    }

    async fn read_platforms(
        &self,
        name: &RepositoryName,
        index: &Digest,
        read: fn(&[u8]) -> Vec<(String, Digest)>,
    ) -> Result<Vec<(String, Digest)>, ArtifactError> {
        let Some(stored) = self.stored_manifest(name, self.cache.proxied(name).as_ref(), index).await? else {
            return Ok(Vec::new());
        };
        let listed = self.transfers.parse_in_turn(name, stored.bytes, move |bytes| read(bytes)).await;
        Ok(listed.map_err(ManifestError::from)?)
    }

    /// Lists the parts of an image in its own repository, and the images that its manifest names.
    pub(crate) async fn walk_image(
        &self,
        name: &RepositoryName,
        image: Digest,
        platforms: &BTreeSet<String>,
        purpose: Purpose,
    ) -> Result<ImageParts, ArtifactError> {
        let (mut found, mut manifests, mut blobs) = (ImageParts::default(), BTreeSet::new(), BTreeSet::new());
        let mut queue = WalkQueue::default();
        queue.push(image, PartRole::Runtime, false);
        let (cache, mut matched) = (self.cache.proxied(name), None::<Vec<_>>);
        let mut parents = BTreeMap::new();
        let mut vouching = BTreeSet::new();
        while let Some((digest, role, is_accessory)) = queue.pop() {
            if !purpose.includes(role) || !manifests.insert(digest) {
                continue;
            }
            if manifests.len() > MAX_MANIFESTS {
                return Err(ArtifactError::TooMany { what: "manifests", most: MAX_MANIFESTS });
            }
            yield_now().await;
            let is_optional = role != PartRole::Runtime;
            let wanted = if is_accessory || is_optional { BTreeSet::new() } else { platforms.clone() };
            let manifest =
                ImagePart { digest, size: 0, is_manifest: true, is_accessory, role, is_here: false, needed: None };
            let is_lacked = || {
                cache
                    .as_ref()
                    .is_some_and(|cache| self.cache.source_lacks(cache, &image, &digest, role == PartRole::Sibling))
            };
            let contents = self.contents_of(name, cache.as_ref(), digest, wanted, purpose).await?;
            let Some(mut contents) = contents.filter(|it| it.is_here || !is_optional || !is_lacked()) else {
                let mut is_in_index = false;
                if let Some(index) = parents.get(&digest) {
                    // The record of a partial index omits the children that it came without.
                    let (_, named) = self.transfers.recorded_parts(name, index)?;
                    is_in_index = named.is_empty() || named.contains(&digest);
                }
                if !is_accessory && self.awaits_record(name, &digest, is_in_index)? {
                    found.parts.push(manifest);
                } else if is_optional {
                    found.omitted.push((digest, role));
                } else {
                    found.unpushed.push(digest);
                }
                continue;
            };
            if is_accessory && vouching.contains(&digest) {
                // The other platforms of such an index are no parts of this image.
                contents.children.clear();
                contents.matched = None;
            }
            let ManifestContents { size, mut is_here, config, children, .. } = contents;
            let is_attestation = role == PartRole::Attestation && !is_accessory;
            let mut attached = Vec::new();
            if role == PartRole::Sibling {
                contents.blobs.retain(|(blob, _)| Some(*blob) == config);
            } else if is_attestation || purpose.includes_attachments() {
                attached = self.store.meta().accessories_of(name, &digest, MAX_MANIFESTS)?;
            }
            if purpose == Purpose::Placement && cache.is_none() && !is_accessory && role <= PartRole::Alternative {
                let mut above = vouching_indexes(self.store.meta(), name, digest)?;
                above.retain(|index| !attached.contains(index));
                attached.extend(&above);
                vouching.extend(above);
            }
            if let Some(cache) = cache.as_ref().filter(|_| is_attestation && is_here) {
                let referrers = self.cache.known_referrers(cache, &digest).await;
                is_here = referrers.is_some();
                attached.extend(referrers.unwrap_or_default());
            }
            if digest == image && cache.is_none() && purpose.includes_needed_images() {
                found.needed.extend(contents.needed);
            }
            if let Some(more) = contents.matched {
                matched.get_or_insert_default().extend(more);
            }
            found.parts.push(ImagePart { size, is_here, ..manifest });
            for (digest, size) in contents.blobs {
                if blobs.contains(&digest) {
                    continue;
                }
                let mut is_here = false;
                for name in cache.as_ref().map_or_else(|| vec![name], |cache| cache.repositories().collect()) {
                    is_here |= self.blob_size(name, &digest)?.is_some();
                }
                tokio::task::coop::consume_budget().await;
                if !is_here
                    && contents.foreign.contains(&digest)
                    && let Some(layer) = self.unclaimed_layer(name, &manifest.digest, &digest)?
                {
                    let upstream = cache.as_ref().filter(|_| layer.is_cached());
                    if upstream.is_some_and(|cache| self.cache.source_lacks(cache, &image, &digest, false)) {
                        continue;
                    }
                    let response = self.source_has_layer(&layer)?;
                    found.unclaimed.push((layer, response));
                    // An upstream has to be asked before its image is whole, but no fallback is lost for that.
                    if !response.unwrap_or(upstream.is_some() && purpose != Purpose::Run) {
                        continue;
                    }
                }
                blobs.insert(digest);
                found.parts.push(ImagePart { digest, size, is_manifest: false, is_here, ..manifest });
            }
            if found.parts.len() + found.unclaimed.len() > MAX_PARTS {
                return Err(ArtifactError::TooMany { what: "parts", most: MAX_PARTS });
            }
            for (child, own_role) in children.into_iter().rev() {
                parents.insert(child, digest);
                queue.push(child, role.max(own_role), is_accessory);
            }
            attached.into_iter().for_each(|accessory| queue.push(accessory, role, true));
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
    pub(crate) fn awaits_record(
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
        let is_expected = match meta.parents_of(name, child, 1)?.pop() {
            Some(index) => self.model.read(is_strict) && !self.is_pushed_here(name, &index)?,
            // The bytes of the index are here before its record.
            None if is_in_index => self.model.read(is_strict),
            None => meta.absent_manifest(name, &Reference::Digest(*child))?.is_some(),
        };
        Ok(is_expected && meta.deleted_manifest(name, child)?.is_none())
    }

    /// Whether a client pushed a manifest at this site.
    pub fn is_pushed_here(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, InternalError> {
        Ok(self.transfers.pushers_of(name, digest)?.contains(&self.store.meta().author()))
    }

    /// A manifest on this site's disk, pushed or cached.
    pub async fn stored_manifest(
        &self,
        name: &RepositoryName,
        cache: Option<&ProxiedRepository>,
        digest: &Digest,
    ) -> Result<Option<StoredManifest>, ArtifactError> {
        let pushed = self.store.meta().manifest(name, &Reference::Digest(*digest))?;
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
        platforms: BTreeSet<String>,
        purpose: Purpose,
    ) -> Result<Option<ManifestContents>, ArtifactError> {
        let recorded = async || {
            let (blobs, children) = self.transfers.recorded_contents(name, &digest)?;
            let children = children.into_iter().map(|child| (child, PartRole::Runtime)).collect();
            Ok::<_, InternalError>(ManifestContents { blobs, children, ..ManifestContents::default() })
        };
        let Some(stored) = self.stored_manifest(name, cache, &digest).await? else {
            let Some(listed) = self.store.meta().artifact(name, &Reference::Digest(digest))? else {
                // Cached content has no records, so the upstream may have it.
                return Ok(cache.map(|_| ManifestContents::default()));
            };
            let recorded = recorded().await?;
            let children = if platforms.is_empty() { recorded.children } else { Vec::new() };
            return Ok(Some(ManifestContents { size: listed.size, children, ..recorded }));
        };
        let (size, kind) = (stored.bytes.len() as u64, stored.media_type);
        let repository = name.clone();
        let parsed = self.transfers.parse_in_turn(name, stored.bytes, move |bytes| {
            let manifest = Manifest::parse(bytes, Some(&kind)).ok()?;
            let needed = needed_images(&repository, manifest.annotations()).unwrap_or_default();
            Some(ManifestContents { needed, ..ManifestContents::of(&manifest, bytes, &platforms, purpose) })
        });
        let contents = match parsed.await.map_err(ManifestError::from)? {
            Some(contents) => contents,
            None => recorded().await?,
        };
        Ok(Some(ManifestContents { size, is_here: true, ..contents }))
    }
}
