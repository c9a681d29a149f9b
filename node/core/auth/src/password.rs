//! Password hashing with argon2id, for users and for the short secrets of robots.
//!
//! A check costs 19 MiB and about 30 ms by design, so it runs on the blocking pool, a few at a time, with a bounded
//! number of waiters. [`crate::authenticator`] briefly caches verified credentials.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::io::Entropy;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use crate::ClientSecret;

/// The maximum password length, so that hashing can't be abused to load the node.
pub(super) const MAX_LEN: usize = 1024;

/// Memory in KiB, passes, lanes: OWASP's first choice for argon2id.
const COST: (u32, u32, u32) = (19 * 1024, 2, 1);

/// The minimum allocation in blocks of 1 KiB; only the needed blocks are touched. The C library returns allocations
/// over 32 MiB to the system as soon as they are freed. After a smaller one is freed, it permanently retains that much
/// for every thread: 20 MiB each, after a few log-ins.
const ROOM: usize = 33 * 1024;

/// The stored form of a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Verifier {
    cost: (u32, u32, u32),
    salt: [u8; 16],
    hash: [u8; 32],
}

/// The parameters of a stored verifier are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stored password verifier is damaged")]
pub(super) struct Damaged;

impl Verifier {
    /// A verifier for `password`.
    pub(super) fn new(password: &ClientSecret, entropy: &dyn Entropy) -> Result<Self, Damaged> {
        let mut salt = [0; 16];
        entropy.fill(&mut salt);
        let cost = COST;
        #[cfg(any(test, feature = "testing"))]
        let cost = *TEST_COST.get().unwrap_or(&cost);
        let hash = hash(password, &salt, cost)?;
        Ok(Self { cost, salt, hash })
    }

    /// A dummy verifier of the same cost that matches no password. Unknown names are checked against it, so that the
    /// response takes as long (CVE-2026-32595).
    pub(super) fn of_nobody() -> Self {
        Self { cost: COST, salt: [0; 16], hash: [0; 32] }
    }

    /// Whether `password` matches.
    pub(super) fn matches(&self, password: &ClientSecret) -> Result<bool, Damaged> {
        Ok(hash(password, &self.salt, self.cost)?.ct_eq(&self.hash).into())
    }
}

/// Returns a stored verifier of the lowest cost, for tests that log in thousands of times.
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "for tests only")]
pub fn quick_verifier(password: &ClientSecret) -> Vec<u8> {
    let (cost, salt) = ((8, 1, 1), [7; 16]);
    let hash = hash(password, &salt, cost).unwrap();
    postcard::to_stdvec(&Verifier { cost, salt, hash }).unwrap()
}

#[cfg(any(test, feature = "testing"))]
static TEST_COST: std::sync::OnceLock<(u32, u32, u32)> = std::sync::OnceLock::new();

/// Makes the new passwords of this process cheap to hash, for tests that create accounts.
#[cfg(any(test, feature = "testing"))]
pub fn use_quick_verifiers() {
    TEST_COST.get_or_init(|| (8, 1, 1));
}

fn hash(password: &ClientSecret, salt: &[u8], (memory, passes, lanes): (u32, u32, u32)) -> Result<[u8; 32], Damaged> {
    let params = Params::new(memory, passes, lanes, Some(32)).map_err(|_| Damaged)?;
    let needed = params.block_count();
    let mut blocks = Vec::new();
    blocks.try_reserve_exact(needed.max(ROOM)).map_err(|_| Damaged)?;
    blocks.resize(needed, Block::new());
    let mut out = [0; 32];
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into_with_memory(password.reveal().as_bytes(), salt, &mut out, &mut blocks)
        .map_err(|_| Damaged)?;
    Ok(out)
}

/// Generates a random password: 24 characters that are distinct when read aloud.
pub(super) fn random(entropy: &dyn Entropy) -> ClientSecret {
    const LETTERS: &[u8; 32] = b"abcdefghjkmnpqrstuvwxyzABCDEFGHJ";
    let mut bytes = [0; 24];
    entropy.fill(&mut bytes);
    ClientSecret::new(bytes.iter().map(|b| char::from(LETTERS[usize::from(b % 32)])).collect::<String>())
}

/// Generates a robot secret: 256 random bits as text, with a letter of each case and a digit to satisfy password rules.
pub(super) fn robot_secret(entropy: &dyn Entropy) -> ClientSecret {
    let mut bytes = [0; 32];
    entropy.fill(&mut bytes);
    ClientSecret::new(format!("Pr0{}", URL_SAFE_NO_PAD.encode(bytes)))
}

/// The length in characters from which a robot's secret is stored as a plain hash.
const LONG_SECRET: usize = 32;

/// The salt bytes among the 32 that a robot's record has for a short secret. The rest is the start of the hash.
const SECRET_SALT: usize = 12;

/// The record does not store the cost, so it must never change.
const SECRET_COST: (u32, u32, u32) = (19 * 1024, 2, 1);

/// Whether this is a valid robot secret under Harbor's rules.
#[must_use]
pub fn may_be_robot_secret(secret: &ClientSecret) -> bool {
    is_long_and_mixed(secret.reveal()) && !is_of_other_form(secret)
}

/// Whether a log-in would mistake it for a workload token or an access key.
fn is_of_other_form(secret: &ClientSecret) -> bool {
    secret.is_jwt() || secret.is_access_key()
}

/// Whether this could be a robot secret that is stored and checked like a password.
pub(super) fn is_short_secret(secret: &ClientSecret) -> bool {
    may_be_robot_secret(secret) && secret.reveal().chars().count() < LONG_SECRET
}

/// Returns the stored form of a short robot secret.
pub(super) fn keep_short_secret(secret: &ClientSecret, entropy: &dyn Entropy) -> Result<[u8; 32], Damaged> {
    let mut kept = [0; 32];
    entropy.fill(&mut kept);
    with_hash(kept, secret)
}

/// Whether `secret` matches the stored short secret `kept`.
pub(super) fn matches_short_secret(kept: [u8; 32], secret: &ClientSecret) -> Result<bool, Damaged> {
    Ok(with_hash(kept, secret)?.ct_eq(&kept).into())
}

/// The salt of `kept`, followed by the hash of `secret` with that salt.
fn with_hash(mut kept: [u8; 32], secret: &ClientSecret) -> Result<[u8; 32], Damaged> {
    let (salt, rest) = kept.split_at_mut(SECRET_SALT);
    rest.copy_from_slice(&hash(secret, salt, SECRET_COST)?[..32 - SECRET_SALT]);
    Ok(kept)
}

/// A password that is too weak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a password must have 8 to 128 characters, with an upper-case letter, a lower-case letter and a digit, and \
     must not begin or end with a space, or look like a JWT or an access key"
)]
pub struct WeakPassword;

/// Validates a user's password against Harbor's rules.
pub fn check_rules(password: &ClientSecret) -> Result<(), WeakPassword> {
    let text = password.reveal();
    // Some clients trim surrounding spaces.
    if is_long_and_mixed(text) && text.trim() == text && !is_of_other_form(password) {
        Ok(())
    } else {
        Err(WeakPassword)
    }
}

fn is_long_and_mixed(text: &str) -> bool {
    let has = |which: fn(char) -> bool| text.chars().any(which);
    let is_long = (8..=128).contains(&text.chars().count());
    let is_mixed = has(|c| c.is_ascii_uppercase()) && has(|c| c.is_ascii_lowercase()) && has(|c| c.is_ascii_digit());
    is_long && is_mixed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Counting;
    impl Entropy for Counting {
        fn fill(&self, out: &mut [u8]) {
            out.iter_mut().zip(0u8..).for_each(|(slot, n)| *slot = n);
        }
    }

    #[test]
    fn a_new_password_has_no_space_around_it() {
        assert!(check_rules(&ClientSecret::new("Two Words 2")).is_ok());
        for cut in [" Harbor12345", "Harbor12345 "] {
            assert!(check_rules(&ClientSecret::new(cut)).is_err());
        }
    }

    #[test]
    fn the_password_and_nothing_else_matches() {
        let verifier = Verifier::new(&ClientSecret::new("correct horse"), &Counting).unwrap();
        assert!(verifier.matches(&ClientSecret::new("correct horse")).unwrap());
        // Every byte counts, even past the length at which some hashes truncate (RUSTSEC-2026-0199).
        let long = "x".repeat(200);
        let of_long = Verifier::new(&ClientSecret::new(long.clone()), &Counting).unwrap();
        for wrong in ["", "correct horsf", "correct horse ", "correct hors"] {
            assert!(!verifier.matches(&ClientSecret::new(wrong)).unwrap(), "{wrong}");
        }
        assert!(!of_long.matches(&ClientSecret::new(format!("{long}y"))).unwrap());
        assert!(!Verifier::of_nobody().matches(&ClientSecret::new("")).unwrap());
    }

    #[test]
    fn random_passwords_are_long_and_typable() {
        let password = random(&Counting);
        assert_eq!(password.reveal().len(), 24);
        assert!(password.reveal().bytes().all(|b| b.is_ascii_alphabetic()));
    }
}
