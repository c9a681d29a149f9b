//! Items of governed kinds in `apply`: a common form for file and node, and the steps that change them.

use std::collections::BTreeSet;

use api_types::webhooks::RegistryEventType;
use protocol::record::RecordKind;
use resources::{FieldInput, FieldSpec, KindSpec, expand_patterns, read_period, show_retention_period};
use serde_json::{Value, json};

use super::node::texts;
use super::plan::{BUILT_IN, Desired, EXPIRED, Fields, Key, Kind, State};
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::governed::{Collection, kinds, preset};
use crate::role::{pairs, words_of};
use crate::transport::raw;

pub(super) fn fields_of(spec: &KindSpec) -> impl Iterator<Item = &FieldSpec> {
    spec.commands.iter().flat_map(|commands| commands.fields)
}

/// Normalizes a file item's fields to the node's form, so that a second run changes nothing.
pub(super) fn wanted(spec: &KindSpec, mut item: Fields) -> Result<Fields, Failure> {
    if let Some((name, commands)) = item.remove("preset").zip(spec.commands.as_ref()) {
        for (key, value) in preset(commands, &raw(&name, ""))?.fields.as_object().into_iter().flatten() {
            item.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
    if [RecordKind::GATE, RecordKind::PLACEMENT].contains(&spec.record) {
        for field in fields_of(spec).filter(|field| matches!(field.input, FieldInput::Set(_))) {
            if item.get(field.key).is_some_and(Value::is_array) {
                let stored = expand_patterns(field.key, &texts(&item, field.key));
                let stored = stored.map_err(|error| Failure::new(Code::Usage, error.to_string()))?;
                item.insert(field.key.into(), json!(BTreeSet::from_iter(stored)));
            }
        }
    }
    if spec.record == RecordKind::WEBHOOK && item.contains_key("event_types") {
        let types = RegistryEventType::read_all(texts(&item, "event_types").iter().map(String::as_str));
        let types = types.map_err(|why| Failure::new(Code::Usage, why))?;
        item.insert(
            "event_types".into(),
            json!(types.into_iter().map(RegistryEventType::name).collect::<BTreeSet<_>>()),
        );
    }
    Ok(item)
}

/// Whether the mesh may have retention rules for all projects. An account that can't list them has to assume so.
pub(super) fn has_default_retention(node: &Connection) -> Result<bool, Failure> {
    let covers = Kind::all(false).filter(|kind| kind.is(RecordKind::RETENTION_RULE)).map(|kind| (kind, None));
    match current(node, &Desired { covers: covers.collect(), ..Desired::default() }, None) {
        Err(failure) if failure.code == Code::Denied => Ok(true),
        rules => Ok(!rules?.is_empty()),
    }
}

/// The node's items in a project, or in the system, for the kinds that the file mentions there.
pub(super) fn current(node: &Connection, desired: &Desired, project: Option<&str>) -> Result<State, Failure> {
    let mut state = State::new();
    for (spec, _) in kinds(project.is_some()) {
        let kind = Kind::of(spec, project.is_some());
        if !desired.mentions(kind, project) {
            continue;
        }
        for item in Collection::open(node, spec, project)?.list()? {
            let key = Key { kind, project: project.map(str::to_owned), name: raw(&item, "/name") };
            // A built-in item can't be pruned, so it counts only if the file names it.
            if item[BUILT_IN] != true || desired.things.contains_key(&key) {
                state.insert(key, of_answer(spec, &item));
            }
        }
    }
    Ok(state)
}

/// Reads one item.
pub(super) fn read(node: &Connection, spec: &'static KindSpec, key: &Key) -> Result<Fields, Failure> {
    Ok(of_answer(spec, &Collection::open(node, spec, key.project.as_deref())?.find(&key.name)?))
}

fn of_answer(spec: &KindSpec, item: &Value) -> Fields {
    let field = |field: &FieldSpec| Some((field.key.to_owned(), shown(field.input, &item[field.key])?));
    let marks = [BUILT_IN, EXPIRED].into_iter().filter(|mark| item[*mark] == true);
    fields_of(spec).filter_map(field).chain(marks.map(|mark| (mark.to_owned(), json!(true)))).collect()
}

/// Converts a response field to its form in a file. An absent field has its default.
fn shown(input: FieldInput, value: &Value) -> Option<Value> {
    Some(match input {
        FieldInput::Text(_)
        | FieldInput::TextFile
        | FieldInput::RegistryUrl
        | FieldInput::Word(_)
        | FieldInput::Period
        | FieldInput::Date => json!(raw(value, "")),
        FieldInput::RetentionPeriod => json!(show_retention_period(read_period("period", &raw(value, "")).ok()?)),
        FieldInput::Set(_) => {
            json!(value.as_array().into_iter().flatten().map(|item| raw(item, "")).collect::<BTreeSet<_>>())
        }
        FieldInput::Switch => json!(*value == true),
        FieldInput::Count | FieldInput::Bytes | FieldInput::Rate => json!(value.as_u64().unwrap_or_default()),
        FieldInput::Permissions => json!(words_of(value)),
        FieldInput::Login | FieldInput::Secret => return None,
    })
}

fn body(spec: &KindSpec, fields: &Fields) -> Result<Value, Failure> {
    let mut body = json!(fields);
    for field in fields_of(spec).filter(|field| field.input == FieldInput::Permissions) {
        if let Some(value) = body.get_mut(field.key) {
            *value = pairs(&texts(fields, field.key))?;
        }
    }
    Ok(body)
}

pub(super) fn create(node: &Connection, spec: &'static KindSpec, key: &Key, fields: &Fields) -> Result<(), Failure> {
    let mut body = body(spec, fields)?;
    // Only a new item gets these defaults: an existing one keeps what the file leaves out.
    for field in fields_of(spec).filter(|field| field.fixed.is_some() && !fields.contains_key(field.key)) {
        body[field.key] = json!(field.fixed);
    }
    Collection::open(node, spec, key.project.as_deref())?.create(&key.name, body)
}

pub(super) fn change(node: &Connection, spec: &'static KindSpec, key: &Key, fields: &Fields) -> Result<(), Failure> {
    let items = Collection::open(node, spec, key.project.as_deref())?;
    if let Some(field) = fields_of(spec).find(|field| field.fixed.is_some() && fields.contains_key(field.key)) {
        let cause = format!("the {} of {} can't be changed", field.key, key.name);
        return Err(Failure::new(Code::Conflict, cause).next(items.command(&format!("delete {}", key.name))));
    }
    items.update(&key.name, &body(spec, fields)?)
}

pub(super) fn delete(node: &Connection, spec: &'static KindSpec, key: &Key) -> Result<(), Failure> {
    let items = Collection::open(node, spec, key.project.as_deref())?;
    items.delete(items.id(&key.name)?)
}
