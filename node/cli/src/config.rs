//! `portolan config`.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::diagnostics::NodeCheckState;
use api_types::live::{ConfigurationKey, NodeConfiguration};
use api_types::settings::{ConfigureSitesReq, ConfiguredSites};
use base::config::Config;
use base::config::keys::{self, Kind};
use base::config::load::LoadedConfig;
use base::config::origin::ConfigOrigin;
use clap::Subcommand;
use serde_json::{Value, json};

use super::Session;
use super::connection::{Connection, SHORT, decode};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{count, table};
use super::plain::line;
use super::transport::API;

#[derive(Debug, Subcommand)]
pub(super) enum Configuration {
    /// Show the configuration in effect.
    Show {
        /// Also show the source of each value, as --site and --server always do.
        #[arg(long)]
        origin: bool,
    },
    /// Set keys for sites, also offline ones. They apply without a restart, unless a site's own file sets them.
    Set {
        /// Keys: log.filter, proxy.cache, gc.every, scrub.every, backup.every and `storage.snapshot_every`.
        #[arg(required = true, value_name = "KEY=VALUE")]
        values: Vec<String>,
        /// A site, or a selector such as tier=store or '*'. Where selectors overlap, the value set last wins.
        #[arg(long, value_name = "SELECTOR")]
        at: Option<String>,
    },
    /// Remove keys that were set for sites.
    Unset {
        /// The keys.
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        /// The site or selector that they were set for.
        #[arg(long, value_name = "SELECTOR")]
        at: Option<String>,
    },
    /// List the keys that are set for sites. A later row wins.
    List,
    /// Check the configuration and the files that it names, and list all errors.
    Validate {
        /// Do not open those files, because they are on another machine.
        #[arg(long)]
        skip_files: bool,
    },
    /// Print the JSON schema of the configuration, for editors.
    Schema,
}

impl Configuration {
    /// Whether it writes one record for many sites. `--site` then means `--at`.
    pub(super) const fn is_change(&self) -> bool {
        matches!(self, Self::Set { .. } | Self::Unset { .. })
    }

    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Set { values, at } => {
                let pairs =
                    values.iter().map(|it| it.split_once('=').map(|(key, value)| (key.into(), Some(value.into()))));
                let pairs = pairs.collect::<Option<_>>().ok_or_else(|| Failure::new(Code::Usage, "write KEY=VALUE"))?;
                change(session, at.as_ref(), pairs, "Set")?;
            }
            Self::Unset { keys, at } => {
                change(session, at.as_ref(), keys.iter().map(|key| (key.clone(), None)).collect(), "Removed")?
            }
            Self::List => list(session)?,
            Self::Show { .. } if session.names_node() => show_remote(session)?,
            Self::Validate { .. } if session.names_node() => {
                let check = crate::doctor::ask(session)?.checks.into_iter().find(|check| check.name == "config");
                let check = check.ok_or_else(|| Failure::new(Code::Refused, "the node did not check its files"))?;
                let is_valid = check.state == NodeCheckState::Ok;
                session
                    .print(&format!("{}\n", line(&check.cause)), &json!({ "valid": is_valid, "cause": check.cause }))?;
                return Ok(if is_valid { Exit::Ok } else { Code::Config.exit() });
            }
            Self::Show { origin } => show(session, *origin)?,
            Self::Validate { skip_files } => {
                let config = session.configuration(Vec::new())?.config;
                let mut errors =
                    if *skip_files { Vec::new() } else { crate::config_files::errors(&config, false) }.into_iter();
                if let Some(first) = errors.next() {
                    return Err(Failure { details: errors.collect(), ..Failure::new(Code::Config, first) });
                }
                session.terminal.answer("valid\n", &json!({ "valid": true }))?;
            }
            Self::Schema => {
                session.local_only()?;
                let schema = serde_json::to_string_pretty(&keys::schema()).map_err(unwritable)?;
                session.terminal.text(&format!("{schema}\n"))?;
            }
        }
        Ok(Exit::Ok)
    }
}

fn change(
    session: &mut Session<'_>,
    at: Option<&String>,
    values: BTreeMap<String, Option<String>>,
    verb: &str,
) -> Result<(), Failure> {
    let usage = || Failure::new(Code::Usage, "name the sites once").next("--at SITE, --at tier=store or --at '*'");
    let request = ConfigureSitesReq { sites: at.xor(session.global.site.as_ref()).ok_or_else(usage)?.clone(), values };
    let node = session.connection()?.at(None);
    // `call` would leave out the nulls.
    let done = node.send_for::<ConfiguredSites>(&format!("{API}/mesh/site-configuration"), &json!(request), SHORT)?;
    let sites = count(done.sites.len() as u64, "site", "sites");
    let text = format!("{verb} for {sites}. A site's own file wins: see portolan config show --site SITE\n");
    session.terminal.answer(&text, &done)
}

fn list(session: &mut Session<'_>) -> Result<(), Failure> {
    let all: Value = session.connection()?.get(&format!("{API}/configurations"))?;
    let entries = || admin::site_configuration_entries(all["site_configuration"]["value"].as_str().unwrap_or_default());
    let rows: Vec<_> = entries().map(|entry| entry.map(str::to_owned).to_vec()).collect();
    let data: Vec<_> = entries().map(|[at, key, value]| json!({ "sites": at, "key": key, "value": value })).collect();
    session.terminal.answer(&table(&["SITES", "KEY", "VALUE"], &rows), &data)
}

/// Shows the configuration of a running node. Its JSON has the form of that of a file.
fn show_remote(session: &mut Session<'_>) -> Result<(), Failure> {
    let all: NodeConfiguration = session.connection()?.get(&format!("{API}/mesh/node/configuration"))?;
    let (mut data, mut rows) = (json!({ "config": {}, "origins": {} }), Vec::new());
    for ConfigurationKey { key, value, origin, .. } in all.keys.into_iter().filter(|it| !it.value.is_empty()) {
        if let Some(known) = keys::all().key(&key) {
            let typed = value.parse().ok().filter(|_| matches!(known.kind, Kind::Switch | Kind::Number(_)));
            *key.split('.').fold(&mut data["config"], |at, name| &mut at[name]) = typed.unwrap_or_else(|| json!(value));
        }
        data["origins"][&key] = json!(origin);
        rows.push(vec![key, value, origin]);
    }
    session.terminal.answer(&table(&["KEY", "VALUE", "ORIGIN"], &rows), &data)
}

/// Adds the values that are set for this machine's site, if its node answers.
pub(crate) fn add_values_of_mesh(config: &mut Config, node: &Connection) {
    let path = format!("{API}/mesh/node/configuration");
    let answer = node.ask(http::Method::GET, &path, bytes::Bytes::new(), Duration::from_secs(5));
    for it in answer.and_then(|answer| decode::<NodeConfiguration>(&answer.body)).unwrap_or_default().keys {
        if let Some(selector) = it.origin.strip_prefix("mesh ") {
            let _ = config.set_by_selector(selector, &it.key, &it.value);
        }
    }
}

fn show(session: &mut Session<'_>, origin: bool) -> Result<(), Failure> {
    let mut loaded = session.configuration(Vec::new())?;
    if let Ok(node) = session.data_directory().and_then(|data| Connection::local(&data)) {
        add_values_of_mesh(&mut loaded.config, &node);
    }
    let mut notes = String::new();
    for (key, _, from) in loaded.config.in_force().into_iter().filter(|it| matches!(it.2, ConfigOrigin::Mesh(_))) {
        notes += &format!("# {}: {}\n", key.path, line(&from.to_string()));
        loaded.origins.insert(key.path.clone(), from);
    }
    loaded.config.proxy.through = loaded.config.proxy.through.as_deref().map(base::egress::without_login);
    let text = if origin { origins(&loaded)? } else { notes + &toml::to_string(&loaded.config).map_err(unwritable)? };
    let data = if origin {
        json!({ "config": loaded.config, "origins": loaded.origins })
    } else {
        json!({ "config": loaded.config })
    };
    session.terminal.hand_out(&text, &data)
}

fn origins(loaded: &LoadedConfig) -> Result<String, Failure> {
    let values = toml::Value::try_from(&loaded.config).map_err(unwritable)?;
    let value = |path: &str| path.split('.').try_fold(&values, |value, name| value.get(name)).map(ToString::to_string);
    let rows: Vec<_> = loaded
        .origins
        .iter()
        .map(|(path, origin)| vec![path.clone(), value(path).unwrap_or_default(), origin.to_string()])
        .collect();
    Ok(table(&["KEY", "VALUE", "ORIGIN"], &rows))
}

fn unwritable(error: impl std::fmt::Display) -> Failure {
    Failure::new(Code::Output, error.to_string())
}

#[cfg(test)]
mod tests {

    use base::config::load::parse_text;

    use super::*;

    #[test]
    fn each_value_is_shown_with_its_origin() {
        let loaded = parse_text("[limits]\npage = 7\n").unwrap();
        let text = origins(&loaded).unwrap();
        let line = |key: &str| {
            let line = text.lines().find(|line| line.starts_with(key)).unwrap();
            line.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(line("limits.page "), "limits.page 7 file config.toml:2");
        assert_eq!(line("http.listen "), "http.listen \"127.0.0.1:5000\" default");
    }
}
