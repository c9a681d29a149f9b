//! The earlier versions of a policy, from its records.

use std::collections::{BTreeMap, BTreeSet};

use api_types::placement::{PolicyFieldChange, PolicyVersion};
use artifacts::history_entry;
use auth::policy::AdminPermit;
use base::workers::yield_now;
use content::ArtifactError;
use model::ModelError;
use protocol::record::governed::PlacementPolicy;
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId, StoredRecord};
use protocol::view::Topic;
use resources::{GovernedResource, show_size};
use serde_json::json;
use storage::error::InternalError;

use crate::Placement;
use crate::policy_kind::PolicyKind;

/// Most versions that are read of one policy.
const MAX_VERSIONS: usize = 10_000;

/// A record of a policy, with its value unless it deletes the policy.
struct PolicyRecord {
    id: u32,
    held: StoredRecord,
    policy: Option<PlacementPolicy>,
    is_head: bool,
}

/// The fields of a policy that users set, in words.
fn fields_in_words(policy: &PlacementPolicy) -> BTreeMap<&'static str, String> {
    let shown = json!(PolicyKind::info(policy, None));
    let keys = PolicyKind::SPEC.commands.iter().flat_map(|commands| commands.fields).map(|field| field.key);
    let words = |key: &'static str| {
        let value = &shown[key];
        let text = match (key, value.as_u64(), value.as_array()) {
            _ if *value == 0 || *value == "0" || *value == false => String::new(),
            ("mode", _, _) if *value == "eager" => String::new(),
            ("rate", Some(bytes), _) => format!("{}/s", show_size(bytes)),
            ("monthly_bytes", Some(bytes), _) => show_size(bytes),
            (_, _, Some(list)) => list.iter().filter_map(serde_json::Value::as_str).collect::<Vec<_>>().join(", "),
            _ => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
        };
        (key, text)
    };
    keys.chain(["name"]).map(words).collect()
}

fn changes(before: Option<&PlacementPolicy>, after: &PlacementPolicy) -> Vec<PolicyFieldChange> {
    let new = PlacementPolicy { name: after.name.clone(), ..PlacementPolicy::default() };
    let pairs = fields_in_words(before.unwrap_or(&new)).into_iter().zip(fields_in_words(after).into_values());
    let changed = pairs.filter(|((_, before), after)| before != after);
    changed.map(|((field, before), after)| PolicyFieldChange { field: field.to_owned(), before, after }).collect()
}

impl Placement {
    /// The versions of the policy with this name in a project or in the mesh, the newest first. They include those of
    /// deleted policies of that name.
    ///
    /// # Errors
    /// `ArtifactError::Directory` if there is no such project, or never was such a policy.
    pub async fn policy_history(
        &self,
        _permit: &AdminPermit,
        project: Option<&str>,
        name: &str,
    ) -> Result<Vec<PolicyVersion>, ArtifactError> {
        let find = |name: &str| self.model.read(|snapshot| snapshot.project(&name.parse().ok()?).cloned());
        let project = project.map(|name| find(name).ok_or(ModelError::Absent("project"))).transpose()?;
        let (rules, place) = (self.model.placement_rules(), project.as_ref().map(|project| project.scope));
        let scope = place.unwrap_or_else(|| self.model.read(|snapshot| snapshot.mesh_wide()));
        let mut records = Vec::new();
        let named = rules.in_scope(place).map(|rule| rule.policy()).filter(|policy| policy.name == name);
        for id in named.map(|policy| policy.id).collect::<Vec<_>>() {
            records.extend(self.records_of_policy(scope, id).await?);
        }
        for id in rules.deleted_in(place) {
            let found = self.records_of_policy(scope, id).await?;
            if found.iter().rev().find_map(|record| record.policy.as_ref()).is_some_and(|last| last.name == name) {
                records.extend(found);
            }
        }
        if records.is_empty() {
            return Err(ModelError::Absent("policy").into());
        }
        records.sort_by_key(|record| (record.held.record.time(), record.held.record.id()));
        let (trust, project_id) = (self.store.meta().trust(), project.map(|project| project.settings.id));
        let by_record: BTreeMap<_, _> = records.iter().map(|record| (record.held.record.id(), record)).collect();
        let is_live = records.iter().any(|record| record.is_head && record.policy.is_some());
        let version = |(record, number): (&PolicyRecord, u64)| {
            let follows = record.held.record.body().into_iter().flat_map(|body| &body.prev);
            let before = follows.filter_map(|id| by_record.get(id)).max_by_key(|before| before.held.record.time());
            let before = before.and_then(|before| before.policy.as_ref());
            let entry = history_entry(&trust, &record.held);
            let action = match (&record.policy, before) {
                (None, _) => "deleted",
                (Some(_), None) => "created",
                (Some(_), Some(_)) => "changed",
            };
            PolicyVersion {
                version: number,
                id: record.id,
                time: api_types::time(entry.at),
                actor: entry.actor,
                site: entry.via.unwrap_or(entry.site),
                action: action.to_owned(),
                current: if is_live {
                    record.is_head && record.policy.is_some()
                } else {
                    number == records.len() as u64
                },
                changes: record.policy.as_ref().map(|after| changes(before, after)).unwrap_or_default(),
                policy: record.policy.as_ref().map(|policy| PolicyKind::info(policy, project_id)),
            }
        };
        let mut versions: Vec<_> = records.iter().zip(1..).map(version).collect();
        versions.reverse();
        Ok(versions)
    }

    /// The records of one policy that count, the oldest first.
    async fn records_of_policy(&self, scope: ScopeId, id: u32) -> Result<Vec<PolicyRecord>, InternalError> {
        let (meta, key) = (self.store.meta(), RecordKey::named(&id.to_string()));
        let (topic, trust) = (Topic { scope, kind: RecordKind::PLACEMENT, key }, meta.trust());
        let mut next = meta.heads(&topic)?;
        let heads: BTreeSet<_> = next.iter().map(|head| head.record.id()).collect();
        let (mut seen, mut found) = (heads.clone(), Vec::new());
        while !next.is_empty() && seen.len() <= MAX_VERSIONS {
            let mut earlier = Vec::new();
            for held in next {
                // A record may claim to follow one of another topic.
                let Some(body) = held.record.body().filter(|body| body.kind == topic.kind && body.key == topic.key)
                else {
                    continue;
                };
                earlier.extend(body.prev.iter().copied().filter(|id| seen.insert(*id)));
                let policy = match held.value.as_deref().map(|bytes| Value::read(topic.kind, bytes)) {
                    None => None,
                    Some(Ok(Value::Placement(policy))) => Some(policy),
                    Some(_) => continue,
                };
                if held.record.scope() == scope && !history_entry(&trust, &held).void {
                    found.push(PolicyRecord { id, is_head: heads.contains(&held.record.id()), held, policy });
                }
            }
            next = meta.held_records(earlier)?;
            yield_now().await;
        }
        found.sort_by_key(|record| record.held.record.time());
        Ok(found)
    }
}
