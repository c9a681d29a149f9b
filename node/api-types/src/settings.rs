//! The settings of the whole installation. Only the items here exist.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::JsonSchema;

/// Settings that version 0.2 showed as not editable. They can be set, and show as editable from then on.
pub const FIXED_IN_0_2: &[&str] = &[
    "audit_log_forward_endpoint",
    "auth_mode",
    "ldap_base_dn",
    "ldap_filter",
    "ldap_group_admin_dn",
    "ldap_group_attach_parallel",
    "ldap_group_attribute_name",
    "ldap_group_base_dn",
    "ldap_group_membership_attribute",
    "ldap_group_search_filter",
    "ldap_group_search_scope",
    "ldap_scope",
    "ldap_search_dn",
    "ldap_timeout",
    "ldap_uid",
    "ldap_url",
    "ldap_verify_cert",
    "notification_enable",
    "oidc_admin_group",
    "oidc_auto_onboard",
    "oidc_client_id",
    "oidc_endpoint",
    "oidc_extra_redirect_parms",
    "oidc_group_filter",
    "oidc_groups_claim",
    "oidc_logout",
    "oidc_name",
    "oidc_scope",
    "oidc_user_claim",
    "oidc_verify_cert",
    "primary_auth_mode",
    "scanner_skip_update_pulltime",
    "token_expiration",
];

/// A setting: its value, and whether the API can change it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Item<T> {
    pub value: T,
    pub editable: bool,
}

/// A change of the setting `site_configuration`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfigureSitesReq {
    /// A site's name or a selector.
    pub sites: String,
    /// By configuration key. Null removes the entry of this selector.
    pub values: BTreeMap<String, Option<String>>,
}

/// The sites that a selector matches now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConfiguredSites {
    pub sites: Vec<String>,
    /// Always empty: every site that can connect applies the values.
    pub too_old: Vec<String>,
}

/// All settings by name.
pub type InternalConfig = BTreeMap<String, Item<Value>>;

/// Settings to change. Absent settings keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Configurations {
    pub auth_mode: Option<String>,
    pub ldap_base_dn: Option<String>,
    pub ldap_filter: Option<String>,
    pub ldap_group_admin_dn: Option<String>,
    pub ldap_group_attach_parallel: Option<bool>,
    pub ldap_group_attribute_name: Option<String>,
    pub ldap_group_base_dn: Option<String>,
    pub ldap_group_membership_attribute: Option<String>,
    pub ldap_group_search_filter: Option<String>,
    pub ldap_group_search_scope: Option<i64>,
    pub ldap_scope: Option<i64>,
    pub ldap_search_dn: Option<String>,
    pub ldap_search_password: Option<super::Hidden>,
    pub ldap_timeout: Option<i64>,
    pub ldap_uid: Option<String>,
    pub ldap_url: Option<String>,
    pub ldap_verify_cert: Option<bool>,
    pub login_offline_seconds: Option<i64>,
    pub primary_auth_mode: Option<bool>,
    pub project_creation_restriction: Option<String>,
    pub project_defaults: Option<String>,
    pub read_only: Option<bool>,
    pub replication_grace_seconds: Option<i64>,
    pub retention_schedule: Option<String>,
    pub retention_without_sites: Option<String>,
    pub self_registration: Option<bool>,
    pub token_expiration: Option<i64>,
    pub robot_token_duration: Option<i64>,
    pub robot_name_prefix: Option<String>,
    pub notification_enable: Option<bool>,
    pub quota_per_project_enable: Option<bool>,
    pub storage_per_project: Option<i64>,
    pub audit_log_forward_endpoint: Option<String>,
    pub skip_audit_log_database: Option<bool>,
    pub session_timeout: Option<i64>,
    /// Configuration keys for sites: entries `SELECTOR KEY=VALUE`, separated by `;` or lines. A later entry wins.
    pub site_configuration: Option<String>,
    pub scanner_database: Option<String>,
    pub scanner_java_database: Option<String>,
    pub scanner_skip_update_pulltime: Option<bool>,
    pub banner_message: Option<String>,
    pub disabled_audit_log_event_types: Option<String>,
    pub webhook_allowed_networks: Option<String>,
    pub oidc_admin_group: Option<String>,
    /// Kept for Harbor's clients. Accounts are always created at the first log-in.
    pub oidc_auto_onboard: Option<bool>,
    pub oidc_client_id: Option<String>,
    pub oidc_endpoint: Option<String>,
    pub oidc_extra_redirect_parms: Option<String>,
    pub oidc_group_filter: Option<String>,
    pub oidc_groups_claim: Option<String>,
    pub oidc_logout: Option<bool>,
    pub oidc_name: Option<String>,
    pub oidc_scope: Option<String>,
    pub oidc_user_claim: Option<String>,
    pub oidc_verify_cert: Option<bool>,
    /// Kept at the authority that receives it, and never shown.
    pub oidc_client_secret: Option<crate::Hidden>,
}

/// The current settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConfigurationsResponse {
    pub audit_log_forward_endpoint: Item<String>,
    pub auth_mode: Item<String>,
    pub banner_message: Item<String>,
    pub disabled_audit_log_event_types: Item<String>,
    pub http_authproxy_admin_groups: Item<String>,
    pub http_authproxy_admin_usernames: Item<String>,
    pub http_authproxy_endpoint: Item<String>,
    pub http_authproxy_server_certificate: Item<String>,
    pub http_authproxy_skip_search: Item<bool>,
    pub http_authproxy_tokenreview_endpoint: Item<String>,
    pub http_authproxy_verify_cert: Item<bool>,
    pub ldap_base_dn: Item<String>,
    pub ldap_filter: Item<String>,
    pub ldap_group_admin_dn: Item<String>,
    pub ldap_group_attach_parallel: Item<bool>,
    pub ldap_group_attribute_name: Item<String>,
    pub ldap_group_base_dn: Item<String>,
    pub ldap_group_membership_attribute: Item<String>,
    pub ldap_group_search_filter: Item<String>,
    pub ldap_group_search_scope: Item<i64>,
    pub ldap_scope: Item<i64>,
    pub ldap_search_dn: Item<String>,
    pub ldap_timeout: Item<i64>,
    pub ldap_uid: Item<String>,
    pub ldap_url: Item<String>,
    pub ldap_verify_cert: Item<bool>,
    pub login_offline_seconds: Item<i64>,
    pub notification_enable: Item<bool>,
    pub oidc_admin_group: Item<String>,
    pub oidc_auto_onboard: Item<bool>,
    pub oidc_client_id: Item<String>,
    pub oidc_endpoint: Item<String>,
    pub oidc_extra_redirect_parms: Item<String>,
    pub oidc_group_filter: Item<String>,
    pub oidc_groups_claim: Item<String>,
    pub oidc_logout: Item<bool>,
    pub oidc_name: Item<String>,
    pub oidc_scope: Item<String>,
    pub oidc_user_claim: Item<String>,
    pub oidc_verify_cert: Item<bool>,
    pub primary_auth_mode: Item<bool>,
    pub project_creation_restriction: Item<String>,
    pub project_defaults: Item<String>,
    pub quota_per_project_enable: Item<bool>,
    pub read_only: Item<bool>,
    pub replication_grace_seconds: Item<i64>,
    pub retention_schedule: Item<String>,
    pub retention_without_sites: Item<String>,
    pub robot_name_prefix: Item<String>,
    pub robot_token_duration: Item<i64>,
    pub scanner_database: Item<String>,
    pub scanner_java_database: Item<String>,
    pub scanner_skip_update_pulltime: Item<bool>,
    pub self_registration: Item<bool>,
    pub session_timeout: Item<i64>,
    #[serde(default)]
    pub site_configuration: Item<String>,
    pub skip_audit_log_database: Item<bool>,
    pub storage_per_project: Item<i64>,
    pub token_expiration: Item<i64>,
    pub uaa_client_id: Item<String>,
    pub uaa_endpoint: Item<String>,
    pub uaa_verify_cert: Item<bool>,
    pub webhook_allowed_networks: Item<String>,
}
