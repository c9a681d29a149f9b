//! A session's state and its sidecar file.
//!
//! The session's one writer writes the sidecar and never syncs it, since it only has to survive kill -9. It holds one
//! or two records, and the last complete one counts. Each ends in its BLAKE3 hash, so a partial record is ignored.

use std::sync::Arc;

use protocol::tree::TreeState;
use protocol::{Algorithm, Hasher, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use super::session::{NewUpload, SessionInfo, UploadId};
use super::write_behind::BackgroundSync;

/// The sidecar format. A session in another format is discarded.
const FORMAT: u8 = 1;

/// The origin of the session's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// This process made it, or will.
    Ours,
    /// An earlier process created it. A power cut may have lost part of it, and it may be a hard link to a blob
    /// committed just before the crash. It is reread and rehashed, and never written to.
    Earlier,
}

/// A session as of its last checkpoint.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) info: SessionInfo,
    pub(super) algorithm: Algorithm,
    /// State of the running hash at `info.offset`.
    pub(super) hash: Vec<u8>,
    /// State of the tree at the last boundary before it.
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
        let hash = Hasher::new(algorithm).save();
        let tree = TreeState { groups: 0, stack: Vec::new() };
        Self { info, algorithm, hash, tree, origin: Origin::Ours, sync: Arc::default() }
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
            hash: self.hash.clone(),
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
        Hasher::restore(algorithm, &sidecar.hash)?;
        let Sidecar { principal, repository, offset, created, expires, hash, tree, .. } = sidecar;
        let info = SessionInfo { id, principal, repository, offset, created, expires };
        Some(Self { info, algorithm, hash, tree, origin: Origin::Earlier, sync: Arc::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!((&back.info, &back.hash, &back.tree), (&record.info, &record.hash, &record.tree));
        assert_eq!((back.algorithm, back.origin), (Algorithm::Sha512, Origin::Earlier));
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
