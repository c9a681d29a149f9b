//! Finds the newest tagged images and their parts, within bounds.

use std::cmp::Reverse;

use auth::policy::FleetPermit;
use base::workers::yield_now;
use content::{ArtifactError, PlatformParts, Purpose};
use protocol::record::ScopeId;
use protocol::{RepositoryName, Timestamp};
use storage::meta::{
    ArtifactOrder, ArtifactView, FindRepositories, ListingRange, MetaError, RepositoryKey, RepositoryView, TagView,
};

use crate::Admin;

/// Most images; also the most repositories that are looked into, and the most artifacts of each.
const MAX_IMAGES: usize = 100;

/// Most manifests and blobs of all images together. Another site is asked about each.
const MAX_PARTS: usize = 4096;

/// Most tags of an image among which the newest is chosen.
const MAX_TAGS: usize = 16;

/// The newest tagged images. Only those who may view the fleet get them.
#[derive(Clone, Debug, Default)]
pub struct NewestImages {
    /// The newest first.
    pub(super) images: Vec<TaggedImage>,
    /// Whether a bound may have left some out.
    pub(super) more: bool,
}

#[derive(Clone, Debug)]
pub(super) struct TaggedImage {
    pub(super) scope: ScopeId,
    pub(super) repository: RepositoryName,
    pub(super) artifact: ArtifactView,
    pub(super) tag: TagView,
    pub(super) parts: PlatformParts,
}

impl Admin {
    /// Returns a future that finds the newest images outside of proxy caches. It may take long, so the caller chooses
    /// where it runs.
    pub fn newest_images(
        &self,
        _permit: &FleetPermit,
    ) -> impl Future<Output = Result<NewestImages, ArtifactError>> + Send + use<> {
        let this = self.clone();
        async move {
            let NewestImages { images: found, mut more } = this.newest_tags().await?;
            let (mut images, mut room) = (Vec::new(), MAX_PARTS);
            for image in found {
                let parts = this.content.platform_parts(&image.repository, image.artifact.digest, Purpose::Placement);
                let parts = match parts.await {
                    Ok(parts) => Some(parts).filter(|parts| parts.all.len() <= room),
                    Err(ArtifactError::TooMany { .. }) => None,
                    Err(error) => return Err(error),
                };
                let Some(parts) = parts else {
                    more = true;
                    break;
                };
                room -= parts.all.len();
                images.push(TaggedImage { parts, ..image });
            }
            images.sort_by_key(|image| Reverse(image.tag.pushed));
            Ok(NewestImages { images, more })
        }
    }

    /// The images without their parts, by the time of their first push.
    async fn newest_tags(&self) -> Result<NewestImages, MetaError> {
        let (meta, slice) = (self.store.meta(), ListingRange { offset: 0, limit: MAX_IMAGES });
        let all = FindRepositories::containing(String::new(), slice);
        let repositories =
            meta.find_repositories(FindRepositories { by: RepositoryKey::Updated, descending: true, ..all })?;
        let mut newest = NewestImages { images: Vec::new(), more: repositories.total > MAX_IMAGES as u64 };
        for RepositoryView { name: repository, updated, .. } in repositories.items {
            if newest.more && newest.images.get(MAX_IMAGES - 1).is_some_and(|last| updated <= last.artifact.pushed) {
                break;
            }
            let project = self.model.read(|snapshot| snapshot.project(&repository.project()).cloned());
            let Some(scope) = project.filter(|project| project.proxied.is_none()).map(|project| project.scope) else {
                continue;
            };
            let Some(artifacts) = meta.artifacts(&repository, ArtifactOrder::Newest, slice)? else { continue };
            newest.more |= artifacts.total > MAX_IMAGES as u64;
            let oldest_kept: Option<Timestamp> = newest.images.get(MAX_IMAGES - 1).map(|image| image.artifact.pushed);
            for artifact in artifacts.items {
                if oldest_kept.is_some_and(|oldest| artifact.pushed <= oldest) {
                    newest.more = true;
                    break;
                }
                let tags = meta.tags_of(&repository, &artifact.digest, MAX_TAGS)?;
                let Some(tag) = tags.into_iter().max_by_key(|tag| tag.pushed) else { continue };
                newest.images.push(TaggedImage {
                    scope,
                    repository: repository.clone(),
                    artifact,
                    tag,
                    parts: PlatformParts::default(),
                });
            }
            newest.images.sort_by_key(|image| Reverse(image.artifact.pushed));
            newest.more |= newest.images.len() > MAX_IMAGES;
            newest.images.truncate(MAX_IMAGES);
            yield_now().await;
        }
        Ok(newest)
    }
}
