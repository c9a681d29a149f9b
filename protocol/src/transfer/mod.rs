//! Decisions about blob transfers between sites. The node and the swarm simulation drive the same machines.
//!
//! A blob always arrives as a growing prefix, so a site can serve it on while it arrives. The receiver's
//! [`RangeScheduler`] spreads requests over its sources. The sender's [`UploadSlots`] refer surplus receivers to each
//! other once its upload is full. [`uplink_rank`] orders the sites behind one uplink, so that one fetches for all.

mod scheduler;
mod slots;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Digest;
use crate::identity::NodeKey;
pub use scheduler::{FIRST_RANGE, RangeEnd, RangeRequest, RangeScheduler, SMALL_BLOB};
pub use slots::{Admission, SlotRequest, UploadSlots};

/// The longest time that a source keeps a request open without data. It then ends the answer, and is asked again.
pub const ARRIVAL_WAIT: Duration = Duration::from_secs(2);

/// The urgency of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TransferClass {
    /// A client waits for it.
    Pull,
    /// It yields to other traffic.
    Replication,
}

/// The state of a receiver, which it sends with each request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiverState {
    /// The bytes that it has.
    pub progress: u64,
    /// The site that it follows, unless that is the one asked.
    pub parent: Option<NodeKey>,
    /// The parent that has just failed it.
    pub lost_parent: Option<NodeKey>,
    /// Whether it must be served even by a busy source.
    pub insists: bool,
}

/// The answer of a source whose upload is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Referral {
    /// The site to follow. It is receiving the blob, and serves it on.
    pub parent: NodeKey,
    /// A further source for a receiver that lags behind.
    pub ahead: Option<NodeKey>,
    /// The time after which the source may be asked again.
    pub retry: Duration,
}

/// The rank of a site among those behind one uplink: the highest fetches the blob for all (rendezvous hashing). All
/// versions in a mesh must rank alike.
#[must_use]
pub fn uplink_rank(site: &NodeKey, blob: &Digest) -> [u8; 32] {
    *blake3::keyed_hash(&site.0, blob.hash()).as_bytes()
}
