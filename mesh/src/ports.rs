//! The ports: what the mesh asks of the node it runs in.
//!
//! The node implements them over its store; the mesh never sees a file or a table. All are object-safe and answer in
//! boxed futures, so that a test can put a simulated node behind them.

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use protocol::broadcast::{EncodedRecord, Notice};
use protocol::identity::NodeKey;
use protocol::overlay::RememberedPeer;
use protocol::record::{self, HybridTime, RecordId, ScopeId};
use protocol::roster::Roster;
use protocol::{ContentRoot, Digest, presence};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::endpoint::PeerAddress;
use crate::exchange::{BlobOffer, PeerBlobRequest};
use crate::link::{Exchange, Link};

/// An answer on its way.
pub type PortFuture<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A blob this site holds whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobInfo {
    /// Its length in bytes.
    pub size: u64,
    /// Its root, proven: this site hashed the whole blob.
    pub root: ContentRoot,
}

/// The outcome of [`BlobSource::arriving`].
#[derive(Debug)]
pub enum BlobArrival {
    /// Nothing is arriving for this peer. The blob may have been stored meanwhile.
    None,
    /// This site does not fetch the blob for the peer.
    Declined,
    /// The download.
    Blob(Box<dyn ArrivingBlob>),
}

/// A blob that is being downloaded.
pub trait ArrivingBlob: Debug + Send + Sync + 'static {
    /// Its size, its root and its progress.
    fn offer(&self) -> BlobOffer;

    /// Waits for a group, and returns it behind the tree nodes at these offsets of the outboard; `None` if it will not
    /// come. The last group comes only once the digest is verified.
    fn piece<'a>(&'a mut self, nodes: &'a [u64], at: u64, len: usize) -> PortFuture<'a, Option<Bytes>>;
}

/// Blobs a peer may be given. Whether that peer may have them is decided before this is asked.
pub trait BlobSource: Debug + Send + Sync + 'static {
    /// What is known of a blob; `None` when it is not here.
    fn held<'a>(&'a self, digest: &'a Digest) -> PortFuture<'a, Option<BlobInfo>>;

    /// Whether this site had the blob and found its copy damaged.
    fn is_damaged<'a>(&'a self, _digest: &'a Digest) -> PortFuture<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    /// The download of a blob that is not stored here, if the peer may have its bytes. Starts one if the request orders
    /// that. It may be dropped while it waits for a source, and the download goes on.
    fn arriving<'a>(&'a self, _peer: NodeKey, _request: &'a PeerBlobRequest) -> PortFuture<'a, BlobArrival> {
        Box::pin(async { Ok(BlobArrival::None) })
    }

    /// Counts bytes that were sent to a peer.
    fn sent(&self, _link: &Link, _class: protocol::transfer::TransferClass, _bytes: u64) {}

    /// Bytes of a blob from `offset`, at most `limit`; empty at the end.
    fn read<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes>;

    /// Nodes of the blob's tree (see [`protocol::tree`]) from byte `offset` of the outboard, at most `limit` bytes.
    fn read_tree<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes>;
}

/// Who may have a blob, as the node knows it.
pub trait BlobRights: Debug + Send + Sync + 'static {
    /// Whether this peer may be given these bytes as part of this scope: the peer may hold the scope, and the bytes belong
    /// to something in it here. Knowing a digest is no right.
    fn may_give<'a>(&'a self, peer: &'a NodeKey, scope: &'a ScopeId, digest: &'a Digest) -> PortFuture<'a, bool>;
}

/// A record that is kept here, as far as handing it on needs to know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordInfo {
    /// Its scope, id, size on the wire, and whether it is urgent.
    pub notice: Notice,
    /// When it was written, as its author says.
    pub time: HybridTime,
    /// Who wrote it.
    pub author: NodeKey,
    /// Whether the others of its scope are judged by it.
    pub leads: bool,
    /// Whether it is an endorsement, which bears on trust in any scope.
    pub endorses: bool,
}

impl RecordInfo {
    /// Of a record with its value, if that is held.
    #[must_use]
    pub fn of(held: &record::StoredRecord) -> Self {
        let record = &held.record;
        let size = record.as_bytes().len() + held.value.as_deref().map_or(0, <[u8]>::len) + 6;
        let kind = record.body().map(|body| body.kind);
        let notice = Notice {
            id: record.id(),
            scope: record.scope(),
            bytes: u32::try_from(size).unwrap_or(u32::MAX),
            urgent: kind.is_some_and(record::RecordKind::is_urgent),
        };
        let [leads, endorses] =
            [record::RecordKind::PROJECT, record::RecordKind::ENDORSEMENT].map(|is| kind == Some(is));
        Self { notice, time: record.time(), author: record.author(), leads, endorses }
    }
}

/// What became of records that were to be kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IntakeOutcome {
    /// New here, and durable.
    pub taken: Vec<RecordId>,
    /// Of authors who, as far as is known here, never had a grant. Not kept.
    pub strangers: Vec<RecordId>,
}

/// What a site wants to find again after a restart, besides records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPeers {
    /// Peers the overlay knew.
    pub passive: Vec<RememberedPeer>,
    /// Where peers were reached, or said to be; bounded.
    pub addresses: Vec<(NodeKey, Vec<PeerAddress>)>,
}

/// The records of this site, and who may see what of them. Reads answer from what is durable.
pub trait RecordStore: Debug + Send + Sync + 'static {
    /// Who is who, and who may hold what, as of now. Cheap: the same object until something changes.
    fn roster(&self) -> Arc<dyn Roster + Send + Sync>;

    /// Goes on with each commit that changed something: records may have been written, or the roster may be another.
    fn changes(&self) -> watch::Receiver<u64>;

    /// Records in the order in which they came to be kept here, after a place in it (0: from the first), with the place
    /// of the last one looked at; at most `limit`. None and the same place: there are no more.
    fn kept(&self, after: u64, limit: usize) -> PortFuture<'_, (Vec<RecordInfo>, u64)>;

    /// Records as they travel, in this order; those that are not here are left out.
    fn sheets(&self, records: Vec<RecordId>) -> PortFuture<'_, Vec<EncodedRecord>>;

    /// Takes in records whose signatures were checked; durable when it returns. Deliver them to nobody before. Again is
    /// no harm.
    fn take_in(&self, heard: Vec<record::StoredRecord>) -> PortFuture<'_, IntakeOutcome>;

    /// Keeps what the mesh wants to find again after a restart. Soft: it may be lost.
    fn remember(&self, memory: SavedPeers) -> PortFuture<'_, ()>;

    /// What [`RecordStore::remember`] kept last.
    fn recall(&self) -> PortFuture<'_, SavedPeers>;
}

/// How a peer may deal with this site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerTerms {
    /// As a peer.
    Full,
    /// To get a new grant and to hand over what it wrote.
    RenewOnly,
}

/// What the node does for peers beyond records: exchanges whose heads are its own, and the facts it tells of itself.
///
/// What serves an exchange is bounded in number by the mesh and in time by itself; dropping it ends it.
pub trait Services: Debug + Send + Sync + 'static {
    /// Serves an exchange that a peer began.
    fn serve(&self, peer: NodeKey, terms: PeerTerms, exchange: Exchange) -> PortFuture<'_, ()>;

    /// Serves a newcomer, who has one exchange and [`crate::endpoint::JOIN_TIME`].
    fn welcome(&self, link: Link) -> PortFuture<'_, ()>;

    /// A peer received this site to renew its grant only: the time to do so, over this link.
    fn lapsed(&self, link: Link) -> PortFuture<'_, ()>;

    /// How this site is doing; `lag` is filled in by the mesh.
    fn fields(&self) -> presence::PresenceFields;

    /// Which of these are here whole, in their order, for a peer that may hold the scope.
    fn has<'a>(&'a self, scope: &'a ScopeId, digests: &'a [Digest]) -> PortFuture<'a, Vec<bool>>;
}
