//! The manifests and blobs that make an image whole. It reads stored manifests and records, and fetches nothing. No state.

use std::collections::BTreeSet;

use protocol::{Digest, Manifest, Reference, RepositoryName, Tag};

use crate::registry::platforms::children_to_place;
use crate::registry::{InternalFault, ManifestError, Page, Registry, ShelfError};
use ground::workers::breathe;

/// Most manifests of one image: the largest index, and three accessories for each of its children.
const MAX_MANIFESTS: usize = 4100;

/// Most manifests and blobs of one image: more than the largest single manifest names.
const MAX_PARTS: usize = 32_768;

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

/// What an image is made of. Empty if the repository has no such image.
#[derive(Clone, Debug, Default)]
pub struct ImageParts {
    /// Each part once: the image's manifest first, every manifest before its blobs, and accessories last.
    pub parts: Vec<ImagePart>,
    /// Manifests that a sparse index names and that nobody has pushed. No site can have them.
    pub unpushed: Vec<Digest>,
}

impl ImageParts {
    /// Whether the list is certain, which it is once all its manifests are here. Until then it comes from records,
    /// which lack the platforms of an index: if platforms were asked for, the children of such an index are left out.
    /// So fetch the missing manifests, and ask again.
    #[must_use]
    pub fn is_known(&self) -> bool {
        !self.missing().any(|part| part.is_manifest)
    }

    /// Whether the image exists and all its parts are here.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        !self.parts.is_empty() && self.missing().next().is_none()
    }

    /// The parts that are not here.
    pub fn missing(&self) -> impl Iterator<Item = &ImagePart> {
        self.parts.iter().filter(|part| !part.is_here)
    }
}

/// What one manifest names.
struct ManifestContents {
    size: u64,
    is_here: bool,
    blobs: Vec<(Digest, u64)>,
    children: Vec<Digest>,
}

impl Registry {
    /// The parts of an image: its children for these platforms (none: all), and the referrers and cosign attachments of
    /// each manifest.
    ///
    /// # Errors
    /// [`ShelfError::TooMany`], and faults of the store.
    pub async fn image_parts(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<ImageParts, ShelfError> {
        Box::pin(self.walk_image(name, digest, platforms, true)).await
    }

    /// The digests of all that a pull of an image may ask for: all platforms, and no accessories.
    pub(in crate::registry) async fn parts_of(
        &self,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<BTreeSet<Digest>, ShelfError> {
        let found = Box::pin(self.walk_image(name, digest, &BTreeSet::new(), false)).await?;
        Ok(found.parts.iter().map(|part| part.digest).chain(found.unpushed).collect())
    }

    async fn walk_image(
        &self,
        name: &RepositoryName,
        image: Digest,
        platforms: &BTreeSet<String>,
        with_accessories: bool,
    ) -> Result<ImageParts, ShelfError> {
        let (mut found, mut manifests, mut blobs) = (ImageParts::default(), BTreeSet::new(), BTreeSet::new());
        let (mut own, mut accessories) = (vec![image], Vec::new());
        while let Some((digest, is_accessory)) =
            own.pop().map(|digest| (digest, false)).or_else(|| Some((accessories.pop()?, true)))
        {
            if !manifests.insert(digest) {
                continue;
            }
            if manifests.len() > MAX_MANIFESTS {
                return Err(ShelfError::TooMany { what: "manifests", most: MAX_MANIFESTS });
            }
            breathe().await;
            let Some(contents) = self.contents_of(name, digest, (!is_accessory).then_some(platforms)).await? else {
                found.unpushed.push(digest);
                continue;
            };
            let ManifestContents { size, is_here, children, .. } = contents;
            found.parts.push(ImagePart { digest, size, is_manifest: true, is_accessory, is_here });
            for (digest, size) in contents.blobs.into_iter().filter(|(digest, _)| blobs.insert(*digest)) {
                let is_here = self.blob_size(name, &digest).await.map_err(InternalFault::from)?.is_some();
                found.parts.push(ImagePart { digest, size, is_manifest: false, is_accessory, is_here });
                tokio::task::coop::consume_budget().await;
            }
            if found.parts.len() > MAX_PARTS {
                return Err(ShelfError::TooMany { what: "parts", most: MAX_PARTS });
            }
            if is_accessory { &mut accessories } else { &mut own }.extend(children.into_iter().rev());
            if with_accessories {
                accessories.extend(self.accessories_of(name, &digest).await?);
            }
        }
        Ok(found)
    }

    /// What a manifest names, by its bytes or else by its records; `None` if it is not alive.
    async fn contents_of(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: Option<&BTreeSet<String>>,
    ) -> Result<Option<ManifestContents>, ShelfError> {
        let (meta, reference) = (self.store.meta(), Reference::Digest(digest));
        let platforms = platforms.filter(|platforms| !platforms.is_empty()).cloned();
        let Some(stored) = meta.manifest(name, &reference).await.map_err(InternalFault::from)? else {
            let Some(listed) = meta.artifact(name, &reference).await.map_err(InternalFault::from)? else {
                return Ok(None);
            };
            let (blobs, children) = self.fetch.recorded_contents(name, &digest).await.map_err(InternalFault::from)?;
            let children = if platforms.is_some() { Vec::new() } else { children };
            return Ok(Some(ManifestContents { size: listed.size, is_here: false, blobs, children }));
        };
        let (size, kind) = (stored.bytes.len() as u64, stored.media_type);
        let parsed = self.fetch.parse_in_turn(name, stored.bytes, move |bytes| {
            let manifest = Manifest::parse(bytes, Some(&kind)).ok()?;
            let chosen = platforms.and_then(|platforms| children_to_place(bytes, &platforms));
            let children = chosen.unwrap_or_else(|| manifest.children().iter().map(|child| child.digest).collect());
            Some((manifest.required_blobs().map(|blob| (blob.digest, blob.size)).collect(), children))
        });
        let (blobs, children) = match parsed.await.map_err(ManifestError::from)? {
            Some(named) => named,
            None => self.fetch.recorded_contents(name, &digest).await.map_err(InternalFault::from)?,
        };
        Ok(Some(ManifestContents { size, is_here: true, blobs, children }))
    }

    /// The referrers of a manifest, cosign's attachments, and the index under the referrers' fallback tag.
    async fn accessories_of(&self, name: &RepositoryName, subject: &Digest) -> Result<Vec<Digest>, InternalFault> {
        let meta = self.store.meta();
        let mut found = self.attached_digests(name, subject).await?;
        if let Ok(tag) = subject.to_string().replace(':', "-").parse::<Tag>() {
            found.extend(meta.artifact(name, &Reference::Tag(tag)).await?.map(|view| view.digest));
        }
        found.extend(meta.referring(name, subject, Page { after: None, limit: MAX_MANIFESTS }).await?.items);
        Ok(found)
    }
}
