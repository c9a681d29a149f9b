//! Renaming sites, and the rules and settings that depend on a site's name.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::policy::AdminPermit;
use model::{ModelSnapshot, StoredItem};
use projects::RETENTION_WITHOUT_SITES;
use protocol::placement::with_names;
use protocol::record::governed::{PlacementPolicy, PullGate, ReplicationRule, ScannerAdapter, TagOverride, Webhook};
use protocol::record::value::TagMode;
use protocol::trust::Grant;
use site::{MeshError, SiteEdit, SiteFilter, some};

use crate::Admin;

/// The rules and settings that would apply to a site under this name.
fn applying_to(snapshot: &ModelSnapshot, site: &Grant, name: &str) -> BTreeSet<String> {
    fn names<T: StoredItem>(items: Vec<T>, kind: &str, applies: impl Fn(&T) -> bool) -> Vec<String> {
        items.iter().filter(|item| applies(item)).map(|item| format!("the {kind} {}", item.name())).collect()
    }
    let selects = |selector: &str| SiteFilter::parse(selector).is_ok_and(|filter| filter.selects(name, &site.labels));
    // An exact name in an override follows the site.
    let overrides = |it: &TagOverride| selects(&with_names(it, &site.site, &[name], site.node).sites);
    let any = |selectors: &BTreeSet<String>| selectors.iter().any(|selector| selects(selector));
    let users = snapshot.users().filter(|user| snapshot.login_at(user).is_some_and(any));
    let mut found: BTreeSet<_> = users.map(|user| format!("login_at of the user {}", user.name)).collect();
    let configured = snapshot.configured_text(crate::site_configuration::SETTING).unwrap_or_default();
    let entries = crate::site_configuration_entries(&configured).filter(|[selector, ..]| selects(selector));
    found.extend(entries.map(|[selector, key, _]| format!("{key} for {selector}")));
    found.extend(names(ReplicationRule::all(snapshot, None), "replication rule", |rule| rule.site == name));
    found.extend(names(ScannerAdapter::all(snapshot, None), "scanner", |scanner| scanner.site == name));
    let is_skipped = snapshot
        .configured_text(RETENTION_WITHOUT_SITES)
        .is_some_and(|it| !it.is_empty() && it.split(',').any(selects));
    found.extend(is_skipped.then(|| format!("the setting {RETENTION_WITHOUT_SITES}")));
    for project in snapshot.projects().map(Some).chain([None]) {
        let scope = project.map(|project| project.scope);
        let mut own = names(PlacementPolicy::all(snapshot, scope), "replication policy", |policy| any(&policy.sites));
        own.extend(names(PullGate::all(snapshot, scope), "gate", |gate| gate.scanned_at.contains(name)));
        own.extend(names(TagOverride::all(snapshot, scope), "tag override", overrides));
        own.extend(names(Webhook::all(snapshot, scope), "webhook", |webhook| webhook.site == name));
        if let Some(settings) = project.map(|project| &project.settings) {
            let is_skipped =
                settings.metadata.get(RETENTION_WITHOUT_SITES).is_some_and(|it| it.split(',').any(selects));
            own.extend(is_skipped.then(|| RETENTION_WITHOUT_SITES.to_owned()));
            own.extend(matches!(&settings.mode, TagMode::Home(home) if home == name).then(|| "tag_home".to_owned()));
        }
        let place = project.map(|project| format!(" of {}", project.name)).unwrap_or_default();
        found.extend(own.into_iter().map(|item| item + &place));
    }
    found
}

impl Admin {
    /// Refuses a new name under which other rules or settings would apply to the site.
    pub fn check_new_name(&self, _permit: &AdminPermit, site: &str, name: &str) -> Result<(), MeshError> {
        let trust = self.site.records().trust();
        let grant = trust.lasting(&self.site.node_of(&trust, site)?).and_then(|id| trust.grant(&id));
        let grant = grant.ok_or_else(|| MeshError::NoSite(site.into()))?;
        let applying = |name: &str| self.model.read(|snapshot| applying_to(snapshot, grant, name));
        let affected = some(applying(&grant.site).symmetric_difference(&applying(name)).map(String::as_str));
        if affected.is_empty() {
            return Ok(());
        }
        Err(MeshError::Invalid(format!(
            "these depend on the name of {site}: {affected}. Change them first, or force the new name and change them \
             afterwards"
        )))
    }

    /// Gives a site a new name.
    pub async fn rename_site(
        &self,
        permit: &AdminPermit,
        site: &str,
        name: &str,
        request: &Arc<str>,
    ) -> Result<(), MeshError> {
        let edit = SiteEdit { name: Some(name.into()), ..SiteEdit::default() };
        let node = self.site.check_rename(site, name)?;
        let prepared = self.placement.prepare_renames(Some((node, name))).await;
        prepared
            .map_err(|error| MeshError::Invalid(format!("the tag overrides of {site} can't follow it: {error}")))?;
        let outcome = self.site.edit(site, edit, self.audit.act(permit.actor(), request)).await;
        // After a failure this takes the new name out of them again.
        self.placement.update_overrides().await;
        outcome.map(drop)
    }
}
