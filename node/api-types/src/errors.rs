//! The body of an error response.

use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The body of every error response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Errors")]
pub struct ErrorBody {
    pub errors: Vec<ErrorEntry>,
}

/// One error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorEntry {
    /// A stable code for programs.
    pub code: String,
    /// The explanation for people.
    pub message: String,
}
