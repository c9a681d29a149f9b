//! The site's part with what only the root may say: it asks for words, and takes in what the root has said. Owns no state.

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{RecordKey, RecordKind, ValueLayout as _};
use protocol::trust::{
    Compromise, Grant, IdBlock, MeshTrust, Revocation, RevocationVerdict, RightExtent, RootStatement, Suspension,
    Target,
};

use super::ids::{AUTHORITY_BLOCKS, free_ids};
use super::renewal::check_readable;
use super::{MeshError, Site};
use crate::mesh::root::{self, SignedRootStatements, UnsignedRootStatements};
use storage::meta::Act;

/// What the root is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RootAct {
    /// Give a site that has its grant from the root the next one.
    Renew,
    /// Make a site an authority that stands beside the first.
    Authority,
    /// Take a site out: what it wrote stands.
    Retire,
    /// Take a site out that fell into other hands.
    Revoke {
        /// From when on it is not believed.
        since: Timestamp,
    },
    /// Lift the suspensions of an authority.
    Reinstate,
}

impl Site {
    /// A request for the machine that has the root key.
    ///
    /// # Errors
    /// [`MeshError`].
    pub async fn request(&self, what: RootAct, site: &str, act: Act) -> Result<UnsignedRootStatements, MeshError> {
        let _turn = self.turn.lock().await;
        let trust = self.records.trust();
        let node = self.node_of(&trust, site)?;
        let (at, root) = (self.clock.now(), *trust.root());
        let words = match what {
            RootAct::Renew | RootAct::Authority => {
                let last = trust.lasting(&node).ok_or_else(|| MeshError::NoSite(site.into()))?;
                let grant = trust.grant(&last).ok_or_else(|| MeshError::NoSite(site.into()))?;
                if what == RootAct::Renew && trust.path(&last).len() > 1 {
                    return Err(MeshError::Invalid(format!(
                        "{site:?} has its grant from an authority, which renews it; if no authority is left, make \
                         the site an authority: `portolan mesh root request authority {site}`"
                    )));
                }
                check_readable(&trust, &last)?;
                let next =
                    if what == RootAct::Renew { grant.renewed(grant.ids, at) } else { authority(&trust, grant, at)? };
                vec![RootStatement::grant(&next, self.heads(RecordKind::GRANT, &node).await?)]
            }
            RootAct::Retire => vec![self.ends(node, RevocationVerdict::Retired { farewell: None }).await?],
            RootAct::Revoke { since } => {
                self.is_authority()?;
                let mut words = Vec::new();
                for verdict in self.endorse(node, since, &act).await? {
                    // What this site endorses later counts as well: records may still be on their way from others.
                    let verdict = Compromise { endorsers: vec![self.store.meta().author()], ..verdict };
                    words.push(self.ends(node, RevocationVerdict::Compromised(verdict)).await?);
                }
                words
            }
            RootAct::Reinstate => {
                let value = Suspension { node, lifted: true, last: Vec::new() }.to_bytes();
                let prev = self.heads(RecordKind::SUSPENSION, &node).await?;
                vec![RootStatement { kind: RecordKind::SUSPENSION, key: RecordKey::hash(&node.0), value, prev }]
            }
        };
        Ok(UnsignedRootStatements { root, at, words })
    }

    async fn ends(&self, node: NodeKey, verdict: RevocationVerdict) -> Result<RootStatement, MeshError> {
        let value = Revocation { target: Target::Node(node), verdict }.to_bytes();
        let prev = self.heads(RecordKind::REVOCATION, &node).await?;
        Ok(RootStatement { kind: RecordKind::REVOCATION, key: RecordKey::hash(&node.0), value, prev })
    }

    /// Takes in what the root has said; what that was, a line each. Other sites hear of it from here.
    ///
    /// # Errors
    /// [`MeshError`].
    pub async fn hear_root(&self, signed: SignedRootStatements) -> Result<Vec<String>, MeshError> {
        let root = *self.records.trust().root();
        let said = signed.open(&root).map_err(|why| MeshError::Invalid(why.to_string()))?;
        let lines = root::lines(&said);
        self.store.meta().take_in(said, self.store.due()).await?;
        // It may have been about this site.
        self.see_to_grant().await?;
        Ok(lines)
    }
}

/// The grant of a site as an authority: it keeps its labels, and its ids if there are enough to share out.
fn authority(trust: &MeshTrust, grant: &Grant, at: Timestamp) -> Result<Grant, MeshError> {
    let has_many = grant.ids.count >= AUTHORITY_BLOCKS * IdBlock::SIZE;
    // The root shares out all there are: who did so until now may be gone.
    let ids = if has_many { Some(grant.ids) } else { free_ids(trust, IdBlock::ALL, true) };
    let (site, labels) = (grant.site.clone(), grant.labels.clone());
    let ids = ids.ok_or(MeshError::NoIds)?;
    let next = Grant::of_invited(grant.node, site, labels, &[RightExtent::Everything], true, ids, at);
    Ok(Grant { serial: grant.serial.saturating_add(1), not_before: grant.not_before, ..next })
}
