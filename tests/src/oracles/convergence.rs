//! Sites that have exchanged their changes show the same.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{items, read};
use crate::web::Web;

/// The tags of a repository. Unlike the lists of the API, this fetches no manifest, so it neither waits nor heals.
pub fn tag_names(client: &Web, repository: &str) -> Result<Vec<String>, String> {
    match client.try_send("GET", &format!("/v2/{repository}/tags/list"), &[], &[]) {
        Some(response) if response.status == 200 => {
            Ok(items(&response.json()["tags"]).iter().filter_map(Value::as_str).map(str::to_owned).collect())
        }
        Some(response) if response.status == 404 => Ok(Vec::new()),
        response => Err(format!("the tags of {repository} get {:?}", response.map(|response| response.text()))),
    }
}

/// The digest that a tag names by the records of one site. Overrides and fallbacks do not show here.
pub fn tag_digest(admin: &Web, repository: &str, tag: &str) -> Result<Value, String> {
    let (project, name) = repository.split_once('/').expect("a repository has a project");
    let route = format!("mesh/projects/{project}/repositories/{name}/tags/{tag}/sites?reported=true");
    Ok(read(admin, &route)?["digest"].take())
}

/// The digests of all tags of a repository.
pub fn tags(admin: &Web, repository: &str) -> Result<BTreeMap<String, Value>, String> {
    let with_digest = |tag: String| tag_digest(admin, repository, &tag).map(|digest| (tag, digest));
    tag_names(admin, repository)?.into_iter().map(with_digest).collect()
}

/// Checks that sites, given by name and administrator, show the same tags of a repository, and the same rules and members
/// of its project.
pub fn check_project(sites: &[(&str, Web)], repository: &str) -> Result<(), String> {
    let (project, _) = repository.split_once('/').expect("a repository has a project");
    check_same(sites, &format!("the tags of {repository}"), |admin| tags(admin, repository).map(Value::from_iter))?;
    for route in [
        format!("projects/{project}/metadatas"),
        format!("projects/{project}/members"),
        format!("projects/{project}/retention-rules"),
        format!("mesh/projects/{project}/tag-overrides"),
    ] {
        check_same(sites, &route, |admin| read(admin, &route))?;
    }
    Ok(())
}

/// Checks that sites which carry the same projects have the same records.
pub fn check_records(sites: &[(&str, Web)]) -> Result<(), String> {
    check_same(sites, "the fingerprint of the records", |admin| Ok(read(admin, "mesh/sites")?["fingerprint"].take()))
}

fn check_same(sites: &[(&str, Web)], what: &str, view: impl Fn(&Web) -> Result<Value, String>) -> Result<(), String> {
    let view_at = |(name, admin): &(&str, Web)| view(admin).map_err(|failure| format!("at {name}, {failure}"));
    let [first, others @ ..] = sites else { return Ok(()) };
    let expected = view_at(first)?;
    for other in others {
        let found = view_at(other)?;
        if found != expected {
            return Err(format!("sites differ in {what}: {} has {expected}, and {} has {found}", first.0, other.0));
        }
    }
    Ok(())
}
