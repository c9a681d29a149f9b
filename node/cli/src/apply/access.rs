//! The fields that an export has even when they have their defaults, so that a check for drift sees them change. Pure.

use model::LOCAL_SOURCE;
use protocol::record::RecordKind;
use resources::access_keys;
use serde_json::json;

use super::plan::{Fields, Kind};
use super::projects::{ALLOWLIST, ALLOWLIST_END, QUOTA};
use crate::project::REGISTRIES;

/// Whether a field of an item decides who gets in, who may pull or change what, or where images go.
///
/// A switch that ends access is not among them: `disabled` of an account, `revoked` of a signer, the `projects` of a
/// site. Its default is the widest value, so no drift from the default opens anything. If an export spelled the default
/// out, applying that file later would bring back access that somebody has ended since.
pub(super) fn is_always_exported(kind: Kind, field: &str, item: &Fields) -> bool {
    let is_allowlist = [ALLOWLIST, ALLOWLIST_END].contains(&field);
    match kind {
        Kind::Settings => is_allowlist || access_keys::OF_THE_MESH.contains(&field),
        Kind::Project => {
            let is_proxy = item.get(REGISTRIES).is_some_and(|upstreams| *upstreams != json!([]));
            // An omitted quota would follow a new default at a strict `apply`.
            is_allowlist
                || field == QUOTA
                || access_keys::OF_PROJECTS.contains(&field)
                || (is_proxy && access_keys::OF_PROXIES.contains(&field))
        }
        Kind::User => ["admin", "fleet_viewer", "login_at"].contains(&field),
        Kind::Group => {
            let is_local = item.get("source").is_some_and(|source| source == LOCAL_SOURCE);
            ["fleet_viewer", "source"].contains(&field) || (is_local && field == "members")
        }
        Kind::Member | Kind::Grant => true,
        Kind::Robot => field == "rights",
        Kind::Site | Kind::Schedule => false,
        Kind::RightsItem(spec) | Kind::SystemItem(spec) | Kind::LateItem(spec) | Kind::ProjectItem(spec) => {
            of_governed(spec.record, field)
        }
    }
}

/// A new kind, or a new field of a kind that governs access, is exported until it is listed here.
fn of_governed(record: RecordKind, field: &str) -> bool {
    let only = |fields: &[&str]| fields.contains(&field);
    let all_but = |fields: &[&str]| field != "description" && !fields.contains(&field);
    match record {
        RecordKind::LABEL | RecordKind::RETENTION_RULE | RecordKind::TAG_OVERRIDE => false,
        RecordKind::PLACEMENT => only(&["allowed_regions", "disabled"]),
        RecordKind::SCANNER => only(&["skip_certVerify", "disabled"]),
        RecordKind::WEBHOOK => only(&["insecure"]),
        RecordKind::UPSTREAM => all_but(&["max_connections", "requests_per_minute", "bytes_per_second"]),
        RecordKind::TRUST_ENTRY => all_but(&["revoked"]),
        RecordKind::LDAP_DIRECTORY | RecordKind::OIDC_PROVIDER | RecordKind::WORKLOAD_TRUST => {
            all_but(&["disabled", "timeout"])
        }
        // A rule has either `to` or `from`, and the other one is empty.
        RecordKind::REPLICATION_RULE => {
            all_but(&["enabled", "to", "from", "speed", "copy_by_chunk", "single_active_replication"])
        }
        _ => all_but(&[]),
    }
}
