//! The status that a site signs about itself, and the order of statuses.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{MAX_ADDRESS, MAX_ADDRESSES, MAX_ERROR, MAX_VERSION};
use crate::Timestamp;
use crate::identity::{NodeKey, NodeSecret};
use crate::signed::SignedStatement;

const CONTEXT: &str = "portolan presence status 1";

/// One run of a site's process, from start to stop. Lives are ordered by start time, and the number separates two that
/// began in the same millisecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProcessLife {
    /// The start time, by the site's own clock.
    pub start: Timestamp,
    /// A random number drawn at the start.
    pub number: u64,
}

impl ProcessLife {
    /// The least life that is newer than `other`, for a site whose clock stood further ahead in an earlier life.
    #[must_use]
    pub const fn after(other: Self, number: u64) -> Self {
        Self { start: Timestamp(other.start.0.saturating_add(1)), number }
    }
}

/// Counts of the content at a site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresenceCounts {
    /// Records of the mesh.
    pub records: u64,
    /// Repositories.
    pub repositories: u64,
    /// Manifests.
    pub manifests: u64,
    /// Tags.
    pub tags: u64,
    /// Blobs.
    pub blobs: u64,
}

impl PresenceCounts {
    const fn all(&self) -> [u64; 5] {
        [self.records, self.repositories, self.manifests, self.tags, self.blobs]
    }
}

/// The status fields that the caller supplies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresenceFields {
    /// Version of the software, at most [`MAX_VERSION`] bytes.
    pub version: String,
    /// Bytes used on the disk that holds the data.
    pub disk_used: u64,
    /// Bytes of that disk.
    pub disk_total: u64,
    /// The counts of its content.
    pub counts: PresenceCounts,
    /// Seconds since it last agreed with another site on all records both may see.
    pub lag: u64,
    /// The last error that an operator should know, at most [`MAX_ERROR`] bytes; empty for none.
    pub last_error: String,
    /// The expiry of its certificate.
    pub certificate_end: Timestamp,
    /// Its addresses: at most [`MAX_ADDRESSES`], of at most [`MAX_ADDRESS`] bytes each. They are untrusted hints.
    pub addresses: Vec<String>,
}

/// Fields that are too long for a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a status has a version of at most 32 bytes, an error of 128, and 4 addresses of 64")]
pub struct TooLong;

impl PresenceFields {
    /// Whether they fit into a status.
    pub(super) fn fit(&self) -> bool {
        self.version.len() <= MAX_VERSION
            && self.last_error.len() <= MAX_ERROR
            && self.addresses.len() <= MAX_ADDRESSES
            && self.addresses.iter().all(|address| address.len() <= MAX_ADDRESS)
    }

    /// Whether the change is significant enough to publish at once.
    pub(super) fn differs_noticeably(&self, from: &Self) -> bool {
        let words = |fields: &Self| {
            (fields.version.clone(), fields.last_error.clone(), fields.addresses.clone(), fields.certificate_end)
        };
        words(self) != words(from)
            || self.disk_total != from.disk_total
            || self.disk_used.abs_diff(from.disk_used) > self.disk_total / 100
            || self.counts.all().iter().zip(from.counts.all()).any(|(new, old)| new.abs_diff(old) > old / 100)
            || is_slow(self.lag) != is_slow(from.lag)
    }
}

const fn is_slow(lag: u64) -> bool {
    lag > 600
}

/// A site's problems as bit flags. This is all that is reported about it beyond its region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ills(pub u8);

impl Ills {
    /// It has a last error.
    pub const ERROR: Self = Self(1);
    /// Nine tenths of its disk are used.
    pub const DISK: Self = Self(2);
    /// It has not agreed with anyone for ten minutes.
    pub const LAG: Self = Self(4);
    /// Its certificate expires within a week.
    pub const CERTIFICATE: Self = Self(8);
    /// Its links ended and it is unreachable. Its next signed status shows that it is back.
    pub const LOST: Self = Self(16);
    /// It is the sender's leaf; together with [`Self::LOST`], it was some hub's leaf. Of the sender itself: it
    /// has a hub in its region.
    pub const LEAF: Self = Self(32);

    /// Whether all flags of `other` are set.
    #[must_use]
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether the two differ in a problem that needs an operator.
    pub(super) const fn differs_noticeably(self, from: Self) -> bool {
        (self.0 ^ from.0) & (Self::ERROR.0 | Self::DISK.0 | Self::LAG.0) != 0
    }

    /// Returns the flags with one of them set or cleared.
    pub(super) const fn with(self, flag: Self, is_set: bool) -> Self {
        Self(if is_set { self.0 | flag.0 } else { self.0 & !flag.0 })
    }
}

/// The status that a site signs about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresenceStatus {
    /// The signing site.
    pub site: NodeKey,
    /// The site's process life.
    pub life: ProcessLife,
    /// Its number in that life, from 1.
    pub seq: u64,
    /// The time of signing, by the site's own clock.
    pub wall: Timestamp,
    /// The status fields.
    pub fields: PresenceFields,
}

impl PresenceStatus {
    /// The sort key among a site's statuses. An older status never replaces a newer one.
    #[must_use]
    pub const fn order(&self) -> (ProcessLife, u64) {
        (self.life, self.seq)
    }

    /// Derives the site's problems from its fields.
    #[must_use]
    pub fn ills(&self) -> Ills {
        let fields = &self.fields;
        let week = Duration::from_secs(7 * 24 * 3600);
        let bits = [
            (!fields.last_error.is_empty(), Ills::ERROR),
            (fields.disk_total > 0 && fields.disk_used / 9 > fields.disk_total / 10, Ills::DISK),
            (is_slow(fields.lag), Ills::LAG),
            (fields.certificate_end < self.wall.plus(week), Ills::CERTIFICATE),
        ];
        Ills(bits.iter().filter(|(is, _)| *is).fold(0, |all, (_, ill)| all | ill.0))
    }

    pub(super) fn sign(self, secret: &NodeSecret) -> SignedStatement<Self> {
        SignedStatement::new(self, CONTEXT, secret)
    }
}

pub(super) fn is_genuine(signed: &SignedStatement<PresenceStatus>) -> bool {
    signed.is_by(&signed.said.site, CONTEXT)
}
