//! The merge of the settings that guard access: those of the mesh, and those of a project. Both are stored as text. Pure.

use std::collections::BTreeSet;

use protocol::record::OfKind as _;
use protocol::record::governed::{Metadata, SettingValue, Severity};
use protocol::record::value::{ProjectLife, ProjectValue, Value};
use serde_json::{Value as Json, json};

use super::sides::Sides;

/// The switches of a project that refuse pulls.
const SWITCHES: [&str; 3] = ["enable_content_trust", "enable_content_trust_cosign", PREVENT_VULNERABLE];
const PREVENT_VULNERABLE: &str = "prevent_vul";
const SEVERITY: &str = "severity";
const ALLOWLIST: &str = "cve_allowlist";

/// Whether a setting gives an account a role, so that its delete ends access.
pub(super) fn gives_a_role(name: &str) -> bool {
    name.starts_with("fleet_viewer/")
}

/// Takes from a setting of the mesh what a side has ended.
pub(super) fn setting(name: &str, merged: &mut SettingValue, sides: &Sides<Option<Value>>) {
    let parse = |text: &str| serde_json::from_str::<Json>(text).unwrap_or_default();
    // A setting that is deleted, or has no JSON, is null.
    let sides = sides.part(|value| {
        let setting = value.clone().and_then(SettingValue::from_value);
        Some(setting.map_or(Json::Null, |setting| parse(&setting.value)))
    });
    let later = parse(&merged.value);
    let if_any_has = |strict: Json| sides.values().find(|value| **value == strict).cloned();
    let stricter = match name {
        "project_creation_restriction" => if_any_has(json!("adminonly")),
        "self_registration" => if_any_has(json!(false)),
        model::settings::READ_ONLY => if_any_has(json!(true)),
        "token_expiration" | "session_timeout" | "robot_token_duration" | model::OFFLINE_SETTING => {
            sides.values().filter_map(Json::as_i64).min().map(Json::from)
        }
        "webhook_allowed_networks" => networks(&later, &sides),
        "project_defaults" => project_defaults(&later, &sides),
        "system_cve_allowlist" => Some(allowlist(&later, &sides)),
        _ if name.starts_with("login_at/") => Some(login_sites(&later, &sides)),
        _ => None,
    };
    if let Some(stricter) = stricter.filter(|stricter| *stricter != later) {
        merged.value = stricter.to_string();
    }
}

/// The words of a text with commas.
fn words(text: &Json) -> impl Iterator<Item = &str> {
    text.as_str().unwrap_or_default().split(',').map(str::trim).filter(|word| !word.is_empty())
}

fn networks(later: &Json, sides: &Sides<Json>) -> Option<Json> {
    let is_removed = |network: &&str| sides.have_ended(|text| words(text).any(|word| word == *network));
    let (removed, kept): (Vec<_>, Vec<_>) = words(later).partition(is_removed);
    (!removed.is_empty()).then(|| json!(kept.join(",")))
}

fn project_defaults(later: &Json, sides: &Sides<Json>) -> Option<Json> {
    let read = |text: &Json| -> Metadata {
        let pairs = words(text).filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    };
    let mut merged = read(later);
    keep_switches(&mut merged, &sides.part(|text| Some(read(text))));
    let pairs = Vec::from_iter(merged.iter().map(|(name, value)| format!("{name}={value}")));
    (merged != read(later)).then(|| json!(pairs.join(",")))
}

/// The texts in a list of an object.
fn listed<'a>(object: &'a Json, list: &str) -> BTreeSet<&'a str> {
    object[list].as_array().into_iter().flatten().filter_map(Json::as_str).collect()
}

/// Returns an object without some elements of one of its lists.
fn without(object: &Json, list: &str, is_ended: impl Fn(&str) -> bool) -> Json {
    let mut object = object.clone();
    if let Some(elements) = object.get_mut(list).and_then(Json::as_array_mut) {
        elements.retain(|element| !element.as_str().is_some_and(&is_ended));
    }
    object
}

/// A list of ignored vulnerabilities loses those that a side has removed, and ends with the first side.
fn allowlist(later: &Json, sides: &Sides<Json>) -> Json {
    let mut merged = without(later, "items", |id| sides.have_ended(|list| listed(list, "items").contains(id)));
    let end = sides.values().filter_map(|list| list["expires_at"].as_i64()).filter(|end| *end > 0).min();
    if let Some((list, end)) = merged.as_object_mut().zip(end) {
        list.insert("expires_at".into(), end.into());
    }
    merged
}

/// A user logs in only at sites that every list has: a first list, too, ends the log-ins at all other sites. A side that
/// has deleted its list has ended the log-ins at the sites on it.
fn login_sites(later: &Json, sides: &Sides<Json>) -> Json {
    let later = sides.successor(later, |list| list["created"].clone()).filter(|list| !list.is_null()).unwrap_or(later);
    let is_of_account = |list: &&Json| list["created"] == later["created"];
    let is_missing =
        |site: &str| sides.values().filter(is_of_account).any(|list| !listed(list, "sites").contains(site));
    without(later, "sites", |site| is_missing(site) || sides.have_ended(|list| listed(list, "sites").contains(site)))
}

/// Takes from a project's settings what a side has ended. The view keeps it private if a side does.
pub(super) fn project(merged: &mut ProjectValue, sides: &Sides<ProjectValue>) {
    let ProjectLife::Open(settings) = &mut merged.life else { return };
    let merged = &mut settings.metadata;
    let sides = sides.part(|project| match &project.life {
        ProjectLife::Open(settings) => Some(settings.metadata.clone()),
        ProjectLife::Closed { .. } => None,
    });
    keep_switches(merged, &sides);
    keep_entry_replaced(merged, &sides, &["scanner_id"]);
    let list_of = |all: &Metadata| all.get(ALLOWLIST).and_then(|text| serde_json::from_str::<Json>(text).ok());
    if let Some(later) = list_of(merged) {
        let stricter = allowlist(&later, &sides.part(|all| Some(list_of(all).unwrap_or_default())));
        if stricter != later {
            merged.insert(ALLOWLIST.into(), stricter.to_string());
        }
    }
    keep_cache_limits(merged, &sides);
}

/// A switch is on if it is on at any side, with the lowest severity of those sides.
fn keep_switches(merged: &mut Metadata, sides: &Sides<Metadata>) {
    let is_on = |all: &Metadata, switch: &str| all.get(switch).is_some_and(|text| text == "true");
    for switch in SWITCHES.into_iter().filter(|switch| sides.values().any(|all| is_on(all, switch))) {
        merged.insert(switch.into(), "true".into());
    }
    keep_entry_replaced(merged, sides, &["reuse_sys_cve_allowlist"]);
    let severity = |all: &&Metadata| all.get(SEVERITY).and_then(|word| Severity::from_word(word)).unwrap_or_default();
    if let Some(strictest) = sides.values().rev().filter(|all| is_on(all, PREVENT_VULNERABLE)).min_by_key(severity) {
        copy_entries(merged, strictest, &[SEVERITY]);
    }
}

/// A cache gives nothing of an upstream that a side has removed, and keeps the filters that a side has set.
fn keep_cache_limits(merged: &mut Metadata, sides: &Sides<Metadata>) {
    let upstreams = |all: &Metadata| -> Vec<u32> {
        all.get(model::UPSTREAMS).into_iter().flat_map(|ids| ids.split(',')).flat_map(str::parse::<u32>).collect()
    };
    let mut kept = upstreams(merged);
    if kept.is_empty() {
        return;
    }
    kept.retain(|id| !sides.have_ended(|all| upstreams(all).contains(id)));
    if kept.is_empty() {
        let successor = sides.successor(merged, upstreams);
        kept = successor.map(upstreams).unwrap_or_default();
    }
    if kept.is_empty() {
        merged.retain(|name, _| name != model::UPSTREAMS && !model::OF_PROXIES.contains(&name.as_str()));
        return;
    }
    merged.insert(model::UPSTREAMS.into(), model::kept_upstreams(&kept));
    keep_entry_replaced(merged, sides, &["proxy_cache_filter_pattern", "proxy_cache_filter_kind"]);
    keep_entry_replaced(merged, sides, &["proxy_cache_deny_pattern"]);
}

/// Keeps entries that belong together from returning to values that a side has replaced.
pub(super) fn keep_entry_replaced(merged: &mut Metadata, sides: &Sides<Metadata>, names: &[&str]) {
    let entries = |all: &Metadata| Vec::from_iter(names.iter().map(|name| all.get(*name).cloned()));
    if let Some(successor) = sides.successor(merged, entries) {
        copy_entries(merged, successor, names);
    }
}

fn copy_entries(to: &mut Metadata, from: &Metadata, names: &[&str]) {
    for name in names {
        to.remove(*name);
        to.extend(from.get(*name).map(|value| ((*name).to_owned(), value.clone())));
    }
}
