//! The user's view of records: tag history, conflicts, and the operations that resolve them.

use std::sync::Arc;

use api_types::history::HistoryEntry;
use auth::policy::AdminPermit;
use content::ManifestError;
use protocol::delete_hold::ForwardingSite;
use protocol::record::value::ManifestValue;
use protocol::record::{MAX_PREV, RecordId, StoredRecord, ValueLayout as _};
use protocol::trust::{Judge as _, MeshTrust};
use protocol::{Digest, Manifest, ProjectName, Reference, RepositoryName, Tag, manifest};
use storage::error::InternalError;
use storage::meta::{
    AuditContext, Choice, ChooseHead, ChooseHeadOutcome, DecideTag, DecideTagOutcome, LinkOf, MetaError,
    PublishManifest, TagVersion, Topic,
};

use crate::Artifacts;

/// Most versions, or conflicts, in one response.
pub const MOST: usize = 1000;

/// An error in reading history or resolving a conflict.
#[derive(Debug, thiserror::Error)]
pub enum RecordsError {
    /// No record of it exists.
    #[error(
        "this site has no record of that: check the repository, tag and digest, and `portolan recycle-bin list`. \
         Deletes are forgotten after gc.history"
    )]
    Unknown,
    /// There is nothing to undo or to choose.
    #[error(
        "there is nothing to restore or resolve: it is neither deleted nor in conflict (`portolan conflicts list`)"
    )]
    Settled,
    /// The choice matches no side of the conflict.
    #[error("no side of the conflict names that digest: choose one that `portolan conflicts list` shows")]
    NoHead,
    /// A tag conflict must be resolved by a digest.
    #[error("that record is a version of the tag {0}:{1}: choose the digest that the tag should point to")]
    NeedsDigest(RepositoryName, Tag),
    /// The manifest is not in the repository.
    #[error(
        "the manifest {0} is not in this repository any more: try a site that holds it (--site NAME), or push it again"
    )]
    ManifestGone(Digest),
    /// The manifest's bytes are not stored here, or are not a valid manifest.
    #[error(
        "the content of that manifest is not stored here: try a site that holds it (--site NAME), or push it again"
    )]
    BytesGone,
    /// There is no project to copy an image into.
    #[error("the project {0} is deleted: restore it (`portolan project restore {0}`), or create it again")]
    ProjectDeleted(ProjectName),
    /// The copy would publish a private image.
    #[error(transparent)]
    WouldPublish(#[from] model::publishing::WouldPublish),
    /// Content that the manifest needs is no longer here.
    #[error("that manifest can't be restored: {0}")]
    Refused(ManifestError),
    /// An internal error.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

impl From<ManifestError> for RecordsError {
    fn from(error: ManifestError) -> Self {
        match error {
            ManifestError::Internal(fault) => Self::Internal(fault),
            ManifestError::Invalid(_) | ManifestError::DigestMismatch { .. } => Self::BytesGone,
            ManifestError::Unknown
            | ManifestError::Missing { .. }
            | ManifestError::WrongSize { .. }
            | ManifestError::NoProject
            | ManifestError::NotHome(_)
            | ManifestError::HomeOffline(_)
            | ManifestError::RefusedAtHome(..)
            | ManifestError::TagExists(_)
            | ManifestError::Fetch(_)
            | ManifestError::Upstream(_)
            | ManifestError::TooManyTags { .. }
            | ManifestError::TooManyChildren
            | ManifestError::Refused(_)
            | ManifestError::TooManyHeld
            | ManifestError::OverQuota { .. } => Self::Refused(error),
        }
    }
}

storage::wraps_internal!(RecordsError);

/// Converts a record to a history entry, with the names of its sites.
pub fn history_entry(trust: &MeshTrust, held: &StoredRecord) -> HistoryEntry {
    let (record, body) = (&held.record, held.record.body());
    let signed = body.map_or("", |body| body.actor.as_str());
    let (actor, via) = forwarded_by(trust, signed).unzip();
    HistoryEntry {
        digest: TagVersion::read(held).ok().and_then(|version| version.digest),
        actor: actor.unwrap_or(signed).to_owned(),
        at: record.time().moment(),
        record: record.id().to_string(),
        site: body.and_then(|body| trust.grant(&body.grant)).map(|grant| grant.site.clone()).unwrap_or_default(),
        via,
        void: trust.evaluate(record, None, None).is_err(),
        earlier_removed: false,
        differences: Vec::new(),
    }
}

/// Splits the actor of a forwarded change into the account and the name of the forwarding site.
fn forwarded_by<'a>(trust: &MeshTrust, actor: &'a str) -> Option<(&'a str, String)> {
    let (account, suffix) = actor.split_at(actor.rfind(' ')?);
    let node = trust.nodes().find(|node| ForwardingSite::of(node).actor_suffix() == suffix)?;
    let grant = trust.grants_of(&node).filter_map(|id| trust.grant(&id)).max_by_key(|grant| grant.not_after)?;
    Some((account, grant.site.clone()))
}

impl Artifacts {
    /// Returns at most `limit` versions of a tag, newest first.
    ///
    /// # Errors
    /// [`RecordsError::Unknown`] if the tag has no records.
    pub fn tag_history(
        &self,
        _permit: &AdminPermit,
        repository: &RepositoryName,
        tag: &Tag,
        limit: usize,
    ) -> Result<Vec<HistoryEntry>, RecordsError> {
        let versions = self.tag_versions(repository, tag, limit.clamp(1, MOST))?;
        if versions.is_empty() {
            return Err(RecordsError::Unknown);
        }
        Ok(versions)
    }

    /// The newest versions of a tag, including void ones.
    pub fn tag_versions(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        limit: usize,
    ) -> Result<Vec<HistoryEntry>, MetaError> {
        let meta = self.store.meta();
        let ids = meta.tag_history(repository, tag, limit)?.iter().map(|version| version.record).collect();
        let (records, trust) = (meta.held_records(ids)?, meta.trust());
        let mut versions = Vec::new();
        for held in &records {
            versions.push(HistoryEntry { earlier_removed: meta.follows_removed(held)?, ..history_entry(&trust, held) });
        }
        Ok(versions)
    }

    /// Decides the digest that a tag points to, and returns it.
    ///
    /// # Errors
    /// [`RecordsError`]; then nothing was written.
    pub async fn decide_tag(
        &self,
        permit: &AdminPermit,
        repository: RepositoryName,
        tag: Tag,
        choice: Choice,
        request: &Arc<str>,
    ) -> Result<Digest, RecordsError> {
        let act = self.audit.act(permit.actor(), request);
        let due = self.store.due();
        let decide = DecideTag { repository, tag, choice, due, act };
        let mut decided = self.store.meta().decide_tag(decide.clone()).await?;
        // The tag was deleted with its image, so restore both.
        if let (DecideTagOutcome::ManifestGone(digest), Choice::Last) = (&decided, &decide.choice) {
            match self.undelete_manifest(permit, &decide.repository, digest, request).await {
                Ok(()) => decided = self.store.meta().decide_tag(decide).await?,
                Err(RecordsError::Unknown | RecordsError::BytesGone) => {}
                Err(error) => return Err(error),
            }
        }
        match decided {
            DecideTagOutcome::Done(digest) => Ok(digest),
            DecideTagOutcome::Unknown => Err(RecordsError::Unknown),
            DecideTagOutcome::Settled => Err(RecordsError::Settled),
            DecideTagOutcome::NoHead => Err(RecordsError::NoHead),
            DecideTagOutcome::ManifestGone(digest) => Err(RecordsError::ManifestGone(digest)),
            DecideTagOutcome::NotHome(site) => Err(RecordsError::Refused(ManifestError::NotHome(site))),
        }
    }

    /// Resolves a conflict other than a tag's in favor of the side with this record.
    ///
    /// # Errors
    /// [`RecordsError`]; then nothing was written.
    pub async fn choose_head(
        &self,
        permit: &AdminPermit,
        record: RecordId,
        request: &Arc<str>,
    ) -> Result<(), RecordsError> {
        let (act, due) = (self.audit.act(permit.actor(), request), self.store.due());
        match self.store.meta().choose_head(ChooseHead { record, due, act }).await? {
            ChooseHeadOutcome::Done => {
                self.refresh_accounts();
                Ok(())
            }
            ChooseHeadOutcome::Unknown => Err(RecordsError::Unknown),
            ChooseHeadOutcome::Settled => Err(RecordsError::Settled),
            ChooseHeadOutcome::Tag(repository, tag) => Err(RecordsError::NeedsDigest(repository, tag)),
        }
    }

    /// Refreshes the model, so that accounts reflect a decision before the caller gets the response.
    pub fn refresh_accounts(&self) {
        if let Err(error) = self.model.refresh() {
            tracing::warn!(%error, "account changes can't be read yet");
        }
    }

    /// Restores a deleted or void manifest by pushing its bytes again, while they are still stored. Platforms that were
    /// deleted with an index are restored before it.
    ///
    /// # Errors
    /// [`RecordsError`]; platforms that were already restored stay.
    pub async fn undelete_manifest(
        &self,
        permit: &AdminPermit,
        repository: &RepositoryName,
        digest: &Digest,
        request: &Arc<str>,
    ) -> Result<(), RecordsError> {
        /// Levels of nested indexes restored in one call.
        const LEVELS: u8 = 4;
        self.publish_again(repository, digest, self.audit.act(permit.actor(), request), LEVELS).await
    }

    async fn publish_again(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        act: AuditContext,
        levels: u8,
    ) -> Result<(), RecordsError> {
        let meta = self.store.meta();
        let project = meta.project(&repository.project())?.ok_or(RecordsError::Unknown)?;
        let scope = meta.scope(&project.name)?.ok_or(RecordsError::Unknown)?;
        let hold = meta.hold_of(&LinkOf { repository: repository.clone(), project: scope }, digest)?;
        // This site may never have fetched some parts. The sites that hold them restore them when they receive this
        // change.
        let is_held = hold.is_some();
        let Some(media_type) = meta.deleted_manifest(repository, digest)?.or(hold.map(|hold| hold.media_type)) else {
            let is_here = meta.manifest(repository, &Reference::Digest(*digest))?.is_some();
            return Err(if is_here { RecordsError::Settled } else { RecordsError::Unknown });
        };
        self.store.take_from_trash((repository, scope, scope), digest, &act, &self.scope).await?;
        let body = self
            .store
            .read_whole(digest, manifest::MAX_BYTES as u64, &self.scope)
            .await?
            .ok_or(RecordsError::BytesGone)?;
        let parsed = Manifest::parse(&body, Some(&media_type)).map_err(ManifestError::from)?;
        for child in parsed.children().iter().filter(|_| levels > 0) {
            match Box::pin(self.publish_again(repository, &child.digest, act.clone(), levels - 1)).await {
                Ok(()) | Err(RecordsError::Settled | RecordsError::Unknown) => {}
                Err(RecordsError::BytesGone) if is_held => {}
                Err(error) => return Err(error),
            }
        }
        let publish = PublishManifest::of(repository, *digest, &parsed, body, self.store.due(), act);
        if !is_held && !self.was_pushed(&Topic::manifest(scope, repository, digest), &publish)? {
            return Err(RecordsError::BytesGone);
        }
        Ok(self
            .content
            .publish(PublishManifest { project: Some(scope), sparse: project.sparse || is_held, ..publish })
            .await?)
    }

    /// Whether a recent version names the root of these bytes. A forged one could name the digest of a private manifest.
    fn was_pushed(&self, manifest: &Topic, publish: &PublishManifest) -> Result<bool, RecordsError> {
        const GENERATIONS: usize = 8;
        let mut versions = self.store.meta().heads(manifest)?;
        for _ in 0..GENERATIONS {
            let mut values = versions.iter().filter_map(|held| ManifestValue::decode(held.value.as_deref()?).ok());
            if values.any(|(value, _)| value.root == publish.root) {
                return Ok(true);
            }
            let earlier = versions.iter().filter_map(|held| held.record.body()).flat_map(|body| &body.prev);
            let earlier = earlier.copied().take(MAX_PREV).collect();
            versions = self.store.meta().held_records(earlier)?;
        }
        Ok(false)
    }
}
