//! Signed tokens of other issuers (RFC 7519): their form, their signature and their standard claims.

mod keys;
#[cfg(test)]
mod tests;

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::Timestamp;
use serde_json::{Map, Value};

pub use keys::KeySet;

/// The maximum size of a token in bytes. An ID token with 200 group IDs has about 11,000.
const MAX_TOKEN: usize = 128 * 1024;
/// The allowed clock skew between an issuer and this site: five minutes, plus the time of the request.
const LEEWAY: Duration = Duration::from_secs(330);
/// The maximum number of a token's characters quoted in a message.
const MAX_QUOTED: usize = 200;

/// The reason a token is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each has its message")]
pub enum JwtError {
    #[error("it is no signed JWT, which has three parts in base64url with dots between them")]
    Malformed,
    #[error("it is signed with {0:?}, but only the RS, PS, ES256, ES384 and EdDSA algorithms are accepted")]
    Algorithm(String),
    #[error("it is signed with the key {0:?}, which is not in the issuer's key set")]
    UnknownKey(String),
    #[error("its signature does not match the issuer's key")]
    Signature,
    #[error("its issuer is {found:?}, not {wanted:?}")]
    Issuer { found: String, wanted: String },
    #[error("its audience is {found:?}, not {wanted:?}")]
    Audience { found: String, wanted: String },
    #[error("it has no time of expiry (exp)")]
    Endless,
    #[error("it expired {0} s ago by this site's clock")]
    Expired(u64),
    #[error("it is valid only in {0} s by this site's clock: check the clocks of this site and of the issuer")]
    Early(u64),
}

/// The claims of a token, or of a provider's answer about a person.
#[derive(Clone, Debug, Default)]
pub struct JwtClaims(pub Map<String, Value>);

impl JwtClaims {
    /// A claim by its name. Dots lead into objects, and may also be part of a name, as in `kubernetes.io.namespace`.
    pub fn get(&self, name: &str) -> Option<&Value> {
        find(&self.0, name)
    }

    /// A claim that is a text, and not empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    /// The values of a claim as texts: one, or those of a list.
    pub fn values(&self, name: &str) -> Vec<String> {
        self.get(name).map(texts).unwrap_or_default()
    }

    /// Every value as `NAME=VALUE`.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        list("", &self.0, &mut lines);
        lines
    }
}

fn find<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let below = |(at, _)| find(object.get(name.get(..at)?)?.as_object()?, name.get(at + 1..)?);
    object.get(name).or_else(|| name.match_indices('.').find_map(below))
}

fn texts(value: &Value) -> Vec<String> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter_map(text).collect()
}

fn list(prefix: &str, object: &Map<String, Value>, lines: &mut Vec<String>) {
    for (name, value) in object {
        match value.as_object() {
            Some(inner) => list(&format!("{prefix}{name}."), inner, lines),
            None => lines.extend(texts(value).iter().map(|text| quoted(&format!("{prefix}{name}={text}")))),
        }
    }
}

/// Shortens untrusted text to one line for a message.
pub fn quoted(text: &str) -> String {
    text.chars().take(MAX_QUOTED).map(|c| if model::is_hidden(c) { ' ' } else { c }).collect()
}

/// A token that has been read, and not verified.
#[derive(Debug)]
pub struct Jwt<'t> {
    signed: &'t str,
    signature: Vec<u8>,
    algorithm: String,
    key_id: Option<String>,
    /// The claims, which are untrusted until [`Jwt::verify`] has passed.
    pub claims: JwtClaims,
}

impl<'t> Jwt<'t> {
    /// Whether a secret begins as every JWT does and has its three parts.
    pub(crate) fn resembles(text: &str) -> bool {
        text.starts_with("eyJ") && text.bytes().filter(|byte| *byte == b'.').count() == 2
    }

    /// Splits and decodes a token without verifying it.
    pub fn parse(text: &'t str) -> Result<Self, JwtError> {
        let object =
            |part: &str| serde_json::from_slice::<Map<String, Value>>(&URL_SAFE_NO_PAD.decode(part).ok()?).ok();
        let read = || {
            let (signed, signature) = text.rsplit_once('.').filter(|_| text.len() <= MAX_TOKEN)?;
            let (header, claims) = signed.split_once('.')?;
            // A critical header changes the meaning of the token in a way that this code does not know.
            let header = object(header).filter(|header| !header.contains_key("crit"))?;
            Some(Self {
                signed,
                signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
                algorithm: header.get("alg")?.as_str()?.to_owned(),
                key_id: header.get("kid").and_then(Value::as_str).map(str::to_owned),
                claims: JwtClaims(object(claims)?),
            })
        };
        read().ok_or(JwtError::Malformed)
    }

    /// Whether it claims to be of this issuer.
    pub fn check_issuer(&self, issuer: &str) -> Result<(), JwtError> {
        match self.claims.text("iss").unwrap_or_default() {
            found if found == issuer => Ok(()),
            found => Err(JwtError::Issuer { found: quoted(found), wanted: issuer.to_owned() }),
        }
    }

    /// Checks the issuer, the signature, the audience and the times.
    pub fn verify(&self, keys: &KeySet, issuer: &str, audience: &str, now: Timestamp) -> Result<(), JwtError> {
        self.check_issuer(issuer)?;
        keys.verify(&self.algorithm, self.key_id.as_deref(), self.signed.as_bytes(), &self.signature)?;
        let found = self.claims.values("aud");
        if !found.iter().any(|one| one == audience) {
            return Err(JwtError::Audience { found: quoted(&found.join(", ")), wanted: audience.to_owned() });
        }
        let seconds = |name| self.claims.get(name).and_then(Value::as_f64).map(|seconds| seconds as u64);
        let late = now.as_secs().saturating_sub(seconds("exp").ok_or(JwtError::Endless)?);
        let early = seconds("nbf").max(seconds("iat")).unwrap_or_default().saturating_sub(now.as_secs());
        if late > LEEWAY.as_secs() {
            return Err(JwtError::Expired(late));
        }
        if early > LEEWAY.as_secs() { Err(JwtError::Early(early)) } else { Ok(()) }
    }
}
