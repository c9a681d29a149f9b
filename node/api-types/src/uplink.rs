//! The bytes that cross a site's uplink in a month, and its allowance.

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The IP bytes of a node in this calendar month (UTC), both directions together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UplinkUsage {
    /// The start of the count, in milliseconds since 1970: that of the month, unless earlier bytes are unknown.
    #[schemars(with = "u64")]
    pub since: Timestamp,
    /// The end of the month, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub until: Timestamp,
    /// Whether an earlier count of this month was lost.
    pub count_lost: bool,
    /// All classes but `lan`.
    pub bytes: u64,
    /// The bytes at the end of the month, at the average rate so far. Null in the first ten minutes of the count.
    pub projected: Option<u64>,
    pub classes: Vec<UplinkClassUsage>,
    /// The site's label `monthly-bytes`; after a lost count, its share for the rest of the month.
    pub allowance: Option<u64>,
    /// Null without that label.
    pub state: Option<AllowanceState>,
}

/// The month's bytes of one class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UplinkClassUsage {
    /// `mesh`, `pull`, `replication`, `servers`, `clients`, `dns`, or `lan`, which costs nothing.
    pub class: String,
    pub bytes: u64,
    pub projected: Option<u64>,
}

/// The state of a monthly allowance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AllowanceState {
    Enough,
    /// Four fifths are used, or half at a rate that will exceed it.
    Low,
    /// Background transfers have stopped.
    UsedUp,
    /// The count was lost, or the label is not a size.
    Unknown,
}

impl AllowanceState {
    /// The problem as a site reports it. Other versions read it, and it has no figure, whose changes would cost bytes.
    pub const fn problem(self) -> Option<&'static str> {
        match self {
            Self::Enough => None,
            Self::Low => Some("is running out of its monthly allowance"),
            Self::UsedUp => Some("has used up its monthly allowance"),
            Self::Unknown => Some("can't tell how much of its monthly allowance is left"),
        }
    }

    /// The state that a site's last error reports.
    pub fn reported(error: &str) -> Option<Self> {
        [Self::Low, Self::UsedUp, Self::Unknown].into_iter().find(|state| state.problem() == Some(error))
    }
}
