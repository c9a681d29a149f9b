//! Logging to standard error, as text or JSON, with the configured filter.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

use crate::config::{LogConfig, LogFormat};

/// The reason logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The filter is neither a level nor a list of directives.
    #[error("log.filter can't be read: {0}; write a level (info) or directives (info,node::server=debug)")]
    Filter(#[from] ParseError),
    /// A subscriber is already set.
    #[error("logging was set up already")]
    Twice,
}

/// Sets up logging for the whole process. Called once, by `main`.
pub fn init(log: &LogConfig) -> Result<(), LogError> {
    // libp2p logs its identity for each swarm. A later directive for it wins.
    let filter = EnvFilter::try_new(format!("libp2p_swarm=warn,{}", with_crate_names(&log.filter)))?;
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let set = match log.format {
        LogFormat::Text => {
            let colour = std::io::IsTerminal::is_terminal(&std::io::stderr()) && std::env::var_os("NO_COLOR").is_none();
            lines.with_ansi(colour).with_target(false).try_init()
        }
        LogFormat::Json => lines.json().flatten_event(true).try_init(),
    };
    set.map_err(|_| LogError::Twice)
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
        let path = match target.trim_start().split_once("::").unwrap_or((target.trim_start(), "")) {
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
