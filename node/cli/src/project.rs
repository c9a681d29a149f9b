//! `portolan project`.

use std::collections::BTreeMap;

use api_types::Received;
use api_types::content::Repository;
use api_types::mesh::Undeleted;
use api_types::project::{Project as ProjectInfo, ProjectMetadata};
use api_types::system::Quota;
use clap::{Args, Subcommand};
use protocol::ProjectName;
use serde_json::{Value, json};

use super::changes::Changes;
use super::connection::{Connection, LONG};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{columns, count};
use super::quota::Quotas;
use super::readable::readable;
use super::settings::key_value;
use super::terminal::Format;
use super::transport::{API, project as path, repository, segment};
use super::typed::{Field, listing, or_empty, when, yes_no};
use super::{Session, content, governed, project_settings, quota};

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
    /// Show a project with its settings and rules.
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
    Edit(Edit),
    /// Delete a project. By default it must be empty.
    Delete {
        /// Project name.
        name: String,
        /// Delete its repositories first. `portolan project restore` then restores an empty project.
        #[arg(long)]
        with_content: bool,
        /// Delete the project and its content in one step, which `portolan project restore` can undo. Administrators
        /// only.
        #[arg(long, conflicts_with = "with_content")]
        full: bool,
    },
    /// Restore the most recently deleted project of this name, with the content that is still stored.
    Restore {
        /// Project name.
        name: String,
        /// Restore the project with this ID from `portolan recycle-bin list` instead.
        #[arg(long)]
        id: Option<String>,
    },
    /// Confirm the deletion of a project that has pushes which the deleting site had not seen.
    Discard {
        /// Project name.
        name: String,
        /// The ID of the deleted project, from `portolan recycle-bin list`.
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
    /// Show the storage quotas of projects.
    #[command(subcommand)]
    Quota(Quotas),
    /// Show the number of projects and repositories, and the storage used.
    Statistics,
}

#[derive(Debug, Default, Args)]
pub(super) struct Edit {
    /// Project name.
    name: String,
    /// Whether anyone may pull.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    public: Option<bool>,
    /// Whether to accept images and indexes even if some of their layers or manifests are missing.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    sparse: Option<bool>,
    /// Storage limit, such as 10GiB, or none for no limit.
    #[arg(long, value_name = "SIZE|none", allow_negative_numbers = true)]
    quota: Option<String>,
    /// Replace the project's upstreams. They are tried in the given order.
    #[arg(long, value_name = "UPSTREAM")]
    upstream: Vec<String>,
    /// Bandwidth limit for downloads from the upstreams, such as 20Mbit/s or 5MB/s; 0 for none.
    #[arg(long, value_name = "RATE", value_parser = governed::rate)]
    rate: Option<u64>,
    /// Any other setting, such as `auto_scan=true`. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

impl Edit {
    fn metadata(&self) -> Result<Value, Failure> {
        let mut metadata = json!({});
        for pair in &self.set {
            let (key, value) = key_value(pair)?;
            metadata[key] = json!(value);
        }
        for (key, value) in [("public", self.public), ("sparse", self.sparse)] {
            if let Some(value) = value {
                metadata[key] = json!(value.to_string());
            }
        }
        if let Some(rate) = self.rate {
            // Harbor's unit is kbit/s.
            metadata["proxy_speed_kb"] =
                json!(if rate == 0 { "-1".to_owned() } else { rate.div_ceil(125).to_string() });
        }
        if !self.upstream.is_empty() {
            metadata[REGISTRIES] = json!(self.upstream);
        }
        Ok(metadata)
    }

    fn run(&self, session: &mut Session<'_>, node: &Connection) -> Result<Exit, Failure> {
        let (name, metadata) = (&self.name, self.metadata()?);
        let (limit, mut changes) = (self.quota.as_deref().map(quota::parse).transpose()?, Changes::default());
        let mut data = json!({ "name": name, "metadata": metadata });
        let old_quota = limit.map(|_| quota::find(node, name)).transpose()?;
        if metadata != json!({}) {
            // A robot may be allowed to change a project that it can't read.
            let before = node.get::<Value>(&path(name));
            edit(node, name, &metadata)?;
            match (before, node.get::<Value>(&path(name))) {
                (Ok(before), Ok(after)) => changes = project_settings::changes(&before, &after),
                (_, _) => changes.set("settings", &metadata.to_string()),
            }
        } else if limit.is_none() {
            return Err(Failure::new(Code::Usage, "nothing to change").next("portolan project edit --help"));
        }
        if let Some((limit, old)) = limit.zip(old_quota) {
            quota::set(node, name, limit)?;
            if old["hard"]["storage"] != limit {
                changes.set("quota", &format!("{} (was {})", quota::shown(limit), readable(&old, "/hard/storage")));
            }
            data["quota"] = json!(limit);
        }
        session.changed(&changes.edited(&format!("project {name}")), name, &data)
    }
}

fn show(session: &mut Session<'_>, node: &Connection, name: &str) -> Result<Exit, Failure> {
    let project = node.read::<ProjectInfo>(&path(name))?;
    if session.global.output == Format::Json {
        return session.print("", &project);
    }
    // The lines are left out for an account that may not see quotas.
    let quota = quota::find(node, name).unwrap_or_default();
    let facts = [
        ("name", project.name.clone()),
        ("id", project.project_id.to_string()),
        ("owner", project.owner_name.clone()),
        ("created", when(project.creation_time)),
        ("repositories", project.repo_count.to_string()),
        ("used", readable(&quota, "/used/storage")),
        ("quota", readable(&quota, "/hard/storage")),
    ];
    let all =
        facts.map(|(key, value)| (key.to_owned(), value)).into_iter().chain(project_settings::settings(&project.json));
    let lines: Vec<_> = all.filter(|(_, value)| !value.is_empty()).map(|(key, value)| vec![key, value]).collect();
    session.print(&format!("{}{}", columns(&lines), project_settings::rules(node, name, &project.json)), &project)
}

impl Project {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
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
            Self::Show { name } => show(session, &node, name),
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
                let mut changes = Changes::default();
                let settings = project_settings::settings(&document(&metadata));
                settings
                    .iter()
                    .filter(|(key, _)| *key != "sparse" || *sparse)
                    .for_each(|(key, value)| changes.set(key, value));
                if let Some(limit) = limit {
                    changes.set("quota", &quota::shown(limit));
                }
                session.changed(
                    &changes.created(&format!("project {name}")),
                    name.as_str(),
                    &json!({ "name": name, "public": public, "sparse": sparse }),
                )
            }
            Self::Edit(edit) => edit.run(session, &node),
            Self::Delete { name, full: true, .. } => {
                session.sure(&format!("Delete the project {name} and all its content?"))?;
                node.delete(&ours(name))?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
            Self::Delete { name, with_content, .. } => delete(session, &node, name, *with_content),
            Self::Restore { name, id } => undelete(session, &node, &parse(name)?, id.as_deref()),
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
            Self::Quota(quotas) => quotas.run(session, &node),
            Self::Statistics => content::statistics(session, &node),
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
            return Err(taken.next(format!(
                "portolan recycle-bin list --project {name}, then portolan recycle-bin restore IMAGE --from ID"
            )));
        }
        answer => answer?,
    };
    let manifests = |number: i64| count(number.unsigned_abs(), "manifest", "manifests");
    let mut text = format!("{name} is restored, with {}", manifests(back.manifests));
    if back.manifests == 0 && back.lost == 0 {
        text += &format!("; for images that were deleted before it, see portolan recycle-bin list --project {name}");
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
        let (connection, client) = canned(&[(200, &page(0, 100)), (404, ""), (200, &page(100, 3))]);
        assert_eq!(connection.list("/api/v2.0/projects").unwrap().len(), 103);
        assert_eq!(client.asked.lock()[2], "GET /api/v2.0/projects?page=2&page_size=100");
    }

    #[test]
    fn a_node_that_repeats_a_page_is_asked_once_more_at_most() {
        let same: Vec<_> = (0..100).map(|n| json!({ "name": format!("p{n}") })).collect();
        let same = serde_json::to_string(&same).unwrap();
        let (connection, client) = canned(&[(200, &same), (404, ""), (200, &same)]);
        assert_eq!(connection.list("/api/v2.0/projects").unwrap().len(), 100);
        assert_eq!(client.asked.lock().len(), 3);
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
