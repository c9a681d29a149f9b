//! Account details stored outside the account's own record, which every site reads. Descriptive texts are in a scope
//! that only sites for everything hold. A system robot's rights in a project are in that project's scope. Accounts are
//! split on write and reassembled in the snapshot; no other code sees the parts. State: the snapshot owns one
//! [`DetailIndex`].
//!
//! A part applies only to the account it was written for, identified by its creation time: nothing remains of a deleted
//! account, and a later one with its name inherits nothing. Earlier versions wrote everything in one record. Such a
//! record applies as it is, until the account is changed here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::record::governed::{AccountDetails, AccountDetailsKey, Robot, RobotRights};
use protocol::record::value::Value;
use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;

use crate::draft::ModelTransaction;
use crate::snapshot::ModelSnapshot;

type AccountKey = (RecordKind, Arc<str>);
type RightsKey = (Arc<str>, ScopeId);

/// The individual records that make up accounts.
#[derive(Clone, Debug, Default)]
pub(super) struct DetailIndex {
    /// The mesh-wide main records of the accounts.
    own: Arc<BTreeMap<AccountKey, Value>>,
    particulars: Arc<BTreeMap<AccountKey, AccountDetails>>,
    /// By robot and project.
    rights: Arc<BTreeMap<RightsKey, RobotRights>>,
    /// The same pairs, by project.
    robots_in: BTreeSet<(ScopeId, Arc<str>)>,
    /// The accounts to reassemble.
    changed: BTreeSet<(RecordKind, Arc<str>)>,
}

/// Returns the named text fields of an account that not every site receives.
fn texts(value: &mut Value) -> Vec<(&'static str, &mut String)> {
    if let Value::User(user) = value {
        vec![("comment", &mut user.comment), ("email", &mut user.email), ("real_name", &mut user.real_name)]
    } else if let Value::Group(group) = value {
        vec![("dn", &mut group.dn)]
    } else if let Value::Robot(robot) = value {
        vec![("description", &mut robot.description)]
    } else if let Value::Role(role) = value {
        vec![("description", &mut role.description)]
    } else {
        Vec::new()
    }
}

/// Returns an account's creation time; `None` if the value is not an account.
const fn created(value: &Value) -> Option<Timestamp> {
    if let Value::User(user) = value {
        Some(user.created)
    } else if let Value::Group(group) = value {
        Some(group.created)
    } else if let Value::Robot(robot) = value {
        Some(robot.created)
    } else if let Value::Role(role) = value {
        Some(role.created)
    } else {
        None
    }
}

/// Whether a permission names a project: neither the system nor all projects.
fn names_project(permission: &str) -> bool {
    !permission.starts_with("/ ") && !permission.starts_with("* ")
}

fn is_of(rights: &RobotRights, robot: &Robot) -> bool {
    (rights.robot, rights.created) == (robot.id, robot.created)
}

impl DetailIndex {
    /// Applies the current value of an account's own record.
    pub(super) fn take_own(&mut self, kind: RecordKind, name: Arc<str>, value: Option<Value>) {
        let key = (kind, name);
        self.changed.insert(key.clone());
        match value {
            Some(value) => drop(Arc::make_mut(&mut self.own).insert(key, value)),
            None => drop(Arc::make_mut(&mut self.own).remove(&key)),
        }
    }

    /// Applies an account's descriptive texts.
    pub(super) fn take_particulars(&mut self, kind: RecordKind, name: Arc<str>, value: Option<Value>) {
        let key = (kind, name);
        self.changed.insert(key.clone());
        match value {
            Some(Value::Particulars(is)) => drop(Arc::make_mut(&mut self.particulars).insert(key, is)),
            _ => drop(Arc::make_mut(&mut self.particulars).remove(&key)),
        }
    }

    /// Applies a robot's rights in a project.
    pub(super) fn take_rights(&mut self, scope: ScopeId, name: Arc<str>, value: Option<Value>) {
        self.changed.insert((RecordKind::ROBOT, Arc::clone(&name)));
        if let Some(Value::RobotRights(is)) = value {
            self.robots_in.insert((scope, Arc::clone(&name)));
            Arc::make_mut(&mut self.rights).insert((name, scope), is);
        } else {
            self.robots_in.remove(&(scope, Arc::clone(&name)));
            Arc::make_mut(&mut self.rights).remove(&(name, scope));
        }
    }

    /// Marks the robots of a project that was opened, closed or replaced as changed.
    pub(super) fn project_changed(&mut self, scope: ScopeId) {
        let from = self.robots_in.range((scope, Arc::from(""))..);
        let robots = from.take_while(|(of, _)| *of == scope).map(|(_, name)| (RecordKind::ROBOT, Arc::clone(name)));
        self.changed.extend(robots);
    }

    /// Returns the accounts that changed since the last call.
    pub(super) fn changed(&mut self) -> BTreeSet<(RecordKind, Arc<str>)> {
        std::mem::take(&mut self.changed)
    }

    /// The value of an account's own record.
    #[cfg(test)]
    pub(super) fn own(&self, kind: RecordKind, name: &str) -> Option<&Value> {
        self.own.get(&(kind, name.into()))
    }

    /// The rights recorded for a robot of this name in projects, open or not.
    fn rights_of(&self, name: &Arc<str>) -> impl Iterator<Item = (ScopeId, &RobotRights)> {
        let from = self.rights.range((Arc::clone(name), ScopeId([0; 32]))..);
        from.take_while(move |((of, _), _)| of == name).map(|((_, scope), rights)| (*scope, rights))
    }
}

impl ModelSnapshot {
    /// Assembles a mesh-wide account from all its parts known here.
    pub(super) fn account(&self, kind: RecordKind, name: &Arc<str>) -> Option<Value> {
        let key = (kind, Arc::clone(name));
        let mut value = self.accounts.own.get(&key)?.clone();
        let made = created(&value);
        let mut texts = texts(&mut value);
        // An earlier version writes all texts in the main record, which is then the latest write.
        if texts.iter().all(|(_, text)| text.is_empty())
            && let Some(is) = self.accounts.particulars.get(&key).filter(|is| Some(is.created) == made)
        {
            for (of, text) in &mut texts {
                **text = is.texts.get(*of).cloned().unwrap_or_default();
            }
        }
        if let Value::Robot(robot) = &mut value {
            let rights = self.accounts.rights_of(name).filter(|(_, rights)| is_of(rights, robot));
            let mut given = Vec::new();
            for (scope, rights) in rights {
                let Some(project) = self.project_of(&scope).filter(|project| project.scope == scope) else { continue };
                given.extend(rights.permissions.iter().map(|permission| format!("{} {permission}", project.name)));
            }
            robot.permissions.extend(given);
            robot.permissions.sort_unstable();
            robot.permissions.dedup();
        }
        Some(value)
    }
}

impl ModelTransaction<'_> {
    /// Writes the details that not every site receives as separate records, and returns the rest.
    pub(super) fn say_apart(&mut self, topic: &Topic, value: &Value) -> Value {
        let mut value = value.clone();
        let Some(name) = self.account_of(topic) else { return value };
        let Some(created) = created(&value) else { return value };
        let known = self.snapshot.accounts.particulars.get(&(topic.kind, Arc::clone(&name)));
        let mut now = known.filter(|known| known.created == created).cloned().unwrap_or_default();
        now.created = created;
        for (of, text) in texts(&mut value) {
            match std::mem::take(text) {
                none if none.is_empty() => drop(now.texts.remove(of)),
                text => drop(now.texts.insert(of.to_owned(), text)),
            }
        }
        let topic = self.particulars_topic(topic.kind, &name);
        if now.texts.is_empty() {
            if known.is_some() {
                self.delete(topic);
            }
        } else if known != Some(&now) {
            self.put(topic, &Value::Particulars(now));
        }
        if let Value::Robot(robot) = &mut value {
            self.say_rights(&name, robot);
        }
        value
    }

    /// Moves a system robot's project rights from its own record to a record in each project.
    fn say_rights(&mut self, name: &Arc<str>, robot: &mut Robot) {
        let (named, own): (Vec<String>, Vec<String>) =
            std::mem::take(&mut robot.permissions).into_iter().partition(|permission| names_project(permission));
        let mut wanted: BTreeMap<ScopeId, BTreeSet<String>> = BTreeMap::new();
        for (project, permission) in named.iter().filter_map(|one| one.split_once(' ')) {
            // A right to a missing project can't be written, and grants nothing.
            let project = project.parse().ok().and_then(|project| self.snapshot.project(&project));
            if let Some(project) = project {
                wanted.entry(project.scope).or_default().insert(permission.to_owned());
            }
        }
        let before = self.snapshot.account(RecordKind::ROBOT, name);
        let before = before.as_ref().and_then(|value| if let Value::Robot(robot) = value { Some(robot) } else { None });
        // Its rights in deleted projects come back with them, unless its permissions were changed since.
        if let Some(before) = before.filter(|before| before.permissions.iter().eq(merged(&own, &named))) {
            for (scope, rights) in self.snapshot.accounts.rights_of(name) {
                let is_closed = self.snapshot.project_of(&scope).is_none_or(|project| project.scope != scope);
                if is_closed && is_of(rights, before) {
                    wanted.insert(scope, rights.permissions.clone());
                }
            }
        }
        robot.permissions = own;
        let (id, created) = (robot.id, robot.created);
        let known: BTreeMap<ScopeId, &RobotRights> = self.snapshot.accounts.rights_of(name).collect();
        for scope in known.keys().filter(|scope| !wanted.contains_key(scope)) {
            self.delete(Self::topic(*scope, RecordKind::ROBOT_RIGHTS, name));
        }
        for (scope, permissions) in wanted {
            let now = RobotRights { robot: id, created, permissions };
            if known.get(&scope) != Some(&&now) {
                self.put(Self::topic(scope, RecordKind::ROBOT_RIGHTS, name), &Value::RobotRights(now));
            }
        }
    }

    /// Deletes the detail records of a deleted account.
    pub(super) fn forget_apart(&mut self, topic: &Topic) {
        let Some(name) = self.account_of(topic) else { return };
        if self.snapshot.accounts.particulars.contains_key(&(topic.kind, Arc::clone(&name))) {
            self.delete(self.particulars_topic(topic.kind, &name));
        }
        if topic.kind == RecordKind::ROBOT {
            let scopes: Vec<ScopeId> = self.snapshot.accounts.rights_of(&name).map(|(scope, _)| scope).collect();
            scopes.into_iter().for_each(|scope| self.delete(Self::topic(scope, RecordKind::ROBOT_RIGHTS, &name)));
        }
    }

    /// Returns the account's name if the topic is the main record of a mesh-wide account.
    fn account_of(&self, topic: &Topic) -> Option<Arc<str>> {
        let is_one = matches!(topic.kind, RecordKind::USER | RecordKind::GROUP | RecordKind::ROBOT | RecordKind::ROLE);
        let name = std::str::from_utf8(topic.key.as_bytes()).ok()?;
        (is_one && topic.scope == self.snapshot.mesh_wide()).then(|| name.into())
    }

    fn particulars_topic(&self, of: RecordKind, name: &str) -> Topic {
        let key = AccountDetailsKey { of, name: name.to_owned() }.to_key();
        Topic { scope: self.snapshot.personal(), kind: RecordKind::PARTICULARS, key }
    }
}

/// Merges two lists in sorted order.
fn merged<'a>(one: &'a [String], other: &'a [String]) -> impl Iterator<Item = &'a String> {
    one.iter().chain(other).collect::<BTreeSet<_>>().into_iter()
}
