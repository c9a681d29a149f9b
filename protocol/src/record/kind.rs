//! Record kinds and keys, and the permissions that authors need.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Digest, RepositoryName, Tag};

/// The longest key in bytes: room for twice a repository name, a separator and a tag.
pub const MAX_KEY: usize = 1024;

/// The kind of a record. Records of unknown kinds are stored and forwarded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordKind(pub u16);

/// An action on a scope that a grant can permit.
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
    /// Record the target of an upstream tag.
    Observe,
    /// Record scan results.
    Scan,
    /// Write projects, members, policies, denials.
    Administer,
    /// Grant, revoke, endorse.
    Issue,
}

impl RecordKind {
    /// Whether the kind is sent before all others. A record that revokes a right must not queue behind pushes.
    #[must_use]
    pub const fn is_urgent(self) -> bool {
        matches!(self, Self::REVOCATION | Self::SUSPENSION | Self::DENIAL)
    }

    /// Whether cuts affect the kind. The absence of such a record allows nothing, so a peer that passes on a cut and
    /// withholds the newer version gains no access. All sites must agree on this list.
    #[must_use]
    pub const fn ends(self) -> bool {
        matches!(
            self,
            Self::TAG
                | Self::MANIFEST
                | Self::VERDICT
                | Self::SCAN_EPOCH
                | Self::HELD_TAG
                | Self::LABELLED
                | Self::UPSTREAM_TAG
                | Self::CONFIRMATION
                | Self::ISSUER_KEYS
                | Self::RENEWAL
        )
    }

    /// Whether concurrent versions are shown to users as conflicts. Two pushes of a manifest are equivalent, and
    /// observations and pending tags need no decision.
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
                | Self::RENEWAL
                | Self::SEALED_CA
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

/// The subject of a record within its scope and kind, at most [`MAX_KEY`] bytes. Only versions of the same key
/// supersede or conflict with each other.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordKey(Vec<u8>);

impl RecordKey {
    /// The key of a singleton in a scope, such as its project or the rules version.
    #[must_use]
    pub const fn single() -> Self {
        Self(Vec::new())
    }

    /// A key from raw bytes; `None` when there are too many.
    #[must_use]
    pub fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        (bytes.len() <= MAX_KEY).then_some(Self(bytes))
    }

    /// The key for the name of a member, robot or policy. It is truncated at [`MAX_KEY`] bytes, which no valid name
    /// reaches.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self(name.as_bytes().iter().copied().take(MAX_KEY).collect())
    }

    /// The key for the hash of a node or record.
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

    /// Returns the repository and tag, or `None` if this is not a tag key.
    #[must_use]
    pub fn as_tag(&self) -> Option<(RepositoryName, Tag)> {
        let (repository, tag) = self.split()?;
        Some((repository, std::str::from_utf8(tag).ok()?.parse().ok()?))
    }

    /// Returns the repository and digest, or `None` if this is not a manifest key.
    #[must_use]
    pub fn as_manifest(&self) -> Option<(RepositoryName, Digest)> {
        let (repository, digest) = self.split()?;
        Some((repository, Digest::from_key(digest)?))
    }

    fn split(&self) -> Option<(RepositoryName, &[u8])> {
        let at = self.0.iter().position(|&byte| byte == 0)?;
        let text = std::str::from_utf8(&self.0[..at]).ok()?;
        let name: RepositoryName = text.parse().ok()?;
        // Names also parse in Docker's short form. Reject it, or one tag would have two keys and two topics.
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
