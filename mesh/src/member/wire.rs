//! The wire format of a control link: stream heads and their frames.
//!
//! Each side opens three streams for one-way messages, so that a backlog of records ([`CAST`]) does not delay presence
//! ([`TALK`]) or urgent records ([`URGENT`]). Each reconciliation has its own two-way stream ([`MEET`]). All other
//! heads belong to the node ([`crate::ports::Services`]).

use bytes::Bytes;
use protocol::broadcast::EncodedRecord;
use protocol::site::{GossipTopic, ReconcileFrame};
use protocol::{broadcast, canonical, holdings, overlay, presence};

/// The head of the stream for the overlay, presence and holdings.
pub(super) const TALK: &[u8] = b"talk/1";

/// The head of the stream for ordinary records.
pub(super) const CAST: &[u8] = b"cast/1";

/// The head of the stream for urgent records.
pub(super) const URGENT: &[u8] = b"urgent/1";

/// The head of the stream of a reconciliation.
pub(super) const MEET: &[u8] = b"meet/1";

/// The head of the stream on which a site states which records it declines.
pub(super) const DECLINE: &[u8] = b"decline/1";

/// The head of a request for the root of the trust scope. The response is its 32 bytes.
pub(super) const TRUST: &[u8] = b"trust-root/1";

/// The head of an address lookup. The request is a site's key; the response is its addresses.
pub(super) const WHERE: &[u8] = b"where/1";

/// The head of a request for the sender's observed address. The response is one address or none.
pub(super) const SEEN: &[u8] = b"seen/1";

/// The head of a request for an introduction. The request is a site's key; the response is its addresses if it was
/// notified.
pub(super) const INTRODUCE: &[u8] = b"introduce/1";

/// The head of an introduction, which names the dialling site and its addresses.
pub(super) const INTRODUCED: &[u8] = b"introduced/1";

/// The maximum size of a connectivity request or response in bytes.
pub(super) const MAX_WAY: usize = 1024;

/// The bytes of records batched into one reconciliation frame, unless a single record needs more.
pub(super) const BATCH: usize = 64 * 1024;

/// The maximum size of a [`TALK`] frame in bytes.
pub(super) const MAX_TALK: usize = max(presence::MAX_MESSAGE, max(holdings::MAX_MESSAGE, overlay::MAX_MESSAGE)) + 1;

/// The maximum size of a [`CAST`] or [`URGENT`] frame in bytes.
pub(super) const MAX_CAST: usize = broadcast::MAX_MESSAGE;

const fn max(a: usize, b: usize) -> usize {
    if a > b { a } else { b }
}

/// Encodes a [`TALK`] frame.
pub(super) fn talk(topic: GossipTopic, message: &[u8]) -> Bytes {
    [&[tag(topic)], message].concat().into()
}

/// Decodes a frame encoded by [`talk`].
pub(super) fn read_talk(frame: &Bytes) -> Option<(GossipTopic, Bytes)> {
    let topic = [GossipTopic::Overlay, GossipTopic::Presence, GossipTopic::Holdings];
    let topic = topic.into_iter().find(|topic| frame.first() == Some(&tag(*topic)))?;
    Some((topic, frame.slice(1..)))
}

const fn tag(topic: GossipTopic) -> u8 {
    match topic {
        GossipTopic::Overlay => 0,
        GossipTopic::Presence => 1,
        GossipTopic::Holdings => 2,
    }
}

/// The maximum size of a [`MEET`] frame in bytes: the largest record plus its envelope.
pub(super) const MAX_PART: usize = broadcast::MAX_MESSAGE + BATCH;

/// Packs records in order into frames of about [`BATCH`] bytes.
pub(super) fn records(sheets: Vec<EncodedRecord>) -> Vec<ReconcileFrame> {
    let mut parts = Vec::new();
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for sheet in sheets {
        let size = sheet.record.len() + sheet.value.as_ref().map_or(0, Vec::len) + 16;
        if bytes + size > BATCH && !batch.is_empty() {
            parts.push(ReconcileFrame::Records(canonical::encode(&batch)));
            (batch, bytes) = (Vec::new(), 0);
        }
        bytes += size;
        batch.push(sheet);
    }
    if !batch.is_empty() {
        parts.push(ReconcileFrame::Records(canonical::encode(&batch)));
    }
    parts
}

/// Reads the records of a part.
pub(super) fn read_records(bytes: &[u8]) -> Option<Vec<EncodedRecord>> {
    let sheets: Vec<EncodedRecord> = canonical::decode(bytes).ok()?;
    (!sheets.is_empty()).then_some(sheets)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn all_records_travel_in_their_order_in_frames_that_fit(sizes in proptest::collection::vec(0usize..70_000, 0..20)) {
            let sheet = |size: usize| EncodedRecord { record: vec![1; 300], value: (size > 0).then(|| vec![2; size]) };
            let sheets: Vec<EncodedRecord> = sizes.into_iter().map(sheet).collect();
            let mut read = Vec::new();
            for part in records(sheets.clone()) {
                let frame = part.encode();
                prop_assert!(frame.len() <= MAX_PART);
                let Some(ReconcileFrame::Records(bytes)) = ReconcileFrame::decode(&frame) else { panic!("no records") };
                read.extend(read_records(&bytes).unwrap());
            }
            prop_assert_eq!(read, sheets);
        }
    }

    #[test]
    fn talk_says_whose_it_is() {
        for topic in [GossipTopic::Overlay, GossipTopic::Presence, GossipTopic::Holdings] {
            assert_eq!(read_talk(&talk(topic, b"word")), Some((topic, Bytes::from_static(b"word"))));
        }
        assert_eq!(read_talk(&Bytes::from_static(&[3, 1])), None);
        assert_eq!(read_talk(&Bytes::new()), None);
    }
}
