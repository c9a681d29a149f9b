//! Tests of honest endpoints over loopback. [`Site`] is the fixture.

use std::net::UdpSocket;

use bytes::Bytes;

use super::*;
use crate::hello::PeerReception;
use crate::link::LinkEnd;
use crate::test_support::{Fixed, ManualClock, MeshOf, TestAdmission, secret, soon, until};

/// A test site with an endpoint.
pub(crate) struct Site {
    pub(crate) endpoint: Endpoint,
    pub(crate) clock: ManualClock,
    pub(crate) key: NodeKey,
}

impl Site {
    pub(crate) fn new(node: u8) -> Self {
        Self::with(node, |_| {}, Guards::default())
    }

    pub(crate) fn with(node: u8, change: impl FnOnce(&mut EndpointConfig), guards: Guards) -> Self {
        let clock = ManualClock::new();
        let mut config = EndpointConfig::new(SocketAddr::from(([127, 0, 0, 1], 0)));
        change(&mut config);
        let admission = Arc::new(TestAdmission::new(&MeshOf::root(1), node, &clock));
        let endpoint =
            Endpoint::open_with(config, &secret(node), admission, clock.seam(), &Fixed(node), guards).unwrap();
        Self { endpoint, clock, key: secret(node).key() }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.endpoint.local_addr().unwrap()
    }

    pub(crate) fn quic(&self) -> PeerAddress {
        PeerAddress::Quic(self.address())
    }

    pub(crate) async fn dial(&self, other: &Self, lane: Lane) -> Result<AdmittedPeer, HelloError> {
        soon(self.endpoint.dial(other.key, &[other.quic()], lane)).await
    }

    pub(crate) async fn accept(&self) -> AdmittedPeer {
        match soon(self.endpoint.accept()).await {
            Some(Arrival::Peer(met)) => met,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn strangers(&self) -> usize {
        self.endpoint.inner.places.lock().strangers
    }

    pub(crate) fn dialled_by_others(&self) -> usize {
        self.endpoint.inner.places.lock().links
    }
}

#[tokio::test]
async fn two_sites_meet_on_each_lane_and_speak() {
    let (one, two) = (Site::new(2), Site::new(3));
    for lane in [Lane::Control, Lane::Blob] {
        let (ours, theirs) = tokio::join!(one.dial(&two, lane), two.accept());
        let ours = ours.unwrap();
        assert_eq!((ours.link.peer(), theirs.link.peer()), (two.key, one.key));
        assert_eq!((ours.link.lane(), theirs.link.lane(), ours.received), (lane, lane, Some(PeerReception::Full)));
        assert!(ours.grant.is_some() && theirs.grant.is_some());
        for (asks, answers) in [(&ours.link, &theirs.link), (&theirs.link, &ours.link)] {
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
        assert_eq!((one.endpoint.links(), two.endpoint.links()), (1, 1));
        drop(ours);
        assert_eq!(soon(theirs.link.closed()).await, LinkEnd::Theirs(CloseCode::DONE));
        until(|| two.endpoint.links() + one.endpoint.links() + two.dialled_by_others() == 0).await;
    }
}

#[tokio::test]
async fn a_send_buffer_full_of_layers_still_takes_a_record() {
    use futures::FutureExt as _;
    let (one, two) = (Site::new(2), Site::new(3));
    let (ours, theirs) = tokio::join!(one.dial(&two, Lane::Control), two.accept());
    let link = ours.unwrap().link;
    let (mut layers, mut records) = (link.open(b"layers").await.unwrap(), link.open(b"records").await.unwrap());
    let _accepted = soon(theirs.link.accept()).await.unwrap();
    link.prepare_bulk(true);
    layers.0.set_priority(-1);
    // The connection's task does not run meanwhile, so nothing leaves the buffer.
    let fill = |to: &mut crate::link::Send| {
        (0..8192).take_while(|_| to.send(Bytes::from_static(&[0; 1020])).now_or_never() == Some(Ok(()))).count()
    };
    assert!(fill(&mut layers.0) > 2048);
    assert_eq!(fill(&mut records.0), 256);
}

#[tokio::test]
async fn a_buffered_layer_is_sent_only_while_the_peer_wants_it() {
    for is_wanted in [true, false] {
        let (one, two) = (Site::new(2), Site::new(3));
        let (ours, theirs) = tokio::join!(one.dial(&two, Lane::Control), two.accept());
        let link = ours.unwrap().link;
        let mut first = link.open(b"first").await.unwrap();
        let reader = soon(theirs.link.accept()).await.unwrap();
        let mut last = link.open(b"last").await.unwrap();
        let mut last_reader = soon(theirs.link.accept()).await.unwrap();
        first.0.set_priority(-1);
        last.0.set_priority(-2);
        for _ in 0..2048 {
            first.0.send(Bytes::from_static(&[0; 1020])).await.unwrap();
        }
        first.0.finish().await.unwrap();
        let _reader = is_wanted.then_some(reader);
        last.0.send(Bytes::from_static(b"end")).await.unwrap();
        soon(last_reader.recv.next()).await.unwrap();
        assert_eq!(theirs.link.received() > 1 << 20, is_wanted, "{} bytes", theirs.link.received());
    }
}

#[tokio::test]
async fn whoever_is_not_the_peer_that_was_meant_hears_nothing() {
    let (one, two) = (Site::new(2), Site::new(3));
    let wrong = secret(4).key();
    let met = soon(one.endpoint.dial(wrong, &[two.quic()], Lane::Control)).await;
    assert_eq!(met.map(drop), Err(HelloError::NotProven));
    until(|| two.strangers() == 0).await;
    // Of several addresses, the one at which the peer answers is used.
    let other = Site::new(4);
    let addresses = [two.quic(), other.quic()];
    let dialling = one.endpoint.dial(other.key, &addresses, Lane::Control);
    let turn = async {
        until(|| one.endpoint.inner.dials.available_permits() < MAX_DIALS).await;
        one.clock.advance(STAGGER);
        std::future::pending::<()>().await;
    };
    let met = tokio::select! {
        met = soon(dialling) => met.unwrap(),
        () = turn => unreachable!(),
    };
    assert_eq!(met.link.remote(), Some(other.address()));
    assert_eq!(soon(one.endpoint.dial(two.key, &[], Lane::Control)).await.map(drop), Err(HelloError::NotReached));
}

#[tokio::test]
async fn a_site_does_not_speak_with_itself() {
    let one = Site::new(2);
    let met = soon(one.endpoint.dial(one.key, &[one.quic()], Lane::Control)).await;
    assert_eq!(met.map(drop), Err(HelloError::RefusedByPeer(CloseCode::MISBOUND)));
}

#[tokio::test]
async fn a_newcomer_has_one_exchange_and_little_time_where_newcomers_may_come() {
    let (one, closed) = (Site::new(2), Site::new(3));
    let open = Site::with(4, |config| config.newcomers = true, Guards::default());
    let refused = soon(one.endpoint.dial_to_join(ExpectedPeer::Anyone, &[closed.quic()])).await;
    assert_eq!(refused.map(drop), Err(HelloError::NotProven), "it has no such lane");
    // It becomes an authority, then stops being one.
    closed.endpoint.take_newcomers(true).unwrap();
    drop(soon(one.endpoint.dial_to_join(ExpectedPeer::Anyone, &[closed.quic()])).await.unwrap());
    closed.endpoint.take_newcomers(false).unwrap();
    let refused = soon(one.endpoint.dial_to_join(ExpectedPeer::Anyone, &[closed.quic()])).await;
    assert_eq!(refused.map(drop), Err(HelloError::NotProven));
    let link = soon(one.endpoint.dial_to_join(ExpectedPeer::Anyone, &[open.quic()])).await.unwrap();
    assert_eq!(link.peer(), open.key);
    let Some(Arrival::Newcomer(newcomer)) = soon(open.endpoint.accept()).await else { panic!("a newcomer") };
    assert_eq!(newcomer.peer(), one.key);
    let (send, _recv) = soon(link.open(b"invitation")).await.unwrap();
    assert_eq!(soon(newcomer.accept()).await.unwrap().head, "invitation");
    drop(send);
    open.clock.advance(JOIN_TIME);
    assert_eq!(soon(link.closed()).await, LinkEnd::Theirs(CloseCode::TOO_SLOW));
    until(|| open.strangers() == 0).await;
}

#[tokio::test]
async fn shutting_ends_links_and_tasks_and_gives_the_port_back() {
    let (one, two) = (Site::new(2), Site::new(3));
    let (ours, theirs) = tokio::join!(one.dial(&two, Lane::Control), two.accept());
    let (ours, address) = (ours.unwrap(), two.address());
    soon(two.endpoint.shut()).await;
    assert_eq!(theirs.link.end(), Some(LinkEnd::Ours(CloseCode::DONE)));
    assert_eq!(soon(ours.link.closed()).await, LinkEnd::Theirs(CloseCode::DONE));
    assert_eq!(two.endpoint.inner.setting.tasks.count() + two.endpoint.inner.tasks.count(), 0);
    assert!(soon(two.endpoint.accept()).await.is_none());
    assert_eq!(soon(two.endpoint.dial(one.key, &[one.quic()], Lane::Blob)).await.map(drop), Err(HelloError::Busy));
    drop((theirs, two));
    until(|| UdpSocket::bind(address).is_ok()).await;
}

#[tokio::test]
async fn a_peer_whose_rights_ended_is_dropped() {
    let (one, two) = (Site::new(2), Site::new(3));
    let (ours, _theirs) = tokio::join!(one.dial(&two, Lane::Control), two.accept());
    two.endpoint.drop_peer(&one.key);
    assert_eq!(soon(ours.unwrap().link.closed()).await, LinkEnd::Theirs(CloseCode::DROPPED));
}
