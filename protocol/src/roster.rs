//! The roster: the admitted sites and the scopes each may see, as the overlay's state machines read them.
//!
//! Grants are visible to every site, so every site knows the whole roster. Liveness is separate and stays local. The
//! owner of the trust state answers these queries. The machines keep no copy, so that a revocation takes effect at
//! once.

use std::sync::Arc;

use crate::identity::NodeKey;
use crate::record::{RecordId, ScopeId, StoredRecord};
use crate::record_rate::RecordAllowance;

/// A site's placement, from the labels and rights of its grant. An authority signed them, so a site cannot choose its
/// own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SitePlacement {
    /// Its region; sites without the label share the region with no name.
    pub region: Arc<str>,
    /// The uplink it shares with others of its LAN, if it has the label.
    pub uplink: Option<Arc<str>>,
    /// Whether it may issue grants.
    pub is_authority: bool,
    /// Whether its traffic is paid by the byte.
    pub is_metered: bool,
}

/// All sites that may hold one or more scopes of this site, where those are not all sites. Records of these scopes travel
/// between members alone, so members must be linked among themselves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audience {
    /// Ascending, this site among them.
    pub members: Arc<[NodeKey]>,
}

/// Read access to the sites of the mesh.
pub trait Roster {
    /// This site.
    fn me(&self) -> NodeKey;

    /// Returns a site's placement. `None` if it is no member: it has no grant, or was removed.
    fn place(&self, site: &NodeKey) -> Option<SitePlacement>;

    /// Whether a member's grant has expired, as far as this site knows. Such a site gets no link until it presents a
    /// renewal, and is otherwise like any that is offline.
    fn is_expired(&self, _site: &NodeKey) -> bool {
        false
    }

    /// The number of admitted sites, including this one.
    fn count(&self) -> usize;

    /// Returns an admitted site by index. The order is stable until trust changes.
    fn nth(&self, number: usize) -> Option<NodeKey>;

    /// The narrow audiences of the scopes this site holds, each once.
    fn audiences(&self) -> &[Audience] {
        &[]
    }

    /// Returns the id of a scope's audience, equal for scopes with the same members. 0 is every site. The id is local
    /// to this site. A roster that does not distinguish audiences only makes narrow scopes slower.
    fn audience_of(&self, _scope: &ScopeId) -> u64 {
        0
    }

    /// Whether a site may hold a scope. If not, it is sent no record, hash or name of that scope.
    fn may_hold(&self, site: &NodeKey, scope: &ScopeId) -> bool;

    /// A value that changes when a site gains or loses projects.
    fn rights_version(&self, _site: &NodeKey) -> (u64, usize) {
        (0, 0)
    }

    /// The limits on the records of an author; `None`: it has none.
    fn allowance(&self, _author: &NodeKey) -> Option<RecordAllowance> {
        None
    }

    /// Whether a revocation of its author endorses this record. Such a record is accepted beyond any limit.
    fn is_endorsed(&self, _author: &NodeKey, _scope: &ScopeId, _id: &RecordId) -> bool {
        false
    }

    /// The name of an admitted site.
    fn site_name(&self, _site: &NodeKey) -> Option<&str> {
        None
    }

    /// Whether this site accepts a received record. `None` if that depends on the record that names the scope, which
    /// has not arrived.
    fn takes(&self, held: &StoredRecord) -> Option<bool> {
        Some(self.may_hold(&self.me(), &held.record.scope()))
    }
}
