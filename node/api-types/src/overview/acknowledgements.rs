//! Acknowledged problems and closed sites. Both stay listed, but raise no alert and no event.

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// An administrator's statement that a problem is known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Acknowledgement {
    pub by: String,
    /// In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub at: Timestamp,
    /// In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub until: Timestamp,
    pub note: String,
    /// Whether it covers a whole site.
    pub site_closed: bool,
}

/// A site that is expected to be offline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClosedSite {
    pub site: String,
    pub acknowledged: Acknowledgement,
}

/// Acknowledges problems until they are resolved or get more severe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AcknowledgeReq {
    /// IDs, or a kind for all its present problems.
    pub problems: Vec<String>,
    /// The latest end, in milliseconds since 1970: by default in 7 days, and at most in a year.
    #[schemars(with = "Option<u64>")]
    pub until: Option<Timestamp>,
    /// Every site of the mesh receives it.
    pub note: Option<String>,
}

/// Withdraws acknowledgements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UnacknowledgeReq {
    /// IDs or kinds.
    pub problems: Vec<String>,
}

/// Acknowledges that sites are or will be offline, with the problems that follow from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloseSitesReq {
    /// Names or selectors.
    pub sites: Vec<String>,
    /// In milliseconds since 1970, at most in a year.
    #[schemars(with = "u64")]
    pub until: Timestamp,
    /// Every site of the mesh receives it.
    pub note: Option<String>,
}

/// Ends the closure of sites early.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReopenSitesReq {
    /// Names or selectors.
    pub sites: Vec<String>,
}

/// The effect of one of these requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcknowledgementChanges {
    /// The IDs of the problems, or the names of the sites.
    pub changed: Vec<String>,
}
