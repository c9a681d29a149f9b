//! The keys and types of a file for `apply`. Reading, the JSON schema and the order of an export all follow from it.

use std::borrow::Cow;

use resources::{FieldInput, KindCommands};
use serde_json::{Value, json};

use super::projects::{ALLOWLIST, ALLOWLIST_END, SCANNER, settings as project_settings};
use crate::governed::kinds;

/// The type of a value.
#[derive(Debug)]
pub(super) enum Shape {
    /// A value as a field of a governed kind has it.
    Field(FieldInput),
    /// A whole number that may be negative.
    Integer,
    /// A switch, or `""` to unset it.
    OptionalFlag,
    /// Any value.
    Any,
    List(Box<Self>),
    /// A map with any keys.
    Map(Box<Self>),
    /// A map with these keys.
    Object(Vec<Property>),
}

/// A key of an object.
#[derive(Debug)]
pub(super) struct Property {
    pub(super) key: &'static str,
    pub(super) shape: Shape,
    pub(super) is_required: bool,
    help: Cow<'static, str>,
}

pub(super) const TEXT: Shape = Shape::Field(FieldInput::Text(""));
const FLAG: Shape = Shape::Field(FieldInput::Switch);
const SET: Shape = Shape::Field(FieldInput::Set(""));
const PERMISSIONS: Shape = Shape::Field(FieldInput::Permissions);

const fn optional(key: &'static str, shape: Shape, help: &'static str) -> Property {
    Property { key, shape, is_required: false, help: Cow::Borrowed(help) }
}

const fn required(key: &'static str, shape: Shape, help: &'static str) -> Property {
    Property { key, shape, is_required: true, help: Cow::Borrowed(help) }
}

fn section(key: &'static str, help: &'static str, item: Vec<Property>) -> Property {
    optional(key, Shape::List(Box::new(Shape::Object(item))), help)
}

/// A section whose items have names.
fn named(key: &'static str, help: &'static str, mut item: Vec<Property>) -> Property {
    item.insert(0, required("name", TEXT, ""));
    section(key, help, item)
}

/// The shape of one document.
pub(super) fn document() -> Shape {
    let labels = optional("labels", Shape::Map(Box::new(TEXT)), "Site labels; \"\" removes one");
    let projects = optional("projects", SET, "The projects that it carries: names, prefixes with *, or * for all");
    let schedule = vec![
        required("when", TEXT, "off, a period such as 6h, or cron fields in UTC"),
        optional("parameters", Shape::Map(Box::new(Shape::Any)), "Parameters of the job"),
    ];
    let user = vec![
        optional("email", TEXT, ""),
        optional("realname", TEXT, ""),
        optional("comment", TEXT, ""),
        optional("admin", FLAG, "System administrator"),
        optional("fleet_viewer", FLAG, "May read the state of the fleet"),
        optional("disabled", FLAG, ""),
        optional("ignore_pulls", FLAG, "Its pulls do not count as use of an image"),
        optional("login_at", SET, "Names or labels of the sites where the user can log in"),
    ];
    let group = vec![
        optional("members", SET, "Local users"),
        optional("fleet_viewer", FLAG, "Its members may read the state of the fleet"),
        optional("source", TEXT, "The directory or provider that has the members"),
        optional("source_group", TEXT, "The group's name at the source"),
    ];
    let right = vec![required("on", TEXT, "A project, * for all, or system"), required("permissions", PERMISSIONS, "")];
    let mut all = vec![
        optional("$schema", TEXT, "For editors; ignored"),
        optional("settings", settings(), "Settings of the mesh"),
        named("sites", "Sites that have joined", vec![labels, projects]),
        named("schedules", "Job schedules of the site that is asked, by kind of job", schedule),
        named("users", "Local users", user),
        named("groups", "Groups of users", group),
        robots(Property { is_required: true, ..section("rights", "", right) }),
    ];
    all.extend(kinds(false).map(|(_, kind)| governed(kind)));
    all.push(named("projects", "Projects", project()));
    Shape::Object(all)
}

fn settings() -> Shape {
    let shape = |default: &Value| match default {
        Value::Bool(_) => FLAG,
        Value::Number(_) => Shape::Integer,
        Value::Null | Value::String(_) | Value::Array(_) | Value::Object(_) => TEXT,
    };
    let all = admin::setting_defaults().map(|(name, default)| optional(name, shape(&default), ""));
    Shape::Object(all.chain(allowlist()).collect())
}

const fn allowlist() -> [Property; 2] {
    [
        optional(ALLOWLIST, SET, "Vulnerabilities that prevent_vul ignores"),
        optional(ALLOWLIST_END, Shape::Field(FieldInput::Date), "The day on which that list expires"),
    ]
}

fn project() -> Vec<Property> {
    let mut all = vec![optional("quota", TEXT, "A size such as 10GiB, or none")];
    let mut proxy = vec![optional("upstreams", Shape::List(Box::new(TEXT)), "In the order in which they are tried")];
    for setting in project_settings() {
        let scalar = if setting.is_flag && projects::defaults::NAMES.contains(&setting.key) {
            Shape::OptionalFlag
        } else if setting.is_flag {
            FLAG
        } else {
            TEXT
        };
        let shape = if setting.is_list { Shape::List(Box::new(scalar)) } else { scalar };
        let place = if setting.is_of_proxy { &mut proxy } else { &mut all };
        place.push(optional(setting.key, shape, ""));
    }
    let member = || vec![optional("user", TEXT, ""), optional("group", TEXT, ""), required("role", TEXT, "")];
    let grant = member().into_iter().chain([required("repository", TEXT, "A pattern, without the project")]);
    all.extend(allowlist());
    all.extend([
        optional(SCANNER, TEXT, "Its scanner; \"\" for the default one"),
        optional("proxy", Shape::Object(proxy), "Makes it a proxy cache"),
        section("members", "Roles in the whole project", member()),
        section("grants", "Roles in single repositories", grant.collect()),
        robots(required("permissions", PERMISSIONS, "Such as pull, push or tag:delete")),
    ]);
    all.extend(kinds(true).map(|(_, kind)| governed(kind)));
    all
}

fn robots(rights: Property) -> Property {
    let robot = vec![
        optional("description", TEXT, ""),
        optional("days", Shape::Field(FieldInput::Count), "Lifetime in days; 0 for no end"),
        optional("disabled", FLAG, ""),
        optional("ignore_pulls", FLAG, "Its pulls do not count as use of an image"),
        rights,
    ];
    named("robots", "Accounts for programs", robot)
}

fn governed(kind: &KindCommands) -> Property {
    let preset = kind.presets.map(|_| optional("preset", TEXT, "A preset that gives the omitted fields"));
    let fields = kind.fields.iter().filter(|field| !field.input.is_secret()).map(|field| Property {
        // A file may be partial if an update may.
        is_required: field.required && kind.sends_whole,
        key: field.key,
        shape: Shape::Field(field.input),
        help: if field.input == FieldInput::TextFile {
            "The text itself, not a file name".into()
        } else {
            field.help().into()
        },
    });
    named(kind.section, kind.about, preset.into_iter().chain(fields).collect())
}

/// The JSON schema of a document.
pub(super) fn schema() -> Value {
    let mut schema = document().schema();
    schema["$schema"] = json!("http://json-schema.org/draft-07/schema#");
    schema["title"] = json!("A file for portolan apply");
    schema
}

impl Shape {
    fn schema(&self) -> Value {
        match self {
            Self::Field(FieldInput::Switch) => json!({ "type": "boolean" }),
            Self::Field(FieldInput::Count) => json!({ "type": "integer", "minimum": 0 }),
            Self::Field(FieldInput::Word(words)) => json!({ "enum": words }),
            Self::Field(FieldInput::Set(_) | FieldInput::Permissions) => Self::List(Box::new(TEXT)).schema(),
            Self::Field(_) => json!({ "type": ["string", "number"] }),
            Self::Integer => json!({ "type": "integer" }),
            Self::OptionalFlag => json!({ "enum": [true, false, ""] }),
            Self::Any => json!({}),
            Self::List(item) => json!({ "type": "array", "items": item.schema() }),
            Self::Map(value) => json!({ "type": "object", "additionalProperties": value.schema() }),
            Self::Object(all) => {
                let required: Vec<_> = all.iter().filter(|one| one.is_required).map(|one| one.key).collect();
                let mut schema = json!({ "type": "object", "additionalProperties": false, "required": required });
                for Property { key, shape, help, .. } in all {
                    schema["properties"][key] = shape.schema();
                    if !help.is_empty() {
                        schema["properties"][key]["description"] = json!(help);
                    }
                }
                schema
            }
        }
    }
}
