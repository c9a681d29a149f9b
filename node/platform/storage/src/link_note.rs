//! The note of a pushed blob's link: an empty file beside the blob, whose name has all that the link needs.
//!
//! One sync of the directory makes both names durable, so the answer to a push need not wait for the metadata.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::record::ScopeId;
use protocol::{ContentRoot, Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

/// The start of a note's name. Another encoding needs another prefix.
pub(crate) const PREFIX: &str = "link-";

/// The longest file name on Linux. It has room for a repository name of 70 bytes, or 38 with SHA-512.
const MAX_NAME: usize = 255;

/// The content of a note's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NotedLink {
    pub(crate) pushed: Timestamp,
    /// The number that tells two pushes of one blob in one millisecond apart.
    pub(crate) nonce: [u8; 8],
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    pub(crate) root: ContentRoot,
    pub(crate) project: ScopeId,
    pub(crate) repository: RepositoryName,
}

/// A link, and the file name that encodes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LinkNote {
    pub(crate) name: String,
    pub(crate) link: NotedLink,
}

impl LinkNote {
    /// Returns `None` if the link does not fit into a file name.
    pub(crate) fn new(link: NotedLink) -> Option<Self> {
        let name = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(postcard::to_stdvec(&link).ok()?));
        (name.len() <= MAX_NAME).then_some(Self { name, link })
    }

    /// Returns `None` for any other name.
    pub(crate) fn parse(name: String) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(name.strip_prefix(PREFIX)?).ok()?;
        let link = postcard::from_bytes(&bytes).ok()?;
        Some(Self { name, link })
    }
}

#[cfg(test)]
mod tests {
    use protocol::Algorithm;

    use super::*;

    #[test]
    fn note_is_read_back_up_to_the_stated_length_of_a_repository() {
        for (algorithm, longest) in [(Algorithm::Sha256, 70), (Algorithm::Sha512, 38)] {
            let note = |len: usize| {
                LinkNote::new(NotedLink {
                    pushed: Timestamp(1_800_000_000_000),
                    nonce: [1; 8],
                    digest: Digest::of(algorithm, b"layer"),
                    size: 100 << 20,
                    root: ContentRoot([2; 32]),
                    project: ScopeId([3; 32]),
                    repository: format!("a/{}", "b".repeat(len - 2)).parse().unwrap(),
                })
            };
            let fitting = note(longest).unwrap();
            assert_eq!(LinkNote::parse(fitting.name.clone()).as_ref(), Some(&fitting));
            assert_eq!(LinkNote::parse(fitting.name[..200].into()), None);
            assert_eq!(note(longest + 1), None);
        }
    }
}
