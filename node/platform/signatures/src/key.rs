//! Public keys, and the choice of ring's algorithm for their signatures.

use std::fmt;

use protocol::Digest;
use ring::signature as algorithms;
use ring::signature::{UnparsedPublicKey, VerificationAlgorithm};
use x509_cert::der::asn1::{BitStringRef, SequenceOf, UintRef};
use x509_cert::der::oid::db::{rfc5912, rfc8410};
use x509_cert::der::{AnyRef, Decode as _, Encode as _};
use x509_cert::spki::{AlgorithmIdentifierRef, SubjectPublicKeyInfoRef};

/// The reason why a key is unusable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyError {
    #[error("damaged")]
    Damaged,
    #[error("{0}")]
    Unsupported(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    P256,
    P384,
    Ed25519,
    Rsa { bits: usize },
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::P256 => f.write_str("ECDSA P-256"),
            Self::P384 => f.write_str("ECDSA P-384"),
            Self::Ed25519 => f.write_str("Ed25519"),
            Self::Rsa { bits } => write!(f, "RSA {bits}"),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct PublicKey {
    pub(crate) kind: KeyKind,
    /// The key as ring takes it.
    raw: Vec<u8>,
    /// The key as a `SubjectPublicKeyInfo`.
    pub(crate) spki: Vec<u8>,
}

impl PublicKey {
    pub(crate) fn from_spki(der: &[u8]) -> Result<Self, KeyError> {
        let info = SubjectPublicKeyInfoRef::from_der(der).map_err(|_| KeyError::Damaged)?;
        let raw = info.subject_public_key.as_bytes().ok_or(KeyError::Damaged)?;
        let unsupported = |what: &str| Err(KeyError::Unsupported(what.to_owned()));
        let kind = match info.algorithm.oid {
            rfc5912::ID_EC_PUBLIC_KEY => match (info.algorithm.parameters_oid(), raw.len()) {
                (Ok(rfc5912::SECP_256_R_1), 65) => KeyKind::P256,
                (Ok(rfc5912::SECP_384_R_1), 97) => KeyKind::P384,
                (Ok(rfc5912::SECP_256_R_1 | rfc5912::SECP_384_R_1), _) => return unsupported("a compressed ECDSA key"),
                (Ok(rfc5912::SECP_521_R_1), _) => return unsupported("an ECDSA key on the curve P-521"),
                (Ok(curve), _) => return unsupported(&format!("an ECDSA key on the curve {curve}")),
                (Err(_), _) => return unsupported("an ECDSA key on a curve without a name"),
            },
            rfc8410::ID_ED_25519 if raw.len() == 32 => KeyKind::Ed25519,
            rfc8410::ID_ED_25519 => return Err(KeyError::Damaged),
            rfc5912::RSA_ENCRYPTION => match rsa_bits(raw).ok_or(KeyError::Damaged)? {
                bits @ 2048..=8192 => KeyKind::Rsa { bits },
                bits => return unsupported(&format!("an RSA key of {bits} bits")),
            },
            other => return unsupported(&format!("a key of the algorithm {other}")),
        };
        Ok(Self { kind, raw: raw.to_vec(), spki: der.to_vec() })
    }

    /// From the content of an `RSA PUBLIC KEY` block.
    pub(crate) fn from_pkcs1(der: &[u8]) -> Result<Self, KeyError> {
        let algorithm = AlgorithmIdentifierRef { oid: rfc5912::RSA_ENCRYPTION, parameters: Some(AnyRef::NULL) };
        let spki = BitStringRef::from_bytes(der)
            .and_then(|subject_public_key| SubjectPublicKeyInfoRef { algorithm, subject_public_key }.to_der());
        Self::from_spki(&spki.map_err(|_| KeyError::Damaged)?)
    }

    /// The fingerprint, as `openssl pkey -pubin -outform der | sha256sum` prints it.
    pub(crate) fn fingerprint(&self) -> String {
        format!("SHA256:{}", Digest::sha256(&self.spki).hex())
    }

    pub(crate) fn verifies(&self, algorithm: &'static dyn VerificationAlgorithm, message: &[u8], sig: &[u8]) -> bool {
        UnparsedPublicKey::new(algorithm, &self.raw).verify(message, sig).is_ok()
    }

    /// Whether cosign made `signature` with this key. Its envelopes do not name the hash or the padding, which depend
    /// on cosign's version and on the key service.
    pub(crate) fn signed_with_cosign(&self, message: &[u8], signature: &[u8]) -> bool {
        let candidates: &[&'static dyn VerificationAlgorithm] = match self.kind {
            KeyKind::P256 => &[&algorithms::ECDSA_P256_SHA256_ASN1],
            KeyKind::P384 => &[&algorithms::ECDSA_P384_SHA384_ASN1, &algorithms::ECDSA_P384_SHA256_ASN1],
            KeyKind::Ed25519 => &[&algorithms::ED25519],
            KeyKind::Rsa { .. } => &[
                &algorithms::RSA_PKCS1_2048_8192_SHA256,
                &algorithms::RSA_PKCS1_2048_8192_SHA384,
                &algorithms::RSA_PKCS1_2048_8192_SHA512,
                &algorithms::RSA_PSS_2048_8192_SHA256,
            ],
        };
        candidates.iter().any(|algorithm| self.verifies(*algorithm, message, signature))
            || (self.kind == KeyKind::Ed25519 && crate::sigstore::ed25519ph_verifies(&self.spki, message, signature))
    }
}

fn rsa_bits(key: &[u8]) -> Option<usize> {
    let numbers = SequenceOf::<UintRef<'_>, 2>::from_der(key).ok()?;
    let modulus = numbers.get(0)?.as_bytes();
    Some(modulus.len() * 8 - modulus.first()?.leading_zeros() as usize)
}
