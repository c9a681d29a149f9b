//! The stream of one connection: it counts bytes, and closes without losing the last answer.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use crate::traffic::Traffic;

/// The limits for lingering on a connection with unread input, so that the client can read its response: the longest
/// pause in the input, the total time, and the bytes.
const LINGER: (Duration, Duration, usize) = (Duration::from_millis(500), Duration::from_secs(10), 8 << 20);

/// A stream whose bytes are counted, and which closes so that a last answer arrives.
pub(super) struct Counted<S> {
    inner: S,
    traffic: Arc<Traffic>,
    /// The first bytes of the input, if they were read to tell the protocol.
    peeked: Bytes,
    closing: Option<Closing>,
}

/// The time and bytes left for closing.
struct Closing {
    quiet: Pin<Box<tokio::time::Sleep>>,
    until: tokio::time::Instant,
    left: usize,
}

impl Closing {
    fn begin() -> Self {
        let now = tokio::time::Instant::now();
        Self { quiet: Box::pin(tokio::time::sleep(LINGER.0)), until: now + LINGER.1, left: LINGER.2 }
    }

    /// Reads and discards input; ready at its end, or when a limit is reached.
    fn poll_drop<S: AsyncRead + Unpin>(&mut self, input: &mut S, cx: &mut Context<'_>) -> Poll<()> {
        let mut space = [0; 8192];
        loop {
            let mut scrap = ReadBuf::new(&mut space);
            match Pin::new(&mut *input).poll_read(cx, &mut scrap) {
                Poll::Ready(Ok(())) if !scrap.filled().is_empty() => {
                    let Some(left) = self.left.checked_sub(scrap.filled().len()) else { return Poll::Ready(()) };
                    self.left = left;
                    let quiet = tokio::time::Instant::now() + LINGER.0;
                    self.quiet.as_mut().reset(quiet.min(self.until));
                }
                Poll::Ready(Ok(()) | Err(_)) => return Poll::Ready(()),
                Poll::Pending => return self.quiet.as_mut().poll(cx),
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Counted<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.peeked.is_empty() {
            let length = self.peeked.len().min(buf.remaining());
            buf.put_slice(&self.peeked.split_to(length));
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.inner).poll_read(cx, buf);
        self.traffic.received(buf.filled().len() - before);
        polled
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Counted<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.count(polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.count(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    /// Closing a socket with unread input resets the connection, and a client that is still sending (a refused upload)
    /// then loses the response. So the input is drained briefly after the output has ended.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.closing.is_none() {
            ready!(Pin::new(&mut self.inner).poll_shutdown(cx))?;
            if !self.traffic.has_unread() {
                return Poll::Ready(Ok(()));
            }
        }
        let this = &mut *self;
        let closing = this.closing.get_or_insert_with(Closing::begin);
        closing.poll_drop(&mut this.inner, cx).map(Ok)
    }
}

impl<S: AsyncRead + Unpin> Counted<S> {
    /// Whether the input begins with `prefix`. Later reads still return all of the input.
    pub(super) async fn starts_with(&mut self, prefix: &[u8]) -> io::Result<bool> {
        let mut start = vec![0; prefix.len()];
        let mut length = 0;
        while length < prefix.len() && prefix.starts_with(&start[..length]) {
            match self.read(&mut start[length..]).await? {
                0 => break,
                read => length += read,
            }
        }
        start.truncate(length);
        self.peeked = start.into();
        Ok(self.peeked == prefix)
    }
}

impl<S> Counted<S> {
    pub(super) const fn new(inner: S, traffic: Arc<Traffic>) -> Self {
        Self { inner, traffic, peeked: Bytes::new(), closing: None }
    }

    fn count(&self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(written)) = &polled {
            self.traffic.moved(*written);
        }
        polled
    }
}
