//! Scanners, on the wire. The names are Harbor's; `id`, `site` and `built_in` are ours.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::content::Scanner;
use super::{Hidden, Ignored, Time};
use crate::JsonSchema;

/// A scanner: the built-in one, or one that speaks Harbor's adapter API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScannerRegistration {
    pub id: i64,
    /// The id as text.
    pub uuid: String,
    pub name: String,
    pub description: String,
    /// Empty for the built-in scanner, and in the routes of a project.
    pub url: String,
    pub disabled: bool,
    pub is_default: bool,
    /// `Basic`, `Bearer`, `X-ScannerAdapter-API-Key`, or empty.
    pub auth: String,
    /// `*****` if this node has a secret for the scanner, otherwise empty.
    pub access_credential: String,
    #[serde(rename = "skip_certVerify")]
    pub skip_cert_verify: bool,
    pub use_internal_addr: bool,
    /// The site that uses it. Empty: every authority.
    pub site: String,
    /// Whether it is the Trivy that is installed at this site. It can't be changed.
    pub built_in: bool,
    pub create_time: Time,
    pub update_time: Time,
    /// The name that the scanner gives itself. This field and those below are known once the scanner has been asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adapter: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vendor: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// `healthy` or `unhealthy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// `support_vulnerability` and `support_sbom`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capabilities: Option<BTreeMap<String, bool>>,
}

/// A scanner to add, change or try. Absent fields stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ScannerRegistrationReq {
    pub name: Option<String>,
    pub description: Option<String>,
    pub url: Option<String>,
    /// `Basic`, `Bearer`, `X-ScannerAdapter-API-Key`, or empty.
    pub auth: Option<String>,
    /// `USER:PASSWORD` for `Basic`, otherwise the token or key. Empty or `*****`: the stored one.
    pub access_credential: Option<Hidden>,
    #[serde(rename = "skip_certVerify")]
    pub skip_cert_verify: Option<bool>,
    pub use_internal_addr: Option<bool>,
    pub disabled: Option<bool>,
    /// The site that uses it. Empty: every authority.
    pub site: Option<String>,
    /// Whether projects use it unless they choose another.
    pub is_default: Option<bool>,
    /// In a ping: the stored scanner to try. Otherwise ignored.
    pub id: Option<i64>,
    pub uuid: Option<Ignored>,
    pub built_in: Option<Ignored>,
    pub create_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
    pub adapter: Option<Ignored>,
    pub vendor: Option<Ignored>,
    pub version: Option<Ignored>,
    pub health: Option<Ignored>,
    pub capabilities: Option<Ignored>,
}

/// Makes a scanner the default. Terraform always sends the two times.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct IsDefault {
    pub is_default: Option<bool>,
    pub create_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// The scanner that a project is to use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProjectScanner {
    /// Empty: the default scanner.
    pub uuid: String,
}

/// A scanner's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScannerAdapterMetadata {
    pub scanner: Scanner,
    pub capabilities: Vec<ScannerCapability>,
    pub properties: BTreeMap<String, String>,
}

/// The types that a scanner reads and produces.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScannerCapability {
    /// `vulnerability` or `sbom`.
    #[serde(rename = "type")]
    pub kind: String,
    pub consumes_mime_types: Vec<String>,
    pub produces_mime_types: Vec<String>,
}
