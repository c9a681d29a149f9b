//! Notation's two encodings, JWS and COSE, read into one form. Nothing is verified here.

use coset::cbor::Value as Cbor;
use coset::{ContentType, CoseSign1, Header, Label, RegisteredLabelWithPrivate, TaggedCborSerializable as _};
use protocol::Timestamp;
use serde::Deserialize;

use crate::certificate::{Certificate, MAX_CHAIN};
use crate::encoding::{from_base64, from_rfc3339, from_seconds};
use crate::{Rejection, RejectionKind};

pub(super) use coset::iana::Algorithm;

pub(super) const SCHEME: &str = "io.cncf.notary.signingScheme";
pub(super) const EXPIRY: &str = "io.cncf.notary.expiry";
/// COSE's header `x5chain`.
const CHAIN: i64 = 33;
/// CBOR's tag for seconds since 1970.
const EPOCH_TAG: u64 = 1;
/// An envelope holds a descriptor, a chain and a timestamp.
const MAX_BYTES: usize = 256 << 10;

pub(super) struct Signed {
    pub(super) algorithm: Algorithm,
    pub(super) content_type: String,
    pub(super) scheme: String,
    pub(super) critical: Vec<String>,
    pub(super) expiry: Option<Timestamp>,
    pub(super) payload: Vec<u8>,
    /// The signed bytes, which cover all of the above.
    pub(super) message: Vec<u8>,
    pub(super) signature: Vec<u8>,
    /// From the signer's certificate to the root.
    pub(super) chain: Vec<Certificate>,
}

#[derive(Deserialize)]
struct Jws {
    payload: String,
    protected: String,
    header: JwsUnprotected,
    signature: String,
}

#[derive(Deserialize)]
struct JwsUnprotected {
    x5c: Vec<String>,
}

#[derive(Deserialize)]
struct JwsProtected {
    alg: String,
    cty: String,
    crit: Vec<String>,
    #[serde(rename = "io.cncf.notary.signingScheme")]
    scheme: String,
    #[serde(rename = "io.cncf.notary.expiry")]
    expiry: Option<String>,
}

impl Signed {
    pub(super) fn from_jws(bytes: &[u8]) -> Result<Self, Rejection> {
        let jws: Jws = serde_json::from_slice(bounded(bytes)?).map_err(Rejection::unreadable("its envelope"))?;
        let decode = |text: &String| from_base64(text).map_err(Rejection::unreadable("its envelope"));
        let header: JwsProtected =
            serde_json::from_slice(&decode(&jws.protected)?).map_err(Rejection::unreadable("its header"))?;
        let algorithm = match header.alg.as_str() {
            "ES256" => Algorithm::ES256,
            "ES384" => Algorithm::ES384,
            "ES512" => Algorithm::ES512,
            "PS256" => Algorithm::PS256,
            "PS384" => Algorithm::PS384,
            "PS512" => Algorithm::PS512,
            other => return Err(RejectionKind::Malformed.because(format!("notation has no algorithm {other}"))),
        };
        let certificates: Vec<_> = jws.header.x5c.iter().map(decode).collect::<Result<_, _>>()?;
        Ok(Self {
            algorithm,
            content_type: header.cty,
            scheme: header.scheme,
            critical: header.crit,
            expiry: header.expiry.map(|text| from_rfc3339(&text).ok_or_else(|| lacks("expiry"))).transpose()?,
            payload: decode(&jws.payload)?,
            message: format!("{}.{}", jws.protected, jws.payload).into_bytes(),
            signature: decode(&jws.signature)?,
            chain: chain(&certificates)?,
        })
    }

    pub(super) fn from_cose(bytes: &[u8]) -> Result<Self, Rejection> {
        let cose = CoseSign1::from_tagged_slice(bounded(bytes)?).map_err(Rejection::unreadable("its envelope"))?;
        let header = &cose.protected.header;
        let Some(RegisteredLabelWithPrivate::Assigned(algorithm)) = header.alg else { return Err(lacks("algorithm")) };
        let Some(ContentType::Text(content_type)) = &header.content_type else { return Err(lacks("content type")) };
        let named = |name: &str| field(header, &Label::Text(name.to_owned()));
        let scheme = named(SCHEME).and_then(Cbor::as_text).ok_or_else(|| lacks("signing scheme"))?;
        let critical = header.crit.iter().map(|label| {
            if let RegisteredLabelWithPrivate::Text(name) = label { name.clone() } else { format!("{label:?}") }
        });
        let certificates = field(&cose.unprotected, &Label::Int(CHAIN)).and_then(|chain| match chain.as_array() {
            Some(list) => list.iter().map(|certificate| certificate.as_bytes().cloned()).collect(),
            None => Some(vec![chain.as_bytes()?.clone()]),
        });
        Ok(Self {
            algorithm,
            content_type: content_type.clone(),
            scheme: scheme.to_owned(),
            critical: critical.collect(),
            expiry: named(EXPIRY).map(|time| cbor_time(time).ok_or_else(|| lacks("expiry"))).transpose()?,
            payload: cose.payload.clone().ok_or_else(|| lacks("payload"))?,
            message: cose.tbs_data(&[]),
            chain: chain(&certificates.ok_or_else(|| lacks("certificate chain"))?)?,
            signature: cose.signature,
        })
    }
}

fn bounded(bytes: &[u8]) -> Result<&[u8], Rejection> {
    if bytes.len() > MAX_BYTES {
        return Err(RejectionKind::Unsupported.because(format!("it is larger than {} KiB", MAX_BYTES >> 10)));
    }
    Ok(bytes)
}

fn lacks(part: &str) -> Rejection {
    RejectionKind::Malformed.because(format!("it has no readable {part}"))
}

fn field<'h>(header: &'h Header, label: &Label) -> Option<&'h Cbor> {
    header.rest.iter().find(|(name, _)| name == label).map(|(_, value)| value)
}

fn cbor_time(value: &Cbor) -> Option<Timestamp> {
    let (_, seconds) = value.as_tag().filter(|(tag, _)| *tag == EPOCH_TAG)?;
    Some(from_seconds(seconds.as_integer()?.into()))
}

fn chain(certificates: &[Vec<u8>]) -> Result<Vec<Certificate>, Rejection> {
    if certificates.len() > MAX_CHAIN {
        return Err(RejectionKind::Unsupported.because(format!("it holds more than {MAX_CHAIN} certificates")));
    }
    certificates.iter().map(|der| Certificate::parse(der).map_err(Rejection::unreadable("a certificate"))).collect()
}
