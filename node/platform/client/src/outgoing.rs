//! The body of a request: bytes in memory, or chunks streamed while it is sent.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::mpsc;

/// A body of known length.
pub(super) struct Outgoing {
    first: Bytes,
    more: Option<mpsc::Receiver<Bytes>>,
    left: u64,
}

impl Outgoing {
    pub(super) fn whole(bytes: Bytes) -> Self {
        Self { left: bytes.len() as u64, first: bytes, more: None }
    }

    /// Creates a body of `length` bytes, and the sender for its chunks. At most one chunk is buffered, so the link
    /// paces the sender.
    pub(super) fn streamed(length: u64) -> (mpsc::Sender<Bytes>, Self) {
        let (sender, more) = mpsc::channel(1);
        (sender, Self { first: Bytes::new(), more: Some(more), left: length })
    }
}

impl Body for Outgoing {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.left == 0 {
            return Poll::Ready(None);
        }
        let piece = match &mut self.more {
            Some(more) => ready!(more.poll_recv(cx)),
            None => Some(std::mem::take(&mut self.first)),
        };
        let Some(piece) = piece else { return Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into()))) };
        self.left = self.left.saturating_sub(piece.len() as u64);
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
