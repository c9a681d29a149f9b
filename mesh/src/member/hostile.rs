//! Tests with neighbours that replay or reorder messages, or make other sites dial. They use the fixture of
//! [`super::scenario_tests`], which has the tests of records and rights.

use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use protocol::broadcast::EncodedRecord;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::site::ReconcileFrame;
use serde::{Deserialize, Serialize};

use super::scenario_tests::{Scene, alone, give, key, open};
use super::wire;
use crate::endpoint::PeerAddress;
use crate::guard::{Guard, Guards};
use crate::link::Link;
use crate::link::memory::seen_at;
use crate::test_support::{settled, soon};

#[tokio::test]
async fn two_sites_behind_nats_meet_when_a_neighbour_introduces_them() {
    let scene = Scene::with_nats(3, 0, &[(0, 1)]).await;
    scene.within(Duration::from_secs(300), |scene| scene.are_linked(0, 1)).await;
    // Without a common neighbour, both dial the other's announced address and fail.
    let scene = Scene::with_nats(2, 0, &[(0, 1)]).await;
    scene.pass(Duration::from_secs(60)).await;
    assert!(!scene.are_linked(0, 1) && !scene.dials(0, 1).is_empty());
}

#[tokio::test]
async fn where_a_site_is_seen_the_others_learn() {
    let scene = Scene::new(4, 0).await;
    scene.pass(Duration::from_secs(120)).await;
    let picture = scene.members[1].as_ref().unwrap().picture().await.unwrap();
    let status = picture.sites.into_iter().find(|site| site.key == key(0)).unwrap().status.unwrap();
    let seen = PeerAddress::Quic(seen_at(&key(0))).to_string();
    assert!(status.fields.addresses.contains(&seen), "{:?}", status.fields.addresses);
}

/// Sends a connectivity request and waits for the end of the response.
async fn ask(link: &Link, head: &[u8], question: Vec<u8>) -> Vec<PeerAddress> {
    let (mut send, mut recv) = soon(link.open(head)).await.unwrap();
    send.send(Bytes::from(question)).await.unwrap();
    send.finish().await.unwrap();
    match soon(recv.next()).await {
        Ok(Some(frame)) => canonical::decode(&frame).unwrap(),
        Ok(None) | Err(_) => Vec::new(),
    }
}

#[tokio::test]
async fn who_is_not_there_is_not_introduced_and_who_is_not_without_end() {
    for guard in [None, Some(&[Guard::Introductions][..])] {
        let scene = alone(guard).await;
        let (one, two) = (scene.stranger(1, 0), scene.stranger(2, 0));
        let mut told = 0;
        let hearing = async {
            while let Ok(exchange) = two.accept().await {
                told += usize::from(exchange.head == wire::INTRODUCED);
            }
        };
        let asking = async {
            let mut answered = 0;
            assert!(ask(&one, wire::INTRODUCE, key(9).0.to_vec()).await.is_empty(), "nobody is known by that key");
            assert!(ask(&one, wire::INTRODUCE, key(1).0.to_vec()).await.is_empty(), "that is itself");
            for _ in 0..50 {
                let at = ask(&one, wire::INTRODUCE, key(2).0.to_vec()).await;
                assert!(at.is_empty() || at[0] == PeerAddress::Quic(seen_at(&key(2))));
                answered += usize::from(!at.is_empty());
            }
            settled().await;
            answered
        };
        let answered = tokio::select! {
            answered = asking => answered,
            () = hearing => unreachable!(),
        };
        let most = if guard.is_none() { 16 } else { 50 };
        assert_eq!((answered, told), (most, most));
    }
}

#[tokio::test]
async fn a_neighbour_has_a_site_dial_few_and_nobody_outside_the_mesh() {
    let victim = PeerAddress::Quic(SocketAddr::from(([198, 51, 100, 1], 53)));
    let call = |site: NodeKey| canonical::encode(&(site, vec![victim; 20]));
    for guard in [None, Some(&[Guard::Introductions][..])] {
        let scene = alone(guard).await;
        let evil = scene.stranger(1, 0);
        ask(&evil, wire::INTRODUCED, call(key(9))).await;
        ask(&evil, wire::INTRODUCED, call(key(0))).await;
        for _ in 0..50 {
            ask(&evil, wire::INTRODUCED, call(key(2))).await;
            settled().await;
        }
        assert!(scene.dials(0, 9).is_empty() && scene.dials(0, 0).is_empty());
        let dials = scene.dials(0, 2);
        let at_victim: Vec<usize> =
            dials.iter().map(|(.., at)| at.iter().filter(|at| **at == victim).count()).collect();
        assert!(at_victim.iter().all(|tries| *tries <= super::reach::MAX_INTRODUCED));
        let most = if guard.is_none() { 16 } else { 50 };
        assert_eq!(at_victim.iter().filter(|tries| **tries > 0).count(), most);
    }
}

#[tokio::test]
async fn what_is_said_again_changes_nothing() {
    let mut scene = alone(None).await;
    let held = scene.record(1, open(), b"value", Duration::ZERO);
    give(&scene, vec![EncodedRecord::of(&held)]).await;
    let records = scene.stores[0].scopes();
    // Replayed a hundred times, also by another peer.
    give(&scene, vec![EncodedRecord::of(&held); 100]).await;
    assert_eq!((scene.stores[0].scopes(), records.len()), (records, 1));
    assert_eq!(scene.blamed(0, 1).await, None, "it happens to honest sites all the time");
}

#[tokio::test]
async fn who_was_away_hears_of_trust_before_anything_that_rests_on_it() {
    let mut scene = Scene::new(2, 0).await;
    scene.stop(1).await;
    let trust = ScopeId::trust(&scene.mesh);
    for n in 0..400 {
        let scope = if n % 8 == 0 { trust } else { open() };
        let held = scene.record(0, scope, &[1; 40], Duration::ZERO);
        scene.stores[0].put(held);
    }
    // The broadcast ends before the other site comes back.
    scene.pass(Duration::from_secs(60)).await;
    scene.start(1, Guards::default()).await;
    scene.within(Duration::from_secs(300), |scene| scene.stores[1].ids().len() == 400).await;
    let came = scene.stores[1].scopes();
    let last_of_trust = came.iter().rposition(|scope| *scope == trust);
    assert_eq!(last_of_trust, Some(49), "a revocation is known before what the revoked site wrote is judged");
}

#[test]
fn nothing_that_is_read_can_be_nested() {
    // Each byte adds a nesting level where the type allows it; a recursive decoder would overflow the stack.
    for byte in 0..=u8::MAX {
        let bytes = Bytes::from(vec![byte; wire::MAX_PART]);
        if let Some(ReconcileFrame::Records(records)) = ReconcileFrame::decode(&bytes) {
            assert!(wire::read_records(&records).is_none());
        }
        assert!(canonical::decode::<(NodeKey, Vec<PeerAddress>)>(&bytes).is_err());
        assert!(protocol::broadcast::BroadcastMessage::decode(&bytes[..protocol::broadcast::MAX_MESSAGE]).is_err());
    }
}

/// A recursive type, unlike any real message.
#[derive(Serialize, Deserialize)]
enum Nested {
    End,
    Deeper(Box<Self>),
}

#[test]
fn a_message_that_contained_itself_would_end_the_process() {
    const READER: &str = "PORTOLAN_TEST_READER";
    let levels = |count: usize| [vec![1; count], vec![0]].concat();
    if std::env::var_os(READER).is_some() {
        // At the maximum size of a part, the stack overflows before the input ends.
        drop(canonical::decode::<Nested>(&levels(wire::MAX_PART - 1)));
        return;
    }
    assert!(canonical::decode::<Nested>(&levels(100)).is_ok(), "nothing counts the levels");
    let mut reader = Command::new(std::env::current_exe().unwrap());
    reader.args(["--exact", "member::hostile::a_message_that_contained_itself_would_end_the_process"]);
    let ended = reader.env(READER, "1").output().unwrap();
    assert!(ended.status.signal().is_some(), "{ended:?}");
}

#[tokio::test]
async fn unfinished_requests_do_not_block_a_control_link() {
    let scene = alone(None).await;
    let (link, mut running) = (scene.stranger(1, 0), Vec::new());
    for _ in 0..20 {
        let (mut send, mut recv) = soon(link.open(b"echo")).await.unwrap();
        recv.allow(1024);
        send.send(Bytes::from_static(b"ping")).await.unwrap();
        assert!(soon(recv.next()).await.unwrap().is_some());
        running.push((send, recv));
    }
}
