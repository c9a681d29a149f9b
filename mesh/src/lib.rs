//! The network transport between sites.
//!
//! The I/O shell around the mesh's machines in `protocol`: it owns endpoints, links and their tasks. It knows no
//! database, and of HTTP no more than that links travel in it where UDP does not pass.
//!
//! - [`beacon`]: sites of one LAN find each other.
//! - [`certificate`]: who is at the other end, proven by TLS.
//! - [`link`]: a connection to a peer whose key is proven; by QUIC, TCP, or in memory.
//! - [`hello`]: the first exchange of a link: who may come in, under which version.
//! - [`endpoint`]: the one door to the network: dials, accepts, caps, drops.
//! - [`join`]: how a newcomer becomes a site.
//! - [`renew`]: how a site gets its next grant.
//! - [`member`]: a site that takes part: the machines of `protocol`, and all that carries out what they decide.
//! - [`exchange`]: blobs, asked for and given in verified pieces.
//! - [`ports`]: what a node has to offer for a mesh to run on it.

pub mod beacon;
pub mod certificate;
pub mod endpoint;
pub mod exchange;
mod guard;
pub mod hello;
pub mod join;
pub mod link;
pub mod member;
mod pace;
pub mod ports;
pub mod renew;
#[cfg(test)]
mod stage;
mod tasks;

pub use endpoint::socket::tcp_controller;
pub use pace::RateLimit;
