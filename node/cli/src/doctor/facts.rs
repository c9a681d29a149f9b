//! The inputs of `doctor`. Gathering them is read-only, except for the probe's two files.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_types::identity::IdentitySourceResp;
use api_types::node::NodeStatus;
use api_types::sites::{MeshOverview, SiteReachability};
use base::config::Config;
use base::config::load::{Flag, load};
use base::config::origin::ConfigError;
use base::config::read::{ConfigRequest, read};
use bytes::Bytes;
use http::{Method, StatusCode};
use protocol::Timestamp;
use protocol::io::{FileSystem, Space};

use super::super::connection::Connection;
use super::super::discovery::Place;
use super::super::failure::{Code, Failure};
use super::super::mesh::overview;
use super::super::{Session, status};
use super::mounts::{Mount, mount_of};
use super::port;
use super::port::Port;
use super::probe::{Fault, probe};

/// The timeout for a health request, after which the node counts as unhealthy.
const WITHIN: Duration = Duration::from_secs(10);

/// The data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Directory {
    /// It does not exist.
    Missing,
    /// The path exists but is not a directory.
    NotDirectory,
    /// It cannot be inspected.
    Unreadable(String),
    /// It exists.
    Present {
        /// User who owns it.
        owner: u32,
        /// Permission bits.
        mode: u32,
    },
}

/// The inputs of all checks.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The configuration in effect, or the defaults when it is wrong.
    pub config: Config,
    /// The errors in the configuration.
    pub config_errors: Vec<String>,
    /// The URL of the remembered log-in, when the node is reached by that and not by a data directory.
    pub login: Option<String>,
    /// The data directory.
    pub directory: Directory,
    /// The user this runs as.
    pub user: u32,
    /// The file system of the data directory; `None` where the system doesn't say.
    pub mount: Option<Mount>,
    /// The outcome of the probe; `None` when there was nowhere to try.
    pub probe: Option<Result<(), Fault>>,
    /// The disk space; `None` if unknown.
    pub space: Option<Space>,
    /// The node's status.
    pub node: Result<NodeStatus, Failure>,
    /// The state of the node's port; `None` if the node answers.
    pub port: Option<Port>,
    /// The mesh as the node sees it; `None` when no node answers.
    pub mesh: Option<MeshOverview>,
    /// The node's reachability test, or its failure; `None` when no node answers.
    pub reachability: Option<Result<SiteReachability, Failure>>,
    /// The node's readiness, with the reason if it is not ready; `None` if it does not answer.
    pub ready: Option<Result<(), String>>,
    /// Wall-clock time.
    pub now: Timestamp,
    /// The open-file limit for a process started from here; `None` for no limit.
    pub open_files: Option<u64>,
    /// Files in the data directory that look as if they held a password.
    pub password_files: Vec<PathBuf>,
    /// Local container runtimes that fall back to a public registry for images that the node refuses.
    pub falling_back: Vec<&'static str>,
    /// Directories and providers that the node can't query.
    pub failing_sources: Vec<IdentitySourceResp>,
    /// The next expiry of each kind.
    pub expiries: Vec<api_types::overview::Expiry>,
}

/// Gathers the facts.
pub(crate) fn gather(session: &Session<'_>) -> Facts {
    let (mut config, config_errors) = configuration(session);
    let mut login = None;
    let connection = match session.near() {
        Ok(Place::Here(data)) => {
            config.storage.data = data;
            Connection::local(&config.storage.data)
        }
        Ok(Place::There(url)) => {
            let connection = Connection::remote(&url, session.global);
            login = Some(url);
            connection
        }
        // A wrong configuration has its own check.
        Err(failure) if failure.code == Code::Config => Connection::local(&config.storage.data),
        Err(failure) => Err(failure),
    };
    if let (Ok(node), None) = (&connection, &login) {
        crate::config::add_values_of_mesh(&mut config, node);
    }
    Facts { config_errors, login, ..of_node(config, connection, &*session.host.file_system, session.host.clock.now()) }
}

/// The errors of a configuration without their texts, which may quote a secret that is in the wrong place.
pub(crate) fn masked_errors(request: ConfigRequest) -> Vec<String> {
    let errors = read(request).err().into_iter().flatten();
    errors.map(|it| ConfigError { problem: "invalid".into(), hint: None, ..it }.to_string()).collect()
}

/// Gathers the facts about this machine, and about the node behind a connection.
pub(super) fn of_node(
    config: Config,
    connection: Result<Connection, Failure>,
    file_system: &dyn FileSystem,
    now: Timestamp,
) -> Facts {
    let data = config.storage.data.clone();
    let directory = directory(&data);
    let there = matches!(directory, Directory::Present { .. });
    let (node, ready) = connection.as_ref().map_or_else(|failure| (Err(failure.clone()), None), node);
    let answering = connection.as_ref().ok().filter(|_| node.is_ok());
    let falling_back = answering.map(super::fallback::look).unwrap_or_default();
    let failing_sources = answering.map(super::sources::look).unwrap_or_default();
    let expiries = answering.map(super::expiries::look).unwrap_or_default();
    let reachability = answering.map(super::reachability::look);
    let mesh = connection.and_then(|connection| overview(&connection)).ok().map(|mesh| mesh.typed);
    let mountinfo = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    Facts {
        login: None,
        directory,
        config_errors: Vec::new(),
        user: rustix::process::geteuid().as_raw(),
        mount: existing(&data).and_then(|path| mount_of(&mountinfo, &path)),
        probe: if there { Some(probe(file_system, &data)) } else { None },
        space: existing(&data).and_then(|path| file_system.space(&path).ok()),
        port: node.is_err().then(|| port::look(&config.http.listen)),
        node,
        mesh,
        reachability,
        ready,
        now,
        open_files: rustix::process::getrlimit(rustix::process::Resource::Nofile).current,
        password_files: password_files(&data),
        falling_back,
        failing_sources,
        expiries,
        config,
    }
}

fn configuration(session: &Session<'_>) -> (Config, Vec<String>) {
    // Only the unit names the service's directory, and with it the keys of `init` and `join`.
    let data = session.data_directory().ok().filter(|data| data.join(base::config::read::SETUP).exists());
    let data = data.map(|data| Flag { name: "--data", key: "storage.data", value: data.display().to_string() });
    match read(session.wanted(Vec::from_iter(data))) {
        Ok(loaded) => {
            let errors = crate::config_files::errors(&loaded.config, false);
            (loaded.config, errors)
        }
        Err(errors) => {
            // The other checks continue with the defaults, overridden by the flags.
            let flags = session.wanted(Vec::new()).flags;
            let fallback = load(&base::config::load::ConfigSources { flags, ..Default::default() });
            let config = fallback.map(|loaded| loaded.config).unwrap_or_default();
            (config, errors.iter().map(ToString::to_string).collect())
        }
    }
}

fn directory(path: &Path) -> Directory {
    match std::fs::metadata(path) {
        Ok(meta) if meta.is_dir() => Directory::Present { owner: meta.uid(), mode: meta.mode() & 0o7777 },
        Ok(_) => Directory::NotDirectory,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Directory::Missing,
        Err(error) => Directory::Unreadable(error.to_string()),
    }
}

/// Returns the canonical form of the path, or of its nearest existing ancestor.
fn existing(path: &Path) -> Option<PathBuf> {
    let absolute = std::path::absolute(path).ok()?;
    absolute.ancestors().find_map(|path| path.canonicalize().ok())
}

fn node(connection: &Connection) -> (Result<NodeStatus, Failure>, Option<Result<(), String>>) {
    let ready = connection.ask(Method::GET, "/readyz", Bytes::new(), WITHIN).ok().map(|answer| match answer.status {
        StatusCode::OK => Ok(()),
        status => Err(first_line(&answer.body).unwrap_or_else(|| status.to_string())),
    });
    (status::ask(connection).map(|status| status.typed), ready)
}

fn first_line(body: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(body);
    let line: String = text.lines().next()?.chars().filter(|c| !c.is_control()).take(200).collect();
    if line.is_empty() { None } else { Some(line) }
}

fn password_files(data: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(data).into_iter().flatten().filter_map(Result::ok);
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().to_lowercase().contains("password"));
    let mut paths: Vec<_> = named.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_seen_as_it_is() {
        let root = std::env::temp_dir().join(format!("portolan-facts-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&root);
        assert_eq!(directory(&root), Directory::Missing);
        assert_eq!(existing(&root.join("a/b")), std::env::temp_dir().canonicalize().ok());
        std::fs::create_dir(&root).unwrap();
        assert!(matches!(directory(&root), Directory::Present { .. }));
        std::fs::write(root.join("Admin-Password.txt"), "").unwrap();
        std::fs::write(root.join("meta.redb"), "").unwrap();
        assert_eq!(directory(&root.join("meta.redb")), Directory::NotDirectory);
        assert_eq!(password_files(&root), [root.join("Admin-Password.txt")]);
        std::fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn what_a_node_answers_is_cut_to_a_line() {
        assert_eq!(first_line(b"not ready: \x1b[31mstore\nmore").unwrap(), "not ready: [31mstore");
        assert_eq!(first_line(b""), None);
    }
}
