//! `portolan mirror print`: mirror settings for systems that write their runtime's files themselves.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, ValueEnum};
use serde_json::json;

use super::registries::{Mirrored, merged, offered_by};
use super::{Node, asked, nodes_at, nothing_to_mirror};
use crate::Session;
use crate::exit::Exit;
use crate::failure::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum System {
    /// A patch of the machine configuration, for Talos 1.12 or newer.
    Talos,
    /// Settings for the user data.
    Bottlerocket,
    /// Mirror sets for digests and for tags.
    Openshift,
}

#[derive(Debug, Args)]
pub(crate) struct Print {
    /// The system of the machines.
    system: System,
    /// URL at which the machines reach the node. Repeat it for several sites, in the order to try.
    #[arg(long, value_name = "URL", required = true)]
    node: Vec<String>,
    /// Whether the machines ask the public registry when the node is down or refuses an image. Default: yes, unless the
    /// project enforces a gate.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    fallback: Option<bool>,
}

impl Print {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let nodes = nodes_at(&self.node, false, session)?;
        let all = merged(&offered_by(&asked(session)?)?, &nodes, self.fallback);
        if all.is_empty() {
            return Err(nothing_to_mirror(""));
        }
        if self.system == System::Bottlerocket && all.iter().any(|one| !one.falls_back) {
            session.terminal.warn("these settings do not stop the fallback: block the registries in the firewall");
        }
        if self.system == System::Openshift && nodes.iter().any(|node| node.is_plain() || node.ca.is_some()) {
            session.terminal.warn(
                "in image.config.openshift.io/cluster, add the node to additionalTrustedCA, or for plain HTTP to \
                 registrySources.insecureRegistries",
            );
        }
        let text = match self.system {
            System::Talos => talos(&nodes, &all),
            System::Bottlerocket => bottlerocket(&nodes, &all),
            System::Openshift => ["Digest", "Tag"].map(|kind| openshift(kind, &nodes, &all)).join("---\n"),
        };
        session.terminal.hand_out(&text, &json!({ "settings": text }))?;
        Ok(Exit::Ok)
    }
}

fn talos(nodes: &[Node], all: &[Mirrored]) -> String {
    let head = |kind: &str, name: &str| format!("apiVersion: v1alpha1\nkind: {kind}\nname: {name:?}\n");
    let endpoints: Vec<_> = nodes.iter().map(|node| format!("  - url: {:?}\n", node.url)).collect();
    let mirrors = all.iter().map(|one| {
        let head = head("RegistryMirrorConfig", &one.registry);
        format!("{head}endpoints:\n{}skipFallback: {}\n", endpoints.concat(), !one.falls_back)
    });
    let authorities = nodes.iter().filter(|node| !node.is_plain()).filter_map(|node| {
        let pem = node.ca.as_ref()?.text.trim().replace('\n', "\n  ");
        Some(format!("{}ca: |\n  {pem}\n", head("RegistryTLSConfig", node.host())))
    });
    mirrors.chain(authorities).collect::<Vec<_>>().join("---\n")
}

fn bottlerocket(nodes: &[Node], all: &[Mirrored]) -> String {
    let urls: Vec<_> = nodes.iter().map(|node| &node.url).collect();
    let mirrors = all.iter().map(|one| {
        format!("[[settings.container-registry.mirrors]]\nregistry = {:?}\nendpoint = {urls:?}\n", one.registry)
    });
    let ca = nodes.iter().find_map(|node| node.ca.as_ref());
    let ca = ca.map(|ca| format!("[settings.pki.portolan]\ndata = {:?}\ntrusted = true\n", STANDARD.encode(&ca.text)));
    mirrors.chain(ca).collect::<Vec<_>>().join("\n")
}

fn openshift(kind: &str, nodes: &[Node], all: &[Mirrored]) -> String {
    let mut text = format!("apiVersion: config.openshift.io/v1\nkind: Image{kind}MirrorSet\n");
    text += &format!("metadata:\n  name: portolan\nspec:\n  image{kind}Mirrors:\n");
    for one in all {
        let mirrors: Vec<_> = nodes.iter().map(|node| one.location(node)).collect();
        let policy = if one.falls_back { "AllowContactingSource" } else { "NeverContactSource" };
        text += &format!("    - source: {:?}\n      mirrors: {mirrors:?}\n", one.registry);
        text += &format!("      mirrorSourcePolicy: {policy}\n");
    }
    text
}
