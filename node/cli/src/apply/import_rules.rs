//! Import of another installation's replication rules. They are created disabled, and their upstreams without a login:
//! the source reveals no passwords, and may still run the same rules.

use cache::UpstreamKind;
use replication::ReplicationRuleKind;
use resources::GovernedResource;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::governed::Collection;
use crate::transport::raw;

const RULE_FIELDS: [&str; 14] = [
    "description",
    "dest_namespace",
    "dest_namespace_replace_count",
    "trigger",
    "filters",
    "versions",
    "newest",
    "platforms",
    "replicate_deletion",
    "deletion",
    "override",
    "speed",
    "copy_by_chunk",
    "single_active_replication",
];

/// Returns the source's rules whose names are unused here. If they cannot be listed, there are none.
pub(super) fn missing(theirs: &Connection, here: &Connection) -> Result<Vec<Value>, Failure> {
    let mut rules = Collection::open(theirs, ReplicationRuleKind::SPEC, None)?.list().unwrap_or_default();
    if !rules.is_empty() {
        let ours = Collection::open(here, ReplicationRuleKind::SPEC, None)?.list()?;
        rules.retain(|rule| ours.iter().all(|our| our["name"] != rule["name"]));
    }
    Ok(rules)
}

fn picked(from: &Value, keys: &[&str]) -> Value {
    keys.iter().filter_map(|key| Some(((*key).to_owned(), from.get(key)?.clone()))).collect()
}

/// Creates a rule, and its upstream if that is missing.
pub(super) fn create(here: &Connection, rule: &Value) -> Result<(), Failure> {
    let pulls = rule["src_registry"]["id"].as_i64().is_some_and(|id| id != 0);
    let side = if pulls { "src_registry" } else { "dest_registry" };
    let (upstreams, name) = (Collection::open(here, UpstreamKind::SPEC, None)?, raw(&rule[side], "/name"));
    if upstreams.list()?.iter().all(|upstream| upstream["name"] != name) {
        upstreams.create(&name, picked(&rule[side], &["type", "url", "insecure", "description"]))?;
    }
    let upstream = upstreams.find(&name)?;
    if model::origin(&raw(&rule[side], "/url")).ok() != Some(raw(&upstream, "/url")) {
        return Err(Failure::new(Code::Conflict, format!("the upstream {name} has another URL here")));
    }
    let mut body = picked(rule, &RULE_FIELDS);
    (body[side], body["enabled"]) = (json!({ "id": upstream["id"] }), json!(false));
    Collection::open(here, ReplicationRuleKind::SPEC, None)?.create(&raw(rule, "/name"), body)
}
