//! The payloads that cosign signs. They are read only after their signature was verified.

use std::collections::BTreeMap;

use protocol::Digest;
use serde::Deserialize;
use serde_json::Value;

use crate::{Claim, Rejection, RejectionKind};

/// The predicate type of a scan result, cosign's `--type vuln`.
pub const VULN_PREDICATE: &str = "https://cosign.sigstore.dev/attestation/vuln/v1";
/// The predicate type that makes a statement in a bundle a signature of the image.
pub(crate) const SIGN_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";
pub(crate) const IN_TOTO: &str = "application/vnd.in-toto+json";
pub(crate) const SIMPLE_TYPE: &str = "cosign container image signature";

/// Whether an attestation of this type holds a scan result.
#[must_use]
pub fn is_verdict_predicate(predicate_type: &str) -> bool {
    // cosign 1 wrote it without the scheme.
    predicate_type == VULN_PREDICATE || VULN_PREDICATE.strip_prefix("https://") == Some(predicate_type)
}

/// Whether an attestation of this type holds an OpenVEX document.
#[must_use]
pub fn is_vex_predicate(predicate_type: &str) -> bool {
    predicate_type.strip_prefix("https://openvex.dev/ns").is_some_and(|rest| rest.is_empty() || rest.starts_with("/v"))
}

/// The bytes that a DSSE signature covers.
pub(crate) fn signed_bytes(payload_type: &str, payload: &[u8]) -> Vec<u8> {
    [format!("DSSEv1 {} {payload_type} {} ", payload_type.len(), payload.len()).as_bytes(), payload].concat()
}

pub(crate) fn other_image(named: &str) -> Rejection {
    RejectionKind::OtherImage.because(format!("it was made for another image, {named}"))
}

/// Reads the claim about `subject` from the payload of a `.sig` manifest.
pub(crate) fn simple_claim(payload: &[u8], subject: &Digest) -> Result<Claim, Rejection> {
    let payload: Value = serde_json::from_slice(payload).map_err(Rejection::unreadable("its payload"))?;
    let text = |pointer| payload.pointer(pointer).and_then(Value::as_str);
    if text("/critical/type") != Some(SIMPLE_TYPE) {
        return Err(RejectionKind::OtherPurpose.because("the signed text is not an image signature of cosign"));
    }
    match text("/critical/image/docker-manifest-digest") {
        Some(named) if named == subject.to_string() => Ok(Claim::Signature),
        Some(named) => Err(other_image(named)),
        None => Err(RejectionKind::Malformed.because("its payload names no image")),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Statement {
    #[serde(rename = "_type")]
    kind: String,
    subject: Vec<Subject>,
    predicate_type: String,
    #[serde(default)]
    predicate: Value,
}

#[derive(Deserialize)]
struct Subject {
    #[serde(default)]
    digest: BTreeMap<String, String>,
}

/// Reads the claim about `subject` from the payload of a DSSE envelope. Only one in a bundle can be a signature.
pub(crate) fn statement_claim(
    payload_type: &str,
    payload: &[u8],
    in_bundle: bool,
    subject: &Digest,
) -> Result<Claim, Rejection> {
    if payload_type != IN_TOTO {
        return Err(RejectionKind::OtherPurpose.because(format!("it signs {payload_type}, not an in-toto statement")));
    }
    let statement: Statement = serde_json::from_slice(payload).map_err(Rejection::unreadable("its statement"))?;
    if !statement.kind.starts_with("https://in-toto.io/Statement/") {
        return Err(RejectionKind::Unsupported.because(format!("its statement has the type {}", statement.kind)));
    }
    let (algorithm, hex) = (subject.algorithm().as_str(), subject.hex());
    if !statement.subject.iter().any(|named| named.digest.get(algorithm) == Some(&hex)) {
        return Err(match statement.subject.iter().flat_map(|named| &named.digest).next() {
            Some((algorithm, hex)) => other_image(&format!("{algorithm}:{hex}")),
            None => RejectionKind::Malformed.because("its statement names no image"),
        });
    }
    if in_bundle && statement.predicate_type == SIGN_PREDICATE {
        return Ok(Claim::Signature);
    }
    Ok(Claim::Attestation { predicate_type: statement.predicate_type, predicate: statement.predicate })
}
