//! Tokens of our own token service.
//!
//! The format is `v1.PAYLOAD.MAC`, both base64url. The MAC is HMAC-SHA256 under a key that only this site has. No
//! header names an algorithm or a key, so neither can be confused (CVE-2025-24976, CVE-2026-33322): see
//! `docs/internals/why/access.md`. A token is valid for minutes, for its scopes, and only while it carries the account's
//! current generation. An authority also signs the payload with its node key, so that the other authorities accept it.

use std::sync::Arc;

use base::FastMap;
use base::cost::Mutex;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use protocol::Timestamp;
use protocol::identity::{NodeKey, NodeSecret, Signature, verify};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;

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
    /// Set by an authority of a mesh that has several.
    #[serde(rename = "iss", default, skip_serializing_if = "Option::is_none")]
    pub(super) issuer: Option<Issuer>,
}

/// The authority that issued a token, with its signature of the other claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct Issuer {
    pub(super) node: NodeKey,
    signature: [u8; 64],
}

impl From<Issuer> for String {
    fn from(issuer: Issuer) -> Self {
        BASE64.encode([&issuer.node.0[..], &issuer.signature].concat())
    }
}

impl TryFrom<String> for Issuer {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = BASE64.decode(text).map_err(|_| "the issuer is not base64")?;
        let (node, signature) = bytes.split_first_chunk().ok_or("the issuer has no key")?;
        Ok(Self { node: NodeKey(*node), signature: signature.try_into().map_err(|_| "the issuer has no signature")? })
    }
}

impl Claims {
    /// The bytes that an issuer signs. Their beginning keeps them apart from all else that a node key signs.
    fn signed_bytes(&self) -> Option<Vec<u8>> {
        let claims = serde_json::to_vec(&Self { issuer: None, ..self.clone() }).ok()?;
        Some([b"portolan registry token 1\0".as_slice(), &claims].concat())
    }

    /// Adds the signature of an authority.
    pub(super) fn issued_by(self, secret: &NodeSecret) -> Option<Self> {
        let signature = secret.sign(&self.signed_bytes()?).0;
        Some(Self { issuer: Some(Issuer { node: secret.key(), signature }), ..self })
    }

    /// Reads a token that another site has issued. `is_trusted` is asked before the signature costs any time.
    fn of_other_site(token: &str, is_trusted: &dyn Fn(&NodeKey) -> bool) -> Option<Self> {
        let (signed, _) = token.rsplit_once('.').filter(|_| token.len() <= MAX_LEN)?;
        let claims: Self = serde_json::from_slice(&BASE64.decode(signed.strip_prefix("v1.")?).ok()?).ok()?;
        let issuer = claims.issuer.as_ref().filter(|issuer| is_trusted(&issuer.node))?;
        verify(&issuer.node, &claims.signed_bytes()?, &Signature(issuer.signature)).then_some(claims)
    }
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

/// A MAC in base64url.
type EncodedMac = [u8; 43];

/// The MAC and the claims of verified tokens, by the text before the MAC.
type Verified = FastMap<Box<[u8]>, (EncodedMac, Arc<Claims>)>;

/// A token parser that caches verified tokens, because a client presents the same one on every request of a pull.
pub(super) struct Reader {
    key: Key,
    read: Mutex<Verified>,
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[tokens]")
    }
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

    /// Verifies and parses a token: `None` unless our key signed it, or an issuer that `is_trusted`. The caller checks
    /// expiry and audience, and that it still trusts the issuer.
    pub(super) fn open(&self, token: &str, is_trusted: &dyn Fn(&NodeKey) -> bool) -> Option<Arc<Claims>> {
        let (signed, mac): (_, &EncodedMac) = token.as_bytes().split_last_chunk()?;
        if let Some((known, claims)) = self.read.lock().get(signed)
            && is_same(known, mac)
        {
            return Some(Arc::clone(claims));
        }
        let claims = Arc::new(self.key.open(token).or_else(|| Claims::of_other_site(token, is_trusted))?);
        if token.len() > REMEMBERED_LEN {
            return Some(claims);
        }
        let mut read = self.read.lock();
        if read.len() >= REMEMBERED {
            read.clear();
        }
        read.insert(signed.into(), (*mac, Arc::clone(&claims)));
        Some(claims)
    }
}

/// Compares in constant time.
fn is_same(known: &EncodedMac, shown: &EncodedMac) -> bool {
    known.iter().zip(shown).fold(0_u8, |difference, (a, b)| difference | (a ^ b)).ct_eq(&0).into()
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
    pub(super) fn open(&self, token: &str) -> Option<Claims> {
        if token.len() > MAX_LEN {
            return None;
        }
        let (signed, mac) = token.rsplit_once('.')?;
        let mut tag = [0; 32];
        let len = BASE64.decode_slice(mac, &mut tag).ok()?;
        if len != tag.len() || !self.verify(signed.as_bytes(), &tag) {
            return None;
        }
        serde_json::from_slice(&BASE64.decode(signed.strip_prefix("v1.")?).ok()?).ok()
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
            issuer: None,
        }
    }

    #[test]
    fn another_site_reads_only_the_unchanged_token_of_an_issuer_that_it_trusts() {
        let issuer = NodeSecret::from_seed([1; 32]);
        let stranger = NodeSecret::from_seed([2; 32]);
        let there = Key::new(&[7; 32]).unwrap();
        let reader = Reader::new(Key::new(&[8; 32]).unwrap());
        let is_read = |claims: &Claims| reader.open(&there.sign(claims).unwrap(), &|it| *it == issuer.key()).is_some();
        let signed = claims().issued_by(&issuer).unwrap();
        assert!(is_read(&signed));
        let of_stranger = claims().issued_by(&stranger).unwrap();
        let borrowed_name = of_stranger.issuer.clone().map(|it| Issuer { node: issuer.key(), ..it });
        for forged in [
            claims(),
            of_stranger,
            Claims { issuer: borrowed_name, ..claims() },
            Claims { account: Some("u2".into()), ..signed.clone() },
            Claims { expires: Timestamp(100), ..signed.clone() },
            Claims { scopes: [].into(), ..signed },
        ] {
            assert!(!is_read(&forged), "{forged:?}");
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
            assert_eq!(*reader.open(&reader.sign(&claims).unwrap(), &|_| true).unwrap(), claims);
            assert_eq!(reader.read.lock().len(), 1);
        }
    }

    #[test]
    fn a_remembered_token_admits_no_other() {
        let reader = Reader::new(Key::new(&[7; 32]).unwrap());
        let token = reader.sign(&claims()).unwrap();
        for at in 0..token.len() {
            assert_eq!(*reader.open(&token, &|_| true).unwrap(), claims());
            let mut changed = token.clone();
            changed.replace_range(at..=at, if token[at..].starts_with('A') { "Q" } else { "A" });
            let is_refused = |token: &str| reader.open(token, &|_| true).is_none();
            assert!(is_refused(&changed) && is_refused(&token[..at]), "{changed}");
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
