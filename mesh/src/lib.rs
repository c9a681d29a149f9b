//! The network transport between sites.
//!
//! The I/O shell around the mesh's state machines in `protocol`: it owns endpoints, links and their tasks. It has no
//! database, and uses HTTP only to carry links where UDP is blocked.
//!
//! - [`beacon`]: discovery of sites on the same LAN.
//! - [`certificate`]: peer authentication by TLS.
//! - [`link`]: a connection to a peer whose key is proven, over QUIC, TCP or memory.
//! - [`hello`]: the first exchange of a link: admission and version negotiation.
//! - [`endpoint`]: dials, accepts, limits and closes connections.
//! - [`join`]: enrolment of a newcomer as a site.
//! - [`member`]: a running site: the state machines of `protocol` and the tasks that carry out their effects.
//! - [`exchange`]: blob transfer in verified pieces.
//! - [`ports`]: the interfaces that a node must implement to run a mesh.

pub mod beacon;
pub mod certificate;
pub mod endpoint;
pub mod exchange;
mod guard;
pub mod hello;
pub mod join;
pub mod link;
pub mod member;
pub mod ports;
mod rate_limit;
mod tasks;
#[cfg(test)]
mod test_support;

pub use endpoint::socket::{connect as connect_tcp, tcp_controller};
pub use rate_limit::RateLimit;
