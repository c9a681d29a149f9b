//! Framing of messages on a stream. Pure; the owner of a stream owns its buffer.
//!
//! A frame is a format byte (1), a three-byte big-endian length, and a payload of at least one byte. The reader's size
//! limit is checked before any payload is buffered.

use bytes::{Buf, Bytes, BytesMut};

use crate::guard::{Guard, Guards};

/// The format of frames this version writes and reads.
pub const FORMAT: u8 = 1;

/// The size of a frame header in bytes.
pub(super) const HEADER: usize = 4;

/// The reason a frame is invalid. Always the sender's fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadFrame {
    /// A format of another version.
    #[error("a frame has the unknown format {0}")]
    Format(u8),
    /// Longer than the lane allows.
    #[error("a frame of {0} bytes is too large")]
    TooLong(usize),
    /// The frame is empty.
    #[error("an empty frame")]
    Empty,
    /// The stream ended within a frame.
    #[error("a frame is truncated")]
    Truncated,
    /// The frames together exceed the reader's byte budget for the exchange.
    #[error("the exchange exceeds its size limit")]
    Endless,
}

/// Returns the header for a frame of this length.
pub(super) fn header(len: usize) -> Option<[u8; HEADER]> {
    let len = u32::try_from(len).ok().filter(|len| (1..1 << 24).contains(len))?;
    let [_, a, b, c] = len.to_be_bytes();
    Some([FORMAT, a, b, c])
}

/// The receive buffer. It holds at most one frame plus the bytes that arrived with its end.
#[derive(Debug, Default)]
pub(super) struct Frames(BytesMut, Guards);

impl Frames {
    pub(super) fn new(guards: Guards) -> Self {
        Self(BytesMut::new(), guards)
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// The next frame; `None` when more bytes are needed.
    pub(super) fn next(&mut self, most: usize) -> Result<Option<Bytes>, BadFrame> {
        let Some(&[format, a, b, c]) = self.0.first_chunk::<HEADER>() else { return Ok(None) };
        if format != FORMAT && self.1.has(Guard::Format) {
            return Err(BadFrame::Format(format));
        }
        let len = u32::from_be_bytes([0, a, b, c]) as usize;
        match len {
            0 => Err(BadFrame::Empty),
            _ if len > most && self.1.has(Guard::Length) => Err(BadFrame::TooLong(len)),
            _ if self.0.len() < HEADER + len => {
                self.make_room(HEADER + len);
                Ok(None)
            }
            _ => {
                self.0.advance(HEADER);
                Ok(Some(self.0.split_to(len).freeze()))
            }
        }
    }

    /// Sizes the buffer for a frame and the datagram that ends it. Growing by doubling would leave each piece of a blob
    /// with twice its memory. An announced length alone gets nothing: a sixteenth of the frame must have come.
    fn make_room(&mut self, frame: usize) {
        if self.0.capacity() < frame && self.0.len() >= frame / 16 {
            let mut room = BytesMut::with_capacity(frame + usize::from(super::quic::MAX_DATAGRAM));
            room.extend_from_slice(&self.0);
            self.0 = room;
        }
    }

    /// Checks that the stream did not end inside a frame.
    pub(super) fn end(&self) -> Result<(), BadFrame> {
        if self.0.is_empty() || !self.1.has(Guard::Ending) { Ok(()) } else { Err(BadFrame::Truncated) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_is_no_frame_is_refused_before_its_bytes_are_there() {
        let read = |bytes: &[u8]| {
            let mut frames = Frames::default();
            frames.push(bytes);
            frames.next(8)
        };
        assert_eq!(read(&[1, 0, 0, 2, 7, 7]), Ok(Some(Bytes::from_static(&[7, 7]))));
        assert_eq!(read(&[1, 0, 0]), Ok(None));
        assert_eq!(read(&[2, 0, 0, 1]), Err(BadFrame::Format(2)));
        assert_eq!(read(&[1, 0, 0, 0]), Err(BadFrame::Empty));
        assert_eq!(read(&[1, 0, 0, 9]), Err(BadFrame::TooLong(9)));
        assert_eq!(read(&[1, 0xff, 0xff, 0xff]), Err(BadFrame::TooLong(0xff_ffff)));
        assert_eq!((header(0), header(1 << 24)), (None, None));
    }

    #[test]
    fn a_frame_gets_its_memory_once_its_bytes_come() {
        let (len, mut frames) = (70_000, Frames::default());
        frames.push(&header(len).unwrap());
        assert_eq!((frames.next(len), frames.0.capacity() < 100), (Ok(None), true));
        for _ in 1..len / 1000 {
            frames.push(&[0; 1000]);
            assert_eq!(frames.next(len), Ok(None));
        }
        assert!(frames.0.capacity() < len + len / 8, "{}", frames.0.capacity());
    }

    proptest! {
        #[test]
        fn frames_come_out_as_they_went_in_however_they_are_cut(
            sent in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 1..40), 0..8), cut in 1usize..50
        ) {
            let bytes: Vec<u8> = sent.iter().flat_map(|one| [&header(one.len()).unwrap()[..], one].concat()).collect();
            let (mut frames, mut got) = (Frames::default(), Vec::new());
            for piece in bytes.chunks(cut) {
                frames.push(piece);
                while let Some(one) = frames.next(40).unwrap() { got.push(one.to_vec()); }
            }
            prop_assert_eq!(got, sent);
            prop_assert_eq!(frames.end(), Ok(()));
        }

        #[test]
        fn any_bytes_are_taken_or_refused(bytes: Vec<u8>) {
            let mut frames = Frames::default();
            frames.push(&bytes);
            let mut taken = 0;
            while let Ok(Some(one)) = frames.next(64) { taken += HEADER + one.len(); }
            prop_assert!(taken <= bytes.len());
        }
    }
}
