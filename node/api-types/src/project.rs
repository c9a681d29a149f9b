//! Projects, their metadata and their members, on the wire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Ignored, Time};
use crate::JsonSchema;

/// A project.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Project {
    pub project_id: i64,
    pub owner_id: i64,
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registry_id: Option<i64>,
    /// Portolan only: the names of the project's upstreams, in the order in which they are tried.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub registries: Vec<String>,
    /// Portolan only: the URL of the first upstream, if anyone may pull its content through the project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror_of: Option<String>,
    /// Portolan only: true if such a project enforces a gate, so that runtimes must not fall back to the upstream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gated: Option<bool>,
    pub creation_time: Time,
    pub update_time: Time,
    pub deleted: bool,
    pub owner_name: String,
    pub togglable: bool,
    pub current_user_role_id: i64,
    pub current_user_role_ids: Vec<i64>,
    pub repo_count: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<ProjectMetadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cve_allowlist: Option<CveAllowlist>,
}

/// A project to create or change. Read-only fields are accepted and ignored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ProjectReq {
    pub project_name: Option<String>,
    pub public: Option<bool>,
    pub metadata: Option<ProjectMetadata>,
    pub cve_allowlist: Option<CveAllowlist>,
    pub storage_limit: Option<i64>,
    pub registry_id: Option<i64>,
    pub registries: Option<Vec<String>>,
    pub mirror_of: Option<Ignored>,
    pub gated: Option<Ignored>,
    pub project_id: Option<Ignored>,
    pub owner_id: Option<Ignored>,
    pub name: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
    pub deleted: Option<Ignored>,
    pub owner_name: Option<Ignored>,
    pub togglable: Option<Ignored>,
    pub current_user_role_id: Option<Ignored>,
    pub current_user_role_ids: Option<Ignored>,
    pub repo_count: Option<Ignored>,
    pub chart_count: Option<Ignored>,
    pub count_limit: Option<Ignored>,
}

/// The settings of a project. Booleans and numbers are sent as strings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ProjectMetadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enable_content_trust: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enable_content_trust_cosign: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prevent_vul: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub severity: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auto_scan: Option<String>,
    /// Whether a site serves a tag's last whole version while the newest can't be fetched. Default: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag_fallback: Option<String>,
    /// Whether a site fetches the layers that a client's pull left out. Default: true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete_pulls: Option<String>,
    /// Whether verdicts are also published as signed attestations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publish_verdicts: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auto_sbom_generation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reuse_sys_cve_allowlist: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_speed_kb: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_upstream_conn: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_local_on_not_found: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_referrer_api: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_filter_pattern: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_filter_kind: Option<String>,
    /// Portolan only: repositories that are never fetched from the upstream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_deny_pattern: Option<String>,
    /// Portolan only: when to check the upstream for a changed tag: `upstream-first`, `ttl=10m`, `local-first` or
    /// `pinned`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_freshness: Option<String>,
    /// Portolan only: tags that are assumed never to change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_immutable_tags: Option<String>,
    /// Portolan only: the platforms to prefetch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_platforms: Option<String>,
    /// Portolan only: images that are never evicted from the cache.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_pins: Option<String>,
    /// Portolan only: `true` if the mirror path of a runtime names this project, as with containerd's `override_path`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_in_path: Option<String>,
    /// Portolan only: the size limit of the cache.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_cache_bytes: Option<String>,
    /// Portolan only: whether an index is accepted even if some of its manifests are missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sparse: Option<String>,
    /// Portolan only: the only site that commits tags. It can be set after the project is created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag_home: Option<String>,
    /// Portolan only: when retention runs: `off`, `hourly`, `daily`, `weekly`, or cron fields in UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_schedule: Option<String>,
    /// Portolan only: sites whose silence does not stop retention: names or `LABEL=VALUE`, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_without_sites: Option<String>,
    /// Portolan only: the number of sites, 1 to 8, that must store an image before its push is acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push_copies: Option<String>,
    /// Portolan only: the number of regions, 1 to 8, in which an image must be stored before its push is acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push_regions: Option<String>,
}

/// The number of repositories and members of a project, and its quota.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectSummary {
    pub repo_count: i64,
    pub project_admin_count: i64,
    pub maintainer_count: i64,
    pub developer_count: i64,
    pub guest_count: i64,
    pub limited_guest_count: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<ProjectSummaryQuota>,
}

/// The storage limit and usage of a project.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectSummaryQuota {
    pub hard: BTreeMap<String, i64>,
    pub used: BTreeMap<String, i64>,
}

/// Whether a project can be deleted, and why not.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectDeletable {
    pub deletable: bool,
    pub message: String,
}

/// Vulnerabilities to ignore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CveAllowlist {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project_id: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<Vec<CveAllowlistItem>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creation_time: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update_time: Option<Time>,
}

/// A vulnerability to ignore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CveAllowlistItem {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cve_id: Option<String>,
}

/// A member to add: a user or a group, and a role.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ProjectMember {
    pub role_id: Option<i64>,
    pub member_user: Option<MemberUser>,
    pub member_group: Option<MemberGroup>,
    pub id: Option<Ignored>,
}

/// A user, by ID or name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MemberUser {
    pub user_id: Option<i64>,
    pub username: Option<String>,
}

/// A group, by ID, by name and type, or by LDAP DN.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MemberGroup {
    pub id: Option<i64>,
    pub group_name: Option<String>,
    pub group_type: Option<i64>,
    pub ldap_group_dn: Option<String>,
}

/// The role a member gets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RoleRequest {
    pub role_id: Option<i64>,
    pub id: Option<Ignored>,
    pub member_group: Option<Ignored>,
    pub member_user: Option<Ignored>,
    pub project_id: Option<Ignored>,
    pub entity_id: Option<Ignored>,
    pub entity_name: Option<Ignored>,
    pub entity_type: Option<Ignored>,
    pub role_name: Option<Ignored>,
}

/// A member of a project.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectMemberEntity {
    pub id: i64,
    pub project_id: i64,
    pub entity_name: String,
    pub role_name: String,
    pub role_id: i64,
    pub entity_id: i64,
    pub entity_type: String,
}
