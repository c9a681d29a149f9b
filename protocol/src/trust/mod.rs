//! Who may say what: grants, how they end, and what a record is worth by them.
//!
//! Everything follows from the records of the trust scope and the endorsements, evaluated from the root downward: a
//! record affects only nodes strictly below its author. Nothing here depends on the order of arrival, and no time of
//! day decides whether a record counts (`docs/internals/why/trust.md`).

mod change;
mod charter;
mod evaluate;
mod level;
mod receipt;
mod rulings;
mod standing;
#[cfg(test)]
mod tests;
mod value;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

pub use change::TrustImpact;
pub use charter::{GRANT_DAYS, RENEW_DAYS, RootStatement};
pub use evaluate::{MAX_LEVEL, list_digest};
pub use level::{LevelRefusal, LevelSurvey};
pub use receipt::ActsReceipt;
pub use standing::Handshake;
pub use value::{
    Compromise, Endorsement, EndorsementLists, Farewell, Grant, GrantRight, IdBlock, LevelStatement, MAX_ENDORSED,
    Revocation, RevocationVerdict, RightExtent, Suspension, Target, VerdictTerms,
};
pub use verdict::{VerdictDraft, VerdictOrder, VerdictPlan};

use serde::{Deserialize, Serialize};

use crate::ProjectName;
use crate::identity::NodeKey;
use crate::record::{FormatLevel, GrantAction, MeshId, Record, RecordId, ScopeId};

/// What is known of who may say what, as of the records it was evaluated from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshTrust {
    root: NodeKey,
    mesh: MeshId,
    grants: BTreeMap<RecordId, standing::Counted>,
    nodes: BTreeMap<NodeKey, standing::Standing>,
    known: BTreeSet<NodeKey>,
    /// See [`MeshTrust::may_admit`].
    issuers: BTreeSet<NodeKey>,
    /// The nodes that a revocation or suspension names, whether it counts or not.
    named_nodes: BTreeSet<NodeKey>,
    /// The authors of lists that a verdict names, and of suspensions that the root lifted.
    named_authors: BTreeSet<NodeKey>,
    /// The grants and farewells that a revocation names, and the predecessors of lifted suspensions.
    named_records: BTreeSet<RecordId>,
    /// The last grants and revocations of each authority that count.
    acted: BTreeMap<NodeKey, standing::UpTo>,
    /// What the first node has confirmed of the second node's acts.
    receipts: BTreeMap<(NodeKey, NodeKey), standing::UpTo>,
    /// The latest statement of each node about levels.
    statements: BTreeMap<NodeKey, LevelStatement>,
    /// The level that a node read when it joined: the node, the authority that recorded it, and the level.
    join_levels: BTreeSet<(NodeKey, NodeKey, FormatLevel)>,
    /// The highest level that an authority has pinned.
    pinned: FormatLevel,
}

/// Why a record does not count. It is kept, handed on, and listed with this reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum VoidReason {
    /// Of a format this version can't interpret.
    Format,
    /// The value is no value of its kind.
    Value,
    /// Its grant is not known here (yet), or does not count.
    NoGrant,
    /// Its grant is someone else's.
    OthersGrant,
    /// Its grant does not allow this.
    NoRight,
    /// The node or the grant had ended before it, by this record.
    Revoked(RecordId),
    /// Its author is declared compromised by this record, and nobody endorsed it.
    NotEndorsed(RecordId),
    /// Its author, an authority, was suspended by this record, and the root has not spoken.
    Suspended(RecordId),
    /// It was written under a tag mode or epoch the project never had.
    Epoch,
    /// The project's tags had a home, and its author's site was not it.
    NotHome,
    /// It shows another name than its scope binds.
    Scope,
    /// Its key is no key of its kind.
    Key,
    /// It names a record of another scope or key as its predecessor.
    Prev,
    /// Its author deleted it, by a withdrawal that may not remove what lies beneath it.
    Retracted,
}

/// The judge of records: [`MeshTrust`], or a stand-in in a test of what stands above it.
pub trait Judge {
    /// Whether the record counts as far as its author's rights go. `action` is what it needs; `project` the name its
    /// scope is bound to, when that is known.
    ///
    /// # Errors
    /// Why it is void.
    fn judge(
        &self,
        record: &Record,
        action: Option<GrantAction>,
        project: Option<&ProjectName>,
    ) -> Result<(), VoidReason>;

    /// The site a grant was given to.
    fn site(&self, grant: &RecordId) -> Option<&str>;

    /// Whether anything about the scope stands in the way of calling it judged: a verdict whose lists are not here.
    fn is_judged(&self, scope: &ScopeId) -> bool;
}
