//! The settings that decide who gets in, and who may pull or change what.
//!
//! Harbor's routes refuse a misspelling of one of them, and `export` writes them even when they have their defaults.

/// The settings of any project, by their names in the API.
pub const OF_PROJECTS: [&str; 7] = [
    "public",
    "enable_content_trust",
    "enable_content_trust_cosign",
    "prevent_vul",
    "severity",
    "reuse_sys_cve_allowlist",
    "cve_allowlist",
];

/// The further settings of a proxy project.
pub const OF_PROXIES: [&str; 3] = ["proxy_cache_filter_pattern", "proxy_cache_filter_kind", "proxy_cache_deny_pattern"];

/// The settings of the mesh.
pub const OF_THE_MESH: [&str; 7] = [
    "auth_mode",
    "login_offline_seconds",
    "project_creation_restriction",
    "read_only",
    "self_registration",
    "session_timeout",
    "webhook_allowed_networks",
];
