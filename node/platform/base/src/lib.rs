//! The foundation of the node: configuration, the real clock, disk and network, logs, metrics and tasks.

pub mod backoff;
pub mod codec;
pub mod config;
pub mod cost;
pub mod egress;
pub mod os;
pub mod redact;
pub mod retry_queue;
pub mod telemetry;
pub mod workers;

/// Boxes the future of an `async fn`, so that its own crate compiles it and not each caller. For large, cold operations.
/// An argument that the body does not name is dropped at the call.
pub use async_recursion::async_recursion as boxed;
pub use os::FastMap;
