//! [`Answers`]: what all read routes of a site say about one image and its project, and how that differs later.
//!
//! The routes are those of the OpenAPI description, so a new one enters by itself.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::names::{Project, Site, Tag};
use crate::world::World;

const OPENAPI: &str = include_str!("../../../docs/reference/openapi.json");

/// The operations that are not compared, by their reason.
#[rustfmt::skip]
const OTHER_ROUTES: &[(&str, &[&str])] = &[
    ("logs and histories have the delete and the restore", &[
        "listAuditLogs", "listAuditLogExts", "getLogs", "getLogExts", "listFleetAudit", "exportAudit", "getNodeLog",
        "getTagHistory", "getRepositoryTagHistory", "listRegistryEvents", "listChanges", "getProblemHistory",
    ]),
    ("scheduled jobs run meanwhile", &[
        "listJobSchedules", "listNodeJobs", "getGCHistory", "getGCSchedule", "listSchedules",
        "listJobQueues", "getWorkers",
    ]),
    ("problems of links and clocks begin and end meanwhile; the oracle `problems` checks them", &["listProblems"]),
    ("a report of images in use that met a fault is repeated meanwhile", &[
        "listCriticalImagesInUse", "getImageUsage", "getProjectImageUsage",
    ]),
    ("a cache checks its upstream in the background", &["listUpstreamUsage"]),
    ("a stream has no end", &["streamEvents", "streamRegistryEvents"]),
    ("they measure the machine and its links, on which every request and record leaves a trace", &[
        "getNodeStatus", "getNodeDiagnostics", "getNodeChecks", "getSeries", "getTraffic", "getDiskUsage", "getVolumes",
        "listLinks", "pingSite", "testReachability", "listTransfers", "getMesh", "listSites",
    ]),
    ("it is a constant, and large", &["getOpenapi"]),
];

/// The fields that are not compared, by their reason.
#[rustfmt::skip]
const OTHER_FIELDS: &[(&str, &[&str])] = &[
    ("they count or sum up the records, which are a history", &["fingerprint", "records"]),
    ("they say when a site was last heard of", &["last_contact", "reported", "as_of"]),
    ("they name the site that wrote the newest record of an image, which a restore does", &["pushed_here", "origin"]),
];

/// The beginning of retention's reason for an image that was pulled.
const PULLED_LATELY: &str = "needed at a site or pulled in the last";

#[derive(Deserialize)]
struct Description {
    paths: BTreeMap<String, Methods>,
}

#[derive(Deserialize)]
struct Methods {
    get: Option<Operation>,
}

#[derive(Deserialize)]
struct Operation {
    #[serde(rename = "operationId")]
    id: String,
    #[serde(default)]
    parameters: Vec<Parameter>,
}

#[derive(Deserialize)]
struct Parameter {
    #[serde(default)]
    name: String,
    #[serde(default, rename = "in")]
    place: String,
    #[serde(default)]
    required: bool,
}

/// A method and a path.
type Request = (&'static str, String);

/// The requests that read about an image of a project. A route that names a tag is asked for each of `tags`.
pub(crate) fn requests(project: Project, digest: &str, tags: &[Tag]) -> Vec<Request> {
    let description: Description = serde_json::from_str(OPENAPI).unwrap();
    let mut unused = Vec::from_iter(OTHER_ROUTES.iter().flat_map(|(_, ids)| ids.iter().copied()));
    let mut requests = Vec::new();
    for (path, methods) in &description.paths {
        let Some(operation) = &methods.get else { continue };
        if let Some(position) = unused.iter().position(|id| *id == operation.id) {
            unused.swap_remove(position);
            continue;
        }
        requests.extend(tags.iter().map(|tag| ("GET", target(path, operation, project, digest, *tag))));
    }
    assert!(unused.is_empty(), "the exceptions {unused:?} are no read routes");

    // The description has no routes of registry clients. A `HEAD` is no pull, so it changes nothing itself.
    let repository = project.repository();
    let references = tags.iter().map(|tag| tag.name()).chain([digest]);
    requests.extend(references.map(|reference| ("HEAD", format!("/v2/{repository}/manifests/{reference}"))));
    requests.push(("GET", format!("/v2/{repository}/referrers/{digest}")));
    requests.push(("GET", format!("/v2/{repository}/tags/list")));
    requests.push(("GET", "/v2/_catalog".to_owned()));
    requests.sort();
    requests.dedup();
    requests
}

/// Fills in the variables of a path, and the query's parameters that are required or ask for more.
fn target(path: &str, operation: &Operation, project: Project, digest: &str, tag: Tag) -> String {
    let value_of = |name: &str| match name {
        "project_name" | "project_name_or_id" | "policy_name" => project.name().to_owned(),
        "repository_name" | "q" => "app".to_owned(),
        "repository" => project.repository().to_owned(),
        "reference" => digest.to_owned(),
        "tag_name" | "tag" => tag.name().to_owned(),
        "image" => format!("{}:{}", project.repository(), tag.name()),
        "action" => "pull".to_owned(),
        "set_name" => crate::actions::removers::SET.to_owned(),
        _ if name.starts_with("with_") => "true".to_owned(),
        // Most other variables are ids.
        _ => "1".to_owned(),
    };
    let fill = |segment: &str| match segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        Some(name) => value_of(name),
        None => segment.to_owned(),
    };
    let is_given = |parameter: &&Parameter| {
        let is_search = parameter.name == "q" && path.ends_with("/search");
        parameter.place == "query" && (parameter.required || is_search || parameter.name.starts_with("with_"))
    };
    let query = operation.parameters.iter().filter(is_given).map(|it| format!("{}={}", it.name, value_of(&it.name)));
    let target =
        format!("/api/v2.0{}?{}", Vec::from_iter(path.split('/').map(fill)).join("/"), Vec::from_iter(query).join("&"));
    target.trim_end_matches('?').to_owned()
}

/// The answers of a site, by their requests.
pub(crate) struct Answers {
    site: Site,
    answers: BTreeMap<Request, Value>,
}

/// A value that has changed, by its request and its place in the answer: the old one, and the new one.
pub(crate) type Differences = BTreeMap<(Request, String), [Value; 2]>;

impl Answers {
    pub(crate) fn read(world: &World, site: Site, requests: &[Request]) -> Self {
        let answers = requests.iter().map(|request| (request.clone(), ask(world, site, request))).collect();
        Self { site, answers }
    }

    pub(crate) fn site(&self) -> Site {
        self.site
    }

    /// Asks again, and forgets the requests whose answer is as before, so that the next call asks only the others.
    pub(crate) fn differences(&mut self, world: &World) -> Differences {
        let mut differences = Differences::new();
        self.answers.retain(|request, old| {
            let mut found = Vec::new();
            compare(String::new(), old, &ask(world, self.site, request), &mut found);
            let has_changed = !found.is_empty();
            differences.extend(found.into_iter().map(|(place, values)| ((request.clone(), place), values)));
            has_changed
        });
        differences
    }
}

fn ask(world: &World, site: Site, (method, path): &Request) -> Value {
    let Some(response) = world.admin(site).try_send(method, path, &[], &[]) else { return Value::Null };
    let mut answer = json!({ "status": response.status });
    if response.status == 200 {
        answer["digest"] = response.header("Docker-Content-Digest").into();
        answer["body"] = serde_json::from_slice(&response.body).unwrap_or_else(|_| response.text().into());
    }
    answer
}

fn compare(place: String, old: &Value, new: &Value, found: &mut Vec<(String, [Value; 2])>) {
    match (old, new) {
        _ if old == new => {}
        // Sites tell each other the age of a pull in whole seconds, so the time in such a reason wavers.
        (Value::String(old), Value::String(new)) if [old, new].iter().all(|it| it.starts_with(PULLED_LATELY)) => {}
        (Value::Object(old_fields), Value::Object(new_fields)) => {
            let added = new_fields.keys().filter(|name| !old_fields.contains_key(*name));
            for name in old_fields.keys().chain(added) {
                if !OTHER_FIELDS.iter().any(|(_, names)| names.contains(&name.as_str())) {
                    compare(format!("{place}/{name}"), &old[name], &new[name], found);
                }
            }
        }
        (Value::Array(old_items), Value::Array(new_items)) if old_items.len() == new_items.len() => {
            for (position, (old, new)) in old_items.iter().zip(new_items).enumerate() {
                compare(format!("{place}/{position}"), old, new, found);
            }
        }
        _ => found.push((place, [old.clone(), new.clone()])),
    }
}
