//! Tokens of our own token service.
//!
//! The format is `v1.PAYLOAD.MAC`, both base64url. The MAC is HMAC-SHA256 under a key that only this site has. No
//! header names an algorithm or a key, so neither can be confused (CVE-2025-24976, CVE-2026-33322): see
//! `docs/internals/why/access.md`. A token is valid for minutes, at this site, for its scopes, and only while it carries the
//! account's current generation.

use std::collections::HashMap;
use std::sync::Arc;

use base::cost::Mutex;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use protocol::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use crate::TokenScope;

/// The maximum length of a token.
pub(super) const MAX_LEN: usize = 16 * 1024;

/// The claims of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claims {
    /// The service that the token is for.
    #[serde(rename = "aud")]
    pub(super) audience: Arc<str>,
    /// The account; `None` for an anonymous client.
    #[serde(rename = "sub")]
    pub(super) account: Option<Arc<str>>,
    /// The account's generation when it was issued.
    #[serde(rename = "gen")]
    pub(super) generation: u64,
    /// The expiry time.
    #[serde(rename = "exp")]
    pub(super) expires: Timestamp,
    /// The scopes that the token is limited to.
    #[serde(rename = "scp", with = "scopes_as_text")]
    pub(super) scopes: Arc<[TokenScope]>,
}

mod scopes_as_text {
    use serde::{Deserialize, Deserializer, Serializer};

    use std::sync::Arc;

    use super::TokenScope;

    pub(super) fn serialize<S: Serializer>(scopes: &[TokenScope], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(scopes.iter().map(ToString::to_string))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<[TokenScope]>, D::Error> {
        let texts: Vec<String> = Vec::deserialize(deserializer)?;
        texts.iter().map(|text| text.parse().map_err(serde::de::Error::custom)).collect()
    }
}

/// The capacity of the cache of parsed tokens. It is cleared when full.
const REMEMBERED: usize = 4096;

/// Longer tokens are not cached: anybody can request one with many long scopes.
const REMEMBERED_LEN: usize = 1024;

/// A token parser that caches recent claims, because a client presents the same token on every request of a pull. The
/// MAC is verified each time; only the parsing is saved.
#[derive(Debug)]
pub(super) struct Reader {
    key: Key,
    read: Mutex<HashMap<[u8; 32], Arc<Claims>>>,
}

impl Reader {
    /// Creates a reader for tokens signed by `key`.
    pub(super) fn new(key: Key) -> Self {
        Self { key, read: Mutex::default() }
    }

    /// See [`Key::sign`].
    pub(super) fn sign(&self, claims: &Claims) -> Option<String> {
        self.key.sign(claims)
    }

    /// Verifies and parses a token: `None` unless our key signed it. The caller checks expiry and audience.
    pub(super) fn open(&self, token: &str) -> Option<Arc<Claims>> {
        let (payload, mac) = self.key.verified(token)?;
        if let Some(claims) = self.read.lock().get(&mac) {
            return Some(Arc::clone(claims));
        }
        let claims = Arc::new(read(payload)?);
        if token.len() > REMEMBERED_LEN {
            return Some(claims);
        }
        let mut read = self.read.lock();
        if read.len() >= REMEMBERED {
            read.clear();
        }
        read.insert(mac, Arc::clone(&claims));
        Some(claims)
    }
}

fn read(payload: &str) -> Option<Claims> {
    serde_json::from_slice(&BASE64.decode(payload).ok()?).ok()
}

/// The key that signs and verifies tokens.
#[derive(Clone)]
pub(super) struct Key(Hmac<Sha256>);

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[key]")
    }
}

impl Key {
    /// A key from its bytes; `None` when there are too few.
    pub(super) fn new(bytes: &[u8]) -> Option<Self> {
        if bytes.len() < 32 {
            return None;
        }
        <Hmac<Sha256> as KeyInit>::new_from_slice(bytes).ok().map(Self)
    }

    /// The MAC of a message.
    pub(super) fn mac(&self, message: &[u8]) -> [u8; 32] {
        let mut mac = self.0.clone();
        mac.update(message);
        mac.finalize().into_bytes().into()
    }

    fn verify(&self, message: &[u8], tag: &[u8]) -> bool {
        let mut mac = self.0.clone();
        mac.update(message);
        mac.verify_slice(tag).is_ok()
    }

    /// Encodes and signs a token.
    pub(super) fn sign(&self, claims: &Claims) -> Option<String> {
        let payload = format!("v1.{}", BASE64.encode(serde_json::to_vec(claims).ok()?));
        let mac = BASE64.encode(self.mac(payload.as_bytes()));
        Some(format!("{payload}.{mac}"))
    }

    /// Verifies and parses a token: `None` unless this key signed it. The caller checks expiry and audience.
    #[cfg(test)]
    pub(super) fn open(&self, token: &str) -> Option<Claims> {
        self.verified(token).and_then(|(payload, _)| read(payload))
    }

    /// Returns the payload and MAC of a token signed by this key.
    fn verified<'t>(&self, token: &'t str) -> Option<(&'t str, [u8; 32])> {
        if token.len() > MAX_LEN {
            return None;
        }
        let (signed, mac) = token.rsplit_once('.')?;
        let mut tag = [0; 32];
        let len = BASE64.decode_slice(mac, &mut tag).ok()?;
        if len != tag.len() || !self.verify(signed.as_bytes(), &tag) {
            return None;
        }
        Some((signed.strip_prefix("v1.")?, tag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn claims() -> Claims {
        Claims {
            audience: "portolan".into(),
            account: Some("admin".into()),
            generation: 3,
            expires: Timestamp(99),
            scopes: [r"repository:a/b:pull,push".parse().unwrap(), TokenScope::Catalog].into(),
        }
    }

    #[test]
    fn what_was_signed_is_read_back_by_the_same_key_only() {
        let key = Key::new(&[7; 32]).unwrap();
        let token = key.sign(&claims()).unwrap();
        assert_eq!(key.open(&token).unwrap(), claims());
        assert!(Key::new(&[8; 32]).unwrap().open(&token).is_none());
        assert!(Key::new(b"short").is_none());
    }

    #[test]
    fn a_token_of_another_maker_is_refused_whatever_its_header_says() {
        let key = Key::new(&[7; 32]).unwrap();
        let none = BASE64.encode(r#"{"alg":"none"}"#);
        let payload = BASE64.encode(serde_json::to_vec(&claims()).unwrap());
        for forged in [
            format!("{none}.{payload}."),
            format!("v1.{payload}."),
            format!("v1.{payload}.{}", BASE64.encode([0; 32])),
            format!("v1.{payload}"),
            "v1..".to_owned(),
            String::new(),
        ] {
            assert!(key.open(&forged).is_none(), "{forged}");
        }
    }

    #[test]
    fn a_long_token_is_read_and_not_remembered() {
        let reader = Reader::new(Key::new(&[7; 32]).unwrap());
        for claims in [claims(), Claims { scopes: vec![TokenScope::Catalog; 64].into(), ..claims() }] {
            assert_eq!(*reader.open(&reader.sign(&claims).unwrap()).unwrap(), claims);
            assert_eq!(reader.read.lock().len(), 1);
        }
    }

    proptest! {
        #[test]
        fn any_change_of_a_token_ends_it(at in 0usize..200, to in "[A-Za-z0-9._-]") {
            let key = Key::new(&[7; 32]).unwrap();
            let token = key.sign(&claims()).unwrap();
            let at = at % token.len();
            let mut changed = token.clone();
            changed.replace_range(at..=at, &to);
            // The last character of a base64 text may carry bits that are not read.
            prop_assume!(changed != token);
            if let Some(read) = key.open(&changed) { prop_assert_eq!(read, claims()); }
        }

        #[test]
        fn any_text_is_evaluated(text in ".{0,300}") {
            prop_assert!(Key::new(&[7; 32]).unwrap().open(&text).is_none());
        }
    }
}
