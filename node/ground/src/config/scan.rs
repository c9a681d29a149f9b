//! The keys of `[scan]`.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ByteSize, Period};

/// Vulnerability scans at this site. Nothing is started or fetched until a project asks for scans.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[serde(rename = "Scan")]
pub struct ScanConfig {
    /// The program Trivy: a name to look for on `PATH`, a path, or `off`.
    pub trivy: String,
    /// How many images are scanned at the same time.
    pub at_once: u32,
    /// How long a scanner may work on one image.
    pub timeout: Period,
    /// Trivy is ended when it uses more memory than this, not counting files that it maps.
    pub memory: ByteSize,
    /// The largest image that is scanned, and the most that Trivy may unpack from one.
    pub disk: ByteSize,
    /// How often this site looks for a newer vulnerability database. Zero: only on request.
    pub database_every: Period,
    /// How long this site leaves an image to each site whose turn comes first, before it scans the image itself.
    pub turn: Period,
}

impl Default for ScanConfig {
    fn default() -> Self {
        Self {
            trivy: "trivy".into(),
            at_once: 1,
            timeout: Period(Duration::from_secs(15 * 60)),
            memory: ByteSize(2 << 30),
            disk: ByteSize(20 << 30),
            database_every: Period(Duration::from_secs(6 * 3600)),
            turn: Period(Duration::from_secs(5 * 60)),
        }
    }
}
