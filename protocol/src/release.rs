//! The releases of a repository: which manifests belong together, and which are counted apart.

use std::collections::{BTreeMap, BTreeSet};

use crate::Digest;
use crate::media_type::{DOCKER_LIST, OCI_INDEX};
use crate::placement::PlacedImage;

/// The media types of the configurations of container images.
const IMAGE_CONFIGS: [&str; 2] =
    ["application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"];
/// The type of the configuration of a build cache.
pub const BUILD_CACHE: &str = "application/vnd.buildkit.cacheconfig.v0";

/// The most indexes with which one index is compared.
const MAX_COMPARED: usize = 64;

/// The kind of a release. Each kind has a count of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReleaseKind {
    /// A container image.
    #[default]
    Image,
    /// A build cache, as a manifest or as an index of layers.
    BuildCache,
    /// A chart or the like, by its artifact type.
    Other(String),
}

/// The place of an image among the releases of its repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReleaseRole {
    /// The kind of its content.
    pub kind: ReleaseKind,
    /// The indexes to which it belongs. Without any, it is a release itself.
    pub part_of: Vec<Digest>,
    /// The manifests to fetch before the kind is known. Until then it passes for an image.
    pub unread: Vec<Digest>,
}

/// The content of an index.
#[derive(Clone, Debug, Default)]
pub struct IndexContent {
    /// The manifests that it names.
    pub children: Vec<Digest>,
    /// The [`PlacedImage::types`] of the first; empty if the repository lacks it.
    pub types: Vec<String>,
}

/// Whether a manifest with these `children` belongs to an index: that contains it, or all its children and more.
#[must_use]
pub fn belongs_to(digest: &Digest, children: &[Digest], index_children: &[Digest]) -> bool {
    let (own, all) = (BTreeSet::from_iter(children), BTreeSet::from_iter(index_children));
    all.contains(digest) || (!own.is_empty() && own.len() < all.len() && own.is_subset(&all))
}

/// The artifact type among the types of a manifest, unless it is that of a container image.
pub(crate) fn stated_type(types: &[String]) -> Option<&str> {
    types.get(1).map(String::as_str).filter(|kind| !IMAGE_CONFIGS.contains(kind))
}

/// Sets [`PlacedImage::release`] for the images of a repository. `indexes` has those that have children.
pub fn group(images: &mut [PlacedImage], indexes: &BTreeMap<Digest, IndexContent>) {
    let mut parents = BTreeMap::<&Digest, Vec<&Digest>>::new();
    for (index, content) in indexes {
        content.children.iter().for_each(|child| parents.entry(child).or_default().push(index));
    }
    for image in images {
        let content = indexes.get(&image.digest);
        let children = content.map_or(&[][..], |it| it.children.as_slice());
        let types = content.filter(|_| image.types.len() < 2).map_or(&image.types, |it| &it.types);
        let is_index = types.first().is_some_and(|it| [OCI_INDEX, DOCKER_LIST].contains(&it.as_str()));
        let kind = match stated_type(types) {
            Some(BUILD_CACHE) => ReleaseKind::BuildCache,
            Some(other) => ReleaseKind::Other(other.to_owned()),
            None if is_index && children.is_empty() => ReleaseKind::BuildCache,
            None => ReleaseKind::Image,
        };
        let unread = children.first().into_iter().chain([&image.digest]).filter(|_| !is_index && types.len() == 1);
        let sharing = children.iter().filter_map(|child| parents.get(child)).min_by_key(|of| of.len());
        let others = sharing.into_iter().flatten().copied().filter(|it| **it != image.digest).take(MAX_COMPARED);
        let merged = others.filter(|it| belongs_to(&image.digest, children, &indexes[*it].children));
        let part_of = image.indexes.iter().chain(merged).copied().collect();
        image.release = ReleaseRole { kind, part_of, unread: unread.copied().collect() };
        image.release.unread.shrink_to_fit();
    }
}
