//! `portolan export`: the installation as a file for `apply`.

use std::collections::BTreeMap;

use api_types::overview::SiteProjects;
use clap::Args;
use protocol::record::RecordKind;
use resources::{FieldInput, show_size};
use serde_json::{Value, json};

use super::access::is_always_exported;
use super::defaults::default;
use super::plan::{Desired, EXPIRED, Fields, Key, Kind, SITE_PROJECTS, State};
use super::{items, node, projects, shape, yaml};
use crate::Session;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::transport::{API, absent, raw};

/// Print projects, accounts, rules and settings as a file for `portolan apply`.
///
/// The file is YAML, or JSON with --output json. It has no secrets, and omits defaults, except in the fields that
/// govern access. Exits with 7 if the file is partial, because the site holds only some projects.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Only this project. Repeatable.
    #[arg(long, value_name = "PROJECT")]
    project: Vec<String>,
    /// Print the JSON schema of such files instead, for editors. Needs no node.
    #[arg(long, conflicts_with = "project")]
    schema: bool,
}

impl Export {
    pub(crate) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        if self.schema {
            return session.terminal.text(&format!("{:#}\n", shape::schema())).map(|()| Exit::Ok);
        }
        let (node, mut asked) = (session.connection()?, Desired::default());
        let here = crate::mesh::overview(&node)?.typed.site;
        for project in node.list(&format!("{API}/projects"))? {
            asked.things.insert(Key::new(Kind::Project, None, &raw(&project, "/name")), Fields::new());
        }
        asked.make_whole();
        asked.narrow(&self.project).map_err(|name| absent("project", name))?;
        let mut state = node::current(&node, &asked)?;
        let settings = state.get(&Key::settings()).cloned().unwrap_or_default();
        state.retain(|key, _| key.is_within(&self.project));
        for warning in leave_out(&mut state, &settings, &here) {
            session.terminal.warn(&crate::plain::line(&warning));
        }
        let document = document(&state);
        let mut text = yaml::document(&document, &shape::document());
        let is_partial =
            self.project.is_empty() && !node.get::<SiteProjects>(&format!("{API}/mesh/site-projects"))?.all;
        if is_partial {
            let warning = "this export is partial: the site lacks other projects and the details of accounts";
            session.terminal.warn(&format!("{warning}. Export at an authority"));
            text.insert_str(0, &format!("# Warning: {warning}.\n"));
        }
        session.terminal.hand_out(&text, &document).map(|()| if is_partial { Exit::Degraded } else { Exit::Ok })
    }
}

/// Removes defaults, and everything that must not be in a file. Returns warnings about the latter.
fn leave_out(state: &mut State, settings: &Fields, here: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    state.retain(|key, fields| {
        if key.kind != Kind::Site && fields.contains_key(EXPIRED) {
            warnings.push(format!("{key} is left out: it has expired"));
            return false;
        }
        let item = fields.clone();
        let text = |field| node::text(&item, field).unwrap_or_default();
        fields.retain(|field, value| {
            // Another mesh, or this one later, may have other project defaults.
            let is_inherited = key.kind == Kind::Project && ::projects::defaults::NAMES.contains(&field.as_str());
            let is_default = default(key, field, &item, settings).as_ref() == Some(value);
            let is_needed = is_always_exported(key.kind, field, &item) || is_inherited && *value != "";
            !value.is_null() && (is_needed || !is_default)
        });
        if key.kind.is(RecordKind::WEBHOOK) && (text("format") == "slack" || may_hold_token(&text("url"))) {
            warnings.push(format!(
                "{key}: its url is left out, because it may hold a secret. Add it to create the webhook elsewhere"
            ));
            fields.remove("url");
        }
        // A new rule runs at the site that creates it, which has another name in another mesh.
        if key.kind.is(RecordKind::REPLICATION_RULE) && text("site") == here {
            fields.remove("site");
        }
        if key.kind == Kind::Schedule && text("when") == "off" {
            fields.retain(|_, value| *value != json!({}));
        }
        !fields.is_empty() || !matches!(key.kind, Kind::Settings | Kind::Site)
    });
    warnings
}

/// Whether a URL has a login, a query, or a path of anything but short lower-case words and versions such as `v2`.
fn may_hold_token(url: &str) -> bool {
    let is_word = |word: &str| word.len() <= 2 || word.len() <= 13 && word.bytes().all(|it| it.is_ascii_lowercase());
    let is_plain = |part: &str| part.len() < 20 && part.split(['-', '_', '.']).all(is_word);
    url.contains(['?', '#', '@']) || !url.split('/').skip(3).all(is_plain)
}

/// The key and the value with which a file writes a field of a plan. A dot joins an outer key to an inner one.
pub(super) fn in_file(key: &Key, field: &str, value: &Value) -> (String, Value) {
    let input = key.kind.spec().and_then(|spec| items::fields_of(spec).find(|it| it.key == field)).map(|it| it.input);
    let value = match (key.kind, input, value.as_u64()) {
        (Kind::Project, _, _) => return projects::in_file(field, value),
        (Kind::Site, _, _) if field == SITE_PROJECTS => return ("projects".into(), value.clone()),
        (Kind::Site, _, _) => return (format!("labels.{field}"), value.clone()),
        (Kind::Robot, _, _) if field == "rights" => match &key.project {
            Some(project) => return ("permissions".into(), value[project].clone()),
            None => value
                .as_object()
                .into_iter()
                .flatten()
                .map(|(on, all)| json!({ "on": on, "permissions": all }))
                .collect(),
        },
        (_, Some(FieldInput::Bytes), Some(bytes @ 1..)) => json!(show_size(bytes)),
        (_, Some(FieldInput::Rate), Some(bytes @ 1..)) => json!(format!("{}/s", show_size(bytes))),
        (_, _, _) => value.clone(),
    };
    (field.into(), value)
}

fn item(key: &Key, fields: &Fields) -> Value {
    let (subject, is_group, repository) = node::parts(key);
    let subject_key = if is_group { "group" } else { "user" };
    let mut item = match (key.kind, &key.name) {
        (Kind::Settings, _) => json!({}),
        (Kind::Member, _) => json!({ subject_key: subject }),
        (Kind::Grant, _) => json!({ subject_key: subject, "repository": repository }),
        (_, name) => json!({ "name": name }),
    };
    for (field, value) in fields.iter().map(|(field, value)| in_file(key, field, value)) {
        match field.split_once('.') {
            Some((outer, inner)) => item[outer][inner] = value,
            None => item[&field] = value,
        }
    }
    item
}

/// The document that has these items.
pub(super) fn document(state: &State) -> Value {
    let mut owners = BTreeMap::<Option<&str>, BTreeMap<&str, Vec<Value>>>::new();
    let (inner, outer): (Vec<_>, Vec<_>) = state.iter().partition(|(key, _)| key.project.is_some());
    for (key, fields) in inner.into_iter().chain(outer) {
        let mut item = item(key, fields);
        if key.kind == Kind::Project {
            for (section, items) in owners.remove(&Some(key.name.as_str())).unwrap_or_default() {
                item[section] = items.into();
            }
        }
        owners.entry(key.project.as_deref()).or_default().entry(key.kind.section()).or_default().push(item);
    }
    let mut document = json!(owners.remove(&None).unwrap_or_default());
    if let Some(settings) = document.get_mut(Kind::Settings.section()) {
        *settings = settings[0].take();
    }
    document
}
