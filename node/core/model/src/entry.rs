//! The snapshot's entry types, and the stamps that identify accounts.

use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::record::governed::{CustomRole, Group, Label, Robot, User};
use protocol::record::value::ProjectSettings;
use protocol::{ProjectName, Timestamp};
use sha2::{Digest as _, Sha256};

use crate::id_index::Numbered;
use crate::proxied::ProxySettings;

/// An open project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProjectEntry {
    /// Its name.
    pub name: ProjectName,
    /// The scope of the records of its content.
    pub scope: ScopeId,
    /// The nonce that opens the binding of its name.
    pub nonce: [u8; 16],
    /// Its settings.
    pub settings: ProjectSettings,
    /// Its proxy settings, parsed once; `None` if it is not a proxy project.
    pub proxied: Option<Arc<ProxySettings>>,
}

/// A user.
pub type UserEntry = Arc<NamedValue<User>>;
/// A group.
pub type GroupEntry = Arc<NamedValue<Group>>;
/// A custom role.
pub type RoleEntry = Arc<NamedValue<CustomRole>>;
/// A robot.
pub type RobotEntry = Arc<ScopedValue<NamedValue<Robot>>>;
/// A label.
pub type LabelEntry = ScopedValue<Label>;

/// A value with its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedValue<T> {
    /// The name.
    pub name: Arc<str>,
    /// The current value.
    pub is: T,
}

/// A value that belongs to a project or to the whole mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScopedValue<T> {
    /// The project's scope; `None`: the whole mesh.
    pub scope: Option<ScopeId>,
    /// The value.
    pub is: T,
}

impl NamedValue<User> {
    /// Identifies this account and generation, even if others share its id. Log-ins stay valid while it is unchanged.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        let stamp = stamp(None, &self.name, self.is.created, self.is.generation);
        // Two sites may have set passwords concurrently with the same generation. Log-ins with the losing password end.
        let [a, b, c, d, e, f, g, h, ..] = self.is.verifier.unwrap_or_default();
        stamp ^ u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }
}

impl ScopedValue<NamedValue<Robot>> {
    /// Identifies this robot and generation, even if others share its id.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        stamp(self.scope, &self.is.name, self.is.is.created, self.is.is.generation)
    }
}

fn stamp(scope: Option<ScopeId>, name: &str, created: Timestamp, generation: u64) -> u64 {
    let mut hash = Sha256::new();
    hash.update(generation.to_be_bytes());
    hash.update(created.0.to_be_bytes());
    hash.update(scope.map_or([0; 32], |scope| scope.0));
    hash.update(name);
    let [a, b, c, d, e, f, g, h, ..] = <[u8; 32]>::from(hash.finalize());
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

impl Numbered for ProjectEntry {
    fn id(&self) -> u32 {
        self.settings.id
    }

    fn created(&self) -> Timestamp {
        self.settings.created
    }
}

macro_rules! numbered {
    ($($of:ty),*) => {$(
        impl Numbered for NamedValue<$of> {
            fn id(&self) -> u32 {
                self.is.id
            }

            fn created(&self) -> Timestamp {
                self.is.created
            }
        }
    )*};
}

numbered!(User, Group, CustomRole, Robot);

impl<T> Numbered for ScopedValue<T>
where
    T: Numbered,
{
    fn id(&self) -> u32 {
        self.is.id()
    }

    fn created(&self) -> Timestamp {
        self.is.created()
    }
}
