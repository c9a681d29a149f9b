//! Signatures and attestations for gates.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;

use crate::image::digest_of;
use crate::mesh::APP;
use crate::node::TestNode;
use crate::push;

/// The predicate type of a scan's attestation.
pub const ATTESTATION: &str = "https://cosign.sigstore.dev/attestation/vuln/v1";

/// The predicate type of a signature.
pub const SIGNATURE: &str = "https://sigstore.dev/cosign/sign/v1";

/// Attaches a bundle, annotated as cosign 3.0 does it. Without a signer, Harbor's switch takes any that holds a signature.
pub fn attach(node: &TestNode, subject: &[u8], predicate: &str) {
    const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
    push::blob(&node.admin(), APP, b"{}");
    let payload =
        BASE64_STANDARD.encode(json!({ "predicateType": predicate, "subject": digest_of(subject) }).to_string());
    let bundle = json!({ "dsseEnvelope": { "payloadType": "", "payload": payload, "signatures": [] } }).to_string();
    push::blob(&node.admin(), APP, bundle.as_bytes());
    let manifest = json!({
        "schemaVersion": 2, "mediaType": push::MANIFEST, "artifactType": BUNDLE,
        "config": push::descriptor("application/vnd.oci.empty.v1+json", b"{}"),
        "layers": [push::descriptor(BUNDLE, bundle.as_bytes())], "subject": push::descriptor(push::MANIFEST, subject),
        "annotations": { "dev.sigstore.bundle.predicateType": SIGNATURE },
    });
    let bytes = manifest.to_string().into_bytes();
    push::manifest(&node.admin(), APP, &digest_of(&bytes), &bytes).expect(201);
}
