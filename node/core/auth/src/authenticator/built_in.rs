//! The password of the built-in administrator at a start, from `PORTOLAN_ADMIN_PASSWORD` or made up.
//!
//! The variable applies when its own value has changed, so a restart never undoes a change of the password.

use model::{ModelError, Profile, USER_ADMIN, UserEntry};

use super::{AuthError, Authenticator, damaged};
use crate::password::{self, WeakPassword};
use crate::{ADMIN, ClientSecret};

/// The relation of the variable to its value at earlier starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variable {
    Same,
    Changed,
    /// The data comes from a version that did not record it.
    Unrecorded,
}

impl Authenticator {
    /// Ensures that the first site has an administrator with a password. Returns the password if one was made up.
    pub(super) async fn open_admin(&self, set: Option<ClientSecret>) -> Result<Option<ClientSecret>, AuthError> {
        let model = &self.parts.model;
        let admin = model.read(|snapshot| snapshot.user_by_id(USER_ADMIN).cloned());
        if !self.parts.store.meta().membership().is_founder() || admin.is_none() && self.parts.store.is_recovering() {
            // The mesh has its own administrators, and the local operator has the socket.
            return Ok(None);
        }
        if let Some(set) = set {
            self.follow_variable(admin.as_ref(), &set).await?;
            return Ok(None);
        }
        if model.admin_variable()?.is_none() {
            self.remember_variable(Vec::new()).await;
        }
        if self.verifier_of(admin.as_ref())?.is_some() {
            return Ok(None);
        }
        let made_up = password::random(&*self.parts.entropy);
        self.set_admin_password(&made_up, false).await?;
        Ok(Some(made_up))
    }

    async fn follow_variable(&self, admin: Option<&UserEntry>, set: &ClientSecret) -> Result<(), AuthError> {
        let is_weak = password::check_rules(set).is_err();
        let Some(admin) = admin else {
            if is_weak {
                return Err(ModelError::Invalid(format!("PORTOLAN_ADMIN_PASSWORD is refused: {WeakPassword}")).into());
            }
            return self.set_admin_password(set, true).await;
        };
        let variable = self.compare_variable(set).await?;
        let present = self.verifier_of(Some(admin))?;
        let is_wanted = match variable {
            Variable::Changed => true,
            Variable::Same if present.is_some() => return Ok(()),
            // If only starts have changed the account, no person's password is replaced.
            Variable::Same | Variable::Unrecorded => self.parts.model.was_last_changed_by_node(admin)?,
        };
        let is_present = match present {
            Some(verifier) => self.verify(verifier, set, None).await?,
            None => false,
        };
        if is_wanted && !is_present {
            // An existing account does not block the start: a password that was accepted before is still accepted.
            if is_weak {
                tracing::warn!("the administrator's password is too easy: {}", WeakPassword);
            }
            return self.set_admin_password(set, true).await;
        }
        if !is_present {
            tracing::warn!(
                "PORTOLAN_ADMIN_PASSWORD is not applied, because somebody has changed the account admin: set its \
                 password with `portolan user passwd admin`, or give the variable a new value"
            );
        }
        if variable != Variable::Same {
            self.remember_variable(self.new_verifier(set, None).await?).await;
        }
        Ok(())
    }

    async fn compare_variable(&self, set: &ClientSecret) -> Result<Variable, AuthError> {
        let Some(last) = self.parts.model.admin_variable()? else { return Ok(Variable::Unrecorded) };
        if last.is_empty() {
            return Ok(Variable::Changed);
        }
        let last = postcard::from_bytes(&last).map_err(|_| damaged("a password verifier"))?;
        Ok(if self.verify(last, set, None).await? { Variable::Same } else { Variable::Changed })
    }

    /// A failure is only logged, because a node must also start on a full disk.
    async fn remember_variable(&self, verifier: Vec<u8>) {
        let model = &self.parts.model;
        let act = model.own_context("start");
        let remember = model.settle(&act, |draft| {
            draft.remember_admin_variable(&verifier);
            Ok::<_, ModelError>(())
        });
        base::workers::report("the value of PORTOLAN_ADMIN_PASSWORD can't be recorded", remember.await);
    }

    /// Sets the password, and creates the account if it is absent. This ends all its tokens and sessions.
    async fn set_admin_password(&self, password: &ClientSecret, is_from_variable: bool) -> Result<(), AuthError> {
        let model = &self.parts.model;
        let verifier = self.new_verifier(password, None).await?;
        let act = model.own_context("start");
        let profile = Profile { real_name: "Administrator".into(), ..Profile::default() };
        let change = model.change(&act, |draft| {
            if is_from_variable {
                draft.remember_admin_variable(&verifier);
            }
            match draft.snapshot.user_by_id(USER_ADMIN) {
                Some(_) => draft.set_verifier(USER_ADMIN, verifier.clone()),
                None => draft.create_user(ADMIN, &profile, true, verifier.clone()).map(drop),
            }
        });
        Ok(change.await?)
    }
}
