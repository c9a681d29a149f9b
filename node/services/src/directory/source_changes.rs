//! What a change of a source's settings means for its people, and the names `NAME@SOURCE`. Decides only.

use std::collections::BTreeSet;

use protocol::record::RecordKind;
use protocol::record::governed::{SourceId, User};
use protocol::record::value::Value;

use super::book::DirectorySnapshot;
use super::draft::DirectoryDraft;
use super::{DirectoryError, UserEntry, group_key};

fn has_suffix(name: &str, source: &str) -> bool {
    name.rsplit_once('@').is_some_and(|(_, suffix)| suffix.eq_ignore_ascii_case(source))
}

impl DirectorySnapshot {
    /// Refuses a name that stands for a person of another source than `own`. Roles meant for that person would go to it.
    pub(super) fn check_source_suffix(&self, name: &str, own: Option<SourceId>) -> Result<(), DirectoryError> {
        let reserves = |source: &SourceId| self.source_state(*source).is_some_and(|(it, _)| has_suffix(name, it));
        match self.source_ids().filter(|source| Some(*source) != own).find(reserves) {
            Some(source) => Err(DirectoryError::Invalid(format!(
                "{name} stands for a person of {}: choose a name with another ending",
                self.source_label(source)
            ))),
            None => Ok(()),
        }
    }

    /// The person who is to get a role by this name.
    ///
    /// # Errors
    /// [`DirectoryError::Invalid`] if it is the name of one account, and another person now logs in with it.
    pub fn person_meant(&self, name: &str) -> Result<Option<&UserEntry>, DirectoryError> {
        let Some(account) = self.person_called(name) else { return Ok(None) };
        let Some(other) = self.directory_login(name).and_then(|it| it.user).filter(|it| it.is.id != account.is.id)
        else {
            return Ok(Some(account));
        };
        let present = account.is.outside.as_ref().map_or("", |outside| &outside.login);
        Err(DirectoryError::Invalid(format!(
            "{name} means two people: write {present} for the one who was renamed, or {} for the one who has the name now",
            other.name
        )))
    }
}

impl DirectoryDraft<'_> {
    /// Follows a source that is saved with this name and switch. Disabling it ends the log-ins of its people for good.
    /// `remaining`: its administrator groups, if it has lost one. The source may be away, so those whom it has appointed
    /// and who are not known to be in one of these are demoted until it confirms them again.
    ///
    /// # Errors
    /// [`DirectoryError::Invalid`] if the name is new, and an account of somebody else ends with it.
    pub(crate) fn follow_source(
        &mut self,
        source: SourceId,
        (name, disabled): (&str, bool),
        remaining: Option<&BTreeSet<String>>,
    ) -> Result<(), DirectoryError> {
        let book = self.book;
        if book.source_state(source).is_none_or(|(old, _)| !old.eq_ignore_ascii_case(name)) {
            // People of a deleted source can't log in.
            let is_other = |user: &&UserEntry| {
                user.is.outside.as_ref().is_none_or(|it| it.source != source && book.source_state(it.source).is_some())
            };
            if let Some(user) = book.users().filter(is_other).find(|user| has_suffix(&user.name, name)) {
                return Err(DirectoryError::Invalid(format!(
                    "the account {} would pass for a person of this source: choose another name, or delete the account",
                    user.name
                )));
            }
        }
        let closes = disabled && book.is_source_open(source);
        let remaining: Option<BTreeSet<_>> =
            remaining.map(|names| names.iter().map(|it| group_key(source, it)).collect());
        for old in book.people_of(source) {
            let account = old.is.outside.as_ref().filter(|it| it.administrator);
            let is_demoted = account.zip(remaining.as_ref()).is_some_and(|(it, groups)| it.groups.is_disjoint(groups));
            if !closes && !is_demoted {
                continue;
            }
            let mut user = User { generation: old.is.generation + 1, ..old.is.clone() };
            if let Some(outside) = user.outside.as_mut().filter(|_| is_demoted) {
                (outside.administrator, user.administrator) = (false, false);
                self.put_outside(&old.name, Some(&old.is), user);
            } else {
                // The source's own audit entry tells of this.
                self.put(self.mesh_wide(RecordKind::USER, &old.name), &Value::User(user));
            }
        }
        Ok(())
    }
}
