//! Typed requests between sites. A [`PeerProtocol`] is declared once, and both ends take their limits from it.
//!
//! A site drops the stream of a request that it does not know, may not serve, or can't read.

mod client;
mod fan_out;
mod server;

use std::time::Duration;

use base::codec::Codec;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use client::{Call, CallError, CallFuture, Route, Target};
pub use fan_out::{FanOut, Responses};
pub use server::{Callers, PeerProtocols, Responder};

/// A kind of request `Q`, with replies `R`. Its head and encodings never change once released.
#[derive(Debug)]
pub struct PeerProtocol<Q, R> {
    /// The name and version that open the stream.
    pub head: &'static str,
    /// The sites that may ask. Rights to a project are the handler's to check.
    pub callers: Callers,
    /// The request.
    pub request: Message<Q>,
    /// Each frame of the response.
    pub reply: Message<R>,
    /// The link that a caller takes.
    pub route: Route,
    /// The timeout of a whole call, with its dial.
    pub timeout: Duration,
}

/// The encoding and the limits of one direction of a protocol.
#[derive(Debug)]
pub struct Message<T> {
    codec: Codec<T>,
    is_valid: fn(&T) -> bool,
    framing: Framing,
}

#[derive(Clone, Copy, Debug)]
struct Framing {
    /// Zero if no frame is sent.
    max_frame: usize,
    /// With all frames and their headers.
    max_stream: u64,
    awaits_ready: bool,
}

impl<T> Message<T> {
    const fn new(codec: Codec<T>, max_frame: usize) -> Self {
        let framing = Framing { max_frame, max_stream: max_frame as u64 + 1024, awaits_ready: false };
        Self { codec, is_valid: |_| true, framing }
    }

    /// Treats values that fail a check as malformed.
    #[must_use]
    pub const fn checked(mut self, is_valid: fn(&T) -> bool) -> Self {
        self.is_valid = is_valid;
        self
    }

    /// Allows further frames, up to a total of bytes.
    #[must_use]
    pub const fn streamed(mut self, max_stream: u64) -> Self {
        self.framing.max_stream = max_stream;
        self
    }

    /// Has the receiver confirm with one byte that it will serve the request, before that is sent.
    #[must_use]
    pub const fn after_ready(mut self) -> Self {
        self.framing.awaits_ready = true;
        self
    }

    /// Whether a value is small enough to be sent.
    pub fn fits(&self, value: &T) -> bool {
        self.encode(value).len() <= self.framing.max_frame
    }

    fn encode(&self, value: &T) -> Vec<u8> {
        (self.codec.encode)(value)
    }

    fn decode(&self, frame: &[u8]) -> Option<T> {
        (self.codec.decode)(frame).filter(self.is_valid)
    }
}

impl<T: Serialize + DeserializeOwned> Message<T> {
    /// One frame in the canonical encoding.
    #[must_use]
    pub const fn canonical(max_bytes: usize) -> Self {
        Self::new(Codec::CANONICAL, max_bytes)
    }

    /// One frame of JSON.
    #[must_use]
    pub const fn json(max_bytes: usize) -> Self {
        Self::new(Codec::JSON, max_bytes)
    }
}

impl Message<Vec<u8>> {
    /// One frame of bytes.
    #[must_use]
    pub const fn raw(max_bytes: usize) -> Self {
        Self::new(Codec::RAW, max_bytes)
    }
}

impl Message<()> {
    /// No frame.
    pub const NONE: Self = Self::canonical(0);
}
