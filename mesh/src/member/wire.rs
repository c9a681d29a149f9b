//! What the machines say to each other on a control link: heads of streams, and what a frame in them is. No state.
//!
//! Each side opens three streams for what it says in passing, so that records that come too fast can wait ([`CAST`])
//! without holding up who is there ([`TALK`]) or what is urgent ([`URGENT`]); and one stream for each reconciliation
//! ([`MEET`]), on which both speak. All other heads are the node's ([`crate::ports::Services`]).

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};
use protocol::broadcast::EncodedRecord;
use protocol::{broadcast, canonical, holdings, overlay, presence, reconcile};

use super::usage::Account;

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

/// Whose message a frame of [`TALK`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    Overlay,
    Presence,
    Holdings,
}

/// Most bytes of a frame of [`TALK`].
pub(super) const MAX_TALK: usize = max(presence::MAX_MESSAGE, max(holdings::MAX_MESSAGE, overlay::MAX_MESSAGE)) + 1;

/// Most bytes of a frame of [`CAST`] and [`URGENT`].
pub(super) const MAX_CAST: usize = broadcast::MAX_MESSAGE;

const fn max(a: usize, b: usize) -> usize {
    if a > b { a } else { b }
}

impl Topic {
    const fn tag(self) -> u8 {
        match self {
            Self::Overlay => 0,
            Self::Presence => 1,
            Self::Holdings => 2,
        }
    }
}

/// A frame of [`TALK`].
pub(super) fn talk(topic: Topic, message: &[u8]) -> Bytes {
    tagged(topic.tag(), message)
}

/// Reads what [`talk`] wrote.
pub(super) fn read_talk(frame: &Bytes) -> Option<(Topic, Bytes)> {
    let topic = [Topic::Overlay, Topic::Presence, Topic::Holdings];
    let topic = topic.into_iter().find(|topic| frame.first() == Some(&topic.tag()))?;
    Some((topic, frame.slice(1..)))
}

fn tagged(tag: u8, bytes: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(1 + bytes.len());
    frame.put_u8(tag);
    frame.put_slice(bytes);
    frame.freeze()
}

/// A frame of [`MEET`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// The overview, of the side that began.
    Ask(Bytes),
    /// Of the other.
    Answer(Bytes),
    /// A session's message.
    Session(u8, Bytes),
    /// Records: encoded sheets.
    Records(Bytes),
    /// Not now, of the side that did not begin.
    Busy,
    /// The side that began is through.
    Done,
    /// Before the overview: both sides leave out these accounts. Only for a peer that has used [`DECLINE`].
    Omit(BTreeSet<Account>),
}

/// Most bytes of a frame of [`MEET`]: a record of the greatest size and what stands around it.
pub(super) const MAX_PART: usize = broadcast::MAX_MESSAGE + BATCH;

impl Part {
    /// As it travels.
    pub(super) fn encode(&self) -> Bytes {
        match self {
            Self::Ask(bytes) => tagged(0, bytes),
            Self::Answer(bytes) => tagged(1, bytes),
            Self::Session(lane, bytes) => {
                let mut frame = BytesMut::with_capacity(2 + bytes.len());
                frame.put_slice(&[2, *lane]);
                frame.put_slice(bytes);
                frame.freeze()
            }
            Self::Records(bytes) => tagged(3, bytes),
            Self::Busy => tagged(4, &[]),
            Self::Done => tagged(5, &[]),
            Self::Omit(accounts) => tagged(6, &canonical::encode(accounts)),
        }
    }

    /// Reads what [`Part::encode`] wrote.
    pub(super) fn decode(frame: &Bytes) -> Option<Self> {
        let rest = || frame.slice(1..);
        let fits = frame.len() <= reconcile::MAX_MESSAGE + 2;
        match *frame.first()? {
            0 if fits => Some(Self::Ask(rest())),
            1 if fits => Some(Self::Answer(rest())),
            2 if fits && frame.len() >= 2 => Some(Self::Session(frame[1], frame.slice(2..))),
            3 => Some(Self::Records(rest())),
            4 if frame.len() == 1 => Some(Self::Busy),
            5 if frame.len() == 1 => Some(Self::Done),
            6 if fits => canonical::decode(&rest()).ok().map(Self::Omit),
            _ => None,
        }
    }
}

/// Sheets in frames of about [`BATCH`] bytes each, in their order.
pub(super) fn records(sheets: Vec<EncodedRecord>) -> Vec<Part> {
    let mut parts = Vec::new();
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for sheet in sheets {
        let size = sheet.record.len() + sheet.value.as_ref().map_or(0, Vec::len) + 16;
        if bytes + size > BATCH && !batch.is_empty() {
            parts.push(Part::Records(canonical::encode(&batch).into()));
            (batch, bytes) = (Vec::new(), 0);
        }
        bytes += size;
        batch.push(sheet);
    }
    if !batch.is_empty() {
        parts.push(Part::Records(canonical::encode(&batch).into()));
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

    fn part() -> impl Strategy<Value = Part> {
        let bytes = || proptest::collection::vec(any::<u8>(), 0..50).prop_map(Bytes::from);
        prop_oneof![
            bytes().prop_map(Part::Ask),
            bytes().prop_map(Part::Answer),
            (any::<u8>(), bytes()).prop_map(|(lane, bytes)| Part::Session(lane, bytes)),
            bytes().prop_map(Part::Records),
            Just(Part::Busy),
            Just(Part::Done),
        ]
    }

    proptest! {
        #[test]
        fn a_part_is_read_as_it_was_written_and_nothing_else_is_one(part in part(), noise: Vec<u8>) {
            let frame = part.encode();
            prop_assert!(frame.len() <= MAX_PART);
            prop_assert_eq!(Part::decode(&frame), Some(part));
            let noise = Bytes::from(noise);
            if let Some(read) = Part::decode(&noise) {
                prop_assert_eq!(read.encode(), noise);
            }
        }

        #[test]
        fn all_records_travel_in_their_order_in_frames_that_fit(sizes in proptest::collection::vec(0usize..70_000, 0..20)) {
            let sheet = |size: usize| EncodedRecord { record: vec![1; 300], value: (size > 0).then(|| vec![2; size]) };
            let sheets: Vec<EncodedRecord> = sizes.into_iter().map(sheet).collect();
            let mut read = Vec::new();
            for part in records(sheets.clone()) {
                let frame = part.encode();
                prop_assert!(frame.len() <= MAX_PART);
                let Some(Part::Records(bytes)) = Part::decode(&frame) else { panic!("no records") };
                read.extend(read_records(&bytes).unwrap());
            }
            prop_assert_eq!(read, sheets);
        }
    }

    #[test]
    fn talk_says_whose_it_is() {
        for topic in [Topic::Overlay, Topic::Presence, Topic::Holdings] {
            assert_eq!(read_talk(&talk(topic, b"word")), Some((topic, Bytes::from_static(b"word"))));
        }
        assert_eq!(read_talk(&Bytes::from_static(&[3, 1])), None);
        assert_eq!(read_talk(&Bytes::new()), None);
    }
}
