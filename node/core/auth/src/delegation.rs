//! Credentials that stand in for an account and can end before it does: access keys and the tokens of workloads.

use std::sync::Arc;

use model::ModelSnapshot;
use protocol::Timestamp;
use protocol::record::ScopeId;
use protocol::record::governed::{AccessKey, KeyAccess};

use crate::{Principal, PrincipalKind, RepositoryAction};

/// The credential that authenticated a principal, if not the account's own secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Delegation {
    /// An access key of the user, with its ID.
    Key(u32, Arc<AccessKey>),
    /// A workload trust: its id, and the time of its last change.
    Workload(u32, Timestamp),
}

impl Delegation {
    /// Returns its identifier in a registry token.
    pub(super) fn mark(&self) -> String {
        match self {
            Self::Key(id, key) => format!("{id}.{}", key.created.0),
            Self::Workload(id, updated) => format!("{id}.{}", updated.0),
        }
    }

    /// The delegation of an account that a mark names, unless it has ended or changed.
    pub(super) fn find(snapshot: &ModelSnapshot, account: PrincipalKind, mark: &str, now: Timestamp) -> Option<Self> {
        let id = mark.split_once('.')?.0.parse().ok()?;
        let found = match account {
            PrincipalKind::User(user) => {
                let user = snapshot.user_by_id(user).filter(|user| snapshot.is_confirmed(user, now))?;
                let key = snapshot.access_key(user, id).filter(|key| key.expires > now)?;
                Self::Key(id, Arc::clone(key))
            }
            PrincipalKind::Robot(_) => {
                Self::Workload(id, snapshot.workload_trust(id).filter(|trust| !trust.disabled)?.updated)
            }
            PrincipalKind::Anonymous | PrincipalKind::Operator => return None,
        };
        (found.mark() == mark).then_some(found)
    }
}

impl Principal {
    fn key(&self) -> Option<&AccessKey> {
        match self.delegation.as_ref()? {
            Delegation::Key(_, key) => Some(key),
            Delegation::Workload(..) => None,
        }
    }

    /// The maximum access of its access key; `None` if it presented none.
    #[must_use]
    pub fn key_access(&self) -> Option<KeyAccess> {
        self.key().map(|key| key.access)
    }

    /// Whether its access key, if it presented one, allows an action in the project with this scope.
    pub(crate) fn key_allows(&self, action: RepositoryAction, project: impl FnOnce() -> Option<ScopeId>) -> bool {
        let needed = match action {
            RepositoryAction::Pull => KeyAccess::Pull,
            RepositoryAction::Push => KeyAccess::Push,
            RepositoryAction::Delete => KeyAccess::Delete,
        };
        self.key().is_none_or(|key| {
            key.access >= needed
                && (key.projects.is_empty() || project().is_some_and(|scope| key.projects.contains(&scope)))
        })
    }

    /// Whether it presented a key that is limited to some projects.
    pub(super) fn is_limited_to_projects(&self) -> bool {
        self.key().is_some_and(|key| !key.projects.is_empty())
    }
}
