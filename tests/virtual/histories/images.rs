//! The images of a repository. Their bytes follow from its name and their number.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use tests::image::digest_of;
use tests::mesh::outage::deployments;
use tests::push;

use crate::names::Key;

/// The kind of statement that is a signature.
const PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";

/// The images of a repository have the numbers from 1 to this. The last is an index, and the one before is its first child.
pub(crate) const INDEX: u8 = 5;

/// The image whose layer is foreign, and is pushed all the same, as for an air gap.
const FOREIGN: u8 = 3;

/// The annotation of the index's second child for amd64, which Podman prefers.
pub(crate) const ZSTD: &str = "io.github.containers.compression.zstd";

/// The size of a layer: too large to travel with a manifest, and large enough to be pruned.
pub(crate) const LAYER_SIZE: usize = 66_000;

/// An image or a signature, with all that a client uploads for it.
pub(crate) struct Image {
    pub(crate) digest: String,
    pub(crate) manifest: Vec<u8>,
    /// The manifests that an index names.
    pub(crate) children: Vec<Vec<u8>>,
    /// The first is a layer that no other repository has.
    pub(crate) blobs: Vec<Vec<u8>>,
}

impl Image {
    pub(crate) fn new(repository: &str, number: u8) -> Self {
        if number != INDEX {
            return Self::for_platform(repository, number, "amd64");
        }
        let children = [
            Self::new(repository, INDEX - 1),
            Self::for_platform(repository, INDEX, "arm64"),
            Self::for_platform(&format!("{repository} with zstd"), INDEX, "amd64"),
        ];
        let mut index = push::index(&children.each_ref().map(|child| child.manifest.as_slice()));
        for (position, architecture) in ["amd64", "arm64", "amd64"].iter().enumerate() {
            index["manifests"][position]["platform"] = json!({ "os": "linux", "architecture": architecture });
        }
        index["manifests"][2]["annotations"] = json!({ ZSTD: "true" });
        let blobs = children.iter().flat_map(|child| child.blobs.clone()).collect();
        Self::of(&index, children.map(|child| child.manifest).into(), blobs)
    }

    /// A deployment that needs some images of a repository.
    pub(crate) fn deployment(repository: &str, numbers: &[u8]) -> Self {
        let images = numbers.iter().map(|number| format!("{repository}@{}", Self::new(repository, *number).digest));
        let list = Vec::from_iter(images).join(",");
        Self::of(&deployments::manifest(&list), Vec::new(), vec![list.into_bytes(), deployments::EMPTY.to_vec()])
    }

    /// A signature as cosign attaches it, by nobody.
    pub(crate) fn signature(&self) -> Self {
        let payload = BASE64_STANDARD.encode(json!({ "predicateType": PREDICATE, "subject": self.digest }).to_string());
        let bundle = json!({ "dsseEnvelope": { "payloadType": "", "payload": payload, "signatures": [] } });
        self.attach(bundle.to_string().into_bytes())
    }

    /// The same by a key.
    pub(crate) fn signature_by(&self, key: Key) -> Self {
        self.attach(key.pair().sign_bundle(&self.digest.parse().unwrap()))
    }

    fn attach(&self, bundle: Vec<u8>) -> Self {
        const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
        let media_type = if self.children.is_empty() { push::MANIFEST } else { push::INDEX };
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": push::MANIFEST,
            "artifactType": BUNDLE,
            "config": push::descriptor("application/vnd.oci.empty.v1+json", b"{}"),
            "layers": [push::descriptor(BUNDLE, &bundle)],
            "subject": push::descriptor(media_type, &self.manifest),
            "annotations": { "dev.sigstore.bundle.predicateType": PREDICATE },
        });
        Self::of(&manifest, Vec::new(), vec![bundle, b"{}".to_vec()])
    }

    fn for_platform(repository: &str, number: u8, architecture: &str) -> Self {
        let name = format!("{repository} {number}");
        let config = json!({ "os": "linux", "architecture": architecture, "name": name }).to_string().into_bytes();
        let mut blobs = vec![layer(&name)];
        // Every second image shares a layer with others, also across projects.
        if number.is_multiple_of(2) {
            blobs.push(layer("base"));
        }
        let mut manifest = push::image_manifest(&config, &Vec::from_iter(blobs.iter().map(Vec::as_slice)));
        if number == FOREIGN {
            manifest["layers"][0]["mediaType"] = json!("application/vnd.oci.image.layer.nondistributable.v1.tar");
            manifest["layers"][0]["urls"] = json!(["https://vendor.invalid/base"]);
        }
        blobs.push(config);
        Self::of(&manifest, Vec::new(), blobs)
    }

    fn of(manifest: &serde_json::Value, children: Vec<Vec<u8>>, blobs: Vec<Vec<u8>>) -> Self {
        let manifest = manifest.to_string().into_bytes();
        Self { digest: digest_of(&manifest), manifest, children, blobs }
    }
}

/// The platforms of the image with this number.
pub(crate) fn architectures(number: u8) -> &'static [&'static str] {
    if number == INDEX { &["amd64", "arm64"] } else { &["amd64"] }
}

fn layer(name: &str) -> Vec<u8> {
    name.repeat(LAYER_SIZE.div_ceil(name.len())).into_bytes()
}
