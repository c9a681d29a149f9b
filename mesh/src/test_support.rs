//! Test support: a manual clock, seeds, a mesh with its grants, and waits with timeouts.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::{Clock, Entropy, Sleep};
use protocol::record::{
    HybridTime, Incarnation, MeshId, Position, RecordDraft, RecordKey, RecordKind, ScopeId, StoredRecord,
};
use protocol::trust::{Grant, Handshake, MeshTrust};
use protocol::{Timestamp, canonical};
use tokio::sync::watch;

use crate::hello::{Admission, HandshakeResult};
use crate::ports::PortFuture;

/// The initial wall-clock time of [`ManualClock`].
pub(crate) const NOW: Timestamp = Timestamp(1_795_000_000_000);

/// A clock that only advances manually.
#[derive(Clone, Debug)]
pub(crate) struct ManualClock(Arc<watch::Sender<Duration>>);

impl ManualClock {
    pub(crate) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(Duration::from_secs(1))))
    }

    pub(crate) fn seam(&self) -> Arc<dyn Clock> {
        Arc::new(self.clone())
    }

    pub(crate) fn advance(&self, by: Duration) {
        self.0.send_modify(|time| *time += by);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        NOW.plus(*self.0.borrow())
    }

    fn monotonic(&self) -> Duration {
        *self.0.borrow()
    }

    fn sleep(&self, time: Duration) -> Sleep {
        let (due, mut moved) = (self.monotonic() + time, self.0.subscribe());
        Box::pin(async move {
            if moved.wait_for(|now| *now >= due).await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }
}

/// An entropy source that always returns the same bytes.
#[derive(Debug)]
pub(crate) struct Fixed(pub(crate) u8);

impl Entropy for Fixed {
    fn fill(&self, out: &mut [u8]) {
        out.fill(self.0);
    }
}

pub(crate) fn secret(node: u8) -> NodeSecret {
    NodeSecret::from_seed([node; 32])
}

/// Awaits a future, and fails the test if it hangs.
pub(crate) async fn soon<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), what).await.expect("it takes too long")
}

/// Waits until the condition holds.
pub(crate) async fn until(mut holds: impl FnMut() -> bool) {
    soon(async {
        while !holds() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

/// Yields until all other tasks are idle. Only valid where no I/O is awaited.
pub(crate) async fn settled() {
    for _ in 0..125 {
        tokio::task::yield_now().await;
        // Further turns for the other tasks, without the runtime's system call.
        let mut turns = 0..7;
        std::future::poll_fn(|context| {
            turns.next().map_or(Poll::Ready(()), |_| {
                context.waker().wake_by_ref();
                Poll::Pending
            })
        })
        .await;
    }
}

/// A test mesh, whose root issues grants.
#[derive(Clone, Debug)]
pub(crate) struct MeshOf(NodeSecret);

impl MeshOf {
    pub(crate) fn root(root: u8) -> Self {
        Self(secret(root))
    }

    pub(crate) fn key(&self) -> NodeKey {
        self.0.key()
    }

    pub(crate) fn id(&self) -> MeshId {
        MeshId::of(&self.0.key())
    }

    /// A chain of one grant.
    pub(crate) fn chain(&self, node: u8) -> Vec<StoredRecord> {
        vec![grant(node, 0).by_root(&self.0, Incarnation(u64::from(node)), NOW, Vec::new()).unwrap()]
    }

    /// A chain of two: an authority's, and under it the node's.
    pub(crate) fn chain_under(&self, authority: u8, node: u8) -> Vec<StoredRecord> {
        self.two(authority, node, 0)
    }

    /// Like `chain_under`, with enough labels to exceed the size limit of a hello.
    pub(crate) fn wide_chain(&self, authority: u8, node: u8) -> Vec<StoredRecord> {
        self.two(authority, node, 60_000)
    }

    fn two(&self, authority: u8, node: u8, padding: usize) -> Vec<StoredRecord> {
        let life = Incarnation(u64::from(authority));
        let above = grant(authority, padding).by_root(&self.0, life, NOW, Vec::new()).unwrap();
        let own = grant(node, padding);
        let value = canonical::encode(&own);
        let draft = RecordDraft {
            scope: ScopeId::trust(&self.id()),
            time: HybridTime::at(NOW),
            kind: RecordKind::GRANT,
            key: RecordKey::hash(&own.node.0),
            value: Some(&value),
            position: Position { incarnation: life, seq: 1 },
            grant: above.record.id(),
            actor: "authority",
            prev: Vec::new(),
        };
        let record = draft.sign(&secret(authority)).unwrap();
        vec![above, StoredRecord { record, value: Some(Arc::from(value)) }]
    }
}

fn grant(node: u8, padding: usize) -> Grant {
    let mut grant = Grant::of_first_site(secret(node).key(), format!("site {node}"), NOW);
    if padding > 0 {
        grant.labels.insert("label".into(), "x".repeat(padding));
    }
    grant
}

/// An admission policy that knows only the root and the presented chain.
#[derive(Clone, Debug)]
pub(crate) struct TestAdmission {
    root: NodeKey,
    me: NodeKey,
    pub(crate) mine: Vec<StoredRecord>,
    pub(crate) clock: ManualClock,
    /// A node that is always rejected.
    pub(crate) closed_to: Option<NodeKey>,
}

impl TestAdmission {
    pub(crate) fn new(mesh: &MeshOf, node: u8, clock: &ManualClock) -> Self {
        let (root, me) = (mesh.0.key(), secret(node).key());
        Self { root, me, mine: mesh.chain(node), clock: clock.clone(), closed_to: None }
    }

    pub(crate) const fn me(&self) -> NodeKey {
        self.me
    }
}

impl Admission for TestAdmission {
    fn mesh(&self) -> MeshId {
        MeshId::of(&self.root)
    }

    fn chain(&self) -> Vec<StoredRecord> {
        self.mine.clone()
    }

    fn evaluate(&self, peer: NodeKey, chain: Vec<StoredRecord>) -> PortFuture<'_, HandshakeResult> {
        let trust = MeshTrust::from_records(self.root, &chain);
        let verdict = match trust.handshake(&peer, self.clock.now(), false) {
            _ if self.closed_to == Some(peer) => HandshakeResult::Refused("revoked"),
            Handshake::Full(grant) => HandshakeResult::Full(grant),
            Handshake::RenewOnly => HandshakeResult::RenewOnly,
            Handshake::Refused => HandshakeResult::Refused("no grant that counts"),
        };
        Box::pin(async move { Ok(verdict) })
    }
}
