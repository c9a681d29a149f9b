//! Inbound TCP connections, from the endpoint's own port or handed over by another listener of the node. The endpoint
//! owns all slots, tasks and links.

use std::net::SocketAddr;
use std::sync::Arc;

use metering::{CountedStream, Meter};
use protocol::io::Sleep;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{Accept, StartHandshake, TlsAcceptor, TlsStream};

use super::caps::Place;
use super::{Endpoint, Inner, STAGGER, socket};
use crate::hello::HELLO_TIME;
use crate::link::tcp;

/// A connection whose TLS ClientHello was read but not yet answered.
pub type Begun = StartHandshake<TcpStream>;

impl Endpoint {
    /// Takes over a connection from another listener whose ALPN names a lane ([`Lane::of`](crate::link::Lane::of)). It
    /// is then counted, checked and limited like any other.
    pub fn take_over(&self, begun: Begun) {
        let Ok(remote) = begun.io.peer_addr() else { return };
        let config = self.inner.by_tcp();
        self.inner.take(remote, |meter| {
            socket::tune(&begun.io).ok()?;
            Some(StartHandshake::from_parts(begun.accepted, CountedStream::new(begun.io, meter)).into_stream(config))
        });
    }
}

impl Inner {
    pub(super) async fn listen_to(self: Arc<Self>, listener: TcpListener) {
        loop {
            // Accept fails for a single connection, or on too many open files, in which case one must close first.
            let Ok((stream, remote)) = listener.accept().await else {
                self.setting.clock.sleep(STAGGER).await;
                continue;
            };
            self.take(remote, |meter| {
                socket::tune(&stream).ok()?;
                Some(TlsAcceptor::from(self.by_tcp()).accept(CountedStream::new(stream, meter)))
            });
        }
    }

    /// Accepts an inbound connection if a slot is free.
    fn take(
        self: &Arc<Self>,
        remote: SocketAddr,
        begin: impl FnOnce(Meter) -> Option<Accept<CountedStream<TcpStream>>>,
    ) {
        let meter = Meter::site(remote.ip());
        meter.connection();
        let clock = &self.setting.clock;
        let late = clock.sleep(HELLO_TIME);
        // The TCP handshake has validated its address.
        if let Ok(place) = self.places.arrive(remote.ip(), true, clock.monotonic())
            && let Some(connecting) = begin(meter)
        {
            self.tasks.spawn("arrival of a peer", Arc::clone(self).arrive_by_tcp(connecting, remote, place, late));
        }
    }

    async fn arrive_by_tcp(
        self: Arc<Self>,
        connecting: Accept<CountedStream<TcpStream>>,
        remote: SocketAddr,
        place: Place,
        mut late: Sleep,
    ) {
        let proving = async {
            let tls = connecting.await.ok()?;
            tcp::accepted(TlsStream::Server(tls), &self.setting).await
        };
        let link = tokio::select! {
            link = proving => link,
            () = &mut late => return,
        };
        if let Some(link) = link {
            self.receive(link, remote, place, late).await;
        }
    }
}
