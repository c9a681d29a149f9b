//! Benchmark data: seeded pseudo-random bytes, which can't be compressed or stored sparsely. The blobs of a [`Source`]
//! share its long prefix and differ in their last bytes, so a run makes hundreds of distinct large blobs but generates
//! and hashes the prefix once.

use std::sync::Arc;

use protocol::digest::{Algorithm, Digest, Hasher};
use serde_json::json;

/// Media type of the manifests pushed.
pub(crate) const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// The number of unique bytes at the end of each blob.
const TAIL: usize = 16;
/// The first bytes of a zstd frame.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// Distinct blobs of one length.
pub(crate) struct Source {
    base: Arc<[u8]>,
    hasher: Hasher,
    next: u64,
    seed: u64,
}

/// A blob: the shared prefix, then a unique tail.
#[derive(Clone)]
pub(crate) struct Blob {
    base: Arc<[u8]>,
    tail: Vec<u8>,
    /// Its digest.
    pub(crate) digest: Digest,
}

impl Source {
    /// A source of blobs of `len` bytes, the same ones for the same `seed` and `len`.
    pub(crate) fn new(seed: u64, len: usize) -> Self {
        Self::starting_with(&[], seed, len)
    }

    /// The same, with `prefix` in place of the first bytes.
    pub(crate) fn starting_with(prefix: &[u8], seed: u64, len: usize) -> Self {
        let mut bytes = vec![0; len.saturating_sub(TAIL)];
        blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
        for (byte, wanted) in bytes.iter_mut().zip(prefix) {
            *byte = *wanted;
        }
        let mut hasher = Hasher::new(Algorithm::Sha256);
        hasher.update(&bytes);
        Self { base: bytes.into(), hasher, next: 0, seed }
    }

    /// The next blob, unlike all before it.
    pub(crate) fn blob(&mut self) -> Blob {
        let mut tail = [0; TAIL];
        tail[..8].copy_from_slice(&self.seed.to_le_bytes());
        tail[8..].copy_from_slice(&self.next.to_le_bytes());
        self.next += 1;
        let mut hasher = self.hasher.clone();
        hasher.update(&tail);
        Blob { base: Arc::clone(&self.base), tail: tail.to_vec(), digest: hasher.finish() }
    }

    /// The next `count` blobs.
    pub(crate) fn blobs(&mut self, count: usize) -> Vec<Blob> {
        (0..count).map(|_| self.blob()).collect()
    }
}

impl Blob {
    /// A blob of exactly these bytes.
    pub(crate) fn of(bytes: Vec<u8>) -> Self {
        Self { digest: Digest::sha256(&bytes), base: bytes.into(), tail: Vec::new() }
    }

    /// The bytes, in two pieces.
    pub(crate) fn parts(&self) -> [&[u8]; 2] {
        [&self.base, &self.tail]
    }

    /// Whether the blob has these bytes at this offset.
    pub(crate) fn has_at(&self, offset: usize, bytes: &[u8]) -> bool {
        let (front, back) = bytes.split_at(self.base.len().saturating_sub(offset).min(bytes.len()));
        let in_tail = self.tail.get(offset.saturating_sub(self.base.len())..);
        self.base[offset.min(self.base.len())..].starts_with(front)
            && in_tail.is_some_and(|tail| tail.starts_with(back))
    }

    /// The length in bytes.
    pub(crate) fn len(&self) -> u64 {
        (self.base.len() + self.tail.len()) as u64
    }
}

/// An image, ready to be pushed.
#[derive(Clone)]
pub(crate) struct Image {
    /// Its layers, then its configuration.
    pub(crate) blobs: Vec<Blob>,
    /// The manifest's bytes.
    pub(crate) manifest: Vec<u8>,
}

impl Image {
    /// An image of these layers.
    pub(crate) fn over(layers: Vec<Blob>) -> Self {
        let diff_ids: Vec<_> = layers.iter().map(|layer| layer.digest).collect();
        let config = json!({
            "architecture": "amd64",
            "os": "linux",
            "rootfs": { "type": "layers", "diff_ids": diff_ids },
        });
        let config = Blob::of(config.to_string().into_bytes());
        let descriptor = |kind: &str, blob: &Blob| {
            json!({
                "mediaType": format!("application/vnd.oci.image.{kind}"),
                "digest": blob.digest,
                "size": blob.len(),
            })
        };
        let layer_descriptor = |layer: &Blob| {
            descriptor(if layer.has_at(0, &ZSTD_MAGIC) { "layer.v1.tar+zstd" } else { "layer.v1.tar+gzip" }, layer)
        };
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": descriptor("config.v1+json", &config),
            "layers": layers.iter().map(layer_descriptor).collect::<Vec<_>>(),
        });
        let blobs = layers.into_iter().chain(std::iter::once(config)).collect();
        Self { blobs, manifest: manifest.to_string().into_bytes() }
    }

    /// The manifest's digest.
    pub(crate) fn digest(&self) -> Digest {
        Digest::sha256(&self.manifest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blob_carries_the_digest_of_its_bytes_and_no_two_are_alike() {
        let mut source = Source::new(7, 1000);
        let (first, second) = (source.blob(), source.blob());
        assert_ne!(first.digest, second.digest);
        assert_eq!(first.len(), 1000);
        assert_eq!(Digest::sha256(&first.parts().concat()), first.digest);
        assert_eq!(Source::new(7, 1000).blob().digest, first.digest);
        let bytes = first.parts().concat();
        assert!([0, 500, 990].into_iter().all(|at| first.has_at(at, &bytes[at..]) && !second.has_at(at, &bytes[at..])));
        assert!(first.has_at(7, &bytes[7..20]) && !first.has_at(8, &bytes[7..20]) && !first.has_at(1000, &[0]));
    }
}
