//! Logs, request IDs and metrics.
//!
//! This module does not depend on HTTP or the registry; they call it. Metric labels have low cardinality and never hold
//! a string that a client chose (CVE-2026-49835).

mod client_totals;
pub mod logs;
pub mod metrics;
pub mod request_id;
mod scrape;

pub use client_totals::ClientTotals;
pub use metrics::Metrics;
pub use prometheus_client::metrics::counter::Counter;
pub use request_id::RequestIds;
pub use scrape::{Audience, Level, MetricDescription, MetricSource, Scrape};
