//! The site's side of root statements: it builds signing requests, and ingests the signed results.

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{Incarnation, RecordId, RecordKey, RecordKind, ValueLayout as _};
use protocol::trust::SealedCa;
use protocol::trust::{
    Grant, IdBlock, MeshTrust, Revocation, RevocationVerdict, RightExtent, RootStatement, Suspension, Target,
    VerdictOrder,
};
use storage::meta::AuditContext;

use super::editing::SiteEdit;
use super::ids::{AUTHORITY_BLOCKS, free_ranges};
use super::renewal::{Labels, check_readable};
use super::revocation::VerdictSigner;
use super::{MeshError, Site};
use crate::ca::Authority;
use crate::ca_escrow;
use crate::root;
use crate::root::{SignedRootStatements, UnsignedRootStatements};

/// An action requested of the root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RootAct {
    /// Renew a grant that the root issued.
    Renew,
    /// The same, with a change of its name or labels.
    Edit(SiteEdit),
    /// Make a site an authority that stands beside the first.
    Authority,
    /// Remove a site. Its records stay valid.
    Retire,
    /// Remove a compromised site.
    Revoke {
        /// The time from which it is distrusted. `None`: as in an earlier revocation, or else now.
        since: Option<Timestamp>,
    },
    /// Lift the suspensions of an authority.
    Reinstate,
    /// Replace the mesh's CA for HTTPS. It applies to no one site.
    NewCa {
        /// Also if clients of the former CA are refused at once.
        force: bool,
    },
}

impl Site {
    /// A request for the machine that has the root key.
    pub async fn request(
        &self,
        what: RootAct,
        site: &str,
        act: AuditContext,
    ) -> Result<UnsignedRootStatements, MeshError> {
        let _turn = self.turn.lock().await;
        let trust = self.records.trust();
        let node = if matches!(what, RootAct::NewCa { .. }) { *trust.root() } else { self.node_of(&trust, site)? };
        let mut escrow = self.ca_escrow()?;
        let (at, root) = (self.clock.now(), *trust.root());
        let mut renewed =
            Vec::from_iter(matches!(what, RootAct::Renew | RootAct::Authority | RootAct::Edit(_)).then_some(node));
        let mut words = match what {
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
                vec![RootStatement::grant(&next, self.heads(RecordKind::GRANT, &node)?)]
            }
            RootAct::Edit(edit) => vec![self.edited_grant(&trust, site, node, edit)?.0],
            RootAct::Retire => {
                let retired = Revocation::new(Target::Node(node), RevocationVerdict::Retired { farewell: None });
                vec![self.ends(node, &retired)?]
            }
            RootAct::Revoke { since } => {
                self.verdict(&trust, self.order(&trust, site, since, VerdictSigner::Root)?, &act).await?
            }
            RootAct::Reinstate => vec![lifting(node, self.heads(RecordKind::SUSPENSION, &node)?)],
            RootAct::NewCa { force } => {
                renewed.extend(trust.revokers().filter(|node| !trust.is_suspended(node)));
                vec![self.ca_statement(escrow.insert(self.new_ca(root, at, force)?))?]
            }
        };
        for asked in renewed.into_iter().filter_map(|node| Some(ca_escrow::request(escrow.as_ref()?, node, at))) {
            words.push(self.ca_statement(&asked)?);
        }
        Ok(UnsignedRootStatements { root, at, words })
    }

    fn new_ca(&self, root: NodeKey, now: Timestamp, force: bool) -> Result<SealedCa, MeshError> {
        self.issues()?;
        self.check_clock()?;
        let made = Authority::succeeding(self.certificates.authority().as_deref(), now, &*self.entropy);
        let (ca, former_until) = made.map_err(|why| MeshError::Invalid(why.to_string()))?;
        if former_until.is_none() && !force {
            return Err(MeshError::Invalid("this site can't vouch for a new CA under the former one, so clients would be refused until they have the \
                 new one: use an earlier authority, or plan for that outage and add --force".into()));
        }
        let sealed = ca_escrow::seal(&ca, root, &*self.entropy).map(|sealed| SealedCa { former_until, ..sealed });
        sealed.ok_or_else(|| MeshError::Invalid("the new CA can't be encrypted for the root key".into()))
    }

    fn ca_statement(&self, ca: &SealedCa) -> Result<RootStatement, MeshError> {
        let (kind, key) = (RecordKind::SEALED_CA, RecordKey::hash(&ca.recipient.0));
        Ok(RootStatement { kind, key, value: ca.to_bytes(), prev: self.heads(kind, &ca.recipient)? })
    }

    /// The next grant of a site that has its grant from the root, after an edit; and its labels.
    fn edited_grant(
        &self,
        trust: &MeshTrust,
        site: &str,
        node: NodeKey,
        edit: SiteEdit,
    ) -> Result<(RootStatement, Labels), MeshError> {
        let last = trust.lasting(&node).ok_or_else(|| MeshError::NoSite(site.into()))?;
        let grant = trust.grant(&last).filter(|_| trust.path(&last).len() == 1).ok_or_else(|| {
            MeshError::Invalid(format!(
                "{site:?} was admitted by an authority: use `portolan mesh label` or `rename` without the root key"
            ))
        })?;
        check_readable(trust, &last)?;
        let next = self.edited(grant.renewed(grant.ids, self.clock.now()), edit)?;
        Ok((RootStatement::grant(&next, self.heads(RecordKind::GRANT, &node)?), next.labels))
    }

    /// Edits a site that has its grant from the root. Only that site can, and only while the root key
    /// is on its machine, as with the renewal of its grant.
    pub(super) async fn edit_by_root(&self, site: &str, node: NodeKey, edit: SiteEdit) -> Result<Labels, MeshError> {
        let turn = self.turn.lock().await;
        let (trust, is_own) = (self.records.trust(), node == self.store.meta().author());
        let Some(root) = self.identity_files.root()?.filter(|root| is_own && root.key() == *trust.root()) else {
            return Err(MeshError::NotBelow(format!(
                "changing the name or labels of {site} needs the root key: add --root-key FILE, or sign \
                 `portolan mesh root request renew {site} --label NAME=VALUE`"
            )));
        };
        let (statement, labels) = self.edited_grant(&trust, site, node, edit)?;
        if model::is_dry_run() {
            return Ok(labels);
        }
        let signed = statement.by_root(&root, Incarnation(self.random()), self.clock.now());
        let signed = signed.map_err(|error| MeshError::Invalid(error.to_string()))?;
        self.store.meta().ingest(vec![signed], self.store.due()).await?;
        drop(turn);
        self.see_to_grant().await?;
        Ok(labels)
    }

    /// Writes the lists of the root's revocation, and returns the statements for the root to sign.
    async fn verdict(
        &self,
        trust: &MeshTrust,
        order: VerdictOrder,
        act: &AuditContext,
    ) -> Result<Vec<RootStatement>, MeshError> {
        let draft = self.draft(trust, order).await?;
        // No authority might be left to correct the time.
        if order.by != order.node && draft.outcome().lasting(&order.by).is_none() {
            return Err(MeshError::Invalid(format!(
                "this site would be removed too: give a time after it joined, or first run `portolan mesh root request \
                 authority {}`",
                self.name()
            )));
        }
        let revocations = self.write_lists(&draft, act).await?;
        revocations.iter().map(|revocation| self.ends(order.node, revocation)).collect()
    }

    pub(super) fn ends(&self, node: NodeKey, revocation: &Revocation) -> Result<RootStatement, MeshError> {
        let value = revocation.to_bytes();
        let prev = self.heads(RecordKind::REVOCATION, &node)?;
        Ok(RootStatement { kind: RecordKind::REVOCATION, key: RecordKey::hash(&node.0), value, prev })
    }

    /// Ingests signed root statements, and describes them, one per line. They replicate to other sites from here.
    pub async fn receive_root(&self, signed: SignedRootStatements) -> Result<Vec<String>, MeshError> {
        let root = *self.records.trust().root();
        let said = signed.open(&root).map_err(|why| MeshError::Invalid(why.to_string()))?;
        let lines = root::lines(&said);
        self.store.meta().ingest(said, self.store.due()).await?;
        // The statements may concern this site.
        self.adopt_certificate();
        self.see_to_grant().await?;
        Ok(lines)
    }
}

/// The statement that lifts these suspensions of a node.
fn lifting(node: NodeKey, prev: Vec<RecordId>) -> RootStatement {
    let value = Suspension { node, lifted: true, last: Vec::new() }.to_bytes();
    RootStatement { kind: RecordKind::SUSPENSION, key: RecordKey::hash(&node.0), value, prev }
}

/// The grant of a site as an authority: it keeps its labels, and its ids if there are enough to distribute.
fn authority(trust: &MeshTrust, grant: &Grant, at: Timestamp) -> Result<Grant, MeshError> {
    let has_many = grant.ids.count >= AUTHORITY_BLOCKS * IdBlock::SIZE;
    // The root allocates from all ids: the site that did so until now may be gone.
    // The key picks the range, so that requests which are signed together hardly ever name the same.
    let free = Vec::from_iter(free_ranges(trust, IdBlock::ALL));
    let picked = free.get(usize::from(grant.node.0[0]) % free.len().max(1)).copied();
    let ids = if has_many { grant.ids } else { picked.ok_or(MeshError::NoIds)? };
    let (site, labels) = (grant.site.clone(), grant.labels.clone());

    let next = Grant::of_invited(grant.node, site, labels, &[RightExtent::Everything], true, ids, at);
    Ok(Grant { epoch: grant.epoch, serial: grant.serial.saturating_add(1), not_before: grant.not_before, ..next })
}
