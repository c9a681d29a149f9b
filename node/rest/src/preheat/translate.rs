//! A replication policy as one of Harbor's preheat policies, and back. Pure.

use std::collections::BTreeSet;

use api_types::placement::PolicyReq;
use api_types::preheat::{PreheatPolicy, PreheatPolicyReq};
use jobs::with_seconds;
use placement::MANUAL;
use protocol::record::governed::{PlacementMode, PlacementPolicy};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Filter {
    #[serde(rename = "type")]
    kind: String,
    value: Value,
}

#[derive(Deserialize)]
struct Trigger {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    trigger_setting: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Extras {
    sites: Option<Vec<String>>,
}

/// Harbor's type of trigger, and its cron text.
pub(super) fn trigger(policy: &PlacementPolicy) -> (&'static str, String) {
    match policy.mode {
        PlacementMode::Eager | PlacementMode::OnPull => ("event_based", String::new()),
        PlacementMode::Scheduled if policy.schedule == MANUAL => ("manual", String::new()),
        PlacementMode::Scheduled => ("scheduled", with_seconds(&policy.schedule)),
    }
}

fn joined(texts: &BTreeSet<String>) -> String {
    texts.iter().map(String::as_str).collect::<Vec<_>>().join(",")
}

/// Several patterns as one of Harbor's.
fn pattern(patterns: &BTreeSet<String>) -> String {
    match patterns.len() {
        0 => "**".into(),
        1 => joined(patterns),
        _ => format!("{{{}}}", joined(patterns)),
    }
}

/// One of Harbor's patterns as a policy's list. Commas separate alternatives also without braces.
fn patterns(pattern: &str) -> Vec<String> {
    match pattern.trim() {
        "**" => Vec::new(),
        several if several.contains(',') => vec![format!("{{{several}}}")],
        one => vec![one.to_owned()],
    }
}

pub(super) fn shown(policy: &PlacementPolicy, project_id: u32) -> PreheatPolicy {
    let mut filters = vec![("repository", pattern(&policy.repositories)), ("tag", pattern(&policy.tags))];
    filters.extend((!policy.labels.is_empty()).then(|| ("label", joined(&policy.labels))));
    let filters: Value = filters.iter().map(|(kind, value)| json!({ "type": kind, "value": value })).collect();
    let (kind, cron) = trigger(policy);
    PreheatPolicy {
        id: policy.id,
        name: policy.name.clone(),
        description: policy.description.clone(),
        project_id,
        provider_id: super::MESH_ID,
        provider_name: super::MESH.into(),
        filters: filters.to_string(),
        trigger: json!({ "type": kind, "trigger_setting": { "cron": cron } }).to_string(),
        enabled: !policy.disabled,
        extra_attrs: json!({ "sites": policy.sites }).to_string(),
        creation_time: api_types::time(policy.created),
        update_time: api_types::time(policy.updated),
    }
}

/// Reads a field that holds JSON as text. An empty text is an absent field.
fn nested<T: DeserializeOwned>(field: &str, text: Option<&str>) -> Result<Option<T>, String> {
    let text = text.filter(|text| !text.trim().is_empty());
    text.map_or(Ok(None), |text| serde_json::from_str(text).map_err(|error| format!("{field}: {error}")))
}

fn set_filters(change: &mut PolicyReq, filters: Vec<Filter>) -> Result<(), String> {
    (change.repositories, change.tags, change.labels) = (Some(Vec::new()), Some(Vec::new()), Some(Vec::new()));
    let mut kinds = BTreeSet::new();
    for Filter { kind, value } in filters {
        if !kinds.insert(kind.clone()) {
            return Err("filters: a policy has at most one filter of each type".into());
        }
        match (kind.as_str(), value.as_str()) {
            ("repository", Some(text)) => change.repositories = Some(patterns(text)),
            ("tag", Some(text)) => change.tags = Some(patterns(text)),
            ("label", Some(text)) => change.labels = Some(text.split(',').map(str::to_owned).collect()),
            ("signature", _) if value == false => {}
            ("signature" | "vulnerability", _) => {
                return Err(format!(
                    "filters: a policy can't select by {kind}. Leave this filter out, and refuse such pulls at every \
                     site with a gate"
                ));
            }
            (_, _) => {
                return Err("filters: each needs the type repository, tag or label, and a text as its value".into());
            }
        }
    }
    Ok(())
}

/// The change that a request asks for. What Harbor can't express stays as it is in `old`.
pub(super) fn change(asked: PreheatPolicyReq, old: Option<&PlacementPolicy>) -> Result<PolicyReq, String> {
    let extras: Option<Extras> = nested("extra_attrs", asked.extra_attrs.as_deref())?;
    let mut change = PolicyReq {
        name: asked.name,
        description: Some(asked.description.unwrap_or_default()),
        disabled: Some(asked.enabled != Some(true)),
        sites: extras.and_then(|extras| extras.sites),
        ..PolicyReq::default()
    };
    if let Some(filters) = nested("filters", asked.filters.as_deref())? {
        set_filters(&mut change, filters)?;
    }
    let wanted: Option<Trigger> = nested("trigger", asked.trigger.as_deref())?;
    let (kind, cron) = match (&wanted, old) {
        (Some(Trigger { kind, trigger_setting }), _) if kind == "scheduled" => {
            (kind.as_str(), trigger_setting["cron"].as_str().unwrap_or_default().to_owned())
        }
        (Some(Trigger { kind, .. }), _) => (kind.as_str(), String::new()),
        (None, Some(old)) => trigger(old),
        (None, None) => ("manual", String::new()),
    };
    if old.is_none_or(|old| trigger(old) != (kind, cron.clone())) {
        let (mode, schedule) = match kind {
            "event_based" => ("eager", String::new()),
            "scheduled" => ("scheduled", cron),
            "manual" => ("scheduled", MANUAL.to_owned()),
            _ => return Err("trigger: the type must be manual, scheduled or event_based".into()),
        };
        (change.mode, change.schedule) = (Some(mode.into()), Some(schedule));
    }
    Ok(change)
}
