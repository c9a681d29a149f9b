//! A project's own settings in `apply`: their form in a file, and the requests that read and change them.
//!
//! In a plan, a setting has its API name and is a text. The empty text means that it is not set.

use std::collections::BTreeMap;

use projects::{RETENTION_WITHOUT_SITES, TAG_HOME};
use protocol::Timestamp;
use resources::{read_date, show_date, show_size};
use serde_json::{Value, json};

use super::node::{text, texts};
use super::plan::{Desired, Fields};
use super::with_advice;
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::project::{self, REGISTRIES};
use crate::quota;
use crate::transport::{API, absent, number, project as path, raw};

pub(super) const QUOTA: &str = "quota";
pub(super) const SCANNER: &str = "scanner";
pub(super) const ALLOWLIST: &str = "cve_allowlist";
pub(super) const ALLOWLIST_END: &str = "cve_allowlist_until";

/// A setting in a project's metadata.
pub(super) struct Setting {
    /// Its name in the API.
    name: &'static str,
    /// Its key in a file.
    pub(super) key: &'static str,
    /// Whether that key is below `proxy`.
    pub(super) is_of_proxy: bool,
    pub(super) is_flag: bool,
    /// Whether a file has a list for its comma-separated text.
    pub(super) is_list: bool,
}

/// All settings that the node knows.
pub(super) fn settings() -> impl Iterator<Item = Setting> {
    projects::metadata::names().map(|(name, is_flag)| {
        let below_proxy = match name {
            "proxy_cache_filter_pattern" => Some("allow"),
            "proxy_cache_deny_pattern" => Some("deny"),
            "proxy_cache_bytes" => Some("cache"),
            "max_upstream_conn" => Some(name),
            _ => name.strip_prefix("proxy_cache_").or_else(|| name.strip_prefix("proxy_")),
        };
        let key = below_proxy.unwrap_or(name);
        let is_list = ["allow", "deny", "immutable_tags", "platforms", "pins", RETENTION_WITHOUT_SITES].contains(&key);
        Setting { name, key, is_of_proxy: below_proxy.is_some(), is_flag, is_list }
    })
}

/// Converts a project of a file to its fields in a plan.
pub(super) fn of_file(mut fields: Fields) -> Result<Fields, String> {
    let proxy = fields.remove("proxy").unwrap_or_default();
    for Setting { name, key, is_of_proxy, .. } in settings() {
        let Some(value) = (if is_of_proxy { proxy.get(key) } else { fields.get(key) }) else { continue };
        let list = value.as_array().map(|items| items.iter().map(|item| raw(item, "")).collect::<Vec<_>>().join(","));
        let typed = list.unwrap_or_else(|| raw(value, ""));
        let stored = if typed.is_empty() { Ok(typed) } else { projects::normal(name, &typed) };
        fields.insert(name.into(), json!(stored.map_err(|why| why.to_string())?));
    }
    fields.extend(proxy.get("upstreams").map(|names| (REGISTRIES.to_owned(), names.clone())));
    if let Some(limit) = fields.get_mut(QUOTA) {
        *limit = json!(quota::parse(&raw(limit, "")).map_err(with_advice)?);
    }
    Ok(fields)
}

/// The key and value of a field in a file. A key below `proxy` begins with `proxy.`.
pub(super) fn in_file(field: &str, value: &Value) -> (String, Value) {
    let Some(setting) = settings().find(|setting| setting.name == field) else {
        return match field {
            REGISTRIES => ("proxy.upstreams".into(), value.clone()),
            QUOTA => (field.into(), json!(value.as_u64().map_or_else(|| "none".into(), show_size))),
            _ => (field.into(), value.clone()),
        };
    };
    let value = match value.as_str().filter(|text| !text.is_empty()) {
        Some(text) if setting.is_list => text.split(',').collect(),
        Some(text) if setting.is_flag => json!(text == "true"),
        None if setting.is_list && value == "" => json!([]),
        Some(_) | None => value.clone(),
    };
    (format!("{}{}", if setting.is_of_proxy { "proxy." } else { "" }, setting.key), value)
}

/// The quotas by project, if the file needs any. The node looks at all of them to find one, so they are read together.
///
/// A refusal gives none. It becomes an error only if the quota of an existing project is wanted.
pub(super) fn quotas(node: &Connection, desired: &Desired) -> BTreeMap<String, Value> {
    let all =
        if desired.wants_of_projects(QUOTA) { node.list(&quota::list_path()).unwrap_or_default() } else { Vec::new() };
    all.into_iter().map(|quota| (raw(&quota, "/ref/name"), quota)).collect()
}

/// Reads the fields of a listed project. Those that cost a request are read only if they are wanted, or for `all`.
pub(super) fn current(
    node: &Connection,
    project: &Value,
    quotas: &BTreeMap<String, Value>,
    wanted: &Fields,
    all: bool,
) -> Result<Fields, Failure> {
    let name = raw(project, "/name");
    let mut fields = allowlist_fields(&project[ALLOWLIST]);
    fields.extend(settings().map(|it| (it.name.to_owned(), json!(raw(&project["metadata"][it.name], "")))));
    for switch in ["public", "sparse"] {
        fields.insert(switch.into(), json!((project["metadata"][switch] == "true").to_string()));
    }
    fields.insert(REGISTRIES.into(), project.get(REGISTRIES).cloned().unwrap_or(json!([])));
    if all || wanted.contains_key(QUOTA) {
        let quota = quotas.get(&name).cloned().map_or_else(|| quota::find(node, &name), Ok);
        let quota = quota.map_err(|failure| naming(failure, &format!("project {name}: {QUOTA}")))?;
        fields.insert(QUOTA.into(), json!(number(&quota, "/hard/storage")?));
    }
    if all || wanted.contains_key(SCANNER) {
        let scanner = node.get::<Value>(&scanner_path(&name));
        let scanner = scanner.map_err(|failure| naming(failure, &format!("project {name}: {SCANNER}")))?;
        let is_named = scanner["is_default"] != true || wanted.get(SCANNER) == Some(&scanner["name"]);
        fields.insert(SCANNER.into(), json!(if is_named { raw(&scanner, "/name") } else { String::new() }));
    }
    Ok(fields)
}

pub(super) fn create(node: &Connection, name: &str, fields: &Fields) -> Result<(), Failure> {
    let is_later = |(field, value): &(String, Value)| {
        value == "" || [TAG_HOME, SCANNER, ALLOWLIST, ALLOWLIST_END].contains(&field.as_str())
    };
    let (later, mut first): (Fields, Fields) = fields
        .clone()
        .into_iter()
        .filter(|(field, value)| value != "" || projects::defaults::NAMES.contains(&field.as_str()))
        .partition(is_later);
    let limit = first.remove(QUOTA).and_then(|limit| limit.as_i64());
    project::create(node, name, &json!(first), limit)?;
    change(node, name, later)
}

pub(super) fn change(node: &Connection, name: &str, mut fields: Fields) -> Result<(), Failure> {
    let path = path(name);
    if let Some(limit) = fields.remove(QUOTA).and_then(|limit| limit.as_i64()) {
        quota::set(node, name, limit).map_err(|failure| naming(failure, QUOTA))?;
    }
    if let Some(scanner) = fields.remove(SCANNER) {
        let id = scanner_id(node, &raw(&scanner, ""));
        let outcome = id.and_then(|id| node.put(&scanner_path(name), &json!({ "uuid": id })));
        outcome.map_err(|failure| naming(failure, SCANNER))?;
    }
    if let Some(list) = take_allowlist(&mut fields, || Ok(node.get::<Value>(&path)?[ALLOWLIST].clone()))? {
        node.put(&path, &json!({ ALLOWLIST: list })).map_err(|failure| naming(failure, ALLOWLIST))?;
    }
    let (unset, set): (Fields, Fields) = fields.into_iter().partition(|(_, value)| value == "");
    if !set.is_empty() {
        // The upstreams need more rights than the other settings of this request.
        let doubtful = set.keys().filter(|field| *field == REGISTRIES || !set.contains_key(REGISTRIES));
        let keys = Vec::from_iter(doubtful.map(|field| in_file(field, &Value::Null).0)).join(", ");
        project::edit(node, name, &json!(set)).map_err(|failure| naming(failure, &keys))?;
    }
    // In reverse, so that a filter's pattern goes before its syntax.
    unset.keys().rev().try_for_each(|setting| {
        let outcome = node.delete(&format!("{path}/metadatas/{setting}"));
        outcome.map_err(|failure| naming(failure, &in_file(setting, &Value::Null).0))
    })
}

/// Adds the file's keys to a refusal for lack of rights, because the node's message names none.
fn naming(failure: Failure, keys: &str) -> Failure {
    if failure.code != Code::Denied {
        return failure;
    }
    let cause = format!("{keys}: {}", failure.cause);
    Failure { cause, ..failure }
}

pub(super) fn scanner_path(name: &str) -> String {
    format!("{}/scanner", path(name))
}

fn scanner_id(node: &Connection, name: &str) -> Result<String, Failure> {
    if name.is_empty() {
        return Ok(String::new());
    }
    let found = node.list(&format!("{API}/scanners"))?.into_iter().find(|scanner| scanner["name"] == name);
    found.map(|scanner| raw(&scanner, "/uuid")).ok_or_else(|| absent(SCANNER, name))
}

/// The fields for the CVE allowlist of a project or of the system.
pub(super) fn allowlist_fields(list: &Value) -> Fields {
    let ids = list["items"].as_array().into_iter().flatten().map(|item| raw(item, "/cve_id"));
    let end = list["expires_at"].as_u64().map(|seconds| show_date(Timestamp(seconds.saturating_mul(1000))));
    let ids: std::collections::BTreeSet<_> = ids.collect();
    Fields::from([(ALLOWLIST.into(), json!(ids)), (ALLOWLIST_END.into(), json!(end.unwrap_or_default()))])
}

/// Takes those fields out of a change, and returns the whole new list if there were any.
pub(super) fn take_allowlist(
    fields: &mut Fields,
    current: impl FnOnce() -> Result<Value, Failure>,
) -> Result<Option<Value>, Failure> {
    let changed: Fields = [ALLOWLIST, ALLOWLIST_END].into_iter().filter_map(|key| fields.remove_entry(key)).collect();
    if changed.is_empty() {
        return Ok(None);
    }
    let mut list = allowlist_fields(&current()?);
    list.extend(changed);
    let end = text(&list, ALLOWLIST_END).filter(|end| !end.is_empty()).map(|end| read_date(ALLOWLIST_END, &end));
    let end = end.transpose().map_err(|why| Failure::new(Code::Usage, why.to_string()))?;
    let items: Vec<_> = texts(&list, ALLOWLIST).iter().map(|id| json!({ "cve_id": id })).collect();
    Ok(Some(json!({ "items": items, "expires_at": end.map(|Timestamp(at)| at / 1000) })))
}
