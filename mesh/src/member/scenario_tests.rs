//! End-to-end tests of members in memory: real actors, tasks and links, a manual clock, and in-memory stores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use protocol::broadcast::EncodedRecord;
use protocol::cut::{Cut, RecordName};
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::Clock;
use protocol::record::{
    HybridTime, Incarnation, MeshId, Position, RecordDraft, RecordId, RecordKey, RecordKind, ScopeId, StoredRecord,
    UnverifiedRecord, ValueHash, ValueRef,
};
use protocol::record_rate::RecordAllowance;
use protocol::roster::{Audience, Roster, SitePlacement};
use protocol::site::{GossipTopic, ReconcileFrame};
use protocol::{Digest, canonical, presence};
use tokio::sync::{mpsc, watch};

use super::{Dial, MemberParts, MeshMember, Network, wire};
use crate::endpoint::{Arrival, PeerAddress};
use crate::exchange::BlobServer;
use crate::guard::{Guard, Guards};
use crate::hello::{AdmittedPeer, HelloError, PeerReception};
use crate::link::memory::{Wire, seen_at};
use crate::link::{Exchange, Lane, Link, LinkLimits};
use crate::ports::{
    BlobRights, BlobSource, IntakeOutcome, PeerTerms, PortFuture, RecordInfo, RecordStore, SavedPeers, Services,
};
use crate::test_support::{Fixed, ManualClock, secret, settled};
use crate::{exchange, ports};

/// The scopes that each site may hold. All may hold the trust scope and [`open`].
#[derive(Clone, Debug, Default)]
pub(super) struct Rights {
    sites: BTreeSet<NodeKey>,
    narrow: BTreeMap<ScopeId, BTreeSet<NodeKey>>,
    /// The scopes whose names are not known yet.
    nameless: BTreeSet<ScopeId>,
    version: u64,
    pub(super) allowances: BTreeMap<NodeKey, RecordAllowance>,
    pub(super) endorsed: BTreeSet<RecordId>,
}

#[derive(Debug)]
struct Seen {
    me: NodeKey,
    keys: Vec<NodeKey>,
    rights: Rights,
    audiences: Vec<Audience>,
}

impl Seen {
    fn new(me: NodeKey, rights: &Rights) -> Arc<Self> {
        let mine = rights.narrow.values().filter(|members| members.contains(&me));
        let audiences = mine.map(|members| Audience { members: members.iter().copied().collect() }).collect();
        Arc::new(Self { me, keys: rights.sites.iter().copied().collect(), rights: rights.clone(), audiences })
    }
}

impl Roster for Seen {
    fn me(&self) -> NodeKey {
        self.me
    }

    fn place(&self, site: &NodeKey) -> Option<SitePlacement> {
        let place = SitePlacement { region: "".into(), uplink: None, is_authority: false, is_metered: false };
        self.rights.sites.contains(site).then_some(place)
    }

    fn count(&self) -> usize {
        self.keys.len()
    }

    fn nth(&self, number: usize) -> Option<NodeKey> {
        self.keys.get(number).copied()
    }

    fn audiences(&self) -> &[Audience] {
        &self.audiences
    }

    fn audience_of(&self, scope: &ScopeId) -> u64 {
        u64::from(self.rights.narrow.contains_key(scope)) * u64::from(scope.0[0])
    }

    fn may_hold(&self, site: &NodeKey, scope: &ScopeId) -> bool {
        let narrow = self.rights.narrow.get(scope);
        self.rights.sites.contains(site) && narrow.is_none_or(|members| members.contains(site))
    }

    fn rights_version(&self, _: &NodeKey) -> (u64, usize) {
        (self.rights.version, 0)
    }

    fn allowance(&self, author: &NodeKey) -> Option<RecordAllowance> {
        self.rights.allowances.get(author).copied()
    }

    fn is_endorsed(&self, _: &NodeKey, _: &ScopeId, id: &RecordId) -> bool {
        self.rights.endorsed.contains(id)
    }

    fn site_name(&self, _: &NodeKey) -> Option<&str> {
        Some("shop")
    }

    fn takes(&self, held: &StoredRecord) -> Option<bool> {
        let scope = held.record.scope();
        (!self.rights.nameless.contains(&scope)).then(|| self.may_hold(&self.me, &scope))
    }
}

#[derive(Debug)]
struct Shelves {
    roster: Arc<Seen>,
    order: Vec<RecordInfo>,
    records: BTreeMap<RecordId, StoredRecord>,
    memory: SavedPeers,
    sent: usize,
    /// The names in its cuts, all of which count.
    dropped: BTreeSet<RecordName>,
}

/// An in-memory store.
#[derive(Debug)]
pub(super) struct Store {
    shelves: Mutex<Shelves>,
    changes: watch::Sender<u64>,
    /// While a test holds this lock, nothing becomes durable.
    disk: tokio::sync::Mutex<()>,
}

impl Store {
    fn new(me: NodeKey, rights: &Rights) -> Arc<Self> {
        let roster = Seen::new(me, rights);
        let shelves = Shelves {
            roster,
            order: Vec::new(),
            records: BTreeMap::new(),
            memory: SavedPeers::default(),
            sent: 0,
            dropped: BTreeSet::new(),
        };
        Arc::new(Self { shelves: Mutex::new(shelves), changes: watch::Sender::new(0), disk: Default::default() })
    }

    pub(super) fn put(&self, held: StoredRecord) {
        let mut shelves = self.shelves.lock().unwrap();
        if shelves.records.insert(held.record.id(), held.clone()).is_none() {
            shelves.order.push(RecordInfo::of(&held));
        }
        if let Some(cut) = Cut::of(&held) {
            shelves.records.retain(|_, held| !cut.drop.has(&RecordName::of(&held.record)));
            shelves.dropped.extend(cut.drop.iter());
        }
        drop(shelves);
        self.changes.send_modify(|n| *n += 1);
    }

    fn rights_are(&self, rights: &Rights) {
        let mut shelves = self.shelves.lock().unwrap();
        shelves.roster = Seen::new(shelves.roster.me, rights);
        drop(shelves);
        self.changes.send_modify(|n| *n += 1);
    }

    /// The number of records read for sending.
    pub(super) fn sent(&self) -> usize {
        self.shelves.lock().unwrap().sent
    }

    pub(super) fn ids(&self) -> BTreeSet<RecordId> {
        self.shelves.lock().unwrap().records.keys().copied().collect()
    }

    /// The scopes of all records, in arrival order.
    pub(super) fn scopes(&self) -> Vec<ScopeId> {
        self.shelves.lock().unwrap().order.iter().map(|stored| stored.notice.scope).collect()
    }
}

impl RecordStore for Store {
    fn roster(&self) -> Arc<dyn Roster + Send + Sync> {
        let roster: Arc<Seen> = Arc::clone(&self.shelves.lock().unwrap().roster);
        roster
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn kept(&self, after: u64, limit: usize) -> PortFuture<'_, (Vec<RecordInfo>, u64)> {
        let shelves = self.shelves.lock().unwrap();
        let some: Vec<RecordInfo> = shelves.order.iter().skip(after as usize).take(limit).copied().collect();
        let last = after + some.len() as u64;
        Box::pin(async move { Ok((some, last)) })
    }

    fn sheets(&self, records: Vec<RecordId>) -> PortFuture<'_, Vec<EncodedRecord>> {
        let mut shelves = self.shelves.lock().unwrap();
        let sheets: Vec<_> =
            records.iter().filter_map(|id| Some(EncodedRecord::of(shelves.records.get(id)?))).collect();
        shelves.sent += sheets.len();
        Box::pin(async move { Ok(sheets) })
    }

    fn ingest(&self, mut received: Vec<StoredRecord>) -> PortFuture<'_, IntakeOutcome> {
        Box::pin(async move {
            let _disk = self.disk.lock().await;
            let is_dropped =
                |held: &mut StoredRecord| self.shelves.lock().unwrap().dropped.contains(&RecordName::of(&held.record));
            let dropped = received.extract_if(.., is_dropped).map(|held| held.record.id()).collect();
            let is_new = |id: &RecordId| !self.shelves.lock().unwrap().records.contains_key(id);
            let taken = received.iter().map(|held| held.record.id()).filter(is_new).collect();
            received.into_iter().for_each(|held| self.put(held));
            Ok(IntakeOutcome { taken, strangers: Vec::new(), dropped })
        })
    }

    fn remember(&self, memory: SavedPeers) -> PortFuture<'_, ()> {
        self.shelves.lock().unwrap().memory = memory;
        Box::pin(async { Ok(()) })
    }

    fn recall(&self) -> PortFuture<'_, SavedPeers> {
        let memory = self.shelves.lock().unwrap().memory.clone();
        Box::pin(async move { Ok(memory) })
    }
}

/// A node that has nothing but its records.
#[derive(Debug)]
pub(super) struct Bare;

impl Services for Bare {
    fn serve(&self, _: NodeKey, _: PeerTerms, exchange: Exchange) -> PortFuture<'_, ()> {
        // Echo the input.
        Box::pin(async move {
            let Exchange { mut send, mut recv, .. } = exchange;
            while let Ok(Some(frame)) = recv.next().await {
                send.send(frame).await.map_err(std::io::Error::other)?;
            }
            send.finish().await.map_err(std::io::Error::other)
        })
    }

    fn welcome(&self, _: Link) -> PortFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn lapsed(&self, _: Link) -> PortFuture<'_, ()> {
        Box::pin(async { Err(std::io::ErrorKind::Unsupported.into()) })
    }

    fn fields(&self) -> presence::PresenceFields {
        presence::PresenceFields {
            version: "1.0.0".into(),
            addresses: vec!["quic:127.0.0.1:7420".into()],
            ..presence::PresenceFields::default()
        }
    }

    fn has<'a>(&'a self, _: &'a ScopeId, digests: &'a [Digest]) -> PortFuture<'a, Vec<bool>> {
        Box::pin(async move { Ok(vec![false; digests.len()]) })
    }
}

/// The node's only blob, which everyone may fetch.
const BLOB: &[u8] = b"a blob of one group";

impl BlobSource for Bare {
    fn held<'a>(&'a self, digest: &'a Digest) -> PortFuture<'a, Option<ports::BlobInfo>> {
        let held = ports::BlobInfo { size: BLOB.len() as u64, root: protocol::tree::root_of(BLOB) };
        Box::pin(async move { Ok((*digest == Digest::sha256(BLOB)).then_some(held)) })
    }

    fn read<'a>(&'a self, _: &'a Digest, offset: u64, _: usize) -> PortFuture<'a, Bytes> {
        Box::pin(async move { Ok(Bytes::from_static(&BLOB[offset as usize..])) })
    }

    fn read_tree<'a>(&'a self, _: &'a Digest, _: u64, _: usize) -> PortFuture<'a, Bytes> {
        Box::pin(async { Ok(Bytes::new()) })
    }
}

impl BlobRights for Bare {
    fn may_give<'a>(&'a self, _: &'a NodeKey, _: &'a ScopeId, _: &'a Digest) -> PortFuture<'a, bool> {
        Box::pin(async { Ok(true) })
    }
}

/// The wires between all members.
#[derive(Debug)]
struct Wires {
    doors: Mutex<BTreeMap<NodeKey, mpsc::Sender<Arrival>>>,
    links: Mutex<Vec<(NodeKey, NodeKey, Link)>>,
    /// The accepting ends of the links for blobs, each with its site.
    served: Mutex<Vec<(NodeKey, Link)>>,
    /// Partitioned pairs of sites.
    cut: Mutex<BTreeSet<(NodeKey, NodeKey)>>,
    /// Pairs of sites behind NATs. A dial succeeds only at the other's observed address, while the other dials too.
    hidden: BTreeSet<(NodeKey, NodeKey)>,
    dials: Mutex<Vec<Dialled>>,
    clock: Arc<dyn Clock>,
}

/// A dial: source, target, time and addresses.
pub(super) type Dialled = (NodeKey, NodeKey, Duration, Vec<PeerAddress>);

fn met(link: Link, received: Option<PeerReception>) -> AdmittedPeer {
    link.admit(&LinkLimits::default());
    AdmittedPeer { link, grant: Some(RecordId([1; 32])), received, version: 1, chain: Vec::new() }
}

fn pair(a: NodeKey, b: NodeKey) -> (NodeKey, NodeKey) {
    (a.min(b), a.max(b))
}

impl Wires {
    fn join(&self, dialler: NodeKey, other: NodeKey, lane: Lane) -> Result<Link, HelloError> {
        if self.cut.lock().unwrap().contains(&pair(dialler, other)) {
            return Err(HelloError::NotReached);
        }
        let admission = self.doors.lock().unwrap().get(&other).cloned().ok_or(HelloError::NotReached)?;
        let wire = Wire::new(Arc::clone(&self.clock));
        let (ours, theirs) = wire.link(dialler, other, lane, LinkLimits::default());
        self.links.lock().unwrap().push((dialler, other, ours.clone()));
        self.served.lock().unwrap().extend((lane == Lane::Blob).then(|| (other, theirs.clone())));
        admission.try_send(Arrival::Peer(met(theirs, None))).map_err(|_| HelloError::Busy)?;
        Ok(ours)
    }

    /// Records a dial. Returns whether it reaches the target.
    fn passes(&self, from: NodeKey, to: NodeKey, addresses: Vec<PeerAddress>) -> bool {
        let (now, mut dials) = (self.clock.monotonic(), self.dials.lock().unwrap());
        let aims = |at: &[PeerAddress], whom: &NodeKey| at.contains(&PeerAddress::Quic(seen_at(whom)));
        let is_dialled = dials.iter().any(|(other, whom, then, at)| {
            (*other, *whom) == (to, from) && now.saturating_sub(*then) < Duration::from_secs(2) && aims(at, &from)
        });
        let passes = !self.hidden.contains(&pair(from, to)) || (is_dialled && aims(&addresses, &to));
        dials.push((from, to, now, addresses));
        passes
    }

    fn cut(&self, a: NodeKey, b: NodeKey) {
        self.cut.lock().unwrap().insert(pair(a, b));
        self.links.lock().unwrap().retain(|(one, other, link)| {
            let hit = pair(*one, *other) == pair(a, b);
            if hit {
                link.close(crate::link::CloseCode::DONE);
            }
            !hit
        });
    }

    /// Cuts the uplink of a site.
    fn lose(&self, site: NodeKey) {
        let others: Vec<NodeKey> = self.doors.lock().unwrap().keys().copied().filter(|other| *other != site).collect();
        self.cut.lock().unwrap().extend(others.into_iter().map(|other| pair(site, other)));
        let links = self.links.lock().unwrap();
        links.iter().filter(|(a, b, _)| *a == site || *b == site).for_each(|(_, _, link)| link.lose());
    }

    fn heal(&self) {
        self.cut.lock().unwrap().clear();
    }
}

#[derive(Debug)]
struct Gate {
    me: NodeKey,
    wires: Arc<Wires>,
    arrivals: tokio::sync::Mutex<mpsc::Receiver<Arrival>>,
}

impl Network for Gate {
    fn dial(&self, peer: NodeKey, addresses: Vec<PeerAddress>, lane: Lane) -> Dial<'_> {
        Box::pin(async move {
            if !self.wires.passes(self.me, peer, addresses) {
                return Err(HelloError::NotReached);
            }
            Ok(met(self.wires.join(self.me, peer, lane)?, Some(PeerReception::Full)))
        })
    }

    fn accept(&self) -> std::pin::Pin<Box<dyn Future<Output = Option<Arrival>> + Send + '_>> {
        Box::pin(async { self.arrivals.lock().await.recv().await })
    }

    fn drop_peer(&self, _: &NodeKey) {}

    fn blob_links(&self) -> Vec<Link> {
        let served = self.wires.served.lock().unwrap();
        served
            .iter()
            .filter(|(site, link)| *site == self.me && link.end().is_none())
            .map(|(_, link)| link.clone())
            .collect()
    }
}

/// The test fixture: some members and their network.
pub(super) struct Scene {
    pub(super) clock: ManualClock,
    wires: Arc<Wires>,
    rights: Rights,
    pub(super) mesh: MeshId,
    pub(super) stores: Vec<Arc<Store>>,
    pub(super) members: Vec<Option<Arc<MeshMember>>>,
    written: u64,
}

pub(super) fn key(n: usize) -> NodeKey {
    site(n).key()
}

pub(super) fn site(n: usize) -> NodeSecret {
    secret(n as u8 + 1)
}

/// A scope every site may hold.
pub(super) fn open() -> ScopeId {
    ScopeId([200; 32])
}

/// A scope that sites 0 and 1 may hold.
fn narrow() -> ScopeId {
    ScopeId([100; 32])
}

impl Scene {
    /// Starts `count` sites that all know the first one's address. `strangers` more are in the roster but not running.
    pub(super) async fn new(count: usize, strangers: usize) -> Self {
        Self::with_nats(count, strangers, &[]).await
    }

    /// Like `new`, with NATs between these pairs from the start.
    pub(super) async fn with_nats(count: usize, strangers: usize, hidden: &[(usize, usize)]) -> Self {
        let clock = ManualClock::new();
        let rights = Rights {
            sites: (0..count + strangers).map(key).collect(),
            narrow: [(narrow(), [key(0), key(1)].into())].into(),
            ..Rights::default()
        };
        let wires = Arc::new(Wires {
            doors: Mutex::default(),
            links: Mutex::default(),
            served: Mutex::default(),
            cut: Mutex::default(),
            hidden: hidden.iter().map(|(a, b)| pair(key(*a), key(*b))).collect(),
            dials: Mutex::default(),
            clock: clock.seam(),
        });
        let mesh = MeshId::of(&secret(99).key());
        let stores = (0..count).map(|n| Store::new(key(n), &rights)).collect();
        let mut scene =
            Self { clock, wires, rights, mesh, stores, members: (0..count).map(|_| None).collect(), written: 0 };
        for n in 0..count {
            scene.start(n, Guards::default()).await;
        }
        scene
    }

    pub(super) async fn start(&mut self, n: usize, guards: Guards) {
        let (admission, arrivals) = mpsc::channel(64);
        self.wires.doors.lock().unwrap().insert(key(n), admission);
        let gate = Gate { me: key(n), wires: Arc::clone(&self.wires), arrivals: tokio::sync::Mutex::new(arrivals) };
        let at = PeerAddress::Quic(([127, 0, 0, 1], 7420).into());
        let parts = MemberParts {
            secret: site(n),
            mesh: self.mesh,
            network: Arc::new(gate),
            store: Arc::<Store>::clone(&self.stores[n]),
            services: Arc::new(Bare),
            giver: Arc::new(BlobServer::new(Arc::new(Bare), Arc::new(Bare))),
            seeds: (0..self.stores.len()).map(|other| (key(other), vec![at])).collect(),
            beacon: None,
            clock: self.clock.seam(),
            entropy: Arc::new(Fixed(n as u8 + 40)),
        };
        self.members[n] = Some(MeshMember::start_with(parts, guards).await.unwrap());
    }

    pub(super) async fn stop(&mut self, n: usize) {
        self.wires.doors.lock().unwrap().remove(&key(n));
        self.members[n].take().unwrap().stop().await;
    }

    pub(super) fn record(&mut self, n: usize, scope: ScopeId, value: &[u8], ahead: Duration) -> StoredRecord {
        self.written += 1;
        let draft = RecordDraft {
            scope,
            time: HybridTime::at(self.clock.seam().now().plus(ahead)),
            kind: RecordKind::TAG,
            key: RecordKey::hash(blake3::hash(&self.written.to_le_bytes()).as_bytes()),
            value: Some(value),
            position: Position { incarnation: Incarnation(n as u64 + 1), seq: self.written },
            grant: RecordId([1; 32]),
            actor: "ann",
            prev: Vec::new(),
        };
        StoredRecord { record: draft.sign(&site(n)).unwrap(), value: Some(Arc::from(value)) }
    }

    /// Changes the rights at all sites.
    pub(super) fn change_rights(&mut self, change: impl FnOnce(&mut Rights)) {
        change(&mut self.rights);
        self.stores.iter().for_each(|store| store.rights_are(&self.rights));
    }

    /// Writes a record at a site.
    pub(super) fn write(&mut self, n: usize, scope: ScopeId) -> RecordId {
        let held = self.record(n, scope, b"value", Duration::ZERO);
        let id = held.record.id();
        self.stores[n].put(held);
        id
    }

    /// Advances time until the condition holds; fails after `most`.
    pub(super) async fn within(&self, most: Duration, mut holds: impl FnMut(&Self) -> bool) {
        let end = self.clock.seam().monotonic() + most;
        loop {
            settled().await;
            if holds(self) {
                return;
            }
            assert!(self.clock.seam().monotonic() < end, "it did not come about within {most:?}");
            self.clock.advance(Duration::from_millis(100));
        }
    }

    pub(super) async fn pass(&self, time: Duration) {
        let end = self.clock.seam().monotonic() + time;
        while self.clock.seam().monotonic() < end {
            self.clock.advance(Duration::from_millis(100));
            settled().await;
        }
    }

    fn agree(&self) -> bool {
        let all: BTreeSet<RecordId> = self.stores.iter().flat_map(|store| store.ids()).collect();
        (0..self.stores.len()).all(|n| {
            let may = |id: &&RecordId| self.may(n, id);
            self.members[n].is_none() || self.stores[n].ids() == all.iter().filter(may).copied().collect()
        })
    }

    fn may(&self, n: usize, id: &RecordId) -> bool {
        let scope =
            self.stores.iter().find_map(|store| Some(store.shelves.lock().unwrap().records.get(id)?.record.scope()));
        scope.is_some_and(|scope| Seen::new(key(n), &self.rights).may_hold(&key(n), &scope))
    }

    /// Connects a hostile peer to a site, using a roster key that no member runs.
    pub(super) fn stranger(&self, n: usize, to: usize) -> Link {
        let link = self.wires.join(key(n), key(to), Lane::Control).unwrap();
        link.admit(&LinkLimits::default());
        link
    }

    /// Whether two sites are connected.
    pub(super) fn are_linked(&self, a: usize, b: usize) -> bool {
        let links = self.wires.links.lock().unwrap();
        links.iter().any(|(one, other, link)| pair(*one, *other) == pair(key(a), key(b)) && link.end().is_none())
    }

    /// All dials of a site to another.
    pub(super) fn dials(&self, from: usize, to: usize) -> Vec<Dialled> {
        let dials = self.wires.dials.lock().unwrap();
        dials.iter().filter(|(one, other, ..)| (*one, *other) == (key(from), key(to))).cloned().collect()
    }

    pub(super) async fn blamed(&self, n: usize, whom: usize) -> Option<&'static str> {
        let picture = self.members[n].as_ref().unwrap().picture().await.unwrap();
        let site = picture.sites.into_iter().find(|site| site.key == key(whom))?;
        site.blamed.map(|(_, why)| why)
    }
}

#[tokio::test]
async fn what_one_site_says_all_hear_soon() {
    let mut scene = Scene::new(6, 0).await;
    scene.pass(Duration::from_secs(20)).await;
    for n in 0..6 {
        let id = scene.write(n, open());
        scene.within(Duration::from_secs(2), |scene| scene.stores.iter().all(|store| store.ids().contains(&id))).await;
    }
    let picture = scene.members[3].as_ref().unwrap().picture().await.unwrap();
    assert_eq!((picture.sites.len(), picture.records), (6, 6));
    scene.pass(Duration::from_secs(90)).await;
    let picture = scene.members[3].as_ref().unwrap().picture().await.unwrap();
    assert!(picture.agreed.is_some_and(|ago| ago < Duration::from_secs(120)), "{:?}", picture.agreed);
    let known = |site: &super::SitePresence| site.fresh && (site.key == key(3) || site.status.is_some());
    assert!(picture.sites.iter().all(known), "{:#?}", picture.sites);
}

#[tokio::test]
async fn a_site_agrees_with_another_when_what_it_lacked_is_durable() {
    let mut scene = Scene::new(2, 0).await;
    let (id, slow) = (scene.write(0, open()), Arc::clone(&scene.stores[1]));
    let disk = slow.disk.lock().await;
    scene.pass(Duration::from_secs(60)).await;
    let agreed = async |scene: &Scene| scene.members[1].as_ref().unwrap().picture().await.unwrap().agreed;
    assert_eq!((slow.ids().contains(&id), agreed(&scene).await), (false, None));
    drop(disk);
    scene.pass(Duration::from_secs(5)).await;
    assert!(slow.ids().contains(&id) && agreed(&scene).await.is_some());
}

#[tokio::test]
async fn two_halves_that_were_apart_agree_again() {
    let mut scene = Scene::new(6, 0).await;
    scene.pass(Duration::from_secs(15)).await;
    for a in 0..3 {
        for b in 3..6 {
            scene.wires.cut(key(a), key(b));
        }
    }
    for n in 0..6 {
        scene.write(n, open());
    }
    scene.write(0, narrow());
    scene.pass(Duration::from_secs(30)).await;
    assert!(!scene.agree());
    scene.wires.heal();
    scene.within(Duration::from_secs(1800), Scene::agree).await;
}

/// Signs a record of an unknown kind and one of an unknown format, as a later version at site 0 might.
fn unknown_records(time: HybridTime) -> [StoredRecord; 2] {
    let value = *b"value";
    let draft = RecordDraft {
        scope: open(),
        time,
        kind: RecordKind(999),
        key: RecordKey::named("x"),
        value: Some(&value),
        position: Position { incarnation: Incarnation(1), seq: 1 },
        grant: RecordId([1; 32]),
        actor: "ann",
        prev: Vec::new(),
    };
    let named = ValueRef { hash: ValueHash::of(&value), len: 5 };
    let mut bytes = canonical::encode(&(9_u16, open(), time, key(0), Some(named), b"body".to_vec()));
    let signature = site(0).sign(&RecordId::of(&bytes).0);
    bytes.extend_from_slice(&signature.0);
    let of_format = UnverifiedRecord::parse(bytes).and_then(UnverifiedRecord::open).unwrap();
    [draft.sign(&site(0)).unwrap(), of_format].map(|record| StoredRecord { record, value: Some(Arc::from(&value[..])) })
}

#[tokio::test]
async fn unknown_kinds_and_formats_travel_with_their_values() {
    let mut scene = Scene::new(3, 0).await;
    scene.pass(Duration::from_secs(10)).await;
    // Site 1 runs while the records are written. Site 2 gets them later, by reconciliation.
    scene.stop(2).await;
    let records = unknown_records(HybridTime::at(scene.clock.seam().now()));
    records.iter().for_each(|held| scene.stores[0].put(held.clone()));
    scene.within(Duration::from_secs(900), Scene::agree).await;
    scene.start(2, Guards::default()).await;
    scene.within(Duration::from_secs(300), Scene::agree).await;
    for n in [1, 2] {
        assert_eq!(scene.blamed(n, 0).await, None);
        let shelves = scene.stores[n].shelves.lock().unwrap();
        for held in &records {
            assert_eq!(shelves.records[&held.record.id()].value, held.value);
        }
    }
}

#[tokio::test]
async fn a_site_that_was_off_gets_what_it_missed_and_one_that_is_new_all_there_is() {
    let mut scene = Scene::new(4, 0).await;
    scene.pass(Duration::from_secs(10)).await;
    scene.stop(3).await;
    for n in 0..3000 {
        let held = scene.record(n % 3, open(), &[n as u8; 40], Duration::ZERO);
        scene.stores[0].put(held);
    }
    scene.within(Duration::from_secs(900), Scene::agree).await;
    scene.start(3, Guards::default()).await;
    scene.within(Duration::from_secs(300), Scene::agree).await;
    assert_eq!(scene.stores[3].ids().len(), 3000);
}

#[tokio::test]
async fn what_a_site_may_not_hold_it_never_gets() {
    let mut scene = Scene::new(4, 0).await;
    scene.pass(Duration::from_secs(10)).await;
    let id = scene.write(0, narrow());
    scene.within(Duration::from_secs(120), |scene| scene.stores[1].ids().contains(&id)).await;
    scene.pass(Duration::from_secs(200)).await;
    assert!(scene.stores[2].ids().is_empty() && scene.stores[3].ids().is_empty());
}

#[tokio::test]
async fn whose_rights_ended_is_cut_off_at_once() {
    let mut scene = Scene::new(3, 0).await;
    scene.pass(Duration::from_secs(15)).await;
    scene.rights.sites.remove(&key(2));
    for n in 0..2 {
        scene.stores[n].rights_are(&scene.rights);
    }
    settled().await;
    for n in 0..2 {
        let picture = scene.members[n].as_ref().unwrap().picture().await.unwrap();
        assert!(picture.sites.iter().all(|site| site.key != key(2)));
    }
    let open_to_it = |wires: &Wires| {
        let links = wires.links.lock().unwrap();
        links.iter().filter(|(a, b, link)| (*a == key(2) || *b == key(2)) && link.end().is_none()).count()
    };
    assert_eq!(open_to_it(&scene.wires), 0);
    scene.write(0, open());
    scene.pass(Duration::from_secs(60)).await;
    assert!(scene.stores[2].ids().is_empty());
}

#[tokio::test]
async fn a_site_that_only_fetches_blobs_is_cut_off_too() {
    let mut scene = Scene::new(1, 2).await;
    let [revoked, other] = [1, 2].map(|n| scene.wires.join(key(n), key(0), Lane::Blob).unwrap());
    settled().await;
    scene.change_rights(|rights| assert!(rights.sites.remove(&key(1))));
    settled().await;
    assert!(revoked.end().is_some() && other.end().is_none());
}

/// Returns the sites that a site considers up.
async fn there(scene: &Scene, n: usize) -> BTreeSet<NodeKey> {
    let picture = scene.members[n].as_ref().unwrap().picture().await.unwrap();
    picture.sites.iter().filter(|site| site.fresh).map(|site| site.key).collect()
}

#[tokio::test]
#[ignore = "slow: tests/long slow"]
async fn a_lost_site_is_missed_within_a_minute_and_knows_that_it_is_cut_off() {
    for is_stopped in [true, false] {
        let mut scene = Scene::new(4, 0).await;
        scene.pass(Duration::from_secs(30)).await;
        assert_eq!(there(&scene, 0).await.len(), 4);
        if is_stopped {
            scene.stop(3).await;
        } else {
            scene.wires.lose(key(3));
        }
        scene.pass(Duration::from_secs(40)).await;
        for n in 0..3 {
            assert_eq!(there(&scene, n).await, (0..3).map(key).collect(), "at {n}, stopped: {is_stopped}");
        }
        if !is_stopped {
            assert_eq!(there(&scene, 3).await, [key(3)].into());
            let alone = scene.members[3].as_ref().unwrap().picture().await.unwrap().alone;
            assert!(alone.is_some_and(|time| time > Duration::from_secs(30)), "{alone:?}");
            scene.wires.heal();
            scene.pass(Duration::from_secs(200)).await;
            assert_eq!((there(&scene, 0).await.len(), there(&scene, 3).await.len()), (4, 4));
        }
    }
}

#[tokio::test]
async fn who_was_taken_out_hears_that_others_let_it_in_no_more() {
    let mut scene = Scene::new(3, 0).await;
    scene.pass(Duration::from_secs(15)).await;
    scene.rights.sites.remove(&key(2));
    scene.stores[0].rights_are(&scene.rights);
    scene.stores[1].rights_are(&scene.rights);
    settled().await;
    let picture = scene.members[2].as_ref().unwrap().picture().await.unwrap();
    assert_eq!(picture.refused_by.iter().copied().collect::<BTreeSet<_>>(), [key(0), key(1)].into());
    assert!(picture.alone.is_some());
}

/// Sends records to site 0 from a hostile site 1.
pub(super) async fn give(scene: &Scene, sheets: Vec<EncodedRecord>) -> Link {
    let link = scene.stranger(1, 0);
    let (mut send, _recv) = link.open(wire::MEET).await.unwrap();
    send.send(ReconcileFrame::Records(canonical::encode(&sheets)).encode().into()).await.unwrap();
    scene.pass(Duration::from_secs(1)).await;
    link
}

fn without(guard: Option<&'static [Guard]>) -> Guards {
    guard.map_or_else(Guards::default, Guards::without)
}

/// Starts only site 0, with or without a guard, to receive tampered records of site 1.
pub(super) async fn alone(guard: Option<&'static [Guard]>) -> Scene {
    let mut scene = Scene::new(1, 2).await;
    scene.stop(0).await;
    scene.start(0, without(guard)).await;
    scene
}

#[tokio::test]
async fn a_forged_record_is_not_kept_and_its_sender_is_named() {
    for guard in [None, Some(&[Guard::Signature][..])] {
        let mut scene = alone(guard).await;
        let held = scene.record(2, open(), b"value", Duration::ZERO);
        let mut sheet = EncodedRecord::of(&held);
        *sheet.record.last_mut().unwrap() ^= 1;
        let link = give(&scene, vec![sheet]).await;
        let kept = !scene.stores[0].ids().is_empty();
        assert_eq!(kept, guard.is_some());
        if guard.is_none() {
            assert_eq!(scene.blamed(0, 1).await, Some("a record with an invalid signature"));
            assert!(link.end().is_some(), "it is cut off");
        }
    }
}

#[tokio::test]
async fn a_record_with_anothers_value_is_not_kept() {
    for guard in [None, Some(&[Guard::Value][..])] {
        let mut scene = alone(guard).await;
        let held = scene.record(1, open(), b"value", Duration::ZERO);
        let sheet = EncodedRecord { value: Some(b"valve".to_vec()), ..EncodedRecord::of(&held) };
        give(&scene, vec![sheet]).await;
        assert_eq!(scene.stores[0].ids().is_empty(), guard.is_none());
        let wrong = guard.is_none().then_some("a record whose value does not match its hash");
        assert_eq!(scene.blamed(0, 1).await, wrong);
    }
}

#[tokio::test]
async fn a_record_of_the_future_waits_and_one_of_far_ahead_is_not_taken() {
    for guard in [None, Some(&[Guard::Time][..])] {
        let mut scene = alone(guard).await;
        let soon = scene.record(1, open(), b"soon", Duration::from_secs(630));
        let far = scene.record(1, open(), b"far", Duration::from_secs(25 * 60 * 60));
        give(&scene, vec![EncodedRecord::of(&soon), EncodedRecord::of(&far)]).await;
        assert_eq!(scene.stores[0].ids().len(), if guard.is_none() { 0 } else { 2 });
        assert_eq!(scene.blamed(0, 1).await, None, "clocks differ; that is no wrong");
        if guard.is_none() {
            scene.within(Duration::from_secs(31), |scene| scene.stores[0].ids().contains(&soon.record.id())).await;
            assert!(!scene.stores[0].ids().contains(&far.record.id()));
        }
    }
}

#[tokio::test]
async fn a_scope_that_a_site_may_not_hold_is_not_taken_from_anyone() {
    for guard in [None, Some(&[Guard::Rights][..])] {
        let mut scene = alone(guard).await;
        scene.rights.narrow.insert(ScopeId([50; 32]), [key(1)].into());
        scene.stores[0].rights_are(&scene.rights);
        let held = scene.record(1, ScopeId([50; 32]), b"value", Duration::ZERO);
        give(&scene, vec![EncodedRecord::of(&held)]).await;
        assert_eq!(scene.stores[0].ids().is_empty(), guard.is_none());
        let wrong = guard.is_none().then_some("a record of a scope this site may not hold");
        assert_eq!(scene.blamed(0, 1).await, wrong);
    }
}

#[tokio::test]
async fn what_has_no_name_here_yet_is_left_for_later_and_nobody_is_blamed() {
    for guard in [None, Some(&[Guard::Rights][..])] {
        let mut scene = alone(guard).await;
        let scope = ScopeId([50; 32]);
        scene.rights.nameless.insert(scope);
        scene.stores[0].rights_are(&scene.rights);
        let held = scene.record(1, scope, b"value", Duration::ZERO);
        give(&scene, vec![EncodedRecord::of(&held)]).await;
        assert_eq!(scene.stores[0].ids().is_empty(), guard.is_none());
        assert_eq!(scene.blamed(0, 1).await, None);
        scene.rights.nameless.clear();
        scene.stores[0].rights_are(&scene.rights);
        give(&scene, vec![EncodedRecord::of(&held)]).await;
        assert!(!scene.stores[0].ids().is_empty());
    }
}

#[tokio::test]
async fn records_that_overtake_a_newly_granted_project_arrive_within_seconds() {
    let (mut scene, scope) = (Scene::new(2, 0).await, ScopeId([50; 32]));
    for version in 1..4 {
        scene.pass(Duration::from_secs(20)).await;
        let granted = Rights { version, ..scene.rights.clone() };
        scene.stores[0].rights_are(&Rights { nameless: [scope].into(), ..granted.clone() });
        let id = scene.write(1, scope);
        scene.pass(Duration::from_secs(3)).await;
        assert!(!scene.stores[0].ids().contains(&id));
        scene.stores[0].rights_are(&granted);
        scene.within(Duration::from_secs(5), |scene| scene.stores[0].ids().contains(&id)).await;
    }
}

/// Returns the responses to a peer that reconciles everything plus a scope that it may not hold.
async fn told(scene: &Scene, scope: ScopeId) -> Vec<(std::mem::Discriminant<ReconcileFrame>, usize)> {
    use protocol::reconcile::{Nonce, Open, ReconcileMessage, overview};
    let link = scene.stranger(2, 0);
    let (mut send, mut recv) = link.open(wire::MEET).await.unwrap();
    let ask = overview::ask(&overview::Roots::new(), Nonce([3; 16]));
    send.send(ReconcileFrame::Ask(ask).encode().into()).await.unwrap();
    let root = protocol::reconcile::DayHashes::default().root(&Vec::new());
    let open = ReconcileMessage::Open(Open { scope, root, nonce: Nonce([4; 16]), count: 0, waiting: false });
    send.send(ReconcileFrame::Session(0, open.encode()).encode().into()).await.unwrap();
    send.finish().await.unwrap();
    scene.pass(Duration::from_secs(2)).await;
    let mut parts = Vec::new();
    while let Ok(Some(frame)) = recv.next().await {
        // The content depends on nonces, so only the frame kinds and lengths could differ.
        parts.extend(ReconcileFrame::decode(&frame).map(|part| (std::mem::discriminant(&part), frame.len())));
    }
    parts
}

#[tokio::test]
async fn who_may_not_hold_a_scope_finds_no_trace_of_it() {
    for guard in [None, Some(&[Guard::Rights][..])] {
        let mut scene = alone(guard).await;
        let nothing = told(&scene, narrow()).await;
        let never = told(&scene, ScopeId([77; 32])).await;
        scene.write(0, narrow());
        settled().await;
        let something = told(&scene, narrow()).await;
        assert!(!never.is_empty());
        assert_eq!(nothing == something, guard.is_none(), "{something:?}");
        // The response is the same as for a scope that does not exist. Without the guard it differs.
        assert_eq!(something == never, guard.is_none());
    }
}

#[tokio::test]
async fn a_second_stream_of_a_kind_or_a_word_nobody_knows_ends_the_link() {
    let scene = alone(None).await;
    let link = scene.stranger(1, 0);
    let (mut one, _a) = link.open(wire::TALK).await.unwrap();
    one.send(wire::talk(GossipTopic::Overlay, &[])).await.unwrap();
    let (_two, _b) = link.open(wire::TALK).await.unwrap();
    scene.within(Duration::from_secs(5), |_| link.end().is_some()).await;
    let link = scene.stranger(2, 0);
    let (mut send, _recv) = link.open(wire::TALK).await.unwrap();
    send.send(Bytes::from_static(&[9, 9, 9])).await.unwrap();
    scene.within(Duration::from_secs(5), |_| link.end().is_some()).await;
    assert_eq!(scene.blamed(0, 2).await, Some("an unreadable message"));
}

#[tokio::test]
async fn a_service_is_asked_over_a_link_of_its_own() {
    let scene = Scene::new(2, 0).await;
    let link = scene.members[0].as_ref().unwrap().link(key(1)).await.unwrap();
    let (mut send, mut recv) = link.open(b"echo").await.unwrap();
    send.send(Bytes::from_static(b"word")).await.unwrap();
    send.finish().await.unwrap();
    assert_eq!(recv.next().await.unwrap(), Some(Bytes::from_static(b"word")));
}

#[tokio::test]
async fn who_wants_a_link_while_it_is_dialled_gets_the_same() {
    let scene = Scene::new(2, 0).await;
    scene.within(Duration::from_secs(10), |scene| scene.are_linked(0, 1)).await;
    let (member, before) = (scene.members[0].as_ref().unwrap(), scene.dials(0, 1).len());
    let (one, other, third) = tokio::join!(member.link(key(1)), member.link(key(1)), member.link(key(1)));
    assert!(one.is_ok() && other.is_ok() && third.is_ok());
    assert_eq!(scene.dials(0, 1).len() - before, 1);
    // A failed dial leaves no state behind.
    member.doubt(&one.unwrap());
    scene.wires.cut(key(0), key(1));
    scene.pass(Duration::from_secs(1)).await;
    assert!(member.link(key(1)).await.is_err());
    scene.wires.heal();
    assert!(member.link(key(1)).await.is_ok());
}

#[tokio::test]
async fn a_blob_comes_over_a_link_for_blobs_and_over_the_one_there_is() {
    let scene = Scene::new(2, 0).await;
    scene.within(Duration::from_secs(30), |scene| scene.wires.links.lock().unwrap().len() > 1).await;
    let wanted = exchange::PeerBlobRequest {
        scope: open(),
        digest: Digest::sha256(BLOB),
        size: None,
        root: None,
        offset: 0,
        length: exchange::MAX_RANGE,
        terms: exchange::SwarmTerms::default(),
    };
    let member = scene.members[0].as_ref().unwrap();
    for can_dial in [true, false] {
        if !can_dial {
            // As behind a NAT: the control link stays up, but no site can be dialled.
            scene.wires.doors.lock().unwrap().clear();
            member.links.clear();
        }
        let link = member.link(key(1)).await.unwrap();
        assert_eq!(link.lane(), if can_dial { Lane::Blob } else { Lane::Control });
        let exchange::PeerBlobAnswer::Here(mut incoming) = exchange::ask(&link, &wanted).await.unwrap() else {
            panic!("it is there");
        };
        assert_eq!(incoming.next().await.unwrap().unwrap().bytes, BLOB);
        assert_eq!(incoming.next().await.unwrap(), None);
    }
}
