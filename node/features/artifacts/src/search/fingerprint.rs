//! Fingerprints of the texts in manifests and configurations. With them, a search skips most artifacts that an earlier
//! one has read. Content never changes under its digest, so they need no invalidation.

use std::collections::HashMap;
use std::hash::BuildHasher as _;

use base::cost::Mutex;
use protocol::{Digest, RepositoryName};

/// The most fingerprints that are kept, in about 10 MB.
const MAX_KEPT: usize = 2 * content::MAX_LOOKED;

/// A Bloom filter of the trigrams of some texts in lower case.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fingerprint([u64; 8]);

impl Fingerprint {
    pub(super) fn of(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut bits = [0; 8];
        for text in texts {
            for three in text.as_ref().to_lowercase().as_bytes().windows(3) {
                let bit = u32::from_le_bytes([three[0], three[1], three[2], 0]).wrapping_mul(0x9e37_79b1) >> 23;
                bits[bit as usize / 64] |= 1 << (bit % 64);
            }
        }
        Self(bits)
    }

    /// Whether its texts may contain those of `parts`. `false` is certain.
    pub(super) fn may_contain(&self, parts: &Self) -> bool {
        self.0.iter().zip(parts.0).all(|(own, needed)| own & needed == needed)
    }
}

/// Fingerprints by repository and digest, so that a search learns nothing from a copy in a hidden repository.
#[derive(Debug, Default)]
pub(crate) struct Fingerprints(Mutex<HashMap<u64, Fingerprint>>);

impl Fingerprints {
    pub(super) fn get(&self, name: &RepositoryName, digest: &Digest) -> Option<Fingerprint> {
        let all = self.0.lock();
        all.get(&all.hasher().hash_one((name, digest))).copied()
    }

    pub(super) fn keep(&self, name: &RepositoryName, digest: &Digest, fingerprint: Fingerprint) {
        let mut all = self.0.lock();
        if all.len() >= MAX_KEPT {
            all.clear();
        }
        let key = all.hasher().hash_one((name, digest));
        all.insert(key, fingerprint);
    }
}
