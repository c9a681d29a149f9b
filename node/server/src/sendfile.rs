//! Sends blobs from the page cache to a plain HTTP/1 connection without copying them.
//!
//! hyper writes bodies from memory only. So a body queues a [`CachedPart`] and gives hyper as many bytes of a placeholder.
//! [`SendfileStream`] knows the placeholder by its address, and calls `sendfile` in its place. This needs hyper to pass on
//! buffers as they are (`writev`), in order; a flush that finds a part unsent breaks the connection.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, MutexGuard};
use std::task::{Context, Poll, ready};

use base::cost::Mutex;
use bytes::Bytes;
use protocol::io::File;
use rustix::net::{SendAncillaryBuffer, SendFlags};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

use crate::body::BLOCK;

#[cfg(target_os = "linux")]
mod system {
    pub(super) use rustix::fs::sendfile;
    use rustix::net::SendFlags;
    pub(super) use rustix::net::sockopt::set_tcp_cork;

    pub(super) const NOSIGNAL: SendFlags = SendFlags::NOSIGNAL;
    pub(super) const MORE: SendFlags = SendFlags::MORE;
}

/// On other systems no read counts as cached, so no part is queued.
#[cfg(not(target_os = "linux"))]
mod system {
    use std::io;
    use std::os::fd::AsFd;

    use rustix::net::SendFlags;

    pub(super) const NOSIGNAL: SendFlags = SendFlags::empty();
    pub(super) const MORE: SendFlags = SendFlags::empty();

    pub(super) fn sendfile(_: impl AsFd, _: impl AsFd, _: Option<&mut u64>, _: usize) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn set_tcp_cork(_: impl AsFd, _: bool) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// A shorter part is cheaper to copy: that takes two system calls, and this way three.
const SHORTEST: usize = 16 * 1024;

/// The bytes of a long body for which the page cache is probed once.
const RUN: u64 = 4 << 20;

/// Never read or written, so it takes no memory.
static PLACEHOLDER: LazyLock<Vec<u8>> = LazyLock::new(|| vec![0; BLOCK]);

fn is_placeholder(bytes: &[u8]) -> bool {
    PLACEHOLDER.as_ptr_range().contains(&bytes.as_ptr())
}

/// At most a [`BLOCK`] of a file that was in the page cache a moment ago.
#[derive(Debug)]
pub(super) struct CachedPart {
    file: Arc<dyn File>,
    offset: u64,
    len: usize,
    /// Whether more of the same body follows.
    has_more: bool,
}

impl CachedPart {
    /// The part, if it is worth sending this way and its last byte is in memory; of a long one, its first too. The kernel reads and evicts
    /// runs of pages, so a hole between them is rare; it would hold up one thread for one read.
    pub(super) fn probe(file: &Arc<dyn File>, offset: u64, len: usize) -> Option<Self> {
        Self::in_run(file, offset..offset + len as u64, len, &mut (0..0))
    }

    /// The same for the first `len` bytes of `rest`, with one probe for up to a [`RUN`]. `cached` has the last run that was found.
    pub(super) fn in_run(file: &Arc<dyn File>, rest: Range<u64>, len: usize, cached: &mut Range<u64>) -> Option<Self> {
        let (offset, end) = (rest.start, rest.start + len as u64);
        let is_cached = |at| matches!(file.read_cached_at(&mut [0], at), Ok(1));
        if !(SHORTEST..=BLOCK).contains(&len) || file.descriptor().is_none() {
            return None;
        } else if offset < cached.start || end > cached.end {
            let has_start = len <= crate::buffer_pool::SMALL || offset > 0 && offset == cached.end || is_cached(offset);
            let far = rest.end.min(offset + RUN);
            let mut ends = (far > end).then_some(far).into_iter().chain([end]);
            *cached = offset..ends.find(|end| has_start && is_cached(end - 1))?;
        }
        Some(Self { file: Arc::clone(file), offset, len, has_more: false })
    }

    pub(super) fn followed(self, has_more: bool) -> Self {
        Self { has_more, ..self }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }
}

/// The parts that one connection has yet to send. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct PartQueue(Arc<Mutex<VecDeque<CachedPart>>>);

impl PartQueue {
    fn parts(&self) -> MutexGuard<'_, VecDeque<CachedPart>> {
        self.0.lock()
    }

    /// Queues a part. The result must be the next frame of the body.
    pub(super) fn push(&self, part: CachedPart) -> Bytes {
        let placeholder = Bytes::from_static(&PLACEHOLDER[..part.len]);
        self.parts().push_back(part);
        placeholder
    }

    /// Sends up to `most` bytes of the first part.
    fn send(&self, socket: &TcpStream, most: usize) -> io::Result<usize> {
        let mut parts = self.parts();
        let part = parts.front_mut().ok_or_else(|| io::Error::other("a placeholder has no part of a file"))?;
        let file = part.file.descriptor().ok_or(io::ErrorKind::Unsupported)?;
        let sent = system::sendfile(socket, file, Some(&mut part.offset), most.min(part.len))?;
        if sent == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the blob's file is truncated"));
        }
        part.len -= sent;
        if part.len == 0 {
            parts.pop_front();
        }
        Ok(sent)
    }
}

/// A TCP connection that sends the queued parts in place of placeholders.
#[derive(Debug)]
pub(super) struct SendfileStream {
    socket: TcpStream,
    queue: PartQueue,
    /// Set until the last part of a long body, so that the kernel sends only full segments.
    is_corked: bool,
}

impl SendfileStream {
    pub(super) const fn new(socket: TcpStream, queue: PartQueue) -> Self {
        Self { socket, queue, is_corked: false }
    }
}

impl AsyncRead for SendfileStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for SendfileStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first_part = bufs.iter().position(|buf| is_placeholder(buf));
        let has_more = first_part == Some(0) && self.queue.parts().front().is_some_and(|part| part.has_more);
        if has_more != self.is_corked && system::set_tcp_cork(&self.socket, has_more).is_ok() {
            self.is_corked = has_more;
        }
        // `sendmsg` also spares the checks that `writev` makes for files.
        let send = |bufs, flags| {
            let flags = flags | system::NOSIGNAL;
            Ok(rustix::net::sendmsg(&self.socket, bufs, &mut SendAncillaryBuffer::default(), flags)?)
        };
        let write = || match first_part {
            None => send(bufs, SendFlags::empty()),
            Some(0) => self.queue.send(&self.socket, bufs[0].len()),
            // The head leaves in one packet with the first bytes of the file.
            Some(first) => send(&bufs[..first], system::MORE),
        };
        loop {
            ready!(self.socket.poll_write_ready(cx))?;
            match self.socket.try_io(Interest::WRITABLE, write) {
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
                outcome => return Poll::Ready(outcome),
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let is_sent = self.queue.parts().is_empty();
        Poll::Ready(if is_sent { Ok(()) } else { Err(io::Error::other("a part of a file was not sent")) })
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
