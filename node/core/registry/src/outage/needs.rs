//! The verdict on the images that a deployment needs: whether this site can serve each without its uplink.
//!
//! State: the version of each moving tag of deployments that this site has served last, as a local value.

use std::fmt;

use content::{ImageParts, ManifestError, NeededParts};
use gates::{EvidenceSource, Refusal, RefusalKind};
use protocol::deployment::NeededImage;
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag};
use storage::local_table;
use storage::meta::MetaError;

use crate::Registry;

// The next pull makes a lost row again.
local_table!(SERVED: Digest = "served-deployment ", JSON, Discard);

/// The reason why a needed image can't be pulled, from the mildest to the gravest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NeedCause {
    /// Its gates can't be checked, because its manifest or a signature is not here.
    Unchecked,
    NotStored,
    LacksEvidence,
    NoPlatform,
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
    description: String,
    cause: NeedCause,
}

impl fmt::Display for UnmetNeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.cause {
            NeedCause::NotStored => "is not stored",
            NeedCause::Unchecked => "has a signature or a scan result that is not here",
            NeedCause::LacksEvidence => "lacks a signature or a scan result",
            NeedCause::NoPlatform => "exists for none of this site's platforms",
            NeedCause::Excluded => "may not be stored in this site's region",
            NeedCause::Refused => "is refused by a block or a gate",
            NeedCause::Deleted => "is deleted",
        };
        write!(f, "{} {cause}", self.description)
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
            NeedCause::NotStored | NeedCause::NoPlatform | NeedCause::Excluded => return None,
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
        for needed in deployment.needed_parts() {
            let cause = self.need_cause(&needed, source).await?;
            if let Some(cause) = cause.filter(|_| cause > gravest.as_ref().map(|need| need.cause)) {
                gravest = Some(UnmetNeed { description: needed.description, cause });
            }
        }
        Ok(gravest)
    }

    #[base::boxed]
    async fn need_cause(
        &self,
        needed: &NeededParts<'_>,
        source: EvidenceSource,
    ) -> Result<Option<NeedCause>, ManifestError> {
        let NeededParts { image, parts, is_unfit, .. } = needed;
        let repository = &image.repository;
        let by_gates = self.gates.refusal_of(repository, parts, source).await?.map(|refusal| match refusal.kind {
            RefusalKind::Unchecked => NeedCause::Unchecked,
            RefusalKind::LacksEvidence => NeedCause::LacksEvidence,
            RefusalKind::Final => NeedCause::Refused,
        });
        let causes = [
            parts.missing().next().map(|_| NeedCause::NotStored),
            by_gates,
            self.projects.check_region(repository).is_err().then_some(NeedCause::Excluded),
            is_unfit.then_some(NeedCause::NoPlatform),
            self.is_deleted(image)?.then_some(NeedCause::Deleted),
        ];
        Ok(causes.into_iter().flatten().max())
    }

    fn is_deleted(&self, image: &NeededImage) -> Result<bool, MetaError> {
        let meta = self.store.meta();
        Ok(meta.deleted_manifest(&image.repository, &image.digest)?.is_some()
            && meta.artifact(&image.repository, &Reference::Digest(image.digest))?.is_none())
    }

    /// Whether a stored deployment names an image that is blocked or deleted.
    pub(super) fn names_withdrawn_image(&self, name: &RepositoryName, digest: Digest) -> Result<bool, MetaError> {
        for image in self.content.images_named_by(name, digest)? {
            if self.gates.is_denied(&image.digest) || self.is_deleted(&image)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The deployment that this site has served last as the newest version of a tag.
    pub(super) fn served_deployment(&self, name: &RepositoryName, tag: &Tag) -> Result<Option<Digest>, MetaError> {
        self.served_key(name, tag).map_or(Ok(None), |key| SERVED.get(self.store.meta(), &key))
    }

    /// Notes that a client gets the newest version of a tag, if that is a deployment. Machines then run it, so the tag must
    /// not wait for it again.
    pub(super) async fn note_served(&self, name: &RepositoryName, tag: &Tag, digest: Digest) -> Result<(), MetaError> {
        if self.content.images_named_by(name, digest)?.is_empty() || self.served_deployment(name, tag)? == Some(digest)
        {
            return Ok(());
        }
        let Some(key) = self.served_key(name, tag) else { return Ok(()) };
        SERVED.put(self.store.meta(), &key, &digest).await
    }

    fn served_key(&self, name: &RepositoryName, tag: &Tag) -> Option<String> {
        let scope = self.model.read(|snapshot| Some(snapshot.project_of_repository(name)?.scope))?;
        Some(format!("{scope} {name}:{tag}"))
    }

    /// Fetches the signatures, and requests the scans, that pulls of a stored image and of those that it needs would wait
    /// for.
    pub async fn prepare_pulls(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        image: &ImageParts,
    ) -> Result<(), ManifestError> {
        let needed = image.needed_parts().map(|needed| (&needed.image.repository, needed.parts));
        for (repository, image) in Vec::from_iter([(name, image.without_needed())].into_iter().chain(needed)) {
            for part in image.parts.iter().filter(|part| part.is_manifest && part.is_judged()) {
                self.gates.prepare_pull(scope, repository, &part.digest).await?;
            }
        }
        Ok(())
    }
}
