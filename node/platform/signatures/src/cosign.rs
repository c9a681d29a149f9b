//! cosign's envelopes, verified with public keys.
//!
//! A key is trusted as such: log entries and timestamps in the envelope are ignored.

use protocol::Digest;
use serde::Deserialize;

use crate::encoding::{from_base64, to_base64};
use crate::key::PublicKey;
use crate::statement::{signed_bytes, simple_claim, statement_claim};
use crate::{Claim, Envelope, Rejection, RejectionKind, Verified};

pub(crate) const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
const MAX_SIGNATURES: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// A layer of a `.sig` manifest: the payload, with the signature in an annotation.
    Simple,
    /// A layer of an `.att` manifest: a DSSE envelope.
    Dsse,
    /// A sigstore bundle around a DSSE envelope.
    Bundle,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Bundle {
    #[serde(default)]
    verification_material: Material,
    dsse_envelope: Option<Dsse>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Material {
    public_key: Option<Hint>,
}

#[derive(Deserialize)]
struct Hint {
    hint: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Dsse {
    payload_type: String,
    payload: String,
    signatures: Vec<DsseSignature>,
}

#[derive(Deserialize)]
struct DsseSignature {
    sig: String,
}

pub(crate) fn predicate_type(bundle: &[u8]) -> Option<String> {
    let payload = from_base64(&serde_json::from_slice::<Bundle>(bundle).ok()?.dsse_envelope?.payload).ok()?;
    Some(serde_json::from_slice::<serde_json::Value>(&payload).ok()?.get("predicateType")?.as_str()?.to_owned())
}

/// Returns the hint by which a bundle names its signing key.
pub(crate) fn hint_of(spki: &[u8]) -> String {
    to_base64(Digest::sha256(spki).hash())
}

/// The signature of a layer of a `.sig` manifest.
pub(crate) fn simple_signature(envelope: &Envelope<'_>) -> Result<Vec<u8>, Rejection> {
    let text = envelope.annotations.get(SIGNATURE_ANNOTATION);
    let text = text.ok_or_else(|| RejectionKind::Malformed.because("its layer has no signature annotation"))?;
    from_base64(text).map_err(Rejection::unreadable("its signature"))
}

pub(crate) fn no_statement() -> Rejection {
    RejectionKind::OtherPurpose
        .because("the bundle holds no statement about an image; it may be the signature of a file")
}

pub(crate) fn verify(
    form: Form,
    envelope: &Envelope<'_>,
    subject: &Digest,
    keys: &[PublicKey],
) -> Result<Verified, Rejection> {
    let (dsse, hint) = match form {
        Form::Simple => {
            let key = signing_key(keys, envelope.bytes, &[simple_signature(envelope)?], None)?;
            return Ok(signed_by(key, simple_claim(envelope.bytes, subject)?));
        }
        Form::Dsse => (serde_json::from_slice(envelope.bytes).map_err(Rejection::unreadable("its envelope"))?, None),
        Form::Bundle => {
            let bundle: Bundle = serde_json::from_slice(envelope.bytes).map_err(Rejection::unreadable("its bundle"))?;
            let hint = bundle.verification_material.public_key.and_then(|key| key.hint);
            (bundle.dsse_envelope.ok_or_else(no_statement)?, hint)
        }
    };
    let Dsse { payload_type, payload, signatures } = dsse;
    if signatures.len() > MAX_SIGNATURES {
        return Err(RejectionKind::Unsupported.because(format!("it holds more than {MAX_SIGNATURES} signatures")));
    }
    let signatures: Result<Vec<_>, _> = signatures.iter().map(|signature| from_base64(&signature.sig)).collect();
    let signatures = signatures.map_err(Rejection::unreadable("its signature"))?;
    let payload = from_base64(&payload).map_err(Rejection::unreadable("its payload"))?;
    let key = signing_key(keys, &signed_bytes(&payload_type, &payload), &signatures, hint.as_deref())?;
    Ok(signed_by(key, statement_claim(&payload_type, &payload, form == Form::Bundle, subject)?))
}

fn signed_by(key: &PublicKey, claim: Claim) -> Verified {
    Verified { claim, signed_by: key.fingerprint(), valid_until: None }
}

/// The key that made one of `signatures`. The unsigned `hint` only chooses the reason of a rejection.
fn signing_key<'k>(
    keys: &'k [PublicKey],
    message: &[u8],
    signatures: &[Vec<u8>],
    hint: Option<&str>,
) -> Result<&'k PublicKey, Rejection> {
    let signed = |key: &&PublicKey| signatures.iter().any(|signature| key.signed_with_cosign(message, signature));
    keys.iter().find(signed).ok_or_else(|| {
        if keys.iter().any(|key| hint == Some(&hint_of(&key.spki))) {
            RejectionKind::Altered.because("it names the trusted key, but was changed after signing")
        } else {
            RejectionKind::OtherSigner.because("it was not made with a trusted key, or was changed after signing")
        }
    })
}
