//! The machine's view of a site's records. The node keeps an index in memory; simulated sites share one archive.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::broadcast::NoticeLookup;
use crate::identity::NodeKey;
use crate::reconcile::overview::Roots;
use crate::reconcile::{ExchangeInitiator, Item, Root};
use crate::record::{HybridTime, ScopeId};

/// Records that count against the same total.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AuthorAccount {
    /// Their author.
    pub author: NodeKey,
    /// Whether they are about trust, which has a total of its own.
    pub bears_on_trust: bool,
}

/// The records that a reconciliation leaves out.
#[derive(Debug, Default)]
pub struct OmittedRecords {
    /// All that are later than this.
    pub after: Option<HybridTime>,
    /// Those of these accounts, unless they are endorsed.
    pub accounts: BTreeSet<AuthorAccount>,
}

/// The records of a scope at one moment.
#[derive(Clone, Debug)]
pub struct ScopeSnapshot {
    /// The hash of the items.
    pub root: Root,
    /// Their times and ids, ascending.
    pub items: Arc<Vec<Item>>,
    /// See [`crate::reconcile::Scopes::ahead`].
    pub ahead: Vec<Item>,
    /// See [`crate::reconcile::Scopes::is_whole`].
    pub is_whole: bool,
}

/// Records that wait outside the set until their time comes: by scope, ascending.
pub type WaitingRecords = Arc<BTreeMap<ScopeId, Vec<Item>>>;

/// The stored records of a site.
pub trait RecordIndex: NoticeLookup {
    /// The scopes that have records.
    fn scopes(&self) -> Vec<ScopeId>;

    /// The roots of the scopes that `may` allows and that have records beside the omitted ones.
    fn roots(&mut self, omitted: &OmittedRecords, may: &dyn Fn(&ScopeId) -> bool) -> Roots;

    /// The records of a scope, without the omitted ones.
    fn snapshot(&mut self, omitted: &OmittedRecords, scope: &ScopeId) -> ScopeSnapshot;

    /// The records that a new reconciliation with this peer leaves out.
    fn omitted(&self, _peer: &NodeKey, _initiator: ExchangeInitiator) -> OmittedRecords {
        OmittedRecords::default()
    }

    /// The records that wait now.
    fn waiting(&self) -> WaitingRecords {
        WaitingRecords::default()
    }
}
