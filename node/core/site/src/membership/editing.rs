//! Changes of a site's name and labels. A renewal changes labels one by one; any other change issues the next grant.

use std::time::Duration;

use base::config::HostPattern;
use protocol::identity::NodeKey;
use protocol::record::{GrantAction, ScopeId};
use protocol::trust::Renewal;
use protocol::trust::{Grant, MeshTrust};
use protocol::url::UrlParts;
use serde_json::json;
use storage::meta::{AuditContext, EventDetail, GovernedChange, GovernedKind};

use super::inviting::check;
use super::renewal::{Labels, check_readable};
use super::{MeshError, Operation, Site};
use crate::ca::is_host_label;

/// The labels that sites act on.
pub const BUILT_IN_LABELS: [&str; 10] = [
    "region",
    crate::balancing::DRAIN_LABEL,
    "uplink",
    "metered",
    super::uplink::ALLOWANCE_LABEL,
    "window",
    "rate",
    "time-zone",
    "record-limit",
    "upgrade-window",
];

/// The ways in which people and spreadsheets write the two values of a flag. The first of each is stored.
const FLAG_SPELLINGS: [&[&str]; 2] = [&["true", "yes", "y", "on", "1"], &["false", "no", "n", "off", "0"]];

/// Whether a label is built in, and takes `true` or `false`.
#[must_use]
pub fn is_flag_label(name: &str) -> bool {
    ["metered", crate::balancing::DRAIN_LABEL].iter().any(|flag| flag.eq_ignore_ascii_case(name))
}

/// The stored spelling of a flag's value; `None` if it is neither true nor false.
#[must_use]
pub fn flag_value(text: &str) -> Option<&'static str> {
    FLAG_SPELLINGS.iter().find(|words| words.iter().any(|word| word.eq_ignore_ascii_case(text))).map(|words| words[0])
}

/// A change of a site's name or labels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteEdit {
    /// The new name.
    pub name: Option<String>,
    /// The labels to set. An empty value removes one.
    pub labels: Labels,
}

/// Spells the names of built-in labels in lower case, since `Region=north` would have no effect, and flags as
/// `true` or `false`, since selectors compare text. Any other word, such as `metered=lte`, means true. A host for HTTPS
/// loses the rest of its URL. Removals stay as typed.
pub(super) fn normalised(labels: Labels) -> Labels {
    let label = |(name, value): (String, String)| {
        let built_in = BUILT_IN_LABELS.into_iter().find(|known| known.eq_ignore_ascii_case(&name) && !value.is_empty());
        let flag = (is_flag_label(&name) && !value.is_empty()).then(|| flag_value(&value).unwrap_or("true"));
        let host = is_host_label(&name).then(|| pasted_host(&value)).flatten();
        (built_in.map_or(name, str::to_owned), host.or(flag.map(str::to_owned)).unwrap_or(value))
    };
    labels.into_iter().map(label).collect()
}

/// The host of a URL or of `HOST:PORT`. A host, or a network, stays as it is.
fn pasted_host(typed: &str) -> Option<String> {
    let is_host = |text: &&str| text.parse::<HostPattern>().is_ok();
    let UrlParts { scheme, authority, target, .. } = UrlParts::of(typed.trim());
    // A network with a mistake in its length must not become a single address.
    let is_address = scheme.is_some() || matches!(target, "" | "/");
    let without_port = authority.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let host = without_port.map_or(authority, |(host, _)| host).trim_matches(['[', ']']);
    [typed.trim()].into_iter().chain(is_address.then_some(host)).find(is_host).map(str::to_owned)
}

/// Refuses newly typed labels with a host that no certificate can name, because the site would silently lack HTTPS.
pub(super) fn check_hosts(labels: &Labels) -> Result<(), MeshError> {
    let is_wrong = |value: &String| !value.is_empty() && value.parse::<HostPattern>().is_err();
    match labels.iter().find(|(name, value)| is_host_label(name) && is_wrong(value)) {
        Some((name, value)) => Err(MeshError::Invalid(format!(
            "{name:.80} must be a DNS name or an IP address, such as shop.example.org, not \"{value:.80}\""
        ))),
        None => Ok(()),
    }
}

impl Site {
    /// Changes a site's name or labels, also while it is offline. Returns all its labels.
    pub async fn edit(&self, site: &str, edit: SiteEdit, act: AuditContext) -> Result<Labels, MeshError> {
        let own = self.issues()?;
        let turn = self.turn.lock().await;
        let trust = self.records.trust();
        let node = self.node_of(&trust, site)?;
        if trust.lasting(&node).is_some_and(|last| trust.path(&last).len() == 1) {
            drop(turn);
            let labels = self.edit_by_root(site, node, edit).await?;
            self.log_root_edits(&trust, act).await?;
            return Ok(labels);
        }
        let not_below = || self.not_below(&trust, &node);
        let last = trust.current(&node).ok_or_else(not_below)?;
        let issues = trust.allows(&last, GrantAction::Issue, &ScopeId::trust(trust.mesh()), None);
        let grant = trust.grant(&last).filter(|_| !issues || trust.is_above(&own, &node)).ok_or_else(not_below)?;
        check_readable(&trust, &last)?;
        let labels = normalised(edit.labels.clone()).into_iter().map(|(name, value)| (name, (0, value)));
        let labels = labels.filter(|(name, (_, value))| !value.is_empty() || grant.labels.contains_key(name)).collect();
        let renewal =
            (edit.name.is_none() && trust.uses_renewals(&own, &node)).then(|| Renewal { labels, ..Renewal::default() });
        let fresh = self.edited(self.next_grant(&trust, &own, grant, issues)?, edit)?;
        self.write_edit(grant, &fresh, renewal, act).await?;
        Ok(fresh.labels)
    }

    /// Writes a changed grant, or the renewal that has the same effect, and its audit event.
    pub(super) async fn write_edit(
        &self,
        old: &Grant,
        new: &Grant,
        renewal: Option<Renewal>,
        act: AuditContext,
    ) -> Result<(), MeshError> {
        if !model::is_dry_run() {
            // The grant that ends last counts, and the last issuer's clock may have been ahead.
            let new =
                Grant { not_after: new.not_after.max(old.not_after.plus(Duration::from_millis(1))), ..new.clone() };
            self.write_terms(&new, renewal, act, self.edit_event(old, &new)).await?;
        }
        Ok(())
    }

    /// Logs the changes that the root's grants have made since `before`, under the account that brought them.
    pub async fn log_root_edits(&self, before: &MeshTrust, act: AuditContext) -> Result<(), MeshError> {
        let after = self.records.trust();
        for id in after.nodes().filter_map(|node| after.lasting(&node)).collect::<Vec<_>>() {
            if let Some(new) = after.grant(&id).filter(|_| before.grant(&id).is_none() && after.path(&id).len() == 1)
                && let Some(old) = before.current(&new.node).and_then(|old| before.grant(&old))
            {
                self.store.meta().emit(act.clone(), self.edit_event(old, new)).await?;
            }
        }
        Ok(())
    }

    fn edit_event(&self, old: &Grant, new: &Grant) -> EventDetail {
        let [before, after] = [old, new].map(|grant| {
            let [projects, leaving] = [grant.carried(), grant.leaving()].map(|over| self.project_names(&over));
            let (node, Grant { site, labels, .. }) = (grant.node.to_string(), grant);
            let terms = json!({
                "node": node, "name": site, "labels": labels, "projects": projects, "leaving_projects": leaving,
            });
            Some(terms.to_string())
        });
        let (kind, operation, name) = (GovernedKind::Site, Operation::Update, old.site.clone());
        EventDetail::Governed(Box::new(GovernedChange { kind, operation, name, project: None, before, after }))
    }

    /// Returns the node of a site, unless the name is invalid or taken, or this site is no authority.
    pub fn check_rename(&self, site: &str, name: &str) -> Result<NodeKey, MeshError> {
        self.issues()?;
        let node = self.node_of(&self.records.trust(), site)?;
        if name != self.name_of(&node) && self.reserved_names()?.contains(name) {
            return Err(MeshError::Taken(name.into()));
        }
        check(name, &Labels::new(), &[], false).map(|_| node)
    }

    /// Applies an edit to a grant, and validates the result.
    pub(super) fn edited(&self, mut grant: Grant, edit: SiteEdit) -> Result<Grant, MeshError> {
        if let Some(name) = edit.name.filter(|name| *name != grant.site) {
            if self.reserved_names()?.contains(&name) {
                return Err(MeshError::Taken(name));
            }
            grant.site = name;
        }
        let labels = normalised(edit.labels);
        check_hosts(&labels)?;
        grant.labels.extend(labels);
        grant.labels.retain(|_, value| !value.is_empty());
        check(&grant.site, &grant.labels, &[], false)?;
        Ok(grant)
    }
}
