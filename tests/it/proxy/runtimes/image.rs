//! Images for two platforms that real engines unpack.

use std::collections::BTreeMap;

use serde_json::json;
use tests::image::digest_of;
use tests::push::{self, INDEX, MANIFEST};
use tests::web::Web;

use super::super::noise;

/// The platforms, as images name them.
const PLATFORMS: [&str; 2] = ["amd64", "arm64"];

/// An image at the upstream.
pub(super) struct Image {
    /// Its name, as users write it.
    pub(super) name: String,
    /// The digest of its index.
    pub(super) digest: String,
    /// The digests of its manifests, by platform.
    pub(super) children: BTreeMap<&'static str, String>,
    /// The digest of its largest layer, which both platforms have.
    pub(super) largest: String,
}

/// The platform this machine does not have.
pub(super) fn other_platform() -> &'static str {
    if cfg!(target_arch = "aarch64") { "amd64" } else { "arm64" }
}

/// A layer with one file.
fn layer(name: &str, content: &[u8]) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o644);
    header.set_mtime(0);
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_data(&mut header, name, content).expect("memory takes it");
    tar.into_inner().expect("memory takes it")
}

/// Pushes an image whose largest layer has about `size` bytes. That layer's content differs by size.
pub(super) fn push(web: &Web, repository: &str, tag: &str, size: usize) -> Image {
    let largest = layer("cargo", &noise(size, size as u64));
    push::blob(web, repository, &largest);
    let mut children = BTreeMap::new();
    let mut descriptors = Vec::new();
    for platform in PLATFORMS {
        let own = layer("platform", format!("{platform} {tag}").as_bytes());
        let config = json!({
            "architecture": platform, "os": "linux", "config": { "Cmd": ["/cargo"] },
            "rootfs": { "type": "layers", "diff_ids": [digest_of(&own), digest_of(&largest)] },
        });
        let config = config.to_string().into_bytes();
        push::blob(web, repository, &own);
        push::blob(web, repository, &config);
        let manifest = push::image_manifest(&config, &[&own, &largest]).to_string().into_bytes();
        let digest = digest_of(&manifest);
        push::manifest(web, repository, &digest, &manifest).expect(201);
        let mut descriptor = push::descriptor(MANIFEST, &manifest);
        descriptor["platform"] = json!({ "architecture": platform, "os": "linux" });
        descriptors.push(descriptor);
        children.insert(platform, digest);
    }
    let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": descriptors }).to_string();
    push::manifest(web, repository, tag, index.as_bytes()).expect(201);
    Image {
        name: format!("docker.io/{repository}:{tag}"),
        digest: digest_of(index.as_bytes()),
        children,
        largest: digest_of(&largest),
    }
}
