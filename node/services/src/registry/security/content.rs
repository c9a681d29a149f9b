//! What a manifest is to gates and scanners, and how they read it, whether it was pushed or is cached. No state.

use protocol::{Descriptor, Digest, Manifest, Reference, RepositoryName};

use crate::registry::{InternalFault, ManifestError, Registry};

/// The beginnings of the media types of layers that speak about an image, and that no runtime unpacks.
const EVIDENCE: [&str; 15] = [
    "application/vnd.dev.cosign.simplesigning.",
    "application/vnd.dev.sigstore.bundle",
    "application/vnd.dsse.envelope.",
    "application/jose+json",
    "application/cose",
    "application/vnd.in-toto",
    "application/vnd.cyclonedx",
    "application/spdx+json",
    "text/spdx",
    "application/vnd.syft+json",
    "application/vnd.openvex",
    "application/sarif+json",
    "application/vnd.goharbor.harbor.sbom.",
    "application/vnd.security.",
    "application/vnd.portolan.scan-report.",
];

/// The beginnings of the media types of layers that hold a file system.
const FILE_SYSTEMS: [&str; 2] = ["application/vnd.oci.image.layer.", "application/vnd.docker.image.rootfs."];

/// The media types of an image's configuration.
const IMAGE_CONFIGURATIONS: [&str; 3] = [
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.docker.container.image.v1+json",
    "application/octet-stream",
];

/// What a manifest is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentClass {
    /// A list of manifests.
    Index,
    /// A container image. It needs a verdict.
    Image,
    /// A signature, an attestation, an SBOM or a report. No gate applies, or nobody could verify an image.
    Evidence,
    /// Anything else, such as a chart. It can be signed, but no scanner reads it.
    Artifact,
}

impl ContentClass {
    /// Classifies by what a runtime would make of the manifest. A `subject` or an `artifactType` changes nothing, because
    /// runtimes ignore both.
    #[must_use]
    pub fn of(manifest: &Manifest) -> Self {
        let is_any =
            |part: &Descriptor, types: &[&str]| types.iter().any(|it| part.media_type.as_str().starts_with(it));
        let layers = manifest.layers();
        if manifest.kind().is_index() {
            Self::Index
        } else if !layers.is_empty() && layers.iter().all(|layer| is_any(layer, &EVIDENCE)) {
            Self::Evidence
        } else if manifest.config().is_some_and(|config| is_any(config, &IMAGE_CONFIGURATIONS))
            && (layers.is_empty() || layers.iter().any(|layer| is_any(layer, &FILE_SYSTEMS)))
        {
            Self::Image
        } else {
            Self::Artifact
        }
    }
}

impl Registry {
    /// A manifest whose bytes are at this site, pushed or cached. Nothing is fetched.
    pub(in crate::registry) async fn manifest_here(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Manifest>, ManifestError> {
        let reference = Reference::Digest(*digest);
        let mut stored = self.store.meta().manifest(repository, &reference).await.map_err(InternalFault::from)?;
        if stored.is_none() && self.mirror.place(repository).is_some() {
            stored = self.mirror.shown(repository, digest).await?.map(|shown| shown.manifest);
        }
        let Some(stored) = stored else { return Ok(None) };
        let kind = stored.media_type;
        let parsed = self.fetch.parse_in_turn(repository, stored.bytes, move |it| Manifest::parse(it, Some(&kind)));
        Ok(parsed.await?.ok())
    }

    /// The name under which records speak of a repository: a proxy cache may have two for one.
    pub(in crate::registry) fn recorded_name(&self, repository: &RepositoryName) -> RepositoryName {
        self.mirror.place(repository).map_or_else(|| repository.clone(), |place| place.repository)
    }
}
