//! A UDP socket whose datagrams are counted, and which reports the answers to probes.
//!
//! It replaces quinn's own, which hides that the kernel refused a datagram: a search for jumbo frames would count 35 KB
//! for each link.

use std::fmt;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use metering::Meter;
use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::probe::ProbeAnswers;

#[derive(Debug)]
pub(super) struct CountedSocket {
    io: UdpSocket,
    state: UdpSocketState,
    pub(super) answers: ProbeAnswers,
}

impl CountedSocket {
    pub(super) fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        Ok(Self { io: UdpSocket::from_std(socket)?, state, answers: ProbeAnswers::new() })
    }
}

type Writable = Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>;

/// One task's wait for room in the socket. `poll_send_ready` would wake only the last of several.
struct Poller {
    socket: Arc<CountedSocket>,
    waiting: Option<Writable>,
}

impl UdpPoller for Poller {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, waiting } = self.get_mut();
        let writable = waiting.get_or_insert_with(|| {
            let socket = Arc::clone(socket);
            Box::pin(async move { socket.io.writable().await })
        });
        let outcome = ready!(writable.as_mut().poll(cx));
        *waiting = None;
        Poll::Ready(outcome)
    }
}

impl fmt::Debug for Poller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Poller").finish_non_exhaustive()
    }
}

/// Counts a buffer that holds datagrams of `stride` bytes, of which the last may be shorter.
fn count(remote: SocketAddr, len: usize, stride: usize) {
    Meter::site(remote.ip()).datagrams(len.div_ceil(stride.max(1)).max(1), len);
}

impl AsyncUdpSocket for CountedSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Poller { socket: self, waiting: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let len = transmit.contents.len();
        match self.io.try_io(Interest::WRITABLE, || self.state.try_send((&self.io).into(), transmit)) {
            Ok(()) => count(transmit.destination, len, transmit.segment_size.unwrap_or(len)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(error),
            // QUIC treats it as a loss.
            Err(error) => tracing::trace!(%error, to = %transmit.destination, len, "a datagram was not sent"),
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let received = loop {
            ready!(self.io.poll_recv_ready(cx))?;
            // An error concerns one datagram, and must not end the endpoint.
            if let Ok(received) = self.io.try_io(Interest::READABLE, || self.state.recv((&self.io).into(), bufs, meta))
            {
                break received;
            }
        };
        for one in meta.iter().take(received) {
            count(one.addr, one.len, one.stride);
            self.answers.observe(one);
        }
        Poll::Ready(Ok(received))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.io.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}
