//! What of other sites is wanted here: parts of manifests that are here, and whose bytes are not. Owns no state.

use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::record::value::Value;
use protocol::view::Topic;
use protocol::{ContentRoot, Digest, Manifest, MediaType, Reference, RepositoryName};

use super::{ContentSource, DownloadReader, Fetch, FetchBasis, FetchError, WantedContent};
use storage::store::StoreError;

/// What the records say of a manifest.
#[derive(Clone, Debug, Default)]
pub(super) struct Said {
    /// Whether the repository has a record of it. One that a sparse index merely names has none.
    pub(super) has_record: bool,
    /// Under which it was pushed.
    pub(super) media_type: Option<MediaType>,
    /// The roots it claims for blobs.
    roots: Vec<(Digest, ContentRoot)>,
    /// Its length.
    pub(super) size: Option<u64>,
    /// The root of its own bytes.
    pub(super) root: Option<ContentRoot>,
}

impl Fetch {
    /// The scope of a repository's project.
    pub(super) fn scope_of(&self, repository: &RepositoryName) -> Option<ScopeId> {
        self.0.parts.directory.read(|book| Some(book.project(&repository.project())?.scope))
    }

    pub(super) async fn said(
        &self,
        scope: ScopeId,
        repository: &RepositoryName,
        manifest: &Digest,
    ) -> Result<Said, FetchError> {
        let topic = Topic::manifest(scope, repository, manifest);
        let heads = self.0.parts.store.meta().heads(&topic).await.map_err(StoreError::from)?;
        let mut said = Said { has_record: !heads.is_empty(), ..Said::default() };
        for value in heads.iter().filter_map(|held| held.value.as_deref()) {
            let Ok(Value::Pushed(pushed)) = Value::read(topic.kind, value) else { continue };
            said.media_type = said.media_type.or(Some(pushed.media_type));
            said.size = said.size.or(Some(pushed.size));
            said.root = said.root.or(Some(pushed.root));
            said.roots.extend(pushed.blobs.iter().filter_map(|claim| Some((claim.digest, claim.root?))));
        }
        Ok(said)
    }

    /// A blob that a manifest of the repository needs and that is not here; `None` when none of them needs it, or nothing
    /// could bring it.
    ///
    /// # Errors
    /// [`FetchError::Unkept`] when the store can't be read.
    pub async fn wanted(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<WantedContent>, FetchError> {
        if self.0.parts.site.member().is_none() {
            return Ok(None);
        }
        let meta = self.0.parts.store.meta();
        let Some(scope) = self.scope_of(repository) else { return Ok(None) };
        let Some(image) = meta.pinned_by(repository, digest).await.map_err(StoreError::from)? else { return Ok(None) };
        let by = meta.manifest(repository, &Reference::Digest(image)).await.map_err(StoreError::from)?;
        let Some(by) = by else { return Ok(None) };
        let parsed = Manifest::parse(&by.bytes, Some(&by.media_type));
        let size =
            parsed.ok().and_then(|manifest| manifest.blobs().find(|blob| blob.digest == *digest).map(|blob| blob.size));
        let said = self.said(scope, repository, &image).await?;
        let root = said.roots.iter().find(|(named, _)| named == digest).map(|(_, root)| *root);
        let is_public =
            self.0.parts.directory.read(|book| book.project_of(&scope).is_some_and(|it| it.settings.public));
        let ground = if root.is_some() || is_public {
            FetchBasis::Project(scope)
        } else {
            FetchBasis::Repository(scope, repository.clone())
        };
        let (repository, digest) = (repository.clone(), *digest);
        Ok(Some(WantedContent { repository, project: Some(scope), digest, size, root, image: Some(image), ground }))
    }

    /// Obtains such a blob from other sites.
    ///
    /// # Errors
    /// [`FetchError`].
    pub async fn from_sites(&self, wanted: WantedContent) -> Result<DownloadReader, FetchError> {
        let sources: Vec<Arc<dyn ContentSource>> = self.peers().into_iter().collect();
        self.blob(wanted, sources).await
    }
}
