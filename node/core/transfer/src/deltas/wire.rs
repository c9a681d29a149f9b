//! The exchange for a range of a recipe: one request, and a sequence of replies.

use std::time::Duration;

use delta::Format;
use protocol::record::ScopeId;
use protocol::transfer::TransferClass;
use protocol::{ContentRoot, Digest, RepositoryName};
use serde::{Deserialize, Serialize};
use site::rpc::{Callers, Message, PeerProtocol, Route};

use super::bases::{BaseTag, MAX_NAMED};
use super::choice::{NoDelta, TOKEN_PERCENTS};
use super::sketches::MAX_BASES;

/// The receiver reads the stream itself, paced like a blob. The flag says that the bases are those of an earlier offer.
/// The number is the percentage of the [`Format`].
type RecipeProtocol = PeerProtocol<(Request, bool, u8), Vec<u8>>;

const fn recipe_protocol(head: &'static str) -> RecipeProtocol {
    PeerProtocol {
        head,
        callers: Callers::Members,
        request: Message::<(Request, bool, u8)>::canonical(4096).checked(|(request, is_agreed, percent)| {
            request.is_bounded(*is_agreed) && TOKEN_PERCENTS.contains(percent)
        }),
        reply: Message::raw(2 * MAX_DATA),
        route: Route::Separate,
        timeout: ANSWER_LASTS,
    }
}

/// The version of the exchange. A new format of recipes needs a new one, since its head tells what the receiver reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    /// The newest that sites of 0.6.0 know. They drop a stream with a later head.
    V3,
    V4,
}

impl Version {
    pub(super) const NEWEST_FIRST: [Self; 2] = [Self::V4, Self::V3];

    pub(super) const fn protocol(self) -> &'static RecipeProtocol {
        match self {
            Self::V3 => const { &recipe_protocol("recipe/3") },
            Self::V4 => const { &recipe_protocol("recipe/4") },
        }
    }

    pub(super) const fn format(self, percent: u8) -> Format {
        match self {
            Self::V3 => Format::V3(percent),
            Self::V4 => Format::V4(percent),
        }
    }
}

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

/// A frame of the answer. Variants are numbered by position, so new ones go last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reply {
    /// There is no recipe, or none for this peer.
    Refused,
    /// The sender has one of the bases, and lacks the layer.
    LacksLayer,
    /// The same, and the layer is arriving.
    Pending,
    /// No site sends it. It keeps the numbers of the following variants.
    Reserved,
    /// The rest of the frame holds the next bytes.
    Data,
    /// The recipe has no further bytes.
    End,
    /// An offer with any number of bases, in their order.
    Offer(Vec<BaseTag>, ContentRoot),
    Declined(NoDelta),
    /// The sender is choosing the bases, and a further frame follows.
    Comparing,
    /// The sender is in time only with token recipes of up to this percentage.
    Needs(u8),
}

#[cfg(test)]
mod tests {
    use protocol::canonical;

    use super::*;

    #[test]
    fn replies_have_the_bytes_that_0_6_0_reads() {
        let offer = [&[6, 0][..], &[9; 32]].concat();
        for (reply, bytes) in [
            (Reply::Refused, &[0][..]),
            (Reply::LacksLayer, &[1]),
            (Reply::Pending, &[2]),
            (Reply::Data, &[4]),
            (Reply::End, &[5]),
            (Reply::Offer(Vec::new(), ContentRoot([9; 32])), &offer),
            (Reply::Declined(NoDelta::Small), &[7, 0]),
            (Reply::Comparing, &[8]),
            (Reply::Needs(25), &[9, 25]),
        ] {
            assert_eq!(canonical::encode(&reply), bytes, "{reply:?}");
        }
    }

    #[test]
    fn reasons_for_a_whole_layer_have_the_bytes_that_0_6_0_reads() {
        for (reason, byte) in [
            (NoDelta::Small, 0),
            (NoDelta::FastLink, 1),
            (NoDelta::SameUplink, 2),
            (NoDelta::FromUpstream, 4),
            (NoDelta::MostlyHere, 5),
            (NoDelta::NoBase, 6),
            (NoDelta::Unrelated, 7),
            (NoDelta::TooSlow, 8),
            (NoDelta::Arriving, 9),
            (NoDelta::NoRoom, 10),
            (NoDelta::Unreadable, 11),
            (NoDelta::Failed, 12),
            (NoDelta::SlowProcessor, 13),
        ] {
            assert_eq!(canonical::encode(&reason), [byte], "{reason:?}");
        }
    }
}
