//! Trust: grants, their revocation, and the resulting validity of records.
//!
//! Everything follows from the records of the trust scope and the endorsements, evaluated from the root downward: a
//! record affects only nodes strictly below its author. Nothing here depends on the order of arrival, and wall-clock
//! time never decides whether a record counts (`docs/internals/why/trust.md`).

mod change;
mod cuts;
mod evaluate;
mod genesis;
mod level;
mod projects;
mod receipt;
mod reload;
mod renewal;
mod revocation;
mod rulings;
mod standing;
#[cfg(test)]
mod tests;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ProjectName;
use crate::identity::NodeKey;
use crate::record::{FormatLevel, GrantAction, MeshId, Record, RecordId, ScopeId};
use crate::sharded_map::ShardedMap;

pub use change::TrustImpact;
pub use evaluate::{MAX_LEVEL, list_digest};
pub use genesis::{GRANT_DAYS, RENEW_DAYS, RootStatement};
pub use level::{LevelRefusal, LevelSurvey};
pub use receipt::ActsReceipt;
pub use renewal::{Renewal, is_renewal};
pub use revocation::{VerdictDraft, VerdictOrder, VerdictPlan};
pub use standing::Handshake;
pub use value::{
    Compromise, Departure, Endorsement, EndorsementLists, Grant, GrantRight, IdBlock, LevelStatement, MAX_ENDORSED,
    Revocation, RevocationVerdict, RightExtent, SealedCa, Suspension, Target, VerdictTerms,
};

/// The permissions of all nodes, as of the records they were evaluated from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshTrust {
    root: NodeKey,
    mesh: MeshId,
    grants: ShardedMap<RecordId, standing::Counted>,
    nodes: ShardedMap<NodeKey, standing::Standing>,
    renewals: ShardedMap<NodeKey, renewal::Renewed>,
    known: ShardedMap<NodeKey, ()>,
    /// See [`MeshTrust::may_admit`].
    issuers: BTreeSet<NodeKey>,
    /// The nodes that a revocation or suspension names, whether it counts or not.
    named_nodes: ShardedMap<NodeKey, ()>,
    /// The authors of lists that a revocation names, and of suspensions that the root lifted.
    named_authors: BTreeSet<NodeKey>,
    /// The grants and farewells that a revocation names, and the predecessors of lifted suspensions.
    named_records: ShardedMap<RecordId, ()>,
    /// The last grants and revocations of each authority that count.
    acted: BTreeMap<NodeKey, standing::UpTo>,
    /// The same for renewals.
    renewed_by: BTreeMap<NodeKey, standing::UpTo>,
    /// The date of each authority's last receipt.
    last_receipts: BTreeMap<NodeKey, crate::Timestamp>,
    /// The acts of the second node that the first node has confirmed.
    receipts: BTreeMap<(NodeKey, NodeKey), standing::UpTo>,
    /// The latest statement of each node about levels.
    statements: ShardedMap<NodeKey, LevelStatement>,
    /// The level that a node read when it joined, with the authority that recorded it. Sorted.
    join_levels: ShardedMap<NodeKey, Vec<(NodeKey, FormatLevel)>>,
    level_counts: level::LevelCounts,
    /// See [`MeshTrust::ca_escrows`].
    ca_escrows: BTreeSet<RecordId>,
    /// The highest level that an authority has pinned.
    pinned: FormatLevel,
}

/// The reason a record does not count. The record is still stored, forwarded, and listed with this reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum VoidReason {
    /// Of a format this version can't interpret.
    Format,
    /// The value is invalid for its kind.
    Value,
    /// Its grant is not known here (yet), or does not count.
    NoGrant,
    /// Its grant is someone else's.
    OthersGrant,
    /// Its grant does not allow this.
    NoRight,
    /// The given record revoked the node or the grant before this one was written.
    Revoked(RecordId),
    /// Its author is declared compromised by this record, and nobody endorsed it.
    NotEndorsed(RecordId),
    /// Its author, an authority, was suspended by this record, and the root has not lifted the suspension.
    Suspended(RecordId),
    /// It was written under a tag mode or epoch the project never had.
    Epoch,
    /// The project's tags had a home, and its author's site was not it.
    NotHome,
    /// Its project name differs from the one that its scope binds.
    Scope,
    /// Its key is invalid for its kind.
    Key,
    /// It names a record of another scope or key as its predecessor.
    Prev,
    /// Its author deleted it, by a withdrawal that may not remove what lies beneath it.
    Retracted,
}

/// The check of a record's authorization: [`MeshTrust`], or a stub in tests of higher layers.
pub trait Judge {
    /// Checks the record against its author's rights. `action` is the permission it needs, and `project` the name its
    /// scope is bound to, if known.
    ///
    /// # Errors
    /// The reason it is void.
    fn evaluate(
        &self,
        record: &Record,
        action: Option<GrantAction>,
        project: Option<&ProjectName>,
    ) -> Result<(), VoidReason>;

    /// The site a grant was given to.
    fn site(&self, grant: &RecordId) -> Option<&str>;

    /// Whether the scope is fully evaluated. It is not while the lists of a revocation are missing.
    fn is_evaluated(&self, scope: &ScopeId) -> bool;
}
