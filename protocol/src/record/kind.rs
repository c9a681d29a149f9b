//! What a record may speak about, and what its author needs for it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Digest, RepositoryName, Tag};

/// Most bytes of a key: a repository name, a tag and what separates them fit twice.
pub const MAX_KEY: usize = 1024;

/// What a record speaks about. Numbers this version does not know are kept and handed on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordKind(pub u16);

/// What a grant can allow its holder to do to a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum GrantAction {
    /// Receive and serve.
    Hold,
    /// Write manifests.
    Push,
    /// Write tags.
    Tag,
    /// Delete tags and manifests.
    Delete,
    /// Tell what an upstream's tag names.
    Observe,
    /// Tell what a scan found.
    Scan,
    /// Write projects, members, policies, denials.
    Administer,
    /// Grant, revoke, endorse.
    Issue,
}

impl RecordKind {
    /// Whether it goes ahead of all others: what ends a right must not wait behind what somebody pushes.
    #[must_use]
    pub const fn is_urgent(self) -> bool {
        matches!(self, Self::REVOCATION | Self::SUSPENSION | Self::DENIAL)
    }

    /// Whether concurrent versions are shown to people. Two pushes of a manifest say the same, and what sites observed
    /// or wait for needs no decision.
    #[must_use]
    pub const fn can_conflict(self) -> bool {
        !matches!(
            self,
            Self::MANIFEST
                | Self::UPSTREAM_TAG
                | Self::VERDICT
                | Self::SCAN_EPOCH
                | Self::HELD_TAG
                | Self::CONFIRMATION
                | Self::ISSUER_KEYS
        )
    }
}

impl fmt::Display for RecordKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "kind {}", self.0),
        }
    }
}

impl fmt::Debug for RecordKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// What a record speaks about within its scope and kind: at most [`MAX_KEY`] bytes. Versions of one key follow and
/// contradict each other; versions of two never do.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordKey(Vec<u8>);

impl RecordKey {
    /// The key of what a scope has one of: its project, the rules version.
    #[must_use]
    pub const fn single() -> Self {
        Self(Vec::new())
    }

    /// A key from raw bytes; `None` when there are too many.
    #[must_use]
    pub fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        (bytes.len() <= MAX_KEY).then_some(Self(bytes))
    }

    /// A key of a name: of a member, a robot, a policy. Cut at [`MAX_KEY`] bytes, which no valid name reaches.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self(name.as_bytes().iter().copied().take(MAX_KEY).collect())
    }

    /// The key of a hash: of the node or record spoken about.
    #[must_use]
    pub fn hash(hash: &[u8; 32]) -> Self {
        Self(hash.to_vec())
    }

    /// The key of a tag.
    #[must_use]
    pub fn tag(repository: &RepositoryName, tag: &Tag) -> Self {
        Self::below(repository, tag.as_str().as_bytes())
    }

    /// The key of a manifest.
    #[must_use]
    pub fn manifest(repository: &RepositoryName, digest: &Digest) -> Self {
        Self::below(repository, &digest.to_key())
    }

    /// No repository name contains a zero byte, so the first one separates.
    fn below(repository: &RepositoryName, rest: &[u8]) -> Self {
        let name = repository.as_str().as_bytes();
        let mut key = Vec::with_capacity(name.len() + 1 + rest.len());
        key.extend_from_slice(name);
        key.push(0);
        key.extend_from_slice(rest);
        Self(key)
    }

    /// The repository and the tag; `None` when it is no key of a tag.
    #[must_use]
    pub fn as_tag(&self) -> Option<(RepositoryName, Tag)> {
        let (repository, tag) = self.split()?;
        Some((repository, std::str::from_utf8(tag).ok()?.parse().ok()?))
    }

    /// The repository and the digest; `None` when it is no key of a manifest.
    #[must_use]
    pub fn as_manifest(&self) -> Option<(RepositoryName, Digest)> {
        let (repository, digest) = self.split()?;
        Some((repository, Digest::from_key(digest)?))
    }

    fn split(&self) -> Option<(RepositoryName, &[u8])> {
        let at = self.0.iter().position(|&byte| byte == 0)?;
        let text = std::str::from_utf8(&self.0[..at]).ok()?;
        let name: RepositoryName = text.parse().ok()?;
        // Names are read in docker's short form, too: a second key of the same tag would be a topic beside it.
        (name.as_str() == text).then_some((name, &self.0[at + 1..]))
    }

    /// The bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for RecordKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_read_back_as_what_they_were_made_of() {
        let repository: RepositoryName = "library/app".parse().unwrap();
        let (tag, digest): (Tag, Digest) = ("v1".parse().unwrap(), Digest::sha256(b"x"));
        assert_eq!(RecordKey::tag(&repository, &tag).as_tag(), Some((repository.clone(), tag)));
        assert_eq!(RecordKey::manifest(&repository, &digest).as_manifest(), Some((repository, digest)));
        assert_eq!(RecordKey::named("x").as_tag(), None);
        assert!(RecordKey::from_bytes(vec![0; MAX_KEY + 1]).is_none());
    }

    #[test]
    fn a_tag_has_one_key() {
        let short = RecordKey::from_bytes(b"app\0v1".to_vec()).unwrap();
        assert_eq!(short.as_tag(), None, "the key of library/app:v1 says so in full");
        assert!(RecordKey::from_bytes(b"library/app\0v1".to_vec()).unwrap().as_tag().is_some());
    }

    #[test]
    fn kinds_have_names_and_unknown_ones_show_their_number() {
        assert_eq!(RecordKind::TAG.to_string(), "tag");
        assert_eq!(RecordKind(999).to_string(), "kind 999");
        assert!(RecordKind::CUT.is_known() && !RecordKind(999).is_known());
        assert_eq!(RecordKind(999).action(), None);
    }
}
