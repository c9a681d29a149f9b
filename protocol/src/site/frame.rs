//! The frames on the stream of a reconciliation, and their encoding.

use std::collections::BTreeSet;

use super::AuthorAccount;
use crate::{canonical, reconcile};

/// A frame of a reconciliation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReconcileFrame {
    /// The initiator's overview.
    Ask(Vec<u8>),
    /// The responder's overview.
    Answer(Vec<u8>),
    /// A message of a lane's session.
    Session(u8, Vec<u8>),
    /// A list of encoded records.
    Records(Vec<u8>),
    /// The responder's refusal for now.
    Busy,
    /// The initiator's last frame.
    Done,
    /// Before the overview: both sides leave out these accounts. Only for a peer that has declined records itself.
    Omit(BTreeSet<AuthorAccount>),
}

impl ReconcileFrame {
    /// The bytes on the wire.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let tagged = |head: &[u8], body: &[u8]| [head, body].concat();
        match self {
            Self::Ask(bytes) => tagged(&[0], bytes),
            Self::Answer(bytes) => tagged(&[1], bytes),
            Self::Session(lane, bytes) => tagged(&[2, *lane], bytes),
            Self::Records(bytes) => tagged(&[3], bytes),
            Self::Busy => vec![4],
            Self::Done => vec![5],
            Self::Omit(accounts) => tagged(&[6], &canonical::encode(accounts)),
        }
    }

    /// The inverse of [`Self::encode`].
    #[must_use]
    pub fn decode(frame: &[u8]) -> Option<Self> {
        let fits = frame.len() <= reconcile::MAX_MESSAGE + 2;
        match frame {
            [0, body @ ..] if fits => Some(Self::Ask(body.to_vec())),
            [1, body @ ..] if fits => Some(Self::Answer(body.to_vec())),
            [2, lane, body @ ..] if fits => Some(Self::Session(*lane, body.to_vec())),
            [3, body @ ..] => Some(Self::Records(body.to_vec())),
            [4] => Some(Self::Busy),
            [5] => Some(Self::Done),
            [6, body @ ..] if fits => canonical::decode(body).ok().map(Self::Omit),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::identity::NodeKey;

    #[test]
    fn frames_have_the_bytes_of_released_versions() {
        let account = AuthorAccount { author: NodeKey([7; 32]), bears_on_trust: true };
        for (frame, bytes) in [
            (ReconcileFrame::Ask(vec![9]), vec![0, 9]),
            (ReconcileFrame::Answer(vec![9]), vec![1, 9]),
            (ReconcileFrame::Session(31, vec![9]), vec![2, 31, 9]),
            (ReconcileFrame::Records(vec![9]), vec![3, 9]),
            (ReconcileFrame::Busy, vec![4]),
            (ReconcileFrame::Done, vec![5]),
            (ReconcileFrame::Omit([account].into()), [&[6, 1][..], &[7; 32], &[1]].concat()),
        ] {
            assert_eq!(frame.encode(), bytes);
            assert_eq!(ReconcileFrame::decode(&bytes), Some(frame));
        }
    }

    proptest! {
        #[test]
        fn a_frame_has_one_encoding(tag in 0..8_u8, body: Vec<u8>) {
            let bytes = [vec![tag], body].concat();
            if let Some(frame) = ReconcileFrame::decode(&bytes) {
                prop_assert_eq!(frame.encode(), bytes);
            }
        }
    }
}
