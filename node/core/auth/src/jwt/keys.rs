//! An issuer's public keys (RFC 7517), and the check of a signature by them.
//!
//! The type of a key decides which algorithms can be used with it. A token's header only chooses among those, so it can
//! ask neither for `none` nor for a MAC under a public key.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::{Map, Value, json};

use super::{JwtError, quoted};

/// The maximum number of keys per issuer.
const MAX_KEYS: usize = 64;
/// The members of a key that a check needs.
const MEMBERS: [&str; 8] = ["kty", "kid", "alg", "crv", "n", "e", "x", "y"];

static RSA: [(&str, &RsaParameters); 6] = [
    ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
    ("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
    ("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
    ("PS256", &signature::RSA_PSS_2048_8192_SHA256),
    ("PS384", &signature::RSA_PSS_2048_8192_SHA384),
    ("PS512", &signature::RSA_PSS_2048_8192_SHA512),
];

/// Each curve with the name of its algorithm.
static CURVES: [(&str, &str, &dyn VerificationAlgorithm); 4] = [
    ("P-256", "ES256", &signature::ECDSA_P256_SHA256_FIXED),
    ("P-384", "ES384", &signature::ECDSA_P384_SHA384_FIXED),
    ("Ed25519", "EdDSA", &signature::ED25519),
    ("Ed25519", "Ed25519", &signature::ED25519),
];

#[derive(Clone, Debug)]
enum Material {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    Curve { name: String, point: Vec<u8> },
}

#[derive(Clone, Debug)]
struct PublicKey {
    /// Its [`MEMBERS`].
    members: Map<String, Value>,
    material: Material,
}

impl PublicKey {
    /// `None` for a key that is not for signatures, or of an unknown type.
    fn read(key: &Value) -> Option<Self> {
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok();
        // Some issuers write numbers with a sign byte.
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
        let curve = || key["crv"].as_str().filter(|name| CURVES.iter().any(|(known, ..)| known == name));
        let material = match key["kty"].as_str().filter(|_| key["use"].is_null() || key["use"] == "sig")? {
            "RSA" => Material::Rsa { modulus: number("n").filter(|n| n.len() >= 256)?, exponent: number("e")? },
            "EC" => Material::Curve { name: curve()?.into(), point: [vec![4], bytes("x")?, bytes("y")?].concat() },
            "OKP" => Material::Curve { name: curve()?.into(), point: bytes("x")? },
            _ => return None,
        };
        let member = |name: &&str| Some(((*name).to_owned(), key[*name].as_str()?.into()));
        Some(Self { members: MEMBERS.iter().filter_map(member).collect(), material })
    }

    fn member(&self, name: &str) -> Option<&str> {
        self.members.get(name)?.as_str()
    }

    fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        if self.member("alg").is_some_and(|only| only != algorithm) {
            return false;
        }
        match &self.material {
            Material::Rsa { modulus, exponent } => RSA.iter().any(|(name, parameters)| {
                let key = RsaPublicKeyComponents { n: modulus, e: exponent };
                *name == algorithm && key.verify(parameters, message, signature).is_ok()
            }),
            Material::Curve { name, point } => CURVES.iter().any(|(curve, known, check)| {
                (*curve, *known) == (name.as_str(), algorithm)
                    && UnparsedPublicKey::new(*check, point).verify(message, signature).is_ok()
            }),
        }
    }
}

/// The keys with which an issuer signs.
#[derive(Clone, Debug, Default)]
pub struct KeySet(Vec<PublicKey>);

impl KeySet {
    /// Reads `{"keys": […]}`. The error says what is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let set: Value = serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
        let all = set["keys"].as_array().ok_or("it has no list \"keys\", so it is no JSON Web Key Set")?;
        if all.iter().any(|key| !key["d"].is_null() || !key["k"].is_null()) {
            return Err("it holds a private key: give only the public keys".into());
        }
        let mut keys: Vec<_> = all.iter().filter_map(PublicKey::read).collect();
        keys.sort_by(|one, other| one.member("kid").cmp(&other.member("kid")));
        match keys.len() {
            0 => Err("it has no signing key of RSA (2048 bits or more), P-256, P-384 or Ed25519".into()),
            1..=MAX_KEYS => Ok(Self(keys)),
            count => Err(format!("it has {count} keys, and at most {MAX_KEYS} are accepted")),
        }
    }

    /// The set without certificates and unusable keys, in an order that does not depend on the issuer's.
    pub fn to_json(&self) -> String {
        json!({ "keys": self.0.iter().map(|key| &key.members).collect::<Vec<_>>() }).to_string()
    }

    /// The id of each key.
    pub fn ids(&self) -> Vec<String> {
        self.0.iter().map(|key| quoted(key.member("kid").unwrap_or("(no id)"))).collect()
    }

    pub(super) fn verify(
        &self,
        algorithm: &str,
        key_id: Option<&str>,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), JwtError> {
        if !RSA.iter().any(|(name, _)| *name == algorithm) && !CURVES.iter().any(|(_, name, _)| *name == algorithm) {
            return Err(JwtError::Algorithm(quoted(algorithm)));
        }
        let is_meant = |key: &&PublicKey| key_id.zip(key.member("kid")).is_none_or(|(named, own)| named == own);
        let mut meant = self.0.iter().filter(is_meant).peekable();
        if meant.peek().is_none() {
            return Err(JwtError::UnknownKey(quoted(key_id.unwrap_or_default())));
        }
        if meant.any(|key| key.has_signed(algorithm, message, signature)) { Ok(()) } else { Err(JwtError::Signature) }
    }
}
