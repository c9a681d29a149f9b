//! Seeded damage to every envelope and every kind of trust material. `PORTOLAN_MUTATIONS` sets how often.

use std::env;

use node_signatures::{Signer, kind_of_material};
use protocol::Digest;
use serde_json::Value;

use crate::cases::{invalid, valid};
use crate::layers::{ISSUER, Layer, SHOP, encode, entry, file};

fn rounds() -> usize {
    env::var("PORTOLAN_MUTATIONS").map_or(40, |count| count.parse().unwrap())
}

/// A chain of hashes.
struct Dice(Digest);

impl Dice {
    fn new(seed: &str) -> Self {
        Self(Digest::sha256(seed.as_bytes()))
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0 = Digest::sha256(self.0.hash());
        u32::from_le_bytes(*self.0.hash().first_chunk().unwrap()) as usize % bound
    }

    fn flip(&mut self, bytes: &mut [u8]) {
        bytes[self.below(bytes.len())] ^= 1 << self.below(8);
    }

    fn damage_bytes(&mut self, bytes: &mut Vec<u8>) {
        if bytes.is_empty() {
            return;
        }
        let at = self.below(bytes.len());
        match self.below(8) {
            0 => bytes.truncate(at),
            1 => drop(bytes.remove(at)),
            2 => bytes.insert(at, bytes[self.below(bytes.len())]),
            3 => bytes[at] = [0, 0x7f, 0x80, 0xff][self.below(4)],
            _ => self.flip(bytes),
        }
    }

    /// Damages the bytes, or a value inside them if they are JSON or base64, so that the inner parsers are reached.
    fn damage(&mut self, bytes: &mut Vec<u8>) {
        use base64::Engine as _;
        if self.below(8) == 0 {
            self.damage_bytes(bytes);
        } else if let Ok(mut json @ Value::Object(_)) = serde_json::from_slice(bytes) {
            self.damage_json(&mut json);
            *bytes = json.to_string().into_bytes();
        } else if let Ok(mut inner) = base64::engine::general_purpose::STANDARD.decode(&bytes) {
            self.damage(&mut inner);
            *bytes = encode(inner).into_bytes();
        } else {
            self.damage_bytes(bytes);
        }
    }

    fn damage_text(&mut self, text: &mut String) {
        let mut bytes = std::mem::take(text).into_bytes();
        self.damage(&mut bytes);
        *text = String::from_utf8_lossy(&bytes).into_owned();
    }

    fn damage_json(&mut self, json: &mut Value) {
        let replace = self.below(12) == 0;
        let mut parts: Vec<_> = match json {
            Value::String(text) if !replace => return self.damage_text(text),
            Value::Object(fields) if !replace => fields.values_mut().collect(),
            Value::Array(items) if !replace => items.iter_mut().collect(),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) | Value::Object(_) => {
                Vec::new()
            }
        };
        if parts.is_empty() {
            let others = ["null", "[]", "{}", "-1", "18446744073709551615", r#""""#, r#""9223372036854775807""#];
            *json = serde_json::from_str(others[self.below(others.len())]).unwrap();
        } else {
            let chosen = self.below(parts.len());
            self.damage_json(parts.swap_remove(chosen));
        }
    }
}

#[test]
fn damage_never_panics_and_never_changes_what_is_verified() {
    let signers = valid().into_iter().map(|case| (case.0, case.1));
    for (name, signer) in signers.chain(invalid().into_iter().map(|case| (case.0, case.1))) {
        let (layer, mut dice) = (Layer::named(name), Dice::new(name));
        let original = layer.verify(&signer).ok();
        for round in 0..rounds() {
            let mut damaged = layer.clone();
            match damaged.annotations.values_mut().nth(dice.below(layer.annotations.len() + 1)) {
                Some(annotation) => dice.damage_text(annotation),
                None => dice.damage(&mut damaged.bytes),
            }
            match damaged.verify(&signer) {
                // Much of an envelope is not signed and does not matter.
                Ok(verified) => assert_eq!(Some(verified), original, "{name}, round {round}"),
                Err(rejection) => assert!(!rejection.detail.contains("library failed"), "{name}, round {round}"),
            }
        }
    }
}

#[test]
fn a_payload_with_one_bit_changed_never_verifies() {
    for (name, signer, _) in valid() {
        let (layer, mut dice) = (Layer::named(name), Dice::new(name));
        assert!(layer.with_payload(|_| {}).verify(&signer).is_ok(), "{name}");
        for round in 0..rounds() / 4 {
            assert!(layer.with_payload(|payload| dice.flip(payload)).verify(&signer).is_err(), "{name}, round {round}");
        }
    }
}

#[test]
fn damaged_material_never_panics() {
    for (files, identity, issuer, envelope) in [
        ("p256.pub rsa-pkcs1.pub ed25519.pub", "", "", "cosign3-ed25519-bundle"),
        ("notation-root.pem notation-version-1.crl notation-signer-revoked.crl", SHOP, "", "notation-cose-p256"),
        ("log.root", "*", ISSUER, "cosign2-logged-sig"),
        ("tsa.root", "*", ISSUER, "cosign3-stamped-bundle"),
    ] {
        let material: String = files.split(' ').map(file).collect();
        let (kind, layer, mut dice) = (kind_of_material(&material).unwrap(), Layer::named(envelope), Dice::new(files));
        for round in 0..rounds() * 4 {
            let mut damaged = entry(kind, &material, identity, issuer);
            dice.damage_text(if round % 8 == 0 { &mut damaged.identity } else { &mut damaged.material });
            match Signer::parse(&damaged) {
                Ok(signer) => drop((signer.summary(), layer.verify(&signer))),
                Err(error) => assert!(!error.to_string().contains("library failed"), "{files}, round {round}"),
            }
        }
    }
}
