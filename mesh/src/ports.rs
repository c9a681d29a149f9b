//! The ports: the interfaces that the mesh needs from its node.
//!
//! The node implements them over its store; the mesh never sees a file or a table. All are object-safe and return boxed
//! futures, so that tests can use a simulated node.

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use protocol::broadcast::{EncodedRecord, Notice};
use protocol::identity::NodeKey;
use protocol::overlay::RememberedPeer;
use protocol::record::{self, HybridTime, KindValue as _, RecordId, ScopeId};
use protocol::roster::Roster;
use protocol::trust::Grant;
use protocol::{ContentRoot, Digest, presence};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::endpoint::PeerAddress;
use crate::exchange::{BlobOffer, PeerBlobRequest};
use crate::link::{Exchange, Link};

/// The boxed future that a port returns.
pub type PortFuture<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A blob that this site holds complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobInfo {
    /// Its length in bytes.
    pub size: u64,
    /// Its root, which this site computed from the whole blob.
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

    /// Waits for a group and returns it, preceded by the tree nodes at these outboard offsets; `None` if it will not
    /// arrive. The last group is returned only once the digest is verified.
    fn piece<'a>(&'a mut self, nodes: &'a [u64], at: u64, len: usize) -> PortFuture<'a, Option<Bytes>>;
}

/// The source of blobs for peers. The caller checks the peer's authorization first.
pub trait BlobSource: Debug + Send + Sync + 'static {
    /// Looks up a blob; `None` if it is not stored here.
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

    /// Reads at most `limit` bytes of a blob from `offset`; empty at the end.
    fn read<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes>;

    /// Nodes of the blob's tree (see [`protocol::tree`]) from byte `offset` of the outboard, at most `limit` bytes.
    fn read_tree<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes>;
}

/// The node's authorization of blob requests.
pub trait BlobRights: Debug + Send + Sync + 'static {
    /// Whether this peer may fetch this blob under this scope: the peer may hold the scope, and the blob belongs to
    /// something in it at this site. Knowing a digest grants no access.
    fn may_give<'a>(&'a self, peer: &'a NodeKey, scope: &'a ScopeId, digest: &'a Digest) -> PortFuture<'a, bool>;
}

/// The metadata of a stored record that is needed to forward it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordInfo {
    /// Its scope, id, size on the wire, and whether it is urgent.
    pub notice: Notice,
    /// Its timestamp, as claimed by its author.
    pub time: HybridTime,
    /// Its author.
    pub author: NodeKey,
    /// Whether the other records of its scope are evaluated against it: a project's settings, or an authority's grant.
    pub leads: bool,
    /// Whether it is an endorsement, which bears on trust in any scope.
    pub endorses: bool,
}

impl RecordInfo {
    /// Describes a record, including its value if that is stored. The value of a cut need not be loaded.
    #[must_use]
    pub fn of(held: &record::StoredRecord) -> Self {
        let record = &held.record;
        let is_cut = protocol::cut::is_cut(record);
        let value = record.value().filter(|_| is_cut || held.value.is_some());
        let size = record.as_bytes().len() + value.map_or(0, |value| value.len as usize) + 6;
        let kind = record.body().map(|body| body.kind);
        let notice = Notice {
            id: record.id(),
            scope: record.scope(),
            bytes: u32::try_from(size).unwrap_or(u32::MAX),
            urgent: kind.is_some_and(record::RecordKind::is_urgent),
        };
        let [is_project, is_grant, endorses] =
            [record::RecordKind::PROJECT, record::RecordKind::GRANT, record::RecordKind::ENDORSEMENT]
                .map(|is| kind == Some(is));
        // A new site discards the records of an authority whose grant it lacks, and would fetch them all again.
        let admits = |value: &[u8]| Grant::from_bytes(value).is_ok_and(|grant| grant.admits());
        let leads = is_project || is_grant && held.value.as_deref().is_some_and(admits);
        Self { notice, time: record.time(), author: record.author(), leads, endorses }
    }
}

/// The result of storing records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IntakeOutcome {
    /// The records that are new here and now stored.
    pub taken: Vec<RecordId>,
    /// The records of authors not known to have ever had a grant. They are not stored.
    pub strangers: Vec<RecordId>,
    /// The records that a cut drops. They are not stored.
    pub dropped: Vec<RecordId>,
}

/// The peer state that a site restores after a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPeers {
    /// Peers the overlay knew.
    pub passive: Vec<RememberedPeer>,
    /// The addresses at which peers were reached or reported; bounded.
    pub addresses: Vec<(NodeKey, Vec<PeerAddress>)>,
}

/// This site's records and their access rules. Reads return only committed state.
pub trait RecordStore: Debug + Send + Sync + 'static {
    /// Returns the current roster. Cheap: it is the same object until something changes.
    fn roster(&self) -> Arc<dyn Roster + Send + Sync>;

    /// Returns a counter that advances with each commit that may have written records or changed the roster.
    fn changes(&self) -> watch::Receiver<u64>;

    /// Returns up to `limit` records in storage order after the cursor `after` (0: from the start), and the cursor of
    /// the last one examined. No records and an unchanged cursor mean the end.
    fn kept(&self, after: u64, limit: usize) -> PortFuture<'_, (Vec<RecordInfo>, u64)>;

    /// Returns the wire form of these records in the same order, omitting those that are missing or that a stored cut
    /// drops.
    fn sheets(&self, records: Vec<RecordId>) -> PortFuture<'_, Vec<EncodedRecord>>;

    /// Stores records whose signatures were verified. They are durable on return and must not be delivered before that.
    /// Idempotent.
    fn ingest(&self, received: Vec<record::StoredRecord>) -> PortFuture<'_, IntakeOutcome>;

    /// Like [`RecordStore::ingest`], for records that their sender keeps. They may be durable only after
    /// [`RecordStore::sync`].
    fn ingest_deferred(&self, received: Vec<record::StoredRecord>) -> PortFuture<'_, IntakeOutcome> {
        self.ingest(received)
    }

    /// Makes all stored records durable, before a peer is told of them. A failing disk is no error here: such a site must
    /// still hand over its own records.
    fn sync(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {})
    }

    /// Saves the peer state for the next start. Best effort: it may be lost.
    fn remember(&self, memory: SavedPeers) -> PortFuture<'_, ()>;

    /// Loads the state last saved by [`RecordStore::remember`].
    fn recall(&self) -> PortFuture<'_, SavedPeers>;
}

/// A peer's access to this site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerTerms {
    /// Full access as a peer.
    Full,
    /// Only to renew its grant and upload its own records.
    RenewOnly,
}

/// The node's services for peers beyond records: exchanges with its own heads, and its status.
///
/// The mesh limits the number of handlers, and each handler limits its own time. Dropping a handler cancels it.
pub trait Services: Debug + Send + Sync + 'static {
    /// Serves an exchange that a peer opened.
    fn serve(&self, peer: NodeKey, terms: PeerTerms, exchange: Exchange) -> PortFuture<'_, ()>;

    /// Serves a newcomer, who has one exchange and [`crate::endpoint::JOIN_TIME`].
    fn welcome(&self, link: Link) -> PortFuture<'_, ()>;

    /// Renews this site's grant over a link on which a peer admitted it for renewal only. After success the peer is
    /// dialled again at once.
    fn lapsed(&self, link: Link) -> PortFuture<'_, ()>;

    /// Returns this site's status; the mesh fills in `lag`.
    fn fields(&self) -> presence::PresenceFields;

    /// Returns whether each of these blobs is stored complete, in order, for a peer that may hold the scope.
    fn has<'a>(&'a self, scope: &'a ScopeId, digests: &'a [Digest]) -> PortFuture<'a, Vec<bool>>;
}

#[cfg(test)]
mod tests {
    use protocol::Timestamp;
    use protocol::identity::NodeSecret;
    use protocol::record::{GrantAction, Incarnation};

    use super::*;

    #[test]
    fn only_grants_of_authorities_are_sent_first() {
        let (root, site) = (NodeSecret::from_seed([1; 32]), NodeSecret::from_seed([2; 32]).key());
        for is_authority in [true, false] {
            let mut grant = Grant::of_first_site(site, "site".into(), Timestamp(1000));
            grant.rights.retain(|right| is_authority || right.action != GrantAction::Issue);
            let stored = grant.by_root(&root, Incarnation(1), Timestamp(1000), Vec::new()).unwrap();
            assert_eq!(RecordInfo::of(&stored).leads, is_authority);
        }
    }
}
