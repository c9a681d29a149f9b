//! Tests that the TCP fallback behaves like QUIC, for both honest and hostile peers.

use std::future::poll_fn;
use std::net::{TcpListener as Blind, UdpSocket};

use bytes::Bytes;
use h2::client::SendRequest;
use http::Request;
use rustls_pki_types::ServerName;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use super::dial::NAME;
use super::tests::Site;
use super::*;
use crate::hello::PeerReception;
use crate::link::{LinkEnd, LinkTransport};
use crate::test_support::{Fixed, secret, settled, soon, until};

const EVIL: u8 = 3;

fn site(node: u8, guards: Guards) -> Site {
    Site::with(node, |config| config.listen_tcp = Some(SocketAddr::from(([127, 0, 0, 1], 0))), guards)
}

fn tcp(site: &Site) -> PeerAddress {
    PeerAddress::Tcp(site.endpoint.local_tcp_addr().unwrap())
}

/// Dials, and advances the clock until TCP is tried.
async fn dial(from: &Site, to: NodeKey, addresses: &[PeerAddress], lane: Lane) -> Result<AdmittedPeer, HelloError> {
    let passing = async {
        until(|| from.endpoint.inner.dials.available_permits() < MAX_DIALS).await;
        settled().await;
        from.clock.advance(TCP_AFTER + STAGGER * 8);
        std::future::pending::<()>().await;
    };
    tokio::select! {
        met = soon(from.endpoint.dial(to, addresses, lane)) => met,
        () = passing => unreachable!(),
    }
}

/// Routes every tunnel to one address, or refuses it.
struct TunnelsTo(Option<SocketAddr>);

impl TunnelDialer for TunnelsTo {
    fn open(&self, _: SocketAddr, _: TuneSocket) -> Option<OpeningTunnel<'_>> {
        Some(Box::pin(async {
            let stream = TcpStream::connect(self.0.ok_or(io::ErrorKind::PermissionDenied)?).await?;
            Ok(Box::new(stream) as Box<dyn TunnelStream>)
        }))
    }
}

#[tokio::test]
async fn a_peer_is_reached_through_a_tunnel_or_else_directly() {
    let (two, other) = (site(3, Guards::default()), site(4, Guards::default()));
    let [at, elsewhere] = [&two, &other].map(|site| site.endpoint.local_tcp_addr().unwrap());
    for (dialled, tunnel, is_reached) in
        [(elsewhere, Some(at), true), (at, None, true), (elsewhere, Some(elsewhere), false)]
    {
        let one = site(2, Guards::default());
        one.endpoint.use_tunnels(Arc::new(TunnelsTo(tunnel)));
        let met = dial(&one, two.key, &[PeerAddress::Tcp(dialled)], Lane::Control).await;
        let expected = if is_reached { Ok((LinkTransport::Tcp, Some(dialled))) } else { Err(HelloError::NotProven) };
        assert_eq!(met.map(|met| (met.link.path(), met.link.remote())), expected);
        assert_eq!(soon(one.endpoint.dial_back(two.key, PeerAddress::Tcp(dialled))).await.is_some(), is_reached);
    }
}

#[tokio::test]
async fn two_sites_meet_over_tcp_and_either_begins() {
    let (one, two) = (site(2, Guards::default()), site(3, Guards::default()));
    for lane in [Lane::Control, Lane::Blob] {
        let addresses = [tcp(&two)];
        let (ours, theirs) = tokio::join!(dial(&one, two.key, &addresses, lane), two.accept());
        let ours = ours.unwrap();
        assert_eq!(
            (ours.link.path(), theirs.link.path(), ours.received),
            (LinkTransport::Tcp, LinkTransport::Tcp, Some(PeerReception::Full))
        );
        for (asks, answers) in [(&ours.link, &theirs.link), (&theirs.link, &ours.link)] {
            // Several at once, in each direction.
            for _ in 0..3 {
                let (mut send, mut recv) = soon(asks.open(b"question")).await.unwrap();
                let mut exchange = soon(answers.accept()).await.unwrap();
                let big = Bytes::from(vec![7; lane.max_frame()]);
                let (sent, got) = tokio::join!(soon(send.send(big.clone())), soon(exchange.recv.next()));
                sent.unwrap();
                assert_eq!(got.unwrap().unwrap(), big);
                send.finish().await.unwrap();
                assert_eq!(soon(exchange.recv.next()).await, Ok(None));
                soon(exchange.send.send(Bytes::from_static(b"answer"))).await.unwrap();
                exchange.send.finish().await.unwrap();
                assert_eq!(soon(recv.next()).await.unwrap().unwrap(), "answer");
                assert_eq!(soon(recv.next()).await, Ok(None));
            }
        }
        // The close code arrives from either side.
        if lane == Lane::Control {
            ours.link.close(CloseCode::DROPPED);
            assert_eq!(soon(theirs.link.closed()).await, LinkEnd::Theirs(CloseCode::DROPPED));
        } else {
            theirs.link.close(CloseCode::TOO_MANY);
            assert_eq!(soon(ours.link.closed()).await, LinkEnd::Theirs(CloseCode::TOO_MANY));
        }
        until(|| one.endpoint.links() + two.dialled_by_others() == 0).await;
    }
}

#[tokio::test]
async fn an_answer_that_ends_before_its_request_arrives_whole() {
    let (one, two) = (site(2, Guards::default()), site(3, Guards::default()));
    let addresses = [tcp(&two)];
    let (ours, theirs) = tokio::join!(dial(&one, two.key, &addresses, Lane::Blob), two.accept());
    let ours = ours.unwrap();
    for (asks, answers) in [(&ours.link, &theirs.link), (&theirs.link, &ours.link)] {
        let (unfinished, mut recv) = soon(asks.open(b"question")).await.unwrap();
        let mut exchange = soon(answers.accept()).await.unwrap();
        soon(exchange.send.send(Bytes::from_static(b"answer"))).await.unwrap();
        exchange.send.finish().await.unwrap();
        drop(exchange.recv);
        assert_eq!(soon(recv.next()).await.unwrap().unwrap(), "answer");
        assert_eq!(soon(recv.next()).await, Ok(None));
        assert_eq!(unfinished.finish().await, Ok(()));
    }
}

#[tokio::test]
async fn tcp_is_taken_where_udp_does_not_pass_and_not_where_it_does() {
    let (one, two) = (site(2, Guards::default()), site(3, Guards::default()));
    let hole = UdpSocket::bind("127.0.0.1:0").unwrap();
    let addresses = [PeerAddress::Quic(hole.local_addr().unwrap()), tcp(&two)];
    let (ours, _theirs) = tokio::join!(dial(&one, two.key, &addresses, Lane::Control), two.accept());
    assert_eq!(ours.unwrap().link.path(), LinkTransport::Tcp);
    // The clock is stopped, so only UDP is tried.
    let addresses = [tcp(&two), two.quic()];
    let turn = async {
        until(|| one.endpoint.inner.dials.available_permits() < MAX_DIALS).await;
        one.clock.advance(STAGGER);
        std::future::pending::<()>().await;
    };
    let met = tokio::select! {
        met = soon(one.endpoint.dial(two.key, &addresses, Lane::Blob)) => met.unwrap(),
        () = turn => unreachable!(),
    };
    assert_eq!(met.link.path(), LinkTransport::Quic);
}

#[tokio::test]
async fn whoever_is_not_the_peer_that_was_meant_hears_nothing_over_tcp_either() {
    let (one, two) = (site(2, Guards::default()), site(3, Guards::default()));
    let met = dial(&one, secret(9).key(), &[tcp(&two)], Lane::Control).await;
    assert_eq!(met.map(drop), Err(HelloError::NotProven));
    until(|| two.strangers() == 0).await;
}

#[tokio::test]
async fn a_foreign_certificate_is_reported_although_udp_stays_silent() {
    use rustls::crypto::ring;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};

    // An Ed25519 key in PKCS #8.
    let key = [&b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20"[..], &[7; 32]].concat();
    let shown = CertifiedKey::new(vec![b"company".to_vec().into()], ring::sign::any_eddsa_type(&key.into()).unwrap());
    let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls =
        tokio_rustls::TlsAcceptor::from(Arc::new(config.with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)))));
    let (hole, proxy) = (UdpSocket::bind("127.0.0.1:0").unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let addresses = [PeerAddress::Quic(hole.local_addr().unwrap()), PeerAddress::Tcp(proxy.local_addr().unwrap())];
    let one = site(2, Guards::default());
    let inspection = async {
        assert!(tls.accept(proxy.accept().await.unwrap().0).await.is_err());
        one.clock.advance(HELLO_TIME);
    };
    let (met, ()) = tokio::join!(dial(&one, secret(9).key(), &addresses, Lane::Control), inspection);
    assert_eq!(met.map(drop), Err(HelloError::ForeignCertificate));
}

/// Starts another listener of the node, which hands over peer connections.
async fn other_listener(site: &Site, connections: usize) -> (PeerAddress, impl Future<Output = ()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = PeerAddress::Tcp(listener.local_addr().unwrap());
    let handing_over = async move {
        for _ in 0..connections {
            let (stream, _) = listener.accept().await.unwrap();
            let begun = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await.unwrap();
            let hello = begun.client_hello();
            assert!(hello.alpn().unwrap().any(|alpn| Lane::of(alpn).is_some()));
            site.endpoint.take_over(begun);
        }
        std::future::pending::<()>().await;
    };
    (address, handing_over)
}

#[tokio::test]
async fn who_came_to_another_listener_is_a_peer_like_any_other() {
    let (one, two) = (site(2, Guards::default()), Site::new(3));
    assert_eq!(two.endpoint.local_tcp_addr(), None, "it has no TCP port of its own");
    let (address, handing_over) = other_listener(&two, 2).await;
    let meeting = async {
        let addresses = [address];
        let (ours, theirs) = tokio::join!(dial(&one, two.key, &addresses, Lane::Control), two.accept());
        assert_eq!((ours.unwrap().link.path(), theirs.link.peer()), (LinkTransport::Tcp, one.key));
        // A connection that was handed over gets no extra rights.
        let other = Site::with(4, |_| {}, Guards::default());
        two.endpoint.inner.places.lock().strangers = Caps::default().strangers;
        assert!(dial(&other, two.key, &addresses, Lane::Control).await.is_err());
        two.endpoint.inner.places.lock().strangers = 0;
    };
    tokio::select! {
        () = meeting => {}
        () = handing_over => unreachable!(),
    }
}

#[tokio::test]
async fn shutting_says_so_over_tcp_and_ends_all_tasks() {
    let (one, two) = (site(2, Guards::default()), site(3, Guards::default()));
    let addresses = [tcp(&two)];
    let (ours, theirs) = tokio::join!(dial(&one, two.key, &addresses, Lane::Control), two.accept());
    soon(two.endpoint.shut()).await;
    assert_eq!(theirs.link.end(), Some(LinkEnd::Ours(CloseCode::DONE)));
    assert_eq!(soon(ours.unwrap().link.closed()).await, LinkEnd::Theirs(CloseCode::DONE));
    assert_eq!(two.endpoint.inner.setting.tasks.count() + two.endpoint.inner.tasks.count(), 0);
}

#[tokio::test]
async fn a_reset_stream_does_not_hide_the_close_code_of_the_peer() {
    let (one, two) = (site(2, Guards::default()), site(3, Guards::default()));
    let addresses = [tcp(&two)];
    let (ours, theirs) = tokio::join!(dial(&one, two.key, &addresses, Lane::Control), two.accept());
    let ours = ours.unwrap().link;
    theirs.link.close(CloseCode::STOPS);
    soon(ours.close_after(crate::link::StreamError::Reset)).await;
    assert_eq!(ours.end(), Some(LinkEnd::Theirs(CloseCode::STOPS)));
}

/// Connects an admitted peer whose process then freezes with its connections open.
async fn frozen(site: &Site) -> Link {
    let (key, addresses, (freeze, frozen)) = (site.key, [tcp(site)], tokio::sync::oneshot::channel::<()>());
    let evil = std::thread::Builder::new().spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let one = self::site(EVIL, Guards::default());
            let met = dial(&one, key, &addresses, Lane::Control).await.unwrap();
            let _ = frozen.await;
            std::mem::forget((one, met));
        });
        std::mem::forget(runtime);
    });
    let link = site.accept().await.link;
    freeze.send(()).unwrap();
    evil.unwrap().join().unwrap();
    link
}

#[tokio::test]
async fn a_peer_that_gives_no_sign_of_life_is_lost() {
    let (one, two) = (site(4, Guards::default()), site(2, Guards::default()));
    let addresses = [tcp(&two)];
    let (ours, theirs) = tokio::join!(dial(&one, two.key, &addresses, Lane::Control), two.accept());
    let (ours, link) = (ours.unwrap(), frozen(&two).await);
    // A live peer has time to answer at each step; a dead one times out after a few.
    let LinkLimits { keep_alive, .. } = LinkLimits::default();
    soon(async {
        while link.end().is_none() {
            two.clock.advance(keep_alive);
            let (asked, mut asks) = soon(theirs.link.open(b"still there?")).await.unwrap();
            let question = soon(ours.link.accept()).await.unwrap();
            drop((asked, question));
            let _ = soon(asks.next()).await;
            settled().await;
        }
    })
    .await;
    assert_eq!((link.end(), theirs.link.end()), (Some(LinkEnd::Lost), None));
}

/// Connects a peer with a proven key that speaks raw h2.
async fn evil(site: &Site) -> io::Result<SendRequest<Bytes>> {
    let tls = PeerTls::new(&Certificate::new(&secret(EVIL), &Fixed(EVIL))).unwrap();
    let tls = TlsConnector::from(Arc::new(tls.client(ExpectedPeer::Anyone, Lane::Control.alpn()).unwrap()));
    let stream = TcpStream::connect(site.endpoint.local_tcp_addr().unwrap()).await?;
    let tls = soon(tls.connect(ServerName::try_from(NAME).unwrap(), stream)).await?;
    let (requests, connection) = h2::client::handshake(tls).await.map_err(io::Error::other)?;
    #[expect(clippy::disallowed_methods, reason = "a peer outside the endpoint's care")]
    drop(tokio::spawn(connection));
    Ok(requests)
}

/// Returns how many of 20 connections one address can hold open.
async fn flooded(guards: Guards) -> usize {
    let site = site(2, guards);
    let mut open = Vec::new();
    for _ in 0..20 {
        open.push(TcpStream::connect(site.endpoint.local_tcp_addr().unwrap()).await.unwrap());
    }
    // Once a later connection is handled, all earlier ones were accepted or refused.
    let most = if guards.has(Guard::Address) { Caps::default().strangers_per_address } else { 20 };
    until(|| site.strangers() == most).await;
    settled().await;
    let held = site.strangers();
    // A connection that sends nothing also loses its slot.
    site.clock.advance(HELLO_TIME);
    until(|| site.strangers() == 0).await;
    held
}

#[tokio::test]
async fn connections_of_tcp_share_the_places_of_their_address() {
    assert_eq!(flooded(Guards::default()).await, Caps::default().strangers_per_address);
    assert_eq!(flooded(Guards::without(&[Guard::Address])).await, 20);
}

type Asked = (h2::client::ResponseFuture, h2::SendStream<Bytes>);

/// Requests `/calls`, then sends twenty requests with this body.
async fn ask(site: &Site, path: &str, words: &'static [u8]) -> Vec<Asked> {
    let requests = evil(site).await.unwrap();
    let mut asked = Vec::new();
    for path in std::iter::once("/calls").chain(std::iter::repeat_n(path, 20)) {
        let Ok(mut ready) = requests.clone().ready().await else { break };
        let request = Request::post(format!("https://portolan{path}")).body(()).unwrap();
        let Ok((answer, mut send)) = ready.send_request(request, false) else { break };
        let _ = send.send_data(Bytes::from_static(words), false);
        asked.push((answer, send));
    }
    asked
}

/// Returns the close code with which an unadmitted peer is refused.
async fn refused(path: &str, words: &'static [u8]) -> Option<CloseCode> {
    let site = site(2, Guards::default());
    let mut asked = ask(&site, path, words).await;
    let (_answer, mut calls) = asked.swap_remove(0);
    let passing = async {
        settled().await;
        site.clock.advance(HELLO_TIME);
        std::future::pending::<()>().await;
    };
    let reason = tokio::select! {
        reason = soon(poll_fn(|cx| calls.poll_reset(cx))) => reason.ok()?,
        () = passing => None?,
    };
    until(|| site.strangers() == 0).await;
    u32::from(reason).checked_sub(crate::link::tcp::CODES).map(CloseCode)
}

#[tokio::test]
async fn a_stranger_over_tcp_that_says_no_hello_is_refused() {
    assert_eq!(refused("/exchange", b"\x01\x00\x00\x04what").await, Some(CloseCode::MALFORMED));
    assert_eq!(refused("/exchange", b"\x01").await, Some(CloseCode::TOO_SLOW), "one that begins, and falls silent");
    assert_eq!(refused("/calls", b"").await, Some(CloseCode::TOO_SLOW), "one that only waits to be called");
}

/// Returns how many of twenty stalled exchanges from an unadmitted peer are kept.
async fn kept(guards: Guards) -> usize {
    let site = site(2, guards);
    let mut kept = 0;
    for (answer, mut send) in ask(&site, "/exchange", b"\x01").await.into_iter().skip(1) {
        // Each gets response headers, a reset, or headers followed by a reset.
        if soon(answer).await.is_err() {
            continue;
        }
        let reset = async { soon(poll_fn(|cx| send.poll_reset(cx))).await.is_ok() };
        let reset = tokio::select! {
            reset = reset => reset,
            () = settled() => false,
        };
        kept += usize::from(!reset);
    }
    kept
}

#[tokio::test]
async fn of_a_stranger_over_tcp_one_exchange_is_kept() {
    assert_eq!(kept(Guards::default()).await, 1);
    assert_eq!(kept(Guards::without(&[Guard::Quiet])).await, 20);
}

#[tokio::test]
async fn a_port_that_takes_connections_and_says_nothing_is_not_waited_for() {
    let one = site(2, Guards::default());
    let blind = Blind::bind("127.0.0.1:0").unwrap();
    let addresses = [PeerAddress::Tcp(blind.local_addr().unwrap())];
    let passing = async {
        until(|| one.endpoint.inner.dials.available_permits() < MAX_DIALS).await;
        loop {
            settled().await;
            one.clock.advance(TCP_AFTER);
        }
    };
    tokio::select! {
        met = soon(one.endpoint.dial(secret(3).key(), &addresses, Lane::Control)) => {
            assert_eq!(met.map(drop), Err(HelloError::NotReached));
        }
        () = passing => {}
    }
}
