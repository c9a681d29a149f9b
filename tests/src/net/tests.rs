//! The effects of a network's links, partitions and NATs on real packets.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use super::*;
use crate::wait;

/// The timeout for a packet that arrives at all.
const PATIENCE: Duration = Duration::from_secs(1);

/// Sends `count` datagrams from one host to another, and returns how many arrived.
fn sent(from: &Host, to: &Host, count: usize) -> usize {
    let receives = to.space.inside(|| UdpSocket::bind((to.own, 0))).unwrap();
    receives.set_read_timeout(Some(PATIENCE)).unwrap();
    let says = from.space.inside(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    for _ in 0..count {
        says.send_to(&[0; 972], (to.address(), receives.local_addr().unwrap().port())).unwrap();
    }
    (0..count).take_while(|_| receives.recv(&mut [0; 1500]).is_ok()).count()
}

/// Whether a connection is made, and a byte comes back over it.
fn connects(from: &Host, to: &Host) -> bool {
    let listener = to.space.inside(|| TcpListener::bind((to.own, 0))).unwrap();
    let address = SocketAddr::from((to.address(), listener.local_addr().unwrap().port()));
    let Ok(mut near) = from.space.inside(|| TcpStream::connect_timeout(&address, PATIENCE)) else { return false };
    let (mut far, _) = listener.accept().unwrap();
    near.write_all(b"?").unwrap();
    far.read_exact(&mut [0]).and_then(|()| far.write_all(b"!")).unwrap();
    near.read_exact(&mut [0]).is_ok()
}

#[test]
fn lines_delay_lose_count_and_are_cut() {
    let network = Network::new(3);
    let (one, other) = (network.host(Shape::delayed(20)), network.host(Shape::delayed(20)));
    // From one host by the middle to the other and back: four times the delay.
    let receives = other.space.inside(|| UdpSocket::bind((other.own, 0))).unwrap();
    let says = one.space.inside(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    says.set_read_timeout(Some(PATIENCE * 10)).unwrap();
    let took = wait::timed(|| {
        says.send_to(b"?", (other.address(), receives.local_addr().unwrap().port())).unwrap();
        let (_, from) = receives.recv_from(&mut [0]).unwrap();
        receives.send_to(b"!", from).unwrap();
        says.recv(&mut [0]).unwrap();
    });
    assert!(took >= Duration::from_millis(80), "{took:?}");

    let before = one.link().counts(Way::Up);
    assert_eq!(sent(&one, &other, 10), 10);
    let after = one.link().counts(Way::Up);
    // With the headers of IP and UDP.
    assert_eq!((after.packets - before.packets, after.bytes - before.bytes), (10, 10_000));

    other.link().shape_one(Way::Down, Shape { loss: 500, ..Shape::default() });
    assert!((1..200).contains(&sent(&one, &other, 200)));
    assert!(other.link().counts(Way::Down).lost > 0);
    other.link().shape(Shape::default());
    other.link().cut();
    assert_eq!(sent(&one, &other, 3), 0);
    other.link().heal();
    assert_eq!(sent(&one, &other, 3), 3);
}

#[test]
fn hosts_are_kept_apart_and_udp_is_dropped() {
    let network = Network::new(4);
    let [a, b, c] = [(); 3].map(|()| network.host(Shape::default()));
    network.part(&[&[&a], &[&b, &c]]);
    assert!(!connects(&a, &b) && !connects(&c, &a) && connects(&b, &c));
    network.join();
    assert!(connects(&a, &b));
    network.drop_udp(&b);
    assert_eq!((sent(&a, &b, 2), sent(&b, &c, 2), sent(&a, &c, 2)), (0, 0, 2));
    assert!(connects(&a, &b) && connects(&b, &a));
}

#[test]
fn who_is_behind_a_nat_reaches_others_and_is_not_reached() {
    let network = Network::new(5);
    let (inside, external) = (network.host_behind_nat(Shape::default()), network.host(Shape::default()));
    assert!(connects(&inside, &external));
    assert!(!connects(&external, &inside));
    assert_eq!((sent(&inside, &external, 2), sent(&external, &inside, 2)), (2, 0));
}

#[test]
fn the_backbone_has_no_link_and_its_tcp_can_be_dropped() {
    let network = Network::new(7);
    let (hub, upstream, shop) = (network.backbone_host(), network.private_host(), network.host(Shape::line(10, 10)));
    assert!(connects(&shop, &hub) && connects(&hub, &shop) && connects(&shop, &upstream));
    network.drop_tcp(&hub);
    assert!(!connects(&shop, &hub));
    assert_eq!(sent(&shop, &hub, 2), 2);
}

#[test]
fn a_lan_shares_one_link_and_gets_a_new_address() {
    let network = Network::new(8);
    let (external, lan) = (network.backbone_host(), network.lan(Shape::line(10, 10)));
    let (one, other) = (lan.host(), lan.host());
    let listener = other.space.inside(|| TcpListener::bind((other.own, 0))).unwrap();
    one.space.inside(|| TcpStream::connect(listener.local_addr().unwrap())).unwrap();
    assert_eq!(lan.link().counts(Way::Up).packets, 0);

    let server = external.space.inside(|| UdpSocket::bind((external.own, 0))).unwrap();
    let client = one.space.inside(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    let seen_as = |patience| {
        server.set_read_timeout(Some(patience)).unwrap();
        client.send_to(b"?", server.local_addr().unwrap()).unwrap();
        server.recv_from(&mut [0]).ok().map(|(_, from)| from)
    };
    let answer = |to| {
        client.set_read_timeout(Some(PATIENCE * 10)).unwrap();
        server.send_to(&[0; 972], to).unwrap();
        client.recv(&mut [0; 1500]).unwrap();
    };
    let old = seen_as(PATIENCE * 10).unwrap();
    answer(old);
    assert_eq!((lan.downloaded(&one), lan.downloaded(&other)), (1000, 0));
    network.renumber(&lan);
    assert_ne!(old.ip(), one.address());
    // The kernel drops the NAT's connections in the background. Until then, packets leave with the old address.
    answer((0..60).filter_map(|_| seen_as(PATIENCE)).find(|from| from.ip() == one.address()).unwrap());
}

#[test]
fn the_kernel_holds_back_what_is_over_the_limit() {
    let network = Network::new(6);
    let (one, other) = (network.host(Shape::default()), network.host(Shape::default()));
    // The burst and the queued packets get through. The rest is dropped.
    one.limit_rate(100);
    assert!((1..150).contains(&sent(&one, &other, 200)));
}
