//! The messages of the overlay protocol.

use serde::{Deserialize, Serialize};

use super::{MAX_MESSAGE, MAX_OTHER_HUBS, MAX_OTHERS, MAX_SHUFFLE};
use crate::canonical;
use crate::identity::NodeKey;

/// The reason for a neighbour request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Why {
    /// It has a slot to fill.
    Slot,
    /// It may have no other way into the mesh, or into other regions, and accepts being a leaf.
    Alone,
    /// Both are members of an audience. It is not named, since the requester and its permissions are known.
    Audience,
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Message {
    /// A request to become neighbours.
    Ask(Why),
    /// An acceptance.
    Yes,
    /// A rejection for lack of slots, with other peers to try.
    No(Vec<NodeKey>),
    /// A sample of known peers, which requests one in return.
    Shuffle(Vec<NodeKey>),
    /// The response to a shuffle.
    Shuffled(Vec<NodeKey>),
    /// An acceptance as a leaf, or an update of it.
    Leaf(LeafOffer),
    /// A rejection by a hub that has the most leaves, with other hubs to try.
    Full(Vec<NodeKey>),
}

/// A hub's terms for a leaf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeafOffer {
    /// Whether the leaf is metered or can't be dialled. Otherwise it leaves once it has slots elsewhere.
    pub(super) is_permanent: bool,
    /// The hubs to change to if this one dies.
    pub(super) hubs: Vec<NodeKey>,
}

impl Message {
    pub(super) fn encode(&self) -> Vec<u8> {
        canonical::encode(self)
    }

    /// Decodes a message. Returns `None` if it is malformed or exceeds a limit.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let message: Self = (bytes.len() <= MAX_MESSAGE).then(|| canonical::decode(bytes).ok())??;
        let fits = match &message {
            Self::Ask(_) | Self::Yes => true,
            Self::Leaf(LeafOffer { hubs, .. }) | Self::Full(hubs) => hubs.len() <= MAX_OTHER_HUBS,
            Self::No(others) => others.len() <= MAX_OTHERS,
            Self::Shuffle(keys) | Self::Shuffled(keys) => keys.len() <= MAX_SHUFFLE,
        };
        fits.then_some(message)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn keys(most: usize) -> impl Strategy<Value = Vec<NodeKey>> {
        prop::collection::vec(any::<[u8; 32]>().prop_map(NodeKey), 0..=most)
    }

    fn message() -> impl Strategy<Value = Message> {
        prop_oneof![
            prop_oneof![Just(Why::Slot), Just(Why::Alone), Just(Why::Audience)].prop_map(Message::Ask),
            Just(Message::Yes),
            keys(MAX_OTHER_HUBS).prop_map(Message::Full),
            keys(MAX_OTHER_HUBS).prop_map(|hubs| Message::Leaf(LeafOffer { is_permanent: true, hubs })),
            keys(MAX_OTHERS).prop_map(Message::No),
            keys(MAX_SHUFFLE).prop_map(Message::Shuffle),
            keys(MAX_SHUFFLE).prop_map(Message::Shuffled),
        ]
    }

    proptest! {
        #[test]
        fn messages_come_back_and_fit(message in message()) {
            let bytes = message.encode();
            prop_assert!(bytes.len() <= MAX_MESSAGE);
            prop_assert_eq!(Message::decode(&bytes), Some(message));
        }

        #[test]
        fn any_bytes_are_a_message_or_not(tag in 0..8_u8, rest in prop::collection::vec(any::<u8>(), 0..80)) {
            let bytes = [vec![tag], rest].concat();
            if let Some(message) = Message::decode(&bytes) {
                prop_assert_eq!(message.encode(), bytes);
            }
        }
    }

    #[test]
    fn what_exceeds_a_limit_is_refused() {
        let keys = |count| vec![NodeKey([1; 32]); count];
        assert!(Message::decode(&Message::Shuffle(keys(MAX_SHUFFLE + 1)).encode()).is_none());
        assert!(Message::decode(&Message::No(keys(MAX_OTHERS + 1)).encode()).is_none());
        assert!(Message::decode(&[3; MAX_MESSAGE + 1]).is_none());
    }
}
