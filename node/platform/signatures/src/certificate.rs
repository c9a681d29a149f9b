//! X.509 certificates: their names, dates, keys and issuers.

use protocol::Timestamp;
use ring::signature as algorithms;
use ring::signature::VerificationAlgorithm;
use x509_cert::TbsCertificate;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::oid::db::{rfc5912, rfc8410};
use x509_cert::der::{self, AnyRef, Decode as _, Encode as _, Reader as _, SliceReader};
use x509_cert::time::Time;

use crate::encoding::from_seconds;
use crate::key::{KeyError, KeyKind, PublicKey};
use crate::{Rejection, RejectionKind};

/// The most certificates in the chain of an envelope.
pub(crate) const MAX_CHAIN: usize = 8;
const MAX_CERTIFICATE: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct Certificate {
    pub(crate) der: Vec<u8>,
    pub(crate) fields: TbsCertificate,
    signature: Vec<u8>,
}

impl Certificate {
    pub(crate) fn parse(der: &[u8]) -> der::Result<Self> {
        if der.len() > MAX_CERTIFICATE {
            return Err(der::ErrorKind::Overlength.into());
        }
        let parsed = x509_cert::Certificate::from_der(der)?;
        Ok(Self { der: der.to_vec(), signature: parsed.signature.raw_bytes().to_vec(), fields: parsed.tbs_certificate })
    }

    /// The subject as RFC 4514 writes it.
    pub(crate) fn subject(&self) -> String {
        use std::fmt::Write as _;
        // Unlike `to_string`, this does not panic when a name cannot be written.
        let mut text = String::new();
        let _ = write!(text, "{}", self.fields.subject);
        text
    }

    pub(crate) fn not_before(&self) -> Timestamp {
        moment(self.fields.validity.not_before)
    }

    pub(crate) fn not_after(&self) -> Timestamp {
        moment(self.fields.validity.not_after)
    }

    pub(crate) fn key(&self) -> Result<PublicKey, KeyError> {
        PublicKey::from_spki(&self.fields.subject_public_key_info.to_der().map_err(|_| KeyError::Damaged)?)
    }

    /// The key, for a certificate that came in an envelope.
    pub(crate) fn usable_key(&self) -> Result<PublicKey, Rejection> {
        self.key().map_err(|error| match error {
            KeyError::Damaged => RejectionKind::Malformed.because("the key of a certificate cannot be read"),
            KeyError::Unsupported(key) => {
                RejectionKind::Unsupported.because(format!("a certificate has {key}, which is not supported"))
            }
        })
    }

    /// Whether this certificate names `issuer` and bears its signature. Says nothing about `issuer`'s right to issue.
    pub(crate) fn is_issued_by(&self, issuer: &Self) -> Result<bool, Rejection> {
        if self.fields.issuer != issuer.fields.subject {
            return Ok(false);
        }
        let key = issuer.usable_key()?;
        let oid = self.fields.signature.oid;
        let candidates = algorithms_for(key.kind, oid);
        if candidates.is_empty() {
            let detail = format!("a certificate is signed with the algorithm {oid} and a key of the type {}", key.kind);
            return Err(RejectionKind::Unsupported.because(detail));
        }
        let signed = signed_part(&self.der).map_err(Rejection::unreadable("a certificate"))?;
        Ok(candidates.iter().any(|algorithm| key.verifies(*algorithm, signed, &self.signature)))
    }
}

/// The bytes of a certificate or a revocation list that its signature covers.
pub(crate) fn signed_part(der: &[u8]) -> der::Result<&[u8]> {
    SliceReader::new(AnyRef::from_der(der)?.value())?.tlv_bytes()
}

fn moment(time: Time) -> Timestamp {
    from_seconds(time.to_unix_duration().as_secs().into())
}

fn algorithms_for(key: KeyKind, signature: ObjectIdentifier) -> Vec<&'static dyn VerificationAlgorithm> {
    match (key, signature) {
        (KeyKind::P256, rfc5912::ECDSA_WITH_SHA_256) => vec![&algorithms::ECDSA_P256_SHA256_ASN1],
        (KeyKind::P256, rfc5912::ECDSA_WITH_SHA_384) => vec![&algorithms::ECDSA_P256_SHA384_ASN1],
        (KeyKind::P384, rfc5912::ECDSA_WITH_SHA_256) => vec![&algorithms::ECDSA_P384_SHA256_ASN1],
        (KeyKind::P384, rfc5912::ECDSA_WITH_SHA_384) => vec![&algorithms::ECDSA_P384_SHA384_ASN1],
        (KeyKind::Ed25519, rfc8410::ID_ED_25519) => vec![&algorithms::ED25519],
        (KeyKind::Rsa { .. }, rfc5912::SHA_256_WITH_RSA_ENCRYPTION) => vec![&algorithms::RSA_PKCS1_2048_8192_SHA256],
        (KeyKind::Rsa { .. }, rfc5912::SHA_384_WITH_RSA_ENCRYPTION) => vec![&algorithms::RSA_PKCS1_2048_8192_SHA384],
        (KeyKind::Rsa { .. }, rfc5912::SHA_512_WITH_RSA_ENCRYPTION) => vec![&algorithms::RSA_PKCS1_2048_8192_SHA512],
        (KeyKind::Rsa { .. }, rfc5912::ID_RSASSA_PSS) => vec![
            &algorithms::RSA_PSS_2048_8192_SHA256,
            &algorithms::RSA_PSS_2048_8192_SHA384,
            &algorithms::RSA_PSS_2048_8192_SHA512,
        ],
        _ => Vec::new(),
    }
}
