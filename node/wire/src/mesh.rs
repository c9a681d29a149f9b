//! Objects of the part of the interface that is our own: roles, grants per repository, groups kept here, explanations.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::people::PermissionPair;
use super::{Ignored, Time};

/// A role of the installation's own, or one that is built in.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Role {
    pub id: i64,
    pub name: String,
    pub description: String,
    /// Whether it can't be changed.
    pub built_in: bool,
    pub permissions: Vec<PermissionPair>,
    pub creation_time: Time,
    pub update_time: Time,
}

/// A role to make or to change.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RoleReq {
    pub id: Option<Ignored>,
    pub name: Option<String>,
    pub description: Option<String>,
    pub built_in: Option<Ignored>,
    pub permissions: Option<Vec<PairReq>>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// One thing a role allows.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PairReq {
    pub resource: String,
    pub action: String,
}

/// A role of one account or group in some repositories of a project, beside its role there.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Grant {
    pub id: i64,
    /// A pattern over the repository's name without the project.
    pub repository: String,
    pub entity_type: String,
    pub entity_id: i64,
    pub entity_name: String,
    pub role_id: i64,
    pub role_name: String,
    /// What the role allows; of it, what is about repositories counts.
    pub permissions: Vec<PermissionPair>,
    pub creation_time: Time,
}

/// Such a role, to give.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrantReq {
    /// A pattern over the repository's name without the project.
    pub repository: String,
    /// `u` for a user, `g` for a group.
    pub entity_type: String,
    pub entity_name: String,
    pub role_id: i64,
}

/// The accounts in a group that is kept here, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupMembers {
    pub usernames: Vec<String>,
}

/// What came back with a project that was deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Undeleted {
    /// Manifests that are served again.
    pub manifests: i64,
    /// Manifests whose bytes are not kept any more: they are served when they are pushed again.
    pub lost: i64,
}

/// Why someone may or may not do something.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Why {
    pub principal: String,
    pub action: String,
    pub image: String,
    pub allowed: bool,
    /// What was looked at, in its order; the last one decided.
    pub steps: Vec<WhyStep>,
}

/// One thing that was looked at.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct WhyStep {
    pub rule: String,
    pub outcome: String,
}
