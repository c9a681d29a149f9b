//! Moving an account or a group to another source. It keeps its id, and so its roles. Decision logic only.

use std::collections::BTreeSet;

use protocol::record::governed::{ExternalAccount, ExternalGroup, Group, SourceId, User, commitment};

use crate::dn::normal_dn;
use crate::draft::{IdOf, ModelTransaction};
use crate::sources::{LDAP_GROUP, LOCAL_GROUP, OIDC_GROUP, group_key};
use crate::users::VERIFIERS;
use crate::users::{MAX_TEXT, USER_ADMIN, verifier_name};
use crate::{ModelError, TextRules, UserEntry};

/// The user at a source to whom an account is to be linked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountLink {
    /// The source.
    pub source: SourceId,
    /// The stable id at the source. Empty: the first user whom the source confirms under `login`.
    pub subject: String,
    /// The log-in name at the source.
    pub login: String,
}

impl ModelTransaction<'_> {
    /// Links an account to a user at a source. Its password, its keys and its log-ins end.
    ///
    /// # Errors
    /// [`ModelError::Refused`] for the built-in administrator, [`ModelError::Exists`] if the user has an
    /// account.
    pub fn link_user(&mut self, id: u32, link: &AccountLink) -> Result<(), ModelError> {
        let AccountLink { source, subject, login } = link.clone();
        if id == USER_ADMIN {
            let why = "the built-in administrator stays local, so that somebody can log in when every source is away";
            return Err(ModelError::Refused(why.into()));
        }
        TextRules::name("the name at the source", MAX_TEXT).check(&login)?;
        TextRules { may_be_empty: true, ..TextRules::name("the id at the source", MAX_TEXT) }.check(&subject)?;
        let (snapshot, old) = (self.snapshot, self.snapshot.user_or(id)?);
        let by_name = || snapshot.users_called(source, &login).find(|user| !snapshot.is_shut_out(&user.is));
        let holder =
            snapshot.account_for(source, &subject, &login).or_else(|| by_name().filter(|_| subject.is_empty()));
        match holder {
            Some(holder) if holder.is.id != id => {
                return Err(ModelError::Exists(format!(
                    "an account of {login} at {}, called {}, which has to be deleted first,",
                    snapshot.source_label(source),
                    holder.name
                )));
            }
            Some(_) if subject.is_empty() || snapshot.user_of(source, &subject).is_some() => return Ok(()),
            Some(_) | None => {}
        }
        self.delete_access_keys(id)?;
        let mut user = self.detached(old);
        let groups = BTreeSet::new();
        user.outside = Some(ExternalAccount {
            source,
            subject,
            login,
            groups,
            administrator: false,
            refused: None,
            password_mark: 0,
        });
        self.put_outside(&old.name, Some(&old.is), user);
        Ok(())
    }

    /// Makes an account local, with this password.
    ///
    /// # Errors
    /// [`ModelError::Invalid`] if it is local already.
    pub fn unlink_user(&mut self, id: u32, verifier: Vec<u8>) -> Result<(), ModelError> {
        let old = self.snapshot.user_or(id)?;
        if old.is.outside.is_none() {
            return Err(ModelError::Invalid(format!("{} is a local account already", old.name)));
        }
        self.delete_access_keys(id)?;
        let user = User { verifier: Some(commitment(&verifier)), ..self.detached(old) };
        self.keep(VERIFIERS.row(verifier_name(&old.name, &user), &verifier));
        self.put_outside(&old.name, Some(&old.is), user);
        Ok(())
    }

    /// Returns an account without its password and without the data from its source.
    fn detached(&mut self, old: &UserEntry) -> User {
        let mut user = User { updated: self.now, ..old.is.clone() };
        user.administrator &= !user.outside.take().is_some_and(|external| external.administrator);
        self.drop_verifier(&old.name, &mut user);
        self.forget_confirmation(&old.name);
        user
    }

    /// Creates a group whose members are those of the group `theirs` at a source. Returns its id.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Exists`].
    pub fn create_external_group(&mut self, name: &str, source: SourceId, theirs: &str) -> Result<u32, ModelError> {
        self.check_new_group(name, LOCAL_GROUP, "")?;
        let (id, now) = (self.id(IdOf::Group)?, self.now);
        let group = self.mapped(Group { id, created: now, updated: now, ..Group::default() }, source, theirs)?;
        self.put_group(name, None, group);
        Ok(id)
    }

    /// Maps a group to a group of a source, or makes it local.
    ///
    /// # Errors
    /// [`ModelError::Invalid`], [`ModelError::Exists`], [`ModelError::Absent`].
    pub fn link_group(&mut self, id: u32, to: Option<(SourceId, &str)>) -> Result<(), ModelError> {
        let old = self.snapshot.group_by_id(id).ok_or(ModelError::Absent("group"))?;
        let group = match to {
            Some((source, theirs)) => self.mapped(old.is.clone(), source, theirs)?,
            None => Group { origin: LOCAL_GROUP, dn: String::new(), outside: None, ..old.is.clone() },
        };
        if group != old.is {
            self.put_group(&old.name, Some(&old.is), Group { updated: self.now, ..group });
        }
        Ok(())
    }

    fn mapped(&self, group: Group, source: SourceId, theirs: &str) -> Result<Group, ModelError> {
        TextRules::name("the group's name at the source", 512).check(theirs)?;
        let origin = match source {
            SourceId::Ldap(_) if normal_dn(theirs).is_none() => {
                return Err(ModelError::Invalid(format!(
                    "{theirs:?} is no distinguished name: a directory's group is named like \
                     cn=devs,ou=groups,dc=example,dc=org"
                )));
            }
            SourceId::Ldap(_) => LDAP_GROUP,
            SourceId::Oidc(_) => OIDC_GROUP,
        };
        let key = group_key(source, theirs);
        if let Some(other) = self.snapshot.groups_mapped_to(key).find(|other| other.is.id != group.id) {
            return Err(ModelError::Exists(format!("group {}, which is mapped to {theirs},", other.name)));
        }
        Ok(Group { origin, dn: theirs.to_owned(), outside: Some(ExternalGroup { source, key }), ..group })
    }
}
