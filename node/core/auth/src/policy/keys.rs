//! The permit to create access keys.

use model::{ModelError, ModelSnapshot, USER_ADMIN};
use protocol::record::governed::KeyAccess;
use storage::meta::Credential;

use super::{AccessDenial, Authorizer};
use crate::{Actor, Principal, PrincipalKind};

/// Proof that someone may create an access key for one account.
#[derive(Debug)]
pub struct KeyPermit {
    actor: Actor,
    user: u32,
    /// The account as it was when the permit was made.
    stamp: u64,
}

impl KeyPermit {
    /// The holder.
    #[must_use]
    pub const fn actor(&self) -> &Actor {
        &self.actor
    }

    /// The id of the account, unless its log-ins were ended since: a key must not outlive the password used to request
    /// it.
    pub fn owner(&self, snapshot: &ModelSnapshot) -> Result<u32, ModelError> {
        let user = snapshot.user_by_id(self.user).filter(|user| user.stamp() == self.stamp);
        user.map(|user| user.is.id).ok_or_else(|| ModelError::Refused("the account has changed: log in again".into()))
    }
}

impl Authorizer {
    /// Issues a permit to create keys for the account `user`. Only its owner gets it, and not with a key that they
    /// created: otherwise a key could renew itself. Another site's assertion does not say which credential was
    /// presented there, so it is not enough either.
    ///
    /// # Errors
    /// [`AccessDenial`], the same whether the account exists or not.
    pub fn permit_keys(&self, principal: &Principal, user: u32) -> Result<KeyPermit, AccessDenial> {
        if principal.is_anonymous() || !principal.scope_allows_administration() {
            return Err(AccessDenial::Challenge);
        }
        let stamp = match principal.kind() {
            PrincipalKind::User(id) if id == user => Some(principal.account_stamp()),
            PrincipalKind::Operator if user == USER_ADMIN => {
                self.model.read(|snapshot| Some(snapshot.user_by_id(user)?.stamp()))
            }
            PrincipalKind::User(_) | PrincipalKind::Operator | PrincipalKind::Robot(_) | PrincipalKind::Anonymous => {
                None
            }
        };
        let is_in_person = principal.via().credential != Credential::Site
            && principal.key_access().is_none_or(|access| access == KeyAccess::Session);
        let stamp = stamp.filter(|_| is_in_person).ok_or(AccessDenial::Forbidden)?;
        Ok(KeyPermit { actor: principal.actor(), user, stamp })
    }
}
