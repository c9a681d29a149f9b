//! A session's state and its sidecar file.
//!
//! The session's one writer writes the sidecar and never syncs it, since it only has to survive kill -9. It holds one
//! or two records, and the last complete one counts. Each ends in its BLAKE3 hash, so a partial record is ignored.

use std::sync::Arc;

use protocol::tree::TreeState;
use protocol::{Algorithm, Digest, Hasher, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use super::session::{NewUpload, SessionInfo, UploadId};
use super::write_behind::BackgroundSync;
use crate::hasher::BlobHasher;

/// The sidecar format. A session in another format is discarded.
const FORMAT: u8 = 1;

/// The origin of the session's file, with the hash of its bytes up to the checkpoint.
#[derive(Clone, Debug)]
pub(super) enum Origin {
    /// This process made it, or will.
    Ours(BlobHasher),
    /// An earlier process created it. A power cut may have lost part of it, and it may be a hard link to a blob
    /// committed just before the crash. It is reread and rehashed, and never written to.
    Earlier(Digest),
}

impl Origin {
    fn digest(&self) -> Digest {
        match self {
            Self::Ours(hash) => hash.clone().finish(),
            Self::Earlier(digest) => *digest,
        }
    }
}

/// A session as of its last checkpoint.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) info: SessionInfo,
    pub(super) algorithm: Algorithm,
    /// State of the tree at the last boundary before `info.offset`.
    pub(super) tree: TreeState,
    pub(super) origin: Origin,
    /// Shared by all checkpoints of the session.
    pub(super) sync: Arc<BackgroundSync>,
}

#[derive(Serialize, Deserialize)]
struct Sidecar {
    format: u8,
    principal: Arc<str>,
    repository: RepositoryName,
    algorithm: String,
    offset: u64,
    created: Timestamp,
    expires: Timestamp,
    /// The hash of the bytes up to `offset`. Versions before 0.4.0 wrote the state of a [`Hasher`], which is longer.
    hash: Vec<u8>,
    tree: TreeState,
}

impl Sidecar {
    /// Parses the complete record at the start of `bytes`, and returns it with the rest.
    fn take(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (sidecar, sealed) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        let (seal, rest) = sealed.split_first_chunk::<32>()?;
        (blake3::hash(&bytes[..bytes.len() - sealed.len()]) == *seal && sidecar.format == FORMAT)
            .then_some((sidecar, rest))
    }
}

impl Record {
    /// Creates an empty session.
    pub(super) fn new(id: UploadId, begin: NewUpload, created: Timestamp, expires: Timestamp) -> Self {
        let NewUpload { principal, repository, algorithm } = begin;
        let info = SessionInfo { id, principal, repository, offset: 0, created, expires };
        let tree = TreeState { groups: 0, stack: Vec::new() };
        Self { info, algorithm, tree, origin: Origin::Ours(BlobHasher::new(algorithm)), sync: Arc::default() }
    }

    /// The sidecar's content.
    pub(super) fn encode(&self) -> Result<Vec<u8>, postcard::Error> {
        let mut bytes = postcard::to_stdvec(&Sidecar {
            format: FORMAT,
            principal: Arc::clone(&self.info.principal),
            repository: self.info.repository.clone(),
            algorithm: self.algorithm.as_str().into(),
            offset: self.info.offset,
            created: self.info.created,
            expires: self.info.expires,
            hash: self.origin.digest().hash().to_vec(),
            tree: self.tree.clone(),
        })?;
        let seal = blake3::hash(&bytes);
        bytes.extend_from_slice(seal.as_bytes());
        Ok(bytes)
    }

    /// Decodes a sidecar that an earlier process wrote. Returns `None` unless it is complete and in this format.
    pub(super) fn decode(id: UploadId, bytes: &[u8]) -> Option<Self> {
        let (first, rest) = Sidecar::take(bytes)?;
        let sidecar = Sidecar::take(rest).map_or(first, |(second, _)| second);
        let algorithm = sidecar.algorithm.parse().ok()?;
        let Sidecar { principal, repository, offset, created, expires, hash, tree, .. } = sidecar;
        let info = SessionInfo { id, principal, repository, offset, created, expires };
        let digest = Digest::from_hash(algorithm, &hash)
            .ok()
            .or_else(|| Hasher::restore(algorithm, &hash).map(Hasher::finish))?;
        // An empty session has nothing to take over: its file is made anew.
        let origin = if offset == 0 { Origin::Ours(BlobHasher::new(algorithm)) } else { Origin::Earlier(digest) };
        Some(Self { info, algorithm, tree, origin, sync: Arc::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sidecar_with_a_hash_state_gives_its_digest() {
        let id: UploadId = "0123456789abcdef0123456789abcdef".parse().unwrap();
        for algorithm in Algorithm::ALL {
            let begin = NewUpload { principal: "alice".into(), repository: "a/b".parse().unwrap(), algorithm };
            let empty = Record::new(id.clone(), begin, Timestamp(5), Timestamp(9)).encode().unwrap();
            let mut hasher = Hasher::new(algorithm);
            hasher.update(b"begun");
            let sidecar = Sidecar { offset: 5, hash: hasher.save(), ..Sidecar::take(&empty).unwrap().0 };
            let bytes = postcard::to_stdvec(&sidecar).unwrap();
            let back = Record::decode(id.clone(), &[&bytes[..], blake3::hash(&bytes).as_bytes()].concat()).unwrap();
            assert!(matches!(back.origin, Origin::Earlier(digest) if digest == Digest::of(algorithm, b"begun")));
        }
    }

    #[test]
    fn a_sidecar_is_read_back_whole_or_not_at_all() {
        let id: UploadId = "0123456789abcdef0123456789abcdef".parse().unwrap();
        let begin =
            NewUpload { principal: "alice".into(), repository: "a/b".parse().unwrap(), algorithm: Algorithm::Sha512 };
        let mut record = Record::new(id.clone(), begin, Timestamp(5), Timestamp(9));
        record.info.offset = 70_000;
        record.tree = TreeState { groups: 1, stack: vec![[7; 32]] };
        let bytes = record.encode().unwrap();
        let back = Record::decode(id.clone(), &bytes).unwrap();
        assert_eq!((&back.info, back.algorithm, &back.tree), (&record.info, Algorithm::Sha512, &record.tree));
        assert!(matches!(back.origin, Origin::Earlier(digest) if digest == record.origin.digest()));
        for end in 0..bytes.len() {
            assert!(Record::decode(id.clone(), &bytes[..end]).is_none());
        }
        record.info.offset = 80_000;
        let both = [bytes.clone(), record.encode().unwrap()].concat();
        for end in bytes.len()..=both.len() {
            let offset = Record::decode(id.clone(), &both[..end]).unwrap().info.offset;
            assert_eq!(offset, if end == both.len() { 80_000 } else { 70_000 });
        }
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 1;
            assert!(Record::decode(id.clone(), &bad).is_none(), "{at}");
        }
    }
}
