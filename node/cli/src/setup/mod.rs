//! `portolan init` and `portolan join`: set up this machine's node, and wait until it serves.

mod request;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_types::fleet::RenameSiteReq;
use api_types::node::NodeStatus;
use api_types::sites::{MeshOverview, NamedSite};
use base::config::HostPattern;
use bytes::Bytes;
use clap::Args;
use http::{Method, StatusCode};
use serde_json::json;

use crate::connection::{Connection, SHORT, read_bounded};
use crate::discovery::Place;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::mesh::overview;
use crate::plain::line;
use crate::transport::API;
use crate::{Session, service, status};
pub use request::{SETUP_SOCKET, SetupReply, SetupRequest};

/// The time for a node to stop and start, and for a new site to connect.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(100);

/// Set up this machine as the first site of a mesh, with HTTPS. Starts the service if it is installed.
#[derive(Debug, Args)]
pub(super) struct Init {
    /// Name of this site.
    name: String,
    /// DNS name or IP address at which clients and other sites reach this machine. Can be repeated.
    #[arg(long = "address", value_name = "HOST", required = true, value_parser = host)]
    hosts: Vec<String>,
    /// Port for HTTPS. Default: 443, or the present port if the node can't have that.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Port for other sites, UDP and TCP. Default: 7420.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    mesh_port: Option<u16>,
    /// A file with the cosign public keys that sign releases. The node then upgrades itself through the mesh.
    #[arg(long, value_name = "FILE", value_parser = release_keys)]
    upgrade_keys: Option<String>,
}

/// Set up this machine as a site of a mesh. Starts the service if it is installed.
#[derive(Debug, Args)]
pub(super) struct Join {
    /// The token from `portolan mesh invite` or `portolan mesh enrol`, or - for stdin.
    token: String,
    /// For a hub or an authority: DNS name or IP address at which other sites reach this machine. Can be repeated.
    #[arg(long = "address", value_name = "HOST", value_parser = host)]
    hosts: Vec<String>,
    /// Port for HTTPS, if the invitation has --https. Default: 443, or the present port if the node can't have that.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Port for other sites, UDP and TCP. Default: 7420.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    mesh_port: Option<u16>,
    /// A file with the cosign public keys that sign releases. The node then upgrades itself through the mesh.
    #[arg(long, value_name = "FILE", value_parser = release_keys)]
    upgrade_keys: Option<String>,
    /// Migrate this node's images and projects into the mesh. Without this, a node that has any is refused.
    #[arg(long)]
    with_data: bool,
}

/// Parses one host, without a port.
pub(crate) fn host(text: &str) -> Result<String, &'static str> {
    let host = text.trim_matches(['[', ']']).parse::<HostPattern>().ok().filter(|_| !text.contains('/'));
    host.map(|host| host.to_string()).ok_or("write a DNS name or an IP address, without a scheme or a port")
}

/// Reads a file of public keys.
fn release_keys(path: &str) -> Result<String, String> {
    upgrade::release_keys(path).map(|(_, text)| text)
}

/// This machine's running node.
struct LocalNode {
    data: PathBuf,
    connection: Connection,
}

impl LocalNode {
    fn at(data: PathBuf) -> Result<Self, Failure> {
        Ok(Self { connection: Connection::local(&data)?, data })
    }

    /// Runs `change` on the node. If it fails, a service that was started for it is put back as it was.
    fn change<T>(
        session: &mut Session<'_>,
        change: impl FnOnce(&mut Session<'_>, &Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        session.local_only()?;
        let found = match session.near() {
            Ok(Place::Here(data)) => Some(Self::at(data)?),
            Err(failure) if failure.code != Code::Unreachable && failure.code != Code::Usage => return Err(failure),
            Ok(Place::There(_)) | Err(_) => None,
        };
        let is_service = found.as_ref().is_none_or(|node| service::data_directories().contains(&node.data));
        match found {
            Some(node) if node.probe("/livez") => return change(session, &node),
            _ if is_service && service::is_installed() => {}
            _ => {
                let next = "start one with portolan serve, and repeat this command in the same folder";
                return Err(Failure::new(Code::Unreachable, "no node runs on this machine").next(next));
            }
        }
        session.terminal.progress("starting the service portolan");
        let (unstarted, undo) = (service::Unstarted::service(), service::start()?);
        let running = || service::data_directories().into_iter().flat_map(Self::at).find(|it| it.probe("/livez"));
        let Some(node) = until(session, running) else {
            undo();
            return Err(late("the service did not start, or waits for its disk"));
        };
        change(session, &node).inspect_err(|_| {
            // The token may be spent although the command has failed.
            let is_alone = overview(&node.connection).is_ok_and(|mesh| !mesh.typed.has_other_sites());
            if let (true, Some(unstarted)) = (undo() && is_alone, unstarted) {
                unstarted.restore();
            }
        })
    }

    fn probe(&self, path: &str) -> bool {
        self.connection.ask(Method::GET, path, Bytes::new(), SHORT).is_ok_and(|it| it.status == StatusCode::OK)
    }

    /// Sends a request, and waits for the restart that it causes. Returns whether there was one.
    fn apply(&self, session: &mut Session<'_>, request: &SetupRequest) -> Result<bool, Failure> {
        let started = status::ask(&self.connection)?.started;
        let restarts = request.send(&self.data, &mut |text| session.terminal.instruct(&line(text)))?;
        if restarts {
            session.terminal.progress("the node starts again with its new setup");
            // A connection of the stopping process would still answer.
            let is_new = || status::ask(&Connection::local(&self.data).ok()?).ok().filter(|it| it.started != started);
            if until(session, is_new).is_none() {
                session.terminal.warn("the node has not started again yet: see its log, or journalctl -u portolan");
            }
        }
        Ok(restarts)
    }

    /// Waits until the node is ready, connected and certified. Returns its state, and whether it is all that.
    fn until_serving(
        &self,
        session: &Session<'_>,
        needs_link: bool,
    ) -> Result<(NodeStatus, MeshOverview, bool), Failure> {
        let state = || Ok::<_, Failure>((status::ask(&self.connection)?.typed, overview(&self.connection)?.typed));
        let serves = |(node, mesh): &(NodeStatus, MeshOverview)| {
            let is_certified = mesh
                .https
                .as_ref()
                .is_none_or(|it| it.validity.is_some() && !it.refused && it.missing_names.is_empty());
            is_certified && !node.catching_up && (!needs_link || mesh.agreed.is_some()) && self.probe("/readyz")
        };
        let is_serving = until(session, || state().ok().filter(|it| serves(it) || it.0.out_of_mesh.is_some()));
        let (node, mesh) = is_serving.map_or_else(state, Ok)?;
        let is_serving = serves(&(node.clone(), mesh.clone())) && node.out_of_mesh.is_none();
        Ok((node, mesh, is_serving))
    }

    fn rename(&self, site: &str, name: &str) -> Result<(), Failure> {
        let request = RenameSiteReq { site: site.into(), name: name.into(), force: None };
        self.connection.call::<NamedSite>(&format!("{API}/mesh/site-name"), &request, SHORT).map(drop)
    }
}

fn until<T>(session: &Session<'_>, mut found: impl FnMut() -> Option<T>) -> Option<T> {
    let clock = &session.host.clock;
    let end = clock.monotonic() + TIMEOUT;
    loop {
        match found() {
            None if clock.monotonic() < end => std::thread::sleep(POLL),
            found => return found,
        }
    }
}

fn late(cause: &str) -> Failure {
    Failure::new(Code::Late, cause).next("journalctl -u portolan")
}

/// Prints the state of the site, and the next steps.
fn report(
    session: &mut Session<'_>,
    (node, mesh, is_serving): &(NodeStatus, MeshOverview, bool),
    mut steps: Vec<(&str, String)>,
) -> Result<Exit, Failure> {
    let (site, url) = (line(&mesh.site), line(node.client_url.as_deref().unwrap_or_default()).into_owned());
    let mut text = match (is_serving, &node.out_of_mesh) {
        (true, _) => format!("{site} serves {url}\n"),
        (false, Some(cause)) => format!("{site} is set up, but not connected: {}\n", line(cause)),
        (false, None) => format!("{site} is set up, but does not serve yet: see portolan status\n"),
    };
    let is_mesh_ca = mesh.https.as_ref().is_some_and(|https| https.source == "mesh");
    let fingerprint = mesh.ca.as_deref().filter(|_| is_mesh_ca).map(crate::mirror::ca_fingerprint);
    if let Some(fingerprint) = &fingerprint {
        let host = url.trim_start_matches("https://");
        steps.push(("For Docker on this machine", "portolan mirror setup docker".into()));
        steps.push((
            "For Docker on another",
            format!("portolan mirror setup docker --server {host} --ca-fingerprint {fingerprint}"),
        ));
    } else if mesh.https.is_none() && mesh.has_other_sites() {
        let label = format!("portolan mesh label {site} https=HOST");
        steps.push(("For HTTPS, run this at an authority, and then repeat the join here", label));
    }
    text.extend(steps.iter().map(|(purpose, command)| format!("\n{purpose}:\n  {command}\n")));
    let data = json!({ "site": mesh.site, "url": url, "serving": is_serving, "ca_fingerprint": fingerprint });
    session.terminal.answer(&text, &data)?;
    Ok(if *is_serving { Exit::Ok } else { Exit::Degraded })
}

impl Init {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let request = SetupRequest {
            mesh_hosts: self.hosts.clone(),
            mesh_port: self.mesh_port,
            https_hosts: self.hosts.clone(),
            https_port: self.port,
            upgrade_keys: self.upgrade_keys.clone(),
            ..SetupRequest::default()
        };
        let state = LocalNode::change(session, |session, node| {
            let mesh = overview(&node.connection)?.typed;
            let is_renamed = mesh.site != self.name;
            if is_renamed && mesh.has_other_sites() {
                let cause = format!("this node is already the site {} of a mesh", line(&mesh.site));
                return Err(Failure::new(Code::Conflict, cause).next("the same command with that name"));
            } else if is_renamed {
                node.rename(&mesh.site, &self.name)?;
            }
            let undo = |_: &Failure| drop(is_renamed.then(|| node.rename(&self.name, &mesh.site)));
            node.apply(session, &request).inspect_err(undo)?;
            node.until_serving(session, false)
        })?;
        let steps = [
            ("To set the administrator's password", "portolan user passwd admin".into()),
            ("To add a site", "portolan mesh invite NAME --https HOST".into()),
        ];
        report(session, &state, steps.into())
    }
}

impl Join {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let token =
            if self.token == "-" { read_bounded(std::io::stdin(), Path::new("-"))? } else { self.token.clone() };
        token.parse::<site::invitation::InvitationToken>().map_err(|it| Failure::new(Code::Usage, it.to_string()))?;
        let (token, https_port, with_data) = (Some(token), self.port, self.with_data);
        let request = SetupRequest {
            token,
            mesh_hosts: self.hosts.clone(),
            mesh_port: self.mesh_port,
            https_port,
            with_data,
            upgrade_keys: self.upgrade_keys.clone(),
            ..SetupRequest::default()
        };
        let node = LocalNode::change(session, |session, node| {
            node.apply(session, &request)?;
            LocalNode::at(node.data.clone())
        })?;
        let state = node.until_serving(session, true)?;
        let steps = with_data
            .then(|| ("Its images return as they are migrated. To follow that", "portolan mesh migration".into()));
        report(session, &state, steps.into_iter().collect())
    }
}

/// Opens the mesh port of this machine's node for its first invitation, at the addresses that the token will have.
pub(crate) fn open_mesh_port(session: &mut Session<'_>, addresses: &[SocketAddr]) -> Result<(), Failure> {
    let (Some(first), Place::Here(data), None) = (addresses.first(), session.place()?, &session.global.site) else {
        return Ok(());
    };
    let node = LocalNode::at(data)?;
    let is_closed = |mesh: &MeshOverview| !mesh.takes_part && !mesh.has_other_sites();
    if session.global.user.is_none() && overview(&node.connection).is_ok_and(|mesh| is_closed(&mesh)) {
        let same_port = addresses.iter().filter(|it| it.port() == first.port());
        let mesh_hosts = same_port.map(|it| it.ip().to_string()).collect();
        node.apply(session, &SetupRequest { mesh_hosts, mesh_port: Some(first.port()), ..SetupRequest::default() })?;
    }
    Ok(())
}
