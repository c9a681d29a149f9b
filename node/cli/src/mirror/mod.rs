//! `portolan mirror`: configures this machine's container runtimes to pull through a node, and undoes that.
//!
//! The original of each file is kept beside it and restored by `remove`. A file that was edited since is left alone.

mod backups;
mod ca;
mod check;
mod containerd;
mod containerd_config;
mod docker;
mod docker_daemon;
mod fallback;
mod follow;
mod k3s;
mod logged_in_check;
mod podman;
mod print;
mod registries;
mod service_flags;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use base::config::text;
use base::pem;
use clap::{Args, Subcommand, ValueEnum};
use protocol::url::UrlParts;
use serde_json::json;

use super::Session;
use super::connection::{Connection, greet, unreadable, url_of};
use super::discovery::Place;
use super::exit::Exit;
use super::failure::{Code, Failure};
use backups::{Written, put, standing_without_ours, take_back};
use docker_daemon::Daemon;
use follow::{Essential, Survey};
use registries::{Mirrored, merged, offered_by};

pub(crate) use ca::fingerprint as ca_fingerprint;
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
const RKE2: &str = "etc/rancher/rke2/registries.yaml";

/// The signature settings of podman for the nodes' names.
const SIGNATURES: &str = "etc/containers/registries.d/50-portolan.yaml";

/// The largest file whose settings are carried over.
const MAX_SETTINGS: u64 = 1 << 20;

/// Directories with one directory for each host.
const CONTAINERD_HOSTS: &str = "etc/containerd/certs.d";
const DOCKER_HOSTS: &str = "etc/docker/certs.d";
const PODMAN_HOSTS: &str = "etc/containers/certs.d";

/// The copy of `--ca` in the directory of a host.
const DOCKER_CA: &str = "portolan-docker.crt";
const PODMAN_CA: &str = "portolan-podman.crt";

/// A container runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Runtime {
    /// containerd, and tools that use its registry configuration.
    Containerd,
    /// The Docker daemon. With its classic image store, only Docker Hub is mirrored, by the listener `mirror.listen`.
    Docker,
    /// podman, buildah and skopeo.
    Podman,
    /// CRI-O, which reads the same file as podman.
    Crio,
    /// k3s, which configures its own containerd.
    K3s,
    /// RKE2, which does the same.
    Rke2,
}

#[derive(Debug, Subcommand)]
pub(super) enum Mirror {
    /// Configure a runtime of this machine to pull through a node.
    Setup(Box<Setup>),
    /// Undo the changes of `setup`.
    Remove(Where),
    /// Print the mirror settings for Talos, Bottlerocket or OpenShift.
    Print(print::Print),
    /// Exit with 0 if `setup --follow` has written all files. For a readiness probe.
    Ready {
        /// The file of --ready-file.
        file: PathBuf,
    },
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
    /// URL at which the runtime reaches the node. Repeat it for several sites, in the order to try. Default: --server,
    /// or the address of this machine's node.
    #[arg(long, value_name = "URL")]
    node: Vec<String>,
    /// Fetch the mesh's CA from --server, and trust it if it has this fingerprint. `portolan init` and `join` print it.
    #[arg(long, value_name = "DIGEST", conflicts_with_all = ["ca", "follow"])]
    ca_fingerprint: Option<protocol::Digest>,
    /// Set up the node's own images even if it caches no other registry.
    #[arg(long)]
    own_images: bool,
    /// Write nothing, and check that the pulls and pushes of the running runtime reach the node, whatever --root. Exits with 7 if one does not.
    #[arg(long, conflicts_with = "follow")]
    check: bool,
    /// For --check: a command that pulls the image in its last argument. Default: the runtime's own, or crictl.
    #[arg(last = true, value_name = "COMMAND", requires = "check")]
    pull_command: Vec<String>,
    /// Whether the runtime asks the public registry when the node is down or refuses an image. Default: yes, unless the
    /// project enforces a gate. For containerd, podman, CRI-O, and Docker with the containerd store.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    fallback: Option<bool>,
    /// Also mirror this registry from a private cache, with the pod's pull secret and by default without a fallback. For
    /// containerd.
    #[arg(long, value_name = "REGISTRY", value_parser = Mirrored::private)]
    private: Vec<Mirrored>,
    /// Keep running, and update the files when caches, aliases or gates change. For containerd.
    #[arg(long)]
    follow: bool,
    /// Time between two updates.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = crate::repeat::interval, requires = "follow")]
    interval: Duration,
    /// An image that the node needs to start. Its registry has a fallback whenever no node serves this image.
    #[arg(long, value_name = "IMAGE", value_parser = Essential::parse, requires = "follow")]
    essential: Vec<Essential>,
    /// Create this file once all files are written.
    #[arg(long, value_name = "FILE", requires = "follow")]
    ready_file: Option<PathBuf>,
    /// The DaemonSet of this pod. If it is deleted when the command stops, the files are removed.
    #[arg(long, alias = "daemonset", value_name = "NAME", requires = "follow")]
    daemon_set: Option<String>,
}

/// The node as a runtime reaches it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Node {
    /// Its URL.
    url: String,
    /// The CA file to trust, if the system's roots do not cover the node.
    ca: Option<Written>,
    /// Whether containerd also logs in at this URL, and not at the node's public one, which may lead to another site.
    is_direct: bool,
}

impl Node {
    /// Its host and port, as in the name of an image.
    fn host(&self) -> &str {
        UrlParts::of(&self.url).rest.trim_end_matches('/')
    }

    fn is_plain(&self) -> bool {
        self.url.starts_with("http://")
    }
}

impl Mirror {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Setup(setup) => setup.run(session),
            Self::Print(print) => print.run(session),
            Self::Ready { file } => follow::ready(file),
            Self::Remove(at) => {
                let gone = at.remove()?;
                if gone.is_empty() {
                    return session.done("there is no mirror configuration to remove", &json!({ "removed": gone }));
                }
                let then = if at.runtime != Runtime::Docker {
                    at.runtime.then().to_owned()
                } else if gone.iter().any(|file| file.extension().is_some_and(|end| end == "json")) {
                    Daemon::of(&at.root).restart_advice()
                } else {
                    docker::AT_NEXT_PULL.to_owned()
                };
                session.done_in_lines(&listed(&gone, &then), &json!({ "removed": gone }))
            }
        }
    }
}

/// The changed files, and what to do next.
fn listed(paths: &[PathBuf], then: &str) -> Vec<String> {
    paths.iter().map(|path| path.display().to_string()).chain([then.to_owned()]).collect()
}

fn write(session: &mut Session<'_>, files: impl Iterator<Item = Written>, then: &str) -> Result<Exit, Failure> {
    let written = files.map(|file| put(&file).map_err(|error| unreadable(&file.path, &error)).map(|()| file.path));
    let paths = written.collect::<Result<Vec<_>, _>>()?;
    let mut lines = listed(&paths, then);
    lines.push("to check that pulls reach the node, repeat this command with --check".into());
    session.done_in_lines(&lines, &json!({ "written": paths }))
}

impl Runtime {
    /// Returns the instruction to follow after its files have changed.
    const fn then(self) -> &'static str {
        match self {
            Self::Containerd => {
                "containerd reads this at the next pull, if `config_path` of its registry settings is /etc/containerd/certs.d alone, without a colon"
            }
            Self::Docker => "then: systemctl reload docker",
            Self::Podman => "podman reads this at the next pull",
            Self::Crio => "then: systemctl reload crio",
            Self::K3s => "then: systemctl restart k3s, or k3s-agent",
            Self::Rke2 => "then: systemctl restart rke2-server, or rke2-agent",
        }
    }
}

impl Setup {
    fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        self.check_flags()?;
        let Some(fingerprint) = &self.ca_fingerprint else { return self.set_up(session, None) };
        let (ca, file) = ca::fetch(session, fingerprint)?;
        let global = crate::Global { ca: Some(file.path().to_owned()), ..session.global.clone() };
        let terminal = crate::terminal::Terminal::standard(global.output, global.quiet);
        let warnings = session.warnings.clone();
        self.set_up(&mut Session { host: session.host, global: &global, terminal, warnings }, Some(ca))
    }

    /// `ca` is the mesh's CA, which the runtime gets a copy of.
    fn set_up(&self, session: &mut Session<'_>, mut ca: Option<String>) -> Result<Exit, Failure> {
        let own = if self.node.is_empty() && !self.follow { ca::own_address(session)? } else { None };
        let (own, own_ca) = own.unzip();
        ca = ca.or(own_ca);
        if self.at.runtime == Runtime::Docker {
            return self.set_up_docker(session, own, ca);
        }
        let is_direct = self.follow || self.node.len() > 1;
        let mut offers = if is_direct { Vec::new() } else { offered_by(&asked(session)?)? };
        let urls = match own {
            _ if !self.node.is_empty() => self.node.clone(),
            Some(url) => vec![url],
            None => vec![self.url(session)?],
        };
        let mut nodes = nodes_at(&urls, is_direct, session)?;
        // A DaemonSet's pod can write only the folder of hosts, and the copy would lie beside that folder.
        let given_ca = nodes.first().and_then(|node| node.ca.clone()).filter(|_| self.daemon_set.is_none());
        let given_ca = given_ca.map(|file| file.text);
        let copy = ca.or(given_ca).and_then(|text| self.at.trust(&mut nodes, text));
        if self.follow {
            containerd_config::next_step(&self.at.root)?;
            if let Some(copy) = &copy {
                put(copy).map_err(|error| unreadable(&copy.path, &error))?;
            }
            return self.keep_following(&nodes, session);
        }
        if is_direct {
            offers = Survey::of(&nodes, session)?.offers;
        }
        let mirrored = merged(&[self.private.clone(), offers].concat(), &nodes, self.fallback);
        if self.check {
            let others = mirrored.iter().map(|one| one.registry.as_str());
            let all = Vec::from_iter(others.chain(nodes.iter().map(Node::host)));
            return check::run(session, (self.at.runtime, &self.pull_command), &nodes, &all);
        }
        if mirrored.is_empty() && !self.own_images {
            return Err(nothing_to_mirror("; or --own-images"));
        }
        let is_containerd = self.at.runtime == Runtime::Containerd;
        let then = if is_containerd { containerd_config::next_step(&self.at.root)? } else { self.at.runtime.then() };
        if matches!(self.at.runtime, Runtime::K3s | Runtime::Rke2) && mirrored.iter().any(|one| !one.falls_back) {
            let name = if self.at.runtime == Runtime::K3s { "k3s" } else { "RKE2" };
            session.terminal.warn(&format!(
                "start {name} with --disable-default-registry-endpoint, or it pulls what this node refuses"
            ));
        }
        let mut notes = Vec::new();
        let files = self.at.files(&nodes, &mirrored, &mut notes)?;
        notes.iter().for_each(|note| session.terminal.warn(&crate::plain::line(note)));
        write(session, copy.into_iter().chain(files), then)
    }

    /// Rejects flags that do not go together.
    fn check_flags(&self) -> Result<(), Failure> {
        if self.at.runtime != Runtime::Containerd && (self.follow || !self.private.is_empty()) {
            return Err(Failure::new(Code::Usage, "--follow and --private work only with containerd"));
        }
        let is_essential = |one: &&Mirrored| self.essential.iter().any(|image| image.home.registry == one.registry);
        if let Some(one) = self.private.iter().find(is_essential).filter(|_| self.fallback != Some(true)) {
            let cause = format!("{} needs a fallback for an essential image, and would see pull secrets", one.registry);
            return Err(Failure::new(Code::Usage, cause).next("take that image from another registry, or --fallback"));
        }
        Ok(())
    }

    /// Returns the default of `--node`.
    fn url(&self, session: &mut Session<'_>) -> Result<String, Failure> {
        match session.place()? {
            Place::There(server) => url_of(&server, session.global),
            Place::Here(data) => {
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
        }
    }
}

/// Connects to the node, anonymously if possible, so that setting up a machine needs no password.
fn asked(session: &Session<'_>) -> Result<Connection, Failure> {
    let global = session.global;
    match session.server() {
        Some(url) if global.user.is_none() && global.password_file.is_none() => {
            Connection::anonymous(&url_of(&url, global)?, global.ca.as_deref())
        }
        Some(_) | None => session.connection(),
    }
}

/// The nodes at these addresses, each once.
fn nodes_at(addresses: &[String], is_direct: bool, session: &Session<'_>) -> Result<Vec<Node>, Failure> {
    let ca = session.global.ca.as_deref().map(certificates).transpose()?;
    let mut nodes = Vec::new();
    for address in addresses {
        // A URL is taken as it is: behind a proxy it may have a path.
        let url = if address.contains("://") { address.clone() } else { url_of(address, session.global)? };
        let node = Node { url, ca: ca.clone(), is_direct };
        if !nodes.contains(&node) {
            nodes.push(node);
        }
    }
    Ok(nodes)
}

fn nothing_to_mirror(more_advice: &str) -> Failure {
    Failure::new(Code::NotFound, "no public project of this node caches a public upstream").next(format!(
        "portolan upstream create --preset dockerhub --public, then portolan project create hub --public --upstream \
         dockerhub{more_advice}"
    ))
}

/// Fails with the first failure, and the causes of the others as its details.
fn all_succeeded(failures: Vec<Failure>) -> Result<(), Failure> {
    let mut failures = failures.into_iter();
    let Some(mut first) = failures.next() else { return Ok(()) };
    first.details.extend(failures.map(|failure| failure.cause));
    Err(first)
}

/// Restores the originals, and returns the affected files. One that fails does not stop the others.
fn take_all_back(mut paths: Vec<PathBuf>) -> Result<Vec<PathBuf>, Failure> {
    let mut failures = Vec::new();
    paths.retain(|path| take_back(path).map_err(|error| failures.push(unreadable(path, &error))) == Ok(true));
    all_succeeded(failures).map(|()| paths)
}

/// A clean copy of `--ca`. A file with a private key is refused, because it is probably not the CA's.
fn certificates(path: &Path) -> Result<Written, Failure> {
    let refused = |why: String| {
        let cause = format!("{} must hold PEM certificates and no private key: {why}", path.display());
        Failure::new(Code::Usage, cause).next("portolan mesh ca > ca.crt")
    };
    let text = pem::read(path).map_err(|error| unreadable(path, &error))?;
    if pem::blocks(&text).any(|block| block.is_private_key()) {
        return Err(refused("it holds a key".into()));
    }
    let text = pem::clean_copy(text.as_bytes()).map_err(|error| refused(error.to_string()))?;
    Ok(Written { path: path.to_owned(), text })
}

/// The note about earlier mirrors that would lead around the node.
fn without_fallback(registry: &str, place: impl std::fmt::Display) -> String {
    format!("{registry} has no fallback, so its mirrors in {place} are no longer asked: --fallback keeps them")
}

fn wrong(path: &Path, cause: &str) -> Failure {
    Failure::new(Code::Conflict, format!("{} can't be changed: {cause}", path.display()))
}

/// Reads an address that this machine's running node has written.
fn told(data: &Path, file: &str) -> Result<String, Failure> {
    let path = data.join(file);
    let text = text::read(&path, MAX_SETTINGS).map_err(|error| {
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

impl Where {
    /// The files to write. `notes` gets the earlier settings that they do not carry over.
    fn files(&self, nodes: &[Node], mirrored: &[Mirrored], notes: &mut Vec<String>) -> Result<Vec<Written>, Failure> {
        Ok(match self.runtime {
            Runtime::Containerd => {
                notes.extend(containerd::left_out(&self.containerd_hosts(), mirrored));
                containerd::files(&self.containerd_hosts(), nodes, mirrored).into_iter().collect::<Result<_, _>>()?
            }
            Runtime::Podman | Runtime::Crio => {
                let authorities = nodes.iter().filter_map(|node| {
                    // podman falls back to Docker's directory for a host, and a new one of its own would hide the files there.
                    let has = |hosts: &str| self.root.join(hosts).join(node.host()).is_dir();
                    let hosts = if has(DOCKER_HOSTS) && !has(PODMAN_HOSTS) { DOCKER_HOSTS } else { PODMAN_HOSTS };
                    self.ca_copy(hosts, PODMAN_CA, node)
                });
                let signatures = podman::signatures(&self.root, nodes, mirrored, notes)?;
                authorities.chain(signatures).chain([podman::registries(&self.root, nodes, mirrored, notes)?]).collect()
            }
            Runtime::K3s | Runtime::Rke2 => vec![self.k3s(nodes, mirrored, notes)?],
            Runtime::Docker => docker::classic_files(&Daemon::of(&self.root), nodes)?,
        })
    }

    /// Docker and podman trust every `*.crt` in the directory of a host.
    fn ca_copy(&self, hosts: &str, name: &str, node: &Node) -> Option<Written> {
        let ca = node.ca.as_ref()?;
        Some(Written { path: self.root.join(hosts).join(node.host()).join(name), text: ca.text.clone() })
    }

    fn containerd_hosts(&self) -> PathBuf {
        self.root.join(CONTAINERD_HOSTS)
    }

    /// k3s has one file for all registries.
    fn k3s(&self, nodes: &[Node], mirrored: &[Mirrored], notes: &mut Vec<String>) -> Result<Written, Failure> {
        let path = self.root.join(if self.runtime == Runtime::K3s { K3S } else { RKE2 });
        let text = standing_without_ours(&path).map_err(|error| unreadable(&path, &error))?;
        let text = text.unwrap_or_else(|| format!("{OURS}\n"));
        let text = k3s::with_nodes(&text, nodes, mirrored, notes).map_err(|cause| wrong(&path, &cause))?;
        Ok(Written { path, text })
    }

    /// Reverts what `setup` wrote, and returns the affected files.
    fn remove(&self) -> Result<Vec<PathBuf>, Failure> {
        let settings = self.written().map_err(|error| unreadable(&self.root, &error))?;
        let restored = take_all_back(settings.clone())?;
        Ok([restored, take_all_back(self.unused_cas(&settings))?].concat())
    }

    /// Files that `setup` may have written.
    fn written(&self) -> io::Result<Vec<PathBuf>> {
        Ok(match self.runtime {
            Runtime::Docker => {
                let Daemon { settings, hosts, .. } = Daemon::of(&self.root);
                [vec![settings], of_each_host(&hosts, "hosts.toml")?, of_each_host(&hosts, DOCKER_CA)?].concat()
            }
            Runtime::K3s => vec![self.root.join(K3S)],
            Runtime::Rke2 => vec![self.root.join(RKE2)],
            Runtime::Podman | Runtime::Crio => [
                vec![self.root.join(REGISTRIES), self.root.join(SIGNATURES)],
                of_each_host(&self.root.join(PODMAN_HOSTS), PODMAN_CA)?,
                of_each_host(&self.root.join(DOCKER_HOSTS), PODMAN_CA)?,
            ]
            .concat(),
            Runtime::Containerd => of_each_host(&self.root.join(CONTAINERD_HOSTS), "hosts.toml")?,
        })
    }
}

fn of_each_host(hosts: &Path, name: &str) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(hosts) {
        Ok(entries) => entries.map(|entry| Ok(entry?.path().join(name))).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}
