//! Tokens with good and bad signatures, algorithms, audiences and times.

use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;

use super::*;

const NOW: u64 = 1_800_000_000;

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn public_key() -> Value {
    json!({ "kty": "OKP", "crv": "Ed25519", "kid": "one", "x": URL_SAFE_NO_PAD.encode(pair(1).public_key()) })
}

/// The verdict on a good token after these changes to its header and claims.
fn verdict(seed: u8, header: Value, claims: Value) -> Result<(), JwtError> {
    let part = |mut base: Value, changes: Value| {
        base.as_object_mut().unwrap().extend(changes.as_object().cloned().unwrap_or_default());
        URL_SAFE_NO_PAD.encode(base.to_string())
    };
    let header = part(json!({ "alg": "EdDSA", "kid": "one" }), header);
    let signed = format!("{header}.{}", part(json!({ "iss": "i", "aud": "a", "exp": NOW + 60 }), claims));
    let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(pair(seed).sign(signed.as_bytes())));
    let keys = KeySet::parse(&json!({ "keys": [public_key()] }).to_string()).unwrap();
    Jwt::parse(&token)?.verify(&keys, "i", "a", Timestamp(NOW * 1000))
}

#[test]
fn only_the_issuers_key_signs_and_the_header_cannot_choose_another_check() {
    let with_header = |header| verdict(1, header, Value::Null);
    assert_eq!(with_header(Value::Null), Ok(()));
    assert_eq!(with_header(json!({ "kid": null })), Ok(()));
    assert_eq!(verdict(2, Value::Null, Value::Null), Err(JwtError::Signature));
    assert_eq!(with_header(json!({ "kid": "two" })), Err(JwtError::UnknownKey("two".into())));
    assert_eq!(with_header(json!({ "alg": "ES256" })), Err(JwtError::Signature));
    assert_eq!(with_header(json!({ "crit": ["b64"] })), Err(JwtError::Malformed));
    for name in ["none", "HS256", ""] {
        assert_eq!(with_header(json!({ "alg": name })), Err(JwtError::Algorithm(name.into())));
    }
}

#[test]
fn issuer_and_audience_match_exactly_and_clocks_may_differ_by_five_minutes() {
    let with_claims = |claims| verdict(1, Value::Null, claims);
    assert!(matches!(with_claims(json!({ "iss": "i/" })), Err(JwtError::Issuer { .. })));
    assert_eq!(with_claims(json!({ "aud": ["b", "a"] })), Ok(()));
    for audience in [json!("ab"), json!([]), Value::Null] {
        assert!(matches!(with_claims(json!({ "aud": audience })), Err(JwtError::Audience { .. })));
    }
    assert_eq!(with_claims(json!({ "exp": NOW - 300, "nbf": NOW + 300 })), Ok(()));
    assert_eq!(with_claims(json!({ "exp": NOW - 400 })), Err(JwtError::Expired(400)));
    assert_eq!(with_claims(json!({ "iat": NOW + 400 })), Err(JwtError::Early(400)));
    assert_eq!(with_claims(json!({ "exp": "never" })), Err(JwtError::Endless));
}

#[test]
fn a_claim_is_found_below_names_with_dots() {
    let claims = json!({ "kubernetes.io": { "serviceaccount": { "name": "till" } }, "id": 7, "roles": ["a", true] });
    let claims = JwtClaims(claims.as_object().cloned().unwrap());
    assert_eq!(claims.lines(), ["id=7", "kubernetes.io.serviceaccount.name=till", "roles=a", "roles=true"]);
    assert_eq!(claims.values("kubernetes.io.serviceaccount.name"), ["till"]);
    assert!(claims.values("kubernetes.io").is_empty() && claims.values("kubernetes").is_empty());
}

#[test]
fn a_key_set_with_a_private_key_or_without_a_signing_key_is_refused() {
    let with = |name: &str, value: &str| {
        let mut key = public_key();
        key[name] = value.into();
        KeySet::parse(&json!({ "keys": [key] }).to_string())
    };
    assert!(with("d", "AA").unwrap_err().contains("private key"));
    assert!(with("use", "enc").unwrap_err().contains("no signing key"));
    assert!(!with("x5t", "AA").unwrap().to_json().contains("x5t"));
}
