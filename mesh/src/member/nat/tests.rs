//! Members with real endpoints on the loopback. Site 0 is the hub; dials between the others get no answer.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use protocol::broadcast::EncodedRecord;
use protocol::io::Sleep;
use protocol::record::{RecordId, ScopeId, StoredRecord};
use protocol::roster::{Roster, SitePlacement};
use protocol::{Digest, Timestamp, presence};
use tokio::sync::watch;

use super::autonat::Probe;
use super::relay::{MAX_CIRCUITS, MAX_CIRCUITS_PER_SITE, ask};
use super::*;
use crate::endpoint::{Arrival, Endpoint, EndpointConfig, PeerAddress};
use crate::exchange::BlobServer;
use crate::hello::HelloError;
use crate::link::{CloseCode, Lane, LinkEnd, LinkTransport};
use crate::member::links::{FALLBACK_AFTER, LINK_STAYS, REDIAL_EVERY};
use crate::member::scenario_tests::Bare;
use crate::member::{Dial, MemberParts, MeshMember};
use crate::ports::{IntakeOutcome, PeerTerms, PortFuture, RecordInfo, SavedPeers, Services};
use crate::test_support::{Fixed, ManualClock, MeshOf, NOW, TestAdmission, secret, soon};

/// A real clock that a test can advance or stop. Sleeps always take real time.
#[derive(Debug)]
struct RealClock {
    start: tokio::time::Instant,
    skipped: AtomicU64,
    stopped: OnceLock<Duration>,
}

impl Clock for RealClock {
    fn now(&self) -> Timestamp {
        NOW.plus(self.monotonic())
    }

    fn monotonic(&self) -> Duration {
        let elapsed = self.stopped.get().copied().unwrap_or_else(|| self.start.elapsed());
        elapsed + Duration::from_secs(self.skipped.load(Ordering::Relaxed))
    }

    fn sleep(&self, time: Duration) -> Sleep {
        Box::pin(tokio::time::sleep(time))
    }
}

/// The sites, and whether each is metered.
#[derive(Clone, Debug)]
struct Sites(NodeKey, BTreeMap<NodeKey, bool>);

impl Roster for Sites {
    fn me(&self) -> NodeKey {
        self.0
    }

    fn place(&self, site: &NodeKey) -> Option<SitePlacement> {
        let is_metered = *self.1.get(site)?;
        Some(SitePlacement { region: "".into(), uplink: None, is_authority: *site == key(0), is_metered })
    }

    fn count(&self) -> usize {
        self.1.len()
    }

    fn nth(&self, number: usize) -> Option<NodeKey> {
        self.1.keys().nth(number).copied()
    }

    fn may_hold(&self, site: &NodeKey, _: &ScopeId) -> bool {
        self.1.contains_key(site)
    }
}

/// A node without records, whose service is an echo.
#[derive(Debug)]
struct Node {
    roster: Mutex<Arc<Sites>>,
    changes: watch::Sender<u64>,
    served: AtomicUsize,
    addresses: Mutex<Vec<String>>,
}

impl RecordStore for Node {
    fn roster(&self) -> Arc<dyn Roster + Send + Sync> {
        Arc::<Sites>::clone(&lock(&self.roster))
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn kept(&self, after: u64, _: usize) -> PortFuture<'_, (Vec<RecordInfo>, u64)> {
        Box::pin(async move { Ok((Vec::new(), after)) })
    }

    fn sheets(&self, _: Vec<RecordId>) -> PortFuture<'_, Vec<EncodedRecord>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn ingest(&self, _: Vec<StoredRecord>) -> PortFuture<'_, IntakeOutcome> {
        Box::pin(async { Ok(IntakeOutcome::default()) })
    }

    fn remember(&self, _: SavedPeers) -> PortFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn recall(&self) -> PortFuture<'_, SavedPeers> {
        Box::pin(async { Ok(SavedPeers::default()) })
    }
}

impl Services for Node {
    fn serve(&self, peer: NodeKey, terms: PeerTerms, exchange: Exchange) -> PortFuture<'_, ()> {
        self.served.fetch_add(1, Ordering::Relaxed);
        Bare.serve(peer, terms, exchange)
    }

    fn welcome(&self, link: Link) -> PortFuture<'_, ()> {
        Bare.welcome(link)
    }

    fn lapsed(&self, link: Link) -> PortFuture<'_, ()> {
        Bare.lapsed(link)
    }

    fn fields(&self) -> presence::PresenceFields {
        let addresses = lock(&self.addresses).clone();
        presence::PresenceFields { version: "1.0.0".into(), addresses, ..presence::PresenceFields::default() }
    }

    fn has<'a>(&'a self, scope: &'a ScopeId, digests: &'a [Digest]) -> PortFuture<'a, Vec<bool>> {
        Bare.has(scope, digests)
    }
}

/// An endpoint whose dials reach only its hub.
#[derive(Debug)]
struct Hidden {
    endpoint: Endpoint,
    hub: NodeKey,
    blob_dials: AtomicUsize,
    /// Lets blob dials through to the other sites.
    is_open: AtomicBool,
}

impl Network for Hidden {
    fn dial(&self, peer: NodeKey, addresses: Vec<PeerAddress>, lane: Lane) -> Dial<'_> {
        self.blob_dials.fetch_add((lane == Lane::Blob).into(), Ordering::Relaxed);
        let passes = peer == self.hub || (lane == Lane::Blob && self.is_open.load(Ordering::Relaxed));
        if passes {
            return Network::dial(&self.endpoint, peer, addresses, lane);
        }
        Box::pin(async {
            tokio::time::sleep(FALLBACK_AFTER * 2).await;
            Err(HelloError::NotReached)
        })
    }

    fn accept(&self) -> Pin<Box<dyn Future<Output = Option<Arrival>> + Send + '_>> {
        Network::accept(&self.endpoint)
    }

    fn drop_peer(&self, peer: &NodeKey) {
        self.endpoint.drop_peer(peer);
    }

    fn blob_links(&self) -> Vec<Link> {
        self.endpoint.blob_links()
    }

    fn endpoint(&self) -> Option<&Endpoint> {
        Some(&self.endpoint)
    }
}

struct Site {
    member: Arc<MeshMember>,
    network: Arc<Hidden>,
    node: Arc<Node>,
    clock: Arc<RealClock>,
}

fn key(site: usize) -> NodeKey {
    secret(site as u8 + 2).key()
}

async fn eventually(holds: impl AsyncFn() -> bool) {
    soon(async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

impl Site {
    async fn start(site: usize, count: usize, hub: Option<(NodeKey, PeerAddress)>) -> Self {
        let (number, mesh) = (site as u8 + 2, MeshOf::root(1));
        let clock = Arc::new(RealClock {
            start: tokio::time::Instant::now(),
            skipped: AtomicU64::new(0),
            stopped: OnceLock::new(),
        });
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut config = EndpointConfig { listen_tcp: Some(any), ..EndpointConfig::new(any) };
        // All sites share one address, and the circuits in the test of limits send no hello.
        config.caps.strangers_per_address = 4 * MAX_CIRCUITS;
        let admission = Arc::new(TestAdmission::new(&mesh, number, &ManualClock::new()));
        let endpoint = Endpoint::open(config, &secret(number), admission, clock.clone(), &Fixed(number)).unwrap();
        let network = Arc::new(Hidden {
            endpoint,
            hub: hub.map_or(key(0), |(hub, _)| hub),
            blob_dials: AtomicUsize::new(0),
            is_open: AtomicBool::new(false),
        });
        let roster = Mutex::new(Arc::new(Sites(key(site), (0..count).map(|site| (key(site), false)).collect())));
        let node = Arc::new(Node {
            roster,
            changes: watch::Sender::new(0),
            served: AtomicUsize::new(0),
            addresses: Mutex::default(),
        });
        let parts = MemberParts {
            secret: secret(number),
            mesh: mesh.id(),
            network: network.clone(),
            store: node.clone(),
            services: node.clone(),
            giver: Arc::new(BlobServer::new(Arc::new(Bare), Arc::new(Bare))),
            seeds: hub.map(|(hub, address)| (hub, vec![address])).into_iter().collect(),
            beacon: None,
            clock: clock.clone(),
            entropy: Arc::new(Fixed(number)),
        };
        Self { member: MeshMember::start(parts).await.unwrap(), network, node, clock }
    }

    fn quic(&self) -> PeerAddress {
        PeerAddress::Quic(self.network.endpoint.local_addr().unwrap())
    }

    fn tcp(&self) -> PeerAddress {
        PeerAddress::Tcp(self.network.endpoint.local_tcp_addr().unwrap())
    }

    fn skip(&self, time: Duration) {
        self.clock.skipped.fetch_add(time.as_secs(), Ordering::Relaxed);
    }

    async fn hub(&self) -> Link {
        self.member.connected(self.network.hub).await.unwrap()
    }

    fn change_roster(&self, change: impl FnOnce(&mut BTreeMap<NodeKey, bool>) -> Option<bool>) {
        let mut sites = Sites::clone(&lock(&self.node.roster));
        change(&mut sites.1);
        *lock(&self.node.roster) = Arc::new(sites);
        self.node.changes.send_modify(|count| *count += 1);
    }

    /// A link through the hub, without the wait for a direct one.
    async fn relayed(&self, target: usize) -> Option<Link> {
        Some(soon(self.member.nat.dial_relayed(key(target), vec![self.hub().await])).await?.link)
    }
}

/// A hub, and sites that are connected with it at the address that `by` picks.
async fn star(count: usize, by: fn(&Site) -> PeerAddress) -> Vec<Site> {
    tree(count, by, |_| 0).await
}

/// Sites that are each connected with the earlier one that `hub_of` names.
async fn tree(count: usize, by: fn(&Site) -> PeerAddress, hub_of: fn(usize) -> usize) -> Vec<Site> {
    let mut sites = vec![Site::start(0, count, None).await];
    for site in 1..count {
        sites.push(Site::start(site, count, Some((key(hub_of(site)), by(&sites[hub_of(site)])))).await);
    }
    for (number, site) in sites.iter().enumerate().skip(1) {
        let (hub, member) = (&sites[hub_of(number)].member, &site.member);
        eventually(async || hub.connected(key(number)).await.and(member.connected(site.network.hub).await).is_some())
            .await;
    }
    sites
}

const FRAME: usize = 128 * 1024;

/// Sends frames to the peer's echo, and compares what comes back.
async fn echo(link: &Link, frames: u8) {
    let (mut send, mut recv) = link.open(b"echo").await.unwrap();
    let frame = |number: u8| Bytes::from(vec![number; FRAME]);
    let sending = async {
        for number in 0..frames {
            send.send(frame(number)).await.unwrap();
        }
        send.finish().await.unwrap();
    };
    let receiving = async {
        for number in 0..frames {
            assert!(recv.next().await.unwrap() == Some(frame(number)), "frame {number}");
        }
        assert_eq!(recv.next().await, Ok(None));
    };
    soon(async { tokio::join!(sending, receiving) }).await;
}

async fn bytes_pass_a_circuit(by: fn(&Site) -> PeerAddress) {
    let sites = star(3, by).await;
    assert_eq!(sites[0].member.relayed_bytes(), 0);
    let link = soon(sites[1].member.link(key(2))).await.unwrap();
    assert_eq!(
        (link.path(), link.peer(), link.lane(), link.remote()),
        (LinkTransport::Relay, key(2), Lane::Blob, None)
    );
    assert!(sites[1].member.link(key(2)).await.unwrap().is(&link));
    // More than every window on the way.
    echo(&link, 48).await;
    let (payload, relayed) = (2 * 48 * FRAME as u64, sites[0].member.relayed_bytes());
    assert!((payload..payload + payload / 20).contains(&relayed), "{relayed}");
    let served: Vec<_> = sites.iter().map(|site| site.node.served.load(Ordering::Relaxed)).collect();
    assert_eq!((served, sites[1].member.relayed_bytes()), (vec![0, 0, 1], 0));
    link.close(CloseCode::DONE);
    eventually(async || [1, 2].map(|site| sites[0].member.nat.relay.server.streams(&key(site))) == [0, 0]).await;
}

#[tokio::test]
async fn two_hidden_sites_exchange_bytes_through_a_circuit() {
    bytes_pass_a_circuit(Site::quic).await;
}

#[tokio::test]
async fn a_circuit_also_runs_over_tcp_links() {
    bytes_pass_a_circuit(Site::tcp).await;
}

async fn bytes_pass_a_chain(by: fn(&Site) -> PeerAddress) {
    let sites = tree(5, by, |site| site - 1).await;
    for (from, to) in [(0, 4), (4, 0)] {
        let before = sites[2].member.relayed_bytes();
        let link = soon(sites[from].member.nat.dial_routed(key(to))).await.unwrap().link;
        assert_eq!((link.path(), link.peer()), (LinkTransport::Relay, key(to)));
        echo(&link, 8).await;
        assert!(sites[2].member.relayed_bytes() - before > 2 * 8 * FRAME as u64);
    }
    let served: Vec<_> = sites.iter().map(|site| site.node.served.load(Ordering::Relaxed)).collect();
    assert_eq!(served, [1, 0, 0, 0, 1]);
    eventually(async || sites.iter().all(|site| lock(&site.member.nat.chains.open).is_empty())).await;
}

#[tokio::test]
async fn a_chain_passes_three_relays_and_ends_with_its_link() {
    tokio::join!(bytes_pass_a_chain(Site::quic), bytes_pass_a_chain(Site::tcp));
}

#[tokio::test]
async fn a_chain_is_refused_if_it_is_too_long_or_passes_a_metered_site() {
    let sites = tree(route::MAX_RELAYS + 3, Site::quic, |site| site - 1).await;
    let (first, last) = (&sites[0], route::MAX_RELAYS + 1);
    let relay = first.member.connected(key(1)).await.unwrap();
    for (target, metered, expected) in [(last, None, true), (last + 1, None, false), (3, Some(2), false)] {
        metered.into_iter().for_each(|site: usize| sites[site].change_roster(|sites| sites.insert(key(site), true)));
        assert_eq!(soon(first.member.nat.dial_routed(key(target))).await.is_some(), expected, "search for {target}");
        // The same for a site that knows the route.
        let circuit = first.member.nat.open_chain(&relay, &Vec::from_iter((2..=target).map(key))).await.unwrap();
        assert_eq!(soon(first.network.endpoint.dial_circuit(key(target), circuit)).await.is_ok(), expected, "{target}");
    }
}

#[tokio::test]
async fn a_metered_site_neither_dials_nor_is_dialled_for_blobs_and_its_idle_circuits_close() {
    let sites = tree(4, Site::quic, |site| site - 1).await;
    sites.iter().for_each(|site| site.change_roster(|sites| sites.insert(key(3), true)));
    for (from, to, lane) in [(2, 3, Lane::Control), (3, 2, Lane::Control), (1, 3, Lane::Blob), (3, 0, Lane::Blob)] {
        let link = soon(sites[from].member.link(key(to))).await.unwrap();
        echo(&link, 1).await;
        assert_eq!((link.lane(), sites[from].network.blob_dials.load(Ordering::Relaxed)), (lane, 0), "{from} to {to}");
    }
    for site in [1, 3] {
        sites[site].skip(LINK_STAYS);
        // Any use of the cache sweeps it.
        sites[site].member.doubt(&sites[site].hub().await);
    }
    eventually(async || sites[3].network.blob_links().is_empty()).await;
}

#[tokio::test]
async fn a_control_link_is_the_first_fallback() {
    let sites = star(3, Site::quic).await;
    let link = soon(sites[0].member.link(key(1))).await.unwrap();
    assert!(link.is(&sites[0].member.connected(key(1)).await.unwrap()));
    echo(&link, 1).await;
}

#[tokio::test]
async fn a_direct_link_replaces_a_circuit_and_its_users_go_on() {
    let sites = star(3, Site::quic).await;
    let member = &sites[1].member;
    let relayed = soon(member.link(key(2))).await.unwrap();
    assert_eq!(relayed.path(), LinkTransport::Relay);
    member.is_at(key(2), vec![sites[2].quic()]).await;
    sites[1].network.is_open.store(true, Ordering::Relaxed);
    // In steps, so that the link stays in use.
    for _ in 0..2 {
        sites[1].skip(REDIAL_EVERY / 2);
        member.link(key(2)).await.unwrap();
    }
    eventually(async || member.link(key(2)).await.unwrap().path() == LinkTransport::Quic).await;
    echo(&relayed, 1).await;
    drop(relayed);
    eventually(async || sites[0].member.nat.relay.server.streams(&key(1)) == 0).await;
}

#[tokio::test]
async fn a_link_is_closed_while_its_circuit_breaks() {
    let sites = star(3, Site::quic).await;
    let link = sites[1].relayed(2).await.unwrap();
    echo(&link, 1).await;
    sites[2].hub().await.close(CloseCode::DONE);
    sites[2].network.drop_peer(&key(1));
    assert_eq!(soon(link.closed()).await, LinkEnd::Lost);
}

#[tokio::test]
async fn several_sites_get_circuits_to_one_at_the_same_time() {
    let sites = star(6, Site::quic).await;
    for link in futures::future::join_all(sites[2..].iter().map(|site| site.relayed(1))).await {
        echo(&link.unwrap(), 1).await;
    }
}

#[tokio::test]
async fn circuits_are_bounded_per_site_and_in_all() {
    let full = MAX_CIRCUITS / MAX_CIRCUITS_PER_SITE;
    let sites = star(full + 3, Site::quic).await;
    let open = async |site: &Site| soon(site.member.nat.relay.client.open(&site.hub().await, key(1))).await;
    let (last, mut circuits) = (&sites[full + 2], Vec::new());
    assert!(open(last).await.is_none(), "there is no reservation");
    assert!(ask(&last.hub().await, NatRequest::Relay, key(1)).await.is_some());
    for site in &sites[2..full + 2] {
        for _ in 0..MAX_CIRCUITS_PER_SITE {
            circuits.push(open(site).await.unwrap());
        }
        assert!(open(site).await.is_none(), "one more from this site");
        assert!(ask(&last.hub().await, NatRequest::Relay, key(1)).await.is_none(), "one more to that site");
    }
    assert!(open(last).await.is_none(), "one more in all");
    circuits.clear();
    eventually(async || last.relayed(1).await.is_some()).await;
}

#[tokio::test]
async fn a_metered_site_ends_its_circuits_and_relays_no_more() {
    let sites = star(3, Site::quic).await;
    // A metered site would drop its surplus neighbours at its next tick.
    sites.iter().for_each(|site| site.clock.stopped.set(site.clock.start.elapsed()).unwrap());
    let (link, hubs) = (sites[1].relayed(2).await.unwrap(), [sites[1].hub().await, sites[2].hub().await]);
    let relayed = async || soon(sites[1].member.nat.dial_relayed(key(2), vec![hubs[0].clone()])).await;
    sites[0].change_roster(|sites| sites.insert(key(0), true));
    assert_eq!(soon(link.closed()).await, LinkEnd::Lost);
    let before = sites[0].member.relayed_bytes();
    assert!(relayed().await.is_none());
    assert_eq!(sites[0].member.relayed_bytes(), before);
    // The same for sites that use libp2p without asking first.
    let (target, asker) = (&sites[2].member.nat.relay.client, &sites[1].member.nat.relay.client);
    soon(target.reserve(&hubs[1])).await.unwrap();
    assert!(soon(asker.open(&hubs[0], key(2))).await.is_none());
    sites[0].change_roster(|sites| sites.insert(key(0), false));
    echo(&relayed().await.unwrap().link, 1).await;
}

#[tokio::test]
async fn a_revocation_ends_a_circuit_at_its_target_or_at_the_relay() {
    let sites = star(4, Site::quic).await;
    let (first, second) = (sites[1].relayed(2).await.unwrap(), sites[1].relayed(3).await.unwrap());
    echo(&first, 1).await;
    sites[2].change_roster(|sites| sites.remove(&key(1)));
    assert_eq!(soon(first.closed()).await, LinkEnd::Theirs(CloseCode::DROPPED));
    assert!(sites[1].relayed(2).await.is_none());
    echo(&second, 1).await;
    sites[0].change_roster(|sites| sites.remove(&key(1)));
    assert_eq!(soon(second.closed()).await, LinkEnd::Lost);
    eventually(async || sites[3].network.blob_links().is_empty()).await;
}

#[tokio::test]
async fn a_site_is_reachable_where_a_neighbour_dials_it_back() {
    let sites = star(2, Site::quic).await;
    for site in &sites {
        assert_eq!(soon(site.member.reachability()).await, Reachability::Reachable(vec![site.quic(), site.tcp()]));
    }
    let alone = Site::start(0, 2, None).await;
    assert_eq!(soon(alone.member.reachability()).await, Reachability::NoNeighbour);
}

#[tokio::test]
async fn a_dial_back_leaves_from_a_new_port_for_the_askers_own_address() {
    let sites = star(3, Site::quic).await;
    let (nat, hub) = (&sites[1].member.nat, sites[1].hub().await);
    let named = UdpSocket::bind("127.0.0.2:0").unwrap();
    let own = UdpSocket::bind(("127.0.0.1", named.local_addr().unwrap().port())).unwrap();
    let (silent, other_site) =
        tokio::join!(nat.probe(&hub, PeerAddress::Quic(named.local_addr().unwrap())), nat.probe(&hub, sites[2].quic()));
    assert_eq!((silent, other_site), (Some(Probe::Failed), Some(Probe::Failed)));
    [&named, &own].into_iter().for_each(|socket| socket.set_nonblocking(true).unwrap());
    let (_, from) = own.recv_from(&mut [0; 2048]).unwrap();
    assert_ne!(PeerAddress::Quic(from), sites[0].quic());
    assert!(named.recv_from(&mut [0; 2048]).is_err());
}

#[tokio::test]
async fn a_site_whose_ports_are_silent_is_unreachable() {
    let sites = star(2, Site::quic).await;
    let silent: Vec<_> = (0..4).map(|_| UdpSocket::bind("127.0.0.1:0").unwrap()).collect();
    let addresses: Vec<_> = silent.iter().map(|socket| format!("quic:{}", socket.local_addr().unwrap())).collect();
    // Four announced ports leave no room for the endpoint's own.
    *lock(&sites[1].node.addresses) = addresses;
    assert_eq!(soon(sites[1].member.reachability()).await, Reachability::Unreachable);
}

#[tokio::test]
async fn a_refused_test_leaves_reachability_unknown() {
    let sites = star(2, Site::quic).await;
    // The hub's limit on dial-backs runs out.
    eventually(async || {
        let result = sites[1].member.reachability().await;
        assert_ne!(result, Reachability::Unreachable);
        result == Reachability::NoAnswer
    })
    .await;
}

#[tokio::test]
async fn a_mapped_address_is_announced() {
    let sites = star(2, Site::quic).await;
    assert_eq!(sites[1].member.port_mapping(), PortMapping::Off);
    let mapped = sites[1].quic();
    *lock(&sites[1].member.nat.mapping) = PortMapping::Mapped(vec![mapped]);
    eventually(async || {
        // A changed status waits for its period.
        sites.iter().for_each(|site| site.skip(Duration::from_secs(1)));
        let site = sites[0].member.picture().await.unwrap().sites.into_iter().find(|site| site.key == key(1));
        site.unwrap().status.is_some_and(|status| status.fields.addresses == [mapped.to_string()])
    })
    .await;
}
