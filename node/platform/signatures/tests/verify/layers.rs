//! Recorded layers and the signers they are verified against.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, fs};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use node_signatures::{BUNDLE_MEDIA_TYPE, Envelope, Rejection, RejectionKind, Signer, Verified, verify};
use protocol::record::governed::{TrustEntry, TrustKind};
use protocol::{Digest, Timestamp};
use serde_json::Value;

pub(crate) const IDENTITY: &str = "release@shop.example";
pub(crate) const ISSUER: &str = "http://127.0.0.1:5001";
pub(crate) const SHOP: &str = "C=US, ST=WA, O=Shop";
pub(crate) const DAY: u64 = 86_400_000;

/// The folder of the signatures: `PORTOLAN_SIGNATURES`, or the recorded ones.
pub(crate) fn folder() -> PathBuf {
    env::var_os("PORTOLAN_SIGNATURES").map_or_else(|| "tests/recorded".into(), PathBuf::from)
}

pub(crate) fn file(name: &str) -> String {
    let path = if name.starts_with("public/") { PathBuf::from("tests").join(name) } else { folder().join(name) };
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The time at which the signatures were made.
pub(crate) fn made() -> Timestamp {
    Timestamp(file("time").trim().parse::<u64>().unwrap() * 1000)
}

pub(crate) fn entry(kind: TrustKind, material: &str, identity: &str, issuer: &str) -> TrustEntry {
    let (material, identity, issuer) = (material.to_owned(), identity.to_owned(), issuer.to_owned());
    TrustEntry { kind, material, identity, issuer, ..TrustEntry::default() }
}

fn signer(kind: TrustKind, files: &str, identity: &str, issuer: &str) -> Signer {
    let material: String = files.split_whitespace().map(file).collect();
    Signer::parse(&entry(kind, &material, identity, issuer)).unwrap()
}

pub(crate) fn key(files: &str) -> Signer {
    signer(TrustKind::Key, files, "", "")
}

pub(crate) fn keyless(root: &str, identity: &str, issuer: &str) -> Signer {
    signer(TrustKind::Sigstore, root, identity, issuer)
}

pub(crate) fn x509(files: &str, subject: &str) -> Signer {
    signer(TrustKind::X509, files, subject, "")
}

pub(crate) fn encode(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

pub(crate) fn decode(text: &Value) -> Vec<u8> {
    let text = text.as_str().unwrap();
    STANDARD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text)).unwrap()
}

pub(crate) fn other_digest() -> Digest {
    Digest::sha256(b"another image")
}

/// An envelope and the image it is found at.
#[derive(Clone)]
pub(crate) struct Layer {
    pub(crate) media_type: String,
    pub(crate) annotations: BTreeMap<String, String>,
    pub(crate) bytes: Vec<u8>,
    pub(crate) subject: Digest,
}

impl Layer {
    pub(crate) fn named(name: &str) -> Self {
        let text = file(&format!("{name}.json"));
        if name.starts_with("public/") {
            let subject = "sha256:54303491a8418fbed24344b513546182c29b43bf282ceb433af65e2299f9271f";
            return Self::bundle(text.into_bytes(), subject.parse().unwrap());
        }
        let layer: Value = serde_json::from_str(&text).unwrap();
        Self {
            media_type: layer["mediaType"].as_str().unwrap().to_owned(),
            annotations: serde_json::from_value(layer["annotations"].clone()).unwrap_or_default(),
            bytes: decode(&layer["content"]),
            subject: layer["subject"].as_str().unwrap().parse().unwrap(),
        }
    }

    pub(crate) fn bundle(bytes: Vec<u8>, subject: Digest) -> Self {
        Self { media_type: BUNDLE_MEDIA_TYPE.to_owned(), annotations: BTreeMap::new(), bytes, subject }
    }

    pub(crate) fn verify_at(&self, signer: &Signer, now: Timestamp) -> Result<Verified, Rejection> {
        let envelope = Envelope { media_type: &self.media_type, annotations: &self.annotations, bytes: &self.bytes };
        verify(&envelope, &self.subject, signer, now)
    }

    pub(crate) fn verify(&self, signer: &Signer) -> Result<Verified, Rejection> {
        self.verify_at(signer, made())
    }

    #[track_caller]
    pub(crate) fn rejected(&self, signer: &Signer) -> RejectionKind {
        self.verify(signer).unwrap_err().kind
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.bytes).unwrap()
    }

    pub(crate) fn edited(&self, edit: impl FnOnce(&mut Value)) -> Self {
        let mut json = self.json();
        edit(&mut json);
        Self { bytes: json.to_string().into_bytes(), ..self.clone() }
    }

    /// The same signature around a payload that `change` has changed, keeping its length.
    pub(crate) fn with_payload(&self, change: impl FnOnce(&mut [u8])) -> Self {
        let mut changed = self.clone();
        if self.media_type.contains("simplesigning") {
            change(&mut changed.bytes);
        } else if self.media_type == "application/cose" {
            // The payload is short enough for its length to be the one byte before it.
            let start = find(&self.bytes, br#"{"targetArtifact""#);
            change(&mut changed.bytes[start..start + usize::from(self.bytes[start - 1])]);
        } else {
            let jws = self.media_type == "application/jose+json";
            changed = self.edited(|json| {
                let field = if json["payload"].is_string() { "/payload" } else { "/dsseEnvelope/payload" };
                let field = json.pointer_mut(field).unwrap();
                let mut payload = decode(field);
                change(&mut payload);
                *field = if jws { URL_SAFE_NO_PAD.encode(payload) } else { encode(payload) }.into();
            });
        }
        changed
    }

    /// The same signature, with a payload that names another image, at that image.
    pub(crate) fn rewritten(&self) -> Self {
        let changed = self.with_payload(|payload| {
            let at = find(payload, self.subject.hex().as_bytes());
            payload[at..at + 64].copy_from_slice(other_digest().hex().as_bytes());
        });
        Self { subject: other_digest(), ..changed }
    }
}

pub(crate) fn find(bytes: &[u8], part: &[u8]) -> usize {
    bytes.windows(part.len()).position(|window| window == part).unwrap()
}
