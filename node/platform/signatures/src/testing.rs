//! Keys that sign as cosign does, for tests.

use std::collections::BTreeMap;

use protocol::Digest;
use serde_json::{Value, json};

use crate::StatementKey;
use crate::cosign::SIGNATURE_ANNOTATION;
use crate::statement::{SIGN_PREDICATE, SIMPLE_TYPE};

/// The media type of the layer that [`TestKey::sign_simple`] makes.
pub const SIMPLE_MEDIA_TYPE: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
const NAME: &str = "registry.example/test";

/// A publicly known Ed25519 key.
#[derive(Debug)]
pub struct TestKey(StatementKey);

impl TestKey {
    /// One of 256 keys.
    #[must_use]
    #[allow(clippy::expect_used, reason = "for tests only, and every seed of 32 bytes gives a key")]
    pub fn from_seed(seed: u8) -> Self {
        Self(StatementKey::from_seed(&[seed; 32]).expect("a seed of 32 bytes"))
    }

    /// The material of a trust entry.
    #[must_use]
    pub fn public_pem(&self) -> String {
        self.0.public_pem()
    }

    /// A signature as a sigstore bundle.
    #[must_use]
    pub fn sign_bundle(&self, subject: &Digest) -> Vec<u8> {
        self.attest(subject, SIGN_PREDICATE, &json!({}))
    }

    /// A signature as the layer of a `.sig` manifest: its content and its annotations.
    #[must_use]
    pub fn sign_simple(&self, subject: &Digest) -> (Vec<u8>, BTreeMap<String, String>) {
        let critical = json!({
            "identity": { "docker-reference": NAME },
            "image": { "docker-manifest-digest": subject },
            "type": SIMPLE_TYPE,
        });
        let payload = json!({ "critical": critical, "optional": null }).to_string().into_bytes();
        let annotations = BTreeMap::from([(SIGNATURE_ANNOTATION.to_owned(), self.0.sign(&payload))]);
        (payload, annotations)
    }

    /// An attestation as a sigstore bundle.
    #[must_use]
    pub fn attest(&self, subject: &Digest, predicate_type: &str, predicate: &Value) -> Vec<u8> {
        self.0.attest(NAME, subject, predicate_type, predicate)
    }
}

#[cfg(test)]
mod tests {
    use protocol::Timestamp;
    use protocol::record::governed::TrustEntry;

    use super::*;
    use crate::{BUNDLE_MEDIA_TYPE, Claim, Envelope, Signer, verify};

    #[test]
    fn what_a_test_key_signs_counts_for_it_alone() {
        let (key, subject) = (TestKey::from_seed(1), Digest::sha256(b"image"));
        let (payload, annotations) = key.sign_simple(&subject);
        for (media_type, bytes) in [(SIMPLE_MEDIA_TYPE, payload), (BUNDLE_MEDIA_TYPE, key.sign_bundle(&subject))] {
            let claim = |seed| {
                let entry = TrustEntry { material: TestKey::from_seed(seed).public_pem(), ..TrustEntry::default() };
                let envelope = Envelope { media_type, annotations: &annotations, bytes: &bytes };
                verify(&envelope, &subject, &Signer::parse(&entry).unwrap(), Timestamp(0)).ok().map(|found| found.claim)
            };
            assert_eq!((claim(1), claim(2)), (Some(Claim::Signature), None));
        }
    }
}
