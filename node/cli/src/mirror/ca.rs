//! The mesh's CA for a runtime: from this machine's node, or from another by its fingerprint.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use base::egress::OutboundProxy;
use base::os::outbound::{HttpClient, TrustedRoots};
use bytes::Bytes;
use http::Method;
use protocol::Digest;
use tempfile::NamedTempFile;

use super::backups::Written;
use super::{Node, Runtime, Where};
use crate::Session;
use crate::connection::{Connection, SHORT, destination};
use crate::discovery::Place;
use crate::failure::{Code, Failure};
use crate::mesh::overview;
use crate::transport::API;

/// The digest of the output of `portolan mesh ca`.
pub(crate) fn fingerprint(pem: &str) -> Digest {
    Digest::sha256(pem.as_bytes())
}

/// The URL and the CA of this machine's node, if the mesh has issued its certificate and no flag names another CA.
pub(super) fn own_address(session: &Session<'_>) -> Result<Option<(String, String)>, Failure> {
    let (Place::Here(data), None) = (session.place()?, &session.global.ca) else { return Ok(None) };
    let node = Connection::local(&data)?;
    let (Ok(status), Ok(mesh)) = (crate::status::ask(&node), overview(&node)) else { return Ok(None) };
    let is_of_mesh = mesh.https.as_ref().is_some_and(|https| https.source == "mesh");
    // The host goes into paths that root writes, and the service's user can choose it.
    let is_host = |url: &str| {
        let host = url.strip_prefix("https://").filter(|host| !host.is_empty() && !host.starts_with('.'));
        host.is_some_and(|host| host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c)))
    };
    Ok(status.typed.client_url.zip(mesh.typed.ca).filter(|(url, _)| is_of_mesh && is_host(url)))
}

/// Downloads the CA of `--server`. Returns it, and a file with it for the connections of this command.
pub(super) fn fetch(session: &Session<'_>, expected: &Digest) -> Result<(String, NamedTempFile), Failure> {
    let server = session.server().ok_or_else(|| Failure::new(Code::Usage, "--ca-fingerprint needs --server"))?;
    let url = if server.contains("://") { server } else { format!("https://{server}") };
    let client = HttpClient::new(TrustedRoots::Unverified).through(OutboundProxy::from_environment());
    let node = Connection::with(Box::new(client), destination(&url)?, None)?;
    let answer = node.ask(Method::GET, &format!("{API}/systeminfo/getcert"), Bytes::new(), SHORT)?;
    let pem = String::from_utf8_lossy(&answer.body).into_owned();
    if fingerprint(&pem) != *expected {
        let cause = format!("{} has no CA with this fingerprint", node.name());
        return Err(Failure::new(Code::Tls, cause).next("compare it with portolan mesh ca | sha256sum, at that node"));
    }
    let file = NamedTempFile::new().and_then(|mut file| file.write_all(pem.as_bytes()).map(|()| file));
    Ok((pem, file.map_err(|error| Failure::new(Code::Output, format!("the CA can't be stored: {error}")))?))
}

/// The start of the name of a CA's file. The rest is of its fingerprint, so that a node is trusted only by its own CA.
const PREFIX: &str = "portolan-ca-";

impl Runtime {
    /// The folder for CAs, and its name in the runtime's settings. Other runtimes get a copy for each host.
    const fn ca_folder(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Containerd => Some(("etc/containerd", "../..")),
            Self::K3s => Some(("etc/rancher/k3s", "/etc/rancher/k3s")),
            Self::Rke2 => Some(("etc/rancher/rke2", "/etc/rancher/rke2")),
            Self::Docker | Self::Podman | Self::Crio => None,
        }
    }
}

impl Where {
    /// Gives the nodes this CA. Returns the file that their settings then refer to.
    pub(super) fn trust(&self, nodes: &mut [Node], text: String) -> Option<Written> {
        let (folder, in_settings) = self.runtime.ca_folder().unzip();
        let name = format!("{PREFIX}{:.12}.crt", fingerprint(&text).hex());
        let ca = Written { path: Path::new(in_settings.unwrap_or_default()).join(&name), text };
        nodes.iter_mut().for_each(|node| node.ca = Some(ca.clone()));
        Some(Written { path: self.root.join(folder?).join(name), text: ca.text })
    }

    /// The files of CAs that none of these settings name. With one that is missing, containerd pulls nothing.
    pub(super) fn unused_cas(&self, settings: &[PathBuf]) -> Vec<PathBuf> {
        let Some((folder, _)) = self.runtime.ca_folder() else { return Vec::new() };
        let texts = String::from_iter(settings.iter().filter_map(|path| std::fs::read_to_string(path).ok()));
        let is_unused = |name: &str| name.starts_with(PREFIX) && name.ends_with(".crt") && !texts.contains(name);
        let entries = std::fs::read_dir(self.root.join(folder)).into_iter().flatten().flatten();
        entries.filter(|entry| entry.file_name().to_str().is_some_and(is_unused)).map(|entry| entry.path()).collect()
    }
}
