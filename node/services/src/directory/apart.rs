//! What is said of an account apart from its own record, which every site reads: texts about it, in a scope that only sites
//! for everything hold, and what a robot of the system may do in one project, in the scope of that project. Taken apart when
//! it is said, and put together in the book; nobody else sees the parts. State: the book owns one [`Accounts`].
//!
//! A part counts for the one account it was said of, by when that was made: of an account that is not there nothing is left,
//! and a later one of its name has none of it. Earlier versions said all of it in the one record. Where that is so it counts
//! as it stands, until the account is changed here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::record::governed::{Particulars, ParticularsKey, Robot, RobotRights};
use protocol::record::value::Value;
use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;

use super::book::DirectorySnapshot;
use super::draft::DirectoryDraft;

type AccountKey = (RecordKind, Arc<str>);
type RightsKey = (Arc<str>, ScopeId);

/// What records say of accounts, each by itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Accounts {
    /// The accounts' own records, of the whole mesh.
    own: Arc<BTreeMap<AccountKey, Value>>,
    particulars: Arc<BTreeMap<AccountKey, Particulars>>,
    /// By robot and project.
    rights: Arc<BTreeMap<RightsKey, RobotRights>>,
    /// The same pairs, by project.
    robots_in: BTreeSet<(ScopeId, Arc<str>)>,
    /// Those to be put together again.
    changed: BTreeSet<(RecordKind, Arc<str>)>,
}

/// The texts of an account that are no matter of every site, each under its name.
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

/// When an account was made; `None`: it is no account.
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

impl Accounts {
    /// Takes in what is in force of an account's own record.
    pub(super) fn take_own(&mut self, kind: RecordKind, name: Arc<str>, value: Option<Value>) {
        let key = (kind, name);
        self.changed.insert(key.clone());
        match value {
            Some(value) => drop(Arc::make_mut(&mut self.own).insert(key, value)),
            None => drop(Arc::make_mut(&mut self.own).remove(&key)),
        }
    }

    /// Takes in texts about an account.
    pub(super) fn take_particulars(&mut self, kind: RecordKind, name: Arc<str>, value: Option<Value>) {
        let key = (kind, name);
        self.changed.insert(key.clone());
        match value {
            Some(Value::Particulars(is)) => drop(Arc::make_mut(&mut self.particulars).insert(key, is)),
            _ => drop(Arc::make_mut(&mut self.particulars).remove(&key)),
        }
    }

    /// Takes in what a robot may do in a project.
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

    /// Notes that a project was opened, closed, or means something else.
    pub(super) fn project_changed(&mut self, scope: ScopeId) {
        let from = self.robots_in.range((scope, Arc::from(""))..);
        let robots = from.take_while(|(of, _)| *of == scope).map(|(_, name)| (RecordKind::ROBOT, Arc::clone(name)));
        self.changed.extend(robots);
    }

    /// The accounts that something came of since this was asked last.
    pub(super) fn changed(&mut self) -> BTreeSet<(RecordKind, Arc<str>)> {
        std::mem::take(&mut self.changed)
    }

    /// What an account's own record says.
    #[cfg(test)]
    pub(super) fn own(&self, kind: RecordKind, name: &str) -> Option<&Value> {
        self.own.get(&(kind, name.into()))
    }

    /// What is said of a robot of this name in projects, open or not.
    fn rights_of(&self, name: &Arc<str>) -> impl Iterator<Item = (ScopeId, &RobotRights)> {
        let from = self.rights.range((Arc::clone(name), ScopeId([0; 32]))..);
        from.take_while(move |((of, _), _)| of == name).map(|((_, scope), rights)| (*scope, rights))
    }
}

impl DirectorySnapshot {
    /// All that is known here of an account of the whole mesh, as one.
    pub(super) fn account(&self, kind: RecordKind, name: &Arc<str>) -> Option<Value> {
        let key = (kind, Arc::clone(name));
        let mut value = self.accounts.own.get(&key)?.clone();
        let made = created(&value);
        let mut texts = texts(&mut value);
        // An earlier version says all of them in the one record: then that was the last word.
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

impl DirectoryDraft<'_> {
    /// Says apart what is no matter of every site; gives back what is.
    pub(super) fn say_apart(&mut self, topic: &Topic, value: &Value) -> Value {
        let mut value = value.clone();
        let Some(name) = self.account_of(topic) else { return value };
        let Some(created) = created(&value) else { return value };
        let known = self.book.accounts.particulars.get(&(topic.kind, Arc::clone(&name)));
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

    /// Says in each project what a robot of the system may do there, and takes that out of its own record.
    fn say_rights(&mut self, name: &Arc<str>, robot: &mut Robot) {
        let (named, own): (Vec<String>, Vec<String>) =
            std::mem::take(&mut robot.permissions).into_iter().partition(|permission| names_project(permission));
        let mut wanted: BTreeMap<ScopeId, BTreeSet<String>> = BTreeMap::new();
        for (project, permission) in named.iter().filter_map(|one| one.split_once(' ')) {
            // Of a project that is not there nothing can be said, and it is a right to nothing.
            let project = project.parse().ok().and_then(|project| self.book.project(&project));
            if let Some(project) = project {
                wanted.entry(project.scope).or_default().insert(permission.to_owned());
            }
        }
        let before = self.book.account(RecordKind::ROBOT, name);
        let before = before.as_ref().and_then(|value| if let Value::Robot(robot) = value { Some(robot) } else { None });
        // What it had in projects that were deleted comes back with them, unless it was given something else since.
        if let Some(before) = before.filter(|before| before.permissions.iter().eq(merged(&own, &named))) {
            for (scope, rights) in self.book.accounts.rights_of(name) {
                let is_closed = self.book.project_of(&scope).is_none_or(|project| project.scope != scope);
                if is_closed && is_of(rights, before) {
                    wanted.insert(scope, rights.permissions.clone());
                }
            }
        }
        robot.permissions = own;
        let (id, created) = (robot.id, robot.created);
        let known: BTreeMap<ScopeId, &RobotRights> = self.book.accounts.rights_of(name).collect();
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

    /// Deletes what is said apart of an account that is deleted.
    pub(super) fn forget_apart(&mut self, topic: &Topic) {
        let Some(name) = self.account_of(topic) else { return };
        if self.book.accounts.particulars.contains_key(&(topic.kind, Arc::clone(&name))) {
            self.delete(self.particulars_topic(topic.kind, &name));
        }
        if topic.kind == RecordKind::ROBOT {
            let scopes: Vec<ScopeId> = self.book.accounts.rights_of(&name).map(|(scope, _)| scope).collect();
            scopes.into_iter().for_each(|scope| self.delete(Self::topic(scope, RecordKind::ROBOT_RIGHTS, &name)));
        }
    }

    /// The name of the account of the whole mesh that a topic is the own record of.
    fn account_of(&self, topic: &Topic) -> Option<Arc<str>> {
        let is_one = matches!(topic.kind, RecordKind::USER | RecordKind::GROUP | RecordKind::ROBOT | RecordKind::ROLE);
        let name = std::str::from_utf8(topic.key.as_bytes()).ok()?;
        (is_one && topic.scope == self.book.mesh_wide()).then(|| name.into())
    }

    fn particulars_topic(&self, of: RecordKind, name: &str) -> Topic {
        let key = ParticularsKey { of, name: name.to_owned() }.to_key();
        Topic { scope: self.book.personal(), kind: RecordKind::PARTICULARS, key }
    }
}

/// Both lists as one, in order.
fn merged<'a>(one: &'a [String], other: &'a [String]) -> impl Iterator<Item = &'a String> {
    one.iter().chain(other).collect::<BTreeSet<_>>().into_iter()
}
