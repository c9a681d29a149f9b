//! Broadcast messages between neighbours. Each has one encoding, and its size is checked before it is processed.

use serde::{Deserialize, Serialize};

use super::{MAX_IDS, MAX_MESSAGE};
use crate::canonical;
use crate::record::{RecordId, StoredRecord};

/// The first half of a record's id. A second preimage is infeasible. An author who writes two colliding records delays
/// one of them until reconciliation, which compares whole ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShortRecordId(pub [u8; 16]);

impl ShortRecordId {
    /// Shortens a record id.
    #[must_use]
    pub const fn of(id: &RecordId) -> Self {
        let mut short = [0; 16];
        let mut at = 0;
        while at < 16 {
            short[at] = id.0[at];
            at += 1;
        }
        Self(short)
    }
}

/// A record with its value, in wire form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodedRecord {
    /// Header and signature.
    pub record: Vec<u8>,
    /// The value; `None` for a delete, and when the sender does not hold it any more.
    pub value: Option<Vec<u8>>,
}

impl EncodedRecord {
    /// Encodes a stored record.
    #[must_use]
    pub fn of(held: &StoredRecord) -> Self {
        Self { record: held.record.as_bytes().to_vec(), value: held.value.as_deref().map(<[u8]>::to_vec) }
    }
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BroadcastMessage {
    /// Records.
    Push {
        /// Whether it was sent to every neighbour. Duplicates then say nothing about a link.
        urgent: bool,
        /// The records.
        sheets: Vec<EncodedRecord>,
    },
    /// The sender has these records.
    Announce {
        /// Whether other peers push them. If not, there is no push to wait for.
        pushed: bool,
        /// Their short ids.
        records: Vec<ShortRecordId>,
    },
    /// Requests records that were not pushed.
    Want(Vec<ShortRecordId>),
    /// Asks to stop pushing records of this record's audience, since they arrive sooner another way.
    Prune(ShortRecordId),
    /// Asks to resume pushing them.
    Graft(ShortRecordId),
}

/// An error in decoding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a broadcast message")]
pub struct NotAMessage;

impl BroadcastMessage {
    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        canonical::encode(self)
    }

    /// Decodes a message from a neighbour.
    pub fn decode(bytes: &[u8]) -> Result<Self, NotAMessage> {
        if bytes.len() > MAX_MESSAGE {
            return Err(NotAMessage);
        }
        let message: Self = canonical::decode(bytes).map_err(|_| NotAMessage)?;
        let fits = match &message {
            Self::Push { sheets, .. } => !sheets.is_empty() && sheets.len() <= MAX_IDS,
            Self::Announce { records, .. } | Self::Want(records) => !records.is_empty() && records.len() <= MAX_IDS,
            Self::Prune(_) | Self::Graft(_) => true,
        };
        if fits { Ok(message) } else { Err(NotAMessage) }
    }
}
