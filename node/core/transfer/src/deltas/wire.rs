//! The exchange for a range of a recipe: one request, and a sequence of replies.

use std::time::Duration;

use protocol::record::ScopeId;
use protocol::transfer::TransferClass;
use protocol::{ContentRoot, Digest, RepositoryName};
use serde::{Deserialize, Serialize};
use site::rpc::{Callers, Message, PeerProtocol, Route};

use super::bases::{BaseTag, MAX_BASES};

/// A new format of recipes needs a new head. The receiver reads the stream itself, paced like a blob.
pub(super) const RECIPE: PeerProtocol<Request, Vec<u8>> = PeerProtocol {
    head: "recipe/1",
    callers: Callers::Members,
    request: Message::<Request>::canonical(1024).checked(|request| request.bases.len() <= MAX_BASES),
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

/// A frame of the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reply {
    /// There is no recipe, or none for this peer.
    Refused,
    /// The sender has one of the bases, and lacks the layer.
    LacksLayer,
    /// The same, and the layer is arriving.
    Pending,
    /// There is a recipe for this base, which rebuilds a layer with this root. Its range follows.
    Offer(BaseTag, ContentRoot),
    /// The rest of the frame holds the next bytes.
    Data,
    /// The recipe has no further bytes.
    End,
}
