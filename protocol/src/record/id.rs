//! Hash-based identifiers, and the positions of records.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ProjectName;
use crate::identity::NodeKey;

macro_rules! hash_name {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub [u8; 32]);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(blake3::Hash::from_bytes(self.0).to_hex().as_str())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:.8}", blake3::Hash::from_bytes(self.0).to_hex().as_str())
            }
        }
    };
}

hash_name! {
    /// The id of a record: the hash of its header, without the signature.
    RecordId
}

hash_name! {
    /// The hash of a record's value.
    ValueHash
}

hash_name! {
    /// A mesh: the hash of its root key.
    MeshId
}

hash_name! {
    /// The unit of reconciliation, grants and visibility: the trust of a mesh, its mesh-wide settings, or one project.
    ScopeId
}

/// The error for a string that is not a record id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a record is named by 64 hexadecimal digits")]
pub struct NotARecordId;

impl FromStr for RecordId {
    type Err = NotARecordId;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // Accept only the displayed form, so that a record has one id string.
        let is_ours = |hash: &blake3::Hash| hash.to_hex().as_str() == text;
        blake3::Hash::from_hex(text).ok().filter(is_ours).map(|hash| Self(*hash.as_bytes())).ok_or(NotARecordId)
    }
}

impl RecordId {
    /// The null id, which a root uses as its grant.
    pub const NONE: Self = Self([0; 32]);

    /// The id of the record with this encoded header.
    #[must_use]
    pub fn of(header: &[u8]) -> Self {
        Self(hash("portolan record header 1", &[header]))
    }
}

impl ValueHash {
    /// The hash of these bytes as a value.
    #[must_use]
    pub fn of(value: &[u8]) -> Self {
        Self(hash("portolan record value 1", &[value]))
    }
}

impl MeshId {
    /// The mesh of a root.
    #[must_use]
    pub fn of(root: &NodeKey) -> Self {
        Self(hash("portolan mesh 1", &[&root.0]))
    }
}

impl ScopeId {
    /// The scope of grants and revocations. Every site holds it and reconciles it first.
    #[must_use]
    pub fn trust(mesh: &MeshId) -> Self {
        Self(hash("portolan scope trust 1", &[&mesh.0]))
    }

    /// The scope of settings that concern every site.
    #[must_use]
    pub fn mesh_wide(mesh: &MeshId) -> Self {
        Self(hash("portolan scope mesh-wide 1", &[&mesh.0]))
    }

    /// The scope of personal data that only some sites receive. It belongs to no project, so only a site whose grant
    /// covers everything may hold it.
    #[must_use]
    pub fn personal(mesh: &MeshId) -> Self {
        Self(hash("portolan scope personal 1", &[&mesh.0]))
    }

    /// The scope of one incarnation of a project. It commits to the name: presenting the nonce proves which project it
    /// is, and nobody can open one project's scope under another's name, whatever their rights there. The nonce is
    /// random, so the id reveals nothing to sites that do not hold the project.
    #[must_use]
    pub fn project(mesh: &MeshId, name: &ProjectName, nonce: &[u8; 16]) -> Self {
        Self(hash("portolan scope project 1", &[&mesh.0, nonce, name.as_str().as_bytes()]))
    }
}

/// An epoch of a node's record counter: a random number drawn whenever the node may have lost track of its own writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

/// The position of a record among those of its author.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Position {
    /// The incarnation of the author's counter.
    pub incarnation: Incarnation,
    /// The sequence number in it, from 1.
    pub seq: u64,
}

fn hash(context: &'static str, parts: &[&[u8]]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key(context);
    for part in parts {
        hasher.update(part);
    }
    *hasher.finalize().as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_binds_mesh_name_and_nonce() {
        let (mesh, other) = (MeshId([1; 32]), MeshId([2; 32]));
        let name = |text: &str| text.parse::<ProjectName>().unwrap();
        let scope = ScopeId::project(&mesh, &name("library"), &[3; 16]);
        assert_ne!(scope, ScopeId::project(&other, &name("library"), &[3; 16]));
        assert_ne!(scope, ScopeId::project(&mesh, &name("librar"), &[3; 16]));
        assert_ne!(scope, ScopeId::project(&mesh, &name("library"), &[4; 16]));
        assert_ne!(ScopeId::trust(&mesh), ScopeId::mesh_wide(&mesh));
        assert_ne!(ScopeId::personal(&mesh), ScopeId::mesh_wide(&mesh));
    }
}
