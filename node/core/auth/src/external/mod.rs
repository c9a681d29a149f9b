//! Log-ins of users from identity sources.
//!
//! Only an authority writes a source's data about a user. Another site never reports a result, because a stolen site
//! could invent one: it sends the [`Evidence`], and the authority checks that with the source itself. State: the
//! reachability of this node's directories, in memory.

mod by_directory;
mod contact;
mod late_checks;
mod refresh;
mod requests;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::os::Network;
use model::{ExternalUser, ModelError, UserEntry};
use protocol::record::governed::{SourceId, SourceRefusal};
use serde::{Deserialize, Serialize};
use site::Site;

use crate::{AuthError, Authenticator, ClientSecret};

pub use contact::DirectoryContact;
pub use refresh::RefreshOutcome;

/// The time a log-in waits for a directory before falling back to the stored password.
pub const DIRECTORY_PATIENCE: Duration = Duration::from_secs(2);
/// The time a log-in with any other password waits for a directory.
pub const DIRECTORY_LIMIT: Duration = Duration::from_secs(10);

/// A user's credentials, in a form that an authority can check with the source. New variants go at the end.
#[derive(Clone, Serialize, Deserialize)]
pub enum Evidence {
    /// A name and a password for an LDAP directory.
    Password {
        /// The directory; `None`: the first that knows the name.
        directory: Option<u32>,
        /// The log-in name in the directory.
        login: String,
        /// The password.
        password: String,
    },
}

impl std::fmt::Debug for Evidence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[evidence]")
    }
}

/// The reason that a log-in at a source failed. The texts are for logs and administrators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LoginFailure {
    /// The log-in was rejected.
    #[error("{0}")]
    Refused(String),
    /// There was no response. Another authority may get one.
    #[error("{0}")]
    Unavailable(String),
}

impl From<ModelError> for LoginFailure {
    fn from(error: ModelError) -> Self {
        if matches!(error, ModelError::NotHere | ModelError::Contended | ModelError::Meta(_)) {
            Self::Unavailable(error.to_string())
        } else {
            Self::Refused(error.to_string())
        }
    }
}

impl From<AuthError> for LoginFailure {
    fn from(error: AuthError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl From<crate::ldap::LdapFailure> for LoginFailure {
    fn from(failure: crate::ldap::LdapFailure) -> Self {
        Self::Unavailable(failure.0)
    }
}

/// An authenticator's access to authorities and sources.
#[derive(Debug)]
pub(super) struct ExternalReach {
    site: Arc<Site>,
    network: Arc<dyn Network>,
    contacts: contact::Contacts,
    late_checks: late_checks::LateChecks,
}

impl Authenticator {
    /// Enables log-ins through identity sources. Without this, only their users' stored passwords are accepted.
    #[must_use]
    pub fn reaching(mut self, site: Arc<Site>, network: Arc<dyn Network>) -> Self {
        let (contacts, late_checks) = Default::default();
        self.outside = Some(Arc::new(ExternalReach { site, network, contacts, late_checks }));
        self
    }

    fn reach(&self) -> Result<&Arc<ExternalReach>, LoginFailure> {
        self.outside.as_ref().ok_or_else(|| LoginFailure::Unavailable("this node reaches no identity source".into()))
    }

    /// Checks evidence with its source, and writes the result. Runs only at an authority.
    async fn check_evidence(
        &self,
        evidence: &Evidence,
        tenant: Option<IpAddr>,
        limit: Duration,
    ) -> Result<UserEntry, LoginFailure> {
        let Evidence::Password { directory: model, login, password } = evidence;
        self.check_with_directory(*model, login, &ClientSecret::new(password), tenant, limit).await
    }

    /// Creates or updates the account of a user whom their source accepts now.
    ///
    /// # Errors
    /// [`LoginFailure::Unavailable`] at a site that is not an authority.
    pub async fn confirm_user(&self, user: &ExternalUser) -> Result<UserEntry, LoginFailure> {
        self.confirm_with(user, None).await
    }

    async fn confirm_with(&self, person: &ExternalUser, verifier: Option<&[u8]>) -> Result<UserEntry, LoginFailure> {
        let (model, act) = (&self.parts.model, self.source_act(person.source));
        let name = model.change(&act, |draft| draft.confirm_user(person, verifier)).await?;
        let user = model.read(|snapshot| snapshot.user(&name).cloned());
        user.ok_or_else(|| LoginFailure::Refused(format!("the account {name} was deleted")))
    }

    /// Ends the log-ins of a user whom their source refuses, at every site. Does nothing if they have no account.
    ///
    /// # Errors
    /// [`LoginFailure::Unavailable`] at a site that is not an authority.
    pub async fn refuse_user(&self, source: SourceId, subject: &str, why: SourceRefusal) -> Result<(), LoginFailure> {
        let act = self.source_act(source);
        let refuse = self.parts.model.change(&act, |draft| {
            if let Some(user) = draft.snapshot.user_of(source, subject) {
                draft.refuse_user(user, why);
            }
            Ok(())
        });
        refuse.await
    }

    /// This node's site, once it is known.
    pub(super) fn site(&self) -> Option<&Site> {
        self.outside.as_ref().map(|reach| &*reach.site)
    }

    fn source_act(&self, source: SourceId) -> storage::meta::AuditContext {
        self.parts.model.source_act(source)
    }
}

/// Returns the text of a refusal, phrased to follow a user's name.
#[must_use]
pub const fn refusal_words(why: SourceRefusal) -> &'static str {
    match why {
        SourceRefusal::Gone => "is no longer found",
        SourceRefusal::Disabled => "is disabled",
        SourceRefusal::Locked => "is locked",
        SourceRefusal::Expired => "has expired",
        SourceRefusal::SessionEnded => "has to log in again",
    }
}
