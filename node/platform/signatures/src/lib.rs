//! Verification of cosign and notation signatures, without I/O.
//!
//! A [`Signer`] is a parsed trust entry. [`verify`] says whether one envelope, the layer of a signature's manifest, was
//! made by that signer for one image. [`StatementKey`] signs this node's own statements.

mod attest;
mod certificate;
mod cosign;
mod encoding;
mod key;
mod keyless;
mod notation;
mod outcome;
mod signer;
mod sigstore;
mod statement;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod vex;

use std::collections::BTreeMap;

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use signer::Trusted;

pub use attest::{SeedError, StatementKey};
pub use outcome::{Claim, Rejection, RejectionKind, Verified};
pub use signer::{Signer, SignerError, kind_of_material};
pub use statement::{VULN_PREDICATE, is_verdict_predicate, is_vex_predicate};
pub use vex::{VexDismissal, VexPackage, vex_dismissals};

/// The largest envelope that is read, in bytes. Attestations hold whole scan reports.
pub const MAX_ENVELOPE: u64 = 8 << 20;

/// The media type of a sigstore bundle: of its layer, and the artifact type of its manifest.
pub const BUNDLE_MEDIA_TYPE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";

/// The family of tools that made a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SignatureFormat {
    /// cosign and other sigstore clients.
    Cosign,
    /// notation and other Notary Project clients.
    Notation,
}

/// The encoding of an envelope.
#[derive(Clone, Copy)]
enum Form {
    Cosign(cosign::Form),
    Notation(notation::Form),
}

impl Form {
    fn of(media_type: &str) -> Option<Self> {
        Some(match media_type {
            "application/vnd.dev.cosign.simplesigning.v1+json" => Self::Cosign(cosign::Form::Simple),
            "application/vnd.dsse.envelope.v1+json" => Self::Cosign(cosign::Form::Dsse),
            "application/jose+json" => Self::Notation(notation::Form::Jws),
            "application/cose" => Self::Notation(notation::Form::Cose),
            other if other.starts_with("application/vnd.dev.sigstore.bundle") => Self::Cosign(cosign::Form::Bundle),
            _ => return None,
        })
    }
}

/// The format of a layer with this media type; `None` if it is no signature or attestation.
#[must_use]
pub fn format_of(layer_media_type: &str) -> Option<SignatureFormat> {
    Form::of(layer_media_type).map(|form| match form {
        Form::Cosign(_) => SignatureFormat::Cosign,
        Form::Notation(_) => SignatureFormat::Notation,
    })
}

/// Whether a layer presents itself as an attestation, by its media type and the annotations of its manifest.
#[must_use]
pub fn is_attestation(layer_media_type: &str, annotations: &BTreeMap<String, String>) -> bool {
    let predicate = annotations.get("dev.sigstore.bundle.predicateType");
    match Form::of(layer_media_type) {
        Some(Form::Cosign(cosign::Form::Dsse)) => true,
        Some(Form::Cosign(cosign::Form::Bundle)) => predicate.is_some_and(|it| it != statement::SIGN_PREDICATE),
        Some(Form::Cosign(cosign::Form::Simple) | Form::Notation(_)) | None => false,
    }
}

/// Whether a layer is a sigstore bundle, whose payload alone tells a signature from an attestation: cosign 3.0 annotates
/// both as signatures.
#[must_use]
pub fn is_bundle(layer_media_type: &str) -> bool {
    matches!(Form::of(layer_media_type), Some(Form::Cosign(cosign::Form::Bundle)))
}

/// Whether a bundle's unverified payload is an attestation.
#[must_use]
pub fn bundle_attests(bytes: &[u8]) -> bool {
    cosign::predicate_type(bytes).is_some_and(|it| it != statement::SIGN_PREDICATE)
}

/// One layer of a signature's or an attestation's manifest.
#[derive(Clone, Copy, Debug)]
pub struct Envelope<'a> {
    /// The layer's media type.
    pub media_type: &'a str,
    /// The layer's annotations.
    pub annotations: &'a BTreeMap<String, String>,
    /// The layer's content.
    pub bytes: &'a [u8],
}

/// Verifies that `signer` made `envelope` for the manifest `subject`, and returns its claim.
///
/// The caller must check whether the trust entry is revoked, and its purposes.
///
/// # Errors
/// The reason why the envelope is not valid for this signer and this image.
pub fn verify(
    envelope: &Envelope<'_>,
    subject: &Digest,
    signer: &Signer,
    now: Timestamp,
) -> Result<Verified, Rejection> {
    let Some(form) = Form::of(envelope.media_type) else {
        return Err(RejectionKind::Unsupported.because(format!("{} is no signature format", envelope.media_type)));
    };
    if envelope.bytes.len() as u64 > MAX_ENVELOPE {
        return Err(RejectionKind::Unsupported.because(format!("it is larger than {} MiB", MAX_ENVELOPE >> 20)));
    }
    match (form, signer.trusted()) {
        (Form::Cosign(form), Trusted::Keys(keys)) => cosign::verify(form, envelope, subject, keys),
        (Form::Cosign(form), Trusted::Keyless(keyless)) => keyless.verify(form, envelope, subject),
        (Form::Notation(form), Trusted::X509(store)) => notation::verify(form, envelope.bytes, subject, store, now),
        (Form::Cosign(_), Trusted::X509(_)) => {
            Err(RejectionKind::OtherFormat.because("it was made with cosign, and the signer is for notation"))
        }
        (Form::Notation(_), Trusted::Keys(_) | Trusted::Keyless(_)) => {
            Err(RejectionKind::OtherFormat.because("it was made with notation, and the signer is for cosign"))
        }
    }
}
