//! Looks up users and groups in directories, and creates their accounts before the first log-in.

use std::sync::Arc;

use api_types::identity::{LdapFailedImportUser, LdapUser};
use api_types::users::UserGroup;
use auth::external::refusal_words;
use auth::ldap::{GroupParents, LdapFailure, LdapGroup, LdapSession};
use auth::policy::{ProjectPermit, SystemPermit, rights};
use auth::{Actor, Authenticator};
use model::dn::normal_dn;
use model::{LDAP_GROUP, ModelError, ModelSnapshot, group_key};
use protocol::record::governed::{LdapDirectory, SourceId};

use super::{SourceRequestError, lacks_password};
use crate::Accounts;
use crate::members::{MemberSelector, check_role, onboarded_group_name};

/// The most users or groups that one search of one directory returns.
const MAX_FOUND: i32 = 500;
/// The most users in one import.
const MAX_IMPORTED: usize = 1000;

/// Runs `work` on a directory whose search password this site has.
pub(super) async fn ask<T, F>(
    auth: &Authenticator,
    directory: &LdapDirectory,
    work: impl FnOnce(LdapSession) -> F + Send + 'static,
) -> Result<T, LdapFailure>
where
    T: Send + 'static,
    F: Future<Output = Result<T, LdapFailure>> + Send + 'static,
{
    let password = auth.search_password(directory).ok_or_else(|| LdapFailure(lacks_password(directory)))?;
    auth.with_directory((directory, password), Authenticator::directory_patience(directory), work).await
}

impl Accounts {
    pub(super) fn open_directories(&self) -> Vec<LdapDirectory> {
        self.model
            .read(|snapshot| snapshot.ldap_directories().filter(|directory| !directory.disabled).cloned().collect())
    }

    fn some_directories(&self) -> Result<Vec<LdapDirectory>, ModelError> {
        let none = "no directory is enabled: connect one with `portolan identity directory create`, or set auth_mode";
        Some(self.open_directories()).filter(|all| !all.is_empty()).ok_or_else(|| ModelError::Invalid(none.into()))
    }

    /// Searches all directories for users whose log-in names contain a text.
    pub async fn search_directory_users(
        &self,
        _permit: &SystemPermit,
        auth: &Authenticator,
        part: &str,
    ) -> Result<Vec<LdapUser>, SourceRequestError> {
        let (directories, mut users) = (self.some_directories()?, Vec::new());
        for directory in &directories {
            let part = part.to_owned();
            let found = ask(auth, directory, |mut session| async move { session.users_like(&part, MAX_FOUND).await });
            for user in found.await? {
                let user = user.described(directory, &[]);
                let username =
                    if directories.len() > 1 { format!("{}@{}", user.login, directory.name) } else { user.login };
                users.push(LdapUser { username, realname: user.real_name, email: user.email });
            }
        }
        Ok(users)
    }

    /// The group with a distinguished name, or else those whose short names contain a text.
    pub async fn search_directory_groups(
        &self,
        _permit: &SystemPermit,
        auth: &Authenticator,
        (part, dn): (&str, &str),
    ) -> Result<Vec<UserGroup>, SourceRequestError> {
        if !dn.is_empty() && normal_dn(dn).is_none() {
            return Err(ModelError::Invalid(format!("{dn:?} is no distinguished name")).into());
        }
        let mut groups = Vec::new();
        for directory in self.some_directories()? {
            let (part, dn, source) = (part.to_owned(), dn.to_owned(), SourceId::Ldap(directory.id));
            let found = ask(auth, &directory, |mut session| async move {
                if dn.is_empty() {
                    return session.groups_called(&part, false, MAX_FOUND).await;
                }
                Ok(session.group_at(&dn).await?.into_iter().collect())
            });
            for LdapGroup { dn, name, .. } in found.await? {
                let mapped =
                    self.model.read(|snapshot| snapshot.groups_mapped_to(group_key(source, &dn)).next().cloned());
                groups.push(UserGroup {
                    id: mapped.map_or(0, |group| group.is.id.into()),
                    group_name: name,
                    group_type: LDAP_GROUP.into(),
                    ldap_group_dn: dn.clone(),
                    source: Some(format!("ldap/{}", directory.name)),
                    source_group: Some(dn),
                    fleet_viewer: false,
                });
            }
        }
        Ok(groups)
    }

    /// Creates accounts for directory users. Returns the users who got none.
    ///
    /// # Errors
    /// [`ModelError`] when no user can be imported here.
    pub async fn import_users(
        &self,
        permit: &SystemPermit,
        auth: &Authenticator,
        names: &[String],
        request: &Arc<str>,
    ) -> Result<Vec<LdapFailedImportUser>, ModelError> {
        self.some_directories()?;
        if !self.model.may_govern() {
            return Err(ModelError::NotHere);
        }
        if names.len() > MAX_IMPORTED {
            return Err(ModelError::Invalid(format!("import at most {MAX_IMPORTED} people in one request")));
        }
        let (mut failed, mut away) = (Vec::new(), None);
        for name in names {
            let outcome = match away.clone() {
                Some(why) => Err(SourceRequestError::Unavailable(why)),
                None => self.import_user(permit.actor(), auth, name, true, request).await,
            };
            let error = match outcome {
                Ok(Some(_)) => continue,
                Ok(None) => "no directory has a person of this name".to_owned(),
                Err(SourceRequestError::Unavailable(why)) => away.insert(why).clone(),
                Err(SourceRequestError::Directory(error)) => error.to_string(),
            };
            failed.push(LdapFailedImportUser { uid: name.clone(), error });
        }
        Ok(failed)
    }

    /// The directories that a typed name may belong to, and the name there: `NAME@DIRECTORY` means one.
    fn directories_for<'n>(&self, typed: &'n str) -> (Vec<LdapDirectory>, &'n str) {
        let all = self.open_directories();
        let named = typed.rsplit_once('@').and_then(|(login, suffix)| {
            Some((vec![all.iter().find(|directory| directory.name.eq_ignore_ascii_case(suffix))?.clone()], login))
        });
        named.unwrap_or((all, typed))
    }

    /// Imports a user and returns the account's name; `None` if no directory has them. Without `tells_refusal`, a
    /// person whom the directory refuses counts as absent, because anybody can have a project and ask.
    async fn import_user(
        &self,
        actor: &Actor,
        auth: &Authenticator,
        typed: &str,
        tells_refusal: bool,
        request: &Arc<str>,
    ) -> Result<Option<String>, SourceRequestError> {
        let (directories, login) = self.directories_for(typed);
        for model in directories {
            let login = login.to_owned();
            let found = ask(auth, &model, |mut session| async move {
                let Some(user) = session.user_called(&login).await? else { return Ok(None) };
                let groups = session.groups_of(&user, &mut GroupParents::default()).await?;
                Ok(Some((user.described(session.model(), &groups), user.refused)))
            });
            let Some((user, refused)) = found.await? else { continue };
            if let Some(why) = refused {
                if !tells_refusal {
                    return Ok(None);
                }
                return Err(ModelError::Invalid(format!("{typed} {} in the directory", refusal_words(why))).into());
            }
            let act = self.audit.act(actor, request);
            return Ok(Some(self.model.change(&act, |draft| draft.confirm_user(&user, None)).await?));
        }
        Ok(None)
    }

    /// Gives a new member of a project an account or a group first, if only a directory knows them so far.
    #[base::boxed]
    pub async fn onboard_member(
        &self,
        permit: &ProjectPermit,
        auth: &Authenticator,
        (who, role): (MemberSelector, u32),
        request: &Arc<str>,
    ) -> Result<MemberSelector, SourceRequestError> {
        let is_unknown = |snapshot: &ModelSnapshot| {
            matches!(who.find(snapshot), Err(ModelError::Absent(_))) && snapshot.ldap_directories().next().is_some()
        };
        if !self.model.may_govern() || !self.model.read(is_unknown) {
            return Ok(who);
        }
        // A request that will be refused leaves no account or group behind.
        self.model.read(|snapshot| check_role(snapshot, permit, role))?;
        let is_administrator = self.model.read(|snapshot| rights::is_administrator(snapshot, permit.holder()));
        match self.import_member(permit, auth, who, request).await {
            // The reason names the directory's servers and accounts, and anybody can have a project.
            Err(SourceRequestError::Unavailable(why)) if !is_administrator => {
                tracing::info!(why, "a new member can't be looked up in a directory");
                let told = "this name is not known here, and a directory that may know it can't be asked now";
                Err(SourceRequestError::Unavailable(told.into()))
            }
            outcome => outcome,
        }
    }

    async fn import_member(
        &self,
        permit: &ProjectPermit,
        auth: &Authenticator,
        who: MemberSelector,
        request: &Arc<str>,
    ) -> Result<MemberSelector, SourceRequestError> {
        if let MemberSelector::UserNamed(name) = &who {
            let is_administrator = self.model.read(|snapshot| rights::is_administrator(snapshot, permit.holder()));
            let name = self.import_user(permit.actor(), auth, name, is_administrator, request).await?;
            let id = name.and_then(|name| self.model.read(|snapshot| Some(snapshot.user(&name)?.is.id)));
            return Ok(id.map_or(who, MemberSelector::User));
        }
        let MemberSelector::GroupOf(dn) = &who else { return Ok(who) };
        let Some(source) = self.model.read(|snapshot| snapshot.implied_source(LDAP_GROUP, dn))? else { return Ok(who) };
        let Some(model) = self.directory_of(source).filter(|model| !model.disabled) else { return Ok(who) };
        let wanted = dn.clone();
        let found = ask(auth, &model, |mut session| async move {
            let Some(entry) = session.group_at(&wanted).await? else { return Ok(None) };
            // Any entry has a distinguished name. An entry that is not a group must not reveal its name to the
            // project's members.
            let groups = session.groups_called(&entry.name, true, MAX_FOUND).await?;
            Ok(groups.into_iter().find(|group| group.dn == entry.dn))
        });
        let Some(group) = found.await? else { return Ok(who) };
        let act = self.audit.act(permit.actor(), request);
        let create = self.model.change(&act, |draft| {
            let name = onboarded_group_name(draft.snapshot, permit, &group.name, source);
            draft.create_external_group(if draft.snapshot.group(&name).is_none() { &name } else { dn }, source, dn)
        });
        Ok(MemberSelector::Group(create.await?))
    }
}
