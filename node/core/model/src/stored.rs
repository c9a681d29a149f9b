//! Lookup of the items of governed kinds in the snapshot, and their writes to a draft. Their rules are in
//! `registry::governed`. State: the snapshot owns one [`ItemsById`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use storage::meta::GovernedKind;
use storage::secrets::SecretWrite;

use crate::ModelError;
use crate::draft::{IdOf, ModelTransaction, Told};
use crate::snapshot::ModelSnapshot;

/// An item of a governed kind. Wherever a scope is given, it is a project's, and `None` means the whole system.
pub trait StoredItem: Clone + Default + PartialEq + Send + Sync + 'static {
    /// The kind of its record.
    const KIND: RecordKind;

    /// Its id in the API.
    fn id(&self) -> u32;

    /// Its name on the command line and in the audit log.
    fn name(&self) -> &str;

    /// The items in a scope.
    fn all(snapshot: &ModelSnapshot, scope: Option<ScopeId>) -> Vec<Self>;

    /// One item in a scope.
    fn get(snapshot: &ModelSnapshot, scope: Option<ScopeId>, id: u32) -> Option<Self>;

    /// Sets the time of the last change, and the id and creation time of a new item.
    fn stamp(&mut self, new_id: Option<u32>, now: Timestamp);

    /// The key and the value of its record.
    fn record(&self) -> (RecordKey, Value);

    /// The scope of its record, if that is not the scope it is listed in.
    fn record_scope(&self, _book: &ModelSnapshot) -> Option<ScopeId> {
        None
    }

    /// Its representation in the audit log.
    fn audited(&self) -> serde_json::Value;
}

/// The number of consecutive ids in one shard of the index.
const IDS_IN_SHARD: u32 = 1024;

type ValuesOfScope = BTreeMap<u32, Arc<Value>>;
type IndexShard = BTreeSet<(u32, Option<ScopeId>)>;

/// The values of all kinds whose record key is an id. The snapshot needs no code for a new kind of this sort. Copies
/// share every scope and shard that neither has changed.
#[derive(Clone, Debug, Default)]
pub struct ItemsById {
    values: BTreeMap<(RecordKind, Option<ScopeId>), Arc<ValuesOfScope>>,
    /// The scopes of each id, by kind and number of the shard.
    index: BTreeMap<(RecordKind, u32), Arc<IndexShard>>,
}

impl ItemsById {
    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Stores or removes a value. Returns the id of a value that was stored.
    pub(super) fn take(
        &mut self,
        kind: RecordKind,
        scope: Option<ScopeId>,
        key: &str,
        value: Option<Value>,
    ) -> Option<u32> {
        let id = key.parse::<u32>().ok().filter(|id| id.to_string() == key)?;
        let values = Arc::make_mut(self.values.entry((kind, scope)).or_default());
        let shard = Arc::make_mut(self.index.entry((kind, id / IDS_IN_SHARD)).or_default());
        if let Some(value) = value {
            values.insert(id, Arc::new(value));
            shard.insert((id, scope));
            return Some(id);
        }
        values.remove(&id);
        shard.remove(&(id, scope));
        if values.is_empty() {
            self.values.remove(&(kind, scope));
        }
        if shard.is_empty() {
            self.index.remove(&(kind, id / IDS_IN_SHARD));
        }
        None
    }

    /// One value.
    #[must_use]
    pub fn get(&self, kind: RecordKind, scope: Option<ScopeId>, id: u32) -> Option<&Value> {
        self.values.get(&(kind, scope))?.get(&id).map(Arc::as_ref)
    }

    /// The ids of a kind in a scope, ascending.
    pub fn ids(&self, kind: RecordKind, scope: Option<ScopeId>) -> impl Iterator<Item = u32> {
        self.values.get(&(kind, scope)).into_iter().flat_map(|values| values.keys().copied())
    }

    /// The projects that have items of a kind.
    pub fn projects_with(&self, kind: RecordKind) -> impl Iterator<Item = ScopeId> {
        let of_kind = self.values.range((kind, None)..).take_while(move |((other, _), _)| *other == kind);
        of_kind.filter_map(|((_, scope), _)| *scope)
    }

    /// The scopes that have this id, the system first. Only a faulty site causes more than one.
    pub fn scopes_of(&self, kind: RecordKind, id: u32) -> impl Iterator<Item = Option<ScopeId>> {
        let shard = self.index.get(&(kind, id / IDS_IN_SHARD));
        let from = shard.into_iter().flat_map(move |shard| shard.range((id, None::<ScopeId>)..));
        from.take_while(move |(other, _)| *other == id).map(|(_, scope)| *scope)
    }
}

impl ModelTransaction<'_> {
    /// Writes an item and its audit event, without checking the rules of its kind. Without `old` it gets a new id.
    ///
    /// # Errors
    /// [`ModelError::Refused`] when this site has no ids left.
    pub fn save_item<T: StoredItem>(
        &mut self,
        scope: Option<ScopeId>,
        old: Option<&T>,
        mut item: T,
    ) -> Result<T, ModelError> {
        let new_id = old.is_none().then(|| self.id(IdOf::Item(T::KIND))).transpose()?;
        item.stamp(new_id, self.now);
        let (key, value) = item.record();
        let scope = self.audit_item(scope, &item, old.map(T::audited), Some(item.audited()));
        self.put(Topic { scope, kind: T::KIND, key }, &value);
        Ok(item)
    }

    /// Writes a deleted item again as it was, with its id and its times, and writes the audit event.
    pub fn restore_item<T: StoredItem>(&mut self, scope: Option<ScopeId>, item: &T) {
        let (key, value) = item.record();
        let scope = self.audit_item(scope, item, None, Some(item.audited()));
        self.put(Topic { scope, kind: T::KIND, key }, &value);
    }

    /// Deletes an item and writes its audit event.
    pub fn remove_item<T: StoredItem>(&mut self, scope: Option<ScopeId>, item: &T) {
        let scope = self.audit_item(scope, item, Some(item.audited()), None);
        self.delete(Topic { scope, kind: T::KIND, key: item.record().0 });
    }

    /// Stores or removes a secret in the same transaction.
    pub fn write_secret(&mut self, (key, sealed): SecretWrite) {
        self.keep((key, sealed));
    }

    /// Writes the audit event for a change of an item's secret alone. `outcome` says what happened to the secret.
    pub fn audit_secret<T: StoredItem>(&mut self, scope: Option<ScopeId>, item: &T, outcome: &'static str) {
        let mut after = item.audited();
        if let Some(fields) = after.as_object_mut() {
            fields.insert("secret_change".to_owned(), outcome.into());
        }
        self.audit_item(scope, item, Some(item.audited()), Some(after));
    }

    /// Writes the audit event of a change. Returns the scope of the item's record.
    fn audit_item<T: StoredItem>(
        &mut self,
        scope: Option<ScopeId>,
        item: &T,
        before: Option<serde_json::Value>,
        after: Option<serde_json::Value>,
    ) -> ScopeId {
        let scope = item.record_scope(self.snapshot).or(scope).unwrap_or_else(|| self.snapshot.mesh_wide());
        let project = self.snapshot.project_of(&scope).map(|project| &project.name);
        let kind = GovernedKind::of(T::KIND);
        self.tell(&Told { kind, name: item.name(), project, before: before.as_ref(), after: after.as_ref() });
        scope
    }

    /// Writes a role without any check and returns its id.
    ///
    /// # Errors
    /// [`ModelError::Refused`] when this site has no ids left.
    #[cfg(any(test, feature = "testing"))]
    pub fn put_role(
        &mut self,
        name: &str,
        permissions: BTreeSet<String>,
        description: &str,
    ) -> Result<u32, ModelError> {
        let old = self.snapshot.role(name).map(AsRef::as_ref);
        let mut role = old.cloned().unwrap_or_default();
        (role.name, role.is.permissions, role.is.description) = (name.into(), permissions, description.to_owned());
        Ok(self.save_item(None, old, role)?.is.id)
    }
}

#[cfg(test)]
mod tests {
    use protocol::record::governed::Label;

    use super::*;

    #[test]
    fn the_index_follows_the_values_and_a_copy_shares_what_is_unchanged() {
        let (kind, team) = (RecordKind::LABEL, Some(ScopeId([1; 32])));
        let all = [(team, "7"), (None, "7"), (team, "8"), (team, "5000")];
        let mut items = ItemsById::default();
        for (scope, key) in all {
            items.take(kind, scope, key, Some(Value::Label(Label::default())));
        }
        let copy = items.clone();
        items.take(kind, None, "7", None);
        assert_eq!(items.scopes_of(kind, 7).collect::<Vec<_>>(), [team]);
        assert!(Arc::ptr_eq(&items.values[&(kind, team)], &copy.values[&(kind, team)]));
        for (id, scopes) in [(6, vec![]), (7, vec![None, team]), (5000, vec![team])] {
            assert_eq!(copy.scopes_of(kind, id).collect::<Vec<_>>(), scopes, "{id}");
        }
        for (scope, key) in all {
            items.take(kind, scope, key, None);
        }
        assert!(items.values.is_empty() && items.index.is_empty());
    }
}
