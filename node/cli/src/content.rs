//! `portolan repository`, `artifact` and the part of `tag` that is not about history; `project statistics`.

use std::collections::BTreeMap;

use api_types::content::{
    Artifact as ArtifactInfo, NativeReportSummary, Repository as RepositoryInfo, RepositoryReq, Tag, TagReq,
};
use api_types::deleted::DeletionPreview;
use api_types::system::Statistic;
use api_types::{Received, request_body};
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::concurrent::{self, CONCURRENCY};
use super::connection::{Connection, LONG};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{bytes, count};
use super::governed::Collection;
use super::restore::items_text;
use super::transport::{API, artifact, image, number, project, raw, repository, segment};
use super::typed::{Field, listing, or_empty, when};
use super::{Session, annotation, findings, security, wait};

/// The page size for tag names.
const NAMES: usize = 1000;

const REPOSITORIES: [Field<RepositoryInfo>; 5] = [
    ("NAME", |repository| repository.name.clone()),
    ("ARTIFACTS", |repository| repository.artifact_count.to_string()),
    ("PULLS", |repository| repository.pull_count.to_string()),
    ("UPDATED", |repository| when(repository.update_time)),
    ("DESCRIPTION", |repository| repository.description.clone()),
];

const ARTIFACTS: [Field<ArtifactInfo>; 5] = [
    ("DIGEST", |artifact| artifact.digest.clone()),
    ("TYPE", |artifact| artifact.kind.clone()),
    ("SIZE", |artifact| bytes(artifact.size.unsigned_abs())),
    ("PUSHED", |artifact| when(artifact.push_time)),
    ("TAGS", |artifact| joined(artifact.tags.iter().map(|tag| &*tag.name), " ")),
];

const ARTIFACT: [Field<ArtifactInfo>; 11] = [
    ARTIFACTS[0],
    ARTIFACTS[1],
    ("MEDIA TYPE", |artifact| or_empty(artifact.artifact_type.as_ref())),
    ARTIFACTS[2],
    ("PLATFORMS", platforms),
    ARTIFACTS[4],
    ("LABELS", |artifact| joined(artifact.labels.iter().map(|label| &*label.name), " ")),
    ("CREATED", |artifact| attribute(artifact, "created").into()),
    ARTIFACTS[3],
    ("PULLED", |artifact| format!("{} at this site; other sites were not asked", when(artifact.pull_time))),
    ("ANNOTATIONS", |artifact| or_empty(artifact.annotations.as_ref().map(|all| json!(all)))),
];

const TAGS: [Field<ListedTag>; 6] = [
    ("NAME", |row| row.tag.name.clone()),
    ("PUSHED", |row| when(row.tag.push_time)),
    ("PULLED HERE", |row| when(row.tag.pull_time)),
    ("DIGEST", |row| or_empty(row.image.as_ref().map(|image| format!("{:.19}", image.digest)))),
    ("SIZE", |row| or_empty(row.image.as_ref().map(|image| bytes(image.size.unsigned_abs())))),
    ("SCAN", |row| scan_result(row.image.as_ref().and_then(|image| image.scan_overview.values().next()))),
];

/// A tag, with its image if that is in the repository's list.
struct ListedTag {
    tag: Received<Tag>,
    image: Option<TaggedImage>,
}

/// An artifact with its tags, each with its own JSON.
#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
struct TaggedImage {
    id: i64,
    digest: String,
    size: i64,
    scan_overview: BTreeMap<String, NativeReportSummary>,
    tags: Vec<Received<Tag>>,
}

/// The worst severity that a scan found.
fn scan_result(scan: Option<&NativeReportSummary>) -> String {
    let Some((scan, found)) = scan.and_then(|scan| Some((scan, scan.summary.as_ref()?))) else {
        return "unknown".into();
    };
    let worst = if found.total == 0 { "no findings".into() } else { scan.severity.to_lowercase() };
    if scan.complete_percent < 100 || !scan.not_judged.is_empty() { format!("{worst}, incomplete") } else { worst }
}

#[derive(Debug, Subcommand)]
pub(super) enum Repository {
    /// List the repositories of a project, or of all projects.
    List {
        /// The project.
        #[arg(long)]
        project: Option<String>,
    },
    /// Show a repository.
    Show {
        /// PROJECT/REPOSITORY.
        name: String,
    },
    /// Set the description of a repository.
    Describe {
        /// PROJECT/REPOSITORY.
        name: String,
        /// The description.
        text: String,
    },
    /// Delete a repository and all its artifacts.
    Delete {
        /// PROJECT/REPOSITORY.
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum Artifact {
    #[command(flatten)]
    Content(ArtifactContent),
    Signatures(security::Signatures),
    /// List the vulnerabilities of an image, of a project, or of all images.
    Vulnerabilities(findings::Findings),
    Block(security::Block),
    /// Serve a blocked image or layer again.
    Unblock {
        /// A digest, or PROJECT/REPOSITORY:TAG.
        #[arg(value_name = "DIGEST|IMAGE")]
        name: String,
    },
    /// List the blocked digests.
    Blocked,
    Wait(wait::Wait),
    Annotation(annotation::Annotation),
}

#[derive(Debug, Subcommand)]
pub(super) enum ArtifactContent {
    /// List the artifacts of a repository.
    List {
        /// PROJECT/REPOSITORY.
        name: String,
    },
    /// Show an artifact.
    Show {
        /// PROJECT/REPOSITORY:TAG or @DIGEST.
        name: String,
    },
    /// Delete an artifact with its tags, platforms, signatures, other referrers and labels.
    Delete {
        /// PROJECT/REPOSITORY:TAG or @DIGEST.
        name: String,
    },
    /// Copy an artifact to another repository, with its signatures and scan results.
    Copy {
        /// PROJECT/REPOSITORY:TAG or @DIGEST.
        from: String,
        /// PROJECT/REPOSITORY:TAG sets that tag alone. With PROJECT/REPOSITORY the artifact keeps its tags.
        to: String,
    },
    /// Add or remove labels of an artifact.
    #[command(subcommand)]
    Label(OnArtifact),
}

#[derive(Debug, Subcommand)]
pub(super) enum OnArtifact {
    /// Add a label to an artifact.
    Add(Labelled),
    /// Remove a label from an artifact.
    Remove(Labelled),
}

#[derive(Debug, Args)]
pub(super) struct Labelled {
    /// PROJECT/REPOSITORY:TAG or @DIGEST.
    name: String,
    /// Label name. A label of the project takes precedence over a global label.
    label: String,
    /// Use the global label, even if the project has a label of that name.
    #[arg(long)]
    global: bool,
}

impl Repository {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List { project: of } => {
                let within = of.as_deref().map_or_else(|| API.to_owned(), project);
                session.print_list(&REPOSITORIES, &node.read_all(&format!("{within}/repositories"))?)
            }
            Self::Show { name } => session.print_item(&REPOSITORIES, &node.read(&repository(name)?)?),
            Self::Describe { name, text } => {
                let request = RepositoryReq { description: Some(text.clone()), ..RepositoryReq::default() };
                node.put(&repository(name)?, &request_body(&request))?;
                session.changed(
                    &format!("changed the description of {name}"),
                    name,
                    &json!({ "name": name, "description": text }),
                )
            }
            Self::Delete { name } => {
                let path = repository(name)?;
                // A cache or a forwarding site may delete what it does not show.
                let artifacts = node.get::<RepositoryInfo>(&path).ok().map_or_else(
                    || "all its artifacts".to_owned(),
                    |it| count(it.artifact_count.unsigned_abs(), "artifact", "artifacts"),
                );
                session.sure(&format!(
                    "Delete the repository {name} with {artifacts}, and all their tags, signatures and labels?"
                ))?;
                node.delete(&path)?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
        }
    }
}

impl Artifact {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Content(content) => content.run(session),
            Self::Signatures(signatures) => signatures.run(session),
            Self::Vulnerabilities(findings) => findings.run(session),
            Self::Block(block) => block.run(session),
            Self::Unblock { name } => security::unblock(session, name),
            Self::Blocked => security::blocked(session),
            Self::Wait(wait) => wait.run(session),
            Self::Annotation(annotation) => annotation.run(session),
        }
    }
}

impl ArtifactContent {
    fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List { name } => {
                session.print_list(&ARTIFACTS, &artifacts(&node, model::TypedImage::parse(name).name, "")?)
            }
            Self::Show { name } => {
                session.print_item(&ARTIFACT, &node.read(&format!("{}?with_label=true", artifact(name)?))?)
            }
            Self::Delete { name } => delete_artifact(session, &node, name),
            Self::Copy { from, to } => {
                if copy(&node, from, to)?.is_some_and(|it| it.pending) {
                    session
                        .terminal
                        .warn("the tag waits until the image passes the project's gates: portolan tag pending");
                }
                session.done(&format!("{from} is copied to {to}"), &json!({ "from": from, "to": to }))
            }
            Self::Label(OnArtifact::Add(labelled)) => {
                let Labelled { name, label, .. } = labelled;
                node.send(&format!("{}/labels", artifact(name)?), &json!({ "id": labelled.id(&node)? }))?;
                session.done(&format!("label {label} is added to {name}"), &json!({ "artifact": name, "label": label }))
            }
            Self::Label(OnArtifact::Remove(labelled)) => {
                let Labelled { name, label, .. } = labelled;
                node.delete(&format!("{}/labels/{}", artifact(name)?, labelled.id(&node)?))?;
                session.done(
                    &format!("label {label} is removed from {name}"),
                    &json!({ "artifact": name, "removed": label }),
                )
            }
        }
    }
}

impl Labelled {
    /// Looks up the label's ID.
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

/// The parts that are not empty, with a separator between them.
fn joined<'a>(parts: impl IntoIterator<Item = &'a str>, separator: &str) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(separator)
}

/// A text from the artifact's configuration, whose keys depend on the type of the artifact.
fn attribute<'a>(artifact: &'a ArtifactInfo, name: &str) -> &'a str {
    artifact.extra_attrs.as_ref().and_then(|all| all.get(name)?.as_str()).unwrap_or_default()
}

/// The platform of an image, or the platforms of an index.
fn platforms(artifact: &ArtifactInfo) -> String {
    let mut all = vec![joined(["os", "architecture", "variant"].map(|name| attribute(artifact, name)), "/")];
    let children = artifact.references.iter().filter_map(|child| child.platform.as_ref());
    all.extend(children.map(|one| joined([&*one.os, &*one.architecture, &*one.variant], "/")));
    joined(all.iter().map(String::as_str), " ")
}

/// The artifacts of a repository. The API lists none for a misspelt name, which is an error here.
fn artifacts<T: DeserializeOwned + PartialEq>(
    node: &Connection,
    name: &str,
    query: &str,
) -> Result<Vec<Received<T>>, Failure> {
    let path = repository(name)?;
    let all = node.read_all(&format!("{path}/artifacts{query}"))?;
    match all.is_empty().then(|| node.get::<serde_json::Value>(&path)) {
        Some(Err(failure)) if failure.code == Code::NotFound => Err(failure),
        _ => Ok(all),
    }
}

/// Deletes an artifact after a question that names all that goes. A tag that moves meanwhile does not change the choice.
fn delete_artifact(session: &mut Session<'_>, node: &Connection, name: &str) -> Result<Exit, Failure> {
    let (mut path, mut along) = (artifact(name)?, Some("its tags".to_owned()));
    // Neither a cached image nor a node of 0.6.0 has a preview. The delete itself reports any refusal.
    let preview = node.get::<DeletionPreview>(&(path.replacen("/projects/", "/mesh/projects/", 1) + "/deletion")).ok();
    if let Some(DeletionPreview { digest, takes }) = &preview {
        path = artifact(&format!("{}@{digest}", image(name)?.0))?;
        along = Some(items_text(takes).join(", ")).filter(|text| !text.is_empty());
    }
    let along = along.map(|text| format!(" with {text}")).unwrap_or_default();
    session.sure(&format!("Delete the artifact {name}{along}?"))?;
    node.delete(&path)?;
    let took = preview.map(|preview| preview.takes);
    session.done(&format!("{name} is deleted{along}"), &json!({ "deleted": name, "took": took }))
}

fn copy(node: &Connection, from: &str, to: &str) -> Result<Option<api_types::release::Promotion>, Failure> {
    image(from)?;
    let from = segment(from);
    let model::TypedImage { name, tag, digest } = model::TypedImage::parse(to);
    if digest.is_some() {
        return Err(Failure::new(Code::Usage, format!("a copy keeps its digest: name {name}, with a tag or without")));
    }
    let place = repository(name)?;
    let Some(tag) = tag else {
        return node.post_within(&format!("{place}/artifacts?from={from}"), LONG).map(|()| None);
    };
    let place = place.replacen("/projects/", "/mesh/projects/", 1);
    node.post(&format!("{place}/tags/{}/copy?from={from}", segment(tag)), LONG).map(Some)
}

/// The tags of a repository.
pub(super) fn list_tags(session: &mut Session<'_>, name: &str) -> Result<Exit, Failure> {
    let node = session.connection()?;
    let (tags, whole) = tags(&node, model::TypedImage::parse(name).name)?;
    if !whole {
        let why = if node.is_for_another_site() { "another site answers" } else { "you may not pull here" };
        session.terminal.warn(&format!("{why}, so only the first tags of each image are shown"));
    }
    session.print(&listing(&TAGS, &tags), &Vec::from_iter(tags.iter().map(|row| &row.tag)))
}

/// Returns a repository's tags by name, and whether the list is complete. The artifact list has only the first tags of
/// each artifact and omits referrers, so the rest come from the registry's tag list, if the caller may read it.
fn tags(node: &Connection, name: &str) -> Result<(Vec<ListedTag>, bool), Failure> {
    let path = format!("{}/artifacts", repository(name)?);
    let (mut images, mut first_tags) = (BTreeMap::new(), Vec::new());
    for Received { typed: mut image, .. } in artifacts::<TaggedImage>(node, name, "?with_scan_overview=true")? {
        first_tags.append(&mut image.tags);
        images.insert(image.id, image);
    }
    let named =
        |tag: Received<Tag>| (tag.name.clone(), ListedTag { image: images.get(&tag.artifact_id).cloned(), tag });
    let mut tags = BTreeMap::from_iter(first_tags.into_iter().map(named));
    let names = match names(node, name) {
        Err(failure) if failure.code == Code::Denied || node.is_for_another_site() => {
            return Ok((tags.into_values().collect(), false));
        }
        names => names?,
    };
    let mut names = names.into_iter();
    // One response has all tags of its image, so the first request goes alone: it may leave nothing to ask.
    let mut concurrency = 1;
    loop {
        let missing: Vec<_> = names.by_ref().filter(|tag| !tags.contains_key(tag)).take(concurrency).collect();
        if missing.is_empty() {
            break;
        }
        let read = |tag: &String| node.read_all::<Tag>(&format!("{path}/{}/tags", segment(tag)));
        for found in concurrent::map(&missing, concurrency, read) {
            match found {
                Ok(found) => tags.extend(found.into_iter().map(named)),
                // Somebody deleted it meanwhile.
                Err(failure) if failure.code == Code::NotFound => {}
                Err(failure) => return Err(failure),
            }
        }
        concurrency = CONCURRENCY;
    }
    Ok((tags.into_values().collect(), true))
}

/// Fetches all tag names from the registry's tag list.
fn names(node: &Connection, name: &str) -> Result<Vec<String>, Failure> {
    #[derive(Deserialize)]
    struct Page {
        tags: Vec<String>,
    }
    let mut all: Vec<String> = Vec::new();
    loop {
        let last = all.last().map(|last| format!("&last={}", segment(last))).unwrap_or_default();
        let Page { tags } = node.get(&format!("/v2/{name}/tags/list?n={NAMES}{last}"))?;
        // Names ascend, so a page that does not advance ends the list.
        if tags.first().is_none_or(|first| all.last().is_some_and(|last| first <= last)) {
            return Ok(all);
        }
        all.extend(tags);
    }
}

/// Tags an artifact.
pub(super) fn add_tag(session: &mut Session<'_>, name: &str, tag: &str) -> Result<Exit, Failure> {
    let request = TagReq { name: Some(tag.into()), ..TagReq::default() };
    session.connection()?.send(&format!("{}/tags", artifact(name)?), &request_body(&request))?;
    session.changed(&format!("tagged {name} as {tag}"), tag, &json!({ "artifact": name, "tag": tag }))
}

/// Deletes a tag but not its artifact.
pub(super) fn delete_tag(session: &mut Session<'_>, name: &str) -> Result<Exit, Failure> {
    let (of, tag) = image(name)?;
    if of.contains('@') || tag.contains(':') {
        return Err(Failure::new(Code::Usage, format!("{name:?} does not include a tag")).next("REPOSITORY:TAG"));
    }
    let path = format!("{}/tags/{}", artifact(name)?, segment(tag));
    session.sure(&format!("Delete the tag {name}?"))?;
    session.connection()?.delete(&path)?;
    session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
}

/// `portolan project statistics`.
pub(super) fn statistics(session: &mut Session<'_>, node: &Connection) -> Result<Exit, Failure> {
    let found = node.read::<Statistic>(&format!("{API}/statistics"))?;
    session.show(&found.json)
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn an_artifact_is_copied_by_its_whole_name() {
        let (node, client) = canned(&[(201, "")]);
        copy(&node, "team/a/b:v1", "other/c").unwrap();
        assert_eq!(
            client.asked.lock()[0],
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
        let listed: Vec<_> = tags(&node, "team/x").unwrap().0.iter().map(|row| row.tag.name.clone()).collect();
        assert_eq!(listed, ["a", "b", "c"]);
        let asked = client.asked.lock().clone();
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
        assert!(client.asked.lock()[1].contains("scope=p&project_id=4"));
        let (node, _) = canned(&[(200, project), (200, "[]"), (200, all)]);
        assert_eq!(labelled(false).id(&node).unwrap(), 2);
        let (node, client) = canned(&[(200, all)]);
        assert_eq!(labelled(true).id(&node).unwrap(), 2);
        assert!(client.asked.lock()[0].contains("scope=g"));
        let (node, _) = canned(&[(200, "[]")]);
        assert_eq!(labelled(true).id(&node).unwrap_err().code, Code::NotFound);
    }

    #[test]
    fn only_a_complete_scan_has_no_findings() {
        for (scan, text) in [
            (json!({ "scan_status": "Running" }), "unknown"),
            (json!({ "summary": { "total": 0 }, "complete_percent": 100 }), "no findings"),
            (json!({ "summary": { "total": 0 }, "complete_percent": 50 }), "no findings, incomplete"),
            (json!({ "summary": { "total": 2 }, "complete_percent": 100, "severity": "High" }), "high"),
        ] {
            assert_eq!(scan_result(Some(&answer_of(&scan))), text);
        }
    }

    #[test]
    fn sizes_and_tags_are_readable() {
        let shown = answer_of(&json!({ "size": 2048, "digest": "d", "tags": [{ "name": "a" }, { "name": "b" }] }));
        assert!(listing(&ARTIFACTS, &[shown]).contains("2.0 KiB  never   a b"));
        assert!(listing(&ARTIFACTS, &[answer_of(&json!({ "tags": null }))]).starts_with("DIGEST"));
    }
}
