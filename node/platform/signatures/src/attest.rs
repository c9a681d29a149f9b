//! Statements that this node signs, as sigstore bundles.

use std::fmt;

use protocol::Digest;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

use crate::BUNDLE_MEDIA_TYPE;
use crate::cosign::hint_of;
use crate::encoding::to_base64;
use crate::statement::{IN_TOTO, signed_bytes};

/// The prefix of an Ed25519 key in a `SubjectPublicKeyInfo` (RFC 8410).
const SPKI_PREFIX: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

/// The error for a seed from which no key can be derived.
#[derive(Debug, thiserror::Error)]
#[error("no Ed25519 key can be made of this seed")]
pub struct SeedError;

/// An Ed25519 key for attestations. The same statement always gives the same bytes.
pub struct StatementKey(Ed25519KeyPair);

impl StatementKey {
    /// The key of a secret seed.
    ///
    /// # Errors
    /// If ring refuses the seed.
    pub fn from_seed(seed: &[u8; 32]) -> Result<Self, SeedError> {
        Ed25519KeyPair::from_seed_unchecked(seed).map(Self).map_err(|_| SeedError)
    }

    /// The public key, as `cosign --key` and trust entries take it.
    #[must_use]
    pub fn public_pem(&self) -> String {
        format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n", to_base64(&self.spki()))
    }

    /// A sigstore bundle with a signed in-toto statement about `subject`, without a log entry or a timestamp.
    #[must_use]
    pub fn attest(&self, subject_name: &str, subject: &Digest, predicate_type: &str, predicate: &Value) -> Vec<u8> {
        let statement = json!({
            "_type": "https://in-toto.io/Statement/v0.1",
            "subject": [{ "name": subject_name, "digest": { subject.algorithm().as_str(): subject.hex() } }],
            "predicateType": predicate_type,
            "predicate": predicate,
        })
        .to_string();
        let bundle = json!({
            "mediaType": BUNDLE_MEDIA_TYPE,
            "verificationMaterial": { "publicKey": { "hint": hint_of(&self.spki()) } },
            "dsseEnvelope": {
                "payload": to_base64(statement.as_bytes()),
                "payloadType": IN_TOTO,
                "signatures": [{ "sig": self.sign(&signed_bytes(IN_TOTO, statement.as_bytes())) }],
            },
        });
        bundle.to_string().into_bytes()
    }

    /// The signature of `message` in base64.
    pub(crate) fn sign(&self, message: &[u8]) -> String {
        to_base64(self.0.sign(message).as_ref())
    }

    fn spki(&self) -> Vec<u8> {
        [&SPKI_PREFIX, self.0.public_key().as_ref()].concat()
    }
}

impl fmt::Debug for StatementKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StatementKey").field(&hint_of(&self.spki())).finish()
    }
}
