//! The changes that an identity source's response makes to a user's account. Decision logic only.
//!
//! These changes leave `updated` alone. Two authorities that receive the same response then write the same value, which
//! is not a conflict.

use std::collections::BTreeSet;

use protocol::Timestamp;
use protocol::record::RecordKind;
use protocol::record::governed::{
    ExternalAccount, ExternalGroupKey, IdRuns, PersonConfirmation, SourceId, SourceRefusal, User, commitment,
};
use protocol::record::value::Value;
use serde_json::json;
use storage::meta::GovernedKind;

use crate::draft::{IdOf, ModelTransaction, Told};
use crate::external::joint_key;
use crate::sources::{LOCAL_SOURCE, group_key};
use crate::users::VERIFIERS;
use crate::users::{FORBIDDEN_IN_NAMES, MAX_TEXT, is_email, verifier_name};
use crate::{ModelError, TextRules, UserEntry, is_hidden};

/// The most groups of a source that one account remembers. Active Directory allows 1,015.
const MAX_GROUPS: usize = 1024;

/// A confirmation is renewed this many times per offline period: daily by default.
const RENEWALS: u32 = 14;

/// A source's data about a user whom it accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalUser {
    /// The source.
    pub source: SourceId,
    /// The stable id at the source.
    pub subject: String,
    /// The log-in name at the source.
    pub login: String,
    /// The mail address, or empty.
    pub email: String,
    /// The full name, or empty.
    pub real_name: String,
    /// All groups, as the source names them.
    pub groups: Vec<String>,
    /// Whether one of the groups grants administrator rights.
    pub administrator: bool,
    /// Changes whenever the password is set; 0 if the source does not say.
    pub password_mark: u64,
}

impl ModelTransaction<'_> {
    /// Creates or updates the account of a user whom their source accepts, and returns its name. `verifier` is that of
    /// a password which the source accepted just now.
    ///
    /// # Errors
    /// [`ModelError::Invalid`] for an unusable id or name, [`ModelError::Refused`] for a closed source.
    pub fn confirm_user(&mut self, person: &ExternalUser, verifier: Option<&[u8]>) -> Result<String, ModelError> {
        self.accept_user(person, verifier, false)
    }

    /// The same during the refresh of a whole directory, after which [`Self::confirm_jointly`] writes the time.
    pub fn refresh_user(&mut self, person: &ExternalUser) -> Result<String, ModelError> {
        self.accept_user(person, None, true)
    }

    /// Confirms the accounts that a directory has accepted since `began` by one record, unless the last is recent. An
    /// account that could not be read keeps the time that it had.
    pub fn confirm_jointly(&mut self, directory: u32, accepted: &BTreeSet<u32>, began: Timestamp) {
        let (snapshot, source) = (self.snapshot, SourceId::Ldap(directory));
        let last = snapshot.joint_confirmation(source).cloned().unwrap_or_default();
        let mut joint = last.clone();
        if self.is_due(last.person) && !accepted.is_empty() {
            (joint.person, joint.users) = (began, IdRuns::of(accepted));
            self.put(
                self.mesh_wide(RecordKind::CONFIRMATION, &joint_key(directory)),
                &Value::Confirmation(joint.clone()),
            );
        }
        for user in snapshot.users_of(source).filter(|user| !joint.users.contains(user.is.id)) {
            if accepted.contains(&user.is.id) {
                self.renew(&user.name, user.is.created, Some(user), false);
            } else if let Some(known) = snapshot.confirmation(user).filter(|_| last.users.contains(user.is.id)) {
                self.put(self.mesh_wide(RecordKind::CONFIRMATION, &user.name), &Value::Confirmation(known));
            }
        }
    }

    fn is_due(&self, last: Timestamp) -> bool {
        self.now.since(last) >= self.snapshot.offline_period() / RENEWALS || last > self.now
    }

    fn accept_user(
        &mut self,
        person: &ExternalUser,
        verifier: Option<&[u8]>,
        is_joint: bool,
    ) -> Result<String, ModelError> {
        let snapshot = self.snapshot;
        TextRules::name("the person's id at the source", MAX_TEXT).check(&person.subject)?;
        TextRules::name("the person's name at the source", MAX_TEXT).check(&person.login)?;
        if !snapshot.is_source_open(person.source) {
            return Err(ModelError::Refused(format!("{} is disabled", snapshot.source_label(person.source))));
        }
        let old = snapshot.account_for(person.source, &person.subject, &person.login);
        let (name, mut user) = match old {
            Some(old) => (old.name.to_string(), old.is.clone()),
            None => {
                let (name, id, now) = (self.free_name(person)?, self.id(IdOf::User)?, self.now);
                (name, User { id, generation: 1, created: now, updated: now, ..User::default() })
            }
        };
        let before = user.outside.take();
        let by_hand = user.administrator && !before.as_ref().is_some_and(|before| before.administrator);
        let administrator = by_hand || person.administrator;
        user.generation += u64::from(user.administrator && !administrator);
        user.administrator = administrator;
        let mut password_mark = before.map_or(0, |before| before.password_mark);
        if let Some(verifier) = verifier {
            password_mark = person.password_mark;
            if user.verifier != Some(commitment(verifier)) {
                user.verifier = Some(commitment(verifier));
                self.keep(VERIFIERS.row(verifier_name(&name, &user), &verifier.to_vec()));
            }
        } else if user.verifier.is_some() && password_mark != person.password_mark {
            self.drop_verifier(&name, &mut user);
        }
        if user.email != person.email {
            let is_usable = is_email(&person.email) && !snapshot.is_taken(&person.email, user.id);
            user.email = if is_usable { person.email.clone() } else { String::new() };
        }
        let real_name = if person.real_name.is_empty() { &person.login } else { &person.real_name };
        user.real_name = shortened(real_name.chars().filter(|c| !is_hidden(*c)), MAX_TEXT);
        user.outside = Some(ExternalAccount {
            source: person.source,
            subject: person.subject.clone(),
            login: person.login.clone(),
            groups: self.group_keys(person),
            administrator: person.administrator && !by_hand,
            refused: None,
            password_mark,
        });
        if !is_joint || old.is_none_or(|old| snapshot.confirmation(old).is_none()) {
            self.renew(&name, user.created, old, verifier.is_some());
        }
        self.put_outside(&name, old.map(|old| &old.is), user);
        Ok(name)
    }

    /// Ends all log-ins of a user whom their source refuses. The account and its roles stay.
    pub fn refuse_user(&mut self, old: &UserEntry, why: SourceRefusal) {
        let mut user = old.is.clone();
        let Some(external) = user.outside.as_mut() else { return };
        // The source's flag stays recorded, so that only administrators change an account that may administer again.
        user.administrator &= !external.administrator;
        if external.refused.replace(why).is_none() {
            self.drop_verifier(&old.name, &mut user);
        }
        self.put_outside(&old.name, Some(&old.is), user);
    }

    /// Forgets a stored password that the user's directory no longer accepts, and ends the log-ins made with it.
    pub fn forget_password(&mut self, old: &UserEntry) {
        if old.is.outside.is_some() && old.is.verifier.is_some() {
            let mut user = old.is.clone();
            self.drop_verifier(&old.name, &mut user);
            self.put_outside(&old.name, Some(&old.is), user);
        }
    }

    pub(super) fn drop_verifier(&mut self, name: &str, user: &mut User) {
        (user.verifier, user.generation) = (None, user.generation + 1);
        self.keep(VERIFIERS.removal(verifier_name(name, user)));
    }

    /// Deletes the times at which a source confirmed an account.
    pub(super) fn forget_confirmation(&mut self, name: &str) {
        if self.snapshot.outside.has_confirmation(name) {
            self.delete(self.mesh_wide(RecordKind::CONFIRMATION, name));
        }
    }

    /// Writes an account if it changed, and audits it with its source and the groups that count here.
    pub(super) fn put_outside(&mut self, name: &str, old: Option<&User>, user: User) {
        if old == Some(&user) {
            return;
        }
        let snapshot = self.snapshot;
        let shown = |user: &User| {
            let (mut shown, external) = (json!(user), user.outside.as_ref());
            let groups: BTreeSet<&str> = snapshot.external_groups_of(user).map(|group| &*group.name).collect();
            let more = json!({
                "source": external.map_or_else(|| LOCAL_SOURCE.to_owned(), |it| snapshot.source_label(it.source)),
                "name_at_source": external.map(|it| &it.login),
                "id_at_source": external.map(|it| &it.subject),
                "refused": external.and_then(|it| it.refused),
                "administrator_by_source": user.administrator && external.is_some_and(|it| it.administrator),
                "groups": groups,
                "verifier_kept": user.verifier.is_some(),
            });
            if let (Some(shown), serde_json::Value::Object(more)) = (shown.as_object_mut(), more) {
                shown.extend(more);
            }
            shown
        };
        let (before, after) = (old.map(shown), shown(&user));
        if before.as_ref() != Some(&after) || old.is_some_and(|old| old.verifier != user.verifier) {
            let kind = GovernedKind::User;
            self.tell(&Told { kind, name, project: None, before: before.as_ref(), after: Some(&after) });
        }
        self.put(self.mesh_wide(RecordKind::USER, name), &Value::User(user));
    }

    /// Writes the time of a confirmation, unless the last one is recent.
    fn renew(&mut self, name: &str, created: Timestamp, old: Option<&UserEntry>, with_password: bool) {
        let known = old.and_then(|old| self.snapshot.confirmation(old)).unwrap_or_default();
        let last = if with_password { known.password } else { known.person };
        if self.is_due(last) {
            let password = if with_password { self.now } else { known.password };
            let confirmation = PersonConfirmation { created, person: self.now, password, ..known };
            self.put(self.mesh_wide(RecordKind::CONFIRMATION, name), &Value::Confirmation(confirmation));
        }
    }

    /// The keys of a user's groups. If there are too many, mapped groups come first.
    fn group_keys(&self, user: &ExternalUser) -> BTreeSet<ExternalGroupKey> {
        let keys: BTreeSet<_> = user.groups.iter().map(|name| group_key(user.source, name)).collect();
        let (mapped, others): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|key| self.snapshot.groups_mapped_to(*key).next().is_some());
        mapped.into_iter().chain(others).take(MAX_GROUPS).collect()
    }

    /// Picks the name of a new account: the user's name at the source, or `NAME@SOURCE` if that is taken.
    fn free_name(&self, user: &ExternalUser) -> Result<String, ModelError> {
        self.check_room_for_user()?;
        let source = self.snapshot.source_state(user.source).map_or("", |(name, _)| name);
        let usable = user.login.chars().map(|c| if FORBIDDEN_IN_NAMES.contains(c) { '.' } else { c });
        let login = shortened(usable, MAX_TEXT / 2);
        let hash = blake3::hash(user.subject.as_bytes()).to_hex();
        let short: String = hash.chars().take(8).collect();
        let names = [format!("{login}@{source}"), format!("{login}-{short}@{source}"), format!("{short}@{source}")];
        // The last is for a source that shares its name with one of the other kind.
        let mut names = [login.clone()].into_iter().chain(names).chain([format!("{login}-{short}")]);
        let free = names.find(|name| self.check_new_name(name, Some(user.source)).is_ok());
        free.ok_or_else(|| ModelError::Exists(format!("user {}", user.login)))
    }
}

/// Truncates the characters to at most `bytes` bytes.
fn shortened(characters: impl Iterator<Item = char>, bytes: usize) -> String {
    let mut text = String::new();
    for c in characters {
        if text.len() + c.len_utf8() > bytes {
            break;
        }
        text.push(c);
    }
    text
}

#[cfg(test)]
mod tests {
    use protocol::record::governed::LdapDirectory;

    use super::*;
    use crate::tests::House;

    #[tokio::test]
    async fn one_record_confirms_the_people_who_were_read_and_nobody_else() {
        let (house, source) = (House::new(), SourceId::Ldap(1));
        let topic = house.change(|draft| Ok(draft.mesh_wide(RecordKind::LDAP_DIRECTORY, "1"))).await.unwrap();
        house.model.hear(
            topic,
            Value::LdapDirectory(LdapDirectory { id: 1, name: "corp".into(), ..LdapDirectory::default() }),
        );
        let day = |number: u64| Timestamp(1_800_000_000_000 + number * 86_400_000);
        let (all, mut held) = (["ann", "bob", "cid"], 0);
        for (today, read, records, confirmed) in [
            (0, &all[..], None, [0; 3]),
            (1, &all, None, [1; 3]),
            (2, &all, Some(1), [2; 3]),
            (2, &all, Some(0), [2; 3]),
            (3, &["ann", "cid"], Some(2), [3, 2, 3]),
            (4, &["ann", "cid"], Some(1), [4, 2, 4]),
            (5, &[], Some(0), [4, 2, 4]),
        ] {
            let act = storage::meta::AuditContext { at: day(today), ..house.model.own_context("test") };
            let refresh = |draft: &mut ModelTransaction<'_>| {
                for name in read {
                    let (email, real_name, groups, administrator, password_mark) = Default::default();
                    let (subject, login) = ((*name).into(), (*name).into());
                    draft.refresh_user(&ExternalUser {
                        source,
                        subject,
                        login,
                        email,
                        real_name,
                        groups,
                        administrator,
                        password_mark,
                    })?;
                }
                let accepted = read.iter().filter_map(|name| Some(draft.snapshot.user(name)?.is.id)).collect();
                draft.confirm_jointly(1, &accepted, day(today));
                Ok::<_, ModelError>(())
            };
            house.model.change(&act, refresh).await.unwrap();
            let before = std::mem::replace(&mut held, house.store.meta().history_counts().unwrap().held);
            assert!(records.is_none_or(|records| held == before + records), "day {today}");
            let times = house.model.read(|it| all.map(|name| it.confirmation(it.user(name).unwrap()).unwrap().person));
            assert_eq!(times, confirmed.map(day), "day {today}");
        }
    }
}
