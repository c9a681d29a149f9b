//! An in-memory cache of manifests recently verified against their digests, so that a pull of a popular one reads,
//! hashes and parses nothing.
//!
//! State: [`Verified`] owns them, up to a byte limit. It does not track which repositories have them, so the caller
//! must check that in the store first.

use std::collections::HashMap;
use std::sync::Arc;

use base::cost::Mutex;
use protocol::{Digest, Manifest, MediaType};
use storage::meta::StoredManifest;

use crate::manifests::parts;

/// The limit on the cache's estimated size, in bytes.
const MOST: usize = 16 << 20;
/// The overhead of an entry besides its bytes, and of each of its parts.
const EACH: usize = 256;

/// A manifest that matches its digest.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) manifest: StoredManifest,
    /// Its parts, with their sizes.
    pub(super) parts: Vec<(Digest, u64)>,
    /// Its subject.
    pub(super) subject: Option<Digest>,
    /// Its artifact type, or the media type of its config.
    pub(super) artifact_type: Option<MediaType>,
}

impl Read {
    /// Wraps a manifest that the caller has verified against its digest.
    pub(crate) fn of(manifest: StoredManifest, parsed: &Manifest) -> Self {
        let (subject, artifact_type) =
            (parsed.subject().map(|subject| subject.digest), parsed.artifact_type().cloned());
        Self { manifest, parts: parts(parsed), subject, artifact_type }
    }

    /// Its length in bytes.
    pub(crate) const fn size(&self) -> u64 {
        self.manifest.bytes.len() as u64
    }

    const fn cost(&self) -> usize {
        self.manifest.bytes.len() + (self.parts.len() + 1) * EACH
    }
}

/// Two generations of entries: recently used and older. When the cache is full, the older is dropped as a whole.
#[derive(Debug, Default)]
struct Halves {
    young: HashMap<Digest, Arc<Read>>,
    old: HashMap<Digest, Arc<Read>>,
    /// The bytes of the young generation.
    bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Verified(Mutex<Halves>);

impl Verified {
    pub(super) fn get(&self, digest: &Digest) -> Option<Arc<Read>> {
        let mut halves = self.0.lock();
        if let Some(read) = halves.young.get(digest) {
            return Some(Arc::clone(read));
        }
        let read = halves.old.remove(digest)?;
        halves.keep(Arc::clone(&read));
        Some(read)
    }

    pub(super) fn keep(&self, read: Arc<Read>) {
        self.0.lock().keep(read);
    }
}

impl Halves {
    fn keep(&mut self, read: Arc<Read>) {
        let cost = read.cost();
        if cost > MOST / 2 {
            return;
        }
        if self.bytes + cost > MOST / 2 {
            self.old = std::mem::take(&mut self.young);
            self.bytes = 0;
        }
        if self.young.insert(read.manifest.digest, read).is_none() {
            self.bytes += cost;
        }
    }
}

#[cfg(test)]
mod tests {

    use bytes::Bytes;

    use super::*;

    fn manifest(n: u32, len: usize) -> Arc<Read> {
        let bytes = Bytes::from(vec![b' '; len]);
        let media_type = protocol::media_type::OCI_INDEX.parse().unwrap();
        let manifest = StoredManifest { digest: Digest::sha256(&n.to_be_bytes()), media_type, bytes };
        Arc::new(Read { manifest, parts: Vec::new(), subject: None, artifact_type: None })
    }

    #[test]
    fn what_is_wanted_stays_and_memory_is_bounded() {
        let (verified, popular) = (Verified::default(), manifest(0, 10));
        verified.keep(Arc::clone(&popular));
        for n in 1..200 {
            verified.keep(manifest(n, 1 << 20));
            assert_eq!(verified.get(&popular.manifest.digest), Some(Arc::clone(&popular)), "{n}");
            let halves = verified.0.lock();
            let all: usize = halves.young.values().chain(halves.old.values()).map(|read| read.cost()).sum();
            assert!(all <= MOST, "{all}");
        }
        assert_eq!(verified.get(&manifest(1, 0).manifest.digest), None);
        verified.keep(manifest(999, MOST));
        assert_eq!(verified.get(&manifest(999, 0).manifest.digest), None, "one alone does not take all the room");
    }
}
