//! The meaning of an omitted field: `export` leaves most defaults out, and a strict `apply` puts them back. Pure.

use model::{LOCAL_SOURCE, PRESETS};
use protocol::record::RecordKind;
use resources::{FieldDefault, FieldInput, FieldSpec, KindSpec};
use serde_json::{Value, json};

use super::export::in_file;
use super::items::fields_of;
use super::plan::{BUILT_IN, Desired, Fields, Key, Kind, SITE_PROJECTS, State};
use super::projects::QUOTA;
use crate::project::REGISTRIES;

/// The value of a field in a new item that omits it. `None` if it is required, or if the node chooses it.
pub(super) fn default(key: &Key, field: &str, item: &Fields, settings: &Fields) -> Option<Value> {
    if let Some(spec) = key.kind.spec() {
        return of_governed(spec, fields_of(spec).find(|known| known.key == field)?, item);
    }
    let blank = blank(item.get(field)?);
    Some(match (key.kind, field) {
        (Kind::Member | Kind::Grant | Kind::Schedule, _) | (Kind::Robot, "rights") => return None,
        (Kind::Settings, _) => admin::setting_defaults().find(|(name, _)| *name == field).map_or(blank, |(_, it)| it),
        (Kind::User, "email") => json!(format!("{}@localhost.invalid", key.name)),
        (Kind::User, "realname") => json!(key.name),
        (Kind::Group, "source") => json!(LOCAL_SOURCE),
        (Kind::Project, "public" | "sparse") => json!("false"),
        (Kind::Project, QUOTA) => settings.get("storage_per_project")?.clone(),
        (Kind::Project, _) => {
            let defaults = settings.get(projects::defaults::SETTING).and_then(Value::as_str).unwrap_or_default();
            projects::defaults::parse(defaults).ok()?.remove(field).map_or(blank, Value::from)
        }
        // A file that omits them never widens a site.
        (Kind::Site, SITE_PROJECTS) => return Some(json!(["*"])).filter(|all| item.get(field) == Some(all)),
        (_, _) => blank,
    })
}

/// The empty value of the same type.
fn blank(value: &Value) -> Value {
    match value {
        Value::Null => Value::Null,
        Value::Bool(_) => json!(false),
        Value::Number(_) => json!(0),
        Value::String(_) => json!(""),
        Value::Array(_) => json!([]),
        Value::Object(_) => json!({}),
    }
}

/// The end-to-end test of `export` compares these with a new item of every kind.
fn of_governed(spec: &KindSpec, field: &FieldSpec, item: &Fields) -> Option<Value> {
    if field.required || field.fixed.is_some() || field.default == FieldDefault::Computed {
        return None;
    } else if field.default == FieldDefault::On {
        return Some(json!(true));
    } else if let Some(text) = field.default.text() {
        return Some(if matches!(field.input, FieldInput::Set(_)) { json!([text]) } else { json!(text) });
    }
    let text = |key: &str| item.get(key).and_then(Value::as_str).unwrap_or_default();
    Some(match (spec.record, field.key, field.input) {
        (RecordKind::UPSTREAM, "realms", _) => {
            let presets = PRESETS.iter().filter(|preset| preset.url == text("url"));
            json!(presets.flat_map(|preset| preset.realms).collect::<std::collections::BTreeSet<_>>())
        }
        (RecordKind::PLACEMENT, "mode", _) if !text("schedule").is_empty() => json!("scheduled"),
        (_, _, FieldInput::Word(words)) => json!(words.first()),
        (_, _, FieldInput::Period | FieldInput::RetentionPeriod) => json!("0"),
        (_, _, _) => blank(item.get(field.key)?),
    })
}

/// The harm that a reset of this field could do. Such a field changes only if the file has it.
fn risk(kind: Kind, field: &str, settings: &Fields) -> Option<&'static str> {
    let has_default_schedule = settings.get("retention_schedule").is_some_and(|it| it != "");
    match (kind, kind.spec().map(|spec| spec.record), field) {
        (_, _, "description") => None,
        (_, Some(RecordKind::RETENTION_RULE), _) | (Kind::Project, _, REGISTRIES | "proxy_cache_pins") => {
            Some("lose images")
        }
        // A project without a schedule follows the mesh's.
        (Kind::Project, _, "retention_schedule") if has_default_schedule => Some("lose images"),
        (_, Some(RecordKind::LDAP_DIRECTORY | RecordKind::OIDC_PROVIDER), _) | (Kind::Settings, _, "auth_mode") => {
            Some("change who can log in")
        }
        (Kind::User | Kind::Robot, _, "disabled")
        | (_, Some(RecordKind::WORKLOAD_TRUST), "disabled")
        | (_, Some(RecordKind::TRUST_ENTRY), "revoked") => Some("restore access that was taken away"),
        (_, Some(RecordKind::REPLICATION_RULE), _)
        | (_, Some(RecordKind::PLACEMENT), "allowed_regions")
        | (Kind::Site, _, "region")
        | (Kind::Project, _, "proxy_cache_filter_pattern" | "proxy_cache_filter_kind" | "proxy_cache_deny_pattern") => {
            Some("expose private images")
        }
        (Kind::User, _, "login_at") => Some("send a password hash to more sites"),
        (_, Some(RecordKind::GATE), "mode") => Some("let blocked images pass"),
        // Only a gate that exempts pushers differs from the default, and a file of version 0.6 omits the field there.
        (_, Some(RecordKind::GATE), "bind_pushers") => Some("stop builds that pull their own images"),
        (_, _, _) => None,
    }
}

/// Gives the omitted fields of existing items their defaults, if the file is whole. Otherwise only looks for disabled
/// rules. Returns a sentence for each difference that has to stay.
pub(super) fn reset_omitted(desired: &mut Desired, current: &State) -> Vec<String> {
    let (mut settings, mut kept) = (current.get(&Key::settings()).cloned().unwrap_or_default(), Vec::new());
    for (key, wanted) in &mut desired.things {
        let Some(now) = current.get(key).filter(|now| !now.contains_key(BUILT_IN)) else { continue };
        let mut item: Fields = now.clone().into_iter().chain(wanted.clone()).collect();
        // In reverse, because the default of `mode` follows from `schedule`.
        for (field, value) in now.iter().rev() {
            let is_switch = key.kind.spec().is_some() && matches!(field.as_str(), "disabled" | "enabled");
            if wanted.contains_key(field) || !(desired.is_whole || is_switch) {
                continue;
            }
            let Some(default) = default(key, field, &item, &settings).filter(|it| it != value) else { continue };
            if !desired.is_whole {
                kept.push(format!("{key} is disabled, unlike in the file. Enable it, or use --strict"));
            } else if let Some(risk) = risk(key.kind, field, &settings) {
                let (field, _) = in_file(key, field, value);
                kept.push(format!(
                    "{key}: {field} is not reset, because that could {risk}. Give its value in the file"
                ));
            } else {
                item.insert(field.clone(), default.clone());
                wanted.insert(field.clone(), default);
            }
        }
        if key.kind == Kind::Settings {
            settings = item;
        }
    }
    kept
}
