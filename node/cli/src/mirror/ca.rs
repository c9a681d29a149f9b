//! The mesh's CA for a runtime: from this machine's node, or from another by its fingerprint.

use std::io::Write as _;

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
    Ok(status.typed.client_url.zip(mesh.typed.ca).filter(|_| is_of_mesh))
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

impl Runtime {
    /// The file for the mesh's CA, and its name in the runtime's settings. Other runtimes get a copy for each host.
    pub(super) const fn ca_file(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Containerd => Some(("etc/containerd/portolan-ca.crt", "../../portolan-ca.crt")),
            Self::K3s => Some(("etc/rancher/k3s/portolan-ca.crt", "/etc/rancher/k3s/portolan-ca.crt")),
            Self::Rke2 => Some(("etc/rancher/rke2/portolan-ca.crt", "/etc/rancher/rke2/portolan-ca.crt")),
            Self::Docker | Self::Podman | Self::Crio => None,
        }
    }
}

impl Where {
    /// Gives the nodes this CA. Returns the file that their settings then refer to, with the CAs of earlier setups.
    pub(super) fn trust(&self, nodes: &mut [Node], text: String) -> Option<Written> {
        let (path, name) = self.runtime.ca_file().unzip();
        let ca = Written { path: name.unwrap_or_default().into(), text };
        nodes.iter_mut().for_each(|node| node.ca = Some(ca.clone()));
        let path = self.root.join(path?);
        let earlier = std::fs::read_to_string(&path).unwrap_or_default();
        Some(Written { path, text: earlier.replace(&ca.text, "") + &ca.text })
    }
}
