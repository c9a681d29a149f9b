//! Signatures of the Notary Project, by its signature specification and the strict level of its trust policy.
//!
//! Timestamp countersignatures are not used, so a signature is valid until its certificates expire.

mod envelope;
mod store;
mod subject;

use protocol::{Digest, Timestamp};
use ring::signature as algorithms;
use ring::signature::VerificationAlgorithm;
use serde::Deserialize;

use self::envelope::{Algorithm, EXPIRY, SCHEME, Signed};
use crate::key::KeyKind;
use crate::outcome::printable;
use crate::statement::other_image;
use crate::{Claim, Rejection, RejectionKind, Verified};

pub(crate) use self::store::TrustStore;

const PAYLOAD_TYPE: &str = "application/vnd.cncf.notary.payload.v1+json";

#[derive(Clone, Copy)]
pub(crate) enum Form {
    Jws,
    Cose,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Payload {
    target_artifact: Target,
}

#[derive(Deserialize)]
struct Target {
    digest: String,
}

pub(crate) fn verify(
    form: Form,
    bytes: &[u8],
    subject: &Digest,
    store: &TrustStore,
    now: Timestamp,
) -> Result<Verified, Rejection> {
    let signed = match form {
        Form::Jws => Signed::from_jws(bytes)?,
        Form::Cose => Signed::from_cose(bytes)?,
    };
    let leaf = store.authenticate(&signed.chain)?;
    let key = leaf.usable_key()?;
    if !key.verifies(algorithm_for(key.kind, signed.algorithm)?, &signed.message, &signed.signature) {
        return Err(RejectionKind::Altered.because("it was changed after signing"));
    }
    check_headers(&signed)?;
    let payload: Payload = serde_json::from_slice(&signed.payload).map_err(Rejection::unreadable("its payload"))?;
    if payload.target_artifact.digest != subject.to_string() {
        return Err(other_image(&payload.target_artifact.digest));
    }
    let chain_ends = store.check_standing(&signed.chain, now)?;
    if let Some(expiry) = signed.expiry.filter(|expiry| *expiry <= now) {
        return Err(RejectionKind::Expired.because(format!("it expired at {}", api_types::utc::format(expiry))));
    }
    let valid_until = Some(signed.expiry.map_or(chain_ends, |expiry| expiry.min(chain_ends)));
    Ok(Verified { claim: Claim::Signature, signed_by: printable(&leaf.subject()), valid_until })
}

/// The key decides the algorithm; the envelope must name the same.
fn algorithm_for(key: KeyKind, named: Algorithm) -> Result<&'static dyn VerificationAlgorithm, Rejection> {
    Ok(match (key, named) {
        (KeyKind::P256, Algorithm::ES256) => &algorithms::ECDSA_P256_SHA256_FIXED,
        (KeyKind::P384, Algorithm::ES384) => &algorithms::ECDSA_P384_SHA384_FIXED,
        (KeyKind::Rsa { bits: 2048 }, Algorithm::PS256) => &algorithms::RSA_PSS_2048_8192_SHA256,
        (KeyKind::Rsa { bits: 3072 }, Algorithm::PS384) => &algorithms::RSA_PSS_2048_8192_SHA384,
        (KeyKind::Rsa { bits: 4096 }, Algorithm::PS512) => &algorithms::RSA_PSS_2048_8192_SHA512,
        _ => return Err(RejectionKind::Unsupported.because(format!("it uses {named:?} with a key of the type {key}"))),
    })
}

fn check_headers(signed: &Signed) -> Result<(), Rejection> {
    if signed.content_type != PAYLOAD_TYPE {
        return Err(RejectionKind::OtherPurpose.because(format!("it signs {}, not an image", signed.content_type)));
    }
    if signed.scheme != "notary.x509" {
        return Err(RejectionKind::Unsupported.because(format!("it uses the signing scheme {}", signed.scheme)));
    }
    let required = if signed.expiry.is_some() { &[SCHEME, EXPIRY][..] } else { &[SCHEME] };
    if let Some(other) = signed.critical.iter().find(|name| !required.contains(&name.as_str())) {
        return Err(RejectionKind::Unsupported.because(format!("its critical header {other} is not understood")));
    }
    if let Some(unmarked) = required.iter().find(|name| !signed.critical.iter().any(|marked| marked == *name)) {
        return Err(RejectionKind::Malformed.because(format!("its header {unmarked} is not marked as critical")));
    }
    Ok(())
}
