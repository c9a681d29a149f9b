//! Hole-punching tests. Each site is behind a NAT-like filter that passes only packets from addresses it has sent to,
//! so they connect only by dialling each other simultaneously.

use std::collections::BTreeSet;
use std::io::IoSliceMut;
use std::net::UdpSocket;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, Runtime, UdpPoller};

use super::tests::Site;
use super::*;
use crate::test_support::{soon, until};

#[derive(Debug)]
struct Filter {
    socket: Arc<dyn AsyncUdpSocket>,
    spoken_to: Mutex<BTreeSet<SocketAddr>>,
    dropped: AtomicUsize,
}

impl Filter {
    /// Puts a site behind a filter.
    fn before(site: &Site) -> Arc<Self> {
        let socket = TokioRuntime.wrap_udp_socket(UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap();
        let filter = Arc::new(Self { socket, spoken_to: Mutex::default(), dropped: AtomicUsize::new(0) });
        site.endpoint.inner.quic.rebind_abstract(Arc::<Self>::clone(&filter)).unwrap();
        filter
    }
}

impl AsyncUdpSocket for Filter {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.socket).create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.spoken_to.lock().unwrap().insert(transmit.destination);
        self.socket.try_send(transmit)
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            let came = ready!(self.socket.poll_recv(cx, bufs, meta))?;
            let spoken_to = self.spoken_to.lock().unwrap();
            let mut kept = 0;
            for at in 0..came {
                if !spoken_to.contains(&meta[at].addr) {
                    self.dropped.fetch_add(1, Ordering::Relaxed);
                    continue;
                }
                let (before, from) = bufs.split_at_mut(at);
                if let Some(to) = before.get_mut(kept) {
                    to[..meta[at].len].copy_from_slice(&from[0][..meta[at].len]);
                }
                meta[kept] = meta[at];
                kept += 1;
            }
            drop(spoken_to);
            if kept > 0 {
                return Poll::Ready(Ok(kept));
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

#[tokio::test]
async fn two_that_dial_each_other_at_once_pass_the_filters_before_both() {
    let (one, two) = (Site::new(2), Site::new(3));
    let filters = [&one, &two].map(Filter::before);
    // A one-sided dial is filtered out.
    let giving_up = async {
        until(|| filters[1].dropped.load(Ordering::Relaxed) > 1).await;
        one.clock.advance(HELLO_TIME);
        std::future::pending::<()>().await;
    };
    let met = tokio::select! {
        met = one.dial(&two, Lane::Control) => met,
        () = giving_up => unreachable!(),
    };
    assert_eq!(met.map(drop), Err(HelloError::NotReached));
    let (ours, theirs) = tokio::join!(one.dial(&two, Lane::Control), two.dial(&one, Lane::Control));
    assert!(ours.is_ok() || theirs.is_ok(), "{ours:?} {theirs:?}");
    // The hole is now open for further links.
    let blobs = soon(two.endpoint.dial(one.key, &[one.quic()], Lane::Blob)).await.unwrap();
    assert_eq!(blobs.link.path(), LinkTransport::Quic);
}
