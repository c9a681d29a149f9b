//! Close codes and errors of links and streams.

use std::fmt;

use super::frame::BadFrame;

/// The wire code for closing a link or stream. A rejected peer learns nothing else.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CloseCode(pub u32);

impl CloseCode {
    /// Normal closure.
    pub const DONE: Self = Self(0);
    /// The other end broke the protocol.
    pub const MALFORMED: Self = Self(1);
    /// There is no common protocol version, or the highest was not chosen.
    pub const VERSION: Self = Self(2);
    /// The peer belongs to another mesh.
    pub const FOREIGN: Self = Self(3);
    /// Not admitted. Does not reveal whether the peer is unknown, revoked or not yet valid.
    pub const NOT_ADMITTED: Self = Self(4);
    /// A limit was exceeded.
    pub const TOO_MANY: Self = Self(5);
    /// A timeout expired.
    pub const TOO_SLOW: Self = Self(6);
    /// The peer's rights ended while it was connected.
    pub const DROPPED: Self = Self(7);
    /// The message's sender or recipient differs from the node proven by TLS.
    pub const MISBOUND: Self = Self(8);
    /// The peer is shutting down and counts as away from now on.
    pub const STOPS: Self = Self(9);
    /// Keep-alives got no answer. The link counts as lost at both ends.
    pub const SILENT: Self = Self(10);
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
            Self::SILENT => f.write_str("silent"),
            Self(other) => write!(f, "code {other}"),
        }
    }
}

/// The cause of a link's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEnd {
    /// This side closed it.
    Ours(CloseCode),
    /// The peer closed it.
    Theirs(CloseCode),
    /// The connection timed out or broke.
    Lost,
}

/// The reason a stream can no longer send or receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The link ended.
    #[error("the link ended: {0:?}")]
    Ended(LinkEnd),
    /// The peer reset this stream.
    #[error("the peer reset the stream")]
    Reset,
    /// The peer read nothing for [`STALL_TIME`](super::STALL_TIME).
    #[error("the peer has stopped reading")]
    Stalled,
    /// The peer sent an invalid frame.
    #[error(transparent)]
    Frame(#[from] BadFrame),
    /// The frame is empty or too long for the lane, or an earlier send was cancelled midway.
    #[error("the message is empty or too long, or an earlier send was interrupted")]
    Unsendable,
}

impl StreamError {
    /// The code sent to the peer when this error closes the link.
    #[must_use]
    pub const fn code(&self) -> CloseCode {
        match self {
            Self::Frame(_) => CloseCode::MALFORMED,
            Self::Stalled => CloseCode::TOO_SLOW,
            Self::Ended(_) | Self::Reset | Self::Unsendable => CloseCode::DONE,
        }
    }
}
