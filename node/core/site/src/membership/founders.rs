//! A peer group that founds its own mesh. The root key follows from the group's secret, so its sites are authorities of
//! equal rank, and each can admit a peer that starts empty.

use base::config::{MAX_PEERS, PeerGroup};
use mesh::join::{Admission, InvitationSecret};
use protocol::Timestamp;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::record::{FormatLevel, Incarnation, RecordId};
use protocol::trust::{Grant, IdBlock, Revocation, RevocationVerdict, RootStatement, Target};
use serde_json::json;
use storage::meta::AuditContext;

use super::ids::free_ids;
use super::{MeshError, Operation, Site, told};

/// A peer group with the root key of its mesh.
#[derive(Clone, Debug)]
pub struct Founders {
    /// The group.
    pub group: PeerGroup,
    /// The root key.
    pub root: NodeSecret,
}

impl Founders {
    /// Derives the root key from the group's secret.
    #[must_use]
    pub fn new(group: PeerGroup, secret: &[u8]) -> Self {
        Self { group, root: NodeSecret::from_seed(blake3::derive_key("portolan root of a peer group 1", secret)) }
    }

    /// The proof that a newcomer knows the secret. It names both ends of a link, so it is useless on any other.
    #[must_use]
    pub fn proof(&self, position: usize, newcomer: NodeKey, asked: NodeKey) -> InvitationSecret {
        let mut proof = blake3::Hasher::new_derive_key("portolan proof of a peer 1");
        proof.update(&self.root.seed()).update(&newcomer.0).update(&asked.0);
        InvitationSecret(*proof.update(self.group.site(position).as_bytes()).finalize().as_bytes())
    }

    /// The position that a newcomer proves. It may lie beyond this node's list, which lags while the group grows.
    #[must_use]
    pub fn proven(&self, shown: &InvitationSecret, newcomer: NodeKey, me: NodeKey) -> Option<usize> {
        (0..MAX_PEERS).find(|position| self.proof(*position, newcomer, me).hash() == shown.hash())
    }

    /// The grant of the site at a position, with all ids.
    #[must_use]
    pub fn grant(&self, position: usize, node: NodeKey, now: Timestamp) -> Grant {
        let labels = [("uplink".to_owned(), self.group.name.clone())].into();
        Grant { labels, ..Grant::of_first_site(node, self.group.site(position), now) }
    }
}

impl Site {
    /// Lets this site admit and remove the peers with which it founded its mesh.
    pub fn set_founders(&self, founders: Founders) {
        drop(self.founders.set(founders));
    }

    /// The founders, if this site and that other one are among them.
    pub(super) fn founders_with(&self, node: &NodeKey) -> Option<&Founders> {
        let (founders, name) = (self.founders.get()?, self.name_of(node));
        let is_peer = (0..MAX_PEERS).any(|position| founders.group.site(position) == name);
        (is_peer && *node != self.store.meta().author()).then_some(founders)
    }

    /// Admits a peer. It replaces a site of its name, which has lost its data, and gets that site's labels.
    pub(super) async fn admit_founder(
        &self,
        founders: &Founders,
        position: usize,
        newcomer: NodeKey,
        reads: FormatLevel,
    ) -> Result<Admission, MeshError> {
        self.issues()?;
        let trust = self.records.trust();
        if let Some(grant) = trust.lasting(&newcomer) {
            return self.admission(grant);
        }
        let ids = free_ids(&trust, IdBlock::ALL)?;
        let mut grant = Grant { ids, ..founders.grant(position, newcomer, self.clock.now()) };
        let earlier = self.key_of(&grant.site).and_then(|node| trust.grant(&trust.lasting(&node)?));
        if let Some(earlier) = earlier {
            if self.is_running(earlier.node).await {
                return Err(MeshError::Taken(grant.site));
            }
            tracing::warn!(site = grant.site, "a peer has lost its data, and is replaced by a new site of its name");
            grant.labels.clone_from(&earlier.labels);
            self.remove_founder(founders, earlier.node, self.own_context("join")).await?;
        }
        self.write_join_level(&newcomer, reads).await?;
        let id = self.state_as_root(founders, RootStatement::grant(&grant, Vec::new())).await?;
        let after = json!({ "node": newcomer.to_string(), "labels": grant.labels, "grant_ends": grant.not_after.0 });
        self.store.meta().emit(self.own_context("join"), told(Operation::Create, &grant.site, Some(after))).await?;
        self.admission(id)
    }

    /// Removes a peer. Its records stay valid.
    pub(super) async fn remove_founder(
        &self,
        founders: &Founders,
        node: NodeKey,
        act: AuditContext,
    ) -> Result<(), MeshError> {
        let retired = Revocation::new(Target::Node(node), RevocationVerdict::Retired { farewell: None });
        self.state_as_root(founders, self.ends(node, &retired)?).await?;
        let event = told(Operation::Delete, &self.name_of(&node), Some(json!({ "ended": "retired" })));
        Ok(self.store.meta().emit(act, event).await?)
    }

    async fn state_as_root(&self, founders: &Founders, statement: RootStatement) -> Result<RecordId, MeshError> {
        let signed = statement.by_root(&founders.root, Incarnation(self.random()), self.clock.now());
        let signed = signed.map_err(|error| MeshError::Invalid(error.to_string()))?;
        let id = signed.record.id();
        self.store.meta().ingest(vec![signed], self.store.due()).await?;
        Ok(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_holds_for_one_secret_and_one_link() {
        let with = |secret: &[u8]| Founders::new(PeerGroup { name: "a".into(), position: 0, others: vec![] }, secret);
        let [newcomer, asked, third] = [1, 2, 3].map(|byte| NodeKey([byte; 32]));
        let proof = with(b"one").proof(2, newcomer, asked);
        assert_eq!(with(b"one").proven(&proof, newcomer, asked), Some(2));
        assert_eq!(with(b"two").proven(&proof, newcomer, asked), None);
        assert_eq!(with(b"one").proven(&proof, third, asked), None);
        assert_eq!(with(b"one").proven(&proof, newcomer, third), None);
    }
}
