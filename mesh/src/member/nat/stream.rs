//! A stream of a link as the byte stream that libp2p expects.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, IntoAsyncRead};
use futures::{AsyncRead, AsyncWrite, FutureExt, StreamExt, TryStreamExt};
use tokio::sync::watch;

use crate::link::{Recv, Send, StreamError};

/// The maximum size of a written frame in bytes.
pub(super) const MAX_WRITE: usize = 64 * 1024;

/// The counters that the streams of one connection share.
#[derive(Clone, Debug, Default)]
pub(super) struct Usage {
    pub(super) written: Arc<AtomicU64>,
    /// Each open stream holds a receiver.
    pub(super) streams: watch::Sender<()>,
}

pub(super) struct Substream {
    reader: IntoAsyncRead<BoxStream<'static, io::Result<Bytes>>>,
    /// The sending half between two writes; `None` during one, and after the end.
    idle: Option<Send>,
    /// The write or the close in progress.
    writing: Option<BoxFuture<'static, Result<Option<Send>, StreamError>>>,
    written: Arc<AtomicU64>,
    _counted: watch::Receiver<()>,
}

impl Substream {
    pub(super) fn new((send, recv): (Send, Recv), usage: &Usage) -> Self {
        let frames = futures::stream::unfold(recv, |mut recv| async {
            let frame = recv.next().await.map_err(io::Error::other).transpose()?;
            Some((frame, recv))
        });
        let reader = frames.fuse().boxed().into_async_read();
        Self {
            reader,
            idle: Some(send),
            writing: None,
            written: Arc::clone(&usage.written),
            _counted: usage.streams.subscribe(),
        }
    }
}

impl AsyncRead for Substream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.reader).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Substream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(cx))?;
        let length = bytes.len().min(MAX_WRITE);
        if length > 0 {
            let mut send = self.idle.take().ok_or(io::ErrorKind::BrokenPipe)?;
            let frame = Bytes::copy_from_slice(&bytes[..length]);
            self.writing = Some(async move { send.send(frame).await.map(|()| Some(send)) }.boxed());
            self.written.fetch_add(length as u64, Ordering::Relaxed);
            // The frame is accepted either way; a pending write continues with the next call.
            let _ = self.poll_flush(cx)?;
        }
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(writing) = &mut self.writing {
            let outcome = ready!(writing.poll_unpin(cx));
            self.writing = None;
            self.idle = outcome.map_err(io::Error::other)?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        self.writing = self.idle.take().map(|send| async { send.finish().await.map(|()| None) }.boxed());
        self.poll_flush(cx)
    }
}

impl Drop for Substream {
    /// libp2p drops a stream after its last message, which a reset would discard.
    fn drop(&mut self) {
        if let Some(send) = self.idle.take() {
            let _ = send.finish().now_or_never();
        }
    }
}
