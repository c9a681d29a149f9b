//! The sending and receiving halves of an exchange, over any transport. Each is owned by its holder.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use spans::Span;

use super::driver::Terms;
use super::frame::{self, Frames};
use super::{BadFrame, CloseCode, StreamError, memory, quic, tcp};
use crate::guard::Guard;

/// The time a peer may read nothing from a stream with pending data before the stream is abandoned.
pub const STALL_TIME: Duration = Duration::from_secs(60);

/// The maximum number of bytes read from a transport at once.
const CHUNK: usize = 64 * 1024;

/// The bytes written to a transport at once; a peer must read this much within [`STALL_TIME`].
const PIECE: usize = 16 * 1024;

/// Bytes to the peer.
pub(super) enum ToPeer {
    Quic(quinn::SendStream, quic::Carrier),
    Tcp(tcp::ToPeer),
    Memory(memory::ToPeer),
}

/// Bytes from the peer.
pub(super) enum FromPeer {
    Quic(quinn::RecvStream),
    Tcp(tcp::FromPeer),
    Memory(memory::FromPeer),
}

/// The sending half. If it is dropped before [`Send::finish`], the peer sees a reset, over TCP in both directions.
pub struct Send {
    to: ToPeer,
    terms: Terms,
    /// Whether sending is impossible: a frame is incomplete, or the stream has ended.
    mute: bool,
    finished: bool,
    /// Whether it is a QUIC stream of less than the default priority.
    pub(crate) is_bulk: bool,
}

impl Send {
    pub(super) fn new(to: ToPeer, terms: Terms) -> Self {
        Self { to, terms, mute: false, finished: false, is_bulk: false }
    }

    /// The rates of the link, if this machine and not the path limited its last transfer. Only QUIC can tell.
    #[must_use]
    pub fn held_back(&self) -> Option<super::HeldBack> {
        match &self.to {
            ToPeer::Quic(_, carrier) => carrier.held_back(),
            ToPeer::Tcp(_) | ToPeer::Memory(_) => None,
        }
    }

    /// Sends a frame, waiting up to [`STALL_TIME`] while the peer reads nothing. Cancelling midway breaks the stream.
    pub async fn send(&mut self, frame: Bytes) -> Result<(), StreamError> {
        let most = self.terms.lane.max_frame();
        let header = frame::header(frame.len()).filter(|_| frame.len() <= most).ok_or(StreamError::Unsendable)?;
        if std::mem::replace(&mut self.mute, true) {
            return Err(StreamError::Unsendable);
        }
        let mut rest = frame;
        // Send the header with the start of the payload: a four-byte write would cost more than this copy.
        let begin = rest.split_to(rest.len().min(PIECE - header.len()));
        self.put(Bytes::from([&header[..], &begin].concat())).await?;
        while !rest.is_empty() {
            let piece = rest.split_to(rest.len().min(PIECE));
            self.put(piece).await?;
        }
        self.mute = false;
        Ok(())
    }

    async fn put(&mut self, piece: Bytes) -> Result<(), StreamError> {
        let Self { to, terms, is_bulk, .. } = self;
        terms.meter.count_sent(piece.len());
        if let Some(end) = terms.end() {
            return Err(StreamError::Ended(end));
        }
        // Most writes complete at once, and then need neither a timer nor a subscription.
        tokio::select! {
            biased;
            sent = to.send(piece, *is_bulk) => sent.map_err(|error| terms.end().map_or(error, StreamError::Ended)),
            end = async { terms.ended().await } => Err(StreamError::Ended(end)),
            () = async { terms.clock.sleep(STALL_TIME).await }, if terms.guards.has(Guard::Stall) => Err(StreamError::Stalled),
        }
    }

    /// Over QUIC, buffered data of streams with a higher priority is sent first. The default is 0.
    pub(crate) fn set_priority(&mut self, priority: i32) {
        if let ToPeer::Quic(to, _) = &self.to {
            self.is_bulk = priority < 0;
            // A closed stream fails at its next send.
            let _ = to.set_priority(priority);
        }
    }

    /// Finishes the stream. The data may not have arrived when this returns.
    pub async fn finish(mut self) -> Result<(), StreamError> {
        if self.mute {
            return Err(StreamError::Unsendable);
        }
        self.finished = true;
        let Self { to, terms, .. } = &mut self;
        let stalled = terms.clock.sleep(STALL_TIME);
        match to {
            ToPeer::Quic(to, _) => {
                to.finish().map_err(|_| StreamError::Reset)?;
                if self.is_bulk {
                    self.terms.tasks.clone().spawn("end of a bulk stream", self.reset_if_stopped());
                }
                Ok(())
            }
            ToPeer::Tcp(to) => {
                to.finish();
                Ok(())
            }
            ToPeer::Memory(to) => tokio::select! {
                biased;
                end = terms.ended() => Err(StreamError::Ended(end)),
                sent = to.finish() => sent,
                () = stalled, if terms.guards.has(Guard::Stall) => Err(StreamError::Stalled),
            },
        }
    }

    /// quinn sends all buffered data of a finished stream, even after the peer has stopped reading it.
    async fn reset_if_stopped(mut self) {
        if let ToPeer::Quic(to, _) = &mut self.to
            && let Ok(Some(code)) = to.stopped().await
        {
            let _ = to.reset(code);
        }
    }
}

impl Drop for Send {
    fn drop(&mut self) {
        if !self.finished {
            match &mut self.to {
                // quinn would otherwise finish the stream as if it were complete.
                ToPeer::Quic(to, _) => drop(to.reset(CloseCode::DONE.0.into())),
                ToPeer::Tcp(to) => to.reset(),
                ToPeer::Memory(_) => {}
            }
        }
    }
}

impl ToPeer {
    async fn send(&mut self, bytes: Bytes, is_bulk: bool) -> Result<(), StreamError> {
        match self {
            Self::Quic(to, carrier) => carrier.write(to, bytes, is_bulk).await,
            Self::Tcp(to) => to.send(bytes).await,
            Self::Memory(to) => to.send(bytes).await,
        }
    }
}

/// The receiving half. Dropping it notifies the peer that nothing more is read.
pub struct Recv {
    from: FromPeer,
    frames: Frames,
    terms: Terms,
    /// A frame that waits for the rate limit.
    early: Option<Bytes>,
    /// The remaining byte budget.
    budget: Option<u64>,
    bad: Option<StreamError>,
    /// The span of an exchange that this side opened.
    pub(crate) span: Span,
}

impl Recv {
    pub(super) fn new(from: FromPeer, terms: Terms) -> Self {
        Self {
            from,
            frames: Frames::new(terms.guards),
            terms,
            early: None,
            budget: None,
            bad: None,
            span: Span::default(),
        }
    }

    /// Limits the remaining bytes on this stream, headers included. Without a limit, a peer may send indefinitely at
    /// the reader's pace.
    pub fn allow(&mut self, bytes: u64) {
        self.budget = Some(bytes);
    }

    /// Returns the next frame, or `None` when the peer has finished. Cancel-safe. The caller sets the timeout.
    ///
    /// # Errors
    /// [`StreamError`]; later calls return the same error.
    pub async fn next(&mut self) -> Result<Option<Bytes>, StreamError> {
        self.next_within(self.terms.lane.max_frame()).await
    }

    /// Like [`Recv::next`], for a frame of at most `most` bytes.
    pub async fn next_within(&mut self, most: usize) -> Result<Option<Bytes>, StreamError> {
        if let Some(bad) = self.bad {
            return Err(bad);
        }
        let answer = self.read(most.min(self.terms.lane.max_frame())).await;
        self.bad = answer.as_ref().err().copied();
        answer.inspect_err(|error| self.span.fail("stream", error))
    }

    async fn read(&mut self, most: usize) -> Result<Option<Bytes>, StreamError> {
        loop {
            if let Some(end) = self.terms.end() {
                return Err(StreamError::Ended(end));
            }
            if self.early.is_none() {
                self.early = self.frames.next(most)?;
            }
            if self.early.is_some() {
                let Some(wait) = self.terms.frame_wait() else { return Ok(self.early.take()) };
                self.terms.clock.within(wait, self.terms.ended()).await;
                continue;
            }
            let piece = tokio::select! {
                biased;
                piece = self.from.next() => piece.map_err(|error| self.terms.end().map_or(error, StreamError::Ended))?,
                end = async { self.terms.ended().await } => return Err(StreamError::Ended(end)),
            };
            let Some(piece) = piece else {
                if let Some(end) = self.terms.end() {
                    return Err(StreamError::Ended(end));
                }
                self.frames.end()?;
                return Ok(None);
            };
            if self.terms.guards.has(Guard::Budget)
                && let Some(left) = &mut self.budget
            {
                *left = left.checked_sub(piece.len() as u64).ok_or(BadFrame::Endless)?;
            }
            self.terms.meter.count_received(piece.len());
            self.frames.push(&piece);
        }
    }
}

impl Drop for Recv {
    fn drop(&mut self) {
        if let FromPeer::Tcp(from) = &mut self.from
            && let Some(mut rest) = from.take_open_call()
        {
            let stalled = self.terms.clock.sleep(STALL_TIME);
            self.terms.tasks.spawn("end of a call", async move {
                tokio::select! {
                    () = async { while let Ok(Some(_)) = rest.next().await {} } => {}
                    () = stalled => {}
                }
            });
        }
    }
}

impl FromPeer {
    async fn next(&mut self) -> Result<Option<Bytes>, StreamError> {
        match self {
            Self::Quic(from) => match from.read_chunk(CHUNK, true).await {
                Ok(piece) => Ok(piece.map(|piece| piece.bytes)),
                Err(_) => Err(StreamError::Reset),
            },
            Self::Tcp(from) => from.next().await,
            Self::Memory(from) => from.next().await,
        }
    }
}

impl fmt::Debug for Send {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Send")
    }
}

impl fmt::Debug for Recv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Recv")
    }
}
