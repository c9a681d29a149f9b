//! The root key as passphrase-protected text, for storage off the node.
//!
//! argon2id derives a key from the passphrase and salt, and ChaCha20-Poly1305 encrypts the seed with it. Each salt is
//! new, so each key is used once and the nonce can be zero. The header is authenticated too, so nobody can change the
//! public key or lower the cost parameters.

use argon2::{Algorithm, Argon2, Params, Version};
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::Entropy;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};

use super::{ROOT, bytes_of, digits, parse_key};

/// The first line of the text.
const HEADING: &str = "portolan sealed root key 1";

/// Memory in KiB, passes and lanes, as RFC 9106 recommends for memory-constrained systems.
const COST: [u32; 3] = [64 * 1024, 3, 4];

/// The highest cost parameters accepted from a text.
const MOST: [u32; 3] = [1024 * 1024, 16, 16];

/// Minimum length of a passphrase, in characters.
pub const SHORTEST: usize = 12;

/// An error in sealing or opening a root key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealedKeyError {
    /// The text is not a root key.
    #[error("this is not a Portolan root key (sealed or plain), or it is damaged")]
    NoKey,
    /// The passphrase is wrong.
    #[error("the passphrase does not open this key")]
    Passphrase,
    /// The passphrase is too short.
    #[error("a passphrase for the root key must have {SHORTEST} characters or more")]
    Short,
    /// There is not enough memory to derive the key.
    #[error("the key can't be derived from the passphrase: that needs 64 MiB of memory")]
    Memory,
}

/// Seals a root key.
///
/// # Errors
/// [`SealedKeyError::Short`], [`SealedKeyError::Memory`].
pub fn seal(secret: &NodeSecret, passphrase: &str, entropy: &dyn Entropy) -> Result<String, SealedKeyError> {
    if passphrase.chars().count() < SHORTEST {
        return Err(SealedKeyError::Short);
    }
    seal_at(COST, secret, passphrase, entropy)
}

fn seal_at(
    cost: [u32; 3],
    secret: &NodeSecret,
    passphrase: &str,
    entropy: &dyn Entropy,
) -> Result<String, SealedKeyError> {
    let mut salt = [0; 16];
    entropy.fill(&mut salt);
    let [memory, passes, lanes] = cost;
    let head = format!("{HEADING}\nkey {}\nargon2id {memory} {passes} {lanes} {}\n", secret.key(), digits(&salt));
    let mut seed = secret.seed().to_vec();
    cipher(cost, &salt, passphrase)?
        .seal_in_place_append_tag(Nonce::assume_unique_for_key([0; 12]), Aad::from(head.as_bytes()), &mut seed)
        .map_err(|_| SealedKeyError::Memory)?;
    Ok(format!("{head}sealed {}\n", digits(&seed)))
}

/// Whether a text needs a passphrase.
#[must_use]
pub fn is_sealed(text: &str) -> bool {
    text.starts_with(HEADING)
}

/// Reads the key from the output of [`seal`], or from the plain file in `identity/`, which needs no passphrase.
pub fn open(text: &str, passphrase: &str) -> Result<NodeSecret, SealedKeyError> {
    if !is_sealed(text) {
        return parse_key(ROOT.heading, text.as_bytes()).ok_or(SealedKeyError::NoKey);
    }
    let (key, cost, salt, head, mut sealed) = read(text).ok_or(SealedKeyError::NoKey)?;
    let opened = cipher(cost, &salt, passphrase)?
        .open_in_place(Nonce::assume_unique_for_key([0; 12]), Aad::from(head.as_bytes()), &mut sealed)
        .map_err(|_| SealedKeyError::Passphrase)?;
    let secret = NodeSecret::from_seed((&*opened).try_into().map_err(|_| SealedKeyError::NoKey)?);
    if secret.key() == key { Ok(secret) } else { Err(SealedKeyError::NoKey) }
}

type Parts<'a> = (NodeKey, [u32; 3], Vec<u8>, &'a str, Vec<u8>);

fn read(text: &str) -> Option<Parts<'_>> {
    let at = text.rfind("sealed ")?;
    let (head, sealed) = text.split_at(at);
    let mut lines = head.lines().skip(1);
    let key = lines.next()?.strip_prefix("key ")?.parse().ok()?;
    let mut words = lines.next()?.strip_prefix("argon2id ")?.split(' ');
    let mut cost = [0; 3];
    for (place, most) in cost.iter_mut().zip(MOST) {
        *place = words.next()?.parse().ok().filter(|asked| *asked <= most)?;
    }
    let salt = bytes_of(words.next()?)?;
    Some((key, cost, salt, head, bytes_of(sealed.strip_prefix("sealed ")?.trim_end())?))
}

fn cipher([memory, passes, lanes]: [u32; 3], salt: &[u8], passphrase: &str) -> Result<LessSafeKey, SealedKeyError> {
    let params = Params::new(memory, passes, lanes, Some(32)).map_err(|_| SealedKeyError::NoKey)?;
    let mut key = [0; 32];
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into(passphrase.as_bytes(), salt, &mut key)
        .map_err(|_| SealedKeyError::Memory)?;
    Ok(LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).map_err(|_| SealedKeyError::Memory)?))
}

#[cfg(test)]
mod tests {

    use base::os::RealEntropy;

    use super::super::key_text;
    use super::*;

    const CHEAP: [u32; 3] = [64, 1, 1];

    #[test]
    fn the_passphrase_and_nothing_else_opens_a_sealed_key() {
        let secret = NodeSecret::from_seed([5; 32]);
        let text = seal_at(CHEAP, &secret, "correct horse", &RealEntropy).unwrap();
        assert!(is_sealed(&text) && !text.contains(&digits(&secret.seed())), "{text}");
        assert_eq!(open(&text, "correct horse").unwrap().key(), secret.key());
        assert_eq!(open(&text, "correct horsf").unwrap_err(), SealedKeyError::Passphrase);
        assert_ne!(seal_at(CHEAP, &secret, "correct horse", &RealEntropy).unwrap(), text, "each has a salt of its own");
        let other = text.replace(&secret.key().to_string(), &NodeSecret::from_seed([6; 32]).key().to_string());
        assert_eq!(open(&other, "correct horse").unwrap_err(), SealedKeyError::Passphrase);
        for cut in (0..text.len() - 1).step_by(9) {
            open(&text[..cut], "correct horse").unwrap_err();
        }
        let dear = text.replace("argon2id 64 ", "argon2id 99999999 ");
        assert_eq!(open(&dear, "correct horse").unwrap_err(), SealedKeyError::NoKey, "nobody has us fill the memory");
        assert_eq!(seal(&secret, "short", &RealEntropy).unwrap_err(), SealedKeyError::Short);
        assert_eq!(open(&key_text(ROOT.heading, &secret), "").unwrap().key(), secret.key(), "a plain one opens itself");
    }
}
