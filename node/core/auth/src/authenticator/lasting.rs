//! Revalidation of credentials during long-lived responses, such as event streams.

use super::{Authenticator, carried};
use crate::{ClientCredentials, ClientSecret, Principal};

/// A caller who was authenticated, without its password.
#[derive(Debug)]
pub struct CheckedCaller {
    principal: Principal,
    session: Option<ClientSecret>,
}

impl CheckedCaller {
    /// The principal that was made of these credentials.
    #[must_use]
    pub fn new(principal: &Principal, credentials: Option<&ClientCredentials>) -> Self {
        let session = match credentials {
            Some(ClientCredentials::Session(cookie)) if !principal.is_anonymous() => {
                Some(carried::session_name(cookie))
            }
            Some(_) | None => None,
        };
        Self { principal: principal.clone(), session }
    }
}

impl Authenticator {
    /// Whether the account is unchanged and its session still open. This check does not keep a session alive.
    #[must_use]
    pub fn still_holds(&self, caller: &CheckedCaller) -> bool {
        let is_open = |name| self.sessions.is_open(name, self.session_timeout(), self.session_time());
        self.is_unchanged(&caller.principal) && caller.session.as_ref().is_none_or(is_open)
    }
}
