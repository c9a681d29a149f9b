//! The last 30 days of the mesh: problems that have ended, and the availability of sites.

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use super::MeshProblem;
use crate::JsonSchema;

/// The past as one authority has observed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProblemHistory {
    /// The start of the history, in milliseconds since 1970; null at a site that keeps none.
    #[schemars(with = "Option<u64>")]
    pub since: Option<Timestamp>,
    /// Warnings and errors, the last to end first.
    pub problems: Vec<EndedProblem>,
    /// The number of earlier ones that are left out.
    pub more: u64,
    /// Only with `site`: the selected sites, at most 200.
    pub sites: Vec<SiteAvailability>,
}

/// A problem that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndedProblem {
    /// As it was when it began, with the time `since`.
    pub problem: MeshProblem,
    /// In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub ended: Timestamp,
}

/// The times at which a site was not known to be online.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteAvailability {
    pub site: String,
    /// Nothing is known of the time before, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub since: Timestamp,
    /// By their start. They may overlap.
    pub gaps: Vec<AvailabilityGap>,
}

/// A time in which a site was offline, or in which its state is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AvailabilityGap {
    /// False if the state is unknown: no news of the site had arrived, or the answering site was down or cut off.
    pub offline: bool,
    /// In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub from: Timestamp,
    /// Null while it lasts.
    #[schemars(with = "Option<u64>")]
    pub until: Option<Timestamp>,
}
