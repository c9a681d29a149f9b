//! Packs the frames of HTTP/2 into full TLS records, and sends many with one system call.
//!
//! HTTP/2 flushes after each frame, which is 9 bytes longer than a record. So the flush of a full frame only wakes the
//! connection, and takes place at the read with which its next poll begins, or when the batch is full.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// The size of a full batch.
const BATCH: usize = 128 << 10;

/// The default frame size of HTTP/2. Fewer bytes are flushed at once.
const FRAME: usize = 16 << 10;

/// A TLS connection that collects its frames.
pub(super) struct BatchedTls {
    stream: TlsStream<TcpStream>,
    is_http2: bool,
    /// Bytes that are not encrypted yet. An idle connection keeps no memory for them.
    batch: BytesMut,
    /// Whether this batch continues a full one.
    was_full: bool,
    owes_flush: bool,
}

impl BatchedTls {
    pub(super) fn new(mut stream: TlsStream<TcpStream>, is_http2: bool) -> Self {
        stream.get_mut().1.set_buffer_limit(Some(BATCH));
        Self { stream, is_http2, batch: BytesMut::new(), was_full: false, owes_flush: false }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.batch.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.batch))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.batch.advance(written),
            }
        }
        (self.batch, self.was_full) = (BytesMut::new(), false);
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.owes_flush = false;
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for BatchedTls {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.owes_flush {
            // A full socket wakes the connection again, and must not stop it from reading.
            let _ = self.poll_send(cx)?;
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for BatchedTls {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if !self.is_http2 {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        }
        if self.batch.len() == BATCH {
            ready!(self.poll_send(cx))?;
            self.was_full = true;
        }
        let before = self.batch.len();
        for buf in bufs {
            let room = BATCH - self.batch.len();
            if buf.len() > FRAME / 2 {
                self.batch.reserve(room);
            }
            self.batch.extend_from_slice(&buf[..buf.len().min(room)]);
        }
        Poll::Ready(Ok(self.batch.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.batch.len() < FRAME && !self.was_full {
            return self.poll_send(cx);
        }
        if !std::mem::replace(&mut self.owes_flush, true) {
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
