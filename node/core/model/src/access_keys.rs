//! Users' access keys, and the rules for creating and deleting them. State: the snapshot owns one [`AccessKeys`].

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::record::governed::{AccessKey, AccessKeyId, KeyAccess};
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind};
use protocol::view::Topic;
use storage::meta::GovernedKind;

use crate::draft::{IdOf, ModelTransaction, Told};
use crate::{ModelError, ModelSnapshot, TextRules, UserEntry};

/// The most keys of one user.
const MAX_KEYS: usize = 100;
/// The most keys from one user's log-ins at providers. The first to expire is evicted.
const MAX_SESSION_KEYS: usize = 20;

/// The keys of all users. Copies of the snapshot share them until one changes.
#[derive(Clone, Debug, Default)]
pub(super) struct AccessKeys(Arc<BTreeMap<AccessKeyId, Arc<AccessKey>>>);

impl ModelSnapshot {
    pub(super) fn take_access_key(&mut self, key: &RecordKey, value: Option<Value>) {
        let Some(id) = AccessKeyId::read(key) else { return };
        if let Some(Value::AccessKey(key)) = value {
            self.given_out(IdOf::Item(RecordKind::ACCESS_KEY), id.number);
            Arc::make_mut(&mut self.access_keys.0).insert(id, Arc::new(key));
        } else {
            Arc::make_mut(&mut self.access_keys.0).remove(&id);
        }
    }

    /// The keys of a user, including expired ones.
    pub fn access_keys_of(&self, user: &UserEntry) -> impl Iterator<Item = (AccessKeyId, &Arc<AccessKey>)> {
        let ([first, last], created) =
            ([0, u32::MAX].map(|number| AccessKeyId { user: user.is.id, number }), user.is.created);
        self.access_keys
            .0
            .range(first..=last)
            .filter(move |(_, key)| key.owner_created == created)
            .map(|(id, key)| (*id, key))
    }

    /// One key of a user.
    pub fn access_key(&self, user: &UserEntry, number: u32) -> Option<&Arc<AccessKey>> {
        let key = self.access_keys.0.get(&AccessKeyId { user: user.is.id, number })?;
        (key.owner_created == user.is.created).then_some(key)
    }
}

impl ModelTransaction<'_> {
    /// Adds a key for a user, and returns its id. Deletes expired keys that are in the way, and with `replaces` also a
    /// valid one of the same name.
    pub fn create_access_key(&mut self, user: &UserEntry, key: AccessKey, replaces: bool) -> Result<u32, ModelError> {
        let good = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
        TextRules { good, has: "letters, digits and - _ . @", ..TextRules::name("a key's name", 64) }
            .check(&key.name)?;
        let (snapshot, now, is_session) = (self.snapshot, self.now, key.access == KeyAccess::Session);
        let alike =
            snapshot.access_keys_of(user).filter(|(_, other)| (other.access == KeyAccess::Session) == is_session);
        let (mut live, expired): (Vec<_>, Vec<_>) =
            alike.partition(|(_, other)| other.expires > now && !(replaces && other.name == key.name));
        let is_crowded = live.len() + expired.len() >= MAX_KEYS;
        let mut ended: Vec<_> =
            expired.into_iter().filter(|(_, other)| is_session || is_crowded || other.name == key.name).collect();
        if is_session {
            live.sort_by_key(|(_, other)| std::cmp::Reverse(other.expires));
            ended.extend(live.into_iter().skip(MAX_SESSION_KEYS - 1));
        } else if live.iter().any(|(_, other)| other.name == key.name) {
            return Err(ModelError::Exists(format!("key {}", key.name)));
        } else if live.len() >= MAX_KEYS {
            return Err(ModelError::Refused(format!("a person may have {MAX_KEYS} keys: delete another one first")));
        }
        for (id, _) in ended {
            self.delete_access_key(user, id.number)?;
        }
        let number = self.id(IdOf::Item(RecordKind::ACCESS_KEY))?;
        let key = AccessKey { owner_created: user.is.created, created: now, ..key };
        self.report_on_key(user, &key, true);
        self.put(self.key_topic(user, number), &Value::AccessKey(key));
        Ok(number)
    }

    /// Deletes one key of a user.
    pub fn delete_access_key(&mut self, user: &UserEntry, number: u32) -> Result<(), ModelError> {
        let key = self.snapshot.access_key(user, number).ok_or(ModelError::Absent("key"))?;
        self.report_on_key(user, key, false);
        self.delete(self.key_topic(user, number));
        Ok(())
    }

    /// Deletes all keys of a user.
    pub(crate) fn delete_access_keys(&mut self, user: u32) -> Result<(), ModelError> {
        let snapshot = self.snapshot;
        let user = snapshot.user_by_id(user).ok_or(ModelError::Absent("user"))?;
        snapshot.access_keys_of(user).try_for_each(|(id, _)| self.delete_access_key(user, id.number))
    }

    fn key_topic(&self, user: &UserEntry, number: u32) -> Topic {
        let key = AccessKeyId { user: user.is.id, number }.to_key();
        Topic { scope: self.snapshot.mesh_wide(), kind: RecordKind::ACCESS_KEY, key }
    }

    fn report_on_key(&mut self, user: &UserEntry, key: &AccessKey, is_new: bool) {
        let projects = key.projects.iter().map(|scope| self.snapshot.project_of(scope).map(|project| &project.name));
        let shown = serde_json::json!({
            "access": key.access, "projects": projects.collect::<Vec<_>>(), "expires": api_types::time(key.expires),
        });
        let (kind, name) = (GovernedKind::of(RecordKind::ACCESS_KEY), format!("{}/{}", user.name, key.name));
        let (before, after) = if is_new { (None, Some(&shown)) } else { (Some(&shown), None) };
        self.tell(&Told { kind, name: &name, project: None, before, after });
    }
}
