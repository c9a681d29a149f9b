//! The only file that uses `sigstore-verify`, whose API changes with most releases; and ring as its provider.
//!
//! The library reads the system clock for one purpose: to refuse log entries and log keys from the future.

use std::cell::RefCell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use protocol::{Algorithm, Digest};
use ring::signature::{UnparsedPublicKey, VerificationAlgorithm};
use ring::{digest, signature as algorithms};
use sigstore_verify::crypto::{self, CryptoProvider, HashContext, SigningScheme};
use sigstore_verify::trust_root::{SIGSTORE_PRODUCTION_TRUSTED_ROOT, TrustedRoot};
use sigstore_verify::types::bundle::VerificationMaterialContent as Material;
use sigstore_verify::types::{
    Artifact, ArtifactDigest, Bundle, DerPublicKey, HashAlgorithm, SignatureBytes, SignatureContent,
};
use sigstore_verify::{ArtifactBinding, CertificateError, Error, TransparencyLogError, VerificationPolicy, Verifier};

use crate::certificate::{Certificate, MAX_CHAIN};
use crate::cosign::no_statement;
use crate::keyless::made_with_key;
use crate::statement::statement_claim;
use crate::{Rejection, RejectionKind};

/// The most log entries and timestamps in a bundle.
const MAX_PROOFS: usize = 8;

/// Whether an identity of an issuer is trusted.
type Admits<'a> = &'a dyn Fn(&str, &str) -> bool;

/// The DSSE envelope that was verified. No other part of a bundle may be trusted.
pub(crate) struct Signed {
    pub(crate) identity: String,
    pub(crate) payload_type: String,
    pub(crate) payload: Vec<u8>,
}

/// A sigstore instance. A signature must be in a transparency log if the root names one, and so must its certificate.
pub(crate) struct Root {
    verifier: Verifier,
    policy: VerificationPolicy,
    authorities: Vec<Certificate>,
}

impl fmt::Debug for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Root").field("policy", &self.policy).finish_non_exhaustive()
    }
}

impl Root {
    /// The public instance, as it was when the library was released.
    pub(crate) fn public() -> Result<Self, String> {
        Self::parse(SIGSTORE_PRODUCTION_TRUSTED_ROOT)
    }

    pub(crate) fn parse(json: &str) -> Result<Self, String> {
        let mut documents = serde_json::Deserializer::from_str(json).into_iter::<serde::de::IgnoredAny>();
        if documents.nth(1).is_some_and(|second| second.is_ok()) {
            return Err("it holds several roots: create a signer for each line".to_owned());
        }
        guarded(|| {
            let root = TrustedRoot::from_json(json).map_err(|error| error.to_string())?;
            let certificates = root.certificate_authorities.iter().flat_map(|ca| &ca.cert_chain.certificates);
            let authorities: Result<Vec<_>, _> =
                certificates.map(|c| Certificate::parse(c.raw_bytes.as_bytes())).collect();
            let authorities = authorities.map_err(|error| format!("a certificate cannot be read: {error}"))?;
            if authorities.is_empty() {
                return Err("it names no certificate authority".to_owned());
            }
            if root.tlogs.is_empty() && root.timestamp_authorities.is_empty() {
                return Err("it names neither a transparency log nor a timestamp authority".to_owned());
            }
            let mut policy = VerificationPolicy::any_identity();
            if root.tlogs.is_empty() {
                policy = policy.skip_tlog_unsafe();
            }
            if root.ctlogs.is_empty() {
                policy = policy.skip_sct();
            }
            Ok(Self { verifier: Verifier::new(&root).map_err(|error| error.to_string())?, policy, authorities })
        })
        .unwrap_or_else(|| Err(PANICKED.to_owned()))
    }

    pub(crate) fn has_log(&self) -> bool {
        self.policy.verifies_tlog()
    }

    /// Verifies a bundle with a signature of `message`, and returns the signer's identity.
    pub(crate) fn verify_message(
        &self,
        bundle: &[u8],
        message: &[u8],
        admits: Admits<'_>,
    ) -> Result<String, Rejection> {
        MESSAGE.set(message.to_vec());
        let outcome = guarded(|| self.verify(&parse(bundle)?, Artifact::from_blob(message), admits));
        MESSAGE.take();
        outcome.unwrap_or_else(|| Err(RejectionKind::Malformed.because(PANICKED)))
    }

    /// Verifies a bundle with a statement about `subject`.
    pub(crate) fn verify_statement(
        &self,
        bundle: &[u8],
        subject: &Digest,
        admits: Admits<'_>,
    ) -> Result<Signed, Rejection> {
        guarded(|| {
            let bundle = parse(bundle)?;
            let SignatureContent::DsseEnvelope(dsse) = &bundle.content else { return Err(no_statement()) };
            let algorithm = match subject.algorithm() {
                Algorithm::Sha256 => HashAlgorithm::Sha2256,
                Algorithm::Sha512 => HashAlgorithm::Sha2512,
            };
            let digest = ArtifactDigest::new(algorithm, subject.hash().to_vec());
            let digest = digest.map_err(Rejection::unreadable("the image's digest"))?;
            let (payload_type, payload) = (dsse.payload_type.clone(), dsse.payload.as_bytes().to_vec());
            match self.verify(&bundle, Artifact::from_digest(digest), admits) {
                Ok(identity) => Ok(Signed { identity, payload_type, payload }),
                // The library does not say which image the statement names.
                Err(rejection) if rejection.kind == RejectionKind::OtherImage => {
                    Err(statement_claim(&payload_type, &payload, true, subject).err().unwrap_or(rejection))
                }
                Err(rejection) => Err(rejection),
            }
        })
        .unwrap_or_else(|| Err(RejectionKind::Malformed.because(PANICKED)))
    }

    fn verify(&self, bundle: &Bundle, artifact: Artifact<'_>, admits: Admits<'_>) -> Result<String, Rejection> {
        let material = &bundle.verification_material;
        let leaf = bundle.signing_certificate().ok_or_else(made_with_key)?;
        let chain = if let Material::X509CertificateChain { certificates } = &material.content {
            certificates.iter().map(|certificate| certificate.raw_bytes.as_bytes()).collect()
        } else {
            vec![leaf.as_bytes()]
        };
        let proofs = material.tlog_entries.len() + material.timestamp_verification_data.rfc3161_timestamps.len();
        if chain.len() > MAX_CHAIN || proofs > MAX_PROOFS {
            let detail = format!("it holds more than {MAX_CHAIN} certificates or {MAX_PROOFS} proofs of time");
            return Err(RejectionKind::Unsupported.because(detail));
        }

        // The library checks the proofs of time first, and so reports a foreign signature as a damaged one.
        let chain: Result<Vec<_>, _> = chain.into_iter().map(Certificate::parse).collect();
        let chain = chain.map_err(Rejection::unreadable("one of its certificates"))?;
        let is_ours =
            |certificate: &Certificate| self.authorities.iter().any(|ca| certificate.is_issued_by(ca) == Ok(true));
        if !chain.iter().any(is_ours) {
            return Err(RejectionKind::OtherSigner.because("its certificate is not from the trusted sigstore"));
        }
        let claims = crypto::parse_certificate_info(leaf).map_err(Rejection::unreadable("its certificate"))?;
        let (Some(identity), Some(issuer)) = (&claims.identity, &claims.issuer) else {
            return Err(RejectionKind::OtherIdentity.because("its certificate names no identity or no issuer"));
        };
        if !admits(identity.as_str(), issuer) {
            let detail = format!("its certificate is for {} of {issuer}", identity.as_str());
            return Err(RejectionKind::OtherIdentity.because(detail));
        }
        if self.has_log() && material.tlog_entries.is_empty() {
            let detail = "it has no entry in a transparency log, which the trusted sigstore root requires";
            return Err(RejectionKind::Unsupported.because(detail));
        }
        if proofs == 0 {
            return Err(RejectionKind::Unsupported.because("it has no timestamp that shows when it was made"));
        }
        let policy = self.policy.clone().require_identity(identity).require_issuer(issuer);
        self.verifier.verify(artifact, bundle, &policy).map_err(|error| rejection(&error))?;
        Ok(identity.as_str().to_owned())
    }
}

fn parse(bundle: &[u8]) -> Result<Bundle, Rejection> {
    serde_json::from_slice(bundle).map_err(|error| {
        // cosign 3.0 wrote entries of the type dsse 0.0.2, which Rekor 2 has since given up.
        if error.to_string().starts_with("unsupported Rekor entry format") {
            let detail = "the type of its log entry is not supported; sign again with a current cosign";
            return RejectionKind::Unsupported.because(detail);
        }
        Rejection::unreadable("its bundle")(error)
    })
}

#[allow(clippy::wildcard_enum_match_arm, reason = "the library's errors are not exhaustive")]
fn rejection(error: &Error) -> Rejection {
    use {CertificateError as Cert, TransparencyLogError as Log};
    let (kind, meaning) = match error {
        Error::ArtifactMismatch { binding: ArtifactBinding::StatementSubject } => {
            (RejectionKind::OtherImage, "it was made for another image")
        }
        Error::Certificate(Cert::Expired { .. } | Cert::NoValidAuthority { .. })
        | Error::TransparencyLog(Log::IntegratedTimeOutsideCertificate { .. } | Log::LogKeyNotValidAt { .. }) => {
            (RejectionKind::Expired, "it was made when its certificate or authority was not valid")
        }
        Error::Certificate(Cert::NotYetValid { .. }) | Error::TransparencyLog(Log::IntegratedTimeInFuture { .. }) => {
            (RejectionKind::NotYetValid, "it is not valid yet")
        }
        Error::Certificate(Cert::ChainInvalid(_) | Cert::SctMissing | Cert::Sct(_))
        | Error::TransparencyLog(Log::UnknownLog { .. }) => {
            (RejectionKind::OtherSigner, "the trusted sigstore root does not vouch for it")
        }
        Error::Certificate(_) | Error::InvalidBundle(_) | Error::Bundle(_) | Error::Types(_) => {
            (RejectionKind::Malformed, "its bundle is incomplete")
        }
        Error::SignatureInvalid { source: crypto::Error::UnsupportedAlgorithm(_), .. } => {
            (RejectionKind::Unsupported, "its algorithm is not supported")
        }
        Error::Timestamp(_) => {
            (RejectionKind::Altered, "it was changed after signing, or its timestamp is not from the trusted sigstore")
        }
        Error::SignatureInvalid { .. } | Error::ArtifactMismatch { .. } | Error::TransparencyLog(_) => {
            (RejectionKind::Altered, "it was changed after signing")
        }
        _ => (RejectionKind::Unsupported, "it cannot be verified"),
    };
    kind.because(format!("{meaning} ({error})"))
}

/// Whether `signature` is of the prehashed variant of Ed25519, which cosign uses for a transparency log.
pub(crate) fn ed25519ph_verifies(spki: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let (key, signature) = (DerPublicKey::new(spki.to_vec()), SignatureBytes::new(signature.to_vec()));
    guarded(|| crypto::verify_signature(&key, message, &signature, SigningScheme::Ed25519Ph).is_ok()) == Some(true)
}

const PANICKED: &str = "the sigstore library failed on it";

/// Calls into the library, with its provider in place; `None` if it panics on bytes that anybody may have pushed.
fn guarded<T>(call: impl FnOnce() -> T) -> Option<T> {
    // Fails from the second time on.
    let _ = crypto::install_default_provider(&Ring);
    catch_unwind(AssertUnwindSafe(call)).ok()
}

thread_local! {
    /// The message whose signature this thread is verifying. The library hands its provider only the message's hash,
    /// and ring verifies only whole messages.
    static MESSAGE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

#[derive(Debug)]
struct Ring;

struct Hashing(digest::Context);

impl HashContext for Hashing {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finalize(self: Box<Self>) -> Vec<u8> {
        self.0.finish().as_ref().to_vec()
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "the library's algorithms are not exhaustive")]
impl CryptoProvider for Ring {
    fn hash(&self, algorithm: HashAlgorithm) -> crypto::Result<Box<dyn HashContext>> {
        let algorithm = match algorithm {
            HashAlgorithm::Sha2256 => &digest::SHA256,
            HashAlgorithm::Sha2384 => &digest::SHA384,
            HashAlgorithm::Sha2512 => &digest::SHA512,
            other => return Err(crypto::Error::UnsupportedAlgorithm(other.to_string())),
        };
        Ok(Box::new(Hashing(digest::Context::new(algorithm))))
    }

    fn verify_raw(&self, scheme: SigningScheme, key: &[u8], data: &[u8], signature: &[u8]) -> crypto::Result<()> {
        let algorithm: &'static dyn VerificationAlgorithm = match scheme {
            SigningScheme::EcdsaP256Sha256 => &algorithms::ECDSA_P256_SHA256_ASN1,
            SigningScheme::EcdsaP256Sha384 => &algorithms::ECDSA_P256_SHA384_ASN1,
            SigningScheme::EcdsaP384Sha256 => &algorithms::ECDSA_P384_SHA256_ASN1,
            SigningScheme::EcdsaP384Sha384 => &algorithms::ECDSA_P384_SHA384_ASN1,
            SigningScheme::Ed25519 => &algorithms::ED25519,
            SigningScheme::RsaPssSha256 => &algorithms::RSA_PSS_2048_8192_SHA256,
            SigningScheme::RsaPssSha384 => &algorithms::RSA_PSS_2048_8192_SHA384,
            SigningScheme::RsaPssSha512 => &algorithms::RSA_PSS_2048_8192_SHA512,
            SigningScheme::RsaPkcs1Sha256 => &algorithms::RSA_PKCS1_2048_8192_SHA256,
            SigningScheme::RsaPkcs1Sha384 => &algorithms::RSA_PKCS1_2048_8192_SHA384,
            SigningScheme::RsaPkcs1Sha512 => &algorithms::RSA_PKCS1_2048_8192_SHA512,
            other => return Err(crypto::Error::UnsupportedAlgorithm(other.name().to_owned())),
        };
        UnparsedPublicKey::new(algorithm, key)
            .verify(data, signature)
            .map_err(|_| crypto::Error::SignatureInvalid { scheme })
    }

    fn verify_prehashed(&self, scheme: SigningScheme, key: &[u8], hash: &[u8], signature: &[u8]) -> crypto::Result<()> {
        let unsupported = || crypto::Error::UnsupportedAlgorithm("a signature of a hash alone".to_owned());
        MESSAGE.with_borrow(|message| {
            let mut hashing = self.hash(scheme.hash_algorithm().ok_or_else(unsupported)?)?;
            hashing.update(message);
            if hashing.finalize() != hash {
                return Err(unsupported());
            }
            self.verify_raw(scheme, key, message, signature)
        })
    }
}
