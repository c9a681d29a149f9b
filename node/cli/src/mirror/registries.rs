//! The registries for which a node stands in: its public caches, its aliases, and the private caches that the user names.

use api_types::project::Project;
use api_types::system::GeneralInfo;
use model::{namespace_of, origin};
use protocol::ProjectName;

use super::Node;
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::transport::API;

/// A registry whose images a runtime pulls from the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mirrored {
    /// Its name in runtimes: `docker.io`.
    pub(super) registry: String,
    /// Its own URL.
    pub(super) server: String,
    /// Whether the runtime may ask `server` after the node.
    pub(super) falls_back: bool,
    pub(super) source: Source,
}

/// The place of a registry's images in the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The public proxy project of this name.
    Cache(String),
    /// A proxy project that the node chooses after a log-in.
    PrivateCache,
    /// The mesh's own projects.
    Alias,
}

impl Mirrored {
    /// Checks a registry's URL, whose host goes into paths and settings of this machine.
    fn new(url: &str, source: Source, falls_back: bool) -> Option<Self> {
        let url = origin(url).ok().filter(|url| !namespace_of(url).starts_with(['.', '_', '*']))?;
        let registry = namespace_of(&url).to_owned();
        let server = if registry == "docker.io" { "https://registry-1.docker.io".into() } else { url };
        Some(Self { registry, server, falls_back, source })
    }

    /// Parses the value of `--private`. A fallback would show the pod's secret to that registry.
    pub(super) fn private(host: &str) -> Result<Self, &'static str> {
        Self::new(&format!("https://{host}"), Source::PrivateCache, false).ok_or("write HOST or HOST:PORT")
    }

    /// A registry that is known only by its name, with a fallback.
    pub(super) fn named(host: &str) -> Option<Self> {
        Self::new(&format!("https://{host}"), Source::Alias, true)
    }

    /// The prefix of its images at a node, for runtimes that do not send `ns`.
    pub(super) fn location(&self, node: &Node) -> String {
        match &self.source {
            Source::Cache(project) => format!("{}/{project}", node.host()),
            Source::PrivateCache | Source::Alias => node.host().to_owned(),
        }
    }
}

/// Asks a node for its aliases and public caches, in the order in which it resolves `ns`.
pub(super) fn offered_by(node: &Connection) -> Result<Vec<Mirrored>, Failure> {
    let invalid =
        |name: &str| Failure::new(Code::Unexpected, format!("the node's mirror of {name:?} has an invalid name"));
    let mut all = Vec::new();
    for alias in &node.read::<GeneralInfo>(&format!("{API}/systeminfo"))?.aliases {
        all.push(Mirrored::named(alias).ok_or_else(|| invalid(alias))?);
    }
    for project in &node.read_all::<Project>(&format!("{API}/projects?public=true"))? {
        let Some(url) = project.mirror_of.as_deref().filter(|url| !url.is_empty()) else { continue };
        let cache = Mirrored::new(url, Source::Cache(project.name.clone()), project.gated != Some(true));
        all.push(cache.filter(|_| project.name.parse::<ProjectName>().is_ok()).ok_or_else(|| invalid(url))?);
    }
    Ok(all)
}

/// Keeps the first entry of each registry, and none for the nodes' own hosts. Unless `fallback` decides, a registry falls
/// back only if all of its entries do: one site may know of a gate before the others.
pub(super) fn merged(offers: &[Mirrored], nodes: &[Node], fallback: Option<bool>) -> Vec<Mirrored> {
    let mut all: Vec<Mirrored> = Vec::new();
    for offer in offers.iter().filter(|offer| nodes.iter().all(|node| node.host() != offer.registry)) {
        let falls_back = fallback.unwrap_or(offer.falls_back);
        match all.iter_mut().find(|one| one.registry == offer.registry) {
            Some(first) => first.falls_back &= falls_back,
            None => all.push(Mirrored { falls_back, ..offer.clone() }),
        }
    }
    all
}
