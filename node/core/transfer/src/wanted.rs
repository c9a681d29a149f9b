//! Selection of the blobs that may be fetched from other sites: those that a stored manifest or the record of a remote
//! one names.

use base::workers::slots::Tenant;
use protocol::identity::NodeKey;
use protocol::record::value::{BlobClaim, Value};
use protocol::record::{KindValue as _, ScopeId};
use protocol::view::Topic;
use protocol::{ContentRoot, Digest, Manifest, MediaType, Reference, RepositoryName};
use storage::meta::MetaError;

use crate::{DownloadReader, FetchBasis, FetchError, Transfers, WantedContent};

/// A manifest of this size is not parsed on the threads that serve pulls: any HEAD of a missing layer would stall them.
const LARGE: usize = 32 << 10;

/// The recorded facts about a manifest.
#[derive(Clone, Debug, Default)]
pub(super) struct Said {
    /// Whether the repository has a record of it. One that a sparse index merely names has none.
    pub(super) has_record: bool,
    /// The media type under which it was pushed.
    pub(super) media_type: Option<MediaType>,
    /// The sites that pushed it.
    pub(super) authors: Vec<NodeKey>,
    /// Whether one of them may only have tagged or restored it. The site that took the first push is then unknown.
    pub(super) is_repeated: bool,
    blobs: Vec<BlobClaim>,
    children: Vec<Digest>,
    /// Its length.
    pub(super) size: Option<u64>,
    /// The root of its own bytes.
    pub(super) root: Option<ContentRoot>,
}

impl Transfers {
    /// Runs `parse` on the bytes of a manifest. A large one waits for its project's turn on the blocking pool.
    pub async fn parse_in_turn<T: Send + 'static>(
        &self,
        repository: &RepositoryName,
        bytes: bytes::Bytes,
        parse: impl FnOnce(&bytes::Bytes) -> T + Send + 'static,
    ) -> Result<T, FetchError> {
        if bytes.len() < LARGE {
            return Ok(parse(&bytes));
        }
        let turn = self.0.parsing.take(self.scope_of(repository).map_or(Tenant::Operator, Tenant::Project)).await;
        let turn = turn.map_err(|full| FetchError::Unreachable(full.to_string()))?;
        Ok(self.0.parts.scope.run_blocking("parse a large manifest", move || (parse(&bytes), turn)).await?.0)
    }

    /// The scope of a repository's project.
    pub(super) fn scope_of(&self, repository: &RepositoryName) -> Option<ScopeId> {
        self.0.parts.model.read(|snapshot| Some(snapshot.project(&repository.project())?.scope))
    }

    pub(super) fn said(
        &self,
        scope: ScopeId,
        repository: &RepositoryName,
        manifest: &Digest,
    ) -> Result<Said, MetaError> {
        let topic = Topic::manifest(scope, repository, manifest);
        let heads = self.0.parts.store.meta().heads(&topic)?;
        let authors = heads.iter().map(|held| held.record.author()).collect();
        let is_repeated = heads.iter().filter_map(|held| held.record.body()).any(|body| !body.prev.is_empty());
        let mut said = Said { has_record: !heads.is_empty(), authors, is_repeated, ..Said::default() };
        for value in heads.iter().filter_map(|held| held.value.as_deref()) {
            let Ok(Value::Pushed(pushed)) = Value::read(topic.kind, value) else { continue };
            if pushed.deletes() {
                continue;
            }
            said.media_type = said.media_type.or(Some(pushed.media_type));
            said.size = said.size.or(Some(pushed.size));
            said.root = said.root.or(Some(pushed.root));
            said.blobs.extend(pushed.blobs);
            said.children.extend(pushed.children);
        }
        Ok(said)
    }

    /// The sites that pushed a manifest.
    pub fn pushers_of(&self, repository: &RepositoryName, manifest: &Digest) -> Result<Vec<NodeKey>, MetaError> {
        let Some(scope) = self.scope_of(repository) else { return Ok(Vec::new()) };
        Ok(self.said(scope, repository, manifest)?.authors)
    }

    /// Whether a client pushed a manifest to this site.
    pub fn was_pushed_here(&self, repository: &RepositoryName, manifest: &Digest) -> Result<bool, MetaError> {
        let Some(scope) = self.scope_of(repository) else { return Ok(false) };
        Ok(self.said(scope, repository, manifest)?.authors.contains(&self.0.parts.store.meta().author()))
    }

    /// The blobs and the children of a manifest, by its records.
    pub fn recorded_parts(
        &self,
        repository: &RepositoryName,
        manifest: &Digest,
    ) -> Result<(Vec<Digest>, Vec<Digest>), MetaError> {
        let (blobs, children) = self.recorded_contents(repository, manifest)?;
        Ok((blobs.into_iter().map(|(digest, _)| digest).collect(), children))
    }

    /// The same, with the length of each blob.
    #[expect(clippy::type_complexity, reason = "blobs and children, as above")]
    pub fn recorded_contents(
        &self,
        repository: &RepositoryName,
        manifest: &Digest,
    ) -> Result<(Vec<(Digest, u64)>, Vec<Digest>), MetaError> {
        let Some(scope) = self.scope_of(repository) else { return Ok(Default::default()) };
        let said = self.said(scope, repository, manifest)?;
        Ok((said.blobs.iter().map(|claim| (claim.digest, claim.size)).collect(), said.children))
    }

    /// Describes a missing blob that a manifest of the repository needs; `None` if none needs it, or no source could
    /// supply it.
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
        let (image, size) = if let Some(image) = meta.pinned_by(repository, digest)? {
            let Some(by) = meta.manifest(repository, &Reference::Digest(image))? else { return Ok(None) };
            let parsed = if by.bytes.len() < LARGE {
                Manifest::parse(&by.bytes, Some(&by.media_type)).ok()
            } else {
                // It is read again in its turn, so that waiting requests hold no copies.
                drop(by);
                let turn = self.0.parsing.take(Tenant::Project(scope)).await;
                let turn = turn.map_err(|full| FetchError::Unreachable(full.to_string()))?;
                let Some(by) = meta.manifest(repository, &Reference::Digest(image))? else { return Ok(None) };
                let parse = move || (Manifest::parse(&by.bytes, Some(&by.media_type)).ok(), turn);
                self.0.parts.scope.run_blocking("parse a large manifest", parse).await?.0
            };
            (Some(image), parsed.and_then(|by| by.blobs().find(|blob| blob.digest == *digest).map(|blob| blob.size)))
        } else {
            let Some(recorded) = meta.recorded_blob(repository, digest)? else { return Ok(None) };
            (recorded.manifest, recorded.size)
        };
        let mut claims = match &image {
            Some(image) => self.said(scope, repository, image)?.blobs,
            None => Vec::new(),
        };
        claims.retain(|claim| claim.digest == *digest);
        let root = claims.iter().find_map(|claim| claim.root);
        let size = size.or(claims.first().map(|claim| claim.size));
        // Under residency, naming a digest must not move a blob from a confined repository into another.
        let is_open = self.0.parts.model.read(|snapshot| {
            snapshot.project_of(&scope).is_some_and(|project| {
                let rules = snapshot.placement_rules().of_project(project);
                project.settings.public && rules.iter().all(|rule| rule.policy().allowed_regions.is_empty())
            })
        });
        let basis = if root.is_some() || is_open {
            FetchBasis::Project(scope)
        } else {
            FetchBasis::Repository(scope, repository.clone())
        };
        let (repository, digest) = (repository.clone(), *digest);
        Ok(Some(WantedContent { repository, project: Some(scope), digest, size, root, image, basis }))
    }

    /// As [`Transfers::wanted`], and `None` if the repository has the blob undamaged.
    pub(super) async fn missing(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<WantedContent>, FetchError> {
        if self.0.parts.store.meta().blob(repository, digest)?.is_some_and(|row| row.quarantined.is_none()) {
            return Ok(None);
        }
        self.wanted(repository, digest).await
    }

    /// Fetches such a blob to its end, unless the repository has it.
    pub async fn whole_blob(&self, repository: &RepositoryName, digest: &Digest) -> Result<(), FetchError> {
        if let Some(wanted) = self.missing(repository, digest).await? {
            self.from_sites(wanted).await?.whole().await?;
        }
        Ok(())
    }

    /// Obtains such a blob from other sites.
    pub async fn from_sites(&self, wanted: WantedContent) -> Result<DownloadReader, FetchError> {
        self.check_region(&wanted.repository)?;
        self.blob(wanted, self.site_sources(crate::rate_limited::Throttle::default(), Vec::new())).await
    }
}
