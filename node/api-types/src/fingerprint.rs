//! Fingerprints of previews. A request that sends one back is carried out only if its outcome is still the previewed one.

use protocol::Digest;
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The code of the 409 that a request gets if its outcome has changed.
pub const PREVIEW_CHANGED: &str = "PREVIEW_CHANGED";

/// Identifies the outcome of a preview. Send it with the request: if the outcome has changed, the answer is 409
/// `PREVIEW_CHANGED`, and nothing is done.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct Fingerprint(String);

/// The refusal of a request whose outcome differs from its preview.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreviewChanged;

impl std::fmt::Display for PreviewChanged {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the outcome has changed since the preview, so nothing was done")
    }
}

impl std::error::Error for PreviewChanged {}

impl Fingerprint {
    /// The fingerprint of an outcome. It must have all that the person decides on, and nothing that changes by
    /// itself, such as the time.
    pub fn of(outcome: &impl Serialize) -> Self {
        let json = serde_json::json!(outcome).to_string();
        Self(Digest::sha256(json.as_bytes()).hex())
    }

    /// Extends the outcome by one part, so that a long list need not be in memory.
    pub fn add(&mut self, part: &impl Serialize) {
        *self = Self::of(&(&self.0, part));
    }

    /// Refuses a request that has confirmed another outcome. One that confirms nothing passes.
    pub fn check(&self, confirmed: Option<&Self>) -> Result<(), PreviewChanged> {
        if confirmed.is_none_or(|confirmed| confirmed == self) { Ok(()) } else { Err(PreviewChanged) }
    }
}
