//! Tests of the hello with hostile peers. Each test shows which guard stops the attack.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::link::BadFrame;
use crate::link::memory::Wire;
use crate::test_support::{ManualClock, MeshOf, TestAdmission, secret, settled, soon};

const SITE: u8 = 2;
const PEER: u8 = 3;

fn host(network: TestAdmission, versions: Versions, guards: Guards) -> HelloContext {
    let me = network.me();
    HelloContext { me, versions, limits: LinkLimits::default(), admission: Arc::new(network), guards }
}

/// A deadline that never expires.
fn late() -> Sleep {
    Box::pin(std::future::pending())
}

fn site(guards: Guards) -> HelloContext {
    host(TestAdmission::new(&MeshOf::root(1), SITE, &ManualClock::new()), Versions::OURS, guards)
}

fn links(near: u8, far: u8, guards: [Guards; 2]) -> (Link, Link) {
    Wire::new(ManualClock::new().seam()).strangers(
        secret(near).key(),
        secret(far).key(),
        Lane::Control,
        LinkLimits::default(),
        guards,
    )
}

/// Returns the hello of an honest peer.
fn honest(mesh: &MeshOf) -> Introduction {
    let chain = mesh.chain(PEER).iter().map(Shown::of).collect();
    Introduction { versions: Versions::OURS, mesh: mesh.id(), from: secret(PEER).key(), to: secret(SITE).key(), chain }
}

/// Returns the outcome for a peer that opens the link with this message.
async fn opened_with(message: &Message, guards: Guards) -> Result<(), HelloError> {
    raw(vec![canonical::encode(message)], guards).await
}

async fn raw(frames: Vec<Vec<u8>>, guards: Guards) -> Result<(), HelloError> {
    let (near, far) = links(PEER, SITE, [Guards::default(), guards]);
    let saying = async {
        let (mut send, recv) = near.open(HEAD).await.unwrap();
        for frame in frames {
            if send.send(Bytes::from(frame)).await.is_err() {
                return recv;
            }
        }
        let _ = send.finish().await;
        recv
    };
    let site = site(guards);
    let late = late();
    let (mut recv, met) = tokio::join!(soon(saying), soon(site.receive(far, late)));
    let received = soon(recv.next()).await;
    match &met {
        Ok(_) => assert!(received.unwrap().is_some(), "a welcome"),
        Err(why) => {
            assert_eq!(received, Err(StreamError::Ended(LinkEnd::Theirs(why.code()))), "a refusal is all that is said")
        }
    }
    met.map(drop)
}

/// Asserts that this guard is the one that rejects the message.
async fn refused(message: Message, guard: &'static [Guard], why: HelloError) {
    assert_eq!(opened_with(&message, Guards::default()).await, Err(why));
    assert_eq!(opened_with(&message, Guards::without(guard)).await, Ok(()), "{guard:?} left out");
}

#[tokio::test]
async fn sites_of_a_mesh_meet() {
    let (mesh, clock) = (MeshOf::root(1), ManualClock::new());
    for under in [None, Some(9)] {
        let (near, far) = links(PEER, SITE, [Guards::default(); 2]);
        let mut network = TestAdmission::new(&mesh, PEER, &clock);
        if let Some(authority) = under {
            network.mine = mesh.chain_under(authority, PEER);
        }
        let grant = network.mine.last().unwrap().record.id();
        let (ours, theirs) = (host(network, Versions::OURS, Guards::default()), site(Guards::default()));
        let (ours, theirs) = tokio::join!(soon(ours.greet(near, late())), soon(theirs.receive(far, late())));
        let (ours, theirs) = (ours.unwrap(), theirs.unwrap());
        assert_eq!((ours.received, ours.version, theirs.version), (Some(PeerReception::Full), 4, 4));
        assert_eq!((theirs.grant, theirs.received), (Some(grant), None));
        assert_eq!(theirs.chain.len(), if under.is_some() { 2 } else { 1 });
        // Now each may begin exchanges.
        for (one, other) in [(&ours.link, &theirs.link), (&theirs.link, &ours.link)] {
            let _open = soon(one.open(b"question")).await.unwrap();
            assert_eq!(soon(other.accept()).await.unwrap().head, "question");
        }
    }
}

/// An admission policy that sends the names that it has, and keeps those that it receives.
#[derive(Debug)]
struct Named(TestAdmission, std::sync::Mutex<SiteNames>);

impl Admission for Named {
    fn mesh(&self) -> MeshId {
        self.0.mesh()
    }

    fn chain(&self) -> Vec<StoredRecord> {
        self.0.chain()
    }

    fn evaluate(&self, peer: NodeKey, chain: Vec<StoredRecord>) -> PortFuture<'_, HandshakeResult> {
        self.0.evaluate(peer, chain)
    }

    fn names(&self) -> SiteNames {
        self.1.lock().unwrap().clone()
    }

    fn linked(&self, _: &Link, names: SiteNames) {
        self.1.lock().unwrap().extend(names);
    }
}

#[tokio::test]
async fn names_reach_the_dialler() {
    let names = vec![(secret(SITE).key(), vec!["tcp:hub.example.org:443".to_owned()])];
    let named = |node, names: SiteNames| {
        let policy = TestAdmission::new(&MeshOf::root(1), node, &ManualClock::new());
        let admission = Arc::new(Named(policy.clone(), names.into()));
        HelloContext { admission, ..host(policy, Versions::OURS, Guards::default()) }
    };
    let (near, far) = links(PEER, SITE, [Guards::default(); 2]);
    let leaf = named(PEER, Vec::new());
    let hub = named(SITE, names.clone());
    let (met, _kept) = tokio::join!(soon(leaf.greet(near, late())), soon(hub.receive(far, late())));
    met.unwrap();
    assert_eq!(leaf.admission.names(), names);
}

#[tokio::test]
async fn sites_before_0_6_are_refused_in_both_roles() {
    let speaking = |node, versions| {
        host(TestAdmission::new(&MeshOf::root(1), node, &ManualClock::new()), versions, Guards::default())
    };
    // The newest versions of 0.3.0, 0.4.0 and 0.5.0.
    for newest in 1..=3 {
        let older = Versions { oldest: 1, newest };
        for (of_dialler, of_responder) in [(older, Versions::OURS), (Versions::OURS, older)] {
            let (near, far) = links(PEER, SITE, [Guards::default(); 2]);
            let dialler = speaking(PEER, of_dialler);
            let responder = speaking(SITE, of_responder);
            let (dialled, received) =
                tokio::join!(soon(dialler.greet(near, late())), soon(responder.receive(far, late())));
            assert_eq!(dialled.map(drop), Err(HelloError::RefusedByPeer(CloseCode::VERSION)));
            assert_eq!(received.map(drop), Err(HelloError::Version));
        }
    }
}

#[tokio::test]
async fn a_peer_without_a_grant_is_refused() {
    let mesh = MeshOf::root(1);
    let none = Introduction { chain: Vec::new(), ..honest(&mesh) };
    refused(Message::Hello(none), &[Guard::Grant], HelloError::Chain(BadChain::Length(0))).await;
    // Self-signed.
    let self_made = Introduction { chain: vec![Shown::of(&MeshOf::root(PEER).chain(PEER)[0])], ..honest(&mesh) };
    refused(Message::Hello(self_made), &[Guard::Grant], HelloError::Chain(BadChain::NoGrant)).await;
    // The tail of a longer chain.
    let torn = Introduction { chain: vec![Shown::of(&mesh.chain_under(9, PEER)[1])], ..honest(&mesh) };
    refused(Message::Hello(torn), &[Guard::Grant], HelloError::Chain(BadChain::Issuer)).await;
    // Modified after signing.
    let mut forged = honest(&mesh);
    let last = forged.chain[0].value.len() - 1;
    forged.chain[0].value[last] ^= 1;
    refused(Message::Hello(forged), &[Guard::Grant], HelloError::Chain(BadChain::NoGrant)).await;
    // Too long.
    let mut long = honest(&mesh);
    long.chain = vec![long.chain[0].clone(); 2 * MAX_CHAIN + 1];
    refused(Message::Hello(long), &[Guard::Grant], HelloError::Chain(BadChain::Length(2 * MAX_CHAIN + 1))).await;
}

#[tokio::test]
async fn a_peer_whose_grant_was_revoked_is_refused_though_its_chain_holds() {
    let mesh = MeshOf::root(1);
    for (guards, expected) in
        [(Guards::default(), Err(HelloError::NotAdmitted("revoked"))), (Guards::without(&[Guard::Grant]), Ok(()))]
    {
        let mut network = TestAdmission::new(&mesh, SITE, &ManualClock::new());
        network.closed_to = Some(secret(PEER).key());
        let (near, far) = links(PEER, SITE, [Guards::default(), guards]);
        let (mut send, _recv) = soon(near.open(HEAD)).await.unwrap();
        send.send(Bytes::from(canonical::encode(&Message::Hello(honest(&mesh))))).await.unwrap();
        send.finish().await.unwrap();
        let late = late();
        assert_eq!(soon(host(network, Versions::OURS, guards).receive(far, late)).await.map(drop), expected);
    }
}

#[tokio::test]
async fn a_peer_of_another_mesh_is_refused() {
    let foreign = honest(&MeshOf::root(7));
    let message = Message::Hello(foreign);
    assert_eq!(opened_with(&message, Guards::default()).await, Err(HelloError::Foreign));
    // Without the guard the chain is valid by itself, and only the admission policy rejects it.
    let without = opened_with(&message, Guards::without(&[Guard::Mesh])).await;
    assert_eq!(without, Err(HelloError::NotAdmitted("no grant that counts")));
    assert_eq!(opened_with(&message, Guards::without(&[Guard::Mesh, Guard::Grant])).await, Ok(()));
}

#[tokio::test]
async fn a_hello_of_another_node_or_to_another_node_is_refused() {
    let mesh = MeshOf::root(1);
    // A man in the middle replays another site's hello, or presents another site's grant as its own.
    let handed_on = Introduction { to: secret(8).key(), ..honest(&mesh) };
    refused(Message::Hello(handed_on), &[Guard::Identity], HelloError::Misbound).await;
    let chain = mesh.chain(8).iter().map(Shown::of).collect();
    let of_another = Introduction { from: secret(8).key(), chain, ..honest(&mesh) };
    assert_eq!(opened_with(&Message::Hello(of_another.clone()), Guards::default()).await, Err(HelloError::Misbound));
    // Without the guard the admission policy is asked about the node proven by TLS, and finds no grant for it.
    let without = opened_with(&Message::Hello(of_another.clone()), Guards::without(&[Guard::Identity])).await;
    assert_eq!(without, Err(HelloError::NotAdmitted("no grant that counts")));
    let without = Guards::without(&[Guard::Identity, Guard::Grant]);
    assert_eq!(opened_with(&Message::Hello(of_another.clone()), without).await, Ok(()));
    // Its own key with another site's grant.
    let borrowed = Introduction { from: secret(PEER).key(), ..of_another };
    let why = HelloError::Chain(BadChain::OthersGrant);
    refused(Message::Hello(borrowed), &[Guard::Grant], why).await;
}

#[tokio::test]
async fn versions_are_the_greatest_in_common_or_there_is_no_link() {
    let v = |oldest, newest| Versions { oldest, newest };
    assert_eq!(v(1, 3).common(v(2, 5)), Some(3));
    assert_eq!(v(1, 1).common(v(2, 5)), None);
    let mesh = MeshOf::root(1);
    let newer = Introduction { versions: v(Versions::OURS.newest + 1, u16::MAX), ..honest(&mesh) };
    refused(Message::Hello(newer), &[Guard::Version], HelloError::Version).await;
    let upside_down = Introduction { versions: v(5, 0), ..honest(&mesh) };
    refused(Message::Hello(upside_down), &[Guard::Version], HelloError::Version).await;
}

/// Returns the result for a dialler with versions 1 to 3 that receives this response with a valid chain.
async fn answered(version: u16, versions: Versions, guards: Guards) -> Result<u16, HelloError> {
    let mesh = MeshOf::root(1);
    // Here the site dials, and the peer answers.
    let (near, far) = links(SITE, PEER, [guards, Guards::default()]);
    let dialler = host(TestAdmission::new(&mesh, SITE, &ManualClock::new()), Versions { oldest: 1, newest: 3 }, guards);
    let late = late();
    let answering = async {
        let mut exchange = far.accept().await.unwrap();
        while exchange.recv.next().await.unwrap().is_some() {}
        let by = Introduction { versions, ..honest(&mesh) };
        say(exchange.send, &Message::Welcome { by, version, received: PeerReception::Full }).await.unwrap();
    };
    let (met, ()) = tokio::join!(soon(dialler.greet(near, late)), soon(answering));
    met.map(|met| met.version)
}

#[tokio::test]
async fn a_dialler_is_not_talked_into_an_older_version() {
    let all = Versions { oldest: 1, newest: 3 };
    assert_eq!(answered(3, all, Guards::default()).await, Ok(3));
    assert_eq!(answered(1, all, Guards::default()).await, Err(HelloError::Version));
    assert_eq!(answered(4, Versions { oldest: 1, newest: 4 }, Guards::default()).await, Err(HelloError::Version));
    assert_eq!(answered(1, all, Guards::without(&[Guard::Version])).await, Ok(1));
}

#[tokio::test]
async fn a_hello_that_is_too_long_is_refused_before_it_has_come() {
    let mesh = MeshOf::root(1);
    let chain = mesh.wide_chain(9, PEER).iter().map(Shown::of).collect();
    let message = Message::Hello(Introduction { chain, ..honest(&mesh) });
    let len = canonical::encode(&message).len();
    assert!(len > MAX_HELLO);
    let too_long = HelloError::Broken(StreamError::Frame(BadFrame::TooLong(len)));
    refused(message.clone(), &[Guard::Length, Guard::Budget], too_long).await;
    let budget = HelloError::Broken(StreamError::Frame(BadFrame::Endless));
    refused(message, &[Guard::Budget, Guard::Length], too_long).await;
    let mesh_again = mesh.wide_chain(9, PEER).iter().map(Shown::of).collect();
    let again = Message::Hello(Introduction { chain: mesh_again, ..honest(&mesh) });
    assert_eq!(opened_with(&again, Guards::without(&[Guard::Length])).await, Err(budget), "the second line holds");
}

#[tokio::test]
async fn what_is_no_hello_is_refused() {
    let mesh = MeshOf::root(1);
    let hello = canonical::encode(&Message::Hello(honest(&mesh)));
    let malformed = |what| Err(HelloError::Malformed(what));
    let no_encoding = || malformed("the hello can't be decoded");
    let mut unknown = hello.clone();
    unknown[0] = 7;
    assert_eq!(raw(vec![unknown], Guards::default()).await, no_encoding());
    assert_eq!(raw(vec![hello[..hello.len() - 1].to_vec()], Guards::default()).await, no_encoding());
    assert_eq!(raw(vec![[&hello[..], &[0]].concat()], Guards::default()).await, no_encoding());
    assert_eq!(raw(vec![], Guards::default()).await, malformed("the peer sent nothing"));
    let welcome = Message::Welcome { by: honest(&mesh), version: 1, received: PeerReception::Full };
    assert_eq!(opened_with(&welcome, Guards::default()).await, malformed("expected a hello, received a welcome"));
    // More than one frame.
    let flood = vec![hello.clone(), vec![0]];
    assert_eq!(raw(flood.clone(), Guards::default()).await, malformed("extra data after the hello"));
    assert_eq!(raw(flood, Guards::without(&[Guard::Quiet])).await, Ok(()));
    let flood = [vec![hello], vec![vec![0; 16 * 1024]; 50]].concat();
    let why = raw(flood, Guards::default()).await.unwrap_err();
    assert_eq!(why.code(), CloseCode::MALFORMED, "{why:?}");
}

#[tokio::test]
async fn another_exchange_does_not_come_before_the_hello() {
    let (near, far) = links(PEER, SITE, [Guards::default(); 2]);
    let _question = soon(near.open(b"give me everything")).await.unwrap();
    let host = site(Guards::default());
    let late = late();
    let met = soon(host.receive(far, late)).await.map(drop);
    assert_eq!(met, Err(HelloError::Malformed("another exchange before the hello")));
}

/// Returns how many exchanges of an unadmitted peer are accepted.
async fn taken_of_a_stranger(guards: Guards) -> usize {
    let (near, far) = links(PEER, SITE, [Guards::default(), guards]);
    let mut open = Vec::new();
    for _ in 0..10 {
        open.push(soon(near.open(b"before any hello")).await.unwrap());
    }
    let mut taken = Vec::new();
    tokio::select! {
        () = async { while let Ok(one) = far.accept().await { taken.push(one); } } => {}
        () = settled() => {}
    }
    taken.len()
}

#[tokio::test]
async fn of_a_stranger_one_stream_is_read() {
    // Even if it may open any number of streams.
    assert_eq!(taken_of_a_stranger(Guards::without(&[Guard::Streams])).await, 1);
    assert_eq!(taken_of_a_stranger(Guards::without(&[Guard::Streams, Guard::Quiet])).await, 10);
}

/// Returns the outcome for a peer that stalls in the middle of its hello.
async fn silent(guards: Guards) -> Option<Result<(), HelloError>> {
    let (near, far) = links(PEER, SITE, [Guards::default(), guards]);
    let (mut send, _recv) = soon(near.open(HEAD)).await.unwrap();
    send.send(Bytes::from_static(&[0])).await.unwrap();
    let clock = ManualClock::new();
    let host = host(TestAdmission::new(&MeshOf::root(1), SITE, &clock), Versions::OURS, guards);
    let late = clock.seam().sleep(HELLO_TIME);
    let passing = async {
        settled().await;
        clock.advance(HELLO_TIME);
        settled().await;
    };
    tokio::select! {
        met = host.receive(far, late) => Some(met.map(drop)),
        () = passing => None,
    }
}

#[tokio::test]
async fn a_hello_that_does_not_come_is_not_waited_for() {
    assert_eq!(silent(Guards::default()).await, Some(Err(HelloError::TooSlow)));
    assert_eq!(silent(Guards::without(&[Guard::HelloTime])).await, None);
}

#[tokio::test]
async fn a_lapsed_site_is_received_to_renew_and_gets_little() {
    let (mesh, clock) = (MeshOf::root(1), ManualClock::new());
    clock.advance(Duration::from_secs(200 * 24 * 60 * 60));
    let only_renews = Err(HelloError::NotAdmitted("the peer may only renew its grant"));
    let cases = [
        (Lane::Control, Guards::default(), Ok(None), Ok(Some(PeerReception::RenewOnly))),
        (Lane::Blob, Guards::default(), only_renews, Err(HelloError::RefusedByPeer(CloseCode::NOT_ADMITTED))),
        (Lane::Control, Guards::without(&[Guard::Lapse]), Ok(Some(RecordId::NONE)), Ok(Some(PeerReception::Full))),
        (Lane::Blob, Guards::without(&[Guard::Lapse]), Ok(Some(RecordId::NONE)), Ok(Some(PeerReception::Full))),
    ];
    for (lane, guards, as_what, told) in cases {
        let wire = Wire::new(clock.seam());
        let keys = (secret(PEER).key(), secret(SITE).key());
        let (near, far) = wire.strangers(keys.0, keys.1, lane, LinkLimits::default(), [Guards::default(), guards]);
        let ours = host(TestAdmission::new(&mesh, PEER, &clock), Versions::OURS, Guards::without(&[Guard::Lapse]));
        let theirs = host(TestAdmission::new(&mesh, SITE, &clock), Versions::OURS, guards);
        let (ours, met) = tokio::join!(soon(ours.greet(near, late())), soon(theirs.receive(far, late())));
        assert_eq!(met.map(|met| met.grant), as_what, "{lane:?} {guards:?}");
        assert_eq!(ours.map(|met| met.received), told, "{lane:?} {guards:?}");
    }
}

proptest! {
    #[test]
    fn any_bytes_are_refused(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        if let Ok(message) = canonical::decode::<Message>(&bytes) {
            prop_assert_eq!(canonical::encode(&message), bytes);
        }
    }

    #[test]
    fn a_chain_with_anything_changed_is_refused(at: prop::sample::Index, flip in 1u8.., in_value: bool, which: bool) {
        let mesh = MeshOf::root(1);
        let mut chain: Vec<Shown> = mesh.chain_under(9, PEER).iter().map(Shown::of).collect();
        let (id, peer) = (mesh.id(), secret(PEER).key());
        prop_assert!(chain::checked(chain.clone(), &id, &peer).is_ok());
        let one = &mut chain[usize::from(which)];
        let bytes = if in_value { &mut one.value } else { &mut one.record };
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        prop_assert!(chain::checked(chain, &id, &peer).is_err());
    }
}
