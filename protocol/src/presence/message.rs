//! The messages of the presence protocol.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::known::MAX_DEPTH;
use super::status::{Ills, PresenceStatus};
use super::{MAX_MESSAGE, MAX_STATUSES, MAX_SUMMARY, UNIT};
use crate::canonical;
use crate::identity::NodeKey;
use crate::signed::SignedStatement;

/// A protocol violation by a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A message longer than [`MAX_MESSAGE`].
    #[error("the message is too long")]
    TooLong,
    /// Bytes that do not decode as a message.
    #[error("not a presence message")]
    Encoding,
    /// Too many entries, oversized status fields, or an invalid order.
    #[error("the message exceeds its limits")]
    Bounds,
    /// A status that the site it names did not sign.
    #[error("a status is not signed by the site it names")]
    Signature,
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// Statuses, each as its site signed it.
    pub statuses: Vec<SignedStatement<PresenceStatus>>,
    /// The sender's reports about other sites, ascending by key.
    pub summary: Vec<Entry>,
    /// Whether the sender has just connected and requests all statuses of the region.
    pub wants: bool,
}

/// An unverified report about a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The site.
    pub site: NodeKey,
    /// The time since it was seen, in units of [`UNIT`]. Rounded up, so that relaying never makes a sighting more
    /// recent.
    pub age: u16,
    /// The site's problems.
    pub ills: Ills,
    /// The number of hops between the sender and a site with direct evidence.
    pub depth: u8,
}

impl Entry {
    pub(super) fn units(age: Duration) -> u16 {
        u16::try_from(age.as_secs().div_ceil(UNIT.as_secs())).unwrap_or(u16::MAX)
    }

    pub(super) fn ago(&self) -> Duration {
        UNIT * u32::from(self.age)
    }
}

impl Message {
    /// Returns the canonical encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        canonical::encode(self)
    }

    /// Decodes a message without verifying signatures.
    ///
    /// # Errors
    /// Every [`Fault`] but [`Fault::Signature`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Fault> {
        if bytes.len() > MAX_MESSAGE {
            return Err(Fault::TooLong);
        }
        let message: Self = canonical::decode(bytes).map_err(|_| Fault::Encoding)?;
        let fits = message.statuses.len() <= MAX_STATUSES
            && message.summary.len() <= MAX_SUMMARY
            && message.statuses.iter().all(|status| status.said.fields.fit())
            && message.summary.iter().all(|entry| entry.depth <= MAX_DEPTH)
            && message.summary.is_sorted_by(|a, b| a.site < b.site);
        if fits { Ok(message) } else { Err(Fault::Bounds) }
    }
}
