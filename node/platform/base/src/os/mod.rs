//! The real implementations of the I/O traits: disk, clock, randomness and outbound requests.
//!
//! Nothing else in the node asks the operating system for these. The module has no state of its own: a crash loses only
//! what the caller did not sync.

#[cfg(any(test, feature = "testing"))]
pub mod certificates;
mod clock;
pub mod connector;
mod corrected;
mod disk;
mod entropy;
#[cfg(any(test, feature = "testing"))]
pub mod faulty;
pub mod http_pool;
pub mod intercepted;
mod machine;
mod memory;
mod name_service;
mod network;
pub mod outbound;
pub mod relaxed_verifier;
#[cfg(any(test, feature = "testing"))]
pub mod scratch;
mod send_queue;
mod socket_path;
#[cfg(any(test, feature = "testing"))]
pub mod stepped;
pub mod trusted_certificates;
#[cfg(any(test, feature = "testing"))]
pub mod until;

pub use clock::RealClock;
pub use corrected::{CorrectedClock, SavedTime};
pub use disk::RealDisk;
pub use entropy::{FastMap, RealEntropy};
pub use machine::describe_machine;
pub use memory::memory_limit;
pub use network::{Connecting, Network, RealNetwork, Resolving, datagrams_to, socket_addresses};
pub use send_queue::SendQueue;
pub use socket_path::SocketPath;
