//! Replacing a lost site: a new machine gets its name, labels and rights, and so its share of every policy.

use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::{GrantAction, RecordId};
use protocol::trust::{MeshTrust, RightExtent};

use super::renewal::check_readable;
use super::{MeshError, Site, SiteToInvite, inviting, names};

/// The time that the supposedly lost site has to respond.
const ANSWER: Duration = Duration::from_secs(2);

/// The last grant of the last of these removed sites. One that a stolen authority issued may be the thief's, and is skipped.
fn last_grant(trust: &MeshTrust, keys: &[NodeKey]) -> Option<RecordId> {
    let is_stolen = |issuer: &RecordId| trust.grant(issuer).is_some_and(|grant| trust.is_compromised(&grant.node));
    let last_of = |key: &NodeKey| {
        let sound = trust.grants_of(key).filter(|id| !trust.path(id).iter().rev().skip(1).any(is_stolen));
        sound.max_by_key(|id| trust.grant(id).map(|grant| (grant.epoch, grant.not_after, grant.serial)))
    };
    keys.iter().filter_map(last_of).max_by_key(|id| trust.grant(id).map(|grant| grant.not_before))
}

impl Site {
    /// Completes an invitation with the terms of the lost site of its name. Returns that site's key too, unless the
    /// site is already removed. Changes nothing.
    pub async fn replacement(&self, asked: SiteToInvite) -> Result<(SiteToInvite, Option<NodeKey>), MeshError> {
        self.issues()?;
        self.running()?;
        if !asked.labels.is_empty() || !asked.projects.is_empty() || asked.authority || asked.may_delete {
            return Err(MeshError::Invalid(
                "a replacement gets the labels, projects and rights of the lost site: leave them out".into(),
            ));
        }
        let (trust, roster) = (self.records.trust(), self.records.present());
        let node = self.node_of(&trust, &asked.site)?;
        let is_in = trust.lasting(&node).is_some();
        let last = trust.current(&node).or_else(|| last_grant(&trust, &self.earlier_keys(&self.name_of(&node))));
        let last = last.ok_or_else(|| {
            MeshError::Invalid(format!(
                "an authority that was revoked admitted {}, so its rights are not copied: use `portolan mesh invite`",
                asked.site
            ))
        })?;
        check_readable(&trust, &last)?;
        let grant = trust.grant(&last).ok_or_else(|| MeshError::NoSite(asked.site.clone()))?;
        if is_in && self.is_running(node).await {
            return Err(MeshError::Invalid(format!(
                "the site {} is running, and may have the only copy of some images: if it is to go all the same, stop \
                 it or run `portolan mesh remove` first",
                grant.site
            )));
        }
        let has = |action| grant.rights.iter().any(|right| right.action == action);
        let (mut projects, mut holds_all) = (Vec::new(), false);
        for right in grant.rights.iter().filter(|right| right.action == GrantAction::Push) {
            match &right.over {
                RightExtent::Everything => holds_all = true,
                RightExtent::Projects(pattern) => projects.push(pattern.clone()),
                RightExtent::Scope(scope) => {
                    // A name that has passed to another project gives no right to that one.
                    let Some(name) = roster.name_of(scope) else { continue };
                    if self.store.meta().scope(name)? == Some(*scope) {
                        projects.push(name.to_string());
                    }
                }
            }
        }
        if holds_all {
            projects.clear();
        } else if projects.is_empty() {
            return Err(MeshError::Invalid(format!(
                "the projects of {} no longer exist: use `portolan mesh remove` and `portolan mesh invite`",
                grant.site
            )));
        }
        let (site, labels) = (grant.site.clone(), grant.labels.clone());
        let (authority, may_delete) = (has(GrantAction::Issue), has(GrantAction::Delete));
        inviting::check(&site, &labels, &projects, authority)?;
        self.reached_at(asked.addresses.clone())?;
        Ok((SiteToInvite { site, labels, projects, authority, may_delete, ..asked }, is_in.then_some(node)))
    }

    /// Whether a supposedly lost node is this one, or answers.
    pub(super) async fn is_running(&self, node: NodeKey) -> bool {
        let key = node.to_string();
        node == self.store.meta().author()
            || self.clock.within(ANSWER, self.ping(&key)).await.is_some_and(|ping| ping.is_ok())
    }

    /// Withdraws the unused invitation of a site, if there is one.
    pub async fn withdraw_invitation(&self, site: &str) -> Result<(), MeshError> {
        let is_open = self.invitations()?.iter().any(|one| one.used.is_none() && one.site == site);
        if is_open { self.withdraw(site).await } else { Ok(()) }
    }

    /// The keys of the removed sites that had this name.
    #[must_use]
    pub fn earlier_keys(&self, site: &str) -> Vec<NodeKey> {
        let trust = self.records.trust();
        let named = names(&trust).into_iter().filter(|(node, name)| name == site && trust.lasting(node).is_none());
        named.map(|(node, _)| node).collect()
    }
}
