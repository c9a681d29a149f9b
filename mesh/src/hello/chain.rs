//! The grant chain that a site presents, from the root's grant to its own. The chain of its renewal comes before
//! that, if it has one. Pure.
//!
//! The checks here depend only on the chain: each grant is well-formed, signed, and issued under the previous one. The
//! admission policy, which knows of revocations, decides whether it is still in force.

use std::sync::Arc;

use protocol::identity::NodeKey;
use protocol::record::{KindValue as _, MeshId, RecordId, RecordKind, ScopeId, StoredRecord, UnverifiedRecord};
use protocol::trust::{Grant, MAX_LEVEL};
use serde::{Deserialize, Serialize};

/// The maximum length of a chain, which is the greatest distance of a site from the root.
pub const MAX_CHAIN: usize = MAX_LEVEL as usize;

/// The wire form of a grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shown {
    pub(super) record: Vec<u8>,
    pub(super) value: Vec<u8>,
}

/// The reason a chain is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadChain {
    /// The chain is empty or too long.
    #[error("the chain of grants has an invalid length ({0})")]
    Length(usize),
    /// An entry is not a grant of this mesh: its encoding, signature or value is wrong.
    #[error("the chain contains an invalid grant")]
    NoGrant,
    /// A grant was not issued under the one before it, or the first not by the root.
    #[error("the grants do not form a chain")]
    Issuer,
    /// The last grant belongs to another node.
    #[error("the grant belongs to another node")]
    OthersGrant,
}

impl Shown {
    pub(super) fn of(held: &StoredRecord) -> Self {
        let value = held.value.as_deref().unwrap_or_default().to_vec();
        Self { record: held.record.as_bytes().to_vec(), value }
    }

    fn open(self, scope: &ScopeId) -> Option<(StoredRecord, NodeKey)> {
        let record = UnverifiedRecord::parse(self.record).ok()?.open().ok()?;
        let body = record.body().filter(|_| record.scope() == *scope)?;
        record.check_value(Some(&self.value)).ok()?;
        let node = match body.kind {
            RecordKind::GRANT => Grant::from_bytes(&self.value).ok()?.node,
            RecordKind::RENEWAL => NodeKey(body.key.as_bytes().try_into().ok()?),
            _ => return None,
        };
        Some((StoredRecord { record, value: Some(Arc::from(self.value)) }, node))
    }
}

/// Validates a chain that must end with a grant for `peer`, and returns its grants.
pub(super) fn checked(shown: Vec<Shown>, mesh: &MeshId, peer: &NodeKey) -> Result<Vec<StoredRecord>, BadChain> {
    if !(1..=2 * MAX_CHAIN).contains(&shown.len()) {
        return Err(BadChain::Length(shown.len()));
    }
    let scope = ScopeId::trust(mesh);
    let mut above: Option<(RecordId, NodeKey)> = None;
    let mut chain = Vec::with_capacity(shown.len());
    for one in shown {
        let (held, node) = one.open(&scope).ok_or(BadChain::NoGrant)?;
        let (author, under) = (held.record.author(), held.record.body().map(|body| body.grant));
        let follows = match above {
            None => MeshId::of(&author) == *mesh && under == Some(RecordId::NONE),
            Some((id, node)) => author == node && under == Some(id),
        };
        if !follows {
            return Err(BadChain::Issuer);
        }
        let is_renewal = protocol::trust::is_renewal(&held.record);
        if is_renewal && node != *peer {
            return Err(BadChain::OthersGrant);
        }
        above = (!is_renewal).then(|| (held.record.id(), node));
        chain.push(held);
    }
    if above.is_some_and(|(_, node)| node == *peer) { Ok(chain) } else { Err(BadChain::OthersGrant) }
}
