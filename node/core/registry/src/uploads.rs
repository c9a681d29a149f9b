//! Blob uploads: sessions, mounts and the commit.
//!
//! A session belongs to the principal and the repository it was started for; to anyone else it does not exist.

use std::sync::Arc;

use api_types::webhooks::RegistryEventType;
use audit::SiteEvent;
use auth::Principal;
use auth::policy::{Authorizer, Permit, PullRight, PushRight};
use protocol::{Algorithm, Digest, RepositoryName};
use site::residency::ResidencyRefusal;
use storage::error::InternalError;
use storage::meta::{MetaError, MountBlob};
use storage::store::StoreError;
use storage::uploads as staging;
use storage::uploads::{NewUpload, SessionInfo, UploadId, Writer};

use crate::Registry;

/// The failure of an upload.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The project does not exist, and a push does not create it.
    #[error("the project does not exist, and this node does not create projects on push: create it first")]
    NoProject,
    /// A chunk does not start at the session's offset.
    #[error("this upload session continues at byte {offset}: send from there")]
    OutOfOrder {
        /// The session's offset.
        offset: u64,
        /// The session's id, so that the response can say where to resume.
        id: UploadId,
    },
    /// A chunk's length differs from its `Content-Range`.
    #[error("Content-Range says {claimed} bytes and the body has {actual}")]
    WrongLength {
        /// The length in the header.
        claimed: u64,
        /// The length received.
        actual: u64,
    },
    /// A policy keeps the repository out of this site's region.
    #[error(transparent)]
    Forbidden(#[from] Box<ResidencyRefusal>),
    /// An error of the staging area.
    #[error(transparent)]
    Staging(#[from] staging::StagingError),
    /// An internal error.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

impl From<StoreError> for UploadError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Uploads(error) => Self::Staging(error),
            StoreError::Meta(_) | StoreError::Blobs(_) => Self::Internal(error.into()),
        }
    }
}

/// A blob that is now part of the repository, durable.
#[derive(Clone, Debug)]
pub struct ReceivedBlob {
    /// Its digest.
    pub digest: Digest,
}

/// The result of a mount.
#[derive(Debug)]
pub enum MountOutcome {
    /// The blob is part of the repository.
    Done(ReceivedBlob),
    /// It could not be mounted, whatever the reason; a session was begun instead.
    Upload(SessionInfo),
}

impl Registry {
    /// Begins a session.
    #[base::boxed]
    pub async fn begin_upload(
        &self,
        permit: &Permit<PushRight>,
        algorithm: Algorithm,
        request: &Arc<str>,
    ) -> Result<SessionInfo, UploadError> {
        self.check_project(permit, request).await?;
        Ok(self.store.uploads().begin(Self::begin(permit, algorithm)).await?)
    }

    /// Begins a session that lives for one request.
    pub async fn begin_upload_once(
        &self,
        permit: &Permit<PushRight>,
        algorithm: Algorithm,
        request: &Arc<str>,
    ) -> Result<Writer, UploadError> {
        self.check_project(permit, request).await?;
        Ok(self.store.uploads().begin_once(Self::begin(permit, algorithm)).await?)
    }

    fn begin(permit: &Permit<PushRight>, algorithm: Algorithm) -> NewUpload {
        NewUpload { principal: Arc::clone(&permit.actor().name), repository: permit.repository().clone(), algorithm }
    }

    async fn check_project(&self, permit: &Permit<PushRight>, request: &Arc<str>) -> Result<(), UploadError> {
        self.transfers.check_region(permit.repository())?;
        let act = self.audit.act(permit.actor(), request);
        match self.project_for_push(&permit.repository().project(), &act).await? {
            Some(_) => Ok(()),
            None => Err(UploadError::NoProject),
        }
    }

    /// Returns the progress of a session.
    ///
    /// # Errors
    /// [`UploadError::Staging`] with `Unknown` also for a session of someone else or of another repository.
    pub async fn upload(&self, permit: &Permit<PushRight>, id: &UploadId) -> Result<SessionInfo, UploadError> {
        Self::owned(permit, self.store.uploads().info(id).await?)
    }

    /// Whether this site has a session, whoever owns it.
    pub async fn has_upload(&self, id: &UploadId) -> bool {
        !matches!(self.store.uploads().info(id).await, Err(staging::StagingError::Unknown))
    }

    /// Opens a session for writing.
    ///
    /// # Errors
    /// As [`Registry::upload`]; `Busy` while another request writes to it.
    pub async fn open_upload(&self, permit: &Permit<PushRight>, id: &UploadId) -> Result<Writer, UploadError> {
        // Check ownership first, so that other callers do not learn that the session is busy.
        self.upload(permit, id).await?;
        self.transfers.check_region(permit.repository())?;
        Ok(self.store.uploads().open(id).await?)
    }

    fn owned(permit: &Permit<PushRight>, info: SessionInfo) -> Result<SessionInfo, UploadError> {
        if info.principal == permit.actor().name && info.repository == *permit.repository() {
            Ok(info)
        } else {
            Err(staging::StagingError::Unknown.into())
        }
    }

    /// Cancels a session.
    ///
    /// # Errors
    /// As [`Registry::open_upload`].
    pub async fn cancel_upload(&self, permit: &Permit<PushRight>, id: &UploadId) -> Result<(), UploadError> {
        self.upload(permit, id).await?;
        Ok(self.store.uploads().cancel(id).await?)
    }

    /// Announces the digest, and the length of the last request, before its body.
    pub async fn expect_blob(
        &self,
        writer: &mut Writer,
        digest: Digest,
        rest: Option<u64>,
    ) -> Result<(), staging::StagingError> {
        match rest.filter(|_| self.store.bucket().is_some()) {
            Some(rest) => self.store.upload_early(writer, digest, rest).await,
            None => Ok(()),
        }
    }

    /// The quota that uploads to a repository are charged to. A proxy cache has a limit of its own.
    pub fn upload_quota(&self, repository: &RepositoryName) -> Option<u64> {
        self.projects.quota_of(&repository.project()).filter(|_| self.cache.proxied(repository).is_none())
    }

    /// Charges the next bytes of an upload: see [`storage::Store::charge_upload`].
    pub async fn charge_upload(&self, upload: &SessionInfo, bytes: u64, quota: Option<u64>) -> Result<(), StoreError> {
        let Some(limit) = quota else { return Ok(()) };
        let charged = self.store.charge_upload(upload, bytes, limit).await;
        charged.inspect_err(|error| self.log_refused_upload(&upload.repository, &upload.principal, error))
    }

    fn log_refused_upload(&self, repository: &RepositoryName, by: &str, error: &StoreError) {
        if matches!(error, StoreError::Meta(MetaError::OverQuota { .. })) {
            let details = serde_json::json!({ "message": format!("{repository}: {error}") });
            let (kind, project) = (RegistryEventType::QuotaExceed, repository.project());
            let event = SiteEvent { kind, project, image: None, tags: Vec::new(), details };
            self.audit.log_event(event, Some(by));
        }
    }

    /// Commits a session: the blob is part of the repository and durable when this returns. The work continues if the
    /// client disconnects, to avoid a partial commit.
    ///
    /// # Errors
    /// [`UploadError`]; on a wrong digest the session is unchanged.
    #[base::boxed]
    pub async fn finish_upload(
        &self,
        permit: &Permit<PushRight>,
        writer: Writer,
        expected: Digest,
        request: &Arc<str>,
    ) -> Result<ReceivedBlob, UploadError> {
        let (store, repository, project) = (Arc::clone(&self.store), permit.repository().clone(), permit.project());
        let (act, quota) = (self.audit.act(permit.actor(), request), self.projects.quota_of(&repository.project()));
        let upload_quota = quota.and_then(|_| self.upload_quota(&repository));
        let commit = async move {
            let session = upload_quota.map(|limit| (writer.info().id.clone(), limit));
            let staged = writer.finish(&expected).await?;
            if let Some((id, limit)) = session
                && let Err(error) = store.admit_blob(&staged, repository.project(), limit).await
            {
                drop(staged);
                // A refused session would otherwise take the room of running uploads. One of a single request has ended.
                let _ = store.uploads().cancel(&id).await;
                return Err(error);
            }
            store.commit_within(staged, (&repository, project), quota, act).await
        };
        let committed = self.scope.run("commit blob", commit).await.map_err(InternalError::from)?;
        match committed
            .inspect_err(|error| self.log_refused_upload(permit.repository(), &permit.actor().name, error))?
        {
            true => Ok(ReceivedBlob { digest: expected }),
            false => Err(UploadError::NoProject),
        }
    }

    /// Mounts a blob from another repository. Any failure to mount yields a new session, which reveals nothing about
    /// `from`.
    ///
    /// # Errors
    /// [`UploadError`], as for a new session.
    #[base::boxed]
    pub async fn mount(
        &self,
        permit: &Permit<PushRight>,
        authorizer: &Authorizer,
        principal: &Principal,
        digest: &Digest,
        from: Option<&RepositoryName>,
        request: &Arc<str>,
    ) -> Result<MountOutcome, UploadError> {
        self.check_project(permit, request).await?;
        if let Some(from) = from
            && let Some(from) = self.mount_source(authorizer, principal, digest, from).await
            && self.projects.check_copy_regions((from.project(), from.repository()), permit.repository()).is_ok()
        {
            self.transfers.try_small_blob(from.repository(), digest, content::SMALL_BLOB).await;
            let mount = MountBlob {
                from: from.repository().clone(),
                from_project: from.project(),
                to: permit.repository().clone(),
                to_project: permit.project(),
                digest: *digest,
                lease: self.store.lease_end(),
                act: self.audit.act(permit.actor(), request),
                quota: self.projects.quota_of(&permit.repository().project()),
            };
            self.store.check_ownership().await.map_err(InternalError::from)?;
            if self.store.meta().mount_blob(mount).await.map_err(InternalError::from)?.is_some() {
                return Ok(MountOutcome::Done(ReceivedBlob { digest: *digest }));
            }
        }
        Ok(MountOutcome::Upload(self.store.uploads().begin(Self::begin(permit, digest.algorithm())).await?))
    }

    /// Finds a source for a mount that names none. It reads all holders of the blob, so run it as a list query. With
    /// a limit, the result would reveal how many hidden repositories sort before the caller's.
    #[base::boxed]
    pub async fn find_mount_source(
        &self,
        authorizer: &Authorizer,
        principal: &Principal,
        digest: &Digest,
    ) -> Result<Option<RepositoryName>, InternalError> {
        for holder in self.store.meta().blob_repositories(digest, usize::MAX)? {
            if self.mount_source(authorizer, principal, digest, &holder).await.is_some() {
                return Ok(Some(holder));
            }
        }
        Ok(None)
    }

    /// Returns a permit to read the blob in its source repository. A token's scopes limit it as they limit a pull.
    async fn mount_source(
        &self,
        authorizer: &Authorizer,
        principal: &Principal,
        digest: &Digest,
        from: &RepositoryName,
    ) -> Option<Permit<PullRight>> {
        let allowed = authorizer.permit::<PullRight>(principal, from).ok()?;
        self.content.check_patterns(from, digest).ok()?;
        self.gates.admit_blob(&allowed, digest).await.is_ok().then_some(allowed)
    }
}
