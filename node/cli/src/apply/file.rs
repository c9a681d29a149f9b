//! The input of `portolan apply`: files and directories, merged into one [`Desired`].

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use jobs::JobTiming;
use model::LOCAL_SOURCE;
use protocol::ProjectName;
use serde_json::{Value, json};

use super::plan::{Desired, Fields, Key, Kind, fields_in};
use super::reader::{PLACE, Reader};
use super::{items, projects, rejected, shape, tree, with_advice};
use crate::connection::{file_or_stdin, unreadable};
use crate::failure::{Code, Failure};
use crate::transport::raw;

/// The most bytes of one file.
const MAX_FILE: u64 = 4 << 20;
/// The most files and directories below one path. It also ends a loop of links.
const MAX_ENTRIES: usize = 10_000;

/// The name and the text of a file.
pub(super) type Source = (String, String);

/// Loads files, and the files in directories. A file that is reached twice counts once.
pub(super) fn load(paths: &[PathBuf]) -> Result<Vec<Source>, Failure> {
    let (mut sources, mut seen) = (Vec::new(), BTreeSet::new());
    for path in paths {
        for file in if path.is_dir() { files_in(path)? } else { vec![path.clone()] } {
            if seen.insert(file.canonicalize().unwrap_or_else(|_| file.clone())) {
                let name = if file.as_os_str() == "-" { "stdin".to_owned() } else { file.display().to_string() };
                sources.push((name, file_or_stdin(&file, MAX_FILE)?));
            }
        }
    }
    Ok(sources)
}

fn files_in(top: &Path) -> Result<Vec<PathBuf>, Failure> {
    let wrong = |what: &str| Failure::new(Code::Usage, format!("{} has {what}", top.display()));
    let (mut files, mut directories, mut count) = (Vec::new(), vec![top.to_owned()], 0);
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(&directory).map_err(|error| unreadable(&directory, &error))? {
            let entry = entry.map_err(|error| unreadable(&directory, &error))?;
            let (path, name) = (entry.path(), entry.file_name().to_string_lossy().to_lowercase());
            count += 1;
            if count > MAX_ENTRIES {
                return Err(wrong(&format!("more than {MAX_ENTRIES} files")));
            }
            if name.starts_with('.') || name.ends_with("schema.json") {
                continue;
            }
            if path.is_dir() {
                directories.push(path);
            } else if [".yaml", ".yml", ".toml", ".json"].iter().any(|ending| name.ends_with(ending)) {
                files.push(path);
            }
        }
    }
    files.sort();
    if files.is_empty() { Err(wrong("no .yaml, .yml, .toml or .json file")) } else { Ok(files) }
}

/// Reads and merges all documents.
///
/// # Errors
/// [`Code::Usage`], with the place of each error.
pub(super) fn read(sources: &[Source]) -> Result<Desired, Failure> {
    let (shape, mut merger) = (shape::document(), Merger::default());
    for (file, text) in sources {
        let is_toml = Path::new(file).extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml"));
        let documents = if is_toml { tree::toml(text) } else { tree::yaml(text) };
        for node in documents
            .map_err(|why| merger.errors.push(format!("{file}: {why}{}", hint(text, &why))))
            .unwrap_or_default()
        {
            let known = merger.errors.len();
            let document = Reader { file, errors: &mut merger.errors }.read("the document", &node, &shape);
            if merger.errors.len() == known {
                merger.document(fields_in(&document));
            }
        }
    }
    if merger.errors.is_empty() { Ok(merger.desired) } else { Err(rejected(Code::Usage, merger.errors)) }
}

/// Refuses a file without content, whose items would count as omitted.
pub(super) fn refuse_empty(sources: &[Source]) -> Result<(), Failure> {
    let is_blank =
        |line: &str| matches!(line.split('#').next().map(str::trim), Some("" | "---" | "..." | "null" | "~"));
    let Some((name, _)) = sources.iter().find(|(_, text)| text.lines().all(is_blank)) else { return Ok(()) };
    Err(Failure::new(Code::Usage, format!("{name} is empty. Nothing was changed")).next("fill that file, or delete it"))
}

/// The likely cause of a syntax error, where the parser's message hides it.
fn hint(text: &str, error: &str) -> String {
    match text.lines().position(|line| line.contains('\u{a0}')) {
        Some(index) => format!(". Line {} has a non-breaking space", index + 1),
        None if error.contains("alias") => ". Put a value that begins with * in quotes".to_owned(),
        None => String::new(),
    }
}

#[derive(Default)]
struct Merger {
    desired: Desired,
    errors: Vec<String>,
    /// The items of the current document.
    in_document: BTreeSet<Key>,
}

impl Merger {
    fn document(&mut self, mut document: Fields) {
        self.in_document.clear();
        if let Some(settings) = document.remove("settings") {
            self.item(Kind::Settings, None, &settings);
        }
        self.sections(None, &mut document);
    }

    /// Takes the sections out of a document or a project.
    fn sections(&mut self, project: Option<&str>, owner: &mut Fields) {
        for kind in Kind::all(project.is_some()) {
            if let Some(Value::Array(items)) = owner.remove(kind.section()) {
                self.desired.covers.insert((kind, project.map(str::to_owned)));
                items.iter().for_each(|item| self.item(kind, project, item));
            }
        }
    }

    fn item(&mut self, kind: Kind, project: Option<&str>, item: &Value) {
        let mut fields = fields_in(item);
        let place = take(&mut fields, PLACE);
        let outcome = take_name(kind, &mut fields).and_then(|name| {
            if kind == Kind::Project {
                self.sections(Some(&name), &mut fields);
            }
            let key = Key::new(kind, project, &name);
            let fields = converted(&key, fields).map_err(|why| format!("{key}: {why}"))?;
            self.add(key, fields, &place)
        });
        self.errors.extend(outcome.err().map(|why| format!("{place}: {why}")));
    }

    /// Adds an item. The settings and a project may be spread over documents.
    fn add(&mut self, key: Key, fields: Fields, place: &str) -> Result<(), String> {
        let may_repeat = self.in_document.insert(key.clone()) && matches!(key.kind, Kind::Settings | Kind::Project);
        let first = self.desired.places.entry(key.clone()).or_insert_with(|| place.to_owned());
        if let Some(known) = self.desired.things.get(&key) {
            if !may_repeat {
                return Err(format!("{key} is listed twice, first at {first}"));
            }
            if let Some((field, _)) =
                fields.iter().find(|(field, new)| known.get(*field).is_some_and(|old| old != *new))
            {
                return Err(format!("{key}: {field} has another value in an earlier document; see {first}"));
            }
        }
        self.desired.things.entry(key).or_default().extend(fields);
        Ok(())
    }
}

fn take(fields: &mut Fields, field: &str) -> String {
    raw(&fields.remove(field).unwrap_or_default(), "")
}

/// Takes the fields that identify an item, and returns the name of its [`Key`].
fn take_name(kind: Kind, fields: &mut Fields) -> Result<String, String> {
    if matches!(kind, Kind::Member | Kind::Grant) {
        let subject = match (take(fields, "user"), take(fields, "group")) {
            (user, group) if user.is_empty() == group.is_empty() => {
                return Err(format!("a {} needs either a user or a group", kind.word()));
            }
            (user, group) if group.is_empty() => format!("user:{user}"),
            (_, group) => format!("group:{group}"),
        };
        return Ok(if kind == Kind::Grant { format!("{subject} {}", take(fields, "repository")) } else { subject });
    }
    let name = if kind == Kind::Settings { Key::settings().name } else { take(fields, "name") };
    if kind == Kind::Project {
        name.parse::<ProjectName>().map_err(|why| format!("project {name:?}: {why}"))?;
    }
    if name.is_empty() { Err("name is empty".to_owned()) } else { Ok(name) }
}

/// Converts the fields of a file to those of a plan. `export` does the reverse.
fn converted(key: &Key, mut fields: Fields) -> Result<Fields, String> {
    match key.kind {
        Kind::Settings | Kind::User | Kind::Member | Kind::Grant => {}
        Kind::Site => {
            let projects = fields.contains_key("projects").then(|| super::node::texts(&fields, "projects"));
            return Ok(super::mesh::site_fields(fields.get("labels").unwrap_or_default(), projects));
        }
        Kind::Project => return projects::of_file(fields),
        Kind::RightsItem(spec) | Kind::SystemItem(spec) | Kind::LateItem(spec) | Kind::ProjectItem(spec) => {
            return items::wanted(spec, fields).map_err(with_advice);
        }
        Kind::Schedule => {
            let when = JobTiming::try_from(take(&mut fields, "when")).map_err(|why| why.to_string())?;
            fields.insert("when".into(), json!(String::from(when)));
        }
        Kind::Group => match fields.get("source").and_then(Value::as_str) {
            None if fields.contains_key("source_group") => return Err("source_group needs a source".into()),
            Some(source) if !source.eq_ignore_ascii_case(LOCAL_SOURCE) => {
                fields.entry("source_group".into()).or_insert_with(|| json!(key.name));
            }
            Some(_) | None => {}
        },
        Kind::Robot => {
            let mut rights: Fields = key.project.clone().zip(fields.remove("permissions")).into_iter().collect();
            for right in fields.get("rights").and_then(Value::as_array).into_iter().flatten() {
                if rights.insert(raw(right, "/on"), right["permissions"].clone()).is_some() {
                    return Err(format!("two rights are on {}", right["on"]));
                }
            }
            for permissions in rights.values_mut() {
                if let Ok(words) = serde_json::from_value::<Vec<String>>(permissions.clone()) {
                    *permissions = json!(crate::robot::spelled(&words));
                }
            }
            fields.insert("rights".into(), json!(rights));
        }
    }
    Ok(fields)
}

#[cfg(test)]
#[path = "file_tests.rs"]
pub(super) mod tests;
