//! The tags of a repository as one list, and the history of a tag.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use api_types::history::HistoryEntry;
use api_types::inspect::RepositoryTag;
use auth::PrincipalKind;
use auth::policy::{Permission, ProjectPermit, Resource, Verb, Visibility};
use base::workers::yield_now;
use content::{ArtifactError, proven};
use protocol::{Digest, Reference, RepositoryName, Tag};
use storage::meta::TagView;

use crate::Artifacts;
use crate::listing::LIST_TAGS;

/// The permission needed to see who pushed, since the history names members.
const LIST_MEMBERS: Permission = Permission::new(Resource::Member, Verb::List);

impl Artifacts {
    /// Returns a page of tags with their artifacts. Tags that were just deleted are omitted.
    pub async fn tag_details(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        page: Vec<TagView>,
    ) -> Result<Vec<RepositoryTag>, ArtifactError> {
        proven(permit, LIST_TAGS, name)?;
        let digests: BTreeSet<Digest> = page.iter().map(|tag| tag.digest).collect();
        self.content.fetch_for_page(name, &Vec::from_iter(digests)).await?;
        let (images, mut artifacts, mut shown) = (self.images(name), BTreeMap::new(), Vec::new());
        for TagView { name: tag, digest, pushed, pulled, .. } in page {
            if let Entry::Vacant(entry) = artifacts.entry(digest) {
                let own = self.store.meta().artifact(name, &Reference::Digest(digest))?;
                let view = match (own, images.iter().find(|image| image.digest == digest)) {
                    (None, Some(image)) => self.cached_view(name, image).await?,
                    (own, _) => own,
                };
                let Some(view) = view else { continue };
                let (_, kind) = self.types(name, &view).await?;
                entry.insert((view, kind));
                yield_now().await;
            }
            shown.extend(artifacts.get(&digest).map(|(view, kind)| RepositoryTag {
                name: tag.to_string(),
                digest,
                size: view.total,
                push_time: pushed,
                pull_time: pulled,
                kind: kind.clone(),
                status: None,
                media_type: view.media_type.to_string(),
            }));
        }
        Ok(shown)
    }

    /// Returns the newest versions of a tag; none for a cached tag. Only callers who may list the project's members see
    /// the authors, and deleted tags. Only accounts see the sites.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`.
    pub async fn visible_tag_history(
        &self,
        (permit, visibility): (&ProjectPermit, &Visibility),
        name: &RepositoryName,
        tag: &Tag,
        limit: usize,
    ) -> Result<Vec<HistoryEntry>, ArtifactError> {
        proven(permit, LIST_TAGS, name)?;
        let knows_members = self.model.read(|snapshot| visibility.has(snapshot, LIST_MEMBERS, permit.name()));
        let mut versions = self.tag_versions(name, tag, limit)?;
        if versions.is_empty() || !knows_members {
            self.look_up(name, &Reference::Tag(tag.clone())).await?;
        }
        for version in &mut versions {
            version.image_deleted = version.digest.map_or(Ok(false), |digest| self.is_deleted(name, &digest))?;
            if !knows_members {
                version.actor.clear();
            }
            if visibility.holder() == PrincipalKind::Anonymous {
                (version.site, version.record, version.via) = Default::default();
            }
        }
        Ok(versions)
    }
}
