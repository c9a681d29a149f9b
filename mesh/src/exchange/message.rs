//! The messages of blob exchanges. Pure.

use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::transfer::{ReceiverState, Referral, TransferClass};
use protocol::tree::GROUP;
use protocol::{ContentRoot, Digest, RepositoryName, canonical};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The version of these exchanges.
pub const VERSION: u16 = 1;

/// The maximum length of a requested range in bytes.
pub const MAX_RANGE: u64 = 64 << 20;

/// The maximum number of digests in one query.
pub const MAX_ASKED: usize = 256;

/// The maximum number of sites that a [`FetchOrder`] passes, counting the first.
pub const MAX_HOPS: usize = 4;

/// The prefix of the head of a request for bytes.
pub(super) const RANGE: &[u8] = b"range";

/// The prefix of the head of a query for stored blobs.
pub(super) const HAVE: &[u8] = b"have";

/// The maximum size of a verdict in bytes.
pub(super) const MAX_VERDICT: usize = 192;

/// The maximum size of a query's digest list in bytes.
pub(super) const MAX_LIST: usize = MAX_ASKED * 80 + 8;

/// The head of a request for bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Want {
    pub(super) version: u16,
    pub(super) scope: ScopeId,
    pub(super) digest: Digest,
    /// The requested root; `None` accepts the sender's.
    pub(super) root: Option<ContentRoot>,
    pub(super) offset: u64,
    pub(super) length: u64,
}

impl Want {
    /// Whether the request is valid. An empty range asks only for the verdict.
    pub(super) fn is_sound(&self, terms: &SwarmTerms) -> bool {
        let is_too_far = matches!(&terms.supply, Supply::Fetch(order) if order.passed.len() >= MAX_HOPS);
        !is_too_far
            && self.length <= MAX_RANGE
            && self.offset.is_multiple_of(GROUP as u64)
            && self.offset.checked_add(self.length).is_some()
    }
}

/// A request to fetch a blob on the requester's behalf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchOrder {
    /// The repository that needs the blob.
    pub repository: RepositoryName,
    /// The manifest that references the blob, or the blob itself if it is a manifest.
    pub image: Option<Digest>,
    /// The sites on whose behalf the requester is fetching. They are not asked.
    pub passed: Vec<NodeKey>,
}

/// The copies that may serve a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Supply {
    /// Only a stored blob.
    Stored,
    /// Also one that is arriving.
    Arriving,
    /// Also one that the asked site has to fetch first.
    Fetch(Box<FetchOrder>),
}

/// The part of a request that says which copies may serve it, and how urgently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmTerms {
    /// The copies that may serve it.
    pub supply: Supply,
    /// Its urgency.
    pub class: TransferClass,
    /// The state of the requester's transfer.
    pub state: ReceiverState,
    /// The rate at which the requester serves others; 0 if it does not.
    pub upload: u64,
    /// Whether only a part of the blob is wanted.
    pub is_part: bool,
}

impl Default for SwarmTerms {
    /// The terms of a pull that takes only a stored blob, and no referral.
    fn default() -> Self {
        let state = ReceiverState { insists: true, ..ReceiverState::default() };
        Self { supply: Supply::Stored, class: TransferClass::Pull, state, upload: 0, is_part: false }
    }
}

/// The head of a query for stored blobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Question {
    pub(super) version: u16,
    pub(super) scope: ScopeId,
}

/// A site's copy of a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobOffer {
    /// The length of the blob.
    pub size: u64,
    /// Its root. `None` while it arrives from an upstream: its pieces then come without proofs.
    pub root: Option<ContentRoot>,
    /// The bytes that have arrived at the site; `u64::MAX` if it has stored the blob.
    pub available: u64,
}

impl BlobOffer {
    /// Whether the site has stored the blob, and so has checked its digest.
    #[must_use]
    pub const fn is_stored(&self) -> bool {
        self.available == u64::MAX
    }
}

/// The first frame of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Verdict {
    /// The blob is stored complete; its pieces follow.
    Here { size: u64, root: ContentRoot },
    /// The blob is absent, or this peer may not fetch it.
    NotHere,
    /// The blob has a different root; nothing follows.
    OtherRoot,
    /// It is arriving; its pieces follow, and the answer ends early when none has arrived for a while.
    Arriving(BlobOffer),
    /// The upload slots are full; nothing follows.
    Busy(BlobOffer, Referral),
    /// The site is looking for a source.
    Searching,
    /// The site does not fetch for others, or not now.
    Declined,
}

impl Verdict {
    /// Its name in a trace.
    pub(super) const fn word(&self) -> &'static str {
        match self {
            Self::Here { .. } => "stored",
            Self::NotHere => "absent",
            Self::OtherRoot => "other root",
            Self::Arriving(_) => "arriving",
            Self::Busy(..) => "busy",
            Self::Searching => "searching",
            Self::Declined => "declined",
        }
    }
}

/// Encodes a head from its kind and content.
pub(super) fn head<T: Serialize>(word: &[u8], what: &T) -> Vec<u8> {
    [word, &canonical::encode(what)].concat()
}

/// Decodes a head of this kind; `None` if it is of another kind or malformed.
pub(super) fn said<T: Serialize + DeserializeOwned>(word: &[u8], head: &[u8]) -> Option<T> {
    canonical::decode(head.strip_prefix(word)?).ok()
}
