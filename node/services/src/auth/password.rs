//! Passwords: argon2id, for people and for the short secrets of robots.
//!
//! Checking one costs 19 MiB and some 30 ms by design, so it happens on the blocking pool, a few at a time, with a
//! bounded number of waiters; what was verified is remembered by [`super::authenticator`] for a short while.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::seam::Entropy;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use super::ClientSecret;

/// Longest password looked at: hashing must not be a way to make the node work.
pub(super) const MAX_LEN: usize = 1024;

/// Memory in KiB, passes, lanes: OWASP's first choice for argon2id.
const COST: (u32, u32, u32) = (19 * 1024, 2, 1);

/// Blocks of 1 KiB that room is asked for at least; only those that are needed are touched. What is larger than 32 MiB
/// the C library gives back to the system as soon as it is free. When something smaller is freed, it takes that for a
/// habit and from then on keeps as much for every thread: 20 MiB each, after a few log-ins and for good.
const ROOM: usize = 33 * 1024;

/// What is kept of a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Verifier {
    cost: (u32, u32, u32),
    salt: [u8; 16],
    hash: [u8; 32],
}

/// The parameters of a stored verifier make no sense.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stored password verifier is damaged")]
pub(super) struct Damaged;

impl Verifier {
    /// A verifier for `password`.
    pub(super) fn new(password: &ClientSecret, entropy: &dyn Entropy) -> Result<Self, Damaged> {
        let mut salt = [0; 16];
        entropy.fill(&mut salt);
        let hash = hash(password, &salt, COST)?;
        Ok(Self { cost: COST, salt, hash })
    }

    /// A verifier no password meets, of the same cost: what an unknown name is checked against, so that its answer
    /// takes as long (CVE-2026-32595).
    pub(super) fn of_nobody() -> Self {
        Self { cost: COST, salt: [0; 16], hash: [0; 32] }
    }

    /// Whether `password` is the one.
    pub(super) fn matches(&self, password: &ClientSecret) -> Result<bool, Damaged> {
        Ok(hash(password, &self.salt, self.cost)?.ct_eq(&self.hash).into())
    }
}

/// What is kept of a password where a test logs in thousands of times: the same, at the least cost there is.
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "for tests only")]
pub fn quick_verifier(password: &ClientSecret) -> Vec<u8> {
    let (cost, salt) = ((8, 1, 1), [7; 16]);
    let hash = hash(password, &salt, cost).unwrap();
    postcard::to_stdvec(&Verifier { cost, salt, hash }).unwrap()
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

/// A password nobody guesses: 24 characters that are told apart when read aloud.
pub(super) fn random(entropy: &dyn Entropy) -> ClientSecret {
    const LETTERS: &[u8; 32] = b"abcdefghjkmnpqrstuvwxyzABCDEFGHJ";
    let mut bytes = [0; 24];
    entropy.fill(&mut bytes);
    ClientSecret::new(bytes.iter().map(|b| char::from(LETTERS[usize::from(b % 32)])).collect::<String>())
}

/// A robot's secret: 256 random bits as text, with a letter of each case and a digit for those who look for them.
pub(super) fn robot_secret(entropy: &dyn Entropy) -> ClientSecret {
    let mut bytes = [0; 32];
    entropy.fill(&mut bytes);
    ClientSecret::new(format!("Pr0{}", URL_SAFE_NO_PAD.encode(bytes)))
}

/// Characters from which a robot's secret is kept as a plain hash.
const LONG_SECRET: usize = 32;

/// A robot's record has 32 bytes for its secret. For a short one they hold this many of salt, then the start of the hash.
const SECRET_SALT: usize = 12;

/// The record has no room for the cost, so this one must never change.
const SECRET_COST: (u32, u32, u32) = (19 * 1024, 2, 1);

/// Whether somebody may choose this as a robot's secret: Harbor's rules.
#[must_use]
pub fn may_be_robot_secret(secret: &ClientSecret) -> bool {
    is_long_and_mixed(secret.reveal()) && !is_of_other_form(secret)
}

/// Whether a log-in would take it for a workload's token or an access key.
fn is_of_other_form(secret: &ClientSecret) -> bool {
    secret.is_jwt() || secret.is_access_key()
}

/// Whether this could be a robot's secret that is kept and checked as a password is.
pub(super) fn is_short_secret(secret: &ClientSecret) -> bool {
    may_be_robot_secret(secret) && secret.reveal().chars().count() < LONG_SECRET
}

/// What a robot's record keeps of a short secret.
pub(super) fn keep_short_secret(secret: &ClientSecret, entropy: &dyn Entropy) -> Result<[u8; 32], Damaged> {
    let mut kept = [0; 32];
    entropy.fill(&mut kept);
    with_hash(kept, secret)
}

/// Whether `secret` is the short secret of a record that keeps `kept`.
pub(super) fn matches_short_secret(kept: [u8; 32], secret: &ClientSecret) -> Result<bool, Damaged> {
    Ok(with_hash(kept, secret)?.ct_eq(&kept).into())
}

/// The salt of `kept`, followed by the hash of `secret` with that salt.
fn with_hash(mut kept: [u8; 32], secret: &ClientSecret) -> Result<[u8; 32], Damaged> {
    let (salt, rest) = kept.split_at_mut(SECRET_SALT);
    rest.copy_from_slice(&hash(secret, salt, SECRET_COST)?[..32 - SECRET_SALT]);
    Ok(kept)
}

/// A password that is too easy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a password must have 8 to 128 characters, with an upper-case letter, a lower-case letter and a digit, and \
     must not begin or end with a space, or look like a JWT or an access key"
)]
pub struct WeakPassword;

/// Whether a person may take this as a password: Harbor's rules.
pub fn check_rules(password: &ClientSecret) -> Result<(), WeakPassword> {
    let text = password.reveal();
    // Some clients cut spaces around it.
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
        // Every byte counts, also behind those some hashes cut off (RUSTSEC-2026-0199).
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
