//! `portolan mirror setup --follow`: keeps containerd's files equal to what the nodes offer.
//!
//! While no node answers, the files stay. The one exception is the registry of an essential image, which has a fallback
//! unless a node has just served that image.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request};
use model::ImageName;

use super::backups::{Written, is_edited, is_ours, put};
use super::registries::{Mirrored, merged, offered_by};
use super::{Node, Runtime, Setup, asked, containerd, listed};
use crate::connection::{Connection, destination, unreadable};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::kubernetes::Cluster;
use crate::transport::segment;
use crate::{Session, repeat};

/// The last line of the files that a follower removes when they are no longer wanted.
const FOLLOWED: &str = "# Kept up to date by `portolan mirror setup --follow`.\n";

/// The time after which a node counts as offline.
const PROBE: Duration = Duration::from_secs(5);

/// An image without which the node can't start.
#[derive(Clone, Debug)]
pub(super) struct Essential {
    name: String,
    pub(super) home: Mirrored,
    /// The path and query of its manifest at a mirror.
    manifest: String,
}

impl Essential {
    /// Parses a name as a pod has it.
    pub(super) fn parse(name: &str) -> Result<Self, &'static str> {
        const FORM: &str = "write REGISTRY/REPOSITORY:TAG";
        let ImageName { registry, repository, reference } = ImageName::split(name);
        repository.parse::<protocol::RepositoryName>().map_err(|_| FORM)?;
        let home = Mirrored::named(registry).ok_or(FORM)?;
        let manifest = format!("/v2/{repository}/manifests/{reference}?ns={}", segment(&home.registry));
        Ok(Self { name: name.into(), home, manifest })
    }

    fn is_served_by(&self, node: &Connection) -> bool {
        let request = Request::head(&self.manifest);
        node.run(node.exchange(request, Bytes::new(), PROBE)).is_ok_and(|answer| answer.status().is_success())
    }
}

/// The answers of the nodes, of which at least one is online.
pub(super) struct Survey {
    pub(super) offers: Vec<Mirrored>,
    online: Vec<Connection>,
    /// The URLs of the others.
    offline: Vec<String>,
}

impl Survey {
    /// Asks the server of the command line if there is one, and otherwise each node.
    pub(super) fn of(nodes: &[Node], session: &Session<'_>) -> Result<Self, Failure> {
        let ask = |node: Connection| {
            // A site that still waits for its mesh's records would list no caches.
            let answer = node.ask(Method::GET, "/v2/", Bytes::new(), PROBE)?;
            if answer.status.is_server_error() {
                return Err(node.refusal(&answer));
            }
            offered_by(&node).map(|offers| (node, offers))
        };
        if session.server().is_some() {
            let (node, offers) = ask(asked(session)?)?;
            return Ok(Self { offers, online: vec![node], offline: Vec::new() });
        }
        let mut survey = Self { offers: Vec::new(), online: Vec::new(), offline: Vec::new() };
        let mut details = Vec::new();
        for Node { url, .. } in nodes {
            match Connection::anonymous(url, session.global.ca.as_deref()).and_then(ask) {
                Ok((node, offers)) => {
                    survey.online.push(node);
                    survey.offers.extend(offers);
                }
                Err(failure) => {
                    survey.offline.push(url.clone());
                    details.push(failure.cause);
                }
            }
        }
        if survey.online.is_empty() {
            return Err(Failure { details, ..Failure::new(Code::Unreachable, "no node answers, so the files stay") });
        }
        Ok(survey)
    }
}

impl Setup {
    pub(super) fn keep_following(&self, nodes: &[Node], session: &mut Session<'_>) -> Result<Exit, Failure> {
        if session.server().is_none() {
            nodes.iter().try_for_each(|node| destination(&node.url).map(drop))?;
        }
        // The file outlives a container.
        drop(self.ready_file.as_ref().map(fs::remove_file));
        repeat::until_stopped(session, self.interval, |session| {
            let survey = match Survey::of(nodes, session) {
                Ok(survey) => survey,
                Err(failure) => return self.open_essential(nodes).and(Err(failure)),
            };
            let outcome = self.round(nodes, &survey);
            match &self.ready_file {
                Some(path) if outcome.is_ok() => fs::write(path, "").map_err(|error| unreadable(path, &error))?,
                Some(path) => drop(fs::remove_file(path)),
                None => {}
            }
            outcome
        })?;
        let opened = self.open_essential(nodes);
        if let Some(name) = &self.daemon_set
            && Cluster::of_this_pod()?.is_daemon_set_deleted(name)?
        {
            let mut gone = self.remove_except(&[], nodes)?;
            let settings = self.at.written().map_err(|error| unreadable(&self.at.root, &error))?;
            gone.extend(super::take_all_back(self.at.unused_cas(&settings))?);
            return session
                .done_in_lines(&listed(&gone, Runtime::Containerd.then()), &serde_json::json!({ "removed": gone }));
        }
        opened.map(|()| Exit::Ok)
    }

    /// Writes and removes files. One that fails does not stop the others.
    fn round(&self, nodes: &[Node], survey: &Survey) -> Result<Vec<String>, Failure> {
        // containerd waits for a machine that is off at every request.
        let mut nodes = nodes.to_vec();
        nodes.sort_by_key(|node| survey.offline.contains(&node.url));
        let mut lines: Vec<_> =
            survey.offline.iter().map(|url| format!("{url} is offline and is tried last")).collect();
        let mut all = merged(&[&self.private[..], &survey.offers[..]].concat(), &nodes, self.fallback);
        for one in &mut all {
            let mut essential = self.essential.iter().filter(|image| image.home.registry == one.registry);
            let state = if one.falls_back {
                "with a fallback".to_owned()
            } else if let Some(image) = essential.find(|it| !survey.online.iter().any(|node| it.is_served_by(node))) {
                one.falls_back = true;
                format!("with a fallback that BYPASSES ITS GATES, because the node does not serve {}", image.name)
            } else {
                "without a fallback".to_owned()
            };
            lines.push(format!("{}: mirrored {state}", one.registry));
        }
        lines.extend(containerd::left_out(&self.at.containerd_hosts(), &all));
        let files = containerd::files(&self.at.containerd_hosts(), &nodes, &all);
        let mut failures: Vec<_> = files.into_iter().filter_map(|file| file.and_then(write).err()).collect();
        let hosts = all.iter().map(|one| one.registry.as_str()).chain(nodes.iter().map(Node::host));
        let wanted: Vec<_> = hosts.map(|host| containerd::path(&self.at.containerd_hosts(), host)).collect();
        failures.extend(self.remove_except(&wanted, &nodes).err());
        super::all_succeeded(failures).map(|()| lines)
    }

    /// Gives the registries of the essential images their fallback. It needs no node and no earlier round.
    fn open_essential(&self, nodes: &[Node]) -> Result<(), Failure> {
        for Essential { home, .. } in &self.essential {
            let path = containerd::path(&self.at.containerd_hosts(), &home.registry);
            if is_ours(&path) && fs::read_to_string(&path).is_ok_and(|text| !containerd::falls_back(&text)) {
                write(containerd::mirror(&self.at.containerd_hosts(), nodes, home)?)?;
            }
        }
        Ok(())
    }

    /// Takes back the files of a follower, and those that `setup` wrote for these nodes.
    fn remove_except(&self, wanted: &[PathBuf], nodes: &[Node]) -> Result<Vec<PathBuf>, Failure> {
        // The directory of one host may be a link to that of another.
        let wanted: Vec<_> = wanted.iter().filter_map(|path| path.canonicalize().ok()).collect();
        let names_a_node = |text: &str| nodes.iter().any(|node| text.contains(&format!("{:?}", node.url)));
        let mut paths = self.at.written().map_err(|error| unreadable(&self.at.root, &error))?;
        paths.retain(|path| {
            path.canonicalize().is_ok_and(|path| !wanted.contains(&path))
                && fs::read_to_string(path).is_ok_and(|text| text.contains(FOLLOWED) || names_a_node(&text))
        });
        super::take_all_back(paths)
    }
}

fn write(Written { path, text }: Written) -> Result<(), Failure> {
    if is_edited(&path) {
        return Err(super::wrong(&path, "it was edited after setup").next("undo the edit, or delete the file"));
    }
    let file = Written { path, text: text + FOLLOWED };
    put(&file).map_err(|error| unreadable(&file.path, &error))
}

/// Runs `portolan mirror ready`.
pub(super) fn ready(file: &Path) -> Result<Exit, Failure> {
    let cause = "this machine's mirror files are not set up: see the output of `mirror setup --follow`";
    if file.exists() { Ok(Exit::Ok) } else { Err(Failure::new(Code::NotFound, cause)) }
}
