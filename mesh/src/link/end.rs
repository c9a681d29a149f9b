//! How links and streams end, as values. Holds no state.

use std::fmt;

use super::frame::BadFrame;

/// Why a link or a stream was ended, as a number that travels. It is all a peer is told that is not let in.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CloseCode(pub u32);

impl CloseCode {
    /// Nothing more is to be said.
    pub const DONE: Self = Self(0);
    /// The other end broke the protocol.
    pub const MALFORMED: Self = Self(1);
    /// No protocol version in common, or not the greatest.
    pub const VERSION: Self = Self(2);
    /// Of another mesh.
    pub const FOREIGN: Self = Self(3);
    /// Not let in. Whether unknown, revoked or not yet valid is not said.
    pub const NOT_ADMITTED: Self = Self(4);
    /// Too many of these.
    pub const TOO_MANY: Self = Self(5);
    /// It took too long.
    pub const TOO_SLOW: Self = Self(6);
    /// Its rights ended while it was connected.
    pub const DROPPED: Self = Self(7);
    /// What was said is of, or to, another node than TLS has proven.
    pub const MISBOUND: Self = Self(8);
    /// The peer stops: it is away from now on.
    pub const STOPS: Self = Self(9);
}

impl fmt::Debug for CloseCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::DONE => f.write_str("done"),
            Self::MALFORMED => f.write_str("malformed"),
            Self::VERSION => f.write_str("no version in common"),
            Self::FOREIGN => f.write_str("foreign mesh"),
            Self::NOT_ADMITTED => f.write_str("not admitted"),
            Self::TOO_MANY => f.write_str("too many"),
            Self::TOO_SLOW => f.write_str("too slow"),
            Self::DROPPED => f.write_str("dropped"),
            Self::MISBOUND => f.write_str("misbound"),
            Self::STOPS => f.write_str("stops"),
            Self(other) => write!(f, "code {other}"),
        }
    }
}

/// How a link ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEnd {
    /// This side closed it.
    Ours(CloseCode),
    /// The peer closed it.
    Theirs(CloseCode),
    /// Nothing came for too long, or the connection broke.
    Lost,
}

/// Why nothing more comes from, or goes to, a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The link ended.
    #[error("the link ended: {0:?}")]
    Ended(LinkEnd),
    /// The peer gave this stream up.
    #[error("the peer reset the stream")]
    Reset,
    /// The peer took nothing for [`STALL_TIME`](super::STALL_TIME).
    #[error("the peer has stopped reading")]
    Stalled,
    /// The peer sent what is no frame.
    #[error(transparent)]
    Frame(#[from] BadFrame),
    /// What was to be sent is empty or too long for the lane, or an earlier send was given up half-way.
    #[error("the message is empty or too long, or an earlier send was interrupted")]
    Unsendable,
}

impl StreamError {
    /// What the peer is told when the link is closed for this.
    #[must_use]
    pub const fn code(&self) -> CloseCode {
        match self {
            Self::Frame(_) => CloseCode::MALFORMED,
            Self::Stalled => CloseCode::TOO_SLOW,
            Self::Ended(_) | Self::Reset | Self::Unsendable => CloseCode::DONE,
        }
    }
}
