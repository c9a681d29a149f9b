//! The effects of a change to a source's settings on its users, and the names `NAME@SOURCE`. Decision logic only.

use std::collections::BTreeSet;

use protocol::record::RecordKind;
use protocol::record::governed::{ExternalAccount, SourceId, User};
use protocol::record::value::Value;

use crate::draft::ModelTransaction;
use crate::snapshot::ModelSnapshot;
use crate::{ModelError, UserEntry, group_key};

fn has_suffix(name: &str, source: &str) -> bool {
    name.rsplit_once('@').is_some_and(|(_, suffix)| suffix.eq_ignore_ascii_case(source))
}

impl ModelSnapshot {
    /// Rejects a name that denotes a user of a source other than `own`. Roles meant for that user would go to it.
    pub(super) fn check_source_suffix(&self, name: &str, own: Option<SourceId>) -> Result<(), ModelError> {
        let reserves = |source: &SourceId| self.source_state(*source).is_some_and(|(it, _)| has_suffix(name, it));
        match self.source_ids().filter(|source| Some(*source) != own).find(reserves) {
            Some(source) => Err(ModelError::Invalid(format!(
                "{name} stands for a person of {}: choose a name with another ending",
                self.source_label(source)
            ))),
            None => Ok(()),
        }
    }

    /// Rejects a name with which a user of a directory other than `own` logs in, as after a rename there.
    pub(super) fn check_directory_logins(&self, name: &str, own: Option<SourceId>) -> Result<(), ModelError> {
        let mut others = self.ldap_directories().map(|it| SourceId::Ldap(it.id)).filter(|it| Some(*it) != own);
        if others.any(|source| self.users_called(source, name).next().is_some()) {
            return Err(ModelError::Exists(format!("user {name}")));
        }
        Ok(())
    }

    /// Resolves the name in a role assignment to a user id. It may be an account's name, `NAME@SOURCE`, or the new name
    /// of a user whom a directory has renamed.
    ///
    /// # Errors
    /// [`ModelError::Invalid`] if it is the name of one account, and its source has given that to another.
    pub fn user_meant(&self, name: &str) -> Result<Option<u32>, ModelError> {
        let holder = |source, login: &str| {
            self.users_called(source, login).max_by_key(|user| (!self.is_shut_out(&user.is), user.is.created))
        };
        let Some(account) = self.user_called(name) else {
            let at_source =
                name.rsplit_once('@').and_then(|(login, source)| holder(self.source_named(source).ok()?, login));
            return Ok(at_source.map(|user| user.is.id).or_else(|| Some(self.directory_login(name)?.user?.is.id)));
        };
        let Some(external) = &account.is.outside else { return Ok(Some(account.is.id)) };
        // At a provider where users choose their names, a second one must not make the first ambiguous.
        let is_own_name = matches!(external.source, SourceId::Oidc(_)) && external.login.eq_ignore_ascii_case(name);
        match holder(external.source, name).filter(|other| other.is.id != account.is.id && !is_own_name) {
            None => Ok(Some(account.is.id)),
            Some(other) => Err(ModelError::Invalid(format!(
                "{name} means two people: write {} for the one who has the name now, or {}@{} for the one who was renamed",
                other.name,
                external.login,
                self.source_state(external.source).unwrap_or_default().0
            ))),
        }
    }

    /// Whether an account's stored groups include one of its source's administrator groups.
    pub(super) fn is_in_admin_group(&self, account: &ExternalAccount) -> bool {
        let groups = match account.source {
            SourceId::Ldap(id) => self.ldap_directory(id).map(|it| &it.admin_groups),
            SourceId::Oidc(id) => self.oidc_provider(id).map(|it| &it.admin_groups),
        };
        groups.into_iter().flatten().any(|name| account.groups.contains(&group_key(account.source, name)))
    }
}

impl ModelTransaction<'_> {
    /// Updates the users of a source that is saved with this name and `disabled` flag. Disabling it ends their log-ins
    /// permanently. `remaining` holds its administrator groups, if it has lost one. The source may be unreachable, so
    /// the administrators it appointed who are not known to be in one of these are demoted until it confirms them
    /// again.
    ///
    /// # Errors
    /// [`ModelError::Invalid`] if the name is new, and somebody else's account name ends with it.
    pub fn follow_source(
        &mut self,
        source: SourceId,
        (name, disabled): (&str, bool),
        remaining: Option<&BTreeSet<String>>,
    ) -> Result<(), ModelError> {
        let snapshot = self.snapshot;
        if snapshot.source_state(source).is_none_or(|(old, _)| !old.eq_ignore_ascii_case(name)) {
            // Users of a deleted source can't log in.
            let is_other = |user: &&UserEntry| {
                user.is
                    .outside
                    .as_ref()
                    .is_none_or(|it| it.source != source && snapshot.source_state(it.source).is_some())
            };
            if let Some(user) = snapshot.users().filter(is_other).find(|user| has_suffix(&user.name, name)) {
                return Err(ModelError::Invalid(format!(
                    "the account {} would pass for a person of this source: choose another name, or delete the account",
                    user.name
                )));
            }
        }
        let closes = disabled && snapshot.is_source_open(source);
        let remaining: Option<BTreeSet<_>> =
            remaining.map(|names| names.iter().map(|it| group_key(source, it)).collect());
        for old in snapshot.users_of(source) {
            let account = old.is.outside.as_ref().filter(|it| it.administrator);
            let is_demoted = account.zip(remaining.as_ref()).is_some_and(|(it, groups)| it.groups.is_disjoint(groups));
            if !closes && !is_demoted {
                continue;
            }
            let mut user = User { generation: old.is.generation + 1, ..old.is.clone() };
            if let Some(external) = user.outside.as_mut().filter(|_| is_demoted) {
                (external.administrator, user.administrator) = (false, false);
                self.put_outside(&old.name, Some(&old.is), user);
            } else {
                // The source's own audit entry covers this.
                self.put(self.mesh_wide(RecordKind::USER, &old.name), &Value::User(user));
            }
        }
        Ok(())
    }
}
