//! What the machines say to each other on a control link: heads of streams, and what a frame in them is.
//!
//! Each side opens three streams for what it says in passing, so that records that come too fast can wait ([`CAST`])
//! without holding up who is there ([`TALK`]) or what is urgent ([`URGENT`]); and one stream for each reconciliation
//! ([`MEET`]), on which both speak. All other heads are the node's ([`crate::ports::Services`]).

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

/// The head of the stream on which a site says which records it declines.
pub(super) const DECLINE: &[u8] = b"decline/1";

/// The head of the question where a site may be found: its key, answered by addresses.
pub(super) const WHERE: &[u8] = b"where/1";

/// The head of the question from where the peer that asks is seen; answered by one address, or none.
pub(super) const SEEN: &[u8] = b"seen/1";

/// The head of the wish to meet a site: its key, answered by addresses when it was told.
pub(super) const INTRODUCE: &[u8] = b"introduce/1";

/// The head under which a site is told who dials it now, and from where.
pub(super) const INTRODUCED: &[u8] = b"introduced/1";

/// Most bytes of a question about the way, and of its answer.
pub(super) const MAX_WAY: usize = 1024;

/// Bytes of records put together in one frame of a reconciliation, unless one record needs more.
pub(super) const BATCH: usize = 64 * 1024;

/// Most bytes of a frame of [`TALK`].
pub(super) const MAX_TALK: usize = max(presence::MAX_MESSAGE, max(holdings::MAX_MESSAGE, overlay::MAX_MESSAGE)) + 1;

/// Most bytes of a frame of [`CAST`] and [`URGENT`].
pub(super) const MAX_CAST: usize = broadcast::MAX_MESSAGE;

const fn max(a: usize, b: usize) -> usize {
    if a > b { a } else { b }
}

/// A frame of [`TALK`].
pub(super) fn talk(topic: GossipTopic, message: &[u8]) -> Bytes {
    [&[tag(topic)], message].concat().into()
}

/// Reads what [`talk`] wrote.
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

/// Most bytes of a frame of [`MEET`]: a record of the greatest size and what stands around it.
pub(super) const MAX_PART: usize = broadcast::MAX_MESSAGE + BATCH;

/// Sheets in frames of about [`BATCH`] bytes each, in their order.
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
