//! Sites that have exchanged their changes show the same.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{items, read};
use crate::web::Web;

/// The name of a site, and a client that is its administrator.
pub type Site<'a> = (&'a str, Web);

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
pub fn tag_digest((site, admin): &Site<'_>, repository: &str, tag: &str) -> Result<Value, String> {
    let (project, name) = repository.split_once('/').expect("a repository has a project");
    // With its own name, the site asks no other.
    let route = format!("mesh/projects/{project}/repositories/{name}/tags/{tag}/sites?site={site}");
    Ok(read(admin, &route)?["digest"].take())
}

/// The digests of all tags of a repository.
pub fn tags(site: &Site<'_>, repository: &str) -> Result<BTreeMap<String, Value>, String> {
    let with_digest = |tag: String| tag_digest(site, repository, &tag).map(|digest| (tag, digest));
    tag_names(&site.1, repository)?.into_iter().map(with_digest).collect()
}

/// Checks that sites show the same tags of a repository, and the same rules and accounts
/// of its project.
pub fn check_project(sites: &[Site<'_>], repository: &str) -> Result<(), String> {
    let (project, _) = repository.split_once('/').expect("a repository has a project");
    check_same(sites, &format!("the tags of {repository}"), |site| tags(site, repository).map(Value::from_iter))?;
    let Some((_, first)) = sites.first() else { return Ok(()) };
    let id = read(first, &format!("projects/{project}"))?["project_id"].take();
    for route in [
        format!("mesh/gates?scope=p&project_id={id}"),
        format!("mesh/policies?scope=p&project_id={id}"),
        "mesh/denials".to_owned(),
        format!("robots?q=Level%3Dproject,ProjectID%3D{id}"),
        format!("projects/{project}/metadatas"),
        format!("projects/{project}/members"),
        format!("projects/{project}/retention-rules"),
        format!("mesh/projects/{project}/tag-overrides"),
    ] {
        check_same(sites, &route, |(_, admin)| read(admin, &route))?;
    }
    Ok(())
}

/// Checks that sites which carry the same projects have the same records.
pub fn check_records(sites: &[Site<'_>]) -> Result<(), String> {
    check_same(sites, "the fingerprint of the records", |(_, admin)| {
        Ok(read(admin, "mesh/sites")?["fingerprint"].take())
    })
}

fn check_same(sites: &[Site<'_>], what: &str, view: impl Fn(&Site<'_>) -> Result<Value, String>) -> Result<(), String> {
    let view_at = |site: &Site<'_>| view(site).map_err(|failure| format!("at {}, {failure}", site.0));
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
