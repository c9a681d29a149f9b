//! Walks over this site's repositories, and over the images of one. Cached content is left out: its upstream has it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use content::{ArtifactError, ImagePart};
use model::{PlacementRules, ProjectEntry};
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};
use storage::error::InternalError;
use storage::meta::{Listing, Pager};

use crate::Placement;

/// Manifests of one repository that are listed.
const MAX_MANIFESTS: usize = 1_000_000;

/// A batch ends once its images have this many parts.
const BATCH_PARTS: usize = 4096;

/// A walk over all repositories, by name.
pub(super) struct RepositoryWalk<'a> {
    placement: &'a Placement,
    names: Pager<'a, RepositoryName>,
}

impl<'a> RepositoryWalk<'a> {
    pub(super) fn new(placement: &'a Placement) -> Self {
        Self { placement, names: placement.store.meta().walk_repositories(None) }
    }

    pub(super) async fn next(&mut self) -> Result<Option<(Arc<ProjectEntry>, RepositoryName)>, InternalError> {
        base::workers::yield_now().await;
        while let Some(name) = self.names.next().await? {
            if let Some(project) = self.placement.model.read(|snapshot| snapshot.project(&name.project()).cloned()) {
                return Ok(Some((project, name)));
            }
        }
        Ok(None)
    }
}

/// An image with all its platforms and accessories.
pub(super) struct ListedImage {
    pub(super) digest: Digest,
    /// With its first tag, or else with its digest.
    pub(super) name: String,
    /// Empty if it has too many.
    pub(super) parts: Vec<ImagePart>,
}

/// Some images of one repository.
pub(super) struct ImageBatch {
    pub(super) scope: ScopeId,
    pub(super) repository: RepositoryName,
    pub(super) images: Vec<ListedImage>,
}

impl ImageBatch {
    pub(super) fn parts(&self) -> impl Iterator<Item = &ImagePart> {
        self.images.iter().flat_map(|image| &image.parts)
    }
}

/// A walk over the images of one repository.
pub(super) struct ImageWalk {
    scope: ScopeId,
    repository: RepositoryName,
    /// The images that are still to come, with their names.
    images: VecDeque<(Digest, String)>,
    /// The manifests that no image has included so far. At the end these are referrers whose subject is missing.
    unreached: BTreeSet<Digest>,
}

impl ImageWalk {
    pub(super) async fn open(
        placement: &Placement,
        scope: ScopeId,
        name: &RepositoryName,
    ) -> Result<Self, ArtifactError> {
        let all = Pager::<(Digest, _)>::new(|last, limit| {
            Ok(Listing::up_to(limit, placement.store.meta().last_pulls(name, last.map(|it| &it.0), limit)?))
        });
        let all = all.collect(MAX_MANIFESTS).await?;
        let (unreached, mut images) = (all.into_iter().map(|(digest, _)| digest).collect(), VecDeque::new());
        for image in placement.inventory(&PlacementRules::default(), name).await?.images {
            let reference = image.tags.first().map_or_else(|| format!("@{}", image.digest), |tag| format!(":{tag}"));
            images.push_back((image.digest, format!("{name}{reference}")));
        }
        Ok(Self { scope, repository: name.clone(), images, unreached })
    }

    pub(super) async fn next(&mut self, placement: &Placement) -> Result<Option<ImageBatch>, ArtifactError> {
        if self.images.is_empty() && self.unreached.is_empty() {
            return Ok(None);
        }
        let (scope, repository) = (self.scope, self.repository.clone());
        let mut images = Vec::new();
        let mut size = 0;
        while size < BATCH_PARTS {
            let by_digest = |digest| (digest, format!("{repository}@{digest}"));
            let next = self.images.pop_front().or_else(|| self.unreached.first().copied().map(by_digest));
            let Some((digest, name)) = next else { break };
            self.unreached.remove(&digest);
            let parts = match placement.content.copied_parts(&repository, digest).await {
                // Deleted since it was listed.
                Ok(found) if found.parts.is_empty() => continue,
                Ok(found) => found.parts,
                Err(ArtifactError::TooMany { .. }) => Vec::new(),
                Err(error) => return Err(error),
            };
            for part in &parts {
                self.unreached.remove(&part.digest);
            }
            size += parts.len().max(1);
            images.push(ListedImage { digest, name, parts });
        }
        Ok(Some(ImageBatch { scope, repository, images }))
    }
}
