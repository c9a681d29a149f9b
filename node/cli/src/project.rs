//! `portolan project`.

use std::collections::BTreeMap;

use api_types::Received;
use api_types::content::Repository;
use api_types::mesh::Undeleted;
use api_types::project::{Project as ProjectInfo, ProjectMetadata};
use api_types::system::Quota;
use clap::Subcommand;
use protocol::ProjectName;
use serde_json::{Value, json};

use super::connection::{Connection, LONG};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::count;
use super::governed::ProjectCommand;
use super::member::{Grants, Members};
use super::quota::OfProject;
use super::settings::key_value;
use super::terminal::Format;
use super::transport::{API, project as path, repository, segment};
use super::typed::{Field, listing, or_empty, when, yes_no};
use super::{Session, quota};

/// A project, and the bytes it uses if the caller may see quotas.
struct Row {
    project: ProjectInfo,
    used: Option<i64>,
}

const COLUMNS: [Field<Row>; 6] = [
    ("NAME", |row| row.project.name.clone()),
    ("PUBLIC", |row| switch(&row.project, |set| &set.public)),
    ("USED", |row| or_empty(row.used.map(quota::shown))),
    ("REPOSITORIES", |row| row.project.repo_count.to_string()),
    ("OWNER", |row| row.project.owner_name.clone()),
    ("CREATED", |row| when(row.project.creation_time)),
];

const PROJECT: [Field<ProjectInfo>; 9] = [
    ("NAME", |project| project.name.clone()),
    ("PUBLIC", |project| switch(project, |set| &set.public)),
    ("SPARSE INDEX", |project| switch(project, |set| &set.sparse)),
    ("REPOSITORIES", |project| project.repo_count.to_string()),
    ("OWNER", |project| project.owner_name.clone()),
    ("STANDS FOR", |project| project.registries.join(" ")),
    ("ASKED AGAIN", |project| or_empty(project.metadata.as_ref().and_then(|set| set.proxy_cache_freshness.as_ref()))),
    ("CREATED", |project| when(project.creation_time)),
    ("ID", |project| project.project_id.to_string()),
];

#[derive(Debug, Subcommand)]
pub(super) enum Project {
    /// List projects.
    List {
        /// Only projects whose name contains this text.
        #[arg(long, value_name = "WORD")]
        name: Option<String>,
        /// Only public projects.
        #[arg(long)]
        public: bool,
        /// Only projects owned by this user.
        #[arg(long, value_name = "USER")]
        owner: Option<String>,
    },
    /// Show a project.
    Show {
        /// Project name.
        name: String,
    },
    /// Create a project.
    Create {
        /// Project name: lower-case letters and digits, with ., _ or - between them.
        name: String,
        /// Allow anyone to pull.
        #[arg(long)]
        public: bool,
        /// Accept images and indexes even if some of their layers or manifests are missing.
        #[arg(long)]
        sparse: bool,
        /// Storage limit, such as 10GiB, or none for no limit.
        #[arg(long, value_name = "SIZE|none", allow_negative_numbers = true)]
        quota: Option<String>,
        /// Make the project a cache of this upstream (see `portolan upstream list`). Several are tried in the given
        /// order.
        #[arg(long, value_name = "UPSTREAM")]
        upstream: Vec<String>,
        /// The rule for checking the upstreams for a changed tag: upstream-first, ttl=10m, local-first or pinned.
        #[arg(long, value_name = "WHEN", requires = "upstream")]
        freshness: Option<String>,
    },
    /// Change a project.
    Edit {
        /// Project name.
        name: String,
        /// Whether anyone may pull.
        #[arg(long, value_name = "BOOL")]
        public: Option<bool>,
        /// Whether to accept images and indexes even if some of their layers or manifests are missing.
        #[arg(long, value_name = "BOOL")]
        sparse: Option<bool>,
        /// Replace the project's upstreams. They are tried in the given order.
        #[arg(long, value_name = "UPSTREAM")]
        upstream: Vec<String>,
    },
    /// Set metadata keys of a project.
    Set {
        /// Project name.
        name: String,
        /// A key and its value, such as public=true.
        #[arg(value_name = "KEY=VALUE", required = true)]
        pairs: Vec<String>,
    },
    /// Delete a project. By default it must be empty.
    Delete {
        /// Project name.
        name: String,
        /// Delete its repositories first. `portolan project undelete` then restores an empty project.
        #[arg(long)]
        with_content: bool,
        /// Delete the project and its content in one step, which `portolan project undelete` can undo. Administrators
        /// only.
        #[arg(long, conflicts_with = "with_content")]
        full: bool,
    },
    /// Restore the most recently deleted project of this name, with the content that is still stored.
    Undelete {
        /// Project name.
        name: String,
        /// Restore the project with this ID from `portolan deleted list` instead.
        #[arg(long)]
        id: Option<String>,
    },
    /// Confirm the deletion of a project that has pushes which the deleting site had not seen.
    Discard {
        /// Project name.
        name: String,
        /// The ID of the deleted project, from `portolan deleted list`.
        #[arg(long)]
        id: String,
    },
    /// Merge projects of the same name that sites created while disconnected or before joining. Everyone who may pull
    /// from this project then sees their content.
    Merge {
        /// Project name.
        name: String,
        /// Stop merging. New content of the other projects then needs approval again.
        #[arg(long)]
        end: bool,
    },
    /// Manage the members of a project and their roles.
    #[command(subcommand)]
    Member(Members),
    /// Manage grants: roles that apply to some repositories only.
    #[command(subcommand)]
    Grant(Grants),
    /// Manage the storage quota of a project.
    #[command(subcommand)]
    Quota(OfProject),
    #[command(flatten)]
    Governed(ProjectCommand),
}

impl Project {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Member(members) => return members.run(session),
            Self::Grant(grants) => return grants.run(session),
            Self::Quota(quota) => return quota.run(session),
            Self::List { .. }
            | Self::Show { .. }
            | Self::Create { .. }
            | Self::Edit { .. }
            | Self::Set { .. }
            | Self::Delete { .. }
            | Self::Undelete { .. }
            | Self::Discard { .. }
            | Self::Merge { .. }
            | Self::Governed(_) => {}
        }
        let node = session.connection()?;
        match self {
            Self::List { name, public, owner } => {
                let projects = node.read_all(&query(name.as_deref(), *public, owner.as_deref()))?;
                // The column stays empty for an account that may not see quotas.
                let quotas = match session.global.output {
                    Format::Table => node.read_all(&format!("{API}/quotas")).unwrap_or_default(),
                    Format::Json => Vec::new(),
                };
                session.terminal.answer(&listed(&projects, &quotas), &projects)?;
                Ok(Exit::Ok)
            }
            Self::Show { name } => session.print_item(&PROJECT, &node.read(&path(name))?),
            Self::Create { name, public, sparse, quota, upstream, freshness } => {
                let name = parse(name)?;
                let limit = quota.as_deref().map(quota::parse).transpose()?;
                let mut metadata = json!({ "public": public.to_string(), "sparse": sparse.to_string() });
                if !upstream.is_empty() {
                    metadata[REGISTRIES] = json!(upstream);
                }
                if let Some(freshness) = freshness {
                    metadata["proxy_cache_freshness"] = json!(freshness);
                }
                create(&node, name.as_str(), &metadata, limit)?;
                session.done(name.as_str(), &json!({ "name": name, "public": public, "sparse": sparse }))
            }
            Self::Edit { name, public, sparse, upstream } => {
                let mut metadata = json!({});
                for (key, value) in [("public", public), ("sparse", sparse)] {
                    if let Some(value) = value {
                        metadata[key] = json!(value.to_string());
                    }
                }
                if !upstream.is_empty() {
                    metadata[REGISTRIES] = json!(upstream);
                }
                if metadata == json!({}) {
                    return Err(Failure::new(Code::Usage, "nothing to change").next("portolan project edit --help"));
                }
                edit(&node, name, &metadata)?;
                session.done(name, &json!({ "name": name, "metadata": metadata }))
            }
            Self::Set { name, pairs } => {
                let mut metadata = json!({});
                for pair in pairs {
                    let (key, value) = key_value(pair)?;
                    metadata[key] = json!(value);
                }
                edit(&node, name, &metadata)?;
                session.done(name, &json!({ "name": name, "metadata": metadata }))
            }
            Self::Delete { name, full: true, .. } => {
                session.sure(&format!("Delete the project {name} and all its content?"))?;
                node.delete(&ours(name))?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
            Self::Delete { name, with_content, .. } => delete(session, &node, name, *with_content),
            Self::Undelete { name, id } => undelete(session, &node, &parse(name)?, id.as_deref()),
            Self::Discard { name, id } => {
                session.sure(&format!("Delete the unseen pushes of the deleted project {name}, at all sites?"))?;
                node.post_empty(&format!("{}/discard?id={}", ours(name), segment(id)))?;
                session
                    .done(&format!("the unseen pushes of {name} are deleted"), &json!({ "discarded": name, "id": id }))
            }
            Self::Merge { name, end } => {
                let path = format!("{}/merge", ours(parse(name)?.as_str()));
                let said = if *end {
                    node.delete(&path)?;
                    format!("other projects named {name} are no longer merged without approval")
                } else {
                    node.post_empty(&path)?;
                    format!("all projects named {name} are merged, until `portolan project merge {name} --end`")
                };
                session.done(&said, &json!({ "project": name, "merged": !end }))
            }
            Self::Governed(command) => command.run_at(session, node),
            Self::Member(_) | Self::Grant(_) | Self::Quota(_) => Ok(Exit::Ok),
        }
    }
}

fn undelete(
    session: &mut Session<'_>,
    node: &Connection,
    name: &ProjectName,
    id: Option<&str>,
) -> Result<Exit, Failure> {
    let query = id.map_or_else(String::new, |id| format!("?id={}", segment(id)));
    let back: Received<Undeleted> = match node.post(&format!("{}/undelete{query}", ours(name.as_str())), LONG) {
        Err(taken) if taken.code == Code::Conflict => {
            return Err(
                taken.next(format!("portolan deleted list --project {name}, then portolan undelete IMAGE --from ID"))
            );
        }
        answer => answer?,
    };
    let manifests = |number: i64| count(number.unsigned_abs(), "manifest", "manifests");
    let mut text = format!("{name} is restored, with {}", manifests(back.manifests));
    if back.manifests == 0 && back.lost == 0 {
        text += &format!("; for images that were deleted before it, see portolan deleted list --project {name}");
    }
    if back.lost > back.not_here {
        text += &format!("; {} must be pushed again", manifests(back.lost - back.not_here));
    }
    if back.not_here > 0 {
        text += &format!("; {} can be pulled only if another site still has the content", manifests(back.not_here));
    }
    session.done(&text, &back.json)
}

/// The table of projects, each with the storage it uses.
fn listed(projects: &[Received<ProjectInfo>], quotas: &[Received<Quota>]) -> String {
    let used =
        quotas.iter().filter_map(|quota| Some((quota.reference.get("name")?.as_str()?, *quota.used.get("storage")?)));
    let used: BTreeMap<&str, i64> = used.collect();
    let rows =
        projects.iter().map(|one| Row { project: one.typed.clone(), used: used.get(one.name.as_str()).copied() });
    listing(&COLUMNS, &rows.collect::<Vec<_>>())
}

/// A boolean of the project's metadata, which the API sends as text.
fn switch(project: &ProjectInfo, field: fn(&ProjectMetadata) -> &Option<String>) -> String {
    or_empty(project.metadata.as_ref().and_then(|set| field(set).as_ref()).map(|text| yes_no(text == "true")))
}

fn parse(name: &str) -> Result<ProjectName, Failure> {
    name.parse().map_err(|error| Failure::new(Code::Usage, format!("{name:?} is not a valid project name: {error}")))
}

/// Returns the path of a project's Portolan-specific settings.
fn ours(name: &str) -> String {
    format!("{API}/mesh/projects/{}", segment(name))
}

fn query(name: Option<&str>, public: bool, owner: Option<&str>) -> String {
    let mut given = Vec::new();
    if let Some(name) = name {
        given.push(format!("name={}", segment(name)));
    }
    if public {
        given.push("public=true".to_owned());
    }
    if let Some(owner) = owner {
        given.push(format!("owner={}", segment(owner)));
    }
    let mark = if given.is_empty() { "" } else { "?" };
    format!("{API}/projects{mark}{}", given.join("&"))
}

/// The field with the registries that a project proxies. It is sent beside the metadata, not inside it.
pub(super) const REGISTRIES: &str = "registries";

/// Builds a project's request body: its metadata, and beside it the proxied registries.
fn document(metadata: &Value) -> Value {
    let mut metadata = metadata.clone();
    let registries = metadata.as_object_mut().and_then(|all| all.remove(REGISTRIES));
    let mut document = json!({ "metadata": metadata });
    if let Some(registries) = registries {
        document[REGISTRIES] = registries;
    }
    document
}

/// Creates a project.
pub(super) fn create(node: &Connection, name: &str, metadata: &Value, limit: Option<i64>) -> Result<(), Failure> {
    let mut document = document(metadata);
    document["project_name"] = json!(name);
    if let Some(limit) = limit {
        document["storage_limit"] = json!(limit);
    }
    node.send(&format!("{API}/projects"), &document)
}

/// Updates the given settings and leaves the rest.
pub(super) fn edit(node: &Connection, name: &str, metadata: &Value) -> Result<(), Failure> {
    node.put(&path(name), &document(metadata))
}

fn repositories(n: usize) -> String {
    count(n as u64, "repository", "repositories")
}

fn delete(session: &mut Session<'_>, node: &Connection, name: &str, with_content: bool) -> Result<Exit, Failure> {
    let found = node.read_all::<Repository>(&format!("{}/repositories", path(name)))?;
    if !found.is_empty() && !with_content {
        let cause = format!("the project {name} holds {}", repositories(found.len()));
        return Err(Failure::new(Code::Conflict, cause).next(format!("portolan project delete {name} --with-content")));
    }
    let content = if found.is_empty() { String::new() } else { format!(" and its {}", repositories(found.len())) };
    session.sure(&format!("Delete the project {name}{content}?"))?;
    for one in &found {
        let repository_name = &one.name;
        session.terminal.progress(&format!("deleting {repository_name}"));
        node.delete(&repository(repository_name)?)?;
    }
    node.delete(&path(name))?;
    session.done(&format!("{name} is deleted"), &json!({ "deleted": name, "repositories": found.len() }))
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn a_project_is_made_as_harbor_would() {
        let (connection, client) = canned(&[(201, "")]);
        let metadata = json!({ "public": "true", "sparse": "false" });
        create(&connection, parse("team").unwrap().as_str(), &metadata, Some(10)).unwrap();
        assert_eq!(
            client.asked.lock().concat(),
            r#"POST /api/v2.0/projects {"metadata":{"public":"true","sparse":"false"},"project_name":"team","storage_limit":10}"#
        );
        assert_eq!(parse("Team/x").unwrap_err().code, Code::Usage);
    }

    #[test]
    fn a_list_is_asked_for_as_it_was_narrowed() {
        assert_eq!(query(None, false, None), "/api/v2.0/projects");
        assert_eq!(query(Some("a&b"), true, Some("eve")), "/api/v2.0/projects?name=a%26b&public=true&owner=eve");
    }

    #[test]
    fn a_full_project_is_deleted_by_its_own_route() {
        assert_eq!(ours("team"), "/api/v2.0/mesh/projects/team");
        assert_eq!(ours("../x"), "/api/v2.0/mesh/projects/..%2Fx");
    }

    #[test]
    fn every_page_is_asked_for() {
        let page = |from: usize, count: usize| {
            let names: Vec<_> = (from..from + count).map(|n| json!({ "name": format!("p{n}") })).collect();
            serde_json::to_string(&names).unwrap()
        };
        let (connection, client) = canned(&[(200, &page(0, 100)), (200, &page(100, 3))]);
        assert_eq!(connection.list("/api/v2.0/projects").unwrap().len(), 103);
        assert_eq!(client.asked.lock()[1], "GET /api/v2.0/projects?page=2&page_size=100");
    }

    #[test]
    fn a_node_that_repeats_a_page_is_asked_once_more_at_most() {
        let same: Vec<_> = (0..100).map(|n| json!({ "name": format!("p{n}") })).collect();
        let same = serde_json::to_string(&same).unwrap();
        let (connection, client) = canned(&[(200, &same), (200, &same)]);
        assert_eq!(connection.list("/api/v2.0/projects").unwrap().len(), 100);
        assert_eq!(client.asked.lock().len(), 2);
    }

    #[test]
    fn rows_say_what_harbor_says() {
        let harbor = r#"[{"name":"library","metadata":{"public":"true"},"repo_count":2,"owner_name":"admin","creation_time":"2026-01-02T03:04:05.678Z"}]"#;
        let projects: Vec<_> = serde_json::from_str(harbor).unwrap();
        let quotas = [answer_of(&json!({ "ref": { "name": "library" }, "used": { "storage": 2048 } }))];
        assert_eq!(
            listed(&projects, &quotas).lines().nth(1).unwrap(),
            "library  yes     2.0 KiB  2             admin  2026-01-02T03:04:05Z"
        );
    }
}
