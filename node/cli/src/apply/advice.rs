//! Warnings about a plan that the node would accept. Pure.

use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, PlacementRule};
use protocol::record::RecordKind;
use protocol::record::governed::PlacementPolicy;
use serde_json::Value;

use super::node::{text, texts};
use super::plan::{Act, Change, Desired, Key, Kind, SITE_PROJECTS, State, Step};
use crate::transport::raw;

/// Drops the sites that have not joined, since `apply` neither adds nor removes sites. Returns a sentence for each of
/// them, and for each labelled site that a whole file lacks.
pub(super) fn skip_sites(desired: &mut Desired, current: &State) -> Vec<String> {
    let mut found = Vec::new();
    desired.things.retain(|key, _| {
        let is_absent = key.kind == Kind::Site && !current.contains_key(key);
        found.extend(is_absent.then(|| format!("{key} is skipped: no site of this name has joined the mesh")));
        !is_absent
    });
    for (key, labels) in current.iter().filter(|(key, _)| desired.is_whole && key.kind == Kind::Site) {
        if labels.keys().any(|name| name != SITE_PROJECTS) && !desired.things.contains_key(key) {
            found.push(format!("{key} is not in the file, and keeps its labels"));
        }
    }
    found
}

/// The site selectors of the file, each with its item.
pub(super) fn selectors(desired: &Desired) -> Vec<(&Key, String)> {
    let mut all = Vec::new();
    for (key, fields) in &desired.things {
        let mut own = texts(fields, "login_at");
        if key.kind.is(RecordKind::PLACEMENT) {
            own.extend(texts(fields, "sites"));
            own.extend(texts(fields, "allowed_regions").iter().map(|region| format!("region={region}")));
        }
        if let Some(sites) = text(fields, "sites").filter(|_| key.kind.is(RecordKind::TAG_OVERRIDE)) {
            own.extend(sites.split(',').map(|selector| selector.trim().to_owned()));
        }
        all.extend(own.into_iter().map(|selector| (key, selector)));
    }
    all
}

/// A warning for each selector that matches none of `sites`, once they have the file's labels.
pub(super) fn unmatched(desired: &Desired, sites: State) -> Vec<String> {
    let mut placed = Vec::new();
    for (key, mut labels) in sites {
        labels.extend(desired.things.get(&key).cloned().unwrap_or_default());
        let labels = labels.into_iter().filter(|(_, value)| value != "").map(|(name, value)| (name, raw(&value, "")));
        placed.push(PlacedSite {
            key: NodeKey([0; 32]),
            name: key.name,
            labels: std::sync::Arc::new(labels.collect()),
            absent: false,
            ranks_last: false,
        });
    }
    let warning = |(key, selector): (&Key, String)| {
        let rule =
            PlacementRule::of_record(&PlacementPolicy { sites: [selector.clone()].into(), ..Default::default() });
        (!placed.iter().any(|site| rule.selects_site(site))).then(|| format!("{key}: no site matches {selector:?}"))
    };
    selectors(desired).into_iter().filter_map(warning).collect()
}

/// Takes out the deletion of each rule that protects images: a policy with allowed regions, and a retention or
/// immutability rule in a project where retention goes on. Returns a sentence for each. `defaults_stay`: there are
/// default retention rules that the plan does not cover.
pub(super) fn keep_protective_rules(steps: &mut Vec<Step>, current: &State, defaults_stay: bool) -> Vec<String> {
    let staying = steps.iter().filter(|step| step.key.kind.is(RecordKind::RETENTION_RULE) && step.act != Act::Delete);
    let with_retention: Vec<_> =
        staying.map(|step| step.key.project.clone()).chain(defaults_stay.then_some(None)).collect();
    let risk = |key: &Key| {
        if key.kind.is(RecordKind::RETENTION_RULE) || key.kind.is(RecordKind::IMMUTABLE_RULE) {
            return (with_retention.contains(&key.project) || with_retention.contains(&None)).then_some("lose images");
        }
        (!texts(current.get(key)?, "allowed_regions").is_empty()).then_some("expose private images")
    };
    let mut kept = Vec::new();
    steps.retain(|Step { key, act }| {
        let Some(risk) = risk(key).filter(|_| *act == Act::Delete) else { return true };
        kept.push(format!("{key} is not deleted, because that could {risk}. Add --prune to delete it"));
        false
    });
    kept
}

/// Returns a warning if a step leaves a directory or a provider without its secret, which no file holds.
pub(super) fn missing_secret(Step { key, act }: &Step) -> Option<String> {
    let Kind::RightsItem(spec) = key.kind else {
        return None;
    };
    let is_directory = spec.record == RecordKind::LDAP_DIRECTORY;
    // A node keeps a secret only while its destination stays the same.
    let (secret, flag, place) = if is_directory {
        (
            "search password",
            "bind-password-file",
            ["servers", "referral_servers", "bind_dn", "plain", "insecure"].as_slice(),
        )
    } else if spec.record == RecordKind::OIDC_PROVIDER {
        ("client secret", "client-secret-file", ["issuer", "client_id", "insecure"].as_slice())
    } else {
        return None;
    };
    let bare = |value: &Value| value.as_str().map(|text| text.trim_end_matches('/').to_owned());
    let moves = |Change { field, from, to }: &Change| {
        place.contains(&field.as_str()) && (field != "issuer" || bare(from) != bare(to))
    };
    let (is_missing, cause) = match act {
        Act::Create(fields) if is_directory => {
            (fields.get("bind_dn").and_then(Value::as_str).is_some_and(|dn| !dn.is_empty()), "needs its")
        }
        Act::Create(fields) => (fields.get("public_client").and_then(Value::as_bool) != Some(true), "needs its"),
        Act::Change(changes) => (changes.iter().any(moves), "loses any saved"),
        Act::Leave | Act::Delete => return None,
    };
    let edit = format!("portolan identity {} edit {} --{flag} FILE", spec.word(), key.name);
    is_missing.then(|| format!("{key} {cause} {secret}. Enter it afterwards: {edit}"))
}
