//! Artifact listings, with details from manifests and configs, tags and accessories.

use std::sync::Arc;

use auth::policy::{Permission, ProjectPermit, Resource, Verb};
use base::workers::yield_now;
use cache::Image;
use content::{ArtifactError, MAX_LOOKED, ManifestError, proven};
use model::LabelEntry;
use protocol::{Digest, Manifest, MediaType, Reference, RepositoryName};
use storage::meta::{ArtifactView, CountedPage, ListingRange, Page, Pager, RepositoryView, StoredManifest, TagView};

use crate::describe::{Described, MADE_BY, ReadBudget, SBOM_TYPES};
use crate::repositories::{MAX_PAGE, part};
use crate::{Artifacts, Candidate, cached, describe};

/// The permission to read one artifact.
pub const READ_ARTIFACT: Permission = Permission::new(Resource::Artifact, Verb::Read);
/// The permission to list tags.
pub const LIST_TAGS: Permission = Permission::new(Resource::Tag, Verb::List);
const LIST_ACCESSORIES: Permission = Permission::new(Resource::Accessory, Verb::List);
const READ_ADDITION: Permission = Permission::new(Resource::ArtifactAddition, Verb::Read);

/// The most accessories of one artifact that are listed, or deleted with it.
pub(super) const MAX_ACCESSORIES: usize = 1000;

/// The optional parts of an artifact to include.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArtifactExtras {
    /// Its tags.
    pub tags: bool,
    /// Its labels.
    pub labels: bool,
    /// Its accessories.
    pub accessories: bool,
}

/// An artifact with its details.
#[derive(Clone, Debug)]
pub struct Artifact {
    /// Its stored row.
    pub view: ArtifactView,
    /// Its repository.
    pub repository: Arc<RepositoryView>,
    /// Its tags, or only the first hundred if the response would be too long.
    pub tags: Vec<TagView>,
    /// The immutable ones among its tags.
    pub immutable: protocol::view::ImmutableTags,
    /// The details from its manifest and config.
    pub described: Described,
    /// Its first hundred accessories.
    pub accessories: Vec<ArtifactView>,
    /// Its labels, by id.
    pub labels: Vec<LabelEntry>,
    /// For a copy: the time it was pushed or built at its source.
    pub source_pushed: Option<protocol::Timestamp>,
}

/// The artifact type of an SBOM that Harbor made.
pub const HARBOR_SBOM: &str = "application/vnd.goharbor.harbor.sbom.v1";

impl Artifacts {
    pub(super) async fn types(
        &self,
        name: &RepositoryName,
        view: &ArtifactView,
    ) -> Result<(String, String), ArtifactError> {
        let stored = self.stored(name, &Reference::Digest(view.digest)).await?;
        Ok(stored.map(|stored| describe::types(&stored)).unwrap_or_default())
    }

    /// Loads the details of a page of artifacts. Data from manifests and configs is omitted if the page would be too
    /// long.
    pub async fn details(
        &self,
        permit: &ProjectPermit,
        candidates: Vec<Candidate>,
        with: ArtifactExtras,
    ) -> Result<Vec<Artifact>, ArtifactError> {
        self.fetch_for_details(&candidates, with).await?;
        let mut budget = ReadBudget::default();
        let mut artifacts = Vec::with_capacity(candidates.len());
        let mut cached = (None, Vec::new());
        for Candidate { view, repository, .. } in candidates {
            if permit.name().as_str() != repository.name.project_str() {
                return Err(ArtifactError::Unproven(permit.permission()));
            }
            if cached.0.as_ref() != Some(&repository.name) {
                cached = (Some(repository.name.clone()), self.images(&repository.name));
            }
            artifacts.push(self.detailed(view, repository, with, (&mut budget, &cached.1)).await?);
            yield_now().await;
        }
        Ok(artifacts)
    }

    /// Looks up an artifact by reference.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`.
    pub async fn artifact(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        with: ArtifactExtras,
    ) -> Result<Artifact, ArtifactError> {
        proven(permit, READ_ARTIFACT, name)?;
        let view = self.look_up(name, reference).await?;
        let repository = Arc::new(self.repository_view(name)?);
        let candidate = [Candidate { view, repository, tags: Vec::new(), types: None }];
        self.fetch_for_details(&candidate, with).await?;
        let [Candidate { view, repository, .. }] = candidate;
        self.detailed(view, repository, with, (&mut ReadBudget::default(), &self.images(name))).await
    }

    pub(super) fn resolve(&self, name: &RepositoryName, reference: &Reference) -> Result<ArtifactView, ArtifactError> {
        self.store.meta().artifact(name, reference)?.ok_or(ArtifactError::UnknownArtifact)
    }

    async fn detailed(
        &self,
        mut view: ArtifactView,
        repository: Arc<RepositoryView>,
        with: ArtifactExtras,
        (budget, cached): (&mut ReadBudget, &[Image]),
    ) -> Result<Artifact, ArtifactError> {
        let (meta, name) = (self.store.meta(), &repository.name);
        // Its manifest may have been fetched since it was listed.
        if view.artifact_type.is_none() {
            view = meta.artifact(name, &Reference::Digest(view.digest))?.unwrap_or(view);
        }
        let (mut tags, mut accessories) = (Vec::new(), Vec::new());
        if with.tags {
            tags = meta.tags_of(name, &view.digest, budget.tags())?;
            budget.has_tags(tags.len());
            tags.extend(cached.iter().filter(|image| image.digest == view.digest).flat_map(cached::tags));
        }
        if with.accessories {
            accessories = self.accessory_views(name, &self.about(name, &view.digest, MAX_PAGE).await?).await?;
            accessories.extend(self.content.attached_accessories(name, &view.digest)?);
            accessories.extend(self.cached_accessories(name, &view.digest, cached).await?);
        }
        let labels = if with.labels {
            self.model.read(|snapshot| {
                snapshot
                    .labels_on(name, &view.digest)
                    .map(|label| LabelEntry { scope: label.scope, is: label.is.clone() })
                    .collect()
            })
        } else {
            Vec::new()
        };
        let mut described = Described::default();
        if budget.takes(view.size)
            && let Some(stored) = self.stored(name, &Reference::Digest(view.digest)).await?
            && budget.takes_parsed(&stored.bytes)
        {
            described = Described::read(&stored);
            self.add_config(name, &mut described, budget).await?;
            for child in described.children.iter_mut().filter(|_| budget.takes_child()) {
                let view = meta.artifact(name, &Reference::Digest(child.digest))?;
                child.id = view.map_or(0, |view| view.id);
            }
        }
        budget.immutable.take_if(|(project, _)| project.as_str() != name.project_str());
        let immutable =
            budget.immutable.get_or_insert_with(|| (name.project(), self.projects.immutable_tags(name))).1.clone();
        let source_pushed = self.content.source_pushed(name, &view.digest)?;
        Ok(Artifact { view, repository, tags, immutable, described, accessories, labels, source_pushed })
    }

    /// Adds the details from the config, for kinds whose config is displayed.
    async fn add_config(
        &self,
        name: &RepositoryName,
        described: &mut Described,
        budget: &mut ReadBudget,
    ) -> Result<(), ArtifactError> {
        let Some((digest, size)) = described.config.filter(|_| described.shows_config()) else { return Ok(()) };
        if size <= content::MAX_CONFIG
            && budget.takes(size)
            && let Some(bytes) = self.content.config(name, &digest).await?
            && budget.takes_parsed(&bytes)
        {
            described.extra = describe::extra(&described.kind, &bytes);
        }
        Ok(())
    }

    /// Returns an image's build history from its config.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::NoAddition` if it is not an image.
    pub async fn build_history(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<serde_json::Value, ArtifactError> {
        let described = self.described(permit, name, reference).await?;
        let no_addition = || ArtifactError::NoAddition(described.kind.clone());
        let (digest, _) = described.config.filter(|_| described.is_image()).ok_or_else(no_addition)?;
        self.transfers.try_small_blob(name, &digest, content::MAX_CONFIG).await;
        let bytes = self.content.config(name, &digest).await?;
        bytes.and_then(|bytes| describe::history(&bytes)).ok_or_else(no_addition)
    }

    /// Returns the details from an artifact's manifest.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`.
    pub async fn described(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Described, ArtifactError> {
        Ok(Described::read(&self.manifest_for_addition(permit, name, reference).await?))
    }

    /// Returns the manifest whose addition, such as its SBOM, the permit's holder may read.
    pub async fn manifest_for_addition(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<StoredManifest, ArtifactError> {
        proven(permit, READ_ADDITION, name)?;
        if let Some(pushed) = self.content.pushed_manifest(name, reference).await? {
            return Ok(pushed);
        }
        self.stored(name, reference).await?.ok_or(ArtifactError::UnknownArtifact)
    }

    /// Returns an artifact and its accessories: all of them, or one `page` (number from 1, and size) ordered by digest.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`.
    pub async fn accessories(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        subject: &Reference,
        page: Option<(u64, usize)>,
    ) -> Result<(ArtifactView, CountedPage<ArtifactView>), ArtifactError> {
        proven(permit, LIST_ACCESSORIES, name)?;
        let subject = self.look_up(name, subject).await?;
        let own = self.about(name, &subject.digest, MAX_ACCESSORIES).await?;
        self.content.fetch_for_page(name, &self.content.attached_digests(name, &subject.digest)?).await?;
        let mut others = self.content.attached_accessories(name, &subject.digest)?;
        others.extend(self.cached_accessories(name, &subject.digest, &self.images(name)).await?);
        let total = own.len() + others.len();
        let all = ListingRange { offset: 0, limit: total };
        let ListingRange { offset, limit } = page.map_or(all, |(number, size)| part(number, size));
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        let shown = own.get(offset..).unwrap_or_default();
        let shown = &shown[..limit.min(shown.len())];
        self.content.fetch_for_page(name, shown).await?;
        let mut items = self.accessory_views(name, shown).await?;
        // Accessories that are attached by a tag, or cached, come last.
        items.extend(others.into_iter().skip(offset.saturating_sub(own.len())).take(limit - shown.len()));
        Ok((subject, CountedPage { items, total: total as u64 }))
    }

    /// Returns the digests of a manifest's pushed accessories.
    pub(super) async fn about(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        most: usize,
    ) -> Result<Vec<Digest>, ArtifactError> {
        let referrers =
            Pager::new(|last, limit| self.store.meta().referring(name, subject, Page::after(last, limit.min(most))));
        Ok(referrers.collect(most).await?)
    }

    pub(super) async fn views(
        &self,
        name: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<ArtifactView>, ArtifactError> {
        let mut views = Vec::with_capacity(digests.len());
        for digest in digests {
            // It may have been deleted since its digest was read.
            views.extend(self.store.meta().artifact(name, &Reference::Digest(*digest))?);
            yield_now().await;
        }
        Ok(views)
    }

    /// The tags of an artifact, at most [`MAX_LOOKED`], by name.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`.
    pub async fn tags_of(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<(Arc<RepositoryView>, ArtifactView, Vec<TagView>), ArtifactError> {
        proven(permit, LIST_TAGS, name)?;
        let artifact = self.look_up(name, reference).await?;
        let repository = Arc::new(self.repository_view(name)?);
        let mut tags = self.store.meta().tags_of(name, &artifact.digest, MAX_LOOKED)?;
        tags.extend(self.images(name).iter().filter(|image| image.digest == artifact.digest).flat_map(cached::tags));
        Ok((repository, artifact, tags))
    }

    /// Fetches the manifests of a page of artifacts, and of their accessories if those are shown.
    pub(super) async fn fetch_for_details(
        &self,
        page: &[Candidate],
        with: ArtifactExtras,
    ) -> Result<(), ArtifactError> {
        if self.site.member().is_none() {
            return Ok(());
        }
        let mut items: Vec<_> = page.iter().map(|one| (one.repository.name.clone(), one.view.digest)).collect();
        if with.accessories {
            for Candidate { view, repository, .. } in page {
                let mut accessories = self.about(&repository.name, &view.digest, MAX_PAGE).await?;
                accessories.extend(self.content.attached_digests(&repository.name, &view.digest)?);
                items.extend(accessories.into_iter().map(|digest| (repository.name.clone(), digest)));
            }
        }
        self.transfers.manifests_for_page(items).await.map_err(ManifestError::from)?;
        Ok(())
    }

    /// The rows of referrers that are shown as accessories. An SBOM that a scan made gets the type of Harbor's own.
    pub(crate) async fn accessory_views(
        &self,
        name: &RepositoryName,
        referrers: &[Digest],
    ) -> Result<Vec<ArtifactView>, ArtifactError> {
        let mut views = self.views(name, referrers).await?;
        for view in &mut views {
            if view.artifact_type.as_ref().is_some_and(|kind| SBOM_TYPES.contains(&kind.as_str()))
                && self
                    .gates
                    .manifest_here(name, &view.digest)
                    .await?
                    .is_some_and(|it| it.annotations().contains_key(MADE_BY))
            {
                view.artifact_type = HARBOR_SBOM.parse().ok();
            }
        }
        self.without_attestation_types(name, views).await
    }

    /// Takes from attestations the artifact type that they share with signatures.
    pub(crate) async fn without_attestation_types(
        &self,
        name: &RepositoryName,
        mut views: Vec<ArtifactView>,
    ) -> Result<Vec<ArtifactView>, ArtifactError> {
        for view in &mut views {
            if view.artifact_type.as_ref().is_some_and(|it| signatures::is_bundle(it.as_str()))
                && let Some(manifest) = self.gates.manifest_here(name, &view.digest).await?
                && let Some(layer) = manifest.layers().first()
                && self.gates.is_attestation(name, &manifest, layer).await? == Some(true)
            {
                view.artifact_type = None;
            }
        }
        Ok(views)
    }
}

/// Parses a manifest that was accepted earlier.
pub(super) fn parse(bytes: &[u8], media_type: &MediaType) -> Result<Manifest, ArtifactError> {
    Ok(Manifest::parse(bytes, Some(media_type)).map_err(ManifestError::from)?)
}
