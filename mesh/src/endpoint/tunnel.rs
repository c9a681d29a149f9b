//! TCP connections to peers: direct, or through a tunnel that the node provides, such as an HTTP proxy's.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use metering::{CountedStream, Meter};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::{Endpoint, Inner, socket};
use crate::link::{LinkTransport, plain, tcp};

/// The byte stream of a tunnel.
pub trait TunnelStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> TunnelStream for T {}

/// A tunnel being opened. It is lazy: nothing happens until it is polled.
pub type OpeningTunnel<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn TunnelStream>>> + Send + 'a>>;

/// Sets the options of a link's socket.
pub type TuneSocket = fn(&TcpStream) -> io::Result<()>;

/// Opens tunnels to the TCP ports of peers. The endpoint bounds the wait, and the peer proves its key inside the tunnel.
pub trait TunnelDialer: Send + Sync {
    /// Opens a tunnel, and applies `tune` to the socket that carries it. `None`: this address is dialled directly.
    fn open(&self, to: SocketAddr, tune: TuneSocket) -> Option<OpeningTunnel<'_>>;
}

impl Endpoint {
    /// Dials TCP addresses through these tunnels first. Only the first call counts.
    pub fn use_tunnels(&self, tunnels: Arc<dyn TunnelDialer>) {
        self.inner.tunnels.get_or_init(|| tunnels);
    }
}

impl Inner {
    /// Returns the routes to a TCP address in the order to try them. A direct connection follows a tunnel, because many
    /// proxies refuse ports that the firewall allows.
    pub(super) fn tcp_ways(&self, to: SocketAddr) -> impl Iterator<Item = TcpWay<'_>> {
        let direct: OpeningTunnel<'_> = Box::pin(async move {
            let stream = socket::connect(to).await?;
            socket::tune(&stream)?;
            Ok(Box::new(stream) as Box<dyn TunnelStream>)
        });
        let tunnel = self.tunnels.get().and_then(|tunnels| tunnels.open(to, socket::tune));
        tunnel.into_iter().chain([direct]).map(move |opening| TcpWay { opening, to })
    }
}

/// One route to a TCP address.
pub(super) struct TcpWay<'a> {
    opening: OpeningTunnel<'a>,
    to: SocketAddr,
}

impl TcpWay<'_> {
    pub(super) async fn connect(self) -> io::Result<Dialled> {
        Ok(Dialled { stream: CountedStream::new(self.opening.await?, Meter::site(self.to.ip())), to: self.to })
    }
}

/// A connection with the peer's address, which the socket of a tunnel does not know.
pub(super) struct Dialled {
    stream: CountedStream<Box<dyn TunnelStream>>,
    to: SocketAddr,
}

impl tcp::ByteStream for Dialled {
    const TRANSPORT: LinkTransport = LinkTransport::Tcp;

    fn remote(&self) -> Option<SocketAddr> {
        Some(plain(self.to))
    }
}

impl AsyncRead for Dialled {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Dialled {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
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
