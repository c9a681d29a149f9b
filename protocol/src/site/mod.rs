//! One site of a mesh: overlay, broadcast, presence, holdings and reconciliation, composed into one pure machine.
//!
//! A driver owns the connections and the records. It passes each [`SiteInput`] to [`SiteMachine::handle`] and carries out
//! the [`SiteEffect`]s in their order. The node (`mesh::member`) and the simulated fleets are the two drivers.

mod backoff;
mod frame;
mod machine;
mod reconciliation;
mod records;
mod schedule;
#[cfg(test)]
mod tests;

pub use frame::ReconcileFrame;
pub use machine::{SiteMachine, SitePlan};
pub use records::{AuthorAccount, OmittedRecords, RecordIndex, ScopeSnapshot, WaitingRecords};

use std::time::Duration;

use crate::Digest;
use crate::broadcast::{Notice, RecordArrival};
use crate::identity::NodeKey;
use crate::overlay::RememberedPeer;
use crate::reconcile::{ExchangeInitiator, Item};
use crate::record::{RecordId, ScopeId, UnverifiedRecord};

/// The machine to which a gossip message belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GossipTopic {
    /// [`crate::overlay`].
    Overlay,
    /// [`crate::presence`].
    Presence,
    /// [`crate::holdings`].
    Holdings,
}

/// A reconciliation and its stream. Inputs for one that has ended are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReconcileId {
    /// The other site.
    pub peer: NodeKey,
    /// The side that opened the stream.
    pub initiator: ExchangeInitiator,
    /// A number that the machine chooses for this site's streams, and the driver for the peer's.
    pub number: u64,
}

/// An event at a site.
#[derive(Clone, Copy, Debug)]
pub enum SiteInput<'a> {
    /// A second has passed.
    Tick,
    /// The time of [`SiteMachine::due`] has come.
    Wake,
    /// The roster has changed.
    RosterChanged,
    /// A connection is open. It replaces any earlier one to the peer.
    Connected {
        /// The other site.
        peer: NodeKey,
        /// Whether this site dialled.
        dialled: bool,
    },
    /// A [`SiteEffect::Dial`] has failed.
    DialFailed(NodeKey),
    /// A dial was answered, but its handshake failed.
    DialRejected(NodeKey),
    /// The result of a [`SiteEffect::DialBack`]: whether the peer was reached.
    DialledBack(NodeKey, bool),
    /// The driver has a new address of a site.
    Located {
        /// The site.
        peer: NodeKey,
        /// Whether it announced itself on this LAN.
        is_nearby: bool,
    },
    /// The connection to a peer has ended.
    Closed(NodeKey),
    /// The driver has closed a connection. The overlay learns of it by the `Connected` or `RosterChanged` that follows.
    Dropped(NodeKey),
    /// A gossip message of a peer.
    Gossip(NodeKey, GossipTopic, &'a [u8]),
    /// A broadcast message of a peer, urgent or not.
    Broadcast(NodeKey, &'a [u8]),
    /// The answer to a [`SiteEffect::Query`].
    QueryAnswered {
        /// The site that asked.
        peer: NodeKey,
        /// The query's number.
        id: u32,
        /// For each digest, whether this site has it.
        had: &'a [bool],
    },
    /// Records are durable and in [`RecordIndex`]; each with whether it is new.
    Stored(&'a [(Notice, bool)], RecordArrival),
    /// A peer has opened a stream to reconcile.
    ReconcileRequested(ReconcileId),
    /// A frame other than [`ReconcileFrame::Records`], which the driver stores.
    ReconcileReceived(ReconcileId, &'a ReconcileFrame),
    /// The driver has received a frame of records.
    ReconcileProgressed(ReconcileId),
    /// The records of a lane's [`SiteEffect::SendRecords`] have left.
    LaneSent(ReconcileId, u8),
    /// The stream has ended, or takes no more frames.
    ReconcileAborted(ReconcileId),
}

/// An action for the driver.
#[derive(Debug)]
pub enum SiteEffect {
    /// Dial a peer, and answer with [`SiteInput::Connected`] or [`SiteInput::DialFailed`].
    Dial(NodeKey),
    /// Like [`Self::Dial`], but only if the peer answers a probe of a few bytes.
    Probe(NodeKey),
    /// Test whether a connected peer can be dialled, and answer with [`SiteInput::DialledBack`].
    DialBack(NodeKey),
    /// Ask a connected peer for a site's addresses, and store them. No input follows.
    Locate(NodeKey),
    /// Close the connection to a peer, or stop dialling it. No input follows.
    Close(NodeKey),
    /// Disconnect a peer that violated the protocol, and answer with [`SiteInput::Closed`].
    Violation(NodeKey, &'static str),
    /// Save the overlay's passive view for the next start.
    Remember(Vec<RememberedPeer>),
    /// Send a gossip message. It may be dropped.
    Gossip(NodeKey, GossipTopic, Vec<u8>),
    /// Send a broadcast message on the stream of ordinary records.
    Broadcast(NodeKey, Vec<u8>),
    /// Load records, and push those that the peer may hold.
    Push {
        /// The receiver.
        to: NodeKey,
        /// The records, in order.
        records: Vec<RecordId>,
        /// Whether they go on the urgent stream.
        urgent: bool,
    },
    /// Verify and store a peer's pushed records, each with its value. Answer with [`SiteInput::Stored`],
    /// [`SiteMachine::refused`] or [`SiteMachine::overloaded`].
    Store(NodeKey, Vec<(UnverifiedRecord, Option<Vec<u8>>)>),
    /// Stop reading a peer's stream of ordinary records until this time.
    Pause(NodeKey, Duration),
    /// Look up digests for a peer, and answer with [`SiteInput::QueryAnswered`].
    Query {
        /// The site that asks.
        peer: NodeKey,
        /// The query's number.
        id: u32,
        /// The scope to look in.
        scope: ScopeId,
        /// The content to look for.
        digests: Vec<Digest>,
    },
    /// Open a stream to reconcile.
    OpenStream(ReconcileId),
    /// Send a frame, unless the stream is closed.
    SendFrame(ReconcileId, ReconcileFrame),
    /// Send a lane's records of a scope, and answer with [`SiteInput::LaneSent`].
    SendRecords(ReconcileId, u8, ScopeId, Vec<Item>),
    /// Finish a stream after its queued frames.
    CloseStream(ReconcileId),
    /// A reconciliation was complete: this site has received all records of a peer.
    Agreed,
}
