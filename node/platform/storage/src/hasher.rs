//! The hash of blob contents.

use std::fmt;

use protocol::{Algorithm, Digest};
use ring::digest::{Context, SHA256, SHA512};

/// An incremental hash. Unlike [`protocol::Hasher`], it has vector code for processors without SHA instructions.
#[derive(Clone)]
pub(crate) struct BlobHasher(Algorithm, Context);

impl BlobHasher {
    pub(crate) fn new(algorithm: Algorithm) -> Self {
        let function = match algorithm {
            Algorithm::Sha256 => &SHA256,
            Algorithm::Sha512 => &SHA512,
        };
        Self(algorithm, Context::new(function))
    }

    pub(crate) const fn algorithm(&self) -> Algorithm {
        self.0
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.1.update(bytes);
    }

    /// Returns the digest of all input.
    #[expect(clippy::expect_used, reason = "`new` pairs each algorithm with its function")]
    pub(crate) fn finish(self) -> Digest {
        Digest::from_hash(self.0, self.1.finish().as_ref()).expect("a hash of the algorithm's length")
    }
}

impl fmt::Debug for BlobHasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlobHasher({})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_agrees_with_the_protocol(pieces: Vec<Vec<u8>>) {
            for algorithm in Algorithm::ALL {
                let mut hasher = BlobHasher::new(algorithm);
                for piece in &pieces {
                    hasher.update(piece);
                }
                prop_assert_eq!(hasher.finish(), Digest::of(algorithm, &pieces.concat()));
            }
        }
    }
}
