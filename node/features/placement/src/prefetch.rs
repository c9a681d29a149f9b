//! The job `prefetch`: fetches an image from an upstream or from other sites before anybody pulls it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use api_types::images::PrefetchReport as Prefetched;
use api_types::jobs::JobTrigger;
use auth::policy::{ProjectPermit, rights};
use base::workers::slots::{Tenant, WorkLimits};
use cache::ProxiedRepository;
use content::{ArtifactError, BlobError, FetchObstacle, ImageFetch, ImagePart, PartRole, Purpose};
use jobs::words::{counted, if_any, sentences, size};
use jobs::{JobError, JobField, JobHandle, JobInput, JobKind, JobRules, JobWaitError, Removes};
use protocol::{Reference, RepositoryName};
use serde::{Deserialize, Serialize};
use transfer::FetchError;

use crate::Placement;

/// The limits for callers who wait for a prefetch. The kind's other slots stay free for administrators' jobs and the
/// schedule.
pub(crate) const PREFETCH_LIMITS: WorkLimits = WorkLimits { slots: 28, slots_each: 8, waiting: 512, waiting_each: 64 };

/// The most manifests of one cached image: an index, its children and their referrers.
const MAX_MANIFESTS: usize = 1000;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PrefetchJob {
    image: String,
    /// Whether the windows and budgets of this site apply.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    paced: bool,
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
        ..JobRules::new("prefetch", "Fetch an image from an upstream or another site", Removes::Nothing)
    };

    async fn run(&self, placement: &Placement, job: &JobHandle) -> Result<Prefetched, PrefetchError> {
        let (repository, reference) = self.image().ok_or(PrefetchError::NoImage)?;
        let fetched =
            placement.prefetch_image(&repository, reference, self.paced, job).await?.ok_or(PrefetchError::NoImage)?;
        let Prefetched { blobs, bytes, here, .. } = fetched;
        job.progress(blobs + here, None, "blobs");
        job.log(format!("blobs fetched: {blobs} ({}), already here: {here}", size(bytes)));
        Ok(fetched)
    }

    fn fields() -> Vec<JobField> {
        vec![
            JobField::new("image", JobInput::Text, "Image", "Such as hub/library/nginx:1.27.").required(),
            JobField::new(
                "paced",
                JobInput::Switch,
                "Keep to windows and budgets",
                "The transfer windows and budgets of this site apply.",
            ),
        ]
    }

    fn describe_result(&self, fetched: &Prefetched) -> String {
        sentences([
            Some(format!("Fetched {} ({}).", counted(fetched.blobs, "blob"), size(fetched.bytes))),
            if_any(fetched.here, "blob", "This site had {} already."),
            if_any(fetched.missing_platforms, "platform", "The image lacks {} of its project."),
        ])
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
        // Whoever reaches this site directly could as well pull.
        let paced = act.via.forwarded_by.is_some()
            && !self.model.read(|snapshot| rights::is_administrator(snapshot, permit.holder()));
        match self.jobs.run_in_slot(self, PrefetchJob { image, paced }, act, Some(slot)).await {
            Ok(fetched) => Ok(Some(fetched)),
            Err(JobWaitError::Failed(PrefetchError::NoImage)) => Ok(None),
            Err(JobWaitError::Failed(PrefetchError::Blob(error))) => Err(JobWaitError::Failed(error)),
            Err(JobWaitError::Job(error)) => Err(error.into()),
        }
    }

    /// Fetches an image with its referrers: all platforms, or those of its proxy cache, whatever its freshness setting.
    async fn prefetch_image(
        &self,
        name: &RepositoryName,
        reference: Reference,
        paced: bool,
        job: &JobHandle,
    ) -> Result<Option<Prefetched>, BlobError> {
        let cache = self.cache.proxied(name).map(ProxiedRepository::prefetching);
        let closed = || FetchError::Unreachable("a window or a budget of this site allows no transfer now".into());
        let pace = if paced { Some(self.background_pace(name).await.ok_or_else(closed)?) } else { None };
        let Some(first) = self.resolve_for_prefetch(name, cache.as_ref(), reference).await? else { return Ok(None) };
        let platforms = cache.iter().flat_map(|cache| &cache.settings.platforms).cloned().collect();
        let arrived = AtomicU64::new(0);
        let progress = &|_: &ImagePart| job.progress(arrived.fetch_add(1, Ordering::Relaxed) + 1, None, "parts");
        let mut asked = BTreeSet::new();
        let (mut report, mut seen, mut waiting) = (Prefetched::default(), BTreeSet::new(), vec![first]);
        while let Some(digest) = waiting.pop().filter(|_| seen.len() < MAX_MANIFESTS) {
            let fetch = ImageFetch {
                purpose: Purpose::Placement,
                cache: cache.as_ref(),
                pace: pace.clone(),
                is_background: job.info().trigger == JobTrigger::Schedule,
                progress,
                ..ImageFetch::of(name, digest, &platforms)
            };
            let image = self.content.complete_image(fetch).await.map_err(|error| {
                if let ArtifactError::Internal(fault) = error {
                    return BlobError::from(fault);
                }
                FetchError::Unreachable(error.to_string()).into()
            })?;
            // The upstream may have an attestation that a file came without.
            let omitted =
                image.parts.omitted.iter().filter(|(it, role)| *role == PartRole::Attestation && asked.insert(*it));
            if let (Some(cache), omitted @ [_, ..]) = (&cache, &Vec::from_iter(omitted)[..]) {
                for (attestation, _) in omitted {
                    drop(self.cache.manifest(cache, &Reference::Digest(*attestation), false).await);
                }
                waiting.push(digest);
                continue;
            }
            match image.obstacle.filter(|_| image.parts.missing().any(|part| !part.is_accessory)) {
                None => {}
                Some(FetchObstacle::Sites(error)) => return Err(error.into()),
                Some(FetchObstacle::Upstream(error)) => return Err(error.into()),
                Some(FetchObstacle::Paused(why)) => return Err(FetchError::Unreachable(why).into()),
                Some(full @ FetchObstacle::DiskFull) => return Err(FetchError::Unkept(full.to_string()).into()),
            }
            if digest == first {
                report.missing_platforms = image.parts.unmatched.len() as u64;
            }
            let fetched: BTreeSet<_> = image.fetched.iter().map(|part| part.digest).collect();
            for part in image.parts.parts {
                let is_new = fetched.contains(&part.digest);
                match (part.is_manifest, &cache) {
                    _ if part.is_accessory || part.is_manifest && !seen.insert(part.digest) => continue,
                    _ if part.role == PartRole::Sibling => continue,
                    (true, Some(cache)) => {
                        // Reading what was cached already marks it as used.
                        self.cache.manifest(cache, &Reference::Digest(part.digest), false).await?;
                        if digest == first {
                            waiting.extend(self.cache.attachments(cache, &part.digest, true).await);
                        }
                    }
                    (false, Some(cache)) if !is_new => _ = self.cache.fetch_blob(cache, &part.digest).await?,
                    _ => {}
                }
                match (part.is_manifest, is_new) {
                    (true, _) => report.manifests += 1,
                    (false, true) => (report.blobs, report.bytes) = (report.blobs + 1, report.bytes + part.size),
                    (false, false) => report.here += 1,
                }
            }
        }
        Ok((report.manifests > 0).then_some(report))
    }

    async fn resolve_for_prefetch(
        &self,
        name: &RepositoryName,
        cache: Option<&ProxiedRepository>,
        reference: Reference,
    ) -> Result<Option<protocol::Digest>, BlobError> {
        let Some(cache) = cache else {
            self.projects.check_region(name)?;
            return Ok(self.store.meta().artifact(name, &reference)?.map(|it| it.digest));
        };
        cache.check_included()?;
        Ok(Some(match reference {
            Reference::Tag(tag) => self.cache.revalidate(cache, &tag).await?,
            Reference::Digest(digest) => digest,
        }))
    }
}
