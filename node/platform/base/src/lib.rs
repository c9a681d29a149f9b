//! The foundation of the node: configuration, the real clock, disk and network, logs, metrics and tasks.

pub mod config;
pub mod cost;
pub mod egress;
pub mod os;
pub mod redact;
pub mod telemetry;
pub mod workers;

/// A map for the path of pulls. Its seeded hash resists chosen keys less well than the standard one, so bound its size.
pub type FastMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;
