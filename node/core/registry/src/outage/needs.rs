//! The verdict on the images that a deployment needs: whether this site can serve each without its uplink.

use std::fmt;

use content::{ImageParts, ManifestError};
use gates::{EvidenceSource, Refusal, RefusalKind};
use protocol::deployment::NeededImage;
use protocol::record::ScopeId;
use protocol::{Reference, RepositoryName};

use crate::Registry;

/// The reason why a needed image can't be pulled, from the mildest to the gravest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NeedCause {
    /// Its gates can't be checked, because its manifest or a signature is not here.
    Unchecked,
    NotStored,
    LacksEvidence,
    /// Residency keeps its repository from this site.
    Excluded,
    Refused,
    Deleted,
}

/// An image of a deployment that can't be pulled from this site's disk.
///
/// Its text has no finding of a gate, since the reader may have a right to the deployment's repository alone.
#[derive(Clone, Debug)]
pub struct UnmetNeed {
    image: NeededImage,
    cause: NeedCause,
}

impl fmt::Display for UnmetNeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.cause {
            NeedCause::NotStored => "is not stored",
            NeedCause::Unchecked => "has a signature or a scan result that is not here",
            NeedCause::LacksEvidence => "lacks a signature or a scan result",
            NeedCause::Excluded => "may not be stored in this site's region",
            NeedCause::Refused => "is refused by a block or a gate",
            NeedCause::Deleted => "is deleted",
        };
        write!(f, "its image {} {cause}", self.image)
    }
}

impl UnmetNeed {
    /// Whether only a download is outstanding.
    #[must_use]
    pub fn is_download(&self) -> bool {
        self.cause <= NeedCause::NotStored
    }

    /// Whether a download, a signature or a scan may end it.
    #[must_use]
    pub fn awaits_uplink(&self) -> bool {
        self.cause <= NeedCause::LacksEvidence
    }

    /// The same as a refusal of the deployment, if it does not depend on this site's disk or region.
    pub(super) fn refusal(&self) -> Option<Refusal> {
        let kind = match self.cause {
            NeedCause::NotStored | NeedCause::Excluded => return None,
            NeedCause::Unchecked => RefusalKind::Unchecked,
            NeedCause::LacksEvidence => RefusalKind::LacksEvidence,
            NeedCause::Refused | NeedCause::Deleted => RefusalKind::Final,
        };
        Some(Refusal { kind, reason: self.to_string() })
    }
}

impl Registry {
    /// The needed image with the gravest obstacle; `None` if all can be pulled here, or if the image is no deployment.
    pub(super) async fn unmet_need(
        &self,
        deployment: &ImageParts,
        source: EvidenceSource,
    ) -> Result<Option<UnmetNeed>, ManifestError> {
        let mut gravest = None::<UnmetNeed>;
        for (image, parts) in deployment.needed_parts() {
            let cause = self.need_cause(image, &parts, source).await?;
            if let Some(cause) = cause.filter(|_| cause > gravest.as_ref().map(|need| need.cause)) {
                gravest = Some(UnmetNeed { image: image.clone(), cause });
            }
        }
        Ok(gravest)
    }

    #[base::boxed]
    async fn need_cause(
        &self,
        image: &NeededImage,
        parts: &ImageParts,
        source: EvidenceSource,
    ) -> Result<Option<NeedCause>, ManifestError> {
        let NeededImage { repository, digest } = image;
        let is_listed = self.content.lists(repository, &Reference::Digest(*digest))?;
        let is_deleted = !is_listed && self.store.meta().deleted_manifest(repository, digest)?.is_some();
        let by_gates = self.gates.refusal_of(repository, parts, source).await?.map(|refusal| match refusal.kind {
            RefusalKind::Unchecked => NeedCause::Unchecked,
            RefusalKind::LacksEvidence => NeedCause::LacksEvidence,
            RefusalKind::Final => NeedCause::Refused,
        });
        let causes = [
            parts.missing().next().map(|_| NeedCause::NotStored),
            by_gates,
            self.projects.check_region(repository).is_err().then_some(NeedCause::Excluded),
            is_deleted.then_some(NeedCause::Deleted),
        ];
        Ok(causes.into_iter().flatten().max())
    }

    /// Fetches the signatures, and requests the scans, that pulls of a stored image and of those that it needs would wait
    /// for.
    pub async fn prepare_pulls(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        image: &ImageParts,
    ) -> Result<(), ManifestError> {
        let needed = image.needed_parts().map(|(needed, parts)| (&needed.repository, parts));
        for (repository, image) in Vec::from_iter([(name, image.without_needed())].into_iter().chain(needed)) {
            for part in image.parts.iter().filter(|part| part.is_manifest && part.is_judged()) {
                self.gates.prepare_pull(scope, repository, &part.digest).await?;
            }
        }
        Ok(())
    }
}
