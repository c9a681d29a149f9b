//! Logging to standard error, as text or JSON, with the configured filter.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

use crate::config::{LogConfig, LogFormat};

/// The reason logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The filter is neither a level nor a list of directives.
    #[error("log.filter can't be read: {0}; write a level (info) or directives (info,node::http=debug)")]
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

/// Translates `node::MODULE` in a filter to the crate that the module is compiled in.
fn with_crate_names(filter: &str) -> String {
    let translated = filter.split(',').map(|directive| {
        let Some(rest) = directive.trim_start().strip_prefix("node::") else { return directive.to_owned() };
        match rest.split(|c: char| !c.is_ascii_lowercase()).next().unwrap_or_default() {
            "" | "app" | "http" => directive.to_owned(),
            "storage" | "cli" => format!("node_{rest}"),
            "config" | "telemetry" | "workers" | "world" => format!("node_ground::{rest}"),
            _ => format!("node_services::{rest}"),
        }
    });
    translated.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::with_crate_names;

    #[test]
    fn a_filter_finds_a_room_in_its_crate() {
        assert_eq!(with_crate_names("node::telemetry::logs::tests"), module_path!());
        assert_eq!(
            with_crate_names("info,node=warn,node::http=debug,node::storage::audit=off,node::https=debug,mesh=off"),
            "info,node=warn,node::http=debug,node_storage::audit=off,node_services::https=debug,mesh=off"
        );
    }
}
