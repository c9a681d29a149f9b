//! cosign's keyless signatures: trusted identities, and conversion of the old tag form to a bundle.

use base::pem;
use protocol::Digest;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::certificate::MAX_CHAIN;
use crate::cosign::{Form, simple_signature};
use crate::encoding::{from_base64, to_base64};
use crate::outcome::printable;
use crate::sigstore::{Root, Signed};
use crate::statement::{simple_claim, statement_claim};
use crate::{Envelope, Rejection, RejectionKind, SignerError, Verified};

const CERTIFICATE_ANNOTATION: &str = "dev.sigstore.cosign/certificate";
const CHAIN_ANNOTATION: &str = "dev.sigstore.cosign/chain";
const LOG_ANNOTATION: &str = "dev.sigstore.cosign/bundle";
const TIMESTAMP_ANNOTATION: &str = "dev.sigstore.cosign/rfc3161timestamp";

/// An identity of an OIDC issuer, certified under a sigstore root.
#[derive(Debug)]
pub(crate) struct Keyless {
    root: Root,
    public: bool,
    identity: String,
    issuer: String,
}

impl Keyless {
    pub(crate) fn parse(material: &str, identity: &str, issuer: &str) -> Result<Self, SignerError> {
        if identity.is_empty() {
            return Err(SignerError::NoIdentity);
        }
        if issuer.is_empty() {
            return Err(SignerError::NoIssuer);
        }
        // A pattern copied from `--certificate-identity-regexp` would silently match nothing.
        let expression = |text: &str| text.starts_with('^') || text.ends_with('$') || text.contains('\\');
        let any_rest = identity == ".*" || ["/.*", "@.*", "/.+", "@.+"].iter().any(|end| identity.ends_with(end));
        if expression(identity) || any_rest || identity.starts_with(".*") || expression(issuer) || issuer.contains('*')
        {
            return Err(SignerError::Expression);
        }
        let public = material.is_empty();
        let root = if public { Root::public() } else { Root::parse(material) };
        let root = root.map_err(|reason| SignerError::Root(printable(&reason)))?;
        Ok(Self { root, public, identity: identity.to_owned(), issuer: issuer.to_owned() })
    }

    pub(crate) fn summary(&self) -> String {
        let root = if self.public { "the public sigstore" } else { "the given sigstore root" };
        format!("{} of {}, certified by {root}", self.identity, self.issuer)
    }

    pub(crate) fn verify(&self, form: Form, envelope: &Envelope<'_>, subject: &Digest) -> Result<Verified, Rejection> {
        let admits = |identity: &str, issuer: &str| issuer == self.issuer && matches(&self.identity, identity);
        let (identity, claim) = match form {
            Form::Simple => {
                let digest =
                    json!({ "algorithm": "SHA2_256", "digest": to_base64(Digest::sha256(envelope.bytes).hash()) });
                let content = json!({ "messageDigest": digest, "signature": to_base64(&simple_signature(envelope)?) });
                let bundle = self.bundle_of(form, envelope, "messageSignature", &content)?;
                let identity = self.root.verify_message(&bundle, envelope.bytes, &admits)?;
                (identity, simple_claim(envelope.bytes, subject)?)
            }
            Form::Dsse | Form::Bundle => {
                let Signed { identity, payload_type, payload } = if form == Form::Bundle {
                    self.root.verify_statement(envelope.bytes, subject, &admits)?
                } else {
                    let dsse = serde_json::from_slice(envelope.bytes).map_err(Rejection::unreadable("its envelope"))?;
                    self.root.verify_statement(
                        &self.bundle_of(form, envelope, "dsseEnvelope", &dsse)?,
                        subject,
                        &admits,
                    )?
                };
                (identity, statement_claim(&payload_type, &payload, form == Form::Bundle, subject)?)
            }
        };
        Ok(Verified { claim, signed_by: printable(&identity), valid_until: None })
    }

    /// Builds the bundle that is equivalent to the annotations of a `.sig` or `.att` layer.
    fn bundle_of(
        &self,
        form: Form,
        envelope: &Envelope<'_>,
        field: &str,
        content: &Value,
    ) -> Result<Vec<u8>, Rejection> {
        let annotation = |name| envelope.annotations.get(name).map(String::as_str).filter(|text| !text.is_empty());
        let leaf = annotation(CERTIFICATE_ANNOTATION).ok_or_else(made_with_key)?;
        let chain = pem::blocks(leaf).take(1).chain(pem::blocks(annotation(CHAIN_ANNOTATION).unwrap_or_default()));
        let chain: Option<Vec<_>> =
            chain.take(MAX_CHAIN + 1).map(|block| Some(json!({ "rawBytes": to_base64(&block.der()?) }))).collect();
        let chain = chain.ok_or_else(|| RejectionKind::Malformed.because("one of its certificates cannot be read"))?;

        let mut material = json!({ "x509CertificateChain": { "certificates": chain } });
        let mut version = "0.2";
        match (self.root.has_log(), annotation(LOG_ANNOTATION), annotation(TIMESTAMP_ANNOTATION)) {
            (true, Some(entry), _) => {
                material["tlogEntries"] = json!([log_entry(entry)?]);
                // The one version in which the log's promise is enough, without a proof of inclusion.
                version = "0.1";
            }
            (false, _, Some(_)) if form == Form::Dsse => {
                // Its timestamp covers the whole envelope, which a bundle cannot express.
                let detail = "a keyless attestation under an .att tag needs a transparency log; attest as a bundle";
                return Err(RejectionKind::Unsupported.because(detail));
            }
            (false, _, Some(stamp)) => {
                let stamp: Stamp = serde_json::from_str(stamp).map_err(Rejection::unreadable("its timestamp"))?;
                material["timestampVerificationData"] =
                    json!({ "rfc3161Timestamps": [{ "signedTimestamp": stamp.token }] });
            }
            // Rejected below, once the certificate's identity is known.
            (true, None, _) | (false, _, None) => {}
        }
        let media_type = format!("application/vnd.dev.sigstore.bundle+json;version={version}");
        Ok(json!({ "mediaType": media_type, "verificationMaterial": material, field: content })
            .to_string()
            .into_bytes())
    }
}

pub(crate) fn made_with_key() -> Rejection {
    RejectionKind::OtherFormat.because("it was made with a key, and the signer is for keyless signatures")
}

#[derive(Deserialize)]
struct Stamp {
    #[serde(rename = "SignedRFC3161Timestamp")]
    token: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Promise {
    signed_entry_timestamp: String,
    payload: Promised,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Promised {
    body: String,
    integrated_time: i64,
    log_index: u64,
    #[serde(rename = "logID")]
    log_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EntryKind {
    kind: String,
    api_version: String,
}

/// The log entry of a bundle, from cosign's annotation.
fn log_entry(annotation: &str) -> Result<Value, Rejection> {
    const PART: &str = "its log entry";
    let Promise { signed_entry_timestamp, payload } =
        serde_json::from_str(annotation).map_err(Rejection::unreadable(PART))?;
    let body = from_base64(&payload.body).map_err(Rejection::unreadable(PART))?;
    let EntryKind { kind, api_version } = serde_json::from_slice(&body).map_err(Rejection::unreadable(PART))?;
    let log: Digest = format!("sha256:{}", payload.log_id).parse().map_err(Rejection::unreadable(PART))?;
    Ok(json!({
        "logIndex": payload.log_index.to_string(),
        "logId": { "keyId": to_base64(log.hash()) },
        "kindVersion": { "kind": kind, "version": api_version },
        "integratedTime": payload.integrated_time.to_string(),
        "inclusionPromise": { "signedEntryTimestamp": signed_entry_timestamp },
        "canonicalizedBody": payload.body,
    }))
}

/// Whether all of `text` matches `pattern`, in which `*` stands for any run of characters.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    between.and_then(|text| middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1))).is_some()
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn an_identity_is_matched_from_end_to_end() {
        for (pattern, text, expected) in [
            ("ci@example.com", "ci@example.com", true),
            ("ci@example.com", "ci@example.com.evil.test", false),
            ("ci@example.com", "xci@example.com", false),
            ("ci@example.com", "ci@exampleXcom", false),
            ("*@example.com", "ci@example.com", true),
            ("*@example.com", "ci@example.com.evil.test", false),
            ("https://git.test/shop/*", "https://evil.test/https://git.test/shop/a", false),
            ("https://git.test/*/ci.yml@refs/tags/*", "https://git.test/a/b/ci.yml@refs/tags/v1", true),
            ("https://git.test/*/ci.yml@refs/tags/*", "https://git.test/a/ci.yml@refs/heads/main", false),
            ("ab*ba", "aba", false),
            ("a*b*b*c", "abc", false),
            ("a**c", "ac", true),
            ("*", "anybody", true),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} against {text}");
        }
    }
}
