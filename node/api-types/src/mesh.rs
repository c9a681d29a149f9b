//! Objects of the part of the interface that is our own: roles, grants per repository, groups kept here, explanations.

use serde::{Deserialize, Serialize};

use super::users::PermissionPair;
use super::{Ignored, Time};
use crate::JsonSchema;

/// A role of the installation's own, or one that is built in.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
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

/// A role of a user or group in some repositories of a project, in addition to its role in the project.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    pub id: i64,
    /// A pattern over the repository's name without the project.
    pub repository: String,
    pub entity_type: String,
    pub entity_id: i64,
    pub entity_name: String,
    pub role_id: i64,
    pub role_name: String,
    /// The permissions of the role. Only those on repositories apply.
    pub permissions: Vec<PermissionPair>,
    pub creation_time: Time,
}

/// A repository grant to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GrantReq {
    /// A pattern over the repository's name without the project.
    pub repository: String,
    /// `u` for a user, `g` for a group.
    pub entity_type: String,
    pub entity_name: String,
    pub role_id: i64,
}

/// The user names of a local group's members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupMembers {
    pub usernames: Vec<String>,
    /// Those whom the group's source puts in it. A request can't change them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from_source: Vec<String>,
}

/// The result of restoring a deleted project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Undeleted {
    /// Manifests that are served again.
    pub manifests: i64,
    /// Manifests whose data this site does not store. They must be pushed again, unless another site has them.
    pub lost: i64,
    /// Those of `lost` that another site may store.
    #[serde(default)]
    pub not_here: i64,
}

/// The explanation of an access decision.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Why {
    pub principal: String,
    pub action: String,
    pub image: String,
    pub allowed: bool,
    /// The rules checked, in order. The last one decided.
    pub steps: Vec<WhyStep>,
    /// The error that the request would get although the account has the right.
    pub refusal: Option<WhyRefusal>,
    /// Whether only the rights were checked, because the caller may not learn about the repository's content.
    #[serde(default)]
    pub rights_only: bool,
}

/// The error of a request that was only rehearsed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WhyRefusal {
    /// The HTTP status.
    pub status: u16,
    pub code: String,
    pub message: String,
}

/// One rule and its outcome.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WhyStep {
    pub rule: String,
    pub outcome: String,
}
