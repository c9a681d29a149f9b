//! The values of the records in the trust scope. The `trust` module evaluates them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::identity::NodeKey;
use crate::record::layout::layout;
use crate::record::{FormatLevel, GrantAction, KindValue, Position, Record, RecordId, ScopeId};

/// Most ids an endorsement lists: with its frame it stays below the limit of a value.
pub const MAX_ENDORSED: usize = 1500;

/// The admission of a node. The record's key is the node's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The admitted node.
    pub node: NodeKey,
    /// The site it stands for.
    pub site: String,
    /// Facts about the site that policies select by: region, uplink, tier.
    pub labels: BTreeMap<String, String>,
    /// The node's rights.
    pub rights: Vec<GrantRight>,
    /// The numeric ids it may issue.
    pub ids: IdBlock,
    /// The start of its validity for handshakes.
    pub not_before: Timestamp,
    /// The end of its validity for handshakes. It never affects whether a record counts.
    pub not_after: Timestamp,
    /// Counts the grants of this node by this issuer.
    pub serial: u64,
    /// Rises whenever rights are taken from the node. Grants of an earlier epoch admit it no more, but the records
    /// written under them stay valid.
    #[serde(skip)]
    pub epoch: u64,
    /// As [`Revocation::any_rank`], for the epoch.
    #[serde(skip)]
    pub any_rank: bool,
}

layout!(Grant {
    base: [node, site, labels, rights, ids, not_before, not_after, serial];
    1 => epoch, level 4, critical;
    2 => any_rank, level 5, critical;
});

impl KindValue for Grant {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Treats the grant as expired, so it allows no handshake. The rights stay, because the records written under it
    /// depend on them.
    fn strictest(self) -> Self {
        Self { not_after: Timestamp(0), ..self }
    }
}

/// One thing a grant allows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GrantRight {
    /// The permitted action.
    pub action: GrantAction,
    /// The extent to which it applies.
    pub over: RightExtent,
}

/// The scopes in which a right applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RightExtent {
    /// Everywhere, mesh-wide settings and trust included.
    Everything,
    /// Projects whose name matches: an exact name, or a prefix followed by `*`.
    Projects(String),
    /// One scope, whose name need not be known.
    Scope(ScopeId),
}

/// Numbers `first..first + count`, positive 32-bit ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdBlock {
    /// The first id.
    pub first: u32,
    /// The number of ids.
    pub count: u32,
}

impl IdBlock {
    /// Ids of one block: there are 2,048 blocks.
    pub const SIZE: u32 = 1 << 20;

    /// The first block: that of the site a mesh began with.
    pub const LONE: Self = Self { first: 0, count: Self::SIZE };

    /// All blocks, which the first site of a mesh may distribute.
    pub const ALL: Self = Self { first: 0, count: 1 << 31 };

    /// Returns the first block of this range, which a site that distributes blocks uses itself.
    #[must_use]
    pub const fn own(self) -> Self {
        Self { first: self.first, count: if self.count < Self::SIZE { self.count } else { Self::SIZE } }
    }

    /// Whether the blocks are disjoint.
    #[must_use]
    pub const fn is_apart_from(self, other: Self) -> bool {
        self.first as u64 + self.count as u64 <= other.first as u64
            || other.first as u64 + other.count as u64 <= self.first as u64
    }

    /// Whether it contains all of `other`.
    #[must_use]
    pub const fn includes(self, other: Self) -> bool {
        self.first <= other.first && self.first as u64 + self.count as u64 >= other.first as u64 + other.count as u64
    }

    /// Whether an id is in the block. 0 never is.
    #[must_use]
    pub const fn contains(&self, id: u32) -> bool {
        id > 0 && id >= self.first && id - self.first < self.count && id <= i32::MAX.cast_unsigned()
    }
}

/// The full or partial revocation of a node or a grant. Of several, the strictest applies unless it is replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    /// The node or grant that is revoked.
    pub target: Target,
    /// The effect of the revocation.
    pub verdict: RevocationVerdict,
    /// Selects the rules of [`VerdictTerms`] for a compromise. Other verdicts ignore it.
    pub terms: Option<VerdictTerms>,
    /// Whether it also reaches a site that is no authority, and no further from the root than its author.
    pub any_rank: bool,
}

impl Revocation {
    /// A revocation without terms.
    #[must_use]
    pub const fn new(target: Target, verdict: RevocationVerdict) -> Self {
        Self { target, verdict, terms: None, any_rank: false }
    }
}

/// The terms of a verdict on a compromised node. With them:
///
/// - only the lists that the verdict names count, whatever becomes of their author;
/// - all records of the node are void in a scope within reach that the verdict does not name;
/// - the node's suspensions end, and so do its revocations of the verdict's endorsers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerdictTerms {
    /// The first scope within reach. A verdict with too many scopes for one record is split into ranges.
    pub from: Option<ScopeId>,
    /// The first scope beyond reach.
    pub until: Option<ScopeId>,
    /// Earlier revocations of the node that void nothing any more, unless their author has a higher rank.
    pub replaces: Vec<RecordId>,
}

impl VerdictTerms {
    /// The level that a verdict with terms needs.
    pub const LEVEL: FormatLevel = FormatLevel::NUMBERED_FIELDS;

    pub(super) fn reaches(&self, scope: &ScopeId) -> bool {
        self.from.is_none_or(|from| from <= *scope) && self.until.is_none_or(|until| *scope < until)
    }
}

layout!(Revocation {
    base: [target, verdict];
    1 => terms, level 2, critical;
    2 => any_rank, level 5, critical;
});

impl KindValue for Revocation {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: it shuts the node out, and voiding more would delete content.
    fn strictest(self) -> Self {
        self
    }
}

/// The target of a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Target {
    /// A node under all its grants.
    Node(NodeKey),
    /// One grant.
    Grant(RecordId),
}

/// The effect of a revocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RevocationVerdict {
    /// No more handshakes. The node's records stay valid: all of them, or up to its own farewell if one is named.
    Retired {
        /// The node's farewell, signed by itself.
        farewell: Option<RecordId>,
    },
    /// Records stay valid up to these positions. Those of unlisted incarnations are void.
    Narrowed {
        /// The last position of each incarnation.
        last: Vec<Position>,
    },
    /// Only endorsed records stay valid.
    Compromised(Compromise),
}

/// The declaration that a node is compromised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compromise {
    /// The estimated time of the compromise. No record's validity depends on it.
    pub since: Timestamp,
    /// The covered scopes, each with its endorsement lists. Without [`VerdictTerms`], nothing is void in other scopes.
    pub scopes: BTreeMap<ScopeId, EndorsementLists>,
    /// The authorities that the root relies on. Without [`VerdictTerms`], all their endorsements count.
    pub endorsers: Vec<NodeKey>,
}

/// The endorsement lists of a scope, written before the verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndorsementLists {
    /// Their author: the verdict's author, or the home site's node for a scope that no authority may read.
    pub by: NodeKey,
    /// The number that identifies the list among the author's.
    pub list: u64,
    /// The number of records they take.
    pub count: u32,
    /// BLAKE3 over their ids in ascending order. With [`VerdictTerms`]: the id of the last record, and each record but
    /// the first begins its list with the id of the one before.
    pub digest: [u8; 32],
}

/// A list of a node's records that stay valid. It is written in their scope, under any key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endorsement {
    /// The author of the endorsed records.
    pub node: NodeKey,
    /// The random number of the list it is part of. A verdict names the list, and later endorsements belong to no list
    /// that it names.
    pub list: u64,
    /// The endorsed records, at most [`MAX_ENDORSED`].
    pub records: Vec<RecordId>,
}

layout!(Endorsement {
    base: [node, list, records];
});

impl KindValue for Endorsement {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: endorsing less would delete content.
    fn strictest(self) -> Self {
        self
    }
}

/// One authority's suspension of another until the root decides. The suspended node's acts of trust after the given
/// positions do not count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    /// The suspended node.
    pub node: NodeKey,
    /// Whether this lifts an earlier suspension of that node, which only the root can do.
    pub lifted: bool,
    /// The last positions the author had seen. Nothing is spared of unlisted incarnations. The author's receipts extend
    /// them.
    pub last: Vec<Position>,
}

layout!(Suspension {
    base: [node, lifted, last];
});

impl KindValue for Suspension {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self { lifted: false, ..self }
    }
}

/// A node's statement of the positions at which its own records end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// The last position of each of its incarnations.
    pub last: Vec<Position>,
}

layout!(Departure {
    base: [last];
});

impl KindValue for Departure {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: an earlier end would delete content.
    fn strictest(self) -> Self {
        self
    }
}

/// A statement about the levels of a node. Its own statements count from serial 1, and have its key as their record's.
/// The authority that admits it writes serial 0 under [`LevelStatement::join_key`], which holds until its first start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LevelStatement {
    /// Counts the node's statements; the greatest holds, whatever the clocks say.
    pub serial: u64,
    /// The level the node reads.
    pub reads: FormatLevel,
    /// The highest level of a record it has written.
    pub wrote: FormatLevel,
}

layout!(LevelStatement {
    base: [serial, reads, wrote];
});

impl LevelStatement {
    /// The statement for a newcomer that reads this level. It names no level above the author's.
    #[must_use]
    pub fn at_join(reads: FormatLevel) -> Self {
        Self { serial: 0, reads: reads.min(FormatLevel::CURRENT), wrote: FormatLevel::FIRST }
    }

    /// The record's key for a newcomer: the exclusive or of both node keys. With the newcomer's key alone, its own
    /// statement would conflict with this one.
    #[must_use]
    pub fn join_key(newcomer: &NodeKey, author: &NodeKey) -> NodeKey {
        let mut key = *newcomer;
        key.0.iter_mut().zip(author.0).for_each(|(byte, other)| *byte ^= other);
        key
    }

    /// The newcomer that this statement is about; `None` if it is about its author.
    pub(super) fn newcomer(&self, record: &Record) -> Option<NodeKey> {
        let key = record.body().filter(|_| self.serial == 0)?.key.as_bytes().try_into().ok()?;
        Some(Self::join_key(&NodeKey(key), &record.author()))
    }
}

impl KindValue for LevelStatement {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: it gives no access.
    fn strictest(self) -> Self {
        self
    }
}

/// A certificate of the mesh's CA with its private key, which only the recipient can read. The record's key is the
/// recipient's. The root key receives the CA itself, and an authority an intermediate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedCa {
    /// The key that opens it.
    pub recipient: NodeKey,
    /// BLAKE3 of the CA's own certificate.
    pub ca: [u8; 32],
    /// The end of the certificate.
    pub until: Timestamp,
    /// If the CA replaced another: the time until which clients that trust only the former one can connect.
    pub former_until: Option<Timestamp>,
    /// The ciphertext.
    pub sealed: Vec<u8>,
}

layout!(SealedCa {
    base: [recipient, ca, until, former_until, sealed];
});

impl KindValue for SealedCa {
    /// No other record depends on it, and older versions pass it on unread.
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self { sealed: Vec::new(), ..self }
    }
}
