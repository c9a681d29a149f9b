//! `portolan mirror`: configures this machine's container runtimes to pull through a node, and undoes that.
//!
//! The original of each file is kept beside it and restored by `remove`. A file that was edited since is left alone.

mod backups;
mod containerd;
mod fallback;
mod k3s;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::{fs, io};

use api_types::project::Project;
use base::config::text;
use clap::{Args, Subcommand, ValueEnum};
use model::{namespace_of, origin};
use protocol::ProjectName;
use serde_json::{Value, json};

use super::Session;
use super::connection::{Connection, greet, unreadable, url_of};
use super::discovery::Place;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::transport::API;
use backups::{Written, put, standing_without_ours, take_back};

pub(crate) use fallback::runtimes_that_fall_back;

/// The first line of every file that is ours alone.
const OURS: &str = "# Written by `portolan mirror setup`; `portolan mirror remove` takes it back.";

/// The file in its data directory to which a running node writes the address of its main listener.
pub const ADDRESS: &str = "address";
/// The file with the address of the listener for mirrors.
pub const MIRROR_ADDRESS: &str = "address.mirror";

/// The files that hold a runtime's whole registry configuration.
const DAEMON: &str = "etc/docker/daemon.json";
const REGISTRIES: &str = "etc/containers/registries.conf.d/50-portolan.conf";
const K3S: &str = "etc/rancher/k3s/registries.yaml";

/// Directories with one directory for each host.
const CONTAINERD_HOSTS: &str = "etc/containerd/certs.d";
const DOCKER_HOSTS: &str = "etc/docker/certs.d";
const PODMAN_HOSTS: &str = "etc/containers/certs.d";

/// The copy of `--ca` in the directory of a host, and its largest size.
const DOCKER_CA: &str = "portolan-docker.crt";
const PODMAN_CA: &str = "portolan-podman.crt";
const MAX_CA: u64 = 1 << 20;

/// A container runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Runtime {
    /// containerd, and tools that use its registry configuration.
    Containerd,
    /// The Docker daemon. Mirrors only Docker Hub, through the listener `mirror.listen`.
    Docker,
    /// podman, buildah and skopeo.
    Podman,
    /// CRI-O, which reads the same file as podman.
    Crio,
    /// k3s, which configures its own containerd.
    K3s,
}

#[derive(Debug, Subcommand)]
pub(super) enum Mirror {
    /// Configure a runtime of this machine to pull through a node.
    Setup(Setup),
    /// Undo the changes of `setup`.
    Remove(Where),
}

#[derive(Debug, Args)]
pub(super) struct Where {
    /// The container runtime.
    runtime: Runtime,
    /// Root directory of the runtime's file system.
    #[arg(long, value_name = "DIR", default_value = "/")]
    root: PathBuf,
}

#[derive(Debug, Args)]
pub(super) struct Setup {
    #[command(flatten)]
    at: Where,
    /// URL at which the runtime reaches the node. Default: --server, or the listen address of this machine's node.
    #[arg(long, value_name = "URL")]
    node: Option<String>,
    /// Set up the node's own images even if it caches no other registry.
    #[arg(long)]
    own_images: bool,
    /// Whether the runtime asks the public registry when the node is down or refuses an image. Default: yes, unless the
    /// project enforces a gate. For containerd, podman and CRI-O.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    fallback: Option<bool>,
}

/// The node as a runtime reaches it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Node {
    /// Its URL.
    url: String,
    /// The CA file to trust, if the system's roots do not cover the node.
    ca: Option<Written>,
}

impl Node {
    /// Its host and port, as in the name of an image.
    fn host(&self) -> &str {
        self.url.split_once("://").map_or(self.url.as_str(), |(_, rest)| rest).trim_end_matches('/')
    }

    fn is_plain(&self) -> bool {
        self.url.starts_with("http://")
    }
}

/// A registry that the node proxies.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Standing {
    /// Its name in runtimes: `docker.io`.
    registry: String,
    /// Its own URL; `None` if the runtime must not fall back to it.
    server: Option<String>,
    /// Its proxy project.
    project: String,
}

impl Mirror {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Setup(setup) => setup.run(session),
            Self::Remove(at) => {
                let gone = at.remove()?;
                if gone.is_empty() {
                    return session.done("there is no mirror configuration to remove", &json!({ "removed": gone }));
                }
                session.done_in_lines(&listed(&gone, at.runtime), &json!({ "removed": gone }))
            }
        }
    }
}

/// The changed files, and what to do next.
fn listed(paths: &[PathBuf], runtime: Runtime) -> Vec<String> {
    paths.iter().map(|path| path.display().to_string()).chain([runtime.then().to_owned()]).collect()
}

impl Runtime {
    /// Returns the instruction to follow after its files have changed.
    const fn then(self) -> &'static str {
        match self {
            Self::Containerd => {
                "containerd reads this at the next pull, if `config_path` of its registry settings names /etc/containerd/certs.d"
            }
            Self::Docker => "then: systemctl reload docker",
            Self::Podman => "podman reads this at the next pull",
            Self::Crio => "then: systemctl reload crio",
            Self::K3s => "then: systemctl restart k3s, or k3s-agent",
        }
    }
}

impl Setup {
    fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let is_docker = self.at.runtime == Runtime::Docker;
        let standing = if is_docker { Vec::new() } else { standing(&self.asked(session)?, self.fallback)? };
        if standing.is_empty() && !is_docker && !self.own_images {
            let cause = "no public project of this node caches a public upstream";
            return Err(Failure::new(Code::NotFound, cause).next(
                "portolan upstream create --preset dockerhub --public, then portolan project create hub --public \
                 --upstream dockerhub; or --own-images",
            ));
        }
        if is_docker && self.fallback == Some(false) {
            let cause = "the Docker daemon always falls back to Docker Hub";
            return Err(
                Failure::new(Code::Usage, cause).next("block Docker Hub in the firewall, or pull by the node's name")
            );
        }
        if self.at.runtime == Runtime::K3s && standing.iter().any(|one| one.server.is_none()) {
            session
                .terminal
                .warn("start k3s with --disable-default-registry-endpoint, or it pulls what this node refuses");
        }
        let ca = session.global.ca.as_deref().map(certificates).transpose()?;
        let files = self.at.files(&Node { url: self.url(session)?, ca }, &standing)?;
        let paths: Vec<PathBuf> = files.iter().map(|file| file.path.clone()).collect();
        files.iter().try_for_each(|file| put(file).map_err(|error| unreadable(&file.path, &error)))?;
        session.done_in_lines(&listed(&paths, self.at.runtime), &json!({ "written": paths }))
    }

    /// Connects to the node, anonymously if possible, so that setting up a machine needs no password.
    fn asked(&self, session: &Session<'_>) -> Result<Connection, Failure> {
        let global = session.global;
        match session.server() {
            Some(url) if global.user.is_none() && global.password_file.is_none() => {
                Connection::anonymous(&url_of(&url, global)?, global.ca.as_deref())
            }
            Some(_) | None => session.connection(),
        }
    }

    /// Returns the URL at which the runtime reaches the node.
    fn url(&self, session: &mut Session<'_>) -> Result<String, Failure> {
        if let Some(node) = &self.node {
            // A URL is taken as it is: behind a proxy it may have a path.
            return if node.contains("://") { Ok(node.clone()) } else { url_of(node, session.global) };
        }
        match (session.place()?, self.at.runtime == Runtime::Docker) {
            (Place::There(server), false) => url_of(&server, session.global),
            (Place::There(server), true) => {
                let cause = format!("the Docker daemon needs the address of mirror.listen at {server}");
                Err(Failure::new(Code::Usage, cause).next("--node http://HOST:5005"))
            }
            (Place::Here(data), false) => {
                let url = told(&data, ADDRESS)?;
                // A runtime skips a mirror with a wrong certificate silently. It may trust more than we do, so this only warns.
                if let Some(Err(failure)) = url.starts_with("https://").then(|| greet(&url, session.global)) {
                    session.terminal.warn(&format!(
                        "the runtime may skip this mirror: {}. Run this again with --node https://NAME, a name in the \
                         node's certificate, and with --ca FILE for a private CA",
                        failure.cause
                    ));
                }
                Ok(url)
            }
            (Place::Here(data), true) => told(&data, MIRROR_ADDRESS).map_err(|failure| {
                if failure.code != Code::NotFound {
                    return failure;
                }
                Failure::new(Code::Usage, "the Docker daemon needs a listener of its own, and this node has none")
                    .next("set mirror.listen = \"127.0.0.1:5005\" and restart the node, or pass --node URL")
            }),
        }
    }
}

/// The file of `--ca`. One with a private key is refused: its copy is readable for everyone.
fn certificates(path: &Path) -> Result<Written, Failure> {
    let text = text::read(path, MAX_CA).map_err(|error| unreadable(path, &error))?;
    if !text.contains("-----BEGIN CERTIFICATE-----") || text.contains("PRIVATE KEY-----") {
        let cause = format!("{} must hold PEM certificates and no private key", path.display());
        return Err(Failure::new(Code::Usage, cause).next("portolan mesh ca > ca.crt"));
    }
    Ok(Written { path: std::path::absolute(path).map_err(|error| unreadable(path, &error))?, text })
}

fn wrong(path: &Path, cause: &str) -> Failure {
    Failure::new(Code::Conflict, format!("{} can't be changed: {cause}", path.display()))
}

/// The settings of the Docker daemon with one more mirror, asked first.
fn daemon(text: &str, node: &str) -> Result<String, String> {
    const MIRRORS: &str = "registry-mirrors";
    let mut settings: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let object = settings.as_object_mut().ok_or("the file is not a JSON object")?;
    let mirrors = object.entry(MIRRORS).or_insert_with(|| json!([]));
    let mirrors = mirrors.as_array_mut().ok_or("registry-mirrors is not a list")?;
    mirrors.retain(|mirror| mirror != node);
    mirrors.insert(0, json!(node));
    serde_json::to_string_pretty(&settings).map(|text| format!("{text}\n")).map_err(|error| error.to_string())
}

/// Reads an address that this machine's running node has written.
fn told(data: &Path, file: &str) -> Result<String, Failure> {
    let path = data.join(file);
    let text = fs::read_to_string(&path).map_err(|error| {
        let failure = unreadable(&path, &error).next("--node URL");
        let is_absent = error.kind() == io::ErrorKind::NotFound;
        if is_absent { Failure { code: Code::NotFound, ..failure } } else { failure }
    })?;
    Ok(reached(text.trim()))
}

/// Replaces a wildcard address, which cannot be dialled, with loopback.
fn reached(url: &str) -> String {
    url.replace("://0.0.0.0:", "://127.0.0.1:").replace("://[::]:", "://[::1]:")
}

/// Returns the registries that anyone may pull through the node, each with its first proxy project.
fn standing(node: &Connection, fallback: Option<bool>) -> Result<Vec<Standing>, Failure> {
    let mut all: Vec<Standing> = Vec::new();
    for project in &node.read_all::<Project>(&format!("{API}/projects?public=true"))? {
        let Some(url) = project.mirror_of.as_deref().filter(|url| !url.is_empty()) else { continue };
        // Both go into paths and settings of this machine.
        let checked = origin(url).ok().filter(|url| !namespace_of(url).starts_with('.'));
        let Some(url) = checked.filter(|_| project.name.parse::<ProjectName>().is_ok()) else {
            let cause = format!("the node names {url:?} as the registry of {:?}, which is not valid", project.name);
            return Err(Failure::new(Code::Unexpected, cause));
        };
        let registry = namespace_of(&url).to_owned();
        if all.iter().all(|one| one.registry != registry) {
            let server = if registry == "docker.io" { "https://registry-1.docker.io".into() } else { url };
            let server = fallback.unwrap_or(project.gated != Some(true)).then_some(server);
            all.push(Standing { registry, server, project: project.name.clone() });
        }
    }
    Ok(all)
}

impl Where {
    fn files(&self, node: &Node, standing: &[Standing]) -> Result<Vec<Written>, Failure> {
        Ok(match self.runtime {
            Runtime::Containerd => {
                let mirrors = standing.iter().map(|one| self.hosts(node, one));
                mirrors.chain([self.own(node)]).collect::<Result<_, _>>()?
            }
            Runtime::Podman | Runtime::Crio => {
                // podman falls back to Docker's directory for a host, and a new one of its own would hide the files there.
                let has = |hosts: &str| self.root.join(hosts).join(node.host()).is_dir();
                let ca = if has(DOCKER_HOSTS) && !has(PODMAN_HOSTS) {
                    self.ca_copy(DOCKER_HOSTS, PODMAN_CA, node)
                } else {
                    self.ca_copy(PODMAN_HOSTS, PODMAN_CA, node)
                };
                ca.into_iter().chain([self.registries(node, standing)]).collect()
            }
            Runtime::K3s => vec![self.k3s(node, standing)?],
            Runtime::Docker => {
                self.ca_copy(DOCKER_HOSTS, DOCKER_CA, node).into_iter().chain([self.docker(node)?]).collect()
            }
        })
    }

    /// Docker and podman trust every `*.crt` in the directory of a host.
    fn ca_copy(&self, hosts: &str, name: &str, node: &Node) -> Option<Written> {
        let ca = node.ca.as_ref()?;
        Some(Written { path: self.root.join(hosts).join(node.host()).join(name), text: ca.text.clone() })
    }

    /// Returns the daemon's configuration file, with its existing settings preserved.
    fn docker(&self, node: &Node) -> Result<Written, Failure> {
        let path = self.root.join(DAEMON);
        let text = standing_without_ours(&path).map_err(|error| unreadable(&path, &error))?;
        let text = daemon(text.as_deref().unwrap_or("{}"), &node.url).map_err(|cause| wrong(&path, &cause))?;
        Ok(Written { path, text })
    }

    /// k3s has one file for all registries.
    fn k3s(&self, node: &Node, standing: &[Standing]) -> Result<Written, Failure> {
        let path = self.root.join(K3S);
        let text = standing_without_ours(&path).map_err(|error| unreadable(&path, &error))?;
        let text = text.unwrap_or_else(|| format!("{OURS}\n"));
        let registries: Vec<&str> = standing.iter().map(|one| one.registry.as_str()).collect();
        let text = k3s::with_node(&text, node, &registries).map_err(|cause| wrong(&path, &cause))?;
        Ok(Written { path, text })
    }

    /// containerd names the registry in the `ns` parameter.
    fn hosts(&self, node: &Node, one: &Standing) -> Result<Written, Failure> {
        const MAY: &str = "\"pull\", \"resolve\"";
        if let Some(server) = &one.server {
            return self.host(&one.registry, server, node, MAY);
        }
        // After any refusal containerd tries the next host, and `server` last. So the node is the only one. Without the
        // empty table, versions such as 1.6 ignore the whole file.
        let ca = node.ca.as_ref().map(|ca| format!("ca = {:?}\n", ca.path.display().to_string())).unwrap_or_default();
        let path = self.root.join(CONTAINERD_HOSTS).join(&one.registry).join("hosts.toml");
        Ok(Written { path, text: format!("{OURS}\nserver = {:?}\ncapabilities = [{MAY}]\n{ca}\n[host]\n", node.url) })
    }

    /// Returns the file for the node's own images: its URL and the CA to trust.
    fn own(&self, node: &Node) -> Result<Written, Failure> {
        self.host(node.host(), &node.url, node, "\"pull\", \"resolve\", \"push\"")
    }

    fn host(&self, registry: &str, server: &str, node: &Node, may: &str) -> Result<Written, Failure> {
        let ca = node.ca.as_ref().map(|ca| format!("  ca = {:?}\n", ca.path.display().to_string())).unwrap_or_default();
        let folder = self.root.join(CONTAINERD_HOSTS).join(registry);
        let path = folder.join("hosts.toml");
        let before = standing_without_ours(&path).map_err(|error| unreadable(&path, &error))?;
        // After a 404 containerd asks `server` too. Without the CA it would report a bad certificate, not the missing image.
        let of_server = node.ca.as_ref().filter(|_| server == node.url).map(|ca| &*ca.path);
        let new = || format!("{OURS}\nserver = {server:?}\n{}", containerd::certificates_in(&folder, of_server));
        let settings = format!("  capabilities = [{may}]\n{ca}");
        Ok(Written { path, text: containerd::with_first_host(&before.unwrap_or_else(new), &node.url, &settings) })
    }

    /// podman puts the project before the name.
    fn registries(&self, node: &Node, standing: &[Standing]) -> Written {
        let host = node.host();
        let mut text = format!("{OURS}\n");
        for Standing { registry, project, server } in standing {
            let head = if server.is_some() {
                format!("location = {registry:?}\n\n[[registry.mirror]]")
            } else {
                format!("prefix = {registry:?}")
            };
            let location = format!("{host}/{project}");
            text.push_str(&format!(
                "\n[[registry]]\n{head}\nlocation = {location:?}\ninsecure = {}\n",
                node.is_plain()
            ));
        }
        if node.is_plain() {
            text.push_str(&format!("\n[[registry]]\nlocation = {host:?}\ninsecure = true\n"));
        }
        Written { path: self.root.join(REGISTRIES), text }
    }

    /// Reverts what `setup` wrote, and returns the affected files.
    fn remove(&self) -> Result<Vec<PathBuf>, Failure> {
        let mut gone = Vec::new();
        for path in self.written().map_err(|error| unreadable(&self.root, &error))? {
            if take_back(&path).map_err(|error| unreadable(&path, &error))? {
                gone.push(path);
            }
        }
        Ok(gone)
    }

    /// Files that `setup` may have written.
    fn written(&self) -> io::Result<Vec<PathBuf>> {
        Ok(match self.runtime {
            Runtime::Docker => [vec![self.root.join(DAEMON)], self.of_each_host(DOCKER_HOSTS, DOCKER_CA)?].concat(),
            Runtime::K3s => vec![self.root.join(K3S)],
            Runtime::Podman | Runtime::Crio => [
                vec![self.root.join(REGISTRIES)],
                self.of_each_host(PODMAN_HOSTS, PODMAN_CA)?,
                self.of_each_host(DOCKER_HOSTS, PODMAN_CA)?,
            ]
            .concat(),
            Runtime::Containerd => self.of_each_host(CONTAINERD_HOSTS, "hosts.toml")?,
        })
    }

    fn of_each_host(&self, hosts: &str, name: &str) -> io::Result<Vec<PathBuf>> {
        match fs::read_dir(self.root.join(hosts)) {
            Ok(entries) => entries.map(|entry| Ok(entry?.path().join(name))).collect(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }
}
