//! Replacing a lost site: a new machine gets its name, labels and rights, and so its share of every policy. No state.

use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::GrantAction;
use protocol::trust::RightExtent;

use super::{MeshError, Site, SiteToInvite, inviting, names, newest};

/// How long the site that is said to be lost has to answer.
const ANSWER: Duration = Duration::from_secs(2);

impl Site {
    /// Completes an invitation with the terms of the lost site of its name. Returns that site's key too, unless the
    /// site is already removed. Changes nothing.
    ///
    /// # Errors
    /// [`MeshError`].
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
        // Of several removed sites of this name, the last one counts.
        let earlier = self.earlier_keys(&self.name_of(&node));
        let last = earlier.iter().filter_map(|key| newest(&trust, key)).max_by_key(|grant| grant.not_before);
        let grant = if is_in { newest(&trust, &node) } else { last };
        let grant = grant.ok_or_else(|| MeshError::NoSite(asked.site.clone()))?;
        let answers = node == self.store.meta().author()
            || (is_in
                && tokio::select! {
                    ping = self.ping(&asked.site) => ping.is_ok(),
                    () = self.clock.sleep(ANSWER) => false,
                });
        if answers {
            return Err(MeshError::Invalid(format!(
                "the site {} is running, and may have the only copy of some images: if it is to go all the same, stop \
                 it or run `portolan mesh remove` first",
                grant.site
            )));
        }
        let has = |action| grant.rights.iter().any(|right| right.action == action);
        let (mut projects, mut holds_all) = (Vec::new(), false);
        for right in grant.rights.iter().filter(|right| right.action == GrantAction::Hold) {
            match &right.over {
                RightExtent::Everything => holds_all = true,
                RightExtent::Projects(pattern) => projects.push(pattern.clone()),
                RightExtent::Scope(scope) => {
                    // A name that has passed to another project gives no right to that one.
                    let Some(name) = roster.name_of(scope) else { continue };
                    if self.store.meta().scope(name).await? == Some(*scope) {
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

    /// Withdraws the unused invitation of a site, if there is one.
    ///
    /// # Errors
    /// [`MeshError`].
    pub async fn withdraw_invitation(&self, site: &str) -> Result<(), MeshError> {
        let is_open = self.invitations().await?.iter().any(|one| one.used.is_none() && one.site == site);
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
