//! The account rules for users and groups. The model applies its own rules separately.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use auth::policy::{AdminPermit, CreateUser, SystemPermit, UserPermit, rights};
use auth::{AuthError, Authenticator, ClientSecret, WeakPassword, check_rules};
use model::{ModelError, Profile, SiteSelector};
use protocol::record::governed::Entity;

use crate::Accounts;

/// Most characters of a comment, as Harbor has it.
const MAX_COMMENT: usize = 30;

/// A failure to create or change an account.
#[derive(Debug, thiserror::Error)]
pub enum UserError {
    /// The model rejected the change.
    #[error(transparent)]
    Directory(#[from] ModelError),
    /// The password is too weak.
    #[error(transparent)]
    Weak(#[from] WeakPassword),
    /// The new password equals the old one.
    #[error("the new password is the same as the old one: choose another")]
    Same,
    /// The old password is wrong.
    #[error("the old password is wrong")]
    WrongPassword,
    /// A password could not be checked or stored.
    #[error(transparent)]
    Auth(AuthError),
}

impl From<AuthError> for UserError {
    fn from(error: AuthError) -> Self {
        match error {
            AuthError::Invalid => Self::WrongPassword,
            other @ (AuthError::Busy | AuthError::Slow(_) | AuthError::Meta(_) | AuthError::Directory(_)) => {
                Self::Auth(other)
            }
        }
    }
}

/// A request to create a user.
#[derive(Clone, Debug)]
pub struct NewUser {
    /// The name.
    pub name: String,
    /// The user's profile.
    pub profile: Profile,
    /// The password.
    pub password: ClientSecret,
}

/// A request to change a password.
#[derive(Clone, Debug)]
pub struct NewPassword {
    /// The current password; required when users change their own.
    pub old: Option<ClientSecret>,
    /// The new password.
    pub new: ClientSecret,
}

/// The origin and id of a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestOrigin<'a> {
    /// The authenticator that checks passwords.
    pub auth: &'a Authenticator,
    /// The client address that is charged for password check slots.
    pub tenant: Option<IpAddr>,
    /// The request's id.
    pub request: &'a Arc<str>,
}

fn check_profile(profile: &Profile) -> Result<(), ModelError> {
    if profile.real_name.is_empty() {
        return Err(ModelError::Invalid("realname is missing".into()));
    }
    if profile.comment.chars().count() > MAX_COMMENT {
        return Err(ModelError::Invalid(format!("comment may have at most {MAX_COMMENT} characters")));
    }
    Ok(())
}

impl Accounts {
    /// Creates a user without administrator rights. Returns the id.
    pub async fn create_user(
        &self,
        permit: &CreateUser,
        new: &NewUser,
        asker: RequestOrigin<'_>,
    ) -> Result<u32, UserError> {
        check_profile(&new.profile)?;
        check_rules(&new.password)?;
        // Hashing is expensive, so reject an invalid request first.
        self.model.consider(|draft| draft.create_user(&new.name, &new.profile, false, Vec::new()))?;
        let verifier = asker.auth.new_verifier(&new.password, asker.tenant).await?;
        let act = self.audit.act(permit.actor(), asker.request);
        let make = self.model.change(&act, |draft| {
            draft.create_user(&new.name, &new.profile, false, verifier.clone()).map_err(UserError::from)
        });
        make.await
    }

    /// Changes a user's profile.
    pub async fn describe_user(
        &self,
        permit: &UserPermit,
        profile: &Profile,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        check_profile(profile)?;
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.describe_user(permit.user(), profile)).await
    }

    /// Sets whether a user's pulls are ignored as uses of the image. Only an administrator may change that.
    pub async fn set_ignore_pulls(
        &self,
        permit: &UserPermit,
        ignore_pulls: bool,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        let change = self.model.change(&act, |draft| {
            let is_change =
                draft.snapshot.user_by_id(permit.user()).is_some_and(|user| user.is.ignore_pulls != ignore_pulls);
            if is_change && !rights::is_administrator(draft.snapshot, permit.holder()) {
                return Err(ModelError::Refused("only an administrator can change ignore_pulls".into()));
            }
            draft.set_ignore_pulls(permit.user(), ignore_pulls)
        });
        change.await
    }

    /// Deletes another user's account.
    pub async fn delete_user(&self, permit: &UserPermit, request: &Arc<str>) -> Result<(), ModelError> {
        if permit.is_own() {
            return Err(ModelError::Refused("you can't delete your own account: ask another administrator".into()));
        }
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.delete_user(permit.user())).await
    }

    /// Grants or revokes a user's system administrator role.
    pub async fn set_administrator(
        &self,
        permit: &AdminPermit,
        user: u32,
        administrator: bool,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.set_administrator(user, administrator)).await
    }

    /// Gives a user or group the role of fleet viewer, or takes it away.
    pub async fn set_fleet_viewer(
        &self,
        permit: &AdminPermit,
        entity: Entity,
        is_viewer: bool,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.set_fleet_viewer(entity, is_viewer)).await
    }

    /// Sets the sites at which a user logs in.
    pub async fn set_login_at(
        &self,
        permit: &AdminPermit,
        user: u32,
        sites: &SiteSelector,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.set_login_at(user, sites)).await
    }

    /// Disables or re-enables another user.
    pub async fn set_disabled(
        &self,
        permit: &UserPermit,
        disabled: bool,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        if permit.is_own() {
            return Err(ModelError::Refused("you can't disable your own account: ask another administrator".into()));
        }
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.set_disabled(permit.user(), disabled)).await
    }

    /// Sets a password, which ends all earlier log-ins. Users who set their own must present the old one.
    pub async fn set_password(
        &self,
        permit: &UserPermit,
        password: &NewPassword,
        asker: RequestOrigin<'_>,
    ) -> Result<(), UserError> {
        let (user, NewPassword { old, new }) = (permit.user(), password);
        check_rules(new)?;
        // Check this before any comparison, which would reveal the password at the source.
        self.model.read(|snapshot| snapshot.check_is_local(user, "the password"))?;
        let generation = |snapshot: &model::ModelSnapshot| snapshot.user_by_id(user).map(|user| user.is.generation);
        let before = self.model.read(generation).ok_or(ModelError::Absent("user"))?;
        if permit.is_own() {
            let old = old.as_ref().ok_or(UserError::WrongPassword)?;
            asker.auth.check_password(user, old, asker.tenant).await?;
            if old == new {
                return Err(UserError::Same);
            }
        } else if asker.auth.is_password(user, new, asker.tenant).await? {
            return Err(UserError::Same);
        }
        let verifier = asker.auth.new_verifier(new, asker.tenant).await?;
        let act = self.audit.act(permit.actor(), asker.request);
        let set = self.model.change(&act, |draft| {
            // The old password was verified against the account's earlier state.
            if permit.is_own() && generation(draft.snapshot).is_some_and(|now| now != before) {
                return Err(UserError::WrongPassword);
            }
            draft.set_verifier(user, verifier.clone()).map_err(UserError::from)
        });
        set.await
    }

    /// Creates a group. Returns its id.
    pub async fn create_group(
        &self,
        permit: &SystemPermit,
        name: &str,
        (origin, dn): (u8, &str),
        request: &Arc<str>,
    ) -> Result<u32, ModelError> {
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.create_group(name, origin, dn)).await
    }

    /// Renames a group.
    pub async fn rename_group(
        &self,
        permit: &SystemPermit,
        group: u32,
        name: &str,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.rename_group(group, name)).await
    }

    /// Deletes a group, with its memberships.
    pub async fn delete_group(&self, permit: &SystemPermit, group: u32, request: &Arc<str>) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        self.model.change(&act, |draft| draft.delete_group(group)).await
    }

    /// Sets a group's members by name. New members get its roles, so the caller needs the right to assign those.
    ///
    /// # Errors
    /// [`ModelError`]; `ModelError::Invalid` lists the names without an account; `ModelError::Refused`
    /// if the caller could not assign the group's roles to a new member.
    pub async fn set_group_members(
        &self,
        permit: &SystemPermit,
        group: u32,
        names: &[String],
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        let set = self.model.change(&act, |draft| {
            let before = draft.snapshot.group_by_id(group).map(|group| &group.is.members);
            let id = |name: &String| {
                // Clients send the present members back by the names of their accounts.
                let stays = draft
                    .snapshot
                    .user(name)
                    .map(|user| user.is.id)
                    .filter(|id| before.is_some_and(|it| it.contains(id)));
                let id = if stays.is_some() { stays } else { draft.snapshot.user_meant(name)? };
                id.ok_or_else(|| ModelError::Invalid(format!("there is no user {name}")))
            };
            let members = names.iter().map(id).collect::<Result<BTreeSet<_>, _>>()?;
            let joins = before.is_some_and(|before| !members.is_subset(before));
            if joins && !rights::may_fill(draft.snapshot, permit.holder(), group) {
                return Err(ModelError::Refused(
                    "this group has roles that this account may not assign: ask an administrator of the system".into(),
                ));
            }
            draft.set_group_members(group, members)
        });
        set.await
    }
}
