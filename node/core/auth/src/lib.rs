//! Authentication: turns credentials into a [`Principal`].
//!
//! Authorization is in [`policy`]. A principal exists only as the result of [`Authenticator::authenticate`].
//! Disabling an account or changing its password raises its generation, which every token and cached credential
//! carries, so both become invalid at once.

pub mod authenticator;
mod backoff;
mod checked;
mod delegation;
pub mod external;
pub mod jwt;
pub mod ldap;
mod password;
pub mod policy;
mod queue;
mod scanner_pass;
mod scope;
mod session;
mod token;
pub mod workload;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use protocol::RepositoryName;
use protocol::record::ScopeId;
use protocol::record::governed::KeyAccess;
use site::forward::VouchedPrincipal;
use storage::meta::ActorOrigin;

pub use authenticator::delegated::{SHORTEST_KEY, new_access_key};
pub use authenticator::{
    AuthError, AuthRules, Authenticator, CheckedCaller, IssuedToken, OpenAuth, full_name, robot_secret_kept,
};
pub use password::{WeakPassword, check_rules, may_be_robot_secret};
#[cfg(any(test, feature = "testing"))]
pub use password::{quick_verifier, use_quick_verifiers};
pub use scanner_pass::{ScannerPass, ScannerPasses};
pub use scope::ScopeError;
pub use workload::UnknownIssuerKeys;

/// The name of the built-in administrator.
pub const ADMIN: &str = "admin";

/// A secret as received from a client. Never displayed or logged.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientSecret(String);

impl ClientSecret {
    /// Wraps a secret.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The secret itself: for comparing and hashing only.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for ClientSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[secret]")
    }
}

/// The credentials that a request presents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientCredentials {
    /// No credentials.
    None,
    /// Name and password.
    Basic {
        /// The name.
        name: String,
        /// The password.
        password: ClientSecret,
    },
    /// A token of our own token service.
    Bearer(ClientSecret),
    /// A session of a browser.
    Session(ClientSecret),
    /// The machine's operator, connected through the socket in the data directory, which only they can open.
    LocalOperator,
    /// A principal vouched for by another site that administers the mesh.
    Vouched(VouchedPrincipal),
}

/// An action on a repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RepositoryAction {
    /// Read manifests and blobs, list tags and referrers.
    Pull,
    /// Upload blobs, publish manifests, move tags.
    Push,
    /// Delete tags, manifests and blobs.
    Delete,
}

impl RepositoryAction {
    /// The word used in a token's scope.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pull => "pull",
            Self::Push => "push",
            Self::Delete => "delete",
        }
    }

    /// Parses an action; `None` if it is unknown.
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        [Self::Pull, Self::Push, Self::Delete].into_iter().find(|a| a.as_str() == word)
    }
}

/// A scope that a token is limited to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenScope {
    /// `repository:NAME:ACTIONS`.
    Repository {
        /// The repository.
        name: RepositoryName,
        /// The actions. A token holds only those that its bearer was allowed when it was issued.
        actions: Vec<RepositoryAction>,
    },
    /// `registry:catalog:*`.
    Catalog,
}

/// The kind of a principal. Certificates would be added here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrincipalKind {
    /// A client without credentials.
    Anonymous,
    /// A user, by id.
    User(u32),
    /// A robot account, by id.
    Robot(u32),
    /// The machine's own operator, who may do everything.
    Operator,
}

/// The identity behind an action and how it was authenticated, as a permit proves it and the audit log records it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The name.
    pub name: Arc<str>,
    /// The credential and origin of the request.
    pub via: ActorOrigin,
}

/// An authenticated caller. Created only by [`Authenticator::authenticate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    kind: PrincipalKind,
    name: Arc<str>,
    /// The token's scopes, which limit the account's rights. `None`: no limit.
    scopes: Option<Arc<[TokenScope]>>,
    /// Whether the credential is not one of our tokens, so a retry with a token may help.
    interactive: bool,
    via: ActorOrigin,
    /// The generation of the account when its credentials were checked.
    generation: u64,
    /// The pass of a scanner, which is anonymous otherwise.
    pass: Option<Arc<scanner_pass::Admission>>,
    /// The access key or workload trust that admitted it.
    delegation: Option<delegation::Delegation>,
    /// Whether another authority has issued its token.
    is_from_elsewhere: bool,
    /// Its request is the check before a push, which a password does not show as a token does.
    is_about_to_push: bool,
}

impl Principal {
    /// The principal of a client without credentials.
    #[must_use]
    pub fn anonymous() -> Self {
        Self {
            kind: PrincipalKind::Anonymous,
            name: "anonymous".into(),
            scopes: None,
            interactive: false,
            via: ActorOrigin::default(),
            generation: 0,
            pass: None,
            delegation: None,
            is_from_elsewhere: false,
            is_about_to_push: false,
        }
    }

    /// The kind of principal.
    #[must_use]
    pub const fn kind(&self) -> PrincipalKind {
        self.kind
    }

    /// The name, for audit and ownership of sessions.
    #[must_use]
    pub const fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The principal as an actor.
    #[must_use]
    pub fn actor(&self) -> Actor {
        Actor { name: Arc::clone(&self.name), via: self.via }
    }

    /// The credential and origin of the request.
    #[must_use]
    pub const fn via(&self) -> &ActorOrigin {
        &self.via
    }

    /// Sets the client address.
    #[must_use]
    pub fn from(mut self, address: Option<IpAddr>) -> Self {
        self.via.address = address;
        self
    }

    /// Sets the site that forwarded the request.
    #[must_use]
    pub fn forwarded_by(mut self, site: Option<&protocol::identity::NodeKey>) -> Self {
        self.via.forwarded_by = site.map(protocol::delete_hold::ForwardingSite::of);
        self
    }

    /// Whether the caller is anonymous.
    #[must_use]
    pub const fn is_anonymous(&self) -> bool {
        matches!(self.kind, PrincipalKind::Anonymous)
    }

    /// Whether the credential is the account's own (password, socket), not a token limited to scopes.
    #[must_use]
    pub const fn is_interactive(&self) -> bool {
        self.interactive
    }

    /// Whether another authority has issued its token, which shows that the client's connections reach several.
    #[must_use]
    pub const fn has_token_of_other_site(&self) -> bool {
        self.is_from_elsewhere
    }

    /// Records that its request is the check before a push, and that it may push.
    pub const fn declare_push(&mut self) {
        self.is_about_to_push = true;
    }

    /// Whether its request belongs to a push to this repository, as its token or [`Principal::declare_push`] says.
    #[must_use]
    pub fn is_pushing(&self, repository: &RepositoryName) -> bool {
        self.is_about_to_push || self.scopes.is_some() && self.scope_allows(RepositoryAction::Push, repository)
    }

    /// Whether the credential's scopes allow this action on this repository.
    #[must_use]
    pub fn scope_allows(&self, action: RepositoryAction, repository: &RepositoryName) -> bool {
        self.scopes.as_ref().is_none_or(|scopes| {
            scopes.iter().any(|scope| match scope {
                TokenScope::Repository { name, actions } => name == repository && actions.contains(&action),
                TokenScope::Catalog => false,
            })
        })
    }

    /// Whether it is a scanner with a pass to pull from this repository of the project with this scope.
    #[must_use]
    pub fn scans(&self, project: ScopeId, repository: &RepositoryName) -> bool {
        self.pass.as_ref().is_some_and(|pass| pass.project == project && pass.repository == *repository)
    }

    /// Whether the credential's scopes cover this repository, with any actions.
    #[must_use]
    pub fn scope_names(&self, repository: &RepositoryName) -> bool {
        let names = |scope: &TokenScope| matches!(scope, TokenScope::Repository { name, .. } if name == repository);
        self.scopes.as_ref().is_none_or(|scopes| scopes.iter().any(names))
    }

    /// Whether the credential's scopes allow reading the catalog.
    #[must_use]
    pub fn scope_allows_catalog(&self) -> bool {
        !self.is_limited_to_projects()
            && self.scopes.as_ref().is_none_or(|scopes| scopes.contains(&TokenScope::Catalog))
    }

    /// Whether the credential allows administration. Tokens and keys for registry clients never do.
    #[must_use]
    pub fn scope_allows_administration(&self) -> bool {
        self.scopes.is_none() && self.key_access().is_none_or(|access| access >= KeyAccess::Api)
    }

    /// The account's generation when its credentials were checked.
    pub(crate) const fn account_stamp(&self) -> u64 {
        self.generation
    }
}
