//! Steps that the tests of the mesh share, on real processes and in virtual time. The modules follow those of the tests.

pub mod accounts;
pub mod bundles;
pub mod clocks;
pub mod deletes;
pub mod history;
pub mod last_copy;
pub mod offline_sites;
pub mod on_demand;
pub mod outage;
pub mod outcomes;
pub mod overview;
pub mod peer_group;
pub mod privacy;
pub mod problems;
pub mod prune;
pub mod publishing;
pub mod push_copies;
pub mod recovery;
pub mod retention;
pub mod site_projects;
pub mod sites;
pub mod sync;
pub mod undelete;

use std::time::Duration;

use serde_json::Value;

use crate::node::{Setup, TestNode};
use crate::process::Finished;
use crate::{port, wait};

/// The repository that most tests push to.
pub const APP: &str = "library/app";

/// The timeout for sites to learn of each other or of a record, many times the usual time.
pub const SOON: Duration = Duration::from_secs(120);

/// The setup of a site on the loopback, which founds a mesh or joins one with an invitation.
pub fn setup(join: Option<String>) -> Setup {
    let config = format!("[mesh]\nlisten = \"127.0.0.1:{}\"\n", port::free());
    let environment = join.map(|token| ("PORTOLAN__MESH__JOIN".to_owned(), token)).into_iter().collect();
    Setup { config, environment, ..Setup::default() }
}

/// Runs a command that must succeed, and returns its JSON.
pub fn said(node: &TestNode, arguments: &[&str]) -> Value {
    let outcome = node.cli(&[arguments, &["--output", "json"]].concat());
    assert!(outcome.succeeded(), "{arguments:?}: {outcome:?}\n{}", node.log());
    serde_json::from_str(&outcome.stdout()).unwrap_or(Value::Null)
}

/// Invites a site with further flags, and returns the token.
pub fn invite(node: &TestNode, site: &str, more: &[&str]) -> String {
    said(node, &[&["mesh", "invite", site], more].concat())["token"].as_str().unwrap().to_owned()
}

/// Returns a node's entry for a site.
pub fn site(node: &TestNode, name: &str) -> Option<Value> {
    let sites = said(node, &["mesh", "sites"]);
    sites.as_array()?.iter().find(|site| site["site"] == name).cloned()
}

/// Waits until a node sees three members online.
pub fn knows_three(node: &TestNode) {
    wait::until("three sites that are seen", SOON, || {
        let sites = said(node, &["mesh", "sites"]);
        let seen = sites.as_array()?.iter().filter(|site| site["standing"] == "in" && site["fresh"] == true).count();
        (seen == 3).then_some(())
    });
}

/// The tags of a repository, as an anonymous client gets them; none if it is refused.
pub fn tags(node: &TestNode, repository: &str) -> Vec<String> {
    let answer = node.web().get(&format!("/v2/{repository}/tags/list"));
    if answer.status != 200 {
        return Vec::new();
    }
    let tags = answer.json()["tags"].as_array().cloned().unwrap_or_default();
    tags.iter().filter_map(|tag| tag.as_str().map(str::to_owned)).collect()
}

/// Waits until the mesh's administrator can log in at an authority that has just joined.
pub fn until_administered(node: &TestNode) {
    wait::until("the administrator", SOON, || (node.admin().get("/v2/").status == 200).then_some(()));
}

/// Whether a node knows a project.
pub fn has_project(node: &TestNode, name: &str) -> bool {
    node.cli(&["project", "show", name]).succeeded()
}

/// A layer that begins with its seed, and that no delta shortens.
pub fn incompressible(seed: &str, size: usize) -> Vec<u8> {
    let mut layer = vec![0; size];
    blake3::Hasher::new().update(seed.as_bytes()).finalize_xof().fill(&mut layer);
    layer.iter_mut().zip(seed.bytes()).for_each(|(byte, text)| *byte = text);
    layer
}

/// Runs a command whose words are separated by spaces, whatever its outcome.
pub fn cli(node: &TestNode, line: &str) -> Finished {
    node.cli(&line.split(' ').collect::<Vec<_>>())
}
