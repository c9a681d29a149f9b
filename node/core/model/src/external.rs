//! Lookup of users and groups from identity sources, and whether they may log in. State: the snapshot owns one
//! [`ExternalIndex`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use protocol::Timestamp;
use protocol::record::governed::{ExternalGroupKey, PersonConfirmation, SourceId, User};
use protocol::record::value::Value;

use crate::entry::{GroupEntry, UserEntry};
use crate::snapshot::ModelSnapshot;

/// The setting for how long a confirmation by a source is valid.
pub const OFFLINE_SETTING: &str = "login_offline_seconds";
/// Its default: 14 days.
pub const OFFLINE_SECONDS: i64 = 14 * 24 * 3600;

/// Names of accounts or groups under a key.
type Names<K> = Arc<BTreeSet<(K, Arc<str>)>>;

/// The accounts and groups of sources, indexed by their identifiers at the source.
#[derive(Clone, Debug, Default)]
pub(super) struct ExternalIndex {
    subjects: Names<(SourceId, String)>,
    /// By the log-in name in lower case.
    logins: Names<(SourceId, String)>,
    groups: Names<ExternalGroupKey>,
    confirmations: Arc<BTreeMap<Arc<str>, PersonConfirmation>>,
}

fn under<K: Ord + Clone>(names: &Names<K>, key: K) -> impl Iterator<Item = &Arc<str>> {
    names.range((key.clone(), Arc::default())..).take_while(move |(other, _)| *other == key).map(|(_, name)| name)
}

fn replace<K: Ord + Clone>(names: &mut Names<K>, name: &Arc<str>, old: Option<K>, new: Option<K>) {
    if old != new {
        let names = Arc::make_mut(names);
        if let Some(old) = old {
            names.remove(&(old, Arc::clone(name)));
        }
        names.extend(new.map(|new| (new, Arc::clone(name))));
    }
}

impl ExternalIndex {
    pub(super) fn take_user(&mut self, name: &Arc<str>, old: Option<&UserEntry>, new: Option<&UserEntry>) {
        let accounts = [old, new].map(|user| user?.is.outside.as_ref());
        let [old, new] = accounts.map(|account| account.map(|it| (it.source, it.subject.clone())));
        replace(&mut self.subjects, name, old, new);
        let [old, new] = accounts.map(|account| account.map(|it| (it.source, it.login.to_lowercase())));
        replace(&mut self.logins, name, old, new);
    }

    pub(super) fn take_group(&mut self, name: &Arc<str>, old: Option<&GroupEntry>, new: Option<&GroupEntry>) {
        let [old, new] = [old, new].map(|group| Some(group?.is.outside?.key));
        replace(&mut self.groups, name, old, new);
    }

    pub(super) fn take_confirmation(&mut self, name: Arc<str>, value: Option<Value>) {
        let all = Arc::make_mut(&mut self.confirmations);
        if let Some(Value::Confirmation(confirmation)) = value {
            all.insert(name, confirmation);
        } else {
            all.remove(&name);
        }
    }

    pub(super) fn has_confirmation(&self, name: &str) -> bool {
        self.confirmations.contains_key(name)
    }
}

/// The key of a directory's joint confirmation. No account has a slash in its name.
pub(super) fn joint_key(directory: u32) -> String {
    format!("ldap/{directory}")
}

/// A name and password that a directory has to check.
#[derive(Clone, Debug)]
pub struct DirectoryLogin {
    /// The directory; `None`: the first one that knows the name.
    pub model: Option<u32>,
    /// The name in the directory.
    pub login: String,
    /// The account that currently has this name.
    pub user: Option<UserEntry>,
}

impl ModelSnapshot {
    /// The account of the user with this stable id. If concurrent first log-ins left several, the oldest.
    #[must_use]
    pub fn user_of(&self, source: SourceId, subject: &str) -> Option<&UserEntry> {
        let names = under(&self.outside.subjects, (source, subject.to_owned())).filter(|_| !subject.is_empty());
        names.filter_map(|name| self.user(name)).min_by_key(|user| user.is.created)
    }

    /// The accounts that have this log-in name at a source.
    pub fn users_called(&self, source: SourceId, login: &str) -> impl Iterator<Item = &UserEntry> {
        under(&self.outside.logins, (source, login.to_lowercase())).filter_map(|name| self.user(name))
    }

    /// The account that a confirmed user gets: their own, or an unclaimed one that was linked to their name.
    #[must_use]
    pub fn account_for(&self, source: SourceId, subject: &str, login: &str) -> Option<&UserEntry> {
        let waits = |user: &&UserEntry| {
            // Folding other letters would let a look-alike name claim the account.
            user.is.outside.as_ref().is_some_and(|it| it.subject.is_empty() && it.login.eq_ignore_ascii_case(login))
        };
        self.user_of(source, subject).or_else(|| self.users_called(source, login).find(waits))
    }

    /// All accounts of a source.
    pub fn users_of(&self, source: SourceId) -> impl Iterator<Item = &UserEntry> {
        let from = self.outside.subjects.range(((source, String::new()), Arc::default())..);
        from.take_while(move |((other, _), _)| *other == source).filter_map(|(_, name)| self.user(name))
    }

    /// The groups that are mapped to a group of a source.
    pub fn groups_mapped_to(&self, key: ExternalGroupKey) -> impl Iterator<Item = &GroupEntry> {
        under(&self.outside.groups, key).filter_map(|name| self.group(name))
    }

    /// The groups that a user is in according to their source.
    pub fn external_groups_of<'b>(&'b self, user: &'b User) -> impl Iterator<Item = &'b GroupEntry> {
        user.outside.iter().flat_map(|external| &external.groups).flat_map(|key| self.groups_mapped_to(*key))
    }

    /// The ids of all members of these groups: those that were added here, and those that a source puts there.
    #[must_use]
    pub fn members_of_groups(&self, groups: &BTreeSet<u32>) -> BTreeSet<u32> {
        let groups = || groups.iter().filter_map(|id| self.group_by_id(*id));
        let mut members: BTreeSet<u32> = groups().flat_map(|group| &group.is.members).copied().collect();
        let keys: BTreeSet<_> = groups().filter_map(|group| Some(group.is.outside?.key)).collect();
        if !keys.is_empty() {
            let is_in = |user: &&UserEntry| user.is.outside.as_ref().is_some_and(|it| !it.groups.is_disjoint(&keys));
            members.extend(self.users().filter(is_in).map(|user| user.is.id));
        }
        members
    }

    /// Whether a user is locked out: the account is disabled, their source refuses them, or the source is closed.
    #[must_use]
    pub fn is_shut_out(&self, user: &User) -> bool {
        user.disabled || user.outside.as_ref().is_some_and(|it| it.refused.is_some() || !self.is_source_open(it.source))
    }

    /// The time for which a confirmation by a source is valid.
    #[must_use]
    pub fn offline_period(&self) -> Duration {
        let seconds = self.configured_number(OFFLINE_SETTING).unwrap_or(OFFLINE_SECONDS);
        Duration::from_secs(u64::try_from(seconds).unwrap_or_default())
    }

    /// The times at which a user's source last confirmed them.
    #[must_use]
    pub fn confirmation(&self, user: &UserEntry) -> Option<PersonConfirmation> {
        let own = self.outside.confirmations.get(&user.name).filter(|own| own.created == user.is.created)?;
        let joint = user.is.outside.as_ref().and_then(|it| self.joint_confirmation(it.source));
        let joint = joint.filter(|joint| joint.users.contains(user.is.id)).map(|joint| joint.person);
        Some(PersonConfirmation { person: own.person.max(joint.unwrap_or_default()), ..own.clone() })
    }

    /// A directory's last confirmation of all its users. It extends the confirmation that each has of their own.
    pub(super) fn joint_confirmation(&self, source: SourceId) -> Option<&PersonConfirmation> {
        let SourceId::Ldap(directory) = source else { return None };
        self.outside.confirmations.get(joint_key(directory).as_str())
    }

    /// Whether a user is local, or was confirmed by their source within the offline period.
    #[must_use]
    pub fn is_confirmed(&self, user: &UserEntry, now: Timestamp) -> bool {
        user.is.outside.is_none()
            || self.confirmation(user).is_some_and(|at| now.since(at.person) < self.offline_period())
    }

    /// The time until which a user's stored password is valid while their directory is unreachable; `None` if none is
    /// stored.
    #[must_use]
    pub fn password_kept_until(&self, user: &UserEntry) -> Option<Timestamp> {
        let confirmation = self.confirmation(user).filter(|_| user.is.outside.is_some() && user.is.verifier.is_some());
        confirmation.map(|at| at.password.plus(self.offline_period()))
    }

    /// Resolves a typed name to a directory log-in. `None`: no directory may see the password, because the name is that
    /// of another source's account, or there is no directory.
    #[must_use]
    pub fn directory_login(&self, typed: &str) -> Option<DirectoryLogin> {
        let open = || self.ldap_directories().filter(|directory| !directory.disabled);
        open().next()?;
        // A name that passed to another user means the newer account.
        let holder = |id: u32, login: &str| {
            let rank = |user: &&UserEntry| (!self.is_shut_out(&user.is), user.is.created);
            self.users_called(SourceId::Ldap(id), login).max_by_key(rank).cloned()
        };
        let at = |id: u32, login: &str, user| DirectoryLogin { model: Some(id), login: login.to_owned(), user };
        if let Some(user) = self.user_called(typed) {
            let external = user.is.outside.as_ref().filter(|external| self.is_source_open(external.source))?;
            let SourceId::Ldap(id) = external.source else { return None };
            let login = if holder(id, typed).is_some() { typed } else { &external.login };
            return Some(at(id, login, holder(id, login)));
        }
        if let Some((login, suffix)) = typed.rsplit_once('@')
            && let Some(directory) = open().find(|directory| directory.name.eq_ignore_ascii_case(suffix))
        {
            return Some(at(directory.id, login, holder(directory.id, login)));
        }
        let known = open().find_map(|directory| Some(at(directory.id, typed, Some(holder(directory.id, typed)?))));
        Some(known.unwrap_or_else(|| DirectoryLogin { model: None, login: typed.to_owned(), user: None }))
    }
}
