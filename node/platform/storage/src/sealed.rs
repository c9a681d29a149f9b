//! Seals the secrets in the metadata under a key derived from the node's signing key. That key is in a separate file,
//! so a copy of the metadata alone reveals nothing.

use std::fmt;

use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::Entropy;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// The key derivation context.
const CONTEXT: &str = "portolan secrets kept by a node 1";

/// Seals and opens secrets. Its debug output hides the key.
#[derive(Clone)]
pub struct Sealer([u8; 32]);

impl fmt::Debug for Sealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sealer")
    }
}

impl Sealer {
    /// Derives the sealer from a node's signing key.
    #[must_use]
    pub fn of(secret: &NodeSecret) -> Self {
        Self(blake3::derive_key(CONTEXT, &secret.seed()))
    }

    /// Seals a secret so that only the holder of another key opens it, by an X25519 exchange with a key that is used once.
    #[must_use]
    pub fn seal_for(recipient: &NodeKey, entropy: &dyn Entropy, purpose: &str, secret: &[u8]) -> Option<Vec<u8>> {
        let mut seed = [0; 32];
        entropy.fill(&mut seed);
        let sender = NodeSecret::from_seed(seed);
        let sealed =
            Self::between(sender.shared_secret(recipient)?, &sender.key(), recipient).seal(entropy, purpose, secret)?;
        Some([&sender.key().0[..], &sealed].concat())
    }

    /// Opens what [`Sealer::seal_for`] made.
    #[must_use]
    pub fn open_as(recipient: &NodeSecret, purpose: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (sender, sealed) = sealed.split_first_chunk().map(|(key, rest)| (NodeKey(*key), rest))?;
        Self::between(recipient.shared_secret(&sender)?, &sender, &recipient.key()).open(purpose, sealed)
    }

    fn between(shared: [u8; 32], sender: &NodeKey, recipient: &NodeKey) -> Self {
        Self(blake3::derive_key("portolan secrets sealed for a key 1", [shared, sender.0, recipient.0].as_flattened()))
    }

    fn key(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&CHACHA20_POLY1305, &self.0).ok().map(LessSafeKey::new)
    }

    /// Seals a secret so that it opens only for the same purpose. Returns `None` if the cipher rejects the input, as it
    /// does for many gigabytes.
    #[must_use]
    pub fn seal(&self, entropy: &dyn Entropy, purpose: &str, secret: &[u8]) -> Option<Vec<u8>> {
        let mut nonce = [0; NONCE_LEN];
        entropy.fill(&mut nonce);
        let mut sealed = secret.to_vec();
        let aad = Aad::from(purpose.as_bytes());
        self.key()?.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut sealed).ok()?;
        Some([&nonce[..], &sealed].concat())
    }

    /// Opens what [`Sealer::seal`] made; `None` for anything else, and for another purpose.
    #[must_use]
    pub fn open(&self, purpose: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk::<NONCE_LEN>()?;
        let mut rest = rest.to_vec();
        let aad = Aad::from(purpose.as_bytes());
        let open = self.key()?.open_in_place(Nonce::assume_unique_for_key(*nonce), aad, &mut rest).ok()?;
        Some(open.to_vec())
    }
}

#[cfg(test)]
mod tests {

    use base::os::RealEntropy;

    use super::*;

    #[test]
    fn a_secret_opens_for_its_node_and_its_purpose_alone() {
        let [ours, other] = [1, 2].map(|seed| Sealer::of(&NodeSecret::from_seed([seed; 32])));
        let sealed = ours.seal(&RealEntropy, "https://reg.example", b"pa55").unwrap();
        assert!(!sealed.windows(4).any(|part| part == b"pa55"));
        assert_eq!(ours.open("https://reg.example", &sealed).as_deref(), Some(&b"pa55"[..]));
        assert_eq!(ours.open("https://evil.example", &sealed), None);
        assert_eq!(other.open("https://reg.example", &sealed), None);
        assert_eq!(ours.open("https://reg.example", &sealed[..sealed.len() - 1]), None);
        assert_eq!(ours.open("https://reg.example", b"short"), None);
        assert_ne!(ours.seal(&RealEntropy, "", b"pa55"), ours.seal(&RealEntropy, "", b"pa55"));
    }
}
