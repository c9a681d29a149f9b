//! Logs, request IDs and metrics.
//!
//! This module does not depend on HTTP or the registry; they call it. Metric labels have low cardinality and never hold
//! a string that a client chose (CVE-2026-49835).

mod client_totals;
pub mod logs;
mod mesh_levels;
pub mod metrics;
mod outage_levels;
mod replication_levels;
pub mod request_id;
mod traffic;

pub use client_totals::ClientTotals;
pub use mesh_levels::{MeshLevels, SiteLevels};
pub use metrics::{Gauges, Metrics, ProxyMetrics, UpstreamMetrics};
pub use outage_levels::OutageLevels;
pub use replication_levels::ReplicationLevels;
pub use request_id::RequestIds;
pub use traffic::{TrafficLabels, TrafficMetrics};
