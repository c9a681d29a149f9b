//! The images that deployments need: their place among a deployment's parts, the check of a push, and the search for the
//! deployments of a project. [`protocol::deployment`] reads the list.
//!
//! No record has the list, so only a site that stores a deployment's manifest knows it. A list that can't be read or
//! that names another project, as in a copy from another registry, makes no deployment.

use std::collections::{BTreeMap, BTreeSet};

use auth::PrincipalKind;
use auth::policy::{AccessTarget, PULL, rights};
use base::workers::yield_now;
use protocol::deployment::{DeploymentError, MAX_NEEDED, NeededImage, may_be_deployment, needed_images};
use protocol::{Digest, Manifest, ProjectName, Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::{ManifestLocation, MetaError};

use crate::image_parts::MAX_PARTS;
use crate::{ArtifactError, Content, ImagePart, ImageParts, ManifestError, PartRole, Purpose};

/// The deployments that a site stores, by repository, each with the images that it names itself.
pub type StoredDeployments = BTreeMap<RepositoryName, BTreeMap<Digest, BTreeSet<NeededImage>>>;

/// One of the images that a deployment needs.
#[derive(Debug)]
pub struct NeededParts<'a> {
    /// Its repository and digest.
    pub image: &'a NeededImage,
    /// The words for it in a message about the deployment.
    pub description: String,
    /// Its parts. One that several images of a repository share belongs to the first.
    pub parts: ImageParts,
    /// Whether it exists for none of the requested platforms.
    pub is_unfit: bool,
}

impl ImageParts {
    /// The repository of a part. `own` is that of the image itself.
    #[must_use]
    pub fn repository_of<'a>(&'a self, part: &ImagePart, own: &'a RepositoryName) -> &'a RepositoryName {
        let image = part.needed.and_then(|position| self.needed.get(usize::from(position)));
        image.map_or(own, |image| &image.repository)
    }

    /// The words for the needed image at a position. They name only an entry of the deployment's own list, since the
    /// reader may have no right to the other deployments in it.
    #[must_use]
    pub fn describe(&self, position: u16) -> Option<String> {
        Some(match self.entries.get(&position) {
            Some(entry) => format!("an image of its entry {}", self.needed.get(usize::from(*entry))?),
            None => format!("its image {}", self.needed.get(usize::from(position))?),
        })
    }

    /// The image without those that it needs.
    #[must_use]
    pub fn without_needed(&self) -> Self {
        let parts = self.parts.iter().filter(|part| part.needed.is_none()).copied().collect();
        Self { parts, needed: Vec::new(), entries: BTreeMap::new(), unfit: BTreeSet::new(), ..self.clone() }
    }

    /// The needed images with their parts.
    pub fn needed_parts(&self) -> impl Iterator<Item = NeededParts<'_>> {
        let runs = self.parts.chunk_by(|one, next| one.needed == next.needed);
        runs.filter_map(|run| {
            let position = run.first()?.needed?;
            let parts = run.iter().map(|part| ImagePart { needed: None, ..*part }).collect();
            Some(NeededParts {
                image: self.needed.get(usize::from(position))?,
                description: self.describe(position)?,
                parts: Self { parts, ..Self::default() },
                is_unfit: self.unfit.contains(&position),
            })
        })
    }
}

impl Content {
    /// Adds the parts of the images in `deployment.needed`, and of those that they need in turn.
    pub(crate) async fn add_needed_parts(
        &self,
        deployment: &mut ImageParts,
        platforms: &BTreeSet<String>,
        purpose: Purpose,
    ) -> Result<(), ArtifactError> {
        let mut known = BTreeSet::from_iter(deployment.needed.iter().cloned());
        let mut listed = BTreeSet::new();
        let mut position = 0;
        while let Some(NeededImage { repository, digest }) = deployment.needed.get(usize::from(position)).cloned() {
            let mut image = self.walk_image(&repository, digest, platforms, purpose).await?;
            // A deleted image, or one whose record is on its way, is missing. Unlike a sparse index, a deployment needs it.
            if image.parts.is_empty() {
                image.parts.push(unrecorded(digest));
            }
            image.parts.retain(|part| listed.insert((repository.clone(), part.digest)));
            deployment.parts.extend(image.parts.into_iter().map(|part| ImagePart { needed: Some(position), ..part }));
            deployment.unclaimed.extend(image.unclaimed);
            if !platforms.is_empty() && image.unmatched.len() == platforms.len() {
                deployment.unfit.insert(position);
            }
            let entry = deployment.entries.get(&position).copied().unwrap_or(position);
            for further in image.needed.into_iter().filter(|further| known.insert(further.clone())) {
                let next = u16::try_from(deployment.needed.len()).ok().filter(|next| usize::from(*next) < MAX_NEEDED);
                let next = next.ok_or(ArtifactError::TooMany { what: "needed images", most: MAX_NEEDED })?;
                deployment.entries.insert(next, entry);
                deployment.needed.push(further);
            }
            if deployment.parts.len() > MAX_PARTS {
                return Err(ArtifactError::TooMany { what: "parts", most: MAX_PARTS });
            }
            position += 1;
        }
        Ok(())
    }

    /// Refuses a manifest whose list of images is not valid, or names one that the pusher can't pull.
    pub fn check_needed_images(
        &self,
        pusher: PrincipalKind,
        name: &RepositoryName,
        manifest: &Manifest,
    ) -> Result<(), ManifestError> {
        let mut needed = needed_images(name, manifest.annotations())?;
        let mut open = Vec::from_iter(needed.iter().cloned());
        for image in open.iter().cloned() {
            let target = AccessTarget::Repository(&image.repository);
            let may_pull = self.model.read(|snapshot| rights::allows(snapshot, pusher, PULL, target));
            // The error is the same for both causes, so that it does not tell whether a private image exists.
            if !may_pull || !self.lists(&image.repository, &Reference::Digest(image.digest))? {
                return Err(DeploymentError::Unknown(image).into());
            }
        }
        while let Some(image) = open.pop() {
            let named = self.images_named_by(&image.repository, image.digest)?;
            open.extend(named.into_iter().filter(|further| needed.insert(further.clone())));
            if needed.len() > MAX_NEEDED {
                return Err(DeploymentError::TooMany.into());
            }
        }
        Ok(())
    }

    /// The images that a manifest names itself. There are none unless this site stores it.
    pub fn images_named_by(&self, name: &RepositoryName, digest: Digest) -> Result<BTreeSet<NeededImage>, MetaError> {
        let stored = self.store.meta().manifest(name, &Reference::Digest(digest))?;
        let stored = stored.filter(|stored| may_be_deployment(&stored.bytes));
        let manifest = stored.and_then(|stored| Manifest::parse(&stored.bytes, Some(&stored.media_type)).ok());
        Ok(manifest.and_then(|it| needed_images(name, it.annotations()).ok()).unwrap_or_default())
    }

    /// Fetches a manifest and those of all images that it needs, as far as they arrive in time. Returns those images.
    #[base::boxed]
    pub async fn fetch_needed_manifests(
        &self,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<BTreeSet<NeededImage>, ArtifactError> {
        let mut needed = BTreeSet::new();
        let mut next = vec![(name.clone(), digest)];
        while !next.is_empty() && needed.len() <= MAX_NEEDED {
            self.transfers.manifests_for_page(next.clone()).await.map_err(ManifestError::from)?;
            for (repository, digest) in std::mem::take(&mut next) {
                let named = self.images_named_by(&repository, digest)?.into_iter();
                next.extend(named.filter(|image| needed.insert(image.clone())).map(|it| (it.repository, it.digest)));
            }
        }
        Ok(needed)
    }

    /// The deployments of a project that this site stores. It reads each stored manifest of the project.
    #[base::boxed]
    pub async fn stored_deployments(&self, project: &ProjectName) -> Result<StoredDeployments, InternalError> {
        let meta = self.store.meta();
        let mut found = StoredDeployments::new();
        let mut repositories = meta.walk_repositories(Some(project));
        while let Some(name) = &repositories.next().await? {
            yield_now().await;
            let mut manifests = meta.walk_manifests(name, ManifestLocation::Stored);
            while let Some(digest) = manifests.next().await? {
                let named = self.images_named_by(name, digest)?;
                if !named.is_empty() {
                    found.entry(name.clone()).or_default().insert(digest, named);
                }
                tokio::task::coop::consume_budget().await;
            }
        }
        Ok(found)
    }
}

const fn unrecorded(digest: Digest) -> ImagePart {
    let role = PartRole::Runtime;
    ImagePart { digest, size: 0, is_manifest: true, is_accessory: false, role, is_here: false, needed: None }
}
