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
    /// The number of images that are scanned at the same time.
    pub at_once: u32,
    /// The timeout of a scanner for one image.
    pub timeout: Period,
    /// Trivy is ended when it uses more memory than this, not counting files that it maps. Zero: half the memory of the
    /// machine or the cgroup, divided by `at_once`, and at most 2 GiB.
    pub memory: ByteSize,
    /// The largest image that is scanned, and the most that Trivy may unpack from one.
    pub disk: ByteSize,
    /// The interval at which this site looks for a newer vulnerability database. Zero: only on request.
    pub database_every: Period,
    /// The time that this site leaves an image to each site whose turn comes first, before it scans the image itself.
    pub turn: Period,
}

impl Default for ScanConfig {
    fn default() -> Self {
        Self {
            trivy: "trivy".into(),
            at_once: 1,
            timeout: Period(Duration::from_secs(15 * 60)),
            memory: ByteSize(0),
            disk: ByteSize(20 << 30),
            database_every: Period(Duration::from_secs(6 * 3600)),
            turn: Period(Duration::from_secs(5 * 60)),
        }
    }
}

impl ScanConfig {
    /// The bytes of memory that one scanner may use, where the node and its scanners together may use `available`.
    #[must_use]
    pub fn memory_bound(&self, available: Option<u64>) -> u64 {
        match self.memory.0 {
            0 => (available.unwrap_or(u64::MAX) / 2 / u64::from(self.at_once.max(1))).min(2 << 30),
            set => set,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scanners_leave_half_the_memory_to_the_node_unless_a_bound_is_set() {
        for (set, at_once, available, bound) in [
            (0, 1, Some(1024), 512),
            (0, 4, Some(1024), 128),
            (0, 1, Some(65536), 2048),
            (0, 2, None, 2048),
            (3000, 2, Some(4096), 3000),
        ] {
            let config = ScanConfig { memory: ByteSize(set << 20), at_once, ..ScanConfig::default() };
            assert_eq!(config.memory_bound(available.map(|mebibytes: u64| mebibytes << 20)), bound << 20);
        }
    }
}
