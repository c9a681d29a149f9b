//! Configuration keys that are set for a selector of sites. State: one mesh setting, so it is shared, audited and in
//! `export`; and the configuration in effect here. Each site checks the entries again before it applies them.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::settings::{ConfigureSitesReq, ConfiguredSites};
use auth::policy::{AdminPermit, recheck_admin_permit};
use base::config::Config;
use base::cost::Mutex;
use model::{ModelError, ModelTransaction};
use protocol::trust::Grant;
use serde_json::json;
use site::SiteFilter;

use crate::Admin;

pub(crate) const SETTING: &str = "site_configuration";

/// The configuration of a running node.
#[derive(Debug)]
pub(crate) struct RunningConfig {
    pub(crate) own: Arc<Config>,
    in_effect: Mutex<Arc<Config>>,
    /// The setting and the grant from which `in_effect` follows.
    source: Mutex<Option<(String, Grant)>>,
}

impl RunningConfig {
    pub(crate) fn new(own: &Arc<Config>) -> Arc<Self> {
        Arc::new(Self { own: Arc::clone(own), in_effect: Mutex::new(Arc::clone(own)), source: Mutex::new(None) })
    }
}

fn lines(setting: &str) -> impl Iterator<Item = &str> {
    setting.split([';', '\n']).map(str::trim).filter(|line| !line.is_empty())
}

/// Reads `SELECTOR KEY=VALUE`.
fn entry(line: &str) -> Option<[&str; 3]> {
    let (selector, rest) = line.split_once(' ')?;
    rest.split_once('=').map(|(key, value)| [selector, key.trim(), value.trim()])
}

/// The selector, key and value of each entry of the setting `site_configuration`.
pub fn site_configuration_entries(setting: &str) -> impl Iterator<Item = [&str; 3]> {
    lines(setting).filter_map(entry)
}

/// Checks a whole setting.
pub(crate) fn check(setting: &str) -> Result<(), String> {
    lines(setting).try_for_each(|line| {
        let [selector, key, value] = entry(line).ok_or("each entry must be SELECTOR KEY=VALUE")?;
        SiteFilter::parse(selector).map_err(|error| error.to_string())?;
        Config::default().set_by_selector(selector, key, value)
    })
}

/// The setting after a change. New values go last, where they win. Entries of later versions stay.
fn changed(setting: &str, selector: &str, values: &BTreeMap<String, Option<String>>) -> Result<String, String> {
    let mut all: Vec<String> = lines(setting).map(str::to_owned).collect();
    for (key, value) in values {
        let count = all.len();
        all.retain(|line| entry(line).is_none_or(|[at, name, _]| at != selector || name != key));
        if let Some(value) = value.as_deref().map(str::trim) {
            Config::default().set_by_selector(selector, key, value)?;
            all.push(format!("{selector} {key}={value}"));
        } else if all.len() == count {
            return Err(format!("{key:.64} is not set for {selector:.100}: see `portolan config list`"));
        }
    }
    Ok(all.join("; "))
}

impl Admin {
    /// This node's own configuration, with the values that are set for its site.
    #[must_use]
    pub fn config_in_effect(&self) -> Arc<Config> {
        Arc::clone(&self.config.in_effect.lock())
    }

    /// Sets or removes values for a selector.
    pub async fn configure_sites(
        &self,
        permit: &AdminPermit,
        asked: ConfigureSitesReq,
        request: &Arc<str>,
    ) -> Result<ConfiguredSites, ModelError> {
        let filter = SiteFilter::parse(&asked.sites).map_err(|error| ModelError::Invalid(error.to_string()))?;
        let selector: String = asked.sites.split_whitespace().collect();
        let members = self.site.shown().await.sites.into_iter().filter(|site| site.standing != "ended");
        let sites: Vec<_> = members.filter(|it| filter.selects(&it.site, &it.labels)).map(|it| it.site).collect();
        if selector.is_empty()
            || selector.contains(';')
            || (sites.is_empty() && asked.values.values().any(Option::is_some))
        {
            return Err(ModelError::Invalid(format!("no site matches {selector:.100}: see `portolan mesh sites`")));
        }
        let change = |draft: &mut ModelTransaction<'_>| {
            recheck_admin_permit(draft.snapshot, permit)?;
            let before = draft.snapshot.configured_text(SETTING).unwrap_or_default();
            let after = changed(&before, &selector, &asked.values).map_err(ModelError::Invalid)?;
            draft.configure(&[(SETTING.to_owned(), json!(after).to_string())].into())
        };
        self.model.change(&self.audit.act(permit.actor(), request), change).await?;
        self.apply_site_configuration();
        Ok(ConfiguredSites { sites, too_old: Vec::new() })
    }

    /// Applies the setting, if it or this site's name or labels have changed.
    pub(crate) fn apply_site_configuration(&self) {
        let (mut source, meta) = (self.config.source.lock(), self.store.meta());
        let trust = meta.trust();
        let Some(grant) = trust.grant(&meta.membership().grant) else { return };
        let now = (self.model.read(|it| it.configured_text(SETTING)).unwrap_or_default(), grant.clone());
        if source.as_ref() == Some(&now) || model::is_dry_run() {
            return;
        }
        let mut config = Config::clone(&self.config.own);
        for [selector, key, value] in site_configuration_entries(&now.0) {
            if SiteFilter::parse(selector).is_ok_and(|filter| filter.selects(&grant.site, &grant.labels))
                && let Err(error) = config.set_by_selector(selector, key, value)
            {
                tracing::warn!(error, "an entry of the setting site_configuration is ignored");
            }
        }
        // The filter belongs to the process, which may have had other services before.
        base::telemetry::logs::set_filter(&config.log.filter);
        if config != *self.config_in_effect() {
            self.cache.set_max_bytes(Some(config.proxy.cache.0).filter(|bytes| *bytes > 0));
            let always =
                [("gc", config.gc.every), ("scrub", config.scrub.every), ("snapshot", config.storage.snapshot_every)];
            let backup = config.backup.location().ok().flatten().map(|_| ("backup", config.backup.every));
            for (kind, every) in always.into_iter().chain(backup) {
                self.jobs.set_default_interval(kind, every.0);
            }
            tracing::info!("the setting site_configuration has changed this node's configuration");
        }
        *self.config.in_effect.lock() = Arc::new(config);
        *source = Some(now);
    }
}
