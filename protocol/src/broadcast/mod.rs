//! Broadcast of new records: pushed along a few links, announced on the rest.
//!
//! Based on Plumtree (Leitão, Pereira, Rodrigues, "Epidemic Broadcast Trees", 2007), extended for many authors, scopes
//! and malicious peers:
//!
//! - A record is **pushed** at once to neighbours whose link is eager, and **announced** by a short hash to the others,
//!   in batches. A site requests an announced record that does not arrive soon. Large records are only announced, so
//!   that each site receives them once.
//! - Each site keeps a few fast eager links *towards* itself ([`BroadcastPlan::feeds`]), and asks the others to stop.
//!   Several feeds cost that many copies, and tolerate a peer that withholds records. A feed that is silent while
//!   others deliver is replaced.
//! - A neighbour's right to a scope is checked before a record or a hash is sent to it ([`Roster::may_hold`]). Eager
//!   links are kept per audience, since a scope travels only among its members.
//! - **Urgent** records (revocation, denial) go first, and to every neighbour that may have them.
//! - Each neighbour has a rate limit in both directions. Excess traffic waits, and a neighbour that falls behind is
//!   left to reconciliation ([`BroadcastEffect::Meet`]). Only reconciliation guarantees delivery; broadcast may lose
//!   anything.
//!
//! A record is forwarded only after the owner reports it stored ([`Broadcast::took`]).

mod link;
mod machine;
mod message;
mod tree;
mod wanted;

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::identity::NodeKey;
use crate::record::{RecordId, ScopeId, UnverifiedRecord};

#[cfg(doc)]
use crate::roster::Roster;
pub use machine::Broadcast;
pub use message::{BroadcastMessage, EncodedRecord, NotAMessage, ShortRecordId};

/// Maximum message size: the largest record plus framing.
pub const MAX_MESSAGE: usize = 128 * 1024;

/// Most ids in a message.
pub const MAX_IDS: usize = 512;

/// The bytes of records batched into one message, unless one record needs more.
pub const BATCH: usize = 32 * 1024;

/// A record that is larger than this, with its value, is only announced.
pub const INLINE: u32 = 4 * 1024;

/// Maximum queued pushes per neighbour and class. Beyond that the neighbour is left to reconciliation.
pub const MAX_QUEUE: usize = 2048;

/// Maximum records announced by one neighbour that this site waits for.
pub const MAX_WANTED: usize = 2048;

/// Maximum records delivered to the owner and not yet confirmed.
pub const MAX_ARRIVING: usize = 8192;

/// Maximum distinct audiences. Further scopes share the links of the mesh-wide audience.
pub const MAX_TREES: usize = 256;

/// The most records of one reconciliation that are announced. The rest is [`RecordArrival::Bulk`].
pub const MAX_REPORTED: usize = 64;

/// The number of consecutive requested records that a neighbour may fail to send before its announcements count as
/// false. The failures must also last a minimum time, since one request names hundreds and a busy machine responds
/// late.
pub const MAX_UNANSWERED: u32 = 256;
/// See [`MAX_UNANSWERED`].
pub const SILENCE: Duration = Duration::from_secs(30);

/// The metadata of a record that broadcast needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The record's id.
    pub id: RecordId,
    /// Its scope, which determines the sites that may hold it.
    pub scope: ScopeId,
    /// Its size on the wire, header and value.
    pub bytes: u32,
    /// Whether it goes first ([`RecordKind::is_urgent`](crate::record::RecordKind::is_urgent)).
    pub urgent: bool,
}

/// A lookup of this site's records by short id.
pub trait NoticeLookup {
    /// Finds the record with this short id.
    fn find(&self, short: &ShortRecordId) -> Option<Notice>;
}

/// The way a stored record arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordArrival {
    /// It was written here, or had waited here.
    Here,
    /// A neighbour pushed it.
    Pushed(NodeKey),
    /// It came by reconciliation, with few others: it is announced, and pushed to nobody.
    Reconciled(NodeKey),
    /// It came by reconciliation, with more than [`MAX_REPORTED`] others, to a site that was offline. Its neighbours
    /// have them or will reconcile too, so it is not forwarded unless it is urgent.
    Bulk(NodeKey),
}

/// An action for the owner to perform.
#[derive(Clone, Debug)]
pub enum BroadcastEffect {
    /// Send these records as a [`BroadcastMessage::Push`], skipping any that are no longer stored.
    Push {
        /// The recipient.
        to: NodeKey,
        /// The records, in order.
        records: Vec<RecordId>,
        /// Whether to use the urgent stream, which is read first.
        urgent: bool,
    },
    /// Send this message.
    Send {
        /// The recipient.
        to: NodeKey,
        /// An encoded [`BroadcastMessage`].
        bytes: Vec<u8>,
    },
    /// Verify and store these records, then report by [`Broadcast::took`] or [`Broadcast::refused`].
    Deliver {
        /// The sender.
        from: NodeKey,
        /// Records not known to be stored yet, each with the value that came with it.
        parcels: Vec<(UnverifiedRecord, Option<Vec<u8>>)>,
    },
    /// Read nothing more from that neighbour's stream of ordinary records until then.
    Pause {
        /// The neighbour.
        peer: NodeKey,
        /// The end of the pause.
        until: Duration,
    },
    /// Reconcile with that neighbour: one of the two fell behind the other.
    Meet(NodeKey),
    /// The neighbour violated the protocol. Disconnect it.
    Failed(NodeKey, Fault),
}

/// A neighbour's protocol violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A malformed or oversized message.
    #[error("the neighbour sent an invalid broadcast message")]
    Message,
    /// A record that can't be read.
    #[error("the neighbour sent a malformed record")]
    Record,
    /// It announces records that it does not send.
    #[error("the neighbour announces records that it does not send when asked")]
    Unanswered,
}

/// A site's broadcast parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BroadcastPlan {
    /// Links kept eager towards this site, at least 1.
    pub feeds: usize,
    /// The time for which announcements are batched.
    pub gather: Duration,
    /// The time to wait for a push of an announced record.
    pub patience: Duration,
    /// The timeout for a requested record.
    pub answer: Duration,
    /// Bytes a second of ordinary records sent to one neighbour.
    pub give: u32,
    /// Bytes a second of ordinary records accepted from one neighbour.
    pub take: u32,
}

impl BroadcastPlan {
    /// The parameters of an ordinary site.
    #[must_use]
    pub const fn usual() -> Self {
        Self {
            feeds: 3,
            gather: Duration::from_millis(200),
            patience: Duration::from_millis(400),
            answer: Duration::from_millis(1500),
            give: 512 * 1024,
            take: 1024 * 1024,
        }
    }

    /// The parameters of a site with metered traffic: each record arrives once, and reconciliation repairs the rest.
    #[must_use]
    pub const fn metered() -> Self {
        Self {
            feeds: 1,
            gather: Duration::from_secs(30),
            patience: Duration::from_secs(5),
            answer: Duration::from_secs(10),
            give: 64 * 1024,
            take: 128 * 1024,
        }
    }
}
