//! The lanes, transports and limits of links.

use std::time::Duration;

use protocol::liveness::{ANSWER_TIMEOUT, MIN_KEEP_ALIVE};

use crate::rate_limit::RateLimit;

/// The purpose of a link. Each lane has its own connection, so that bulk data never blocks records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// A newcomer and its invitation: one bounded exchange.
    Join,
    /// Records, queries and status.
    Control,
    /// Blobs.
    Blob,
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 3] = [Self::Join, Self::Control, Self::Blob];

    /// The lane's ALPN name, on every transport.
    #[must_use]
    pub const fn alpn(self) -> &'static [u8] {
        match self {
            Self::Join => b"portolan/join/1",
            Self::Control => b"portolan/control/1",
            Self::Blob => b"portolan/blob/1",
        }
    }

    /// Returns the lane with this ALPN name.
    #[must_use]
    pub fn of(alpn: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|lane| lane.alpn() == alpn)
    }

    /// The maximum size of a frame in bytes.
    #[must_use]
    pub const fn max_frame(self) -> usize {
        match self {
            Self::Join => 64 * 1024,
            Self::Control | Self::Blob => 256 * 1024,
        }
    }
}

/// The transport of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkTransport {
    /// QUIC over UDP.
    Quic,
    /// HTTP/2 over TLS over TCP.
    Tcp,
    /// HTTP/2 over TLS through a circuit at a common neighbour, which sees only ciphertext.
    Relay,
    /// In memory, for tests.
    Memory,
}

/// The limits of one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkLimits {
    /// Streams the peer may have open at once.
    pub streams: u32,
    /// The receive window of one stream in bytes. The peer knows it from the start, but until admission all streams
    /// together are limited to [`LinkLimits::STRANGER_WINDOW`].
    pub stream_window: u32,
    /// The send and receive window across all streams, in bytes.
    pub window: u32,
    /// The rate limit for accepting the peer's streams; the excess waits.
    pub stream_pace: RateLimit,
    /// The rate limit for reading the peer's frames across all streams; the excess waits.
    pub frame_pace: RateLimit,
    /// The idle time after which a keep-alive is sent. On a control link, this and `idle` grow with its age.
    pub keep_alive: Duration,
    /// The idle time after which the link is lost.
    pub idle: Duration,
}

impl Default for LinkLimits {
    fn default() -> Self {
        Self {
            streams: 256,
            stream_window: 4 << 20,
            window: 16 << 20,
            stream_pace: RateLimit { per_second: 1_000, burst: 1_000 },
            frame_pace: RateLimit { per_second: 10_000, burst: 10_000 },
            keep_alive: MIN_KEEP_ALIVE,
            idle: MIN_KEEP_ALIVE + ANSWER_TIMEOUT,
        }
    }
}

impl LinkLimits {
    /// The streams that a dialling peer may have open before admission; a dialled peer may have none.
    pub const STRANGER_STREAMS: u32 = 1;

    /// The receive window before a peer is admitted, in bytes.
    pub const STRANGER_WINDOW: u32 = 128 * 1024;

    /// The stream limit of a peer that may only renew its grant and upload its own records.
    pub const RENEWING_STREAMS: u32 = 4;

    /// The receive window for a peer that may only renew, in bytes.
    pub const RENEWING_WINDOW: u32 = 1 << 20;

    /// The limits of a blob link that this side dialled. Only answers to its own requests arrive there, and a fast
    /// satellite link with losses needs six times its round trip in flight.
    #[must_use]
    pub const fn for_downloads(self) -> Self {
        Self { window: self.window.saturating_mul(3), ..self }
    }

    /// Returns the reduced limits for a peer that may only renew.
    #[must_use]
    pub fn renewing(self) -> Self {
        Self {
            streams: self.streams.min(Self::RENEWING_STREAMS),
            window: self.window.min(Self::RENEWING_WINDOW),
            ..self
        }
    }
}
