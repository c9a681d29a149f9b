//! Signed statements of a site, as they travel in messages.

use serde::{Deserialize, Serialize};

use crate::canonical;
use crate::identity::{self, NodeKey, NodeSecret, Signature};

/// A statement and its signature. It is unauthenticated until [`SignedStatement::is_by`] returns `true`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedStatement<T> {
    /// The statement.
    pub said: T,
    // In halves: serde knows arrays up to 32.
    signature: [[u8; 32]; 2],
}

impl<T: Serialize> SignedStatement<T> {
    /// Signs a statement. The context identifies its kind, so that no kind can pass for another.
    #[must_use]
    pub fn new(said: T, context: &'static str, secret: &NodeSecret) -> Self {
        let Signature(bytes) = secret.sign(&digest(&said, context));
        let mut signature = [[0; 32]; 2];
        for (half, part) in signature.iter_mut().zip(bytes.chunks_exact(32)) {
            half.copy_from_slice(part);
        }
        Self { said, signature }
    }

    /// Whether `site` signed the statement in this context.
    #[must_use]
    pub fn is_by(&self, site: &NodeKey, context: &'static str) -> bool {
        let mut bytes = [0; 64];
        for (part, half) in bytes.chunks_exact_mut(32).zip(&self.signature) {
            part.copy_from_slice(half);
        }
        identity::verify(site, &digest(&self.said, context), &Signature(bytes))
    }
}

fn digest<T: Serialize>(said: &T, context: &'static str) -> [u8; 32] {
    blake3::derive_key(context, &canonical::encode(said))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_holds_for_its_words_its_context_and_its_author_only() {
        let [secret, other] = [1, 2].map(|n| NodeSecret::from_seed([n; 32]));
        let signed = SignedStatement::new(7_u64, "a", &secret);
        assert!(signed.is_by(&secret.key(), "a"));
        assert!(!signed.is_by(&secret.key(), "b"));
        assert!(!signed.is_by(&other.key(), "a"));
        assert!(!SignedStatement { said: 8, ..signed.clone() }.is_by(&secret.key(), "a"));
        let read: SignedStatement<u64> = canonical::decode(&canonical::encode(&signed)).unwrap();
        assert_eq!(read, signed);
    }
}
