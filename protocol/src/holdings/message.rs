//! The messages of the holdings protocol.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::filter::Filter;
use super::{MAX_ASK, MAX_CHANGES, MAX_HAVE, MAX_ITEMS, MAX_MESSAGE, MAX_PAGE};
use crate::identity::NodeKey;
use crate::presence::ProcessLife;
use crate::record::ScopeId;
use crate::signed::SignedStatement;
use crate::{Digest, canonical};

const HEAD: &str = "portolan holdings head 1";
const FILTER: &str = "portolan holdings filter statement 1";

/// A protocol violation by a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A message longer than [`MAX_MESSAGE`].
    #[error("the message is too long")]
    TooLong,
    /// Bytes that do not decode as a message.
    #[error("not a holdings message")]
    Encoding,
    /// Too many entries, or an invalid size.
    #[error("the message exceeds its limits")]
    Bounds,
    /// A statement that the site it names did not sign.
    #[error("a statement is not signed by the site it names")]
    Signature,
    /// Changes or pages that do not add up to the set the site signed.
    #[error("the forwarded data does not match the site's signature")]
    Root,
    /// A filter with so many bits set that it claims everything.
    #[error("a filter claims everything")]
    Filled,
}

/// The state of an image at a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HoldingState {
    /// Partly present and being fetched.
    InProgress,
    /// Fully present.
    Complete,
}

/// The images of a set, by the digest of their manifest.
pub type Images = BTreeMap<Digest, HoldingState>;

/// The identity of a set: its scope and site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Whose {
    /// The scope.
    pub scope: ScopeId,
    /// The site.
    pub site: NodeKey,
}

/// The version of a site's set, ordered by process life and then by number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// The site's process life.
    pub life: ProcessLife,
    /// Its number in that life, from 1.
    pub number: u64,
}

/// A site's signed summary of its set. Deltas and pages are verified against it, whoever forwards them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The scope and site of the set.
    pub whose: Whose,
    /// The version of the set.
    pub version: Version,
    /// The number of images.
    pub count: u32,
    /// The hash of the set.
    pub root: [u8; 32],
}

/// A filter with its owner and version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The scope and site of the blobs.
    pub whose: Whose,
    /// The version of the filter.
    pub version: Version,
    /// The filter of the blobs that the site claims.
    pub filter: Filter,
}

/// The digests of a query that are present.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Have {
    /// Nothing.
    None,
    /// All.
    All,
    /// One bit per digest, lowest bit first.
    Some(Vec<u8>),
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Changes to a set.
    Delta {
        /// The head after the changes.
        head: SignedStatement<Head>,
        /// The number of the version before.
        from: u64,
        /// Changes, ascending by digest.
        changes: Vec<(Digest, Option<HoldingState>)>,
    },
    /// The sets that the sender has. A receiver with an older version requests the set.
    Have(Vec<(Whose, Version)>),
    /// A request for a page of a set.
    Want {
        /// The requested set.
        whose: Whose,
        /// The image after which the page starts.
        after: Option<Digest>,
    },
    /// A part of a set.
    Page {
        /// The head of the whole set.
        head: SignedStatement<Head>,
        /// The image after which the page starts.
        after: Option<Digest>,
        /// The images, ascending. Fewer than [`MAX_PAGE`] marks the last page.
        images: Vec<(Digest, HoldingState)>,
    },
    /// A filter of the blobs that a site may have.
    Filter {
        /// The claim as the site signed it.
        claim: SignedStatement<Claim>,
        /// Whether the filter was forwarded. It is not forwarded again.
        handed_on: bool,
    },
    /// A query for which digests the receiver has.
    Ask {
        /// The query id, which the response repeats.
        id: u32,
        /// The scope to look in.
        scope: ScopeId,
        /// At most [`MAX_ASK`].
        digests: Vec<Digest>,
    },
    /// The response to a query. It names no scope, since the id is enough.
    Answer {
        /// The query id.
        id: u32,
        /// The digests that are present.
        have: Have,
    },
}

impl Head {
    pub(super) fn sign(
        whose: Whose,
        version: Version,
        images: &Images,
        by: &crate::identity::NodeSecret,
    ) -> SignedStatement<Self> {
        let count = u32::try_from(images.len()).unwrap_or(u32::MAX);
        SignedStatement::new(Self { whose, version, count, root: root_of(images) }, HEAD, by)
    }

    /// Whether it is the head of these images.
    pub(super) fn is_of(&self, images: &Images) -> bool {
        images.len() == self.count as usize && root_of(images) == self.root
    }
}

pub(super) fn is_genuine_head(head: &SignedStatement<Head>) -> bool {
    head.is_by(&head.said.whose.site, HEAD)
}

pub(super) fn sign_claim(claim: Claim, by: &crate::identity::NodeSecret) -> SignedStatement<Claim> {
    SignedStatement::new(claim, FILTER, by)
}

pub(super) fn is_genuine_claim(claim: &SignedStatement<Claim>) -> bool {
    claim.is_by(&claim.said.whose.site, FILTER)
}

fn root_of(images: &Images) -> [u8; 32] {
    blake3::derive_key("portolan holdings set 1", &canonical::encode(images))
}

impl Message {
    /// Returns the canonical encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        canonical::encode(self)
    }

    /// Decodes a message without verifying signatures.
    ///
    /// # Errors
    /// [`Fault::TooLong`], [`Fault::Encoding`], [`Fault::Bounds`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Fault> {
        if bytes.len() > MAX_MESSAGE {
            return Err(Fault::TooLong);
        }
        let message: Self = canonical::decode(bytes).map_err(|_| Fault::Encoding)?;
        let fits = match &message {
            Self::Delta { head, changes, .. } => {
                changes.len() <= MAX_CHANGES && head.said.fits() && changes.is_sorted_by(|a, b| a.0 < b.0)
            }
            Self::Have(sets) => sets.len() <= MAX_HAVE,
            Self::Want { .. } => true,
            Self::Page { head, after, images } => {
                images.len() <= MAX_PAGE
                    && head.said.fits()
                    && images.is_sorted_by(|a, b| a.0 < b.0)
                    && images.first().is_none_or(|(first, _)| after.is_none_or(|after| *first > after))
            }
            Self::Filter { claim, .. } => claim.said.filter.is_within_bounds(),
            Self::Ask { digests, .. } => (1..=MAX_ASK).contains(&digests.len()),
            Self::Answer { have, .. } => match have {
                Have::None | Have::All => true,
                Have::Some(bits) => bits.len() <= MAX_ASK / 8,
            },
        };
        if fits { Ok(message) } else { Err(Fault::Bounds) }
    }

    /// Returns every scope that the message mentions. The receiver must be allowed to hold them all.
    #[must_use]
    pub fn speaks_of(&self) -> Vec<ScopeId> {
        match self {
            Self::Delta { head, .. } | Self::Page { head, .. } => vec![head.said.whose.scope],
            Self::Have(sets) => sets.iter().map(|(whose, _)| whose.scope).collect(),
            Self::Want { whose, .. } => vec![whose.scope],
            Self::Filter { claim, .. } => vec![claim.said.whose.scope],
            Self::Ask { scope, .. } => vec![*scope],
            Self::Answer { .. } => Vec::new(),
        }
    }
}

impl Head {
    fn fits(&self) -> bool {
        self.count as usize <= MAX_ITEMS
    }
}
