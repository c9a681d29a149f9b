//! `mirror setup docker`. The containerd image store gets `hosts.toml` files, as containerd does. The classic store has
//! mirrors only for Docker Hub, in `daemon.json`, and needs the node's listener for mirrors.

use std::path::Path;

use serde_json::{Value, json};

use super::backups::{Written, is_ours, standing_without_ours};
use super::docker_daemon::Daemon;
use super::registries::{Mirrored, merged, offered_by};
use super::{
    DOCKER_CA, MIRROR_ADDRESS, Node, Runtime, Setup, asked, check, containerd, nodes_at, nothing_to_mirror,
    take_all_back, told, write, wrong,
};
use crate::Session;
use crate::connection::unreadable;
use crate::discovery::Place;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::plain::line;

/// The only registry for which the classic store asks a mirror.
const DOCKER_HUB: &str = "docker.io";

pub(super) const AT_NEXT_PULL: &str = "Docker reads this at the next pull";

const CLASSIC_STORE: &str = "unless Docker is at least 28 and has the containerd image store, it asks the node only for \
                             Docker Hub, and goes there itself for what the node refuses";

const NO_CACHE: &str = "the names of other registries do not lead to the node: Docker needs version 28 and the containerd \
                        image store for that, or for Docker Hub alone the node's mirror.listen";

const NOT_ASKED: &str = "Docker does not answer, so its image store and its flags are known only from its files: \
                         run this command again once it runs";

/// Nodes, and the registries for which they stand in.
type Offered = (Vec<Node>, Vec<Mirrored>);

impl Setup {
    /// `own` is the address of this machine's node, and `ca` the mesh's CA.
    pub(super) fn set_up_docker(
        &self,
        session: &mut Session<'_>,
        own: Option<String>,
        ca: Option<String>,
    ) -> Result<Exit, Failure> {
        let daemon = Daemon::of(&self.at.root);
        if daemon.is_silent && !self.check {
            session.terminal.warn(NOT_ASKED);
        }
        if daemon.reads_hosts
            && let Some((nodes, offers)) = self.main_listeners(session, own.clone())?
        {
            return self.with_hosts_files(session, &daemon, &Self::as_docker_names(nodes, ca), &offers);
        }
        if self.fallback == Some(false) {
            return Err(Failure::new(Code::Usage, CLASSIC_STORE)
                .next("switch to that store, block Docker Hub in the firewall, or pull by the node's name"));
        }
        let names_own = self.node.is_empty() || self.ca_fingerprint.is_some();
        let own = Vec::from_iter(own.or_else(|| session.server()).filter(|_| names_own));
        let own = Self::as_docker_names(nodes_at(&own, false, session)?, ca);
        let mirrors =
            if self.node.is_empty() { mirror_listener(session).map(|url| vec![url]) } else { Ok(self.node.clone()) };
        let mirrors = mirrors.and_then(|urls| nodes_at(&urls, false, session));
        if self.check {
            let mirrors = if own.is_empty() { mirrors? } else { mirrors.unwrap_or_default() };
            let names = Vec::from_iter(own.iter().map(Node::host).chain(mirrors.first().map(|_| DOCKER_HUB)));
            return check::run(
                session,
                (Runtime::Docker, &self.pull_command),
                &[own.clone(), mirrors].concat(),
                &names,
            );
        }
        let mut files = ca_copies(&daemon, &own);
        let then = match mirrors {
            Ok(mirrors) => {
                files.extend(classic_files(&daemon, &mirrors)?);
                session.terminal.warn(CLASSIC_STORE);
                daemon.reload_advice()
            }
            Err(failure) if files.is_empty() => return Err(failure),
            Err(_) if daemon.reads_hosts => can_pull(&own),
            Err(_) => {
                session.terminal.warn(NO_CACHE);
                can_pull(&own)
            }
        };
        write(session, files.into_iter(), &then)
    }

    /// The nodes with their caches; `None` if `--node` names only listeners for mirrors, which tell of none.
    fn main_listeners(&self, session: &mut Session<'_>, own: Option<String>) -> Result<Option<Offered>, Failure> {
        if self.node.is_empty() {
            let url = own.map_or_else(|| self.url(session), Ok)?;
            return Ok(Some((nodes_at(&[url], false, session)?, offered_by(&asked(session)?)?)));
        }
        let nodes = nodes_at(&self.node, self.node.len() > 1, session)?;
        let answers = Vec::from_iter(nodes.iter().filter_map(|node| offered_by(&check::connect(node).ok()?).ok()));
        Ok((!answers.is_empty()).then(|| (nodes, answers.concat())))
    }

    fn with_hosts_files(
        &self,
        session: &mut Session<'_>,
        daemon: &Daemon,
        nodes: &[Node],
        offers: &[Mirrored],
    ) -> Result<Exit, Failure> {
        let mirrored = merged(offers, nodes, self.fallback);
        if self.check {
            let names =
                Vec::from_iter(mirrored.iter().map(|one| one.registry.as_str()).chain(nodes.iter().map(Node::host)));
            return check::run(session, (Runtime::Docker, &self.pull_command), nodes, &names);
        }
        daemon.check_reach(nodes)?;
        let mut files = ca_copies(daemon, nodes);
        if mirrored.is_empty() && files.is_empty() && !self.own_images {
            return Err(nothing_to_mirror(""));
        }
        for one in &mirrored {
            let mut file = containerd::mirror(&daemon.hosts, nodes, one)?;
            // Docker also pushes by this file. And it would put its own mirrors before a single host.
            if !one.falls_back {
                file.text += &format!("\n[host.{:?}]\n  capabilities = [\"push\"]\n", one.server);
            }
            files.push(file);
        }
        containerd::left_out(&daemon.hosts, &mirrored).iter().for_each(|note| session.terminal.warn(&line(note)));
        let mut then = if mirrored.is_empty() { can_pull(nodes) } else { AT_NEXT_PULL.to_owned() };
        if mirrored.iter().any(|one| one.registry == DOCKER_HUB) {
            if is_ours(&daemon.settings) {
                take_all_back(vec![daemon.settings.clone()])?;
                then = daemon.restart_advice();
            }
            let earlier = Daemon::of(&self.at.root).mirrors.join(", ");
            if !earlier.is_empty() {
                session
                    .terminal
                    .warn(&line(&format!("Docker's own mirrors of Docker Hub are no longer asked: {earlier}")));
            }
        }
        write(session, files.into_iter(), &then)
    }

    /// Gives the nodes the hosts by which Docker can name them, and the copy of the CA in their folders.
    fn as_docker_names(mut nodes: Vec<Node>, ca: Option<String>) -> Vec<Node> {
        for node in &mut nodes {
            // Docker takes a name without a dot or a port for one at Docker Hub.
            if !node.is_plain() && !node.host().contains(['.', ':']) {
                node.url = format!("https://{}:443", node.host());
            }
            let text = ca.clone().or_else(|| node.ca.take().map(|given| given.text)).filter(|_| !node.is_plain());
            node.ca = text.map(|text| Written { path: Path::new("..").join(node.host()).join(DOCKER_CA), text });
        }
        nodes
    }
}

fn can_pull(nodes: &[Node]) -> String {
    format!("Docker can now pull {}/PROJECT/IMAGE", nodes.first().map_or("", Node::host))
}

/// The address of `mirror.listen` at this machine's node.
fn mirror_listener(session: &Session<'_>) -> Result<String, Failure> {
    match session.place()? {
        Place::There(server) => {
            Err(Failure::new(Code::Usage, format!("the Docker daemon needs the address of mirror.listen at {server}"))
                .next("--ca-fingerprint for the node's own images, or --node http://HOST:5005 for Docker Hub"))
        }
        Place::Here(data) => told(&data, MIRROR_ADDRESS).map_err(|failure| {
            if failure.code != Code::NotFound {
                return failure;
            }
            Failure::new(
                Code::Usage,
                "Docker's classic image store needs a listener of its own, and this node has none",
            )
            .next("set mirror.listen = \"127.0.0.1:5005\" and restart the node, or pass --node URL")
        }),
    }
}

/// Docker trusts every `*.crt` in the directory of a host.
fn ca_copies(daemon: &Daemon, nodes: &[Node]) -> Vec<Written> {
    let copy = |node: &Node| {
        let text = node.ca.as_ref().filter(|_| !node.is_plain())?.text.clone();
        Some(Written { path: daemon.hosts.join(node.host()).join(DOCKER_CA), text })
    };
    nodes.iter().filter_map(copy).collect()
}

/// The CAs of the mirrors, and `daemon.json` with its existing settings preserved.
pub(super) fn classic_files(daemon: &Daemon, mirrors: &[Node]) -> Result<Vec<Written>, Failure> {
    daemon.check_reach(mirrors)?;
    let path = daemon.settings.clone();
    let text = standing_without_ours(&path).map_err(|error| unreadable(&path, &error))?;
    // Docker accepts an empty file.
    let text = text.filter(|text| !text.trim().is_empty()).unwrap_or_else(|| "{}".into());
    let text = mirrors.iter().try_rfold(text, |text, node| with_mirror(&text, &node.url));
    let settings = Written { text: text.map_err(|cause| wrong(&path, &cause))?, path };
    daemon.check(&settings)?;
    Ok([ca_copies(daemon, mirrors), vec![settings]].concat())
}

/// The settings of the Docker daemon with one more mirror, asked first.
pub(super) fn with_mirror(text: &str, node: &str) -> Result<String, String> {
    const MIRRORS: &str = "registry-mirrors";
    let mut settings: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let object = settings.as_object_mut().ok_or("the file is not a JSON object")?;
    let mirrors = object.entry(MIRRORS).or_insert_with(|| json!([]));
    let mirrors = mirrors.as_array_mut().ok_or("registry-mirrors is not a list")?;
    mirrors.retain(|mirror| mirror != node);
    mirrors.insert(0, json!(node));
    serde_json::to_string_pretty(&settings).map(|text| format!("{text}\n")).map_err(|error| error.to_string())
}
