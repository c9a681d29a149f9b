//! LAN discovery: each site periodically announces its address to a multicast group that routers do not forward.
//!
//! An announcement is only an address to try for a site that would be admitted anyway: the node at that address must
//! prove its key. Announcements are still signed, so that other hosts on the LAN cannot make sites dial arbitrary
//! addresses. [`Beacon`] holds only its configuration; its socket lives as long as its source address.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use protocol::canonical;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::Clock;
use protocol::record::MeshId;
use protocol::signed::SignedStatement;
use serde::{Deserialize, Serialize};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;

use crate::endpoint::{PeerAddress, socket};
use crate::guard::{Guard, Guards};
use crate::rate_limit::{Bucket, RateLimit};

/// The multicast address for beacons: a locally scoped group (RFC 2365), and the port next to the endpoint's.
pub const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 255, 74, 20), 7421);

/// The interval between announcements.
pub const EVERY: Duration = Duration::from_secs(30);

/// The maximum size of a beacon in bytes.
pub const MAX_BEACON: usize = 192;

/// The rate limit for reading beacons. The excess waits in the socket, which drops it when full.
pub const PACE: RateLimit = RateLimit { per_second: 20, burst: 100 };

const FORMAT: u8 = 1;

const CONTEXT: &str = "portolan beacon 1";

/// The content of a beacon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Place {
    mesh: MeshId,
    /// The UDP address of the site's endpoint.
    at: SocketAddr,
}

/// The wire form of a beacon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Said {
    format: u8,
    by: NodeKey,
    place: SignedStatement<Place>,
}

/// A site of this mesh that was discovered on the LAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NearbySite {
    /// The site's key.
    pub site: NodeKey,
    /// The site's address.
    pub at: PeerAddress,
}

/// The sender and receiver of a site's LAN beacons.
#[derive(Clone, Copy, Debug)]
pub struct Beacon {
    group: SocketAddrV4,
    lan: Option<Ipv4Addr>,
    endpoint: SocketAddr,
}

/// The identity of the announcing site.
pub(crate) struct BeaconIdentity {
    pub(crate) secret: NodeSecret,
    pub(crate) mesh: MeshId,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) guards: Guards,
}

impl Beacon {
    /// Creates a beacon that announces `endpoint`. `lan` is this machine's address on the LAN to use; `None` selects
    /// the system's default for multicast.
    #[must_use]
    pub const fn new(lan: Option<Ipv4Addr>, endpoint: SocketAddr) -> Self {
        Self { group: GROUP, lan, endpoint }
    }

    /// Sends and receives beacons until dropped.
    pub(crate) async fn run<E: From<NearbySite>>(self, speaker: BeaconIdentity, tell: mpsc::Sender<E>) {
        let BeaconIdentity { secret, mesh, clock, guards } = speaker;
        let mut open: Option<(Ipv4Addr, UdpSocket)> = None;
        let mut pace = Bucket::new(PACE, clock.monotonic());
        let hear = |bytes: &[u8]| hear(bytes, &mesh, guards);
        loop {
            let from = self.lan.or_else(|| self.found());
            if open.as_ref().map(|(at, _)| *at) != from {
                // The network is down or has changed: the next round retries.
                open = from.and_then(|at| Some((at, self.open(at).ok()?)));
            }
            let Some((from, socket)) = &open else {
                clock.sleep(EVERY).await;
                continue;
            };
            let at = if self.endpoint.ip().is_unspecified() { IpAddr::V4(*from) } else { self.endpoint.ip() };
            let said = say(&secret, Place { mesh, at: SocketAddr::new(at, self.endpoint.port()) });
            let _ = socket.send_to(&said, self.group).await;
            if clock.within(EVERY, listen(socket, &mut pace, &*clock, &hear, &tell)).await.is_some() {
                return;
            }
        }
    }

    /// Returns this machine's source address for multicast, unless it is loopback.
    fn found(&self) -> Option<Ipv4Addr> {
        match socket::way_to((*self.group.ip()).into())? {
            IpAddr::V4(at) if !at.is_loopback() => Some(at),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        }
    }

    fn open(&self, lan: Ipv4Addr) -> io::Result<UdpSocket> {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
        // Lets several nodes on one machine receive the same beacons.
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&self.group.into())?;
        socket.join_multicast_v4(self.group.ip(), &lan)?;
        socket.set_multicast_if_v4(&lan)?;
        socket.set_multicast_ttl_v4(1)?;
        UdpSocket::from_std(socket.into())
    }
}

/// Receives beacons until the channel is closed.
async fn listen<E: From<NearbySite>>(
    socket: &UdpSocket,
    pace: &mut Bucket,
    clock: &dyn Clock,
    hear: &(dyn Fn(&[u8]) -> Option<NearbySite> + Send + Sync),
    tell: &mpsc::Sender<E>,
) {
    let mut bytes = [0; MAX_BEACON + 1];
    loop {
        while let Err(wait) = pace.take(clock.monotonic()) {
            clock.sleep(wait).await;
        }
        let Ok((len, _)) = socket.recv_from(&mut bytes).await else {
            // The LAN is gone; the next round looks for another.
            return std::future::pending().await;
        };
        if let Some(near) = hear(&bytes[..len])
            && tell.send(near.into()).await.is_err()
        {
            return;
        }
    }
}

fn say(secret: &NodeSecret, place: Place) -> Vec<u8> {
    canonical::encode(&Said { format: FORMAT, by: secret.key(), place: SignedStatement::new(place, CONTEXT, secret) })
}

fn hear(bytes: &[u8], mesh: &MeshId, guards: Guards) -> Option<NearbySite> {
    let said: Said = (bytes.len() <= MAX_BEACON).then(|| canonical::decode(bytes).ok())??;
    let is_good = said.format == FORMAT && said.place.said.mesh == *mesh;
    let is_its_own = !guards.has(Guard::Beacon) || said.place.is_by(&said.by, CONTEXT);
    (is_good && is_its_own).then_some(NearbySite { site: said.by, at: PeerAddress::Quic(said.place.said.at) })
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;

    use super::*;
    use crate::tasks::Tasks;
    use crate::test_support::{ManualClock, MeshOf, secret, soon};

    fn place(port: u16) -> Place {
        Place { mesh: MeshOf::root(1).id(), at: SocketAddr::from(([10, 0, 0, 7], port)) }
    }

    #[test]
    fn who_speaks_for_another_is_not_heard() {
        let mesh = MeshOf::root(1).id();
        let honest = say(&secret(2), place(1));
        assert!(honest.len() <= MAX_BEACON, "{}", honest.len());
        let near = NearbySite { site: secret(2).key(), at: PeerAddress::Quic(place(1).at) };
        assert_eq!(hear(&honest, &mesh, Guards::default()), Some(near));
        assert_eq!(hear(&honest, &MeshOf::root(7).id(), Guards::default()), None, "of another mesh");
        // A forged beacon points a site of the mesh at an address of the attacker's choice.
        let mut spoof: Said = canonical::decode(&say(&secret(9), place(666))).unwrap();
        spoof.by = secret(2).key();
        let spoof = canonical::encode(&spoof);
        assert_eq!(hear(&spoof, &mesh, Guards::default()), None);
        assert!(hear(&spoof, &mesh, Guards::without(&[Guard::Beacon])).is_some());
    }

    proptest! {
        #[test]
        fn any_bytes_are_passed_over(bytes in proptest::collection::vec(any::<u8>(), 0..300), flip: prop::sample::Index) {
            let mesh = MeshOf::root(1).id();
            prop_assert_eq!(hear(&bytes, &mesh, Guards::default()), None);
            let mut changed = say(&secret(2), place(1));
            let at = flip.index(changed.len());
            changed[at] ^= 1;
            prop_assert_eq!(hear(&changed, &mesh, Guards::default()), None);
        }
    }

    #[tokio::test]
    async fn two_sites_of_one_lan_hear_each_other() {
        // Use a free port, so that beacons of other test runs are not received.
        let port = std::net::UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let (clock, tasks) = (ManualClock::new(), Tasks::default());
        let begin = |node: u8| {
            let (tell, told) = mpsc::channel::<NearbySite>(8);
            let beacon = Beacon {
                group: SocketAddrV4::new(*GROUP.ip(), port),
                lan: Some(Ipv4Addr::LOCALHOST),
                endpoint: SocketAddr::from(([0, 0, 0, 0], 7000 + u16::from(node))),
            };
            let speaker = BeaconIdentity {
                secret: secret(node),
                mesh: place(0).mesh,
                clock: clock.seam(),
                guards: Guards::default(),
            };
            tasks.spawn("beacon", beacon.run(speaker, tell));
            told
        };
        let mut received = [begin(2), begin(3)];
        let passing = async {
            loop {
                crate::test_support::settled().await;
                clock.advance(EVERY);
            }
        };
        let hearing = async {
            for (told, other) in received.iter_mut().zip([3, 2]) {
                // A site also receives its own beacons.
                while told.recv().await.unwrap().site != secret(other).key() {}
            }
            let at = PeerAddress::Quic(SocketAddr::from(([127, 0, 0, 1], 7002)));
            while received[1].recv().await.unwrap() != (NearbySite { site: secret(2).key(), at }) {}
        };
        tokio::select! {
            () = soon(hearing) => {}
            () = passing => {}
        }
        tasks.end();
        soon(tasks.ended()).await;
    }
}
