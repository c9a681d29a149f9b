//! Workload trusts and their fetched keys in the snapshot.
//!
//! The record of a trust is in the scope of its robot. So only sites that hold a project read the claims of its
//! workloads, and a later project of the same name inherits no trust.

use protocol::Timestamp;
use protocol::record::governed::{IssuerKeys, WorkloadTrust};
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use storage::meta::GovernedKind;

use crate::draft::{ModelTransaction, Told};
use crate::{ModelSnapshot, StoredItem};

impl ModelSnapshot {
    /// The scope of the project that a trust's robot belongs to; `Some(None)` for a robot of the system.
    pub fn scope_of_trust(&self, trust: &WorkloadTrust) -> Option<Option<ScopeId>> {
        match trust.robot.split_once('+') {
            Some((project, _)) => Some(Some(self.project(&project.parse().ok()?)?.scope)),
            None => Some(None),
        }
    }

    fn workload_trust_in(&self, scope: Option<ScopeId>, id: u32) -> Option<&WorkloadTrust> {
        let Value::WorkloadTrust(trust) = self.items().get(RecordKind::WORKLOAD_TRUST, scope, id)? else { return None };
        (trust.id == id && self.scope_of_trust(trust) == Some(scope)).then_some(trust)
    }

    /// One workload trust.
    pub fn workload_trust(&self, id: u32) -> Option<&WorkloadTrust> {
        self.items().scopes_of(RecordKind::WORKLOAD_TRUST, id).find_map(|scope| self.workload_trust_in(scope, id))
    }

    /// The workload trusts of the system's robots and of open projects.
    pub fn workload_trusts(&self) -> impl Iterator<Item = &WorkloadTrust> {
        let scopes = std::iter::once(None).chain(self.items().projects_with(RecordKind::WORKLOAD_TRUST).map(Some));
        scopes.flat_map(move |scope| {
            self.items().ids(RecordKind::WORKLOAD_TRUST, scope).filter_map(move |id| self.workload_trust_in(scope, id))
        })
    }

    /// The key set of a trust as JSON: the pinned one, else what was fetched from its present issuer.
    pub fn keys_of_trust<'a>(&'a self, trust: &'a WorkloadTrust) -> Option<&'a str> {
        if !trust.keys.is_empty() {
            return Some(&trust.keys);
        }
        self.fetched_keys(trust).filter(|fetched| fetched.issuer == trust.issuer).map(|fetched| fetched.keys.as_str())
    }

    fn fetched_keys(&self, trust: &WorkloadTrust) -> Option<&IssuerKeys> {
        let value = self.items().get(RecordKind::ISSUER_KEYS, self.scope_of_trust(trust)?, trust.id)?;
        if let Value::IssuerKeys(fetched) = value { Some(fetched) } else { None }
    }
}

impl ModelTransaction<'_> {
    /// Stores the key set that was fetched for a trust, unless it is there already. `ids` go into the audit log.
    pub fn set_fetched_keys(&mut self, trust: &WorkloadTrust, keys: &str, ids: &[String]) {
        let fetched = IssuerKeys { issuer: trust.issuer.clone(), keys: keys.to_owned() };
        if self.snapshot.fetched_keys(trust) == Some(&fetched) {
            return;
        }
        let (before, after) = (serde_json::json!({}), serde_json::json!({ "fetched_keys": ids }));
        let kind = GovernedKind::of(RecordKind::ISSUER_KEYS);
        self.tell(&Told { kind, name: &trust.name, project: None, before: Some(&before), after: Some(&after) });
        self.put(self.fetched_keys_topic(trust), &Value::IssuerKeys(fetched));
    }

    /// Disables the trusts of a robot that is being deleted: whoever takes its name next must not get its workloads.
    pub(super) fn disable_trusts_of(&mut self, robot: u32) -> Result<(), crate::ModelError> {
        let snapshot = self.snapshot;
        let is_its =
            |trust: &&WorkloadTrust| snapshot.robot_of(&trust.robot).is_some_and(|found| found.is.is.id == robot);
        for trust in snapshot.workload_trusts().filter(|trust| !trust.disabled).filter(is_its) {
            self.save_item(None, Some(trust), WorkloadTrust { disabled: true, ..trust.clone() })?;
        }
        Ok(())
    }

    /// Deletes the key set that was fetched for a trust.
    pub fn forget_fetched_keys(&mut self, trust: &WorkloadTrust) {
        if self.snapshot.fetched_keys(trust).is_some() {
            self.delete(self.fetched_keys_topic(trust));
        }
    }

    fn fetched_keys_topic(&self, trust: &WorkloadTrust) -> Topic {
        let scope = trust.record_scope(self.snapshot).unwrap_or_else(|| self.snapshot.mesh_wide());
        Self::topic(scope, RecordKind::ISSUER_KEYS, &trust.id.to_string())
    }
}

impl StoredItem for WorkloadTrust {
    const KIND: RecordKind = RecordKind::WORKLOAD_TRUST;

    fn id(&self) -> u32 {
        self.id
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn all(snapshot: &ModelSnapshot, _: Option<ScopeId>) -> Vec<Self> {
        snapshot.workload_trusts().cloned().collect()
    }

    fn get(snapshot: &ModelSnapshot, _: Option<ScopeId>, id: u32) -> Option<Self> {
        snapshot.workload_trust(id).cloned()
    }

    fn stamp(&mut self, new_id: Option<u32>, now: Timestamp) {
        if let Some(id) = new_id {
            (self.id, self.created) = (id, now);
        }
        self.updated = now;
    }

    fn record(&self) -> (RecordKey, Value) {
        (RecordKey::named(&self.id.to_string()), Value::WorkloadTrust(self.clone()))
    }

    fn record_scope(&self, snapshot: &ModelSnapshot) -> Option<ScopeId> {
        snapshot.scope_of_trust(self).flatten()
    }

    fn audited(&self) -> serde_json::Value {
        serde_json::json!(self)
    }
}
