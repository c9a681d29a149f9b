//! The IP bytes of TCP connections, estimated from their reads and writes. Retransmitted data is not seen.

use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use crate::{Counter, Meter};

/// The maximum segment size between sites. Its packets stay below 1,280 bytes, which tunnels pass.
pub const SITE_SEGMENT: u16 = 1200;

/// The same on Ethernet.
const SEGMENT: u16 = 1460;

const HEADER: usize = 20;
const TIMESTAMPS: usize = 12;
const SYN_OPTIONS: usize = 20;

/// The seconds at which Linux sends a SYN that gets no answer.
const SYNS: [u64; 11] = [0, 1, 2, 3, 4, 5, 7, 11, 19, 35, 67];

impl Meter {
    /// Counts one read or write of a TCP connection.
    pub fn segments(self, payload: usize) {
        let size = if self.counter == Counter::Sites { SITE_SEGMENT } else { SEGMENT };
        let segments = payload.div_ceil(usize::from(size) - TIMESTAMPS);
        // Every second segment is acknowledged. So is a lone one, unless a prompt response carries that.
        let quarter_acks = if segments == 1 { 3 } else { 2 * segments };
        self.add(payload + (4 * segments + quarter_acks) * self.empty_segment() / 4);
    }

    /// Counts the packets that open and close a TCP connection.
    pub fn connection(self) {
        self.add(2 * self.syn() + 4 * self.empty_segment());
    }

    const fn empty_segment(self) -> usize {
        self.ip_header() + HEADER + TIMESTAMPS
    }

    const fn syn(self) -> usize {
        self.ip_header() + HEADER + SYN_OPTIONS
    }
}

/// A dial, which is counted when it ends or is given up.
struct Dial {
    meter: fn(IpAddr) -> Meter,
    to: IpAddr,
    began: Instant,
    outcome: Result<(), ErrorKind>,
}

impl Drop for Dial {
    fn drop(&mut self) {
        let (meter, waited) = ((self.meter)(self.to), self.began.elapsed().as_secs());
        match self.outcome {
            Ok(()) => meter.connection(),
            Err(ErrorKind::ConnectionRefused) => meter.add(meter.syn() + meter.ip_header() + HEADER),
            Err(ErrorKind::TimedOut) => meter.add(SYNS.iter().filter(|at| **at <= waited).count() * meter.syn()),
            // There is no route.
            Err(_) => {}
        }
    }
}

/// Counts the packets of a dial, also if it fails or is dropped.
///
/// # Errors
/// Those of `connecting`.
pub async fn dial<T>(
    meter: fn(IpAddr) -> Meter,
    to: IpAddr,
    connecting: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut dial = Dial { meter, to, began: Instant::now(), outcome: Err(ErrorKind::TimedOut) };
    let connected = connecting.await;
    dial.outcome = connected.as_ref().map(drop).map_err(io::Error::kind);
    drop(dial);
    connected
}

/// A TCP connection whose bytes are counted.
#[derive(Debug)]
pub struct CountedStream<S> {
    stream: S,
    meter: Meter,
}

impl<S> CountedStream<S> {
    /// Wraps a connection.
    pub const fn new(stream: S, meter: Meter) -> Self {
        Self { stream, meter }
    }

    /// The connection.
    pub const fn get_ref(&self) -> &S {
        &self.stream
    }

    fn written(&self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = polled {
            self.meter.segments(bytes);
        }
        polled
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        Pin::new(&mut self.stream).poll_read(cx, buf).map_ok(|()| self.meter.segments(buf.filled().len() - before))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.written(polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.written(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
