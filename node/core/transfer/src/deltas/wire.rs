//! The exchange for a range of a recipe: one request, and a sequence of replies.

use std::time::Duration;

use protocol::record::ScopeId;
use protocol::transfer::TransferClass;
use protocol::{ContentRoot, Digest, RepositoryName};
use serde::{Deserialize, Serialize};
use site::rpc::{Callers, Message, PeerProtocol, Route};

use super::bases::{BaseTag, MAX_NAMED};
use super::choice::{NoDelta, TOKEN_PERCENTS};
use super::sketches::MAX_BASES;

/// A new format of recipes needs a new head. The receiver reads the stream itself, paced like a blob.
/// The flag says that the bases are those of an earlier offer.
/// The number is the percentage of [`delta::Format::V3`].
pub(super) const RECIPE: PeerProtocol<(Request, bool, u8), Vec<u8>> = PeerProtocol {
    head: "recipe/3",
    callers: Callers::Members,
    request: Message::<(Request, bool, u8)>::canonical(4096)
        .checked(|(request, is_agreed, percent)| request.is_bounded(*is_agreed) && TOKEN_PERCENTS.contains(percent)),
    reply: Message::raw(2 * MAX_DATA),
    route: Route::Separate,
    timeout: ANSWER_LASTS,
};

/// The same with sites of 0.5.0.
pub(super) const RECIPE_V2: PeerProtocol<(Request, bool), Vec<u8>> = PeerProtocol {
    head: "recipe/2",
    callers: Callers::Members,
    request: Message::<(Request, bool)>::canonical(4096).checked(|(request, is_agreed)| request.is_bounded(*is_agreed)),
    reply: Message::raw(2 * MAX_DATA),
    route: Route::Separate,
    timeout: ANSWER_LASTS,
};

/// The same with sites of 0.4.0, and the most candidates in their requests.
pub(super) const MAX_NAMED_V1: usize = 8;
pub(super) const RECIPE_V1: PeerProtocol<Request, Vec<u8>> = PeerProtocol {
    head: "recipe/1",
    callers: Callers::Members,
    request: Message::<Request>::canonical(1024).checked(|request| request.bases.len() <= MAX_NAMED_V1),
    reply: Message::raw(2 * MAX_DATA),
    route: Route::Separate,
    timeout: ANSWER_LASTS,
};

/// Most bytes of the recipe in one reply.
pub(super) const MAX_DATA: usize = 32 << 10;

/// The time after which a sender ends an answer. The receiver asks again.
pub(super) const ANSWER_LASTS: Duration = Duration::from_secs(60);

/// A request for the recipe of a layer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Request {
    /// The scope that a request for the layer itself names.
    pub(super) scope: ScopeId,
    pub(super) repository: RepositoryName,
    pub(super) layer: Digest,
    pub(super) size: u64,
    /// The receiver's bases, the likeliest first.
    pub(super) bases: Vec<BaseTag>,
    /// The rate at which the whole layer would arrive, or [`super::choice::METERED`].
    pub(super) rate: u64,
    pub(super) class: TransferClass,
    /// The range of the recipe. An empty one asks only for the first reply.
    pub(super) offset: u64,
    pub(super) length: u64,
}

impl Request {
    fn is_bounded(&self, is_agreed: bool) -> bool {
        self.bases.len() <= if is_agreed { MAX_BASES } else { MAX_NAMED }
    }
}

/// A frame of the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reply {
    /// There is no recipe, or none for this peer.
    Refused,
    /// The sender has one of the bases, and lacks the layer.
    LacksLayer,
    /// The same, and the layer is arriving.
    Pending,
    /// There is a recipe for this base, which rebuilds a layer with this root. Its range follows.
    OfferV1(BaseTag, ContentRoot),
    /// The rest of the frame holds the next bytes.
    Data,
    /// The recipe has no further bytes.
    End,
    /// An offer with any number of bases, in their order. This and the following are unknown to 0.4.0.
    Offer(Vec<BaseTag>, ContentRoot),
    Declined(NoDelta),
    /// The sender is choosing the bases, and a further frame follows.
    Comparing,
    /// The sender is in time only with token recipes of up to this percentage. Only in [`RECIPE`].
    Needs(u8),
}
