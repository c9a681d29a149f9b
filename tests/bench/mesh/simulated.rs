//! Sites with a simulated node. Each is a real member of the mesh, with its own key, grants and endpoint, and speaks
//! its protocol. Records and images are in memory, and all sites of this process share the images.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use base::os::{RealClock, RealEntropy};
use bytes::Bytes;
use mesh::certificate::ExpectedPeer;
use mesh::endpoint::{Endpoint, EndpointConfig};
use mesh::exchange::BlobServer;
use mesh::hello::{Admission, HandshakeResult};
use mesh::join;
use mesh::link::{CloseCode, Exchange, Link};
use mesh::member::{MemberParts, MeshMember};
use mesh::ports::{
    self, BlobRights, BlobSource, IntakeOutcome, PeerTerms, PortFuture, RecordInfo, RecordStore, SavedPeers, Services,
};
use protocol::broadcast::EncodedRecord;
use protocol::holdings::HoldingState;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::{Clock, Entropy as _};
use protocol::record::value::Value;
use protocol::record::{MeshId, RecordId, ScopeId, StoredRecord};
use protocol::roster::Roster;
use protocol::trust::{Handshake, MeshTrust};
use protocol::{Digest, presence, tree};
use site::invitation::InvitationToken;
use site::roster::SiteRoster;
use tests::push::PushedImage;
use tokio::sync::watch;

/// The manifests and blobs of some images, each small enough to have no tree of its own.
#[derive(Debug)]
pub(super) struct Images(BTreeMap<Digest, Bytes>);

impl Images {
    pub(super) fn new(images: Vec<PushedImage>) -> Arc<Self> {
        let parts = images.into_iter().flat_map(|image| image.layers.into_iter().chain([image.manifest, image.config]));
        Arc::new(Self(parts.map(|bytes| (Digest::sha256(&bytes), Bytes::from(bytes))).collect()))
    }
}

impl BlobSource for Images {
    fn held<'a>(&'a self, digest: &'a Digest) -> PortFuture<'a, Option<ports::BlobInfo>> {
        let held = |bytes: &Bytes| ports::BlobInfo { size: bytes.len() as u64, root: tree::root_of(bytes) };
        Box::pin(async move { Ok(self.0.get(digest).map(held)) })
    }

    fn read<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes> {
        let piece = self.0.get(digest).map(|bytes| {
            let from = bytes.len().min(offset as usize);
            bytes.slice(from..bytes.len().min(from + limit))
        });
        Box::pin(async move { Ok(piece.unwrap_or_default()) })
    }

    fn read_tree<'a>(&'a self, _: &'a Digest, _: u64, _: usize) -> PortFuture<'a, Bytes> {
        Box::pin(async { Ok(Bytes::new()) })
    }
}

/// Every site of this mesh may hold everything.
impl BlobRights for Images {
    fn may_give<'a>(&'a self, _: &'a NodeKey, _: &'a ScopeId, _: &'a Digest) -> PortFuture<'a, bool> {
        Box::pin(async { Ok(true) })
    }
}

/// The state of a site.
#[derive(Debug)]
struct Known {
    trust: Arc<MeshTrust>,
    roster: Arc<SiteRoster>,
    /// Trust is evaluated from these.
    words: Vec<StoredRecord>,
    order: Vec<RecordInfo>,
    records: BTreeMap<RecordId, StoredRecord>,
    memory: SavedPeers,
}

/// The records of a site, which also decide the peers that it admits.
#[derive(Debug)]
struct Records {
    me: NodeKey,
    root: NodeKey,
    clock: RealClock,
    /// The grants that let it in, once it has joined.
    chain: OnceLock<Vec<StoredRecord>>,
    known: Mutex<Known>,
    changes: watch::Sender<u64>,
}

impl Records {
    fn new(me: NodeKey, root: NodeKey, clock: RealClock) -> Arc<Self> {
        let trust = Arc::new(MeshTrust::from_records(root, &[]));
        let known = Known {
            roster: Arc::new(SiteRoster::new(me, Arc::clone(&trust), &[], clock.now())),
            trust,
            words: Vec::new(),
            order: Vec::new(),
            records: BTreeMap::new(),
            memory: SavedPeers::default(),
        };
        let (chain, changes) = (OnceLock::new(), watch::Sender::new(0));
        Arc::new(Self { me, root, clock, chain, known: Mutex::new(known), changes })
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores records, those on trust first, since the others are validated against them.
    fn keep(&self, received: Vec<StoredRecord>) -> IntakeOutcome {
        let (mut known, mut outcome) = (self.known(), IntakeOutcome::default());
        let of_trust = ScopeId::trust(&MeshId::of(&self.root));
        let (words, others): (Vec<StoredRecord>, Vec<StoredRecord>) =
            received.into_iter().partition(|held| held.record.scope() == of_trust);
        let words = words.into_iter().filter(|held| !known.records.contains_key(&held.record.id())).collect::<Vec<_>>();
        if !words.is_empty() {
            known.words.extend(words.iter().cloned());
            known.trust = Arc::new(MeshTrust::from_records(self.root, &known.words));
            // Grants of this mesh cover everything, so no project has to be known by its name.
            known.roster = Arc::new(SiteRoster::new(self.me, Arc::clone(&known.trust), &[], self.clock.now()));
        }
        for held in words.into_iter().chain(others) {
            let (id, author) = (held.record.id(), held.record.author());
            if held.record.scope() != of_trust && !known.trust.is_known(&author) {
                outcome.strangers.push(id);
                continue;
            }
            outcome.taken.push(id);
            let stored = RecordInfo::of(&held);
            if known.records.insert(id, held).is_none() {
                known.order.push(stored);
            }
        }
        drop(known);
        self.changes.send_modify(|changes| *changes += 1);
        outcome
    }

    /// Returns the tagged digests, with the scope of each.
    fn images(&self) -> BTreeSet<(ScopeId, Digest)> {
        let image = |held: &StoredRecord| match Value::read(held.record.body()?.kind, held.value.as_deref()?) {
            Ok(Value::Tagged(tagged)) => Some((held.record.scope(), tagged.digest?)),
            Ok(_) | Err(_) => None,
        };
        self.known().records.values().filter_map(image).collect()
    }
}

impl RecordStore for Records {
    fn roster(&self) -> Arc<dyn Roster + Send + Sync> {
        Arc::<SiteRoster>::clone(&self.known().roster)
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn kept(&self, after: u64, limit: usize) -> PortFuture<'_, (Vec<RecordInfo>, u64)> {
        let some: Vec<RecordInfo> = self.known().order.iter().skip(after as usize).take(limit).copied().collect();
        let last = after + some.len() as u64;
        Box::pin(async move { Ok((some, last)) })
    }

    fn sheets(&self, records: Vec<RecordId>) -> PortFuture<'_, Vec<EncodedRecord>> {
        let known = self.known();
        let sheets = records.iter().filter_map(|id| known.records.get(id)).map(EncodedRecord::of).collect();
        Box::pin(async move { Ok(sheets) })
    }

    fn ingest(&self, received: Vec<StoredRecord>) -> PortFuture<'_, IntakeOutcome> {
        let outcome = self.keep(received);
        Box::pin(async move { Ok(outcome) })
    }

    fn remember(&self, memory: SavedPeers) -> PortFuture<'_, ()> {
        self.known().memory = memory;
        Box::pin(async { Ok(()) })
    }

    fn recall(&self) -> PortFuture<'_, SavedPeers> {
        let memory = self.known().memory.clone();
        Box::pin(async move { Ok(memory) })
    }
}

impl Admission for Records {
    fn mesh(&self) -> MeshId {
        MeshId::of(&self.root)
    }

    fn chain(&self) -> Vec<StoredRecord> {
        self.chain.get().cloned().unwrap_or_default()
    }

    fn evaluate(&self, peer: NodeKey, chain: Vec<StoredRecord>) -> PortFuture<'_, HandshakeResult> {
        // It may have been admitted a moment ago.
        self.keep(chain);
        let verdict = match self.known().trust.handshake(&peer, self.clock.now(), false) {
            Handshake::Full(grant) => HandshakeResult::Full(grant),
            Handshake::RenewOnly => HandshakeResult::RenewOnly,
            Handshake::Refused => HandshakeResult::Refused("the peer has no valid grant"),
        };
        Box::pin(async move { Ok(verdict) })
    }
}

/// The node side of a site. It announces its address and images, and serves nothing else.
#[derive(Debug)]
struct Node {
    address: String,
    images: Arc<Images>,
}

impl Services for Node {
    fn serve(&self, _: NodeKey, _: PeerTerms, _: Exchange) -> PortFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn welcome(&self, _: Link) -> PortFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn lapsed(&self, _: Link) -> PortFuture<'_, ()> {
        Box::pin(async { Err(std::io::ErrorKind::Unsupported.into()) })
    }

    fn fields(&self) -> presence::PresenceFields {
        presence::PresenceFields {
            version: env!("CARGO_PKG_VERSION").into(),
            addresses: vec![self.address.clone()],
            ..presence::PresenceFields::default()
        }
    }

    fn has<'a>(&'a self, _: &'a ScopeId, digests: &'a [Digest]) -> PortFuture<'a, Vec<bool>> {
        Box::pin(async move { Ok(digests.iter().map(|digest| self.images.0.contains_key(digest)).collect()) })
    }
}

/// A member of the mesh.
#[derive(Debug)]
pub(super) struct Site {
    records: Arc<Records>,
    member: Arc<MeshMember>,
    endpoint: Arc<Endpoint>,
}

impl Site {
    /// Joins the mesh with an invitation, as a new machine does. Each number is a separate machine with its own
    /// loopback address.
    pub(super) async fn join(number: u8, invitation: &str, images: &Arc<Images>) -> Self {
        let token: InvitationToken = invitation.parse().expect("an invitation");
        let mut seed = [0; 32];
        RealEntropy.fill(&mut seed);
        let secret = NodeSecret::from_seed(seed);
        let clock = RealClock::new();
        let records = Records::new(secret.key(), token.root, clock);
        let clock: Arc<dyn Clock> = Arc::new(clock);
        let at = EndpointConfig::new(SocketAddr::from((Ipv4Addr::new(127, 0, 1, number), 0)));
        let door = Arc::<Records>::clone(&records);
        let endpoint = Endpoint::open(at, &secret, door, Arc::clone(&clock), &RealEntropy).expect("an endpoint");
        let link =
            endpoint.dial_to_join(ExpectedPeer::Node(token.inviter), &token.addresses).await.expect("the inviter");
        let (chain, others) = join::ask(&link, token.secret, token.root, secret.key(), None).await.expect("grants");
        link.close(CloseCode::DONE);
        records.keep(others.held());
        records.keep(chain.clone());
        records.chain.set(chain).expect("a site joins once");
        let address = format!("quic:{}", endpoint.local_addr().expect("an address"));
        let endpoint = Arc::new(endpoint);
        let member = MeshMember::start(MemberParts {
            secret,
            mesh: MeshId::of(&token.root),
            network: Arc::<Endpoint>::clone(&endpoint),
            store: Arc::<Records>::clone(&records),
            services: Arc::new(Node { address, images: Arc::clone(images) }),
            giver: Arc::new(BlobServer::new(Arc::<Images>::clone(images), Arc::<Images>::clone(images))),
            seeds: std::iter::once((token.inviter, token.addresses)).chain(others.sites).collect(),
            beacon: None,
            clock,
            entropy: Arc::new(RealEntropy),
        })
        .await
        .expect("a member");
        Self { records, member, endpoint }
    }

    /// The same at all sites that have the same records.
    pub(super) async fn fingerprint(&self) -> Option<u64> {
        self.member.picture().await.map(|picture| picture.fingerprint)
    }

    /// Announces two out of three images, a different subset than the next site.
    pub(super) async fn report_images(&self, number: usize) {
        for (scope, image) in self.records.images() {
            if !(number + usize::from(image.hash()[0])).is_multiple_of(3) {
                self.member.hold(scope, image, Some(HoldingState::Complete)).await;
            }
        }
    }

    pub(super) async fn leave(&self) {
        self.member.stop().await;
        self.endpoint.shut().await;
    }
}
