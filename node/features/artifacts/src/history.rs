//! The user's view of records: tag history, conflicts, and the operations that resolve them.

use std::sync::Arc;

use api_types::history::HistoryEntry;
use auth::policy::AdminPermit;
use content::ManifestError;
use protocol::delete_hold::ForwardingSite;
use protocol::deletion::DeletionMark;
use protocol::record::{RecordId, StoredRecord};
use protocol::trust::{Judge as _, MeshTrust};
use protocol::{Digest, ProjectName, RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::{ChooseHead, ChooseHeadOutcome, DecideTag, DecideTagOutcome, MetaError, TagVersion};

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
    /// The deleted tag has been set to another image since. This is the image that it named.
    #[error(
        "the tag {1} has been set to another image since, and stays as it is. To restore the image that it named: \
         portolan recycle-bin restore {0}@{2}"
    )]
    TagTaken(RepositoryName, Tag, Digest),
    /// These two digests, and maybe more, begin with a short one.
    #[error("several digests begin so, such as {} and {}: give more of it", .0[0], .0[1])]
    Ambiguous(Box<[Digest; 2]>),
    /// No record is marked as part of a delete of the whole repository.
    #[error(
        "this site knows of no delete of that whole repository: name a tag or a digest from `portolan recycle-bin list`"
    )]
    NoRepositoryDelete,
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
    /// The restore or the copy would publish a private image.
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
            | ManifestError::Deployment(_)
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
    let signed = DeletionMark::strip(body.map_or("", |body| body.actor.as_str()));
    let (actor, via) = forwarded_by(trust, &signed).unzip();
    HistoryEntry {
        digest: TagVersion::read(held).ok().and_then(|version| version.digest),
        actor: actor.unwrap_or(&signed).to_owned(),
        at: record.time().moment(),
        record: record.id().to_string(),
        site: body.and_then(|body| trust.grant(&body.grant)).map(|grant| grant.site.clone()).unwrap_or_default(),
        via,
        void: trust.evaluate(record, None, None).is_err(),
        earlier_removed: false,
        image_deleted: false,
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

    /// Resolves the conflict of a tag in favor of a digest, and returns it.
    ///
    /// # Errors
    /// [`RecordsError`]; then nothing was written.
    pub async fn decide_tag(
        &self,
        permit: &AdminPermit,
        repository: RepositoryName,
        tag: Tag,
        digest: Digest,
        request: &Arc<str>,
    ) -> Result<Digest, RecordsError> {
        let act = self.audit.act(permit.actor(), request);
        let due = self.store.due();
        match self.store.meta().decide_tag(DecideTag { repository, tag, digest, due, act }).await? {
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
}
