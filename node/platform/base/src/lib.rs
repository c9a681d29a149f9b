//! The foundation of the node: configuration, the real clock, disk and network, logs, metrics and tasks.

pub mod backoff;
pub mod codec;
pub mod config;
pub mod cost;
pub mod egress;
pub mod os;
pub mod pem;
pub mod redact;
pub mod retry_queue;
pub mod telemetry;
pub mod typed_period;
pub mod typed_size;
pub mod workers;

pub use macros::boxed;
pub use os::FastMap;
