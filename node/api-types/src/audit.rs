//! The audit log of all sites.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::JsonSchema;
use crate::system::AuditLogExt;

/// Audit entries of all sites, newest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FleetAuditPage {
    pub entries: Vec<FleetAuditEntry>,
    /// The `cursor` of the next page; null at the end. A short or empty page is not the end.
    pub next: Option<String>,
    /// The sites whose changes may be missing; null if the sites were not asked.
    pub lacking: Option<Vec<LackingSite>>,
}

/// An audit entry with its site. Its `id` is unique only there.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FleetAuditEntry {
    #[serde(flatten)]
    pub entry: AuditLogExt,
    #[serde(default)]
    pub site: String,
    /// The id of the request, which is the same at all sites that handled it.
    #[serde(default)]
    pub request: String,
    /// The client's address, for system administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Old and new values, for administrators of the system or of the project.
    #[serde(default)]
    pub changes: Vec<FieldChange>,
    /// Whether it arrived after its site was stolen.
    #[serde(default)]
    pub suspect: bool,
}

/// A changed value. Null stands for an absent one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FieldChange {
    /// Its name, such as `labels.region`.
    pub field: String,
    pub old: Value,
    pub new: Value,
}

/// A site whose changes may be missing from a list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LackingSite {
    pub site: String,
    pub reason: String,
}

/// A part of a site's audit log, as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditLines {
    /// Each ends with a newline.
    pub lines: Vec<String>,
    /// The `after` of the next part; null at the end.
    pub next: Option<u64>,
}
