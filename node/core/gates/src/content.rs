//! Classification and reading of pushed or cached manifests, for gates and scanners.

use content::ManifestError;
use protocol::{Descriptor, Digest, Manifest, Reference, RepositoryName};

use crate::Gates;

/// Media type prefixes of layers that describe an image, and that no runtime unpacks.
const EVIDENCE: [&str; 14] = [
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
    "application/vnd.security.",
    "application/vnd.portolan.scan-report.",
];

/// The configuration of an SBOM that Harbor made. Its layer has the type of a file system.
const HARBOR_SBOM: &str = "application/vnd.goharbor.harbor.sbom.";

/// The media types of an image's configuration. podman runs such an image whatever its layers are called.
const IMAGE_CONFIGURATIONS: [&str; 2] =
    ["application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"];

/// Types of configurations and layers that Docker accepts from old registries, and its other types of layers.
const LEGACY: [&str; 3] = ["application/octet-stream", "application/json", "text/html"];
const FILE_SYSTEMS: [&str; 2] = ["application/vnd.oci.image.", "application/vnd.docker."];

/// Types of layers of models and WebAssembly modules. Any other may be a file system, as EROFS and SquashFS are.
const MODELS_AND_MODULES: [&str; 5] = [
    "application/vnd.ollama.image.",
    "application/wasm",
    "application/vnd.wasm.",
    "application/vnd.module.wasm.",
    "application/vnd.w3c.wasm.",
];

/// Media type suffixes of layers that Trivy can't read, each with the reason.
const UNREADABLE: [(&str, &str); 2] =
    [("+encrypted", "its layers are encrypted"), (".nydus.blob.v1", "its layers are in the format of Nydus")];

/// The magic numbers of gzip, bzip2, xz and zstd.
const COMPRESSIONS: [&[u8]; 4] = [b"\x1f\x8b", b"BZh", b"\xfd7zXZ\0", b"\x28\xb5\x2f\xfd"];

fn is_any(part: &Descriptor, types: &[&str]) -> bool {
    let kind = part.media_type.as_str();
    types.iter().any(|it| kind.get(..it.len()).is_some_and(|start| start.eq_ignore_ascii_case(it)))
}

/// Returns true if the media type of a layer says that it is a file system.
fn is_file_system(layer: &Descriptor) -> bool {
    is_any(layer, &LEGACY) || is_any(layer, &FILE_SYSTEMS)
}

/// Whether some runtime would unpack the layers of this manifest.
pub(super) fn is_runnable(manifest: &Manifest) -> bool {
    manifest.config().is_some_and(|config| {
        is_any(config, &IMAGE_CONFIGURATIONS)
            || (is_any(config, &LEGACY) && manifest.layers().iter().all(is_file_system))
    })
}

/// The reason for which Trivy can't read an image, if its manifest shows one.
pub fn why_unscannable(manifest: &Manifest) -> Option<&'static str> {
    if manifest.required_blobs().count() < manifest.blobs().count() {
        return Some("it has layers that registries do not distribute");
    }
    let has = |end: &str| manifest.layers().iter().any(|layer| layer.media_type.as_str().ends_with(end));
    UNREADABLE.into_iter().find_map(|(end, why)| has(end).then_some(why))
}

/// Returns true if the first 512 bytes of a blob are those of an archive that a runtime could unpack. Every compression
/// has a magic number, and a tar header has a checksum.
pub(super) fn is_archive(start: &[u8]) -> bool {
    let stated = start.get(148..156).filter(|_| start.len() >= 512).and_then(|field| {
        // Go reads the field up to the first NUL after the padding, and an empty one as 0.
        let digits = field.split(|byte| matches!(byte, b' ' | 0)).find(|digits| !digits.is_empty()).unwrap_or(b"0");
        i64::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok()
    });
    let sum = |value: fn(u8) -> i64| {
        start
            .iter()
            .take(512)
            .enumerate()
            .map(|(at, byte)| if (148..156).contains(&at) { 32 } else { value(*byte) })
            .sum::<i64>()
    };
    stated.is_some_and(|stated| stated == sum(i64::from) || stated == sum(|byte| byte.cast_signed().into()))
        || COMPRESSIONS.iter().any(|magic| start.starts_with(magic))
        // zstd may begin with a skippable frame.
        || matches!(start, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..])
}

/// Returns true if the first 512 bytes of a blob are those of a text document.
pub(super) fn is_document(start: &[u8]) -> bool {
    let text = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(start).trim_ascii_start();
    text.first().is_some_and(|first| b"{[<#S".contains(first)) && !is_archive(start)
}

/// The class of a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentClass {
    /// A list of manifests.
    Index,
    /// A container image. It needs a verdict.
    Image,
    /// A signature, an attestation, an SBOM or a report. No gate applies, or nobody could verify an image.
    Evidence,
    /// Anything else, such as a chart or a model. It can be signed, but no scanner reads it.
    Artifact,
}

impl ContentClass {
    /// Classifies by what a runtime would make of the manifest. A `subject` or an `artifactType` changes nothing, because
    /// runtimes ignore both. Models and WebAssembly modules may have the configuration of an image, and are known by
    /// their layers' types. Gates check that claim against the first bytes of each blob.
    #[must_use]
    pub fn of(manifest: &Manifest) -> Self {
        let layers = manifest.layers();
        let is_model = !layers.is_empty() && layers.iter().all(|layer| is_any(layer, &MODELS_AND_MODULES));
        if manifest.kind().is_index() {
            Self::Index
        } else if (!layers.is_empty() && layers.iter().all(|layer| is_any(layer, &EVIDENCE)))
            || manifest.config().is_some_and(|config| is_any(config, &[HARBOR_SBOM]))
        {
            Self::Evidence
        } else if is_runnable(manifest) && !is_model {
            Self::Image
        } else {
            Self::Artifact
        }
    }
}

impl Gates {
    /// A manifest whose bytes are at this site, pushed or cached. Nothing is fetched.
    pub async fn manifest_here(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Manifest>, ManifestError> {
        let reference = Reference::Digest(*digest);
        let mut stored = self.store.meta().manifest(repository, &reference)?;
        if stored.is_none() && self.cache.proxied(repository).is_some() {
            stored = self.cache.shown(repository, digest).await?.map(|shown| shown.manifest);
        }
        let Some(stored) = stored else { return Ok(None) };
        let kind = stored.media_type;
        let parsed = self.transfers.parse_in_turn(repository, stored.bytes, move |it| Manifest::parse(it, Some(&kind)));
        Ok(parsed.await?.ok())
    }

    /// The name that records use for a repository. In a proxy cache one repository may have two names.
    pub fn recorded_name(&self, repository: &RepositoryName) -> RepositoryName {
        self.cache.proxied(repository).map_or_else(|| repository.clone(), |proxied| proxied.repository)
    }
}

#[cfg(test)]
mod tests {

    use serde_json::json;

    use super::*;

    #[test]
    fn a_manifest_is_what_a_runtime_makes_of_it() {
        let part = |kind| json!({ "mediaType": kind, "digest": Digest::sha256(b"x"), "size": 1 });
        let (image, tar) = (IMAGE_CONFIGURATIONS[0], "application/vnd.oci.image.layer.v1.tar");
        for (config, layer, class) in [
            (image, tar, ContentClass::Image),
            (image, "application/vnd.example.rootfs.tar+zstd", ContentClass::Image),
            (image, "application/vnd.erofs.layer.v1", ContentClass::Image),
            (image, "text/plain", ContentClass::Image),
            (image, "application/vnd.ollama.image.model", ContentClass::Artifact),
            (image, "application/vnd.module.wasm.content.layer.v1+wasm", ContentClass::Artifact),
            ("application/json", "application/octet-stream", ContentClass::Image),
            ("application/json", "text/plain", ContentClass::Artifact),
            ("application/vnd.cncf.helm.config.v1+json", tar, ContentClass::Artifact),
            (image, "application/vnd.in-toto+json", ContentClass::Evidence),
            ("application/vnd.goharbor.harbor.sbom.v1", tar, ContentClass::Evidence),
        ] {
            let kind = "application/vnd.oci.image.manifest.v1+json";
            let body =
                json!({ "schemaVersion": 2, "mediaType": kind, "config": part(config), "layers": [part(layer)] });
            assert_eq!(ContentClass::of(&Manifest::parse(body.to_string().as_bytes(), None).unwrap()), class, "{body}");
        }
    }

    #[test]
    fn an_archive_is_no_document_whatever_its_first_file_is_called() {
        let mut header = tar::Header::new_ustar();
        header.set_path("{").unwrap();
        header.set_cksum();
        let mut padded = *header.as_bytes();
        padded.copy_within(150..155, 148);
        padded[153..156].copy_from_slice(b"\0x\xff");
        let mut unsummed = [0; 512];
        unsummed[..2].copy_from_slice(b"\x80\x80");
        assert!(is_archive(&unsummed), "its signed sum is 0");
        let packed = [&b"\x1f\x8b\x08"[..], b"\x28\xb5\x2f\xfd", b"\x53\x2a\x4d\x18", b"BZh9", b"\xfd7zXZ\0"];
        for archive in packed.into_iter().chain([&header.as_bytes()[..], &padded[..]]) {
            assert!(is_archive(archive) && !is_document(archive), "{archive:?}");
        }
        for other in [&b""[..], b"GGUF", b"\0asm"] {
            assert!(!is_archive(other) && !is_document(other), "{other:?}");
        }
        let digits = format!("{{\"a\":\"{}\"}}", "7".repeat(600));
        assert!([digits.as_str(), "\n<bom>", "SPDXVersion: SPDX-2.3"].iter().all(|text| is_document(text.as_bytes())));
    }
}
