//! A segment: a few MiB of a layer's content, with all that is needed to compress it to the same bits again.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::{DeltaError, Limits, Result, buffer};

/// Content at which a segment is full. Its last match may reach beyond.
pub(crate) const SEGMENT_BYTES: usize = 4 << 20;
pub(crate) const MAX_CONTENT_BYTES: usize = SEGMENT_BYTES + MAX_MATCH;
/// Framing at which a segment is full. Only a stream of tiny blocks gets there.
pub(crate) const FRAMING_BYTES: usize = 256 << 10;
/// Deflate's longest distance.
pub(crate) const WINDOW: usize = 32 << 10;
pub(crate) const MIN_MATCH: usize = 3;
pub(crate) const MAX_MATCH: usize = 258;

/// An LZ77 match: the `len` bytes at `at` repeat those `distance` before. Bytes outside of matches are literals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Match {
    pub(crate) at: u32,
    pub(crate) len: u16,
    pub(crate) distance: u16,
}

impl Match {
    pub(crate) fn start(self) -> usize {
        self.at as usize
    }

    pub(crate) fn end(self) -> usize {
        self.start() + usize::from(self.len)
    }
}

/// One step in writing a layer. In a token recipe, lengths count tokens.
#[derive(Serialize, Deserialize)]
pub(crate) enum Frame<'a> {
    /// Bits to copy: a gzip header or trailer, or the header of a stored block.
    Verbatim {
        bytes: &'a [u8],
        bits: usize,
    },
    /// The header of a compressed block, which sets the Huffman codes.
    BlockHeader {
        bytes: &'a [u8],
        bits: usize,
    },
    /// This many bytes of content, as literals and matches.
    Compressed(usize),
    EndOfBlock,
    /// This many bytes of content as they are: a stored block, a plain tar, or bytes after the last gzip member.
    Stored(usize),
    /// The start of an inner stream. No match reaches before it.
    Start,
}

impl Frame<'_> {
    pub(crate) fn push_to(&self, framing: &mut Vec<u8>) -> Result<()> {
        postcard::to_io(self, framing).map(drop).map_err(|_| DeltaError::Corrupt("framing"))
    }
}

/// Compressed content, whose matches reach back to `floor` at most.
pub(crate) struct Span {
    pub(crate) range: Range<usize>,
    pub(crate) floor: usize,
}

#[derive(Clone)]
pub(crate) struct Segment {
    /// The window of earlier content, then this segment's content.
    pub(crate) data: Vec<u8>,
    /// Start of the content in `data`.
    pub(crate) start: usize,
    /// Start of the content in the unpacked layer.
    pub(crate) offset: u64,
    /// Matches in order, by their positions in `data`.
    pub(crate) matches: Vec<Match>,
    /// Serialised [`Frame`]s.
    pub(crate) framing: Vec<u8>,
    /// Position in `data` of the last [`Frame::Start`] that was pushed.
    pub(crate) floor: usize,
    number: u64,
}

impl Default for Segment {
    fn default() -> Self {
        Self {
            data: buffer::empty(),
            start: 0,
            offset: 0,
            matches: buffer::empty(),
            framing: Vec::new(),
            floor: 0,
            number: 0,
        }
    }
}

impl Segment {
    pub(crate) fn content(&self) -> &[u8] {
        &self.data[self.start..]
    }

    pub(crate) fn is_full(&self) -> bool {
        self.content().len() >= SEGMENT_BYTES || self.framing.len() >= FRAMING_BYTES
    }

    pub(crate) fn push_frame(&mut self, frame: &Frame<'_>) -> Result<()> {
        frame.push_to(&mut self.framing)
    }

    /// The spans of the framing, as far as that fits the content.
    pub(crate) fn spans(&self) -> Vec<Span> {
        let (mut spans, mut framing, mut at, mut floor) = (Vec::<Span>::new(), &self.framing[..], self.start, 0);
        while let Ok((frame, rest)) = postcard::take_from_bytes(framing) {
            framing = rest;
            match frame {
                Frame::Compressed(len) => {
                    let start = spans
                        .pop_if(|last| last.range.end == at && last.floor == floor)
                        .map_or(at, |last| last.range.start);
                    at += len.min(self.data.len() - at);
                    spans.push(Span { range: start..at, floor });
                }
                Frame::Stored(len) => at += len.min(self.data.len() - at),
                Frame::Start => floor = at,
                Frame::Verbatim { .. } | Frame::BlockHeader { .. } | Frame::EndOfBlock => {}
            }
        }
        spans
    }

    /// Counts earlier segments as full of content, so that the limit also bounds a stream of mere framing.
    pub(crate) fn check_size(&self, limits: Limits) -> Result<()> {
        let earlier = self.offset.max(self.number * SEGMENT_BYTES as u64);
        if earlier + self.content().len() as u64 > limits.unpacked_bytes {
            return Err(DeltaError::Limit("unpacked size"));
        }
        Ok(())
    }

    /// The same for an inner segment, which need not be full.
    pub(crate) fn check_inner_size(&self, limits: Limits) -> Result<()> {
        let is_within = self.offset + self.content().len() as u64 <= limits.unpacked_bytes;
        if is_within { Ok(()) } else { Err(DeltaError::Limit("unpacked size of inner streams")) }
    }

    /// Becomes the next, empty segment. Returns whether there is one: only the last segment is not full.
    pub(crate) fn advance(&mut self) -> bool {
        let more = self.is_full();
        self.number += 1;
        self.offset += self.content().len() as u64;
        self.data.drain(..self.data.len().saturating_sub(WINDOW));
        self.start = self.data.len();
        self.floor = 0;
        self.matches.clear();
        self.framing.clear();
        more
    }
}
