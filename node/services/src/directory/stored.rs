//! How the items of governed kinds are found in the book and written to a draft. Their rules are in `registry::governed`.
//! State: the book owns one [`ItemsById`].

use std::collections::BTreeMap;

use protocol::Timestamp;
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;

use super::DirectoryError;
use super::book::DirectorySnapshot;
use super::draft::{DirectoryDraft, IdOf, Told};
use storage::meta::GovernedKind;
use storage::secrets::SecretWrite;

/// An item of a governed kind. Wherever a scope is given, it is a project's, and `None` means the whole system.
pub trait StoredItem: Clone + Default + PartialEq + Send + Sync + 'static {
    /// The kind of its record.
    const KIND: RecordKind;

    /// Its id in the API.
    fn id(&self) -> u32;

    /// Its name on the command line and in the audit log.
    fn name(&self) -> &str;

    /// The items in a scope.
    fn all(book: &DirectorySnapshot, scope: Option<ScopeId>) -> Vec<Self>;

    /// One item in a scope.
    fn get(book: &DirectorySnapshot, scope: Option<ScopeId>, id: u32) -> Option<Self>;

    /// Sets the time of the last change, and the id and creation time of a new item.
    fn stamp(&mut self, new_id: Option<u32>, now: Timestamp);

    /// The key and the value of its record.
    fn record(&self) -> (RecordKey, Value);

    /// The scope of its record, if that is not the scope it is listed in.
    fn record_scope(&self) -> Option<ScopeId> {
        None
    }

    /// What the audit log shows of it.
    fn audited(&self) -> serde_json::Value;
}

/// Implements [`StoredItem`] for a record value with `id`, `name`, `created` and `updated`. Its id is the key of its record.
macro_rules! stored_by_id {
    ($value:ident, $kind:ident) => {
        const _: () = {
            use protocol::record::value::Value;
            use protocol::record::{RecordKey, RecordKind, ScopeId};
            use $crate::directory::{DirectorySnapshot, StoredItem};

            impl StoredItem for $value {
                const KIND: RecordKind = RecordKind::$kind;

                fn id(&self) -> u32 {
                    self.id
                }

                fn name(&self) -> &str {
                    &self.name
                }

                fn all(book: &DirectorySnapshot, scope: Option<ScopeId>) -> Vec<Self> {
                    book.items().ids(RecordKind::$kind, scope).filter_map(|id| Self::get(book, scope, id)).collect()
                }

                fn get(book: &DirectorySnapshot, scope: Option<ScopeId>, id: u32) -> Option<Self> {
                    let Value::$value(item) = book.items().get(RecordKind::$kind, scope, id)? else { return None };
                    // A value that claims another id than its key is ignored.
                    (item.id == id).then(|| item.clone())
                }

                fn stamp(&mut self, new_id: Option<u32>, now: protocol::Timestamp) {
                    if let Some(id) = new_id {
                        (self.id, self.created) = (id, now);
                    }
                    self.updated = now;
                }

                fn record(&self) -> (RecordKey, Value) {
                    (RecordKey::named(&self.id.to_string()), Value::$value(self.clone()))
                }

                fn audited(&self) -> serde_json::Value {
                    serde_json::json!(self)
                }
            }
        };
    };
}

pub(crate) use stored_by_id;

/// The values of all kinds whose record key is an id. The book needs no code for a new kind of this sort.
#[derive(Clone, Debug, Default)]
pub struct ItemsById(BTreeMap<(Option<ScopeId>, RecordKind, u32), Value>);

impl ItemsById {
    /// Stores or removes a value. Returns the id of a value that was stored.
    pub(super) fn take(
        &mut self,
        kind: RecordKind,
        scope: Option<ScopeId>,
        key: &str,
        value: Option<Value>,
    ) -> Option<u32> {
        let id = key.parse::<u32>().ok().filter(|id| id.to_string() == key)?;
        self.0.remove(&(scope, kind, id));
        self.0.insert((scope, kind, id), value?);
        Some(id)
    }

    /// One value.
    #[must_use]
    pub fn get(&self, kind: RecordKind, scope: Option<ScopeId>, id: u32) -> Option<&Value> {
        self.0.get(&(scope, kind, id))
    }

    /// The ids of a kind in a scope, ascending.
    pub fn ids(&self, kind: RecordKind, scope: Option<ScopeId>) -> impl Iterator<Item = u32> {
        self.0.range((scope, kind, 0)..=(scope, kind, u32::MAX)).map(|((_, _, id), _)| *id)
    }

    /// The scopes that have this id, the system first. Only a faulty site causes more than one.
    pub fn scopes_of(&self, kind: RecordKind, id: u32) -> impl Iterator<Item = Option<ScopeId>> {
        self.0.keys().filter(move |key| (key.1, key.2) == (kind, id)).map(|(scope, _, _)| *scope)
    }
}

impl DirectoryDraft<'_> {
    /// Writes an item and its audit event, without checking the rules of its kind. Without `old` it gets a new id.
    ///
    /// # Errors
    /// [`DirectoryError::Refused`] when this site has no ids left.
    pub(crate) fn save_item<T: StoredItem>(
        &mut self,
        scope: Option<ScopeId>,
        old: Option<&T>,
        mut item: T,
    ) -> Result<T, DirectoryError> {
        let new_id = old.is_none().then(|| self.id(IdOf::Item(T::KIND))).transpose()?;
        item.stamp(new_id, self.now);
        let (key, value) = item.record();
        let scope = self.audit_item(scope, &item, old, Some(&item));
        self.put(Topic { scope, kind: T::KIND, key }, &value);
        Ok(item)
    }

    /// Deletes an item and writes its audit event.
    pub(crate) fn remove_item<T: StoredItem>(&mut self, scope: Option<ScopeId>, item: &T) {
        let scope = self.audit_item(scope, item, Some(item), None);
        self.delete(Topic { scope, kind: T::KIND, key: item.record().0 });
    }

    /// Stores or removes a secret in the same transaction.
    pub(crate) fn write_secret(&mut self, (key, sealed): SecretWrite) {
        self.keep(key, sealed);
    }

    /// Writes the audit event of a change. Returns the scope of the item's record.
    fn audit_item<T: StoredItem>(
        &mut self,
        scope: Option<ScopeId>,
        item: &T,
        before: Option<&T>,
        after: Option<&T>,
    ) -> ScopeId {
        let scope = item.record_scope().or(scope).unwrap_or_else(|| self.book.mesh_wide());
        let project = self.book.project_of(&scope).map(|project| &project.name);
        let (kind, before, after) = (GovernedKind::of(T::KIND), before.map(T::audited), after.map(T::audited));
        self.tell(&Told { kind, name: item.name(), project, before: before.as_ref(), after: after.as_ref() });
        scope
    }

    /// Writes a role without any check and returns its id.
    ///
    /// # Errors
    /// [`DirectoryError::Refused`] when this site has no ids left.
    #[cfg(any(test, feature = "testing"))]
    pub fn put_role(
        &mut self,
        name: &str,
        permissions: std::collections::BTreeSet<String>,
        description: &str,
    ) -> Result<u32, DirectoryError> {
        let old = self.book.role(name).map(AsRef::as_ref);
        let mut role = old.cloned().unwrap_or_default();
        (role.name, role.is.permissions, role.is.description) = (name.into(), permissions, description.to_owned());
        Ok(self.save_item(None, old, role)?.is.id)
    }
}
