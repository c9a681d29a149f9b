//! `portolan mirror setup --check`: has the runtime pull a probe, and asks the nodes whether its request arrived.

use std::io::{Read as _, Seek as _};
use std::process::{Command, Stdio};
use std::time::Duration;

use api_types::system::{PROBE_PREFIX, PROBE_STATUS};
use base::egress::OutboundProxy;
use base::os::outbound::{HttpClient, TrustedRoots};
use bytes::Bytes;
use http::{Method, StatusCode};
use protocol::Digest;
use serde_json::json;

use super::logged_in_check::{EmptyImage, image_of, lacks_login};
use super::{Node, Runtime};
use crate::Session;
use crate::connection::{Connection, SHORT, destination};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::table;
use crate::plain::line;

const REPOSITORY: &str = "library/portolan-probe";
const POLL: Duration = Duration::from_millis(100);

impl Runtime {
    /// The command that pulls as this runtime's containers do. `ctr` does not read the settings for Kubernetes.
    fn pull_command(self) -> String {
        let (crictl, socket) = match self {
            Self::Docker => return "docker pull".into(),
            Self::Podman => return "podman pull".into(),
            Self::Containerd => ("crictl", "containerd/containerd"),
            Self::Crio => ("crictl", "crio/crio"),
            Self::K3s => ("k3s crictl", "k3s/containerd/containerd"),
            Self::Rke2 => ("/var/lib/rancher/rke2/bin/crictl", "k3s/containerd/containerd"),
        };
        format!("{crictl} --runtime-endpoint unix:///run/{socket}.sock --image-endpoint unix:///run/{socket}.sock pull")
    }
}

/// Checks pulls of each registry's names. `command` replaces the runtime's own.
pub(super) fn run(
    session: &mut Session<'_>,
    (runtime, command): (Runtime, &[String]),
    nodes: &[Node],
    registries: &[&str],
) -> Result<Exit, Failure> {
    let own = Vec::from_iter(runtime.pull_command().split(' ').map(String::from));
    let client = runtime.client().filter(|_| command.is_empty());
    let command = if command.is_empty() { &own } else { command };
    let connections = nodes.iter().map(connect).collect::<Result<Vec<_>, _>>()?;
    let (mut rows, mut results, mut exit) = (Vec::new(), Vec::new(), Exit::Ok);
    let mut note = |registry: &str, request: &str, outcome: Result<String, String>| {
        let node = outcome.as_ref().ok();
        let error = outcome.as_ref().err();
        results.push(json!({ "registry": registry, "request": request, "node": node, "error": error }));
        let text = match outcome {
            Ok(at) => format!("reached {at}"),
            Err(error) if lacks_login(&error) => format!("not checked: run docker login {registry} first"),
            Err(error) => {
                exit = Exit::Degraded;
                format!("did not reach the node: {error}")
            }
        };
        rows.push(vec![registry.to_owned(), request.to_owned(), text]);
    };
    for registry in registries {
        session.terminal.progress(&format!("sending probes for {registry}"));
        let digest = new_probe(session);
        note(
            registry,
            "pull",
            probe(session, command, (&format!("{registry}/{REPOSITORY}@{digest}"), &digest), &connections)?,
        );
        let Some(program) = client.filter(|_| nodes.iter().any(|node| node.host() == *registry)) else { continue };
        for (request, verb) in [("private pull", "pull"), ("push", "push")] {
            let digest = new_probe(session);
            let name = image_of(registry, &digest);
            let image = (verb == "push").then(|| EmptyImage::new(program, &name)).transpose();
            if let Err(failure) = &image {
                note(registry, request, Err(failure.cause.clone()));
                continue;
            }
            note(
                registry,
                request,
                probe(session, &[program.to_owned(), verb.to_owned()], (&name, &digest), &connections)?,
            );
        }
    }
    session.terminal.answer(&table(&["REGISTRY", "REQUEST", "RESULT"], &rows), &results)?;
    if exit != Exit::Ok {
        // Docker's next step depends on its store, which `setup` finds out.
        let then = if runtime == Runtime::Docker { "it names the next step" } else { runtime.then() };
        session.terminal.instruct(&format!("with the runtime started, run this command without --check; {then}"));
    }
    Ok(exit)
}

pub(super) fn connect(node: &Node) -> Result<Connection, Failure> {
    let trust = node.ca.as_ref().map_or(TrustedRoots::System, |ca| TrustedRoots::Only(ca.text.clone().into_bytes()));
    let client = HttpClient::new(trust).through(OutboundProxy::from_environment());
    Connection::with(Box::new(client), destination(&node.url)?, None)
}

fn new_probe(session: &Session<'_>) -> Digest {
    let mut random = [0; 32];
    session.host.entropy.fill(&mut random);
    let digest = Digest::sha256(&random);
    format!("{PROBE_PREFIX}{}", &digest.to_string()[PROBE_PREFIX.len()..]).parse().unwrap_or(digest)
}

/// Returns the node that the pull reached, or else the runtime's last line.
fn probe(
    session: &Session<'_>,
    command: &[String],
    (image, digest): (&str, &Digest),
    nodes: &[Connection],
) -> Result<Result<String, String>, Failure> {
    let has_seen = |node: &Connection| {
        let path = format!("/v2/{REPOSITORY}/manifests/{digest}?{PROBE_STATUS}");
        match node.ask(Method::GET, &path, Bytes::new(), SHORT)?.status {
            StatusCode::NO_CONTENT => Ok(Some(node.name())),
            StatusCode::ACCEPTED => Ok(None),
            status => Err(Failure::new(Code::Refused, format!("{} answers {status}: it needs 0.6", node.name()))),
        }
    };
    // A node that is down must not hide that the runtime reaches the next.
    let (up, down): (Vec<_>, Vec<_>) = nodes.iter().map(|node| (node, has_seen(node))).partition(|it| it.1.is_ok());
    let timeout = SHORT * (1 + down.len() as u32);
    if let Some((_, Err(failure))) = down.into_iter().next().filter(|_| up.is_empty()) {
        return Err(failure);
    }
    let unusable = |error: std::io::Error| {
        Failure::new(Code::Refused, format!("{} can't be run: {error}", line(&command[0])))
            .next("install it, or name another command that pulls an image: --check -- COMMAND")
    };
    let mut log = tempfile::tempfile().map_err(unusable)?;
    let mut pull = Command::new(&command[0]);
    pull.args(&command[1..]).arg(image).stdin(Stdio::null());
    let mut pull = pull.stdout(Stdio::null()).stderr(log.try_clone().map_err(unusable)?).spawn().map_err(unusable)?;
    let deadline = session.host.clock.monotonic() + timeout;
    let reached = loop {
        let has_ended = !matches!(pull.try_wait(), Ok(None)) || session.host.clock.monotonic() > deadline;
        match up.iter().find_map(|(node, _)| has_seen(node).ok().flatten()) {
            None if !has_ended => std::thread::sleep(POLL),
            reached => break reached,
        }
    };
    drop(pull.kill().and_then(|()| pull.wait()));
    let mut printed = Vec::new();
    drop(log.rewind().and_then(|()| log.take(1 << 16).read_to_end(&mut printed)));
    let printed = String::from_utf8_lossy(&printed).replace(&digest.hex().to_string(), "…");
    Ok(reached.ok_or_else(|| {
        printed.trim().lines().last().unwrap_or("the pull ended or timed out without an error").to_owned()
    }))
}
