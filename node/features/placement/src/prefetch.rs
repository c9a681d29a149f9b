//! The job `prefetch`: fetches an image from an upstream or from other sites before anybody pulls it.

use std::collections::BTreeSet;

use api_types::images::PrefetchReport as Prefetched;
use auth::policy::ProjectPermit;
use base::workers::slots::{Tenant, WorkLimits};
use base::workers::yield_now;
use content::{ArtifactError, BlobError};
use jobs::{JobError, JobHandle, JobKind, JobRules, JobWaitError};
use protocol::{Reference, RepositoryName};
use serde::{Deserialize, Serialize};
use storage::error::InternalError;
use transfer::FetchError;

use crate::Placement;

/// The limits for callers who wait for a prefetch. The kind's other slots stay free for administrators' jobs and the
/// schedule.
pub(crate) const PREFETCH_LIMITS: WorkLimits = WorkLimits { slots: 28, slots_each: 8, waiting: 512, waiting_each: 64 };

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PrefetchJob {
    image: String,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum PrefetchError {
    #[error("there is no such image")]
    NoImage,
    #[error(transparent)]
    Blob(#[from] BlobError),
}

impl PrefetchJob {
    fn image(&self) -> Option<(RepositoryName, Reference)> {
        let (name, reference) = self.image.split_once(['@', ':']).unwrap_or((&self.image, "latest"));
        name.parse().ok().zip(reference.parse().ok())
    }
}

impl JobKind for PrefetchJob {
    type Service = Placement;
    type Output = Prefetched;
    type Error = PrefetchError;

    const RULES: JobRules = JobRules {
        at_once: 32,
        queue: 512,
        cancel_safe: true,
        while_read_only: true,
        ..JobRules::new("prefetch", "Fetch an image from an upstream or another site")
    };

    async fn run(&self, placement: &Placement, job: &JobHandle) -> Result<Prefetched, PrefetchError> {
        let (repository, reference) = self.image().ok_or(PrefetchError::NoImage)?;
        let fetched = match placement.cache.proxied(&repository) {
            Some(proxied) => placement.cache.prefetch(&proxied, &reference, job).await.map_err(BlobError::from)?,
            None => placement.prefetch_from_sites(&repository, reference, job).await?.ok_or(PrefetchError::NoImage)?,
        };
        let Prefetched { blobs, bytes, here, .. } = fetched;
        job.progress(blobs + here, None, "blobs");
        job.log(format!("blobs fetched: {blobs} ({bytes} bytes), already here: {here}"));
        Ok(fetched)
    }

    fn check(&self) -> Result<(), String> {
        self.image().map(drop).ok_or_else(|| "image is PROJECT/REPOSITORY:TAG or PROJECT/REPOSITORY@DIGEST".into())
    }

    fn is_temporary(error: &PrefetchError) -> bool {
        use cache::CacheError::{Absent, NotTaken, Pinned};
        !matches!(
            error,
            PrefetchError::NoImage
                | PrefetchError::Blob(
                    BlobError::Upstream(Absent(_) | NotTaken(_) | Pinned) | BlobError::Fetch(FetchError::Forbidden(_))
                )
        )
    }
}

impl Placement {
    /// Fetches an image within the share of `tenant`. `None`: there is no such image.
    pub async fn prefetch(
        &self,
        permit: &ProjectPermit,
        tenant: Tenant,
        repository: &RepositoryName,
        reference: Reference,
    ) -> Result<Option<Prefetched>, JobWaitError<BlobError>> {
        if repository.project() != *permit.name() {
            return Ok(None);
        }
        let image = match reference {
            Reference::Tag(tag) => format!("{repository}:{tag}"),
            Reference::Digest(digest) => format!("{repository}@{digest}"),
        };
        let slot = self.prefetches.take(tenant).await.map_err(|_| JobError::Busy(PrefetchJob::RULES.name))?;
        let act = self.audit.act(permit.actor(), &"prefetch".into());
        match self.jobs.run_in_slot(self, PrefetchJob { image }, act, Some(slot)).await {
            Ok(fetched) => Ok(Some(fetched)),
            Err(JobWaitError::Failed(PrefetchError::NoImage)) => Ok(None),
            Err(JobWaitError::Failed(PrefetchError::Blob(error))) => Err(JobWaitError::Failed(error)),
            Err(JobWaitError::Job(error)) => Err(error.into()),
        }
    }

    /// Prefetches all platforms of a pushed image, one blob at a time.
    pub(super) async fn prefetch_from_sites(
        &self,
        repository: &RepositoryName,
        reference: Reference,
        job: &JobHandle,
    ) -> Result<Option<Prefetched>, BlobError> {
        self.projects.check_region(repository)?;
        let (meta, all) = (self.store.meta(), BTreeSet::new());
        let listed = meta.artifact(repository, &reference).await.map_err(InternalError::from)?;
        let absent = meta.absent_manifest(repository, &reference).await.map_err(InternalError::from)?;
        let Some(digest) = listed.map(|view| view.digest).or(absent) else { return Ok(None) };
        let (mut manifests, mut asked) = (vec![digest], BTreeSet::new());
        let image = loop {
            for digest in manifests {
                if !self.transfers.manifest(repository, &digest).await? {
                    return Err(FetchError::Absent.into());
                }
            }
            let image = self.content.image_parts(repository, digest, &all).await.map_err(|error| {
                if let ArtifactError::Internal(fault) = error {
                    return BlobError::from(fault);
                }
                FetchError::Unreachable(error.to_string()).into()
            })?;
            let missing = image.missing().filter(|part| part.is_manifest && !part.is_accessory);
            manifests = missing.map(|part| part.digest).filter(|digest| asked.insert(*digest)).collect();
            if manifests.is_empty() {
                break image;
            }
        };
        // Its signatures are here when the job ends.
        let accessories = image.missing().filter(|part| part.is_manifest).map(|part| (repository.clone(), part.digest));
        self.transfers.manifests_for_page(accessories.collect()).await?;
        let mut fetched = Prefetched::default();
        for part in image.parts.iter().filter(|part| !part.is_accessory) {
            job.progress(fetched.blobs + fetched.here, None, "blobs");
            yield_now().await;
            if part.is_manifest {
                fetched.manifests += 1;
            } else if self.content.blob_size(repository, &part.digest).await.map_err(InternalError::from)?.is_some() {
                fetched.here += 1;
            } else {
                let wanted = self.transfers.wanted(repository, &part.digest).await?.ok_or(BlobError::Unknown)?;
                let follower = self.transfers.from_sites(wanted).await?;
                fetched.bytes += follower.whole().await?.size;
                fetched.blobs += 1;
            }
        }
        Ok((fetched.manifests > 0).then_some(fetched))
    }
}
