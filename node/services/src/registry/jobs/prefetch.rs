//! The job `prefetch`: fetches an image from an upstream or from other sites before anybody pulls it.

use ground::workers::places::{Party, WorkLimits};
use protocol::{Reference, RepositoryName};
use serde::{Deserialize, Serialize};

use crate::fetch::FetchError;
use crate::jobs::{JobError, JobHandle, JobKind, JobRules, JobWaitError};
use crate::policy::ProjectPermit;
use crate::registry::mirror::{MirrorError, Prefetched};
use crate::registry::{BlobError, Registry};

/// The limits for callers who wait for a prefetch. The kind's other slots stay free for administrators' jobs and the
/// schedule.
pub(in crate::registry) const PREFETCH_LIMITS: WorkLimits =
    WorkLimits { places: 28, places_each: 8, waiting: 512, waiting_each: 64 };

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
    type Host = Registry;
    type Output = Prefetched;
    type Error = PrefetchError;

    const RULES: JobRules = JobRules {
        at_once: 32,
        queue: 512,
        cancel_safe: true,
        ..JobRules::new("prefetch", "Fetch an image from an upstream or another site")
    };

    async fn run(&self, registry: &Registry, job: &JobHandle) -> Result<Prefetched, PrefetchError> {
        let (repository, reference) = self.image().ok_or(PrefetchError::NoImage)?;
        let fetched = match registry.mirror.place(&repository) {
            Some(place) => registry.mirror.prefetch(&place, &reference, job).await.map_err(BlobError::from)?,
            None => registry.prefetch_from_sites(&repository, reference, job).await?.ok_or(PrefetchError::NoImage)?,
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
        use MirrorError::{Absent, NotTaken, Pinned};
        !matches!(
            error,
            PrefetchError::NoImage
                | PrefetchError::Blob(
                    BlobError::Mirror(Absent(_) | NotTaken(_) | Pinned) | BlobError::Fetch(FetchError::Forbidden(_))
                )
        )
    }
}

impl Registry {
    /// Fetches an image within the share of `party`. `None`: there is no such image.
    pub async fn prefetch(
        &self,
        permit: &ProjectPermit,
        party: Party,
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
        let slot = self.upkeep.prefetches.take(party).await.map_err(|_| JobError::Busy(PrefetchJob::RULES.name))?;
        let act = self.act(permit.actor(), &"prefetch".into());
        match self.upkeep.jobs().run_in_slot(self, PrefetchJob { image }, act, Some(slot)).await {
            Ok(fetched) => Ok(Some(fetched)),
            Err(JobWaitError::Failed(PrefetchError::NoImage)) => Ok(None),
            Err(JobWaitError::Failed(PrefetchError::Blob(error))) => Err(JobWaitError::Failed(error)),
            Err(JobWaitError::Job(error)) => Err(error.into()),
        }
    }
}
