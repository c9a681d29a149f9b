//! Logging to standard error, as text or JSON, with the configured filter.

mod recent;

use std::sync::OnceLock;

use process_local::ProcessLocal;
use tracing::Dispatch;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::MakeWriterExt as _;

use crate::config::{LogConfig, LogFormat};
use recent::RecentLog;
pub use recent::{newest, recent, without_colours};

/// The reason logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The filter is neither a level nor a list of directives.
    #[error("log.filter can't be read: {0}; write a level (info) or directives (info,node::server=debug)")]
    Filter(String),
    /// A subscriber is already set.
    #[error("logging was set up already")]
    Twice,
}

type Reload = Box<dyn Fn(EnvFilter) + Send + Sync>;

static RELOAD: ProcessLocal<OnceLock<Reload>> = ProcessLocal::new(OnceLock::new);

/// Replaces the filter of the running process. An invalid one changes nothing.
pub fn set_filter(text: &str) {
    if let (Some(reload), Ok(filter)) = (RELOAD.get(), parse_filter(text)) {
        reload(filter);
    }
}

fn keep_handle<S: 'static>(handle: tracing_subscriber::reload::Handle<EnvFilter, S>) {
    RELOAD.get_or_init(|| Box::new(move |filter| _ = handle.reload(filter)));
}

/// Makes the logger of the process. The caller installs it.
pub fn logger(log: &LogConfig) -> Result<Dispatch, LogError> {
    let filter = parse_filter(&log.filter).map_err(LogError::Filter)?;
    let lines =
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(RecentLog::default().and(std::io::stderr));
    Ok(match log.format {
        LogFormat::Text => {
            let colour = std::io::IsTerminal::is_terminal(&std::io::stderr()) && std::env::var_os("NO_COLOR").is_none();
            let lines = lines.with_ansi(colour).with_target(false).with_filter_reloading();
            keep_handle(lines.reload_handle());
            lines.into()
        }
        LogFormat::Json => {
            let lines = lines.json().flatten_event(true).with_filter_reloading();
            keep_handle(lines.reload_handle());
            lines.into()
        }
    })
}

/// Reads `log.filter`, for its check and for its use. A blank filter is the default.
pub(crate) fn parse_filter(text: &str) -> Result<EnvFilter, String> {
    let directives = text.split(',').map(|directive| directive.split('=').map(str::trim).collect::<Vec<_>>().join("="));
    let directives: Vec<_> = directives.filter(|directive| !directive.is_empty()).collect();
    for directive in &directives {
        // The library takes any other text for the name of a module, and silences all the rest.
        let target = directive.split(['[', '=']).next().unwrap_or_default();
        let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        if !target.split("::").all(is_name) {
            return Err(format!("`{target}` is neither a level nor a module (commas separate the parts)"));
        }
    }
    let filter = if directives.is_empty() { LogConfig::default().filter } else { directives.join(",") };
    // libp2p logs its identity for each swarm, and object_store each retry. A later directive for them wins.
    EnvFilter::try_new(format!("libp2p_swarm=warn,object_store=error,{}", with_crate_names(&filter)))
        .map_err(|error| error.to_string())
}

/// The crates that serve the registry and its features.
const REGISTRY: &str = "accounts admin artifacts audit cache content gates lifecycle placement projects registry replication resources scanning webhooks";

/// The module paths of released filters, with the targets that have their code now. The first that matches counts.
const MOVED: [(&str, &str); 25] = [
    ("auth::outside", "auth::external"),
    ("mesh::door", "site::admission"),
    ("mesh::site", "site::membership"),
    ("storage::room", "storage::disk_space"),
    ("registry::jobs", "lifecycle admin::inherited_jobs"),
    ("http::api", "rest"),
    ("http", "server rest"),
    ("registry::bringing", "placement::sync"),
    ("registry::events", "webhooks"),
    ("registry::mirror", "cache"),
    ("registry::outside", "replication"),
    ("registry::placement", "placement"),
    ("registry::scanning", "scanning"),
    ("registry::security", "gates"),
    ("registry", REGISTRY),
    ("directory", "model"),
    ("fetch", "transfer"),
    ("https", "tls"),
    ("mesh", "site"),
    ("policy", "auth::policy"),
    ("proxy", "client"),
    ("config", "base::config"),
    ("telemetry", "base::telemetry"),
    ("workers", "base::workers"),
    ("world", "base::os"),
];

/// Translates `node::NAME` in a filter to the crate `node_NAME`, and released module paths to their present place.
fn with_crate_names(filter: &str) -> String {
    let translate = |directive: &str| {
        let (target, level) = directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()));
        let in_crates =
            |crates: &str, rest: &str| crates.split(' ').map(|name| format!("node_{name}{rest}{level}")).collect();
        let path = match target.split_once("::").unwrap_or((target, "")) {
            ("node_services", "") => {
                return in_crates(&format!("auth client jobs model site tls transfer {REGISTRY}"), "");
            }
            ("node_ground", _) => return vec![directive.replacen("node_ground", "node_base", 1)],
            ("node" | "node_services", path) if !path.is_empty() && !path.starts_with("app") => path,
            _ => return vec![directive.to_owned()],
        };
        let below = |old: &str| path.strip_prefix(old).filter(|rest| rest.is_empty() || rest.starts_with("::"));
        let moved = MOVED.iter().find_map(|(old, crates)| Some((*crates, below(old)?)));
        moved.map_or_else(|| in_crates(path, ""), |(crates, rest)| in_crates(crates, rest))
    };
    // Two paths may name one crate. The last directive wins, so the longer path goes last.
    let mut directives: Vec<_> = filter.split(',').collect();
    directives.sort_by_key(|directive| directive.matches("::").count());
    directives.into_iter().flat_map(translate).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_with_spaces_works_or_is_refused() {
        let read = |text| parse_filter(text).map(|filter| filter.to_string());
        for (typed, meant) in [
            ("info ", "info"),
            ("\twarn\r\n", "warn"),
            (" warn , node::storage = debug, ", "warn,node_storage=debug"),
            ("mesh=off, info", "mesh=off,info"),
            (" ", "info"),
        ] {
            assert_eq!(read(typed).unwrap(), read(meant).unwrap(), "{typed:?}");
        }
        for typed in ["info mesh=debug", "mesh=debug info", "info;mesh=debug", "'info'", "mesh:debug", "info # usual"] {
            assert!(read(typed).is_err(), "{typed:?}");
        }
    }

    #[test]
    fn a_filter_names_crates_and_released_modules() {
        for (filter, translated) in [
            ("info,node=warn,mesh=off,node::app=off", "info,node=warn,mesh=off,node::app=off"),
            ("node::gates,node::storage::audit=off", "node_gates,node_storage::audit=off"),
            ("node::http::api=debug,node::http=warn", "node_server=warn,node_rest=warn,node_rest=debug"),
            ("node::http=debug", "node_server=debug,node_rest=debug"),
            ("node::https::acme=debug", "node_tls::acme=debug"),
            ("node_services::registry::mirror::tags=trace", "node_cache::tags=trace"),
            ("node_ground::workers=off", "node_base::workers=off"),
        ] {
            assert_eq!(with_crate_names(filter), translated);
        }
        assert!(with_crate_names("node_services=debug").contains("node_site=debug"));
    }
}
