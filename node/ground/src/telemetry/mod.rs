//! Logs, request ids and metrics.
//!
//! Nothing here knows HTTP or the registry; those call in. Metrics carry labels with few values only, never a string a
//! client chose (CVE-2026-49835).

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
pub use metrics::{Gauges, Metrics, ProxyNumbers, UpstreamNumbers};
pub use outage_levels::OutageLevels;
pub use replication_levels::ReplicationLevels;
pub use request_id::RequestIds;
pub use traffic::{TrafficLabels, TrafficNumbers};
