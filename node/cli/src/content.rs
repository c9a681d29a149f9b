//! `portolan repository`, `artifact` and the part of `tag` that is not about history; `search`, `quota`, `statistics`.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::governed::Collection;
use super::transport::{API, Column, artifact, image, number, project, raw, repository, rows, segment};

/// Names of tags asked for at a time.
const NAMES: usize = 1000;

const REPOSITORIES: [Column; 5] = [
    ("NAME", "/name"),
    ("ARTIFACTS", "/artifact_count"),
    ("PULLS", "/pull_count"),
    ("UPDATED", "/update_time"),
    ("DESCRIPTION", "/description"),
];
const ARTIFACTS: [Column; 5] =
    [("DIGEST", "/digest"), ("TYPE", "/type"), ("SIZE", "/size"), ("PUSHED", "/push_time"), ("TAGS", "/tag_names")];
const ARTIFACT: [Column; 11] = [
    ("DIGEST", "/digest"),
    ("TYPE", "/type"),
    ("MEDIA TYPE", "/artifact_type"),
    ("SIZE", "/size"),
    ("PLATFORMS", "/platforms"),
    ("TAGS", "/tag_names"),
    ("LABELS", "/label_names"),
    ("MADE", "/extra_attrs/created"),
    ("PUSHED", "/push_time"),
    ("PULLED", "/pull_time"),
    ("ANNOTATIONS", "/annotations"),
];
const TAGS: [Column; 3] = [("NAME", "/name"), ("PUSHED", "/push_time"), ("PULLED", "/pull_time")];

#[derive(Debug, Subcommand)]
pub(super) enum Repository {
    /// The repositories of a project, or of all projects.
    List {
        /// The project.
        project: Option<String>,
    },
    /// A repository.
    Show {
        /// PROJECT/REPOSITORY.
        name: String,
    },
    /// Say what a repository is for.
    Describe {
        /// PROJECT/REPOSITORY.
        name: String,
        /// Free text.
        text: String,
    },
    /// Delete a repository with all it holds.
    Delete {
        /// PROJECT/REPOSITORY.
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum Artifact {
    /// The artifacts of a repository.
    List {
        /// PROJECT/REPOSITORY.
        name: String,
    },
    /// An artifact.
    Show {
        /// PROJECT/REPOSITORY:TAG or @DIGEST.
        name: String,
    },
    /// Delete an artifact with its tags.
    Delete {
        /// PROJECT/REPOSITORY:TAG or @DIGEST.
        name: String,
    },
    /// Copy an artifact to another repository.
    Copy {
        /// PROJECT/REPOSITORY:TAG or @DIGEST.
        from: String,
        /// PROJECT/REPOSITORY.
        to: String,
    },
    /// The labels on an artifact.
    #[command(subcommand)]
    Label(OnArtifact),
}

#[derive(Debug, Subcommand)]
pub(super) enum OnArtifact {
    /// Put a label on an artifact.
    Add(Labelled),
    /// Take a label off an artifact.
    Remove(Labelled),
}

#[derive(Debug, Args)]
pub(super) struct Labelled {
    /// PROJECT/REPOSITORY:TAG or @DIGEST.
    name: String,
    /// The label's name: the project's own one, else one for every project.
    label: String,
    /// One for every project, although the project has its own of that name.
    #[arg(long)]
    global: bool,
}

impl Repository {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List { project: of } => {
                let within = of.as_deref().map_or_else(|| API.to_owned(), project);
                session.show_list(&REPOSITORIES, &node.list(&format!("{within}/repositories"))?)
            }
            Self::Show { name } => {
                let found: Value = node.get(&repository(name)?)?;
                session.show_as(&REPOSITORIES, &found, &found)
            }
            Self::Describe { name, text } => {
                node.put(&repository(name)?, &json!({ "description": text }))?;
                session.done(name, &json!({ "name": name, "description": text }))
            }
            Self::Delete { name } => {
                let path = repository(name)?;
                session.sure(&format!("Delete the repository {name} with all it holds?"))?;
                node.delete(&path)?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
        }
    }
}

impl Artifact {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List { name } => {
                let artifacts = node.list(&format!("{}/artifacts", repository(name)?))?;
                let shown: Vec<_> = artifacts.iter().map(readable).collect();
                session.terminal.answer(&rows(&ARTIFACTS, &shown), &artifacts)?;
                Ok(Exit::Ok)
            }
            Self::Show { name } => {
                let artifact: Value = node.get(&format!("{}?with_label=true", artifact(name)?))?;
                session.show_as(&ARTIFACT, &readable(&artifact), &artifact)
            }
            Self::Delete { name } => {
                let path = artifact(name)?;
                session.sure(&format!("Delete the artifact {name} with its tags?"))?;
                node.delete(&path)?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
            Self::Copy { from, to } => {
                copy(&node, from, to)?;
                session.done(&format!("{from} is in {to}"), &json!({ "from": from, "to": to }))
            }
            Self::Label(OnArtifact::Add(labelled)) => {
                let Labelled { name, label, .. } = labelled;
                node.send(&format!("{}/labels", artifact(name)?), &json!({ "id": labelled.id(&node)? }))?;
                session.done(&format!("{label} is on {name}"), &json!({ "artifact": name, "label": label }))
            }
            Self::Label(OnArtifact::Remove(labelled)) => {
                let Labelled { name, label, .. } = labelled;
                node.delete(&format!("{}/labels/{}", artifact(name)?, labelled.id(&node)?))?;
                session.done(&format!("{label} is off {name}"), &json!({ "artifact": name, "removed": label }))
            }
        }
    }
}

impl Labelled {
    /// The number of the label.
    fn id(&self, node: &Connection) -> Result<i64, Failure> {
        let (of, _) = image(&self.name)?;
        let project = of.split('/').next().unwrap_or_default();
        if !self.global {
            let own = Collection::labels(node, Some(project))?.list()?;
            if let Some(own) = own.iter().find(|own| raw(own, "/name") == self.label) {
                return number(own, "/id");
            }
        }
        Collection::labels(node, None)?.id(&self.label)
    }
}

/// An artifact with the names of its tags, of its labels and of the platforms it is for beside one another.
fn readable(artifact: &Value) -> Value {
    let mut shown = artifact.clone();
    let names = |of: &str| -> Value {
        let all = artifact[of].as_array().map(Vec::as_slice).unwrap_or_default();
        all.iter().map(|one| one["name"].clone()).collect()
    };
    shown["tag_names"] = names("tags");
    shown["label_names"] = names("labels");
    let platform = |of: &Value| {
        let parts = ["/os", "/architecture", "/variant"].map(|part| raw(of, part));
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
    };
    let children = artifact["references"].as_array().map(Vec::as_slice).unwrap_or_default();
    let platforms = children.iter().map(|child| platform(&child["platform"]));
    let platforms = std::iter::once(platform(&artifact["extra_attrs"])).chain(platforms);
    shown["platforms"] = platforms.filter(|one| !one.is_empty()).map(Value::from).collect();
    shown
}

fn copy(node: &Connection, from: &str, to: &str) -> Result<(), Failure> {
    image(from)?;
    node.post_empty(&format!("{}/artifacts?from={}", repository(to)?, segment(from)))
}

/// The tags of a repository.
///
/// # Errors
/// [`Failure`].
pub(super) fn list_tags(session: &mut Session<'_>, name: &str) -> Result<Exit, Failure> {
    let (tags, whole) = tags(&session.connection()?, name)?;
    if !whole {
        session.terminal.warn("you may not pull here, so only the first tags of each image are shown");
    }
    session.show_list(&TAGS, &tags)
}

/// All tags of a repository, by name, and whether they are all. The list of artifacts has the first of each, and none of what speaks
/// about another: the rest is asked for by what clients are told, if one may hear that.
fn tags(node: &Connection, name: &str) -> Result<(Vec<Value>, bool), Failure> {
    let path = format!("{}/artifacts", repository(name)?);
    let mut tags = BTreeMap::new();
    let named = |tag: Value| (raw(&tag, "/name"), tag);
    for mut artifact in node.list(&path)? {
        if let Value::Array(found) = artifact["tags"].take() {
            tags.extend(found.into_iter().map(named));
        }
    }
    let names = match names(node, name) {
        Err(failure) if failure.code == Code::Denied => return Ok((tags.into_values().collect(), false)),
        names => names?,
    };
    for tag in names {
        if tags.contains_key(&tag) {
            continue;
        }
        match node.list(&format!("{path}/{}/tags", segment(&tag))) {
            Ok(found) => tags.extend(found.into_iter().map(named)),
            // Somebody deleted it meanwhile.
            Err(failure) if failure.code == Code::NotFound => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok((tags.into_values().collect(), true))
}

/// What clients are told: the names of all tags.
fn names(node: &Connection, name: &str) -> Result<Vec<String>, Failure> {
    #[derive(Deserialize)]
    struct Page {
        tags: Vec<String>,
    }
    let mut all: Vec<String> = Vec::new();
    loop {
        let last = all.last().map(|last| format!("&last={}", segment(last))).unwrap_or_default();
        let Page { tags } = node.get(&format!("/v2/{name}/tags/list?n={NAMES}{last}"))?;
        // Names go up: a page that does not is no next one.
        if tags.first().is_none_or(|first| all.last().is_some_and(|last| first <= last)) {
            return Ok(all);
        }
        all.extend(tags);
    }
}

/// Makes a tag for an artifact.
///
/// # Errors
/// [`Failure`].
pub(super) fn add_tag(session: &mut Session<'_>, name: &str, tag: &str) -> Result<Exit, Failure> {
    session.connection()?.send(&format!("{}/tags", artifact(name)?), &json!({ "name": tag }))?;
    session.done(tag, &json!({ "artifact": name, "tag": tag }))
}

/// Deletes a tag; what it named stays.
///
/// # Errors
/// [`Failure`].
pub(super) fn delete_tag(session: &mut Session<'_>, name: &str) -> Result<Exit, Failure> {
    let (of, tag) = image(name)?;
    if of.contains('@') || tag.contains(':') {
        return Err(Failure::new(Code::Usage, format!("{name:?} names no tag")).next("REPOSITORY:TAG"));
    }
    let path = format!("{}/tags/{}", artifact(name)?, segment(tag));
    session.sure(&format!("Delete the tag {name}?"))?;
    session.connection()?.delete(&path)?;
    session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
}

/// `portolan search`.
///
/// # Errors
/// [`Failure`].
pub(super) fn search(session: &mut Session<'_>, word: &str) -> Result<Exit, Failure> {
    let found: Value = session.connection()?.get(&format!("{API}/search?q={}", segment(word)))?;
    let of = |key: &str| found[key].as_array().map(Vec::as_slice).unwrap_or_default();
    let mut text = rows(&[("PROJECT", "/name")], of("project"));
    text.push('\n');
    let columns = [("REPOSITORY", "/repository_name"), ("ARTIFACTS", "/artifact_count"), ("PULLS", "/pull_count")];
    text.push_str(&rows(&columns, of("repository")));
    session.terminal.answer(&text, &found)?;
    Ok(Exit::Ok)
}

/// `portolan statistics`.
///
/// # Errors
/// [`Failure`].
pub(super) fn statistics(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let found: Value = session.connection()?.get(&format!("{API}/statistics"))?;
    session.show(&found)
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;

    #[test]
    fn an_artifact_is_copied_by_its_whole_name() {
        let (node, client) = canned(&[(201, "")]);
        copy(&node, "team/a/b:v1", "other/c").unwrap();
        assert_eq!(
            client.asked.lock().unwrap()[0],
            "POST /api/v2.0/projects/other/repositories/c/artifacts?from=team%2Fa%2Fb%3Av1"
        );
        assert_eq!(copy(&node, "team/a", "other/c").unwrap_err().code, Code::Usage);
    }

    #[test]
    fn every_tag_is_listed_also_of_what_speaks_about_another() {
        let (a, b, c) = (r#"{"name":"a","push_time":"x"}"#, r#"{"name":"b"}"#, r#"{"name":"c"}"#);
        let artifacts = format!(r#"[{{"digest":"d","tags":[{a}]}},{{"digest":"e","tags":null}}]"#);
        let (page, end) = (r#"{"tags":["a","b","c","d"]}"#, r#"{"tags":[]}"#);
        let more = format!("[{b},{c}]");
        let (node, client) = canned(&[(200, &artifacts), (200, page), (200, end), (200, &more), (404, "{}")]);
        let listed: Vec<_> = tags(&node, "team/x").unwrap().0.iter().map(|tag| raw(tag, "/name")).collect();
        assert_eq!(listed, ["a", "b", "c"]);
        let asked = client.asked.lock().unwrap().clone();
        assert_eq!(asked[2], "GET /v2/team/x/tags/list?n=1000&last=d");
        assert!(asked[3].starts_with("GET /api/v2.0/projects/team/repositories/x/artifacts/b/tags?"));
        assert_eq!(asked.len(), 5);
        let (node, _) = canned(&[(200, &artifacts), (403, "{}")]);
        let (some, whole) = tags(&node, "team/x").unwrap();
        assert_eq!((some.len(), whole), (1, false));
    }

    #[test]
    fn a_label_is_the_projects_own_before_it_is_everyones() {
        let labelled = |global| Labelled { name: "team/a/b:v1".into(), label: "new".into(), global };
        let (project, own, all) = (r#"{"project_id":4}"#, r#"[{"id":1,"name":"new"}]"#, r#"[{"id":2,"name":"new"}]"#);
        let (node, client) = canned(&[(200, project), (200, own)]);
        assert_eq!(labelled(false).id(&node).unwrap(), 1);
        assert!(client.asked.lock().unwrap()[1].contains("scope=p&project_id=4"));
        let (node, _) = canned(&[(200, project), (200, "[]"), (200, all)]);
        assert_eq!(labelled(false).id(&node).unwrap(), 2);
        let (node, client) = canned(&[(200, all)]);
        assert_eq!(labelled(true).id(&node).unwrap(), 2);
        assert!(client.asked.lock().unwrap()[0].contains("scope=g"));
        let (node, _) = canned(&[(200, "[]")]);
        assert_eq!(labelled(true).id(&node).unwrap_err().code, Code::NotFound);
    }

    #[test]
    fn sizes_and_tags_are_readable() {
        let shown = readable(&json!({ "size": 2048, "digest": "d", "tags": [{ "name": "a" }, { "name": "b" }] }));
        assert!(rows(&ARTIFACTS, &[shown]).contains("2.0 KiB          a b"));
        assert!(rows(&ARTIFACTS, &[readable(&json!({ "tags": null }))]).starts_with("DIGEST"));
    }
}
